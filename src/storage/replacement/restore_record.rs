//! Reads and writes `paddock.restored`, which keeps a restored member from outvoting intact members (`zab/eligibility/restore.rs`).
//!
//! The file names the data that the restore wrote. Any synchronization changes that data or its epoch, so the file never needs to be deleted.
//!
//! Whether the restore may roll back other voters, or keeps the sessions, is in a second file. Release 0.9.0 also stored the voters with
//! later txns there and in `paddock.newer-voters`. Neither needs to be read, because a member without consent waits for every voter.

use std::path::Path;

use crate::ids::{Epoch, Zxid};
use crate::storage::directory::VERSION_DIR;
use crate::storage::epoch_file::{self, CURRENT_EPOCH};
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::FileSystem;
use crate::storage::inventory;
use crate::storage::{remove_if_there, whole_file};
use crate::zab::{RestoreRecord, TreeDigest};

pub(crate) const NAME: &str = inventory::RESTORED;
const ROLLBACK_NAME: &str = inventory::ROLLBACK;
const CONFIRMED: &str = "confirmed";
const KEEPS_SESSIONS: &str = "keeps-sessions";
const BYTES_MAX: usize = 256;

/// The content of the file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Stored {
    Missing,
    Corrupt,
    Intact(RestoreRecord),
}

pub(crate) fn store(fs: &dyn FileSystem, snap_dir: &Path, record: &RestoreRecord) -> Result<(), StorageError> {
    whole_file::write(fs, &snap_dir.join(NAME), line(record).as_bytes())?;
    match record.is_rollback.then_some(CONFIRMED).or(record.keeps_sessions.then_some(KEEPS_SESSIONS)) {
        Some(intent) => whole_file::write(fs, &snap_dir.join(ROLLBACK_NAME), format!("{intent}\n").as_bytes()),
        None => remove_if_there(fs, snap_dir, ROLLBACK_NAME).map(drop),
    }
}

pub(crate) fn read(fs: &dyn FileSystem, snap_dir: &Path) -> Result<Stored, StorageError> {
    let path = snap_dir.join(NAME);
    if !fs.exists(&path).context("look for", &path)? {
        return Ok(Stored::Missing);
    }
    let text = |path: &Path| String::from_utf8_lossy(&whole_file::read(fs, path, BYTES_MAX).unwrap_or_default()).into_owned();
    let Some(record) = parse(&text(&path)) else { return Ok(Stored::Corrupt) };
    // A missing or corrupt file gives no consent, and ends the sessions.
    let intent = text(&snap_dir.join(ROLLBACK_NAME));
    let intent = intent.trim_end();
    Ok(Stored::Intact(RestoreRecord { is_rollback: intent == CONFIRMED, keeps_sessions: intent == KEEPS_SESSIONS, ..record }))
}

/// Whether data that was moved aside beside `snap_dir` has already run on an earlier restore of the same data. The operator then meant to
/// discard the history that started from that restore, instead of joining it late.
pub(crate) fn is_repeated(fs: &dyn FileSystem, snap_dir: &Path) -> bool {
    let Ok(Stored::Intact(own)) = read(fs, snap_dir) else { return false };
    let entries = snap_dir.parent().and_then(|data_dir| data_dir.read_dir().ok()).into_iter().flatten().flatten();
    entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(VERSION_DIR)).map(|entry| entry.path()).any(|dir| {
        let Ok(Stored::Intact(old)) = read(fs, &dir) else { return false };
        let epoch = epoch_file::read(fs, &dir, CURRENT_EPOCH).ok().flatten().map(Epoch);
        old.data == own.data && old.restored_ms != own.restored_ms && epoch > Some(old.current_epoch)
    })
}

fn line(record: &RestoreRecord) -> String {
    let RestoreRecord { data, current_epoch, restored_ms, started_ms, .. } = record;
    let started = started_ms.map_or("-".to_owned(), |ms| ms.to_string());
    let fields = format!("{} {:#x} {} {restored_ms} {started}", data.zxid, data.value, current_epoch.0);
    format!("{fields} {:#x}\n", crc32fast::hash(fields.as_bytes()))
}

fn parse(text: &str) -> Option<RestoreRecord> {
    let [zxid, digest, epoch, restored, started, _checksum] = text.split_whitespace().collect::<Vec<_>>()[..] else { return None };
    let hex = |field: &str| u64::from_str_radix(field.strip_prefix("0x")?, 16).ok();
    let record = RestoreRecord {
        data: TreeDigest { zxid: Zxid(hex(zxid)?.try_into().ok()?), value: hex(digest)? },
        current_epoch: Epoch(epoch.parse().ok()?),
        restored_ms: restored.parse().ok()?,
        started_ms: started.parse().ok(),
        is_rollback: false,
        keeps_sessions: false,
    };
    (line(&record).trim_end() == text.trim_end()).then_some(record)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consent_reads_back_and_leaves_the_released_file_unchanged() {
        let dir = tempfile::tempdir().expect("a directory");
        let fs = &crate::storage::RealFileSystem;
        let plain = RestoreRecord::new(TreeDigest { zxid: Zxid(9), value: 1 }, Epoch(0), 5);
        for record in [RestoreRecord { is_rollback: true, ..plain }, RestoreRecord { keeps_sessions: true, ..plain }, plain] {
            store(fs, dir.path(), &record).expect("writable");
            assert_eq!(read(fs, dir.path()).expect("readable"), Stored::Intact(record));
            assert_eq!(std::fs::read_to_string(dir.path().join(NAME)).expect("readable"), line(&plain));
        }
        std::fs::write(dir.path().join(ROLLBACK_NAME), "confirmeb").expect("writable");
        assert_eq!(read(fs, dir.path()).expect("readable"), Stored::Intact(plain));
    }

    #[test]
    fn a_restore_is_repeated_only_if_the_old_data_has_run_on_the_same_restore() {
        let fs = &crate::storage::RealFileSystem;
        let record = |value, restored_ms| RestoreRecord::new(TreeDigest { zxid: Zxid(9), value }, Epoch(3), restored_ms);
        for (old, epoch, expected) in [(record(1, 5), "101", true), (record(1, 5), "3", false), (record(2, 5), "101", false)] {
            let dir = tempfile::tempdir().expect("a directory");
            let [own_dir, old_dir] = ["version-2", "version-2.before"].map(|name| dir.path().join(name));
            for (dir, record, epoch) in [(&own_dir, record(1, 6), "101"), (&old_dir, old, epoch)] {
                std::fs::create_dir(dir).expect("writable");
                store(fs, dir, &record).expect("writable");
                std::fs::write(dir.join(CURRENT_EPOCH), epoch).expect("writable");
            }
            assert_eq!(is_repeated(fs, &own_dir), expected, "{old:?} in epoch {epoch}");
        }
    }

    #[test]
    fn a_record_reads_back_and_any_changed_byte_is_detected() {
        let pending = RestoreRecord::new(TreeDigest { zxid: Zxid(0x2_0000_0009), value: u64::MAX }, Epoch(3), 1_800_000_000_000);
        for record in [pending, RestoreRecord { started_ms: Some(1_800_000_000_001), ..pending }] {
            let text = line(&record);
            assert_eq!(parse(&text), Some(record));
            for index in 0..text.len() - 1 {
                let mut bytes = text.clone().into_bytes();
                bytes[index] ^= 1;
                assert_eq!(parse(&String::from_utf8_lossy(&bytes)), None, "byte {index}");
            }
        }
    }
}
