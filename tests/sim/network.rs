//! Simulates the network. Quorum connections are ordered streams that can break. Election connections deliver only the newest notification,
//! possibly late. A partition can affect just one direction.

use std::collections::{BTreeSet, VecDeque};

use paddock::zab::{LinkId, Notification, Packet};

use crate::disk::State;
use crate::random::Random;

/// For the servers in `Network::narrow`, larger packets are dropped, and one proposal in `LARGE_TXN_PERIOD` counts as large.
const SMALL_BYTES_MAX: usize = 1400;
const LARGE_TXN_PERIOD: u32 = 16;

#[derive(Clone, Debug)]
pub(crate) enum Message {
    Packet(Packet),
    /// The snapshot data that follows a SNAP packet.
    Snapshot(State),
    /// The other end closed.
    Closed,
}

/// One end of a stream: the server, its run number, and its id for the link.
#[derive(Clone, Copy, Debug)]
pub(crate) struct End {
    pub node: usize,
    pub run: u64,
    pub link: LinkId,
    pub is_open: bool,
}

/// A stream. End 0 is the learner, end 1 the leader.
#[derive(Debug)]
pub(crate) struct Stream {
    pub ends: [End; 2],
    /// Messages in flight to each end, with the times at which they arrive.
    pub queues: [VecDeque<(i64, Message)>; 2],
}

/// The newest notification of one server to another.
#[derive(Clone, Debug, Default)]
pub(crate) struct Mailbox {
    /// The notification in flight, with its arrival time.
    pub due: Option<(i64, Notification)>,
    /// The last notification sent, which is resent when the servers reconnect.
    pub last: Option<Notification>,
}

#[derive(Debug)]
pub(crate) struct Network {
    pub streams: Vec<Stream>,
    /// Streams with an index below this deliver nothing, even without a partition.
    pub stalled_streams: usize,
    /// `cut[from][to]` is true if traffic in that direction is dropped.
    pub cut: Vec<Vec<bool>>,
    pub mailboxes: Vec<Vec<Mailbox>>,
    pub latency_max_ms: i64,
    pub late_percent: i64,
    pub lost_signal_percent: i64,
    /// A server finds a peer unreachable if the path to it is cut, as behind a firewall that rejects connections.
    pub rejects_connections: bool,
    /// No vote overtakes a signal, as on a real connection.
    pub keeps_order: bool,
    /// Extra one-way latency to and from each server.
    pub distance_ms: Vec<i64>,
    /// Servers whose quorum port passes nothing.
    pub filtered: Vec<usize>,
    /// Servers whose streams pass no large packet.
    pub narrow: Vec<usize>,
    /// The `(stream, end)` pairs that no longer receive messages.
    pub blocked: BTreeSet<(usize, usize)>,
    /// Election connections that silently drop all traffic until they are reopened.
    pub forgotten: Vec<[usize; 2]>,
}

impl Network {
    pub(crate) fn new(count: usize, latency_max_ms: i64, late_percent: i64) -> Self {
        Self {
            streams: Vec::new(),
            stalled_streams: 0,
            cut: vec![vec![false; count]; count],
            mailboxes: vec![vec![Mailbox::default(); count]; count],
            latency_max_ms,
            late_percent,
            lost_signal_percent: 0,
            rejects_connections: false,
            keeps_order: false,
            distance_ms: vec![0; count],
            filtered: Vec::new(),
            narrow: Vec::new(),
            blocked: BTreeSet::new(),
            forgotten: Vec::new(),
        }
    }

    pub(crate) fn latency(&self, random: &mut Random) -> i64 {
        random.between(0, self.latency_max_ms)
    }

    pub(crate) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.cut[from][to]
    }

    pub(crate) fn distance(&self, from: usize, to: usize) -> i64 {
        self.distance_ms[from] + self.distance_ms[to]
    }

    /// Whether the election link passes nothing.
    pub(crate) fn drops_votes(&self, from: usize, to: usize) -> bool {
        self.is_cut(from, to) || self.forgotten.contains(&[from, to])
    }

    /// Whether the next message to this end is blocked, which also blocks all later messages.
    pub(crate) fn blocks(&mut self, stream: usize, end: usize) -> bool {
        let Stream { ends, queues } = &self.streams[stream];
        let is_large = match queues[end].front() {
            Some((_, Message::Packet(Packet::Proposal { zxid, .. }))) => zxid.counter() % LARGE_TXN_PERIOD == 0,
            Some((_, Message::Packet(packet))) => packet.content_bytes() > SMALL_BYTES_MAX,
            Some((_, Message::Snapshot(_))) => true,
            Some((_, Message::Closed)) | None => false,
        };
        if self.filtered.contains(&ends[1].node) || (is_large && ends.iter().any(|end| self.narrow.contains(&end.node))) {
            self.blocked.insert((stream, end));
        }
        self.blocked.contains(&(stream, end))
    }

    pub(crate) fn heal(&mut self) {
        self.cut.iter_mut().flatten().for_each(|cut| *cut = false);
    }

    /// Cuts every path from one of `from` to one of `to`.
    pub(crate) fn cut_paths(&mut self, from: &[usize], to: &[usize]) {
        for (&from, &to) in from.iter().flat_map(|from| to.iter().map(move |to| (from, to))) {
            self.cut[from][to] = from != to;
        }
    }

    /// Cuts a path permanently, so that the delivery of its queued messages is not retried.
    pub(crate) fn cut_for_good(&mut self, from: usize, to: usize) {
        self.cut[from][to] = true;
        for (index, stream) in self.streams.iter().enumerate() {
            self.blocked
                .extend((0..2).filter(|&end| stream.ends[end].node == to && stream.ends[1 - end].node == from).map(|end| (index, end)));
        }
    }

    /// Queues a message on a stream, and returns its arrival time.
    pub(crate) fn send(&mut self, stream: usize, to_end: usize, message: Message, now: i64, random: &mut Random) -> i64 {
        let [learner, leader] = self.streams[stream].ends;
        let arrival = now + random.between(0, self.latency_max_ms) + self.distance(learner.node, leader.node);
        let queue = &mut self.streams[stream].queues[to_end];
        let arrival = queue.back().map_or(arrival, |(last, _)| arrival.max(*last));
        queue.push_back((arrival, message));
        arrival
    }
}
