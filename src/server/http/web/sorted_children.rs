//! Keeps the sorted names of long child lists between requests, so that a page of a list does not cost the whole list.
//!
//! The cache is limited in size and time. It is shared by all callers, so a reader must check the parent's ACL itself.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use paddock_web::NameOrder;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::tree::subtree_cursor::TreeIdentity;

/// The size of all cached lists together, and of the list that is being collected.
const BYTES_MAX: usize = 32 << 20;
const LISTS_MAX: usize = 16;
const LIFETIME: Duration = Duration::from_secs(60);

/// Identifies a znode, and the order of its list.
#[derive(PartialEq)]
pub(super) struct ListKey {
    pub(super) store: TreeIdentity,
    pub(super) path: String,
    pub(super) czxid: i64,
    pub(super) order: NameOrder,
}

/// The state of a znode's children. It differs after every creation or deletion of a child.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct ListVersion {
    pub(super) pzxid: i64,
    /// The stored `cversion`, which counts creations.
    pub(super) creations: i32,
    pub(super) count: u32,
}

impl ListVersion {
    /// The number of creations and deletions since `earlier`.
    pub(super) fn changes_since(self, earlier: Self) -> u64 {
        let creations = i64::from(self.creations.wrapping_sub(earlier.creations));
        (2 * creations + i64::from(earlier.count) - i64::from(self.count)).unsigned_abs()
    }
}

/// The children that a znode had at `version`, except for some that were deleted while the list was read.
pub(super) struct SortedChildren {
    key: ListKey,
    pub(super) version: ListVersion,
    /// The tree's zxid at `version`.
    pub(super) zxid: i64,
    text: String,
    pub(super) names: Vec<NameSpan>,
}

/// The position of a name in the text of its list.
pub(super) struct NameSpan(Range<u32>);

impl NameSpan {
    fn of<'a>(&self, text: &'a str) -> &'a str {
        &text[self.0.start as usize..self.0.end as usize]
    }
}

impl SortedChildren {
    pub(super) fn name(&self, span: &NameSpan) -> &str {
        span.of(&self.text)
    }

    fn bytes(&self) -> usize {
        self.text.len() + size_of_val(self.names.as_slice())
    }
}

/// Collects the names of a list for the cache.
pub(super) struct ListCollector<'a> {
    list: SortedChildren,
    _turn: SemaphorePermit<'a>,
}

impl ListCollector<'_> {
    /// Returns false if the list is too large for the cache.
    pub(super) fn add(&mut self, name: &str) -> bool {
        let start = self.list.text.len() as u32;
        self.list.text.push_str(name);
        self.list.names.push(NameSpan(start..self.list.text.len() as u32));
        self.list.bytes() <= BYTES_MAX
    }
}

/// The cached lists, oldest first.
pub(super) struct SortedLists {
    lists: Mutex<Vec<Arc<SortedChildren>>>,
    /// Only one request collects a list at a time, which bounds memory.
    turn: Semaphore,
}

impl SortedLists {
    pub(super) const fn new() -> Self {
        Self { lists: Mutex::new(Vec::new()), turn: Semaphore::const_new(1) }
    }

    pub(super) fn get(&self, key: &ListKey) -> Option<Arc<SortedChildren>> {
        self.lists.lock().iter().find(|list| list.key == *key).cloned()
    }

    /// Returns `None` while another list is being collected.
    pub(super) fn collect(&self, key: ListKey, version: ListVersion, zxid: i64) -> Option<ListCollector<'_>> {
        let list = SortedChildren { key, version, zxid, text: String::new(), names: Vec::new() };
        Some(ListCollector { list, _turn: self.turn.try_acquire().ok()? })
    }

    /// Sorts and keeps a complete list. Returns the future that removes the list at the end of its lifetime.
    pub(super) fn keep(&self, collector: ListCollector<'_>) -> impl Future<Output = ()> + use<'_> {
        let mut list = collector.list;
        let SortedChildren { key, text, names, .. } = &mut list;
        names.sort_unstable_by_key(|span| key.order.key(span.of(text)));
        names.shrink_to_fit();
        text.shrink_to_fit();
        let list = Arc::new(list);
        let kept = Arc::downgrade(&list);
        let mut lists = self.lists.lock();
        lists.retain(|other| other.key != list.key);
        lists.push(list);
        while lists.len() > LISTS_MAX || lists.iter().map(|list| list.bytes()).sum::<usize>() > BYTES_MAX {
            lists.remove(0);
        }
        async move {
            tokio::time::sleep(LIFETIME).await;
            self.lists.lock().retain(|list| !std::ptr::eq(Arc::as_ptr(list), kept.as_ptr()));
        }
    }
}
