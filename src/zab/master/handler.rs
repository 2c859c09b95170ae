//! The state that a leader or observer master keeps for each connected learner, like ZooKeeper's `LearnerHandler`.
//!
//! ```text
//!  CONNECTED ─INFO─► INTRODUCED ─LEADERINFO─► PROMISING ─ACKEPOCH─► PROMISED ─ a quorum promised ─┐
//!                                                                                                ▼
//!      ┌───────────── WAITING (txns to be committed, or the epoch to be established) ◄──────► choose a plan
//!      │                                                                                  │      │      │
//!      │               READING (log from disk) ◄──────────────────────────────────────────┘      │      │ DIFF, TRUNC
//!      │                   │         LOADING ◄── STREAMING (snapshot) ◄── FREEZING ◄─────────────┘      │
//!      │                   ▼             │                                                              ▼
//!      │            txns from memory, NEWLEADER: from here on every proposal is forwarded ────────► SYNCING
//!      └─► close                                                        ACK of NEWLEADER ─► ACKED ─► UPTODATE ─► SYNCED
//! ```

use std::collections::VecDeque;

use bytes::Bytes;
use smart_default::SmartDefault;

use super::failed_syncs::{Pace, SyncFailure};
use super::traffic::PacketCounts;
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::history::History;
use crate::zab::input::LinkId;
use crate::zab::leader::lease::Heartbeats;
use crate::zab::leader::link_check::LinkCheck;
use crate::zab::output::{CloseReason, NetworkOp, Output};
use crate::zab::reconfiguration::inform_and_activate;
use crate::zab::timing::Timing;
use crate::zab::wire::message::Message;
use crate::zab::wire::packet::{Introduction, Packet, SessionPacket, SessionPacketKind};
use crate::zab::wire::payloads::{DigestRejection, TreeDigest};

/// A learner's progress through discovery and synchronization.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::zab) enum Stage {
    Connected,
    Introduced,
    Promising,
    Promised,
    Waiting,
    /// The learner has no data, and gets a snapshot once a quorum has confirmed the leader.
    Confirming,
    /// The log after `at` is being read from disk. `has_begun` is true once DIFF has been sent.
    Reading {
        at: Zxid,
        has_begun: bool,
    },
    Freezing,
    /// A snapshot at zxid `at` is being sent.
    Streaming {
        at: Zxid,
    },
    /// The learner is loading the snapshot at zxid `at`. The later txns stay in the log meanwhile, so a long load needs no memory.
    Loading {
        at: Zxid,
    },
    /// NEWLEADER was sent.
    Syncing,
    /// NEWLEADER was acked.
    Acked,
    /// UPTODATE was sent.
    Synced,
}

#[derive(Debug, SmartDefault)]
pub(in crate::zab) struct LearnerHandler {
    #[default(LinkId(0))]
    pub(in crate::zab) link: LinkId,
    #[default(Stage::Connected)]
    pub(in crate::zab) stage: Stage,
    /// The learner's server id, known after FOLLOWERINFO or OBSERVERINFO.
    pub(in crate::zab) sid: Option<ServerId>,
    /// An observer gets INFORM instead of PROPOSAL and COMMIT, and acknowledges no proposals.
    pub(in crate::zab) is_observer: bool,
    pub(in crate::zab) is_paddock: bool,
    /// The last zxid that the learner reported in ACKEPOCH.
    pub(in crate::zab) last_zxid: Zxid,
    /// The lowest zxid to which the learner may be truncated, and the checksum of its last txn. `None` if it reported neither.
    pub(super) end: Option<(Zxid, Option<u32>)>,
    /// Whether the learner counts toward the quorum that establishes the epoch. To count, it must be a voter, have first accepted the epoch
    /// on this connection, and have no newer history than the leader.
    pub(in crate::zab) counts: bool,
    /// The digest mismatch with which the learner answered NEWLEADER, if any.
    pub(in crate::zab) rejection: Option<DigestRejection>,
    /// The learner is holding client connections open, which a snapshot would close.
    pub(in crate::zab) keeps_connections: bool,
    /// The learner is a voter whose history a restore or repair has replaced or truncated.
    pub(in crate::zab) is_rolled_back: bool,
    /// The learner, whether or not it is a voter, has a record of possible data loss.
    pub(in crate::zab) reports_loss: bool,
    /// The learner's restored data, if it has not synchronized since the restore.
    pub(in crate::zab) restore: Option<TreeDigest>,
    /// The last proposal sent to the learner.
    pub(in crate::zab) sent: Zxid,
    /// The last commit sent to the learner, or queued in `held`.
    pub(in crate::zab) told: Zxid,
    /// The digest sent during synchronization was outdated, so another must precede UPTODATE.
    pub(super) lacks_digest: bool,
    /// The last proposal that the learner acknowledged.
    pub(in crate::zab) acked: Zxid,
    /// For each unanswered `sync` of the learner, the last proposal before that `sync`. Used only if commits must not overtake the reply.
    syncs: VecDeque<Zxid>,
    /// Commits that must wait for a `sync` reply, and the packets queued after them.
    pub(in crate::zab) held: VecDeque<(Zxid, Packet)>,
    /// One unacknowledged proposal and the start of its timeout, for detecting a slow disk on the learner.
    pub(in crate::zab) due: Option<(Zxid, i64)>,
    pub(in crate::zab) heard_ms: i64,
    /// When the connection last showed activity without completing a packet, for example in the middle of a large packet.
    pub(in crate::zab) busy_ms: i64,
    /// When the synchronization last advanced. Not every packet shows that, because a learner with a hung disk still sends signals.
    pub(in crate::zab) advanced_ms: i64,
    /// The learner has reported that it is receiving or loading a snapshot.
    pub(super) is_loading: bool,
    /// The zxid of the snapshot that was begun on this connection, until the learner has shown that it keeps up.
    pub(super) snapshot: Option<Zxid>,
    pub(super) pace: Pace,
    /// The failure to record if the connection ends now.
    pub(super) failure: Option<SyncFailure>,
    pub(in crate::zab) check: LinkCheck,
    /// The number of PINGs sent since UPTODATE. The learner answers each of them, in order.
    pub(in crate::zab) ping_count: u64,
    pub(in crate::zab) pong_count: u64,
    /// The sequence number and send time of unanswered PINGs, at most one per `PING_GRAIN_MS`.
    unanswered: VecDeque<(u64, i64)>,
    /// When UPTODATE was sent.
    pub(in crate::zab) serves_since_ms: i64,
    /// The latest time at which the learner is known to have followed this server: the send time of the last UPTODATE or PING that it
    /// answered. The arrival time of the reply proves nothing, because the reply may have been delayed.
    pub(in crate::zab) followed_ms: i64,
    pub(in crate::zab) packets: PacketCounts,
    /// The learner's heartbeat state, or `None` unless the learner supports fast failover.
    pub(in crate::zab) heartbeats: Option<Box<Heartbeats>>,
    /// Whether the learner would accept a leadership transfer, or `None` if it does not support transfers.
    pub(in crate::zab) is_willing: Option<bool>,
    /// The largest tree that the follower's volumes can hold, if it has reported that.
    pub(in crate::zab) volume_limit: Option<i64>,
}

/// Of the PINGs that are sent within this many milliseconds, only one has its send time recorded.
const PING_GRAIN_MS: i64 = 10;
/// A learner that has kept up for this many periods of syncLimit after its snapshot has completed its recovery.
const PROBATION_SYNC_LIMITS: i64 = 6;

impl LearnerHandler {
    pub(in crate::zab) fn new(link: LinkId, now_ms: i64) -> Self {
        Self { link, heard_ms: now_ms, busy_ms: now_ms, serves_since_ms: now_ms, followed_ms: now_ms, ..Self::default() }
    }

    pub(in crate::zab) fn check(&self) {
        assert!(self.acked <= self.sent, "{} is acked, but sent is {}", self.acked, self.sent);
        assert!(self.syncs.iter().is_sorted(), "syncs are answered in their order: {:?}", self.syncs);
        assert!(self.held.iter().map(|(zxid, _)| zxid).is_sorted(), "packets are held in the order of their commits: {:?}", self.held);
        assert!(self.held.is_empty() || !self.syncs.is_empty(), "only an unanswered sync holds packets back");
        assert!(self.pong_count <= self.ping_count, "{} answers to {} PINGs", self.pong_count, self.ping_count);
    }

    pub(in crate::zab) fn introduce(&mut self, info: &Introduction, sid: ServerId, is_observer: bool) {
        assert_eq!(self.stage, Stage::Connected, "a learner introduces itself once");
        self.stage = Stage::Introduced;
        self.sid = Some(sid);
        self.is_observer = is_observer;
        self.is_paddock = info.is_paddock;
    }

    pub(in crate::zab) fn signal(&self, message: Message, epoch: Epoch, outputs: &mut Vec<Output>) {
        if self.is_paddock {
            self.send(message.packet(epoch), outputs);
        }
    }

    /// The learner's last readable zxid. A learner with corrupt files sends a negative zxid in ACKEPOCH, and the real one in `end`.
    pub(super) fn compared_zxid(&self) -> Zxid {
        self.end.filter(|_| self.last_zxid < Zxid::ZERO).map_or(self.last_zxid, |(floor, _)| floor)
    }

    /// Whether `history` has a different txn than the learner at the learner's last zxid.
    pub(in crate::zab) fn has_diverged_from(&self, history: &History) -> bool {
        let theirs = self.end.and_then(|(_, fingerprint)| fingerprint);
        theirs.zip(history.fingerprint(self.compared_zxid())).is_some_and(|(theirs, own)| theirs != own)
    }

    /// Records the ACK of NEWLEADER. The ACK timeout of the proposals sent so far starts now.
    pub(in crate::zab) fn adopted(&mut self, now_ms: i64) {
        assert_eq!(self.stage, Stage::Syncing, "NEWLEADER is acked once");
        self.stage = Stage::Acked;
        self.failure = None;
        self.due = self.due.filter(|(due, _)| *due > self.acked).map(|(due, _)| (due, now_ms));
    }

    /// Whether the learner is being sent the data that it lacks, or is storing that data.
    pub(in crate::zab) fn is_synchronizing(&self) -> bool {
        matches!(self.stage, Stage::Reading { .. } | Stage::Freezing | Stage::Streaming { .. } | Stage::Loading { .. } | Stage::Syncing)
    }

    /// Whether the synchronization needs a snapshot or the log on disk, so that repeating it would be expensive.
    pub(in crate::zab) fn has_long_transfer(&self) -> bool {
        self.is_synchronizing() && (self.stage != Stage::Syncing || self.snapshot.is_some() || self.pace.has_begun())
    }

    /// The zxid after which this learner may still need the log on disk.
    pub(in crate::zab) fn needed_zxid(&self) -> Option<Zxid> {
        if let Stage::Reading { at, .. } | Stage::Streaming { at } | Stage::Loading { at } = self.stage { Some(at) } else { None }
    }

    /// When this learner's synchronization last advanced. The network layer ends a snapshot transfer that stalls, and a learner that has
    /// acknowledged NEWLEADER only waits for the leader.
    pub(in crate::zab) fn advanced_ms(&self, now_ms: i64) -> i64 {
        if matches!(self.stage, Stage::Freezing | Stage::Streaming { .. } | Stage::Acked) { now_ms } else { self.advanced_ms }
    }

    /// Records that the connection is active, although it delivers no packet.
    pub(in crate::zab) fn note_busy(&mut self, now_ms: i64) {
        self.busy_ms = now_ms;
        self.advanced_ms = now_ms;
    }

    /// Whether the learner is sent PINGs. A learner that loads a snapshot gets nothing else, and would take the silence for a failure.
    pub(in crate::zab) fn takes_pings(&self) -> bool {
        self.is_forwarding() || matches!(self.stage, Stage::Loading { .. })
    }

    /// Judges a learner that serves after a snapshot. If it is dropped for lagging, its next attempt probably needs a snapshot again.
    pub(super) fn review_lag(&mut self, timing: &Timing, now_ms: i64) {
        if self.stage != Stage::Synced || self.snapshot.is_none() {
            return;
        }
        // Silence does not count, because a restart or a network partition looks the same.
        let lag_ms = self.heard_ms - self.followed_ms.max(self.serves_since_ms);
        self.failure = (lag_ms > timing.sync_limit_ms() / 2 + timing.ping_interval_ms()).then_some(SyncFailure::TooSlow);
        if self.failure.is_none() && now_ms - self.serves_since_ms > PROBATION_SYNC_LIMITS.saturating_mul(timing.sync_limit_ms()) {
            self.snapshot = None;
        }
    }

    /// Whether the learner serves, and does not lag after its snapshot.
    pub(in crate::zab) fn keeps_up(&self) -> bool {
        self.stage == Stage::Synced && self.failure.is_none()
    }

    /// Whether new txns are forwarded to this learner.
    pub(in crate::zab) fn is_forwarding(&self) -> bool {
        matches!(self.stage, Stage::Syncing | Stage::Acked | Stage::Synced)
    }

    /// Whether the learner has acknowledged NEWLEADER. Its ACKs of proposals count only after that.
    pub(in crate::zab) fn has_adopted(&self) -> bool {
        matches!(self.stage, Stage::Acked | Stage::Synced)
    }

    pub(in crate::zab) fn send(&self, packet: Packet, outputs: &mut Vec<Output>) {
        self.packets.sent.update(|count| count + 1);
        outputs.push(Output::Network(NetworkOp::ToLearner(self.link, packet)));
    }

    pub(in crate::zab) fn close(&self, reason: CloseReason, outputs: &mut Vec<Output>) {
        outputs.push(Output::Network(NetworkOp::CloseLearner(self.link, reason)));
    }

    /// Builds a PING. For a synchronized Paddock learner, the payload is the number of PING replies received from that learner.
    pub(in crate::zab) fn ping(&self, zxid: Zxid) -> SessionPacket {
        let tells = self.is_paddock && self.stage == Stage::Synced;
        let data = tells.then(|| Bytes::copy_from_slice(&self.pong_count.to_be_bytes()));
        SessionPacket { kind: SessionPacketKind::Ping, zxid, data, authinfo: None }
    }

    /// Records a PING sent after UPTODATE, and returns its sequence number.
    pub(in crate::zab) fn pinged(&mut self, now_ms: i64) -> u64 {
        self.ping_count += 1;
        if self.unanswered.back().is_none_or(|(_, sent_ms)| now_ms - sent_ms >= PING_GRAIN_MS) {
            self.unanswered.push_back((self.ping_count, now_ms));
        }
        self.ping_count
    }

    pub(in crate::zab) fn oldest_ping_ms(&self) -> Option<i64> {
        self.unanswered.front().map(|&(_, sent_ms)| sent_ms)
    }

    /// Records a PING reply, and returns the sequence number of the PING that it answers.
    pub(in crate::zab) fn ponged(&mut self) -> u64 {
        // Surplus answers do not count for later PINGs.
        self.pong_count = self.ping_count.min(self.pong_count + 1);
        while let Some((_, sent_ms)) = self.unanswered.pop_front_if(|(count, _)| *count <= self.pong_count) {
            self.followed_ms = sent_ms;
        }
        self.pong_count
    }

    /// Records that a proposal was sent, and starts its ACK timeout (syncLimit) unless an earlier proposal is already being timed.
    pub(in crate::zab) fn proposed(&mut self, zxid: Zxid, now_ms: i64) {
        self.sent = zxid;
        self.due.get_or_insert((zxid, now_ms));
    }

    /// Records an ACK. Returns false if the proposal was never sent.
    pub(in crate::zab) fn ack(&mut self, zxid: Zxid, now_ms: i64) -> bool {
        if zxid > self.sent {
            return false;
        }
        self.acked = self.acked.max(zxid);
        if self.due.is_some_and(|(due, _)| due <= zxid) {
            // As in ZooKeeper, only one proposal is timed at once. The latest proposal is timed next.
            self.due = (self.acked < self.sent).then_some((self.sent, now_ms));
        }
        true
    }

    /// Whether the learner is a follower that has been sent UPTODATE.
    pub(in crate::zab) fn is_in_sync(&self) -> bool {
        self.stage == Stage::Synced && !self.is_observer
    }

    /// Sends the commit of a reconfiguration and of all earlier txns. `outputs[first..]` holds the txns just delivered. A follower that is
    /// still synchronizing gets the commit after UPTODATE instead.
    pub(in crate::zab) fn activate(&mut self, zxid: Zxid, designated_leader: ServerId, first: usize, outputs: &mut Vec<Output>) {
        if !self.is_observer && self.stage == Stage::Synced {
            if zxid.counter() > 1 {
                self.commit(zxid.previous(), outputs);
            }
            self.send_commit(zxid, Packet::CommitAndActivate { zxid, designated_leader }, outputs);
            self.told = zxid;
        } else if self.is_observer
            && let Some(packet) = inform_and_activate(zxid, designated_leader, first, outputs)
        {
            self.send_commit(zxid, packet, outputs);
        }
    }

    /// Sends the commits up to `zxid`. A Paddock learner treats one COMMIT as covering all earlier txns too.
    pub(in crate::zab) fn commit(&mut self, zxid: Zxid, outputs: &mut Vec<Output>) {
        assert!(zxid <= self.sent, "a proposal comes before its commit: {zxid} above {}", self.sent);
        if self.is_paddock {
            // Split the COMMIT at each pending `sync`, so that earlier txns are not held back together with later ones.
            let before = |sync: &&Zxid| **sync > self.told && sync.counter() > 0;
            let steps: Vec<Zxid> = self.syncs.iter().take_while(|sync| **sync < zxid).filter(before).copied().chain([zxid]).collect();
            for zxid in steps {
                if self.told < zxid {
                    self.send_commit(zxid, Packet::Commit { zxid }, outputs);
                    self.told = zxid;
                }
            }
        } else {
            // ZooKeeper needs one COMMIT per txn. All unsent commits belong to this epoch, so their zxids are consecutive.
            let first = if self.told.epoch() == zxid.epoch() { self.told.next() } else { Zxid::new(zxid.epoch(), 1) };
            (first.0..=zxid.0).map(Zxid).for_each(|next| self.send_commit(next, Packet::Commit { zxid: next }, outputs));
        }
        self.told = self.told.max(zxid);
    }

    // A ZooKeeper learner matches commits and `sync` replies to its clients' requests by order alone (`CommitProcessor`). If the commit of
    // a later write overtakes a `sync` reply, the learner takes it for another server's write and never answers a client again.

    // A Paddock learner matches by session and cxid, and needs the same order to tell a write's txn from that of an abandoned connection.

    /// Records that the learner forwarded a `sync` when `last_proposed` was the latest proposal.
    pub(in crate::zab) fn sync_began(&mut self, last_proposed: Zxid) {
        self.syncs.push_back(last_proposed);
    }

    /// Sends the reply to a learner's request. If commits are queued behind an unanswered `sync`, only a `sync` reply may overtake them.
    pub(in crate::zab) fn answer(&mut self, packet: SessionPacket, outputs: &mut Vec<Output>) {
        let kind = packet.kind;
        let packet = Packet::Session(packet);
        if kind == SessionPacketKind::Sync {
            self.send(packet, outputs);
            self.sync_ended(outputs);
        } else if let Some(&(behind, _)) = self.held.back() {
            self.held.push_back((behind, packet));
        } else {
            self.send(packet, outputs);
        }
    }

    /// Releases the packets that waited for the reply to the oldest `sync`.
    fn sync_ended(&mut self, outputs: &mut Vec<Output>) {
        self.syncs.pop_front();
        let next = self.syncs.front().copied();
        while let Some((_, packet)) = self.held.pop_front_if(|(zxid, _)| next.is_none_or(|next| *zxid <= next)) {
            self.send(packet, outputs);
        }
    }

    /// Sends a commit, or queues it if the learner still awaits the reply to a `sync` that arrived before this txn was proposed.
    pub(super) fn send_commit(&mut self, zxid: Zxid, packet: Packet, outputs: &mut Vec<Output>) {
        if self.syncs.front().is_some_and(|before| zxid > *before) {
            self.held.push_back((zxid, packet));
        } else {
            self.send(packet, outputs);
        }
    }

    /// Records that UPTODATE is sent. The time that the learner spent waiting for it does not count as silence.
    pub(super) fn serves(&mut self, now_ms: i64) {
        assert_eq!(self.stage, Stage::Acked, "UPTODATE answers the ack of NEWLEADER");
        self.stage = Stage::Synced;
        self.heard_ms = now_ms;
        self.serves_since_ms = now_ms;
    }

    /// Whether the learner has timed out: it is silent, its synchronization has stalled, an ACK is overdue, or its PING replies lag so far
    /// that its clients read stale data.
    pub(in crate::zab) fn is_too_slow(&self, now_ms: i64, init_limit_ms: i64, sync_limit_ms: i64) -> bool {
        let is_silent = match self.stage {
            Stage::Synced => now_ms - self.heard_ms > sync_limit_ms,
            stage if stage <= Stage::Confirming => now_ms - self.heard_ms > init_limit_ms,
            _ => now_ms - self.advanced_ms(now_ms) > init_limit_ms,
        };
        // ACKs cannot be overdue before the ACK of NEWLEADER, because the learner is still storing the history.
        let is_stuck = self.has_adopted() && !self.is_observer && self.due.is_some_and(|(_, since_ms)| now_ms - since_ms > sync_limit_ms);
        let is_behind = self.stage == Stage::Synced && now_ms - self.followed_ms.max(self.serves_since_ms) > sync_limit_ms;
        is_silent || is_stuck || is_behind
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn zxid(counter: u32) -> Zxid {
        Zxid::new(Epoch(2), counter)
    }

    fn handler(is_paddock: bool) -> LearnerHandler {
        LearnerHandler { is_paddock, stage: Stage::Synced, told: Zxid(0x1_0000_0009), ..LearnerHandler::new(LinkId(1), 0) }
    }

    #[test]
    fn zookeeper_gets_every_commit_and_paddock_only_the_last() {
        let mut outputs = Vec::new();
        let mut java = handler(false);
        java.proposed(zxid(3), 0);
        java.commit(zxid(2), &mut outputs);
        java.commit(zxid(3), &mut outputs);
        java.commit(zxid(3), &mut outputs);
        let commit = |counter| Output::Network(NetworkOp::ToLearner(LinkId(1), Packet::Commit { zxid: zxid(counter) }));
        assert_eq!(outputs, [commit(1), commit(2), commit(3)]);
        outputs.clear();
        let mut paddock = handler(true);
        paddock.proposed(zxid(3), 0);
        paddock.commit(zxid(3), &mut outputs);
        paddock.commit(zxid(3), &mut outputs);
        assert_eq!(outputs, [commit(3)]);
    }

    #[test]
    fn a_zookeeper_learner_gets_a_sync_reply_before_later_commits() {
        let mut outputs = Vec::new();
        let mut java = handler(false);
        java.proposed(zxid(4), 0);
        java.sync_began(zxid(1));
        java.sync_began(zxid(3));
        java.commit(zxid(4), &mut outputs);
        let commit = |counter| Output::Network(NetworkOp::ToLearner(LinkId(1), Packet::Commit { zxid: zxid(counter) }));
        assert_eq!(outputs, [commit(1)]);
        java.sync_ended(&mut outputs);
        assert_eq!(outputs, [commit(1), commit(2), commit(3)]);
        java.sync_ended(&mut outputs);
        assert_eq!(outputs[3..], [commit(4)]);
    }

    /// The follower may relay to ZooKeeper observers, which need the commits that a `sync` covers before the reply to that `sync`.
    #[test]
    fn an_observer_master_gets_commits_and_sync_replies_in_order() {
        let mut outputs = Vec::new();
        let mut follower = LearnerHandler { told: zxid(0), ..handler(true) };
        follower.proposed(zxid(9), 0);
        follower.sync_began(zxid(3));
        follower.sync_began(zxid(3));
        follower.sync_began(zxid(5));
        follower.commit(zxid(9), &mut outputs);
        let commit = |counter| Output::Network(NetworkOp::ToLearner(LinkId(1), Packet::Commit { zxid: zxid(counter) }));
        assert_eq!(outputs, [commit(3)]);
        follower.sync_ended(&mut outputs);
        assert_eq!(outputs, [commit(3)], "another sync came before the fourth");
        follower.sync_ended(&mut outputs);
        assert_eq!(outputs, [commit(3), commit(5)]);
        follower.sync_ended(&mut outputs);
        assert_eq!(outputs, [commit(3), commit(5), commit(9)]);
    }

    /// A PING reply may have been delayed, so it proves only that the learner was following when the PING was sent.
    #[test]
    fn a_learner_is_known_to_have_followed_when_its_ping_was_sent() {
        let mut handler = handler(false);
        assert_eq!([100, 105, 200].map(|now_ms| handler.pinged(now_ms)), [1, 2, 3]);
        assert_eq!((handler.ponged(), handler.followed_ms), (1, 100));
        assert_eq!((handler.ponged(), handler.followed_ms), (2, 100), "too close to the one before to be told apart");
        assert_eq!((handler.ponged(), handler.followed_ms), (3, 200));
        assert_eq!((handler.ponged(), handler.followed_ms), (3, 200), "nobody asked for this one");
        assert_eq!((handler.pinged(300), handler.ponged()), (4, 4));
    }

    #[test]
    fn an_ack_of_an_unsent_proposal_is_rejected() {
        let mut handler = handler(false);
        assert!(!handler.ack(zxid(1), 0));
        handler.proposed(zxid(1), 0);
        assert!(handler.ack(zxid(1), 0));
    }

    /// Neither sending a snapshot nor waiting for UPTODATE counts as silence of the learner. Otherwise, it may stall for initLimit.
    #[test]
    fn the_silence_timeout_depends_on_the_learners_stage() {
        let mut handler = handler(false);
        for (stage, is_disconnected) in [
            (Stage::Freezing, false),
            (Stage::Streaming { at: zxid(1) }, false),
            (Stage::Loading { at: zxid(1) }, true),
            (Stage::Syncing, true),
            (Stage::Acked, false),
            (Stage::Synced, true),
        ] {
            handler.stage = stage;
            assert_eq!(handler.is_too_slow(9001, 9000, 1000), is_disconnected, "{stage:?}");
            assert_eq!(handler.is_too_slow(9000, 9000, 1000), stage == Stage::Synced, "{stage:?}");
        }
    }

    /// When a backlog builds up on the connection, PING replies keep arriving but answer ever older PINGs, so the learner must time out.
    #[test]
    fn a_learner_with_stale_ping_replies_times_out() {
        for is_observer in [false, true] {
            let mut handler = LearnerHandler { is_observer, stage: Stage::Acked, ..handler(true) };
            handler.serves(500);
            assert_eq!([600, 700, 2000].map(|now_ms| handler.pinged(now_ms)), [1, 2, 3]);
            assert_eq!(handler.ponged(), 1);
            handler.heard_ms = 1600;
            assert!(!handler.is_too_slow(1600, 9000, 1000));
            assert!(handler.is_too_slow(1601, 9000, 1000), "at 600 it followed for the last time that is known");
            assert_eq!(handler.ponged(), 2);
            assert!(!handler.is_too_slow(1700, 9000, 1000));
        }
        let handler = LearnerHandler { stage: Stage::Synced, heard_ms: 1400, serves_since_ms: 500, ..handler(true) };
        assert!(!handler.is_too_slow(1500, 9000, 1000), "it was asked nothing before it served");
    }

    /// A learner that answers PINGs but whose disk has stalled is dropped after syncLimit (docs/protocol/quorum.md §13).
    #[test]
    fn a_learner_with_a_stalled_disk_times_out() {
        let mut handler = handler(false);
        handler.proposed(zxid(1), 100);
        handler.proposed(zxid(2), 900);
        (handler.heard_ms, handler.followed_ms) = (1200, 1200);
        assert!(!handler.is_too_slow(1100, 9000, 1000));
        assert!(handler.is_too_slow(1101, 9000, 1000));
        assert!(handler.ack(zxid(1), 1101));
        assert!(!handler.is_too_slow(2101, 9000, 1000));
        assert!(handler.is_too_slow(2102, 9000, 1000), "the newer one is due now");
        assert!(handler.ack(zxid(2), 2102));
        assert!(!handler.is_too_slow(2200, 9000, 1000));
        assert!(handler.is_too_slow(2201, 9000, 1000), "nothing was heard since 1200");
    }
}
