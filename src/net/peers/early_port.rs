//! Opens the election port while the server still loads its data, which can take minutes.
//!
//! Empty members take an open election port as the sign of a running voter, and wait for its vote (`zab/election/first_start.rs`). The
//! sockets are handed over without being closed, because a single refused connection would end that wait. Connections are closed at once,
//! so that the backlog cannot fill up and no election waits for this server.

use std::sync::Arc;

use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::sleep;

use super::limits::RESOURCE_PAUSE;
use super::settings::{PeerSettings, election_addresses};
use super::transport::endpoints;
use super::transport::names::Names;

/// The election port of a server that cannot vote yet. It closes when this value is dropped.
pub(crate) struct EarlyPort {
    stop: oneshot::Sender<()>,
    task: JoinHandle<Vec<TcpListener>>,
}

impl EarlyPort {
    /// Binds the port in the background. A failure is left to `Peers::start`, which retries and reports it.
    pub(crate) fn open(settings: PeerSettings, runtime: &Handle) -> Self {
        let (stop, stopped) = oneshot::channel();
        Self { stop, task: runtime.spawn(hold(settings, stopped)) }
    }

    /// Returns the listeners, or none if they have not been bound.
    pub(crate) async fn into_listeners(self) -> Vec<TcpListener> {
        drop(self.stop);
        self.task.await.unwrap_or_default()
    }
}

async fn hold(settings: PeerSettings, mut stopped: oneshot::Receiver<()>) -> Vec<TcpListener> {
    let Some(addresses) = settings.members.get(&settings.server_id).map(|own| election_addresses(own)) else { return Vec::new() };
    let names = Names::new(Arc::clone(&settings.resolver));
    let bound = tokio::select! {
        bound = endpoints::listen(&names, &addresses, settings.listens_on_all_ips) => bound.unwrap_or_default(),
        _ = &mut stopped => return Vec::new(),
    };
    let listeners: Vec<_> = bound.into_iter().map(Arc::new).collect();
    let mut tasks: JoinSet<_> = listeners.iter().cloned().map(close_connections).collect();
    let _ = stopped.await;
    tasks.shutdown().await;
    listeners.into_iter().filter_map(Arc::into_inner).collect()
}

async fn close_connections(listener: Arc<TcpListener>) {
    loop {
        if listener.accept().await.is_err() {
            sleep(RESOURCE_PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::AsyncReadExt;
    use tokio::net::TcpStream;

    use super::*;
    use crate::config::{Config, MemberAddress};
    use crate::ids::ServerId;

    #[tokio::test]
    async fn the_port_closes_each_connection_and_stays_open_when_it_is_handed_over() {
        let port = paddock_test_ports::free_port();
        let mut settings = PeerSettings::new(&Config::default(), ServerId(1));
        settings.members.insert(ServerId(1), vec![MemberAddress { host: "127.0.0.1".to_owned(), quorum_port: 1, election_port: port }]);
        let early = EarlyPort::open(settings, &Handle::current());
        let connect = || TcpStream::connect(("127.0.0.1", port));
        let first = tokio::time::timeout(Duration::from_secs(60), async {
            loop {
                match connect().await {
                    Ok(stream) => break stream,
                    Err(_) => sleep(Duration::from_millis(10)).await,
                }
            }
        });
        assert_eq!(first.await.expect("the port opens").read(&mut [0]).await.expect("an orderly close"), 0);
        let listeners = early.into_listeners().await;
        let second = connect().await.expect("the port is still open");
        assert_eq!(listeners[0].accept().await.expect("a connection").1, second.local_addr().expect("connected"));
    }
}
