//! An arena of paths: many paths in few buffers, each addressed by 32 bits. An allocation for each path would double its memory.
//!
//! The arena grows and is compacted one chunk at a time, so that no change takes long or needs much additional memory.

/// Alignment of the entries in bytes: 32 bits address 8 GiB.
const UNIT_BYTES: usize = 2;
/// Size of a chunk. A longer path has a chunk of its own.
const CHUNK_BYTES: usize = 256 << 10;
const UNITS_PER_CHUNK: usize = CHUNK_BYTES / UNIT_BYTES;
/// Marker in place of a short length: four bytes of length follow.
const LONG: u16 = u16::MAX;
/// Up to this much garbage is not worth a copy.
const GARBAGE_BYTES_FREE: usize = 64 << 10;

/// The chunk count at which the arena is considered full, which is half of its address space.
const CHUNKS_FULL: usize = u32::MAX as usize / UNITS_PER_CHUNK / 2;

/// Paths, and the garbage that removed ones have left.
#[derive(Default)]
pub(super) struct PathArena {
    chunks: Vec<PathChunk>,
    /// The indexes of the chunks without an allocation.
    vacant: Vec<usize>,
    /// The chunk that receives new paths.
    current: Option<usize>,
    /// The chunk at which the next search for garbage starts.
    cursor: usize,
    bytes: usize,
    garbage_bytes: usize,
}

#[derive(Default)]
struct PathChunk {
    entries: Vec<u8>,
    garbage_bytes: usize,
}

fn entry_bytes(path_bytes: usize) -> usize {
    let length_bytes = if path_bytes < usize::from(LONG) { 2 } else { 6 };
    (length_bytes + path_bytes).next_multiple_of(UNIT_BYTES)
}

impl PathArena {
    /// Adds a path and returns its offset.
    ///
    /// # Panics
    /// Far beyond [`Self::is_full`]: the caller must check that first.
    pub(super) fn insert(&mut self, path: &[u8]) -> u32 {
        let bytes = entry_bytes(path.len());
        let fitting = self.current.filter(|&index| self.chunks[index].entries.len() + bytes <= CHUNK_BYTES);
        let index = fitting.unwrap_or_else(|| self.add_chunk(bytes));
        let chunk = &mut self.chunks[index].entries;
        let at = u32::try_from(index * UNITS_PER_CHUNK + chunk.len() / UNIT_BYTES).expect("paths are limited to what 32 bits address");
        let length = u32::try_from(path.len()).expect("a path came in a frame");
        if length < LONG.into() {
            chunk.extend_from_slice(&(length as u16).to_le_bytes());
        } else {
            chunk.extend_from_slice(&LONG.to_le_bytes());
            chunk.extend_from_slice(&length.to_le_bytes());
        }
        chunk.extend_from_slice(path);
        chunk.resize(chunk.len().next_multiple_of(UNIT_BYTES), 0);
        self.bytes += bytes;
        at
    }

    #[cold]
    fn add_chunk(&mut self, bytes: usize) -> usize {
        let index = self.vacant.pop().unwrap_or_else(|| {
            self.chunks.push(PathChunk::default());
            self.chunks.len() - 1
        });
        self.chunks[index].entries.reserve_exact(bytes.max(CHUNK_BYTES));
        if bytes <= CHUNK_BYTES {
            self.current = Some(index);
        }
        index
    }

    /// Returns the path at an offset that `insert` returned.
    pub(super) fn get(&self, at: u32) -> &[u8] {
        let entry = &self.chunks[at as usize / UNITS_PER_CHUNK].entries[at as usize % UNITS_PER_CHUNK * UNIT_BYTES..];
        let (short, rest) = entry.split_first_chunk().expect("an entry begins with its length");
        match u16::from_le_bytes(*short) {
            LONG => {
                let (length, rest) = rest.split_first_chunk().expect("a long one follows");
                &rest[..u32::from_le_bytes(*length) as usize]
            }
            length => &rest[..usize::from(length)],
        }
    }

    /// Removes a path. Its bytes remain until its chunk has no path left.
    pub(super) fn remove(&mut self, at: u32) {
        let bytes = entry_bytes(self.get(at).len());
        let index = at as usize / UNITS_PER_CHUNK;
        let chunk = &mut self.chunks[index];
        chunk.garbage_bytes += bytes;
        self.garbage_bytes += bytes;
        if chunk.garbage_bytes == chunk.entries.len() {
            self.bytes -= chunk.garbage_bytes;
            self.garbage_bytes -= std::mem::take(&mut chunk.garbage_bytes);
            chunk.entries.clear();
            if self.current != Some(index) {
                chunk.entries = Vec::new();
                self.vacant.push(index);
            }
        }
    }

    /// The memory of paths and garbage.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether no more paths should be added.
    pub(super) fn is_full(&self) -> bool {
        self.chunks.len() - self.vacant.len() > CHUNKS_FULL
    }

    /// Whether more than half is garbage.
    pub(super) fn is_wasteful(&self) -> bool {
        self.garbage_bytes > GARBAGE_BYTES_FREE && self.garbage_bytes > self.bytes / 2
    }

    /// Selects a chunk that is mostly garbage, and returns the offsets of its paths, including the removed ones. The caller frees the
    /// chunk by passing each live offset to [`Self::relocate`].
    pub(super) fn begin_compaction(&mut self) -> Vec<u32> {
        let is_sparse = |&index: &usize| self.chunks[index].garbage_bytes > self.chunks[index].entries.len() / 2;
        let Some(index) = (self.cursor..self.chunks.len()).chain(0..self.cursor).find(is_sparse) else { return Vec::new() };
        self.cursor = index;
        self.current.take_if(|current| *current == index);
        let first = (index * UNITS_PER_CHUNK) as u32;
        let end = first + (self.chunks[index].entries.len() / UNIT_BYTES) as u32;
        let next = |&at: &u32| Some(at + (entry_bytes(self.get(at).len()) / UNIT_BYTES) as u32).filter(|&next| next < end);
        std::iter::successors(Some(first), next).collect()
    }

    /// Moves a path to the current chunk, and returns its new offset.
    pub(super) fn relocate(&mut self, at: u32) -> u32 {
        let path = self.get(at).to_vec();
        self.remove(at);
        self.insert(&path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_round_trip() {
        let mut arena = PathArena::default();
        let paths: Vec<String> =
            (0..20).chain(65_530..65_560).chain([3 * CHUNK_BYTES, 1, CHUNK_BYTES - 6, 2]).map(|length| "p".repeat(length)).collect();
        let places: Vec<u32> = paths.iter().map(|path| arena.insert(path.as_bytes())).collect();
        for (path, &place) in paths.iter().zip(&places) {
            assert_eq!(arena.get(place), path.as_bytes());
        }
    }

    #[test]
    fn the_arena_is_compacted_when_it_is_mostly_garbage() {
        let mut arena = PathArena::default();
        let mut places: Vec<u32> = (0..10_000).map(|index| arena.insert(format!("/node-{index:05}").as_bytes())).collect();
        let full = arena.bytes();
        for place in places.drain(..6_000) {
            arena.remove(place);
        }
        assert!(arena.is_wasteful());
        assert_eq!(arena.begin_compaction()[6_000..], places);
        places.iter_mut().for_each(|place| *place = arena.relocate(*place));
        assert!(!arena.is_wasteful());
        assert_eq!(arena.bytes(), full * 4 / 10);
        for (index, &place) in places.iter().enumerate() {
            assert_eq!(arena.get(place), format!("/node-{:05}", index + 6_000).as_bytes());
        }
    }

    #[test]
    fn little_garbage_causes_no_compaction() {
        let mut arena = PathArena::default();
        arena.insert(b"/");
        let place = arena.insert(b"/removed");
        arena.remove(place);
        assert!(!arena.is_wasteful());
    }
}
