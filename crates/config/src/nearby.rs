//! Searches for ZooKeeper data near an empty data directory, to detect a wrong `dataDir`.
//!
//! A server that started with an empty tree would make Kafka or HBase believe that their cluster is new. The search covers only well-known
//! image and package layouts and common mistakes, because any other directory may be a backup or hold files quarantined by a repair.

use std::fs;
use std::path::{Path, PathBuf};

use paddock_console::bounded;
use thiserror::Error;

use super::directories::{absolute, has_data};
use super::settings::StorageSettings;

/// The marker file in `dataDir` that tells the server to ignore nearby data.
pub const IGNORE_NEARBY_NAME: &str = "paddock.ignore-nearby";

const VERSION_DIR: &str = "version-2";
/// Subdirectories that may be the real data directory. A nested `version-2` results from `cp -r` into an existing directory.
const BELOW: [&str; 7] = ["data", "zookeeper", "zookeeper/data", "log", "datalog", "zookeeper/log", VERSION_DIR];

/// The server's data directories are empty, but snapshots or logs exist nearby.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error(
    "{} holds no data, but ZooKeeper's files were found nearby, in {}: this server would begin with an empty tree. Set \
     dataDir and dataLogDir to the directories that contain version-2, or move the files. If they are not this server's, \
     create the empty file {}",
    empty_place(.data_dir, .dirs),
    .dirs.iter().map(|dir| dir.display().to_string()).collect::<Vec<_>>().join(" and "),
    .data_dir.join(IGNORE_NEARBY_NAME).display()
)]
pub struct DataNearby {
    /// The empty directory.
    pub(crate) data_dir: PathBuf,
    /// The directories with the files.
    pub dirs: Vec<PathBuf>,
}

/// Describes the empty directory for the error message. If the files are directly in `dataDir`, only its `version-2` is empty.
fn empty_place(data_dir: &Path, dirs: &[PathBuf]) -> String {
    if !dirs.iter().any(|dir| dir == data_dir) {
        return data_dir.display().to_string();
    }
    let expected = data_dir.join(VERSION_DIR);
    match data_dir.parent().filter(|_| data_dir.ends_with(VERSION_DIR)) {
        Some(parent) => format!("dataDir should be {}, without version-2 at the end: {}", parent.display(), expected.display()),
        None => expected.display().to_string(),
    }
}

/// Whether the `version-2` of a directory has a snapshot or a log.
#[must_use]
pub fn holds_data(dir: &Path) -> bool {
    holds_snapshots(dir) || holds_logs(dir)
}

/// Whether the `version-2` of a directory has a snapshot.
#[must_use]
pub fn holds_snapshots(dir: &Path) -> bool {
    has_data(&dir.join(VERSION_DIR), "snapshot.")
}

/// Whether the `version-2` of a directory has a log.
#[must_use]
pub fn holds_logs(dir: &Path) -> bool {
    has_data(&dir.join(VERSION_DIR), "log.")
}

/// Checks that the server would not start with an empty tree while its data is nearby.
///
/// # Errors
/// When the data directories are empty, and data exists nearby.
pub fn check_nearby(storage: &StorageSettings) -> Result<(), DataNearby> {
    look_nearby(&storage.data_dir, &storage.data_log_dir)
}

/// Like [`check_nearby`], for use at startup. If the check passes although nearby files exist, writes the marker file, so that the server
/// also starts after its own data has been wiped.
///
/// # Errors
/// When the data directories are empty, and data exists nearby.
pub fn settle_nearby(storage: &StorageSettings) -> Result<(), DataNearby> {
    check_nearby(storage)?;
    let data_dir = absolute(&storage.data_dir);
    if !dirs_with_files(&data_dir, &absolute(&storage.data_log_dir)).is_empty() {
        // Ignore errors: without the marker, a later start fails with an explanation, which is safe.
        let _ = fs::write(data_dir.join(IGNORE_NEARBY_NAME), "");
    }
    Ok(())
}

/// As [`check_nearby`], for two directories.
///
/// # Errors
/// When both directories are empty, and data exists nearby.
pub fn look_nearby(data_dir: &Path, log_dir: &Path) -> Result<(), DataNearby> {
    let data_dir = absolute(data_dir);
    let log_dir = absolute(log_dir);
    // `initialize` declares the server new, and `paddock.store` links a disk store, which may have no snapshot yet.
    let is_settled = [IGNORE_NEARBY_NAME, "initialize", "version-2/paddock.store"].iter().any(|name| data_dir.join(name).exists());
    if is_settled || holds_data(&data_dir) || holds_data(&log_dir) {
        return Ok(());
    }
    let mut dirs = dirs_with_files(&data_dir, &log_dir);
    dirs.retain(|dir| !belongs_to_another(dir, &data_dir));
    if dirs.is_empty() { Ok(()) } else { Err(DataNearby { data_dir, dirs }) }
}

/// Lists the well-known nearby directories that contain snapshots or logs, excluding the server's own.
fn dirs_with_files(data_dir: &Path, log_dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for dir in [data_dir, log_dir] {
        let above = dir.parent().filter(|_| dir.ends_with("data") || dir.ends_with(VERSION_DIR));
        let places = BELOW.iter().map(|name| dir.join(name)).chain(above.map(Path::to_owned));
        let is_candidate = |place: &PathBuf| place != data_dir && place != log_dir && !place.join("backup.json").exists();
        found.extend(places.filter(is_candidate).filter(|place| holds_data(place)).map(|place| place.join(VERSION_DIR)));
        // Require both kinds of file, because one alone may be a download or a rotated text log such as `log.1`.
        if has_data(dir, "snapshot.") && has_data(dir, "log.") {
            found.push(dir.to_owned());
        }
    }
    found.sort();
    found.dedup();
    found
}

/// Whether a running Paddock server has locked `directory`, or its `myid` differs from the one in `data_dir`.
fn belongs_to_another(directory: &Path, data_dir: &Path) -> bool {
    let id = |dir: &Path| str::from_utf8(&bounded::read_file(dir.join("myid")).ok()?).ok()?.trim().parse::<i64>().ok();
    let has_other_id =
        directory != data_dir && directory.parent().and_then(id).zip(id(data_dir)).is_some_and(|(theirs, own)| theirs != own);
    let lock = fs::File::open(directory.join("paddock.lock"));
    has_other_id || lock.is_ok_and(|lock| matches!(lock.try_lock_shared(), Err(fs::TryLockError::WouldBlock)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    fn with(files: &[&str]) -> tempfile::TempDir {
        let root = tempfile::tempdir().expect("a directory");
        for file in files {
            let (name, text) = file.split_once('=').unwrap_or((file, ""));
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().expect("a folder")).expect("writable");
            fs::write(path, text).expect("writable");
        }
        root
    }

    fn named(files: &[&str], data_dir: &str, log_dir: &str) -> Vec<String> {
        let root = with(files);
        let found = look_nearby(&root.path().join(data_dir), &root.path().join(log_dir)).err().map(|found| found.dirs);
        found.into_iter().flatten().map(|dir| dir.strip_prefix(root.path()).expect("below").display().to_string()).collect()
    }

    #[test]
    fn data_in_a_well_known_nearby_directory_is_reported() {
        assert_eq!(named(&["d/data/version-2/snapshot.0", "d/data/myid=1", "d/myid=1\n"], "d", "d"), ["d/data/version-2"]);
        assert_eq!(named(&["d/data/version-2/snapshot.0", "d/log/version-2/log.1"], "d", "l"), ["d/data/version-2", "d/log/version-2"]);
        assert_eq!(named(&["d/zookeeper/data/version-2/log.1"], "d", "d"), ["d/zookeeper/data/version-2"]);
        assert_eq!(named(&["l/version-2/version-2/log.1"], "d", "l"), ["l/version-2/version-2"]);
        assert_eq!(named(&["d/version-2/snapshot.5.gz"], "d/data", "d/log"), ["d/version-2"]);
        assert_eq!(named(&["d/version-2/log.1"], "d/version-2", "d/version-2"), ["d/version-2"]);
        assert_eq!(named(&["d/snapshot.0", "d/log.1"], "d", "d"), ["d"]);
        for (data_dir, dir, start) in [
            ("/d/version-2", "/d/version-2", "dataDir should be /d, without version-2 at the end: /d/version-2/version-2 holds no data"),
            ("/d", "/d", "/d/version-2 holds no data"),
            ("/d", "/d/data/version-2", "/d holds no data"),
        ] {
            let message = DataNearby { data_dir: data_dir.into(), dirs: vec![dir.into()] }.to_string();
            assert!(message.starts_with(start), "{message}");
        }
    }

    #[test]
    fn ordinary_directories_pass() {
        let ordinary: [&[&str]; 11] = [
            &[],
            &["d/version-2/snapshot.0", "d/data/version-2/snapshot.0"],
            &["d/version-2/paddock.store", "d/data/version-2/snapshot.0"],
            &["d/initialize", "d/data/version-2/snapshot.0"],
            &["d/paddock.ignore-nearby", "d/data/version-2/snapshot.0"],
            &["d/myid=2", "d/data/myid=1", "d/data/version-2/snapshot.0"],
            &["d/data/backup.json", "d/data/version-2/snapshot.0", "d/backup/version-2/snapshot.0", "d/old/version-2/log.1"],
            &["d/version-2.damaged/snapshot.0", "d/version-2.kept.1/log.1", "d/version-2.before/snapshot.0"],
            &["d2/version-2/snapshot.0", "data/version-2/snapshot.0", "version-2/snapshot.0"],
            &["d/log.1", "d/log/log.1", "d/data/version-2/currentEpoch"],
            &["d/snapshot.7"],
        ];
        for files in ordinary {
            assert_eq!(named(files, "d", "d"), [""; 0], "{files:?}");
        }
    }

    #[test]
    fn the_directory_of_another_running_server_is_ignored() {
        let root = with(&["data/version-2/snapshot.0", "data/version-2/paddock.lock"]);
        assert!(look_nearby(root.path(), root.path()).is_err());
        let lock = fs::File::open(root.path().join("data/version-2/paddock.lock")).expect("readable");
        lock.lock().expect("free");
        assert_eq!(look_nearby(root.path(), root.path()), Ok(()));
    }

    #[test]
    fn a_server_that_ran_next_to_old_files_may_be_wiped() {
        let root = with(&["version-2/snapshot.9", "data/version-2/snapshot.0"]);
        let storage = Config::new(root.path(), 1).storage;
        assert_eq!(settle_nearby(&storage), Ok(()));
        fs::remove_dir_all(root.path().join(VERSION_DIR)).expect("removable");
        assert_eq!(settle_nearby(&storage), Ok(()));
        fs::remove_file(root.path().join(IGNORE_NEARBY_NAME)).expect("noted");
        assert!(settle_nearby(&storage).is_err());
    }
}
