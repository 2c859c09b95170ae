//! Stores an archive's retention period, and removes objects that no restore within that period needs.
//!
//! An object expires only if it is old by both the wall clock and the steady clock, so a wrong wall clock can only delay its removal.
//!
//! A manifest must be deleted before its parts and its log, so that an interrupted removal never leaves an unrestorable base snapshot.

use std::time::Duration;

use super::catalog::{self, ArchiveLine, Base, LineEnd, SnapshotId};
use super::listing::ZXID_MAX;
use super::objects::{self, RetentionRecord};
use super::store::ObjectStore;
use crate::commands::outcome::{BackupError, Result};
use crate::ids::Zxid;

/// Stands for "forever".
pub(super) const KEEP_MAX: Duration = Duration::from_secs(100 * 366 * 86_400);
const DAY_MS: u64 = 86_400_000;
const KEEP_DAYS_DEFAULT: u64 = 7;
const RECORD: &str = "retention.json";
/// The age at which snapshot parts without a manifest count as an abandoned upload.
const ABANDONED_MS: u64 = DAY_MS;
/// An upload is abandoned only once this many later snapshots exist, because the wall clock may jump while two archivers are uploading.
const ABANDONED_SUCCESSORS: usize = 2;
/// Abandoned uploads are looked for since this many bases. An older one is removed with the bases around it.
const RECENT_BASES: usize = 4;

/// The start of the retention period by both clocks, and the present wall time.
#[derive(Clone, Copy)]
pub(super) struct RetentionLimits {
    pub(super) from_ms: i64,
    pub(super) steady_from_ms: i64,
    pub(super) now_ms: i64,
}

impl RetentionLimits {
    fn has_expired(self, end: LineEnd) -> bool {
        end.complete_ms < self.from_ms && end.steady_ms.unwrap_or(end.complete_ms) < self.steady_from_ms
    }

    /// Whether a wall time lies before twice the retention period. Ordinary downtime does not keep an object for that long.
    fn is_overdue(self, time_ms: i64) -> bool {
        time_ms < self.from_ms.saturating_sub(self.now_ms.saturating_sub(self.from_ms))
    }
}

/// The result of [`prune`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Pruned {
    /// The number of removed objects.
    pub(super) removed: usize,
    /// Whether the steady clock keeps history beyond twice the retention period.
    pub(super) has_overdue: bool,
}

pub(super) fn recorded(store: &ObjectStore) -> Result<Option<Duration>> {
    let RetentionRecord { keep_ms } = store.get_object(RECORD)?;
    Ok((keep_ms > 0).then(|| Duration::from_millis(keep_ms).min(KEEP_MAX)))
}

pub(super) fn record(store: &ObjectStore, keep: Duration) -> Result<()> {
    store.replace(RECORD, objects::encode(&RetentionRecord { keep_ms: keep.as_millis() as u64 }).as_bytes())
}

/// The retention period for an archive that has none recorded: the default, extended if necessary to cover the oldest base.
pub(super) fn harmless(store: &ObjectStore, now_ms: i64) -> Result<Duration> {
    let (lines, _) = catalog::timelines(store, |_, _| false)?;
    let times = lines.iter().flat_map(|(line, _)| &line.bases).map(|base| base.from_ms);
    let oldest_ms = times.clone().min().unwrap_or(now_ms);
    // The wall clock may be behind.
    let now_ms = times.fold(now_ms, i64::max);
    let days = u64::try_from(now_ms.saturating_sub(oldest_ms)).unwrap_or(0).div_ceil(DAY_MS).max(KEEP_DAYS_DEFAULT);
    Ok(Duration::from_millis(days * DAY_MS).min(KEEP_MAX))
}

/// Formats a retention period in the syntax of `--keep`.
pub(super) fn words(keep: Duration) -> String {
    let ms = keep.as_millis() as u64;
    match [(DAY_MS, "d"), (3_600_000, "h"), (60_000, "min"), (1000, "s")].into_iter().find(|(length, _)| ms.is_multiple_of(*length)) {
        _ if keep >= KEEP_MAX => "forever".to_owned(),
        Some((length, unit)) => format!("{}{unit}", ms / length),
        None => format!("{ms}ms"),
    }
}

/// Keeps what a restore within the period needs, the newest base, and the last state before each possible loss of writes. A failure
/// in one timeline is reported after the other timelines were pruned.
pub(super) fn prune(store: &ObjectStore, limits: RetentionLimits) -> Result<Pruned> {
    // Nothing can have expired in the timelines after one that ended within the period.
    let is_recent = |line: &ArchiveLine, end: LineEnd| !line.bases.is_empty() && end.steady_ms > Some(limits.steady_from_ms);
    let (lines, unreadable) = catalog::timelines(store, is_recent)?;
    let newest = lines.iter().rfind(|(line, _)| !line.bases.is_empty());
    let mut failure = unreadable.values().next().map(BackupError::new);
    let mut has_older = false;
    let mut removed = 0;
    let mut has_overdue = false;
    for (index, (line, end)) in lines.iter().enumerate() {
        // Timelines that were written at the same time belong to different ensembles.
        let is_replaced = newest.is_some_and(|(newest, its_end)| newest.id > line.id && !end.overlaps(*its_end))
            && unreadable.range(line.id..).next().is_none()
            && !catalog::may_have_lost_writes(&lines, index);
        let is_obsolete = is_replaced && limits.has_expired(*end) && !has_older;
        let mut remove = |name: String| store.remove(&name).map(|()| removed += 1);
        let result = if is_obsolete {
            remove_line(store, line, &mut remove).map(|()| &[][..])
        } else {
            remove_expired(store, line, limits, &mut remove)
        };
        // The first base is needed until the second has expired.
        has_overdue |= result.as_ref().is_ok_and(|kept| kept.iter().skip(1).any(|base| limits.is_overdue(base.from_ms)));
        let has_successor = newest.is_some_and(|(newest, _)| newest.id > line.id);
        has_overdue |= has_successor && is_recent(line, *end) && limits.is_overdue(end.complete_ms);
        has_older |= is_replaced && (!is_obsolete || result.is_err());
        failure = failure.or(result.err());
    }
    store.tidy()?;
    failure.map_or(Ok(Pruned { removed, has_overdue }), Err)
}

type ObjectRemover<'a> = dyn FnMut(String) -> Result<()> + 'a;

fn remove_line(store: &ObjectStore, line: &ArchiveLine, remove: &mut ObjectRemover<'_>) -> Result<()> {
    let id = line.id;
    line.bases.iter().try_for_each(|base| remove(id.manifest(base)))?;
    id.parts(store, Zxid::ZERO, ZXID_MAX)?.into_iter().try_for_each(|(snapshot, index, _)| remove(id.part(snapshot, index)))?;
    remove_log(store, line, ZXID_MAX, remove)?;
    [id.progress(), id.start()].into_iter().try_for_each(remove)
}

/// Removes the segments and clock steps that are named after a zxid up to `last`.
fn remove_log(store: &ObjectStore, line: &ArchiveLine, last: Zxid, remove: &mut ObjectRemover<'_>) -> Result<()> {
    let id = line.id;
    id.segments(store, Zxid::ZERO, last)?.into_iter().try_for_each(|(after, _)| remove(id.segment(after)))?;
    id.clock_steps(store)?.into_iter().filter(|step| step.from.zxid <= last).try_for_each(|step| remove(id.clock_step(step)))
}

/// The index of the newest base from before the retention period, or 0 if there is none.
fn first_needed(store: &ObjectStore, line: &ArchiveLine, limits: RetentionLimits) -> Result<usize> {
    let mut first = 0;
    let mut latest_ms = i64::MIN;
    for (index, base) in line.bases.iter().enumerate() {
        latest_ms = latest_ms.max(base.from_ms);
        if index == 0 || base.from_ms > limits.from_ms {
            continue;
        }
        // Without a reading, a base counts as no older than the bases before it, because its clock may have been behind.
        match line.manifest(store, base)?.steady_ms {
            steady_ms if steady_ms.unwrap_or(latest_ms) <= limits.steady_from_ms => first = index,
            Some(_) => break,
            None => {}
        }
    }
    Ok(first)
}

/// Returns the bases that remain.
fn remove_expired<'a>(
    store: &ObjectStore,
    line: &'a ArchiveLine,
    limits: RetentionLimits,
    remove: &mut ObjectRemover<'_>,
) -> Result<&'a [Base]> {
    let id = line.id;
    let (old, kept) = line.bases.split_at(first_needed(store, line, limits)?);
    old.iter().try_for_each(|base| remove(id.manifest(base)))?;
    let first = kept.first().map_or(Zxid::ZERO, |base| base.snapshot.zxid);
    let recent = kept.iter().rev().nth(RECENT_BASES - 1).map_or(first, |base| base.snapshot.zxid);
    let mut parts = [id.parts(store, Zxid::ZERO, first)?, id.parts(store, recent, ZXID_MAX)?].concat();
    parts.sort_unstable();
    parts.dedup();
    let mut snapshots: Vec<_> = parts.iter().map(|part| part.0).collect();
    snapshots.dedup();
    let overtaken = &snapshots[..snapshots.len().saturating_sub(ABANDONED_SUCCESSORS)];
    let is_of = |bases: &[Base], snapshot| bases.binary_search_by_key(&snapshot, |base| base.snapshot).is_ok();
    let is_abandoned = |snapshot: SnapshotId| {
        snapshot.taken_ms.abs_diff(limits.now_ms) >= ABANDONED_MS && (snapshot.zxid < first || overtaken.binary_search(&snapshot).is_ok())
    };
    let mut unneeded = parts.into_iter().filter(|part| !is_of(kept, part.0) && (is_of(old, part.0) || is_abandoned(part.0)));
    unneeded.try_for_each(|(snapshot, index, _)| remove(id.part(snapshot, index)))?;
    match line.find_segment(store, first, first)?.filter(|needed| *needed > Zxid::ZERO) {
        Some(needed) => remove_log(store, line, Zxid(needed.0 - 1), remove).map(|()| kept),
        None => Ok(kept),
    }
}
