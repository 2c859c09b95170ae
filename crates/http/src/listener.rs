//! Listens on an HTTP port and limits the number of its connections.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use smart_default::SmartDefault;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::guard::Guard;
use crate::{Handler, Https, connection};

/// Pause after a failed accept: the process is probably out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How a port is served.
#[derive(Clone, SmartDefault)]
pub struct Options {
    /// The timeout for a TLS handshake, for the request headers, for a buffered body, and for each chunk of a streamed body or response.
    #[default(Duration::from_secs(30))]
    pub idle_timeout: Duration,
    /// Names that the operator allows in `Host`: exact, `*.domain` or `*`.
    pub allowed_hosts: Vec<String>,
    /// Names that this server is known to have.
    pub own_hosts: Vec<String>,
    /// Paths that non-browser clients, such as load balancers, may request with any `Host`.
    pub probe_paths: &'static [&'static str],
    /// The connection limit. At the limit, a new connection evicts an existing one.
    #[default(512)]
    pub connections_max: usize,
    /// `None` on a port without TLS.
    pub https: Option<Arc<dyn Https>>,
}

/// What the connections of a port share.
pub(crate) struct Port {
    pub(crate) options: Options,
    pub(crate) guard: Guard,
    pub(crate) handler: Arc<dyn Handler>,
}

/// When a connection became idle, or `None` while it serves a request.
pub(crate) type IdleSince = Arc<Mutex<Option<Instant>>>;

pub(crate) async fn accept(listener: TcpListener, options: Options, handler: Arc<dyn Handler>) {
    let is_loopback = listener.local_addr().is_ok_and(|address| address.ip().is_loopback());
    let port = Arc::new(Port { guard: Guard::new(&options, is_loopback), options, handler });
    let mut open: Vec<(IdleSince, JoinHandle<()>)> = Vec::new();
    loop {
        let (socket, mut peer) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::debug!(%error, "cannot accept an HTTP connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        peer.set_ip(peer.ip().to_canonical());
        open.retain(|(_, task)| !task.is_finished());
        if open.len() >= port.options.connections_max.max(1) {
            // Evict the connection that has been idle longest, because refusing new ones would let idle connections lock out health probes.
            // If all are busy, evict the newest, which loses the least work.
            let idlest = open.iter().enumerate().filter_map(|(index, (since, _))| Some(((*since.lock())?, index))).min();
            open.remove(idlest.map_or(open.len() - 1, |(_, index)| index)).1.abort();
        }
        let idle_since = Arc::new(Mutex::new(Some(Instant::now())));
        open.push((Arc::clone(&idle_since), tokio::spawn(connection::serve(Arc::clone(&port), socket, peer, idle_since))));
        tokio::task::yield_now().await;
    }
}
