//! Finds out what is wrong with the server on this host for `paddock status --config`, without relying on its client port.

use std::fs::TryLockError;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use super::{host_checks, space_check};
use crate::config::{Examined, check_nearby};
use crate::console;
use crate::findings::{Code, Finding, file};
use crate::server::{Credentials, stored_notices};
use crate::storage::LOCK_NAME;
use crate::storage::directory::VERSION_DIR;
use crate::time_limit;

/// How long `paddock status` waits for a data directory, whose disk may hang.
pub(super) const DISK_WAIT: Duration = Duration::from_secs(5);

/// Whether a Paddock server holds the lock of `data_dir`; `None` if that is unknown. Needs only read permission.
pub(super) fn is_running(data_dir: &Path) -> Option<bool> {
    match crate::console::guarded::open(data_dir.join(VERSION_DIR).join(LOCK_NAME)).map(|lock| lock.try_lock_shared()) {
        Ok(Ok(())) => Some(false),
        Ok(Err(TryLockError::WouldBlock)) => Some(true),
        Ok(Err(TryLockError::Error(_))) => None,
        Err(error) if error.kind() == ErrorKind::PermissionDenied => has_shared_lock(data_dir).then_some(true),
        Err(error) => (error.kind() == ErrorKind::NotFound).then_some(false),
    }
}

/// Whether the kernel lists the lock that a server holds on `dataDir` itself. Other users cannot open the lock file, and testing this lock
/// by taking it could keep a starting server from getting it. The device is not compared, because Btrfs and overlayfs list another one.
fn has_shared_lock(data_dir: &Path) -> bool {
    let Ok(inode) = data_dir.metadata().map(|found| found.ino()) else { return false };
    procfs::locks().is_ok_and(|locks| locks.iter().any(|lock| lock.inode == inode && matches!(lock.kind, procfs::LockKind::Read)))
}

/// Returns the findings of a running server, or the reasons why a stopped server would not start. `port_error` says why the client port
/// did not answer.
pub(super) fn collect(examined: &Examined, port_error: Option<&str>) -> Vec<String> {
    let data_dir = &examined.config.storage.data_dir;
    let dir = data_dir.clone();
    let Some((is_locked, read)) = time_limit::run(DISK_WAIT, move || (is_running(&dir), file::read(&dir))) else {
        let text = format!("the disk of dataDir {} does not respond. Check the kernel log and the server log", data_dir.display());
        return vec![Finding::new(Code::DiskStalled, &text).to_string()];
    };
    let mut recorded = read.unwrap_or_else(|error| {
        let path = data_dir.join(file::NAME);
        console::message(format_args!("paddock: cannot read {}: {error}. Run this command as the server's user", path.display()));
        Vec::new()
    });
    // On a full copy-on-write file system, the server cannot record that the disk is full.
    if !recorded.iter().any(|line| Code::DiskSpaceLow.marks(line)) {
        let storage = examined.config.storage.clone();
        let shortages = time_limit::run(DISK_WAIT, move || space_check::shortages_of_any_tree(&storage)).unwrap_or_default();
        recorded.extend(shortages.iter().map(|text| Finding::new(Code::DiskSpaceLow, text).to_string()));
    }
    let storage = examined.config.storage.clone();
    for notice in time_limit::run(DISK_WAIT, move || stored_notices(&storage)).unwrap_or_default() {
        if !recorded.iter().any(|line| notice.code.marks(line)) {
            recorded.push(notice.to_string());
        }
    }
    match (is_locked, port_error) {
        // ZooKeeper takes no lock, and the file may be left from an earlier run of Paddock.
        (Some(false), None) => Vec::new(),
        (_, None) => recorded,
        (Some(true), Some(error)) => {
            let text = format!("the server is running, but not responding ({error}). It may be loading its data, paused or overloaded");
            recorded.push(Finding::new(Code::NotResponding, &text).to_string());
            recorded
        }
        (_, Some(_)) => {
            let mut found: Vec<_> = start_problems(examined).iter().map(|text| Finding::new(Code::CannotStart, text).to_string()).collect();
            found.extend(recorded.into_iter().filter(|line| Code::NotRunning.marks(line)));
            if found.is_empty() {
                let text =
                    format!("no server is running on dataDir {}. Its settings and ports are usable, so start it", data_dir.display());
                found.push(Finding::new(Code::NotRunning, &text).to_string());
            }
            found
        }
    }
}

fn start_problems(examined: &Examined) -> Vec<String> {
    let mut problems: Vec<_> = examined.problems.iter().map(ToString::to_string).collect();
    // The other checks need valid settings.
    if problems.is_empty() {
        problems.extend(check_nearby(&examined.config.storage).err().map(|error| error.to_string()));
        problems.extend(Credentials::load(&examined.config).err().map(|error| error.to_string()));
        problems.extend(host_checks::obstacles(&examined.config));
        problems.extend(space_check::shortages_at_start(&examined.config, false));
    }
    problems
}
