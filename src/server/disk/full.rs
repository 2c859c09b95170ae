//! Takes a member whose disk is full out of service, and lets it rejoin once it has space.
//!
//! The volume limit follows a quorum, so one member's disk can still fill up. That member must acknowledge nothing more, and must not retry
//! a failed fsync. It therefore re-executes its binary, which needs no supervisor, and pauses before it recovers as after a crash.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::thread;
use std::time::{Duration, Instant};

use super::budget::plan_after_failure;
use crate::config::Config;
use crate::findings::{self, Code};
use crate::server::process::fatal::fatal;
use crate::server::process::log_output::finish_log;
use crate::server::repair::Repairs;
use crate::storage::space::{Measurement, ONLY_DELETIONS};
use crate::storage::{RealFileSystem, StorageError, behind_store};

/// Tells the re-executed binary that its predecessor met a full disk. The value is the pause in seconds, a colon, and the directory.
pub(in crate::server) const WAIT_VARIABLE: &str = "PADDOCK_DISK_WAS_FULL";
const PAUSE_SECONDS_MAX: u64 = 30;
/// A member that has run for this long starts again with the shortest pause.
const FORGET_AFTER: Duration = Duration::from_secs(600);

static STARTED: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Ends this process after a disk failure. A member whose disk is full restarts and waits for space.
pub(in crate::server) fn stop_after(error: &StorageError, repairs: &Repairs) -> ! {
    restart_if_full(error, repairs);
    fatal(error)
}

pub(in crate::server) fn restart_if_full(error: &StorageError, repairs: &Repairs) {
    if let StorageError::Io { path, .. } = error
        && error.is_full()
    {
        repairs.restart_for_space(error, path);
    }
}

fn earlier_failure() -> Option<(u64, PathBuf)> {
    let value = std::env::var(WAIT_VARIABLE).ok()?;
    let (seconds, path) = value.split_once(':').unwrap_or((&value, ""));
    Some((seconds.parse().unwrap_or(1).clamp(1, PAUSE_SECONDS_MAX), path.into()))
}

/// Makes the next process pause twice as long as this one did, because each attempt loads all data and may fill the volume again.
pub(in crate::server) fn hand_over<'a>(command: &'a mut Command, path: &Path) -> &'a mut Command {
    let seconds = earlier_failure().filter(|_| STARTED.elapsed() < FORGET_AFTER).map_or(1, |(seconds, _)| 2 * seconds);
    command.env(WAIT_VARIABLE, format!("{seconds}:{}", path.display()))
}

/// Pauses if the previous process met a full disk, and for longer while a volume is exhausted. Exits on a stop signal.
pub(in crate::server) fn await_space(settings: &Config, snap_dir: &Path, repairs: &Repairs) {
    LazyLock::force(&STARTED);
    let Some((seconds, path)) = earlier_failure() else { return };
    if let Err(error) = behind_store::remove_unfinished(&RealFileSystem, snap_dir, &settings.storage.store_dir()) {
        tracing::warn!(%error, "cannot remove the temporary files of the previous attempt");
    }
    findings::replace(&[Code::DiskSpaceLow], &plan_after_failure(&RealFileSystem, &settings.storage, &path).shortages);
    for waited in 1..=PAUSE_SECONDS_MAX {
        thread::sleep(Duration::from_secs(1));
        if repairs.is_stopping() {
            finish_log();
            std::process::exit(0);
        }
        let mut measured = Measurement::of_volumes(&settings.storage);
        let is_exhausted = measured.list_files(&RealFileSystem).is_ok() && measured.plan().tree_limit == Some(ONLY_DELETIONS);
        findings::tick();
        findings::file::update();
        if waited >= seconds && !is_exhausted {
            break;
        }
    }
    tracing::info!("trying to start again after a full disk");
}
