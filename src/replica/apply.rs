//! Applies delivered txns to the tree in zxid order. A batch shares one write lock, which is released briefly between large txns. Watch
//! events and replies are queued under that lock, so a client gets an event before any reply that reflects the change.

use bytes::Bytes;
use parking_lot::{MutexGuard, RwLockWriteGuard};

use super::effects::{CloseCause, Effects, View};
use super::input::{Now, Request};
use super::leader::moves::{CLAIM_CXID, MOVE_CXID};
use super::prefetch;
use super::replica::Replica;
use super::role::Role;
use super::shared::Shared;
use crate::ids::{ConnectionId, SessionId, Zxid};
use crate::proto::error_code::ErrorCode;
use crate::proto::txn::{Body, Txn};
use crate::request::reply::as_requested;
use crate::tree::acl::AclList;
use crate::tree::apply::{Applied, Observer};
use crate::tree::data_tree::DataTree;
use crate::tree::watch::{EventType, WatchAccess, WatchTable};
use crate::zab::follows;

/// After applying this many bytes of txns, the write lock is released briefly so that reads can proceed.
const SLICE_BYTES: usize = 256 << 10;
/// Notifying one watcher counts as this many bytes towards [`SLICE_BYTES`].
const NOTIFICATION_BYTES: usize = 32;

/// Turns changes to the tree into watch events.
struct Fire<'a, E> {
    watches: &'a mut WatchTable,
    effects: &'a mut E,
}

impl<E: Effects> Observer for Fire<'_, E> {
    fn changed(&mut self, event: EventType, path: &str, zxid: Zxid, acl: &AclList) {
        let mut watchers = Vec::new();
        self.watches.fire(event, path, |watcher| watchers.push(watcher));
        if !watchers.is_empty() {
            self.effects.event(&watchers, zxid, event, path, acl);
        }
    }

    fn ephemeral_deleted(&mut self, session: SessionId, path: &str, zxid: Zxid) {
        self.effects.ephemeral_deleted(session, path, zxid);
    }

    fn ttl_znode_changed(&mut self, is_created: bool) {
        self.effects.ttl_znode_changed(is_created);
    }

    fn written(&mut self, path: &str, data_bytes: usize) {
        self.effects.written(path, data_bytes);
    }
}

impl Replica {
    pub(super) fn apply_all(&mut self, shared: &Shared, payloads: &[Bytes], now: Now, effects: &mut impl Effects) {
        effects.batch_began(payloads, now.wall_ms);
        let mut tree = shared.tree.write();
        let mut watches = shared.watches.lock();
        tree.prefetch(prefetch::of_txns(payloads.iter().map(Bytes::as_ref)));
        let mut slice_bytes = 0;
        for payload in payloads {
            if slice_bytes > SLICE_BYTES {
                MutexGuard::unlocked(&mut watches, || RwLockWriteGuard::bump(&mut tree));
                slice_bytes = 0;
            }
            slice_bytes += payload.len();
            let txn = Txn::decode(payload).expect("a committed txn was encoded by a server");
            if matches!(txn.body, Body::CloseSession(None)) {
                slice_bytes += tree.ephemeral_bytes_of(SessionId(txn.header.client_id));
            }
            if !self.apply_one(&mut tree, &mut watches, &txn, now, effects) {
                effects.foreign_txn(&txn.body, payload.len());
            }
            slice_bytes += watches.take_fired_count() * NOTIFICATION_BYTES;
        }
        if let Role::Leading(leading) = &mut self.role {
            leading.overlay.applied(tree.last_zxid(), tree.digest());
        }
        self.common.note_applied(&tree);
        if !tree.is_throttled() {
            tree.write_layer();
        }
        effects.batch_ended();
    }

    /// Applies one txn. Returns true if the txn answered a request from a client of this server.
    fn apply_one(&mut self, tree: &mut DataTree, watches: &mut WatchTable, txn: &Txn<'_>, now: Now, effects: &mut impl Effects) -> bool {
        let zxid = Zxid(txn.header.zxid);
        assert!(zxid > tree.last_zxid(), "txns are applied in zxid order: {zxid} after {}", tree.last_zxid());
        debug_assert!(follows(tree.last_zxid(), zxid), "no txn is left out: {zxid} after {}", tree.last_zxid());
        self.answer_earlier_syncs(txn, &mut View { tree, watches: WatchAccess::Held(watches) }, effects);
        let applied = tree.apply(txn, &mut Fire { watches, effects });
        self.common.check_digest(tree, txn, now, effects);
        let closed = self.apply_to_sessions(tree, txn, now);
        let mut view = View { tree, watches: WatchAccess::Held(watches) };
        let was_own = match &mut self.role {
            Role::Leading(leading) => leading.answer(zxid, &applied, &mut view, effects),
            Role::Learning(learning) if !self.common.is_tree_rejected() => learning.answer(&txn.header, &applied, &mut view, effects),
            Role::Learning(_) | Role::Idle { .. } | Role::ReadOnly(_) => false,
        };
        let was_own = was_own || (!self.kept.is_empty() && self.kept.answer(&txn.header, &applied, &mut view, effects));
        // A client that closes its session gets the reply before the connection is closed.
        if let Some(connection) = closed.filter(|_| !was_own) {
            if self.kept.forget(SessionId(txn.header.client_id), connection) {
                effects.disconnect(connection, CloseCause::SessionEnded);
            } else {
                effects.close(connection);
            }
        }
        was_own
    }

    /// Answers the syncs that a txn completes. The txn is applied afterwards, because a read between a sync and a write is answered with
    /// the sync, and must not see the write. Closes a connection whose pending write may or may not have produced the txn.
    fn answer_earlier_syncs(&mut self, txn: &Txn<'_>, view: &mut View<'_>, effects: &mut impl Effects) {
        match &mut self.role {
            Role::Leading(leading) => leading.answer_before(Zxid(txn.header.zxid), view, effects),
            Role::Learning(learning) if learning.unanswered.must_check(txn) && !self.common.is_tree_rejected() => {
                // A ZooKeeper observer master lets stale writes succeed (U18 in docs/internals/java-defects.md).
                let trusts_success = !self.common.zab.is_behind_follower();
                if let Some(connection) = learning.unanswered.answer_before(txn, trusts_success, &self.common, view, effects) {
                    effects.close(connection);
                }
            }
            Role::Learning(_) | Role::Idle { .. } | Role::ReadOnly(_) => {}
        }
        // No connection is kept after it was served through a ZooKeeper observer master.
        if self.kept.unanswered.must_check(txn) && self.kept.unanswered.answer_before(txn, true, &self.common, view, effects).is_some() {
            self.close_kept(SessionId(txn.header.client_id), CloseCause::Uncertain, effects);
        }
    }

    /// Updates the session table if the txn records that a session opened, reconnected or closed. Returns a closed session's connection.
    fn apply_to_sessions(&mut self, tree: &DataTree, txn: &Txn<'_>, now: Now) -> Option<ConnectionId> {
        let session = SessionId(txn.header.client_id);
        let sessions = &mut self.common.sessions;
        match &txn.body {
            Body::CreateSession(created) => {
                sessions.created(session, created.time_out, now.monotonic_ms);
                None
            }
            Body::CloseSession(_) => {
                debug_assert_eq!(tree.ephemeral_bytes_of(session), 0, "a closed session owns no ephemerals");
                if let Some(cell) = sessions.get(session) {
                    cell.set_closing();
                }
                if let Role::Learning(learning) = &mut self.role {
                    learning.routes.ended(session);
                }
                sessions.remove(session)
            }
            Body::Error(_) if txn.header.cxid == MOVE_CXID => {
                sessions.moved(session, Zxid(txn.header.zxid));
                None
            }
            Body::Error(error) if txn.header.cxid == CLAIM_CXID => {
                if let Role::Learning(learning) = &mut self.role
                    && learning.claimed.remove(&session)
                {
                    let verdict = match ErrorCode(error.err) {
                        ErrorCode::BAD_ARGUMENTS => Ok(()),
                        ErrorCode::SESSION_MOVED => Err(CloseCause::SessionMoved),
                        _ => Err(CloseCause::SessionEnded),
                    };
                    self.kept.verdicts.push((session, verdict));
                }
                None
            }
            _ => None,
        }
    }
}

/// Answers a write. A client whose session has moved to another server gets no error: its old connection is closed
/// (`FinalRequestProcessor`, ZOOKEEPER-710).
pub(super) fn answer_write(view: &mut View<'_>, to: &Request, applied: &Applied<'_>, effects: &mut impl Effects) {
    let moved = Applied::Failed(ErrorCode::SESSION_MOVED);
    // A ZooKeeper leader reports a moved session in the sub-results of a multi.
    if *applied == moved || matches!(applied, Applied::Multi(parts) if parts.contains(&moved)) {
        effects.close(to.connection);
    } else {
        effects.reply(view, to.connection, to.xid, as_requested(applied, &to.body).as_ref().unwrap_or(applied));
    }
}
