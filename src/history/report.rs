//! Reports a path's history: its latest changes with their previous values, and its deletions.
//!
//! One pass over the log finds the txns. The previous values come from rebuilding only the affected znodes as of the first of these txns,
//! and again after each gap in the history.

use std::collections::VecDeque;

use super::change::{Change, ZnodeAction, acl_texts, changes, decode};
use super::deletions::{DeletionFinder, FoundDeletions};
use super::records::{ChangeRecord, ReportRecord, TxnEntry, ZnodeContent};
use super::time_search::{TimeCandidate, TimeSearch, TxnStamp};
use super::{HistorySource, Moment, Subtree, undo_check};
use crate::ids::Zxid;
use crate::notation::ZnodeData;
use crate::proto::path::is_within;
use crate::proto::txn::Txn;

/// The maximum total size of the txns in a report. The oldest txns are dropped first.
const TXN_BYTES_MAX: usize = 16 << 20;
/// The memory limit for reconstructing the previous values.
const VALUE_BYTES_MAX: usize = 64 << 20;
/// Reading starts this long before the requested time, to include the start of a deletion that was already in progress.
const LOOKBACK_MS: i64 = 600_000;

/// What a report is about.
#[derive(Clone, Debug)]
pub(crate) struct ReportQuery {
    /// The znode.
    pub path: String,
    /// Whether the changes below it are listed too.
    pub is_recursive: bool,
    /// Earlier txns are left out.
    pub since_ms: Option<i64>,
    /// The maximum number of changes to list. The same limit applies separately to deletions.
    pub limit: usize,
}

impl ReportQuery {
    fn lists(&self, change: &Change<'_>) -> bool {
        !change.path.is_empty() && if self.is_recursive { is_within(change.path, &self.path) } else { change.path == self.path }
    }
}

/// A txn with changes that the query lists.
struct MatchingTxn {
    payload: Vec<u8>,
    changes: usize,
    /// The number of gaps before this txn.
    gaps: usize,
}

/// What the pass over the log collects.
struct Findings<'a> {
    query: &'a ReportQuery,
    first_ms: Option<i64>,
    /// The latest matching txns.
    txns: VecDeque<MatchingTxn>,
    /// The first txn after each gap.
    resumptions: Vec<Zxid>,
    is_in_gap: bool,
    kept_changes: usize,
    kept_bytes: usize,
    total: usize,
    deletions: DeletionFinder,
    /// Looks for the state just before `since_ms`.
    search: Option<TimeSearch>,
}

impl Findings<'_> {
    fn take_gap(&mut self) {
        self.is_in_gap = true;
        self.deletions.take_gap();
    }

    fn take(&mut self, payload: &[u8]) -> Result<(), String> {
        let txn = decode(payload)?;
        if std::mem::take(&mut self.is_in_gap) {
            self.resumptions.push(Zxid(txn.header.zxid));
        }
        let changes = changes(&txn);
        self.search.iter_mut().for_each(|search| search.add(TxnStamp::of(Zxid(txn.header.zxid), payload)));
        self.deletions.take(&txn.header, &changes);
        if self.first_ms.is_none() && self.query.since_ms.is_some_and(|since_ms| txn.header.time < since_ms) {
            return Ok(());
        }
        self.first_ms.get_or_insert(txn.header.time);
        let listed = changes.iter().filter(|change| self.query.lists(change)).count();
        if listed > 0 {
            self.txns.push_back(MatchingTxn { payload: payload.to_vec(), changes: listed, gaps: self.resumptions.len() });
            self.total += listed;
            self.kept_changes += listed;
            self.kept_bytes += payload.len();
        }
        while self.txns.len() > 1 && (self.kept_changes - self.txns[0].changes >= self.query.limit || self.kept_bytes > TXN_BYTES_MAX) {
            self.kept_changes -= self.txns[0].changes;
            self.kept_bytes -= self.txns[0].payload.len();
            self.txns.pop_front();
        }
        Ok(())
    }
}

/// A report changes nothing and cannot start at a zxid, so an ambiguous start time is not an error.
fn ambiguity_note(candidates: &[TimeCandidate]) -> Option<String> {
    let zxid = |candidate: &TimeCandidate| match candidate {
        TimeCandidate::After(stamp) => format!("after transaction {}", stamp.zxid),
        TimeCandidate::Before(stamp) => format!("before transaction {}", stamp.zxid),
    };
    let [first, .., last] = candidates else { return None };
    Some(format!(
        "the start time is ambiguous, because a clock was wrong: it lies {} at the earliest, and {} at the latest. Changes are listed in \
         zxid order, from the first with a later timestamp. If some are missing, give an earlier time",
        zxid(first),
        zxid(last)
    ))
}

/// Builds the report, without the authors of the changes, which `ReportRecord::add_writers` adds. With `lists_routine`, routine deletions
/// are listed too, and deletions are not merged.
pub(crate) fn collect(source: &mut dyn HistorySource, query: &ReportQuery, lists_routine: bool) -> Result<ReportRecord, String> {
    let deletions = DeletionFinder::new(&query.path, query.since_ms, lists_routine);
    let search = query.since_ms.map(|since_ms| TimeSearch::new(since_ms.saturating_sub(1)));
    let mut found = Findings {
        query,
        first_ms: None,
        txns: VecDeque::new(),
        resumptions: Vec::new(),
        is_in_gap: false,
        kept_changes: 0,
        kept_bytes: 0,
        total: 0,
        deletions,
        search,
    };
    let from_ms = query.since_ms.map(|since_ms| since_ms.saturating_sub(LOOKBACK_MS));
    let mut failure = None;
    let mut notes = source.replay_with_gaps(from_ms, &mut |item| match item {
        Some(payload) => failure = found.take(payload).err().or(failure.take()),
        None => found.take_gap(),
    })?;
    notes.extend(failure);
    notes.extend(found.search.and_then(|search| ambiguity_note(&search.finish())));
    let FoundDeletions { listed: mut deletions, omitted, routines, omitted_routines, notes: warnings } =
        found.deletions.finish(query.limit);
    notes.extend(warnings);
    notes.extend(undo_check::mark(source, &mut deletions, &found.resumptions, VALUE_BYTES_MAX));
    let mut skipped = found.kept_changes.saturating_sub(query.limit);
    let mut listed = Vec::new();
    for run in found.txns.make_contiguous().chunk_by(|earlier, later| earlier.gaps == later.gaps) {
        let txns = run.iter().map(|txn| decode(&txn.payload)).collect::<Result<Vec<_>, _>>()?;
        // Only the first txn can have changes beyond the limit.
        listed.extend(list(source, query, &txns, std::mem::take(&mut skipped)));
    }
    Ok(ReportRecord {
        path: query.path.clone(),
        since: found.first_ms,
        omitted: found.total - listed.len(),
        changes: listed,
        deletions,
        omitted_deletions: omitted,
        routines,
        omitted_routines,
        notes,
    })
}

/// Lists the matching changes of `txns` with their previous values, omitting the first `skipped` changes. No gap may lie between them.
fn list(source: &mut dyn HistorySource, query: &ReportQuery, txns: &[Txn<'_>], skipped: usize) -> Vec<TxnEntry<ChangeRecord>> {
    let all: Vec<_> = txns
        .iter()
        .flat_map(|txn| changes(txn).into_iter().filter(|change| query.lists(change)).map(|change| (&txn.header, change)))
        .collect();
    let empty = || Subtree::of_paths(all.iter().map(|(_, change)| change.path.to_owned()).collect(), VALUE_BYTES_MAX);
    let mut state = empty();
    if txns.first().is_some_and(|first| source.rebuild(Moment::Before(Zxid(first.header.zxid)), &mut state).is_err()) {
        state = empty();
    }
    let mut listed = Vec::new();
    for (index, (header, change)) in all.iter().enumerate() {
        if index >= skipped {
            let znode = state.get(change.path).filter(|_| !matches!(change.action, ZnodeAction::Create { .. }));
            let before = znode.map(|znode| ZnodeContent {
                acl: (!znode.acl.is_empty()).then(|| acl_texts(&znode.acl)),
                data: Some(ZnodeData::of(znode.data.as_deref())),
            });
            listed.push(TxnEntry::new(header, ChangeRecord { before, ..change.record() }));
        }
        state.apply(header, change);
    }
    listed
}
