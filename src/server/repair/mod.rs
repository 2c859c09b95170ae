//! Restarts the server after corruption is detected, and limits the number of repairs so that bad hardware cannot cause a restart loop.
//!
//! Startup verifies the data and chooses the repair. A server that cannot repair corruption while running therefore re-executes its binary,
//! which needs no supervisor.

pub(super) mod loss;
pub(super) mod notices;
pub(super) mod recover;
pub(super) mod rewrite;
pub(super) mod scrub;

use std::fmt::Display;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use paddock_console::times;
use parking_lot::Mutex;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;

use super::disk::full::{WAIT_VARIABLE, hand_over};
use super::process::log_output::finish_log;
use crate::config::Config;
use crate::database::OnWrongTree;
use crate::ids::Zxid;
use crate::storage::directory::note_accepted_copy;
use crate::storage::inventory;
use crate::storage::{IoContext, RealFileSystem, ReclaimSpace, StorageError, whole_file};
use crate::zab::KeepReason;

/// After this many repairs within [`WINDOW`], further corruption makes the process exit.
const REPAIRS_MAX: usize = 5;
const WINDOW: Duration = Duration::from_secs(3600);
/// The file in `dataDir` with the times of recent repairs: one on each line, in seconds since 1970.
const TIMES_NAME: &str = inventory::REPAIRS;
const TIMES_BYTES_MAX: usize = 4096;
/// ZooKeeper's exit code for data that cannot be used.
const CORRUPTION_EXIT_CODE: i32 = 3;

#[derive(Default)]
pub(super) struct Repairs {
    /// The path of the file of repair times. The lock serializes access to that file.
    times: Mutex<PathBuf>,
    /// A copy of the recent repair times. `mntr` reads it on a client thread, which must not wait for the disk.
    cached_times: Mutex<Vec<u64>>,
    may_restart: AtomicBool,
    /// The value of `paddock.selfRepair`. Unlike `may_restart`, it does not depend on whether the server is standalone.
    is_wanted: bool,
    /// The configuration file, which must be readable again after a restart.
    config_file: Option<PathBuf>,
    /// The file `myid` of a member, and its content.
    myid: Option<(PathBuf, i64)>,
    /// Whether SIGTERM or SIGINT has arrived. A restart would lose the signal.
    is_stopping: Arc<AtomicBool>,
    /// Set just before `exec`. SIGTERM and SIGINT then exit the process immediately.
    is_restarting: Arc<AtomicBool>,
    /// Whether a corrupt in-memory tree restarts the server. False during startup, when only the operation that finds the corruption fails.
    guards_tree: AtomicBool,
    /// Several threads may hit the same disk store failure. The first to take this lock handles it; the rest block until the process ends.
    pub(in crate::server) store_failure: Mutex<()>,
    /// Purges for the next process after the running disk store has met a full disk, from which it cannot continue.
    pub(in crate::server) on_full_store: OnceLock<ReclaimSpace>,
    /// When the last scrub (the background integrity check) ended, in seconds since 1970; 0 before the first scrub.
    pub(super) scrubbed_seconds: AtomicU64,
    /// How often files were found corrupt or gone.
    pub(super) finding_count: AtomicU64,
}

fn recent_times(file: &Path) -> Vec<u64> {
    let bytes = whole_file::read(&RealFileSystem, file, TIMES_BYTES_MAX).unwrap_or_default();
    String::from_utf8_lossy(&bytes).lines().filter_map(|line| line.parse().ok()).filter(is_recent).collect()
}

fn is_recent(time: &u64) -> bool {
    now_s().abs_diff(*time) < WINDOW.as_secs()
}

fn now_s() -> u64 {
    times::now_ms() as u64 / 1000
}

/// Whether the server may repair corruption by restarting or by fetching the leader's data.
fn is_on(settings: &Config) -> bool {
    settings.ensemble.is_member && settings.storage.self_repair
}

impl Repairs {
    pub(super) fn new(settings: &Config, config_file: Option<&Path>) -> Arc<Self> {
        let dir = &settings.storage.data_dir;
        Arc::new(Self {
            times: Mutex::new(dir.join(TIMES_NAME)),
            cached_times: Mutex::new(recent_times(&dir.join(TIMES_NAME))),
            may_restart: is_on(settings).into(),
            is_wanted: settings.storage.self_repair,
            config_file: config_file.map(|file| std::path::absolute(file).unwrap_or_else(|_| file.to_path_buf())),
            myid: settings.ensemble.is_member.then(|| (dir.join("myid"), settings.ensemble.server_id)),
            ..Self::default()
        })
    }

    /// Lets a standalone server restart itself too. Call this only when a snapshot contains all data.
    fn allow_restart(&self) {
        self.may_restart.store(self.is_wanted, SeqCst);
    }

    /// The shell-quoted path of this server's configuration file, for the commands that messages show.
    pub(super) fn config_argument(&self) -> String {
        let file = self.config_file.as_deref().filter(|file| file.is_file()).unwrap_or(Path::new("FILE"));
        crate::console::quoting::quoted(&file.to_string_lossy())
    }

    /// Registers signal handlers so that a restart cannot swallow SIGTERM or SIGINT.
    pub(super) fn note_stop_signals(&self) -> std::io::Result<()> {
        for signal in [SIGTERM, SIGINT] {
            flag::register(signal, Arc::clone(&self.is_stopping))?;
            flag::register_conditional_shutdown(signal, 0, Arc::clone(&self.is_restarting))?;
        }
        Ok(())
    }

    /// Writes the file `myid` again if it was removed, perhaps with its directory.
    fn restore_myid(&self) -> Result<(), StorageError> {
        let Some((path, id)) = self.myid.as_ref().filter(|(path, _)| !path.exists()) else { return Ok(()) };
        path.parent().map_or(Ok(()), std::fs::create_dir_all).context("create", path)?;
        whole_file::write(&RealFileSystem, path, format!("{id}\n").as_bytes())
    }

    /// Number of repairs in the last hour, also by earlier processes.
    pub(super) fn recent_count(&self) -> usize {
        self.cached_times.lock().iter().copied().filter(is_recent).count()
    }

    /// Records the time of a repair, for the limit on repairs per hour.
    fn count(&self) {
        if let Err(error) = self.try_count() {
            tracing::warn!(%error, "cannot record the time of a repair");
        }
    }

    fn try_count(&self) -> Result<(), StorageError> {
        let file = self.times.lock();
        let mut times = recent_times(&file);
        times.push(now_s());
        self.cached_times.lock().clone_from(&times);
        let text: String = times.iter().map(|time| format!("{time}\n")).collect();
        whole_file::write(&RealFileSystem, &file, text.as_bytes())
    }

    /// Records a repair in which the leader's snapshot replaces the data. After a digest mismatch, exits instead if self-repair is off or
    /// has run too often. For corrupt files, startup has already made those checks.
    pub(super) fn replace_data(&self, reason: KeepReason) {
        if reason == KeepReason::DigestMismatch {
            let corruption = "the digest of the tree differs from that of the other members";
            if !self.may_restart.load(SeqCst) {
                end(&format_args!(
                    "{corruption}, and paddock.selfRepair=false. Run `paddock repair --refetch`, then start the server again"
                ));
            }
            self.exit_if_too_often(&corruption);
        }
        // Files from before a restore or a recovery are intact, and must not raise the alert for corruption.
        if !matches!(reason, KeepReason::Unconfirmed | KeepReason::Diverged) {
            self.count();
        }
    }

    /// Exits if there were too many recent repairs. Resets the count, so that the next start attempts a repair again.
    fn exit_if_too_often(&self, corruption: &dyn Display) {
        if recent_times(&self.times.lock()).len() >= REPAIRS_MAX {
            let _ = std::fs::remove_file(&*self.times.lock());
            end(&format_args!(
                "{corruption}. Data was damaged and repaired {REPAIRS_MAX} times within an hour: check disk and memory, or replace them"
            ));
        }
    }

    /// Records a repair and re-executes the binary. Exits with status 3 instead if restarts are disabled or have been too frequent.
    pub(super) fn restart(&self, corruption: &dyn Display) -> ! {
        self.exit_if_too_often(corruption);
        // If the repair cannot be recorded, exit: a read-only disk would otherwise cause endless restarts.
        if self.restore_myid().and_then(|()| self.try_count()).is_err() {
            end(corruption);
        }
        self.run_again(corruption)
    }

    fn wrong_tree(&self, fault: &str) -> ! {
        self.restart(&format_args!("the tree is corrupt in memory: {fault}. The files are not affected; check this machine's RAM"))
    }

    /// Returns the callback that a snapshot calls if it finds the in-memory tree corrupt. After startup, the callback restarts the server.
    pub(super) fn on_wrong_tree(self: &Arc<Self>) -> OnWrongTree {
        let repairs = Arc::clone(self);
        Some(Box::new(move |fault| {
            if repairs.guards_tree.load(SeqCst) {
                repairs.wrong_tree(fault)
            }
        }))
    }

    /// Re-executes the binary so that startup repairs `corruption`, without counting toward the limit on repairs per hour.
    pub(super) fn run_again(&self, corruption: &dyn Display) -> ! {
        if !self.may_restart.load(SeqCst) {
            end(corruption);
        }
        tracing::error!(damage = %corruption, "corruption detected: the server restarts to repair it");
        self.exec(corruption)
    }

    /// Restarts, and tells startup to load the corrupt files up to the zxid `last`. Called when no other voter has newer data.
    pub(super) fn start_with_copy(&self, data_dir: &Path, last: Zxid) -> ! {
        note_accepted_copy(&RealFileSystem, data_dir, last).unwrap_or_else(|error| end(&error));
        tracing::warn!(%last, "no voter has newer data than this member: restarting with the local data");
        self.exec(&"this member has the most up-to-date data, and will use it at its next start")
    }

    /// Restarts an isolated server with its configured membership, which an operator has accepted.
    pub(super) fn start_with_membership(&self) -> ! {
        tracing::warn!("an operator has accepted the configured membership: restarting");
        self.exec(&"the configured membership is accepted, and will be used at the next start")
    }

    fn exec(&self, corruption: &dyn Display) -> ! {
        // The new process must read the configuration again, which is impossible if it came from a pipe.
        if !self.config_file.as_deref().is_some_and(Path::is_file) {
            end(corruption);
        }
        self.is_restarting.store(true, SeqCst);
        if self.is_stopping.load(SeqCst) {
            tracing::error!(damage = %corruption, "corruption detected during shutdown: the next start repairs it");
            finish_log();
            std::process::exit(0);
        }
        let error = replace_process(|command| command.env_remove(WAIT_VARIABLE));
        end(&format_args!("{corruption}. The server cannot restart itself: {error}"));
    }

    /// Restarts a member whose disk is full, so that it waits for space. Returns if the server must exit instead.
    pub(super) fn restart_for_space(&self, error: &dyn Display, path: &Path) {
        if self.myid.is_none() || !self.config_file.as_deref().is_some_and(Path::is_file) {
            return;
        }
        self.is_restarting.store(true, SeqCst);
        if !self.is_stopping() {
            tracing::error!(%error, "the disk is full: this member leaves the ensemble, and rejoins by itself once it has space");
            let error = replace_process(|command| hand_over(command, path));
            tracing::error!(%error, "the server cannot restart itself");
        }
    }

    /// Restarts after a read error, so that startup checks the disk store. Returns if self-repair is off or the server is standalone.
    pub(super) fn restart_to_check(&self, error: &dyn Display) {
        if self.may_restart.load(SeqCst) {
            self.restart(error);
        }
    }

    /// Restarts a member that waits without data, because its own store is readable again.
    pub(super) fn start_with_store(&self) -> ! {
        tracing::warn!("the disk store is readable again: restarting with the local data");
        self.exec(&"the disk store is readable again, and will be used at the next start")
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.is_stopping.load(SeqCst)
    }
}

/// Re-executes the binary with the same arguments. Returns only after a failure.
fn replace_process(adjust: impl FnOnce(&mut Command) -> &mut Command) -> std::io::Error {
    finish_log();
    let mut arguments = std::env::args_os();
    // Prefer the real path, which preserves the process name. `/proc/self/exe` works even after an upgrade has replaced the file.
    let program = std::env::current_exe().ok().filter(|path| path.exists()).unwrap_or_else(|| "/proc/self/exe".into());
    adjust(Command::new(program).arg0(arguments.next().unwrap_or_default()).args(arguments)).exec()
}

/// Logs the corruption, and exits with status 3.
pub(super) fn end(corruption: &dyn Display) -> ! {
    tracing::error!(damage = %corruption, "Severe unrecoverable error, exiting");
    crate::findings::file::record_exit(corruption);
    finish_log();
    std::process::exit(CORRUPTION_EXIT_CODE);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hourly_repair_count_survives_a_restart_and_is_per_server() {
        let dirs = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
        let start = |index: usize| Repairs::new(&Config::embedded_default(dirs[index].path()), None);
        std::fs::write(dirs[0].path().join(TIMES_NAME), format!("{}\n{}\n", now_s() - 2 * WINDOW.as_secs(), now_s())).expect("writable");
        start(0).count();
        assert_eq!([start(0).recent_count(), start(1).recent_count()], [2, 0]);
    }
}
