//! Chooses the epoch after a restore or a forced recovery. It must exceed the epochs of the lost history, so that no zxid is reused. Those
//! epochs are unknown, so the choice uses a safety margin and the wall clock.

use crate::ids::Epoch;
use crate::zab::data_loss::{CLOCK_EPOCH_MS, SKIPPED_EPOCHS};

/// How far a restore raises the epoch so that no zxid is reused. At most this many elections are assumed to follow a backup or restore on
/// the same day.
const STEP: i64 = SKIPPED_EPOCHS;
/// The epoch chosen after a restore grows by this much per calendar day. At this rate, zxids stay below 2^53 until 2037, and so are exact
/// in clients that use doubles.
const PER_DAY: i64 = DAY_MS / CLOCK_EPOCH_MS;
/// The beginning of 2026, ms since 1970.
const ORIGIN_MS: i64 = 1_767_225_600_000;
const DAY_MS: i64 = 86_400_000;
/// Caps a raised epoch even if the clock is wrong, which leaves half of the epoch range for elections.
pub(crate) const RAISED_MAX: Epoch = Epoch(Epoch::LAST.0 / 2);

/// The next multiple of `STEP` above `epoch`. Rounding usually gives servers with slightly different epochs the same result.
fn next_step(epoch: Epoch) -> Epoch {
    Epoch((epoch.0 / STEP + 1) * STEP).min(RAISED_MAX)
}

/// An epoch more than `STEP` above `epoch`, so that retention and returning servers recognize the restore by the gap.
pub(crate) fn after_gap(epoch: Epoch) -> Epoch {
    next_step(Epoch(epoch.0.saturating_add(STEP).min(RAISED_MAX.0)))
}

/// Returns the epoch to use after restoring a backup from epoch `of_backup`. The ensemble may have used later epochs since the backup, so
/// the result includes a safety margin. Members restored on the same day agree, which a ZooKeeper leader requires.
pub(crate) fn beyond_lost_history(of_backup: Epoch, now_ms: i64) -> Epoch {
    let of_day = Epoch(((now_ms - ORIGIN_MS).div_euclid(DAY_MS) + 1) * PER_DAY + STEP).min(RAISED_MAX);
    after_gap(of_backup).max(of_day).max(of_backup)
}

/// The lowest epoch that a leader may choose now after a restore or recovery. It exceeds today's result of [`beyond_lost_history`], and
/// grows during the day, to exceed the epoch of an earlier restore or recovery.
pub(crate) fn of_clock(now_ms: i64) -> Epoch {
    Epoch((now_ms - ORIGIN_MS).max(0) / CLOCK_EPOCH_MS + PER_DAY + 2 * STEP).min(RAISED_MAX)
}

/// The epoch for a restore that repeats one with the epoch `earlier`, whose leader may have continued at the clock epoch.
pub(crate) fn of_repeated_restore(earlier: Epoch, now_ms: i64) -> Epoch {
    next_step(earlier.max(Epoch(of_clock(now_ms).0 + STEP)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_epoch_exceeds_the_epoch_that_a_restore_stores_on_the_same_day() {
        assert!(of_clock(ORIGIN_MS + 10 * DAY_MS).0 >= beyond_lost_history(Epoch(1), ORIGIN_MS + 11 * DAY_MS - 1).0 + STEP);
        assert_eq!([-DAY_MS, 10 * DAY_MS, 11 * DAY_MS - 1].map(|ms| of_clock(ORIGIN_MS + ms).0), [700, 5700, 6199]);
        assert_eq!([5600, 5900].map(|earlier| of_repeated_restore(Epoch(earlier), ORIGIN_MS + 10 * DAY_MS).0), [5900, 6000]);
    }

    #[test]
    fn every_gap_that_a_restore_creates_is_recognized_even_after_further_elections() {
        for old in (1000..1200).map(Epoch) {
            assert!(crate::zab::data_loss::suggests_loss(Epoch(old.0 + STEP / 2), after_gap(old)), "{old}");
        }
    }

    #[test]
    fn the_restored_epoch_grows_with_backup_epoch_and_date_and_stays_in_range() {
        let raised = |epoch, day_ms| beyond_lost_history(Epoch(epoch), ORIGIN_MS + day_ms).0;
        assert_eq!([raised(3, 10 * DAY_MS), raised(7, 11 * DAY_MS - 1), raised(3, 11 * DAY_MS)], [5600, 5600, 6100]);
        assert_eq!([raised(3, -ORIGIN_MS), raised(5699, 10 * DAY_MS)], [200, 5800]);
        assert_eq!([raised(3, i64::MAX / 2), raised(RAISED_MAX.0 + 7, 0)], [RAISED_MAX.0, RAISED_MAX.0 + 7]);
    }
}
