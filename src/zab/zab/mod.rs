//! The top-level state machine of one server, which dispatches inputs to the current role and switches between roles.
//!
//! ```text
//!            ┌──────────── the role ends ────────────┐
//!            ▼                                       │
//!   start ─ PAUSING ─ the disk is idle ──► LOOKING ─ elected ─► LEADING, or LEARNING (a follower or an observer)
//! ```
//! A pausing server sends no votes, because a vote must describe only durable state.

mod health;
mod records;
mod views;

use std::collections::BTreeMap;

use bytes::Bytes;

pub use self::records::DurableState;
use super::core::Core;
use super::disk_op::DiskOp;
use super::election::{Elected, Election};
use super::eligibility::data_loss::epoch_after_loss;
use super::eligibility::{EMPTY, LossEstimate, Mismatch, RecoveryCause};
use super::input::{Input, LinkId, SyncId};
use super::leader::lease::UNLIMITED;
use super::leader::restore_point::RestorePoint;
use super::leader::{Leader, LeaderPhase};
use super::learner::Learner;
use super::master::LearnerMaster;
use super::master::handler::LearnerHandler;
use super::master::traffic::{ObserverTraffic, PacketCounts};
use super::output::{FailoverEvent, FailoverOp, NetworkOp, Output, Reason, RoleChange};
use super::timing::Timing;
use super::vote_delay::DelayReason;
use super::wire::message::Message;
use super::wire::notification::{Notification, ServerState, Vote};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::wire::payloads::{DataReport, Difference, MoveCause, TransferRefusal, TreeDigest, TreeMemoryLimit};

/// A vote that arrived at most this long before this server stopped leading or following still counts in the next election, because its
/// sender merely lost the leader first. The sender of an older vote may have found a leader since.
const MISSED_MS: i64 = 1000;

#[derive(Debug)]
enum ZabRole {
    /// The server is between two roles. It waits for pending disk writes, and for any delay of its vote to end.
    Pausing {
        since_ms: i64,
        /// The leader that a reconfiguration or a transfer named: there is no election.
        designated: Option<ServerId>,
    },
    Looking(Box<Election>),
    Leading(Box<Leader>),
    Learning(Box<Learner>),
    Stopped,
}

/// The Zab state machine of one server. Call [`Zab::new`], then [`Zab::handle`] for each input, and execute the outputs in order.
#[derive(Debug)]
pub struct Zab {
    core: Core,
    role: ZabRole,
    /// Each voter's latest notification that arrived outside an election, with its arrival time. They are replayed in the next election.
    missed: BTreeMap<ServerId, (i64, Notification)>,
    /// Whether this server last stopped serving in a case where ZooKeeper would have continued, such as a leadership transfer.
    pub(crate) has_left_early: bool,
}

impl Zab {
    /// Handles one input. `now_ms` is a monotonic clock that never goes back.
    ///
    /// # Panics
    /// If an invariant is broken, or `input` reports a disk operation that was never requested. Continuing would be unsafe.
    pub fn handle(&mut self, input: Input, now_ms: i64, outputs: &mut Vec<Output>) {
        if matches!(self.role, ZabRole::Stopped) {
            return;
        }
        self.core.note(&input);
        let is_loss = matches!(input, Input::PeerUnreachable(_));
        let result = match input {
            Input::Shutdown => {
                self.stop(outputs);
                return;
            }
            Input::Notification { from, notification } => self.notification(from, notification, now_ms, outputs),
            Input::Signal { from, signal } => self.signalled(from, signal.message, signal.epoch, now_ms, outputs),
            Input::PeerReachable(peer) => {
                self.greet(peer, outputs);
                self.core.greet_with_report(peer, now_ms, outputs);
                Ok(())
            }
            Input::DigestMismatch(own) => self.note_digest_mismatch(own, now_ms, outputs),
            Input::AcceptLoss if self.core.eligibility.accept_loss() => self.vote_changed(now_ms),
            Input::Initialize => {
                self.core.eligibility.is_declared_new = true;
                self.dispatch(Input::Tick, now_ms, outputs)
            }
            Input::AcceptMembership => self.accept_membership(),
            Input::TransferLeader(to) => self.transfer(to, now_ms, outputs),
            Input::LocalHealth(local_health) => self.measured(local_health, now_ms, outputs),
            input => self.dispatch(input, now_ms, outputs),
        };
        if let Err(reason) = result {
            self.end_role(reason, now_ms, outputs);
        }
        if !self.core.tree_limits.news.is_empty() || self.core.volumes.has_news {
            self.pass_on_tree_limits(outputs);
        }
        self.advance(now_ms, outputs);
        if let Some(has_diverged) = self.core.eligibility.take_divergence_change() {
            outputs.push(Output::Storage(DiskOp::StoreDiverged { own: self.core.own, has_diverged }));
        }
        if is_loss || !(self.is_serving() || matches!(self.role, ZabRole::Learning(_))) {
            self.announce_status(now_ms, outputs);
        }
        self.check();
    }

    /// Asserts the state machine's invariants, so that tests stop at the first wrong state. No message from a peer can violate them.
    fn check(&self) {
        if cfg!(debug_assertions) {
            self.core.check();
            match &self.role {
                ZabRole::Leading(leader) => leader.check(&self.core),
                ZabRole::Learning(learner) => learner.check(&self.core),
                ZabRole::Pausing { .. } | ZabRole::Looking(_) | ZabRole::Stopped => {}
            }
        }
    }

    fn dispatch(&mut self, input: Input, now_ms: i64, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        let core = &mut self.core;
        match &mut self.role {
            ZabRole::Leading(leader) => leader.handle(input, core, now_ms, outputs),
            ZabRole::Learning(learner) => learner.handle(input, core, now_ms, outputs),
            ZabRole::Looking(election) => {
                let elected = match input {
                    Input::Tick => election.tick(now_ms, &mut core.election_context(), outputs),
                    Input::PeerUnreachable(_) => election.decide(now_ms, &mut core.election_context(), outputs),
                    _ => None,
                };
                self.conclude_election(elected, now_ms, outputs);
                Ok(())
            }
            ZabRole::Pausing { .. } | ZabRole::Stopped => Ok(()),
        }
    }

    /// When [`Input::Tick`] is due next, or `None` if no timer is running.
    #[must_use]
    pub fn wake_ms(&self) -> Option<i64> {
        match &self.role {
            // A server that waits for its restart or for a disk write needs no timer.
            ZabRole::Pausing { .. } if self.accepted_copy().is_some() => None,
            ZabRole::Pausing { since_ms, .. } => self.core.is_quiet().then(|| self.core.vote_delay.until_ms().max(*since_ms)),
            ZabRole::Looking(election) => Some(election.wake_ms()),
            ZabRole::Leading(leader) => leader.wake_ms(&self.core),
            ZabRole::Learning(learner) => Some(learner.wake_ms(&self.core)),
            ZabRole::Stopped => None,
        }
    }

    /// The time limits.
    #[must_use]
    pub(crate) fn timing(&self) -> &Timing {
        &self.core.timing
    }

    /// Changes the time limits, from the next input on. They detect failures; no guarantee depends on them.
    pub(crate) fn set_timing(&mut self, timing: Timing) {
        self.core.timing = timing;
    }

    /// Limits the learners that are synchronized at a time. An observer beyond a limit is disconnected, and tries again.
    pub(crate) fn limit_syncs(&mut self, snap_syncs_max: u32, diff_syncs_max: u32) {
        self.core.snap_syncs_max = snap_syncs_max;
        self.core.diff_syncs_max = diff_syncs_max;
    }

    /// Declares that this server, as the leader, logs sessions that reconnect to another server. Must be called before the first input.
    pub(crate) fn record_moves(&mut self) {
        self.core.move_records.is_on = true;
    }

    /// While serving: the epoch since which all leaders have logged sessions that changed servers. `None` if the current leader does not.
    #[must_use]
    pub(crate) fn moves_recorded_since(&self) -> Option<Epoch> {
        self.core.move_records.since(self.core.current_epoch)
    }

    /// Sets whether client connections are being held open through a leader change. Installing a snapshot would close them, so the next
    /// leader is asked to prefer a DIFF of any length.
    pub(crate) fn set_keeps_connections(&mut self, keeps_connections: bool) {
        self.core.keeps_connections = keeps_connections;
    }

    /// How long a leader accepts new connections after its lease (a quorum's promise not to elect another leader) has expired. The limit
    /// equals the extra time that followers wait for a paused leader.
    #[must_use]
    pub(crate) fn lapse_limit_ms(&self) -> i64 {
        self.core.timing.leader_pause_ms()
    }

    /// Sets this server's memory limit for the tree. Peers are informed after the next input.
    pub(crate) fn set_tree_limit(&mut self, tree_limit: Option<TreeMemoryLimit>) {
        self.core.announce_tree_limit(self.core.own, tree_limit);
    }

    /// This server's memory limit for the tree.
    #[must_use]
    pub(crate) fn own_tree_limit(&self) -> Option<TreeMemoryLimit> {
        self.core.own_tree_limit()
    }

    /// The server with the lowest tree memory limit, and that limit in bytes, among this server and the voters. `on_disk` selects the
    /// servers that store the tree on disk, or else those that keep it in memory.
    #[must_use]
    pub(crate) fn lowest_tree_limit(&self, on_disk: bool) -> Option<(ServerId, i64)> {
        self.core.lowest_tree_limit(on_disk)
    }

    /// Some writes may exceed the tree's memory limit by a fixed reserve. Returns the tree size from which that reserve is counted, or 0 if
    /// the reserve is counted from the limit itself.
    pub(crate) fn reserve_base(&self, on_disk: bool) -> i64 {
        self.core.reserve_base(on_disk)
    }

    /// Some writes may exceed the tree's memory limit by a fixed reserve. Sets the tree size from which that reserve is counted. Learners
    /// are informed after the next input.
    pub(crate) fn set_reserve_base(&mut self, on_disk: bool, bytes: i64) {
        self.core.set_reserve_base(on_disk, bytes);
    }

    /// Sets the largest tree that this server's volumes can hold, as the bytes of its snapshot. The leader is told after the next input.
    pub(crate) fn set_volume_limit(&mut self, limit: Option<i64>) {
        self.core.volumes.set_own(limit);
    }

    /// Returns the largest tree that a quorum can store, if this server leads and a tree of `tree_bytes` is larger.
    #[inline]
    pub(crate) fn exceeded_volume_limit(&self, tree_bytes: i64) -> Option<i64> {
        match &self.role {
            ZabRole::Leading(leader) if !self.core.volumes.is_below_all(tree_bytes) => {
                Some(leader.volume_limit(&self.core)).filter(|limit| tree_bytes > *limit)
            }
            _ => None,
        }
    }

    /// Sends changed memory and volume limits to the peers. A learner that has not sent ACKEPOCH yet reports them with ACKEPOCH instead.
    #[cold]
    fn pass_on_tree_limits(&mut self, outputs: &mut Vec<Output>) {
        if std::mem::take(&mut self.core.volumes.has_news)
            && let ZabRole::Learning(learner) = &self.role
            && learner.has_promised()
        {
            learner.report_volume_limit(&self.core, outputs);
        }
        for server in std::mem::take(&mut self.core.tree_limits.news) {
            match &self.role {
                ZabRole::Leading(leader) => leader.spread_tree_limit(server, &self.core, outputs),
                ZabRole::Learning(learner) if learner.has_promised() && server == self.core.own => {
                    learner.report_tree_limit(&self.core, outputs)
                }
                _ => {}
            }
        }
    }

    /// Records that the installation of a snapshot has advanced. The leader is told after a later input.
    pub fn note_load_progress(&mut self) {
        if let ZabRole::Learning(learner) = &mut self.role {
            learner.has_advanced = true;
        }
    }

    /// Asks the leader to confirm this learner's last PING reply now, instead of with its next PING.
    pub(crate) fn request_receipt(&self, outputs: &mut Vec<Output>) {
        if let ZabRole::Learning(learner) = &self.role {
            learner.request_receipt(outputs);
        }
    }

    /// Makes this observer try `master` next, and returns the current link for the caller to close. `None` if `master` cannot serve it.
    pub(crate) fn prefer_master(&mut self, master: ServerId) -> Option<LinkId> {
        let ZabRole::Learning(learner) = &self.role else { return None };
        (learner.is_observer && master != learner.leader && self.core.prefer_master(master)).then_some(learner.link)
    }

    /// The txns that this learner has buffered while it truncates its log or installs a snapshot.
    pub(crate) fn held_txns(&self) -> Vec<Bytes> {
        if let ZabRole::Learning(learner) = &self.role { learner.held_txns() } else { Vec::new() }
    }

    /// The connection to a learner of this leader, or to an observer of this follower.
    pub(crate) fn learner_link(&mut self, sid: ServerId) -> Option<LinkId> {
        self.handlers()?.iter().rfind(|(_, handler)| handler.sid == Some(sid)).map(|(&link, _)| link)
    }

    fn handlers(&mut self) -> Option<&mut BTreeMap<LinkId, LearnerHandler>> {
        match &mut self.role {
            ZabRole::Leading(leader) => Some(leader.learners()),
            ZabRole::Learning(learner) => Some(learner.observer_master()?.learners()),
            _ => None,
        }
    }

    /// The observers that serve through this leader or follower.
    pub(crate) fn observer_traffic(&mut self) -> Vec<ObserverTraffic> {
        self.handlers().map(|handlers| handlers.values().filter_map(ObserverTraffic::of).collect()).unwrap_or_default()
    }

    /// Resets the packet counters of all connected learners.
    pub(crate) fn reset_observer_traffic(&mut self) {
        self.handlers().into_iter().flat_map(BTreeMap::values_mut).for_each(|handler| handler.packets = PacketCounts::default());
    }

    /// The current epoch and configuration, from which a snapshot that an operator restores gets its zxid.
    ///
    /// # Errors
    /// A message for the operator if this server cannot restore a snapshot now.
    pub(crate) fn restore_point(&self) -> Result<RestorePoint, &'static str> {
        match &self.role {
            ZabRole::Leading(leader) if self.is_serving() && self.reaches_only_paddock() => {
                RestorePoint::new(&self.core, leader.last_proposed)
            }
            // Java members prevent a restore: they keep their old log beside a received snapshot, and might send it to a learner later.
            ZabRole::Leading(_) if self.is_serving() => {
                Err("every member must be a Paddock server that this leader has seen; start the missing ones, or use `paddock restore`")
            }
            _ => Err("send the snapshot only to the leader, which restores all members"),
        }
    }

    /// Ends this leadership after a snapshot restore. The caller must have replaced the durable history with the snapshot at `zxid`, and
    /// stored `accepted` as `acceptedEpoch`. No write may be pending. The election begins with the next input.
    pub(crate) fn restored(&mut self, zxid: Zxid, accepted: Epoch, now_ms: i64, outputs: &mut Vec<Output>) {
        assert!(zxid > self.core.history.last() && zxid.epoch() == self.core.current_epoch, "{zxid} is the last proposal of this leader");
        self.end_role(Reason::Restored, now_ms, outputs);
        self.core.history.replace(zxid);
        self.core.persisted = zxid;
        self.core.accepted_epoch = self.core.accepted_epoch.max(accepted);
        self.core.note_loss(zxid);
    }

    #[cold]
    fn transfer(&mut self, to: Option<ServerId>, now_ms: i64, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        match &mut self.role {
            ZabRole::Leading(leader) => {
                leader.now_ms = now_ms;
                return leader.transfer(to, self.core.own, &self.core, outputs);
            }
            ZabRole::Learning(learner) => learner.ask_for_transfer(to, outputs),
            _ => TransferRefusal::NoLeader.report(outputs),
        }
        Ok(())
    }

    /// Notes the digest of the applied state, after it has changed.
    pub fn applied(&mut self, digest: Option<TreeDigest>) {
        self.core.digest_vote.applied = digest;
    }

    /// Records whether clients have ever changed the tree. If none has, the server abandons its history when it meets a conflicting one.
    pub fn note_data(&mut self, has_data: bool) {
        self.core.eligibility.note_data(has_data);
    }

    /// Records that a txn's digest matches the local tree again.
    pub fn digest_agrees(&mut self) {
        self.core.digest_vote.agrees();
    }

    /// Returns the last readable zxid of this server's corrupt data files, once an election has shown that no voter has more data. The
    /// caller must then truncate the files at that zxid and restart the server.
    #[must_use]
    pub fn accepted_copy(&self) -> Option<Zxid> {
        self.core.eligibility.accepted_copy().filter(|_| self.core.is_quiet())
    }

    /// Why this server cannot rely on its data. `None` if the data is intact.
    #[must_use]
    pub fn recovery_cause(&self) -> Option<RecoveryCause> {
        self.core.recovery_cause()
    }

    /// The voters that this server waits for because they are unreachable or have not reported their data. `None` if its data is intact.
    #[must_use]
    pub fn voters_awaited(&self) -> Option<Vec<ServerId>> {
        let Core { own, membership, unreachable, .. } = &self.core;
        self.recovery_cause().map(|_| match &self.role {
            ZabRole::Looking(election) if membership.is_participant(*own) => election.missing_voters(*own, membership, unreachable),
            _ => Vec::new(),
        })
    }

    /// Which server would lead, and which txns would be lost, if an operator ended the wait for absent voters now (`repair --give-up`).
    #[must_use]
    pub fn loss_estimate(&self) -> LossEstimate {
        let Core { own, membership, unreachable, eligibility, history, .. } = &self.core;
        let last = eligibility.last_readable(history.last());
        let estimate = if let ZabRole::Looking(election) = &self.role {
            election.loss_estimate(*own, eligibility.report(history.last()), membership, unreachable)
        } else {
            LossEstimate::default()
        };
        LossEstimate { own: last.max(Zxid::ZERO), ..estimate }
    }

    fn note_digest_mismatch(&mut self, difference: Difference, now_ms: i64, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        match &mut self.role {
            ZabRole::Learning(learner) => {
                learner.now_ms = now_ms;
                if learner.handle_mismatch(difference, &mut self.core, outputs) == Mismatch::Leaves {
                    Err(Reason::UnreliableData)
                } else {
                    Ok(())
                }
            }
            // The leader's tree does not match the digest in a txn that the leader itself proposed, so the tree may be corrupt.
            ZabRole::Leading(leader) if !self.core.is_standalone && difference.own.zxid.epoch() == leader.epoch => {
                self.core.digest_vote.suspect();
                Err(Reason::UnreliableData)
            }
            _ => Ok(()),
        }
    }

    /// Handles a voter's report of data loss, divergence or a digest mismatch.
    fn recovery_signal(&mut self, from: ServerId, message: Message, now_ms: i64) -> Result<(), Reason> {
        match message {
            Message::Diverged { .. } if self.core.membership.counts(from) && self.core.eligibility.abandon_if_unused() => {
                return self.vote_changed(now_ms);
            }
            Message::Restored(claim) => self.core.eligibility.hears_of_restore(from, claim),
            Message::DigestMismatch(_) => self.core.digest_vote.note_report(),
            // An operator has told the sender to stop waiting for absent voters (`repair --give-up`). Restart the election, because a voter
            // may be skipped only if it stays silent after that command.
            Message::Holds { report: DataReport { claim: recovery_claim, .. }, .. } if recovery_claim.has_accepted_loss => {
                // An empty server may receive this signal before any vote, and the sender does not repeat it after a restart.
                if recovery_claim.last > Zxid::ZERO && !matches!(self.role, ZabRole::Leading(_) | ZabRole::Learning(_)) {
                    self.core.eligibility.hears_of_history();
                }
                if self.core.eligibility.force_recovery() && self.is_looking() {
                    return self.vote_changed(now_ms);
                }
            }
            _ => {}
        }
        if let ZabRole::Looking(election) = &mut self.role {
            election.note_signal(from, message);
        }
        Ok(())
    }

    fn is_looking(&self) -> bool {
        matches!(self.role, ZabRole::Looking(_))
    }

    /// Restarts the election because this server's right to vote has changed, as after data loss. A leader or learner gets an error.
    fn vote_changed(&mut self, now_ms: i64) -> Result<(), Reason> {
        self.core.vote_delay.cancel(DelayReason::Rejected);
        match self.role {
            ZabRole::Leading(_) | ZabRole::Learning(_) => return Err(Reason::UnreliableData),
            ZabRole::Looking(_) | ZabRole::Pausing { .. } => self.role = ZabRole::Pausing { since_ms: now_ms, designated: None },
            ZabRole::Stopped => {}
        }
        Ok(())
    }

    /// Handles a peer's vote (`WorkerReceiver`). A LOOKING server counts the vote, and any other replies with its current leader.
    ///
    /// Only LOOKING peers get a reply, because replies to replies would never stop. A non-voter replies only if it has a different
    /// configuration, since nobody counts its vote.
    fn notification(&mut self, from: ServerId, notification: Notification, now_ms: i64, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        self.core.note_release(from, &notification);
        let is_participant = self.core.membership.is_participant(from);
        let is_looking = notification.state == ServerState::Looking;
        // An empty server stops voting if a vote shows that the ensemble has data. Once the server is a leader or learner, it considers
        // only LOOKING peers, because other peers may merely report the first epoch, which this server is helping to start.
        let has_role = matches!(self.role, ZabRole::Leading(_) | ZabRole::Learning(_));
        if (is_looking || !has_role) && self.core.eligibility.hears_vote(&notification.vote, self.core.accepted_epoch) {
            self.vote_changed(now_ms)?;
        }
        if is_looking && is_participant && notification.vote.zxid >= Zxid::ZERO {
            self.core.vote_delay.cancel(DelayReason::Rejected);
        }
        if is_looking && is_participant && notification.election_epoch > self.core.round {
            self.delay_vote_if_unhealthy(now_ms);
        }
        let asks = is_looking && self.core.has_news_for(&notification);
        let core = &mut self.core;
        match &mut self.role {
            ZabRole::Looking(_) if core.hear_configuration(notification.config.as_ref(), outputs) => {
                // The set of voters has changed, so restart the election and replay this vote in it.
                self.role = ZabRole::Pausing { since_ms: now_ms, designated: None };
                self.missed.insert(from, (now_ms, notification));
            }
            ZabRole::Looking(election) if is_participant => {
                let elected = election.handle(from, &notification, now_ms, &mut core.election_context(), outputs);
                self.conclude_election(elected, now_ms, outputs);
            }
            ZabRole::Looking(election) => {
                // Reply to a non-voter, unless its round is newer: a ZooKeeper observer would then reply in turn.
                if asks && notification.election_epoch <= core.round {
                    let vote = election.notification(&core.election_context());
                    core.reply(from, vote, outputs);
                }
            }
            ZabRole::Pausing { .. } => {
                if is_participant {
                    self.missed.insert(from, (now_ms, notification));
                }
            }
            ZabRole::Leading(_) | ZabRole::Learning(_) => {
                if asks {
                    core.reply(from, core.settled_notification(), outputs);
                }
                let result = match &mut self.role {
                    ZabRole::Learning(learner) => learner.notified(from, &notification, core),
                    ZabRole::Leading(leader) if is_participant => leader.notified(from, &notification, core, now_ms),
                    _ => Ok(()),
                };
                if is_participant && notification.state == ServerState::Looking && notification.election_epoch > core.vote_round {
                    self.missed.insert(from, (now_ms, notification));
                    if let ZabRole::Learning(learner) = &mut self.role {
                        // The sender has lost the leader. If this server suspects the leader too, ask for the sender's agreement now.
                        learner.now_ms = now_ms;
                        learner.ask(from, core, outputs);
                    }
                }
                return result;
            }
            ZabRole::Stopped => {}
        }
        Ok(())
    }

    /// Dispatches a Paddock-specific message that arrived on the election port.
    #[cold]
    fn signalled(&mut self, from: ServerId, message: Message, epoch: Epoch, now_ms: i64, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        use Message::{Check, Checked, DigestMismatch, Diverged, HealthReport, Holds, Loss, Resigns, Restored, SoleVoter, WasStandalone};
        if let HealthReport { .. } | Resigns | Check { .. } | Checked { .. } = message {
            return self.health_signal(from, message, epoch, now_ms, outputs);
        }
        if let Holds { .. } | SoleVoter { .. } | WasStandalone | Loss(_) | Restored(_) | Diverged { .. } | DigestMismatch(_) = message {
            return if self.core.membership.is_participant(from) { self.recovery_signal(from, message, now_ms) } else { Ok(()) };
        }
        if let Message::PreVote { leader, sent_ms } = message {
            if self.core.timing.leader_timeout_ms > 0 && self.has_lost(leader, epoch) {
                outputs.push(Message::Agree { asked_ms: sent_ms }.output(from, epoch));
            }
            return Ok(());
        }
        match (message, self.learner_link(from), &mut self.role) {
            (Message::Transfer(to), _, ZabRole::Leading(leader)) if epoch == leader.epoch && self.core.membership.is_member(from) => {
                leader.now_ms = now_ms;
                leader.transfer(to, from, &self.core, outputs)
            }
            (Message::Refused(refusal), _, ZabRole::Learning(learner)) if epoch == learner.epoch && from == learner.leader => {
                refusal.report(outputs);
                Ok(())
            }
            (_, Some(link), ZabRole::Leading(leader)) => {
                leader.now_ms = now_ms;
                leader.signalled(link, message, epoch, &self.core, outputs);
                Ok(())
            }
            (_, _, ZabRole::Learning(learner)) => {
                learner.now_ms = now_ms;
                learner.signalled(from, message, epoch, &self.core, outputs)
            }
            _ => Ok(()),
        }
    }

    /// Whether this server suspects that `leader` has failed, or does not follow `leader`. Peers ask this before they start an election.
    fn has_lost(&self, leader: ServerId, epoch: Epoch) -> bool {
        match &self.role {
            ZabRole::Learning(learner) => learner.leader != leader || learner.epoch > epoch || learner.suspects(),
            _ => self.core.own != leader,
        }
    }

    /// Resends the current vote on a new connection, because the peer may have missed it.
    fn greet(&mut self, peer: ServerId, outputs: &mut Vec<Output>) {
        if let ZabRole::Looking(election) = &self.role
            && self.core.membership.is_participant(peer)
        {
            election.notify(peer, &self.core.election_context(), outputs);
        }
    }

    fn end_role(&mut self, reason: Reason, now_ms: i64, outputs: &mut Vec<Output>) {
        let has_failed_early = match &self.role {
            ZabRole::Leading(leader) => leader.phase == LeaderPhase::Collecting,
            ZabRole::Learning(learner) => !learner.has_promised(),
            _ => false,
        };
        let is_rejected =
            reason == Reason::LeaderLost && matches!(&self.role, ZabRole::Learning(learner) if learner.is_rejected(&self.core));
        let is_refused = is_rejected || matches!(reason, Reason::Diverged | Reason::EpochTooOld | Reason::LeaderMisbehaved);
        if self.is_serving() {
            self.core.vote_delay.forget_rejections();
            self.has_left_early = self.is_early(reason);
        } else if is_refused {
            self.core.vote_delay.add_rejection(&self.core.timing, now_ms);
        }
        self.core.vote_delay.failed_elections = if has_failed_early { self.core.vote_delay.failed_elections + 1 } else { 0 };
        if has_failed_early || is_rejected {
            self.core.delay_vote(DelayReason::Retry, now_ms);
        }
        self.core.needs_leader = matches!(&self.role, ZabRole::Learning(learner) if learner.is_ahead_of_master(reason, &self.core));
        self.core.eligibility.elected(false);
        self.end_monitoring(reason, outputs);
        if let ZabRole::Leading(leader) = &mut self.role
            && self.has_left_early
            && !matches!(reason, Reason::HandedOver { .. })
        {
            leader.signal_end(Message::Resigns, outputs);
        }
        self.leave(outputs);
        self.review_ended_role(reason, now_ms, outputs);
        self.core.state = ServerState::Looking;
        self.core.history.is_log_read = false;
        let had_lease = self.lease_until_ms() != UNLIMITED;
        // Drop old saved votes. After a failed election drop all of them, because their senders may have left that round since.
        self.missed.retain(|_, (came_ms, _)| !has_failed_early && now_ms - *came_ms <= MISSED_MS);
        let designated = match reason {
            Reason::Reconfigured { designated } => designated,
            Reason::HandedOver { successor } => self.core.designate(successor),
            _ => None,
        };
        if !self.core.is_participant() && designated.is_none() {
            let delay_ms = self.core.chance(DelayReason::ObserverJitter.limit_ms(&self.core.timing) as u64 + 1);
            self.core.vote_delay.add(DelayReason::ObserverJitter, delay_ms as i64, now_ms);
        }
        self.role = ZabRole::Pausing { since_ms: now_ms, designated };
        outputs.push(Output::Role(RoleChange::Looking { reason }));
        if had_lease {
            // Unblock reads only after reporting `Looking`, so that this former leader answers no read that was waiting for its lease.
            outputs.push(Output::Failover(FailoverOp::Lease { until_ms: UNLIMITED }));
        }
    }

    /// Whether a ZooKeeper server would have kept leading or following in the situation that `reason` describes.
    fn is_early(&self, reason: Reason) -> bool {
        match (reason, &self.role) {
            // If the leader's lease expired first, the followers did not crash: they left after missed heartbeats, before syncLimit.
            (Reason::QuorumLost, ZabRole::Leading(leader)) => {
                leader.lease.has_lapsed && leader.heard_of_ms() >= Some(leader.now_ms - self.core.timing.sync_limit_ms())
            }
            (Reason::HandedOver { .. }, ZabRole::Leading(leader)) => leader.move_cause != Some(MoveCause::Stop),
            (Reason::HandedOver { .. }, ZabRole::Learning(learner)) => learner.move_cause != Some(MoveCause::Stop),
            _ => matches!(reason, Reason::LeaderSuspected | Reason::LeaderResigned | Reason::Resigned(_)),
        }
    }

    /// When a learner leaves its leader, delays its next vote for as long as it has promised that leader not to vote.
    fn end_monitoring(&mut self, reason: Reason, outputs: &mut Vec<Output>) {
        let ZabRole::Learning(learner) = &self.role else { return };
        if reason == Reason::LeaderSuspected {
            // Keep the election from waiting for the failed leader's vote.
            self.core.unreachable.insert(learner.leader);
            outputs.push(Output::Failover(FailoverOp::Event(FailoverEvent::Confirmed)));
        }
        // In these cases the connection is closed or the leader has stepped down, so it no longer relies on the promise not to vote.
        let is_released =
            matches!(reason, Reason::LeaderLost | Reason::LeaderResigned | Reason::HandedOver { .. } | Reason::Reconfigured { .. });
        if !is_released {
            self.core.vote_delay.honor_lease(learner.monitor.granted_until_ms);
        }
    }

    fn leave(&mut self, outputs: &mut Vec<Output>) {
        match &mut self.role {
            ZabRole::Leading(leader) => {
                leader.lease.cancel(outputs);
                outputs.push(Output::Network(NetworkOp::CloseQuorumPort));
            }
            ZabRole::Learning(learner) => {
                if learner.observer_counts().is_some() {
                    outputs.push(Output::Network(NetworkOp::CloseQuorumPort));
                }
                outputs.push(Output::Network(NetworkOp::DisconnectLeader(learner.link)));
            }
            ZabRole::Pausing { .. } | ZabRole::Looking(_) | ZabRole::Stopped => {}
        }
    }

    /// Closing every connection lets the other servers act at once, without waiting for a timeout.
    fn stop(&mut self, outputs: &mut Vec<Output>) {
        self.leave(outputs);
        self.role = ZabRole::Stopped;
        outputs.push(Output::Role(RoleChange::Stopped));
    }

    /// Once disk writes and the vote delay have ended, starts an election, or skips it if the previous leader named a successor.
    fn advance(&mut self, now_ms: i64, outputs: &mut Vec<Output>) {
        let ZabRole::Pausing { designated, .. } = self.role else { return };
        self.core.review_unhealthy_delay(now_ms, outputs);
        let is_due = now_ms >= self.core.vote_delay.until_ms() && self.core.is_quiet() && self.accepted_copy().is_none();
        if !is_due || self.core.adopts_logged_epoch(outputs) {
            return;
        }
        self.core.vote_delay.end(now_ms);
        self.core.eligibility.clock.now_ms = now_ms;
        self.core.eligibility.review_restore(self.core.history.last(), self.core.current_epoch);
        if let Some(leader) = designated {
            self.begin_designated_role(leader, now_ms, outputs);
        } else {
            let own_vote = self.core.own_vote();
            let (election, elected) = Election::begin(own_vote, now_ms, &mut self.core.election_context(), outputs);
            self.role = ZabRole::Looking(Box::new(election));
            self.conclude_election(elected, now_ms, outputs);
        }
        for (from, (_, notification)) in std::mem::take(&mut self.missed) {
            // These votes arrived before the election began and may be stale. An error from replaying one is therefore ignored, unless the
            // vote changed whether this server suspects that it has lost data.
            let was_recovering = self.core.eligibility.recovery_cause().is_some();
            if let Err(reason) = self.notification(from, notification, now_ms, outputs)
                && self.core.eligibility.recovery_cause().is_some() != was_recovering
            {
                self.end_role(reason, now_ms, outputs);
            }
        }
    }

    fn conclude_election(&mut self, elected: Option<Elected>, now_ms: i64, outputs: &mut Vec<Output>) {
        let ZabRole::Looking(election) = &self.role else { unreachable!("only an election elects") };
        self.core.eligibility.clock.now_ms = now_ms;
        let is_pending = self.core.eligibility.is_pending();
        let accepted = self.core.accepted_epoch;
        // Include the epochs that other voters reported: the only voter that knows the last epoch may miss the new leader's first quorum.
        let known = accepted.max(election.highest_reported_epoch());
        let may_lose_txns = election.may_lose_txns;
        if election.is_best {
            let raised = may_lose_txns.then(|| self.core.eligibility.skip_epochs(self.loss_estimate().own, known));
            if let Some(epoch) = raised {
                self.core.store_loss(epoch.zxid(), outputs);
            }
            if is_pending {
                self.core.settle_restore(true, now_ms, outputs);
            }
            // Store the raised epoch now, because this server may restart and then form a quorum with voters unaware of the loss. It comes
            // last, because the next election waits only for this write.
            if let Some(epoch) = raised.filter(|epoch| *epoch > accepted) {
                self.core.store_accepted_epoch(epoch, outputs);
            }
            self.core.eligibility.accept_copy();
            self.role = ZabRole::Pausing { since_ms: now_ms, designated: None };
            return;
        }
        let Some(elected) = elected else { return };
        let took_ms = now_ms - election.started_ms;
        let backs_best = election.ranked_best(&elected.vote);
        let leader_has_quorum = election.has_quorum_without(self.core.own, elected.vote.leader, &self.core.membership);
        self.core.eligibility.elected(backs_best);
        if backs_best && may_lose_txns {
            let epoch = self.core.eligibility.skip_epochs(elected.vote.zxid.max(Zxid::ZERO), known.max(elected.vote.peer_epoch));
            self.core.epoch_floor = self.core.epoch_floor.max(epoch);
            self.core.store_loss(epoch.zxid(), outputs);
        }
        let withdraws_loss = leader_has_quorum && !election.has_heard_of_loss() && !(backs_best && may_lose_txns);
        let is_matched = election.matched(&elected.vote);
        if is_matched && elected.state == ServerState::Leading {
            let heard = election.highest_heard_epoch().max(self.core.current_epoch);
            let eligibility = &self.core.eligibility;
            let floor = if eligibility.restore_keeps_sessions() { heard } else { epoch_after_loss(heard, eligibility.clock.epoch()) };
            self.core.epoch_floor = self.core.epoch_floor.max(floor);
        }
        if is_matched {
            self.core.settle_restore(true, now_ms, outputs);
        }
        if backs_best && elected.state == ServerState::Leading && elected.vote.zxid == EMPTY {
            // This empty server won, so all voters are empty and there is no data to recover.
            self.core.eligibility.accept_copy();
        }
        self.begin_role(elected, took_ms, now_ms, outputs);
        match &mut self.role {
            ZabRole::Learning(learner) => {
                learner.leader_has_quorum = leader_has_quorum;
                learner.withdraws_loss = withdraws_loss;
            }
            ZabRole::Leading(leader) if is_matched => leader.required_restore = self.core.unused_restore(),
            _ => {}
        }
        if is_matched {
            // Voters with other data took no part in this election, and may not ask for its result again for a minute.
            for to in self.core.membership.participants().into_iter().filter(|&sid| sid != self.core.own) {
                self.core.reply(to, self.core.settled_notification(), outputs);
            }
        }
    }

    /// Starts to lead or follow without an election, as a reconfiguration or a transfer named `leader` (`QuorumPeer.updateServerState`).
    fn begin_designated_role(&mut self, leader: ServerId, now_ms: i64, outputs: &mut Vec<Output>) {
        let core = &self.core;
        let vote = Vote { leader, zxid: core.last_zxid(), peer_epoch: core.current_epoch };
        let elected = Elected::new(vote, core.round, core.own, &core.membership);
        self.begin_role(elected, 0, now_ms, outputs);
        if let ZabRole::Leading(leader) = &mut self.role {
            leader.is_designated = true;
        }
    }

    fn begin_role(&mut self, elected: Elected, took_ms: i64, now_ms: i64, outputs: &mut Vec<Output>) {
        let Elected { vote, election_epoch, state } = elected;
        let core = &mut self.core;
        core.vote = vote;
        core.vote_round = election_epoch;
        core.state = state;
        outputs.push(Output::Role(RoleChange::Elected { state, leader: vote.leader, took_ms }));
        self.role = if state == ServerState::Leading {
            ZabRole::Leading(Box::new(Leader::elected(core, now_ms, outputs)))
        } else {
            ZabRole::Learning(Box::new(Learner::elected(vote.leader, core, now_ms, outputs)))
        };
    }

    /// Whether this server leads and may propose a txn now.
    #[must_use]
    pub fn can_propose(&self) -> bool {
        matches!(&self.role, ZabRole::Leading(leader) if leader.can_propose(&self.core))
    }

    fn leader(&self) -> &Leader {
        match &self.role {
            ZabRole::Leading(leader) => leader,
            _ => panic!("only a leader proposes"),
        }
    }

    /// The zxid of the next proposal.
    ///
    /// # Panics
    /// If this server is not a leader that may propose now ([`Self::can_propose`]).
    #[must_use]
    pub fn next_zxid(&self) -> Zxid {
        self.leader().next_zxid()
    }

    /// The zxid of the newest proposal of this leadership.
    ///
    /// # Panics
    /// If this server is not a leader that may propose now ([`Self::can_propose`]).
    #[must_use]
    #[cfg(test)]
    pub(crate) fn last_proposed(&self) -> Zxid {
        self.leader().last_proposed
    }

    /// Proposes a txn, which gets the next zxid of this leader's epoch.
    ///
    /// # Panics
    /// If this server is not a leader that may propose now ([`Self::can_propose`]).
    pub fn propose(&mut self, payload: Bytes, outputs: &mut Vec<Output>) -> Zxid {
        match &mut self.role {
            ZabRole::Leading(leader) => leader.propose(payload, &mut self.core, outputs),
            _ => panic!("only a leader proposes"),
        }
    }

    /// The first half of [`Input::Sync`]. The requests of a batch share one call of [`Self::confirm_syncs`], and thus one round of PINGs.
    pub(crate) fn queue_sync(&mut self, sync: SyncId, from: Option<LinkId>) {
        if let ZabRole::Leading(leader) = &mut self.role {
            leader.queue_sync(sync, from, &self.core);
        }
    }

    pub(crate) fn confirm_syncs(&mut self, now_ms: i64, outputs: &mut Vec<Output>) {
        if let ZabRole::Leading(leader) = &mut self.role {
            leader.now_ms = now_ms;
            leader.confirm_queued(&self.core, outputs);
        }
    }
}

#[cfg(test)]
impl Zab {
    /// Uses up the zxids of this leader's epoch except one.
    pub(crate) fn use_up_epoch(&mut self) {
        let ZabRole::Leading(leader) = &mut self.role else { panic!("it leads") };
        leader.use_up_epoch(&mut self.core);
    }
}
