//! Runs the scrub, a periodic integrity check of the data files and the in-memory tree. It detects corruption while an intact copy exists.
//!
//! The log thread rewrites corrupt files (`rewrite.rs`). A corrupt tree or disk store must not be reused: the server restarts or exits.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Relaxed, Release, SeqCst};
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::json;

use crate::admin::documents::ScrubReport;
use crate::database::{Promised, TreeWalk};
use crate::server::disk::command::Command;
use crate::server::disk::listing_cache::listing_interval;
use crate::server::disk::request_bell::await_request;
use crate::server::disk::snapshots::Snapshots;
use crate::server::node::Node;
use crate::storage::directory::size_bytes;
use crate::storage::scrub::check_history;
use crate::storage::snapshot_request::SCRUBS;
use crate::storage::{Pace, Purpose, StorageError, WatchedFileSystem};
use crate::tree::snapshot_walk::Walked;

/// Minimum read rate of the periodic integrity check. A check reads faster if it would otherwise take more than half of its interval.
const BYTES_PER_SECOND: u64 = 4 << 20;
/// After an integrity check, the thread sleeps one second per this many bytes read, which is about 1,000 times the duration of the work.
const BYTES_PER_SECOND_OF_REST: u64 = 100 << 10;
const REST_MIN: Duration = Duration::from_secs(10);
/// The bytes of znodes checked per acquisition of the tree's read lock. The rate limiter also sleeps after this many bytes.
const STEP_BYTES: usize = 16 << 10;

/// The log thread's report on the data files, which the scrub (the integrity check) requests before reading the files.
pub(in crate::server) struct FilesState {
    /// A fault that the log thread found and repaired in the files that only it can check.
    pub(super) repaired: Option<String>,
    /// A counter that increases when the log is truncated or replaced, which invalidates a scrub in progress.
    pub(in crate::server) history: u64,
    pub(super) promised: Promised,
}

/// A request from the scrub (the integrity check) to the log thread, with the channel for the answer.
pub(in crate::server) enum Question {
    /// Asks for the state of the data files. The answer is `None` while this server is recovering or has diverged.
    FilesState(Sender<Option<FilesState>>),
    /// Asks for the files to be rewritten. The answer is false if the log was truncated or replaced since `history` was read.
    Repair { history: u64, fault: String, answer: Sender<Result<bool, StorageError>> },
}

#[derive(Default)]
pub(in crate::server) struct Questions(Mutex<Vec<Question>>);

impl Questions {
    pub(in crate::server) fn take(&self) -> Vec<Question> {
        std::mem::take(&mut self.0.lock())
    }

    fn ask<T>(&self, node: &Node, question: impl FnOnce(Sender<T>) -> Question) -> Result<T, String> {
        let (answer, answered) = channel();
        self.0.lock().push(question(answer));
        node.queue_for_log(vec![Command::Wake], node.clock.monotonic().now_ms());
        answered.recv().map_err(|_| "the server is stopping".to_owned())
    }
}

/// Starts one thread for scrubs that an operator requests, and one for periodic scrubs unless `interval_hours` is 0.
pub(in crate::server) fn start(node: &Arc<Node>, snapshots: &Snapshots, interval_hours: u32) -> std::io::Result<()> {
    node.repairs.guards_tree.store(true, SeqCst);
    let asked = Arc::clone(node);
    let its_snapshots = snapshots.clone();
    let answering = thread::Builder::new().name("scrub requests".to_owned()).spawn(move || answer_requests(&asked, &its_snapshots))?;
    snapshots.request_bell.add(answering.thread());
    if interval_hours == 0 {
        return Ok(());
    }
    let node = Arc::clone(node);
    let snapshots = snapshots.clone();
    let interval = Duration::from_secs(u64::from(interval_hours) * 3600);
    let mut rest = REST_MIN;
    let run = move || loop {
        thread::sleep(rest);
        let read = Arc::new(AtomicU64::new(0));
        let started = Instant::now();
        let pace = paced(Arc::clone(&read), bytes_per_second(bytes_at_most(&node, &snapshots), interval));
        if let Err(reason) = pass(&node, &snapshots, &pace) {
            tracing::info!(reason, "the scrub is postponed");
        }
        // Enforce a minimum pause, because even a pass that reads little has to list all files in the data directories.
        let rest_min = listing_interval(&[snapshots.directories.snap_dir(), snapshots.directories.log_dir()]).min(interval / 2);
        rest = rest_after(read.load(Relaxed), started.elapsed(), interval).max(rest_min);
    };
    thread::Builder::new().name("scrub".to_owned()).spawn(run).map(drop)
}

/// Runs a full, unthrottled scrub on this thread. Returns the repaired faults, or the reason why the scrub was aborted.
pub(in crate::server) fn at_once(node: &Node, snapshots: &Snapshots) -> Result<Vec<String>, String> {
    pass(node, snapshots, &(Arc::new(drop) as Pace))
}

fn answer_requests(node: &Node, snapshots: &Snapshots) {
    let fs = snapshots.fs.as_ref();
    let dir = snapshots.directories.snap_dir();
    let work = || {
        at_once(node, snapshots)
            .map_or_else(
                |reason| json!(ScrubReport { findings: None, error: Some(reason) }),
                |found| json!(ScrubReport { findings: Some(found), error: None }),
            )
            .to_string()
    };
    let mut done = SCRUBS.forget_answers(fs, dir);
    loop {
        if let Err(error) = &done {
            tracing::warn!(%error, "cannot answer a request for a scrub");
        }
        await_request(done.is_err());
        done = SCRUBS.answer(fs, dir, &|_| work());
    }
}

fn bytes_at_most(node: &Node, snapshots: &Snapshots) -> u64 {
    let size = |dir| size_bytes(snapshots.fs.as_ref(), dir).unwrap_or(0);
    let snap_dir = snapshots.directories.snap_dir();
    let log_dir = snapshots.directories.log_dir();
    let tree = node.shared.tree.read().snapshot_bytes();
    2 * tree + size(snap_dir) + if log_dir == snap_dir { 0 } else { size(log_dir) }
}

fn bytes_per_second(bytes: u64, interval: Duration) -> u64 {
    (2 * bytes / interval.as_secs()).max(BYTES_PER_SECOND)
}

/// The pause after an integrity check that read `bytes`. At most half of `interval`, because the next check may need the other half.
fn rest_after(bytes: u64, took: Duration, interval: Duration) -> Duration {
    let left = (interval / 2).min(interval.saturating_sub(took));
    Duration::from_secs(bytes / BYTES_PER_SECOND_OF_REST).min(left).max(REST_MIN)
}

/// Returns a callback that adds to `read` and sleeps to enforce the read rate.
fn paced(read: Arc<AtomicU64>, bytes_per_second: u64) -> Pace {
    Arc::new(move |bytes| {
        let before = read.fetch_add(bytes as u64, Relaxed);
        let step = STEP_BYTES as u64;
        let steps = (before + bytes as u64) / step - before / step;
        if steps > 0 {
            thread::sleep(Duration::from_secs_f64((steps * step) as f64 / bytes_per_second as f64));
        }
    })
}

fn pass(node: &Node, snapshots: &Snapshots, pace: &Pace) -> Result<Vec<String>, String> {
    let state = snapshots.questions.ask(node, Question::FilesState)?;
    let FilesState { repaired, history, promised } = state.ok_or("this member waits for the data of a leader")?;
    let failed = |error: StorageError| {
        tracing::warn!(%error, "the scrub has failed");
        error.to_string()
    };
    let mut findings = Vec::from_iter(repaired);
    let fs = WatchedFileSystem(Arc::clone(&snapshots.fs), Purpose::Check { pace: Arc::clone(pace), growing: promised.growing });
    if let Some(store) = &snapshots.store {
        store.check_tables(pace);
        if let Some(fault) = store.mend_link(&fs).map_err(failed)? {
            tracing::error!(fault, "rewriting a corrupt or missing file");
            node.repairs.finding_count.fetch_add(1, Relaxed);
            node.repairs.exit_if_too_often(&fault);
            node.repairs.count();
            findings.push(fault);
        }
    }
    let dirs = &snapshots.directories;
    if let Some(fault) = check_history(&fs, dirs.snap_dir(), dirs.log_dir(), snapshots.store.is_some(), promised.last).map_err(failed)? {
        let repaired = snapshots.questions.ask(node, |answer| Question::Repair { history, fault: fault.clone(), answer })?;
        if !repaired.map_err(|error| format!("{fault}. It is not repaired: {}", failed(error)))? {
            return Err("the history was replaced meanwhile".to_owned());
        }
        findings.push(fault);
    }
    if !check_tree(node, pace).unwrap_or_else(|fault| node.repairs.wrong_tree(&fault)) {
        return Err("the tree was replaced meanwhile".to_owned());
    }
    // `Release` ensures that a thread that sees the new completion time also sees the updated count of findings.
    node.repairs.scrubbed_seconds.store(super::now_s(), Release);
    Ok(findings)
}

/// Compares the znodes in memory with their digests. Returns false if the tree was replaced.
fn check_tree(node: &Node, pace: &Pace) -> Result<bool, String> {
    let tree = &node.shared.tree;
    if tree.read().engine().is_some() {
        let mut from = Some(0);
        while let Some(slot) = from {
            from = tree.read().check_cached(slot, STEP_BYTES)?;
            pace(STEP_BYTES);
        }
        return Ok(true);
    }
    let id = tree.write().begin_check();
    let walk = TreeWalk { shared: Arc::clone(&node.shared), id, on_wrong_tree: None };
    let mut slice = Vec::new();
    loop {
        let walked = walk.advance(STEP_BYTES, &mut slice);
        if walked != Walked::More {
            return walk.id.fault().map_or(Ok(walked == Walked::Whole), |fault| Err(fault.to_owned()));
        }
        pace(slice.len());
        slice.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::peers::SnapshotSource;
    use crate::server::ensemble::LearnerSnapshot;
    use crate::server::testing::TestNode;
    use crate::storage::list_snapshots;

    fn unpaced() -> Pace {
        Arc::new(drop)
    }

    #[test]
    fn memory_corruption_is_detected_and_neither_written_nor_sent() {
        let TestNode { node, snapshots, dir: _dir } = TestNode::standalone();
        assert_eq!(check_tree(&node, &unpaced()), Ok(true));
        node.shared.tree.write().rot("/zookeeper");
        assert_eq!(check_tree(&node, &unpaced()), Err("the znode \"/zookeeper\" does not match its digest".to_owned()));
        assert!(snapshots.write(&node).is_err());
        assert_eq!(list_snapshots(snapshots.fs.as_ref(), snapshots.directories.snap_dir()).expect("there"), []);
        let start = node.begin_snapshot(&mut Vec::new());
        let walk = TreeWalk { shared: Arc::clone(&node.shared), id: start.walk, on_wrong_tree: None };
        let mut for_learner = LearnerSnapshot { walk, zxid: start.zxid, head: Vec::new(), slice_bytes: 1 << 20, store_view: None };
        let mut sent = Vec::new();
        assert!(for_learner.next_slice(&mut sent).is_err() && sent.is_empty());
    }

    #[test]
    fn memory_corruption_in_the_disk_store_cache_is_detected() {
        let mut test = TestNode::standalone();
        test.use_disk_store();
        assert_eq!(check_tree(&test.node, &unpaced()), Ok(true));
        test.node.shared.tree.write().rot("/zookeeper");
        assert!(check_tree(&test.node, &unpaced()).is_err());
    }

    #[test]
    fn a_scrub_fits_in_its_interval_and_runs_more_often_for_little_data() {
        let day = Duration::from_secs(24 * 3600);
        let cycle = |bytes: u64| {
            let took = Duration::from_secs(bytes / bytes_per_second(bytes, day));
            took + rest_after(bytes, took, day)
        };
        assert_eq!(cycle(500 << 10), REST_MIN);
        assert!(cycle(100 << 20) > 100 * REST_MIN);
        (10..50).for_each(|power| assert!(cycle(1 << power) <= day, "{} bytes", 1_u64 << power));
    }
}
