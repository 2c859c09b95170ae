//! Lists the contents of an archive. Object names are the only index, so a crash cannot leave the index inconsistent with the content.
//!
//! A *timeline* (`line` in identifiers) is a gapless transaction history. Each segment is named after the txn that precedes it. Two
//! archivers that continue the same timeline therefore try to create the same object, and one of them fails.

use std::collections::BTreeMap;

use serde_json::json;

use super::segment::{self, TxnHead};
use super::store::ObjectStore;
use crate::backup::lost_writes::skips_epochs;
use crate::backup::{BackupError, Result};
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
    match serde_json::from_slice::<serde_json::Value>(&marker).ok().and_then(|marker| marker["format"].as_i64()) {
        Some(FORMAT) => Ok(true),
        Some(later) if later > FORMAT => Err(BackupError::new(format!(
            "{store} was written by a later version of Paddock (format {later}, this version reads {FORMAT}): use that version"
        ))),
        _ => Err(store.damaged(
            MARKER,
            format_args!("the format version is invalid. To repair the file, write {} into it", marker_text().trim_end()),
        )),
    }
}

pub(super) fn marker_text() -> String {
    format!("{}\n", json!({"format": FORMAT}))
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

/// The objects of a timeline. All lists are sorted, the oldest first.
#[derive(Default, Debug)]
pub(super) struct ArchiveLine {
    pub(super) id: LineId,
    pub(super) bases: Vec<Base>,
    /// For each segment, the zxid that precedes its first txn, and the segment's size in bytes.
    pub(super) segments: Vec<(Zxid, u64)>,
    /// The parts of snapshots, each with its index and size.
    pub(super) parts: Vec<(SnapshotId, u64, u64)>,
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
    /// The timeline's start time, or the previous timeline's end as recorded at that start, whichever is later.
    pub(super) began_ms: Option<i64>,
}

impl LineEnd {
    /// Whether this timeline was still being written after `later` began. If so, they come from different ensembles.
    pub(super) fn overlaps(self, later: Self) -> bool {
        later.began_ms.is_some_and(|began_ms| self.complete_ms.saturating_sub(began_ms) > OVERLAP_MS_MAX)
    }
}

/// The timelines of an archive, the oldest first. Objects with other names are ignored.
pub(super) fn lines(store: &ObjectStore) -> Result<Vec<ArchiveLine>> {
    let mut lines = BTreeMap::new();
    for (name, bytes) in store.list()? {
        let Some((folder, file)) = name.split_once('/') else { continue };
        let Some(id) = LineId::parse(folder).filter(|_| !file.is_empty()) else { continue };
        lines.entry(id).or_insert_with(|| ArchiveLine { id, ..ArchiveLine::default() }).add(&name, file, bytes);
    }
    for line in lines.values_mut() {
        line.bases.sort_unstable();
        line.segments.sort_unstable();
        line.parts.sort_unstable();
    }
    Ok(lines.into_values().collect())
}

/// The timelines of an archive with their extents, the oldest first.
pub(super) type Timelines = Vec<(ArchiveLine, LineEnd)>;

/// Reads the extent of each timeline. An unreadable older timeline must not block the newest, so its extent is estimated from the object
/// names, and its error is returned separately.
pub(super) fn timelines(store: &ObjectStore) -> Result<(Timelines, BTreeMap<LineId, String>)> {
    let lines = lines(store)?;
    let newest = lines.last().map(|line| line.id);
    let mut unreadable = BTreeMap::new();
    let mut found = Vec::new();
    for line in lines {
        let end = match line.end(store) {
            Err(BackupError::Other(why)) if Some(line.id) != newest => {
                unreadable.insert(line.id, why);
                LineEnd { last: line.segments.last().map_or(Zxid::ZERO, |(after, _)| *after), ..LineEnd::default() }
            }
            end => end?,
        };
        found.push((line, end));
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
    let has_data = !line.bases.is_empty() || !line.segments.is_empty();
    let lacks_successor = (next.id.0 - line.id.0) as usize > skipped + 1;
    let is_taken_over = later[..=skipped].iter().any(|(_, end)| end.takes_over);
    has_data && (is_taken_over || first < last || skips_epochs(last, first) || lacks_successor)
}

pub(super) fn zxid_of(value: &serde_json::Value) -> Option<Zxid> {
    hexadecimal(value.as_str()?.strip_prefix("0x")?)
}

fn hexadecimal(digits: &str) -> Option<Zxid> {
    i64::from_str_radix(digits, 16).ok().filter(|number| (0..i64::MAX).contains(number)).map(Zxid)
}

impl ArchiveLine {
    fn add(&mut self, name: &str, file: &str, bytes: u64) -> Option<()> {
        let snapshot = |zxid, taken: &str| Some(SnapshotId { zxid: hexadecimal(zxid)?, taken_ms: taken.parse().ok()? });
        match file.split('.').collect::<Vec<_>>()[..] {
            ["log", after, "gz"] => self.segments.push((hexadecimal(after).filter(|after| self.id.segment(*after) == name)?, bytes)),
            ["snapshot", zxid, taken, index, "gz"] => self.parts.push((snapshot(zxid, taken)?, index.parse().ok()?, bytes)),
            ["base", zxid, taken, from, "json"] => self.bases.push(Base { snapshot: snapshot(zxid, taken)?, from_ms: from.parse().ok()? }),
            _ => {}
        }
        Some(())
    }

    pub(super) fn bytes(&self) -> u64 {
        self.segments.iter().map(|(_, bytes)| bytes).chain(self.parts.iter().map(|(.., bytes)| bytes)).sum()
    }

    /// The index of the segment that would contain the first txn after `zxid`.
    pub(super) fn segment_after(&self, zxid: Zxid) -> usize {
        self.segments.partition_point(|(after, _)| *after <= zxid).saturating_sub(1)
    }

    /// Finds the timeline's end from its last segment and `progress.json`, which also covers idle periods and lost segments.
    pub(super) fn end(&self, store: &ObjectStore) -> Result<LineEnd> {
        let progress = store.get_json(&self.id.progress())?;
        let last_segment = self.segments.last().map(|(after, _)| *after);
        let head = match last_segment.map(|after| last_txn(store, self.id, after)) {
            None | Some(Err(BackupError::Damaged(_))) => None,
            // The segment may be in an archival storage class. It is not needed if the progress was recorded after it.
            Some(Err(BackupError::Other(_))) if zxid_of(&progress["last_zxid"]) > last_segment => None,
            Some(read) => read?,
        };
        let last = [zxid_of(&progress["last_zxid"]), last_segment, head.map(|head| head.zxid())].into_iter().max().flatten();
        // Subtract 1 ms from the last txn's time, because a later txn with the same timestamp may not be archived.
        let complete_ms = progress["complete_ms"].as_i64().max(head.map(|head| head.time_ms().saturating_sub(1)));
        let start = store.get_json(&self.id.start())?;
        let began_ms = start["began_ms"].as_i64().max(start["previous_ms"].as_i64());
        Ok(LineEnd {
            first: zxid_of(&start["zxid"]),
            takes_over: start["takes_over"] == true,
            last: last.unwrap_or_default(),
            complete_ms: complete_ms.unwrap_or_default(),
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
    segment::decompress(&object).and_then(heads).map_err(|why| store.damaged(&name, why))
}

pub(super) fn last_txn(store: &ObjectStore, line: LineId, after: Zxid) -> Result<Option<TxnHead>> {
    Ok(heads(store, line, after)?.and_then(|heads| heads.last().copied()))
}
