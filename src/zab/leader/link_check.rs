//! Detects quorum port connections that are stuck while heartbeats still pass on the election port (docs/protocol/quorum.md §7.8).
//!
//! While a PING reply is overdue, leader and follower write test packets to the quorum connection, and announce each write on the election
//! port. The connection counts as stuck only if one end receives no bytes despite the announced writes. A paused server, a long queue or a
//! slow network must never be mistaken for a stuck connection.
//!
//! An MTU black hole blocks only large packets. When one connection stalls, the leader therefore tests all followers with a large packet.

use std::collections::BTreeSet;

use super::Leader;
use crate::ids::ServerId;
use crate::zab::core::Core;
use crate::zab::master::handler::LearnerHandler;
use crate::zab::output::{Output, Reason};
use crate::zab::wire::message::Message;
use crate::zab::wire::payloads::MoveCause;

/// After a quorum connection has delivered no data for `SUSPECT_BEATS` heartbeat intervals, the leader sends large test packets. After
/// `STUCK_BEATS` intervals, the connection counts as stuck.
const SUSPECT_BEATS: i64 = 2;
const STUCK_BEATS: i64 = 10;
/// The timeouts for detecting a stuck quorum connection are extended by this many round trips to the follower.
const ROUND_TRIPS: i64 = 2;
/// A reply that is late by more than this fraction (a tenth) of a second suggests a TCP retransmission and not a short pause.
const RETRANSMISSION_PART: i64 = 10;

#[derive(Clone, Copy, Debug, Default)]
pub(in crate::zab) struct LinkCheck {
    /// When the follower was asked for a test packet, if it has not replied yet.
    asked_ms: Option<i64>,
    answered_ms: Option<i64>,
    /// How long the quorum connection has delivered no data while both ends were known to be writing.
    still_ms: i64,
    has_sent_large: bool,
}

impl LearnerHandler {
    fn round_trip_ms(&self) -> i64 {
        self.heartbeats.as_ref().map_or(0, |heartbeats| heartbeats.usual_round_trip_ms())
    }

    fn is_still_for(&self, ms: i64) -> bool {
        self.check.still_ms >= ms + ROUND_TRIPS * self.round_trip_ms()
    }

    fn is_checked(&self, core: &Core) -> bool {
        self.is_in_sync() && self.sid.is_some_and(|sid| core.membership.is_participant(sid) && core.health.sends_reports(sid))
    }
}

impl Leader {
    /// Called with each heartbeat. While any PING reply is overdue, sends the followers a test packet and asks for one in return.
    pub(super) fn check_links(&mut self, core: &Core, outputs: &mut Vec<Output>) {
        let now_ms = self.now_ms;
        let beat_ms = core.timing.heartbeat_interval_ms();
        let is_overdue = |handler: &LearnerHandler| {
            handler.oldest_ping_ms().is_some_and(|sent_ms| now_ms - sent_ms >= beat_ms + ROUND_TRIPS * handler.round_trip_ms())
        };
        if !self.learners.values().any(|handler| is_overdue(handler) && handler.is_checked(core)) {
            return self.learners.values_mut().for_each(|handler| handler.check = LinkCheck::default());
        }
        let is_suspect = self.learners.values().any(|handler| handler.is_still_for(SUSPECT_BEATS * beat_ms));
        for handler in self.learners.values_mut().filter(|handler| handler.is_checked(core)) {
            let is_awaited =
                handler.check.asked_ms.is_some_and(|asked_ms| now_ms - asked_ms < core.timing.report_interval_ms + handler.round_trip_ms());
            let Some(to) = handler.sid.filter(|_| !is_awaited) else { continue };
            let is_large = is_suspect && !std::mem::replace(&mut handler.check.has_sent_large, true);
            handler.check.asked_ms = Some(now_ms);
            let check = Message::Check { is_large, sent_ms: now_ms };
            handler.send(check.filler(self.epoch, is_large), outputs);
            outputs.push(check.output(to, self.epoch));
        }
    }

    /// Handles a follower's report that its quorum connection has been silent for `silence_ms`. An error ends the leadership.
    pub(in crate::zab) fn checked(&mut self, from: ServerId, asked_ms: i64, silence_ms: i64, core: &Core) -> Result<(), Reason> {
        let is_asked = |handler: &&mut LearnerHandler| handler.sid == Some(from) && handler.check.asked_ms == Some(asked_ms);
        let Some(handler) = self.learners.values_mut().find(is_asked) else { return Ok(()) };
        // A gap between replies above `gap_max_ms` means that one end paused, so the excess does not count as stuck time. A much longer gap
        // suggests packet loss on both ports, and resets the stuck time: TCP's back-off can then stall a connection for a second, and a
        // leader change would not help.
        let gap_max_ms = 3 * core.timing.heartbeat_interval_ms() / 2 + handler.round_trip_ms();
        let gap_ms = handler.check.answered_ms.map_or(0, |answered_ms| self.now_ms - answered_ms);
        let is_lossy = gap_ms > gap_max_ms + core.timing.report_interval_ms / RETRANSMISSION_PART;
        let silence_ms = silence_ms.max(self.now_ms - handler.heard_ms.max(handler.busy_ms));
        let still_ms = if is_lossy { 0 } else { silence_ms.min(handler.check.still_ms + gap_ms.min(gap_max_ms)) };
        handler.check = LinkCheck { asked_ms: None, answered_ms: Some(self.now_ms), still_ms, ..handler.check };
        let stuck = self.stuck_followers(core);
        // A follower that is silent on both ports does not count toward the working quorum.
        let is_heard = |handler: &LearnerHandler| self.now_ms - handler.heard_ms.max(handler.busy_ms) < core.timing.report_interval_ms;
        let may_work = |handler: &&LearnerHandler| !handler.is_observer && (!handler.is_checked(core) || is_heard(handler));
        let linked = self.learners.values().filter(may_work).filter_map(|handler| handler.sid);
        let working = linked.filter(|sid| !stuck.contains(sid)).chain([core.own]).collect();
        let steps_down = !stuck.is_empty() && !core.membership.contains_quorum(&working) && core.is_replaceable(self.now_ms);
        if steps_down { Err(Reason::Resigned(MoveCause::Links)) } else { Ok(()) }
    }

    pub(in crate::zab) fn stuck_followers(&self, core: &Core) -> BTreeSet<ServerId> {
        let limit_ms =
            core.health.failures.threshold_ms(core.timing.report_interval_ms.max(STUCK_BEATS * core.timing.heartbeat_interval_ms()));
        self.learners.values().filter(|handler| handler.is_still_for(limit_ms)).filter_map(|handler| handler.sid).collect()
    }
}
