//! Recognizes a learner that cannot catch up, so that its master names the cause and does not send it snapshots continuously.
//!
//! The records end with the master's role, so they never delay a voter that a new leader needs for its quorum.

use std::collections::BTreeMap;

use crate::ids::ServerId;
use crate::zab::timing::Timing;

/// A learner is disconnected once it has fallen further behind in this many consecutive periods of initLimit. A shorter burst of writes
/// must not cost the learner its synchronization.
const LOST_PERIODS_MAX: u32 = 3;
/// A learner's failures are forgotten after this many periods of initLimit without a further attempt.
const FORGET_PERIODS: i64 = 4;
/// Bounds the records, because servers outside the configuration can use any number of ids.
const RECORDS_MAX: usize = 512;

/// Why a learner's synchronization failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SyncFailure {
    /// The connection ended after a snapshot had begun.
    ConnectionLost,
    /// The learner made no progress for initLimit after its snapshot.
    Stalled,
    /// The ensemble commits txns faster than the learner takes them.
    TooSlow,
    /// The master's log no longer has the txns that the learner needs next, or cannot be read.
    LogUnreadable,
}

impl SyncFailure {
    /// The cause and its remedy, for the log and the findings.
    pub(crate) fn describe(self) -> &'static str {
        match self {
            Self::ConnectionLost => "the connection ended during the synchronization. Check the findings on that server, and the network",
            Self::Stalled => "that server made no progress for initLimit after the snapshot. Check its disk, or raise initLimit",
            Self::TooSlow => {
                "the ensemble commits writes faster than that server receives and stores them. Give it a faster network link or disk, or \
                 reduce the write rate"
            }
            Self::LogUnreadable => {
                "this server cannot read the transactions that are needed next from its log. Check that dataLogDir has free space and is \
                 readable, and that no other program deletes log files"
            }
        }
    }
}

/// The recent failures of one learner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FailedSync {
    pub(crate) count: u32,
    /// The cause of the last failure.
    pub(crate) cause: SyncFailure,
    failed_ms: i64,
}

impl FailedSync {
    /// One failure causes no pause, because a restart of the learner looks the same.
    fn pause_ms(&self, timing: &Timing) -> i64 {
        let Some(doublings) = self.count.checked_sub(2) else { return 0 };
        timing.tick_ms.saturating_mul(1 << doublings.min(20)).min(timing.init_limit_ms())
    }
}

/// The recent failures of a master's learners.
#[derive(Debug, Default)]
pub(in crate::zab) struct FailedSyncs(BTreeMap<ServerId, FailedSync>);

impl FailedSyncs {
    /// Records a failure. A negative id belongs to a single connection, such as that of a backup, and is not recorded.
    pub(super) fn add(&mut self, sid: ServerId, cause: SyncFailure, now_ms: i64) {
        let count = self.0.get(&sid).map_or(0, |failed| failed.count);
        if sid.0 >= 0 && (count > 0 || self.0.len() < RECORDS_MAX) {
            self.0.insert(sid, FailedSync { count: count.saturating_add(1), cause, failed_ms: now_ms });
        }
    }

    /// Whether the learner must wait before its next attempt.
    pub(super) fn is_paused(&self, sid: ServerId, timing: &Timing, now_ms: i64) -> bool {
        self.0.get(&sid).is_some_and(|failed| now_ms - failed.failed_ms < failed.pause_ms(timing))
    }

    /// Forgets old failures, except those of the learners whose latest attempt may still fail.
    pub(super) fn forget_old(&mut self, is_trying: impl Fn(ServerId) -> bool, timing: &Timing, now_ms: i64) {
        self.0.retain(|sid, failed| now_ms - failed.failed_ms <= FORGET_PERIODS.saturating_mul(timing.init_limit_ms()) || is_trying(*sid));
    }

    /// The learners whose failures a restart or an interrupted connection does not explain.
    pub(in crate::zab) fn lasting(&self) -> impl Iterator<Item = (ServerId, FailedSync)> {
        let is_lasting = |failed: &FailedSync| failed.count > 1 || failed.cause != SyncFailure::ConnectionLost;
        self.0.iter().map(|(sid, failed)| (*sid, *failed)).filter(move |(_, failed)| is_lasting(failed))
    }
}

/// Compares the bytes that a learner takes from the log with the bytes that the ensemble commits meanwhile.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// When the current period began, and the bytes that had been committed by then.
    began: Option<(i64, u64)>,
    sent_bytes: u64,
    lost_periods: u32,
}

impl Pace {
    /// Whether any txns were sent from the log.
    pub(super) fn has_begun(&self) -> bool {
        self.began.is_some()
    }

    /// Records that `bytes` of txns were sent. `committed_bytes` is a running total. Returns false if the learner cannot catch up.
    pub(super) fn note_sent(&mut self, bytes: u64, committed_bytes: u64, timing: &Timing, now_ms: i64) -> bool {
        let (began_ms, committed_before) = *self.began.get_or_insert((now_ms, committed_bytes));
        self.sent_bytes += bytes;
        if now_ms - began_ms >= timing.init_limit_ms() {
            let has_gained = self.sent_bytes > committed_bytes - committed_before;
            let lost_periods = if has_gained { 0 } else { self.lost_periods + 1 };
            *self = Self { began: Some((now_ms, committed_bytes)), sent_bytes: 0, lost_periods };
        }
        self.lost_periods < LOST_PERIODS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SID: ServerId = ServerId(2);

    #[test]
    fn the_pause_begins_with_the_second_failure_and_grows_up_to_init_limit() {
        let timing = Timing::new(2000, 10, 5);
        let mut failed = FailedSyncs::default();
        let pauses_s = [(); 7].map(|()| {
            failed.add(SID, SyncFailure::ConnectionLost, 0);
            (0..).find(|seconds| !failed.is_paused(SID, &timing, seconds * 1000)).expect("it ends")
        });
        assert_eq!(pauses_s, [0, 2, 4, 8, 16, 20, 20]);
        assert!(!failed.is_paused(ServerId(3), &timing, 0));
    }

    #[test]
    fn failures_are_kept_during_a_long_attempt_and_forgotten_afterwards() {
        let timing = Timing::new(2000, 10, 5);
        let mut failed = FailedSyncs::default();
        failed.add(SID, SyncFailure::ConnectionLost, 0);
        failed.add(ServerId(-7), SyncFailure::TooSlow, 0);
        assert_eq!(failed.lasting().count(), 0, "the learner may have been restarted");
        failed.forget_old(|_| true, &timing, 3_600_000);
        failed.add(SID, SyncFailure::ConnectionLost, 3_600_000);
        assert_eq!(failed.lasting().map(|(sid, failed)| (sid, failed.count)).collect::<Vec<_>>(), [(SID, 2)]);
        failed.forget_old(|_| false, &timing, 3_700_000);
        assert_eq!(failed.lasting().count(), 0);
    }

    #[test]
    fn only_a_learner_that_keeps_falling_behind_is_too_slow() {
        let timing = Timing::new(100, 10, 5);
        let keeps_up = |committed_per_period: &[u64]| {
            let mut pace = Pace::default();
            let mut total = 0;
            pace.note_sent(0, 0, &timing, 0);
            (1..).zip(committed_per_period).all(|(period, committed)| {
                total += committed;
                pace.note_sent(100, total, &timing, period * 1000)
            })
        };
        assert!(keeps_up(&[99; 50]));
        assert!(keeps_up(&[9000, 9000, 50, 9000, 9000, 50]), "bursts");
        assert!(!keeps_up(&[50, 101, 101, 101]));
    }
}
