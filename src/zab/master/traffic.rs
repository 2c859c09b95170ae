//! Counts of the packets of each learner, for the command `observers`.

use std::cell::Cell;

use super::handler::{LearnerHandler, Stage};
use crate::ids::{ServerId, Zxid};
use crate::zab::input::LinkId;
use crate::zab::wire::packet::{Packet, SessionPacketKind};

/// Packet counters of one learner, used only for reporting.
#[derive(Clone, Debug, Default)]
pub(crate) struct PacketCounts {
    /// Packets received from the learner.
    pub received: u64,
    /// Packets sent to the learner.
    pub sent: Cell<u64>,
    /// Client requests that the learner forwarded.
    pub requests: u64,
}

impl PacketCounts {
    pub(in crate::zab) fn count_received(&mut self, packet: &Packet) {
        self.received += 1;
        self.requests += u64::from(matches!(packet, Packet::Session(packet) if packet.kind == SessionPacketKind::Request));
    }
}

/// Traffic statistics of one synchronized observer, kept by its leader or observer master.
#[derive(Clone, Debug)]
pub(crate) struct ObserverTraffic {
    /// The observer's connection.
    pub link: LinkId,
    /// The observer's server id.
    pub id: ServerId,
    /// When the observer was sent UPTODATE, on the monotonic clock.
    pub serves_since_ms: i64,
    /// The last txn sent to the observer.
    pub last_zxid: Zxid,
    /// The number of packets for the observer that are held back until a `sync` request from that observer is answered.
    pub held_count: usize,
    /// The packet counters of the observer's connection.
    pub packets: PacketCounts,
}

impl ObserverTraffic {
    pub(in crate::zab) fn of(handler: &LearnerHandler) -> Option<Self> {
        Some(Self {
            id: handler.sid.filter(|_| handler.is_observer && handler.stage == Stage::Synced)?,
            link: handler.link,
            serves_since_ms: handler.serves_since_ms,
            last_zxid: handler.sent.max(handler.told),
            held_count: handler.held.len(),
            packets: handler.packets.clone(),
        })
    }
}
