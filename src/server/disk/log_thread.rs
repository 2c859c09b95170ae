//! The log thread executes queued disk operations, and must preserve their order. Consecutive appends share one write and one fdatasync.
//!
//! To save a wake-up of the log thread, an event-loop thread may write a single txn itself (see `queues/log_queue.rs`).

use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::command::Command;
use super::full::stop_after;
use super::group_commit::Group;
use super::restore_job::Prepared;
use super::snapshots::Snapshots;
use crate::database::{Journal, Landmarks, REPLAY_THREADS, Truncated, Written, read_ahead};
use crate::findings::{self, Code};
use crate::ids::Zxid;
use crate::replica::{Input, Replica};
use crate::server::clock::until_next;
use crate::server::ensemble::ConfigFiles;
use crate::server::ensemble::received_snapshots::ReceivedSnapshots;
use crate::server::node::Node;
use crate::server::queues::log_queue::LogBatch;
use crate::server::repair::notices::Notice;
use crate::server::repair::rewrite::RepairState;
use crate::storage::directory::{WAITING_NAME, take_marker};
use crate::storage::kept_files::Keeping;
use crate::storage::membership_file::MembershipFile;
use crate::storage::scrub::is_gone;
use crate::storage::{RealFileSystem, StorageError, restore_record};
use crate::zab::{self, AdoptedEpoch, ConfigurationChange, Discarded, DiskOp, KeepReason};

/// Interval between the checks that no data file has been removed or replaced.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A logged batch with at least this many txns is applied on the client event loop, so that the log thread can write the next batch.
const LARGE_BATCH: usize = 32;

/// Bytes logged between checks of the memory and the free disk space.
const SPACE_STEP_BYTES: usize = 256 << 10;

pub(in crate::server) struct LogThread {
    pub(in crate::server) node: Arc<Node>,
    pub(in crate::server) journal: Journal,
    pub(in crate::server) snapshots: Snapshots,
    /// Snapshots received from a leader; `None` on a standalone server.
    pub(in crate::server) received_snapshots: Option<Arc<ReceivedSnapshots>>,
    /// `None` if the configuration has no file, or never changes.
    pub(in crate::server) config_files: Option<ConfigFiles>,
    pub(in crate::server) repair_state: RepairState,
    /// Set if group commit should wait for more txns before the next batch is written.
    pub(in crate::server) group: Option<Group>,
    /// `fsync.warningthresholdms`.
    pub(in crate::server) warning_threshold_ms: u64,
}

/// Starts the log thread, which runs until the server stops. An unrecoverable disk error exits the process.
///
/// # Errors
/// Fails if the thread cannot be spawned.
pub(in crate::server) fn start(state: LogThread) -> io::Result<JoinHandle<()>> {
    let node = Arc::clone(&state.node);
    let state = Arc::new(Mutex::new(state));
    node.log_writer.get_or_init(|| Arc::downgrade(&state));
    thread::Builder::new()
        .name("log".to_owned())
        .spawn(move || run(&node, &state).unwrap_or_else(|error| stop_after(&error, &node.repairs)))
}

fn run(node: &Node, state: &Mutex<LogThread>) -> Result<(), StorageError> {
    state.lock().begin();
    let mut check_due = Instant::now() + CHECK_INTERVAL;
    while let Some((mut this, mut batch)) = node.log.next_batch(state, check_due) {
        // A wake-up has served its purpose now. Between two appends, it would cost a second fsync.
        batch.commands.retain(|command| !matches!(command, Command::Wake));
        this.carry_out_all(&batch)?;
        let restore = node.pending_restore.lock().take();
        if let Some(prepared) = restore {
            this.restore(prepared)?;
        }
        this.answer_scrub()?;
        if Instant::now() >= check_due {
            this.check_and_repair_files()?;
            // A member without a leader must not vouch for its files, which may be a copy.
            this.journal.mark_in_use(|| node.view_replica(Replica::is_serving));
            this.snapshots.request_bell.look(this.snapshots.directories.snap_dir());
            check_due = Instant::now() + until_next(CHECK_INTERVAL);
        }
        if let Some(group) = this.group.take() {
            group.wait(node);
        }
    }
    let mut this = state.lock();
    this.check_and_repair_files()?;
    this.journal.close()
}

/// Logs a single queued txn on the calling event loop, to avoid waking the log thread. If `may_block` is false, the log thread logs it.
pub(in crate::server) fn write_claimed(node: &Node, may_block: bool) {
    let state = node.log_writer.get().and_then(Weak::upgrade).filter(|_| may_block);
    node.log.finish_claim(state.as_deref(), |this, batch| {
        this.append(&batch.commands, batch.since_ms).unwrap_or_else(|error| stop_after(&error, &node.repairs))
    });
}

impl LogThread {
    fn begin(&mut self) {
        let snapshots = self.snapshots.clone();
        self.journal.on_full_disk(Arc::new(move |error| _ = snapshots.purge_after(error)));
        self.journal.note_files();
    }

    fn carry_out_all(&mut self, LogBatch { commands, since_ms }: &LogBatch) -> Result<(), StorageError> {
        commands.chunk_by(|one, next| one.is_append() && next.is_append()).try_for_each(|run| self.carry_out(run, *since_ms))
    }

    /// Replaces the txn log and the tree with a snapshot uploaded by an operator. The replica processes no inputs meanwhile.
    fn restore(&mut self, prepared: Box<Prepared>) -> Result<(), StorageError> {
        self.check_and_repair_files()?;
        let paused = self.snapshots.pause();
        let node = Arc::clone(&self.node);
        self.repair_state.has_paused_turns = true;
        node.without_turns(|| {
            // Log the queued txns first: followers may have committed them, so they belong in the saved copy of the old data. This is safe
            // while the replica is paused, because only learners queue commands that need the replica, and learners cannot restore.
            if node.view_replica(Replica::restore_point).is_ok() {
                self.carry_out_all(&node.log.take())?;
            }
            let before = self.journal.last_zxid();
            prepared.replace(&node, &mut self.journal);
            self.history_replaced((self.journal.last_zxid() == before).then_some(before));
            Ok::<(), StorageError>(())
        })?;
        self.repair_state.has_paused_turns = false;
        drop(paused);
        Ok(())
    }

    /// Executes a run of appends, or a single other command. `since_ms` is the time at which the batch's first command was queued.
    fn carry_out(&mut self, run: &[Command], since_ms: i64) -> Result<(), StorageError> {
        let Some(first) = run.first() else { return Ok(()) };
        match first {
            Command::Storage(DiskOp::Append { .. }) => self.append(run, since_ms)?,
            Command::Storage(DiskOp::StoreAcceptedEpoch(epoch)) => {
                self.write_epoch(|journal| journal.store_accepted_epoch(*epoch))?;
                self.tell(zab::Input::AcceptedEpochStored(*epoch));
            }
            Command::Storage(DiskOp::StoreCurrentEpoch(adopted)) => self.adopt_epoch(*adopted)?,
            Command::Storage(DiskOp::Truncate(to)) => self.replace_history(|this| this.truncate(*to))?,
            Command::Storage(DiskOp::InstallSnapshot(zxid)) => {
                self.replace_history(|this| this.install(*zxid))?;
                self.remove_waiting_note();
            }
            Command::Storage(DiskOp::StoreLoss(record)) => self.write_epoch(|journal| journal.store_loss(*record))?,
            Command::Storage(DiskOp::StoreRestore(record)) => self.write_epoch(|journal| journal.store_restore(record))?,
            Command::Storage(DiskOp::StoreMembership(record)) => {
                let file = MembershipFile { epoch: record.epoch, own: record.own, lines: record.configuration.text.clone() };
                self.write_epoch(|journal| journal.store_membership(&file))?;
            }
            Command::Storage(DiskOp::KeepFiles { reason, discarded }) => self.keep_files(*reason, *discarded),
            Command::Storage(DiskOp::StoreDiverged { own, has_diverged }) => {
                self.write_epoch(|journal| journal.store_diverged(*own, *has_diverged))?;
            }
            Command::Configuration(ConfigurationChange::Proposed(next)) => {
                self.journal.store_ran_alone(None)?;
                self.config_files.iter().for_each(|files| files.propose(next));
            }
            Command::Configuration(ConfigurationChange::Activated(next)) => self.config_files.iter().for_each(|files| files.activate(next)),
            Command::Wake => {}
        }
        Ok(())
    }

    fn adopt_epoch(&mut self, AdoptedEpoch { epoch, is_only_voter, recovers_from, is_waiting }: AdoptedEpoch) -> Result<(), StorageError> {
        self.write_epoch(|journal| journal.store_current_epoch(epoch))?;
        if epoch.0 > 0 {
            take_marker(&RealFileSystem, &self.snapshots.directories.snap_dir().with_file_name(""))?;
        }
        if is_only_voter {
            self.write_epoch(|journal| journal.store_ran_alone(Some(epoch)))?;
        }
        if let Some(last) = recovers_from {
            Notice::RecoveredFrom(last).store(self.snapshots.directories.snap_dir());
        }
        if !is_waiting {
            self.remove_waiting_note();
        }
        self.tell(zab::Input::CurrentEpochStored(epoch));
        Ok(())
    }

    /// Makes the next snapshot installation keep the old files, and tells the operator if they may have data that the leader lacks.
    fn keep_files(&mut self, reason: KeepReason, discarded: Option<Discarded>) {
        self.node.repairs.replace_data(reason);
        // No purge removes the copy, so a member without room for it would fill up again after each synchronization.
        let is_routine = reason == KeepReason::Unconfirmed && discarded.is_none();
        if is_routine && !self.snapshots.measure(&self.node, false).plan().has_space_for_copy {
            return tracing::warn!("the volume is too small for a precautionary copy of the files that the leader's snapshot replaces");
        }
        self.journal.keep_files(match reason {
            KeepReason::Unconfirmed => Keeping::Unconfirmed,
            KeepReason::Superseded => Keeping::Superseded,
            KeepReason::Corrupt | KeepReason::DigestMismatch | KeepReason::Diverged => Keeping::OnlyCopy,
        });
        let snap_dir = self.snapshots.directories.snap_dir();
        match discarded {
            Some(Discarded::Restore(last)) => Notice::RestoreReplaced(last).store(snap_dir),
            Some(Discarded::Writes(last)) => Notice::DataReplaced(last).store(snap_dir),
            Some(Discarded::SameRestore { last, .. }) if restore_record::is_repeated(&RealFileSystem, snap_dir) => {
                Notice::RestoreReplaced(last).store(snap_dir);
            }
            Some(Discarded::SameRestore { started_ms, .. }) => tracing::info!(
                "the ensemble has run on this member's restore since {}, so this member copies the leader's data, including later writes",
                crate::times::utc(started_ms)
            ),
            None => {}
        }
    }

    /// Removes `paddock.waiting` before the recovered server logs a txn, because tools believe the file even after a crash. The thread that
    /// maintains the file only polls, and writes it again if the server is still waiting.
    fn remove_waiting_note(&self) {
        let _ = std::fs::remove_file(self.snapshots.directories.snap_dir().with_file_name(WAITING_NAME));
    }

    fn write_epoch(&mut self, write: impl Fn(&mut Journal) -> Result<(), StorageError>) -> Result<(), StorageError> {
        self.check_and_repair_files()?;
        match self.snapshots.retry_if_full(|| write(&mut self.journal)) {
            Err(error) if is_gone(&error) => self.repair_after(error).and_then(|()| write(&mut self.journal)),
            written => written,
        }
    }

    /// Runs `replace`, which truncates the log or installs a snapshot. If it finds corrupt or missing files, the server restarts: such
    /// files are normally rewritten from the in-memory tree, but `replace` may already have freed that tree.
    fn replace_history(&mut self, replace: impl FnOnce(&mut Self) -> Result<(), StorageError>) -> Result<(), StorageError> {
        self.check_and_repair_files()?;
        match replace(self) {
            Err(error) if error.is_corruption() || is_gone(&error) => self.mark_and_restart(&error),
            replaced => replaced,
        }
    }

    fn tell(&self, input: zab::Input) {
        self.node.submit(vec![Input::Zab(input)]);
    }

    fn append(&mut self, appends: &[Command], since_ms: i64) -> Result<(), StorageError> {
        let started = Instant::now();
        let started_ms = self.node.clock.monotonic().now_ms();
        let written = self.write_batch(appends)?;
        let node = &self.node;
        let took = started.elapsed();
        let took_ms = took.as_millis() as u64;
        if node.stats.metrics.is_exported() {
            node.stats.metrics.histograms.fsync.record(took);
        }
        node.stats.tenants.commit_time.record_sync(took);
        node.stats.add_flush(appends.len(), started_ms - since_ms, took_ms as i64);
        if took_ms > self.warning_threshold_ms {
            node.slow_fsync_count.fetch_add(1, Relaxed);
            let text = format!(
                "fsync-ing the write ahead log took long, which will adversely affect operation latency: {took_ms} ms in {}. Move \
                 dataLogDir to a dedicated, faster disk",
                self.snapshots.directories.log_dir().display()
            );
            findings::count(Code::SlowFsync, &text);
        }
        if let Some(written) = written {
            if written.is_snapshot_due {
                // Report the batch first, so that the snapshot can cover the whole finished log file and startup can skip that file.
                self.tell(zab::Input::Persisted(written.last));
                self.snapshots.start(&self.node);
            } else {
                let bytes = appends.iter().filter_map(Command::appended).map(|(_, payload)| payload.len()).sum();
                self.group = Group::after(&self.node, appends.len(), bytes, took);
                self.node.submit_persisted(written.last, self.group.is_some() && appends.len() >= LARGE_BATCH);
            }
        }
        if self.repair_state.unapplied.take_added(SPACE_STEP_BYTES) {
            self.node.regulate_memory();
            self.repair_state.unapplied.forget_before(self.node.shared.tree.read().last_zxid());
            self.snapshots.budget.measure_soon();
        }
        self.limit_log_file()
    }

    /// Begins a new log file when the plan for disk space says so, and takes the snapshot that a purge of the old file depends on.
    fn limit_log_file(&mut self) -> Result<(), StorageError> {
        let bytes = &self.snapshots.budget.log_file_bytes;
        if self.journal.roll_beyond(bytes.load(Relaxed).unsigned_abs())? && self.snapshots.are_needed() {
            bytes.store(i64::MAX, Relaxed);
            if self.snapshots.is_idle() {
                self.snapshots.start(&self.node);
            }
        }
        Ok(())
    }

    /// Makes the batch durable. If the log file was deleted meanwhile, rewrites the files from memory before returning.
    fn write_batch(&mut self, appends: &[Command]) -> Result<Option<Written>, StorageError> {
        if !self.journal.has_open_log() {
            self.check_and_repair_files()?;
        }
        let batch = || appends.iter().filter_map(Command::appended);
        let Some((last, _)) = batch().next_back() else { return Ok(None) };
        self.repair_state.unapplied.extend(batch());
        let (written, fault) = match self.journal.write(batch(), || self.node.shared.tree.read().snapshot_bytes()) {
            Err(error) if is_gone(&error) => (Some(Written { last, is_snapshot_due: false }), Some(error)),
            written => (written?, self.journal.lost_log()),
        };
        fault.map_or(Ok(()), |fault| self.repair_batch(last, fault)).map(|()| written)
    }

    /// Removes the txns after `to`. Cancels any snapshot in progress first, because it could contain the removed txns.
    fn truncate(&mut self, to: Zxid) -> Result<(), StorageError> {
        let paused = self.snapshots.pause();
        let applied = self.node.shared.tree.read().last_zxid();
        if applied > to {
            // Free the current tree before the older state is loaded, because both may not fit into memory.
            self.node.reload(self.journal.empty_state());
        }
        let (answer, state) = match self.journal.truncate(to, applied)? {
            Truncated::Kept => (zab::Input::Truncated(to), None),
            Truncated::Reloaded(state) => (zab::Input::Truncated(to), Some(state)),
            Truncated::Refused(state) => (zab::Input::TruncationRefused(to), state),
        };
        self.history_replaced(Some(self.journal.last_zxid()));
        tracing::info!(%to, %applied, is_refused = matches!(answer, zab::Input::TruncationRefused(_)), "history truncated");
        if let Some(state) = state {
            self.node.reload(state);
        }
        drop(paused);
        self.fetch_for_held_txns();
        self.tell(answer);
        Ok(())
    }

    /// Prefetches znodes from the new disk store for the txns that arrived while the tree was being replaced.
    fn fetch_for_held_txns(&self) {
        if self.snapshots.store.is_some() {
            read_ahead(&self.node.shared, &self.node.view_replica(Replica::held_txns), REPLAY_THREADS);
        }
    }

    /// Replaces the txn log and the tree with the leader's snapshot. Cancels any local snapshot in progress, which would hold the old data.
    fn install(&mut self, zxid: Zxid) -> Result<(), StorageError> {
        let paused = self.snapshots.pause();
        let Some(received) = self.received_snapshots.as_ref().and_then(|received| received.take(zxid)) else {
            tracing::error!(%zxid, "the snapshot to be installed was not received");
            self.tell(zab::Input::InstallationRefused(zxid));
            return Ok(());
        };
        let applied = self.node.shared.tree.read().last_zxid();
        self.journal.expect_landmarks(Landmarks::of(&self.node.shared.tree.read()));
        self.node.reload(self.journal.empty_state());
        let (answer, state) = match self.journal.install(received, applied)? {
            Ok(state) => (zab::Input::SnapshotInstalled(zxid), state),
            Err(state) => (zab::Input::InstallationRefused(zxid), state),
        };
        let is_refused = matches!(answer, zab::Input::InstallationRefused(_));
        tracing::info!(%zxid, is_refused, "snapshot of the leader installed");
        self.history_replaced(is_refused.then(|| self.journal.last_zxid()));
        self.node.reload(state);
        // Request a local snapshot, to be taken once this server serves clients: the received snapshot has no digest, and is fuzzy if a
        // ZooKeeper leader sent it. A disk store needs no such snapshot, because it records a digest and an exact zxid itself.
        drop(paused);
        if self.snapshots.store.is_none() {
            self.snapshots.start(&self.node);
        }
        self.snapshots.budget.measure_soon();
        self.fetch_for_held_txns();
        self.tell(answer);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
