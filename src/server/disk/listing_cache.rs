//! Caches a value that is computed from a directory listing, so that periodic checks do not get more expensive as old files accumulate.
//!
//! The value is computed again when a directory's mtime changes. Some file systems do not maintain that time, so the value also expires.

use std::path::Path;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;

/// The coarsest mtime resolution. For this long after a change, another change may leave the mtime as it is.
const MTIME_RESOLUTION: Duration = Duration::from_secs(2);
const INTERVAL_MIN: Duration = Duration::from_secs(5);

/// The interval at which listing `dirs` takes a negligible share of CPU time. A directory's own size grows with its number of entries.
pub(in crate::server) fn listing_interval(dirs: &[&Path]) -> Duration {
    let bytes = dirs.iter().filter_map(|dir| dir.metadata().ok()).map(|dir| dir.len()).max();
    Duration::from_millis(bytes.unwrap_or(0)).clamp(INTERVAL_MIN, Duration::from_secs(3600))
}

struct CachedListing<T> {
    value: T,
    mtimes: Vec<Option<SystemTime>>,
    listed: SystemTime,
    lifetime: Duration,
}

pub(in crate::server) struct ListingCache<T>(Mutex<Option<CachedListing<T>>>);

impl<T> Default for ListingCache<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T: Clone> ListingCache<T> {
    pub(in crate::server) fn clear(&self) {
        *self.0.lock() = None;
    }

    /// Returns the cached value, or calls `list` if `dirs` may have changed. A failure, for which `list` returns `None`, is not cached.
    pub(in crate::server) fn get(&self, dirs: &[&Path], now: SystemTime, list: impl FnOnce() -> Option<T>) -> Option<T> {
        // The clock may have been set back, or differ from a file server's clock.
        let age = |time| now.duration_since(time).unwrap_or_else(|error| error.duration());
        let mtimes: Vec<_> = dirs.iter().map(|dir| dir.metadata().and_then(|dir| dir.modified()).ok()).collect();
        if let Some(entry) = self.0.lock().as_ref().filter(|entry| entry.mtimes == mtimes && age(entry.listed) < entry.lifetime) {
            return Some(entry.value.clone());
        }
        let value = list()?;
        let is_stable = mtimes.iter().flatten().all(|&mtime| age(mtime) > MTIME_RESOLUTION);
        *self.0.lock() = is_stable.then(|| CachedListing { value: value.clone(), mtimes, listed: now, lifetime: listing_interval(dirs) });
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A regular file stands in for the directory, because a test can choose its size.
    #[test]
    fn an_unchanged_directory_is_listed_less_often_the_larger_it_is() {
        let dir = tempfile::NamedTempFile::new().expect("a file");
        let at = |second| SystemTime::UNIX_EPOCH + Duration::from_secs(second);
        let cache = ListingCache::default();
        let listings = |bytes, changed: u64, end| {
            dir.as_file().set_len(bytes).and_then(|()| dir.as_file().set_modified(at(changed))).expect("our own");
            assert_eq!(cache.get(&[dir.path()], at(end), || None), None);
            Vec::from_iter((changed..end).filter(|&second| cache.get(&[dir.path()], at(second), || Some(second)) == Some(second)))
        };
        assert_eq!(listings(4096, 0, 15), [0, 1, 2, 3, 8, 13]);
        assert_eq!(listings(400_000, 100, 1000), [100, 101, 102, 103, 503, 903]);
        assert_eq!(listings(400_000, 1000, 1100), [1000, 1001, 1002, 1003]);
    }
}
