//! Removal of the objects that no restore to a recent moment needs.
//!
//! A manifest goes before its parts and its log, so that an interrupted removal leaves no base that cannot be restored.

use super::catalog::{self, ArchiveLine, SnapshotId};
use super::store::ObjectStore;
use crate::backup::Result;

/// Age from which parts without a manifest are not those of an upload under way.
const ABANDONED_MS: i64 = 86_400_000;

/// Keeps what a restore to `from_ms` or later needs, and always the newest base. Returns the number of removed objects.
pub(super) fn prune(store: &ObjectStore, from_ms: i64, now_ms: i64) -> Result<usize> {
    let lines = catalog::lines(store)?;
    let newest = lines.iter().rfind(|line| !line.bases.is_empty());
    let newest = newest.map(|line| line.end(store).map(|end| (line.id, line.highest(end)))).transpose()?;
    let mut removed = 0;
    for line in &lines {
        let end = line.end(store)?;
        // A later line with lower zxids is that of an ensemble that lost its data: the last state before must stay.
        let is_replaced = newest.is_some_and(|(id, highest)| id > line.id && (highest >= line.highest(end) || line.bases.is_empty()));
        let names = if is_replaced && end.complete_ms < from_ms { all_of(line) } else { old_of(line, from_ms, now_ms) };
        names.iter().try_for_each(|name| store.remove(name))?;
        removed += names.len();
    }
    store.tidy()?;
    Ok(removed)
}

fn all_of(line: &ArchiveLine) -> Vec<String> {
    let bases = line.bases.iter().map(|base| line.id.manifest(base));
    let parts = line.parts.iter().map(|&(snapshot, index, _)| line.id.part(snapshot, index));
    let segments = line.segments.iter().map(|&(after, _)| line.id.segment(after));
    bases.chain(parts).chain(segments).chain([line.id.progress(), line.id.start()]).collect()
}

fn old_of(line: &ArchiveLine, from_ms: i64, now_ms: i64) -> Vec<String> {
    let (old, kept) = line.bases.split_at(line.bases.iter().rposition(|base| base.from_ms <= from_ms).unwrap_or(0));
    let is_needed = |snapshot: SnapshotId| {
        kept.iter().any(|base| base.snapshot == snapshot)
            || (snapshot.taken_ms > now_ms - ABANDONED_MS && old.iter().all(|base| base.snapshot != snapshot))
    };
    let parts = line.parts.iter().filter(|part| !is_needed(part.0)).map(|&(snapshot, index, _)| line.id.part(snapshot, index));
    let segments = &line.segments[..kept.first().map_or(0, |base| line.segment_behind(base.snapshot.zxid))];
    old.iter().map(|base| line.id.manifest(base)).chain(parts).chain(segments.iter().map(|&(after, _)| line.id.segment(after))).collect()
}
