//! Heuristics that detect whether two databases have unrelated histories when they share no txn that could be compared.

use std::path::Path;

use super::logged_digest::logged_digest;
use super::settings::DatabaseSettings;
use crate::ids::Zxid;
use crate::storage::{FileSystem, list_logs};
use crate::tree::data_tree::DataTree;

/// The maximum number of znodes to compare.
const LANDMARKS_MAX: usize = 16;
/// No landmarks are collected if the root has more children than this.
const CHILDREN_MAX: u32 = 100_000;

/// Some persistent znodes at the top of a tree, each with the zxid and the time of its creation.
#[derive(Debug, Default)]
pub(crate) struct Landmarks(Vec<(String, i64, i64)>);

impl Landmarks {
    pub(crate) fn of(tree: &DataTree) -> Self {
        let Some(root) = tree.get("/").filter(|root| root.child_count() <= CHILDREN_MAX) else { return Self::default() };
        let landmark = |path: String| {
            let stat = tree.get(&path)?.stat();
            (stat.czxid > 0 && stat.ephemeral_owner == 0).then_some((path, stat.czxid, stat.ctime))
        };
        Self(root.child_names().iter().filter_map(|name| landmark(format!("/{name}"))).take(LANDMARKS_MAX).collect())
    }

    /// Whether there are landmarks and `tree` contains none of them, which suggests an unrelated history.
    pub(crate) fn are_missing_in(&self, tree: &DataTree) -> bool {
        let is_there = |(path, czxid, ctime): &(String, i64, i64)| {
            tree.get(path).map(|znode| znode.stat()).is_some_and(|stat| (stat.czxid, stat.ctime) == (*czxid, *ctime))
        };
        !self.0.is_empty() && !self.0.iter().any(is_there)
    }
}

/// The first txn of the history, if the log begins with it. That txn opens a session, so it has the digest of a new tree.
pub(crate) fn origin(fs: &dyn FileSystem, log_dir: &Path, settings: &DatabaseSettings) -> Option<Zxid> {
    let (first, _) = list_logs(fs, log_dir).ok()?.into_iter().next().filter(|(first, _)| first.counter() == 1)?;
    let (new_tree, _) = settings.empty_state(0).finish();
    (new_tree.digest_enabled() && logged_digest(fs, log_dir, first)? == new_tree.digest()).then_some(first)
}
