//! Keeps the znodes of one subscription cached, and tells when they form a consistent snapshot.
//!
//! Every read sets a watch, and a server delivers a watch event before any response that reflects the change. Therefore, once the events
//! have been applied, every cached entry equals the server's state at the last response. Events for other znodes have no effect.

use std::collections::{BTreeMap, BTreeSet};

use paddock_client::event::{Change, Event};

use crate::records::snapshot::{Entry, Key, Part, Snapshot, Want};

const BYTES_MAX: usize = 64 << 20;
/// The estimated memory overhead of each znode, in addition to its path and data.
const ZNODE_BYTES: usize = 512;
/// These limit a subscription's share of one round of reads, for which the other subscriptions wait too.
const BATCH_READS_MAX: usize = 400;
const BATCH_BYTES_MAX: usize = 4 << 20;

#[derive(Default)]
pub(crate) struct Cache {
    wants: BTreeSet<Want>,
    snapshot: Snapshot,
    bytes: usize,
    /// The entries that must be read, each with its previous size.
    absent: BTreeMap<Key, usize>,
    /// The entries that are only read ahead. Each is read once, so that its changes cannot delay the snapshot.
    read_ahead: BTreeSet<Key>,
    /// Whether `absent` may lack entries, because a child list or `wants` has changed.
    needs_expansion: bool,
}

impl Cache {
    pub(crate) fn wants(&self) -> &BTreeSet<Want> {
        &self.wants
    }

    pub(crate) fn want(&mut self, wants: BTreeSet<Want>) {
        self.wants = wants;
        self.needs_expansion = true;
    }

    /// Invalidates the entries that a watch event affects. Returns whether there were any.
    pub(crate) fn forget(&mut self, event: &Event) -> bool {
        let Event::Changed { change, path } = event else {
            *self = Self { wants: std::mem::take(&mut self.wants), ..Self::default() };
            return true;
        };
        let mut is_affected = false;
        for (part, unrelated) in [(Part::Data, Change::Children), (Part::Names, Change::Data)] {
            let key = (path.clone(), part);
            if *change != unrelated
                && let Some(entry) = self.snapshot.entries.remove(&key)
            {
                is_affected = true;
                let bytes = size(path, &entry);
                self.bytes -= bytes;
                // Reading a deleted child would leave a watch that never fires. The next expansion adds the znode if it is still wanted.
                if *change != Change::Deleted && !self.read_ahead.contains(&key) {
                    self.absent.insert(key, bytes);
                }
            }
        }
        is_affected
    }

    /// Drops failed reads so that they are retried, because an ACL change triggers no watch. Returns whether there were any.
    pub(crate) fn forget_errors(&mut self) -> bool {
        let count = self.snapshot.entries.len();
        self.snapshot.entries.retain(|_, entry| entry.is_ok());
        count != self.snapshot.entries.len()
    }

    /// Returns the entries to read next.
    pub(crate) fn batch(&mut self) -> BTreeSet<Key> {
        self.expand();
        let mut bytes = 0;
        let fits = |(_, size): &(&Key, &usize)| {
            let fits = bytes < BATCH_BYTES_MAX;
            bytes += **size;
            fits
        };
        self.absent.iter().take(BATCH_READS_MAX).take_while(fits).map(|(key, _)| key.clone()).collect()
    }

    pub(crate) fn needs_acl(&self, key: &Key) -> bool {
        self.wants.contains(&Want::Acls) && self.absent.contains_key(key)
    }

    /// Stores the result of a read, if this cache is waiting for it.
    pub(crate) fn insert(&mut self, key: &Key, entry: &Entry) {
        if self.absent.remove(key).is_none() {
            return;
        }
        let entry = match self.bytes + size(&key.0, entry) > BYTES_MAX {
            true => {
                Err(format!("the watched znodes need more than {}; watch fewer znodes", paddock_console::size::format(BYTES_MAX as u64)))
            }
            false => entry.clone(),
        };
        self.bytes += size(&key.0, &entry);
        self.needs_expansion |= key.1 == Part::Names;
        self.snapshot.entries.insert(key.clone(), entry);
    }

    /// Returns the snapshot if no wanted znode is missing from it. All events that have arrived must have been passed to [`Self::forget`].
    pub(crate) fn complete(&mut self) -> Option<&Snapshot> {
        self.expand();
        self.absent.is_empty().then_some(&self.snapshot)
    }

    /// Brings `absent` up to date. This visits all znodes, so it is skipped while changes of data alone keep the snapshot incomplete.
    fn expand(&mut self) {
        if !std::mem::take(&mut self.needs_expansion) && !self.absent.is_empty() {
            return;
        }
        let (needed, read_ahead) = self.snapshot.keys(&self.wants);
        let unread = read_ahead.iter().filter(|key| !self.read_ahead.contains(key) || self.absent.contains_key(key));
        let absent = needed.iter().chain(unread).filter(|key| !self.snapshot.entries.contains_key(key));
        self.absent = absent.map(|key| (key.clone(), self.absent.get(key).copied().unwrap_or(0))).collect();
        // While a child list is absent, the znodes below it only seem to be unwanted.
        let is_partial = self.absent.keys().any(|(_, part)| *part == Part::Names);
        let is_kept = |key: &Key, entry: &Entry| needed.contains(key) || read_ahead.contains(key) || (is_partial && *entry != Ok(None));
        self.snapshot.entries.retain(|key, entry| is_kept(key, entry));
        self.bytes = self.snapshot.entries.iter().map(|((path, _), entry)| size(path, entry)).sum();
        self.read_ahead = read_ahead;
    }
}

fn size(path: &str, entry: &Entry) -> usize {
    let Ok(Some(content)) = entry else { return 0 };
    content.data.len() + content.names.iter().map(|name| ZNODE_BYTES + path.len() + name.len()).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::records::snapshot::Content;

    /// Answers one batch from a tree in which `/shop` has `children` children, and each znode has `bytes` bytes. Returns the paths read.
    fn read(cache: &mut Cache, children: usize, bytes: usize) -> Vec<String> {
        let batch = cache.batch();
        for key in &batch {
            let names = (0..children).filter(|_| *key == ("/shop".to_owned(), Part::Names)).map(|number| number.to_string()).collect();
            let data = vec![0; if key.1 == Part::Data { bytes } else { 0 }];
            cache.insert(key, &Ok(Some(Arc::new(Content { data, names, zxid: 1, is_public: false }))));
        }
        batch.into_iter().map(|(path, _)| path).collect()
    }

    fn filled(wants: &[Want], children: usize, bytes: usize) -> Cache {
        let mut cache = Cache::default();
        cache.want(wants.iter().cloned().collect());
        while cache.complete().is_none() {
            read(&mut cache, children, bytes);
        }
        cache
    }

    fn event(change: Change, path: &str) -> Event {
        Event::Changed { change, path: path.to_owned() }
    }

    #[test]
    fn only_its_own_znodes_make_a_snapshot_incomplete() {
        let mut cache = filled(&[Want::Data("/limits".to_owned())], 0, 1);
        assert!(!cache.forget(&event(Change::Data, "/shop/0")) && !cache.forget(&event(Change::Children, "/limits")));
        assert!(cache.complete().is_some());
        for event in [event(Change::Data, "/limits"), event(Change::Deleted, "/limits"), Event::Missed] {
            assert!(cache.forget(&event) && cache.complete().is_none());
            assert_eq!(read(&mut cache, 0, 1), ["/limits"]);
            assert!(cache.complete().is_some());
        }
    }

    #[test]
    fn a_child_that_is_only_read_ahead_is_read_once() {
        let mut cache = filled(&[Want::Children("/shop".to_owned()), Want::Data("/shop/0".to_owned())], 2, 1);
        assert!(cache.complete().unwrap().get("/shop/1", Part::Data).is_some());
        assert!(cache.forget(&event(Change::Data, "/shop/1")));
        assert!(cache.complete().unwrap().get("/shop/1", Part::Data).is_none());
        cache.forget(&event(Change::Data, "/shop/0"));
        cache.forget(&event(Change::Children, "/shop"));
        assert_eq!(read(&mut cache, 3, 1), ["/shop", "/shop/0"]);
        assert_eq!(read(&mut cache, 3, 1), ["/shop/2"]);
        assert!(cache.complete().is_some());
    }

    #[test]
    fn a_deleted_child_is_not_read_and_its_siblings_stay_cached() {
        let mut cache = filled(&[Want::Tree("/shop".to_owned())], 3, 1);
        cache.forget(&event(Change::Deleted, "/shop/2"));
        cache.forget(&event(Change::Children, "/shop"));
        cache.want(cache.wants().clone());
        assert_eq!(read(&mut cache, 2, 1), ["/shop"]);
        assert_eq!(cache.complete().unwrap().entries.len(), 6);
    }

    #[test]
    fn a_busy_subtree_gets_a_limited_share_of_a_round() {
        for (children, bytes, share) in [(1000, 1, BATCH_READS_MAX), (10, 1 << 20, 4)] {
            let mut cache = filled(&[Want::Tree("/shop".to_owned())], children, bytes);
            (0..children).for_each(|number| _ = cache.forget(&event(Change::Data, &format!("/shop/{number}"))));
            assert_eq!(cache.batch().len(), share);
        }
    }
}
