//! Keeps a purge from deleting the log that a synchronizing learner still needs.
//!
//! The server names the oldest needed zxid in an empty file, so that `paddock purge` in another process sees it too. The file need not be
//! durable: a crash ends every synchronization, and startup removes the file as a temporary one.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::ids::Zxid;
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::FileSystem;
use crate::storage::names::{needed_log_name, parse_needed_log_name};

/// The marker file of a running server. Dropping this value removes the file.
pub(crate) struct NeededLog {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    after: Zxid,
}

impl NeededLog {
    /// Marks the txn `after` and all later txns as needed.
    pub(crate) fn mark(fs: &Arc<dyn FileSystem>, log_dir: &Path, after: Zxid) -> Result<Self, StorageError> {
        let path = log_dir.join(needed_log_name(after));
        fs.create(&path).context("create", &path)?;
        Ok(Self { fs: Arc::clone(fs), path, after })
    }

    pub(crate) fn after(&self) -> Zxid {
        self.after
    }
}

impl Drop for NeededLog {
    fn drop(&mut self) {
        if let Err(error) = self.fs.remove(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "cannot remove this file, which keeps purges from deleting later logs");
        }
    }
}

/// Lowers `base`, the zxid from which a purge keeps all files, to the oldest zxid that a learner needs.
pub(in crate::storage) fn lower_base(fs: &dyn FileSystem, log_dir: &Path, base: Option<Zxid>) -> Result<Option<Zxid>, StorageError> {
    let names = fs.list(log_dir).context("list", log_dir)?;
    Ok(names.iter().filter_map(|name| parse_needed_log_name(name)).chain(base).min())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::tests::{write_log, write_snapshot};
    use crate::storage::{Compression, Directories, RealFileSystem, Retention, list_logs, purge};

    #[test]
    fn only_a_short_volume_purges_the_log_that_a_learner_needs() {
        let temporary = tempfile::tempdir().expect("a directory");
        let fs: Arc<dyn FileSystem> = Arc::new(RealFileSystem);
        let directories = Directories::open(&fs, temporary.path(), temporary.path(), true).expect("free");
        let dir = directories.log_dir();
        for first in [1, 11, 21, 31, 41, 51, 61] {
            write_log(dir, first, first + 9);
            write_snapshot(dir, first + 4, Compression::None);
        }
        let oldest = || list_logs(fs.as_ref(), dir).expect("readable")[0].0.0;
        let needed = NeededLog::mark(&fs, dir, Zxid(13)).expect("writable");
        purge(fs.as_ref(), dir, dir, Retention::of_snapshots(3), directories.files()).expect("removable");
        assert_eq!(oldest(), 11);
        let _later = NeededLog::mark(&fs, dir, Zxid(21)).expect("writable");
        drop(needed);
        purge(fs.as_ref(), dir, dir, Retention::of_snapshots(3), directories.files()).expect("removable");
        assert_eq!(oldest(), 21);
        let short = Retention { keeps_learner_log: false, ..Retention::of_snapshots(3) };
        purge(fs.as_ref(), dir, dir, short, directories.files()).expect("removable");
        assert_eq!(oldest(), 41);
    }
}
