//! Server-wide statistics. Connections update them in batches, to limit contention on the shared counters.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::budget::Budget;
use super::memory_use::MemoryUse;
use super::tenants::Tenants;
use crate::admin::summary::{Batch, Runs};
use crate::admin::{Metrics, ResettableStats};
use crate::net::fetcher::FetchStats;
use crate::proto::op_code::OpCode;
use crate::request::auth::Verdict;
use crate::tree::watch::EventType;

/// Packets, latencies, metrics, requests in progress and memory use.
#[derive(Debug, Default)]
pub struct ServerStats {
    /// What `srvr` shows and `srst` resets.
    pub(crate) server: ResettableStats,
    /// What `mntr` shows.
    pub(crate) metrics: Metrics,
    in_process: AtomicUsize,
    /// The memory used by incomplete frames.
    pub(crate) input: MemoryUse,
    /// The memory used by pending requests.
    pub(crate) requests: MemoryUse,
    /// The memory used by unsent replies and watch events.
    pub(crate) output: MemoryUse,
    /// The memory used by replies that are being streamed from the disk store.
    pub(crate) streams: MemoryUse,
    /// The memory limit of the process.
    pub(crate) budget: Budget,
    /// Metrics for the disk store's cache misses and write stalls.
    pub(crate) fetches: Arc<FetchStats>,
    /// Per-tenant load accounting and limits.
    pub(crate) tenants: Tenants,
}

/// Counts of the requests that one thread has answered, for [`ServerStats::add_done`].
#[derive(Debug)]
pub struct Done {
    writes: usize,
    /// The capacity that the completed writes occupied in the write window (the limit on outstanding writes of high-load tenants).
    pub(super) window_share: u64,
    sent: u64,
    bytes: u64,
    last: usize,
    min: usize,
    max: usize,
    read_latency: Runs,
    write_latency: Runs,
    operations: OperationRuns,
}

/// A run-length encoding of request op codes. It is cheaper than [`Runs`], because a repeated op code needs only one comparison.
#[derive(Debug, Default)]
struct OperationRuns {
    code: i32,
    count: u64,
    before: Vec<(i32, u64)>,
}

impl OperationRuns {
    #[inline]
    fn record(&mut self, op: OpCode) {
        if self.code != op.0 {
            self.begin_run(op);
        }
        self.count += 1;
    }

    #[cold]
    #[inline(never)]
    fn begin_run(&mut self, op: OpCode) {
        if self.count > 0 {
            self.before.push((self.code, self.count));
        }
        self.code = op.0;
        self.count = 0;
    }
}

impl Default for Done {
    fn default() -> Self {
        Self {
            writes: 0,
            window_share: 0,
            sent: 0,
            bytes: 0,
            last: 0,
            min: usize::MAX,
            max: 0,
            read_latency: Runs::default(),
            write_latency: Runs::default(),
            operations: OperationRuns::default(),
        }
    }
}

impl Done {
    /// Counts a write.
    pub(super) fn count_write(&mut self, op: OpCode, latency_ms: i64) {
        self.operations.record(op);
        self.writes += 1;
        self.write_latency.record(latency_ms);
    }

    /// Counts a read.
    pub(super) fn count_read(&mut self, op: OpCode, latency_ms: i64) {
        self.operations.record(op);
        self.read_latency.record(latency_ms);
    }

    /// Counts a reply. `framed_bytes` includes its length field.
    pub(super) fn count_reply(&mut self, framed_bytes: usize) {
        let bytes = framed_bytes.saturating_sub(4);
        self.sent += 1;
        self.bytes += bytes as u64;
        self.last = bytes;
        self.min = self.min.min(bytes);
        self.max = self.max.max(bytes);
    }
}

impl ServerStats {
    /// Adds the counts of one thread.
    pub fn add_done(&self, done: &Done) {
        if done.writes > 0 {
            self.end(done.writes);
            if done.window_share > 0 {
                self.tenants.window.release(done.window_share);
            }
        }
        if done.sent > 0 {
            self.add_sent(done.sent);
            self.metrics.counters.response_bytes.add(done.bytes);
            self.server.client_response_size.record_all(done.last, done.min, done.max);
        }
        let OperationRuns { code, count, before } = &done.operations;
        for &(code, count) in before {
            self.metrics.newer.count_operation(OpCode(code), count);
        }
        if *count > 0 {
            self.metrics.newer.count_operation(OpCode(*code), *count);
        }
        let percentiles = &self.metrics.percentile_summaries;
        for (latency_ms, count) in done.read_latency.all() {
            self.server.request_latency.record_batch(&Batch::repeated(latency_ms, count));
            percentiles.readlatency.record_many(latency_ms, count);
        }
        for (latency_ms, count) in done.write_latency.all() {
            self.server.request_latency.record_batch(&Batch::repeated(latency_ms, count));
            self.tenants.commit_time.record_write(latency_ms);
            percentiles.updatelatency.record_many(latency_ms, count);
            // Use the write latency as the propagation latency. On a standalone server the two are the same.
            percentiles.propagation_latency.record_many(latency_ms, count);
        }
    }

    /// Counts an event that was sent to `watchers` connections, in `bytes` without the length field.
    pub(crate) fn add_event(&self, event: EventType, watchers: usize, bytes: usize) {
        let summaries = &self.metrics.summaries;
        let summary = match event {
            EventType::NodeCreated => &summaries.node_created_watch_count,
            EventType::NodeDeleted => &summaries.node_deleted_watch_count,
            EventType::NodeDataChanged => &summaries.node_changed_watch_count,
            EventType::NodeChildrenChanged => &summaries.node_children_watch_count,
        };
        summary.record(watchers as i64);
        self.metrics.counters.watch_bytes.add((bytes * watchers) as u64);
    }

    /// Counts a connection that its client closed.
    pub(crate) fn count_drop(&self) {
        self.metrics.counters.connection_drop_count.inc();
    }

    /// Counts a batch of txns that the log thread made durable. The first of them had waited for `waited_ms`.
    pub(crate) fn add_flush(&self, txns: usize, waited_ms: i64, took_ms: i64) {
        let Metrics { summaries, percentile_summaries, counters, .. } = &self.metrics;
        counters.sync_processor_request_queued.add(txns as u64);
        summaries.fsynctime.record(took_ms);
        summaries.sync_processor_batch_size.record(txns as i64);
        summaries.sync_process_time.record(took_ms);
        percentile_summaries.sync_processor_queue_time_ms.record(waited_ms);
        percentile_summaries.sync_processor_queue_flush_time_ms.record(took_ms);
        percentile_summaries.sync_processor_queue_and_flush_time_ms.record_many(waited_ms + took_ms, txns as u64);
    }

    /// Records that the replica processed a batch of `inputs` in `took_ms`.
    pub(crate) fn add_turn(&self, inputs: usize, took_ms: i64) {
        self.metrics.counters.prep_processor_request_queued.add(inputs as u64);
        self.metrics.summaries.prep_processor_queue_size.record(inputs as i64);
        self.metrics.summaries.prep_process_time.record(took_ms);
    }

    /// Records how long loading the database took at startup, and how many txns were replayed.
    pub(crate) fn add_start(&self, took_ms: u64, txns: u64) {
        self.metrics.summaries.dbinittime.record(took_ms as i64);
        self.metrics.summaries.startup_txns_loaded.record(txns as i64);
    }

    /// Counts received packets.
    pub(crate) fn add_received(&self, packets: u64, bytes: u64) {
        self.server.packets_received.add(packets);
        self.metrics.counters.bytes_received_count.add(bytes);
    }

    /// Counts packets queued to be sent.
    pub(crate) fn add_sent(&self, packets: u64) {
        self.server.packets_sent.add(packets);
    }

    /// Counts writes submitted to the replica.
    pub(crate) fn begin(&self, requests: usize) {
        self.in_process.fetch_add(requests, Relaxed);
    }

    /// Counts writes that are done.
    pub(crate) fn end(&self, requests: usize) {
        self.in_process.fetch_sub(requests, Relaxed);
    }

    /// Pending writes.
    #[must_use]
    pub(crate) fn outstanding(&self) -> usize {
        self.in_process.load(Relaxed)
    }

    /// Counts a connection refused by a limit.
    pub(crate) fn count_rejected(&self) {
        self.metrics.counters.connection_rejected.inc();
    }

    /// Counts an auth packet with the `ensemble` scheme. `is_compared` is true if both the client and the server gave an ensemble name.
    pub(super) fn count_ensemble_auth(&self, verdict: &Verdict, is_compared: bool) {
        let counters = &self.metrics.counters;
        match verdict {
            Verdict::Granted(_) if is_compared => counters.ensemble_auth_success.inc(),
            Verdict::Granted(_) => counters.ensemble_auth_skip.inc(),
            Verdict::Closed => counters.ensemble_auth_fail.inc(),
            Verdict::Refused => {}
        }
    }

    /// Counts an expired session.
    pub(crate) fn count_expired_session(&self) {
        self.metrics.counters.stale_sessions_expired.inc();
    }

    /// Counts a connection closed before it had a session.
    pub(crate) fn count_sessionless_expired(&self) {
        self.metrics.counters.sessionless_connections_expired.inc();
    }

    /// Counts a snapshot that was written.
    pub(crate) fn add_snapshot(&self, took_ms: u64) {
        self.metrics.summaries.snapshottime.record(took_ms as i64);
    }

    /// Counts a snapshot that could not be written.
    pub(crate) fn count_snapshot_error(&self) {
        self.metrics.counters.snapshot_error_count.inc();
    }

    /// Counts a digest mismatch.
    pub(crate) fn count_digest_mismatch(&self) {
        self.metrics.counters.digest_mismatches_count.inc();
    }
}
