//! Downloads a backup from the leader's quorum port, by synchronizing like a new observer (docs/protocol/quorum.md §9.1).
//!
//! ```text
//! OBSERVERINFO ─► LEADERINFO ─► ACKEPOCH ─► SNAP, snapshot, transactions, NEWLEADER ─► ACK ─► UPTODATE, end of the connection
//! ```
//!
//! A leader never waits for an observer, so the download delays no write. An observer does not vote, so the command needs no stored epoch.
//! It uses a negative server id, which no member can have.
//!
//! The download must continue until UPTODATE, for two reasons:
//!
//! * A ZooKeeper leader keeps applying txns while it sends the snapshot. The state is consistent only after the txns that follow the
//!   snapshot have been applied too. All of them arrive before NEWLEADER.
//! * UPTODATE proves that a quorum has established this leader. The snapshot and the txns then contain every write that was acknowledged
//!   before the command connected. The exception is a leader that has just lost its quorum, which lacks the writes of its successor.

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use paddock_sasl::{Port, quorum};

use crate::client::cause::ConnectionCause;
use crate::client::servers::Host;
use crate::client::session::{Session, SessionError};
use crate::client::socket::Socket;
use crate::client::target::is_loopback;
use crate::client::transport::Transport;
use crate::commands::backup::directory::Partial;
use crate::commands::backup::manifest::SavedEpochs;
use crate::commands::backup::names::{SourceNames, members_in, this_host};
use crate::commands::backup::replay::Workspace;
use crate::commands::backup::state::{self, LOG_OPTIONS};
use crate::commands::backup::{Completeness, SourceDetails};
use crate::commands::locate::ON_THE_HOST;
use crate::commands::outcome::{BackupError, Result};
use crate::config::Role;
use crate::console;
use crate::ids::{Epoch, ServerId, Zxid};
use crate::storage::{Compression, RealFileSystem, RecoveryOptions, SnapshotReceiver, TxnLog};
use crate::zab::{Introduction, Packet, packet_length};

/// The znode with the configuration of the ensemble.
const CONFIG_PATH: &str = "/zookeeper/config";
/// Time limit of a session that reads the configuration.
const SESSION_TIMEOUT: Duration = Duration::from_secs(15);
/// Time for one server to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The read and write timeout on the connection to the leader.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// Maximum size of a packet's content and of a field in a snapshot, in bytes: what a Paddock server reads from others.
const FIELD_BYTES_MAX: usize = 64 << 20;
/// Bytes of a packet besides its content: a header, and identities that only requests have.
const PACKET_OVERHEAD_BYTES: usize = 1 << 20;
/// Bytes of transactions written at once.
const BATCH_BYTES: usize = 4 << 20;
/// Bytes received between two messages on the terminal.
const STATUS_BYTES: u64 = 10_000_000;
/// An attempt can fail during an election, or if the leader is already synchronizing too many observers.
const ATTEMPTS: u32 = 5;
const PAUSE: Duration = Duration::from_secs(1);

/// How to find the leader.
pub(crate) enum LeaderSearch {
    /// The client addresses of its servers.
    Clients(Vec<Host>),
    /// The members' quorum addresses. Only the leader listens on its quorum address.
    Quorum(Vec<Host>),
}

impl fmt::Display for LeaderSearch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Clients(hosts) | Self::Quorum(hosts)) = self;
        f.write_str(&hosts.iter().map(Host::to_string).collect::<Vec<_>>().join(","))
    }
}

/// Receives the state of an ensemble.
pub(crate) fn receive(ensemble: &LeaderSearch, transport: &Transport, to_leader: &Transport, partial: &Partial) -> Result<SourceDetails> {
    let workspace = Workspace::bounded(Some(partial.path()))?;
    let mut attempt = 1;
    let (epoch, leader) = loop {
        let received = quorum_addresses(ensemble, transport).and_then(|hosts| receive_once(&hosts, to_leader, partial));
        match received {
            Err(BackupError::Unavailable(_)) if attempt < ATTEMPTS => {
                thread::sleep(PAUSE);
                attempt += 1;
            }
            received => break received?,
        }
    };
    let state = state::replay(&partial.received(), None, &workspace)?;
    let epochs = SavedEpochs { accepted: Some(epoch.0), current: Some(epoch.0) };
    let host = if is_loopback(&leader.name) { this_host() } else { leader.name.clone() };
    let mut names = SourceNames::new(&state.members(), host, None);
    // ZooKeeper 3.4 does not list its members.
    if names.members.is_empty() {
        names.members.push(leader.to_string());
    }
    Ok(SourceDetails { state, epochs, names, completeness: Completeness::Complete, notes: Vec::new() })
}

fn quorum_addresses(ensemble: &LeaderSearch, transport: &Transport) -> Result<Vec<Host>> {
    let clients = match ensemble {
        LeaderSearch::Quorum(hosts) => return Ok(hosts.clone()),
        LeaderSearch::Clients(hosts) => hosts,
    };
    let options = crate::client::target::session_options(transport, Instant::now() + SESSION_TIMEOUT);
    let unavailable = |error: SessionError| BackupError::Unavailable(error.to_string());
    let mut session = Session::open(clients, options).map_err(unavailable)?;
    let server = session.server();
    let (data, _) = session.get(CONFIG_PATH, false).map_err(unavailable)?;
    // Ignore a failed close, because the session expires anyway.
    let _ = session.close();
    let hosts = voters(&String::from_utf8_lossy(&data.unwrap_or_default()), server.map(|server| server.ip().to_string()).as_deref());
    if hosts.is_empty() {
        return Err(BackupError::Arguments(format!(
            "{ensemble} is a standalone server, which has no quorum port to back up from. Run `paddock backup --config FILE` on \
             its machine; or, if it is Paddock or ZooKeeper 3.9 with an AdminServer, use --admin-server http://HOST:8080"
        )));
    }
    Ok(hosts)
}

/// The quorum addresses of the participants in the text of a configuration. The address 0.0.0.0 stands for the server that was asked.
fn voters(text: &str, asked: Option<&str>) -> Vec<Host> {
    let members = members_in(text);
    let addresses = members.servers.values().filter(|member| member.role == Role::Participant).flat_map(|member| &member.addresses);
    let host = |name: &String| if matches!(&**name, "0.0.0.0" | "::") { asked.unwrap_or(name).to_owned() } else { name.clone() };
    addresses.map(|address| Host { name: host(&address.host), port: address.quorum_port }).collect()
}

/// Downloads the leader's state into `partial.received()`, and returns the leader's epoch and address.
fn receive_once(hosts: &[Host], transport: &Transport, partial: &Partial) -> Result<(Epoch, Host)> {
    let mut silent = Vec::new();
    let mut leader: Option<(Epoch, LeaderConnection)> = None;
    // A partitioned server may still act as leader, so choose the leader with the highest epoch.
    for host in hosts {
        match LeaderConnection::open(host, transport) {
            Ok(found) if leader.as_ref().is_none_or(|(epoch, _)| found.0 > *epoch) => leader = Some(found),
            Ok(_) => {}
            Err(error) => silent.push((host, error)),
        }
    }
    let Some((_, mut link)) = leader else {
        let causes = silent.iter().map(|(host, error)| format!("{host}: {error}")).collect::<Vec<_>>().join("; ");
        let known: Vec<_> = silent.iter().filter_map(|(_, error)| ConnectionCause::of(error)).collect();
        let is_refused = known.iter().any(|cause| cause.is_tls_refusal()) && !known.contains(&ConnectionCause::ClosedInHandshake);
        let problem = if is_refused { "the TLS handshake fails" } else { "no leader answers" };
        return Err(BackupError::Unavailable(format!(
            "{problem} on a quorum port ({causes}). Use --quorum to give other addresses. A secured quorum port accepts only the \
             credentials of a server: use --admin-server, or {ON_THE_HOST}"
        )));
    };
    Ok((link.synchronize(&partial.received())?, link.host))
}

/// A connection to the leader.
struct LeaderConnection {
    host: Host,
    socket: Socket,
    /// The receive buffer. The bytes before `start` have been consumed.
    input: Vec<u8>,
    start: usize,
}

impl LeaderConnection {
    /// Connects and introduces itself as an observer. Returns the epoch of the leader too.
    fn open(host: &Host, transport: &Transport) -> io::Result<(Epoch, Self)> {
        let socket = Socket::open(host, transport, Instant::now() + CONNECT_TIMEOUT)?;
        let mut link = Self { host: host.clone(), socket, input: Vec::new(), start: 0 };
        if let Some(client) = transport.sasl() {
            link.log_in(client, &host.name)?;
        }
        // A negative id cannot collide with a member's id.
        let sid = Some(ServerId(-1 - i64::from(fastrand::u32(..))));
        let info = Introduction {
            accepted_epoch: Epoch(0),
            sid,
            config_version: 0,
            is_paddock: false,
            serves_observers: false,
            reads_secure_ports: false,
            reads_checksums: false,
        };
        link.send(&Packet::ObserverInfo(info))?;
        let Packet::LeaderInfo { epoch, is_paddock, .. } = link.packet()? else { return Err(io::Error::other("it sent no LEADERINFO")) };
        // This zxid makes the leader send a snapshot, regardless of its log (docs/protocol/quorum.md §5.2).
        let last_zxid = if is_paddock { Zxid(-1) } else { Zxid::ZERO };
        link.send(&Packet::AckEpoch { last_zxid, current_epoch: None })?;
        Ok((epoch, link))
    }

    fn log_in(&mut self, client: &paddock_sasl::Client, host: &str) -> io::Result<()> {
        let (mut exchange, token) =
            client.start_before(Port::Quorum, host, Some(Instant::now() + SILENCE_MAX)).map_err(io::Error::other)?;
        let mut next = Some(quorum::Packet::in_progress(token));
        while let Some(packet) = next {
            self.socket.send(&packet.encode(), Instant::now() + SILENCE_MAX)?;
            next = loop {
                if let Some((received, length)) = quorum::Packet::decode(&self.input[self.start..]).map_err(io::Error::other)? {
                    self.start += length;
                    break received.answer(&mut exchange).map_err(io::Error::other)?;
                }
                self.read()?;
            };
        }
        Ok(())
    }

    fn send(&mut self, packet: &Packet) -> io::Result<()> {
        let mut bytes = Vec::new();
        packet.encode(&mut bytes);
        self.socket.send(&bytes, Instant::now() + SILENCE_MAX)
    }

    /// Waits for more bytes.
    fn read(&mut self) -> io::Result<()> {
        self.input.drain(..self.start);
        self.start = 0;
        let is_open = self.socket.receive(&mut self.input, FIELD_BYTES_MAX + PACKET_OVERHEAD_BYTES, Instant::now() + SILENCE_MAX)?;
        if is_open {
            return Ok(());
        }
        Err(io::Error::new(
            io::ErrorKind::UnexpectedEof,
            "it closed the connection; the leader may be busy, have lost its quorum, or require TLS or SASL authentication",
        ))
    }

    fn packet(&mut self) -> io::Result<Packet> {
        loop {
            let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, error);
            if let Some(length) = packet_length(&self.input[self.start..], FIELD_BYTES_MAX).map_err(invalid)? {
                let frame = Bytes::copy_from_slice(&self.input[self.start..self.start + length]);
                self.start += length;
                return Packet::decode(frame).map_err(invalid);
            }
            self.read()?;
        }
    }

    fn synchronize(&mut self, options: &RecoveryOptions) -> Result<Epoch> {
        let name = self.host.to_string();
        let lost = |error: io::Error| BackupError::Unavailable(format!("the leader {name} sent no complete backup: {error}"));
        let zxid = match self.packet().map_err(lost)? {
            Packet::Snap { zxid } => zxid,
            _ => return Err(lost(io::Error::other("it did not start the synchronization with a snapshot (SNAP)"))),
        };
        self.snapshot(zxid, options, &lost)?;
        let mut log = Committed::new(&options.log_dir, zxid);
        let epoch = loop {
            match self.packet().map_err(lost)? {
                Packet::Proposal { zxid, payload } => log.proposed.push_back((zxid, payload)),
                Packet::Commit { zxid } | Packet::CommitAndActivate { zxid, .. } => log.commit(zxid)?,
                Packet::Inform { zxid, payload } | Packet::InformAndActivate { zxid, payload, .. } => log.append(zxid, &payload)?,
                Packet::NewLeader { epoch, .. } => break epoch,
                _ => {}
            }
        };
        log.log.roll()?;
        self.send(&Packet::Ack { zxid: epoch.zxid() }).map_err(lost)?;
        while self.packet().map_err(lost)? != Packet::UpToDate {}
        Ok(epoch)
    }

    /// Receives the snapshot that follows a SNAP packet, and replaces the directory's data with it.
    fn snapshot(&mut self, zxid: Zxid, options: &RecoveryOptions, lost: &impl Fn(io::Error) -> BackupError) -> Result<()> {
        let fs = Arc::new(RealFileSystem);
        let limit = FIELD_BYTES_MAX as u32;
        let mut receiver = SnapshotReceiver::new(fs, &options.snap_dir, zxid, Compression::None, limit)?;
        let mut bytes = 0;
        loop {
            let received = receiver.write(&self.input[self.start..]).map_err(BackupError::new)?;
            self.start += received.consumed;
            bytes += received.consumed as u64;
            if bytes / STATUS_BYTES != (bytes - received.consumed as u64) / STATUS_BYTES {
                console::status(format_args!("received {} MB from {}", bytes / 1_000_000, self.host));
            }
            if received.is_complete {
                break;
            }
            self.read().map_err(lost)?;
        }
        let received = receiver.finish().ok_or_else(|| BackupError::new("the snapshot is not complete"))?;
        Ok(received.install(options)?)
    }
}

/// Log of the transactions that follow a snapshot, once they are committed.
struct Committed {
    log: TxnLog,
    proposed: VecDeque<(Zxid, Bytes)>,
    waiting_bytes: usize,
}

impl Committed {
    fn new(dir: &Path, last: Zxid) -> Self {
        let log = TxnLog::new(Arc::new(RealFileSystem), dir.to_path_buf(), LOG_OPTIONS, last);
        Self { log, proposed: VecDeque::new(), waiting_bytes: 0 }
    }

    fn commit(&mut self, up_to: Zxid) -> Result<()> {
        while let Some((zxid, payload)) = self.proposed.pop_front_if(|(zxid, _)| *zxid <= up_to) {
            self.append(zxid, &payload)?;
        }
        Ok(())
    }

    /// Appends a txn, unless the leader has resent one that the snapshot or log already contains.
    fn append(&mut self, zxid: Zxid, payload: &[u8]) -> Result<()> {
        if zxid <= self.log.last_zxid() {
            return Ok(());
        }
        self.log.append(zxid, payload)?;
        self.waiting_bytes += payload.len();
        if self.waiting_bytes >= BATCH_BYTES {
            self.log.commit()?;
            self.waiting_bytes = 0;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_voters_can_lead() {
        let text = "server.1=zk1:2888:3888:participant;0.0.0.0:2181\nserver.2=0.0.0.0:2889:3889:participant\n\
                    server.3=zk3:2888:3888:observer\nserver.4=[::1]:2890:3890\nversion=0";
        let names = |asked| voters(text, asked).iter().map(Host::to_string).collect::<Vec<_>>();
        assert_eq!(names(Some("10.0.0.2")), ["zk1:2888", "10.0.0.2:2889", "[::1]:2890"]);
        assert_eq!(voters("", None), []);
    }

    #[test]
    fn only_committed_transactions_are_logged() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut log = Committed::new(dir.path(), Zxid(5));
        for zxid in 4..9 {
            log.proposed.push_back((Zxid(zxid), Bytes::from_static(b"txn")));
        }
        log.commit(Zxid(7)).expect("writable");
        assert_eq!((log.log.last_zxid(), log.proposed.len()), (Zxid(7), 1));
    }
}
