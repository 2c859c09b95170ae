//! Pairs a server's data directory with its log directory, for every command that reads or changes their files.
//!
//! With the wrong log directory, a command would take the last snapshot for the current state, or delete another server's log. The checks
//! are those of the server's startup, except that a lost log is tolerated, because the remaining files are still worth reading.

use std::path::{Path, PathBuf};

use crate::storage::directory::{self, VERSION_DIR, check_log_dir, is_in_use, is_same_directory, noted_log_dir};
use crate::storage::{LOCK_NAME, RealFileSystem, RecoveryOptions, StorageError, check_misplaced_files, list_logs};

/// Why a command cannot use the directories.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ServerFilesError {
    /// A directory does not exist, or this user cannot reach it.
    #[error("{0}")]
    Missing(String),
    /// The directories do not belong together.
    #[error("{0}")]
    Mismatch(String),
}

/// The `dataDir` and `dataLogDir` of one server. If they are one directory, the paths are equal.
pub(crate) struct ServerFiles {
    pub(crate) data_dir: PathBuf,
    pub(crate) data_log_dir: PathBuf,
}

impl ServerFiles {
    /// Finds the directories, and checks that they belong together. Without `data_log_dir`, the one of the server's last run is used.
    pub(crate) fn open(data_dir: &Path, data_log_dir: Option<&Path>) -> Result<Self, ServerFilesError> {
        let files = Self::open_for_diagnosis(data_dir, data_log_dir)?;
        files.mismatch().map_or(Ok(files), |why| Err(ServerFilesError::Mismatch(why)))
    }

    /// Like [`Self::open`], for a caller that runs the server's checks itself in order to explain them.
    pub(crate) fn open_for_diagnosis(data_dir: &Path, data_log_dir: Option<&Path>) -> Result<Self, ServerFilesError> {
        require_version_dir(data_dir)?;
        // Logs beside the snapshots mean that the operator has moved them there, or that ZooKeeper has run since.
        let last_used = || last_log_dir(data_dir).filter(|_| !has_logs(data_dir));
        let separate = data_log_dir.map(Path::to_owned).or_else(last_used);
        let separate = separate.filter(|dir| !is_same_directory(&dir.join(VERSION_DIR), &data_dir.join(VERSION_DIR)));
        Ok(Self { data_dir: data_dir.to_owned(), data_log_dir: separate.unwrap_or_else(|| data_dir.to_owned()) })
    }

    /// Fails if the log directory has no `version-2`, as after the replacement of its disk.
    pub(crate) fn require_log_dir(self) -> Result<Self, ServerFilesError> {
        require_version_dir(&self.data_log_dir).map(|()| self)
    }

    pub(crate) fn has_logs(&self) -> bool {
        has_logs(&self.data_log_dir)
    }

    pub(crate) fn options(&self) -> RecoveryOptions {
        RecoveryOptions::new(&self.data_dir, &self.data_log_dir, false)
    }

    /// Ignores unreadable files, which the command reports if it needs them.
    fn mismatch(&self) -> Option<String> {
        let fs = &RealFileSystem;
        let options = self.options();
        let elsewhere = |used: &Path, why: &str| {
            format!("the server's transaction log is in {}, and {} {why}. Correct dataLogDir", used.display(), self.data_log_dir.display())
        };
        match check_log_dir(fs, &self.data_dir, &options.snap_dir, &options.log_dir) {
            Err(StorageError::LogElsewhere { ref before, .. }) if let Some(used) = before.parent().filter(|used| has_logs(used)) => {
                return Some(elsewhere(used, "lacks its newest transactions"));
            }
            Err(error @ StorageError::LogBeforeRestore { .. }) => return Some(error.to_string()),
            _ => {}
        }
        // For a mistyped log directory, `require_log_dir` has the better message.
        if options.log_dir.exists()
            && let Err(StorageError::Misplaced { path }) = check_misplaced_files(fs, &options)
        {
            return Some(format!(
                "{} cannot be the dataLogDir of {}, because {} would be in the wrong directory. Check that the directories belong to one \
                 server and are not swapped",
                self.data_log_dir.display(),
                self.data_dir.display(),
                path.display()
            ));
        }
        // An operator may have moved a stopped server's log, but a running server still writes where its lock file says.
        let is_running = |dir: &Path| is_in_use(fs, dir).unwrap_or(false);
        let other = last_log_dir(&self.data_dir).filter(|used| !is_same_directory(&used.join(VERSION_DIR), &options.log_dir));
        other.filter(|used| is_running(&self.data_dir) && is_running(used)).map(|used| elsewhere(&used, "is another directory"))
    }
}

/// The separate `dataLogDir` of the last run, if it exists on this host.
fn last_log_dir(data_dir: &Path) -> Option<PathBuf> {
    let noted = noted_log_dir(&RealFileSystem, &data_dir.join(VERSION_DIR).join(LOCK_NAME), data_dir).ok()??;
    noted.parent().filter(|_| noted.is_dir()).map(Path::to_owned)
}

fn has_logs(dir: &Path) -> bool {
    list_logs(&RealFileSystem, &dir.join(VERSION_DIR)).is_ok_and(|logs| !logs.is_empty())
}

fn require_version_dir(dir: &Path) -> Result<(), ServerFilesError> {
    let inner = dir.join(VERSION_DIR);
    let remedy = match dir.ends_with(VERSION_DIR) {
        true => ": give the directory above version-2",
        false => ". Run this on the server's host, and check dataDir, dataLogDir and their mounts",
    };
    let if_missing = format!("{} does not exist, so this is not the data directory of a server{remedy}", inner.display());
    directory::require(&inner, if_missing).map_err(ServerFilesError::Missing)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::Arc;

    use super::*;
    use crate::ids::Zxid;
    use crate::storage::{Directories, FileSystem, TxnLog, TxnLogOptions};

    /// Starts a server's storage below `root`, and logs `count` txns. The server runs until the result is dropped.
    fn run_server(root: &Path, data: &str, log: &str, count: i64) -> Directories {
        let fs: Arc<dyn FileSystem> = Arc::new(RealFileSystem);
        let directories = Directories::open(&fs, &root.join(data), &root.join(log), true).expect("free");
        fs::write(directories.snap_dir().join("snapshot.0"), "only its name is read").expect("writable");
        let options = TxnLogOptions { prealloc_size_bytes: 4096, size_limit_bytes: None, force_sync: false };
        let mut log = TxnLog::new(fs, directories.log_dir().to_owned(), options, Zxid::ZERO);
        let payload = |zxid: i64| [&[1; 12][..], &zxid.to_be_bytes(), &[1; 12]].concat();
        (1..=count).for_each(|zxid| log.append(Zxid(zxid), &payload(zxid)).expect("in order"));
        log.roll().expect("writable");
        directories
    }

    fn log_dir(root: &Path, data: &str, log: Option<&str>) -> Result<PathBuf, String> {
        let files = ServerFiles::open(&root.join(data), log.map(|log| root.join(log)).as_deref());
        files.map(|files| files.data_log_dir).map_err(|error| error.to_string())
    }

    #[test]
    fn every_spelling_of_a_data_directory_finds_its_log() {
        let root = tempfile::tempdir().expect("a directory");
        let root = root.path();
        let _server = run_server(root, "data", "log", 2);
        std::os::unix::fs::symlink("data", root.join("link")).expect("writable");
        for spelling in ["data", "link", "log/../data"] {
            assert_eq!(log_dir(root, spelling, None), Ok(root.join("log")));
            assert_eq!(log_dir(root, spelling, Some("data/../log")), Ok(root.join("data/../log")));
            assert!(log_dir(root, spelling, Some("data")).is_err_and(|why| why.contains("lacks its newest")), "{spelling}");
        }
    }

    #[test]
    fn a_copy_does_not_use_the_log_of_its_original() {
        let root = tempfile::tempdir().expect("a directory");
        let root = root.path();
        let server = run_server(root, "data", "log", 2);
        fs::create_dir_all(root.join("copy/version-2")).expect("writable");
        for name in [LOCK_NAME, "snapshot.0"] {
            fs::hard_link(server.snap_dir().join(name), root.join("copy/version-2").join(name)).expect("writable");
        }
        assert_eq!(log_dir(root, "copy", None), Ok(root.join("copy")));
    }

    #[test]
    fn the_directories_of_two_servers_are_not_paired() {
        let root = tempfile::tempdir().expect("a directory");
        let root = root.path();
        let _servers = [("one", "one", 9), ("two", "two", 2), ("three", "log3", 2), ("four", "log4", 9)]
            .map(|(data, log, count)| run_server(root, data, log, count));
        for (data, log, why) in [("two", "one", "wrong directory"), ("log3", "three", "swapped"), ("three", "log4", "another directory")] {
            let found = log_dir(root, data, Some(log));
            assert!(found.as_ref().is_err_and(|text| text.contains(why)), "{data} {log}: {found:?}");
        }
        assert_eq!(log_dir(root, "one", Some("two/../one")), Ok(root.join("one")));
    }
}
