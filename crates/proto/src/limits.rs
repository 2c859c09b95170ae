//! Limits on the memory and time that a client can use, except those that are keys of `zoo.cfg`. Each has a name, a unit and a reason.
//! `docs/reference/limits.md` lists them beside the keys.

/// The maximum number of outstanding requests per connection. At the limit, the server stops reading the socket until some are answered.
pub const OUTSTANDING_REQUESTS_PER_CONNECTION_MAX: usize = 1_000;

/// The maximum size of a connection's requests queued behind an unfinished write. At the limit, the server stops reading the socket.
pub const OUTSTANDING_BYTES_PER_CONNECTION_MAX: usize = 4 << 20;

/// The size of unsent replies above which the server stops reading a connection's requests.
pub const OUTPUT_BYTES_PAUSE: usize = 1 << 20;

/// The size of unsent output above which a connection is closed. Watch events, and replies to reads queued behind a write, can reach it.
/// One reply of any size is exempt if at most [`OUTPUT_BYTES_PAUSE`] bytes are queued ahead of it.
pub const OUTPUT_BYTES_MAX: usize = 32 << 20;

/// The maximum size of a multiRead reply, above which the request fails with MARSHALLINGERROR. The limit is needed because each 20-byte
/// read can return a megabyte.
pub const MULTI_READ_REPLY_BYTES_MAX: usize = 64 << 20;

/// The maximum number of identities per connection. Further `auth` requests fail.
pub const AUTH_IDS_PER_CONNECTION_MAX: usize = 64;

/// The maximum total size of a connection's identities, above which `auth` fails. The ACL scheme `auth` copies all of them into an ACL.
pub const AUTH_BYTES_PER_CONNECTION_MAX: usize = 16 << 10;

/// The maximum number of entries in a stored ACL. A request with more fails with INVALIDACL.
pub const ACL_ENTRIES_MAX: usize = 1_024;

/// The maximum total size of the ACLs that one request stores, unless the request itself is larger. Exceeding it causes INVALIDACL. The
/// scheme `auth` expands a 20-byte entry to one entry per identity, and ZooKeeper cannot read a log record larger than twice
/// `jute.maxbuffer`.
pub const ACL_BYTES_PER_TXN_MAX: usize = 1 << 20;

/// The ACL size that any request may store, regardless of its own size. It fits one copy of all identities of a connection.
pub const ACL_BYTES_PER_TXN_FREE: usize = 20 << 10;

/// The maximum ratio of stored ACL bytes to request bytes, for ACLs larger than [`ACL_BYTES_PER_TXN_FREE`].
pub const ACL_BYTES_PER_REQUEST_BYTE_MAX: usize = 4;

/// The maximum total size of a session's ephemeral paths, counting four extra bytes per path. A create beyond it fails with QUOTAEXCEEDED.
/// The closeSession txn lists all these paths, and ZooKeeper cannot read a log record larger than twice `jute.maxbuffer` (ZOOKEEPER-4306).
pub const EPHEMERAL_BYTES_PER_SESSION_MAX: usize = 2_000_000;

/// The maximum text size of a quota znode. Longer text is not treated as a quota. Every write under a quota parses and rewrites the usage
/// text, so a client could otherwise slow all these writes by storing a megabyte there.
pub const QUOTA_TEXT_BYTES_MAX: usize = 1_024;

/// Watches (path and connection pairs) one connection may hold; a request beyond it closes the connection.
pub const WATCHES_PER_CONNECTION_MAX: usize = 4_000_000;

/// Bytes of the paths that one connection watches; a request beyond it closes the connection.
pub const WATCH_BYTES_PER_CONNECTION_MAX: usize = 256 << 20;

/// Watches that a connection may always hold, independent of all others.
pub const WATCHES_PER_CONNECTION_FREE: usize = 1_000;

/// Bytes of watched paths that a connection may always hold, independent of all others.
pub const WATCH_BYTES_PER_CONNECTION_FREE: usize = 256 << 10;

/// The maximum number of operations in a multi or multiRead per MiB of `jute.maxbuffer`. The frame size limit enforces it implicitly,
/// because each operation takes at least 14 bytes.
pub const MULTI_OPS_MAX: usize = 100_000;

/// The maximum size of a connection's first frame. A larger frame closes the connection. Clients normally send 44 or 45 bytes, but the
/// password can have any length.
pub const HANDSHAKE_BYTES_MAX: usize = 4 << 10;

/// The child count at which listing a znode counts as slow, and is queued with the other slow requests.
pub const CHILDREN_PER_QUICK_LIST_MAX: u32 = 10_000;
/// The total KiB of long child names (1 KiB or more each) at which listing a znode counts as slow.
pub const LONG_NAMES_KIB_PER_QUICK_LIST_MAX: u32 = 4_096;

/// The size at which a setWatches request counts as slow.
pub const QUICK_SET_WATCHES_BYTES_MAX: usize = 32 << 10;

/// The maximum size of the events replayed to persistent watches for one setWatches. Above it, only each path's newest event is sent.
pub const REPLAY_BYTES_MAX: usize = 4 << 20;

/// Limits a connection's reads that were quick when they were queued behind its writes, but whose results have since grown far larger.
/// Answering such a read blocks all writes, so exceeding the limit closes the connection.
pub const GROWN_READS_PER_CONNECTION_MAX: u8 = 4;

/// The extra memory reserved for lock and election znodes above a tree of this size: 10 % for a small tree, and much less for a large one.
#[must_use]
pub fn reserve_bytes(tree_bytes: u64) -> u64 {
    (tree_bytes / 10).min((8 << 20) + tree_bytes / 128)
}

/// Size of the buffer that a worker reads sockets into, in bytes.
pub const READ_BUFFER_BYTES: usize = 64 << 10;
