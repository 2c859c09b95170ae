//! Finds deletions in a log, and distinguishes routine cleanup by applications from unusual deletions (docs/reference/history.md,
//! "Deletions").
//!
//! ```text
//!   a session's deletes ──► split at pauses ──► group by top-level path ──► classify ──► merge the sessions of one script
//! ```

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::hash::BuildHasher;

use foldhash::fast::FixedState;

use super::change::{Change, ZnodeAction};
use super::records::{DeletionRecord, RoutineRecord, TxnEntry};
use super::removed::{RANGES_MAX, SYSTEM};
use crate::ids::Zxid;
use crate::proto::op_code::OpCode;
use crate::proto::path::{self, is_within};
use crate::proto::txn::TxnHeader;
use crate::tree::stat::OwnerKind;

/// A longer pause between two deletes ends a deletion. The limit allows for a client that waits for a leader election.
const PAUSE_MS_MAX: i64 = 30_000;
/// Up to this many top-level paths of one session, or sessions of one script, are listed as separate deletions. If there are more, they are
/// merged into one deletion with one undo command.
const LISTED_SEPARATELY_MAX: usize = 3;
/// Deletions below a znode count as routine after this many rounds of creating and deleting.
const ROUNDS_MIN: u64 = 3;
/// The minimum time between two rounds if the sessions only delete. Faster repetition could equally be a faulty script.
const VISITS_APART_MS: i64 = 600_000;
/// A deletion is not routine if it exceeds the average size of the other deletions below the same znode by more than this factor.
const SIZE_FACTOR_MAX: u64 = 10;
/// The maximum number of deletions kept in memory. The oldest are dropped first.
const KEPT_MAX: usize = 20_000;
/// The maximum number of `DeletionPlace` entries kept in memory.
const PLACES_MAX: usize = 20_000;
const ROUTINES_MAX: usize = 5;
/// Digits at the end of a sequential name.
const SEQUENCE_DIGITS: usize = 10;

/// Sets store this hash instead of the path to save memory, because a log may contain millions of paths.
fn hash(path: &str) -> u64 {
    FixedState::default().hash_one(path)
}

fn parent(path: &str) -> &str {
    &path[..path::last_slash(path).unwrap_or(0).max(1).min(path.len())]
}

fn top_level(path: &str) -> &str {
    path.match_indices('/').nth(1).map_or(path, |(slash, _)| &path[..slash])
}

/// Deletes that are reported and undone together. They come from one session, or from the successive sessions of one script.
#[derive(Clone)]
struct Deletion {
    first: TxnHeader,
    last: TxnHeader,
    /// If a script used several sessions, the zxid range of each except the last. The last range starts at `last_call`.
    earlier_calls: Vec<(i64, i64)>,
    last_call: i64,
    record: DeletionRecord,
    /// The number of deleted znodes that are not known to have been ephemeral.
    lasting: u64,
    previous_path: String,
    /// How often a deleted name sorted before the sibling deleted just before it. A queue consumer deletes its items in order.
    steps_back: u64,
    /// Whether the session also wrote below the same top-level path, which suggests an application rather than an operator's shell.
    is_resident: bool,
    /// Whether the session had just been opened, which is typical of a command run by a script.
    is_call: bool,
    /// The zxid of the last create below the same top-level path before the deletion.
    last_create: i64,
    /// Whether this deletion is the only one that its session made between `first` and `last`.
    is_whole_run: bool,
    /// Whether the session may already have been deleting before the first txn that was read, or during a gap.
    may_lack_start: bool,
}

impl Deletion {
    fn widen(&mut self, deleted: &str) {
        let record = &mut self.record;
        while !is_within(deleted, &record.path) {
            record.path.truncate(parent(&record.path).len());
            record.is_whole = false;
        }
    }

    fn add(&mut self, header: &TxnHeader, deleted: &str, is_ephemeral: bool) {
        self.widen(deleted);
        self.record.is_whole |= deleted == self.record.path;
        self.record.is_sequential &= deleted.bytes().rev().take_while(u8::is_ascii_digit).count() >= SEQUENCE_DIGITS;
        self.record.count += 1;
        self.lasting += u64::from(!is_ephemeral);
        let number = |path: &'_ str| path.len().saturating_sub(SEQUENCE_DIGITS);
        let previous = &self.previous_path.as_bytes()[number(&self.previous_path)..];
        let next = &deleted.as_bytes()[number(deleted)..];
        self.steps_back += u64::from(parent(&self.previous_path) == parent(deleted) && next < previous);
        deleted.clone_into(&mut self.previous_path);
        self.last = *header;
    }

    /// Merges a deletion that started later into this one.
    fn join(&mut self, other: &Self) {
        self.widen(&other.record.path);
        self.record.is_sequential &= other.record.is_sequential;
        self.record.count += other.record.count;
        self.lasting += other.lasting;
        self.steps_back += other.steps_back;
        self.is_resident &= other.is_resident;
        self.last = if other.last.zxid > self.last.zxid { other.last } else { self.last };
    }

    /// Returns the path of the znode whose children were deleted.
    fn place(&self) -> &str {
        if self.record.is_whole { parent(&self.record.path) } else { &self.record.path }
    }

    /// The key that groups recurring deletions. Top-level znodes belong to different applications, so their deletions are also
    /// grouped by session.
    fn key(&self) -> PlaceKey {
        (self.place().to_owned(), self.is_resident, if self.place() == "/" { self.first.client_id } else { 0 })
    }

    /// Whether the deletion is routine regardless of other deletions: a consumer removed queue items, or an application removed a single
    /// znode.
    fn is_always_routine(&self) -> bool {
        (self.record.is_sequential && self.steps_back * 4 < self.record.count) || (self.record.count == 1 && self.is_resident)
    }

    fn into_entry(mut self) -> TxnEntry<DeletionRecord> {
        self.earlier_calls.push((self.last_call, self.last.zxid));
        let ranges: Vec<_> = self.earlier_calls.iter().map(|&(first, last)| format!("{}..{}", Zxid(first), Zxid(last))).collect();
        let last_zxid = Zxid(self.last.zxid).to_string();
        let last_time = self.last.time;
        TxnEntry::new(&self.first, DeletionRecord { id: ranges.join(","), last_zxid, last_time, ..self.record })
    }
}

type PlaceKey = (String, bool, i64);

/// Statistics of the deletions that share a `PlaceKey`.
#[derive(Default)]
struct DeletionPlace {
    times: u64,
    znodes: u64,
    rounds: u64,
    /// The last txn of the latest round of creating and deleting.
    round: Option<TxnHeader>,
    /// The totals of the deletions that were classified as routine.
    routine: RoutineRecord,
}

impl DeletionPlace {
    fn count(&mut self, deletion: &Deletion) {
        self.times += 1;
        self.znodes += deletion.record.count;
        let is_apart = |round: &TxnHeader| deletion.is_resident || deletion.first.time.saturating_sub(round.time) >= VISITS_APART_MS;
        if self.round.is_none_or(|round| deletion.last_create > round.zxid && is_apart(&round)) {
            self.rounds += 1;
            self.round = Some(deletion.last);
        }
    }

    /// Whether deletions recur here and `deletion` is not unusually large. `deletion` must already have been passed to `count`.
    fn is_usual(&self, deletion: &Deletion) -> bool {
        let count = deletion.record.count;
        self.rounds >= ROUNDS_MIN && count * (self.times - 1) <= SIZE_FACTOR_MAX * self.znodes.saturating_sub(count)
    }

    fn add_routine(&mut self, deletion: &Deletion) {
        self.routine.times += 1;
        self.routine.count += deletion.record.count;
        self.routine.last_time = self.routine.last_time.max(deletion.last.time);
    }
}

/// One session's activity below the queried path.
#[derive(Default)]
struct SessionWork {
    /// The hashes of the top-level paths below which the session has written.
    homes: HashSet<u64>,
    /// The session's deletes since its last pause, by top-level path.
    run: BTreeMap<String, Deletion>,
    last_delete_ms: i64,
    /// When the session was opened, or `None` if that was before the scanned part of the log, or before a gap.
    began_ms: Option<i64>,
}

/// The deletions to show in a report.
pub(super) struct FoundDeletions {
    /// The latest deletions, oldest first.
    pub(super) listed: Vec<TxnEntry<DeletionRecord>>,
    /// The number of earlier deletions that are not listed.
    pub(super) omitted: usize,
    /// Summaries of the recurring cleanups that deleted znodes most recently.
    pub(super) routines: Vec<RoutineRecord>,
    pub(super) omitted_routines: usize,
    /// Warnings about listed deletions that may be incomplete.
    pub(super) notes: Vec<String>,
}

/// Collects the deletions at or below a path while the log is scanned.
#[derive(Default)]
pub(super) struct DeletionFinder {
    path: String,
    since_ms: i64,
    /// The first txn at or after `since_ms`. Later txns are listed whatever their timestamps, because a clock may have been behind.
    first_listed: Option<i64>,
    lists_routine: bool,
    /// The time of the first txn that was read after the last gap, or at all.
    start_ms: Option<i64>,
    sessions: HashMap<i64, SessionWork>,
    ephemerals: HashSet<u64>,
    /// The zxid of the last create below each top-level path, keyed by the path's hash.
    last_creates: HashMap<u64, i64>,
    places: HashMap<PlaceKey, DeletionPlace>,
    kept: VecDeque<Deletion>,
    omitted: usize,
}

impl DeletionFinder {
    /// Deletions that ended before `since_ms` are not listed, but help to recognize routines. With `lists_routine`, routine deletions are
    /// listed too, and deletions are not merged.
    pub(super) fn new(path: &str, since_ms: Option<i64>, lists_routine: bool) -> Self {
        Self { path: path.to_owned(), since_ms: since_ms.unwrap_or(i64::MIN), lists_routine, ..Self::default() }
    }

    /// Records a gap in the history, during which any session may have deleted znodes.
    pub(super) fn take_gap(&mut self) {
        self.start_ms = None;
        self.sessions.values_mut().for_each(|work| work.began_ms = None);
    }

    pub(super) fn take(&mut self, header: &TxnHeader, changes: &[Change<'_>]) {
        self.start_ms.get_or_insert(header.time);
        self.first_listed = self.first_listed.or((header.time >= self.since_ms).then_some(header.zxid));
        // Ignore a znode that a multi creates and immediately deletes: no client saw it. An undo does this to raise a sequence counter.
        let is_unseen =
            |pair: &[Change<'_>]| matches!(pair, [Change { action: ZnodeAction::Create { .. }, path }, next] if next.path == *path);
        for (index, change) in changes.iter().enumerate() {
            if !is_unseen(&changes[index.saturating_sub(1)..=index])
                && is_within(change.path, &self.path)
                && !change.path.is_empty()
                && !is_within(change.path, SYSTEM)
            {
                self.take_change(header, change);
            }
        }
        if OpCode(header.type_) == OpCode::CREATE_SESSION {
            self.sessions.entry(header.client_id).or_default().began_ms = Some(header.time);
        } else if OpCode(header.type_) == OpCode::CLOSE_SESSION {
            self.end_run(header.client_id);
            self.sessions.remove(&header.client_id);
        }
    }

    fn take_change(&mut self, header: &TxnHeader, Change { path, action }: &Change<'_>) {
        let id = header.client_id;
        let top = top_level(path);
        match *action {
            ZnodeAction::Create { kind, .. } => {
                if self.sessions.get(&id).is_some_and(|work| work.run.contains_key(top)) {
                    self.end_run(id);
                }
                match kind {
                    OwnerKind::Ephemeral(_) => self.ephemerals.insert(hash(path)),
                    _ => self.ephemerals.remove(&hash(path)),
                };
                self.last_creates.insert(hash(top), header.zxid);
                self.sessions.entry(id).or_default().homes.insert(hash(top));
            }
            ZnodeAction::Set { .. } => _ = self.sessions.entry(id).or_default().homes.insert(hash(top)),
            ZnodeAction::Delete { cause: Some(_) } => _ = self.ephemerals.remove(&hash(path)),
            ZnodeAction::Delete { cause: None } => self.take_delete(header, path),
            ZnodeAction::SetAcl { .. } | ZnodeAction::CloseSession => {}
        }
    }

    fn take_delete(&mut self, header: &TxnHeader, path: &str) {
        let id = header.client_id;
        let top = top_level(path);
        if self.sessions.get(&id).is_some_and(|work| header.time.saturating_sub(work.last_delete_ms) > PAUSE_MS_MAX) {
            self.end_run(id);
        }
        let work = self.sessions.entry(id).or_default();
        work.last_delete_ms = header.time;
        let new = || Deletion {
            first: *header,
            last: *header,
            earlier_calls: Vec::new(),
            last_call: header.zxid,
            record: DeletionRecord { path: path.to_owned(), is_sequential: true, ..DeletionRecord::default() },
            lasting: 0,
            previous_path: String::new(),
            steps_back: 0,
            is_resident: work.homes.contains(&hash(top)),
            is_call: work.began_ms.is_some_and(|began_ms| header.time.saturating_sub(began_ms) <= PAUSE_MS_MAX),
            last_create: self.last_creates.get(&hash(top)).copied().unwrap_or(0),
            is_whole_run: false,
            may_lack_start: work.began_ms.is_none() && self.start_ms.is_some_and(|ms| header.time.saturating_sub(ms) <= PAUSE_MS_MAX),
        };
        work.run.entry(top.to_owned()).or_insert_with(new).add(header, path, self.ephemerals.remove(&hash(path)));
    }

    fn end_run(&mut self, session: i64) {
        let Some(work) = self.sessions.get_mut(&session) else { return };
        let mut parts: Vec<_> = std::mem::take(&mut work.run).into_values().filter(|part| part.lasting > 0).collect();
        parts.sort_by_key(|part| part.first.zxid);
        if parts.len() > LISTED_SEPARATELY_MAX && !self.lists_routine && !parts.iter().all(Deletion::is_always_routine) {
            parts.split_off(1).iter().for_each(|part| parts[0].join(part));
        }
        if let [only] = &mut parts[..] {
            only.is_whole_run = true;
        }
        parts.into_iter().for_each(|part| self.close(part));
    }

    /// Whether the deletion removed the queried znode itself. Such a deletion is never classified as routine.
    fn has_path(&self, deletion: &Deletion) -> bool {
        deletion.record.is_whole && deletion.record.path == self.path
    }

    fn close(&mut self, mut deletion: Deletion) {
        if self.places.len() >= PLACES_MAX {
            let mut ends: Vec<_> = self.places.values().map(|place| place.round.map_or(0, |round| round.zxid)).collect();
            let middle = *ends.select_nth_unstable(PLACES_MAX / 2).1;
            self.places.retain(|_, place| place.round.is_some_and(|round| round.zxid > middle));
        }
        let has_path = self.has_path(&deletion);
        let place = self.places.entry(deletion.key()).or_default();
        if !deletion.is_always_routine() {
            place.count(&deletion);
        }
        if self.first_listed.is_none_or(|first| deletion.last.zxid < first) && deletion.last.time < self.since_ms {
            return;
        }
        deletion.record.is_routine = !has_path && (deletion.is_always_routine() || place.is_usual(&deletion));
        if deletion.record.is_routine && !self.lists_routine {
            return place.add_routine(&deletion);
        }
        self.kept.push_back(deletion);
        if self.kept.len() > KEPT_MAX {
            self.kept.pop_front();
            self.omitted += 1;
        }
    }

    /// Returns the last `limit` deletions, and counts of the others.
    pub(super) fn finish(mut self, limit: usize) -> FoundDeletions {
        let mut open: Vec<_> =
            self.sessions.iter().filter(|(_, work)| !work.run.is_empty()).map(|(id, work)| (work.last_delete_ms, *id)).collect();
        open.sort_unstable();
        open.into_iter().for_each(|(_, id)| self.end_run(id));
        let mut listed = Vec::new();
        for mut deletion in std::mem::take(&mut self.kept) {
            // Classify again, because the first rounds of a routine could not be recognized when they were read.
            let has_path = self.has_path(&deletion);
            let place = self.places.entry(deletion.key()).or_default();
            deletion.record.is_routine |= !has_path && place.is_usual(&deletion);
            if deletion.record.is_routine && !self.lists_routine { place.add_routine(&deletion) } else { listed.push(deletion) }
        }
        listed.sort_by_key(|deletion| deletion.first.zxid);
        if !self.lists_routine {
            listed = join_series(listed);
        }
        // Sort by the last txn, so that a deletion that started early and ended late counts as recent.
        listed.sort_by_key(|deletion| (deletion.last.zxid, deletion.first.zxid));
        let latest = listed.split_off(listed.len().saturating_sub(limit));
        let mut by_path = BTreeMap::<String, RoutineRecord>::new();
        for ((path, ..), DeletionPlace { routine, .. }) in self.places.into_iter().filter(|(_, place)| place.routine.times > 0) {
            let sum = by_path.entry(path.clone()).or_insert_with(|| RoutineRecord { path, ..RoutineRecord::default() });
            sum.times += routine.times;
            sum.count += routine.count;
            sum.last_time = sum.last_time.max(routine.last_time);
        }
        let mut routines: Vec<_> = by_path.into_values().collect();
        routines.sort_by_key(|routine| std::cmp::Reverse(routine.last_time));
        let omitted_routines = routines.len().saturating_sub(ROUTINES_MAX);
        routines.truncate(ROUTINES_MAX);
        let omitted = self.omitted + listed.len();
        let notes = Vec::from_iter(missing_start_note(&latest));
        FoundDeletions { listed: latest.into_iter().map(Deletion::into_entry).collect(), omitted, routines, omitted_routines, notes }
    }
}

/// An undo of a deletion whose start is missing would succeed, but restore only some of the znodes.
fn missing_start_note(listed: &[Deletion]) -> Option<String> {
    let mut affected = listed.iter().filter(|deletion| deletion.may_lack_start && !deletion.record.is_routine);
    let first = Zxid(affected.next()?.first.zxid);
    let others = Some(affected.count()).filter(|count| *count > 0).map(|count| format!(" and {count} more")).unwrap_or_default();
    Some(format!(
        "the deletion at transaction {first}{others} may have begun earlier, in transactions that this output lacks. An undo would then \
         restore only a part. Compare with `paddock history` on another member or an archive"
    ))
}

/// Merges the deletions that a script made below one znode, each in its own session. `deletions` must be sorted by first zxid.
fn join_series(deletions: Vec<Deletion>) -> Vec<Deletion> {
    let mut all = Vec::<Vec<Deletion>>::new();
    let mut open = HashMap::<String, usize>::new();
    for deletion in deletions {
        let may_join = deletion.is_call && !deletion.is_resident && deletion.is_whole_run && deletion.place() != "/";
        let goes_on = |series: &[Deletion]| {
            let end = series[series.len() - 1].last;
            // If the same subtree is deleted twice, it was recreated in between, so a new series starts.
            let is_repeated = series.iter().any(|call| call.record.is_whole && call.record.path == deletion.record.path);
            !is_repeated
                && series.len() < RANGES_MAX
                && end.zxid < deletion.first.zxid
                && deletion.first.time.saturating_sub(end.time) <= PAUSE_MS_MAX
        };
        match open.get(deletion.place()).filter(|index| may_join && goes_on(&all[**index])) {
            Some(index) => all[*index].push(deletion),
            None => {
                open.extend(may_join.then(|| (deletion.place().to_owned(), all.len())));
                all.push(vec![deletion]);
            }
        }
    }
    for series in all.iter_mut().filter(|series| series.len() > LISTED_SEPARATELY_MAX) {
        for call in series.split_off(1) {
            let first = &mut series[0];
            first.earlier_calls.push((first.last_call, first.last.zxid));
            first.last_call = call.first.zxid;
            first.join(&call);
        }
    }
    all.into_iter().flatten().collect()
}
