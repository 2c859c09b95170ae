//! Prepares the txn that closes a session and deletes its ephemerals.
//!
//! One session can own most of the tree, so its applied ephemerals get no entries in the overlay. The overlay hides them by their owner
//! instead, and has one entry for each of their parents.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::prepare::Prepare;
use super::quota_check::Growth;
use crate::findings::{self, Code};
use crate::proto::error_code::ErrorCode;
use crate::proto::records::txn::CloseSessionTxn;
use crate::proto::txn::Body;
use crate::tree::data_tree::listed_bytes;
use crate::tree::footprint::Footprint;
use crate::tree::path;

/// A disk store deletes a session's ephemerals in one write, which needs about seven copies of their paths. The paths may therefore take
/// only this fraction of its memory limit.
pub(crate) const DISK_STORE_SHARE: i64 = 16;

/// The header, the length of the list, and the digest.
const TXN_BYTES_BESIDE_LIST: usize = 32 + 4 + 12;

/// The combined effect of deleting a session's applied ephemerals.
#[derive(Default)]
struct Deleted {
    count_by_parent: BTreeMap<String, u32>,
    usage_by_quota: BTreeMap<String, Growth>,
    footprint: Footprint,
    digest: u64,
}

fn parent_of(path: &str) -> &str {
    path::split(path).map_or("", |(parent, _)| parent)
}

impl Prepare<'_> {
    /// The size of the list of the session's ephemerals, including pending creates and deletes.
    fn list_bytes(&self) -> usize {
        self.tree.ephemeral_bytes_of(self.session).saturating_add_signed(self.overlay.ephemeral_bytes_of(self.session.0) as isize)
    }

    /// Checks that every server could still close the session if it owned one more ephemeral, at `path`.
    pub(super) fn check_ephemerals(&self, path: &str) -> Result<(), ErrorCode> {
        let session = self.session;
        let bytes = self.list_bytes() + listed_bytes(path);
        let Err(limit) = self.rules.sizes.check(bytes, |sizes| sizes.ephemerals, self.readers) else { return Ok(()) };
        let disk_limit = (self.readers.tree_limit().pinned / DISK_STORE_SHARE).max(limit as i64) as usize;
        let reason = if self.rules.close_session_txn {
            format!("jute.maxbuffer allows {limit}. Use more sessions, or set closeSessionTxn.enabled=false on all servers")
        } else if bytes > disk_limit {
            format!("the disk store's memory allows {disk_limit}. Use more sessions, or give the servers more memory")
        } else {
            return Ok(());
        };
        let text =
            format!("a create is refused: the paths of the ephemeral znodes of session {session} would total {bytes} bytes, but {reason}");
        findings::count(Code::RequestTooLarge, &text);
        Err(self.rules.limit_error())
    }

    /// Closes the session and deletes its ephemerals: the applied ones, with pending creates and without pending deletes.
    pub(super) fn close_session(&mut self) -> Body<'static> {
        // The ephemerals may have been created under a higher limit. Without a list, each server finds them in its own tree.
        let fits = self.rules.sizes.check(self.list_bytes() + TXN_BYTES_BESIDE_LIST, |sizes| sizes.txn, self.readers).is_ok();
        let mut listed = (self.rules.close_session_txn && fits).then(Vec::new);
        let mut list = |path: String| {
            if let Some(listed) = &mut listed {
                listed.push(Some(Cow::Owned(path)));
            }
        };
        // The session's last change of each path decides. After a delete, another session may have recreated the path, and then owns it.
        let mut changed = BTreeMap::new();
        for (path, will_exist) in self.overlay.changes_of(self.session.0) {
            changed.insert(path.to_owned(), will_exist);
        }
        let mut deleted = Deleted::default();
        for path in self.tree.ephemeral_paths(self.session).filter(|path| !changed.contains_key(path)) {
            if self.add_deleted(&path, &mut deleted) {
                list(path);
            }
        }
        self.note_all_deleted(deleted);
        for (path, _) in changed.into_iter().filter(|(_, will_exist)| *will_exist) {
            if let (Ok(parent), Ok(znode)) = (self.existing(parent_of(&path)), self.existing(&path)) {
                self.note_deleted(parent_of(&path), parent, &path, &znode);
            }
            list(path);
        }
        Body::CloseSession(listed.map(|mut paths| {
            paths.sort_unstable();
            CloseSessionTxn { paths2_delete: Some(paths) }
        }))
    }

    /// Adds an applied ephemeral to `deleted`. Returns false if an earlier pending close of the session already deletes it.
    fn add_deleted(&self, path: &str, deleted: &mut Deleted) -> bool {
        let Some(znode) = self.existing(path).ok().filter(|znode| znode.stat.ephemeral_owner == self.session.0) else { return false };
        let parent = parent_of(path);
        *deleted.count_by_parent.entry(parent.to_owned()).or_default() += 1;
        deleted.footprint += self.footprint_of(path, parent.len(), &znode);
        deleted.digest = deleted.digest.wrapping_add(znode.digest.map_or(0, u64::from));
        if self.rules.enforce_quota
            && let Some(quota) = self.tree.quota_path_of(path)
        {
            let usage = deleted.usage_by_quota.entry(quota.to_owned()).or_default();
            usage.znodes -= 1;
            usage.bytes -= znode.data_len as i64;
        }
        true
    }

    fn note_all_deleted(&mut self, deleted: Deleted) {
        let mut has_change = false;
        for (path, count) in deleted.count_by_parent {
            if let Ok(parent) = self.existing(&path) {
                self.note_children_deleted(&path, parent, count);
                has_change = true;
            }
        }
        // The overlay attaches the totals to its most recent change, which must belong to this txn.
        if has_change {
            self.overlay.hide_ephemerals(self.session.0, deleted.digest);
            self.overlay.count_growth(-deleted.footprint);
            for (quota, usage) in deleted.usage_by_quota {
                self.overlay.count_usage(&quota, usage);
            }
        }
    }
}
