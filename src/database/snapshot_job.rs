//! Writes a snapshot of the tree in slices, while the server keeps processing requests.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::settings::DatabaseSettings;
use crate::ids::{SessionId, Zxid};
use crate::replica::Shared;
use crate::storage::{Directories, FileSystem, Sections, SnapshotWriter, StorageError};
use crate::tree::data_tree::DataTree;
use crate::tree::digest::DIGEST_VERSION;
use crate::tree::snapshot_walk::{SnapshotStart, WalkId, Walked};

/// A callback that receives the description of any in-memory corruption that a snapshot walk detects.
pub(crate) type OnWrongTree = Option<Box<dyn Fn(&str) + Send + Sync>>;

/// A snapshot being written, slice by slice. If it is dropped before `finish`, it leaves no file behind.
pub struct SnapshotJob {
    /// `None` after the last znode.
    walk: Option<TreeWalk>,
    zxid: Zxid,
    sections: Sections,
    writer: SnapshotWriter,
    slice: Vec<u8>,
    slice_bytes: usize,
}

impl SnapshotJob {
    /// Creates the file for a snapshot that was already begun on the tree. `head` holds the encoded sessions and ACLs.
    ///
    /// # Errors
    /// When the file cannot be created. The snapshot of the tree is ended then.
    pub fn new(
        fs: &Arc<dyn FileSystem>,
        directories: &Directories,
        settings: &DatabaseSettings,
        shared: Arc<Shared>,
        start: SnapshotStart,
        head: Vec<u8>,
    ) -> Result<Self, StorageError> {
        let sections = sections(settings, &start);
        let walk = TreeWalk { shared, id: start.walk, on_wrong_tree: None };
        let writer = SnapshotWriter::new(Arc::clone(fs), directories.snap_dir(), start.zxid, settings.compression)?;
        Ok(Self { walk: Some(walk), zxid: start.zxid, sections, writer, slice: head, slice_bytes: settings.slice_bytes })
    }

    pub(crate) fn guarded(mut self, on_wrong_tree: OnWrongTree) -> Self {
        if let Some(walk) = &mut self.walk {
            walk.on_wrong_tree = on_wrong_tree;
        }
        self
    }

    /// The zxid of the last txn in the snapshot.
    #[must_use]
    pub(crate) fn zxid(&self) -> Zxid {
        self.zxid
    }

    /// Writes the next slice. Returns whether there are more.
    ///
    /// # Errors
    /// Fails if the write fails, or if the tree was replaced or is corrupt.
    pub fn step(&mut self) -> Result<bool, StorageError> {
        let Some(walk) = &self.walk else { return Ok(false) };
        let walked = walk.advance(self.slice_bytes, &mut self.slice);
        match walked {
            Walked::More => {}
            Walked::Whole => self.walk = None,
            Walked::Ended => return Err(StorageError::SnapshotAborted { zxid: self.zxid }),
        }
        self.writer.write(&self.slice)?;
        self.slice.clear();
        Ok(walked == Walked::More)
    }

    /// Writes the remaining slices and makes the snapshot durable. Returns its zxid and path.
    ///
    /// # Errors
    /// Fails if a step or a disk operation fails. The snapshot is then not created.
    pub fn finish(mut self) -> Result<(Zxid, PathBuf), StorageError> {
        while self.step()? {}
        Ok((self.zxid, self.writer.finish(self.sections)?))
    }
}

fn sections(settings: &DatabaseSettings, start: &SnapshotStart) -> Sections {
    Sections {
        digest: settings.with_digest.then_some((start.zxid, DIGEST_VERSION, start.digest as i64)),
        last_zxid: settings.with_last_zxid.then_some(start.zxid),
    }
}

/// Writes a snapshot of a tree that is not shared.
pub(crate) fn write_tree(
    fs: &Arc<dyn FileSystem>,
    dir: &Path,
    settings: &DatabaseSettings,
    tree: &mut DataTree,
    sessions: &[(SessionId, i32)],
) -> Result<PathBuf, StorageError> {
    let mut slice = Vec::new();
    let start = tree.begin_snapshot(sessions, &mut slice);
    let mut writer = SnapshotWriter::new(Arc::clone(fs), dir, start.zxid, settings.compression)?;
    let mut has_more = true;
    while has_more {
        has_more = tree.continue_snapshot(&start.walk, settings.slice_bytes, &mut slice) == Walked::More;
        if start.walk.fault().is_some() {
            return Err(StorageError::DigestMismatch { dir: dir.to_path_buf(), zxid: start.zxid });
        }
        writer.write(&slice)?;
        slice.clear();
    }
    drop(tree.end_snapshot(&start.walk));
    writer.finish(sections(settings, &start))
}

/// A walk over the tree as of one zxid. Until it is dropped, the tree keeps the old state of each unvisited znode that changes.
pub(crate) struct TreeWalk {
    pub(crate) shared: Arc<Shared>,
    pub(crate) id: WalkId,
    pub(crate) on_wrong_tree: OnWrongTree,
}

impl TreeWalk {
    /// Appends about `bytes` of encoded znodes. A disk store is read without the tree's lock. Corruption ends the walk without output.
    pub(crate) fn advance(&self, bytes: usize, out: &mut Vec<u8>) -> Walked {
        let walked =
            self.id.continue_unlocked(bytes, out).unwrap_or_else(|| self.shared.tree.read().continue_snapshot(&self.id, bytes, out));
        let Some(fault) = self.id.fault() else { return walked };
        out.clear();
        self.on_wrong_tree.iter().for_each(|tell| tell(fault));
        Walked::Ended
    }
}

impl Drop for TreeWalk {
    fn drop(&mut self) {
        let ended = self.shared.tree.write().end_snapshot(&self.id);
        drop(ended);
    }
}
