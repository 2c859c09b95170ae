//! The `volumes` thread measures the disk space, and follows the plan: it sets the volume limit and the findings, and starts purges,
//! compactions and the snapshots that undo needs. Those run on other threads, because the limit must not wait for them.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use paddock_console::size;

use super::budget::purge_files;
use super::listing_cache::listing_interval;
use super::snapshots::Snapshots;
use crate::findings::{self, Code};
use crate::ids::Zxid;
use crate::server::clock::until_next;
use crate::server::node::Node;
use crate::storage::Retention;
use crate::storage::kept_history::KeptHistory;
use crate::storage::space::{Measurement, ONLY_DELETIONS, SpacePlan};

/// The interval between measurements on an idle server. The log thread asks for more of them while it writes.
const INTERVAL: Duration = Duration::from_secs(1);
const INTERVAL_MIN: Duration = Duration::from_millis(20);
/// The interval between checks whether a disk store on an ample volume needs a snapshot for the history.
const BASE_INTERVAL: Duration = Duration::from_secs(10);
/// The pause after such a snapshot has failed. Each attempt reads the whole store.
const BASE_FAILURE_PAUSE: Duration = Duration::from_secs(600);
/// A measurement, or a purge that removes nothing, is followed by a pause of this many times its duration.
const REST_FACTOR: u32 = 10;
/// Each change of the limit costs a message, so it changes only by this amount, or by a sixteenth of its distance from the tree's size.
const STEP_BYTES_MIN: i64 = 64 << 10;
/// Less unused data than this is not worth a compaction.
const GARBAGE_BYTES_MIN: i64 = 1 << 20;

/// Estimates whether a compaction of the whole disk store would free space.
#[derive(Default)]
struct Garbage {
    /// The tree's largest size since the last compaction.
    peak_bytes: i64,
    /// The store's size after the last compaction; 0 before the first, because the garbage of the previous process is unknown.
    compacted_bytes: i64,
    /// When the tree last shrank, and its size since.
    shrunk: Option<(Instant, i64)>,
}

impl Garbage {
    /// Waits for the end of a mass deletion, so that one compaction covers all of it.
    fn is_worth_compacting(&mut self, now: Instant, tree_bytes: i64, store_bytes: i64, is_near_limit: bool) -> bool {
        self.peak_bytes = self.peak_bytes.max(tree_bytes);
        let (at, bytes) = self.shrunk.get_or_insert((now, tree_bytes));
        *bytes = tree_bytes.max(*bytes);
        if tree_bytes + (*bytes / 64).max(GARBAGE_BYTES_MIN / 16) < *bytes {
            *at = now;
            *bytes = tree_bytes;
        }
        let was_deleted = self.peak_bytes - tree_bytes > (self.peak_bytes / 16).max(GARBAGE_BYTES_MIN) && now - *at >= INTERVAL;
        was_deleted || (is_near_limit && store_bytes > self.compacted_bytes / 4 * 5 + GARBAGE_BYTES_MIN)
    }
}

struct Keeper {
    node: Arc<Node>,
    snapshots: Snapshots,
    limit: Option<i64>,
    /// When the last periodic purge began.
    purged: Option<Instant>,
    /// The zxid and time of the last check for a history base. An idle server checks rarely, because a check visits every old file.
    base_checked: Option<(Zxid, Instant)>,
    garbage: Garbage,
    purge: Option<JoinHandle<()>>,
    compaction: Option<JoinHandle<i64>>,
}

pub(in crate::server) fn start(node: &Arc<Node>, snapshots: &Snapshots) -> std::io::Result<()> {
    let interval = snapshots.budget.storage.purge_interval().map_or(INTERVAL, |period| period.clamp(INTERVAL_MIN, INTERVAL));
    let mut keeper = Keeper {
        node: Arc::clone(node),
        snapshots: snapshots.clone(),
        limit: None,
        purged: None,
        base_checked: None,
        garbage: Garbage::default(),
        purge: None,
        compaction: None,
    };
    let run = move || {
        while !keeper.node.is_stopping() {
            let began = Instant::now();
            keeper.follow_plan();
            let rest = Instant::now() + (began.elapsed() * REST_FACTOR).clamp(INTERVAL_MIN, INTERVAL);
            thread::park_timeout(until_next(interval));
            thread::sleep(rest.saturating_duration_since(Instant::now()));
        }
    };
    let thread = thread::Builder::new().name("volumes".to_owned()).spawn(run)?;
    snapshots.budget.thread.get_or_init(|| thread.thread().clone());
    Ok(())
}

impl Keeper {
    fn follow_plan(&mut self) {
        let snapshots = self.snapshots.clone();
        let budget = &snapshots.budget;
        let reloads = self.node.reload_count.load(SeqCst);
        let was_idle = snapshots.is_idle();
        let may_purge = !budget.is_recovering.load(Relaxed) && self.purge.as_ref().is_none_or(JoinHandle::is_finished);
        let is_purge_due =
            may_purge && budget.storage.purge_interval().is_some_and(|period| self.purged.is_none_or(|at| at.elapsed() >= period));
        let checks_base = was_idle && self.is_base_check_due();
        let measured = snapshots.measure(&self.node, is_purge_due || checks_base);
        let plan = measured.plan();
        self.set_limit(plan.tree_limit, measured.tree_bytes, reloads);
        budget.is_recovering.store(measured.is_recovering, Relaxed);
        budget.is_short.store(!plan.shortages.is_empty(), Relaxed);
        // A snapshot that ran during the measurement has changed the files on which the size depends. A failed one must not loop.
        let is_current = !snapshots.are_needed() || (was_idle && snapshots.is_idle() && !snapshots.has_failed_within(BASE_INTERVAL));
        budget.log_file_bytes.store(if is_current { plan.log_file_bytes } else { i64::MAX }, Relaxed);
        budget.unreceived.lock().take_if(|_| was_idle);
        findings::replace(&[Code::DiskSpaceLow], budget.unreceived.lock().as_ref().unwrap_or(&plan.shortages));
        if is_purge_due && !measured.is_recovering {
            self.purged = Some(Instant::now());
        }
        if let Some((retention, _)) = plan.purge.filter(|(_, is_needed)| is_purge_due || (may_purge && *is_needed)) {
            self.start_purge(retention);
        }
        if checks_base || (was_idle && plan.wants_base) {
            self.keep_base(&measured, &plan);
        }
        self.compact(&measured, &plan);
    }

    fn set_limit(&mut self, wanted: Option<i64>, tree_bytes: i64, reloads: u64) {
        let is_close = |(limit, wanted): (i64, i64)| {
            limit.min(wanted) > ONLY_DELETIONS && (limit - wanted).abs() < ((wanted - tree_bytes).abs() / 16).max(STEP_BYTES_MIN)
        };
        if !self.limit.zip(wanted).is_some_and(is_close) {
            self.limit = wanted;
        }
        self.node.with_replica(|replica| {
            // The limit is void if the tree has been replaced since the measurement.
            if self.node.reload_count.load(SeqCst) == reloads {
                replica.set_volume_limit(self.limit);
            }
        });
    }

    fn start_purge(&mut self, retention: Retention) {
        let snapshots = self.snapshots.clone();
        self.purge = spawn("purge", move || {
            let began = Instant::now();
            if purge_files(snapshots.fs.as_ref(), &snapshots.directories, retention) {
                snapshots.budget.note_changed_files();
            } else {
                thread::sleep((began.elapsed() * REST_FACTOR).min(BASE_INTERVAL));
            }
        });
    }

    fn is_base_check_due(&self) -> bool {
        let dirs = [self.snapshots.directories.snap_dir(), self.snapshots.directories.log_dir()];
        let is_due = |(zxid, at): (Zxid, Instant)| {
            at.elapsed() >= BASE_INTERVAL && (zxid != self.node.shared.tree.read().last_zxid() || at.elapsed() >= listing_interval(&dirs))
        };
        !self.snapshots.are_needed() && self.snapshots.budget.storage.history_age_ms > 0 && self.base_checked.is_none_or(is_due)
    }

    /// Starts the snapshot that the history needs, or reports why the history has none.
    fn keep_base(&mut self, measured: &Measurement, plan: &SpacePlan) {
        self.base_checked = Some((measured.applied, Instant::now()));
        let needed = size::format(plan.snapshot_bytes.max(0) as u64);
        let remedy = if self.snapshots.budget.storage.purge_interval().is_none() {
            Some("Set autopurge.purgeInterval, so that the server writes one".to_owned())
        } else if !plan.wants_base {
            let is_too_large = !KeptHistory::can_hold(plan.history_bytes, plan.snapshot_bytes);
            is_too_large.then(|| format!("A snapshot needs about {needed}: enlarge the volume, or raise paddock.historyBytes if it is set"))
        } else if self.snapshots.has_failed_within(BASE_FAILURE_PAUSE) {
            Some("The last snapshot failed: see the server's log".to_owned())
        } else {
            self.snapshots.start(&self.node);
            None
        };
        let remedy = remedy.filter(|_| measured.files.as_ref().is_some_and(|files| !files.has_base()));
        let problem = "deletions cannot be undone, and backups lack the log, because the history has no snapshot to start from";
        findings::set(Code::NoHistoryBase, "", remedy.map(|remedy| format!("{problem}. {remedy}")));
    }

    fn compact(&mut self, measured: &Measurement, plan: &SpacePlan) {
        if let Some(finished) = self.compaction.take_if(|compaction| compaction.is_finished()) {
            self.garbage.compacted_bytes = finished.join().unwrap_or(0);
        }
        let Measurement { tree_bytes, store_bytes, is_recovering, .. } = *measured;
        let is_near_limit = plan.tree_limit.is_none_or(|limit| limit < tree_bytes + 2 * GARBAGE_BYTES_MIN);
        let is_due = self.garbage.is_worth_compacting(Instant::now(), tree_bytes, store_bytes, is_near_limit) && !is_recovering;
        if let Some(store) = self.snapshots.store.as_ref().filter(|_| is_due && plan.may_compact && self.compaction.is_none()) {
            tracing::info!(bytes = store_bytes, "compacting the disk store, because disk space is low");
            self.garbage.peak_bytes = tree_bytes;
            let engine = store.engine();
            self.compaction = spawn("compaction", move || {
                engine.compact();
                engine.figures().disk_bytes as i64
            });
        }
    }
}

fn spawn<T: Send + 'static>(name: &str, work: impl FnOnce() -> T + Send + 'static) -> Option<JoinHandle<T>> {
    let started = thread::Builder::new().name(name.to_owned()).spawn(work);
    started.inspect_err(|error| tracing::warn!(%error, "cannot start a {name}")).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_is_compacted_after_deletions_or_overwrites_but_not_repeatedly() {
        let start = Instant::now();
        let mut garbage = Garbage::default();
        let is_due = |garbage: &mut Garbage, seconds, tree_mib: i64, store_mib: i64, is_near_limit| {
            garbage.is_worth_compacting(start + INTERVAL * seconds, tree_mib << 20, store_mib << 20, is_near_limit)
        };
        assert!(is_due(&mut garbage, 0, 100, 100, true) && !is_due(&mut garbage, 0, 100, 100, false));
        garbage.compacted_bytes = 40 << 20;
        assert!(!is_due(&mut garbage, 1, 99, 45, true) && is_due(&mut garbage, 2, 100, 60, true));
        assert!(!is_due(&mut garbage, 3, 70, 40, false) && !is_due(&mut garbage, 4, 50, 40, false), "the deletion continues");
        assert!(is_due(&mut garbage, 5, 50, 40, false));
    }
}
