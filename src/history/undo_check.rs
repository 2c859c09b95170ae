//! Finds the listed deletions for which `paddock undo` would fail, so that a report offers no command for them.
//!
//! An undo needs the last state of every deleted znode. That state comes from a snapshot before the deletion, or from a log that contains
//! the znode's creation. The number of passes over the log must not grow in proportion to the number of deletions.

use std::collections::BTreeSet;

use super::change::{Change, changes, decode};
use super::records::{DeletionRecord, TxnEntry};
use super::removed::{DeletionId, PATH_BYTES, Selector};
use super::{HistorySource, Moment, Subtree};
use crate::ids::Zxid;
use crate::proto::txn::TxnHeader;

/// A listed deletion, and its position in the report.
struct Candidate {
    index: usize,
    id: DeletionId,
    root: String,
}

/// Sets `is_beyond_history`. `resumptions` has the first txn after each gap. Returns notes about the deletions that could not be checked.
pub(super) fn mark(
    source: &mut dyn HistorySource,
    deletions: &mut [TxnEntry<DeletionRecord>],
    resumptions: &[Zxid],
    bytes_max: usize,
) -> Vec<String> {
    let gaps_before = |zxid: Zxid| resumptions.iter().filter(|first| **first <= zxid).count();
    let mut candidates = Vec::new();
    for (index, TxnEntry { what, .. }) in deletions.iter_mut().enumerate() {
        let Ok(id) = what.id.parse::<DeletionId>() else { continue };
        what.is_beyond_history = gaps_before(id.first()) != gaps_before(id.last());
        if !what.is_beyond_history {
            candidates.push(Candidate { index, id, root: what.path.clone() });
        }
    }
    candidates.sort_by_key(|candidate| candidate.id.first());
    let mut notes = Vec::new();
    for run in candidates.chunk_by(|earlier, later| gaps_before(earlier.id.first()) == gaps_before(later.id.first())) {
        match beyond_history(source, run, bytes_max) {
            Ok(found) => found.iter().for_each(|candidate| deletions[candidate.index].what.is_beyond_history = true),
            Err(why) => notes.push(format!("the undo commands from transaction {} on were not checked: {why}", run[0].id.first())),
        }
    }
    notes
}

/// `run` must be sorted by first zxid, and no gap may lie within it. A snapshot before one deletion then serves all later ones.
fn beyond_history<'a>(source: &mut dyn HistorySource, run: &'a [Candidate], bytes_max: usize) -> Result<Vec<&'a Candidate>, String> {
    if follows_snapshot(source, &run[0]) {
        return Ok(Vec::new());
    }
    let mut found = without_creation(source, run, bytes_max)?;
    found.truncate(found.partition_point(|candidate| !follows_snapshot(source, candidate)));
    Ok(found)
}

/// Loads the snapshot, because its name does not show whether it is corrupt, or contains later txns.
fn follows_snapshot(source: &mut dyn HistorySource, candidate: &Candidate) -> bool {
    let mut state = Subtree::of_paths(BTreeSet::new(), usize::MAX);
    source.rebuild(Moment::Before(candidate.id.first()), &mut state).is_ok() && state.is_whole()
}

/// Returns the deletions that removed a znode whose creation is not in the log.
fn without_creation<'a>(source: &mut dyn HistorySource, run: &'a [Candidate], bytes_max: usize) -> Result<Vec<&'a Candidate>, String> {
    let mut paths = BTreeSet::new();
    let mut bytes = 0;
    follow_deletions(source, run, &mut |_, change, owners| {
        if !owners.is_empty() && paths.insert(change.path.to_owned()) {
            bytes += PATH_BYTES + change.path.len();
        }
        if bytes > bytes_max { Err(Subtree::too_large(bytes_max)) } else { Ok(()) }
    })?;
    let mut state = Subtree::of_paths(paths.clone(), bytes_max);
    if source.rebuild(Moment::Before(run[0].id.first()), &mut state).is_err() {
        state.check_size()?;
        state = Subtree::of_paths(paths, bytes_max);
    }
    let mut unknown = vec![BTreeSet::new(); run.len()];
    follow_deletions(source, run, &mut |header, change, owners| {
        for owner in owners {
            match state.known(change.path) {
                Some(_) => unknown[*owner].remove(change.path),
                None => unknown[*owner].insert(change.path.to_owned()),
            };
        }
        state.apply(header, change);
        state.check_size()
    })?;
    Ok(run.iter().zip(unknown).filter(|(_, paths)| !paths.is_empty()).map(|(candidate, _)| candidate).collect())
}

/// Receives a change, and the positions of the deletions that it belongs to.
type ChangeVisitor<'a> = dyn FnMut(&TxnHeader, &Change<'_>, &[usize]) -> Result<(), String> + 'a;

/// Visits every change from the start of the first deletion in `run` until all of them have ended.
fn follow_deletions(source: &mut dyn HistorySource, run: &[Candidate], visit: &mut ChangeVisitor<'_>) -> Result<(), String> {
    let mut waiting = run.iter().enumerate().peekable();
    let mut open = Vec::new();
    source.follow(run[0].id.first(), &mut |payload| {
        let txn = decode(payload)?;
        let zxid = Zxid(txn.header.zxid);
        while let Some((position, candidate)) = waiting.next_if(|(_, candidate)| candidate.id.first() <= zxid) {
            open.push((position, Selector::new(&candidate.id, &candidate.root)));
        }
        open.iter_mut().for_each(|(_, selector)| selector.begin(&txn.header));
        for change in changes(&txn) {
            let owners = open.iter().filter(|(_, selector)| selector.has(&txn.header, &change));
            let owners: Vec<_> = owners.map(|(position, _)| *position).collect();
            visit(&txn.header, &change, &owners)?;
        }
        open.retain(|(position, _)| zxid < run[*position].id.last());
        Ok(!open.is_empty() || waiting.peek().is_some())
    })
}
