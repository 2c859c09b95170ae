//! The roles in which a server handles clients, and the transitions between them.
//!
//! A role's state is dropped when the role ends. Connections that cannot be suspended (`clients/kept.rs`) are closed at that moment. Their
//! pending requests get no reply, but may still be committed.

use super::effects::Effects;
use super::input::Now;
use super::leader::propose::RequestId;
use super::leader::{LeaderTurn, Leading};
use super::learner::Learning;
use super::read_only::ReadOnly;
use super::replica::Replica;
use super::session_packets::Forwarded;
use super::shared::Shared;
use super::step::Step;
use crate::findings::{self, Code};
use crate::ids::SessionId;
use crate::tree::stat::is_ttl_owner;
use crate::zab::{Reason, RoleChange, ServerState};

/// What this server does for its clients.
pub(super) enum Role {
    /// Serves no clients, because the server has no established leader.
    Idle {
        /// When the current election began, in monotonic ms. `None` if no election is in progress.
        looking_since_ms: Option<i64>,
    },
    /// Proposes client writes.
    Leading(Box<Leading>),
    /// Forwards client writes to the leader, and replies when the commits arrive.
    Learning(Learning),
    /// Answers reads without a leader, in sessions that only this server knows.
    ReadOnly(ReadOnly),
}

impl Replica {
    /// Handles a role change from Zab. All txns delivered before the change must already be applied.
    pub(super) fn role_changed(&mut self, change: RoleChange, shared: &Shared, now: Now, effects: &mut impl Effects) {
        if !matches!(change, RoleChange::Looking { .. } | RoleChange::Stopped) {
            self.kept.note_progress(now);
        }
        match change {
            RoleChange::Serving { state, epoch, .. } => {
                self.start_serving(state, now);
                let tree = shared.tree.read();
                let step = &mut Step::new(now, &tree, shared, effects);
                self.claim_kept(state, epoch, step);
                self.repeat_handshakes(step);
            }
            RoleChange::Looking { reason } => self.stop_serving(Some(reason), shared, now, effects),
            RoleChange::Stopped => self.stop_serving(None, shared, now, effects),
            RoleChange::Elected { .. } => {
                self.role = Role::Idle { looking_since_ms: None };
                self.common.note_applied(&self.shared.tree.read());
            }
            RoleChange::Discovered { .. } => {}
        }
    }

    fn start_serving(&mut self, state: ServerState, now: Now) {
        // A ZooKeeper leader's snapshot may include txns after its zxid. Those are all applied by now, so the tree is no longer fuzzy.
        self.shared.tree.write().set_fuzzy(false);
        self.shared.tree.write().set_committed(true);
        self.role = if state == ServerState::Leading {
            self.common.sessions.start_leading(now.monotonic_ms);
            Role::Leading(Box::new(Leading::new(self.common.settings.seed, self.shared.tree.read().digest())))
        } else {
            Role::Learning(Learning::new(now.monotonic_ms))
        };
        self.end_sessions_after_loss(now);
        self.close_orphans(now);
        if state == ServerState::Leading && self.common.mismatch_since.is_some() {
            // The digest in the last txn differs from this new leader's tree, so a restart would report corruption. Startup judges the tree
            // by the last digest in the log, so append an empty txn with the correct digest.
            self.write_empty_txn(now);
        }
    }

    fn stop_serving(&mut self, reason: Option<Reason>, shared: &Shared, now: Now, effects: &mut impl Effects) {
        shared.tree.write().set_committed(false);
        let next = Role::Idle { looking_since_ms: reason.map(|_| now.monotonic_ms) };
        self.end_role(next, reason, &mut Step::new(now, &shared.tree.read(), shared, effects));
    }

    /// On a new leader, ends all sessions if acknowledged txns may have been lost.
    pub(super) fn end_sessions_after_loss(&mut self, now: Now) {
        if let Role::Leading(leading) = &mut self.role {
            let tree = self.shared.tree.read();
            LeaderTurn { leading, common: &mut self.common, step: &mut Step::new(now, &tree, &self.shared, &mut ()) }
                .end_sessions_after_loss();
        }
    }

    /// Closes unknown sessions that still own ephemerals, which ZooKeeper can leave behind. A ZooKeeper leader deletes such ephemerals only
    /// from its own tree (ZOOKEEPER-5010). Paddock uses a closeSession txn, so that all servers delete them.
    pub(super) fn close_orphans(&mut self, now: Now) {
        let tree = self.shared.tree.read();
        let unknown = tree.ephemeral_owners().filter(|&session| self.common.sessions.get(session).is_none());
        let (of_ttl, orphans): (Vec<SessionId>, Vec<SessionId>) = unknown.partition(|session| is_ttl_owner(session.0));
        // ZooKeeper would delete these znodes.
        let text = "there are TTL znodes, but extendedTypesEnabled is not set: they are kept and do not expire. Set it on all servers";
        findings::set(Code::TtlDisabled, "", (!of_ttl.is_empty()).then(|| text.to_owned()));
        drop(tree);
        for session in orphans {
            tracing::warn!(%session, "closing an unknown session that owns ephemerals");
            self.close_unknown(session, now);
        }
    }

    /// Requests a txn that changes nothing, so that the log ends in the current epoch. The next [`Self::handle`] call sends the request.
    pub(crate) fn write_empty_txn(&mut self, now: Now) {
        let unused = self.common.sessions.allocate();
        self.close_unknown(unused, now);
    }

    fn close_unknown(&mut self, session: SessionId, now: Now) {
        let tree = self.shared.tree.read();
        let effects = &mut ();
        match &mut self.role {
            Role::Leading(leading) => {
                let step = &mut Step::new(now, &tree, &self.shared, effects);
                LeaderTurn { leading, common: &mut self.common, step }.request_close(RequestId::of_server(session));
            }
            Role::Learning(_) => self.common.forward(&Forwarded::close(session), now),
            Role::Idle { .. } | Role::ReadOnly(_) => {}
        }
    }
}
