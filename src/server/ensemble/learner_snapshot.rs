//! Streams a snapshot to a learner (SNAP synchronization). The tree is serialized in chunks, so that writes can continue in between.

use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use crate::database::TreeWalk;
use crate::ids::Zxid;
use crate::net::peers::SnapshotSource;
use crate::server::disk::snapshots::Snapshots;
use crate::storage::put_signature;
use crate::tree::snapshot_walk::Walked;

/// A disk store cannot free overwritten values until a transfer ends. After this time, a transfer therefore continues only while the
/// volumes have space.
const VIEW_TIME_MAX: Duration = Duration::from_secs(2 * 3600);

/// A consistent snapshot of the state at `zxid`, serialized on demand.
pub(crate) struct LearnerSnapshot {
    pub(crate) walk: TreeWalk,
    pub(crate) zxid: Zxid,
    /// Sessions and ACLs, which precede the znodes.
    pub(crate) head: Vec<u8>,
    /// Bytes of znodes copied under one hold of the tree's read lock.
    pub(crate) slice_bytes: usize,
    /// When the snapshot of the disk store began, for [`VIEW_TIME_MAX`]. `None` with the memory store.
    pub(crate) store_view: Option<(Instant, Snapshots)>,
}

impl LearnerSnapshot {
    fn holds_needed_space(&self) -> bool {
        let Some((opened, snapshots)) = &self.store_view else { return false };
        opened.elapsed() > VIEW_TIME_MAX && snapshots.budget.is_short.load(Relaxed)
    }
}

impl SnapshotSource for LearnerSnapshot {
    fn next_slice(&mut self, out: &mut Vec<u8>) -> io::Result<bool> {
        if !self.head.is_empty() {
            out.append(&mut self.head);
            return Ok(true);
        }
        if self.holds_needed_space() {
            let hours = VIEW_TIME_MAX.as_secs() / 3600;
            let text =
                format!("this server's disk space is low, and the snapshot has taken over {hours} hours. Enlarge the store's volume");
            return Err(io::Error::other(text));
        }
        match self.walk.advance(self.slice_bytes, out) {
            Walked::More => Ok(true),
            Walked::Whole => {
                put_signature(out);
                Ok(false)
            }
            Walked::Ended => Err(io::Error::other(format!(
                "the state at {} is no longer available, usually because the znodes that changed during the transfer did not fit into this \
                 server's memory. Raise paddock.memory, or reduce the write rate",
                self.zxid
            ))),
        }
    }
}
