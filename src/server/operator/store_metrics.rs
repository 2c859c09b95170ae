//! Collects the metrics of the disk store: its znode cache, its disk reads and RocksDB.

use crate::admin::view::StoreView;
use crate::server::node::Node;
use crate::tree::disk::Head;

/// Collects the disk store's metrics; `None` with the memory store.
pub(in crate::server) fn view(node: &Node) -> Option<StoreView<'_>> {
    let (tree, engine) = {
        let tree = node.shared.tree.read();
        (tree.disk_figures()?, tree.engine()?.clone())
    };
    // This can read from disk after a flush, so the tree lock must already be released.
    let durable_zxid = Head::read_durable(&*engine).map_or(0, |head| head.zxid.0);
    let engine = engine.figures();
    let fetches = &node.stats.fetches;
    let values = vec![
        ("store_cached_znodes", "Znodes in the cache.", tree.cached_znodes),
        ("store_cache_bytes", "Memory of the cached znodes.", tree.cache_bytes),
        ("store_layer_bytes", "Memory of changes that RocksDB does not have yet.", tree.layer_bytes),
        ("store_write_buffer_bytes", "Memory of RocksDB's write buffers.", engine.write_buffer_bytes),
        ("store_block_cache_bytes", "Memory of RocksDB's blocks, indexes and filters.", engine.block_cache_bytes),
        ("store_disk_bytes", "Size of RocksDB's table files.", engine.disk_bytes),
        ("store_pending_compaction_bytes", "Estimate of what compactions have to rewrite.", engine.pending_compaction_bytes),
        ("store_written_zxid", "Last txn in RocksDB.", tree.written_zxid.0.max(0).cast_unsigned()),
        ("store_durable_zxid", "Last txn in RocksDB's files.", durable_zxid.max(0).cast_unsigned()),
        ("store_open_views", "Snapshots and scans in progress.", tree.open_views),
        ("store_cache_hits_total", "Requests that needed no fetch.", fetches.hits.value()),
        ("store_cache_misses_total", "Requests that waited for a fetch.", fetches.misses.value()),
        ("store_fetches_total", "Fetches, each for one or many znodes.", fetches.fetches.value()),
        ("store_fetch_time_us_total", "Duration of all fetches.", fetches.time.totals().1.as_micros() as u64),
        ("store_fetched_znodes_total", "Znodes that fetches brought into the cache.", tree.fetched_znodes),
        ("store_evictions_total", "Znodes that left the cache.", tree.evictions),
        ("store_waits_total", "Reads of the disk while the tree was locked.", tree.waits),
        ("store_streamed_replies_total", "Replies that were read from the disk while they were sent.", fetches.streamed_replies.value()),
        ("store_brakes_total", "Pauses of writes for a flush or a compaction.", fetches.throttles.value()),
        ("store_braked_ms_total", "Duration of those pauses.", fetches.throttled_ms.value()),
    ];
    Some(StoreView { values, fetch_times: &fetches.time })
}
