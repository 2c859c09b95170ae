//! This server's side of TLS connections with clients or other servers. It detects whether a connection uses TLS, runs each handshake with
//! the most recently loaded certificates, and logs failed handshakes.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use paddock_tls::Tls;
use paddock_tls::rustls::Connection;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::handshake;
use super::session::Decrypter;
use crate::config::SslSettings;
use crate::findings::{self, Code};

/// The first byte of a TLS handshake. No plaintext client frame, four-letter word, election greeting or quorum packet starts with it.
const HANDSHAKE_RECORD: u8 = 22;

/// The kinds of connection that a port accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Incoming {
    /// Plain connections only.
    Plain,
    /// Both plaintext and TLS connections (port unification).
    Unified,
    /// TLS only.
    Tls,
}

/// The key store, trust store and settings configured by either `ssl.*` or `ssl.quorum.*`.
#[derive(Debug)]
pub(crate) struct TlsEndpoint {
    stores: Arc<Tls>,
    detection_timeout: Duration,
    /// Whether the certificate of a connecting host must name that host.
    pub(in crate::net) verifies_connecting_host: bool,
}

impl TlsEndpoint {
    /// An endpoint that uses what `stores` holds at the time of each handshake.
    #[must_use]
    pub(crate) fn new(stores: Arc<Tls>, settings: &SslSettings) -> Self {
        Self {
            stores,
            detection_timeout: Duration::from_millis(settings.detection_timeout_ms.into()),
            verifies_connecting_host: settings.verifies_connecting_host(),
        }
    }

    /// Whether an accepted connection begins with TLS. No byte is consumed.
    ///
    /// # Errors
    /// When a plaintext connection arrives on a TLS-only port. The error is `NotConnected` if the peer sends nothing, as health checks do.
    pub(in crate::net) async fn detect(&self, stream: &TcpStream, incoming: Incoming) -> io::Result<bool> {
        if incoming == Incoming::Plain {
            return Ok(false);
        }
        let mut first = [0];
        match (timeout(self.detection_timeout, stream.peek(&mut first)).await, incoming) {
            (Ok(Ok(1)), _) if first == [HANDSHAKE_RECORD] => Ok(true),
            (Ok(Ok(1)) | Err(_), Incoming::Unified) => Ok(false),
            // An HTTP request starts with a capital letter, unlike the first message of any ZooKeeper client or server.
            (Ok(Ok(1)), _) if first[0].is_ascii_uppercase() => Err(io::ErrorKind::Unsupported.into()),
            (Ok(Ok(1)), _) => Err(io::Error::other("plain text on a port for TLS: turn on TLS at the other end")),
            _ => Err(io::ErrorKind::NotConnected.into()),
        }
    }

    /// Performs the server side of the TLS handshake.
    pub(in crate::net) async fn accept(&self, stream: &TcpStream) -> io::Result<Decrypter> {
        // Box the large handshake future. Otherwise the connection's task would occupy that much memory for its whole lifetime.
        let handshake = Box::pin(self.establish(self.stores.accept()?, stream));
        handshake.await
    }

    /// Performs the client side of the TLS handshake. `host` is the name or address that the peer's certificate must match.
    pub(in crate::net) async fn connect(&self, stream: &TcpStream, host: &str) -> io::Result<Decrypter> {
        self.establish(self.stores.connect(host)?, stream).await
    }

    /// Completes the handshake and the revocation check. If a revocation list is still being downloaded, waits for it asynchronously,
    /// before any of the peer's data is used.
    async fn establish(&self, connection: Connection, stream: &TcpStream) -> io::Result<Decrypter> {
        let connection = handshake::complete(connection, stream).await?;
        loop {
            match self.stores.poll_revocation(&connection) {
                Poll::Ready(checked) => return checked.map(|()| Decrypter::new(connection)),
                Poll::Pending => sleep(Tls::POLL_PAUSE).await,
            }
        }
    }

    /// Describes a failed handshake, and names the settings that apply to it.
    pub(in crate::net) fn describe(&self, address: SocketAddr, error: &io::Error) -> String {
        let prefix = &self.stores.options().prefix;
        let switch = if prefix.contains("quorum") { "sslQuorum" } else { "secureClientPort" };
        format!("TLS handshake failed with {address}: {}. The settings are {switch} and {prefix}*", paddock_tls::explain(error))
    }

    /// Reports a failed handshake on an accepted connection. Returns false, and reports nothing, if the peer never started a handshake.
    pub(in crate::net) fn report(&self, code: Code, address: SocketAddr, error: &io::Error) -> bool {
        match error.kind() {
            io::ErrorKind::NotConnected => return false,
            // Some load balancers probe a port with HTTP, or by starting a handshake and disconnecting.
            io::ErrorKind::Unsupported | io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe => {
                tracing::debug!(%address, %error, "the peer abandoned its TLS handshake");
            }
            _ => findings::count(code, &self.describe(address, error)),
        }
        true
    }
}

#[cfg(test)]
impl TlsEndpoint {
    /// An endpoint that has a certificate for `localhost`, and trusts it.
    pub(in crate::net) fn for_localhost() -> Self {
        let store = Some(paddock_tls::Store {
            path: concat!(env!("CARGO_MANIFEST_DIR"), "/crates/tls/fixtures/openssl/good.pem").into(),
            ..paddock_tls::Store::default()
        });
        let options = paddock_tls::Options { key_store: store.clone(), trust_store: store, ..paddock_tls::Options::new("ssl.") };
        Self { stores: Arc::new(Tls::load(options).expect("loads")), detection_timeout: Duration::ZERO, verifies_connecting_host: false }
    }
}
