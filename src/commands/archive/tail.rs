//! Tracks the end of the archived history: the last stored txn, and the txns that were read but are not stored yet.

use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::base::StoredSnapshot;
use super::catalog::{self, ArchiveLine, Base, LineId};
use super::feed::{FeedCursor, LogPage};
use super::listing::ZXID_MAX;
use super::log;
use super::objects::{self, BaseManifest, TimelineProgress, TimelineStart};
use super::owner::KnownCopies;
use super::segment::{TxnHead, heads_of};
use super::steady_clock::SteadyClock;
use super::store::ObjectStore;
use crate::commands::backup::lost_writes::skips_epochs;
use crate::commands::backup::remote::compress;
use crate::commands::outcome::{BackupError, Result};
use crate::history::time_search::ClockStep;
use crate::ids::Zxid;
use crate::storage::log_header;
use crate::times::now_ms;

/// At this many buffered bytes, a segment is written before the interval ends. Reading pauses until the write succeeds.
const SEGMENT_BYTES: usize = 8 << 20;
/// The allowance for txns in flight. A txn is timestamped before it commits, so a member may still lack the most recent txns.
const IN_FLIGHT_MS: i64 = 1000;

#[derive(Default)]
pub(super) struct LineTail {
    pub(super) line: LineId,
    /// When this timeline began, or 0 if it is the archive's first.
    pub(super) gap_ms: i64,
    /// The addresses from which the timeline was last read.
    pub(super) members: Vec<String>,
    pub(super) copies: KnownCopies,
    /// The write interval. It is recorded so that another archiver knows how long to wait for signs of activity.
    pub(super) interval: Duration,
    /// The clock whose readings are recorded for retention.
    pub(super) clock: Option<SteadyClock>,
    /// When this process last asked for a page that turned out to end the history, counting only pages that are stored.
    pub(super) stored_current: Option<Instant>,
    /// Whether a member has confirmed to this process that its history matches the timeline.
    pub(super) is_confirmed: bool,
    /// The last txn that was read.
    pub(super) cursor: FeedCursor,
    /// The newest base, and its size.
    pub(super) base: Option<(Base, u64)>,
    /// The steady clock's reading in the newest base's manifest.
    base_steady_ms: Option<i64>,
    /// The size of the log stored since the newest base.
    pub(super) log_bytes: u64,
    /// Why the last write could not replace `progress.json`. The log and the base snapshots can be restored without that object.
    pub(super) progress_error: Option<String>,
    /// The position at which this process began to read.
    first: Zxid,
    /// The last txn that is stored.
    stored: Zxid,
    /// The log records after `stored`, up to `cursor`.
    records: Vec<u8>,
    /// The steps of the leader's clock within `records` that are not recorded yet.
    clock_steps: Vec<ClockStep>,
    /// Like `stored_current`, but counting all pages.
    read_current: Option<Instant>,
    /// All txns up to this time were read. It decreases when a clock that was ahead is corrected.
    read_ms: i64,
    /// All txns up to this time are stored.
    stored_ms: i64,
    /// When a member last answered, if that was after the last write.
    answered: Option<Instant>,
    /// When a member last answered before the last write.
    written: Option<Instant>,
    /// An uploaded snapshot that has no manifest yet, and whether the feed has since confirmed that it belongs to this history.
    offered: Option<(StoredSnapshot, bool)>,
}

impl LineTail {
    fn new(line: LineId, cursor: FeedCursor, began_ms: i64) -> Self {
        let gap_ms = if line > LineId(1) { began_ms } else { 0 };
        Self { line, gap_ms, cursor, first: cursor.zxid, stored: cursor.zxid, ..Self::default() }
    }

    /// Starts a timeline in the archive. Returns `None` if another archiver has already started it.
    pub(super) fn create(
        store: &ObjectStore,
        line: LineId,
        cursor: FeedCursor,
        copy: Option<&str>,
        takes_over: bool,
    ) -> Result<Option<Self>> {
        let began_ms = now_ms();
        let head = cursor.head.map(|head| STANDARD.encode(head.0));
        let mut tail = Self::new(line, cursor, began_ms);
        tail.copies.add(copy);
        // Record the previous timeline's end, because its clock may have been ahead of this one. The same holds for all earlier ends.
        let previous = LineId(line.0 - 1);
        let previous_ms = store.get_object::<TimelineProgress>(&previous.progress())?.complete_ms;
        // The previous timeline may be unreadable, which must not prevent a new one.
        let previous_ms = previous_ms.max(store.get_object::<TimelineStart>(&previous.start()).unwrap_or_default().previous_ms);
        let zxid = Some(cursor.zxid.to_string());
        let start =
            TimelineStart { began_ms: Some(began_ms), previous_ms, zxid, txn_header: head, copies: tail.copies.0.clone(), takes_over };
        Ok(store.create(&line.start(), objects::encode(&start).as_bytes())?.then_some(tail))
    }

    pub(super) fn resume(store: &ObjectStore, line: &ArchiveLine) -> Result<Self> {
        let start: TimelineStart = store.get_object(&line.id.start())?;
        let progress: TimelineProgress = store.get_object(&line.id.progress())?;
        let head = start.txn_header.as_ref().and_then(|text| STANDARD.decode(text).ok()?.try_into().ok()).map(TxnHead);
        let cursor = match line.last_segment {
            Some(after) => catalog::last_txn(store, line.id, after)?.map(FeedCursor::from),
            None => start.first().map(|zxid| FeedCursor { zxid, head }),
        };
        let cursor = cursor.ok_or_else(|| store.corrupt(&line.id.to_string(), "its last transaction is not known"))?;
        let mut tail = Self::new(line.id, cursor, start.began_ms.unwrap_or_default());
        tail.copies = KnownCopies::of(&start, &progress);
        // Ignore the recorded progress if it refers to segments that were lost.
        let noted_ms = progress.complete_ms.filter(|_| progress.last() <= Some(cursor.zxid));
        tail.stored_ms = noted_ms.max(cursor.head.map(|head| head.time_ms().saturating_sub(1))).unwrap_or_default();
        tail.read_ms = tail.stored_ms;
        tail.adopt_newest_base(store, line)?;
        Ok(tail)
    }

    fn adopt_newest_base(&mut self, store: &ObjectStore, line: &ArchiveLine) -> Result<()> {
        let Some(&base) = line.bases.last() else { return Ok(()) };
        let zxid = base.snapshot.zxid;
        let parts = line.id.parts(store, zxid, zxid)?;
        self.base = Some((base, parts.iter().filter(|part| part.0 == base.snapshot).map(|part| part.2).sum()));
        self.base_steady_ms = line.manifest(store, &base)?.steady_ms;
        self.log_bytes = line.log(store, zxid, ZXID_MAX)?.iter().map(|(_, bytes)| bytes).sum();
        Ok(())
    }

    /// Buffers a page that was requested at `asked`, when the wall clock showed `asked_ms`.
    pub(super) fn add(&mut self, page: &LogPage, asked: Instant, asked_ms: i64) {
        self.records.extend_from_slice(&page.records);
        self.copies.add(page.copy.as_deref());
        self.is_confirmed = true;
        let mut previous = self.cursor.head;
        for head in heads_of(&page.records) {
            self.clock_steps.extend(previous.replace(head).and_then(|previous| ClockStep::between(previous.stamp(), head.time_ms())));
        }
        if let Some(last) = page.last {
            self.cursor = last.into();
        }
        let last_ms = self.cursor.head.map_or(0, |head| head.time_ms().saturating_sub(1));
        if page.exhausts.is_some() {
            self.read_ms = last_ms.max(asked_ms - IN_FLIGHT_MS);
            self.read_current = Some(asked);
        } else if page.last.is_some() {
            self.read_ms = last_ms;
        }
        let reached = self.cursor.zxid.max(page.exhausts.unwrap_or_default());
        // After a recovery, the feed passes the zxid of a snapshot even if the snapshot's last txns were lost.
        let is_uncertain = |zxid| skips_epochs(zxid, reached) && zxid != self.first && zxid != self.cursor.zxid;
        self.offered.take_if(|(snapshot, is_confirmed)| !*is_confirmed && is_uncertain(snapshot.id.zxid));
        if let Some((snapshot, is_confirmed)) = &mut self.offered {
            *is_confirmed |= reached >= snapshot.id.zxid;
        }
        self.answered = Some(Instant::now());
    }

    pub(super) fn is_full(&self) -> bool {
        self.records.len() >= SEGMENT_BYTES
    }

    pub(super) fn has_unsaved_progress(&self) -> bool {
        self.answered.is_some()
    }

    pub(super) fn is_due(&self) -> bool {
        let has_base = matches!(self.offered, Some((_, true)));
        self.has_unsaved_progress() && (self.is_full() || has_base || self.written.is_none_or(|written| written.elapsed() >= self.interval))
    }

    /// Writes the buffered txns as a segment, and updates `progress.json`. Returns the segment's size in bytes.
    pub(super) fn write(&mut self, store: &ObjectStore) -> Result<u64> {
        self.progress_error = None;
        let mut bytes = 0;
        // A restore relies on finding the steps of every stored segment, so they are written first.
        while let Some(&step) = self.clock_steps.last() {
            store.create(&self.line.clock_step(step), b"{}\n")?;
            self.clock_steps.pop();
            log::warn(format_args!(
                "the leader's clock went back by {} s after transaction {}. A restore to a time that it repeats will ask for a zxid. \
                 Check the time synchronization of the servers",
                step.from.time_ms.saturating_sub(step.to_ms) / 1000,
                step.from.zxid
            ));
        }
        if !self.records.is_empty() {
            let object = compress(&[&log_header(), &self.records]);
            if !store.create(&self.line.segment(self.stored), &object)? {
                return self.catch_up(store).map(|()| 0);
            }
            bytes = object.len() as u64;
            self.stored = self.cursor.zxid;
            self.log_bytes += bytes;
            self.records.clear();
        }
        let progress = TimelineProgress {
            last_zxid: Some(self.stored.to_string()),
            complete_ms: Some(self.read_ms),
            members: self.members.clone(),
            copies: self.copies.0.clone(),
            steady_ms: self.steady_ms(),
            interval_ms: Some(self.interval.as_millis() as u64),
        };
        match store.replace(&self.line.progress(), objects::encode(&progress).as_bytes()) {
            Ok(()) => self.stored_ms = self.read_ms,
            Err(error) => {
                self.stored_ms = self.stored_ms.max(self.cursor.head.map_or(0, |head| head.time_ms().saturating_sub(1)));
                self.progress_error = Some(error.to_string());
            }
        }
        self.written = self.answered.take();
        self.stored_current = self.read_current;
        Ok(bytes)
    }

    /// Skips past segments that already exist. They come from another archiver, or from a write that only appeared to fail.
    fn catch_up(&mut self, store: &ObjectStore) -> Result<()> {
        let missing = || BackupError::Unavailable(format!("{store}/{} can be neither created nor read", self.line.segment(self.stored)));
        let mut last = catalog::last_txn(store, self.line, self.stored)?.ok_or_else(missing)?;
        while let Some(later) = catalog::last_txn(store, self.line, last.zxid())? {
            last = later;
        }
        self.cursor = last.into();
        self.stored = last.zxid();
        self.stored_ms = self.stored_ms.max(last.time_ms().saturating_sub(1));
        self.read_ms = self.stored_ms;
        self.read_current = self.stored_current;
        self.answered = None;
        self.records.clear();
        self.offered.iter_mut().for_each(|(_, is_confirmed)| *is_confirmed = false);
        Ok(())
    }

    pub(super) fn offer_base(&mut self, snapshot: StoredSnapshot) {
        self.offered = (snapshot.line == self.line).then_some((snapshot, false));
    }

    pub(super) fn has_offered_base(&self) -> bool {
        self.offered.is_some()
    }

    /// Writes the manifest that makes an uploaded snapshot usable for restores. Waits until the feed has confirmed the snapshot and all
    /// buffered txns are stored, because the ensemble may have been replaced while the snapshot was taken.
    pub(super) fn finish_base(&mut self, store: &ObjectStore) -> Result<Option<StoredSnapshot>> {
        let Some((snapshot, true)) = self.offered.as_ref().filter(|_| self.records.is_empty()) else { return Ok(None) };
        // Once another archiver has stored a later base, retention may remove the log that follows this snapshot.
        let is_overtaken = |line: &ArchiveLine| line.bases.last().is_some_and(|newest| newest.snapshot.zxid > snapshot.id.zxid);
        if let Some(line) = catalog::line(store, self.line)?.filter(is_overtaken) {
            // Retention later removes any parts that remain.
            let _ = (0..snapshot.manifest.parts).try_for_each(|index| store.remove(&self.line.part(snapshot.id, index)));
            self.offered = None;
            return self.adopt_newest_base(store, &line).map(|()| None);
        }
        // The leader's clock may be ahead of this one.
        let base = Base { snapshot: snapshot.id, from_ms: snapshot.id.taken_ms.max(self.cursor.head.map_or(0, |head| head.time_ms())) };
        let steady_ms = self.steady_ms();
        let manifest = BaseManifest { steady_ms, ..snapshot.manifest.clone() };
        store.create(&self.line.manifest(&base), objects::encode(&manifest).as_bytes())?;
        self.base_steady_ms = steady_ms;
        self.base = Some((base, snapshot.bytes));
        self.log_bytes = 0;
        Ok(self.offered.take().map(|(snapshot, _)| snapshot))
    }

    fn steady_ms(&self) -> Option<i64> {
        self.clock.map(SteadyClock::now_ms)
    }

    /// Whether the newest base is `interval` old by either clock. A base that is dated that far in the future counts as old too.
    pub(super) fn is_base_old(&self, interval: Duration, wall_ms: i64) -> bool {
        let by_wall = self.base.map(|(base, _)| wall_ms.abs_diff(base.snapshot.taken_ms));
        let by_steady = self.steady_ms().zip(self.base_steady_ms).map(|(now_ms, base_ms)| now_ms.abs_diff(base_ms));
        by_wall.max(by_steady).is_none_or(|age_ms| Duration::from_millis(age_ms) >= interval)
    }

    /// The latest time to which the timeline can be restored, or `None` if it cannot be restored yet.
    pub(super) fn restorable_ms(&self) -> Option<i64> {
        self.base.map(|(base, _)| self.stored_ms.max(base.snapshot.taken_ms - IN_FLIGHT_MS))
    }
}
