//! The tasks of one election connection: one reads the greeting (ZooKeeper's `InitialMessage`), and the other exchanges votes.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use parking_lot::Mutex;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use super::frame::take_notifications;
use super::handshake::Greeting;
use super::links::ElectionLinks;
use super::peer::{ElectionLink, ElectionWriter, Peer};
use crate::config::Members;
use crate::findings::{self, Code};
use crate::net::output::OutputQueue;
use crate::net::peers::check_connection::{self, CHECK_SID};
use crate::net::peers::diagnosis::explain;
use crate::net::peers::limits::RESOURCE_PAUSE;
use crate::net::peers::transport::pending_handshakes::PendingHandshake;
use crate::net::peers::transport::sasl::Channel;
use crate::net::peers::transport::tls;
use crate::net::socket::{Socket, SocketReader};
use crate::zab::Input;

/// Bytes read at once: votes are small and few.
const READ_BYTES: usize = 4 << 10;
/// A peer's configuration is kept for comparison only up to this size, because any host can send one.
const COMPARED_BYTES_MAX: usize = 16 << 10;

/// Reads the first message of an incoming election connection, which identifies the sender. Then authenticates the sender and hands the
/// connection to `election`.
pub(in crate::net::peers) async fn receive_greeting(
    election: Arc<ElectionLinks>,
    stream: TcpStream,
    address: SocketAddr,
    pending: PendingHandshake,
) {
    let accepted = Instant::now();
    let limit = Duration::from_millis(election.current_settings().handshake_timeout_ms);
    let Some((socket, mut reader)) = tls::accept(&election, stream, address, limit).await else { return };
    let mut bytes = BytesMut::new();
    let greeting = timeout(limit, read_greeting(&mut reader, &mut bytes)).await;
    match greeting.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
        // The oldest greeting is only a server id, so the first bytes of a TLS handshake decode as one.
        Ok(greeting) if matches!(greeting.sid.0.to_be_bytes(), [22, 3, ..]) => {
            let text = format!("{address} uses TLS on the election port, but sslQuorum is off here. Use the same setting on all servers");
            findings::count(Code::PeerRejected, &text);
        }
        Ok(greeting) => {
            let channel = Channel { socket: &socket, reader: &mut reader, input: &mut bytes };
            if !channel.admit(&election.settings, address, limit).await {
                return;
            }
            if greeting.sid == CHECK_SID {
                check_connection::reply(&election, socket, reader).await;
            } else {
                election.handle_greeting((socket, reader), greeting, bytes, accepted);
            }
        }
        // Health checks connect without sending anything, so log this only at debug level.
        Err(error) if bytes.is_empty() => tracing::debug!(%error, "a connection to the election port without a greeting"),
        Err(error) => {
            tracing::info!(%address, %error, "invalid handshake on the election port: closing")
        }
    }
    drop(pending);
}

async fn read_greeting(reader: &mut SocketReader, bytes: &mut BytesMut) -> io::Result<Greeting> {
    loop {
        let greeting = Greeting::decode(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        if let Some((greeting, length)) = greeting {
            bytes.advance(length);
            return Ok(greeting);
        }
        bytes.reserve(READ_BYTES);
        if reader.read_buf(bytes).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

/// Serves a connection until it ends or is replaced.
pub(in crate::net::peers) async fn serve(
    election: Arc<ElectionLinks>,
    peer: Arc<Peer>,
    link: Arc<ElectionLink>,
    socket: (Arc<ElectionWriter>, SocketReader),
    buffer: BytesMut,
) {
    election.report(&peer);
    let result = exchange(&election, &peer, &link, socket, buffer).await;
    tracing::debug!(sid = %peer.sid, number = link.number, ?result, "the election link has ended");
    if let Err(error) = result {
        peer.state.lock().last_error = Some(explain(&error));
    }
    election.lost(&peer, &link);
}

async fn exchange(
    election: &ElectionLinks,
    peer: &Arc<Peer>,
    link: &ElectionLink,
    (writer, mut reader): (Arc<ElectionWriter>, SocketReader),
    mut buffer: BytesMut,
) -> io::Result<()> {
    let ElectionWriter { socket, output } = &*writer;
    dispatch_frames(election, peer, link, &mut buffer).await?;
    while send_votes(peer, link, socket, output) {
        let is_blocked = output.lock().is_blocked();
        buffer.reserve(READ_BYTES);
        tokio::select! {
            read = reader.read_buf(&mut buffer) => {
                if read? == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                dispatch_frames(election, peer, link, &mut buffer).await?;
            }
            ready = socket.writable(), if is_blocked => {
                ready?;
                output.lock().unblock();
            }
            () = link.wake.notified() => {}
        }
    }
    Ok(())
}

/// Sends votes until none is pending or the socket is full. False when the connection was replaced.
fn send_votes(peer: &Peer, link: &ElectionLink, socket: &Socket, output: &Mutex<OutputQueue>) -> bool {
    loop {
        let next = {
            let mut output = output.lock();
            let mut state = peer.state.lock();
            if !state.is_link(link.number) {
                return false;
            }
            // While the socket is full a newer vote replaces the pending one.
            if output.is_idle() {
                output.queue().extend_from_slice(&state.pending.take().unwrap_or_default());
            }
            output.begin_write()
        };
        if next.is_none() {
            return true;
        }
        socket.write(output, next, |_| {});
    }
}

/// Decodes the frames in `buffer`. Votes and control messages such as heartbeats go to the replica, and queries for operator commands go to
/// `election.inquiries`. Waits if the replica's inbox is full.
async fn dispatch_frames(election: &ElectionLinks, peer: &Arc<Peer>, link: &ElectionLink, buffer: &mut BytesMut) -> io::Result<()> {
    let taken = take_notifications(buffer);
    if let Some(error) = taken.skipped {
        tracing::info!(sid = %peer.sid, %error, "skipping an invalid frame on the election port");
    }
    if let Some(text) = taken.newest.as_ref().and_then(|vote| vote.config.as_ref()).filter(|text| text.len() <= COMPARED_BYTES_MAX) {
        peer.state.lock().members = Members::parse(text).ok().map(|(members, _)| members).filter(|members| !members.servers.is_empty());
    }
    let from = peer.sid;
    let vote = taken.newest.map(|notification| Input::Notification { from, notification });
    let has_vote = vote.is_some();
    if has_vote && peer.state.lock().last_error.take().is_some() {
        // A peer that was failing has connected. If another peer is still being rejected, its next attempts restore the finding.
        findings::replace(&[Code::PeerRejected], &[]);
    }
    let signals = |is_early: bool| {
        taken
            .signals
            .iter()
            .filter(move |signal| signal.message.precedes_vote() == is_early)
            .map(move |&signal| Input::Signal { from, signal })
    };
    election.deliver(peer, link, signals(true).chain(vote).chain(signals(false)).collect());
    taken.inquiries.into_iter().for_each(|inquiry| election.inquiries.take(peer, inquiry));
    if let Some(length) = taken.bad_length {
        tracing::info!(sid = %peer.sid, length, "a frame with an invalid length on the election port: closing");
        return Err(io::ErrorKind::InvalidData.into());
    }
    while election.is_full() {
        sleep(RESOURCE_PAUSE).await;
        // If the frames contained no vote, resume reading after one pause: a server with a slow disk must still receive its leader's
        // heartbeats.
        if !has_vote {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tokio::net::TcpListener;
    use tokio::sync::Notify;

    use super::*;
    use crate::ids::ServerId;

    /// Each vote wakes the task only once. A vote queued while the socket is full must therefore be sent as soon as the socket drains.
    #[tokio::test]
    async fn a_vote_queued_on_a_full_socket_is_sent_when_the_socket_drains() {
        let event_loop = crate::net::event_loop::start("links", 1, |_| || ()).expect("threads");
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a free port");
        let mut receiver = TcpStream::connect(listener.local_addr().expect("bound")).await.expect("it listens");
        let (socket, _reader) = Socket::new((listener.accept().await.expect("a connection").0, None), &event_loop).expect("polled");
        let link = Arc::new(ElectionLink { number: 1, wake: Notify::new(), since: Instant::now() });
        let (peer, output) = (Peer::new(ServerId(1), Vec::new()), Mutex::new(OutputQueue::default()));
        peer.state.lock().set_link(Arc::clone(&link));
        let large = vec![7; 64 << 20];
        peer.state.lock().put(large.clone().into());
        assert!(send_votes(&peer, &link, &socket, &output) && output.lock().is_blocked());
        peer.state.lock().put(Bytes::from_static(b"next"));
        let received = tokio::spawn(async move {
            let mut bytes = vec![0; large.len() + 4];
            receiver.read_exact(&mut bytes).await.map(|_| bytes)
        });
        while output.lock().is_blocked() {
            socket.writable().await.expect("it is read");
            output.lock().unblock();
            assert!(send_votes(&peer, &link, &socket, &output));
        }
        assert!(received.await.expect("it ran").expect("all of it").ends_with(b"next"));
        peer.unlink();
        assert!(!send_votes(&peer, &link, &socket, &output), "the connection was replaced");
    }
}
