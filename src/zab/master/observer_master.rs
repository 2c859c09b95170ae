//! Lets a follower serve observers, like ZooKeeper's `ObserverMaster`, to take load off the leader. The follower synchronizes them from its
//! own history and forwards only committed txns. The leader does not know about these observers.
//!
//! ```text
//!   the follower serves: the port opens ─► each observer as at a leader, with its epoch, and no quorum to wait for ─► UPTODATE ─► INFORM …
//!   its role ends: the port closes, and every observer is disconnected
//! ```
//! The follower pings its observers only when the leader pings the follower, so they time out as early as if they were connected to the
//! leader. ZooKeeper's `ObserverMaster` pings independently, which allows reads to be stale by another syncLimit. The `replica` module
//! forwards the observers' session packets, such as client requests, to the leader as if they came from the follower.

use std::collections::BTreeMap;

use super::failed_syncs::FailedSyncs;
use super::handler::{LearnerHandler, Stage};
use super::synchronization::Offer;
use super::{LearnerMaster, inform, send_up_to_date};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::core::Core;
use crate::zab::input::{Input, LinkId};
use crate::zab::leader::LearnerCounts;
use crate::zab::output::{CloseReason, NetworkOp, Output};
use crate::zab::wire::message::{Message, Route};
use crate::zab::wire::packet::{Introduction, PROTOCOL_VERSION, Packet, SessionPacketKind};

#[derive(Debug)]
pub(in crate::zab) struct ObserverMaster {
    epoch: Epoch,
    now_ms: i64,
    pub(in crate::zab) observers: BTreeMap<LinkId, LearnerHandler>,
    pub(in crate::zab) failed_syncs: FailedSyncs,
    pinged_ms: i64,
}

impl ObserverMaster {
    pub(in crate::zab) fn open(epoch: Epoch, now_ms: i64, outputs: &mut Vec<Output>) -> Self {
        outputs.push(Output::Network(NetworkOp::OpenObserverMasterPort));
        Self { epoch, now_ms, observers: BTreeMap::new(), failed_syncs: FailedSyncs::default(), pinged_ms: now_ms }
    }

    pub(in crate::zab) fn check(&self) {
        self.observers.values().for_each(LearnerHandler::check);
    }

    pub(in crate::zab) fn handle(&mut self, input: Input, core: &mut Core, now_ms: i64, outputs: &mut Vec<Output>) {
        self.now_ms = now_ms;
        match input {
            Input::LearnerConnected(link) => drop(self.observers.insert(link, LearnerHandler::new(link, now_ms))),
            Input::LearnerPacket(link, packet) => self.packet(link, packet, core, outputs),
            Input::LearnerDisconnected(link) => drop(self.remove(link)),
            Input::LinkBusy(link) => self.observers.get_mut(&link).into_iter().for_each(|handler| handler.note_busy(now_ms)),
            Input::HistoryRead(link, slice) => self.history_read(link, slice, core, outputs),
            Input::SnapshotTaken(link, at) => self.snapshot_taken(link, at, core, outputs),
            Input::SnapshotSent(link) => self.snapshot_sent(link, core, outputs),
            _ => {}
        }
    }

    fn packet(&mut self, link: LinkId, packet: Packet, core: &mut Core, outputs: &mut Vec<Output>) {
        let Some(handler) = self.observers.get_mut(&link) else { return };
        handler.heard_ms = self.now_ms;
        handler.packets.count_received(&packet);
        match (packet, handler.stage) {
            (Packet::ObserverInfo(info), Stage::Connected) => self.introduced(link, &info, core, outputs),
            (Packet::AckEpoch { last_zxid, .. }, Stage::Promising) => {
                handler.stage = Stage::Promised;
                handler.last_zxid = last_zxid;
                self.synchronize(link, core, outputs);
            }
            (Packet::Ack { zxid }, Stage::Syncing) if zxid == self.epoch.zxid() => {
                handler.adopted(self.now_ms);
                send_up_to_date(handler, self.epoch, self.now_ms, core, outputs);
            }
            // An observer acknowledges only UPTODATE and the txns of its synchronization (`ObserverMaster.processAck`).
            (Packet::Ack { zxid }, stage) if stage >= Stage::Waiting && zxid <= self.epoch.zxid() => {}
            (Packet::Session(packet), Stage::Synced) => {
                if packet.kind == SessionPacketKind::Ping {
                    handler.ponged();
                }
                outputs.push(Output::FromLearner(link, packet));
            }
            (Packet::Unknown { type_code, data, .. }, stage) if stage != Stage::Connected => {
                if let Some((message, _)) = Message::of_packet(type_code, data, Route::FromLearner) {
                    self.compared(link, message, core, outputs);
                }
            }
            (Packet::Session(_), stage) if stage != Stage::Connected => {}
            _ => self.close(link, CloseReason::Misbehaved, outputs),
        }
    }

    fn introduced(&mut self, link: LinkId, info: &Introduction, core: &Core, outputs: &mut Vec<Output>) {
        let sid = info.sid.filter(|sid| sid.0 >= 0).unwrap_or(ServerId(-1 - link.0 as i64));
        if info.config_version > core.membership.committed().version {
            return self.close(link, CloseReason::LaterConfiguration, outputs);
        }
        if sid == core.own {
            return self.close(link, CloseReason::Misbehaved, outputs);
        }
        let older = self.observers.values().find(|handler| handler.sid == Some(sid)).map(|handler| handler.link);
        if let Some(older) = older {
            self.close(older, CloseReason::Replaced, outputs);
        }
        let handler = self.observers.get_mut(&link).expect("the link of the packet");
        handler.introduce(info, sid, true);
        handler.send(Packet::LeaderInfo { epoch: self.epoch, version: PROTOCOL_VERSION, is_paddock: true }, outputs);
        handler.stage = Stage::Promising;
    }

    /// Forwards the newly committed txns in `outputs[first..]` to the observers.
    pub(in crate::zab) fn committed(&mut self, first: usize, core: &mut Core, outputs: &mut Vec<Output>) {
        for handler in self.observers.values_mut().filter(|handler| handler.is_forwarding()) {
            inform(handler, first, core.history.delivered(), outputs);
        }
        self.resume_waiting(core, outputs);
    }

    /// Forwards the newly committed txns in `outputs[first..]` to the observers, ending with the reconfiguration `zxid`.
    pub(in crate::zab) fn activated(&mut self, zxid: Zxid, designated: ServerId, first: usize, core: &mut Core, outputs: &mut Vec<Output>) {
        for handler in self.observers.values_mut().filter(|handler| handler.is_forwarding()) {
            inform(handler, first, zxid.previous(), outputs);
            handler.activate(zxid, designated, first, outputs);
        }
        self.resume_waiting(core, outputs);
    }

    /// On a PING from the leader, drops timed-out observers and pings the rest. Rate-limited, because the leader may ping very often.
    pub(in crate::zab) fn pinged(&mut self, core: &mut Core, now_ms: i64, outputs: &mut Vec<Output>) {
        self.now_ms = now_ms;
        if now_ms - self.pinged_ms < core.timing.ping_interval_ms() / 2 {
            return;
        }
        self.pinged_ms = now_ms;
        self.review_learners(core, outputs);
        for handler in self.observers.values_mut().filter(|handler| handler.takes_pings()) {
            handler.send(Packet::Session(handler.ping(core.history.delivered())), outputs);
            if handler.stage == Stage::Synced {
                handler.pinged(now_ms);
            }
        }
    }

    pub(in crate::zab) fn counts(&self) -> LearnerCounts {
        let introduced = self.observers.values().filter(|handler| handler.stage != Stage::Connected).count();
        let synced = self.observers.values().filter(|handler| handler.stage == Stage::Synced).count();
        LearnerCounts { learners: introduced, synced_observers: synced, ..LearnerCounts::default() }
    }
}

impl LearnerMaster for ObserverMaster {
    fn epoch(&self) -> Epoch {
        self.epoch
    }

    fn now_ms(&self) -> i64 {
        self.now_ms
    }

    fn learners(&mut self) -> &mut BTreeMap<LinkId, LearnerHandler> {
        &mut self.observers
    }

    fn failed_syncs(&mut self) -> &mut FailedSyncs {
        &mut self.failed_syncs
    }

    fn offer<'a>(&self, core: &'a Core) -> Offer<'a> {
        let Core { ref history, reads_disk, forces_snapshot, .. } = *core;
        Offer { history, epoch: self.epoch, adopted: self.epoch, knows_all: false, reads_disk, forces_snapshot }
    }

    fn wait(&mut self, link: LinkId, _: &mut Core, _: &mut Vec<Output>) {
        self.stage(link, Stage::Waiting);
    }

    fn may_stamp(&self, _: LinkId, _: &Core) -> bool {
        true
    }
}

#[cfg(test)]
mod tests;
