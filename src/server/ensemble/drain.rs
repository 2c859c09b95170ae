//! Shuts an ensemble member down gracefully. The server closes its client ports, transfers leadership, and disconnects its clients
//! gradually so that they do not all reconnect at once.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::Ensemble;
use super::leader_transfer;
use crate::replica::Input;
use crate::server::node::Node;
use crate::zab::{self, ServerState};

/// Maximum interval between two client disconnects during graceful shutdown, so that a server with few clients stops quickly.
const SPACING_MAX: Duration = Duration::from_millis(5);
/// How long graceful shutdown waits for already accepted connections to establish their sessions.
const LAST_HANDSHAKES: Duration = Duration::from_millis(500);
/// How long graceful shutdown waits for outstanding replies after the last scheduled client disconnect.
const LAST_REPLIES: Duration = Duration::from_secs(1);
/// Time for the last client to read its reply. Exiting earlier could reset the TCP connection and discard that reply.
const LAST_READ: Duration = Duration::from_millis(20);
const POLL: Duration = Duration::from_millis(2);

/// Transfers leadership and disconnects the clients over at most `time` (`paddock.drainTimeMs`). Returns when the server may stop.
pub(in crate::server) async fn drain(node: &Node, time: Duration) {
    let Some(ensemble) = node.ensemble.as_ref().filter(|ensemble| ensemble.peers.get().is_some() && !time.is_zero()) else { return };
    node.table.begin_draining();
    node.client_ports.send_modify(|ports| ports.is_draining = true);
    node.submit(vec![Input::Zab(zab::Input::Leaving)]);
    hand_over(node, ensemble).await;
    let _ = timeout(LAST_HANDSHAKES, last_handshakes(node)).await;
    if close_connections(node, ensemble, time).await {
        // This server may have been elected meanwhile, or a lagging follower may now be ready to take over.
        hand_over(node, ensemble).await;
    }
}

/// Waits until the ports are closed, and the connections that they have accepted have begun their sessions.
async fn last_handshakes(node: &Node) {
    node.client_ports.closed().await;
    while node.table.all().iter().any(|connection| connection.awaits_handshake()) {
        sleep(POLL).await;
    }
}

/// Whether this server has a leader or lost it only a moment ago. If not, there is no reason to disconnect clients gradually.
fn has_leader(node: &Node, ensemble: &Ensemble) -> bool {
    let status = ensemble.status();
    status.serving.is_some() || status.awaits_leader(node.clock.now().monotonic_ms)
}

async fn hand_over(node: &Node, ensemble: &Ensemble) {
    if ensemble.status().serving != Some(ServerState::Leading) || !node.is_current(node.clock.now().monotonic_ms) {
        return;
    }
    if let Err(failure) = leader_transfer::begin(node, None).await {
        return tracing::info!(reason = %failure, "leadership transfer before shutdown failed: the other servers will elect a leader");
    }
    // Stay until the new leader is established, because it may need this server for its quorum.
    while ensemble.status().serving.is_none() && has_leader(node, ensemble) {
        sleep(POLL).await;
    }
}

/// Closes the client connections, spread over at most `time`. Returns false if there are no clients or there is no leader.
async fn close_connections(node: &Node, ensemble: &Ensemble, time: Duration) -> bool {
    let mut open = node.table.all();
    open.retain(|connection| connection.has_client());
    if open.is_empty() || !has_leader(node, ensemble) {
        return false;
    }
    let count = open.len() as u32;
    let began = Instant::now();
    let spacing = SPACING_MAX.min(time / count);
    tracing::info!(count, within_ms = (spacing * count).as_millis() as u64, "closing client connections before shutdown");
    // Shuffle, because adjacent connections often belong to one application, which should not lose all of them at once.
    fastrand::shuffle(&mut open);
    let mut due = Vec::new();
    let mut closing = Vec::new();
    while !(open.is_empty() && due.is_empty() && closing.is_empty()) {
        if !has_leader(node, ensemble) || began.elapsed() > spacing * count + LAST_REPLIES {
            tracing::info!(count = open.len() + due.len() + closing.len(), "closing the remaining client connections at once");
            break;
        }
        while !open.is_empty() && began.elapsed() >= spacing * (count - open.len() as u32) {
            due.extend(open.pop());
        }
        closing.extend(due.extract_if(.., |connection| connection.close_between_requests()));
        closing.retain(|connection| connection.has_client());
        sleep(POLL).await;
    }
    sleep(LAST_READ).await;
    tracing::info!("client connections are closed");
    true
}
