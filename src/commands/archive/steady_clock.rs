//! A clock that advances only while an archiver runs, at the rate of the monotonic clock. Retention needs it because a wall clock that is
//! ahead after a boot looks exactly like a long downtime, even to the servers if they share the host.
//!
//! The archive records this clock as `steady_ms` in `progress.json` and in each base manifest. It starts at the wall time, so that the wall
//! time can stand in for it in the objects of older archivers.

use std::time::Instant;

use super::catalog::{self, ArchiveLine};
use super::objects::TimelineProgress;
use super::store::ObjectStore;
use crate::commands::outcome::Result;

#[derive(Clone, Copy, Debug)]
pub(super) struct SteadyClock {
    origin_ms: i64,
    since: Instant,
}

impl SteadyClock {
    pub(super) fn at(origin_ms: i64) -> Self {
        Self { origin_ms, since: Instant::now() }
    }

    /// Continues from the last reading in the archive, whose newest timeline is `newest`.
    pub(super) fn resume(store: &ObjectStore, newest: &ArchiveLine, wall_ms: i64) -> Result<Self> {
        let progress: TimelineProgress = store.get_object(&newest.id.progress())?;
        let manifest = newest.bases.last().map(|base| newest.manifest(store, base)).transpose()?.unwrap_or_default();
        let end_ms = progress.complete_ms.or(newest.bases.last().map(|base| base.from_ms));
        if let Some(origin_ms) = progress.steady_ms.max(manifest.steady_ms).or(end_ms.map(|end_ms| end_ms.min(wall_ms))) {
            return Ok(Self::at(origin_ms));
        }
        // The archiver stopped before it had stored anything in this timeline.
        match catalog::line_before(store, Some(newest.id))? {
            Some(previous) => Self::resume(store, &previous, wall_ms),
            None => Ok(Self::at(wall_ms)),
        }
    }

    pub(super) fn now_ms(self) -> i64 {
        self.origin_ms.saturating_add(self.since.elapsed().as_millis() as i64)
    }
}
