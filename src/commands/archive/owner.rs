//! Prevents an archiver from writing to another ensemble's archive. Addresses cannot identify the owner, because a recovery drill may have
//! the same addresses as production and share part of its history.
//!
//! Each member has an id for its copy of the data, and each timeline (gapless history) records the ids that it was read from. An archiver
//! continues a timeline only from one of these copies. Any other source requires `--take-over`, which never ends a timeline that is still
//! growing.

use std::time::{Duration, Instant};

use super::catalog::{self, LineId};
use super::feed::MemberCopy;
use super::log;
use super::objects::{TimelineProgress, TimelineStart};
use super::store::ObjectStore;
use crate::commands::outcome::{BackupError, Result};
use crate::ids::Zxid;
use crate::times::now_ms;

/// The maximum number of recorded copy ids. It is enough for any ensemble, including recently replaced members.
const COPIES_MAX: usize = 64;
/// The write interval assumed for older archivers, which do not record theirs.
const INTERVAL_DEFAULT_MS: u64 = 10_000;
/// How late an update of `progress.json` may be.
const DELAY_MAX: Duration = Duration::from_secs(2);
const QUIET_TIME_MAX: Duration = Duration::from_secs(120);
/// The tolerated clock skew. A timeline whose end is older than both this and two write intervals is considered inactive.
const CLOCK_DIFFERENCE_MAX_MS: i64 = 300_000;

/// The ids of the data copies that have a timeline's history, most recently seen last. Older archivers recorded none.
#[derive(Clone, Debug, Default)]
pub(super) struct KnownCopies(pub(super) Vec<String>);

impl KnownCopies {
    /// Reads the copy ids from the contents of a timeline's `start.json` and `progress.json`.
    pub(super) fn of(start: &TimelineStart, progress: &TimelineProgress) -> Self {
        let mut copies = Self::default();
        copies.add(start.copies.iter().chain(&progress.copies).map(String::as_str));
        copies
    }

    pub(super) fn add<'a>(&mut self, ids: impl IntoIterator<Item = &'a str>) {
        for id in ids {
            self.0.retain(|known| known != id);
            self.0.push(id.to_owned());
        }
        self.0.drain(..self.0.len().saturating_sub(COPIES_MAX));
    }

    pub(super) fn has(&self, member: &MemberCopy) -> bool {
        member.id.as_ref().is_some_and(|id| self.0.contains(id))
    }
}

/// A timeline that the members cannot continue. The archiver holds this state while it checks whether it may start the next timeline.
pub(super) struct Succession {
    pub(super) line: LineId,
    pub(super) why: String,
    copies: KnownCopies,
    /// If set, the timeline's last txn, which a member must have purged to start the next timeline. This rejects clones of the members'
    /// disks, which have the same copy ids but a different history.
    purged: Option<Zxid>,
    progress: TimelineProgress,
    /// The name of the segment that would continue the timeline. It reveals an archiver that cannot replace `progress.json`.
    next_segment: Option<String>,
    quiet_until: Instant,
}

impl Succession {
    pub(super) fn new(store: &ObjectStore, line: LineId, why: String, purged: Option<Zxid>) -> Result<Self> {
        let start = store.get_object(&line.start())?;
        let progress: TimelineProgress = store.get_object(&line.progress())?;
        let interval = Duration::from_millis(progress.interval_ms.unwrap_or(INTERVAL_DEFAULT_MS));
        let listed = catalog::line(store, line)?.unwrap_or_default();
        let end = listed.end(store)?;
        let next_segment = listed.last_segment.is_none_or(|after| after < end.last).then(|| line.segment(end.last));
        let age_ms = progress
            .complete_ms
            .map(|noted_ms| noted_ms.max(end.complete_ms))
            .map_or(0, |complete_ms| now_ms().saturating_sub(complete_ms));
        let is_old = age_ms > CLOCK_DIFFERENCE_MAX_MS && Duration::from_millis(age_ms as u64) / 2 > interval;
        let quiet_time = if is_old { Duration::ZERO } else { (2 * interval.min(QUIET_TIME_MAX) + DELAY_MAX).min(QUIET_TIME_MAX) };
        if !quiet_time.is_zero() {
            log::warn(format_args!(
                "cannot continue timeline {store}/{line}: {why}. Waiting {} s to check that no other archiver is writing to it",
                quiet_time.as_secs()
            ));
        }
        Ok(Self {
            line,
            why,
            copies: KnownCopies::of(&start, &progress),
            purged,
            progress,
            next_segment,
            quiet_until: Instant::now() + quiet_time,
        })
    }

    /// Whether `member` proves that the next timeline would belong to the same ensemble.
    pub(super) fn proves_same_ensemble(&self, member: &MemberCopy) -> bool {
        self.copies.has(member) && self.purged.is_none_or(|last| member.log_after >= last)
    }

    /// Whether enough time has passed that another archiver, if one were still writing this timeline, would have updated it.
    pub(super) fn has_waited(&self) -> bool {
        Instant::now() >= self.quiet_until
    }

    pub(super) fn has_grown(&self, store: &ObjectStore) -> Result<bool> {
        let segment = self.next_segment.as_ref().map(|name| store.get(name)).transpose()?.flatten();
        Ok(segment.is_some() || store.get_object::<TimelineProgress>(&self.line.progress())? != self.progress)
    }
}

pub(super) fn foreign(store: &ObjectStore, line: LineId, why: &str) -> BackupError {
    BackupError::new(format!(
        "{store} may be the archive of another ensemble, and was not changed: {why}. Give this ensemble another target, \
         especially in a recovery drill. Only if it permanently replaces the archived ensemble (after a restore, a move or data \
         loss), add --take-over {line}"
    ))
}

pub(super) fn still_written(store: &ObjectStore, line: LineId, why: &str) -> BackupError {
    BackupError::new(format!(
        "{store} is the archive of another ensemble, and was not changed: another archiver still writes {line}, and {why}. Give this \
         ensemble another target"
    ))
}
