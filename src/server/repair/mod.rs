//! Self-repair as far as it concerns the whole process: the restart after damage was found, and the limit on repairs.
//!
//! A start checks everything and chooses the remedy. So a server that finds damage which it cannot repair at work runs its program again,
//! in the same process: that needs no supervisor.

pub(super) mod recover;
pub(super) mod rewrite;
pub(super) mod scrub;

use std::fmt::Display;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, UNIX_EPOCH};

use parking_lot::Mutex;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;

use super::process::log_output::finish_log;
use crate::config::Settings;
use crate::ids::Zxid;
use crate::storage::directory::note_accepted_copy;
use crate::storage::{IoContext, RealFileSystem, StorageError, whole_file};
use crate::zab::Doubt;

/// Repairs within [`WINDOW`] after which the next damage ends the process.
const REPAIRS_MAX: usize = 5;
const WINDOW: Duration = Duration::from_secs(3600);
/// The file in `dataDir` with the times of recent repairs: one on each line, in seconds since 1970.
const TIMES_NAME: &str = "paddock.repairs";
const TIMES_BYTES_MAX: usize = 4096;
/// ZooKeeper's exit code for data that cannot be used.
const DAMAGE_EXIT_CODE: i32 = 3;

/// The server of this process. Engines report damage from threads that know nothing else of it.
static PROCESS: Mutex<Option<Process>> = Mutex::new(None);

/// Whether SIGTERM or SIGINT has come. The program that runs next would not know.
static IS_STOPPING: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);
/// Whether the program is about to run again. These signals end the process at once then.
static IS_RESTARTING: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

struct Process {
    times: PathBuf,
    is_on: bool,
    /// `paddock.selfRepair`, also on a standalone server.
    is_wanted: bool,
    /// The file that the program would read again.
    config_file: Option<PathBuf>,
    /// The file `myid` of a member, and its content.
    myid: Option<(PathBuf, i64)>,
}

impl Process {
    fn recent_times(&self) -> Vec<u64> {
        let bytes = whole_file::read(&RealFileSystem, &self.times, TIMES_BYTES_MAX).unwrap_or_default();
        let is_recent = |time: &u64| now_s().abs_diff(*time) < WINDOW.as_secs();
        String::from_utf8_lossy(&bytes).lines().filter_map(|line| line.parse().ok()).filter(is_recent).collect()
    }
}

fn now_s() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

/// Whether a server with these settings repairs damage by other means than a new snapshot.
pub(super) fn is_on(settings: &Settings) -> bool {
    settings.ensemble.is_member && settings.storage.self_repair
}

/// Notes the server of this process. `config_file` is the file that its program would read again.
pub(super) fn configure(settings: &Settings, config_file: Option<&Path>) {
    let (dir, ensemble) = (&settings.storage.data_dir, &settings.ensemble);
    *PROCESS.lock() = Some(Process {
        times: dir.join(TIMES_NAME),
        is_on: is_on(settings),
        is_wanted: settings.storage.self_repair,
        config_file: config_file.map(|file| std::path::absolute(file).unwrap_or_else(|_| file.to_path_buf())),
        myid: ensemble.is_member.then(|| (dir.join("myid"), ensemble.server_id)),
    });
}

/// A snapshot has all data, so a standalone server may run its program again like a member.
pub(super) fn allow_restart() {
    PROCESS.lock().iter_mut().for_each(|process| process.is_on = process.is_wanted);
}

/// The command that repairs the data of this server, for a shell.
pub(super) fn command() -> String {
    let file = PROCESS.lock().as_ref().and_then(|process| process.config_file.clone()).filter(|file| file.is_file());
    let file = file.map_or_else(|| "FILE".to_owned(), |file| file.display().to_string());
    let is_plain = file.chars().all(|letter| letter.is_ascii_alphanumeric() || "/._-+".contains(letter));
    format!("paddock repair --config {}", if is_plain { file } else { format!("'{}'", file.replace('\'', r"'\''")) })
}

/// Makes sure that no restart outlives a signal to stop.
pub(super) fn note_stop_signals() -> std::io::Result<()> {
    for signal in [SIGTERM, SIGINT] {
        flag::register(signal, Arc::clone(&IS_STOPPING))?;
        flag::register_conditional_shutdown(signal, 0, Arc::clone(&IS_RESTARTING))?;
    }
    Ok(())
}

/// Writes the file `myid` again if it was removed, perhaps with its directory.
pub(super) fn restore_myid() -> Result<(), StorageError> {
    let Some((path, id)) = PROCESS.lock().as_ref().and_then(|process| process.myid.clone()) else { return Ok(()) };
    if path.exists() {
        return Ok(());
    }
    path.parent().map_or(Ok(()), std::fs::create_dir_all).context("create", &path)?;
    whole_file::write(&RealFileSystem, &path, format!("{id}\n").as_bytes())
}

/// Number of repairs in the last hour, also by earlier processes.
pub(super) fn recent_count() -> usize {
    PROCESS.lock().as_ref().map_or(0, |process| process.recent_times().len())
}

/// Notes that damage was repaired.
pub(super) fn count() {
    if let Err(error) = try_count() {
        tracing::warn!(%error, "cannot note the time of a repair");
    }
}

fn try_count() -> Result<(), StorageError> {
    let guard = PROCESS.lock();
    let Some(process) = guard.as_ref() else { return Ok(()) };
    let text: String = process.recent_times().into_iter().chain([now_s()]).map(|time| format!("{time}\n")).collect();
    whole_file::write(&RealFileSystem, &process.times, text.as_bytes())
}

/// A leader's snapshot is about to replace the data, for this reason. Damage at a start has been judged then.
pub(super) fn replace_data(doubt: Doubt) {
    if doubt == Doubt::Differs {
        let damage = "the digest of the tree differs from that of the other members";
        if !PROCESS.lock().as_ref().is_some_and(|process| process.is_on) {
            end(&format_args!("{damage}, and paddock.selfRepair=false. Run `paddock repair --refetch`, then start the server again"));
        }
        end_if_too_often(&damage);
    }
    count();
}

/// Ends the process if this damage follows too many repairs. The count begins anew then: whoever starts the server again wants it to try.
pub(super) fn end_if_too_often(damage: &dyn Display) {
    if recent_count() < REPAIRS_MAX {
        return;
    }
    if let Some(process) = PROCESS.lock().as_ref() {
        let _ = std::fs::remove_file(&process.times);
    }
    end(&format_args!(
        "{damage}. Data was damaged and repaired {REPAIRS_MAX} times within an hour: check disk and memory, or replace them"
    ));
}

/// Counts a repair, and runs the program again. A server that may not do so ends with code 3.
pub(super) fn restart(damage: &dyn Display) -> ! {
    end_if_too_often(damage);
    // Without the count a disk that takes no writes would cause restarts without end.
    if restore_myid().and_then(|()| try_count()).is_err() {
        end(damage);
    }
    run_again(damage)
}

/// As [`restart`], without the count.
pub(super) fn run_again(damage: &dyn Display) -> ! {
    if !PROCESS.lock().as_ref().is_some_and(|process| process.is_on) {
        end(damage);
    }
    tracing::error!(%damage, "damage was found: the server starts again, and repairs it");
    exec(damage)
}

/// No voter has a better copy than the readable part of this member's files: the next start makes that its history.
pub(super) fn start_with_copy(data_dir: &Path, last: Zxid) -> ! {
    note_accepted_copy(&RealFileSystem, data_dir, last).unwrap_or_else(|error| end(&error));
    tracing::warn!(%last, "no voter has a better copy than this member: it starts again with it");
    exec(&"this member has the best copy, and goes on with it at its next start")
}

fn exec(damage: &dyn Display) -> ! {
    // A pipe can be read only once.
    if !PROCESS.lock().as_ref().and_then(|process| process.config_file.as_deref()).is_some_and(Path::is_file) {
        end(damage);
    }
    IS_RESTARTING.store(true, SeqCst);
    if IS_STOPPING.load(SeqCst) {
        tracing::error!(%damage, "damage was found while the server stops: the next start repairs it");
        finish_log();
        std::process::exit(0);
    }
    finish_log();
    let mut arguments = std::env::args_os();
    // The link leads to this very program, also if a package has replaced its file. Its own name keeps the name of the process.
    let program = std::env::current_exe().ok().filter(|path| path.exists()).unwrap_or_else(|| "/proc/self/exe".into());
    let error = Command::new(program).arg0(arguments.next().unwrap_or_default()).args(arguments).exec();
    end(&format_args!("{damage}. The program cannot be run again: {error}"));
}

/// Ends the process with code 3.
pub(super) fn end(damage: &dyn Display) -> ! {
    tracing::error!(%damage, "Severe unrecoverable error, exiting");
    finish_log();
    std::process::exit(DAMAGE_EXIT_CODE);
}
