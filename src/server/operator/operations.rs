//! Implements the admin operations that ZooKeeper offers through JMX. They may block on locks, so they must not run on an async thread.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

use crate::ids::ServerId;
use crate::net::Connection;
use crate::proto::op_code::OpCode;
use crate::replica::{Input, Request};
use crate::server::node::Node;
use crate::session::SessionCell;
use crate::zab;

pub(in crate::server) enum Refused {
    /// The argument is invalid. The text describes the expected form.
    Malformed(&'static str),
    /// The session or server named by the argument is not known here.
    NotFound(&'static str),
}

fn connection(node: &Node, session: &str) -> Result<(Arc<Connection>, Arc<SessionCell>), Refused> {
    let id = crate::admin::sessions::parse_id(session).map_err(|_| Refused::Malformed("a session id, decimal or with 0x"))?;
    let with_session = |connection: Arc<Connection>| connection.session().filter(|cell| cell.id() == id).map(|cell| (connection, cell));
    node.table.all().into_iter().find_map(with_session).ok_or(Refused::NotFound("no client of this server has that session"))
}

fn server_id(id: &str) -> Result<ServerId, Refused> {
    id.parse().map(ServerId).map_err(|_| Refused::Malformed("a server id"))
}

/// Closes a session as if its client had asked for it.
pub(in crate::server) fn terminate_session(node: &Node, session: &str) -> Result<(), Refused> {
    let (connection, session) = connection(node, session)?;
    let request =
        Request { connection: connection.id(), session, xid: 0, op: OpCode::CLOSE_SESSION, body: Bytes::new(), identities: Arc::new([]) };
    // Submit and close under one lock: the client expects no reply, and a request queued after the disconnect would be dropped.
    node.with_replica(|_| {
        node.submit(vec![Input::Request(request)]);
        connection.close();
    });
    Ok(())
}

/// Closes a session's connection. The session stays valid, so the client can reconnect.
pub(in crate::server) fn terminate_connection(node: &Node, session: &str) -> Result<(), Refused> {
    connection(node, session).map(|(connection, _)| connection.close())
}

/// Closes a random `percentage` of the client connections, and returns how many were closed. Their sessions stay valid.
pub(in crate::server) fn shed_connections(node: &Node, percentage: u8) -> usize {
    let mut connections = node.table.all();
    connections.retain(|connection| connection.session().is_some());
    fastrand::shuffle(&mut connections);
    connections.truncate((connections.len() * usize::from(percentage) + 50) / 100);
    connections.iter().for_each(|connection| connection.close());
    connections.len()
}

pub(in crate::server) fn reset_connection(node: &Node, session: &str) -> Result<(), Refused> {
    connection(node, session).map(|(connection, _)| connection.reset_stats())
}

/// Closes the connection to a follower or an observer.
pub(in crate::server) fn terminate_learner(node: &Node, id: &str) -> Result<(), Refused> {
    let id = server_id(id)?;
    let link = node.with_replica(|replica| replica.learner_link(id));
    let peers = node.peers();
    let (link, peers) = link.zip(peers).ok_or(Refused::NotFound("that server is not a learner of this server"))?;
    peers.disconnect_learner(link);
    Ok(())
}

/// Makes this observer reconnect, with the follower `id` as its observer master.
pub(in crate::server) fn set_learner_master(node: &Node, id: &str) -> Result<(), Refused> {
    let id = server_id(id)?;
    node.with_replica(|replica| {
        if replica.learner_master() != Some(id) {
            let refused = Refused::NotFound("this server must be an observer with observerMasterPort, and the target a follower");
            node.submit(vec![Input::Zab(zab::Input::LeaderDisconnected(replica.prefer_master(id).ok_or(refused)?))]);
        }
        Ok(())
    })
}

pub(in crate::server) fn reset_statistic(node: &Node, name: &str) -> Result<(), Refused> {
    let gauges = &node.stats.metrics.gauges;
    match name {
        "latency" => node.stats.server.request_latency.reset(),
        "proposals" => node.ensemble.iter().for_each(|ensemble| ensemble.proposals.reset()),
        "slow_fsyncs" => node.slow_fsync_count.store(0, Relaxed),
        "auth_failed" => gauges.auth_failed_count.set(0),
        "non_mtls" => [&gauges.non_mtls_local_conn_count, &gauges.non_mtls_remote_conn_count].iter().for_each(|count| count.set(0)),
        _ => return Err(Refused::Malformed("latency, proposals, slow_fsyncs, auth_failed or non_mtls")),
    }
    Ok(())
}

/// Ignores digest mismatches until a restart. The digest is still computed, because snapshots and other servers rely on it.
pub(in crate::server) fn disable_digest(node: &Node, _: &str) -> Result<(), Refused> {
    node.ignores_digests.store(true, Relaxed);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Zxid;
    use crate::replica::Effects;
    use crate::server::execute::Execute;
    use crate::server::testing::TestNode;

    #[tokio::test]
    async fn mismatches_count_until_the_digest_is_disabled() {
        let TestNode { node, dir: _dir, .. } = TestNode::member(&tokio::runtime::Handle::current());
        Execute::new(&node, 0).digest_mismatch(Zxid(1), 1, 2);
        assert!(disable_digest(&node, "").is_ok());
        Execute::new(&node, 0).digest_mismatch(Zxid(2), 1, 2);
        assert_eq!(node.stats.metrics.counters.digest_mismatches_count.value(), 1);
    }
}
