//! Throttle for new sessions: a token bucket and the random drops of the BLUE algorithm (`connection_throttle_*`, `BlueThrottle`).

/// The settings of `connection_throttle_*`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ThrottleSettings {
    /// Tokens in a full bucket.
    pub(crate) tokens: i64,
    /// Interval between refills of the bucket, in milliseconds.
    pub(crate) fill_time_ms: i64,
    /// Number of tokens that each refill adds.
    pub(crate) fill_count: i64,
    /// Tokens that a new session costs.
    pub(crate) new_session_weight: i64,
    /// Tokens that a resumed session costs.
    pub(crate) renew_session_weight: i64,
    /// Settings for dropping connections at random, or `None` if that is disabled.
    pub(crate) drops: Option<DropSettings>,
}

/// Settings that control how the probability of randomly dropping a connection changes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct DropSettings {
    /// Minimum interval between two changes of the probability.
    pub freeze_time_ms: i64,
    /// Added to the probability when the bucket is empty.
    pub increase: f64,
    /// Subtracted from the probability when at most `decrease_ratio` of the tokens are missing.
    pub decrease: f64,
    /// The fraction of the bucket, from 0 to 1, that may be missing for the probability to decrease.
    pub decrease_ratio: f64,
}

/// The throttle's state: the token deficit and the current drop probability.
#[derive(Debug, Default)]
pub(super) struct ConnectionThrottle {
    pub(super) missing: i64,
    filled_ms: i64,
    pub(super) drop_probability: f64,
    moved_ms: i64,
}

impl ConnectionThrottle {
    /// Tries to take `weight` tokens, like `BlueThrottle.checkLimit`. `chance` is a random number between 0 and 1.
    pub(super) fn take(&mut self, settings: &ThrottleSettings, weight: i64, now_ms: i64, chance: f64) -> bool {
        // A reload may have made the bucket smaller.
        self.missing = self.missing.min(settings.tokens);
        let elapsed_ms = now_ms - self.filled_ms;
        if elapsed_ms > settings.fill_time_ms {
            let refill = elapsed_ms.saturating_mul(settings.fill_count) / settings.fill_time_ms.max(1);
            self.missing = (self.missing - refill).max(0);
            self.filled_ms = now_ms;
        }
        if let Some(drops) = &settings.drops {
            self.move_probability(drops, settings.tokens, now_ms);
            if chance < self.drop_probability {
                return false;
            }
        }
        let granted = settings.tokens - self.missing >= weight;
        if granted {
            self.missing += weight;
        }
        granted
    }

    fn move_probability(&mut self, settings: &DropSettings, tokens: i64, now_ms: i64) {
        if now_ms - self.moved_ms <= settings.freeze_time_ms {
            return;
        }
        self.moved_ms = now_ms;
        if self.missing == tokens {
            self.drop_probability = (self.drop_probability + settings.increase).min(1.0);
        } else if self.missing <= (tokens as f64 * settings.decrease_ratio).round() as i64 {
            self.drop_probability = (self.drop_probability - settings.decrease).max(0.0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SETTINGS: ThrottleSettings =
        ThrottleSettings { tokens: 2, fill_time_ms: 10, fill_count: 1, new_session_weight: 1, renew_session_weight: 1, drops: None };

    #[test]
    fn the_bucket_refills_with_time() {
        let mut throttle = ConnectionThrottle::default();
        let taken: Vec<bool> = [1, 1, 1, 26, 26, 26].iter().map(|&now| throttle.take(&SETTINGS, 1, now, 0.5)).collect();
        assert_eq!(taken, [true, true, false, true, true, false]);
        assert!(!throttle.take(&SETTINGS, 3, 1000, 0.5), "more than the bucket holds");
    }

    #[test]
    fn an_empty_bucket_makes_random_drops_likelier_and_a_full_one_rarer() {
        let drops = DropSettings { freeze_time_ms: 5, increase: 0.5, decrease: 0.25, decrease_ratio: 0.0 };
        let settings = ThrottleSettings { fill_time_ms: 1_000_000, drops: Some(drops), ..SETTINGS };
        let mut throttle = ConnectionThrottle::default();
        assert!(throttle.take(&settings, 2, 1, 0.0), "nothing is dropped at first");
        assert!(!throttle.take(&settings, 0, 10, 0.4), "the bucket is empty: half of all are dropped");
        assert!(throttle.take(&settings, 0, 12, 0.6), "frozen, and lucky");
        throttle.missing = 0;
        assert!(throttle.take(&settings, 0, 20, 0.3), "the bucket is full: a quarter is dropped");
    }
}
