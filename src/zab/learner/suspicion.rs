//! The learner's side of fast failover: it answers heartbeats with a promise not to vote for a time window, and detects a silent leader
//! (docs/protocol/quorum.md §7.5). It leaves the leader early only if a quorum has lost the leader too (the pre-vote), so that one bad
//! connection cannot cause an election.
//!
//! ```text
//!                                      ┌─ the host is gone: after the window ──────────┐
//!  TRUSTING ─ half a window ─► PROBING ┤                                               ├─► SUSPECTING ─ a quorum agrees ─► election
//!      ▲       of silence              └─ it answers: after the longest pause as well ─┘
//!      └── anything from the leader, in every state
//! ```
//! Silence alone cannot tell a pause from a failure. The kernel of a paused process still accepts connections, and a lost host does not.

use std::collections::BTreeMap;

use super::{Learner, LearnerPhase};
use crate::ids::{Epoch, ServerId};
use crate::zab::core::Core;
use crate::zab::output::{FailoverEvent, FailoverOp, Output, Reason};
use crate::zab::wire::message::Message;

/// A learner's failure detector for its leader.
#[derive(Debug)]
pub(in crate::zab) struct LeaderMonitor {
    /// When to check next whether the leader has been silent for too long.
    pub(in crate::zab) due_ms: i64,
    /// This server has promised its leader not to vote before this time.
    pub(in crate::zab) granted_until_ms: i64,
    /// The newest heartbeat's timestamp, and for how long it asked this server not to vote (0 while fast failover is off).
    stamp_ms: i64,
    window_ms: i64,
    silence: Silence,
}

/// The state of the current period without any message from the leader.
#[derive(Debug, Default)]
struct Silence {
    since_ms: i64,
    /// How long this process was paused. That time does not count, because the leader's messages may be waiting in a socket.
    paused_ms: i64,
    probed_ms: Option<i64>,
    is_host_gone: bool,
    suspected_ms: Option<i64>,
    /// The voters that have lost the leader too, with the time at which each was asked.
    agreed: BTreeMap<ServerId, i64>,
}

impl LeaderMonitor {
    pub(in crate::zab) fn new() -> Self {
        Self { due_ms: i64::MAX, granted_until_ms: i64::MIN, stamp_ms: i64::MIN, window_ms: 0, silence: Silence::default() }
    }

    fn heard(&mut self, heard_ms: i64, outputs: &mut Vec<Output>) {
        if self.silence.suspected_ms.is_some() {
            outputs.push(Output::Failover(FailoverOp::Event(FailoverEvent::Withdrawn)));
        }
        self.silence = Silence { since_ms: heard_ms, ..Silence::default() };
        self.due_ms = if self.window_ms == 0 { i64::MAX } else { heard_ms + self.window_ms / 2 };
    }
}

impl Learner {
    /// Tells a Paddock leader that this server supports fast failover.
    pub(super) fn say_hello(&self, core: &Core, outputs: &mut Vec<Output>) {
        if self.is_paddock && self.master.is_none() && core.timing.leader_timeout_ms > 0 {
            self.send(Message::Hello.packet(self.epoch), outputs);
        }
    }

    /// Handles a leader's heartbeat, and returns the reply: a promise not to vote for the duration that the heartbeat requests.
    #[cold]
    pub(super) fn heartbeat(&mut self, message: Message, epoch: Epoch, core: &Core, outputs: &mut Vec<Output>) -> Option<Message> {
        let Message::Heartbeat { window_ms, sent_ms } = message else { return None };
        let monitor = &mut self.monitor;
        let takes_part = self.phase >= LearnerPhase::Adopted && core.timing.leader_timeout_ms > 0;
        if !takes_part || epoch != self.epoch || sent_ms < monitor.stamp_ms {
            return None;
        }
        let window_ms = window_ms.min(core.timing.sync_limit_ms().try_into().unwrap_or(u32::MAX));
        monitor.stamp_ms = sent_ms;
        monitor.window_ms = window_ms.into();
        monitor.granted_until_ms = monitor.granted_until_ms.max(self.now_ms + monitor.window_ms);
        monitor.heard(self.now_ms, outputs);
        Some(Message::Grant { window_ms, asked_ms: sent_ms })
    }

    pub(in crate::zab) fn suspects(&self) -> bool {
        self.monitor.silence.suspected_ms.is_some() && self.heard_ms <= self.monitor.silence.since_ms
    }

    /// As the leader's silence grows, first tests whether its host accepts connections, and then asks the voters if they have lost it too.
    pub(super) fn check_silence(&mut self, core: &Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        let monitor = &mut self.monitor;
        let now_ms = self.now_ms;
        if self.heard_ms > monitor.silence.since_ms {
            monitor.heard(self.heard_ms, outputs);
        }
        if now_ms < monitor.due_ms {
            return Ok(());
        }
        let silence = &mut monitor.silence;
        let interval_ms = core.timing.heartbeat_interval_ms();
        if now_ms - monitor.due_ms > interval_ms {
            silence.paused_ms += now_ms - monitor.due_ms + interval_ms;
        }
        monitor.due_ms = now_ms + interval_ms;
        if silence.probed_ms.is_none() {
            silence.probed_ms = Some(now_ms);
            outputs.push(Output::Failover(FailoverOp::Probe { stamp_ms: now_ms, limit_ms: monitor.window_ms / 2 }));
        }
        let limit_ms = monitor.window_ms + if silence.is_host_gone { 0 } else { core.timing.leader_pause_ms() };
        let suspect_at_ms = silence.since_ms + silence.paused_ms + limit_ms;
        if now_ms < suspect_at_ms {
            monitor.due_ms = monitor.due_ms.min(suspect_at_ms);
            return Ok(());
        }
        if silence.suspected_ms.is_none() {
            silence.suspected_ms = Some(now_ms);
            let event = FailoverEvent::Suspected { silence_ms: now_ms - silence.since_ms, is_host_gone: silence.is_host_gone };
            outputs.push(Output::Failover(FailoverOp::Event(event)));
        }
        for to in core.membership.participants() {
            self.ask(to, core, outputs);
        }
        self.count_agreed(core)
    }

    /// If this server suspects that its leader has failed, asks the voter `to` whether it has lost the leader too (the pre-vote).
    pub(in crate::zab) fn ask(&self, to: ServerId, core: &Core, outputs: &mut Vec<Output>) {
        if self.suspects() && to != core.own && to != self.leader {
            outputs.push(Message::PreVote { leader: self.leader, sent_ms: self.now_ms }.output(to, self.epoch));
        }
    }

    /// Records that the test connection to a silent leader's host, attempted at `stamp_ms`, has failed.
    pub(super) fn host_is_gone(&mut self, stamp_ms: i64) {
        if self.monitor.silence.probed_ms == Some(stamp_ms) {
            self.monitor.silence.is_host_gone = true;
            self.monitor.due_ms = self.monitor.due_ms.min(self.now_ms);
        }
    }

    /// Handles a leader's heartbeat, or a voter's reply that it has lost the leader too. Both arrive on the election port.
    pub(in crate::zab) fn signalled(
        &mut self,
        from: ServerId,
        message: Message,
        epoch: Epoch,
        core: &Core,
        outputs: &mut Vec<Output>,
    ) -> Result<(), Reason> {
        if from == self.leader {
            let grant = self.heartbeat(message, epoch, core, outputs);
            outputs.extend(grant.map(|grant| grant.output(from, epoch)));
            return Ok(());
        }
        let silence = &mut self.monitor.silence;
        if let Message::Agree { asked_ms } = message {
            let was_asked = silence.suspected_ms.is_some_and(|since_ms| (since_ms..=self.now_ms).contains(&asked_ms));
            if epoch == self.epoch && was_asked && core.membership.is_participant(from) {
                silence.agreed.insert(from, asked_ms);
            }
        }
        self.count_agreed(core)
    }

    /// Leaves the leader if a quorum reports having lost it. Old reports do not count: their senders may have heard the leader since.
    fn count_agreed(&self, core: &Core) -> Result<(), Reason> {
        let recent = self.monitor.silence.agreed.iter().filter(|(_, asked_ms)| self.now_ms - **asked_ms <= self.monitor.window_ms);
        let agreed = recent.map(|(&sid, _)| sid).chain([core.own]).collect();
        if self.suspects() && core.membership.contains_quorum(&agreed) { Err(Reason::LeaderSuspected) } else { Ok(()) }
    }
}
