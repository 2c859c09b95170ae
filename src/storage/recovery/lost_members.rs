//! The list of members that `paddock repair --force-new-ensemble` has removed. The server reports these members if they make contact,
//! because they can form a second ensemble. No decision depends on the list.

use std::collections::BTreeSet;
use std::path::Path;

use crate::ids::ServerId;
use crate::storage::error::StorageError;
use crate::storage::fs::FileSystem;
use crate::storage::inventory;
use crate::storage::whole_file;

/// This file in the snapshot directory has one decimal server id per line.
pub(crate) const NAME: &str = inventory::LOST_MEMBERS;
const BYTES_MAX: usize = 64 << 10;

pub(crate) fn store(fs: &dyn FileSystem, snap_dir: &Path, members: &BTreeSet<ServerId>) -> Result<(), StorageError> {
    let lines: Vec<String> = members.iter().map(|sid| format!("{sid}\n")).collect();
    whole_file::write(fs, &snap_dir.join(NAME), lines.concat().as_bytes())
}

/// A missing or unreadable file counts as an empty list.
pub(crate) fn read(fs: &dyn FileSystem, snap_dir: &Path) -> BTreeSet<ServerId> {
    let bytes = whole_file::read(fs, &snap_dir.join(NAME), BYTES_MAX).unwrap_or_default();
    String::from_utf8_lossy(&bytes).lines().filter_map(|line| line.parse().ok().map(ServerId)).collect()
}
