//! Settings of the store of znodes: in memory or on disk.

use std::path::PathBuf;
use std::time::Duration;

use paddock_console::duration;

use super::config::Config;
use super::error::Reason;
use super::memory;
use super::settings::StorageSettings;
use super::values::{Fault, duration_ms};

/// The memory size that is assumed if the system does not report one.
const MEMORY_BYTES_ASSUMED: u64 = 4 << 30;
/// A cache size below this probably lacks its unit.
const CACHE_BYTES_SMALL: u64 = 16 << 20;

/// The store of znodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ZnodeStoreSettings {
    /// Whether `paddock.store` is `disk`; the default is `memory`.
    pub on_disk: bool,
    /// `paddock.storeDir`: see [`StorageSettings::store_dir`].
    pub(crate) configured_dir: Option<PathBuf>,
    /// `paddock.storeCache`: see [`Self::cache_bytes`].
    pub(crate) configured_cache_bytes: Option<u64>,
    /// `paddock.storeSnapshotInterval`, default never (`None`, 0): time between two snapshot files of a disk store.
    pub snapshot_interval_ms: Option<u64>,
}

impl ZnodeStoreSettings {
    /// The disk store's total memory: the configured value, or else a quarter of the process's memory limit.
    pub(super) fn cache_bytes(&self, memory_bytes: Option<u64>) -> u64 {
        self.configured_cache_bytes.unwrap_or(memory_bytes.unwrap_or(MEMORY_BYTES_ASSUMED) / 4)
    }
}

impl StorageSettings {
    /// The directory of a disk store: as configured, else `paddock-store` in `dataDir`.
    #[must_use]
    pub fn store_dir(&self) -> PathBuf {
        self.store.configured_dir.clone().unwrap_or_else(|| self.data_dir.join("paddock-store"))
    }
}

/// Checks the cache against the memory, and warns of keys without an effect. A memory store uses `paddock.storeDir` to find a former disk store.
pub(super) fn complete(config: &mut Config) -> Vec<(&'static str, Fault)> {
    let store = &config.storage.store;
    let unused = || Fault::Taken("has no effect without paddock.store=disk".to_owned());
    let cache = store.configured_cache_bytes.and_then(|bytes| if store.on_disk { cache_fault(bytes) } else { Some(unused()) });
    let interval = (store.snapshot_interval_ms.is_some() && !store.on_disk).then(unused);
    let history = config.storage.history_bytes.filter(|bytes| (1..1 << 20).contains(bytes));
    let history = history.map(|bytes| Fault::Taken(format!("{bytes} bytes hold almost no history; check the unit, as in 500MiB")));
    let faults = [("paddock.storeCache", cache), ("paddock.storeSnapshotInterval", interval), ("paddock.historyBytes", history)];
    faults.into_iter().filter_map(|(key, fault)| Some((key, fault?))).collect()
}

fn cache_fault(bytes: u64) -> Option<Fault> {
    match memory::limit_bytes() {
        Some(limit) if bytes > limit => Some(Reason::LargerThanMemory { memory_bytes: limit }.into()),
        _ if bytes < CACHE_BYTES_SMALL => Some(Fault::Taken(format!("a cache of {bytes} bytes is too small; use 16MiB or more"))),
        _ => None,
    }
}

pub(super) fn is_disk(value: &str) -> Result<bool, Reason> {
    match value.to_ascii_lowercase().as_str() {
        "disk" => Ok(true),
        "memory" => Ok(false),
        _ => Err(Reason::NotOneOf { expected: "memory or disk" }),
    }
}

pub(super) fn interval_ms(value: &str) -> Result<u64, Reason> {
    duration_ms(value).ok_or(Reason::NotOneOf { expected: "a time with its unit (ms, s, m, h or d), such as 6h, or 0 for never" })
}

pub(super) fn age_ms(value: &str) -> Result<u64, Reason> {
    let age = duration::parse_retention(value, Duration::from_millis(i64::MAX.unsigned_abs()));
    age.map(|age| age.as_millis() as u64).map_err(|_| Reason::NotOneOf { expected: "a time such as 30min, 12h, 7d or 1mo, or 0 for none" })
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::units::size_bytes;

    pub(crate) fn load(lines: &str) -> Result<crate::Loaded, String> {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg");
        std::fs::write(&file, format!("{lines}\ndataDir={}\nclientPort=2181\n", dir.path().display())).unwrap();
        crate::load(&file, &[]).map_err(|error| error.to_string())
    }

    #[test]
    fn sizes_have_units() {
        for text in ["1610612736", "1536m", "1536 MB", "1536Mi", "1.5GiB", "1572864K"] {
            assert_eq!(size_bytes(text), Ok(1536 << 20), "{text}");
        }
        for text in ["", "-1", "GiB", "1,5G", "1e3", "25%", "1.2.3", "99999999999T", "4é"] {
            assert!(size_bytes(text).is_err(), "{text}");
        }
    }

    #[test]
    fn intervals_have_units() {
        for text in ["5400000ms", "5400s", "90m", "90M", "90 MIN", "1.5h", "1.5 H", ".0625d"] {
            assert_eq!(interval_ms(text), Ok(5_400_000), "{text}");
        }
        assert_eq!(["0", "0.0", "0s", "1000d"].map(interval_ms), [0, 0, 0, 86_400_000_000].map(Ok));
        for text in ["", "6", "-1h", "h", "999999999999d"] {
            assert!(interval_ms(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_history_size_without_its_unit_gets_a_warning() {
        let warnings = |size| {
            load(&format!("paddock.historyBytes={size}")).unwrap().notices.iter().filter(|notice| notice.text.contains("unit")).count()
        };
        assert_eq!(["500", "500MiB", "0"].map(warnings), [1, 0, 0]);
    }

    #[test]
    fn store_keys_are_parsed_and_have_defaults() {
        let storage = load("").unwrap().config.storage;
        assert_eq!((storage.store.on_disk, storage.store_dir()), (false, storage.data_dir.join("paddock-store")));
        let lines = "paddock.store=disk\npaddock.storeDir=/ssd\npaddock.storeCache=32M\npaddock.storeSnapshotInterval=2m";
        let storage = load(lines).unwrap().config.storage;
        assert_eq!((storage.store.on_disk, storage.store_dir()), (true, "/ssd".into()));
        assert_eq!((storage.store.cache_bytes(None), storage.store.snapshot_interval_ms), (32 << 20, Some(120_000)));
        for (lines, remark) in [("paddock.storeCache=1G", "no effect"), ("paddock.store=disk\npaddock.storeCache=512", "512 bytes")] {
            assert!(load(lines).unwrap().notices.iter().any(|notice| notice.text.contains(remark)), "{lines}");
        }
    }

    #[test]
    fn a_bad_value_is_refused_with_file_line_key_and_reason() {
        for (line, reason) in [
            ("paddock.store=rocksdb", "must be memory or disk"),
            ("paddock.storeDir=", "must not be empty"),
            ("paddock.storeCache=-1G", "must be a size that is not negative"),
            ("paddock.storeCache=900T", "is more than the memory"),
            ("paddock.historyAge=6m", "must be a time such as 30min"),
            ("paddock.storeSnapshotInterval=6", "must be a time with its unit"),
        ] {
            let error = load(&format!("paddock.store=disk\n{line}")).unwrap_err();
            assert!(error.contains(&format!("zoo.cfg:2: {line}: {reason}")), "{error}");
        }
    }
}
