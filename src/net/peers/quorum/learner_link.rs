//! The leader's (or observer master's) side of a quorum connection: accepts one learner and passes its packets to the replica.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::decoder::PacketDecoder;
use super::link::Link;
use super::links::{LearnerPort, QuorumLinks};
use super::packet_reader::{PacketReader, ReadStop, invalid};
use crate::ids::ServerId;
use crate::net::peers::check_connection::{self, CHECK_PACKET};
use crate::net::peers::limits::FIRST_PACKET_DATA_BYTES_MAX;
use crate::net::peers::transport::pending_handshakes::PendingHandshake;
use crate::net::peers::transport::sasl::Channel;
use crate::net::peers::transport::tls;
use crate::net::socket::SocketReader;
use crate::zab::{Input, Packet};

/// Authenticates a learner's connection and starts the task that serves it. The replica learns of the connection only when the first packet
/// has arrived.
pub(in crate::net::peers) async fn serve(
    quorum: Arc<QuorumLinks>,
    port: LearnerPort,
    stream: TcpStream,
    address: SocketAddr,
    pending: PendingHandshake,
) {
    let settings = quorum.current_settings();
    // A liveness probe (`probe.rs`) connects without sending anything, and must not count as an authentication failure.
    if !matches!(timeout(settings.silence_limit(), stream.peek(&mut [0])).await, Ok(Ok(1..))) {
        tracing::debug!(%address, ?port, "a connection without a packet");
        return;
    }
    let mut decoder = PacketDecoder::new(FIRST_PACKET_DATA_BYTES_MAX);
    let Some((socket, mut reader)) = tls::accept(&quorum.election, stream, address, settings.silence_limit()).await else { return };
    let channel = Channel { socket: &socket, reader: &mut reader, input: decoder.buffer() };
    if !channel.admit(&settings, address, settings.silence_limit()).await {
        return;
    }
    let received = timeout(settings.silence_limit(), first_packet(&mut reader, &mut decoder)).await;
    if let Ok(Ok(Packet::Unknown { type_code: CHECK_PACKET, zxid, .. })) = received {
        quorum.close_after_check(ServerId(zxid.0), Instant::now());
        check_connection::reply(&quorum.election, socket, reader).await;
        return;
    }
    drop(pending);
    let first = match received.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
        Ok(first) => first,
        Err(error) if decoder.buffer().is_empty() => {
            tracing::debug!(%address, ?port, %error, "a connection without a packet");
            return;
        }
        Err(error) => {
            tracing::info!(%address, port = port.name(), %error, "closing a connection: no valid handshake from a follower or observer");
            return;
        }
    };
    decoder.set_limit(settings.data_bytes_max_of(&first));
    let tls = socket.is_encrypted();
    let Some(link) = quorum.add_learner(port, socket, &first) else { return };
    let mut reading = PacketReader::new(reader, decoder, quorum.silence_limit_ms());
    reading.is_from_learner = true;
    tracing::info!(%address, port = port.name(), tls, "a learner connected");
    let info = if let Packet::FollowerInfo(info) | Packet::ObserverInfo(info) = first { Some(info) } else { None };
    if info.is_some_and(|info| info.reads_checksums) {
        reading.expects_frames = true;
        link.begin_frames();
    }
    let sid = info.and_then(|info| info.sid);
    quorum.inbox.submit(vec![Input::LearnerConnected(link.id), Input::LearnerPacket(link.id, first)]);
    quorum.election.event_loop.spawn(serve_link(Arc::clone(&quorum), link, reading, sid, address));
}

async fn serve_link(quorum: Arc<QuorumLinks>, link: Arc<Link>, mut reading: PacketReader, sid: Option<ServerId>, address: SocketAddr) {
    let result = exchange(&quorum, &link, &mut reading).await;
    if let (Some(sid), Err(error)) = (sid, &result) {
        quorum.count_corruption(sid, error);
        quorum.note_learner_fault(sid, link.fault.get());
    }
    // Inform the replica before closing. The leader's lease relies on this learner not voting, but the learner may vote as soon as it sees
    // the connection close.
    quorum.lost_learner(link.id);
    if let Err(error) = &result {
        tracing::info!(%address, sid = sid.map(|sid| sid.0), %error, "lost the connection to a learner");
        link.close();
    } else {
        link.end(reading.reader).await;
    }
}

async fn first_packet(reader: &mut SocketReader, decoder: &mut PacketDecoder) -> io::Result<Packet> {
    loop {
        if let Some(first) = decoder.packet().map_err(invalid)? {
            return Ok(first);
        }
        if reader.read_buf(decoder.buffer()).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

/// Passes packets to the replica until the connection ends. Returns `Ok` only if the replica requested the close.
async fn exchange(quorum: &QuorumLinks, link: &Link, reading: &mut PacketReader) -> io::Result<()> {
    // A learner sends session packets only once it serves.
    let mut is_serving = false;
    loop {
        loop {
            let inputs = reading.inputs(link, |packet| Input::LearnerPacket(link.id, packet))?;
            if inputs.is_empty() {
                break;
            }
            is_serving = is_serving || inputs.iter().any(|input| matches!(input, Input::LearnerPacket(_, Packet::Session(_))));
            quorum.inbox.submit(inputs);
        }
        if reading.decoder.len() > 0 {
            reading.note_busy(link, &*quorum.inbox);
        }
        reading.wait_for_inbox_space(link, &*quorum.inbox).await;
        match reading.read(link).await? {
            ReadStop::Sent => return Ok(()),
            // This is the only sign of progress from a ZooKeeper learner. Once a learner serves, it must answer instead.
            ReadStop::Drained if !is_serving => reading.note_busy(link, &*quorum.inbox),
            ReadStop::Drained | ReadStop::Bytes => {}
        }
    }
}
