//! Probe of the leader's host: its kernel accepts a connection even while its process is paused. Nothing is sent, so TLS and SASL play no part.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// Connections that one probe begins, evenly spaced. TCP itself repeats a lost SYN only after a second.
const ATTEMPTS: u32 = 6;

/// Whether no connection to `address` is accepted within `limit`. Each attempt has its own pause, so a stall of this process uses up one at most.
pub(super) async fn is_host_gone(address: SocketAddr, limit: Duration) -> bool {
    let mut attempts = JoinSet::new();
    for _ in 0..ATTEMPTS {
        attempts.spawn(async move { TcpStream::connect(address).await.is_err_and(|error| is_remote(&error)) });
        sleep(limit / ATTEMPTS).await;
        while let Some(has_failed) = attempts.try_join_next() {
            if !has_failed.unwrap_or(false) {
                return false;
            }
        }
    }
    true
}

/// Whether the error tells of the other host. A lack of file descriptors, for one, does not.
fn is_remote(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable | ErrorKind::TimedOut)
}
