//! The token bucket that enforces a tenant's rate limit. Requests are charged after they run, because the reply size is not known in
//! advance, so the bucket can go into debt.

/// The bucket holds at most this much time's worth of tokens.
const BURST_US: i64 = 1_000_000;
/// Maximum debt, as the time needed to repay it. Throttled connections still make slow progress, so uncapped debt could grow without bound.
const DEBT_US_MAX: i64 = 10_000_000;
/// Tokens are handed out in at most this many batches per second.
const SLICES_PER_SECOND: u32 = 100;

/// A token bucket, represented by the time at which its balance is zero. Rates are in cost units per second and must not be zero.
#[derive(Debug)]
pub(super) struct TokenBucket {
    empty_us: i64,
    /// The retry time for the next connection that has to wait. Each gets a different time, so that they take turns instead of all waking
    /// at once.
    next_turn_us: i64,
}

impl Default for TokenBucket {
    fn default() -> Self {
        Self { empty_us: i64::MIN, next_turn_us: i64::MIN }
    }
}

fn time_us(cost: u64, rate: u32) -> i64 {
    (cost.saturating_mul(1_000_000).div_ceil(rate.into())).min(2 * DEBT_US_MAX as u64) as i64
}

/// Returns the minimum cost that a connection may use once the bucket is out of debt.
pub(super) fn turn_cost(rate: u32) -> u32 {
    (rate / SLICES_PER_SECOND).max(1)
}

impl TokenBucket {
    /// Returns the cost that a time slice may use now, or `None` if the bucket is in debt.
    pub(super) fn available(&self, rate: u32, now_ms: i64) -> Option<u32> {
        let saved_us = (now_ms * 1000).saturating_sub(self.empty_us).min(BURST_US);
        (saved_us >= 0).then(|| ((saved_us * i64::from(rate) / 1_000_000) as u32).max(turn_cost(rate)))
    }

    pub(super) fn charge(&mut self, cost: u64, rate: u32, now_ms: i64) {
        let now_us = now_ms * 1000;
        self.empty_us = (self.empty_us.max(now_us - BURST_US) + time_us(cost, rate)).min(now_us + DEBT_US_MAX);
    }

    /// Schedules a connection that needs `cost` tokens behind those already waiting. Returns when the connection should retry, which is no
    /// later than `latest_ms`.
    pub(super) fn reserve_turn(&mut self, cost: u32, rate: u32, latest_ms: i64) -> i64 {
        let turn_us = self.next_turn_us.max(self.empty_us);
        if turn_us >= latest_ms * 1000 {
            return latest_ms;
        }
        self.next_turn_us = turn_us + time_us(cost.into(), rate);
        (turn_us + 999).div_euclid(1000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates 20 seconds with one connection per request cost in `costs`, and returns the total cost served for each.
    fn served(rate: u32, costs: &[u32]) -> Vec<u64> {
        let (mut bucket, mut connections) = (TokenBucket::default(), vec![(0, 0); costs.len()]);
        for now_ms in 0..20_000 {
            for ((due_ms, sum), &cost) in connections.iter_mut().zip(costs) {
                while *due_ms <= now_ms {
                    if bucket.available(rate, now_ms).is_some() {
                        bucket.charge(cost.into(), rate, now_ms);
                        *sum += u64::from(cost);
                    } else {
                        *due_ms = bucket.reserve_turn(cost, rate, i64::MAX / 1000);
                    }
                }
            }
        }
        connections.into_iter().map(|(_, sum)| sum).collect()
    }

    #[test]
    fn the_rate_limit_holds_for_any_connection_count_and_request_size() {
        for costs in [vec![1], vec![3; 200], vec![1027; 20], vec![1, 3, 1027]] {
            let sum: u64 = served(5000, &costs).iter().sum();
            assert!(sum.abs_diff(21 * 5000) <= 1027, "{sum} with {costs:?}");
        }
        assert_eq!(served(1, &[1]), [21]);
    }

    #[test]
    fn connections_take_turns() {
        let sums = served(100, &[1; 10]);
        assert!(sums.iter().all(|sum| (180..=320).contains(sum)), "{sums:?}");
    }

    #[test]
    fn token_debt_is_capped() {
        let mut bucket = TokenBucket::default();
        bucket.charge(u64::MAX, 1, 0);
        assert_eq!((bucket.available(1, 9_999), bucket.available(1, 10_000)), (None, Some(1)));
        assert_eq!(bucket.reserve_turn(1, 1, 500), 500);
    }
}
