//! RocksDB as an engine: one column family, without its write-ahead log.

mod database;
mod manifest;
mod options;
mod pace;
mod reclaim;
mod secondary;
#[cfg(test)]
mod tests;
mod view;

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use rocksdb::{DEFAULT_COLUMN_FAMILY_NAME, ErrorKind, ReadOptions, ReadTier, WriteBatch, WriteOptions, properties};

use self::database::{Database, Opening};
use self::pace::Backlog;
pub(crate) use self::secondary::has_direct_reads;
use self::view::RocksView;
use crate::{Access, Batch, Budget, Engine, EngineError, EngineFigures, EngineView, NeedsDisk, OnFailure};

/// How long a backlog measurement is cached, because measuring takes RocksDB's mutex.
const BACKLOG_AGE_MAX: Duration = Duration::from_millis(20);
/// Batches are rejected only once the accumulated pause reaches this length, because callers cannot wait for shorter times.
const PAUSE_MIN: Duration = Duration::from_millis(4);
/// Keys that RocksDB looks up together. Each pins a block.
const KEYS_AT_ONCE: usize = 32;

struct Rocks {
    database: Arc<Database>,
    access: Access,
    budget: Budget,
    from_anywhere: ReadOptions,
    from_memory: ReadOptions,
    without_waiting: WriteOptions,
    pacing: Mutex<Pacing>,
    refused_writes: AtomicU64,
    has_partitioned_filters: AtomicBool,
}

struct Pacing {
    backlog: Backlog,
    backlog_expiry: Instant,
    pause_end: Instant,
}

pub(crate) fn open(dir: &Path, access: Access, budget: Budget, on_failure: OnFailure) -> Result<Arc<dyn Engine>, EngineError> {
    Ok(engine(Database::open(dir, Opening::Primary(access), budget, on_failure)?, access, budget))
}

pub(crate) fn open_secondary(dir: &Path, budget: Budget, on_failure: OnFailure, is_direct: bool) -> Result<Arc<dyn Engine>, EngineError> {
    Ok(engine(Database::open(dir, Opening::Secondary { is_direct }, budget, on_failure)?, Access::Read, budget))
}

pub(crate) fn read_through(dir: &Path) -> Result<(), EngineError> {
    let database = Database::open(dir, Opening::Secondary { is_direct: true }, Budget::split(0), Arc::new(|_| ()))?;
    let mut cursor = database.db.raw_iterator_opt(view::uncached());
    cursor.seek_to_first();
    while cursor.valid() {
        cursor.next();
    }
    cursor.status().map_err(|error| database.cause_of(&error))
}

fn engine(database: Database, access: Access, budget: Budget) -> Arc<dyn Engine> {
    let mut without_waiting = WriteOptions::default();
    without_waiting.disable_wal(true);
    without_waiting.set_no_slowdown(true);
    let rocks = Rocks {
        database: Arc::new(database),
        access,
        budget,
        from_anywhere: reading(ReadTier::All),
        from_memory: reading(ReadTier::BlockCache),
        without_waiting,
        pacing: Mutex::new(Pacing { backlog: Backlog::default(), backlog_expiry: Instant::now(), pause_end: Instant::now() }),
        refused_writes: AtomicU64::new(0),
        has_partitioned_filters: AtomicBool::new(false),
    };
    if access == Access::Write {
        rocks.fit_filters();
    }
    Arc::new(rocks)
}

/// Disables RocksDB's performance counters, which by default count every key comparison. This setting is per thread.
fn disable_counters() {
    rocksdb::perf::set_perf_stats(rocksdb::PerfStatsLevel::Disable);
}

fn reading(tier: ReadTier) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_read_tier(tier);
    options
}

/// Encodes a batch in the format of RocksDB's `db/write_batch.cc`, which saves one FFI call per key. The format is stable, because
/// RocksDB's write-ahead log also uses it.
fn serialize(batch: &Batch) -> WriteBatch {
    let count = batch.iter().count();
    let mut bytes = Vec::with_capacity(12 + batch.bytes() + 7 * count);
    bytes.extend_from_slice(&[0; 8]);
    bytes.extend_from_slice(&(count as u32).to_le_bytes());
    for (key, value) in batch.iter() {
        bytes.push(value.is_some().into());
        for field in std::iter::once(key).chain(value) {
            let mut length = field.len();
            while length >= 0x80 {
                bytes.push(length as u8 | 0x80);
                length >>= 7;
            }
            bytes.push(length as u8);
            bytes.extend_from_slice(field);
        }
    }
    WriteBatch::from_data(&bytes)
}

impl Rocks {
    fn backlog(&self) -> Backlog {
        Backlog {
            level_0_files: self.database.property(&properties::num_files_at_level(0)),
            full_write_buffers: self.database.property(properties::NUM_IMMUTABLE_MEM_TABLE),
            pending_compaction_bytes: self.database.property(properties::ESTIMATE_PENDING_COMPACTION_BYTES),
            disk_bytes: self.database.property(properties::LIVE_SST_FILES_SIZE),
        }
    }

    fn write_if_space(&self, batch: &Batch) -> bool {
        self.check();
        let mut pacing = self.pacing.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        if pacing.pause_end > now + PAUSE_MIN {
            return false;
        }
        if pacing.backlog_expiry <= now {
            pacing.backlog = self.backlog();
            pacing.backlog_expiry = now + BACKLOG_AGE_MAX;
        }
        disable_counters();
        match self.database.db.write_opt(serialize(batch), &self.without_waiting) {
            Err(error) if error.kind() == ErrorKind::Incomplete => return false,
            result => self.database.or_fail(result),
        }
        pacing.pause_end = pacing.pause_end.max(now) + pacing.backlog.pause_after(batch.bytes());
        true
    }

    /// Switches new files to partitioned filters once the filters outgrow their share of the cache. A single filter per file is fastest,
    /// but must be read in full on a cache miss. This function writes a file, so it must not run in [`Engine::try_write`].
    fn fit_filters(&self) {
        let filter_bytes = self.database.property(properties::ESTIMATE_NUM_KEYS) * u64::from(options::FILTER_BITS_PER_KEY) / 8;
        if filter_bytes > self.budget.block_cache as u64 / 3 && !self.has_partitioned_filters.swap(true, Relaxed) {
            self.database.or_fail(self.database.db.set_options(&[("block_based_table_factory", "{partition_filters=true}")]));
        }
    }
}

impl Engine for Rocks {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.database.or_fail(self.database.db.get_opt(key, &self.from_anywhere))
    }

    fn get_cached(&self, key: &[u8]) -> Result<Option<Vec<u8>>, NeedsDisk> {
        match self.database.db.get_opt(key, &self.from_memory) {
            Err(error) if error.kind() == ErrorKind::Incomplete => Err(NeedsDisk),
            result => Ok(self.database.or_fail(result)),
        }
    }

    fn get_many(&self, keys: &[&[u8]]) -> Vec<Option<Vec<u8>>> {
        if let [key] = keys {
            return vec![self.get(key)];
        }
        let db = &self.database.db;
        let family = db.cf_handle(DEFAULT_COLUMN_FAMILY_NAME).expect("it was opened by name");
        let found = keys.chunks(KEYS_AT_ONCE).flat_map(|keys| db.batched_multi_get_cf_opt(family, keys, false, &self.from_anywhere));
        found.map(|result| self.database.or_fail(result).map(|value| value.to_vec())).collect()
    }

    fn get_durable(&self, key: &[u8]) -> Option<Vec<u8>> {
        let tier = if self.is_writable() { ReadTier::Persisted } else { ReadTier::All };
        self.database.or_fail(self.database.db.get_opt(key, &reading(tier)))
    }

    fn try_write(&self, batch: &Batch) -> bool {
        let is_written = self.write_if_space(batch);
        self.refused_writes.fetch_add((!is_written).into(), Relaxed);
        is_written
    }

    fn write(&self, batch: &Batch) {
        self.fit_filters();
        // Wait here instead of inside RocksDB, which would block forever on a full disk.
        while !self.write_if_space(batch) {
            std::thread::sleep(PAUSE_MIN);
        }
    }

    fn flush(&self) {
        self.check();
        self.fit_filters();
        self.database.or_fail(self.database.db.flush());
    }

    fn view(&self) -> Box<dyn EngineView> {
        // A read-only database never changes, and a secondary instance supports no snapshots.
        Box::new(RocksView::new(self.database.clone(), |database| self.is_writable().then(|| database.db.snapshot())))
    }

    fn fail(&self, reason: &str) -> ! {
        self.database.fail(&EngineError::Corrupt(reason.to_owned()))
    }

    fn fail_with(&self, error: &EngineError) -> ! {
        self.database.fail(error)
    }

    fn compaction_bytes(&self) -> u64 {
        let figures = self.figures();
        self.budget.compaction_bytes(figures.disk_bytes + figures.write_buffer_bytes)
    }

    fn compact(&self) {
        self.database.db.compact_range(None::<&[u8]>, None::<&[u8]>);
        self.check();
    }

    fn is_writable(&self) -> bool {
        self.access != Access::Read
    }

    fn check(&self) {
        self.database.check();
    }

    fn discard(&self) {
        self.database.discard();
    }

    fn figures(&self) -> EngineFigures {
        EngineFigures {
            disk_bytes: self.database.property(properties::LIVE_SST_FILES_SIZE),
            pending_compaction_bytes: self.database.property(properties::ESTIMATE_PENDING_COMPACTION_BYTES),
            write_buffer_bytes: self.database.property(properties::SIZE_ALL_MEM_TABLES),
            block_cache_bytes: self.database.property(properties::BLOCK_CACHE_USAGE),
            refused_writes: self.refused_writes.load(Relaxed),
        }
    }
}
