//! The election connection state for one other server: its addresses, the current connection, and the latest vote to send to it.

use std::sync::Weak;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::frame::put_signal;
use super::inquiries::InquirySupport;
use crate::config::{HostPort, Members};
use crate::ids::ServerId;
use crate::net::output::OutputQueue;
use crate::net::peers::limits::{CALL_BACK_WAIT, DIAL_PAUSE};
use crate::net::socket::Socket;
use crate::zab::Signal;

/// Connection between two election ports.
#[derive(Debug)]
pub(in crate::net::peers) struct ElectionLink {
    /// A sequence number that distinguishes this connection from earlier and later ones.
    pub(in crate::net::peers) number: u64,
    /// Wakes the connection's task: there is a vote to send, or the connection was replaced.
    pub(in crate::net::peers) wake: Notify,
    pub(in crate::net::peers) since: Instant,
}

/// Sending half of an [`ElectionLink`]. The task of the connection owns it.
#[derive(Debug)]
pub(in crate::net::peers) struct ElectionWriter {
    pub(in crate::net::peers) socket: Socket,
    /// Lock order: acquire this lock before [`Peer::state`].
    pub(in crate::net::peers) output: Mutex<OutputQueue>,
}

/// The reachability of a peer, as last reported to the replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::net::peers) enum Reported {
    Nothing,
    /// The peer is reachable over the connection with this number.
    Reachable(u64),
    Unreachable,
}

/// Another server with which this server exchanges votes.
#[derive(Debug)]
pub(in crate::net::peers) struct Peer {
    pub(in crate::net::peers) sid: ServerId,
    pub(in crate::net::peers) state: Mutex<PeerState>,
    /// Wakes the task that connects to this peer.
    pub(in crate::net::peers) wake: Notify,
    /// Held while the replica is informed about this peer, so that changes arrive in their order. Locked before `state`, and never by
    /// [`crate::net::peers::Peers::carry_out`].
    pub(super) reporting: Mutex<()>,
}

#[derive(Debug)]
pub(in crate::net::peers) struct PeerState {
    /// The peer's election addresses from the configuration. Empty if the peer is not a member.
    pub(in crate::net::peers) configured: Vec<HostPort>,
    /// The addresses that the peer announced in its greeting.
    pub(in crate::net::peers) announced: Vec<HostPort>,
    pub(in crate::net::peers) link: Option<std::sync::Arc<ElectionLink>>,
    pub(super) writer: Weak<ElectionWriter>,
    /// The last heartbeat that this server sent as leader on the current connection, and when the replica produced it.
    pub(super) heartbeat: Option<(Signal, Instant)>,
    /// The newest vote that is not sent yet.
    pub(in crate::net::peers) pending: Option<Bytes>,
    /// The latest vote, whether sent or not. It is sent again on every new connection.
    pub(in crate::net::peers) last: Option<Bytes>,
    pub(super) reported: Reported,
    /// Whether the peer's election port accepts connections, as last reported to the replica.
    pub(super) is_port_open: Option<bool>,
    pub(super) inquiry_support: InquirySupport,
    /// The connection was closed because the peer was silent, and no vote or control message (such as a heartbeat) has arrived since.
    pub(super) is_silent: bool,
    /// How long this server took to open its last connection, which is at least one round trip.
    pub(super) dial_time: Duration,
    /// The last attempt to connect failed.
    pub(in crate::net::peers) has_failed: bool,
    /// Why the last attempt failed or the last connection ended, for operators.
    pub(in crate::net::peers) last_error: Option<String>,
    /// The configuration in the peer's last vote on the current connection.
    pub(in crate::net::peers) members: Option<Members>,
    /// The settings that this server last announced on the current connection.
    pub(super) sent_settings: Option<Bytes>,
    /// The settings that the peer last announced on the current connection.
    pub(super) received_settings: Option<Bytes>,
    /// A connection is needed now: there is a vote to send, or the peer has asked for it.
    pub(super) is_urgent: bool,
    /// A dialer task is running for this peer.
    pub(super) has_dialer: bool,
    /// The peer was removed from the table.
    pub(super) is_removed: bool,
}

impl Peer {
    pub(in crate::net::peers) fn new(sid: ServerId, configured: Vec<HostPort>) -> Self {
        let state = PeerState {
            configured,
            announced: Vec::new(),
            link: None,
            writer: Weak::new(),
            heartbeat: None,
            is_port_open: None,
            pending: None,
            last: None,
            reported: Reported::Nothing,
            inquiry_support: InquirySupport::NotAsked,
            is_silent: false,
            dial_time: Duration::ZERO,
            has_failed: false,
            last_error: None,
            members: None,
            sent_settings: None,
            received_settings: None,
            is_urgent: false,
            has_dialer: false,
            is_removed: false,
        };
        Self { sid, state: Mutex::new(state), wake: Notify::new(), reporting: Mutex::new(()) }
    }

    /// Closes the connection, if there is one.
    pub(super) fn unlink(&self) {
        let link = self.state.lock().link.take();
        if let Some(link) = link {
            link.wake.notify_one();
        }
    }

    /// Writes `signal` (a Paddock-only control message, such as a heartbeat) from the calling thread, because the connection's task may be
    /// queued behind other tasks. Drops the signal if the socket is full.
    pub(in crate::net::peers) fn signal(&self, signal: &Signal) {
        self.write(&|out| put_signal(signal, out));
    }

    /// Writes the frame that `put` encodes, from the calling thread. Returns false, and drops the frame, if there is no connection or the
    /// socket is full.
    pub(in crate::net::peers) fn write(&self, put: &dyn Fn(&mut Vec<u8>)) -> bool {
        let Some(writer) = self.state.lock().writer.upgrade() else { return false };
        let next = {
            let mut output = writer.output.lock();
            if output.is_blocked() {
                return false;
            }
            put(output.queue());
            output.begin_write()
        };
        writer.socket.write(&writer.output, next, |_| {});
        // Wake the connection's task if the socket filled up, or if the task had to postpone a vote while this thread was writing.
        let is_blocked = writer.output.lock().is_blocked();
        let state = self.state.lock();
        if let Some(link) = state.link.as_ref().filter(|_| is_blocked || state.pending.is_some()) {
            link.wake.notify_one();
        }
        true
    }

    /// Asks the dialer to connect without waiting for its backoff.
    pub(super) fn request_connection(&self) {
        self.state.lock().is_urgent = true;
        self.wake.notify_one();
    }
}

impl PeerState {
    pub(in crate::net::peers) fn is_member(&self) -> bool {
        !self.configured.is_empty()
    }

    pub(super) fn is_link(&self, number: u64) -> bool {
        self.link.as_ref().is_some_and(|link| link.number == number)
    }

    /// Whether the current connection already answers the peer's request for a callback, whose own connection was `accepted` at that time.
    /// The peer sends the request unless it has seen the current connection by then, so the two can cross within one round trip. The
    /// request's TLS and SASL handshakes only delay its arrival, and must not count.
    pub(super) fn has_called_back(&self, accepted: Instant) -> bool {
        // A dial may also have waited for DNS, which says nothing about the round trip.
        let round_trip = self.dial_time.min(DIAL_PAUSE.1);
        self.link.as_ref().is_some_and(|link| accepted < link.since + round_trip + CALL_BACK_WAIT)
    }

    /// Returns the peer's configured addresses, followed by any others that it announced in its greeting.
    pub(in crate::net::peers) fn addresses(&self) -> Vec<HostPort> {
        let announced = self.announced.iter().filter(|address| !self.configured.contains(address));
        self.configured.iter().chain(announced).cloned().collect()
    }

    /// Queues a vote in place of an earlier one.
    pub(in crate::net::peers) fn put(&mut self, frame: Bytes) {
        self.last = Some(frame.clone());
        self.pending = Some(frame);
    }

    /// Replaces the connection and returns the earlier one. The new one begins with the last vote (`QuorumCnxManager.SendWorker.run`).
    pub(super) fn set_link(&mut self, link: std::sync::Arc<ElectionLink>) -> Option<std::sync::Arc<ElectionLink>> {
        if self.pending.is_none() {
            self.pending = self.last.clone();
        }
        self.has_failed = false;
        self.members = None;
        self.sent_settings = None;
        self.received_settings = None;
        self.heartbeat = None;
        self.inquiry_support = InquirySupport::NotAsked;
        self.link.replace(link)
    }

    /// Returns the peer's reachability if it has changed since the last report to the replica, and marks it as reported.
    pub(super) fn unreported(&mut self) -> Option<Reported> {
        let now = match &self.link {
            Some(link) => Reported::Reachable(link.number),
            None if self.has_failed => Reported::Unreachable,
            None => return None,
        };
        (std::mem::replace(&mut self.reported, now) != now).then_some(now)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn link(number: u64) -> Arc<ElectionLink> {
        Arc::new(ElectionLink { number, wake: Notify::new(), since: Instant::now() })
    }

    #[test]
    fn only_the_newest_vote_is_queued_and_a_new_connection_resends_it() {
        let link = link(1);
        let peer = Peer::new(ServerId(1), Vec::new());
        let mut state = peer.state.lock();
        state.put(Bytes::from_static(b"old"));
        state.put(Bytes::from_static(b"new"));
        assert_eq!(state.pending.take(), Some(Bytes::from_static(b"new")));
        assert!(state.set_link(link).is_none());
        assert_eq!(state.pending, Some(Bytes::from_static(b"new")), "the peer may not have read it");
    }

    #[test]
    fn each_change_is_reported_once() {
        let peer = Peer::new(ServerId(1), Vec::new());
        let (first, second) = (link(1), link(2));
        let mut state = peer.state.lock();
        assert_eq!(state.unreported(), None);
        state.has_failed = true;
        assert_eq!((state.unreported(), state.unreported()), (Some(Reported::Unreachable), None));
        state.set_link(first);
        assert_eq!((state.unreported(), state.unreported()), (Some(Reported::Reachable(1)), None));
        state.set_link(second);
        assert_eq!(state.unreported(), Some(Reported::Reachable(2)), "what was sent over the old one may be lost");
        state.link = None;
        assert_eq!(state.unreported(), None, "it is being dialed");
    }

    #[test]
    fn a_request_for_a_callback_may_cross_the_connection_for_one_round_trip() {
        let peer = Peer::new(ServerId(1), Vec::new());
        let mut state = peer.state.lock();
        let link = link(1);
        assert!(!state.has_called_back(link.since));
        state.set_link(Arc::clone(&link));
        for (dial_ms, accepted_ms, expected) in [(0, 199, true), (0, 200, false), (300, 499, true), (300, 500, false), (5000, 1200, false)]
        {
            state.dial_time = Duration::from_millis(dial_ms);
            assert_eq!(state.has_called_back(link.since + Duration::from_millis(accepted_ms)), expected, "{dial_ms}, {accepted_ms}");
        }
    }

    #[test]
    fn configured_and_announced_addresses_are_dialed_once_each() {
        let at = |port| HostPort { host: "a".to_owned(), port };
        let peer = Peer::new(ServerId(1), vec![at(1), at(2)]);
        let mut state = peer.state.lock();
        state.announced = vec![at(2), at(3)];
        assert_eq!(state.addresses(), [at(1), at(2), at(3)]);
    }
}
