//! Runs one turn of the replica: handles a batch of inputs under the tree's read lock, and then processes Zab's outputs until none remain.
//! Delivered txns are batched, but must be applied before any later output that depends on them, such as a sync reply or a role change.

use std::sync::Arc;

use super::effects::{CloseCause, Effects};
use super::input::{Claim, Input, Now, Request};
use super::leader::LeaderTurn;
use super::learner::LearnerTurn;
use super::learner::check_proposal::check_proposal;
use super::prefetch;
use super::replica::Replica;
use super::role::Role;
use super::shared::Shared;
use super::step::Step;
use crate::ids::{ConnectionId, SessionId};
use crate::proto::password;
use crate::zab::{ConfigurationChange, Output};

/// The capacity, in entries, that a reused table keeps after a burst.
const CAPACITY_KEPT: usize = 4096;

impl Replica {
    /// Handles a batch of inputs in their order.
    pub fn handle(&mut self, now: Now, inputs: impl IntoIterator<Item = Input>, effects: &mut impl Effects) {
        let shared = Arc::clone(&self.shared);
        if std::mem::take(&mut self.kept.is_state_replaced) {
            self.close_all_kept(CloseCause::StateReplaced, effects);
        }
        {
            let tree = shared.tree.read();
            let inputs = Vec::from_iter(inputs);
            if matches!(self.role, Role::Leading(_)) {
                tree.prefetch(prefetch::of_inputs(&inputs));
            }
            let mut step = Step::new(now, &tree, &shared, effects);
            for input in inputs {
                self.handle_one(input, &mut step);
            }
        }
        loop {
            self.process_outputs(&shared, now, effects);
            if self.common.outputs.is_empty() {
                self.apply_delivered(&shared, now, effects);
                self.send_validations(now);
                self.propose_closes(&shared, now, effects);
            }
            // Resume connections only when no output is pending, because a pending output could end the role again.
            if self.common.outputs.is_empty() && !self.kept.is_empty() {
                self.settle_kept(&shared, now, effects);
                self.apply_delivered(&shared, now, effects);
            }
            if let Role::Leading(leading) = &mut self.role
                && std::mem::take(&mut leading.has_queued_syncs)
            {
                self.common.zab.confirm_syncs(now.monotonic_ms, &mut self.common.outputs);
            }
            if self.common.outputs.is_empty() {
                self.handshakes.close_late(now, effects);
                self.consider_read_only(now, effects);
                self.disconnect_isolated(now, effects);
                self.common.over_quota.drain(..).for_each(|path| effects.over_quota(&path));
                self.assert_settled();
                return;
            }
        }
    }

    pub(super) fn handle_one(&mut self, input: Input, step: &mut Step<'_, impl Effects>) {
        if let Input::OpenSession { connection, .. } | Input::ResumeSession { connection, .. } = input {
            step.effects.begin_handshake(connection);
        }
        match input {
            Input::Request(request) => self.request(request, step),
            Input::OpenSession { connection, .. } | Input::ResumeSession { connection, .. }
                if self.kept.is_on && self.handshakes.hold(connection, &input, step.now, step.effects) => {}
            Input::OpenSession { connection, .. } | Input::ResumeSession { connection, .. }
                if matches!(self.role, Role::Leading(_)) && (!self.common.settings.leader_serves || self.refuses_handshakes(step.now)) =>
            {
                step.effects.close(connection);
            }
            Input::OpenSession { connection, .. } if !self.common.has_capacity_for_session() => step.effects.close(connection),
            Input::OpenSession { connection, timeout_ms, takes_read_only } => {
                self.open_session(connection, timeout_ms, takes_read_only, step);
            }
            Input::ResumeSession { connection, session, password, timeout_ms, takes_read_only } => {
                self.resume_session(Claim { connection, session, password, timeout_ms }, takes_read_only, step);
            }
            Input::Disconnected { connection, session } => self.disconnected(connection, session),
            Input::Reap { path, seen } => {
                if let Role::Leading(leading) = &mut self.role {
                    LeaderTurn { leading, common: &mut self.common, step }.reap(&path, seen);
                }
            }
            Input::Tick => {
                self.handshakes.forget_answered(step.effects);
                self.shrink_tables();
                self.expire_sessions(step);
            }
            Input::Zab(input) => self.common.handle_zab(check_proposal(input), step.now),
        }
    }

    pub(super) fn request(&mut self, request: Request, step: &mut Step<'_, impl Effects>) {
        let Some(request) = (if self.kept.is_empty() { Some(request) } else { self.kept.hold(request) }) else { return };
        let common = &mut self.common;
        match &mut self.role {
            Role::Leading(leading) => LeaderTurn { leading, common, step }.request(request),
            Role::Learning(learning) => LearnerTurn { learning, common, step }.request(request),
            Role::ReadOnly(read_only) => read_only.request(&request, step),
            Role::Idle { .. } => step.effects.close(request.connection),
        }
    }

    fn open_session(&mut self, connection: ConnectionId, timeout_ms: i32, takes_read_only: bool, step: &mut Step<'_, impl Effects>) {
        let common = &mut self.common;
        match &mut self.role {
            Role::Leading(leading) => LeaderTurn { leading, common, step }.open_session(connection, timeout_ms),
            Role::Learning(learning) => LearnerTurn { learning, common, step }.open_session(connection, timeout_ms),
            Role::ReadOnly(read_only) if takes_read_only => read_only.open_session(connection, timeout_ms, common, step),
            Role::Idle { .. } | Role::ReadOnly(_) => step.effects.close(connection),
        }
    }

    fn resume_session(&mut self, claim: Claim, takes_read_only: bool, step: &mut Step<'_, impl Effects>) {
        if matches!(self.role, Role::Learning(_)) && password::matches(claim.session, &claim.password) {
            self.end_unsettled_local(claim.session, step.effects);
        }
        let common = &mut self.common;
        match &mut self.role {
            Role::Leading(leading) => LeaderTurn { leading, common, step }.resume_session(claim),
            Role::Learning(learning) => LearnerTurn { learning, common, step }.resume_session(&claim),
            Role::ReadOnly(read_only) if takes_read_only => read_only.resume_session(&claim, common, step),
            Role::Idle { .. } | Role::ReadOnly(_) => step.effects.close(claim.connection),
        }
    }

    fn disconnected(&mut self, connection: ConnectionId, session: SessionId) {
        let was_kept = self.kept.forget(session, connection);
        if self.common.local_sessions.disconnected(connection, session) {
            if was_kept {
                self.common.local_sessions.end(session);
            }
            return;
        }
        if let Role::ReadOnly(read_only) = &mut self.role
            && read_only.disconnected(connection, session)
        {
            return;
        }
        let sessions = &mut self.common.sessions;
        if sessions.connection(session) == Some(connection) {
            sessions.bind(session, None);
            if let (Role::Learning(learning), Some(cell)) = (&mut self.role, sessions.get(session)) {
                learning.disconnected(cell);
            }
        }
    }

    fn expire_sessions(&mut self, step: &mut Step<'_, impl Effects>) {
        self.common.expire_local(step);
        match &mut self.role {
            Role::Leading(_) if self.common.zab.lacks_session_reports(step.now.monotonic_ms) => {}
            Role::Leading(leading) => LeaderTurn { leading, common: &mut self.common, step }.expire_sessions(),
            Role::ReadOnly(read_only) => read_only.expire_sessions(step),
            Role::Learning(_) | Role::Idle { .. } => {}
        }
    }

    /// Processes the pending Zab outputs. Doing so can produce new outputs, so the caller loops.
    fn process_outputs(&mut self, shared: &Shared, now: Now, effects: &mut impl Effects) {
        let mut outputs = std::mem::replace(&mut self.common.outputs, std::mem::take(&mut self.spare));
        for output in outputs.drain(..) {
            match output {
                Output::Storage(op) => effects.disk(op),
                Output::Network(op) => effects.network(op),
                Output::Learner(op) => effects.learner(op),
                Output::Failover(op) => effects.failover(op),
                Output::Deliver { payload, .. } => self.delivered.push(payload),
                Output::FromLearner(link, packet) => {
                    let common = &mut self.common;
                    let tree = shared.tree.read();
                    let step = &mut Step::new(now, &tree, shared, effects);
                    match &mut self.role {
                        Role::Leading(leading) => LeaderTurn { leading, common, step }.learner_packet(link, &packet),
                        Role::Learning(learning) => LearnerTurn { learning, common, step }.observer_packet(link, &packet),
                        Role::Idle { .. } | Role::ReadOnly(_) => {}
                    }
                }
                Output::FromLeader(packet) => {
                    self.apply_delivered(shared, now, effects);
                    if let Role::Learning(learning) = &mut self.role {
                        let tree = shared.tree.read();
                        let step = &mut Step::new(now, &tree, shared, effects);
                        LearnerTurn { learning, common: &mut self.common, step }.leader_packet(&packet, &mut self.kept.verdicts);
                    }
                }
                Output::SyncConfirmed(sync) => {
                    self.apply_delivered(shared, now, effects);
                    if let Role::Leading(leading) = &mut self.role {
                        let tree = shared.tree.read();
                        let step = &mut Step::new(now, &tree, shared, effects);
                        LeaderTurn { leading, common: &mut self.common, step }.confirmed(sync, &mut self.kept.verdicts);
                    }
                }
                Output::LeaderDigest(digest) => {
                    self.apply_delivered(shared, now, effects);
                    self.common.check_leader_digest(&shared.tree.read(), digest, now, effects);
                }
                Output::Configuration(change) => {
                    if matches!(change, ConfigurationChange::Activated(_)) {
                        self.apply_delivered(shared, now, effects);
                        self.common.put_config(&mut shared.tree.write(), now);
                    }
                    effects.configuration_changed(change);
                }
                Output::Role(change) => {
                    self.apply_delivered(shared, now, effects);
                    self.role_changed(change, shared, now, effects);
                    effects.role_changed(change);
                }
            }
        }
        self.spare = outputs;
    }

    /// Applies the delivered txns, and then sends the replies that were only waiting for those txns.
    fn apply_delivered(&mut self, shared: &Shared, now: Now, effects: &mut impl Effects) {
        if !self.delivered.is_empty() {
            let delivered = std::mem::take(&mut self.delivered);
            self.apply_all(shared, &delivered, now, effects);
            self.delivered = delivered;
            self.delivered.clear();
        }
        if let Role::Leading(leading) = &mut self.role
            && leading.has_reply_without_txn()
        {
            let tree = shared.tree.read();
            leading.reply_without_txn(&mut Step::new(now, &tree, shared, effects));
        }
    }

    fn send_validations(&mut self, now: Now) {
        if let Role::Leading(leading) = &mut self.role
            && !leading.validations.is_empty()
        {
            let applied = self.shared.tree.read().last_zxid();
            leading.send_validations(applied, &mut self.common, now);
        }
    }

    fn propose_closes(&mut self, shared: &Shared, now: Now, effects: &mut impl Effects) {
        if let Role::Leading(leading) = &mut self.role
            && !leading.closes.is_empty()
        {
            let tree = shared.tree.read();
            LeaderTurn { leading, common: &mut self.common, step: &mut Step::new(now, &tree, shared, effects) }.propose_closes();
        }
    }

    fn shrink_tables(&mut self) {
        self.common.outputs.shrink_to(CAPACITY_KEPT);
        self.spare.shrink_to(CAPACITY_KEPT);
        self.delivered.shrink_to(CAPACITY_KEPT);
        if let Role::Leading(leading) = &mut self.role {
            leading.shrink_to(CAPACITY_KEPT);
        }
    }

    /// Checks the invariants that hold between calls of [`Self::handle`].
    fn assert_settled(&self) {
        debug_assert!(self.delivered.is_empty(), "everything delivered is applied");
        debug_assert_eq!(self.is_serving(), self.common.zab.is_serving(), "clients are served while the ordering core serves");
        if let Role::Leading(leading) = &self.role
            && self.outstanding_count() == 0
        {
            leading.assert_idle();
        }
        let has_no_local = self.common.local_sessions.table().is_empty();
        debug_assert!(self.is_serving() || has_no_local || !self.kept.is_empty(), "local sessions end with the role");
        self.kept.assert_settled();
    }
}
