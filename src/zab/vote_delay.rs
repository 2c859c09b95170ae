//! Every reason for which a server delays an election (docs/protocol/quorum.md §3.4).
//!
//! Only the lease deadline is needed for safety: the previous leader may answer reads until then. That deadline has its own field, and can
//! only grow. Every other delay has a [`DelayReason`], and only makes it likelier that the election succeeds with a good leader.

use std::collections::BTreeMap;

use super::timing::Timing;

/// Why a server sends no vote yet, or does not end its election yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DelayReason {
    /// The last attempt to lead or follow failed before synchronization. An immediate election could repeat that failure in a busy loop.
    Retry,
    /// A leader has rejected this server repeatedly. The delay ends early if other voters start an election.
    Rejected,
    /// An observer waits a random time (`observer.election.DelayMs`), so that observers do not all reconnect at once.
    ObserverJitter,
    /// This server's tree may be corrupt. Another server should lead, since a ZooKeeper follower would not detect a wrong tree.
    SuspectTree,
    /// This server has failed as the leader or has a stalled disk, and the other voters can elect a leader without it.
    Unhealthy,
    /// Empty servers are about to start a new ensemble, while a voter that may still be loading its data has not voted.
    FirstStart,
    /// A voter that is recovering from corruption has more recent data than the candidate, and will soon vote with that data.
    BetterReplica,
    /// Two elections in a row have failed, so wait the full time for a better vote. Otherwise the vote of a server that only a proposed
    /// configuration lists could arrive just too late in every election.
    FailedElections,
}

impl DelayReason {
    pub(super) fn limit_ms(self, timing: &Timing) -> i64 {
        let restart_ms = timing.sync_limit_ms().min(4000);
        match self {
            Self::Retry => timing.connect_retry_ms,
            Self::Rejected => timing.sync_limit_ms(),
            Self::ObserverJitter => timing.observer_delay_max_ms,
            Self::SuspectTree | Self::BetterReplica => restart_ms,
            Self::Unhealthy => 2 * timing.report_interval_ms,
            Self::FailedElections => timing.finalize_wait_ms,
            Self::FirstStart => restart_ms / 2,
        }
    }
}

/// The deadlines that must pass before this server votes.
#[derive(Debug)]
pub(super) struct VoteDelay {
    lease_until_ms: i64,
    deadlines_ms: BTreeMap<DelayReason, i64>,
    /// How long to delay voting when a leader next rejects this server. The delay doubles with each rejection until the server serves.
    rejection_backoff_ms: i64,
    /// The number of consecutive attempts to lead or follow that failed before the new epoch was agreed.
    pub(super) failed_elections: u64,
}

impl VoteDelay {
    pub(super) fn new() -> Self {
        Self { lease_until_ms: i64::MIN, deadlines_ms: BTreeMap::new(), rejection_backoff_ms: 0, failed_elections: 0 }
    }

    /// Records that a leader relies on this server not to vote before `until_ms`.
    pub(super) fn honor_lease(&mut self, until_ms: i64) {
        self.lease_until_ms = self.lease_until_ms.max(until_ms);
    }

    pub(super) fn add(&mut self, reason: DelayReason, delay_ms: i64, now_ms: i64) {
        tracing::debug!(?reason, delay_ms, "this server delays its vote");
        self.deadlines_ms.insert(reason, now_ms + delay_ms);
    }

    pub(super) fn add_rejection(&mut self, timing: &Timing, now_ms: i64) {
        self.add(DelayReason::Rejected, self.rejection_backoff_ms, now_ms);
        let doubled_ms = 2 * self.rejection_backoff_ms.max(timing.connect_retry_ms);
        self.rejection_backoff_ms = doubled_ms.min(DelayReason::Rejected.limit_ms(timing));
    }

    pub(super) fn forget_rejections(&mut self) {
        self.rejection_backoff_ms = 0;
    }

    pub(super) fn cancel(&mut self, reason: DelayReason) {
        self.deadlines_ms.remove(&reason);
    }

    pub(super) fn deadline_ms(&self, reason: DelayReason) -> Option<i64> {
        self.deadlines_ms.get(&reason).copied()
    }

    /// The earliest time at which this server may vote.
    pub(super) fn until_ms(&self) -> i64 {
        self.deadlines_ms.values().copied().fold(self.lease_until_ms, i64::max)
    }

    /// Clears all delays. Called when an election starts, or when the previous leader's named successor takes over without an election.
    pub(super) fn end(&mut self, now_ms: i64) {
        assert!(now_ms >= self.lease_until_ms, "an election starts at {now_ms} ms, within a lease until {} ms", self.lease_until_ms);
        self.deadlines_ms.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Epoch;
    use crate::zab::{DurableState, Input, NetworkOp, Output, Recovered, StartFindings, Zab, fixture};

    #[test]
    fn a_server_whose_tree_contradicts_its_log_lets_the_others_vote_first() {
        let settings = fixture::settings(1);
        let delay_ms = settings.timing.sync_limit_ms().min(4000);
        let recovered = Recovered { accepted_epoch: Some(Epoch(1)), current_epoch: Some(Epoch(1)), ..Recovered::default() };
        let mut outputs = Vec::new();
        let findings = StartFindings { is_tree_suspect: true, ..StartFindings::default() };
        let mut zab = Zab::new(settings, DurableState { findings, ..DurableState::new(recovered) }, 0, 0, &mut outputs);
        let has_voted = [delay_ms - 1, delay_ms].map(|now_ms| {
            zab.handle(Input::Tick, now_ms, &mut outputs);
            outputs.iter().any(|output| matches!(output, Output::Network(NetworkOp::Notify { .. })))
        });
        assert_eq!(has_voted, [false, true]);
    }

    #[test]
    fn nothing_shortens_the_lease() {
        let mut delay = VoteDelay::new();
        delay.honor_lease(500);
        delay.honor_lease(300);
        delay.add(DelayReason::SuspectTree, 100, 0);
        delay.add(DelayReason::Unhealthy, 900, 0);
        assert_eq!(delay.until_ms(), 900);
        delay.cancel(DelayReason::Unhealthy);
        assert_eq!(delay.until_ms(), 500);
        delay.end(500);
    }

    #[test]
    #[should_panic(expected = "within a lease")]
    fn an_election_before_the_lease_expires_panics() {
        let mut delay = VoteDelay::new();
        delay.honor_lease(500);
        delay.end(499);
    }

    #[test]
    fn rejections_back_off_up_to_sync_limit_until_the_server_serves() {
        let mut delay = VoteDelay::new();
        let reject = |delay: &mut VoteDelay| {
            delay.add_rejection(&Timing::new(100, 10, 2), 1000);
            delay.until_ms() - 1000
        };
        assert_eq!([(); 6].map(|()| reject(&mut delay)), [0, 40, 80, 160, 200, 200]);
        delay.forget_rejections();
        assert_eq!(reject(&mut delay), 0);
    }
}
