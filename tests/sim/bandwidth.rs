//! Simulates the cost of a synchronization: a link with limited bandwidth to one learner, a large tree, and the time to load it.
//!
//! Without these costs, a synchronization ends before the next txn commits, and a retry hides its faults.

#[path = "cost_tests.rs"]
mod cost_tests;
#[path = "recovery_tests.rs"]
mod recovery_tests;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::sync::Arc;

use paddock::ids::Zxid;
use paddock::storage::{HistoryReader, HistoryReaderSettings, RealFileSystem, log_header, put_record};
use paddock::zab::{CloseReason, Input, LinkId, Packet};

use super::{Event, World};
use crate::network::Message;

/// The sender's queue and socket buffer hold the data for this much time on the link.
const BUFFER_MS: i64 = 100;
/// The size of each txn's record in the log files that the storage layer is shown.
const RECORD_BYTES: u64 = 63;

/// The costs for the one learner whose link is limited. All other links are fast.
#[derive(Clone, Copy)]
pub(crate) struct Costs {
    pub learner: usize,
    /// The time that one txn occupies the link.
    pub txn_ms: i64,
    /// The size of a snapshot, as a number of txns.
    pub snapshot_txns: i64,
    pub load_ms: i64,
    /// The size that the storage layer takes each txn to have, which is at least `RECORD_BYTES`.
    pub txn_bytes: u64,
    /// `snapshotSizeFactor`, if it is set.
    pub size_factor: Option<f64>,
}

impl Costs {
    /// Small txns, an instant load, and ZooKeeper's default `snapshotSizeFactor`.
    pub(crate) const fn new(learner: usize, txn_ms: i64, snapshot_txns: i64) -> Self {
        Self { learner, txn_ms, snapshot_txns, load_ms: 0, txn_bytes: RECORD_BYTES, size_factor: Some(0.33) }
    }
}

#[derive(Default)]
pub(crate) struct Bandwidth {
    pub costs: Option<Costs>,
    /// When the learner will have loaded its snapshot, and whether its disk has hung in the middle of that.
    loaded_at: i64,
    pub is_load_hung: bool,
    /// For each stream, when its queued messages will have left the link.
    idle_at: BTreeMap<usize, i64>,
    /// What the learner was sent, as a number of txns. A snapshot counts in full, even if it is discarded.
    sent_txns: i64,
    /// The start times of the snapshots that the learner was sent.
    pub snapshots: Vec<i64>,
    /// The stream of the last snapshot, and the times at which such streams were closed.
    snapshot_stream: Option<usize>,
    pub snapshot_streams_closed: Vec<i64>,
}

impl World {
    /// Gives one server a link over which a snapshot takes more than twice syncLimit. That server needs a snapshot after most faults.
    pub(crate) fn turn_on_slow_link(&mut self) {
        self.limits.delivered_count_max = self.limits.delivered_count_max.min(3);
        self.bandwidth.costs = Some(Costs { size_factor: Some(0.005), ..Costs::new(0, 1, 1200) });
    }

    /// The costs, if the stream leads to the limited learner.
    fn costs_of(&self, stream: usize) -> Option<Costs> {
        self.bandwidth.costs.filter(|costs| costs.learner == self.network.streams[stream].ends[0].node)
    }

    pub(super) fn transmit(&mut self, stream: usize, to_end: usize, message: Message) {
        let mut sent_at = self.now;
        if let Some(costs) = self.costs_of(stream).filter(|_| to_end == 0) {
            let txns = match message {
                Message::Packet(Packet::Proposal { .. } | Packet::Inform { .. }) => 1,
                Message::Snapshot(_) => costs.snapshot_txns,
                _ => 0,
            };
            self.bandwidth.sent_txns += txns;
            let idle_at = self.bandwidth.idle_at.entry(stream).or_default();
            *idle_at = self.now.max(*idle_at) + txns * costs.txn_ms;
            sent_at = *idle_at;
        }
        let arrival = self.network.send(stream, to_end, message, sent_at, &mut self.random);
        self.at(arrival, Event::Stream { stream, end: to_end });
    }

    /// Gives a master an input once its queue for `link` has space.
    fn answer_when_drained(&mut self, node: usize, link: LinkId, input: Input) {
        let idle_at = self.nodes[node].links.get(&link).and_then(|(stream, _)| self.bandwidth.idle_at.get(stream));
        let drained_at = idle_at.map_or(self.now, |idle_at| self.now.max(idle_at - BUFFER_MS));
        let delay = self.random.between(0, 10);
        self.at(drained_at + delay, Event::Answer { node, run: self.nodes[node].run, input });
    }

    pub(super) fn stream_snapshot(&mut self, node: usize, link: LinkId) {
        let Some(state) = self.nodes[node].frozen.remove(&link) else { return };
        let Some(&(stream, end)) = self.nodes[node].links.get(&link) else { return };
        self.trees.sent.insert(stream, self.nodes[node].tree.wrong_by);
        if self.costs_of(stream).is_some() {
            self.bandwidth.snapshots.push(self.now);
            self.bandwidth.snapshot_stream = Some(stream);
        }
        self.transmit(stream, 1 - end, Message::Snapshot(state));
        self.answer_when_drained(node, link, Input::SnapshotSent(link));
    }

    /// `optional_for_paddock` is `None` if the learner cannot get a snapshot instead, and otherwise says whether it runs Paddock.
    pub(super) fn read_history(&mut self, node: usize, link: LinkId, after: Zxid, optional_for_paddock: Option<bool>) {
        let count = self.random.between(1, 8) as usize;
        let is_read = match (optional_for_paddock, self.bandwidth.costs) {
            (None, _) => true,
            (Some(is_paddock), Some(costs)) => self.is_log_cheaper(node, after, costs, is_paddock),
            // Skip some optional reads, as a server does when the log is too long.
            (Some(_), None) => !after.counter().is_multiple_of(4),
        };
        let count = if self.bandwidth.costs.is_some() { 4 * count } else { count };
        let slice = self.nodes[node].disk.read_history(after, if is_read { count } else { 0 });
        self.answer_when_drained(node, link, Input::HistoryRead(link, slice));
    }

    /// Asks the server's real storage code whether it would send the log, which is one long file, instead of a snapshot.
    fn is_log_cheaper(&self, node: usize, after: Zxid, costs: Costs, is_paddock: bool) -> bool {
        let zxids = self.nodes[node].disk.logged();
        let Some(first) = zxids.first() else { return false };
        let mut log = log_header().to_vec();
        zxids.iter().for_each(|zxid| put_record(&mut log, &[&[0; 12][..], &zxid.0.to_be_bytes(), &[7; 30]].concat()));
        let dir = tempfile::tempdir().expect("a directory");
        // Only the lengths of the files matter, so holes stand for the bulk of the data.
        let write = |name: &str, start: &[u8], hole_bytes: u64| {
            let mut file = File::create(dir.path().join(name)).expect("writable");
            file.write_all(start).expect("writable");
            file.set_len(start.len() as u64 + hole_bytes).expect("writable");
        };
        let missing_txns = zxids.iter().filter(|zxid| **zxid > after).count() as u64;
        let snapshot_bytes = costs.snapshot_txns as u64 * costs.txn_bytes;
        write(&format!("log.{:x}", first.0), &log, missing_txns * (costs.txn_bytes - RECORD_BYTES));
        write("snapshot.0", &[], snapshot_bytes);
        let settings = HistoryReaderSettings { slice_bytes: 1, size_factor: costs.size_factor };
        let mut reader = HistoryReader::new(Arc::new(RealFileSystem), dir.path(), dir.path(), settings);
        reader.read_if_cheaper(after, snapshot_bytes, is_paddock).is_some_and(|slice| !slice.txns.is_empty())
    }

    /// A master does not wait for a slow link when it disconnects a learner, or steps down in the middle of a snapshot.
    pub(super) fn discard_unsent(&mut self, stream: usize, reason: Option<CloseReason>) {
        self.bandwidth.snapshot_streams_closed.extend(self.bandwidth.snapshot_stream.take_if(|last| *last == stream).map(|_| self.now));
        let queue = &self.network.streams[stream].queues[0];
        let has_snapshot = queue.iter().any(|(_, message)| matches!(message, Message::Snapshot(_)));
        if self.costs_of(stream).is_some() && (has_snapshot || matches!(reason, Some(CloseReason::Silent | CloseReason::Throttled))) {
            self.network.streams[stream].queues[0].clear();
            self.bandwidth.idle_at.remove(&stream);
        }
    }

    pub(super) fn begin_load(&mut self, node: usize) {
        if let Some(costs) = self.bandwidth.costs.filter(|costs| costs.learner == node) {
            self.bandwidth.loaded_at = self.now + costs.load_ms;
        }
    }

    /// How much longer the server's disk is busy with loading a snapshot.
    pub(super) fn load_ms(&self, node: usize) -> i64 {
        self.bandwidth.costs.filter(|costs| costs.learner == node).map_or(0, |_| (self.bandwidth.loaded_at - self.now).max(0))
    }

    pub(super) fn report_load(&mut self, node: usize) {
        if self.load_ms(node) > 0 && !self.bandwidth.is_load_hung {
            self.nodes[node].zab.iter_mut().for_each(|zab| zab.note_load_progress());
        }
    }
}
