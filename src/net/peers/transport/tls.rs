//! TLS on the election, quorum and observer master ports.
//!
//! | `sslQuorum` | `portUnification` | connects with | accepts |
//! |---|---|---|---|
//! | false | true | plain | both |
//! | true | true | TLS | both |
//! | true | false | TLS | TLS |

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use paddock_tls::Tls;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::host_check::HostCheck;
use crate::config::TlsSettings;
use crate::findings::Code;
use crate::net::peers::election::links::ElectionLinks;
use crate::net::peers::limits::CLOSE_WAIT;
use crate::net::socket::{Socket, SocketReader};
use crate::net::tls::{Incoming, TlsEndpoint};

/// The TLS configuration for connections to other servers.
#[derive(Clone, Debug)]
pub struct PeerTls {
    endpoint: Arc<TlsEndpoint>,
    incoming: Incoming,
    connects_with_tls: bool,
}

impl PeerTls {
    /// Creates the configuration from the `ssl.quorum.*` key store, trust store and settings.
    #[must_use]
    pub(crate) fn new(stores: Arc<Tls>, settings: &TlsSettings) -> Self {
        let incoming = if settings.quorum_port_unification { Incoming::Unified } else { Incoming::Tls };
        Self { endpoint: Arc::new(TlsEndpoint::new(stores, &settings.quorum)), incoming, connects_with_tls: settings.ssl_quorum }
    }

    /// The endpoint for connections that this server makes, if they use TLS.
    pub(in crate::net::peers) fn outgoing(&self) -> Option<&Arc<TlsEndpoint>> {
        self.connects_with_tls.then_some(&self.endpoint)
    }
}

/// Performs the TLS handshake on an accepted connection, if it uses TLS, and returns the socket. Returns `None` if the handshake fails or
/// takes longer than `limit`.
pub(in crate::net::peers) async fn accept(
    election: &ElectionLinks,
    stream: TcpStream,
    address: SocketAddr,
    limit: Duration,
) -> Option<(Socket, SocketReader)> {
    // This fails only on a broken connection, which the next read detects.
    let _ = stream.set_nodelay(true);
    let socket_of = |connected| {
        Socket::new(connected, &election.event_loop)
            .inspect_err(|error| tracing::warn!(%address, %error, "cannot poll one more socket"))
            .ok()
    };
    let Some(PeerTls { endpoint, incoming, .. }) = &election.settings.tls else { return socket_of((stream, None)) };
    let mut tls = None;
    let handshake = async {
        if endpoint.detect(&stream, *incoming).await? {
            tls = Some(endpoint.accept(&stream).await?);
        }
        match tls.as_ref().filter(|_| endpoint.verifies_connecting_host).and_then(|tls| tls.session().peer_certificate()) {
            Some(certificate) => HostCheck(Arc::clone(&election.names)).verify(&certificate, address.ip()).await,
            None => Ok(()),
        }
    };
    let Err(error) = timeout(limit, handshake).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) else {
        return socket_of((stream, tls));
    };
    endpoint.report(Code::PeerRejected, address, &error);
    let (socket, reader) = socket_of((stream, tls))?;
    end(socket, reader).await;
    None
}

/// Closes a connection gracefully, so that the peer receives the last bytes. A TLS peer may still be sending, for example session tickets,
/// and closing a socket with unread input would reset the connection.
pub(in crate::net::peers) async fn end(socket: Socket, reader: SocketReader) {
    socket.end_output();
    reader.drain(CLOSE_WAIT).await;
}
