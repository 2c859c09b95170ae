//! The thread that turns free disk space into this server's *volume limit*, and frees space when that limit is near.
//!
//! The limit is a size of the tree rather than an amount of free space, so that the leader can count the writes between two measurements.
//! Deleting znodes frees no disk space by itself. This thread therefore purges, compacts and takes snapshots, so that writes resume.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::snapshots::Snapshots;
use super::volumes::Headroom;
use crate::findings::{self, Code};
use crate::replica::Replica;
use crate::server::clock::until_next;
use crate::server::node::Node;

/// The interval between measurements on an idle server. The log thread asks for more of them while it writes.
const INTERVAL: Duration = Duration::from_secs(1);
const INTERVAL_MIN: Duration = Duration::from_millis(50);
/// A shortage counts only after this time, because the space of deleted files returns with a delay.
const SHORTAGE_DELAY: Duration = Duration::from_secs(3);
/// The limit is changed only by at least this amount, or by a sixteenth of its distance from the tree's size.
const STEP_BYTES_MIN: i64 = 64 << 10;
/// A tree that may grow by less than this is at its limit, because the largest writes are rejected.
const LAST_GROWTH_BYTES: i64 = 2 << 20;
/// Less unused data than this is not worth a compaction or a snapshot.
const GARBAGE_BYTES_MIN: u64 = 1 << 20;

/// Derives a steady limit from the measurements.
#[derive(Default)]
struct LimitFilter {
    /// The time, the tree's size and its possible growth.
    recent: VecDeque<(Instant, i64, i64)>,
    limit: Option<i64>,
}

impl LimitFilter {
    fn follow(&mut self, now: Instant, tree_bytes: i64, growth_bytes: i64) -> i64 {
        self.recent.retain(|(at, ..)| now - *at < SHORTAGE_DELAY);
        self.recent.push_back((now, tree_bytes, growth_bytes));
        // An older measurement must grant neither the space that the tree has used since, nor that of znodes that were deleted since.
        let limits = self.recent.iter().map(|&(_, then_bytes, growth_bytes)| then_bytes.min(tree_bytes) + growth_bytes);
        let wanted = limits.max().unwrap_or(0).max(0);
        let step = ((wanted - tree_bytes).abs() / 16).max(STEP_BYTES_MIN);
        *self.limit.insert(self.limit.filter(|limit| (limit - wanted).abs() < step).unwrap_or(wanted))
    }

    /// Whether all recent measurements have left the tree no space.
    fn is_reached(&self) -> bool {
        self.recent.iter().all(|&(.., growth_bytes)| growth_bytes < LAST_GROWTH_BYTES)
    }
}

/// Estimates whether a compaction of the whole disk store would free space.
#[derive(Default)]
struct Garbage {
    /// The tree's largest size since the last compaction.
    peak_bytes: u64,
    /// The store's size after the last compaction; `None` before the first.
    compacted_bytes: Option<u64>,
}

impl Garbage {
    fn is_worth_compacting(&self, tree_bytes: u64, store_bytes: u64, is_rejecting: bool) -> bool {
        let was_deleted = self.peak_bytes.saturating_sub(tree_bytes) > (self.peak_bytes / 16).max(GARBAGE_BYTES_MIN);
        // What the previous process left behind is unknown.
        let was_overwritten = store_bytes > self.compacted_bytes.map_or(0, |bytes| bytes / 4 * 5) + GARBAGE_BYTES_MIN;
        was_deleted || (is_rejecting && was_overwritten)
    }
}

struct VolumeKeeper {
    node: Arc<Node>,
    snapshots: Snapshots,
    filter: LimitFilter,
    garbage: Garbage,
    compaction: Option<JoinHandle<u64>>,
    /// The earliest time for the next attempt to free space, and the tree's size at the last one.
    next_attempt: (Instant, u64),
}

pub(in crate::server) fn start(node: &Arc<Node>, snapshots: &Snapshots) -> std::io::Result<()> {
    let mut keeper = VolumeKeeper {
        node: Arc::clone(node),
        snapshots: snapshots.clone(),
        filter: LimitFilter::default(),
        garbage: Garbage::default(),
        compaction: None,
        next_attempt: (Instant::now() + INTERVAL, 0),
    };
    let run = move || {
        while !keeper.node.is_stopping() {
            keeper.look();
            let rest = Instant::now() + INTERVAL_MIN;
            thread::park_timeout(until_next(INTERVAL));
            thread::sleep(rest.saturating_duration_since(Instant::now()));
        }
    };
    let thread = thread::Builder::new().name("volumes".to_owned()).spawn(run)?;
    snapshots.volume_thread.get_or_init(|| thread.thread().clone());
    Ok(())
}

impl VolumeKeeper {
    fn look(&mut self) {
        let reloads = self.node.reload_count.load(SeqCst);
        let tree_bytes = self.node.shared.tree.read().snapshot_bytes();
        let Some(volume) = self.snapshots.tightest_volume(tree_bytes) else { return };
        self.snapshots.purger.iter().for_each(|purger| purger.leave_free(volume.low_bytes()));
        let limit = self.filter.follow(Instant::now(), tree_bytes as i64, volume.growth_bytes());
        self.node.with_replica(|replica| {
            if self.node.reload_count.load(SeqCst) == reloads {
                replica.set_volume_limit(Some(limit));
            }
        });
        findings::set(Code::DiskSpaceLow, "limit", volume.is_low().then(|| warning(&volume)));
        self.garbage.peak_bytes = self.garbage.peak_bytes.max(tree_bytes);
        if volume.is_low() {
            self.free_space_if_due(tree_bytes);
        }
    }

    fn free_space_if_due(&mut self, tree_bytes: u64) {
        let (due, last_bytes) = self.next_attempt;
        let began = Instant::now();
        // A recovering server must not purge: its files may be the only copy of some txns.
        if began >= due && self.node.view_replica(Replica::waiting).is_none() {
            // Wait for the end of a mass deletion, so that one compaction or snapshot covers all of it.
            let is_shrinking = tree_bytes + GARBAGE_BYTES_MIN / 16 < last_bytes;
            self.free_space(tree_bytes, is_shrinking);
            self.next_attempt = (Instant::now() + INTERVAL.max(4 * began.elapsed()), tree_bytes);
        }
    }

    fn free_space(&mut self, tree_bytes: u64, is_shrinking: bool) {
        // The history cannot be restored, so a brief shortage must not cost it.
        let is_rejecting = |keeper: &Self| {
            keeper.filter.is_reached()
                && keeper.snapshots.tightest_volume(tree_bytes).is_some_and(|volume| volume.growth_bytes() < LAST_GROWTH_BYTES)
        };
        if let Some(purger) = &self.snapshots.purger {
            purger.purge_with_history_kept();
            if is_rejecting(self) {
                purger.purge_history();
            }
        }
        if !is_shrinking {
            self.compact(tree_bytes, is_rejecting(self));
            self.replace_large_snapshots(tree_bytes);
        }
    }

    fn compact(&mut self, tree_bytes: u64, is_rejecting: bool) {
        if let Some(finished) = self.compaction.take_if(|compaction| compaction.is_finished()) {
            self.garbage.compacted_bytes = finished.join().ok();
        }
        let Some(engine) = self.snapshots.store.as_ref().filter(|_| self.compaction.is_none()).map(|store| store.engine()) else { return };
        let bytes = engine.figures().disk_bytes;
        if self.garbage.is_worth_compacting(tree_bytes, bytes, is_rejecting) && self.snapshots.compaction_fits(tree_bytes) {
            tracing::info!(bytes, "compacting the disk store, because disk space is low");
            self.garbage.peak_bytes = tree_bytes;
            let run = move || {
                engine.compact();
                engine.figures().disk_bytes
            };
            let started = thread::Builder::new().name("compaction".to_owned()).spawn(run);
            self.compaction = started.inspect_err(|error| tracing::warn!(%error, "cannot start a compaction")).ok();
        }
    }

    /// Takes a snapshot while the retained ones are from before a mass deletion. The purge removes those once enough new ones exist.
    fn replace_large_snapshots(&self, tree_bytes: u64) {
        let snapshots = &self.snapshots;
        let applied = self.node.shared.tree.read().last_zxid();
        let is_useful = snapshots.are_needed() && snapshots.purger.is_some() && snapshots.newest().is_some_and(|(zxid, _)| zxid < applied);
        if is_useful && snapshots.is_idle() && snapshots.file_sizes().any(|bytes| bytes > 2 * tree_bytes + GARBAGE_BYTES_MIN) {
            snapshots.start(&self.node);
        }
    }
}

fn warning(volume: &Headroom) -> String {
    format!(
        "the volume of {} is nearly full: it has {} MiB free, and this server needs {} MiB to keep running. Writes that add data are \
         rejected once no quorum has that space. Delete znodes, free space, or enlarge the volume",
        volume.dir.display(),
        volume.free_bytes() >> 20,
        volume.needed_bytes().div_ceil(1 << 20)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Zxid;
    use crate::server::disk::purge::Purger;
    use crate::server::testing::TestNode;
    use crate::storage::{Compression, Sections, SnapshotWriter};
    use crate::zab::Recovered;

    const MIB: i64 = 1 << 20;

    /// Gives a member five snapshots, of which it must retain three, and returns how many are left after it has tried to free space.
    fn snapshots_left(recovered: Recovered) -> usize {
        let test = TestNode::standalone();
        let mut config = test.become_looking_member(recovered);
        config.storage.autopurge_purge_interval_hours = Some(1);
        config.storage.history_age_ms = 0;
        let TestNode { dir: _dir, node, mut snapshots } = test;
        for zxid in 0..5 {
            let snap_dir = snapshots.directories.snap_dir();
            let mut writer = SnapshotWriter::new(Arc::clone(&snapshots.fs), snap_dir, Zxid(zxid), Compression::None).expect("writable");
            writer.write(b"\0\0\0\0\0\0\0\0\0\0\0\x01/").expect("writable");
            writer.finish(Sections { digest: None, last_zxid: None }).expect("writable");
        }
        snapshots.purger = Purger::new(&snapshots.fs, &snapshots.directories, &config.storage);
        let mut keeper = VolumeKeeper {
            node,
            snapshots,
            filter: LimitFilter::default(),
            garbage: Garbage::default(),
            compaction: None,
            next_attempt: (Instant::now(), 0),
        };
        keeper.free_space_if_due(0);
        keeper.snapshots.file_sizes().count()
    }

    #[test]
    fn low_disk_space_causes_a_purge_unless_the_server_is_recovering() {
        assert_eq!(snapshots_left(Recovered::default()), 3);
        assert_eq!(snapshots_left(Recovered { is_uninitialized: true, is_damaged: true, ..Recovered::default() }), 5);
    }

    #[test]
    fn a_brief_shortage_keeps_the_limit_and_a_lasting_one_lowers_it() {
        let start = Instant::now();
        let mut filter = LimitFilter::default();
        let mut limit = |seconds, tree, growth| filter.follow(start + Duration::from_secs(seconds), tree * MIB, growth * MIB) / MIB;
        assert_eq!([limit(0, 100, 20), limit(1, 110, -5), limit(4, 110, -5)], [120, 120, 105]);
        assert_eq!(limit(5, 10, -5), 5, "deleted znodes free no space yet");
        assert_eq!(limit(6, 10, 80), 90, "freed space counts at once");
        assert_eq!([limit(10, 10, 79), limit(14, 10, -50)], [90, 0]);
        assert!(filter.is_reached());
        filter.follow(start + Duration::from_secs(15), 0, 80 * MIB);
        filter.follow(start + Duration::from_secs(16), 0, -MIB);
        assert!(!filter.is_reached());
    }

    #[test]
    fn a_store_is_compacted_after_deletions_or_overwrites_but_not_repeatedly() {
        let mib = |count: u64| count << 20;
        let unknown = Garbage { peak_bytes: mib(100), compacted_bytes: None };
        assert!(unknown.is_worth_compacting(mib(100), mib(100), true) && !unknown.is_worth_compacting(mib(100), mib(100), false));
        let compacted = Garbage { peak_bytes: mib(100), compacted_bytes: Some(mib(40)) };
        assert!(!compacted.is_worth_compacting(mib(99), mib(45), true));
        assert!(compacted.is_worth_compacting(mib(50), mib(40), false) && compacted.is_worth_compacting(mib(100), mib(60), true));
    }
}
