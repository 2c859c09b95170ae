//! The replay cache: authenticators that were accepted and whose time is still within the clock skew (RFC 4120, section 3.2.3).

use std::collections::BTreeSet;

use ring::digest::{SHA256, digest};

use crate::{Result, bail, clock};

pub struct ReplayCache {
    /// The client's time, and a hash of the encrypted authenticator.
    seen: BTreeSet<(i64, [u8; 16])>,
    capacity: usize,
    /// Entries up to this time were evicted early, so nothing that old is accepted.
    evicted_until: i64,
    /// The largest among the acceptors that share the cache.
    clock_skew: i64,
}

impl ReplayCache {
    pub const fn new(capacity: usize) -> Self {
        Self { seen: BTreeSet::new(), capacity, evicted_until: i64::MIN, clock_skew: 0 }
    }

    /// Records an authenticator that has passed all other checks.
    pub fn insert(&mut self, ciphertext: &[u8], time: i64, now: i64, clock_skew: i64) -> Result<()> {
        /// For a thread that read the clock earlier than this one, and for a clock that is set back a little.
        const MARGIN_SECONDS: i64 = 60;
        self.clock_skew = self.clock_skew.max(clock_skew);
        while self.seen.first().is_some_and(|(oldest, _)| *oldest < now - self.clock_skew - MARGIN_SECONDS) {
            self.seen.pop_first();
        }
        if time <= self.evicted_until {
            let until = clock::text(self.evicted_until);
            bail!("the replay cache is full, so requests made until {until} are refused; look for a client that reconnects in a loop");
        }
        let hash = digest(&SHA256, ciphertext);
        if !self.seen.insert((time, std::array::from_fn(|at| hash.as_ref()[at]))) {
            bail!("the request made at {} is a replay: it has been accepted before", clock::text(time));
        }
        if self.seen.len() > self.capacity
            && let Some((oldest, _)) = self.seen.pop_first()
        {
            self.evicted_until = oldest;
        }
        Ok(())
    }
}
