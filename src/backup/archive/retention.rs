//! Stores an archive's retention period, and removes objects that no restore within that period needs.
//!
//! A manifest must be deleted before its parts and its log, so that an interrupted removal never leaves an unrestorable base snapshot.

use std::time::Duration;

use serde_json::json;

use super::catalog::{self, ArchiveLine, SnapshotId};
use super::store::ObjectStore;
use crate::backup::{BackupError, Result};

/// Stands for "forever".
pub(super) const KEEP_MAX: Duration = Duration::from_secs(100 * 366 * 86_400);
const DAY_MS: u64 = 86_400_000;
const KEEP_DAYS_DEFAULT: u64 = 7;
const RECORD: &str = "retention.json";
/// The age at which snapshot parts without a manifest count as an abandoned upload.
const ABANDONED_MS: i64 = 86_400_000;

pub(super) fn recorded(store: &ObjectStore) -> Result<Option<Duration>> {
    Ok(store.get_json(RECORD)?["keep_ms"].as_u64().filter(|ms| *ms > 0).map(|ms| Duration::from_millis(ms).min(KEEP_MAX)))
}

pub(super) fn record(store: &ObjectStore, keep: Duration) -> Result<()> {
    store.replace(RECORD, format!("{}\n", json!({"keep_ms": keep.as_millis() as u64})).as_bytes())
}

/// The retention period for an archive that has none recorded: the default, extended if necessary to cover the oldest base.
pub(super) fn harmless(store: &ObjectStore, now_ms: i64) -> Result<Duration> {
    let oldest_ms = catalog::lines(store)?.iter().flat_map(|line| &line.bases).map(|base| base.from_ms).min().unwrap_or(now_ms);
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

/// Keeps what a restore to `from_ms` or later needs, the newest base, and the last state before each possible loss of writes. Returns the
/// number of removed objects. A failure in one timeline is reported after the other timelines were pruned.
pub(super) fn prune(store: &ObjectStore, from_ms: i64, now_ms: i64) -> Result<usize> {
    let (lines, unreadable) = catalog::timelines(store)?;
    let newest = lines.iter().rfind(|(line, _)| !line.bases.is_empty());
    let mut failure = unreadable.values().next().map(BackupError::new);
    let mut has_older = false;
    let mut removed = 0;
    for (index, (line, end)) in lines.iter().enumerate() {
        // Timelines that were written at the same time belong to different ensembles.
        let is_replaced = newest.is_some_and(|(newest, its_end)| newest.id > line.id && !end.overlaps(*its_end))
            && unreadable.range(line.id..).next().is_none()
            && !catalog::may_have_lost_writes(&lines, index);
        let is_obsolete = is_replaced && end.complete_ms < from_ms && !has_older;
        let names = if is_obsolete { all_objects(line) } else { expired_objects(line, from_ms, now_ms) };
        let result = names.iter().try_for_each(|name| store.remove(name));
        has_older |= is_replaced && (!is_obsolete || result.is_err());
        failure = failure.or(result.err());
        removed += names.len();
    }
    store.tidy()?;
    failure.map_or(Ok(removed), Err)
}

fn all_objects(line: &ArchiveLine) -> Vec<String> {
    let bases = line.bases.iter().map(|base| line.id.manifest(base));
    let parts = line.parts.iter().map(|&(snapshot, index, _)| line.id.part(snapshot, index));
    let segments = line.segments.iter().map(|&(after, _)| line.id.segment(after));
    bases.chain(parts).chain(segments).chain([line.id.progress(), line.id.start()]).collect()
}

fn expired_objects(line: &ArchiveLine, from_ms: i64, now_ms: i64) -> Vec<String> {
    let (old, kept) = line.bases.split_at(line.bases.iter().rposition(|base| base.from_ms <= from_ms).unwrap_or(0));
    let is_needed = |snapshot: SnapshotId| {
        kept.iter().any(|base| base.snapshot == snapshot)
            || (snapshot.taken_ms > now_ms - ABANDONED_MS && old.iter().all(|base| base.snapshot != snapshot))
    };
    let parts = line.parts.iter().filter(|part| !is_needed(part.0)).map(|&(snapshot, index, _)| line.id.part(snapshot, index));
    let segments = &line.segments[..kept.first().map_or(0, |base| line.segment_after(base.snapshot.zxid))];
    old.iter().map(|base| line.id.manifest(base)).chain(parts).chain(segments.iter().map(|&(after, _)| line.id.segment(after))).collect()
}
