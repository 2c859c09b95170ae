//! What a server remembers of the times that it lost the lead by a fault of its own.
//!
//! The others may be unable to elect a leader though they seem to be a quorum. So each setback in a row doubles the patience of the verdicts,
//! and a wait for the others has an end.

/// Pulses for which a server is no target of a move. It doubles with each setback: a limit on the CPU that only a leader reaches would send
/// the role round.
const BAR_PULSES: i64 = 600;
/// Pulses after the end of a bar in which the next one is doubled.
const MEMORY_PULSES: i64 = 86_400;
const DOUBLINGS_MAX: u32 = 6;
/// Pulses for which a server stands aside, and their limit.
const ASIDE_PULSES: i64 = 2;
const ASIDE_PULSES_MAX: i64 = 16;

/// The setbacks of this process.
#[derive(Debug, Default)]
pub(in crate::zab) struct Setbacks {
    /// Those since it last served under another leader.
    in_a_row: u32,
    /// The end of the last bar, and how often it was doubled.
    bar: Option<(i64, u32)>,
}

impl Setbacks {
    pub(in crate::zab) fn add(&mut self, now_ms: i64, pulse_ms: i64) {
        self.in_a_row = DOUBLINGS_MAX.min(self.in_a_row + 1);
        let before = self.bar.filter(|(until_ms, _)| now_ms - until_ms <= MEMORY_PULSES * pulse_ms);
        let doublings = before.map_or(0, |(_, doublings)| DOUBLINGS_MAX.min(doublings + 1));
        self.bar = Some((now_ms + ((BAR_PULSES * pulse_ms) << doublings), doublings));
    }

    /// It serves under another leader.
    pub(in crate::zab) fn end_row(&mut self) {
        self.in_a_row = 0;
    }

    pub(in crate::zab) fn is_barred(&self, now_ms: i64) -> bool {
        self.bar.is_some_and(|(until_ms, _)| now_ms < until_ms)
    }

    /// How long a fault must last for a verdict, if that is `first_ms` at the first time.
    pub(in crate::zab) fn patience_ms(&self, first_ms: i64) -> i64 {
        first_ms << self.in_a_row
    }

    /// How long it stands aside in the next election.
    pub(in crate::zab) fn aside_ms(&self, pulse_ms: i64) -> i64 {
        ASIDE_PULSES_MAX.min(ASIDE_PULSES << self.in_a_row.saturating_sub(1)) * pulse_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_in_a_row_and_bars_within_a_day() {
        let mut setbacks = Setbacks::default();
        let mut add = |now_ms| {
            setbacks.add(now_ms, 1);
            (setbacks.aside_ms(1), setbacks.patience_ms(3), setbacks.bar.map(|(until_ms, _)| until_ms - now_ms))
        };
        assert_eq!([add(0), add(1), add(2)], [(2, 6, Some(600)), (4, 12, Some(1200)), (8, 24, Some(2400))]);
        assert_eq!([add(3).0, add(4).0], [16, 16]);
        assert_eq!(add(100_000).2, Some(600));
        setbacks.end_row();
        assert_eq!((setbacks.aside_ms(1), setbacks.patience_ms(3)), (2, 3));
        assert!(setbacks.is_barred(100_599) && !setbacks.is_barred(100_600));
    }
}
