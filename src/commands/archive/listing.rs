//! Lists parts of a timeline. A year has millions of log segments, so only `archive list` and `archive verify` may list all of them.
//!
//! Object stores list names in ascending order from a given name. Zxids in names have a fixed width, so a zxid range is a range of names.

use super::catalog::{ArchiveLine, Base, LineId, SnapshotId, hexadecimal};
use super::store::{NameRange, ObjectStore};
use crate::commands::outcome::Result;
use crate::history::time_search::{ClockStep, TxnStamp};
use crate::ids::Zxid;

/// The upper bound of a range that includes all zxids.
pub(super) const ZXID_MAX: Zxid = Zxid(i64::MAX);
/// How many zxids a search for the preceding segment goes back in successive attempts. An object store cannot list backwards.
const SEARCH_DISTANCES: [i64; 4] = [1 << 8, 1 << 14, 1 << 20, 1 << 26];

/// The zxid that precedes a segment's first txn, and the segment's size in bytes.
pub(super) type SegmentEntry = (Zxid, u64);
/// A part of a snapshot, with its index and size.
pub(super) type PartEntry = (SnapshotId, u64, u64);

fn snapshot_id(zxid: Zxid, taken: &str) -> Option<SnapshotId> {
    Some(SnapshotId { zxid, taken_ms: taken.parse().ok()? })
}

impl LineId {
    /// Passes each object named `KIND.ZXID.REST` with a zxid from `first` to `last` to `visit`, in any order, with the fields of `REST`.
    fn visit(self, store: &ObjectStore, kind: &str, (first, last): (Zxid, Zxid), visit: &mut dyn FnMut(Zxid, &[&str], u64)) -> Result<()> {
        let prefix = format!("{self}/{kind}.");
        let after = if first > Zxid::ZERO { format!("{prefix}{:016x}", first.0) } else { String::new() };
        // A slash sorts directly after the dot that follows the zxid.
        let before = format!("{prefix}{:016x}/", last.0);
        store.list(&NameRange { prefix: &prefix, after: &after, before: &before }, &mut |name, bytes| {
            let fields: Vec<_> = name[prefix.len()..].split('.').collect();
            if let Some(zxid) = hexadecimal(fields[0]).filter(|zxid| format!("{:016x}", zxid.0) == fields[0]) {
                visit(zxid, &fields[1..], bytes);
            }
        })
    }

    /// Like `visit`, but returns the sorted results of `parse`.
    fn sorted<T: Ord>(
        self,
        store: &ObjectStore,
        kind: &str,
        range: (Zxid, Zxid),
        parse: impl Fn(Zxid, &[&str], u64) -> Option<T>,
    ) -> Result<Vec<T>> {
        let mut found = Vec::new();
        self.visit(store, kind, range, &mut |zxid, rest, bytes| found.extend(parse(zxid, rest, bytes)))?;
        found.sort_unstable();
        Ok(found)
    }

    pub(super) fn bases(self, store: &ObjectStore) -> Result<Vec<Base>> {
        self.sorted(store, "base", (Zxid::ZERO, ZXID_MAX), |zxid, rest, _| match *rest {
            [taken, from, "json"] => Some(Base { snapshot: snapshot_id(zxid, taken)?, from_ms: from.parse().ok()? }),
            _ => None,
        })
    }

    /// The parts of the snapshots with a zxid from `first` to `last`.
    pub(super) fn parts(self, store: &ObjectStore, first: Zxid, last: Zxid) -> Result<Vec<PartEntry>> {
        self.sorted(store, "snapshot", (first, last), |zxid, rest, bytes| match *rest {
            [taken, index, "gz"] => Some((snapshot_id(zxid, taken)?, index.parse().ok()?, bytes)),
            _ => None,
        })
    }

    /// The segments that are named after a zxid from `first` to `last`.
    pub(super) fn segments(self, store: &ObjectStore, first: Zxid, last: Zxid) -> Result<Vec<SegmentEntry>> {
        self.sorted(store, "log", (first, last), |after, rest, bytes| (rest == ["gz"]).then_some((after, bytes)))
    }

    /// The recorded steps of the leader's clock.
    pub(super) fn clock_steps(self, store: &ObjectStore) -> Result<Vec<ClockStep>> {
        // An earlier listing could lack a step within the period that `progress.json` has since reported as complete.
        store.forget_listing(&self.to_string());
        self.sorted(store, "clock", (Zxid::ZERO, ZXID_MAX), |zxid, rest, _| match *rest {
            [from, to, "json"] => Some(ClockStep { from: TxnStamp { zxid, time_ms: from.parse().ok()? }, to_ms: to.parse().ok()? }),
            _ => None,
        })
    }
}

impl ArchiveLine {
    /// Finds the highest zxid up to `last` after which a segment is named. The search is cheapest if the result is close to `guess`.
    pub(super) fn find_segment(&self, store: &ObjectStore, guess: Zxid, last: Zxid) -> Result<Option<Zxid>> {
        if let Some(all) = &self.all_segments {
            return Ok(all[..all.partition_point(|(after, _)| *after <= last)].last().map(|(after, _)| *after));
        }
        // The earlier bases limit the size of a listing if a distance reaches into an earlier epoch.
        let bases = self.bases.iter().map(|base| base.snapshot.zxid).filter(|zxid| *zxid < guess);
        let distant = SEARCH_DISTANCES.iter().map(|distance| Zxid((guess.0 - distance).max(0)));
        let mut starts: Vec<_> = bases.chain(distant).chain([Zxid::ZERO]).collect();
        starts.sort_unstable();
        starts.dedup();
        let mut found = None;
        while let Some(first) = starts.pop().filter(|_| found.is_none()) {
            self.id.visit(store, "log", (first, last), &mut |after, rest, _| found = found.max((rest == ["gz"]).then_some(after)))?;
        }
        Ok(found)
    }

    /// The segments that would contain the txns after `from`, up to the first txn after `until`.
    pub(super) fn log(&self, store: &ObjectStore, from: Zxid, until: Zxid) -> Result<Vec<SegmentEntry>> {
        // Segments that were written since the timeline was opened are left out.
        let Some(last) = self.last_segment else { return Ok(Vec::new()) };
        let first = self.find_segment(store, from.min(last), from.min(last))?.unwrap_or(from);
        let last = last.min(until);
        match &self.all_segments {
            Some(all) => {
                let rest = &all[all.partition_point(|(after, _)| *after < first)..];
                Ok(rest[..rest.partition_point(|(after, _)| *after <= last)].to_vec())
            }
            None => self.id.segments(store, first, last),
        }
    }

    /// The zxid of the first base after `zxid`. Readers list the log from one base to the next.
    pub(super) fn period_end(&self, zxid: Zxid) -> Zxid {
        self.bases.get(self.bases.partition_point(|base| base.snapshot.zxid <= zxid)).map_or(ZXID_MAX, |base| base.snapshot.zxid)
    }
}
