//! Caches the metrics response, so that very frequent scrapes cannot slow the server down.
//!
//! Collecting metrics locks the tree and the replica, so a token bucket limits how often that happens. Requests within the limit get fresh
//! values. Requests above it get the previous response, which is at most [`INTERVAL`] old.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::Mutex;

/// A token bucket limits how often metrics are collected. The bucket gains one token, good for one collection, per this interval.
const INTERVAL: Duration = Duration::from_millis(500);
/// How many scrapes in quick succession get fresh metrics before the rate limit applies.
const BURST: u32 = 20;

#[derive(Default)]
pub(super) struct ScrapeCache(Arc<Mutex<Latest>>);

impl ScrapeCache {
    /// Builds a fresh response with `make`, which may block. Returns the cached response instead if the rate limit is exceeded.
    pub(super) async fn get(&self, make: impl FnOnce() -> Bytes + Send + 'static) -> Bytes {
        let mut latest = Arc::clone(&self.0).lock_owned().await;
        if !latest.has_token(Instant::now()) {
            return latest.page.clone();
        }
        // The closure owns the lock, so the response is cached and counts toward the rate limit even if the client disconnects.
        let made = move || {
            latest.page = make();
            latest.take_token(Instant::now());
            latest.page.clone()
        };
        paddock_http::blocking(made).await
    }
}

#[derive(Default)]
struct Latest {
    page: Bytes,
    /// A token bucket limits how often `page` is rebuilt. This is the time at which the bucket will have regained all its tokens.
    full_at: Option<Instant>,
}

impl Latest {
    fn has_token(&self, now: Instant) -> bool {
        self.full_at.is_none_or(|full_at| full_at <= now + INTERVAL * (BURST - 1))
    }

    fn take_token(&mut self, now: Instant) {
        self.full_at = Some(self.full_at.unwrap_or(now).max(now) + INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_scrapes_above_the_rate_limit_get_a_cached_response() {
        let (start, mut latest) = (Instant::now(), Latest::default());
        let mut is_new = |ms: &u64| {
            let now = start + Duration::from_millis(*ms);
            latest.has_token(now).then(|| latest.take_token(now)).is_some()
        };
        assert_eq!((0..2000).filter(&mut is_new).collect::<Vec<_>>(), (0..20).chain([500, 1000, 1500]).collect::<Vec<_>>());
        assert!((2000..60_000).step_by(500).all(|ms| is_new(&ms)));
        assert_eq!((900_000..900_100).filter(is_new).count(), 20, "a pause saves one burst");
    }
}
