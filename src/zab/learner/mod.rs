//! The learner role (follower or observer), from connecting to the leader until broadcast. It acknowledges only what is durable.
//!
//! ```text
//!  CONNECTING ─ connected: INFO ─► REGISTERED ─ LEADERINFO ─► PROMISING ─ acceptedEpoch durable: ACKEPOCH ─► PROMISED
//!                                                                                                             │ DIFF, TRUNC, SNAP
//!                                  COLLECTING ◄── truncated, or snapshot installed, durably ── REPLACING ◄────┤
//!                                      │  ▲                                                                   │
//!                                      │  └───────────────────────────────────────────────────────────────────┘
//!                                      │ NEWLEADER
//!                                      ▼
//!                                  PERSISTING ─ history durable ─► ADOPTING ─ currentEpoch durable: ACK ─► ADOPTED ─ UPTODATE ─► SERVING
//! ```

mod comparison;
mod digest_vote;
mod discovery;
mod limits;
mod link_check;
pub(super) mod master_rotation;
mod ping_answers;
mod progress_reports;
mod reconfiguration;
mod suspicion;
pub(super) mod sync;
mod transfer;

use std::collections::VecDeque;

use bytes::Bytes;
use smart_default::SmartDefault;

use super::core::Core;
use super::input::{Input, LinkId};
use super::leader::LearnerCounts;
use super::master::observer_master::ObserverMaster;
use super::output::{NetworkOp, Output, Reason, SyncMode};
use super::wire::message::{Message, Route};
use super::wire::notification::{Notification, ServerState};
use super::wire::packet::{Packet, SessionPacket, SessionPacketKind};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::wire::payloads::{DigestRejection, MoveCause, TreeDigest};
use ping_answers::PingAnswers;
use suspicion::LeaderMonitor;

/// A learner abandons a leader that still refuses connections after this long. The limit allows for a ZooKeeper leader, which opens its
/// quorum port only after waiting for better votes (`finalizeWait`). For comparison, a ZooKeeper learner retries about half as long.
pub(super) const REFUSAL_LIMIT_MS: i64 = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LearnerPhase {
    /// A connection is being made, or will be at the given time.
    Connecting {
        retry_at_ms: Option<i64>,
    },
    Registered,
    Promising,
    Promised,
    /// The learner has answered NEWLEADER with a digest mismatch, and waits for the leader to decide whose tree is correct.
    Objecting,
    /// A snapshot is being received (`snap` is set), or the disk is installing a snapshot or truncating the log.
    Replacing {
        snap: Option<Zxid>,
    },
    Collecting,
    /// NEWLEADER has arrived, and the log must become durable up to `until`.
    Persisting {
        until: Zxid,
    },
    Adopting,
    Adopted,
    Serving,
}

#[derive(Debug, SmartDefault)]
pub(super) struct Learner {
    #[default(ServerId(0))]
    pub(super) leader: ServerId,
    /// The observer master in use, or `None` if the learner connects directly to the leader.
    pub(super) master: Option<ServerId>,
    /// Until this time an observer tries only followers, which open their ports once synchronized. The wait is shorter than initLimit,
    /// because a new leader may need this server if a reconfiguration has made it a voter without its knowledge.
    masters_until_ms: i64,
    #[default(LinkId(0))]
    pub(super) link: LinkId,
    #[default(LearnerPhase::Connecting { retry_at_ms: None })]
    pub(super) phase: LearnerPhase,
    pub(super) is_observer: bool,
    /// The serialized configuration that the leader sent in NEWLEADER.
    pub(super) offered: Option<Bytes>,
    /// Whether the leader runs Paddock. If so, an ACK or a COMMIT also covers all earlier proposals.
    pub(super) is_paddock: bool,
    /// This learner reported no history, because its data is unreliable or cannot be truncated. Only SNAP is acceptable then.
    pub(super) needs_snapshot: bool,
    /// A quorum of the others followed the leader when this server joined it.
    pub(super) leader_has_quorum: bool,
    /// That quorum has reported no data loss, so this server's loss record ends once it has synchronized.
    pub(super) withdraws_loss: bool,
    /// Whether the leader can resolve a digest mismatch by finding the most common digest among the voters.
    pub(super) leader_supports_digest_vote: bool,
    /// The tree digest that the leader reported.
    pub(super) leader_tree: Option<TreeDigest>,
    /// The digest mismatch to report in reply to NEWLEADER, if the local tree differs from the leader's.
    pub(super) rejection: Option<DigestRejection>,
    /// The leader has confirmed that it has this server's last txn.
    pub(super) shares_end: bool,
    pub(super) epoch: Epoch,
    #[default(SyncMode::Diff)]
    pub(super) mode: SyncMode,
    /// The newest proposal of this epoch that needs no further ack.
    pub(super) acked: Zxid,
    pub(super) held: VecDeque<Packet>,
    held_bytes: usize,
    /// Set while this follower acts as an observer master.
    pub(super) observer_master: Option<Box<ObserverMaster>>,
    pub(super) began_ms: i64,
    pub(super) now_ms: i64,
    pub(super) heard_ms: i64,
    /// When the connection to the leader was last known to be alive without delivering a packet, as during a large packet.
    pub(super) busy_ms: i64,
    /// Whether the disk has done work for the synchronization since the last progress report, and when that report was sent.
    pub(super) has_advanced: bool,
    reported_ms: i64,
    /// The reason that the leader gave for a leadership transfer.
    pub(super) move_cause: Option<MoveCause>,
    ping_answers: PingAnswers,
    #[default(LeaderMonitor::new())]
    pub(super) monitor: LeaderMonitor,
}

impl Learner {
    pub(super) fn elected(leader: ServerId, core: &mut Core, now_ms: i64, outputs: &mut Vec<Output>) -> Self {
        let mut learner = Self {
            leader,
            masters_until_ms: now_ms + core.timing.init_limit_ms() / 2,
            link: core.new_link(),
            is_observer: core.membership.observes(core.own),
            began_ms: now_ms,
            now_ms,
            heard_ms: now_ms,
            busy_ms: now_ms,
            ..Self::default()
        };
        learner.choose_master(core, outputs);
        learner
    }

    pub(super) fn check(&self, core: &Core) {
        if self.phase >= LearnerPhase::Promised {
            assert_eq!(core.accepted_epoch, self.epoch, "a learner has accepted the epoch of its leader");
        }
        if self.phase >= LearnerPhase::Adopted {
            assert_eq!(core.current_epoch, self.epoch, "a learner has adopted the epoch of its leader before it acks NEWLEADER");
        }
        if self.is_serving() {
            assert_eq!(core.committed, core.history.delivered(), "a learner that serves delivers only what is committed");
        }
        assert!(self.is_observer || self.phase < LearnerPhase::Adopted || self.acked >= core.persisted, "what is durable is acked");
        assert!(!self.held.is_empty() || self.held_bytes == 0, "{} bytes in no packet", self.held_bytes);
        if let Some(master) = &self.observer_master {
            assert!(self.is_serving() && !self.is_observer, "only a follower that serves has observers");
            master.check();
        }
    }

    /// The server that this learner connects to: its observer master, or else the leader.
    pub(super) fn master(&self) -> ServerId {
        self.master.unwrap_or(self.leader)
    }

    pub(super) fn observer_master(&mut self) -> Option<&mut ObserverMaster> {
        self.observer_master.as_deref_mut()
    }

    /// Counts this follower's observers. `None` unless it is an observer master.
    pub(super) fn observer_counts(&self) -> Option<LearnerCounts> {
        self.observer_master.as_ref().map(|master| master.counts())
    }

    pub(super) fn has_promised(&self) -> bool {
        self.phase >= LearnerPhase::Promised
    }

    /// Whether a disconnect now would mean a rejection of this server's history: the leader got ACKEPOCH and is still reachable.
    pub(super) fn is_rejected(&self, core: &Core) -> bool {
        matches!(self.phase, LearnerPhase::Promised | LearnerPhase::Objecting) && !core.unreachable.contains(&self.leader)
    }

    pub(super) fn is_serving(&self) -> bool {
        self.phase == LearnerPhase::Serving
    }

    /// The time up to which the leader has received this learner's lists of active sessions. `None` until the learner serves.
    pub(super) fn heard_of_ms(&self) -> Option<i64> {
        self.is_serving().then(|| self.ping_answers.heard_of_ms().unwrap_or(self.began_ms))
    }

    pub(super) fn receipt_ms(&self) -> Option<i64> {
        self.ping_answers.receipt_ms
    }

    /// An observer master is not asked, because it forwards the active sessions only with its own next PING reply.
    pub(super) fn request_receipt(&self, outputs: &mut Vec<Output>) {
        if self.is_serving() && self.is_paddock && self.master.is_none() {
            self.send(Message::ReceiptRequest.packet(self.epoch), outputs);
        }
    }

    pub(super) fn wake_ms(&self, core: &Core) -> i64 {
        match self.phase {
            LearnerPhase::Connecting { retry_at_ms: Some(retry_at_ms) } => retry_at_ms,
            LearnerPhase::Connecting { .. } => self.began_ms.saturating_add(self.answer_limit_ms(core)).saturating_add(1),
            _ => self.monitor.due_ms.min(self.timeout_at_ms(core) + 1),
        }
    }

    /// When the leader times out, which bounds the staleness of local reads. The timeout starts at the last received packet or, if earlier,
    /// when this server sent the last PING reply that the leader confirmed. One PING interval is added to the latter, because a
    /// confirmation arrives only with the next PING.
    fn timeout_at_ms(&self, core: &Core) -> i64 {
        if self.phase < LearnerPhase::Adopted {
            // No reads depend on this timeout yet, and the leader is not silent if this server has stopped reading for its own disk.
            return self.heard_ms.max(self.busy_ms).saturating_add(self.silence_limit_ms(core));
        }
        let confirmed_ms = self.ping_answers.confirmed_ms().map_or(i64::MAX, |confirmed_ms| confirmed_ms + core.timing.ping_interval_ms());
        self.heard_ms.min(confirmed_ms).saturating_add(self.silence_limit_ms(core))
    }

    fn silence_limit_ms(&self, core: &Core) -> i64 {
        if self.phase >= LearnerPhase::Adopting { core.timing.sync_limit_ms() } else { core.timing.init_limit_ms() }
    }

    pub(super) fn send(&self, packet: Packet, outputs: &mut Vec<Output>) {
        outputs.push(Output::Network(NetworkOp::ToLeader(self.link, packet)));
    }

    /// Handles an input. An error makes this server leave its leader.
    pub(super) fn handle(&mut self, input: Input, core: &mut Core, now_ms: i64, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        self.now_ms = now_ms;
        if matches!(self.phase, LearnerPhase::Replacing { .. } | LearnerPhase::Collecting | LearnerPhase::Persisting { .. }) {
            self.has_advanced |= matches!(input, Input::Persisted(_));
            self.report_progress_if_due(core, outputs);
        }
        match input {
            Input::Tick => self.tick(core, outputs),
            Input::LeaderConnected(link) if link == self.link => self.connected(core, outputs),
            Input::LeaderDisconnected(link) if link == self.link => self.disconnected(core, outputs),
            Input::LeaderPacket(link, packet) if link == self.link => {
                self.heard_ms = now_ms;
                self.packet(packet, core, outputs)
            }
            Input::LinkBusy(link) if link == self.link => {
                self.busy_ms = now_ms;
                Ok(())
            }
            Input::SnapshotReceived(link) if link == self.link => self.snapshot_received(core, outputs),
            Input::ToLeader(packet) => {
                if self.is_serving() {
                    if packet.kind == SessionPacketKind::Ping {
                        self.ping_answers.answered(now_ms, packet.data.is_some());
                    }
                    self.send(Packet::Session(packet), outputs);
                }
                Ok(())
            }
            Input::Persisted(_) => {
                self.persisted(core, outputs);
                Ok(())
            }
            Input::AcceptedEpochStored(_) => {
                if self.phase == LearnerPhase::Promising && core.accepted_epoch == self.epoch {
                    self.promise(Some(core.current_epoch), core, outputs);
                }
                Ok(())
            }
            Input::CurrentEpochStored(_) => {
                if self.phase == LearnerPhase::Adopting {
                    self.adopted(core, outputs);
                }
                Ok(())
            }
            Input::Truncated(_) | Input::SnapshotInstalled(_) => self.replaced(core, outputs),
            Input::TruncationRefused(_) => self.refuse_truncation(core),
            Input::ProbeFailed(stamp_ms) => {
                self.host_is_gone(stamp_ms);
                self.check_silence(core, outputs)
            }
            Input::InstallationRefused(_) => Err(Reason::LeaderMisbehaved),
            Input::Leaving => {
                if self.has_promised() {
                    self.tell_willingness(core, outputs);
                }
                Ok(())
            }
            other => {
                if let Some(master) = self.observer_master() {
                    master.handle(other, core, now_ms, outputs);
                }
                Ok(())
            }
        }
    }

    /// Abandons the elected leader if it has moved to a later round or votes for another server, since it will never open its port.
    pub(super) fn notified(&self, from: ServerId, notification: &Notification, core: &Core) -> Result<(), Reason> {
        let has_heard_nothing = matches!(self.phase, LearnerPhase::Connecting { .. } | LearnerPhase::Registered);
        let backs_another = notification.election_epoch == core.vote_round && notification.vote.leader != self.leader;
        let has_moved_on = notification.state == ServerState::Looking && (notification.election_epoch > core.vote_round || backs_another);
        if from == self.leader && has_heard_nothing && has_moved_on { Err(Reason::LeaderLost) } else { Ok(()) }
    }

    fn tick(&mut self, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        if let LearnerPhase::Connecting { retry_at_ms } = self.phase {
            let is_late = if retry_at_ms.is_some() { self.is_late(core) } else { self.now_ms - self.began_ms > self.answer_limit_ms(core) };
            if is_late {
                if self.master.is_none() {
                    return Err(Reason::LeaderLost);
                }
                outputs.push(Output::Network(NetworkOp::DisconnectLeader(self.link)));
                self.link = core.new_link();
                self.choose_master(core, outputs);
            } else if retry_at_ms.is_some_and(|retry_at_ms| self.now_ms >= retry_at_ms) {
                self.link = core.new_link();
                self.dial(outputs);
            }
        } else if matches!(self.phase, LearnerPhase::Replacing { snap: Some(_) }) {
            // Snapshot data does not arrive as packets, so the network layer enforces the timeout instead.
            self.heard_ms = self.now_ms;
        } else if self.now_ms > self.timeout_at_ms(core) {
            return Err(Reason::LeaderSilent);
        }
        self.check_silence(core, outputs)
    }

    pub(super) fn packet(&mut self, packet: Packet, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        match (self.phase, packet) {
            (LearnerPhase::Promising | LearnerPhase::Replacing { .. }, packet) => self.hold(packet),
            (LearnerPhase::Registered, Packet::LeaderInfo { epoch, is_paddock, .. }) => self.leader_info(epoch, is_paddock, core, outputs),
            (phase, Packet::Unknown { type_code, data, .. }) if phase != LearnerPhase::Serving => {
                Message::of_packet(type_code, data, Route::FromLeader).map_or(Ok(()), |(message, _)| self.compare(message, core, outputs))
            }
            (LearnerPhase::Promised, _) if core.eligibility.is_diverged() => Err(Reason::Diverged),
            // The DIFF shows that the ensemble has data, so this empty server may have been wiped. It reconnects for a snapshot, because
            // after a crash during a DIFF it would vote with a partial log.
            (LearnerPhase::Promised, Packet::Diff { zxid })
                if zxid.epoch() > Epoch(0) && zxid.counter() > 0 && core.eligibility.hears_of_history() =>
            {
                Err(Reason::UnreliableData)
            }
            (LearnerPhase::Promised, Packet::Diff { .. }) if !self.needs_snapshot => {
                // The local log is a prefix of the leader's history. The zxid of the packet is informative only (ZOOKEEPER-2355).
                self.collect(SyncMode::Diff, core, outputs)
            }
            (LearnerPhase::Promised, Packet::Trunc { zxid }) if !self.needs_snapshot => self.truncate(zxid, core, outputs),
            (LearnerPhase::Promised | LearnerPhase::Objecting, Packet::Snap { zxid }) if self.may_install(zxid, core) => {
                self.phase = LearnerPhase::Replacing { snap: Some(zxid) };
                self.report_progress(true, outputs);
                Ok(())
            }
            (LearnerPhase::Objecting, Packet::Session(_)) => Ok(()),
            // Any other packet means that a quorum has accepted the leader's tree despite this server's different digest.
            (LearnerPhase::Objecting, _) => Err(Reason::UnreliableData),
            (LearnerPhase::Collecting | LearnerPhase::Persisting { .. } | LearnerPhase::Adopting | LearnerPhase::Adopted, packet) => {
                self.synchronizing(packet, core, outputs)
            }
            (LearnerPhase::Serving, packet) => self.serving(packet, core, outputs),
            _ => Err(Reason::LeaderMisbehaved),
        }
    }

    fn may_install(&self, zxid: Zxid, core: &Core) -> bool {
        // Reject a snapshot that lacks committed txns of this epoch: its sender lags. A later epoch may lack them after a rollback.
        let is_stale = zxid < core.committed && core.history.last().epoch() == self.epoch && !core.eligibility.has_abandoned;
        zxid >= Zxid::ZERO && !is_stale && zxid.epoch() <= self.epoch && core.is_quiet()
    }

    fn serving(&mut self, packet: Packet, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        match packet {
            Packet::Proposal { .. } | Packet::Commit { .. } | Packet::CommitAndActivate { .. } if self.is_observer => Ok(()),
            Packet::Session(packet) => {
                if packet.kind == SessionPacketKind::Ping {
                    let now_ms = self.now_ms;
                    self.ping_answers.pinged(packet.data.as_deref());
                    self.observer_master().into_iter().for_each(|master| master.pinged(core, now_ms, outputs));
                }
                outputs.push(Output::FromLeader(packet));
                Ok(())
            }
            Packet::Unknown { type_code, data, .. } => {
                // Ignore packets of unknown types, which a later release may send.
                let Some((message, epoch)) = Message::of_packet(type_code, data, Route::FromLeader) else { return Ok(()) };
                match message {
                    Message::Receipt(count) => self.ping_answers.receipt(count),
                    Message::HandOver { successor, cause } => {
                        self.move_cause = cause;
                        return Err(Reason::HandedOver { successor });
                    }
                    Message::Resigns => return Err(Reason::LeaderResigned),
                    message => core.tree_limit_from_leader(message),
                }
                if let Some(grant) = self.heartbeat(message, epoch, core, outputs) {
                    self.send(grant.packet(epoch), outputs);
                }
                Ok(())
            }
            // A repeated UPTODATE has no effect.
            Packet::UpToDate => Ok(()),
            packet => self.history(packet, core, outputs),
        }
    }
}

/// Builds the reply to a PING. `data` lists the active sessions, and may be `None` only if the leader runs Paddock.
#[must_use]
pub fn answer_ping(ping: &SessionPacket, data: Option<Bytes>) -> SessionPacket {
    SessionPacket { kind: SessionPacketKind::Ping, zxid: ping.zxid, data, authinfo: ping.authinfo.clone() }
}

#[cfg(test)]
mod tests;

#[cfg(test)]
mod observing_tests;
