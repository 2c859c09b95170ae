//! Reconstructs deleted znodes for `paddock undo`, each in the state that it had just before it was deleted.
//!
//! A first pass over the log, starting at the deletion, collects the paths. A second pass replays the log over their earlier state.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use serde::Deserialize;
use serde_json::Value;

use super::change::{Change, ZnodeAction, changes, decode};
use super::documents::{self, RemovedDocument};
use super::{HistorySource, Moment, Subtree, SubtreeZnode, parse_zxid};
use crate::ids::Zxid;
use crate::proto::path::is_within;
use crate::proto::txn::TxnHeader;
use crate::tree::stat::OwnerKind;

/// The maximum number of zxid ranges in a deletion id, chosen so that the id fits in a command line and in a URL.
pub(super) const RANGES_MAX: usize = 100;
/// The subtree that the servers manage themselves.
pub(crate) const SYSTEM: &str = "/zookeeper";
/// The approximate memory overhead of a stored path, excluding its text.
pub(super) const PATH_BYTES: usize = 100;

/// Identifies a deletion by zxid ranges. A range selects the deletes within it that were requested by the session of its first txn.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct DeletionId(Vec<(Zxid, Zxid)>);

impl FromStr for DeletionId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let range = |text: &str| {
            let (first, last) = text.split_once("..").unwrap_or((text, text));
            Some((parse_zxid(first).ok()?, parse_zxid(last).ok()?)).filter(|(first, last)| Zxid::ZERO < *first && first <= last)
        };
        let ranges = text.trim().split(',').map(range).collect::<Option<Vec<_>>>().filter(|ranges| ranges.len() <= RANGES_MAX);
        let mut ranges = ranges.ok_or("not a deletion id. Use an id printed by `paddock history`, such as 0x100002a17..0x100002c45")?;
        ranges.sort_unstable();
        Ok(Self(ranges))
    }
}

impl fmt::Display for DeletionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.iter().map(|(first, last)| format!("{first}..{last}")).collect::<Vec<_>>().join(","))
    }
}

impl DeletionId {
    pub(super) fn first(&self) -> Zxid {
        self.0[0].0
    }

    pub(super) fn last(&self) -> Zxid {
        self.0.iter().map(|(_, last)| *last).max().unwrap_or_default()
    }
}

/// Decides which deletes belong to a deletion. Call `begin` for every txn in zxid order, before calling `has` for its changes.
pub(super) struct Selector<'a> {
    id: &'a DeletionId,
    root: &'a str,
    /// The session and last zxid of each range that has started.
    sessions: Vec<(i64, Zxid)>,
}

impl<'a> Selector<'a> {
    pub(super) fn new(id: &'a DeletionId, root: &'a str) -> Self {
        Self { id, root, sessions: Vec::new() }
    }

    pub(super) fn begin(&mut self, header: &TxnHeader) {
        let begun = self.id.0.iter().filter(|(first, _)| first.0 == header.zxid);
        self.sessions.extend(begun.map(|(_, last)| (header.client_id, *last)));
    }

    pub(super) fn has(&self, header: &TxnHeader, change: &Change<'_>) -> bool {
        matches!(change.action, ZnodeAction::Delete { cause: None })
            && is_within(change.path, self.root)
            && !is_within(change.path, SYSTEM)
            && self.sessions.iter().any(|(session, last)| *session == header.client_id && header.zxid <= last.0)
    }
}

/// What a deletion has removed.
pub(crate) struct Removed {
    /// The deleted znodes as they were just before their deletion, and their remaining ancestors in their latest known state.
    pub(crate) znodes: Subtree,
    /// The paths of the ancestors that are not part of the deletion.
    pub(crate) ancestors: BTreeSet<String>,
    /// The ancestors that a client has deleted too, as they were then. A recreated ancestor may have lost this ACL.
    pub(crate) deleted_ancestors: Subtree,
    /// The deleted znodes that were later recreated, and then deleted again outside this deletion.
    pub(crate) deleted_again: BTreeSet<String>,
    /// When the deletion began.
    pub(crate) time_ms: i64,
}

/// The paths that the deletion has removed.
fn paths(source: &mut dyn HistorySource, root: &str, id: &DeletionId, bytes_max: usize) -> Result<BTreeSet<String>, String> {
    let mut selector = Selector::new(id, root);
    let mut paths = BTreeSet::new();
    let mut bytes = 0;
    let mut reached = Zxid::ZERO;
    source.follow(id.first(), &mut |payload| {
        let txn = decode(payload)?;
        selector.begin(&txn.header);
        for change in changes(&txn).iter().filter(|change| selector.has(&txn.header, change)) {
            bytes += PATH_BYTES + change.path.len();
            paths.insert(change.path.to_owned());
        }
        reached = Zxid(txn.header.zxid);
        if bytes > bytes_max { Err(Subtree::too_large(bytes_max)) } else { Ok(reached < id.last()) }
    })?;
    if reached < id.last() || selector.sessions.len() < id.0.len() {
        return Err(format!("this history is missing some of the transactions {id}. Use another member, a backup or an archive"));
    }
    if paths.is_empty() {
        return Err(format!("the deletion {id} has removed nothing at or below {root}. `paddock history` shows the deletions"));
    }
    Ok(paths)
}

fn ancestors_of(paths: &BTreeSet<String>) -> BTreeSet<String> {
    let above = paths.iter().flat_map(|path| path.match_indices('/').skip(1).map(|(slash, _)| &path[..slash]));
    above.filter(|path| !paths.contains(*path)).collect::<BTreeSet<_>>().into_iter().map(str::to_owned).collect()
}

impl Removed {
    /// Finds the znodes that the deletion `id` removed at or below `root`. Memory use is limited to a small multiple of `bytes_max`.
    pub(crate) fn find(source: &mut dyn HistorySource, root: &str, id: &DeletionId, bytes_max: usize) -> Result<Self, String> {
        let paths = paths(source, root, id, bytes_max)?;
        let ancestors = ancestors_of(&paths);
        let mut state = Subtree::of_paths(paths.union(&ancestors).cloned().collect(), bytes_max);
        source.rebuild(Moment::Before(id.first()), &mut state)?;
        let mut selector = Selector::new(id, root);
        let mut znodes = Subtree::below("/", bytes_max);
        let mut deleted_ancestors = Subtree::below("/", bytes_max);
        let mut deleted_again = BTreeSet::new();
        let mut time_ms = None;
        source.follow(id.first(), &mut |payload| {
            let txn = decode(payload)?;
            selector.begin(&txn.header);
            time_ms.get_or_insert(txn.header.time);
            for change in changes(&txn) {
                match change.action {
                    ZnodeAction::Delete { .. } if selector.has(&txn.header, &change) => {
                        keep(&mut znodes, change.path, state.known(change.path));
                        deleted_again.remove(change.path);
                    }
                    ZnodeAction::Delete { ref cause } if ancestors.contains(change.path) => {
                        if cause.is_none() && deleted_ancestors.get(change.path).is_none() {
                            keep(&mut deleted_ancestors, change.path, state.known(change.path));
                        }
                        keep(&mut znodes, change.path, state.known(change.path))
                    }
                    // Ignore ephemeral znodes of the same name: deleting one does not show that the original should stay deleted.
                    ZnodeAction::Delete { .. } if state.get(change.path).is_some_and(SubtreeZnode::outlives_session) => {
                        deleted_again.extend(znodes.get(change.path).map(|_| change.path.to_owned()));
                    }
                    ZnodeAction::Create { kind: OwnerKind::Ephemeral(_), .. } => {}
                    ZnodeAction::Create { .. } => _ = deleted_again.remove(change.path),
                    _ => {}
                }
                state.apply(&txn.header, &change);
            }
            state.check_size().and(znodes.check_size()).and(deleted_ancestors.check_size()).map(|()| true)
        })?;
        ancestors.iter().for_each(|path| keep(&mut znodes, path, state.known(path)));
        let mut unknown = paths.iter().filter(|path| znodes.get(path).is_none());
        if let Some(path) = unknown.next() {
            return Err(format!(
                "the history has no state of {path} and {} more: the log was purged or has a gap between their creation and the \
                 deletion, and no intact snapshot covers the missing transactions. Use another member, a backup or an archive",
                unknown.count()
            ));
        }
        let time_ms = time_ms.expect("a txn has deleted the znodes that were found");
        Ok(Self { znodes, ancestors, deleted_ancestors, deleted_again, time_ms })
    }

    /// Builds the response body of `/v1/past`.
    pub(crate) fn to_json(&self) -> String {
        documents::line(&RemovedDocument {
            ancestors: &self.ancestors,
            deleted_again: &self.deleted_again,
            deleted_ancestors: &self.deleted_ancestors,
            time: self.time_ms,
            znodes: &self.znodes,
        })
    }

    /// Reads [`Self::to_json`]; `None` if the answer has another form.
    pub(crate) fn from_json(answer: &Value) -> Option<Self> {
        let document = RemovedDocument::deserialize(answer).ok()?;
        let subtree = |records| {
            let mut subtree = Subtree::below("/", usize::MAX);
            subtree.add_records(records).map(|()| subtree)
        };
        Some(Self {
            ancestors: document.ancestors,
            deleted_again: document.deleted_again,
            deleted_ancestors: subtree(document.deleted_ancestors)?,
            time_ms: document.time,
            znodes: subtree(document.znodes)?,
        })
    }
}

/// Stores a later state of a znode, unless that would replace a non-ephemeral znode with an ephemeral one. The sequence counter never
/// decreases, because the undo may also restore children from before the znode was recreated.
fn keep(znodes: &mut Subtree, path: &str, later: Option<&SubtreeZnode>) {
    let earlier = znodes.get(path);
    let Some(later) = later.filter(|later| later.outlives_session() || !earlier.is_some_and(SubtreeZnode::outlives_session)) else {
        return;
    };
    let counter = later.counter.max(earlier.map_or(0, |earlier| earlier.counter));
    znodes.put(path, Some(SubtreeZnode { counter, ..later.clone() }));
}
