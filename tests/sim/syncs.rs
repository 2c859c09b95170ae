//! Sends pipelined `sync` requests to any server, and checks each confirmation against the packets that the network has carried.
//!
//! A wrongly counted server causes a stale read only if the leader is deposed at that moment. Checking the evidence instead finds such a
//! mistake in an ordinary run.

use std::collections::BTreeMap;

use bytes::Bytes;
use paddock::ids::Zxid;
use paddock::zab::{Input, LinkId, ServerState, SessionPacket, SessionPacketKind, SyncId};

use super::{Event, World};
use crate::disk::id_of;

struct Call {
    /// The number of txns that were acknowledged before the call.
    acknowledged: usize,
    /// `Syncs::sent` at the time of the call.
    sent: BTreeMap<usize, u64>,
    /// The leader's link to the learner that forwarded the request.
    from: Option<LinkId>,
    is_confirmed: bool,
}

#[derive(Default)]
pub(crate) struct Syncs {
    /// Whether the clients of learners send syncs too.
    pub are_forwarded: bool,
    /// All calls, indexed by their `SyncId`.
    calls: Vec<Call>,
    /// For each stream, how many packets its learner has sent, and how many of them have arrived.
    pub(super) sent: BTreeMap<usize, u64>,
    pub(super) received: BTreeMap<usize, u64>,
}

fn packet(kind: SessionPacketKind, sync: SyncId) -> SessionPacket {
    SessionPacket { kind, zxid: Zxid::ZERO, data: Some(Bytes::copy_from_slice(&sync.0.to_be_bytes())), authinfo: None }
}

fn sync_of(packet: &SessionPacket) -> SyncId {
    SyncId(id_of(packet.data.as_ref().expect("the packet names its sync")))
}

impl World {
    /// Sends a few syncs without waiting for replies, if the clients of this run do so.
    pub(super) fn pipeline_syncs(&mut self, node: usize) {
        let own = &self.nodes[node];
        if self.syncs.are_forwarded && own.serving.is_some() && own.stopped_until.is_none() && self.random.chance(40) {
            (0..self.random.between(1, 3)).for_each(|_| self.call_sync(node));
        }
    }

    pub(super) fn call_sync(&mut self, node: usize) {
        let sync = SyncId(self.syncs.calls.len() as u64);
        let call = Call { acknowledged: self.checkers.acknowledged(), sent: self.syncs.sent.clone(), from: None, is_confirmed: false };
        self.syncs.calls.push(call);
        self.pass_sync(node, sync, None);
    }

    pub(super) fn learner_request(&mut self, node: usize, link: LinkId, request: &SessionPacket) {
        if request.kind == SessionPacketKind::Request {
            self.pass_sync(node, sync_of(request), Some(link));
        }
    }

    fn pass_sync(&mut self, node: usize, sync: SyncId, from: Option<LinkId>) {
        if matches!(self.nodes[node].serving, Some((ServerState::Leading, _))) {
            self.syncs.calls[sync.0 as usize].from = from;
            self.input(node, Input::Sync { sync, from });
        } else {
            self.input(node, Input::ToLeader(packet(SessionPacketKind::Request, sync)));
        }
    }

    pub(super) fn sync_confirmed(&mut self, node: usize, sync: SyncId) {
        let call = &mut self.syncs.calls[sync.0 as usize];
        assert!(!std::mem::replace(&mut call.is_confirmed, true), "a sync is confirmed once");
        self.checkers.synced(call.acknowledged, &self.nodes[node].state);
        let fresh = self.syncs.received.iter().filter(|(stream, count)| Some(*count) > call.sent.get(stream));
        let ends = fresh.map(|(&stream, _)| self.network.streams[stream].ends);
        let learners = ends.filter(|[_, leader]| leader.node == node).map(|[learner, _]| learner.node);
        let heard = learners.chain([node]).map(|node| self.nodes[node].id).collect();
        let membership = self.nodes[node].zab.as_ref().expect("the leader runs").membership();
        for configuration in [membership.committed(), membership.last_seen()] {
            assert!(configuration.verifier.contains_quorum(&heard), "a sync is confirmed, but only {heard:?} have spoken since its call");
        }
        self.nodes[node].has_clients = true;
        if let Some(link) = call.from {
            let input = Input::ToLearner(link, packet(SessionPacketKind::Sync, sync));
            self.after(0, Event::Answer { node, run: self.nodes[node].run, input });
        }
    }

    pub(super) fn sync_answered(&self, node: usize, reply: &SessionPacket) {
        self.checkers.synced(self.syncs.calls[sync_of(reply).0 as usize].acknowledged, &self.nodes[node].state);
    }
}
