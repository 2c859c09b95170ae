//! Measures the intervals in which no write is acknowledged, which is the downtime that clients see when a server fails.

/// A pause shorter than this, in ns, is not listed.
const LISTED_MIN: u64 = 50_000_000;
/// Maximum number of listed pauses; the longest are kept.
const LISTED_MAX: usize = 100;

/// The pauses between acknowledged writes, over all connections together.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pauses {
    last: Option<u64>,
    /// The longest pause, in ns.
    pub longest: u64,
    /// Start (in ns of the run's clock) and length (in ns) of each pause, in order of time.
    pub pauses: Vec<(u64, u64)>,
}

impl Pauses {
    /// Ends the current pause at `now`. Called when a write is acknowledged, and when the measurement starts or ends.
    pub(crate) fn heard(&mut self, now: u64) {
        let Some(last) = self.last.replace(now) else { return };
        let pause = now.saturating_sub(last);
        self.longest = self.longest.max(pause);
        if pause >= LISTED_MIN {
            self.pauses.push((last, pause));
            self.drop_shortest();
        }
    }

    fn drop_shortest(&mut self) {
        if self.pauses.len() > LISTED_MAX {
            let shortest = (0..self.pauses.len()).min_by_key(|&index| self.pauses[index].1);
            self.pauses.remove(shortest.expect("there are pauses"));
        }
    }

    /// Adds the pauses of another run.
    pub(crate) fn merge(&mut self, other: &Self) {
        self.longest = self.longest.max(other.longest);
        for pause in &other.pauses {
            self.pauses.push(*pause);
            self.drop_shortest();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_are_measured_between_consecutive_acknowledgements() {
        let mut silence = Pauses::default();
        for now in [10, 20, 100_000_020, 100_000_030] {
            silence.heard(now);
        }
        assert_eq!((silence.longest, silence.pauses), (100_000_000, vec![(20, 100_000_000)]));
    }

    #[test]
    fn the_list_is_bounded_and_keeps_the_longest() {
        let mut silence = Pauses::default();
        let mut now = 0;
        silence.heard(now);
        for pause in (0..300).map(|index| LISTED_MIN + index) {
            now += pause;
            silence.heard(now);
        }
        assert_eq!(silence.pauses.len(), LISTED_MAX);
        assert!(silence.pauses.iter().all(|(_, pause)| *pause >= LISTED_MIN + 200));
    }
}
