//! Queries of [`Zab`] for the replica, the metrics and the operator's commands. None of them changes a role or produces an output.

use std::collections::BTreeMap;

use super::{Zab, ZabRole};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::leader::LeaderPhase;
use crate::zab::leader::lease::UNLIMITED;
use crate::zab::master::failed_syncs::{FailedSync, FailedSyncs};
use crate::zab::master::handler::LearnerHandler;
use crate::zab::{Configuration, LearnerCounts, LearnerProgress, Membership, ServerState};

impl Zab {
    /// Whether this server's requests and txns reach only Paddock servers, which accept larger ones than ZooKeeper. A leader must have seen
    /// every member run Paddock. A learner needs only a Paddock leader, which then makes the decision.
    #[must_use]
    pub(crate) fn reaches_only_paddock(&self) -> bool {
        match &self.role {
            ZabRole::Leading(leader) => self.core.is_standalone || leader.leads_only_paddock(&self.core),
            // An observer master does not reveal whether the leader runs Paddock.
            ZabRole::Learning(learner) => learner.is_paddock && learner.master() == learner.leader,
            _ => false,
        }
    }

    /// Whether this server must reject writes that a ZooKeeper 3.4 member cannot read. A learner leaves that check to a Paddock leader.
    #[must_use]
    pub(crate) fn reaches_34(&self) -> bool {
        self.core.members_of_34.iter().any(|sid| self.core.membership.is_member(*sid))
            && !matches!(&self.role, ZabRole::Learning(learner) if learner.is_paddock)
    }

    /// The number of txns that are logged or being logged, but not yet passed on to be applied to the tree.
    #[must_use]
    pub fn outstanding_count(&self) -> usize {
        self.core.history.undelivered_count()
    }

    /// The state of this server, as notifications tell it.
    #[must_use]
    pub fn state(&self) -> ServerState {
        self.core.state
    }

    /// Whether clients may be served: this server follows, observes or leads an established epoch.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        match &self.role {
            ZabRole::Leading(leader) => leader.phase == LeaderPhase::Broadcasting,
            ZabRole::Learning(learner) => learner.is_serving(),
            _ => false,
        }
    }

    /// The latest monotonic time at which this server was provably not partitioned. On a learner, the leader has received everything sent
    /// until then. On a leader, no other leader was established before then. `None` if the server is standalone or not serving.
    #[must_use]
    pub fn heard_of_ms(&self) -> Option<i64> {
        match &self.role {
            ZabRole::Leading(leader) if !self.core.is_standalone => leader.heard_of_ms(),
            ZabRole::Learning(learner) => learner.heard_of_ms(),
            _ => None,
        }
    }

    /// When this learner sent the last list of active sessions that the leader confirmed on request. That confirmation arrives half a tick
    /// before the PING that advances [`Self::heard_of_ms`].
    pub(crate) fn receipt_ms(&self) -> Option<i64> {
        if let ZabRole::Learning(learner) = &self.role { learner.receipt_ms() } else { None }
    }

    /// The monotonic time until which this leader may answer reads, as no other leader can exist. `i64::MAX` if no such limit applies.
    #[must_use]
    pub(crate) fn lease_until_ms(&self) -> i64 {
        if let ZabRole::Leading(leader) = &self.role { leader.lease.until_ms } else { UNLIMITED }
    }

    /// Whether this leader may not know which sessions are active. Learners list their sessions in PING replies, but the leader sends no
    /// PINGs while its lease (a quorum's promise not to elect another leader) has expired.
    #[must_use]
    pub(crate) fn lacks_session_reports(&self, now_ms: i64) -> bool {
        matches!(&self.role, ZabRole::Leading(leader) if now_ms > leader.lease.until_ms || now_ms < leader.lease.reports_due_ms)
    }

    /// When this leader last resumed serving after it had waited for a voter's synchronization.
    pub(crate) fn resumed_ms(&self) -> Option<i64> {
        if let ZabRole::Leading(leader) = &self.role { leader.wait.ended_ms } else { None }
    }

    /// Whether the local tree is a valid state of the ensemble. False while it is being replaced, or may be incomplete or wrong.
    #[must_use]
    pub(crate) fn has_state(&self) -> bool {
        !self.core.is_replacing() && self.core.eligibility.recovery_cause().is_none() && !self.core.digest_vote.is_open()
    }

    /// The durable `acceptedEpoch`: the newest epoch that this server has promised to follow.
    #[must_use]
    pub fn accepted_epoch(&self) -> Epoch {
        self.core.accepted_epoch
    }

    /// The durable `currentEpoch`: the epoch of the last leader whose history this server adopted.
    #[must_use]
    pub fn current_epoch(&self) -> Epoch {
        self.core.current_epoch
    }

    /// The zxid of the newest txn that was passed on to be applied to the tree.
    #[must_use]
    pub fn last_delivered(&self) -> Zxid {
        self.core.history.delivered()
    }

    /// The newest logged txn, durable or not.
    #[must_use]
    pub fn last_logged(&self) -> Zxid {
        self.core.history.last()
    }

    /// Counts this leader's learners. All counts are zero on any other server.
    #[must_use]
    pub fn learner_counts(&self) -> LearnerCounts {
        match &self.role {
            ZabRole::Leading(leader) => leader.learner_counts(&self.core),
            _ => LearnerCounts::default(),
        }
    }

    /// The progress of each learner of this leader, or of each observer of this follower.
    #[must_use]
    pub(crate) fn learner_progress(&self) -> Vec<LearnerProgress> {
        self.learners().filter_map(LearnerHandler::progress).collect()
    }

    fn learners(&self) -> impl Iterator<Item = &LearnerHandler> {
        let handlers = match &self.role {
            ZabRole::Leading(leader) => Some(&leader.learners),
            ZabRole::Learning(learner) => learner.observer_master.as_ref().map(|master| &master.observers),
            _ => None,
        };
        handlers.into_iter().flat_map(BTreeMap::values)
    }

    /// The learners that this server is sending the data that they lack.
    pub(crate) fn synchronizing_learners(&self) -> Vec<ServerId> {
        self.learners().filter(|handler| handler.is_synchronizing()).filter_map(|handler| handler.sid).collect()
    }

    /// The zxid from which synchronizing learners still need the log on disk. No purge should delete those txns.
    #[must_use]
    pub fn oldest_needed_zxid(&self) -> Option<Zxid> {
        self.learners().filter_map(LearnerHandler::needed_zxid).min()
    }

    /// The learners that have not caught up, because their synchronization keeps failing.
    pub(crate) fn failed_syncs(&self) -> Vec<(ServerId, FailedSync)> {
        let failed = match &self.role {
            ZabRole::Leading(leader) => Some(&leader.failed_syncs),
            ZabRole::Learning(learner) => learner.observer_master.as_ref().map(|master| &master.failed_syncs),
            _ => None,
        };
        let keeps_up = |sid| self.learners().any(|handler| handler.sid == Some(sid) && handler.keeps_up());
        failed.into_iter().flat_map(FailedSyncs::lasting).filter(|(sid, _)| !keeps_up(*sid)).collect()
    }

    /// The total size of the txns that are proposed, but not yet passed on to be applied to the tree.
    #[must_use]
    pub(crate) fn uncommitted_bytes(&self) -> usize {
        self.core.history.undelivered_bytes()
    }

    /// Counts this follower's observers. `None` unless it is an observer master.
    #[must_use]
    pub(crate) fn observer_counts(&self) -> Option<LearnerCounts> {
        match &self.role {
            ZabRole::Learning(learner) => learner.observer_counts(),
            _ => None,
        }
    }

    /// The leader or observer master that this observer is connected to. `None` on other servers.
    #[must_use]
    pub(crate) fn learner_master(&self) -> Option<ServerId> {
        match &self.role {
            ZabRole::Learning(learner) if learner.is_observer => Some(learner.master()),
            _ => None,
        }
    }

    /// When this learner last heard from its leader or observer master. `None` on other servers.
    pub(crate) fn master_heard_ms(&self) -> Option<i64> {
        match &self.role {
            ZabRole::Learning(learner) => Some(learner.heard_ms),
            _ => None,
        }
    }

    /// Whether observers are configured to observe through followers.
    pub(crate) fn has_observer_masters(&self) -> bool {
        self.core.has_observer_masters
    }

    /// Whether this is an observer that observes through a follower.
    #[must_use]
    pub fn is_behind_follower(&self) -> bool {
        matches!(&self.role, ZabRole::Learning(learner) if learner.master() != learner.leader)
    }

    /// Sets the latest configuration after the tree has been reloaded from disk.
    pub fn replace_configuration(&mut self, last_seen: Option<Configuration>) {
        self.core.membership.replace(last_seen);
    }

    /// Whether this server leads, and forms a quorum of `configuration` together with its synchronized followers.
    #[must_use]
    pub fn is_quorum_in_sync(&self, configuration: &Configuration) -> bool {
        matches!(&self.role, ZabRole::Leading(leader) if leader.is_quorum_in_sync(configuration, &self.core))
    }

    /// On a leader, returns a connected member of `next` that may be unable to parse secure client ports. `in_use` is true if the committed
    /// configuration already has such a port.
    #[must_use]
    pub(crate) fn unaware_of_secure_ports(&self, next: &Configuration, in_use: bool) -> Option<ServerId> {
        let ZabRole::Leading(leader) = &self.role else { return None };
        leader.unaware_of_secure_ports(next, in_use)
    }

    /// Whether no other server is a voter, in the committed configuration or in a proposed one.
    #[must_use]
    pub(crate) fn is_only_voter(&self) -> bool {
        self.core.is_only_voter()
    }

    pub(crate) fn own_id(&self) -> ServerId {
        self.core.own
    }

    /// The members of the ensemble.
    #[must_use]
    pub fn membership(&self) -> &Membership {
        &self.core.membership
    }
}
