//! Reads and writes `paddock.alone`, which records that this server has not served with other voters since it ran alone.
//!
//! Empty servers that join such a server are new rather than wiped, so the growth loses nothing and must end no session. Ignoring a corrupt
//! file is safe: the servers then wait for all voters, and treat the growth as a recovery.

use std::path::Path;

use crate::ids::Epoch;
use crate::storage::error::StorageError;
use crate::storage::fs::FileSystem;
use crate::storage::inventory;
use crate::storage::names::remove_if_there;
use crate::storage::{epoch_file, whole_file};

const NAME: &str = inventory::ALONE;
/// The files of releases up to 0.6.0, each with the value of [`RanAlone::was_voter`] that it stands for. They contain only the epoch.
const RELEASED: [(&str, bool); 2] = [(inventory::SOLE, true), (inventory::STANDALONE, false)];
const VOTER: &str = "voter";
const STANDALONE: &str = "standalone";
const BYTES_MAX: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RanAlone {
    /// The last epoch in which the server ran alone. A txn of a later epoch makes the record obsolete.
    pub(crate) epoch: Epoch,
    /// The server was the only voter. Otherwise it was standalone, which a member of a larger ensemble can also be by mistake.
    pub(crate) was_voter: bool,
}

/// Durably replaces the record. `None` removes it.
pub(crate) fn store(fs: &dyn FileSystem, snap_dir: &Path, record: Option<RanAlone>) -> Result<(), StorageError> {
    match record {
        Some(RanAlone { epoch, was_voter }) => {
            let role = if was_voter { VOTER } else { STANDALONE };
            whole_file::write(fs, &snap_dir.join(NAME), format!("{} {role}\n", epoch.0).as_bytes())?;
        }
        None => drop(remove_if_there(fs, snap_dir, NAME)?),
    }
    RELEASED.iter().try_for_each(|(name, _)| remove_if_there(fs, snap_dir, name).map(drop))
}

/// Returns the latest record, which an older release may have written after a downgrade.
pub(crate) fn read(fs: &dyn FileSystem, snap_dir: &Path) -> Option<RanAlone> {
    let released = RELEASED
        .iter()
        .filter_map(|&(name, was_voter)| Some(RanAlone { epoch: Epoch(epoch_file::read(fs, snap_dir, name).ok()??), was_voter }));
    let bytes = whole_file::read(fs, &snap_dir.join(NAME), BYTES_MAX).unwrap_or_default();
    released.chain(parse(&String::from_utf8_lossy(&bytes))).max()
}

fn parse(text: &str) -> Option<RanAlone> {
    let (epoch, role) = text.trim_end().split_once(' ').filter(|(_, role)| [VOTER, STANDALONE].contains(role))?;
    Some(RanAlone { epoch: Epoch(epoch.parse::<i32>().ok()?.into()), was_voter: role == VOTER })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::RealFileSystem;

    #[test]
    fn the_files_of_released_versions_are_read_and_replaced() {
        for (name, was_voter) in RELEASED {
            let dir = tempfile::tempdir().expect("a directory");
            std::fs::write(dir.path().join(name), "7").expect("writable");
            assert_eq!(read(&RealFileSystem, dir.path()), Some(RanAlone { epoch: Epoch(7), was_voter }));
            for record in [Some(RanAlone { epoch: Epoch(0), was_voter }), None] {
                store(&RealFileSystem, dir.path(), record).expect("writable");
                assert_eq!(read(&RealFileSystem, dir.path()), record);
            }
        }
    }
}
