//! A negative cache of paths that are not in the engine. It saves disk reads because a create looks up its path three times: before it is
//! submitted, checked and applied.

use hashbrown::HashTable;
use parking_lot::Mutex;

use crate::tree::path_table::spread;

/// Longer paths are not remembered.
pub(super) const ABSENT_PATH_BYTES_MAX: usize = 256;

/// Paths with their hashes.
type PathSet = HashTable<(u32, Box<str>)>;

/// Two generations of absent paths. When the newer set is full, it replaces the older one. Creating a znode must remove its path from both.
pub(super) struct AbsentPaths {
    sets: Mutex<[PathSet; 2]>,
    newer_max: usize,
}

impl AbsentPaths {
    /// Takes 2 MB or a few percent of the cache at most.
    pub(super) fn new(cache_bytes: usize) -> Self {
        Self { sets: Mutex::default(), newer_max: (cache_bytes >> 13).clamp(1 << 12, 1 << 14) }
    }

    pub(super) fn contains(&self, hash: u32, path: &str) -> bool {
        self.sets.lock().iter().any(|set| set.find(spread(hash), |(_, known)| **known == *path).is_some())
    }

    pub(super) fn insert(&self, hash: u32, path: &str) {
        if path.len() > ABSENT_PATH_BYTES_MAX {
            return;
        }
        let [newer, older] = &mut *self.sets.lock();
        if newer.len() >= self.newer_max {
            *older = std::mem::take(newer);
        }
        newer.entry(spread(hash), |(_, known)| **known == *path, |(hash, _)| spread(*hash)).or_insert_with(|| (hash, path.into()));
    }

    pub(super) fn remove(&mut self, hash: u32, path: &str) {
        for set in self.sets.get_mut() {
            if let Ok(entry) = set.find_entry(spread(hash), |(_, known)| **known == *path) {
                entry.remove();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_evicted_by_age_or_creation_but_not_by_a_hash_collision() {
        let mut absent = AbsentPaths::new(0);
        let count = absent.newer_max as u32;
        let fill = |absent: &AbsentPaths, name: &str| (0..count).for_each(|hash| absent.insert(hash, &format!("/{name}{hash}")));
        absent.insert(7, "/first");
        fill(&absent, "a");
        assert!(absent.contains(7, "/first") && absent.contains(7, "/a7"));
        absent.insert(7, "/a7");
        absent.remove(7, "/a7");
        assert!(!absent.contains(7, "/a7"));
        fill(&absent, "b");
        assert!(!absent.contains(7, "/first"));
    }
}
