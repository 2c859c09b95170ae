//! Reads and writes `paddock.members`, the membership under which this server last synchronized (`zab/membership_record.rs`).
//!
//! The first two lines are `currentEpoch=N` and `myid=N`. The rest has the format of `/zookeeper/config`. Deleting the file is an
//! operator's consent to any membership.

use std::path::Path;

use bytes::Bytes;

use crate::ids::{Epoch, ServerId};
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::FileSystem;
use crate::storage::names::remove_if_there;
use crate::storage::{inventory, whole_file};

pub(crate) const NAME: &str = inventory::MEMBERS;
const BYTES_MAX: usize = 2 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MembershipFile {
    pub(crate) epoch: Epoch,
    pub(crate) own: ServerId,
    pub(crate) lines: Bytes,
}

/// Each leader change waits for this write, and usually changes only the epoch. That change needs one device write instead of five.
pub(crate) fn store(fs: &dyn FileSystem, snap_dir: &Path, file: &MembershipFile) -> Result<(), StorageError> {
    let path = snap_dir.join(NAME);
    let first_line = format!("currentEpoch={}\n", file.epoch.0);
    let rest = [format!("myid={}\n", file.own).as_bytes(), &file.lines, b"\n"].concat();
    let is_same_rest = whole_file::read(fs, &path, BYTES_MAX).is_ok_and(|old| old.get(first_line.len()..) == Some(&rest));
    // A disk writes one sector atomically. A hard link belongs to a copy of the directory, which must not change.
    if is_same_rest
        && let Ok(mut existing) = fs.open_write(&path)
        && existing.has_one_name()
    {
        existing.write_all_at(first_line.as_bytes(), 0).context("write", &path)?;
        return existing.sync_data().context("sync", &path);
    }
    whole_file::write(fs, &path, &[first_line.as_bytes(), &rest].concat())
}

/// Returns whether the file existed.
pub(crate) fn remove(fs: &dyn FileSystem, snap_dir: &Path) -> Result<bool, StorageError> {
    remove_if_there(fs, snap_dir, NAME)
}

/// A corrupt file counts as missing. The next synchronization rewrites it.
pub(crate) fn read(fs: &dyn FileSystem, snap_dir: &Path) -> Option<MembershipFile> {
    let text = String::from_utf8(whole_file::read(fs, &snap_dir.join(NAME), BYTES_MAX).ok()?).ok()?;
    let (epoch, rest) = text.strip_prefix("currentEpoch=")?.split_once("\nmyid=")?;
    let (own, lines) = rest.split_once('\n')?;
    let lines = Bytes::copy_from_slice(lines.strip_suffix('\n')?.as_bytes());
    Some(MembershipFile { epoch: Epoch(epoch.parse::<i32>().ok()?.into()), own: ServerId(own.parse().ok()?), lines })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::RealFileSystem;

    #[test]
    fn a_new_epoch_is_written_in_place_unless_a_copy_shares_the_file() {
        use std::os::unix::fs::MetadataExt;
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join(NAME);
        let inode_after = |epoch, lines: &'static str| {
            let file = MembershipFile { epoch: Epoch(epoch), own: ServerId(2), lines: Bytes::from(lines) };
            store(&RealFileSystem, dir.path(), &file).expect("writable");
            assert_eq!(read(&RealFileSystem, dir.path()), Some(file));
            path.metadata().expect("it exists").ino()
        };
        let first = inode_after(8, "server.2=a:1:2");
        assert_eq!(inode_after(9, "server.2=a:1:2"), first);
        let longer = inode_after(10, "server.2=a:1:2");
        assert_ne!(longer, first);
        assert_ne!(inode_after(11, "server.2=b:1:2"), longer);
        let copy = tempfile::tempdir_in(dir.path()).expect("a directory");
        std::fs::hard_link(&path, copy.path().join(NAME)).expect("one file system");
        inode_after(12, "server.2=b:1:2");
        assert_eq!(read(&RealFileSystem, copy.path()).map(|file| file.epoch), Some(Epoch(11)));
    }

    #[test]
    fn the_format_is_stable_and_a_corrupt_file_counts_as_missing() {
        let dir = tempfile::tempdir().expect("a directory");
        let lines = Bytes::from_static(b"server.2=a:1:2:participant\nversion=0");
        let file = MembershipFile { epoch: Epoch(7), own: ServerId(2), lines };
        store(&RealFileSystem, dir.path(), &file).expect("writable");
        let stored = std::fs::read(dir.path().join(NAME)).expect("readable");
        assert_eq!(stored, b"currentEpoch=7\nmyid=2\nserver.2=a:1:2:participant\nversion=0\n");
        assert_eq!(read(&RealFileSystem, dir.path()), Some(file));
        for corrupt in [&b""[..], &stored[..stored.len() - 1], &stored[1..], &[0xff; 100]] {
            std::fs::write(dir.path().join(NAME), corrupt).expect("writable");
            assert_eq!(read(&RealFileSystem, dir.path()), None);
        }
    }
}
