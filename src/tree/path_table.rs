//! Indexes znodes or watches by path hash. The index is sharded into many small tables that grow independently, because rehashing a single
//! table with a million entries would block all requests.

use std::hint::black_box;

use hashbrown::HashTable;

const TABLE_COUNT: usize = 256;
/// A table with at most this capacity is never shrunk.
const CAPACITY_KEPT: usize = 64;
/// A run of this many buckets almost always contains an occupied one.
const NEIGHBOURS: usize = 4;

/// The ids of znodes. The caller provides their hashes.
pub(super) struct PathTable {
    tables: Box<[HashTable<u32>; TABLE_COUNT]>,
}

/// Spreads 32 bits so that both the tag and the bucket of a table depend on all of them.
pub(super) fn spread(hash: u32) -> u64 {
    u64::from(hash).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// Selects the shard, using hash bits that the shard uses for neither its tag nor its bucket.
///
/// The distribution is deliberately skewed: the last shard gets twice as many ids as the first. The shards therefore grow at different
/// times, and are never all half empty at once.
fn table_index(spread: u64) -> usize {
    const ONE: u64 = 1 << 16;
    let part = (spread >> 32) % ONE;
    (part * (4 * ONE - part) * TABLE_COUNT as u64 / (3 * ONE * ONE)) as usize % TABLE_COUNT
}

impl PathTable {
    pub(super) fn new() -> Self {
        Self { tables: Box::new(std::array::from_fn(|_| HashTable::new())) }
    }

    /// The id with this hash for which `is_it` is true.
    pub(super) fn find(&self, hash: u32, is_it: impl Fn(u32) -> bool) -> Option<u32> {
        let spread = spread(hash);
        self.tables[table_index(spread)].find(spread, |&id| is_it(id)).copied()
    }

    /// Returns the likeliest id for this hash without reading a znode, for prefetching. On a miss, touches the probable insert position.
    #[inline]
    pub(super) fn candidate(&self, hash: u32) -> Option<u32> {
        let spread = spread(hash);
        let table = &self.tables[table_index(spread)];
        let found = table.iter_hash(spread).next().copied();
        if found.is_none() {
            let home = spread as usize & (table.num_buckets() - 1);
            black_box((home..home + NEIGHBOURS).find_map(|index| table.get_bucket(index)).copied());
        }
        found
    }

    /// Adds an id that is not in the table yet. `hash_of` gives the hashes of the others.
    pub(super) fn insert(&mut self, hash: u32, id: u32, hash_of: impl Fn(u32) -> u32) {
        let at = spread(hash);
        let table = &mut self.tables[table_index(at)];
        if table.len() == table.capacity() {
            // Prefetch the scattered hashes in a tight loop, where their cache misses overlap, before the rehash needs them.
            black_box(table.iter().fold(0, |sum, &other| sum ^ hash_of(other)));
        }
        table.insert_unique(at, id, |&other| spread(hash_of(other)));
    }

    /// Removes an id, and shrinks a table that has become mostly empty.
    pub(super) fn remove(&mut self, hash: u32, id: u32, hash_of: impl Fn(u32) -> u32) {
        let at = spread(hash);
        let table = &mut self.tables[table_index(at)];
        if let Ok(entry) = table.find_entry(at, |&other| other == id) {
            entry.remove();
        }
        if table.capacity() > CAPACITY_KEPT && table.len() < table.capacity() / 8 {
            table.shrink_to(table.len() * 2, |&other| spread(hash_of(other)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tables_are_never_half_empty_together() {
        let hash_of = |id: u32| crc32fast::hash(&id.to_le_bytes());
        let mut table = PathTable::new();
        for id in 0..130_000 {
            table.insert(hash_of(id), id, hash_of);
            if id >= 60_000 && id % 1000 == 0 {
                let capacity: usize = table.tables.iter().map(HashTable::capacity).sum();
                assert!(capacity < id as usize * 16 / 10, "{capacity} places for {id} ids");
            }
        }
    }

    #[test]
    fn tables_grow_one_at_a_time_and_shrink_again() {
        let hash_of = |id: u32| id.wrapping_mul(0x9e37_79b1);
        let mut table = PathTable::new();
        let capacity = |table: &PathTable| table.tables.iter().map(HashTable::capacity).sum::<usize>();
        let mut most_added = 0;
        for id in 0..100_000 {
            let before = capacity(&table);
            table.insert(hash_of(id), id, hash_of);
            most_added = most_added.max(capacity(&table) - before);
        }
        assert!(most_added <= 2 * 100_000 / TABLE_COUNT, "{most_added} places at once");
        assert!((0..100_000).all(|id| table.find(hash_of(id), |found| found == id) == Some(id)));
        assert_eq!(table.find(hash_of(7), |_| false), None);
        (10..100_000).for_each(|id| table.remove(hash_of(id), id, hash_of));
        assert!(capacity(&table) <= CAPACITY_KEPT * TABLE_COUNT);
        assert!((0..10).all(|id| table.find(hash_of(id), |found| found == id) == Some(id)));
    }
}
