//! Warns if the archiver's clock differs from the leader's. The archiver dates base snapshots and idle periods by its own clock, so a
//! difference makes restores to a time fail, or accept a time that the archive has not reached.
//!
//! A txn was committed after the last request that did not find it, and before the response that contains it. Its timestamp must lie in
//! that period. A delayed commit or a lagging member can also violate this, so the result may only ever cause a warning.

use std::time::{Duration, Instant};

use super::feed::LogPage;
use crate::ids::Zxid;

/// The tolerated difference, as between the clocks of servers.
const DIFFERENCE_MS_MAX: i64 = 30_000;
/// This many consecutive pages must show a difference, because the txns of one page may have been delayed.
const PAGES_MIN: u32 = 3;
const REPEAT_PERIOD: Duration = Duration::from_secs(3600);

/// The timing of a request to the change feed.
#[derive(Clone, Copy)]
pub(super) struct RequestTimes {
    pub(super) asked: Instant,
    /// The wall clock's reading at `asked`.
    pub(super) asked_ms: i64,
    pub(super) answered: Instant,
}

#[derive(Default)]
pub(super) struct ClockCheck {
    /// When the last page that reached the end of the history was requested, and the zxid at that end.
    end: Option<(Instant, Zxid)>,
    differing_pages: u32,
    warned: Option<Instant>,
}

impl ClockCheck {
    /// Returns a warning if one is due.
    pub(super) fn add(&mut self, page: &LogPage, RequestTimes { asked, asked_ms, answered }: RequestTimes) -> Option<String> {
        let earlier_end = self.end;
        self.end = page.exhausts.map(|zxid| (asked, zxid)).or(earlier_end);
        let txn = page.last?.stamp();
        let latest_ms = asked_ms.saturating_add(answered.duration_since(asked).as_millis() as i64);
        let absent = earlier_end.filter(|(_, zxid)| *zxid < txn.zxid);
        let earliest_ms = absent.map_or(i64::MIN, |(since, _)| asked_ms.saturating_sub(asked.duration_since(since).as_millis() as i64));
        let ahead_ms = txn.time_ms.clamp(earliest_ms, latest_ms).saturating_sub(txn.time_ms);
        let differs = ahead_ms.saturating_abs() > DIFFERENCE_MS_MAX;
        self.differing_pages = if differs { self.differing_pages.saturating_add(1) } else { 0 };
        if self.differing_pages < PAGES_MIN || self.warned.is_some_and(|warned| asked.duration_since(warned) < REPEAT_PERIOD) {
            return None;
        }
        self.warned = Some(asked);
        Some(format!(
            "this machine's clock is at least {} s {} the timestamp of transaction {}, so the times that the archive covers may be \
             wrong. Check the time synchronization of this machine and the servers",
            ahead_ms.saturating_abs() / 1000,
            if ahead_ms > 0 { "ahead of" } else { "behind" },
            txn.zxid
        ))
    }
}
