//! Brings the children of a frequently read long list into the cache, in steps of bounded size.
//!
//! A list with an uncached child is streamed from the engine, at ten times the cost. Caching it costs about as much as three such listings
//! and can evict other znodes, so a pass over the list begins only after several listings, and only if the cache has room for it.
//! Nothing here waits for a lock, because a step holds the list's lock while it reads the disk.

use std::collections::BTreeMap;
use std::sync::Arc;

use paddock_engine::{Engine, Visit};
use parking_lot::Mutex;

use super::cache::CACHED_ZNODE_BYTES;
use super::layout;
use crate::tree::data_tree::DataTree;
use crate::tree::store::NodeId;

/// Above this many children, even a cached list is streamed, because encoding it under the tree's lock would block writes for too long.
pub(crate) const CACHED_CHILDREN_MAX: u32 = 250_000;
/// The listings that are streamed before a pass begins.
const LISTINGS_BEFORE_PASS: u32 = 4;
/// The same after a pass that found the children too large for the cache.
const LISTINGS_BEFORE_RETRY: u32 = 256;
const STEP_BYTES: usize = 4 << 20;
/// With these two limits, the table of lists stays below about a megabyte.
const LISTS_MAX: usize = 1024;
const NAME_BYTES_MAX: usize = 1024;

/// The state of one list.
#[derive(Default)]
struct ListProgress {
    /// The listings that must be streamed before the next pass.
    listings_left: u32,
    /// The name at which the next step begins. Empty before a pass.
    next: Vec<u8>,
}

/// The long lists that were recently read while some of their children were not cached, by the hash of their paths. A collision only
/// delays a pass.
#[derive(Default)]
pub(super) struct ListPasses(Mutex<BTreeMap<u32, Arc<Mutex<ListProgress>>>>);

/// Permission to read the next children of a long list.
pub(super) struct ListStep {
    path: String,
    progress: Arc<Mutex<ListProgress>>,
    /// The average size in the cache up to which the children fit.
    child_bytes_max: usize,
}

impl DataTree {
    /// Counts a listing of a long list with uncached children. Returns a step if these children should be cached.
    pub(super) fn list_step(&self, id: NodeId, path: &str) -> Option<ListStep> {
        let disk = self.disk();
        let count = disk.slots[id].child_count;
        let missing = count - self.store.child_count(id);
        // The list must fit as a whole, or its end would evict its beginning. It may take a quarter of the cache from other znodes.
        let of_whole = disk.bytes_max / 8 * 7 / count as usize;
        let of_missing = disk.free_bytes().max(disk.bytes_max / 4) / missing as usize;
        let child_bytes_max = of_whole.min(of_missing);
        if count > CACHED_CHILDREN_MAX || CACHED_ZNODE_BYTES as u64 + disk.slots[id].names_bytes / u64::from(count) > child_bytes_max as u64
        {
            return None;
        }
        let mut lists = disk.list_passes.0.try_lock()?;
        if lists.len() >= LISTS_MAX {
            lists.clear();
        }
        let new = || Arc::new(Mutex::new(ListProgress { listings_left: LISTINGS_BEFORE_PASS, next: Vec::new() }));
        let progress = lists.entry(self.store.hash_of(path)).or_insert_with(new);
        let mut state = progress.try_lock()?;
        if state.listings_left > 0 {
            state.listings_left -= 1;
            return None;
        }
        Some(ListStep { path: path.to_owned(), progress: Arc::clone(progress), child_bytes_max })
    }
}

impl ListStep {
    /// Passes the next children to `keep`. Does nothing if another thread is reading the list, or has ended the pass.
    pub(super) fn run(&self, engine: &dyn Engine, keep: Visit<'_>) {
        let Some(mut progress) = self.progress.try_lock().filter(|progress| progress.listings_left == 0) else { return };
        let [first, to] = layout::level_range(&self.path, 1);
        let from = [first.as_slice(), &std::mem::take(&mut progress.next)].concat();
        let mut children = Vec::new();
        let mut read_bytes = 0;
        let mut cached_bytes = 0;
        let mut next = None;
        engine.view().scan(&from, &to, &mut |key, value| {
            let name = &key[first.len()..];
            if read_bytes >= STEP_BYTES && name.len() <= NAME_BYTES_MAX {
                next = Some(name.to_vec());
                return false;
            }
            read_bytes += key.len() + value.len();
            cached_bytes += CACHED_ZNODE_BYTES + name.len() + layout::znode_entry(engine, key, value).1.data.map_or(0, |data| data.len());
            children.push((key.to_vec(), value.to_vec()));
            read_bytes < 2 * STEP_BYTES
        });
        if cached_bytes > children.len() * self.child_bytes_max || (next.is_none() && read_bytes >= 2 * STEP_BYTES) {
            progress.listings_left = LISTINGS_BEFORE_RETRY;
            return;
        }
        match next {
            Some(name) => progress.next = name,
            None => progress.listings_left = LISTINGS_BEFORE_PASS,
        }
        children.iter().for_each(|(key, value)| _ = keep(key, value));
    }
}
