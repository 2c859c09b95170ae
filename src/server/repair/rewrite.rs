//! Rewrites deleted or corrupt data files from memory, on the log thread.
//!
//! The repair needs no other server. Nothing may be logged or acknowledged until it finishes, which takes as long as one snapshot.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::Duration;

use super::scrub::{FilesState, Question};
use crate::database::FilesFault;
use crate::ids::Zxid;
use crate::replica::Replica;
use crate::server::disk::log_thread::LogThread;
use crate::server::disk::unapplied::Unapplied;
use crate::server::repair;
use crate::storage::scrub::is_gone;
use crate::storage::{FileSystem, Purpose, StorageError, WatchedFileSystem};

/// A repair waits until the directories have not changed for this long, because new files would make a running `rm -r` fail.
const QUIET: Duration = Duration::from_millis(100);
const QUIET_WAITS_MAX: usize = 20;
/// How often a repair is attempted if its new files are deleted too.
const ATTEMPTS: usize = 5;

/// The files that a repair writes again.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RepairScope {
    SmallFiles,
    /// The small metadata files, a snapshot and the log.
    History,
}

#[derive(Default)]
pub(in crate::server) struct RepairState {
    pub(in crate::server) unapplied: Unapplied,
    /// Set while a restore has paused the replica. No repair may run then.
    pub(in crate::server) has_paused_turns: bool,
    /// Counts truncations and replacements of the log, each of which invalidates the results of earlier integrity checks.
    history: u64,
    /// A file loss whose repair is deferred until this server has recovered and its tree can be trusted.
    deferred_fault: Option<String>,
}

impl LogThread {
    /// Records that the log was truncated to `kept`, or replaced entirely if `kept` is `None`.
    pub(in crate::server) fn history_replaced(&mut self, kept: Option<Zxid>) {
        self.repair_state.unapplied.cut(kept);
        self.repair_state.history += 1;
        self.repair_state.deferred_fault = self.repair_state.deferred_fault.take().filter(|_| kept.is_some());
        self.journal.note_files();
    }

    /// Whether this server is recovering or has diverged. Its tree must not overwrite its files then.
    fn waits(&self) -> bool {
        self.node.view_replica(Replica::is_recovering)
    }

    pub(in crate::server) fn check_and_repair_files(&mut self) -> Result<(), StorageError> {
        let fs = self.node.disk.over(&self.snapshots.fs);
        self.check_and_repair_with(fs.as_ref()).map(drop)
    }

    fn check_and_repair_with(&mut self, fs: &dyn FileSystem) -> Result<Option<String>, StorageError> {
        if self.repair_state.has_paused_turns {
            return Ok(None);
        }
        self.repair_state.unapplied.forget_before(self.node.shared.tree.read().last_zxid());
        // Other read errors, such as running out of file descriptors, are retried a second later.
        let found = self.journal.look(fs, &self.snapshots.directories).unwrap_or(None);
        let Some(fault) = self.repair_state.deferred_fault.clone().map(FilesFault::History).or(found) else {
            self.node.repairs.restore_myid().unwrap_or_else(|error| tracing::debug!(%error, "myid is not written again"));
            return Ok(None);
        };
        match (self.waits(), fault) {
            (false, FilesFault::History(text)) => self.mend(&text, RepairScope::History).map(|()| Some(text)),
            (false, FilesFault::Lock(text)) => self.mend(&text, RepairScope::SmallFiles).map(|()| Some(text)),
            (false, FilesFault::Small(text)) => match self.mend(&text, RepairScope::SmallFiles) {
                // Keep running on a full disk: the log is intact, and may still have preallocated space.
                Err(error) if error.is_full() => Ok(None),
                mended => mended.map(|()| Some(text)),
            },
            (true, FilesFault::History(text) | FilesFault::Lock(text)) => self.defer_repair(text).map(|()| None),
            (true, FilesFault::Small(_)) => Ok(None),
        }
    }

    /// Postpones rewriting lost files until this server has recovered. Recreates deleted directories, to store the leader's data in them.
    fn defer_repair(&mut self, fault: String) -> Result<(), StorageError> {
        self.repair_state.deferred_fault = Some(fault);
        if self.snapshots.directories.lost().is_none() && self.journal.lost_log().is_none() {
            return Ok(());
        }
        self.await_quiet();
        match self.mend_small_files(self.journal.last_zxid() == Zxid::ZERO) {
            Err(error) if is_gone(&error) => Ok(()),
            mended => mended,
        }
    }

    fn mend_small_files(&mut self, is_placeholder: bool) -> Result<(), StorageError> {
        self.journal.mend_small_files(&self.snapshots.directories, is_placeholder).and_then(|()| self.node.repairs.restore_myid())
    }

    /// Rewrites the data files from memory after a write failed because its directory was deleted.
    pub(in crate::server) fn repair_after(&mut self, error: StorageError) -> Result<(), StorageError> {
        self.repair_state.deferred_fault = Some(error.to_string());
        self.check_and_repair_files()
    }

    /// Makes the batch ending at `last` durable after its log file was deleted.
    pub(in crate::server) fn repair_batch(&mut self, last: Zxid, fault: StorageError) -> Result<(), StorageError> {
        self.journal.treat_as_logged(last);
        if self.repair_state.has_paused_turns || self.waits() {
            self.mark_and_restart(&fault);
        }
        self.mend(&fault.to_string(), RepairScope::History)
    }

    /// Restarts to repair. Rewrites lost metadata first, so that startup cannot mistake the remaining files for the full history.
    pub(in crate::server) fn mark_and_restart(&mut self, fault: &StorageError) -> ! {
        if self.snapshots.directories.lost().is_some() || is_gone(fault) {
            let marked = self.mend_small_files(self.journal.last_zxid() == Zxid::ZERO);
            marked.unwrap_or_else(|error| repair::end(&format_args!("{fault}. The repair failed: {error}")));
        }
        self.node.repairs.restart(fault)
    }

    fn await_quiet(&self) {
        let fs = &self.snapshots.fs;
        let directories = &self.snapshots.directories;
        let names = || [directories.snap_dir(), directories.log_dir()].map(|dir| fs.list(dir).ok());
        for _ in 0..QUIET_WAITS_MAX {
            let before = names();
            thread::sleep(QUIET);
            if names() == before {
                return;
            }
        }
    }

    fn mend(&mut self, fault: &str, mut scope: RepairScope) -> Result<(), StorageError> {
        debug_assert!(!self.repair_state.has_paused_turns, "a snapshot needs the replica");
        tracing::error!(fault, "data files are corrupt or missing: rewriting them from memory");
        self.node.repairs.finding_count.fetch_add(1, Relaxed);
        let snapshots = self.snapshots.clone();
        let mut attempt = || {
            self.await_quiet();
            // More files may have been deleted since the check.
            if self.journal.lost_log().is_some() || (snapshots.directories.lost().is_some() && !self.journal.has_history()) {
                scope = RepairScope::History;
            }
            snapshots.retry_if_full(|| self.write_again(scope))
        };
        let last = (1..ATTEMPTS).map(|_| attempt()).find(|mended| !mended.as_ref().is_err_and(is_gone));
        last.unwrap_or_else(attempt)?;
        if let Some((store, dir)) = snapshots.store.as_ref().and_then(|store| Some((store, store.lost()?))) {
            // The disk store was deleted too. Report it as failed to force a restart, which rebuilds it from the new snapshot.
            self.node.repairs.allow_restart();
            store.engine().fail(&format!("{} was removed", dir.display()));
        }
        tracing::warn!("the data files are repaired, and nothing was lost");
        self.node.repairs.exit_if_too_often(&fault);
        self.node.repairs.count();
        Ok(())
    }

    fn write_again(&mut self, scope: RepairScope) -> Result<(), StorageError> {
        let with_history = scope == RepairScope::History;
        let logged = self.journal.last_zxid();
        let _paused = with_history.then(|| self.snapshots.pause());
        self.repair_state.history += u64::from(with_history);
        self.mend_small_files(false)?;
        if !with_history {
            return Ok(());
        }
        let begin = || self.snapshots.begin_job(&self.node);
        self.journal.mend_history(self.repair_state.unapplied.txns(), &begin)?;
        self.journal.lost_log().map_or(Ok(()), Err)?;
        debug_assert_eq!(self.journal.last_zxid(), logged, "a repair neither adds nor loses a txn");
        self.repair_state.deferred_fault = None;
        Ok(())
    }

    /// Answers requests from the scrub (the integrity check). Send errors are ignored, because the scrub may have stopped waiting.
    pub(in crate::server) fn answer_scrub(&mut self) -> Result<(), StorageError> {
        for question in self.snapshots.questions.take() {
            match question {
                Question::FilesState(answer) => {
                    let fs = WatchedFileSystem(Arc::clone(&self.snapshots.fs), Purpose::Check { pace: Arc::new(drop), growing: None });
                    let repaired = self.check_and_repair_with(&fs)?;
                    let state = FilesState { repaired, history: self.repair_state.history, promised: self.journal.promised() };
                    let _ = answer.send((!self.waits()).then_some(state));
                }
                Question::Repair { history, fault, answer } => {
                    debug_assert!(history <= self.repair_state.history, "a finding is of this history or of an earlier one");
                    let is_current = history == self.repair_state.history && !self.waits();
                    let mended = if is_current { self.mend(&fault, RepairScope::History) } else { Ok(()) };
                    // A failed repair is not fatal: logging continues in a new file, and the next scrub retries the repair.
                    let _ = answer.send(mended.map(|()| is_current));
                }
            }
        }
        Ok(())
    }
}
