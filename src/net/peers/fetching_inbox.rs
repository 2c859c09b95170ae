//! Prefetches znodes from the disk store before peer packets reach the replica, so that the replica does not block on disk reads.
//!
//! A proposal passes immediately and is logged while its znodes are fetched; only its commit waits for the fetch. A forwarded write waits
//! for its own fetch. Later packets on the same connection queue up in order, so to the replica the wait looks like network latency.
//!
//! Only heartbeats and a learner's ACKs may overtake queued packets. Their order relative to requests, proposals and commits does not
//! matter, and a slow disk must not look like a failed server. A learner's disconnection also passes immediately, because the leader must
//! stop counting that learner toward its lease. Packets still queued for that connection are dropped.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::driver::PeerInbox;
use crate::ids::{ServerId, Zxid};
use crate::net::fetcher::{Fetcher, Priority};
use crate::proto::txn::Txn;
use crate::replica::forwarded_request;
use crate::request::needs::add_needs;
use crate::tree::data_tree::DataTree;
use crate::tree::disk::Fetch;
use crate::zab::{Input, LinkId, Packet, SessionPacket, SessionPacketKind};

/// Reading from other servers pauses while one connection has more than this many bytes of queued packets.
const WAITING_BYTES_MAX: usize = 16 << 20;
/// Reading from other servers pauses while one connection has more than this many fetches in progress. Znodes fetched too far ahead could
/// be evicted from the cache before they are used.
const FETCHES_MAX: usize = 1024;
/// How often to check whether the disk store's buffer of unwritten changes is still full.
const WRITE_STALL_POLL: Duration = Duration::from_millis(2);

/// An inbox that can take inputs from a caller that holds a lock.
pub(crate) trait QueueingInbox: PeerInbox {
    /// Queues inputs without running the replica. The next [`PeerInbox::submit`] processes them, even if its own batch is empty.
    fn enqueue(&self, inputs: Vec<Input>);

    /// Returns whether the replica can accept more data from the leader, given that another `waiting_bytes` are buffered outside this
    /// inbox. This may run the replica.
    fn may_read_with_backlog(&self, _waiting_bytes: usize) -> bool {
        true
    }
}

/// Identifies a quorum connection. The variant is part of the key, because connections to learners and to the leader are numbered
/// independently.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum LinkTo {
    Leader(LinkId),
    Learner(LinkId),
}

/// The queued inputs and pending fetches of one connection, each tagged with the number of the batch in which it arrived.
#[derive(Default)]
struct LinkQueue {
    batch: u64,
    waiting: VecDeque<(u64, Input)>,
    bytes: usize,
    /// Number of queued inputs that even heartbeats and ACKs must not overtake, such as synchronization, reconfiguration and disconnection.
    barriers: usize,
    /// Maps the batch number of each pending fetch to the zxid of the first txn that needs it.
    fetches: BTreeMap<u64, Zxid>,
    /// Whether a timer task is scheduled to check if the disk store accepts writes again.
    is_polled: bool,
}

impl LinkQueue {
    fn must_wait(&self, batch: u64, input: &Input, is_layer_full: bool) -> bool {
        let oldest_fetch = self.fetches.first_key_value().filter(|(number, _)| **number <= batch).map(|(_, zxid)| zxid);
        // Ignore the storage engine's write stall while an input that must keep its order (a barrier) is queued. That input may be a
        // disconnection, which a stall must not delay.
        let is_write_stalled = is_layer_full && self.barriers == 0;
        match packet(input) {
            Some(Packet::Commit { zxid } | Packet::Inform { zxid, .. }) => {
                is_write_stalled || oldest_fetch.is_some_and(|first| first <= zxid)
            }
            Some(Packet::Session(SessionPacket { kind: SessionPacketKind::Request, .. })) => is_write_stalled || oldest_fetch.is_some(),
            Some(Packet::NewLeader { .. } | Packet::UpToDate | Packet::CommitAndActivate { .. }) => oldest_fetch.is_some(),
            _ => false,
        }
    }

    fn add(&mut self, input: Input, is_layer_full: bool, ready: &mut Vec<Input>) {
        if matches!(input, Input::LearnerDisconnected(_)) {
            self.waiting.clear();
            self.bytes = 0;
            self.barriers = 0;
        }
        let overtakes = matches!(
            packet(&input),
            Some(Packet::Ack { .. } | Packet::Unknown { .. } | Packet::Session(SessionPacket { kind: SessionPacketKind::Ping, .. }))
        ) && !packet(&input).is_some_and(Packet::is_ordered_signal);
        if (overtakes && self.barriers == 0) || (self.waiting.is_empty() && !self.must_wait(self.batch, &input, is_layer_full)) {
            return ready.push(input);
        }
        self.bytes += bytes(&input);
        self.barriers += usize::from(is_barrier(&input));
        self.waiting.push_back((self.batch, input));
    }

    fn take_ready(&mut self, is_layer_full: bool, ready: &mut Vec<Input>) {
        while self.waiting.front().is_some_and(|(batch, input)| !self.must_wait(*batch, input, is_layer_full))
            && let Some((_, input)) = self.waiting.pop_front()
        {
            self.bytes -= bytes(&input);
            self.barriers -= usize::from(is_barrier(&input));
            ready.push(input);
        }
    }
}

/// Wraps the replica's inbox, and delays packets until the znodes that they need are cached.
pub(crate) struct FetchingInbox {
    inbox: Arc<dyn QueueingInbox>,
    fetcher: Arc<Fetcher>,
    runtime: Handle,
    /// Contains only the connections that have queued inputs or a pending fetch.
    links: Mutex<BTreeMap<LinkTo, LinkQueue>>,
    own: Weak<Self>,
}

impl FetchingInbox {
    /// Wraps `inbox`. Delayed inputs are submitted later by tasks on the current Tokio runtime.
    #[must_use]
    pub(crate) fn new(inbox: Arc<dyn QueueingInbox>, fetcher: Arc<Fetcher>) -> Arc<Self> {
        Arc::new_cyclic(|own| Self { inbox, fetcher, runtime: Handle::current(), links: Mutex::default(), own: own.clone() })
    }

    fn handle(&self) -> Arc<Self> {
        self.own.upgrade().expect("the caller holds a reference")
    }

    /// The packets that need znodes which are not cached.
    fn misses(&self, inputs: &[Input]) -> Vec<Packet> {
        let mut tree = None;
        let is_miss = |packet: &&Packet| {
            let mut missing = Fetch::default();
            add_packet_needs(tree.get_or_insert_with(|| self.fetcher.shared.tree.read()), packet, &mut missing);
            !missing.is_empty()
        };
        inputs.iter().filter_map(packet).filter(|packet| has_needs(packet)).filter(is_miss).cloned().collect()
    }

    fn submit_for_link(&self, link: LinkTo, inputs: Vec<Input>) {
        let misses = self.misses(&inputs);
        self.update(link, |queue, ready| {
            queue.batch += 1;
            if let Some(first) = misses.first() {
                let zxid = if let Packet::Proposal { zxid, .. } | Packet::Inform { zxid, .. } = first { *zxid } else { Zxid::ZERO };
                queue.fetches.insert(queue.batch, zxid);
                self.runtime.spawn(self.handle().fetch(link, queue.batch, misses));
            }
            ready.reserve(inputs.len());
            inputs.into_iter().for_each(|input| queue.add(input, self.fetcher.is_layer_full(), ready));
        });
    }

    async fn fetch(self: Arc<Self>, link: LinkTo, batch: u64, packets: Vec<Packet>) {
        let needs = |tree: &DataTree, missing: &mut Fetch| packets.iter().for_each(|packet| add_packet_needs(tree, packet, missing));
        self.fetcher.load(Priority::Normal, &needs).await;
        self.update(link, |queue, _| _ = queue.fetches.remove(&batch));
    }

    fn poll_later(&self, link: LinkTo) {
        let own = self.handle();
        self.runtime.spawn(async move {
            tokio::time::sleep(WRITE_STALL_POLL).await;
            own.update(link, |queue, _| queue.is_polled = false);
        });
    }

    /// Applies `change` to the queue of `link`, then submits the inputs that have become ready.
    fn update(&self, link: LinkTo, change: impl FnOnce(&mut LinkQueue, &mut Vec<Input>)) {
        let mut links = self.links.lock();
        let mut ready = Vec::new();
        let queue = links.entry(link).or_default();
        change(queue, &mut ready);
        queue.take_ready(self.fetcher.is_layer_full(), &mut ready);
        if queue.fetches.is_empty() && !queue.is_polled {
            if queue.waiting.is_empty() {
                links.remove(&link);
            } else {
                queue.is_polled = true;
                self.poll_later(link);
            }
        }
        if !ready.is_empty() {
            // Enqueue while holding the lock, so that concurrent callers cannot reorder a connection's inputs.
            self.inbox.enqueue(ready);
            drop(links);
            self.inbox.submit(Vec::new());
        }
    }
}

impl PeerInbox for FetchingInbox {
    fn submit(&self, mut inputs: Vec<Input>) {
        while let Some(first) = inputs.first().map(link_of) {
            let others = inputs.split_off(inputs.iter().take_while(|input| link_of(input) == first).count());
            match first {
                Some(link) => self.submit_for_link(link, inputs),
                None => self.inbox.submit(inputs),
            }
            inputs = others;
        }
    }

    fn is_full(&self) -> bool {
        self.inbox.is_full() || self.links.lock().values().any(|queue| queue.bytes > WAITING_BYTES_MAX || queue.fetches.len() > FETCHES_MAX)
    }

    fn note_election_port(&self, sid: ServerId, is_open: bool) {
        self.inbox.note_election_port(sid, is_open);
    }

    fn may_read_from_leader(&self) -> bool {
        let waiting_bytes: usize =
            self.links.lock().iter().filter(|(link, _)| matches!(link, LinkTo::Leader(_))).map(|(_, queue)| queue.bytes).sum();
        // Commits keep passing until the cache thread notices a write stall in the storage engine. Count the unwritten changes until then;
        // otherwise they could accumulate at network speed.
        let refused_bytes = if self.fetcher.is_layer_full() { 0 } else { self.fetcher.shared.tree.read().refused_bytes() };
        self.inbox.may_read_with_backlog(waiting_bytes + refused_bytes)
    }
}

fn link_of(input: &Input) -> Option<LinkTo> {
    match input {
        Input::LearnerConnected(link) | Input::LearnerPacket(link, _) | Input::LearnerDisconnected(link) => Some(LinkTo::Learner(*link)),
        Input::LeaderPacket(link, _) | Input::SnapshotReceived(link) | Input::LeaderDisconnected(link) => Some(LinkTo::Leader(*link)),
        _ => None,
    }
}

fn packet(input: &Input) -> Option<&Packet> {
    if let Input::LearnerPacket(_, packet) | Input::LeaderPacket(_, packet) = input { Some(packet) } else { None }
}

/// Whether no later input may overtake `input`. This includes queued heartbeats and ACKs, which must stay in order among themselves.
fn is_barrier(input: &Input) -> bool {
    match packet(input) {
        Some(Packet::Proposal { .. } | Packet::Commit { .. } | Packet::Inform { .. }) => false,
        Some(Packet::Session(packet)) => packet.kind == SessionPacketKind::Ping,
        _ => true,
    }
}

fn bytes(input: &Input) -> usize {
    let content = match packet(input) {
        Some(Packet::Proposal { payload, .. } | Packet::Inform { payload, .. } | Packet::InformAndActivate { payload, .. }) => {
            Some(payload)
        }
        Some(Packet::Session(SessionPacket { data, .. }) | Packet::Unknown { data, .. } | Packet::NewLeader { config: data, .. }) => {
            data.as_ref()
        }
        _ => None,
    };
    size_of::<Input>() + content.map_or(0, |content| content.len())
}

fn has_needs(packet: &Packet) -> bool {
    matches!(
        packet,
        Packet::Proposal { .. } | Packet::Inform { .. } | Packet::Session(SessionPacket { kind: SessionPacketKind::Request, .. })
    )
}

fn add_packet_needs(tree: &DataTree, packet: &Packet, missing: &mut Fetch) {
    match packet {
        Packet::Proposal { payload, .. } | Packet::Inform { payload, .. } => {
            Txn::decode(payload).iter().for_each(|txn| tree.need_for_txn(txn, missing))
        }
        Packet::Session(request) => forwarded_request(request).iter().for_each(|(op, body)| add_needs(tree, *op, body, missing)),
        _ => {}
    }
}
