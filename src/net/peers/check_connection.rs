//! Both ends of a check connection, which tries a voter's port with the same DNS, TLS and SASL code as a failover
//! (docs/protocol/quorum.md §2.8).
//!
//! The replica never learns of such a connection, and it replaces no established one. ZooKeeper would log it as an
//! error, so a caller must first get the target's token from [`Peers::expect_check`] on that server.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::AsyncReadExt;
use tokio::time::{sleep, timeout};

use super::Peers;
use super::diagnosis::explain;
use super::election::handshake::Greeting;
use super::election::links::ElectionLinks;
use super::quorum::links::LearnerPort;
use super::transport::endpoints::dial;
use super::transport::sasl::Channel;
use crate::config::HostPort;
use crate::ids::{ServerId, Zxid};
use crate::net::socket::{Socket, SocketReader};
use crate::zab::Packet;

/// The server id in the greeting of a check connection. The real id would make the target close its election connection.
pub(super) const CHECK_SID: ServerId = ServerId(i64::MAX - 1);
/// The type of the request packet, whose zxid field holds the sender's id.
pub(super) const CHECK_PACKET: i32 = i32::from_be_bytes(*b"PDKC");
/// The reply exceeds any MTU, because synchronization fails on a path that drops large packets.
const REPLY_BYTES: usize = 10_000;
/// How long a follower keeps its quorum port open for a check connection that does not arrive.
const OPEN_TIME: Duration = Duration::from_secs(8);
/// How long a follower waits for its quorum port to open. If the port stays closed, the check fails as a failover would.
const BIND_TIME: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CheckedPort {
    Quorum,
    Election,
}

impl Peers {
    pub(crate) fn own_id(&self) -> ServerId {
        self.election.settings.server_id
    }

    /// Identifies the current election connection to `sid`, if there is one.
    pub(crate) fn election_link_number(&self, sid: ServerId) -> Option<u64> {
        let peer = self.election.peer(sid)?;
        let state = peer.state.lock();
        state.link.as_ref().map(|link| link.number)
    }

    /// Opens the quorum port until `checker` has connected, and returns the token with which this process replies to check connections.
    /// Returns `None` if this server neither leads nor follows.
    pub(crate) async fn expect_check(&self, checker: ServerId) -> Option<u64> {
        let since = self.quorum.open_for_check(checker)?;
        let quorum = Arc::clone(&self.quorum);
        tokio::spawn(async move {
            sleep(OPEN_TIME).await;
            quorum.close_after_check(checker, since);
        });
        let mut is_bound = self.quorum.watch_port(LearnerPort::Quorum)?;
        drop(timeout(BIND_TIME, is_bound.wait_for(|is_bound| *is_bound)).await);
        Some(self.election.check_token)
    }

    /// Connects to a port of the server `sid`, and expects its `token`. The error is a text for operators.
    pub(crate) async fn check_port(&self, sid: ServerId, port: CheckedPort, token: u64, limit: Duration) -> Result<(), String> {
        let (name, addresses) = match port {
            CheckedPort::Quorum => ("quorum", self.quorum.addresses_of(sid)),
            CheckedPort::Election => ("election", self.election.peer(sid).map(|peer| peer.state.lock().addresses()).unwrap_or_default()),
        };
        let cause = match request_token(&self.election, &addresses, port, limit).await {
            Ok(reply) if reply.starts_with(&token.to_be_bytes()) => return Ok(()),
            Ok(_) => "another server answered. Check the server.N line and DNS".to_owned(),
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                "connection refused. Check the firewall and the address, and that the server can listen on this port".to_owned()
            }
            Err(error) => explain(&error),
        };
        Err(format!("the {name} port of server {sid} at {}: {cause}", self.election.names.describe(&addresses)))
    }
}

async fn request_token(election: &ElectionLinks, addresses: &[HostPort], port: CheckedPort, limit: Duration) -> io::Result<Vec<u8>> {
    let settings = &election.settings;
    let connected = dial(&election.names, addresses, settings.outgoing_tls(), limit).await?;
    let (socket, mut reader) = Socket::new(connected, &election.event_loop)?;
    let exchange = async {
        if port == CheckedPort::Election {
            let greeting = Greeting { sid: CHECK_SID, addresses: election.own_addresses() };
            socket.write_all(&greeting.encode(settings.is_multi_address)).await?;
        }
        let mut input = BytesMut::new();
        Channel { socket: &socket, reader: &mut reader, input: &mut input }.log_in(settings, addresses, limit).await?;
        // On the election port, this packet only ends the target's wait for optional authentication.
        let mut request = Vec::new();
        Packet::Unknown { type_code: CHECK_PACKET, zxid: Zxid(settings.server_id.0), data: None }.encode(&mut request);
        socket.write_all(&request).await?;
        let mut reply = vec![0; REPLY_BYTES];
        AsyncReadExt::chain(&input[..], &mut reader).read_exact(&mut reply).await?;
        Ok::<_, io::Error>(reply)
    };
    let silence = "the port accepted the connection, but its reply did not arrive. Check for packet loss and for differing MTUs";
    timeout(limit, exchange).await.unwrap_or_else(|_| Err(io::Error::other(silence)))
}

/// Replies to a check connection that has passed authentication, and closes it.
pub(super) async fn reply(election: &ElectionLinks, socket: Socket, reader: SocketReader) {
    let mut reply = election.check_token.to_be_bytes().to_vec();
    reply.resize(REPLY_BYTES, 0);
    // The checking server reports a failure.
    let _ = timeout(OPEN_TIME, socket.write_all(&reply)).await;
    // Let the checking server close first. It may still be sending its request, and a reset would discard the reply.
    reader.drain(OPEN_TIME).await;
}
