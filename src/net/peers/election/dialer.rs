//! The task that connects to one peer's election port, and reconnects when the connection is lost.
//!
//! The first attempt is immediate, both at startup and after a stable connection breaks. Later attempts use exponential backoff. The wait
//! is cut short when there is a vote to send or the peer asks for a connection, so that backoff does not delay an election.

use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use tokio::time::{Instant, sleep_until, timeout};

use super::links::ElectionLinks;
use super::peer::Peer;
use crate::net::peers::diagnosis::explain;
use crate::net::peers::limits::{CALL_BACK_WAIT, DIAL_PAUSE, DIAL_SPACING};
use crate::net::peers::transport::endpoints::{dial, was_accepted};
use crate::net::peers::transport::sasl::Channel;
use crate::net::peers::transport::tls;
use crate::net::socket::Socket;

/// The outcome of a connection attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Failed,
    /// The peer has the larger server id, so this server only sent a greeting that asks the peer to connect back.
    Asked,
    /// A connection exists, whether this attempt or the peer opened it.
    Linked,
}

/// The backoff schedule for connection attempts.
#[derive(Debug)]
struct Schedule {
    /// Time of the next attempt.
    due: Instant,
    /// Time of the next attempt if a connection is needed now.
    due_if_urgent: Instant,
    pause: Duration,
    /// When the current connection was established, if there is one.
    linked: Option<Instant>,
}

impl Schedule {
    fn new(now: Instant) -> Self {
        Self { due: now, due_if_urgent: now, pause: DIAL_PAUSE.0, linked: None }
    }

    fn attempted(&mut self, outcome: Outcome, now: Instant) {
        let (pause, spacing) =
            if outcome == Outcome::Asked { (self.pause.max(CALL_BACK_WAIT), CALL_BACK_WAIT) } else { (self.pause, DIAL_SPACING) };
        self.due = now + pause;
        self.due_if_urgent = now + spacing;
        self.pause = (pause * 2).min(DIAL_PAUSE.1);
    }

    /// Records that the connection was lost, and resets the backoff if the connection had been stable.
    fn unlinked(&mut self, now: Instant) {
        if self.linked.take().is_some_and(|since| now - since >= DIAL_PAUSE.1) {
            self.pause = DIAL_PAUSE.0;
        }
    }
}

/// Keeps a connection to `peer` open until the peer is removed. A server outside the configuration gets only one attempt each time it asks
/// for a connection.
pub(super) async fn run(election: Arc<ElectionLinks>, peer: Arc<Peer>) {
    let mut schedule = Schedule::new(Instant::now());
    loop {
        if wait(&election, &peer, &mut schedule).await.is_break() {
            break;
        }
        let outcome = attempt(&election, &peer).await;
        schedule.attempted(outcome, Instant::now());
        if outcome == Outcome::Failed {
            election.report(&peer);
        }
        let mut state = peer.state.lock();
        if !state.is_member() && !state.is_urgent {
            state.has_dialer = false;
            break;
        }
    }
    election.forget_outsider(&peer);
}

/// Waits until it is time for an attempt. `Break` when the peer was removed.
async fn wait(election: &ElectionLinks, peer: &Peer, schedule: &mut Schedule) -> ControlFlow<()> {
    loop {
        let due = {
            let mut state = peer.state.lock();
            if state.is_removed {
                return ControlFlow::Break(());
            }
            match &state.link {
                Some(link) => {
                    schedule.linked = Some(link.since);
                    state.is_urgent = false;
                    None
                }
                None => {
                    schedule.unlinked(Instant::now());
                    Some(if state.is_urgent { schedule.due_if_urgent } else { schedule.due })
                }
            }
        };
        match due {
            None => {
                report_port(election, peer, true);
                peer.wake.notified().await;
            }
            Some(due) if due <= Instant::now() => return ControlFlow::Continue(()),
            Some(due) => {
                tokio::select! {
                    () = sleep_until(due) => return ControlFlow::Continue(()),
                    () = peer.wake.notified() => {}
                }
            }
        }
    }
}

/// Informs the replica whether a member's election port accepts connections, if that has changed. Empty members wait for such a voter.
fn report_port(election: &ElectionLinks, peer: &Peer, is_open: bool) {
    let mut state = peer.state.lock();
    let is_news = state.is_member() && state.is_port_open.replace(is_open) != Some(is_open);
    drop(state);
    if is_news {
        election.inbox.note_election_port(peer.sid, is_open);
    }
}

async fn attempt(election: &Arc<ElectionLinks>, peer: &Arc<Peer>) -> Outcome {
    let addresses = {
        let mut state = peer.state.lock();
        state.is_urgent = false;
        state.addresses()
    };
    match try_dial(election, peer, &addresses).await {
        Ok(Outcome::Asked) => {
            let own = election.names.describe(&election.own_addresses());
            let text =
                format!("its port is open, but it does not connect back to {own}. It may be paused, or blocked by a firewall or TLS");
            peer.state.lock().last_error = Some(text);
            Outcome::Asked
        }
        Ok(outcome) => outcome,
        Err(error) => {
            let mut state = peer.state.lock();
            let text = explain(&error);
            if state.last_error.replace(text.clone()).is_none_or(|previous| previous != text) {
                tracing::info!(sid = %peer.sid, address = election.names.describe(&addresses), error = text, "cannot connect to the election port");
            }
            state.has_failed = state.link.is_none();
            if state.has_failed { Outcome::Failed } else { Outcome::Linked }
        }
    }
}

async fn try_dial(election: &Arc<ElectionLinks>, peer: &Arc<Peer>, addresses: &[crate::config::HostPort]) -> io::Result<Outcome> {
    let limit = election.settings.connect_timeout();
    let began = Instant::now();
    let connected = dial(&election.names, addresses, election.settings.outgoing_tls(), limit).await;
    report_port(election, peer, connected.as_ref().err().is_none_or(was_accepted));
    let (socket, mut reader) = Socket::new(connected?, &election.event_loop)?;
    // The peer may have connected to this server meanwhile. Sending the handshake now would make the peer close that connection.
    if peer.state.lock().link.is_some() {
        return Ok(Outcome::Linked);
    }
    timeout(limit, socket.write_all(&election.greeting())).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))?;
    let mut input = BytesMut::new();
    Channel { socket: &socket, reader: &mut reader, input: &mut input }.log_in(&election.settings, addresses, limit).await?;
    if peer.sid > election.settings.server_id {
        if socket.is_encrypted() {
            tokio::spawn(tls::end(socket, reader));
        }
        return Ok(Outcome::Asked);
    }
    peer.state.lock().dial_time = began.elapsed();
    election.link(peer, socket, reader, input);
    Ok(Outcome::Linked)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(schedule: &Schedule, start: Instant) -> (u128, u128) {
        ((schedule.due - start).as_millis(), (schedule.due_if_urgent - start).as_millis())
    }

    #[test]
    fn the_first_attempt_is_instant_and_pauses_double() {
        let start = Instant::now();
        let mut schedule = Schedule::new(start);
        assert_eq!(ms(&schedule, start), (0, 0));
        let pauses: Vec<u128> = (0..8)
            .map(|_| {
                schedule.attempted(Outcome::Failed, start);
                ms(&schedule, start).0
            })
            .collect();
        assert_eq!(pauses, [20, 40, 80, 160, 320, 640, 1000, 1000]);
        assert_eq!(ms(&schedule, start).1, 5, "whoever wants a connection now");
        schedule.linked = Some(start);
        schedule.unlinked(start + Duration::from_millis(999));
        schedule.attempted(Outcome::Linked, start);
        assert_eq!(ms(&schedule, start).0, 1000, "one that breaks at once is no reason to hurry");
        schedule.linked = Some(start);
        schedule.unlinked(start + Duration::from_secs(1));
        schedule.attempted(Outcome::Failed, start);
        assert_eq!(ms(&schedule, start).0, 20);
    }

    /// A server asks a peer with a larger id to connect back. Asking again too soon would make the peer close the connection that it is
    /// opening.
    #[test]
    fn a_peer_that_was_asked_to_connect_back_gets_time_to_do_so() {
        let start = Instant::now();
        let mut schedule = Schedule::new(start);
        schedule.attempted(Outcome::Asked, start);
        assert_eq!(ms(&schedule, start), (200, 200));
        schedule.attempted(Outcome::Asked, start);
        assert_eq!(ms(&schedule, start), (400, 200));
    }
}
