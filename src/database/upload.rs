//! Validates, loads and rewrites a snapshot that an operator has uploaded for a restore.

use std::path::Path;
use std::sync::Arc;

use paddock_console::size;

use super::settings::DatabaseSettings;
use super::store::DiskStore;
use super::store::dir::Generation;
use super::store::load::write_through;
use crate::ids::{SessionId, Zxid};
use crate::proto::records::data::StatPersisted;
use crate::storage::{
    Directories, FileSystem, ReceiveError, ReceivedSnapshot, SnapshotReceiver, SnapshotVisitor, StorageError, compression_of,
    put_signature, read_snapshot,
};
use crate::tree::data_tree::DataTree;
use crate::tree::footprint::{CHANGED_STAT_BYTES, ZNODE_BYTES};
use crate::tree::snapshot_walk::Walked;

/// The tree and sessions of a snapshot.
pub(crate) struct Upload {
    pub(crate) tree: DataTree,
    pub(crate) sessions: Vec<(SessionId, i32)>,
    /// The highest zxid found in the snapshot.
    pub(crate) last_zxid: Zxid,
    /// The disk store generation that holds the tree, or `None` for the memory store.
    pub(crate) generation: Option<Generation>,
}

/// The result of the first pass over an uploaded snapshot.
#[derive(Default)]
struct UploadTotals {
    newest_zxid: i64,
    /// The memory that the znodes need in the memory store. The estimate errs low, so that no restore is refused that would fit.
    tree_bytes: u64,
}

impl SnapshotVisitor for UploadTotals {
    fn znode(&mut self, path: &str, data: Option<&[u8]>, _: i64, stat: StatPersisted) -> Result<(), String> {
        self.newest_zxid = self.newest_zxid.max(stat.czxid).max(stat.mzxid).max(stat.pzxid);
        let is_changed = stat.mzxid != stat.czxid || stat.pzxid != stat.czxid;
        let overhead = if is_changed { ZNODE_BYTES } else { ZNODE_BYTES - CHANGED_STAT_BYTES };
        let name = path.rsplit('/').next().unwrap_or_default();
        self.tree_bytes += overhead as u64 + (name.len() + data.map_or(0, <[u8]>::len)) as u64;
        Ok(())
    }
}

impl Upload {
    /// Validates the whole file before allocating memory for the tree, which must fit into `free_bytes` with the memory store.
    pub(crate) fn load(
        fs: &Arc<dyn FileSystem>,
        path: &Path,
        settings: &DatabaseSettings,
        store: Option<&DiskStore>,
        seed: u64,
        skips_sessions: bool,
        free_bytes: u64,
    ) -> Result<Self, String> {
        let explain = |error| match error {
            StorageError::SnapshotCorrupt { reason, .. } | StorageError::SnapshotNoTree { reason, .. } => {
                format!("the body is not a complete snapshot ({reason}); send a snapshot file unchanged, as with curl --data-binary @FILE")
            }
            other => other.to_string(),
        };
        let compression = compression_of(fs.as_ref(), path).map_err(explain)?;
        let mut totals = UploadTotals::default();
        let sections = read_snapshot(fs.as_ref(), path, compression, &mut totals).map_err(explain)?;
        let last_zxid = sections.last_zxid.unwrap_or_default().max(Zxid(totals.newest_zxid));
        let (generation, (mut tree, sessions)) = if let Some(store) = store {
            let (generation, state) = store.load_upload(path, compression, last_zxid, skips_sessions).map_err(explain)?;
            (Some(generation), state)
        } else if totals.tree_bytes > free_bytes {
            let [needed, free] = size::format_shortage(totals.tree_bytes, free_bytes);
            return Err(format!(
                "the snapshot needs at least {needed} of memory in addition to the current data, but only {free} are free. Give the server \
                 more memory, or stop the servers and use `paddock restore`"
            ));
        } else {
            let mut target = settings.empty_state(seed);
            target.reset(true);
            read_snapshot(fs.as_ref(), path, compression, &mut target).map_err(explain)?;
            target.snapshot_loaded(last_zxid, None);
            (None, target.finish())
        };
        tree.set_fuzzy(false);
        tree.get("/").ok_or("the snapshot has no root znode")?;
        let sessions = if skips_sessions { Vec::new() } else { sessions };
        Ok(Self { tree, sessions, last_zxid, generation })
    }

    /// Writes the tree through the code that receives a leader's snapshot, so that the followers' field size limit is enforced.
    pub(crate) fn write(
        &mut self,
        fs: &Arc<dyn FileSystem>,
        directories: &Directories,
        settings: &DatabaseSettings,
        field_bytes_max: u32,
    ) -> Result<ReceivedSnapshot, String> {
        write_through(&mut self.tree);
        let mut slice = Vec::new();
        let start = self.tree.begin_snapshot(&self.sessions, &mut slice);
        let mut receiver = SnapshotReceiver::new(Arc::clone(fs), directories.snap_dir(), start.zxid, settings.compression, field_bytes_max)
            .map_err(|error| error.to_string())?;
        let mut has_more = true;
        while has_more {
            has_more = self.tree.continue_snapshot(&start.walk, settings.slice_bytes, &mut slice) == Walked::More;
            if !has_more {
                put_signature(&mut slice);
            }
            receiver.write(&slice).map_err(|error| match error {
                ReceiveError::Malformed { reason, .. } => format!("the snapshot needs a larger jute.maxbuffer: {reason}"),
                ReceiveError::Storage(error) => error.to_string(),
            })?;
            slice.clear();
        }
        drop(self.tree.end_snapshot(&start.walk));
        receiver.finish().ok_or_else(|| "the snapshot was not written completely".to_owned())
    }
}
