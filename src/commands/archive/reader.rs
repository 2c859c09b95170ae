//! Rebuilds the state at a point in time from the newest earlier base snapshot and the log after it. A gap or corruption is an error.

use std::path::Path;
use std::thread;

use super::catalog::{self, ArchiveLine, Base, LineEnd};
use super::listing::{SegmentEntry, ZXID_MAX};
use super::segment::{self, LoggedTxn};
use super::store::ObjectStore;
use super::{ambiguity, base};
use crate::commands::backup::choice::check_none_after;
use crate::commands::backup::remote::decompress;
use crate::commands::backup::replay::Workspace;
use crate::commands::backup::state::LoadedState;
use crate::commands::outcome::{BackupError, Result, print_notes};
use crate::history::time_search::TxnStamp;
use crate::history::{HistorySource, Moment, ReplayVisitor, Subtree};
use crate::ids::{Epoch, Zxid};
use crate::storage::{Restore, umask_for_copy};
use crate::times::Times;

/// Segments that are fetched at once. A day has thousands, and each costs a round trip to an object store.
const FETCHED_AT_ONCE: usize = 8;
/// A time given in whole seconds means the last millisecond of that second.
const REST_OF_SECOND_MS: i64 = 999;
/// Without `--since`, a replay goes back until it covers this many bytes of stored log.
const REPLAY_BYTES: u64 = 256 << 20;

/// An archive's contents as listed when it was opened. An archiver may still be writing to the archive.
pub(crate) struct Archive {
    pub(super) store: ObjectStore,
    /// The timelines and their end positions, oldest first.
    pub(super) lines: catalog::Timelines,
    /// The errors of older timelines whose extent is unknown.
    pub(super) unreadable: Vec<String>,
}

/// Describes a state that was rebuilt from an archive.
pub(crate) struct ArchivePoint {
    last: Zxid,
    /// The time of the last txn, or of the base snapshot if no txn follows it.
    pub(crate) time_ms: i64,
    pub(crate) timeline: String,
    /// Whether the archive continues after this point.
    pub(crate) has_later_txns: bool,
    /// Other timelines that the operator may have meant, and corruption that did not affect the result.
    pub(crate) notes: Vec<String>,
}

impl Archive {
    /// Opens an archive for reading. Returns `None` if `location` holds no archive.
    pub(crate) fn open(location: &Path) -> Result<Option<Self>> {
        Self::open_store(ObjectStore::new(location)?)
    }

    /// Like `open`, for a command that may read the log of many bases. It keeps the file names of a directory in memory.
    pub(crate) fn open_for_history(location: &Path) -> Result<Option<Self>> {
        Self::open_store(ObjectStore::new(location)?.reusing_listings())
    }

    fn open_store(store: ObjectStore) -> Result<Option<Self>> {
        if !catalog::is_archive(&store)? {
            return Ok(None);
        }
        let (lines, unreadable) = catalog::timelines(&store, |_, _| false)?;
        Ok(Some(Self { store, lines, unreadable: unreadable.into_values().collect() }))
    }

    /// The permission bits that a copy of the archived data must not have.
    pub(crate) fn umask_for_copy(&self) -> u32 {
        match &self.store {
            ObjectStore::Directory(root, _) => umask_for_copy(&root.join(catalog::MARKER)),
            ObjectStore::Bucket(..) => 0o077,
        }
    }

    pub(super) fn not_an_archive(place: &dyn std::fmt::Display) -> BackupError {
        BackupError::new(format!("{place} is not an archive: it has no {}. Give the target of `paddock archive`", catalog::MARKER))
    }

    /// Returns the advice to start a restored ensemble's archiver with `--take-over`.
    pub(crate) fn take_over_note(&self) -> Option<String> {
        let (last, _) = self.lines.last()?;
        Some(format!(
            "if this ensemble replaces the archived ensemble, start its archiver with --take-over {}. In a recovery drill, use \
             another target",
            last.id
        ))
    }

    pub(crate) fn highest_epoch(&self) -> Epoch {
        self.lines.iter().map(|(line, end)| line.highest(*end).epoch()).max().unwrap_or_default()
    }

    /// Rebuilds the tree at `moment`, and verifies it against the last txn's digest.
    pub(crate) fn state_in(&self, workspace: &Workspace, moment: Moment) -> Result<(LoadedState, ArchivePoint)> {
        let (state, point) = workspace.replay(|target| self.rebuild_into(moment, target))?;
        match state.checked() {
            Ok(state) => Ok((state.at(point.last), point)),
            Err(zxid) => Err(BackupError::new(format!(
                "the tree from {} has a digest mismatch at transaction {zxid}. `paddock archive verify` shows which periods are intact",
                self.store
            ))),
        }
    }

    fn rebuild_into(&self, moment: Moment, target: &mut impl Restore) -> Result<ArchivePoint> {
        let (line, end) = self.line_of(moment)?;
        self.check_single(line, *end)?;
        let steps = match moment {
            Moment::Time(asked_ms) => self.check_time(&self.lines_covering(moment), asked_ms)?,
            _ => Vec::new(),
        };
        let mut notes = Vec::new();
        for base in line.bases.iter().rev().filter(|base| !moment.excludes(base.snapshot.zxid, base.from_ms)) {
            match base::load(&self.store, line.id, base, target) {
                Err(BackupError::Corrupt(why)) => notes.push(why),
                loaded => {
                    loaded?;
                    let (last, time_ms) = self.advance((line, *end), base, moment, target)?;
                    if let Moment::Time(asked_ms) = moment {
                        ambiguity::check_reached(&steps, TxnStamp { zxid: last, time_ms }, asked_ms)?;
                    }
                    if moment == Moment::End {
                        check_none_after(Path::new(&self.store.to_string()), TxnStamp { zxid: last, time_ms })?;
                    }
                    notes.extend(self.alternatives(line));
                    let timeline = format!("timeline {}", Self::describe(line, *end));
                    let has_later_txns = self.lines.iter().any(|(other, its_end)| other.id >= line.id && its_end.last > last);
                    return Ok(ArchivePoint { last, time_ms, timeline, has_later_txns, notes });
                }
            }
        }
        Err(BackupError::new(format!("{}. There is no intact base snapshot before that point. {}", notes.join(". "), self.contents())))
    }

    /// Returns notes on the timelines that are newer than `chosen`, may have lost writes, or cannot be read.
    fn alternatives(&self, chosen: &ArchiveLine) -> Vec<String> {
        let newer = self.lines.last().filter(|(line, _)| line.id > chosen.id);
        let newer = newer.map(|(line, end)| format!("the newest timeline is not used: {}", Self::describe(line, *end)));
        self.loss_notes(Some(chosen)).chain(newer).chain(self.unreadable.iter().cloned()).collect()
    }

    /// Names the states that retention keeps because they may have lost writes.
    pub(super) fn loss_notes(&self, except: Option<&ArchiveLine>) -> impl Iterator<Item = String> {
        let kept = (0..self.lines.len()).filter(|index| catalog::may_have_lost_writes(&self.lines, *index)).map(|index| &self.lines[index]);
        kept.filter(move |(line, _)| except.is_none_or(|except| except.id != line.id)).map(|(line, end)| {
            format!(
                "{}. It may have writes that a restore or recovery has discarded, so its last state is kept until you delete it",
                Self::describe(line, *end)
            )
        })
    }

    /// Fails if only older timelines can be restored, because they may have been abandoned in a rollback.
    pub(super) fn check_newest(&self) -> Result<()> {
        match &self.lines[..] {
            [_, .., (newest, _)] if newest.bases.is_empty() => Err(BackupError::new(format!(
                "the latest state cannot be restored, because the newest timeline has no base snapshot. Wait until the archiver has \
                 stored one, or choose an older state with --to-time or --to-zxid. {}",
                self.contents()
            ))),
            _ => Ok(()),
        }
    }

    /// Applies the txns from a base up to a moment. Returns the zxid and the time of the state.
    pub(super) fn advance(
        &self,
        line: (&ArchiveLine, LineEnd),
        base: &Base,
        moment: Moment,
        target: &mut impl Restore,
    ) -> Result<(Zxid, i64)> {
        let mut last = base.snapshot.zxid;
        let mut last_ms = base.from_ms;
        let mut next = None;
        if moment == Moment::Zxid(last) {
            return Ok((last, last_ms));
        }
        let walked = self.walk(line, last, &mut |txn| {
            let zxid = txn.head.zxid();
            if moment.excludes(zxid, txn.head.time_ms()) {
                next = Some(zxid);
                return Ok(false);
            }
            let refused =
                |why| BackupError::Corrupt(format!("transaction {zxid} in {}/{} cannot be applied: {why}", self.store, line.0.id));
            target.txn(zxid, txn.payload).map_err(refused)?;
            last = zxid;
            last_ms = txn.head.time_ms();
            Ok(moment != Moment::Zxid(zxid))
        });
        if let Err(BackupError::Corrupt(why)) = walked {
            let later = line.0.bases.iter().find(|base| base.snapshot.zxid > last);
            let again = later.map(|base| format!(", and again from {}", Times::local().own(base.from_ms))).unwrap_or_default();
            let until = Times::local().own(last_ms);
            return Err(BackupError::Corrupt(format!(
                "{why}. The archive can be restored up to --to-zxid {last}, written at {until}{again}"
            )));
        }
        walked?;
        match moment {
            // The start of an epoch has no txn, but is a valid target if a base has that zxid.
            Moment::Zxid(zxid) if zxid != last && !(zxid.counter() == 0 && line.0.bases.iter().any(|base| base.snapshot.zxid == zxid)) => {}
            Moment::Before(zxid) if next != Some(zxid) => {}
            _ => return Ok((last, last_ms)),
        }
        Err(self.out_of_reach(moment))
    }

    /// Passes each txn after `from` to `visit`, until `visit` returns false.
    pub(super) fn walk(
        &self,
        (line, end): (&ArchiveLine, LineEnd),
        from: Zxid,
        visit: &mut dyn FnMut(&LoggedTxn<'_>) -> Result<bool>,
    ) -> Result<()> {
        let mut chain = SegmentChain { store: &self.store, line, reached: from, last_stored: from, visit };
        let mut listed = None;
        while listed < line.last_segment {
            let until = line.period_end(listed.unwrap_or(from));
            let mut segments = line.log(&self.store, listed.unwrap_or(from), until)?;
            segments.retain(|(after, _)| Some(*after) > listed);
            if !chain.read(&segments)? {
                return Ok(());
            }
            listed = Some(until);
        }
        chain.reach(end.last).map(drop)
    }

    /// The name of the segment that contains the first txn after `zxid`, or else of the next segment.
    fn segment_from(&self, line: &ArchiveLine, zxid: Zxid) -> Result<Option<Zxid>> {
        for until in [zxid, line.period_end(zxid), ZXID_MAX] {
            if let Some((after, _)) = line.log(&self.store, zxid, until)?.first() {
                return Ok(Some(*after));
            }
        }
        Ok(None)
    }

    /// Chooses where a replay starts: the index of a timeline, and a zxid in it. Also returns whether the archive may have earlier txns.
    /// Only the times of base snapshots are known without reading the log.
    fn replay_start(&self, since_ms: Option<i64>) -> Result<(usize, Zxid, bool)> {
        if let Some(since_ms) = since_ms {
            let bases = self.lines.iter().enumerate().flat_map(|(index, (line, _))| line.bases.iter().map(move |base| (index, base)));
            // A later base may have an earlier time, if a clock was wrong.
            let start = bases.take_while(|(_, base)| base.from_ms < since_ms).last();
            return Ok(start.map_or((0, Zxid::ZERO, false), |(index, base)| (index, base.snapshot.zxid, true)));
        }
        let mut bytes = 0;
        for (index, (line, _)) in self.lines.iter().enumerate().rev() {
            let mut until = ZXID_MAX;
            for from in line.bases.iter().rev().map(|base| base.snapshot.zxid).chain([Zxid::ZERO]) {
                let log = line.log(&self.store, from, until)?;
                bytes += log.iter().map(|(_, bytes)| bytes).sum::<u64>();
                if bytes >= REPLAY_BYTES {
                    return Ok((index, from, true));
                }
                until = log.first().map_or(until, |(after, _)| Zxid(after.0 - 1));
                if until < Zxid::ZERO {
                    break;
                }
            }
        }
        Ok((0, Zxid::ZERO, false))
    }

    /// Rejects a timeline that began while an earlier one was still being written. Older archivers allowed this.
    pub(super) fn check_single(&self, line: &ArchiveLine, end: LineEnd) -> Result<()> {
        let Some((earlier, _)) = self.lines.iter().find(|(other, its_end)| other.id < line.id && its_end.overlaps(end)) else {
            return Ok(());
        };
        Err(BackupError::Corrupt(format!(
            "{} began while {} was still being written, so two ensembles have written {}, for example in a recovery drill. Stop \
             the archiver of the other ensemble, and move its timeline out of the archive. {}",
            line.id,
            earlier.id,
            self.store,
            self.contents()
        )))
    }

    /// The timelines that cover `moment`, oldest first.
    fn lines_covering(&self, moment: Moment) -> Vec<&(ArchiveLine, LineEnd)> {
        let has_base = |line: &ArchiveLine| line.bases.iter().any(|base| !moment.excludes(base.snapshot.zxid, base.from_ms));
        let reaches = |line: &ArchiveLine, end: LineEnd| match moment {
            Moment::End => true,
            Moment::Time(time_ms) => time_ms <= end.complete_ms,
            Moment::Zxid(zxid) | Moment::Before(zxid) => zxid <= line.highest(end),
        };
        self.lines.iter().filter(|(line, end)| has_base(line) && reaches(line, *end)).collect()
    }

    /// Finds the timeline from which `moment` can be restored.
    fn line_of(&self, moment: Moment) -> Result<&(ArchiveLine, LineEnd)> {
        if moment == Moment::End {
            self.check_newest()?;
        }
        let candidates = self.lines_covering(moment);
        let &newest = candidates.last().ok_or_else(|| self.out_of_reach(moment))?;
        match moment {
            Moment::End if candidates.iter().any(|(line, end)| line.highest(*end) > newest.0.highest(newest.1)) => {
                Err(BackupError::new(format!(
                    "the newest timeline has lower zxids than an older one, so the ensemble may have lost its data. Choose with \
                     --to-time or --to-zxid. {}",
                    self.contents()
                )))
            }
            Moment::Zxid(zxid) | Moment::Before(zxid) if candidates.len() > 1 => {
                self.line_with(zxid, &candidates).map(|line| line.unwrap_or(newest))
            }
            _ => Ok(newest),
        }
    }

    /// Finds the newest timeline that contains txn `zxid`. After a rollback, timelines can have different txns with that zxid: an error.
    fn line_with<'a>(&self, zxid: Zxid, lines: &[&'a (ArchiveLine, LineEnd)]) -> Result<Option<&'a (ArchiveLine, LineEnd)>> {
        let mut found = Vec::new();
        for &entry @ (line, _) in lines {
            let Some(after) = line.find_segment(&self.store, zxid, Zxid(zxid.0 - 1).max(Zxid::ZERO))? else { continue };
            let heads = catalog::heads(&self.store, line.id, after)?.unwrap_or_default();
            found.extend(heads.into_iter().find(|head| head.zxid() == zxid).map(|head| (head, entry)));
        }
        if found.iter().any(|(head, _)| *head != found[0].0) {
            return Err(BackupError::new(format!(
                "several timelines have a transaction {zxid}: choose with --to-time, or copy one timeline to another archive. {}",
                self.contents()
            )));
        }
        Ok(found.pop().map(|(_, entry)| entry))
    }

    fn out_of_reach(&self, moment: Moment) -> BackupError {
        BackupError::new(format!("{} has no state {moment}. {}", self.store, self.contents()))
    }

    /// The first and the last second to which a timeline can be restored, if there is one.
    pub(super) fn period(line: &ArchiveLine, end: LineEnd) -> Option<(i64, i64)> {
        let from_ms = line.bases.iter().map(|base| base.from_ms).min()?;
        let to_ms = end.complete_ms.saturating_sub(REST_OF_SECOND_MS);
        (from_ms / 1000 <= to_ms / 1000).then_some((from_ms, to_ms))
    }

    /// Describes the period and the zxid range that a timeline covers.
    pub(super) fn describe(line: &ArchiveLine, end: LineEnd) -> String {
        let Some(first) = line.bases.first() else { return format!("{} has no base snapshot, and cannot be restored", line.id) };
        let times = Times::local();
        let period = match Self::period(line, end) {
            Some((from_ms, to_ms)) => format!("{} to {}", times.own(from_ms), times.own(to_ms)),
            None => format!("less than a second of {}", times.own(first.from_ms)),
        };
        format!("{} covers {period}, transactions {} to {}", line.id, first.snapshot.zxid, line.highest(end))
    }

    fn contents(&self) -> String {
        let lines: Vec<_> =
            self.lines.iter().map(|(line, end)| Self::describe(line, *end)).chain(self.unreadable.iter().cloned()).collect();
        if lines.is_empty() {
            "The archive is empty: see the log of `paddock archive`".to_owned()
        } else {
            format!("Timeline {}", lines.join("; "))
        }
    }
}

/// Reads a timeline's segments in order, and detects gaps. Each method returns whether the visitor wants more txns.
struct SegmentChain<'a> {
    store: &'a ObjectStore,
    line: &'a ArchiveLine,
    /// The zxid up to which the history has no gap.
    reached: Zxid,
    /// The last zxid in the segment that was read last. The next segment is named after this zxid.
    last_stored: Zxid,
    visit: &'a mut dyn FnMut(&LoggedTxn<'_>) -> Result<bool>,
}

impl SegmentChain<'_> {
    fn read(&mut self, segments: &[SegmentEntry]) -> Result<bool> {
        let store = self.store;
        let line = self.line.id;
        for group in segments.chunks(FETCHED_AT_ONCE) {
            let objects = thread::scope(|scope| {
                let fetch = |&(after, _): &SegmentEntry| scope.spawn(move || store.get(&line.segment(after)));
                let threads: Vec<_> = group.iter().map(fetch).collect();
                threads.into_iter().map(|thread| thread.join().expect("a panic ends the process")).collect::<Vec<_>>()
            });
            for (&(after, _), object) in group.iter().zip(objects) {
                if !self.reach(after)? || !object?.map_or(Ok(true), |object| self.add(after, &object))? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    fn add(&mut self, after: Zxid, object: &[u8]) -> Result<bool> {
        let corrupt = |why| self.store.corrupt(&self.line.id.segment(after), why);
        let log = decompress(object).map_err(corrupt)?;
        for txn in segment::parse_segment(&log, after).map_err(corrupt)? {
            self.last_stored = txn.head.zxid();
            if self.last_stored > self.reached {
                self.reached = self.last_stored;
                if !(self.visit)(&txn)? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Reads any segments up to `zxid` that are missing from the listing because they were written concurrently.
    fn reach(&mut self, zxid: Zxid) -> Result<bool> {
        while self.reached < zxid {
            let after = self.last_stored;
            let Some(object) = self.store.get(&self.line.id.segment(after))? else {
                let store = self.store;
                let line = self.line.id;
                let reached = self.reached;
                return Err(BackupError::Corrupt(format!(
                    "{store}/{line} is incomplete: the log after transaction {reached} is missing, up to {zxid}"
                )));
            };
            if !self.add(after, &object)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl HistorySource for Archive {
    fn rebuild(&mut self, moment: Moment, target: &mut Subtree) -> std::result::Result<Zxid, String> {
        let mut point = self.rebuild_into(moment, target).map_err(|error| error.to_string())?;
        target.time_ms = Some(point.time_ms);
        // `history` and `undo` rebuild the states before txns that they have already shown.
        if !matches!(moment, Moment::Before(_)) {
            point.notes.push(format!("reading the state of {}: {}", Times::local().own(point.time_ms), point.timeline));
            print_notes(&point.notes);
        }
        Ok(point.last)
    }

    fn follow(&mut self, first: Zxid, txn: &mut crate::history::TxnVisitor<'_>) -> std::result::Result<(), String> {
        let (line, end) = self.line_of(Moment::Before(first)).map_err(|error| error.to_string())?;
        let before = self.segment_from(line, Zxid(first.0 - 1).max(Zxid::ZERO)).map_err(|error| error.to_string())?.unwrap_or(first);
        let mut visit =
            |logged: &LoggedTxn<'_>| if logged.head.zxid() < first { Ok(true) } else { txn(logged.payload).map_err(BackupError::Other) };
        self.walk((line, *end), before, &mut visit).map_err(|error| error.to_string())
    }

    fn replay(&mut self, since_ms: Option<i64>, txn: &mut dyn FnMut(&[u8])) -> std::result::Result<Vec<String>, String> {
        self.replay_with_gaps(since_ms, &mut |item| item.into_iter().for_each(&mut *txn))
    }

    fn replay_with_gaps(&mut self, since_ms: Option<i64>, txn: &mut ReplayVisitor<'_>) -> std::result::Result<Vec<String>, String> {
        let (first, from, has_older) = self.replay_start(since_ms).map_err(|error| error.to_string())?;
        let mut notes = Vec::new();
        if has_older && since_ms.is_none() {
            notes.push("the archive may contain older transactions that were not read; use --since to read them".to_owned());
        }
        for (position, &(ref line, end)) in self.lines[first..].iter().enumerate() {
            self.check_single(line, end).map_err(|error| error.to_string())?;
            if position > 0 {
                txn(None);
                let is_loss = catalog::may_have_lost_writes(&self.lines, first + position - 1);
                let discarded = if is_loss { ". A restore or recovery may have discarded changes before the gap" } else { "" };
                notes.push(format!("the archive has a gap: after it, {}{discarded}", Self::describe(line, end)));
            }
            let from = if position > 0 { Zxid::ZERO } else { from };
            let Some(after) = self.segment_from(line, from).map_err(|error| error.to_string())? else { continue };
            let mut visit = |logged: &LoggedTxn<'_>| {
                txn(Some(logged.payload));
                Ok(true)
            };
            match self.walk((line, end), after, &mut visit) {
                Err(BackupError::Other(why)) if self.lines.iter().any(|(later, _)| later.id > line.id) => {
                    notes.push(format!("the rest of {} was skipped: {why}", line.id));
                }
                walked => walked.map_err(|error| error.to_string())?,
            }
        }
        Ok(notes)
    }
}
