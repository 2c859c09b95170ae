//! Tracks one peer's periodic health reports, to measure the round-trip time and to detect a dead election link.

use std::collections::VecDeque;

use crate::ids::Epoch;
use crate::zab::wire::health_report::HealthReport;

/// After this many missed health reports (one per second), a peer's last report is stale and its election connection is reopened.
pub(super) const MISSES_MAX: u32 = 3;
/// The silence allowed on an election connection doubles after each reconnection that gets no reply, at most this many times.
const REDIAL_DOUBLINGS_MAX: u32 = 3;
/// The round-trip time is the minimum of this many samples. Larger samples reflect a busy server and not the network.
const ROUND_TRIPS_KEPT: usize = 8;

/// Whether a peer understands health reports. ZooKeeper logs every report, so it is sent only one per connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ReportSupport {
    #[default]
    Unknown,
    /// The peer sent health reports on an earlier connection, but may have been downgraded since.
    Before,
    Yes,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Heard {
    pub(super) report: HealthReport,
    epoch: Epoch,
    sent_ms: i64,
    came_ms: i64,
}

#[derive(Debug, Default)]
pub(super) struct Contact {
    support: ReportSupport,
    is_linked: bool,
    owes_greeting: bool,
    /// Health reports sent since the peer was last heard. Unlike elapsed time, this count does not grow while this process is paused.
    misses: u32,
    redials: u32,
    pub(super) last: Option<Heard>,
    round_trips_ms: VecDeque<i64>,
    /// Since when the peer's health reports have arrived without a gap and without reporting a slow disk.
    pub(super) fit_since_ms: i64,
}

impl Contact {
    pub(super) fn sends_reports(&self) -> bool {
        self.support != ReportSupport::Unknown
    }

    /// Records a new connection. The last health report is dropped, because the peer may have restarted with another clock.
    pub(super) fn linked(&mut self) {
        self.unlinked();
        self.is_linked = true;
        self.owes_greeting = true;
    }

    pub(super) fn unlinked(&mut self) {
        self.is_linked = false;
        self.last = None;
        self.misses = 0;
        if self.support == ReportSupport::Yes {
            self.support = ReportSupport::Before;
        }
    }

    /// Records any message from the peer. If it reconnects and votes before sending a health report, it was probably downgraded.
    pub(super) fn heard(&mut self, is_vote: bool) {
        self.misses = 0;
        self.redials = 0;
        if is_vote && self.support == ReportSupport::Before {
            self.support = ReportSupport::Unknown;
        }
    }

    /// Records a received health report. Returns true for the first report on a connection, which needs an immediate reply.
    pub(super) fn pulsed(&mut self, report: HealthReport, epoch: Epoch, sent_ms: i64, now_ms: i64, report_interval_ms: i64) -> bool {
        if self.recent(now_ms, report_interval_ms).is_none() || report.has_slow_disk {
            self.fit_since_ms = now_ms;
        }
        if report.echo != 0 {
            if self.round_trips_ms.len() == ROUND_TRIPS_KEPT {
                self.round_trips_ms.pop_front();
            }
            self.round_trips_ms.push_back(i64::from((now_ms as u32).wrapping_sub(report.echo) as i32).max(0));
        }
        self.last = Some(Heard { report, epoch, sent_ms, came_ms: now_ms });
        self.is_linked = true;
        std::mem::replace(&mut self.support, ReportSupport::Yes) != ReportSupport::Yes
    }

    /// Whether to send the peer a health report now. Every new connection gets one, to find out whether the peer supports them.
    pub(super) fn takes_report(&mut self) -> bool {
        std::mem::take(&mut self.owes_greeting) || (self.is_linked && self.sends_reports())
    }

    /// Called once per second. Returns true if the peer has been silent for so long that its election connection must be reopened.
    pub(super) fn misses_report(&mut self) -> bool {
        self.misses += u32::from(self.is_linked && self.sends_reports());
        let is_dead = self.misses > MISSES_MAX << self.redials;
        if is_dead {
            self.misses = 0;
            self.redials = REDIAL_DOUBLINGS_MAX.min(self.redials + 1);
        }
        is_dead
    }

    /// Returns the timestamp to echo so that the peer can compute the round-trip time: the peer's last timestamp plus the time held here.
    pub(super) fn echo(&self, now_ms: i64) -> u32 {
        self.last.map_or(0, |last| last.sent_ms.wrapping_add(now_ms - last.came_ms) as u32)
    }

    /// The peer's last health report, unless that report is stale.
    pub(super) fn recent(&self, now_ms: i64, report_interval_ms: i64) -> Option<Heard> {
        self.last.filter(|last| now_ms - last.came_ms <= i64::from(MISSES_MAX) * report_interval_ms)
    }

    pub(super) fn has_history(&self) -> bool {
        self.last.is_some_and(|last| last.epoch > Epoch(0))
    }

    pub(super) fn round_trip_ms(&self) -> Option<i64> {
        self.round_trips_ms.iter().copied().min()
    }

    /// Returns a lower bound, on the local clock, for when the peer began its last completed fsync. The bound assumes that the peer's
    /// health report took a whole round trip to arrive.
    pub(super) fn synced_ms(&self) -> Option<i64> {
        let last = self.last?;
        Some(last.came_ms - i64::from(last.report.synced_ago_ms?) - self.round_trips_ms.back()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pulsed(contact: &mut Contact, echo: u32, now_ms: i64) -> bool {
        let report = HealthReport { echo, ..HealthReport::default() };
        contact.pulsed(report, Epoch(1), 7000, now_ms, 1000)
    }

    #[test]
    fn a_member_without_health_reports_gets_one_per_connection_and_stays_connected() {
        let mut contact = Contact::default();
        contact.linked();
        assert!(pulsed(&mut contact, 0, 0) && !pulsed(&mut contact, 0, 1));
        assert!(contact.takes_report() && contact.takes_report());
        // The peer restarts as ZooKeeper.
        contact.linked();
        contact.heard(true);
        assert!(contact.takes_report() && !contact.takes_report());
        assert!((0..100).all(|_| !contact.misses_report()));
    }

    #[test]
    fn a_silent_link_is_reconnected_with_backoff() {
        let mut contact = Contact::default();
        pulsed(&mut contact, 0, 0);
        let mut intervals_until_redial = || {
            let count = (1..100).find(|_| contact.misses_report());
            contact.linked();
            count
        };
        assert_eq!([(); 5].map(|()| intervals_until_redial()), [4, 7, 13, 25, 25].map(Some));
    }

    #[test]
    fn the_round_trip_time_excludes_the_peers_processing_time() {
        let mut contact = Contact::default();
        pulsed(&mut contact, u32::MAX - 9, (1 << 32) + 20);
        assert_eq!((contact.round_trip_ms(), contact.echo((1 << 32) + 520)), (Some(30), 7500));
    }
}
