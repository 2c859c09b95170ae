//! RocksDB's options for a memory budget.

use std::sync::{Mutex, PoisonError};

use rocksdb::{BlockBasedIndexType, BlockBasedOptions, Cache, DBCompressionType, LruCacheOptions, Options};

use crate::budget::{COMPACTION_TABLES, WRITE_BUFFERS, table_bytes};
use crate::{Budget, descriptor_share};

const MIB: usize = 1 << 20;
/// Files in level 0 at which all writes are refused. Pacing begins far below.
const LEVEL_0_FILES_MAX: u64 = 64;
/// Files in level 0 at which a compaction begins.
const LEVEL_0_FILES_DUE: u64 = 6;
/// The Bloom filter size, which gives about 1 % false positives.
pub(super) const FILTER_BITS_PER_KEY: u32 = 10;

/// RocksDB options that are set by name, because the `rocksdb` crate has no setter for them.
const NAMED: [&str; 7] = [
    // Verify each new table before it replaces its inputs, and checksum write buffer entries. Otherwise memory corruption could end up in
    // tables with valid checksums.
    "paranoid_file_checks=true",
    "memtable_protection_bytes_per_key=2",
    // A failed flush stops the server.
    "max_bgerror_resume_count=0",
    // Bounds the dirty pages that an fdatasync of the txn log may have to wait for.
    "strict_bytes_per_sync=true",
    "allow_fallocate=false",
    "avoid_flush_during_shutdown=true",
    // Start each memtable insert at the position of the last key with the same kind and depth.
    "memtable_insert_with_hint_prefix_extractor=rocksdb.CappedPrefix.2",
];

/// Engines with the same budget share a cache, so that installing a received snapshot does not double the cache memory.
pub(super) fn block_cache(bytes: usize) -> Cache {
    static CACHES: Mutex<Vec<(usize, Cache)>> = Mutex::new(Vec::new());
    let mut caches = CACHES.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((_, cache)) = caches.iter().find(|(size, _)| *size == bytes) {
        return cache.clone();
    }
    let cache = new_cache(bytes);
    caches.push((bytes, cache.clone()));
    cache
}

/// Makes an engine read every block from its file. A shared cache may hold an intact copy of a corrupt block.
pub(super) fn use_own_cache(options: &mut Options, budget: Budget) {
    let mut table = table(budget);
    table.set_block_cache(&new_cache(budget.block_cache));
    options.set_block_based_table_factory(&table);
}

fn new_cache(bytes: usize) -> Cache {
    let mut options = LruCacheOptions::default();
    options.set_capacity(bytes);
    // Keep the cache shards large, because each must hold many complete Bloom filters.
    options.set_num_shard_bits((bytes / (32 * MIB)).clamp(1, 64).ilog2().cast_signed());
    Cache::new_lru_cache_opts(&options)
}

pub(super) fn for_budget(budget: Budget) -> Result<Options, rocksdb::Error> {
    let mut options = Options::default().get_options_from_string(NAMED.join(";"))?;
    // With the write-ahead log disabled, RocksDB needs this option to guarantee that a crash leaves a prefix of the batches.
    options.set_atomic_flush(true);
    options.set_avoid_unnecessary_blocking_io(true);
    options.set_bytes_per_sync(MIB as u64);
    options.set_max_manifest_file_size(MIB);
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options.set_max_file_opening_threads(4);

    let buffer = budget.write_buffers / WRITE_BUFFERS;
    options.set_write_buffer_size(buffer);
    options.set_max_write_buffer_number(WRITE_BUFFERS as i32);
    options.set_allow_concurrent_memtable_write(false);
    options.set_memtable_whole_key_filtering(true);
    options.set_memtable_prefix_bloom_ratio(0.015);

    set_compaction(&mut options, buffer);
    options.set_block_based_table_factory(&table(budget));
    Ok(options)
}

/// Keeps an engine within [`descriptor_share`] of the limit on open files. A quarter is for the tables that stay open, and another for those
/// of a second engine while a snapshot is installed. Half is for a compaction or a scan, which open all files of level 0 at once.
pub(super) fn limit_files(options: &mut Options, limit: u64) {
    let share = descriptor_share(limit).min(1 << 20);
    options.set_max_open_files((share / 4) as i32);
    // Limit the number of shards, because each shard rounds up its share of the open file limit.
    options.set_table_cache_num_shard_bits((share / 256).clamp(1, 64).ilog2().cast_signed());
    let level_0_files = (share / 3).clamp(LEVEL_0_FILES_DUE + 2, LEVEL_0_FILES_MAX) as i32;
    options.set_level_zero_slowdown_writes_trigger(level_0_files);
    options.set_level_zero_stop_writes_trigger(level_0_files);
}

fn set_compaction(options: &mut Options, buffer: usize) {
    // The threads keep their normal priority: they take a mutex that a write needs while the tree is locked.
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    options.set_max_background_jobs((cores / 2).min(buffer / (4 * MIB)).clamp(2, 6) as i32);
    options.set_level_zero_file_num_compaction_trigger(LEVEL_0_FILES_DUE as i32);
    options.set_max_bytes_for_level_base(6 * buffer as u64);
    options.set_target_file_size_base(table_bytes(buffer));
    options.set_max_compaction_bytes(COMPACTION_TABLES * table_bytes(buffer));
    options.set_compaction_readahead_size((buffer / 16).min(2 * MIB));
    options.set_soft_pending_compaction_bytes_limit(0);
    options.set_hard_pending_compaction_bytes_limit(0);
    // Compress only the last level, which holds 90 % of the data. The other levels are soon rewritten.
    options.set_compression_type(DBCompressionType::None);
    options.set_bottommost_compression_type(DBCompressionType::Lz4);
    // Compact files with many tombstones. A drained queue leaves a long run of them, which every scan of its children must skip.
    options.add_compact_on_deletion_collector_factory(50_000, 45_000, 0.0);
}

fn table(budget: Budget) -> BlockBasedOptions {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(&block_cache(budget.block_cache));
    // Pin the table format, so that files written with a newer RocksDB stay readable by this version.
    table.set_format_version(7);
    table.set_block_size(8192);
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_index_block_restart_interval(8);
    // Use Bloom filters on every level, because each create looks up a key that does not exist.
    table.set_bloom_filter(FILTER_BITS_PER_KEY.into(), false);
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    table
}
