//! The replay cache: authenticators that were accepted and whose time is still within the clock skew (RFC 4120, section 3.2.3).

use std::collections::{BTreeMap, BTreeSet};

use aws_lc_rs::digest::{SHA256, digest};

use crate::{Result, bail, clock};

/// A hash of a client's name. It is short, so that a map with this key has a bounded size.
type Bucket = [u8; 2];

pub(crate) struct ReplayCache {
    /// The client's time, a hash of the encrypted authenticator, and the client.
    seen: BTreeSet<(i64, [u8; 14], Bucket)>,
    capacity: usize,
    /// For each client bucket, the time of the last entry that was evicted early. Authenticators up to that time are rejected. The time is
    /// per bucket, so that a client that fills the cache while its clock is ahead cannot lock out all other clients.
    evicted_until: BTreeMap<Bucket, i64>,
    /// The largest clock skew allowed by any acceptor that shares the cache.
    clock_skew: i64,
}

impl ReplayCache {
    pub(crate) const fn new(capacity: usize) -> Self {
        Self { seen: BTreeSet::new(), capacity, evicted_until: BTreeMap::new(), clock_skew: 0 }
    }

    /// Records an authenticator that has passed all other checks.
    pub(crate) fn insert(&mut self, client: &str, ciphertext: &[u8], time: i64, now: i64, clock_skew: i64) -> Result<()> {
        /// Extra retention time, in case another thread read the clock earlier than this one, or the clock is set back slightly.
        const MARGIN_SECONDS: i64 = 60;
        self.clock_skew = self.clock_skew.max(clock_skew);
        while self.seen.first().is_some_and(|(oldest, ..)| *oldest < now - self.clock_skew - MARGIN_SECONDS) {
            self.seen.pop_first();
        }
        let bucket = hash(client.as_bytes());
        if let Some(&until) = self.evicted_until.get(&bucket).filter(|until| time <= **until) {
            let until = clock::text(until);
            bail!("the replay cache is full, so requests made until {until} are refused; look for a client that reconnects in a loop");
        }
        if !self.seen.insert((time, hash(ciphertext), bucket)) {
            bail!("the request made at {} is a replay: it has been accepted before", clock::text(time));
        }
        if self.seen.len() > self.capacity
            && let Some((oldest, _, bucket)) = self.seen.pop_first()
        {
            self.evicted_until.insert(bucket, oldest);
        }
        Ok(())
    }
}

fn hash<const N: usize>(bytes: &[u8]) -> [u8; N] {
    let hash = digest(&SHA256, bytes);
    std::array::from_fn(|at| hash.as_ref()[at])
}
