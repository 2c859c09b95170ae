//! The learner's side of a quorum connection: connects to the leader and passes the leader's packets to the replica.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::decoder::PacketDecoder;
use super::history_steps::HistorySteps;
use super::link::Link;
use super::links::QuorumLinks;
use super::packet_reader::{PacketReader, ReadStop};
use super::queue_group::QueueGroup;
use super::snapshot;
use crate::config::HostPort;
use crate::ids::ServerId;
use crate::net::peers::limits::{LEADER_DIAL_PAUSE, LEADER_DIALS, RESOURCE_PAUSE, SILENT_ADDRESS_WAIT};
use crate::net::peers::transport::endpoints::dial;
use crate::net::peers::transport::sasl::Channel;
use crate::net::socket::{Connected, Socket};
use crate::zab::{Input, LinkId, Packet};

/// Longest wait before checking again whether the replica can accept more data from the leader.
const BACKPRESSURE_PAUSE_MAX: Duration = Duration::from_millis(50);
/// The pause after a leader's snapshot did not fit doubles between these two values.
const FULL_DISK_PAUSE: Duration = Duration::from_secs(1);
const FULL_DISK_PAUSE_MAX: Duration = Duration::from_secs(30);

/// Connects to the leader, and starts the task that serves the connection.
pub(in crate::net::peers) async fn connect(quorum: Arc<QuorumLinks>, id: LinkId, leader: ServerId, addresses: Vec<HostPort>) {
    let settings = quorum.current_settings();
    let mut decoder = PacketDecoder::new(settings.data_bytes_max);
    pause_after_full_disk(&quorum, leader).await;
    quorum.begin_join(leader, &addresses);
    let connected = async {
        let (socket, mut reader) = Socket::new(dial_leader(&quorum, leader, &addresses).await?, &quorum.election.event_loop)?;
        let channel = Channel { socket: &socket, reader: &mut reader, input: decoder.buffer() };
        channel.log_in(&settings, &addresses, settings.silence_limit()).await.map(|()| (socket, reader))
    };
    let connected = connected.await;
    quorum.update_join(connected.is_ok(), connected.as_ref().err());
    let (socket, reader) = match connected {
        Ok(connected) => connected,
        Err(error) => {
            tracing::info!(%leader, address = quorum.election.names.describe(&addresses), %error, "cannot connect to the leader");
            quorum.lost_leader(id);
            return;
        }
    };
    let group = QueueGroup::default();
    group.queue_bytes_max.store(settings.queue_bytes_max, Relaxed);
    let link = Arc::new(Link::new(id, socket, Arc::new(group)));
    if quorum.set_leader(&link) {
        // Serve the connection in a separate task, because the connecting task can be aborted.
        let reading = PacketReader::new(reader, decoder, quorum.silence_limit_ms());
        quorum.election.event_loop.spawn(serve(Arc::clone(&quorum), link, leader, reading));
    }
}

/// Delays the request for a snapshot that has just failed to fit. Another leader may need this server for its quorum, and never waits.
async fn pause_after_full_disk(quorum: &QuorumLinks, leader: ServerId) {
    let failure = *quorum.full_disk.lock();
    let Some((_, at, pause)) = failure.filter(|(sender, ..)| *sender == leader) else { return };
    while at.elapsed() < pause && !quorum.election.is_unreachable(leader) {
        sleep(BACKPRESSURE_PAUSE_MAX).await;
    }
}

/// Connects to the leader with a few retries, because a new leader may open its quorum port slightly after the election. Stops early if the
/// leader's election port is unreachable too.
async fn dial_leader(quorum: &QuorumLinks, leader: ServerId, addresses: &[HostPort]) -> io::Result<Connected> {
    let settings = quorum.current_settings();
    let deadline = Instant::now() + Duration::from_millis(settings.leader_connect_timeout_ms);
    let mut pause = LEADER_DIAL_PAUSE;
    for _ in 1..LEADER_DIALS {
        let began = Instant::now();
        let result = dial(&quorum.election.names, addresses, settings.outgoing_tls(), deadline - Instant::now()).await;
        // While it waited for a dead address, `dial` has already retried the address that refuses.
        let has_retried =
            began.elapsed() >= SILENT_ADDRESS_WAIT && result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused);
        if result.is_ok() || has_retried || quorum.election.is_unreachable(leader) || Instant::now() + pause >= deadline {
            return result;
        }
        sleep(pause).await;
        pause = (pause * 2).min(Duration::from_millis(settings.leader_connect_pause_ms));
    }
    dial(&quorum.election.names, addresses, settings.outgoing_tls(), deadline - Instant::now()).await
}

async fn serve(quorum: Arc<QuorumLinks>, link: Arc<Link>, leader: ServerId, mut reading: PacketReader) {
    quorum.inbox.submit(vec![Input::LeaderConnected(link.id)]);
    let ended = exchange(&quorum, &link, &mut reading).await;
    if ended.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::StorageFull) {
        let mut failure = quorum.full_disk.lock();
        let pause = failure.map_or(FULL_DISK_PAUSE, |(.., pause)| FULL_DISK_PAUSE_MAX.min(2 * pause));
        *failure = Some((leader, std::time::Instant::now(), pause));
    }
    if let Err(error) = ended {
        tracing::info!(%leader, %error, "lost the connection to the leader");
        quorum.update_join(true, Some(&error));
        quorum.count_corruption(leader, &error);
    }
    link.close();
    quorum.lost_leader(link.id);
}

fn begins_history(input: &Input) -> bool {
    matches!(input, Input::LeaderPacket(_, Packet::Diff { .. } | Packet::Trunc { .. } | Packet::Snap { .. }))
}

async fn exchange(quorum: &QuorumLinks, link: &Link, reading: &mut PacketReader) -> io::Result<()> {
    let mut steps = HistorySteps::default();
    let mut has_begun = false;
    loop {
        loop {
            let mut inputs = reading.inputs(link, |packet| Input::LeaderPacket(link.id, packet))?;
            steps.add_commit(&mut inputs);
            if !has_begun && inputs.iter().any(begins_history) {
                has_begun = true;
                quorum.begin_transfer();
            }
            let Some(last) = inputs.last() else { break };
            let snapshot = if let Input::LeaderPacket(_, Packet::Snap { zxid }) = last { Some(*zxid) } else { None };
            quorum.inbox.submit(inputs);
            if let Some(zxid) = snapshot {
                snapshot::receive(quorum, link, reading, zxid).await?;
                *quorum.full_disk.lock() = None;
                quorum.inbox.submit(vec![Input::SnapshotReceived(link.id)]);
            }
        }
        if reading.decoder.len() > 0 {
            reading.note_busy(link, &*quorum.inbox);
        }
        reading.wait_for_inbox_space(link, &*quorum.inbox).await;
        while let asked = Instant::now()
            && !quorum.inbox.may_read_from_leader()
        {
            // Each check may build a write batch that the stalled disk store rejects. Back off, to leave most CPU time to compaction.
            sleep((asked.elapsed() * 4).clamp(RESOURCE_PAUSE, BACKPRESSURE_PAUSE_MAX)).await;
            reading.note_busy(link, &*quorum.inbox);
        }
        if let ReadStop::Sent = reading.read(link).await? {
            return Ok(());
        }
    }
}
