//! The history of a path: its latest changes with the values before them, and the deletions of many znodes.
//!
//! One pass over the log finds the txns. The state before the first of them, of their znodes only, then gives the earlier values.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use serde_json::Value;

use super::change::{Change, ZnodeAction, acl_texts, changes, decode};
use super::records::{ChangeRecord, DeletionRecord, ReportRecord, TxnEntry, ZnodeContent, ZnodeData, to_json};
use super::{HistorySource, Moment, Subtree};
use crate::ids::{SessionId, Zxid};
use crate::proto::path;
use crate::proto::path::is_within;
use crate::proto::txn::{Txn, TxnHeader};

/// Bytes of the txns in a report. Older ones are left out.
const TXN_BYTES_MAX: usize = 16 << 20;
/// Bytes of the values before them.
const VALUE_BYTES_MAX: usize = 64 << 20;
/// A longer pause ends a deletion. A client may have to wait for an election.
const PAUSE_MS_MAX: i64 = 30_000;
/// Deletions in a report: the largest.
const DELETIONS_MAX: usize = 5;
/// Number of open deletions from which those that have ended are looked for.
const OPEN_MIN: usize = 1024;
/// Digits at the end of a sequential name.
const SEQUENCE_DIGITS: usize = 10;

/// What a report is about.
#[derive(Clone, Debug)]
pub struct ReportQuery {
    /// The znode.
    pub path: String,
    /// Whether the changes below it are listed too.
    pub is_recursive: bool,
    /// Earlier txns are left out.
    pub since_ms: Option<i64>,
    /// Most changes.
    pub limit: usize,
}

impl ReportQuery {
    fn lists(&self, change: &Change<'_>) -> bool {
        !change.path.is_empty() && if self.is_recursive { is_within(change.path, &self.path) } else { change.path == self.path }
    }
}

/// A deletion that may go on.
struct Deletion {
    first: TxnHeader,
    last: TxnHeader,
    record: DeletionRecord,
}

impl Deletion {
    fn add(&mut self, header: &TxnHeader, deleted: &str) {
        let record = &mut self.record;
        while !is_within(deleted, &record.path) {
            record.path.truncate(path::last_slash(&record.path).unwrap_or(0).max(1));
            record.is_whole = false;
        }
        record.is_whole |= deleted == record.path;
        record.is_sequential &= deleted.bytes().rev().take_while(u8::is_ascii_digit).count() >= SEQUENCE_DIGITS;
        record.count += 1;
        self.last = *header;
    }

    fn into_entry(self) -> TxnEntry<DeletionRecord> {
        entry(&self.first, DeletionRecord { last_zxid: Zxid(self.last.zxid).to_string(), last_time: self.last.time, ..self.record })
    }
}

fn entry<T>(header: &TxnHeader, what: T) -> TxnEntry<T> {
    let (zxid, session) = (Zxid(header.zxid).to_string(), SessionId(header.client_id).to_string());
    TxnEntry { zxid, time: header.time, session, xid: header.cxid, who: None, what }
}

/// What the pass over the log collects.
struct Findings<'a> {
    query: &'a ReportQuery,
    first_ms: Option<i64>,
    /// The latest txns, each with its number of listed changes.
    txns: VecDeque<(Vec<u8>, usize)>,
    kept_changes: usize,
    kept_bytes: usize,
    total: usize,
    open: BTreeMap<i64, Deletion>,
    open_max: usize,
    deletions: Vec<Deletion>,
}

impl Findings<'_> {
    fn take(&mut self, payload: &[u8]) -> Result<(), String> {
        let txn = decode(payload)?;
        if self.first_ms.is_none() && self.query.since_ms.is_some_and(|since_ms| txn.header.time < since_ms) {
            return Ok(());
        }
        self.first_ms.get_or_insert(txn.header.time);
        let mut listed = 0;
        for change in changes(&txn) {
            listed += usize::from(self.query.lists(&change));
            if is_within(change.path, &self.query.path) {
                self.follow_deletions(&txn.header, &change);
            }
        }
        if listed > 0 {
            self.txns.push_back((payload.to_vec(), listed));
            (self.total, self.kept_changes, self.kept_bytes) =
                (self.total + listed, self.kept_changes + listed, self.kept_bytes + payload.len());
        }
        while self.txns.len() > 1 && (self.kept_changes - self.txns[0].1 >= self.query.limit || self.kept_bytes > TXN_BYTES_MAX) {
            let (payload, listed) = self.txns.pop_front().unwrap_or_default();
            (self.kept_changes, self.kept_bytes) = (self.kept_changes - listed, self.kept_bytes - payload.len());
        }
        Ok(())
    }

    fn follow_deletions(&mut self, header: &TxnHeader, change: &Change<'_>) {
        let has_paused = |deletion: &Deletion| header.time.saturating_sub(deletion.last.time) > PAUSE_MS_MAX;
        let session = header.client_id;
        if matches!(change.action, ZnodeAction::Create { .. }) || self.open.get(&session).is_some_and(has_paused) {
            let ended = self.open.remove(&session);
            self.close(ended);
        }
        let ZnodeAction::Delete { cause: None } = change.action else { return };
        let record = || DeletionRecord { path: change.path.to_owned(), is_sequential: true, ..DeletionRecord::default() };
        let new = || Deletion { first: *header, last: *header, record: record() };
        self.open.entry(session).or_insert_with(new).add(header, change.path);
        if self.open.len() > self.open_max {
            let ended: Vec<_> = self.open.extract_if(.., |_, deletion| has_paused(deletion)).map(|(_, deletion)| deletion).collect();
            self.close(ended);
            self.open_max = OPEN_MIN.max(2 * self.open.len());
        }
    }

    fn close(&mut self, ended: impl IntoIterator<Item = Deletion>) {
        let path = &self.query.path;
        let has_path = |record: &DeletionRecord| record.is_whole && record.path == *path;
        for deletion in ended.into_iter().filter(|Deletion { record, .. }| record.count > 1 || has_path(record)) {
            self.deletions.push(deletion);
            // The consumer of a queue deletes more than any mistake, but no whole subtree.
            self.deletions
                .sort_by_key(|Deletion { first, record, .. }| Reverse((has_path(record), record.is_whole, record.count, first.zxid)));
            self.deletions.truncate(DELETIONS_MAX);
        }
    }
}

/// The report, without who wrote (`writers::add_to`).
///
/// # Errors
/// When the source cannot be read.
pub fn make(source: &mut dyn HistorySource, query: &ReportQuery) -> Result<Value, String> {
    collect(source, query).map(|report| to_json(&report))
}

/// The same as a record.
pub(crate) fn collect(source: &mut dyn HistorySource, query: &ReportQuery) -> Result<ReportRecord, String> {
    let (txns, open, deletions) = (VecDeque::new(), BTreeMap::new(), Vec::new());
    let mut found = Findings { query, first_ms: None, txns, kept_changes: 0, kept_bytes: 0, total: 0, open, open_max: OPEN_MIN, deletions };
    let mut failure = None;
    let mut notes = source.replay(query.since_ms, &mut |payload| failure = found.take(payload).err().or(failure.take()))?;
    notes.extend(failure);
    let open = std::mem::take(&mut found.open);
    found.close(open.into_values());
    found.deletions.sort_by_key(|deletion| deletion.first.zxid);
    let txns = found.txns.iter().map(|(payload, _)| decode(payload)).collect::<Result<Vec<_>, _>>()?;
    let listed = list(source, query, &txns, found.kept_changes.saturating_sub(query.limit));
    let deletions = found.deletions.into_iter().map(Deletion::into_entry).collect();
    Ok(ReportRecord {
        path: query.path.clone(),
        since: found.first_ms,
        omitted: found.total - listed.len(),
        changes: listed,
        deletions,
        notes,
    })
}

/// The changes of the txns but the first `skipped`.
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
            listed.push(entry(header, ChangeRecord { before, ..change.record() }));
        }
        state.apply(header, change);
    }
    listed
}
