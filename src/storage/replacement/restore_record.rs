//! Reads and writes `paddock.restored`, which keeps a restored member from outvoting intact members (`zab/eligibility/restore.rs`).
//!
//! The file names the data that the restore wrote. Any synchronization changes that data or its epoch, so the file never needs to be deleted.

use std::path::Path;

use crate::ids::{Epoch, Zxid};
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::FileSystem;
use crate::storage::whole_file;
use crate::zab::{RestoreRecord, TreeDigest};

pub(crate) const NAME: &str = "paddock.restored";
const BYTES_MAX: usize = 256;

/// The content of the file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Stored {
    Missing,
    Corrupt,
    Intact(RestoreRecord),
}

pub(crate) fn store(fs: &dyn FileSystem, snap_dir: &Path, record: &RestoreRecord) -> Result<(), StorageError> {
    whole_file::write(fs, &snap_dir.join(NAME), line(record).as_bytes())
}

pub(crate) fn read(fs: &dyn FileSystem, snap_dir: &Path) -> Result<Stored, StorageError> {
    let path = snap_dir.join(NAME);
    if !fs.exists(&path).context("look for", &path)? {
        return Ok(Stored::Missing);
    }
    let bytes = whole_file::read(fs, &path, BYTES_MAX).unwrap_or_default();
    Ok(parse(&String::from_utf8_lossy(&bytes)).map_or(Stored::Corrupt, Stored::Intact))
}

fn line(record: &RestoreRecord) -> String {
    let RestoreRecord { data, current_epoch, restored_ms, started_ms } = record;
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
    };
    (line(&record).trim_end() == text.trim_end()).then_some(record)
}

#[cfg(test)]
mod tests {
    use super::*;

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
