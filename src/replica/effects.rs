//! The interface through which a replica requests disk writes, network sends and client replies. The replica does no IO itself, so the
//! server and the simulations each implement [`Effects`].

use std::sync::Arc;

use bytes::Bytes;

use crate::ids::{ConnectionId, SessionId, Zxid};
use crate::proto::txn::Body;
use crate::session::SessionCell;
use crate::tree::acl::AclList;
use crate::tree::apply::Applied;
use crate::tree::data_tree::DataTree;
use crate::tree::watch::{EventType, WatchAccess, Watcher};
use crate::zab::{ConfigurationChange, DiskOp, FailoverOp, LearnerOp, NetworkOp, RoleChange};

/// The tree and watches, as passed to an [`Effects`] callback. The tree stays locked while the view exists.
pub struct View<'a> {
    /// The tree.
    pub tree: &'a DataTree,
    /// The watches.
    pub watches: WatchAccess<'a>,
}

/// Why a client connection is closed during a leader change or a loss of quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CloseCause {
    /// No leader confirmed the session in time.
    NoLeader,
    /// A snapshot or a truncation has replaced the applied state.
    StateReplaced,
    /// The client has resumed its session on another connection.
    SessionMoved,
    /// The session has ended or is being closed.
    SessionEnded,
    /// It is unknown whether the session reconnected to another server, or whether the client's pending writes will be committed.
    Uncertain,
    /// This leader has failed for too long to renew the lease from its quorum, without which it must not answer reads.
    LeaseLapsed,
    /// The connection could not be suspended: the feature is off, the server is stopping or cannot trust its data, or the connection has
    /// neither an established session nor a handshake that can be restarted (see [`Effects::hold_handshake`]).
    NotKept,
}

impl CloseCause {
    /// The metric label of each variant, indexed by its discriminant.
    pub(crate) const NAMES: [&str; 7] =
        ["no_leader", "state_replaced", "session_moved", "session_ended", "uncertain", "lease_lapsed", "not_kept"];
}

/// Executes a replica's effects. Calls come in the order that clients must observe: a watch event precedes any reply that reflects its txn.
pub trait Effects {
    /// Queues a disk operation, to be executed in order. `zab::DiskOp` lists the input that reports each completion.
    fn disk(&mut self, op: DiskOp);

    /// Executes an operation on the connections to other servers. Never called on a standalone server.
    fn network(&mut self, op: NetworkOp);

    /// Provides txns or a snapshot for synchronizing a learner. `zab::LearnerOp` lists the input that reports each completion.
    fn learner(&mut self, op: LearnerOp);

    /// Reports a membership change that the replica has already processed. Handle the change in order with the queued disk operations.
    fn configuration_changed(&mut self, change: ConfigurationChange);

    /// Reports a role change that the replica has already processed. When a role ends, close all connections that are not suspended.
    fn role_changed(&mut self, change: RoleChange);

    /// Executes an operation for fast failover, the early detection of a failed leader. Required if `zab::Timing` enables that feature.
    fn failover(&mut self, _op: FailoverOp) {}

    /// Replies to a request. Reads that the connection has queued behind this request must run now, before the next txn is applied.
    fn reply(&mut self, view: &mut View<'_>, connection: ConnectionId, xid: i32, applied: &Applied<'_>);

    /// Sends a watch event to the watchers that `acl` allows to read the znode.
    fn event(&mut self, watchers: &[Watcher], zxid: Zxid, event: EventType, path: &str, acl: &AclList);

    /// Reports that a batch of txns is about to be applied. `wall_ms` is the current wall-clock time.
    fn batch_began(&mut self, _txns: &[Bytes], _wall_ms: i64) {}

    /// The batch announced by [`Self::batch_began`] has been applied.
    fn batch_ended(&mut self) {}

    /// Reports an applied txn, with its size in bytes, that no client of this server was waiting for.
    fn foreign_txn(&mut self, _body: &Body<'_>, _bytes: usize) {}

    /// Counts data written to a znode; 0 bytes for its deletion.
    fn written(&mut self, _path: &str, _data_bytes: usize) {}

    /// An ephemeral was deleted because its session has ended.
    fn ephemeral_deleted(&mut self, _session: SessionId, _path: &str, _zxid: Zxid) {}

    /// Counts a znode with a TTL that was created, or deleted.
    fn ttl_znode_changed(&mut self, _is_created: bool) {}

    /// Counts a write that a quota refused.
    fn over_quota(&mut self, _path: &str) {}

    /// A session is opened or resumed on this connection.
    fn session_opened(&mut self, connection: ConnectionId, session: Arc<SessionCell>);

    /// Read-only mode begins; it lasts until the next change of role.
    fn read_only_began(&mut self) {}

    /// The session cannot be resumed: tells the client, and closes the connection.
    fn session_refused(&mut self, connection: ConnectionId);

    /// Closes a connection without a reply.
    fn close(&mut self, connection: ConnectionId);

    /// Whether a connection still waits for its handshake response. If this returns false, a leader change does not restart the handshake.
    fn is_opening(&self, _connection: ConnectionId) -> bool {
        false
    }

    /// Reports that the replica starts or restarts a handshake. From now on, the end of the role must close the connection, unless
    /// [`Self::hold_handshake`] is called first.
    fn begin_handshake(&mut self, _connection: ConnectionId) {}

    /// Keeps a connection open through a leader change so that its handshake can restart. Any unsent handshake response must be dropped.
    fn hold_handshake(&mut self, _connection: ConnectionId) {}

    /// Suspends a connection during a leader change: it executes no requests, and buffers further replies and events, which are dropped if
    /// it is closed. Called only after [`super::Replica::keep_connections`].
    fn suspend(&mut self, connection: ConnectionId) {
        self.close(connection);
    }

    /// Resumes a suspended connection, and sends its buffered replies and events.
    fn unsuspend(&mut self, _connection: ConnectionId) {}

    /// Closes a client connection because of a leader change. The connection's pending writes get no reply.
    fn disconnect(&mut self, connection: ConnectionId, _cause: CloseCause) {
        self.close(connection);
    }

    /// Closes all connections that are not suspended, including those whose handshake has begun and is not held.
    fn close_all(&mut self, _cause: CloseCause) {}

    /// A session has expired.
    fn session_expired(&mut self, session: &SessionCell);

    /// Whether a digest mismatch makes this server stop serving, instead of only being reported.
    fn heeds_digests(&self) -> bool {
        true
    }

    /// The digest of the tree has begun to differ from the one that the leader computed.
    fn digest_mismatch(&mut self, zxid: Zxid, expected: u64, got: u64);
}
