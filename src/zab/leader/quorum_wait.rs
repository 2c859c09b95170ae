//! Keeps an established leader in its role while it lacks a synchronized quorum, but is sending a voter a snapshot or its log
//! (docs/protocol/quorum.md §6.6). Stepping down would only restart that transfer.
//!
//! ```text
//!  NONE ─ the synchronized voters are no quorum ─► STALLED ─ no quorum has followed for syncLimit ─► SUSPENDED
//!    ▲                                              │   ▲                                                │
//!    └──────────── the lease is valid again ────────┘   └────────────── a quorum follows ────────────────┘
//! ```
//! A transfer does not prove that no other leader exists. A waiting leader must therefore give clients nothing that it would not give
//! them after stepping down. It holds no lease, so it answers no read, expires no session and sends no PING to a learner that serves.
//! Commits and `sync` need no rule here, because only synchronized followers count for them.

use std::collections::BTreeMap;

use super::{Leader, LeaderPhase};
use crate::ids::{ServerId, Zxid};
use crate::zab::core::Core;
use crate::zab::input::LinkId;
use crate::zab::master::LearnerMaster;
use crate::zab::master::handler::{LearnerHandler, Stage};
use crate::zab::output::{CloseReason, FailoverEvent, FailoverOp, Output, Reason};
use crate::zab::wire::notification::{Notification, ServerState};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum WaitStage {
    #[default]
    None,
    /// The leader needs a lease even if fast failover is off.
    Stalled,
    /// Without the transfer, the leader would have stepped down. No learner serves, and no grant counts.
    Suspended,
}

#[derive(Debug, Default)]
pub(in crate::zab) struct QuorumWait {
    pub(super) stage: WaitStage,
    /// When a transfer was last under way. Its learner then has syncLimit to show that it follows.
    transferred_ms: Option<i64>,
    /// The voters with data that are looking for a leader, and are not connected, each with the time since which it has been.
    pub(super) looking: BTreeMap<ServerId, i64>,
    /// When the last wait ended. Clients could reach no server before that, so their session timeouts restart.
    pub(in crate::zab) ended_ms: Option<i64>,
}

fn report(is_waiting: bool, outputs: &mut Vec<Output>) {
    outputs.push(Output::Failover(FailoverOp::Event(FailoverEvent::AwaitsQuorum { is_waiting })));
}

impl Leader {
    pub(super) fn is_suspended(&self) -> bool {
        self.wait.stage == WaitStage::Suspended
    }

    /// When this leader stops serving, unless a quorum shows that it still follows.
    fn unfollowed_at_ms(&self, core: &Core) -> i64 {
        self.followed_ms.max(self.phase_began_ms).saturating_add(core.timing.sync_limit_ms())
    }

    /// Whether a voter is receiving data that is worth waiting for. `review_learners` ends a transfer that stalls. Later connections do not
    /// count, because voters that reconnect in turn could keep an unreachable leader in its role forever.
    fn has_transfer(&self, core: &Core) -> bool {
        let is_voter = |handler: &LearnerHandler| !handler.is_observer && handler.sid.is_some_and(|sid| core.membership.counts(sid));
        let is_awaited = |handler: &LearnerHandler| {
            handler.has_long_transfer() && handler.followed_ms <= self.unfollowed_at_ms(core) && is_voter(handler)
        };
        self.phase == LeaderPhase::Broadcasting && self.learners.values().any(is_awaited)
    }

    fn is_quorum_with(&self, counts: fn(&LearnerHandler) -> bool, core: &Core) -> bool {
        let followers = self.learners.values().filter(|handler| !handler.is_observer && counts(handler));
        core.membership.contains_quorum(&followers.filter_map(|handler| handler.sid).chain([core.own]).collect())
    }

    pub(super) fn note_looking(&mut self, from: ServerId, notification: &Notification, now_ms: i64) {
        let is_connected = self.learners.values().any(|handler| handler.sid == Some(from));
        if notification.state == ServerState::Looking && notification.vote.zxid >= Zxid::ZERO && !is_connected {
            self.wait.looking.entry(from).or_insert(now_ms);
        } else {
            self.wait.looking.remove(&from);
        }
    }

    /// Whether to keep a transfer although the connected voters are no quorum. Followers that get no PINGs leave, and cannot rejoin a
    /// leader that has too few others. The leader therefore steps down only if an election could form a quorum without the transfer.
    pub(super) fn keeps_transfer(&self, core: &Core) -> bool {
        self.has_transfer(core) && !self.could_elect(i64::MAX, core)
    }

    /// Whether the voters that need no transfer are a quorum. A voter that is not connected counts if it was looking by `looking_by_ms`.
    fn could_elect(&self, looking_by_ms: i64, core: &Core) -> bool {
        let ready = self.learners.values().filter(|handler| !handler.has_long_transfer() && handler.last_zxid >= Zxid::ZERO);
        let looking = self.wait.looking.iter().filter(|(sid, since_ms)| **since_ms <= looking_by_ms && !core.unreachable.contains(sid));
        let voters = ready.filter_map(|handler| handler.sid).chain(looking.map(|(sid, _)| *sid)).chain([core.own]).collect();
        core.membership.contains_quorum(&voters)
    }

    /// Whether only an election can form a quorum before the transfer ends. A returning voter cannot join this leader if the transfer's
    /// receiver has fallen silent, because too few servers then confirm the leader. A voter that returns with uncommitted proposals is
    /// not synchronized until they commit, and they cannot commit without that voter.
    fn needs_election(&self, core: &Core) -> bool {
        self.wait.stage != WaitStage::None
            && self.could_elect(self.now_ms - core.timing.tick_ms, core)
            && !self.is_quorum_with(|handler| !handler.has_long_transfer() && handler.stage != Stage::Waiting, core)
    }

    /// Starts to wait if only a transfer keeps this leader in its role. The caller must then count the grants.
    pub(super) fn begin_wait_if_needed(&mut self, core: &Core, outputs: &mut Vec<Output>) {
        if self.wait.stage == WaitStage::None && self.has_transfer(core) && !self.is_quorum_with(LearnerHandler::is_in_sync, core) {
            report(true, outputs);
            self.wait.stage = WaitStage::Stalled;
        }
    }

    /// Called when the lease is valid.
    pub(super) fn end_wait(&mut self, outputs: &mut Vec<Output>) {
        if std::mem::take(&mut self.wait.stage) != WaitStage::None {
            report(false, outputs);
            self.wait.ended_ms = Some(self.now_ms);
        }
    }

    /// Steps down, or suspends all service, once no quorum has followed for syncLimit. Called once per PING interval.
    pub(super) fn check_followed(&mut self, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        self.note_followed(core);
        if self.needs_election(core) {
            return Err(Reason::QuorumLost);
        }
        if self.has_transfer(core) {
            self.wait.transferred_ms = Some(self.now_ms);
        }
        if self.phase == LeaderPhase::Broadcasting && self.now_ms > self.unfollowed_at_ms(core) {
            if self.wait.transferred_ms.is_none_or(|transferred_ms| self.now_ms - transferred_ms > core.timing.sync_limit_ms()) {
                return Err(Reason::QuorumLost);
            }
            self.suspend(core, outputs);
        }
        self.begin_wait_if_needed(core, outputs);
        self.review_wait(core, outputs);
        Ok(())
    }

    fn suspend(&mut self, core: &Core, outputs: &mut Vec<Output>) {
        if self.wait.stage == WaitStage::None {
            report(true, outputs);
        }
        if std::mem::replace(&mut self.wait.stage, WaitStage::Suspended) != WaitStage::Suspended {
            self.count_grants(core, outputs);
            for link in self.links_at(Stage::Synced) {
                self.close(link, CloseReason::NoQuorum, outputs);
            }
        }
    }

    /// Ends the wait as far as the learners' replies allow. As under a new leader, UPTODATE waits until a quorum has acknowledged NEWLEADER.
    pub(super) fn review_wait(&mut self, core: &mut Core, outputs: &mut Vec<Output>) {
        if self.wait.stage == WaitStage::None {
            return;
        }
        if self.is_quorum_with(LearnerHandler::has_adopted, core) {
            for link in self.links_at(Stage::Acked) {
                self.up_to_date(link, core, outputs);
            }
            self.note_followed(core);
            if self.is_suspended() && self.now_ms <= self.unfollowed_at_ms(core) {
                self.wait.stage = WaitStage::Stalled;
            }
        }
        // A leader that a reconfiguration has dismissed has released its lease for good.
        if self.dismissed.is_none() {
            self.count_grants(core, outputs);
        }
    }

    pub(super) fn links_at(&self, stage: Stage) -> Vec<LinkId> {
        self.learners.values().filter(|handler| handler.stage == stage).map(|handler| handler.link).collect()
    }
}
