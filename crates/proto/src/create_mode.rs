//! The values of a create request's `flags` field (ZooKeeper's `CreateMode`). They are enumerated values, not bit flags.

/// The znode stays until it is deleted.
pub const PERSISTENT: i32 = 0;
/// The znode ends with its session.
pub const EPHEMERAL: i32 = 1;
/// Persistent, with a number appended to the name.
pub const PERSISTENT_SEQUENTIAL: i32 = 2;
/// Ephemeral, with a number appended to the name.
pub const EPHEMERAL_SEQUENTIAL: i32 = 3;
/// The servers delete the znode after its last child is deleted.
pub const CONTAINER: i32 = 4;
/// The servers delete the znode when it has had no child and no change for its time to live.
pub const PERSISTENT_WITH_TTL: i32 = 5;
/// With a time to live, and a number appended to the name.
pub const PERSISTENT_SEQUENTIAL_WITH_TTL: i32 = 6;

/// Whether a create of this mode makes an ephemeral znode.
#[inline]
#[must_use]
pub fn is_ephemeral(mode: i32) -> bool {
    matches!(mode, EPHEMERAL | EPHEMERAL_SEQUENTIAL)
}

/// Whether a create of this mode appends a number to the name.
#[inline]
#[must_use]
pub fn is_sequential(mode: i32) -> bool {
    matches!(mode, PERSISTENT_SEQUENTIAL | EPHEMERAL_SEQUENTIAL | PERSISTENT_SEQUENTIAL_WITH_TTL)
}
