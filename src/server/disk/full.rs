//! Takes a member whose disk is full out of service, and lets it rejoin once it has space.
//!
//! The volume limit follows a quorum, so one member's disk can still fill up. That member must acknowledge nothing more, and must not retry
//! a failed fsync. It therefore re-executes its binary, which needs no supervisor, and waits before it recovers as after a crash.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use super::volumes::margin_bytes;
use crate::config::Settings;
use crate::findings::{self, Code};
use crate::server::process::fatal::fatal;
use crate::server::process::log_output::finish_log;
use crate::server::repair::Repairs;
use crate::storage::kept_history::DiskSpace;
use crate::storage::{RealFileSystem, StorageError, StoreLink, directory};

/// Tells the re-executed binary that its predecessor met a full disk.
pub(in crate::server) const WAIT_VARIABLE: &str = "PADDOCK_DISK_WAS_FULL";
const POLL: Duration = Duration::from_secs(1);
/// With little space, a member tries again after this time, because its compactions may need less than is assumed.
const RETRY_AFTER: Duration = Duration::from_secs(30);

/// Ends this process after a disk failure. A member whose disk is full restarts and waits for space.
pub(in crate::server) fn stop_after(error: &StorageError, repairs: &Repairs) -> ! {
    if error.is_full() {
        repairs.restart_for_space(error);
    }
    fatal(error)
}

/// Waits for free space if the previous process met a full disk. Exits on a stop signal.
pub(in crate::server) fn await_space(settings: &Settings, snap_dir: &Path, repairs: &Repairs) {
    if std::env::var_os(WAIT_VARIABLE).is_none() {
        return;
    }
    let storage = &settings.storage;
    let store_dir = storage.store_dir();
    let link = StoreLink::in_use(&RealFileSystem, snap_dir).ok().flatten().filter(|_| storage.store.on_disk);
    let folder = link.map(|link| store_dir.join(format!("generation.{}", link.generation)));
    let store_bytes = folder.and_then(|folder| directory::size_bytes(&RealFileSystem, &folder).ok()).unwrap_or(0);
    let began = Instant::now();
    loop {
        // Pause first. A quota or a lack of inodes does not show in the free space, and must not cause a tight loop of restarts.
        thread::sleep(POLL);
        if repairs.is_stopping() {
            finish_log();
            std::process::exit(0);
        }
        let compaction_bytes = if began.elapsed() < RETRY_AFTER { store_bytes } else { 0 };
        let dirs = [(&storage.data_dir, 0), (&storage.data_log_dir, 0), (&store_dir, compaction_bytes)];
        let shortage = dirs.iter().find_map(|(dir, work_bytes)| shortage(dir, DiskSpace::of(&[dir]), *work_bytes));
        let has_space = shortage.is_none();
        findings::set(Code::DiskSpaceLow, "waiting", shortage);
        findings::tick();
        findings::file::update();
        if has_space {
            return tracing::info!("the disk has space again: starting");
        }
    }
}

fn shortage(dir: &Path, space: DiskSpace, work_bytes: u64) -> Option<String> {
    (space.free_bytes < margin_bytes(space) / 2 + work_bytes).then(|| {
        format!(
            "the volume of {} is full, with {} MiB free. This member is out of service, and rejoins by itself once it has space. Free \
             space, or enlarge the volume",
            dir.display(),
            space.free_bytes >> 20
        )
    })
}
