//! Detects a server that still runs on the target of a restore. Such a server would overwrite the restored data from its memory.
//!
//! A server locks `dataDir` and `dataLogDir` themselves. ZooKeeper does not, and a lock moves with a renamed
//! directory, so the moved lock files and the visible processes are checked too.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};
use std::time::Duration;

use procfs::process::{Process, all_processes};
use procfs::{Current as _, Uptime};

use crate::commands::backup::args::DataPaths;
use crate::commands::outcome::{BackupError, Result};
use crate::storage::directory::VERSION_DIR;
use crate::storage::inventory::MOVED_AWAY;
use crate::storage::{File, FileSystem, LOCK_NAME, RealFileSystem};
use crate::{console, time_limit};

const PROCESS_WAIT: Duration = Duration::from_secs(3);

/// Fails if a server is running. Otherwise returns the locks of the target directories that exist.
pub(super) fn exclude(target: &DataPaths) -> Result<Vec<Box<dyn File>>> {
    let in_use = |dir: &Path, user: &str| {
        BackupError::new(format!("{} is in use by {user}, so nothing was restored. Stop the server, and restore again", dir.display()))
    };
    let mut dirs: Vec<PathBuf> = [&target.data_dir, &target.data_log_dir].iter().filter_map(|dir| dir.canonicalize().ok()).collect();
    dirs.dedup_by_key(|dir| inode(dir));
    if let Some(process) = find_server(&dirs, target) {
        return Err(in_use(&target.data_dir, &format!("a running server (process {})", name(&process))));
    }
    let mut locks = Vec::new();
    for dir in &dirs {
        let is_held = |lock: PathBuf| lock.is_file() && matches!(RealFileSystem.lock(&lock), Ok(None));
        if old_data(dir).any(|old| is_held(old.join(LOCK_NAME))) {
            return Err(in_use(dir, "a running server"));
        }
        match RealFileSystem.try_lock_dir(dir, true) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Err(in_use(dir, "a running server or another restore")),
            locked => locks.extend(locked.map_err(|error| BackupError::io("lock", dir, &error))?),
        }
    }
    Ok(locks)
}

/// Examining a process touches that process's disks, which may hang. The caller has just found the target's own disk responsive.
fn find_server(dirs: &[PathBuf], target: &DataPaths) -> Option<PathBuf> {
    static WARNING: Once = Once::new();
    let shared = Arc::new((dirs.to_vec(), target.clone()));
    all_processes().ok()?.flatten().map(|process| Path::new("/proc").join(process.pid.to_string())).find(|process| {
        let shared = Arc::clone(&shared);
        let path = process.clone();
        let is_server = move || shared.0.iter().any(|dir| writes_in(&path, dir)) || runs_configuration(&path, &shared.1) == Some(true);
        time_limit::run(PROCESS_WAIT, is_server).unwrap_or_else(|| {
            let text = "could not be examined, probably because its disk does not respond. It is assumed to use another directory";
            WARNING.call_once(|| console::message(format_args!("paddock: warning: process {} {text}", name(process))));
            false
        })
    })
}

/// The `version-2` directories in `dir`, including those that were moved aside. A second `mv version-2 version-2.before` puts the data
/// inside the first one's target, and a third fails.
pub(super) fn old_data(dir: &Path) -> impl Iterator<Item = PathBuf> {
    entries(dir).filter(|path| name(path).starts_with(VERSION_DIR)).flat_map(|path| {
        let nested = Some(path.join(VERSION_DIR)).filter(|nested| name(&path).starts_with(MOVED_AWAY) && nested.is_dir());
        std::iter::once(path).chain(nested)
    })
}

fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

fn inode(path: &Path) -> Option<(u64, u64)> {
    path.metadata().ok().map(|found| (found.dev(), found.ino()))
}

/// Whether the path `theirs` of a process, which may be in a container, is the file `ours`.
fn is_same_file(process: &Path, theirs: &Path, ours: &Path) -> bool {
    let resolved = theirs.strip_prefix("/").map_or_else(|_| process.join("cwd").join(theirs), |below| process.join("root").join(below));
    inode(ours).is_some_and(|ours| inode(&resolved) == Some(ours))
}

/// Whether a process has a log or lock file of the data directory `dir` open for writing. The file may have been deleted.
fn writes_in(process: &Path, dir: &Path) -> bool {
    entries(&process.join("fd")).any(|link| {
        let Ok(file) = link.read_link() else { return false };
        ["log.", LOCK_NAME].iter().any(|prefix| name(&file).starts_with(prefix))
            && file.parent().is_some_and(|parent| name(parent).starts_with(VERSION_DIR))
            && link.symlink_metadata().is_ok_and(|link| link.mode() & 0o200 != 0)
            && file.ancestors().nth(2).is_some_and(|theirs| is_same_file(process, theirs, dir))
    })
}

/// Whether a process is a server that was started with the target's configuration file. An idle ZooKeeper has no data file open.
fn runs_configuration(process: &Path, target: &DataPaths) -> Option<bool> {
    let config = target.config_file.as_ref()?;
    let details = Process::new_with_root(process.to_owned()).ok()?;
    let words = details.cmdline().ok()?;
    let is_server = match name(Path::new(words.first()?)) {
        "java" => words.iter().any(|word| word.ends_with(".QuorumPeerMain") || word.ends_with(".ZooKeeperServerMain")),
        program => program.starts_with("paddock") && words.get(1).is_some_and(|word| word == "server"),
    };
    if !is_server || !words.iter().any(|word| is_same_file(process, Path::new(word), config)) {
        return Some(false);
    }
    let existing = target.data_dir.ancestors().find(|dir| dir.exists()).unwrap_or(Path::new("."));
    // An operator may have changed dataDir since the start, to prepare a new directory while the server runs on the old directory.
    let is_edited = config.metadata().ok()?.modified().ok()?.elapsed().ok()?.as_secs_f64() < age_seconds(&details)?;
    let has_old_data = old_data(&target.data_dir).any(|old| !old.ends_with(VERSION_DIR));
    Some(is_same_file(process, existing, existing) && (has_old_data || !is_edited))
}

/// A lower bound of the time since a process started.
fn age_seconds(process: &Process) -> Option<f64> {
    let started_ticks = process.stat().ok()?.starttime;
    Some(Uptime::current().ok()?.uptime - (started_ticks + 2) as f64 / procfs::ticks_per_second() as f64)
}
