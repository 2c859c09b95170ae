//! TLS on client ports: the handshake in front of a connection's task, and the identities that its certificate gives.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use paddock_tls::{Tls, rustls};
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::connection::requests::with_identities;
use super::connection::task;
use super::connection::{Connection, Phase};
use super::handshake_slots::HandshakeSlots;
use crate::config::TlsSettings;
use crate::net::peers::HostCheck;
use crate::net::tls::{Decrypter, Incoming, TlsEndpoint};

/// What the client ports of a server with TLS share.
pub struct ClientTls {
    endpoint: TlsEndpoint,
    slots: HandshakeSlots,
    hosts: HostCheck,
}

impl ClientTls {
    /// TLS with the stores of `ssl.`.
    #[must_use]
    pub fn new(stores: Arc<Tls>, settings: &TlsSettings) -> Self {
        let slots = HandshakeSlots::new(settings.handshakes_max as usize);
        Self { endpoint: TlsEndpoint::new(stores, &settings.client), slots, hosts: HostCheck::for_clients() }
    }

    /// Begins a connection, then starts its task, which also ends one that has failed. It is in the table already, so the limits on
    /// connections count it during its handshake.
    pub(super) fn begin(self: &Arc<Self>, incoming: Incoming, connection: &Arc<Connection>, stream: std::net::TcpStream) {
        if incoming == Incoming::Plain {
            count_plain(connection);
            return task::start(connection, Ok(stream), None);
        }
        match TcpStream::from_std(stream) {
            Ok(stream) => drop(tokio::spawn(Arc::clone(self).negotiate(incoming, Arc::clone(connection), stream))),
            Err(error) => task::start(connection, Err(error), None),
        }
    }

    /// Runs outside the event loop: a handshake computes for a millisecond, and may wait for DNS.
    async fn negotiate(self: Arc<Self>, incoming: Incoming, connection: Arc<Connection>, stream: TcpStream) {
        let mut tls = None;
        connection.state.lock().is_secure = incoming == Incoming::Tls;
        let result = tokio::select! {
            result = self.handshake(incoming, &connection, &stream, &mut tls) => result,
            () = sleep(Duration::from_millis(connection.context.settings.sessionless_timeout_ms)) => Err(io::ErrorKind::TimedOut.into()),
            () = closed(&connection) => Ok(()),
        };
        if let Err(error) = result {
            self.report(&connection, &error);
            connection.state.lock().begin_closing();
        }
        task::start(&connection, stream.into_std(), tls);
    }

    async fn handshake(
        &self,
        incoming: Incoming,
        connection: &Connection,
        stream: &TcpStream,
        tls: &mut Option<Box<Decrypter>>,
    ) -> io::Result<()> {
        let (address, metrics) = (connection.address().ip(), &connection.context.stats.metrics);
        if !self.endpoint.detect(stream, incoming).await? {
            count_plain(connection);
            return Ok(());
        }
        let decrypter = tls.insert(Box::new(self.slots.run(metrics, self.endpoint.accept(stream)).await?));
        let Some(certificate) = decrypter.session().peer_certificate() else { return Ok(()) };
        if self.endpoint.verifies_connecting_host {
            self.hosts.verify(&certificate, address).await?;
        }
        let refusal = |cause| io::Error::new(io::ErrorKind::PermissionDenied, cause);
        let granted = connection.context.settings.auth.certificate_identities(&certificate);
        if granted.is_empty() {
            return Err(refusal("its certificate lacks the name that X509AuthenticationProvider.identity asks for"));
        }
        let mut state = connection.state.lock();
        state.identities = with_identities(&state.identities, granted).ok_or_else(|| refusal("the name in its certificate is too long"))?;
        Ok(())
    }

    fn report(&self, connection: &Connection, error: &io::Error) {
        if !self.endpoint.report(connection.address(), error) {
            return;
        }
        connection.context.stats.metrics.counters.unsuccessful_handshake.inc();
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
        let is_certificate = matches!(cause, Some(rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented));
        if is_certificate || error.kind() == io::ErrorKind::PermissionDenied {
            connection.context.inbox.login_failed(connection.address().ip(), None, "x509", None, &paddock_tls::explain(error));
        }
    }
}

fn count_plain(connection: &Connection) {
    let gauges = &connection.context.stats.metrics.gauges;
    let is_local = connection.address().ip().is_loopback();
    let count = if is_local { &gauges.non_mtls_local_conn_count } else { &gauges.non_mtls_remote_conn_count };
    count.add(1);
}

/// Waits until another thread closes the connection.
async fn closed(connection: &Connection) {
    while connection.state.lock().phase != Phase::Closed {
        connection.wake.handshake.notified().await;
    }
}
