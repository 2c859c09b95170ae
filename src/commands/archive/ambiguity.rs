//! Refuses a time that matches several states of an archive, because a clock was wrong.
//!
//! The archiver records each backward step of the leader's clock as an object, so the usual restore reads no additional log. The periods
//! that older archivers wrote have no such records, and their log is searched near the requested time instead.

use super::catalog::{ArchiveLine, LineEnd};
use super::listing::ZXID_MAX;
use super::reader::Archive;
use crate::commands::outcome::{BackupError, Result};
use crate::history::time_search::{CLOCK_SKEW_MS_MAX, ClockStep, TimeCandidate, TxnStamp, require_one};
use crate::ids::Zxid;

impl Archive {
    /// Fails if several states match `time_ms`. `lines` are the timelines that cover it, oldest first. Returns the steps of the newest.
    pub(super) fn check_time(&self, lines: &[&(ArchiveLine, LineEnd)], time_ms: i64) -> Result<Vec<ClockStep>> {
        let Some((newest, _)) = lines.last() else { return Ok(Vec::new()) };
        let begins_ms = newest.bases.iter().map(|base| base.from_ms).min().unwrap_or(time_ms);
        let is_rival =
            |line: &ArchiveLine, end: LineEnd| line.id == newest.id || end.complete_ms.saturating_sub(begins_ms) > CLOCK_SKEW_MS_MAX;
        let mut stretches = Vec::new();
        let mut steps = Vec::new();
        for (line, end) in lines.iter().filter(|(line, end)| is_rival(line, *end)) {
            steps = self.clock_steps((line, *end), time_ms)?;
            let mut from = None;
            for step in steps.iter().filter(|step| step.repeats(time_ms)) {
                stretches.push(((line, *end), from, step.from.zxid));
                from = Some(*step);
            }
            stretches.push(((line, *end), from, ZXID_MAX));
        }
        if stretches.len() > 1 {
            let candidates = stretches.into_iter().map(|(line, step, until)| self.candidate(line, step, until, time_ms));
            let candidates: Vec<_> = candidates.collect::<Result<_>>()?;
            require_one(time_ms, &candidates.into_iter().flatten().collect::<Vec<_>>()).map_err(BackupError::Other)?;
        }
        Ok(steps)
    }

    /// The steps within the restorable part of a timeline, in zxid order.
    fn clock_steps(&self, (line, end): (&ArchiveLine, LineEnd), time_ms: i64) -> Result<Vec<ClockStep>> {
        let mut steps = line.id.clock_steps(&self.store)?;
        for (index, base) in line.bases.iter().enumerate() {
            let passes_time = base.from_ms <= time_ms && line.bases.get(index + 1).is_none_or(|next| next.from_ms > time_ms);
            if !passes_time || line.manifest(&self.store, base)?.steady_ms.is_some() {
                continue;
            }
            // The next base is no limit, because it may have been taken while the clock was ahead.
            let until = line.bases.get(index + 2).map_or(ZXID_MAX, |later| later.snapshot.zxid);
            let holder = line.find_segment(&self.store, base.snapshot.zxid, Zxid(base.snapshot.zxid.0 - 1).max(Zxid::ZERO))?;
            let mut last = None;
            self.scan_stamps((line, end), holder.unwrap_or(base.snapshot.zxid), &mut |stamp| {
                steps.extend(last.replace(stamp).and_then(|last| ClockStep::between(last, stamp.time_ms)));
                stamp.zxid <= until
            })?;
        }
        let first = line.bases.first().map_or(ZXID_MAX, |base| base.snapshot.zxid);
        steps.retain(|step| (first..end.last).contains(&step.from.zxid));
        steps.sort_unstable();
        steps.dedup();
        Ok(steps)
    }

    /// Finds where the history passes `time_ms`, between `step` (or the timeline's first base) and the zxid `until`.
    fn candidate(
        &self,
        line: (&ArchiveLine, LineEnd),
        step: Option<ClockStep>,
        until: Zxid,
        time_ms: i64,
    ) -> Result<Option<TimeCandidate>> {
        let bases = line.0.bases.iter().map(|base| TxnStamp { zxid: base.snapshot.zxid, time_ms: base.from_ms });
        let mut bases = bases.filter(|base| base.zxid <= until && step.is_none_or(|step| base.zxid > step.from.zxid));
        let Some(start) = bases.clone().rfind(|base| base.time_ms <= time_ms).or(step.map(|step| step.from)).or(bases.next()) else {
            return Ok(None);
        };
        let mut last = start;
        self.scan_stamps(line, start.zxid, &mut |stamp| {
            let is_included = stamp.time_ms <= time_ms;
            last = if is_included { stamp } else { last };
            is_included
        })?;
        Ok(Some(TimeCandidate::After(last)))
    }

    /// Passes the txns after `from` to `visit` until it returns false. An unreadable segment ends the scan without an error, because the
    /// restore may not need that segment.
    fn scan_stamps(&self, line: (&ArchiveLine, LineEnd), from: Zxid, visit: &mut dyn FnMut(TxnStamp) -> bool) -> Result<()> {
        match self.walk(line, from, &mut |txn| Ok(visit(txn.head.stamp()))) {
            Err(BackupError::Corrupt(_) | BackupError::Other(_)) => Ok(()),
            walked => walked,
        }
    }
}

/// Fails if the clock was behind when `last` was written, so that the state may include writes from after `time_ms`.
pub(super) fn check_reached(steps: &[ClockStep], last: TxnStamp, time_ms: i64) -> Result<()> {
    let backdating = steps.iter().filter(|step| step.may_backdate(last, time_ms)).map(|step| step.from);
    require_one(time_ms, &backdating.chain([last]).map(TimeCandidate::After).collect::<Vec<_>>()).map_err(BackupError::Other)
}
