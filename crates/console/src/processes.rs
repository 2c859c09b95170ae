//! Process handling for the commands that run a user's program, and must not leave any of its descendants behind.

use std::path::PathBuf;
use std::time::Duration;
use std::{io, thread};

use procfs::process::{Process, all_processes};
use rustix::process::{self, Pid, Signal, WaitOptions};

const REAP_PAUSE: Duration = Duration::from_millis(2);
const REAP_PAUSE_MAX: Duration = Duration::from_millis(200);

/// Makes this process a child subreaper, so that it becomes the parent of descendants whose own parent exits.
///
/// # Errors
/// When the kernel does not support subreapers.
pub fn adopt_orphans() -> io::Result<()> {
    process::set_child_subreaper(Some(process::getpid()))?;
    Ok(())
}

/// Lists this process's children. Signalling them is safe, because their pids cannot be reused until this process reaps them.
#[must_use]
pub fn children() -> Vec<Pid> {
    let any = process::WaitIdOptions::EXITED | process::WaitIdOptions::NOHANG | process::WaitIdOptions::NOWAIT;
    if process::waitid(process::WaitId::All, any).is_err() {
        return Vec::new();
    }
    let ids = all_processes().into_iter().flatten().filter_map(|process| Pid::from_raw(process.ok()?.pid));
    ids.filter(|id| process::waitid(process::WaitId::Pid(*id), any).is_ok()).collect()
}

/// Kills all children except `spared`, including orphans adopted along the way. Blocks until they have all exited.
pub fn kill_descendants(spared: &[Pid]) {
    for round in 1.. {
        let left: Vec<Pid> = children().into_iter().filter(|id| !spared.contains(id)).collect();
        if left.is_empty() {
            return;
        }
        for id in left {
            let _ = process::kill_process_group(id, Signal::KILL);
            let _ = process::kill_process(id, Signal::KILL);
            let _ = process::waitpid(Some(id), WaitOptions::NOHANG);
        }
        thread::sleep(REAP_PAUSE_MAX.min(REAP_PAUSE * round));
    }
}

/// Whether SIGHUP is ignored, as it is under `nohup`. A handler for SIGHUP would undo that, also for child processes.
#[must_use]
pub fn ignores_hangup() -> bool {
    Process::myself().and_then(|process| process.status()).is_ok_and(|status| status.sigign & 1 != 0)
}

/// Returns the path of this binary. After an upgrade, the path leads to the new version.
#[must_use]
pub fn own_binary() -> PathBuf {
    let path = std::env::current_exe().unwrap_or_default();
    let replaced = path.to_str().and_then(|text| text.strip_suffix(" (deleted)")).map(PathBuf::from);
    replaced.unwrap_or(path)
}
