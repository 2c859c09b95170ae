//! Lists the contents of an archive. Object names are the only index, so a crash cannot leave the index inconsistent with the content.
//!
//! A *timeline* (`line` in identifiers) is a gapless transaction history. Each segment is named after the txn that precedes it. Two
//! archivers that continue the same timeline therefore try to create the same object, and one of them fails.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;

use super::listing::{SegmentEntry, ZXID_MAX};
use super::objects::{self, BaseManifest, TimelineProgress, TimelineStart};
use super::segment::{self, TxnHead};
use super::store::ObjectStore;
use crate::commands::backup::lost_writes::skips_epochs;
use crate::commands::backup::manifest::FormatVersion;
use crate::commands::backup::remote::decompress;
use crate::commands::outcome::{BackupError, Result};
use crate::history::time_search::ClockStep;
use crate::ids::Zxid;

/// The object that marks a directory or prefix as an archive.
pub(super) const MARKER: &str = "paddock-archive.json";
pub(super) const LINE_PREFIX: &str = "line-";
const FORMAT: i64 = 1;
/// The tolerated clock skew between a leader and two archivers. A new timeline begins at least 3 s after the previous one ends.
const OVERLAP_MS_MAX: i64 = 2000;

/// Whether the store holds an archive. Fails if this version cannot read it.
pub(super) fn is_archive(store: &ObjectStore) -> Result<bool> {
    let Some(marker) = store.get(MARKER)? else { return Ok(false) };
    match serde_json::from_slice(&marker).ok().and_then(|marker| FormatVersion::of(&marker)) {
        Some(FORMAT) => Ok(true),
        Some(later) if later > FORMAT => Err(BackupError::new(format!(
            "{store} was written by a later version of Paddock (format {later}, this version reads {FORMAT}): use that version"
        ))),
        _ => Err(store.corrupt(
            MARKER,
            format_args!("the format version is invalid. To repair the file, write {} into it", marker_text().trim_end()),
        )),
    }
}

pub(super) fn marker_text() -> String {
    objects::encode(&FormatVersion { format: FORMAT })
}

/// The number of a timeline, starting at 1. It is part of the name of each object in the timeline.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct LineId(pub(super) u32);

impl std::fmt::Display for LineId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{LINE_PREFIX}{:06}", self.0)
    }
}

impl LineId {
    pub(super) fn parse(name: &str) -> Option<Self> {
        name.strip_prefix(LINE_PREFIX)?.parse().ok().filter(|number| *number < u32::MAX).map(Self)
    }

    pub(super) fn next(self) -> Self {
        Self(self.0 + 1)
    }

    pub(super) fn start(self) -> String {
        format!("{self}/start.json")
    }

    pub(super) fn progress(self) -> String {
        format!("{self}/progress.json")
    }

    pub(super) fn segment(self, after: Zxid) -> String {
        format!("{self}/log.{:016x}.gz", after.0)
    }

    pub(super) fn part(self, snapshot: SnapshotId, index: u64) -> String {
        format!("{self}/snapshot.{:016x}.{}.{index:06}.gz", snapshot.zxid.0, snapshot.taken_ms)
    }

    pub(super) fn clock_step(self, step: ClockStep) -> String {
        format!("{self}/clock.{:016x}.{}.{}.json", step.from.zxid.0, step.from.time_ms, step.to_ms)
    }

    pub(super) fn manifest(self, base: &Base) -> String {
        format!("{self}/base.{:016x}.{}.{}.json", base.snapshot.zxid.0, base.snapshot.taken_ms, base.from_ms)
    }
}

/// Two members write different bytes for the same state, so the zxid alone does not name a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct SnapshotId {
    pub(super) zxid: Zxid,
    pub(super) taken_ms: i64,
}

/// A snapshot that is complete, and belongs to the history of its timeline.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Base {
    pub(super) snapshot: SnapshotId,
    /// The earliest time that can be restored from this base. The snapshot contains no later txn.
    pub(super) from_ms: i64,
}

/// A timeline's bases and the end of its log. `listing` finds the other objects on demand.
#[derive(Default, Debug)]
pub(super) struct ArchiveLine {
    pub(super) id: LineId,
    /// Sorted, the oldest first.
    pub(super) bases: Vec<Base>,
    /// The zxid after which the newest segment is named.
    pub(super) last_segment: Option<Zxid>,
    /// Set by the commands that need every segment, which then list the log only once.
    pub(super) all_segments: Option<Vec<SegmentEntry>>,
}

/// The extent of a timeline.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct LineEnd {
    /// The zxid at which the timeline began, even if retention has removed that state.
    pub(super) first: Option<Zxid>,
    /// An operator began the timeline with `--take-over`, so nothing shows that it continues the previous history.
    pub(super) takes_over: bool,
    pub(super) last: Zxid,
    /// The timeline has all txns up to this time.
    pub(super) complete_ms: i64,
    /// The steady clock's reading at the timeline's end.
    pub(super) steady_ms: Option<i64>,
    /// The timeline's start time, or the previous timeline's end as recorded at that start, whichever is later.
    pub(super) began_ms: Option<i64>,
}

impl LineEnd {
    /// Whether this timeline was still being written after `later` began. If so, they come from different ensembles.
    pub(super) fn overlaps(self, later: Self) -> bool {
        later.began_ms.is_some_and(|began_ms| self.complete_ms.saturating_sub(began_ms) > OVERLAP_MS_MAX)
    }
}

/// The numbers of the timelines' directories, the oldest first. Directories with other names are ignored.
fn line_ids(store: &ObjectStore) -> Result<Vec<LineId>> {
    let mut ids: Vec<_> = store.line_dirs()?.iter().filter_map(|name| LineId::parse(name)).collect();
    ids.sort_unstable();
    ids.dedup();
    Ok(ids)
}

/// Opens a timeline. Returns `None` if it has no objects.
pub(super) fn line(store: &ObjectStore, id: LineId) -> Result<Option<ArchiveLine>> {
    let mut line = ArchiveLine { id, bases: id.bases(store)?, ..ArchiveLine::default() };
    let noted = optional_object::<TimelineProgress>(store, &id.progress())?.last();
    let guess = noted.max(line.bases.last().map(|base| base.snapshot.zxid));
    line.last_segment = line.find_segment(store, guess.unwrap_or_default(), ZXID_MAX)?;
    let exists = !line.bases.is_empty() || line.last_segment.is_some() || store.any_name(&format!("{id}/"))?.is_some();
    Ok(exists.then_some(line))
}

/// Opens the newest timeline, or the newest one before `limit`.
pub(super) fn line_before(store: &ObjectStore, limit: Option<LineId>) -> Result<Option<ArchiveLine>> {
    let earlier = line_ids(store)?.into_iter().rev().filter(|id| limit.is_none_or(|limit| *id < limit));
    earlier.map(|id| line(store, id)).find_map(Result::transpose).transpose()
}

/// Reads an object that the caller can do without. Returns the default if the store refuses it, as for an archival storage class.
fn optional_object<T: DeserializeOwned + Default>(store: &ObjectStore, name: &str) -> Result<T> {
    match store.get_object(name) {
        Err(BackupError::Other(_)) => Ok(T::default()),
        read => read,
    }
}

/// The timelines of an archive with their extents, the oldest first.
pub(super) type Timelines = Vec<(ArchiveLine, LineEnd)>;

/// Reads the extents of the timelines up to the first that satisfies `is_enough`, and of the newest. An unreadable older timeline must not
/// block the newest, so its extent is estimated from the object names, and its error is returned separately.
pub(super) fn timelines(
    store: &ObjectStore,
    is_enough: impl Fn(&ArchiveLine, LineEnd) -> bool,
) -> Result<(Timelines, BTreeMap<LineId, String>)> {
    let mut ids = line_ids(store)?;
    let mut unreadable = BTreeMap::new();
    let mut found = Timelines::new();
    let newest = std::iter::from_fn(|| ids.pop()).map(|id| line(store, id)).find_map(Result::transpose).transpose()?;
    for id in ids {
        if found.last().is_some_and(|(line, end)| is_enough(line, *end)) {
            break;
        }
        let Some(line) = line(store, id)? else { continue };
        let end = match line.end(store) {
            Err(BackupError::Other(why)) => {
                unreadable.insert(id, why);
                LineEnd { last: line.last_segment.unwrap_or_default(), ..LineEnd::default() }
            }
            end => end?,
        };
        found.push((line, end));
    }
    if let Some(newest) = newest {
        let end = newest.end(store)?;
        found.push((newest, end));
    }
    Ok((found, unreadable))
}

/// Whether the timeline at `index` may have writes that the next restorable timeline lacks.
///
/// Retention removes the other timelines oldest first. A missing successor therefore means that this timeline was kept on purpose.
pub(super) fn may_have_lost_writes(lines: &[(ArchiveLine, LineEnd)], index: usize) -> bool {
    let (line, end) = &lines[index];
    let later = &lines[index + 1..];
    let Some(skipped) = later.iter().position(|(other, _)| !other.bases.is_empty()) else { return false };
    let (next, next_end) = &later[skipped];
    let first = next_end.first.unwrap_or(next.bases[0].snapshot.zxid);
    let last = line.highest(*end);
    let has_data = !line.bases.is_empty() || line.last_segment.is_some();
    let lacks_successor = (next.id.0 - line.id.0) as usize > skipped + 1;
    let is_taken_over = later[..=skipped].iter().any(|(_, end)| end.takes_over);
    has_data && (is_taken_over || first < last || skips_epochs(last, first) || lacks_successor)
}

pub(super) fn zxid_of(text: &str) -> Option<Zxid> {
    hexadecimal(text.strip_prefix("0x")?)
}

pub(super) fn hexadecimal(digits: &str) -> Option<Zxid> {
    i64::from_str_radix(digits, 16).ok().filter(|number| (0..i64::MAX).contains(number)).map(Zxid)
}

impl ArchiveLine {
    /// The content of a base's manifest, or the default if it is unreadable.
    pub(super) fn manifest(&self, store: &ObjectStore, base: &Base) -> Result<BaseManifest> {
        optional_object(store, &self.id.manifest(base))
    }

    /// Finds the timeline's end from its last segment and `progress.json`, which also covers idle periods and lost segments.
    pub(super) fn end(&self, store: &ObjectStore) -> Result<LineEnd> {
        let progress: TimelineProgress = store.get_object(&self.id.progress())?;
        let last_segment = self.last_segment;
        let head = match last_segment.map(|after| last_txn(store, self.id, after)) {
            None | Some(Err(BackupError::Corrupt(_))) => None,
            // The segment may be in an archival storage class. It is not needed if the progress was recorded after it.
            Some(Err(BackupError::Other(_))) if progress.last() > last_segment => None,
            Some(read) => read?,
        };
        let last = [progress.last(), last_segment, head.map(|head| head.zxid())].into_iter().max().flatten();
        // Subtract 1 ms from the last txn's time, because a later txn with the same timestamp may not be archived.
        let complete_ms = progress.complete_ms.max(head.map(|head| head.time_ms().saturating_sub(1)));
        let start: TimelineStart = store.get_object(&self.id.start())?;
        let began_ms = start.began_ms.max(start.previous_ms);
        Ok(LineEnd {
            first: start.first(),
            takes_over: start.takes_over,
            last: last.unwrap_or_default(),
            complete_ms: complete_ms.unwrap_or_default(),
            steady_ms: progress.steady_ms,
            began_ms,
        })
    }

    /// The highest zxid in the timeline, including its bases. A base's zxid may be the start of an epoch, which has no txn.
    pub(super) fn highest(&self, end: LineEnd) -> Zxid {
        self.bases.last().map_or(end.last, |base| base.snapshot.zxid.max(end.last))
    }
}

/// The txns of a segment; `None` if it does not exist.
pub(super) fn heads(store: &ObjectStore, line: LineId, after: Zxid) -> Result<Option<Vec<TxnHead>>> {
    let name = line.segment(after);
    let Some(object) = store.get(&name)? else { return Ok(None) };
    let heads = |log: Vec<u8>| segment::parse_segment(&log, after).map(|txns| Some(txns.iter().map(|txn| txn.head).collect()));
    decompress(&object).and_then(heads).map_err(|why| store.corrupt(&name, why))
}

pub(super) fn last_txn(store: &ObjectStore, line: LineId, after: Zxid) -> Result<Option<TxnHead>> {
    Ok(heads(store, line, after)?.and_then(|heads| heads.last().copied()))
}
