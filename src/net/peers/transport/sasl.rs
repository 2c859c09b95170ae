//! SASL authentication between servers. The exchange follows the greeting on the election port, and precedes the first packet on the quorum
//! and observer master ports (docs/protocol/quorum.md §2.6).

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, io};

use bytes::{Buf, BytesMut};
use paddock_sasl::quorum::{MAGIC, Packet, QuorumLogin, Status};
use paddock_sasl::{Error, Port, Step};
use parking_lot::Mutex;
use tokio::io::AsyncReadExt;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::config::HostPort;
use crate::findings::{self, Code};
use crate::net::peers::settings::PeerSettings;
use crate::net::socket::{Socket, SocketReader};

/// How long to wait for a peer to start SASL when authentication is optional. A peer without SASL may send nothing until it has a vote.
const OPTIONAL_LOGIN_WAIT: Duration = Duration::from_secs(2);
const READ_BYTES: usize = 4 << 10;

/// Called whenever a connecting server fails authentication.
pub(crate) type OnRefusal = Box<dyn Fn(IpAddr, &Error) + Send + Sync>;

/// The SASL credentials and authorization state for connections to other servers.
pub struct PeerSasl {
    login: Arc<QuorumLogin>,
    member_hosts: Mutex<Vec<String>>,
    on_refusal: OnRefusal,
}

impl fmt::Debug for PeerSasl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.login.server.mechanism())
    }
}

/// A connection during SASL authentication. Bytes received after the exchange remain in `input`.
pub(in crate::net::peers) struct Channel<'a> {
    pub(in crate::net::peers) socket: &'a Socket,
    pub(in crate::net::peers) reader: &'a mut SocketReader,
    pub(in crate::net::peers) input: &'a mut BytesMut,
}

impl PeerSasl {
    /// Creates the SASL state from the credentials in `login`.
    #[must_use]
    pub(crate) fn new(login: Arc<QuorumLogin>, on_refusal: OnRefusal) -> Self {
        Self { login, member_hosts: Mutex::default(), on_refusal }
    }

    /// Sets the hosts whose Kerberos principals are authorized. The list must include observers (ZOOKEEPER-4886).
    pub(in crate::net::peers) fn set_members<'a>(&self, hosts: impl Iterator<Item = &'a str>) {
        let hosts: Vec<String> = hosts.map(str::to_owned).collect();
        if let Some(learner) = &self.login.learner {
            hosts.iter().for_each(|host| learner.prefetch(host));
        }
        *self.member_hosts.lock() = hosts;
    }

    async fn check(&self, channel: &mut Channel<'_>) -> Result<(), Error> {
        let mut exchange = self.login.server.start();
        let (user, token) = loop {
            match exchange.step(&channel.receive().await?.token.unwrap_or_default())? {
                Step::Challenge(token) => channel.send(Packet::in_progress(token)).await?,
                Step::Done(user, token) => break (user, token),
            }
        };
        let login = Arc::clone(&self.login);
        let hosts = self.member_hosts.lock().clone();
        spawn_blocking(move || login.authorize(&user, &hosts)).await.map_err(io::Error::from)??;
        channel.send(Packet { status: Status::Success, token }).await
    }

    async fn log_in(&self, channel: &mut Channel<'_>, host: String, limit: Duration) -> Result<(), Error> {
        // The peer waits only for `limit`. If the Kerberos KDC takes longer to issue a ticket, the next connection attempt uses that
        // ticket.
        let deadline = Some(Instant::now() + limit);
        let login = Arc::clone(&self.login);
        let started = spawn_blocking(move || login.learner.as_ref().map(|learner| learner.start_before(Port::Quorum, &host, deadline)));
        let Some((mut exchange, token)) = started.await.map_err(io::Error::from)?.transpose()? else { return Ok(()) };
        let steps = async {
            let mut next = Some(Packet::in_progress(token));
            while let Some(packet) = next {
                channel.send(packet).await?;
                next = channel.receive().await?.answer(&mut exchange)?;
            }
            Ok(())
        };
        timeout(limit, steps).await.unwrap_or_else(|_| Err(timeout_error()))
    }
}

impl Channel<'_> {
    /// Authenticates an incoming connection as configured, and returns whether the connection may proceed.
    pub(in crate::net::peers) async fn admit(mut self, settings: &PeerSettings, address: SocketAddr, limit: Duration) -> bool {
        let Some(sasl) = &settings.sasl else { return true };
        let first_bytes = async { while self.input.len() < MAGIC.len() && self.read().await {} };
        let _ = timeout(if sasl.login.is_required { limit } else { OPTIONAL_LOGIN_WAIT }, first_bytes).await;
        let error = if self.input.starts_with(&MAGIC) {
            let Err(error) = timeout(limit, sasl.check(&mut self)).await.unwrap_or_else(|_| Err(timeout_error())) else { return true };
            let _ = timeout(limit, self.send(Packet { status: Status::Error, token: Some(Vec::new()) })).await;
            error
        } else if sasl.login.is_required && !self.input.is_empty() {
            Error::new("the peer does not authenticate; set quorum.auth.enableSasl and quorum.auth.learnerRequireSasl to true there")
        } else {
            // A health check that connects without sending anything is not reported as an authentication failure.
            return !sasl.login.is_required;
        };
        (sasl.on_refusal)(address.ip(), &error);
        let user = error.user().map(|user| format!(" as \"{user:.200}\"")).unwrap_or_default();
        findings::count(Code::PeerRejected, &format!("SASL authentication of the server {address}{user} failed: {error}"));
        false
    }

    /// Authenticates to the server at `addresses`, if this server is configured to do so. As in ZooKeeper, the host of the last address
    /// determines the peer's principal.
    pub(in crate::net::peers) async fn log_in(
        mut self,
        settings: &PeerSettings,
        addresses: &[HostPort],
        limit: Duration,
    ) -> io::Result<()> {
        let Some(sasl) = &settings.sasl else { return Ok(()) };
        let Some(address) = addresses.last() else { return Ok(()) };
        let Err(error) = sasl.log_in(&mut self, address.host.clone(), limit).await else { return Ok(()) };
        Err(io::Error::new(io::ErrorKind::PermissionDenied, format!("cannot authenticate with SASL: {error}")))
    }

    /// Reads more input. Returns false if the connection has closed or failed.
    async fn read(&mut self) -> bool {
        self.input.reserve(READ_BYTES);
        matches!(self.reader.read_buf(self.input).await, Ok(1..))
    }

    async fn receive(&mut self) -> Result<Packet, Error> {
        loop {
            if let Some((packet, length)) = Packet::decode(self.input)? {
                self.input.advance(length);
                return Ok(packet);
            } else if !self.read().await {
                return Err(Error::new("the other server closed the connection; see its log, and its quorum.auth.enableSasl"));
            }
        }
    }

    async fn send(&self, packet: Packet) -> Result<(), Error> {
        Ok(self.socket.write_all(&packet.encode()).await?)
    }
}

fn timeout_error() -> Error {
    Error::new("the other server did not answer in time")
}
