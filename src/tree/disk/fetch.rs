//! Loads znodes into the cache without doing disk I/O under the tree's lock. A fetch collects paths under the read lock, reads them from
//! the engine with no lock, and inserts the results under the write lock.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use paddock_engine::Engine;

use super::absent::ABSENT_PATH_BYTES_MAX;
use super::layout::{self, DATA, ZNODE, path_key};
use super::long_lists::ListStep;
use super::lookup::ancestors_beyond;
use super::slots::CacheFlags;
use crate::proto::txn::{Body, Txn};
use crate::tree::data_tree::{DataTree, is_long_list};
use crate::tree::path;

/// A fetch that has read this much leaves further ancestors, children and large data to the next one.
const FETCH_BYTES_MAX: usize = 16 << 20;
/// A part of a split fetch starts no further child list or large value after this many bytes. Otherwise the data of later requests would
/// evict that of earlier ones.
const PART_BYTES_MAX: usize = 256 << 10;
/// The maximum number of znodes that are added to the cache per acquisition of the write lock.
const SLICE_ZNODES: usize = 64;

/// What a request will ask about a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// Whether there is a znode, and its stat and ACL.
    Stat,
    /// The stat, the ACL and the data.
    Data,
    /// The stat, the ACL and the children, unless the child list is long and rarely read.
    Children,
    /// Like `Stat`, for a path that probably does not exist. The engine's in-memory filters can usually answer.
    Vacancy,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Want {
    key: Vec<u8>,
    need: Need,
    /// Length of the path of the nearest cached ancestor.
    cached_len: usize,
}

/// The tree that a fetch is for.
#[derive(Clone)]
struct FetchSource {
    engine: Arc<dyn Engine>,
    identity: Arc<()>,
    /// The number of the last batch that was written before this fetch read anything.
    stamp: u64,
}

/// A set of znodes to read from the engine, and the results once the fetch has run.
#[derive(Default)]
pub struct Fetch {
    source: Option<FetchSource>,
    wants: Vec<Want>,
    /// The long lists to continue, by their parents' keys. Each parent is also in `wants`.
    steps: BTreeMap<Vec<u8>, ListStep>,
    /// Values by key, so parents come first.
    znodes: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    data: Vec<(String, Vec<u8>)>,
    bytes: usize,
    is_part: bool,
}

impl Fetch {
    /// Whether nothing is to be fetched.
    #[must_use]
    pub(crate) fn is_empty(&self) -> bool {
        self.wants.is_empty()
    }

    /// The number of requested lookups.
    #[must_use]
    pub(crate) fn len(&self) -> usize {
        self.wants.len()
    }

    fn is_for(&self, identity: &Arc<()>) -> bool {
        self.source.as_ref().is_some_and(|source| Arc::ptr_eq(&source.identity, identity))
    }

    /// Splits a fetch that has not run yet into at most `parts` fetches, each for a range of adjacent keys.
    #[must_use]
    pub(crate) fn split(mut self, parts: usize) -> Vec<Self> {
        self.wants.sort_unstable();
        self.wants.dedup();
        let size = self.wants.len().div_ceil(parts.max(1));
        let mut wants = self.wants.into_iter();
        let part = || {
            let wants: Vec<_> = wants.by_ref().take(size).collect();
            let lists = wants.iter().filter(|want| want.need == Need::Children);
            let steps = lists.filter_map(|want| self.steps.remove_entry(&want.key)).collect();
            Self { source: self.source.clone(), wants, steps, is_part: true, ..Self::default() }
        };
        std::iter::repeat_with(part).take_while(|part| !part.is_empty()).collect()
    }

    /// Reads from the engine. The caller holds no lock.
    pub fn run(&mut self) {
        let Some(engine) = self.source.as_ref().map(|source| Arc::clone(&source.engine)) else { return };
        let wants = std::mem::take(&mut self.wants);
        let mut keys: Vec<&[u8]> = wants.iter().map(|want| want.key.as_slice()).collect();
        keys.sort_unstable();
        keys.dedup();
        let values = engine.get_many(&keys);
        let mut served = vec![[false; 4]; keys.len()];
        // Keep the request order, so that the earliest requests can proceed if the size limit is reached.
        for want in &wants {
            let at = keys.partition_point(|key| *key < want.key.as_slice());
            if let Some(value) = values[at].as_ref().filter(|_| !std::mem::replace(&mut served[at][want.need as usize], true)) {
                self.read_around(&*engine, want, value);
            }
        }
        self.znodes.extend(keys.into_iter().map(<[u8]>::to_vec).zip(values));
        self.wants = wants;
    }

    /// Takes a slice of the results that is small enough to cache under a brief write lock. Returns `None` when nothing is left.
    pub(crate) fn take_slice(&mut self) -> Option<Self> {
        let mut slice = Self { source: self.source.clone(), ..Self::default() };
        match self.znodes.len() {
            0 => slice.data.push(self.data.pop()?),
            1..=SLICE_ZNODES => slice.znodes = std::mem::take(&mut self.znodes),
            _ => slice.znodes.extend(std::iter::from_fn(|| self.znodes.pop_first()).take(SLICE_ZNODES)),
        }
        Some(slice)
    }

    /// Reads the ancestors of a znode that exists, and its data or children.
    fn read_around(&mut self, engine: &dyn Engine, want: &Want, value: &[u8]) {
        let (path, record) = layout::znode_entry(engine, &want.key, value);
        for key in ancestors_beyond(path, want.cached_len).map(|ancestor| path_key(ZNODE, ancestor)) {
            if !self.znodes.contains_key(&key) && !self.keep(&key, engine.get(&key)) {
                return;
            }
        }
        match want.need {
            _ if self.bytes > if self.is_part { PART_BYTES_MAX } else { FETCH_BYTES_MAX } => {}
            Need::Data if record.is_apart() => {
                self.bytes += record.data_len;
                self.data.extend(engine.get(&path_key(DATA, path)).map(|data| (path.to_owned(), data)));
            }
            Need::Children if record.child_count > 0 && !is_long_list(record.child_count, record.names_bytes) => {
                let [from, to] = layout::level_range(path, 1);
                engine.view().scan(&from, &to, &mut |key, value| self.keep(key, Some(value.to_vec())));
            }
            Need::Children => {
                if let Some(step) = self.steps.remove(&want.key) {
                    step.run(engine, &mut |key, value| self.keep(key, Some(value.to_vec())));
                }
            }
            _ => {}
        }
    }

    /// Stores a fetched value, and returns whether the fetch is still within its size limit.
    fn keep(&mut self, key: &[u8], value: Option<Vec<u8>>) -> bool {
        self.bytes += key.len() + value.as_ref().map_or(0, Vec::len);
        self.znodes.insert(key.to_vec(), value);
        self.bytes <= FETCH_BYTES_MAX
    }
}

impl DataTree {
    /// Adds the uncached parts of `need` to `fetch`, and marks the cached parts as recently used. Does no disk I/O.
    pub fn need(&self, path: &str, need: Need, fetch: &mut Fetch) {
        let Some(disk) = &self.disk else { return };
        let path = path::canonical(path);
        let mut step = None;
        let want = if let Some(id) = self.store.find(path) {
            let slot = &disk.slots[id];
            slot.mark_used();
            match need {
                Need::Data if slot.lacks_data() => {}
                Need::Children if !self.has_cached_children(id) => {
                    if self.has_long_list(id) {
                        let Some(next) = self.list_step(id, path) else { return };
                        step = Some(next);
                    }
                    self.store.children(id).for_each(|child| disk.slots[child].mark_used());
                }
                _ => return,
            }
            Want { key: path_key(ZNODE, path), need, cached_len: path.len() }
        } else if self.is_known_absent(path) {
            return;
        } else {
            let key = path_key(ZNODE, path);
            if (need == Need::Vacancy || path.len() > ABSENT_PATH_BYTES_MAX) && disk.engine.get_cached(&key) == Ok(None) {
                return disk.absent.insert(self.store.hash_of(path), path);
            }
            let (_, cached_len) = self.cached_ancestor(path);
            Want { key, need, cached_len }
        };
        if !fetch.is_for(&disk.identity) {
            let source = FetchSource { engine: Arc::clone(&disk.engine), identity: Arc::clone(&disk.identity), stamp: disk.stamps.now };
            *fetch = Fetch { source: Some(source), ..Fetch::default() };
        }
        fetch.steps.extend(step.map(|step| (want.key.clone(), step)));
        fetch.wants.push(want);
    }

    /// Like [`Self::need`], for the next sequential name. That name can exist only if a child's number is ahead of the parent's counter.
    /// Creates in flight have adjacent keys, so the same engine blocks cover them.
    pub(crate) fn need_for_sequential(&self, prefix: &str, fetch: &mut Fetch) {
        if let (Some(disk), Some(parent)) = (&self.disk, self.store.find(path::event_parent(prefix)))
            && disk.slots[parent].has(CacheFlags::NUMBERED_AHEAD)
        {
            self.need(&format!("{prefix}{:010}", self.store.stat(parent).cversion), Need::Vacancy, fetch);
        }
    }

    /// Adds the uncached znodes that applying this txn requires to the fetch.
    pub(crate) fn need_for_txn(&self, txn: &Txn<'_>, fetch: &mut Fetch) {
        self.need_for_body(&txn.body, fetch);
    }

    fn need_for_body(&self, body: &Body<'_>, fetch: &mut Fetch) {
        let (path, need): (&Option<Cow<'_, str>>, _) = match body {
            Body::Create(txn) => (&txn.path, Need::Vacancy),
            Body::CreateContainer(txn) => (&txn.path, Need::Vacancy),
            Body::CreateTtl(txn) => (&txn.path, Need::Vacancy),
            Body::Delete(txn) => (&txn.path, Need::Stat),
            Body::SetData(txn) => (&txn.path, Need::Stat),
            Body::SetAcl(txn) => (&txn.path, Need::Stat),
            Body::Multi(ops) => return ops.iter().for_each(|(_, body)| self.need_for_body(body, fetch)),
            Body::Check(_) | Body::CreateSession(_) | Body::CloseSession(_) | Body::Error(_) => return,
        };
        let Some(path) = path else { return };
        if let Some((parent, _)) = path::split(path).filter(|_| need == Need::Vacancy) {
            self.need(parent, Need::Stat, fetch);
        }
        self.need(path, need, fetch);
    }

    /// Adds a fetch's results to the cache. Znodes that were written since the fetch began are reread from the engine's memory or skipped.
    pub fn admit(&mut self, fetch: Fetch) {
        let is_own = self.disk.as_ref().is_some_and(|disk| fetch.is_for(&disk.identity));
        let Some(FetchSource { engine, stamp, .. }) = fetch.source.filter(|_| is_own) else { return };
        let current = |tree: &Self, path: &str, key: &[u8], read| {
            if tree.disk().stamps.is_unchanged(tree.store.hash_of(path), stamp) { Ok(read) } else { engine.get_cached(key) }
        };
        for (key, value) in fetch.znodes {
            let path = layout::path_of(&*engine, &key);
            if self.store.find(path).is_some() || self.disk().layer.has_deleted(path) {
                continue;
            }
            match (current(self, path, &key, value), path::split(path).and_then(|(parent, _)| self.store.find(parent))) {
                (Ok(None), _) => self.disk().absent.insert(self.store.hash_of(path), path),
                (Ok(Some(value)), Some(parent)) => {
                    self.cache(Some(parent), path, &layout::znode_entry(&*engine, &key, &value).1);
                    self.disk_and_slab().0.fetched_znodes += 1;
                }
                _ => {}
            }
        }
        for (path, data) in fetch.data {
            if let Some(id) = self.store.find(&path).filter(|&id| self.disk().slots[id].lacks_data())
                && let Ok(Some(data)) = current(self, &path, &path_key(DATA, &path), Some(data))
            {
                self.cache_data(id, &path, &data);
            }
        }
        self.evict();
    }
}
