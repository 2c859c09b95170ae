//! Scan of all znodes in short steps, between which the tree may change: for searches that must not hold up writes.
//!
//! It follows the slots of the store, so a znode that exists all the time is seen exactly once, unless the whole tree is replaced.

use super::data_tree::DataTree;
use super::digest::mismatch;
use super::store::NodeId;

/// The work budget of one step. Visiting an entry costs one unit, as do `BYTES_PER_UNIT` bytes of its text.
pub(crate) const STEP_UNITS: usize = 8192;
/// Bytes of a name or path that count as one unit.
pub(crate) const BYTES_PER_UNIT: usize = 16;

impl DataTree {
    /// Compares about `bytes` of the znodes that a disk store has cached with their digests, from slot `from` on. Returns the slot for the next
    /// step, or `None` at the end.
    ///
    /// # Errors
    /// The znode that differs.
    pub(crate) fn check_cached(&self, from: u32, bytes: usize) -> Result<Option<u32>, String> {
        let Some(disk) = &self.disk else { return Ok(None) };
        let store = &self.store;
        let mut path = Vec::new();
        let mut done = 0;
        for id in (from..store.slot_count()).map(NodeId) {
            if done >= bytes {
                return Ok(Some(id.0));
            }
            done += BYTES_PER_UNIT;
            if store.contains(id) && !disk.slots[id].lacks_data() {
                path.clear();
                store.append_path(id, &mut path);
                done += path.len() + store.payload_len(id) + size_of_val(&store.stat(id));
                mismatch(store.digest(id), &path, store.data(id), &store.stat(id)).map_or(Ok(()), Err)?;
            }
        }
        Ok(None)
    }

    /// Simulates memory corruption by changing a znode's data without updating its digest.
    #[cfg(test)]
    pub(crate) fn rot(&mut self, path: &str) {
        let id = self.store.find(path).expect("it is in memory");
        let digest = self.store.digest(id);
        self.store.set_data(id, path, Some(b"rotten"), &self.store.stat(id));
        self.store.set_digest(id, digest);
    }

    /// The parent, its parent and so on.
    pub(crate) fn ancestors(&self, id: NodeId) -> impl Iterator<Item = NodeId> {
        std::iter::successors(self.store.parent(id), |&id| self.store.parent(id))
    }

    /// The last name of the path.
    #[must_use]
    pub(crate) fn name(&self, id: NodeId) -> &str {
        self.store.name(id)
    }

    /// The path; empty for the root.
    #[must_use]
    pub(crate) fn path(&self, id: NodeId) -> String {
        self.store.path(id)
    }
}
