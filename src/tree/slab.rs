//! A slab: values in slots addressed by 32-bit ids.
//!
//! A chunk with many empty slots can be *packed*, which releases the memory of those slots. Its values keep their ids, and a lookup then
//! costs one more indirection. The next insert into the chunk unpacks it.

use super::size_classes::is_sparse;

/// The id that names no slot.
pub(super) const NONE: u32 = u32::MAX;

const CHUNK_SHIFT: u32 = 12;
const CHUNK: usize = 1 << CHUNK_SHIFT;

/// Slots in chunks, so that growing never copies and empty chunks are returned to the allocator.
pub(super) struct Slab<T> {
    /// An empty chunk has no allocation.
    chunks: Vec<Chunk<T>>,
    /// Chunks that have a free slot; the last one is used first.
    with_free_slots: Vec<u32>,
    live: usize,
}

struct Chunk<T> {
    /// Empty while the chunk is packed, so that the bounds check of a lookup also detects a packed chunk.
    slots: Vec<Option<T>>,
    packed: Option<Box<Packed<T>>>,
    free: Vec<u16>,
    live: usize,
}

struct Packed<T> {
    /// Each slot's index in `values`, or `u16::MAX` if the slot was empty when the chunk was packed.
    places: Vec<u16>,
    values: Vec<Option<T>>,
}

impl<T> Packed<T> {
    #[cold]
    fn slot(&self, slot: usize) -> Option<&Option<T>> {
        self.values.get(usize::from(*self.places.get(slot)?))
    }

    #[cold]
    fn slot_mut(&mut self, slot: usize) -> Option<&mut Option<T>> {
        self.values.get_mut(usize::from(*self.places.get(slot)?))
    }
}

impl<T> Chunk<T> {
    fn empty() -> Self {
        Self { slots: Vec::new(), packed: None, free: Vec::new(), live: 0 }
    }

    #[inline]
    fn slot(&self, slot: usize) -> Option<&Option<T>> {
        self.slots.get(slot).or_else(|| self.packed.as_ref()?.slot(slot))
    }

    #[inline]
    fn slot_mut(&mut self, slot: usize) -> Option<&mut Option<T>> {
        self.slots.get_mut(slot).or_else(|| self.packed.as_mut()?.slot_mut(slot))
    }

    /// One more than the highest slot that has been used.
    fn end(&self) -> usize {
        self.live + self.free.len()
    }

    /// The number of empty slots whose memory packing would release, or 0 if they are too few.
    fn reclaimable(&self) -> usize {
        let allocated = self.packed.as_ref().map_or(self.slots.len(), |packed| packed.values.len());
        if is_sparse(self.live, allocated) { allocated - self.live } else { 0 }
    }

    fn pack(&mut self) {
        let mut packed = Packed { places: vec![u16::MAX; self.end()], values: Vec::with_capacity(self.live) };
        for (slot, place) in packed.places.iter_mut().enumerate() {
            if let Some(value) = self.slot_mut(slot).and_then(Option::take) {
                *place = packed.values.len() as u16;
                packed.values.push(Some(value));
            }
        }
        self.slots = Vec::new();
        self.packed = Some(Box::new(packed));
    }

    #[cold]
    fn unpack(&mut self) {
        let mut slots = Vec::with_capacity(CHUNK);
        slots.extend((0..self.end()).map(|slot| self.slot_mut(slot).and_then(Option::take)));
        self.slots = slots;
        self.packed = None;
    }
}

impl<T> Slab<T> {
    pub(super) fn new() -> Self {
        Self { chunks: Vec::new(), with_free_slots: Vec::new(), live: 0 }
    }

    pub(super) fn get(&self, id: u32) -> Option<&T> {
        self.chunks.get((id >> CHUNK_SHIFT) as usize)?.slot(id as usize & (CHUNK - 1))?.as_ref()
    }

    pub(super) fn get_mut(&mut self, id: u32) -> Option<&mut T> {
        self.chunks.get_mut((id >> CHUNK_SHIFT) as usize)?.slot_mut(id as usize & (CHUNK - 1))?.as_mut()
    }

    pub(super) fn insert(&mut self, value: T) -> u32 {
        let index = match self.with_free_slots.last() {
            Some(&index) => index,
            None => self.add_chunk(),
        };
        let chunk = &mut self.chunks[index as usize];
        if chunk.packed.is_some() {
            chunk.unpack();
        }
        let slot = match chunk.free.pop() {
            Some(slot) => {
                chunk.slots[slot as usize] = Some(value);
                slot as usize
            }
            None => {
                chunk.slots.push(Some(value));
                chunk.slots.len() - 1
            }
        };
        chunk.live += 1;
        self.live += 1;
        if chunk.live == CHUNK {
            self.with_free_slots.pop();
        }
        index << CHUNK_SHIFT | slot as u32
    }

    fn add_chunk(&mut self) -> u32 {
        let index = self.chunks.iter().position(|chunk| chunk.live == 0).unwrap_or_else(|| {
            self.chunks.push(Chunk::empty());
            self.chunks.len() - 1
        });
        assert!(index < (NONE >> CHUNK_SHIFT) as usize, "a slab is limited to {NONE} slots");
        self.chunks[index].slots.reserve_exact(CHUNK);
        self.with_free_slots.push(index as u32);
        index as u32
    }

    pub(super) fn remove(&mut self, id: u32) -> T {
        let index = (id >> CHUNK_SHIFT) as usize;
        let chunk = &mut self.chunks[index];
        let slot = id as usize & (CHUNK - 1);
        let value = chunk.slot_mut(slot).and_then(Option::take).expect("an id names a live slot");
        if chunk.live == CHUNK {
            self.with_free_slots.push(index as u32);
        }
        chunk.live -= 1;
        chunk.free.push(slot as u16);
        self.live -= 1;
        if chunk.live == 0 && self.live > 0 {
            self.chunks[index] = Chunk::empty();
            self.with_free_slots.retain(|&other| other as usize != index);
        }
        value
    }

    /// All live values with their ids.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, &T)> {
        self.chunks.iter().enumerate().flat_map(|(index, chunk)| {
            (0..chunk.end()).filter_map(move |slot| Some(((index << CHUNK_SHIFT | slot) as u32, chunk.slot(slot)?.as_ref()?)))
        })
    }

    /// The ids below [`Self::slot_count`] of empty slots. Reads no value.
    pub(super) fn vacant(&self) -> impl Iterator<Item = u32> + '_ {
        self.chunks.iter().enumerate().flat_map(|(index, chunk)| {
            let slots = chunk.free.iter().map(|&slot| usize::from(slot)).chain(chunk.end()..CHUNK);
            slots.map(move |slot| (index << CHUNK_SHIFT | slot) as u32)
        })
    }

    /// The memory that packing all sparse chunks would release.
    pub(super) fn reclaimable_bytes(&self) -> usize {
        self.chunks.iter().map(Chunk::reclaimable).sum::<usize>() * size_of::<Option<T>>()
    }

    /// Packs the chunk with this index if it is sparse. Returns false if there is no such chunk.
    pub(super) fn pack(&mut self, index: usize) -> bool {
        let Some(chunk) = self.chunks.get_mut(index) else { return false };
        if chunk.reclaimable() > 0 {
            chunk.pack();
        }
        true
    }

    /// Number of live values.
    pub(super) fn len(&self) -> usize {
        self.live
    }

    /// One more than the highest id in use.
    pub(super) fn slot_count(&self) -> u32 {
        (self.chunks.len() << CHUNK_SHIFT) as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owned<T>(slab: &Slab<T>) -> usize {
        slab.chunks.iter().filter(|chunk| chunk.slots.capacity() > 0).count()
    }

    #[test]
    fn packing_is_invisible_to_every_operation() {
        let mut random = fastrand::Rng::with_seed(1);
        let mut slab = Slab::new();
        let mut control = Slab::new();
        let mut ids = Vec::new();
        for round in 0..30 {
            for _ in 0..if round % 3 == 0 { random.usize(..3 * CHUNK) } else { 0 } {
                let value = random.u64(..);
                ids.push(control.insert(value));
                assert_eq!(Some(&slab.insert(value)), ids.last());
            }
            for _ in 0..if round % 10 == 9 { ids.len() } else { random.usize(..=ids.len()) } {
                let id = ids.swap_remove(random.usize(..ids.len()));
                assert_eq!(slab.remove(id), control.remove(id));
            }
            assert!((0..slab.chunks.len()).all(|index| slab.pack(index)));
            assert_eq!(slab.reclaimable_bytes(), 0);
            assert!((0..slab.slot_count()).all(|id| slab.get(id) == control.get(id) && slab.get_mut(id) == control.get_mut(id)));
            assert!(slab.iter().eq(control.iter()) && slab.vacant().eq(control.vacant()));
        }
    }

    #[test]
    fn ids_are_reused_and_empty_chunks_freed() {
        let mut slab = Slab::new();
        let ids: Vec<u32> = (0..3 * CHUNK).map(|value| slab.insert(value)).collect();
        assert_eq!((slab.len(), owned(&slab)), (3 * CHUNK, 3));
        for &id in &ids[1..] {
            slab.remove(id);
        }
        assert_eq!((slab.len(), owned(&slab)), (1, 1));
        let mut vacant: Vec<u32> = slab.vacant().collect();
        vacant.sort_unstable();
        assert_eq!(vacant, (0..slab.slot_count()).filter(|&id| slab.get(id).is_none()).collect::<Vec<_>>());
        assert_eq!(slab.get(ids[0]), Some(&0));
        assert_eq!(slab.get(ids[1]), None);
        let again: Vec<u32> = (0..2 * CHUNK).map(|value| slab.insert(value)).collect();
        assert!(again.iter().all(|id| ids.contains(id)), "slots are used again before new ones are made");
        assert_eq!(slab.get(NONE), None);
    }
}
