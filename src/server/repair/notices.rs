//! Reports a replaced restore or possibly lost writes as a finding.
//!
//! These events are over within seconds, but the operator must learn of them even after a restart. Each is therefore stored as one sentence
//! in a file in `version-2`, which remains a finding until the operator deletes it or a week has passed. No decision depends on these files.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::config::StorageSettings;
use crate::findings::{self, Code, Finding};
use crate::ids::Zxid;
use crate::storage::directory::VERSION_DIR;
use crate::storage::inventory::Treatment;
use crate::storage::{RealFileSystem, whole_file};

const CODES: [Code; 2] = [Code::RestoreReplaced, Code::DataLoss];
const LIFETIME: Duration = Duration::from_secs(7 * 24 * 3600);
const BYTES_MAX: usize = 1000;
/// A finding names only the newest directories, because its length is limited.
const DIRECTORIES_MAX: usize = 4;

/// An event that may have cost data. Each zxid is the last txn of the data concerned.
#[derive(Clone, Copy)]
pub(in crate::server) enum Notice {
    RestoreReplaced(Zxid),
    DataReplaced(Zxid),
    RecoveredFrom(Zxid),
}

impl Notice {
    /// A failure is only logged, because it must not stop a recovery.
    pub(in crate::server) fn store(self, snap_dir: &Path) {
        let (code, text) = match self {
            Self::RestoreReplaced(last) => (
                Code::RestoreReplaced,
                format!(
                    "the restore of this member to transaction {last} did not take effect, and was replaced by the leader's data. \
                     If the data is not what you intended, stop all members, and restore each to the same transaction"
                ),
            ),
            Self::DataReplaced(last) => (
                Code::DataLoss,
                format!(
                    "after a restore or recovery of the other members, the leader's data replaced this server's, which ended at \
                     transaction {last}. The old files may be the only copy of acknowledged writes"
                ),
            ),
            Self::RecoveredFrom(last) => (
                Code::DataLoss,
                format!(
                    "a recovery continued from transaction {last} and ended all sessions, so later acknowledged writes may be lost. A \
                     backup, an archive or another member's old files may have them"
                ),
            ),
        };
        if let Err(error) = whole_file::write(&RealFileSystem, &path(snap_dir, code), format!("{text}\n").as_bytes()) {
            tracing::warn!(%error, "cannot store this finding: {text}");
        }
    }
}

fn path(snap_dir: &Path, code: Code) -> PathBuf {
    snap_dir.join(format!("paddock.{}", code.name()))
}

/// Updates the findings from the files.
pub(in crate::server) fn report(storage: &StorageSettings) {
    for code in CODES {
        findings::set(code, "", describe(storage, code));
    }
}

/// Reads the findings from the files, which exist before the server serves. The server itself reports them up to two seconds later.
pub(crate) fn stored_notices(storage: &StorageSettings) -> Vec<Finding> {
    CODES.into_iter().filter_map(|code| Some(Finding::new(code, &describe(storage, code)?))).collect()
}

fn describe(storage: &StorageSettings, code: Code) -> Option<String> {
    let StorageSettings { data_dir, data_log_dir: log_dir, .. } = storage;
    let file = path(&data_dir.join(VERSION_DIR), code);
    file.metadata().ok()?.modified().ok().filter(|stored| stored.elapsed().unwrap_or_default() < LIFETIME)?;
    let bytes = whole_file::read(&RealFileSystem, &file, BYTES_MAX).ok()?;
    let kept = match kept_directories([data_dir, &storage.store_dir()]).join(", ") {
        none if none.is_empty() => "This server has kept no old files".to_owned(),
        names if log_dir == data_dir => format!("Old files are kept in {names}"),
        names => format!("Old files are kept in {names}, and their logs in {}", log_dir.display()),
    };
    Some(format!("{}. {kept}. To dismiss this finding, delete {}", String::from_utf8_lossy(&bytes).trim_end(), file.display()))
}

/// The list is not stored with the event, because the next repair renames `version-2.damaged`.
fn kept_directories(parents: [&Path; 2]) -> Vec<String> {
    let mut kept = parents.map(|parent| Treatment::HoldsOldData.entries_in(parent)).concat();
    kept.sort_by_cached_key(|dir| dir.metadata().and_then(|found| found.modified()).ok());
    kept.iter().rev().take(DIRECTORIES_MAX).map(|dir| dir.display().to_string()).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn a_notice_names_the_kept_files_for_a_week() {
        let dir = tempfile::tempdir().expect("a directory");
        let snap_dir = dir.path().join(VERSION_DIR);
        let storage = crate::config::Config::embedded_default(dir.path()).storage;
        let finding = |code| describe(&storage, code);
        fs::create_dir(&snap_dir).and_then(|()| fs::create_dir(dir.path().join("version-2.kept.1"))).expect("writable");
        Notice::RestoreReplaced(Zxid(0x2a)).store(&snap_dir);
        let text = finding(Code::RestoreReplaced).expect("it was stored");
        assert!(text.contains("0x2a") && text.contains("version-2.kept.1"), "{text}");
        assert_eq!(finding(Code::DataLoss), None);
        let file = fs::File::open(path(&snap_dir, Code::RestoreReplaced)).expect("it was stored");
        file.set_modified(SystemTime::now() - LIFETIME).expect("writable");
        assert_eq!(finding(Code::RestoreReplaced), None);
    }
}
