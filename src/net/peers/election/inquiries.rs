//! Inquiries: a request-response protocol on the election connections, which a member uses to collect data from other members for operator
//! commands (docs/protocol/quorum.md §2.7).
//!
//! Payloads are opaque to this module and never reach the replica. Delivery is best effort: any question or answer may be lost.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::{Buf, BufMut, Bytes};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

use super::peer::Peer;
use crate::ids::ServerId;

/// These tags occupy the server state field of a vote notification. Servers without inquiry support see an unknown state and skip the
/// frame.
const QUESTION: i32 = i32::from_be_bytes(*b"PDKQ");
const ANSWER: i32 = i32::from_be_bytes(*b"PDKA");
/// The number of an unrequested answer in which a member announces its settings.
const SETTINGS_NUMBER: u64 = 0;
/// Size of the header: tag, inquiry number and zero padding. ZooKeeper reads the last four bytes as version 0, and so ignores the body.
const HEAD_BYTES: usize = 40;
/// Maximum size of an inquiry's body. Longer frames are dropped.
const BODY_BYTES_MAX: usize = 64 << 10;
/// Maximum number of received questions waiting to be answered. Further questions are dropped.
const QUESTIONS_MAX: usize = 32;
/// How long to wait for a member's answer.
const ANSWER_TIME: Duration = Duration::from_secs(2);

/// A question or an answer. An empty question asks whether the member answers at all, and its answer is the wall clock.
#[derive(Debug, PartialEq, Eq)]
pub struct Inquiry {
    is_answer: bool,
    /// Correlation id: an answer has the same number as its question.
    number: u64,
    body: Bytes,
}

impl Inquiry {
    /// Decodes an election port frame. Returns `None` if the frame is not a valid question or answer.
    pub(in crate::net::peers) fn decode(frame: &Bytes) -> Option<Self> {
        let mut head = frame.get(..HEAD_BYTES).filter(|_| frame.len() <= HEAD_BYTES + BODY_BYTES_MAX)?;
        let mark = head.get_i32();
        let number = head.get_u64();
        [QUESTION, ANSWER].contains(&mark).then(|| Self { is_answer: mark == ANSWER, number, body: frame.slice(HEAD_BYTES..) })
    }

    /// Appends this inquiry to `out` as a length-prefixed frame.
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u32((HEAD_BYTES + self.body.len()) as u32);
        out.put_i32(if self.is_answer { ANSWER } else { QUESTION });
        out.put_u64(self.number);
        out.put_bytes(0, HEAD_BYTES - 12);
        out.put_slice(&self.body);
    }
}

/// Whether the peer has shown that it answers queries for operator commands on the current connection. A peer without support logs every
/// question, so it is no longer asked once the first question has timed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::net::peers) enum InquirySupport {
    NotAsked,
    UnansweredSince(Instant),
    Supported,
}

/// Why there is no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoAnswer {
    /// There is no connection to the member.
    Unreachable,
    /// The member did not answer in time, or its connection is stalled.
    Late,
    /// The member has never answered on this connection. It probably runs ZooKeeper or a Paddock release without inquiries.
    Unsupported,
}

/// A question received from another member.
pub(crate) struct MemberQuestion {
    from: Arc<Peer>,
    number: u64,
    /// The payload of the question.
    pub body: Bytes,
}

impl MemberQuestion {
    /// Sends the answer, unless the connection is full or gone.
    pub(crate) fn answer(self, body: Bytes) {
        self.from.write(&|out| Inquiry { is_answer: true, number: self.number, body: body.clone() }.put(out));
    }
}

impl Peer {
    /// Announces this server's settings, unless the current connection has already carried them. Returns the peer's settings, if known.
    pub(in crate::net::peers) fn exchange_settings(&self, own: &Bytes) -> Option<Bytes> {
        let state = self.state.lock();
        // Right after a reconnection, a write could still go to the previous socket.
        let link = state.link.as_ref().filter(|link| link.since.elapsed() >= ANSWER_TIME)?.number;
        let is_due = state.sent_settings.as_ref() != Some(own) && !matches!(state.inquiry_support, InquirySupport::UnansweredSince(_));
        drop(state);
        let is_sent = is_due && self.write(&|out| Inquiry { is_answer: true, number: SETTINGS_NUMBER, body: own.clone() }.put(out));
        let mut state = self.state.lock();
        if is_sent && state.is_link(link) {
            state.sent_settings = Some(own.clone());
        }
        state.received_settings.clone()
    }
}

/// This server's unanswered outgoing questions, and its queue of incoming questions.
pub(in crate::net::peers) struct Inquiries {
    last_number: AtomicU64,
    open: Mutex<BTreeMap<(ServerId, u64), oneshot::Sender<Bytes>>>,
    received: mpsc::Sender<MemberQuestion>,
    pub(in crate::net::peers) questions: tokio::sync::Mutex<mpsc::Receiver<MemberQuestion>>,
}

impl Default for Inquiries {
    fn default() -> Self {
        let (received, questions) = mpsc::channel(QUESTIONS_MAX);
        // Start at a random number, so that a late answer to a question from before a restart matches no new question.
        Self { last_number: AtomicU64::new(fastrand::u64(..)), open: Mutex::default(), received, questions: questions.into() }
    }
}

impl Inquiries {
    /// Sends a question, unless the peer is unreachable or known not to answer. The returned future waits for the answer.
    pub(in crate::net::peers) fn ask(&self, peer: Option<Arc<Peer>>, body: Bytes) -> impl Future<Output = Result<Bytes, NoAnswer>> + use<> {
        let sent = peer.ok_or(NoAnswer::Unreachable).and_then(|peer| Ok((self.send(&peer, body)?, peer)));
        let deadline = Instant::now() + ANSWER_TIME;
        async move {
            let (answer, peer) = sent?;
            let answer = timeout(deadline.saturating_duration_since(Instant::now()), answer).await;
            answer.ok().and_then(Result::ok).ok_or_else(|| {
                let state = peer.state.lock();
                match state.inquiry_support {
                    _ if state.is_silent && !state.has_failed => NoAnswer::Late,
                    _ if state.link.is_none() => NoAnswer::Unreachable,
                    InquirySupport::UnansweredSince(_) => NoAnswer::Unsupported,
                    InquirySupport::NotAsked | InquirySupport::Supported => NoAnswer::Late,
                }
            })
        }
    }

    /// Asks for the peer's wall clock. The future returns bounds on how many milliseconds that clock is ahead of this server's. The peer
    /// reads its clock between this server's two readings, so a delay of either message only widens the bounds.
    pub(in crate::net::peers) fn ask_clock(&self, peer: Option<Arc<Peer>>) -> impl Future<Output = Option<RangeInclusive<i64>>> + use<> {
        let before_ms = wall_ms();
        // A Paddock server shows its support by announcing its settings. ZooKeeper would log the question.
        let answer = self.ask(peer.filter(|peer| peer.state.lock().inquiry_support == InquirySupport::Supported), Bytes::new());
        async move {
            let peer_ms = i64::from_be_bytes(*answer.await.ok()?.first_chunk()?);
            let after_ms = wall_ms();
            Some(peer_ms.saturating_sub(before_ms.max(after_ms))..=peer_ms.saturating_sub(before_ms.min(after_ms)))
        }
    }

    fn send(&self, peer: &Peer, body: Bytes) -> Result<oneshot::Receiver<Bytes>, NoAnswer> {
        let mut state = peer.state.lock();
        match state.inquiry_support {
            _ if state.is_silent && !state.has_failed => return Err(NoAnswer::Late),
            _ if state.link.is_none() => return Err(NoAnswer::Unreachable),
            InquirySupport::UnansweredSince(asked) if asked.elapsed() >= ANSWER_TIME => return Err(NoAnswer::Unsupported),
            InquirySupport::NotAsked => state.inquiry_support = InquirySupport::UnansweredSince(Instant::now()),
            InquirySupport::UnansweredSince(_) | InquirySupport::Supported => {}
        }
        drop(state);
        let number = self.last_number.fetch_add(1, Relaxed);
        let (sender, answer) = oneshot::channel();
        let mut open = self.open.lock();
        open.retain(|_, sender| !sender.is_closed());
        open.insert((peer.sid, number), sender);
        drop(open);
        if !peer.write(&|out| Inquiry { is_answer: false, number, body: body.clone() }.put(out)) {
            let mut state = peer.state.lock();
            if state.inquiry_support != InquirySupport::Supported {
                state.inquiry_support = InquirySupport::NotAsked;
            }
            return Err(NoAnswer::Late);
        }
        Ok(answer)
    }

    /// Handles a question or answer received from a peer. Servers outside the configuration are ignored.
    pub(in crate::net::peers) fn take(&self, from: &Arc<Peer>, Inquiry { is_answer, number, body }: Inquiry) {
        let mut state = from.state.lock();
        if !state.is_member() {
            return;
        }
        state.inquiry_support = InquirySupport::Supported;
        if is_answer && number == SETTINGS_NUMBER {
            state.received_settings = Some(Bytes::copy_from_slice(&body));
            return;
        }
        drop(state);
        if is_answer {
            let asker = self.open.lock().remove(&(from.sid, number));
            asker.map(|asker| asker.send(body));
            return;
        }
        match (MemberQuestion { from: Arc::clone(from), number, body }) {
            question if question.body.is_empty() => question.answer(Bytes::copy_from_slice(&wall_ms().to_be_bytes())),
            question => _ = self.received.try_send(question),
        }
    }
}

fn wall_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_millis() as i64)
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;

    use super::super::frame::take_notifications;
    use super::*;
    use crate::config::HostPort;
    use crate::zab::{Notification, NotificationError, Route, Signal};

    fn question() -> Inquiry {
        Inquiry { is_answer: false, number: u64::MAX, body: Bytes::from_static(b"{}") }
    }

    #[test]
    fn an_inquiry_round_trips_and_is_neither_vote_nor_signal() {
        let mut bytes = Vec::new();
        question().put(&mut bytes);
        assert_eq!(take_notifications(&mut BytesMut::from(&bytes[..])).inquiries, [question()]);
        let frame = Bytes::from(bytes).slice(4..);
        assert_eq!(Notification::decode(&frame), Err(NotificationError::UnknownState { code: QUESTION }));
        assert!(
            Signal::decode(&frame, Route::ElectionPort).is_none()
                && (0..HEAD_BYTES).all(|length| Inquiry::decode(&frame.slice(..length)).is_none())
        );
        assert!(Inquiry::decode(&[&frame[..], &[0; BODY_BYTES_MAX]].concat().into()).is_none());
    }

    #[test]
    fn only_members_may_send_questions_and_the_queue_is_bounded() {
        let inquiries = Inquiries::default();
        let waiting = || inquiries.questions.try_lock().expect("nobody answers").len();
        inquiries.take(&Arc::new(Peer::new(ServerId(9), Vec::new())), question());
        assert_eq!(waiting(), 0);
        let member = Arc::new(Peer::new(ServerId(2), vec![HostPort { host: "a".to_owned(), port: 1 }]));
        (0..1000).for_each(|_| inquiries.take(&member, question()));
        assert_eq!(waiting(), QUESTIONS_MAX);
    }
}
