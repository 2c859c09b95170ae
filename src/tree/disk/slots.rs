//! Per-znode cache metadata of the disk store. It is kept outside the slab so that the memory store does not pay for it.

use std::ops::{Index, IndexMut};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use crate::tree::store::NodeId;

bitflags::bitflags! {
    /// The state of a cached znode. [`CacheSlot::check_flags`] has the combinations that are legal.
    #[derive(Clone, Copy, Debug, Default)]
    pub(super) struct CacheFlags: u8 {
        /// The znode has changes that are not yet written to the storage engine, so it must not be evicted.
        const CHANGED = 1;
        /// The znode's data has changed and is not yet in the engine.
        const DATA_CHANGED = 2;
        /// The engine has never had the znode, so deleting it needs no tombstone.
        const NEW = 4;
        /// The storage engine holds the znode's data under a separate key.
        const STORED_APART = 8;
        /// The znode's separately stored data is not cached.
        const LACKS_DATA = 16;
        /// The znode is never evicted.
        const PINNED = 32;
        /// A child may already have a name that a later sequential create will generate.
        const NUMBERED_AHEAD = 64;
        /// The id is in the write buffer's list of changed znodes. The flag survives a deletion, so that a reused id is not listed twice.
        const LISTED = 128;
    }
}

const CHUNK: usize = 256;

/// The cache metadata of one znode. Its counts cover all children and all data, whether cached or not.
#[derive(Default)]
pub(in crate::tree) struct CacheSlot {
    pub(in crate::tree) names_bytes: u64,
    pub(in crate::tree) child_count: u32,
    pub(in crate::tree) data_len: u32,
    pub(super) rank: u16,
    pub(super) flags: CacheFlags,
    /// The clock algorithm's reference bit, which readers set and eviction clears.
    pub(super) is_used: AtomicBool,
}

impl CacheSlot {
    pub(super) fn has(&self, any_of: CacheFlags) -> bool {
        self.flags.intersects(any_of)
    }

    pub(super) fn set(&mut self, flags: CacheFlags, is_on: bool) {
        self.flags.set(flags, is_on);
    }

    pub(super) fn check_flags(&self) {
        let implies = |one, other| !self.has(one) || self.has(other);
        assert!(implies(CacheFlags::CHANGED, CacheFlags::LISTED), "the layer lists each changed znode");
        assert!(implies(CacheFlags::DATA_CHANGED | CacheFlags::NEW, CacheFlags::CHANGED), "new data is a change");
        assert!(implies(CacheFlags::LACKS_DATA, CacheFlags::STORED_APART), "data that is not cached can be read");
        assert!(!self.flags.contains(CacheFlags::LACKS_DATA | CacheFlags::DATA_CHANGED), "changed data is cached");
    }

    pub(in crate::tree) fn lacks_data(&self) -> bool {
        self.has(CacheFlags::LACKS_DATA)
    }

    /// Sets the reference bit only if it is clear, to avoid invalidating a cache line that other cores are reading.
    pub(in crate::tree) fn mark_used(&self) {
        if !self.is_used.load(Relaxed) {
            self.is_used.store(true, Relaxed);
        }
    }
}

/// A slot for each id, in chunks: growing copies nothing.
#[derive(Default)]
pub(in crate::tree) struct CacheSlots {
    chunks: Vec<Box<[CacheSlot; CHUNK]>>,
    /// One more than the highest id so far.
    pub(super) end: u32,
}

impl CacheSlots {
    pub(super) fn put(&mut self, id: NodeId, slot: CacheSlot) {
        while self.chunks.len() <= id.0 as usize / CHUNK {
            self.chunks.push(Box::new(std::array::from_fn(|_| CacheSlot::default())));
        }
        self.end = self.end.max(id.0 + 1);
        self[id] = CacheSlot { flags: slot.flags | self[id].flags & CacheFlags::LISTED, ..slot };
    }
}

impl Index<NodeId> for CacheSlots {
    type Output = CacheSlot;

    fn index(&self, id: NodeId) -> &CacheSlot {
        &self.chunks[id.0 as usize / CHUNK][id.0 as usize % CHUNK]
    }
}

impl IndexMut<NodeId> for CacheSlots {
    fn index_mut(&mut self, id: NodeId) -> &mut CacheSlot {
        &mut self.chunks[id.0 as usize / CHUNK][id.0 as usize % CHUNK]
    }
}
