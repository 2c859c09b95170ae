//! Reads and writes `paddock.loss`, which records that acknowledged txns may have been discarded.
//!
//! The file holds a zxid, whose meaning `zab/eligibility/data_loss.rs` defines. It must be durable before the evidence of the loss is
//! removed. The next txn makes it obsolete, so it never needs to be deleted.

use std::path::Path;

use crate::ids::Zxid;
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::FileSystem;
use crate::storage::inventory;
use crate::storage::names::remove_if_there;
use crate::storage::whole_file;

pub(crate) const NAME: &str = inventory::LOSS;
/// A placeholder that is stored before a truncation whose resulting last zxid is not yet known. The next startup replaces it.
pub(crate) const UNKNOWN_END: Zxid = Zxid(i64::MAX);
const BYTES_MAX: usize = 64;

/// Durably replaces the record. `None` removes it.
pub(crate) fn store(fs: &dyn FileSystem, snap_dir: &Path, record: Option<Zxid>) -> Result<(), StorageError> {
    match record {
        Some(zxid) => whole_file::write(fs, &snap_dir.join(NAME), format!("{zxid} {zxid}\n").as_bytes()),
        None => remove_if_there(fs, snap_dir, NAME).map(drop),
    }
}

/// Reads the record. The file holds the zxid twice, so that corruption cannot revive an obsolete record. A corrupt file is ignored.
pub(crate) fn read(fs: &dyn FileSystem, snap_dir: &Path) -> Result<Option<Zxid>, StorageError> {
    let path = snap_dir.join(NAME);
    if !fs.exists(&path).context("look for", &path)? {
        return Ok(None);
    }
    let mut bytes = [0; BYTES_MAX];
    let length = fs.open(&path).context("open", &path)?.read_at(&mut bytes, 0).context("read", &path)?;
    let record = parse(&String::from_utf8_lossy(&bytes[..length]));
    if record.is_none() {
        tracing::warn!(file = %path.display(), "ignoring a corrupt record of data loss: restart all clients if the loss was recent");
    }
    Ok(record)
}

fn parse(text: &str) -> Option<Zxid> {
    let (first, second) = text.trim_end().split_once(' ')?;
    let zxid = i64::from_str_radix(first.strip_prefix("0x")?, 16).ok()?;
    (first == second && zxid >= 0).then_some(Zxid(zxid))
}
