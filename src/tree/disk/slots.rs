//! What the disk store knows of each cached znode beyond the slab, which stays as small as the memory store needs it.

use std::ops::{Index, IndexMut};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use crate::tree::store::NodeId;

/// It is part of the layer.
pub(super) const CHANGED: u8 = 1;
/// So is its data.
pub(super) const DATA_CHANGED: u8 = 2;
/// The engine has never had it.
pub(super) const NEW: u8 = 4;
/// The engine has a key for its data.
pub(super) const STORED_APART: u8 = 8;
/// That data is not cached.
pub(super) const LACKS_DATA: u8 = 16;
/// It is never evicted.
pub(super) const PINNED: u8 = 32;
/// See `ZnodeRecord::has_child_numbered_ahead`.
pub(super) const NUMBERED_AHEAD: u8 = 64;
/// The layer lists this id. The flag outlives a deleted znode, so that the next one with the id is not listed again.
pub(super) const LISTED: u8 = 128;

const CHUNK: usize = 256;

/// The counts are of all children and all data, cached or not.
#[derive(Default)]
pub(in crate::tree) struct CacheSlot {
    pub(in crate::tree) names_bytes: u64,
    pub(in crate::tree) child_count: u32,
    pub(in crate::tree) data_len: u32,
    pub(super) rank: u16,
    pub(super) flags: u8,
    /// It was used since eviction last came by. Readers set it.
    pub(super) is_used: AtomicBool,
}

impl CacheSlot {
    pub(super) fn has(&self, any_of: u8) -> bool {
        self.flags & any_of != 0
    }

    pub(super) fn set(&mut self, flag: u8, is_on: bool) {
        self.flags = if is_on { self.flags | flag } else { self.flags & !flag };
    }

    pub(in crate::tree) fn lacks_data(&self) -> bool {
        self.has(LACKS_DATA)
    }

    /// Writes only if it must: readers on other cores share the cache line.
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
        self[id] = CacheSlot { flags: slot.flags | self[id].flags & LISTED, ..slot };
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
