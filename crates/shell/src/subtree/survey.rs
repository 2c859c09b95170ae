//! Scans the znodes of an import or copy before the first write. It finds missing parents and duplicates, and collects the ACLs and the
//! size to test against the server.

use std::sync::Arc;

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use std::hash::BuildHasher;

use super::counters::CounterMap;
use super::record::{ZnodeKind, ZnodeRecord, entry_bytes, parent};
use super::walk::SharedAcl;

/// The maximum number of ACLs tested before the first write. Problems with any further ACLs are detected only during the writes.
const ACLS_MAX: usize = 200;
/// The total size at which no more ACLs are collected.
const ACL_BYTES_MAX: usize = 4 << 20;

/// A summary of the znodes scanned so far.
#[derive(Default)]
pub(super) struct SubtreeCheck {
    /// Maps two hashes of each path to the index of its ACL. A million znodes use about 50 MB, regardless of path length.
    seen: HashMap<(u64, u64), u32, RandomState>,
    hashers: (RandomState, RandomState),
    /// The distinct ACLs.
    pub(super) acls: Vec<Use>,
    acl_bytes: usize,
    /// The size and record of the znode that needs the largest request.
    pub(super) largest: Option<(usize, ZnodeRecord)>,
    /// Whether there is a znode "/", the root of the subtree.
    pub(super) has_root: bool,
    /// Path of a znode with a time to live.
    pub(super) ttl: Option<String>,
    /// How many znodes there are.
    pub(super) count: u64,
}

/// An ACL and what it is used for.
#[derive(Debug)]
pub(super) struct Use {
    pub(super) acl: SharedAcl,
    /// The first parent znode with this ACL, or else the first leaf znode.
    pub(super) path: String,
    /// Whether children must be created under a znode with this ACL.
    pub(super) is_parent: bool,
}

impl SubtreeCheck {
    /// Adds a znode.
    ///
    /// # Errors
    /// When the znode is a duplicate, or its parent has not been added.
    pub(super) fn add(&mut self, record: &ZnodeRecord) -> Result<(), String> {
        let path = record.path.as_str();
        let acl = self.number_of(record);
        let key = self.key(path);
        if self.seen.insert(key, acl).is_some() {
            return Err(format!("znode {path:?} is listed twice"));
        }
        self.count += 1;
        let bytes = record.bytes();
        if self.largest.as_ref().is_none_or(|(largest, _)| bytes > *largest) {
            self.largest = Some((bytes, record.clone()));
        }
        self.has_root |= path == "/";
        if matches!(record.kind, ZnodeKind::Ttl(_)) && self.ttl.is_none() {
            self.ttl = Some(path.to_owned());
        }
        let Some(parent) = parent(path) else { return Ok(()) };
        match self.seen.get(&self.key(parent)) {
            Some(&number) => {
                if let Some(used) = self.acls.get_mut(number as usize).filter(|used| !used.is_parent) {
                    used.is_parent = true;
                    used.path = parent.to_owned();
                }
                Ok(())
            }
            // The root of the subtree may exist already.
            None if parent == "/" => Ok(()),
            None => Err(format!("znode {path:?}: its parent {parent:?} must be listed before it")),
        }
    }

    /// Checks the recorded counters, after all znodes were added.
    ///
    /// # Errors
    /// When a counter belongs to no znode of the source.
    pub(super) fn check_counters(&self, counters: &CounterMap) -> Result<(), String> {
        match counters.keys().find(|path| *path != "/" && !self.seen.contains_key(&self.key(path))) {
            Some(path) => Err(format!("\"counters\" names the znode {path:?}, which is not listed; remove that counter")),
            None => Ok(()),
        }
    }

    fn key(&self, path: &str) -> (u64, u64) {
        (self.hashers.0.hash_one(path), self.hashers.1.hash_one(path))
    }

    /// The index of its ACL in `acls`, or `u32::MAX` if that ACL is not kept.
    fn number_of(&mut self, record: &ZnodeRecord) -> u32 {
        let found = self.acls.iter().position(|used| Arc::ptr_eq(&used.acl, &record.acl) || used.acl == record.acl);
        if let Some(number) = found {
            return number as u32;
        }
        if self.acls.len() == ACLS_MAX || self.acl_bytes >= ACL_BYTES_MAX {
            return u32::MAX;
        }
        self.acl_bytes += record.acl.iter().map(entry_bytes).sum::<usize>();
        self.acls.push(Use { acl: Arc::clone(&record.acl), path: record.path.clone(), is_parent: false });
        self.acls.len() as u32 - 1
    }
}

#[cfg(test)]
mod tests {
    use super::super::record::open_acl;
    use super::*;

    fn record(path: &str, acl: &SharedAcl) -> ZnodeRecord {
        ZnodeRecord { path: path.to_owned(), data: None, acl: Arc::clone(acl), kind: ZnodeKind::Persistent }
    }

    #[test]
    fn duplicates_and_orphans_are_refused_in_any_order() {
        let (mut survey, acl) = (SubtreeCheck::default(), open_acl());
        for path in ["/", "/b", "/a", "/b/c"] {
            survey.add(&record(path, &acl)).expect(path);
        }
        assert!(survey.add(&record("/a", &acl)).is_err_and(|why| why.contains("is listed twice")));
        assert!(survey.add(&record("/", &acl)).is_err());
        assert!(survey.add(&record("/x/y", &acl)).is_err_and(|why| why.contains("its parent \"/x\" must be listed before it")));
        assert!(survey.has_root && survey.acls.len() == 1 && survey.acls[0].is_parent);
    }

    #[test]
    fn acls_that_must_allow_children_are_known() {
        let (open, closed) = (open_acl(), SharedAcl::from([super::super::acl_text::parse("ip:::1:r").expect("an entry")]));
        let mut survey = SubtreeCheck::default();
        for (path, acl) in [("/", &open), ("/leaf", &closed)] {
            survey.add(&record(path, acl)).expect(path);
        }
        assert!(!survey.acls[1].is_parent);
        survey.add(&record("/parent", &closed)).expect("is new");
        survey.add(&record("/parent/child", &open)).expect("is new");
        assert_eq!((survey.acls[1].is_parent, &*survey.acls[1].path, survey.count), (true, "/parent", 4));
    }
}
