//! Finds the positions in a history that match a time. Timestamps come from the leader's clock, so a clock that was set back makes the
//! history pass the same time more than once. A command must then ask for a zxid, because nothing shows which clock reading was right.

use std::fmt;

use crate::ids::Zxid;
use crate::storage::txn_time_ms;
use crate::times::Times;

/// Timestamps may decrease by this much without a wrong clock, because the clocks of successive leaders differ.
pub(crate) const CLOCK_SKEW_MS_MAX: i64 = 10_000;
/// A message names this many candidates from each end of the list. Leaders with different clocks can alternate indefinitely.
const NAMED_PER_END: usize = 5;

/// A txn and its timestamp.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct TxnStamp {
    pub(crate) zxid: Zxid,
    pub(crate) time_ms: i64,
}

impl TxnStamp {
    pub(crate) fn of(zxid: Zxid, payload: &[u8]) -> Self {
        Self { zxid, time_ms: txn_time_ms(payload) }
    }
}

/// A decrease of the timestamps that ordinary skew does not explain.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct ClockStep {
    /// The last txn before the step.
    pub(crate) from: TxnStamp,
    /// The timestamp of the next txn.
    pub(crate) to_ms: i64,
}

impl ClockStep {
    pub(crate) fn between(from: TxnStamp, to_ms: i64) -> Option<Self> {
        (from.time_ms.saturating_sub(to_ms) > CLOCK_SKEW_MS_MAX).then_some(Self { from, to_ms })
    }

    /// Whether the clock passes `time_ms` both before and after the step.
    pub(crate) fn repeats(self, time_ms: i64) -> bool {
        (self.to_ms..self.from.time_ms).contains(&time_ms)
    }

    /// Whether the later txn `last` may have been written after `time_ms` despite its timestamp, because the clock was still behind.
    pub(crate) fn may_backdate(self, last: TxnStamp, time_ms: i64) -> bool {
        // The clock's error is the step plus the unknown idle time before it. Allow as much idle time as the step itself.
        let corrected_ms = last.time_ms.saturating_add(self.from.time_ms.saturating_sub(self.to_ms).saturating_mul(2));
        last.zxid > self.from.zxid
            && Self::between(self.from, last.time_ms).is_some()
            && (self.from.time_ms..corrected_ms).contains(&time_ms)
    }
}

/// A position that may be the state at the requested time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TimeCandidate {
    After(TxnStamp),
    /// The time is earlier than the first txn that was read.
    Before(TxnStamp),
}

impl fmt::Display for TimeCandidate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (option, stamp) = match self {
            Self::After(stamp) => ("--to-zxid", stamp),
            Self::Before(stamp) => ("--before-zxid", stamp),
        };
        write!(f, "{option} {} (dated {})", stamp.zxid, Times::local().own(stamp.time_ms))
    }
}

/// Fails if there are several `candidates` for `time_ms`, with a message that asks for one of them.
pub(crate) fn require_one(time_ms: i64, candidates: &[TimeCandidate]) -> Result<(), String> {
    if candidates.len() <= 1 {
        return Ok(());
    }
    let mut names: Vec<_> = candidates.iter().map(ToString::to_string).collect();
    if names.len() > 2 * NAMED_PER_END {
        let omitted = NAMED_PER_END..names.len() - NAMED_PER_END;
        names.splice(omitted.clone(), [format!("one of {} others", omitted.len())]);
    }
    Err(format!(
        "the time {} is ambiguous, because a clock was wrong. Instead of the time, give {}. `paddock history` shows the changes with \
         their zxids",
        Times::local().own(time_ms),
        names.join(" or ")
    ))
}

/// Collects the candidates for a time from txns in zxid order.
pub(crate) struct TimeSearch {
    time_ms: i64,
    last: Option<TxnStamp>,
    /// Whether a txn later than `time_ms` was seen since the clock was last set back to before that time.
    has_passed: bool,
    /// The step from the highest timestamp that is not later than `time_ms`.
    earlier_step: Option<ClockStep>,
    candidates: Vec<TimeCandidate>,
    /// The first txn that is later than `time_ms`.
    pub(crate) first_later: Option<Zxid>,
}

impl TimeSearch {
    pub(crate) fn new(time_ms: i64) -> Self {
        Self { time_ms, last: None, has_passed: false, earlier_step: None, candidates: Vec::new(), first_later: None }
    }

    pub(crate) fn add(&mut self, stamp: TxnStamp) {
        if let Some(step) = self.last.and_then(|last| ClockStep::between(last, stamp.time_ms)) {
            self.has_passed &= !step.repeats(self.time_ms);
            if step.from.time_ms <= self.time_ms && self.earlier_step.is_none_or(|earlier| earlier.from.time_ms < step.from.time_ms) {
                self.earlier_step = Some(step);
            }
        }
        if !self.has_passed && stamp.time_ms > self.time_ms {
            self.first_later.get_or_insert(stamp.zxid);
            self.candidates.extend(self.last.is_none().then_some(TimeCandidate::Before(stamp)));
            self.pass();
        }
        self.last = Some(stamp);
    }

    fn pass(&mut self) {
        self.has_passed = true;
        let Some(last) = self.last else { return };
        let backdating = self.earlier_step.take().filter(|step| step.may_backdate(last, self.time_ms));
        self.candidates.extend(backdating.map(|step| step.from).into_iter().chain([last]).map(TimeCandidate::After));
    }

    /// The candidates in zxid order. The end of the history is a candidate if its timestamp is not later than the time.
    pub(crate) fn finish(mut self) -> Vec<TimeCandidate> {
        if !self.has_passed {
            self.pass();
        }
        self.candidates
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The last zxid of each candidate, where txn N has the Nth of `seconds` as its timestamp.
    fn candidates(seconds: &[i64], second: i64) -> Vec<i64> {
        let mut search = TimeSearch::new(1000 * second);
        (1..).zip(seconds).for_each(|(zxid, second)| search.add(TxnStamp { zxid: Zxid(zxid), time_ms: 1000 * second }));
        let last = |candidate| match candidate {
            TimeCandidate::After(stamp) => stamp.zxid.0,
            TimeCandidate::Before(stamp) => stamp.zxid.0 - 1,
        };
        search.finish().into_iter().map(last).collect()
    }

    #[test]
    fn ordinary_skew_leaves_one_candidate() {
        let seconds = [100, 105, 110, 100, 104, 112];
        assert_eq!([99, 102, 107, 110, 200].map(|second| candidates(&seconds, second)), [[0], [1], [2], [5], [6]]);
    }

    #[test]
    fn a_clock_that_was_ahead_makes_the_repeated_times_ambiguous() {
        let seconds = [100, 101, 900, 102, 104, 5000];
        assert_eq!([100, 103, 2000].map(|second| candidates(&seconds, second)), [vec![1], vec![2, 4], vec![5]]);
    }

    #[test]
    fn a_clock_that_was_behind_makes_the_repeated_and_the_skipped_times_ambiguous() {
        let seconds = [100, 800, 900, 301, 305, 906, 910];
        assert_eq!([200, 850, 903, 907].map(|second| candidates(&seconds, second)), [vec![1], vec![2, 5], vec![3, 5], vec![6]]);
        assert_eq!(candidates(&seconds[..5], 903), [3, 5], "the clock is still behind");
    }

    #[test]
    fn a_long_list_of_candidates_is_shortened() {
        let candidates: Vec<_> = (1..=30).map(|zxid| TimeCandidate::After(TxnStamp { zxid: Zxid(zxid), time_ms: 0 })).collect();
        let said = require_one(0, &candidates).expect_err("ambiguous");
        assert!(said.contains("--to-zxid 0x1 ") && said.contains("one of 20 others") && said.contains("--to-zxid 0x1e "), "{said}");
    }
}
