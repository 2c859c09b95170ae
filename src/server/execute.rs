//! Executes the replies, packets and disk operations that the replica produces. The replica is locked, so disk work is only queued.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use bytes::Bytes;
use foldhash::fast::FixedState;
use parking_lot::MutexGuard;

use super::disk::command::Command;
use super::ensemble::Ensemble;
use super::node::Node;
use crate::admin::Metrics;
use crate::ids::{ConnectionId, SessionId, Zxid};
use crate::net::peers::Outbox;
use crate::net::{Connection, Done, ForeignWrites, Namespaces, namespace};
use crate::proto::event::encode_event;
use crate::proto::txn::Body;
use crate::replica::{CloseCause, Effects, View};
use crate::session::SessionCell;
use crate::tree::acl::AclList;
use crate::tree::apply::Applied;
use crate::tree::watch::{EventType, Watcher};
use crate::zab::{
    ConfigurationChange, DiskOp, FailoverOp, LearnerOp, LinkId, NetworkOp, Packet, RoleChange, SessionPacket, SessionPacketKind,
};

/// The length from which the list of notified connections takes no more duplicates. A shorter list is not worth the check.
const NOTIFIED_UNCHECKED_MAX: usize = 4096;

/// Counts the work that an observer master does for its observers during one batch of inputs.
#[derive(Default)]
struct ObserverWork {
    proposals: u64,
    commits: u64,
    committing: Duration,
}

impl ObserverWork {
    /// Records the metrics. Proposals count as 0 ms because, unlike ZooKeeper, a follower does no work for observers until the commit.
    fn count(&self, metrics: &Metrics) {
        let summaries = &metrics.percentile_summaries;
        if self.proposals > 0 {
            summaries.om_proposal_process_time_ms.record_many(0, self.proposals);
        }
        if self.commits > 0 {
            summaries.om_commit_process_time_ms.record(self.committing.as_millis() as i64);
        }
    }
}

/// The client connections that have new output, to be flushed after the replica lock is released.
#[derive(Default)]
pub(super) struct Touched {
    /// Connections with a reply.
    pub(super) answered: Vec<Arc<Connection>>,
    /// Connections with a watch event. There may be very many.
    pub(super) notified: Vec<Arc<Connection>>,
}

impl Touched {
    fn append(&mut self, mut turn: Self) {
        for (all, new) in [(&mut self.answered, &mut turn.answered), (&mut self.notified, &mut turn.notified)] {
            new.sort_unstable_by_key(|connection| connection.id());
            new.dedup_by_key(|connection| connection.id());
            all.append(new);
        }
    }
}

/// Executes the replica's effects for one batch of inputs, and collects those that must wait until the batch ends.
pub(super) struct Execute<'a> {
    node: &'a Node,
    commands: Vec<Command>,
    to_freeze: Vec<LinkId>,
    touched: Touched,
    /// Watchers that are known to be in `touched`. A new connection in the same slot cannot set a watch before this batch ends.
    notified: Option<HashSet<Watcher, FixedState>>,
    closed: Vec<Arc<Connection>>,
    opened: Vec<(ConnectionId, Arc<SessionCell>)>,
    now_ms: i64,
    done: Done,
    observed: ObserverWork,
    foreign: ForeignWrites,
    /// When the replica began applying the current batch of txns; `None` if the batch is not being timed.
    batch_began: Option<Instant>,
    written: MutexGuard<'a, Namespaces>,
    /// Packets for other servers; `None` on a standalone server.
    outbox: Option<MutexGuard<'a, Outbox>>,
}

impl<'a> Execute<'a> {
    /// `now_ms` is the time at which the batch of inputs began, on the monotonic clock.
    pub(super) fn new(node: &'a Node, now_ms: i64) -> Self {
        Self {
            node,
            commands: Vec::new(),
            to_freeze: Vec::new(),
            touched: Touched::default(),
            notified: None,
            closed: Vec::new(),
            opened: Vec::new(),
            now_ms,
            done: Done::default(),
            observed: ObserverWork::default(),
            foreign: ForeignWrites::default(),
            batch_began: None,
            written: node.written.lock(),
            outbox: node.ensemble.as_ref().map(|ensemble| ensemble.outbox.lock()),
        }
    }

    /// Completes a batch of inputs: queues its disk operations for the log thread, and adds the connections with new output to `touched`.
    /// Returns the learners that need a snapshot.
    pub(super) fn finish(mut self, touched: &mut Touched) -> Vec<LinkId> {
        if let Some(ensemble) = self.node.ensemble.as_ref() {
            self.post(ensemble);
            self.count_logged(ensemble);
        }
        self.node.queue_for_log(std::mem::take(&mut self.commands), self.now_ms);
        self.node.stats.add_done(&self.done);
        self.written.flush(&self.node.stats.metrics);
        self.observed.count(&self.node.stats.metrics);
        // Unregister closed connections first, so that a reconnecting client is answered only after its old connection is gone.
        self.closed.iter().for_each(|connection| connection.leave());
        let is_read_only = self.node.ensemble.as_ref().is_some_and(Ensemble::is_read_only);
        for (connection, session) in std::mem::take(&mut self.opened) {
            self.with(connection, |connection| connection.opened(session, is_read_only));
        }
        touched.append(self.touched);
        self.to_freeze
    }

    fn count_logged(&mut self, ensemble: &Ensemble) {
        let logged = || self.commands.iter().filter_map(Command::appended).map(|(_, payload)| payload);
        let Some(oldest) = logged().next() else { return };
        let mut count = 0;
        for payload in logged() {
            ensemble.proposals.record(payload.len());
            count += 1;
        }
        ensemble.count_proposals(&self.node.stats.metrics, oldest, count);
        if ensemble.serves_observers() {
            self.observed.proposals = count;
        }
    }

    /// Panics on a standalone server, whose replica never produces effects for other servers.
    fn ensemble(&self) -> &'a Ensemble {
        self.node.ensemble.as_ref().unwrap_or_else(|| unreachable!("a standalone server only appends"))
    }

    /// Buffers a packet for another server. Every other network operation must call `post` first, or it would overtake the packet.
    fn send(&mut self, ensemble: &Ensemble, link: LinkId, packet: &Packet) {
        if self.outbox.as_mut().is_some_and(|outbox| outbox.put(link, packet)) {
            self.post(ensemble);
        }
    }

    fn post(&mut self, ensemble: &Ensemble) {
        if let Some(outbox) = &mut self.outbox {
            ensemble.post(outbox);
        }
    }

    fn with(&mut self, id: ConnectionId, act: impl FnOnce(&Connection)) {
        // Consecutive replies are often for the same connection.
        if self.touched.answered.last().is_none_or(|last| last.id() != id) {
            let Some(connection) = self.node.table.get(id) else { return };
            self.touched.answered.push(connection);
        }
        if let Some(connection) = self.touched.answered.last() {
            act(connection);
        }
    }
}

impl Effects for Execute<'_> {
    fn disk(&mut self, op: DiskOp) {
        self.commands.push(Command::Storage(op));
    }

    fn network(&mut self, op: NetworkOp) {
        let ensemble = self.ensemble();
        match op {
            NetworkOp::ToLearner(link, packet @ (Packet::Inform { .. } | Packet::InformAndActivate { .. }))
                if ensemble.serves_observers() =>
            {
                let began = Instant::now();
                self.send(ensemble, link, &packet);
                self.observed.commits += 1;
                self.observed.committing += began.elapsed();
            }
            NetworkOp::ToLearner(link, packet @ (Packet::Diff { .. } | Packet::Trunc { .. })) => {
                self.node.stats.metrics.counters.diff_count.inc();
                self.send(ensemble, link, &packet);
            }
            NetworkOp::ToLearner(link, packet @ Packet::Session(SessionPacket { kind: SessionPacketKind::Revalidate, .. })) => {
                self.node.stats.metrics.counters.revalidate_count.inc();
                self.send(ensemble, link, &packet);
            }
            NetworkOp::ToLearner(link, packet) | NetworkOp::ToLeader(link, packet) => self.send(ensemble, link, &packet),
            on_links => {
                self.post(ensemble);
                ensemble.network(&on_links);
            }
        }
    }

    fn learner(&mut self, op: LearnerOp) {
        let ensemble = self.ensemble();
        self.post(ensemble);
        match op {
            LearnerOp::ReadHistory { link, after, is_optional, is_paddock } => {
                ensemble.read_history(self.node.handle(), link, after, is_optional, is_paddock);
            }
            LearnerOp::TakeSnapshot(link) => self.to_freeze.push(link),
            LearnerOp::StreamSnapshot(link) => {
                self.node.stats.metrics.counters.snap_count.inc();
                ensemble.stream_snapshot(self.node, link);
            }
        }
    }

    fn configuration_changed(&mut self, change: ConfigurationChange) {
        let ensemble = self.ensemble();
        self.post(ensemble);
        ensemble.configuration_changed(self.node, &change);
        self.commands.push(Command::Configuration(change));
    }

    fn failover(&mut self, op: FailoverOp) {
        self.ensemble().failover(&self.node.stats.metrics, op);
    }

    fn role_changed(&mut self, change: RoleChange) {
        let ensemble = self.ensemble();
        self.post(ensemble);
        match change {
            RoleChange::Looking { .. } | RoleChange::Elected { .. } | RoleChange::Stopped => self.close_all(CloseCause::NotKept),
            RoleChange::Discovered { .. } | RoleChange::Serving { .. } => {}
        }
        ensemble.role_changed(&self.node.handle(), change);
    }

    fn reply(&mut self, view: &mut View<'_>, connection: ConnectionId, xid: i32, applied: &Applied<'_>) {
        if self.node.audit.is_on() {
            self.node.audit.replied(connection, xid, applied, view.tree.last_zxid());
        }
        let now_ms = self.now_ms;
        let mut done = std::mem::take(&mut self.done);
        self.with(connection, |connection| connection.complete_write(view, xid, applied, now_ms, &mut done));
        self.done = done;
    }

    fn event(&mut self, watchers: &[Watcher], zxid: Zxid, event: EventType, path: &str, acl: &AclList) {
        let mut frame = Vec::with_capacity(48 + path.len());
        encode_event(&mut frame, zxid, event, path);
        let mut connected = 0;
        let mut sent = 0;
        for &watcher in watchers {
            if let Some(connection) = self.node.table.in_slot(watcher) {
                connected += 1;
                sent += u64::from(connection.event(&frame, acl));
                if self.touched.notified.len() < NOTIFIED_UNCHECKED_MAX || self.notified.get_or_insert_default().insert(watcher) {
                    self.touched.notified.push(connection);
                }
            }
        }
        if connected > 0 {
            self.node.stats.add_event(event, connected, frame.len() - 4);
        }
        self.node.stats.add_sent(sent);
    }

    fn batch_began(&mut self, txns: &[Bytes], wall_ms: i64) {
        let metrics = &self.node.stats.metrics;
        let Some(oldest) = txns.first() else { return };
        if let Some(ensemble) = &self.node.ensemble {
            ensemble.count_commits(metrics, oldest, txns.len() as u64, wall_ms);
        }
        self.batch_began = metrics.is_exported().then(Instant::now);
    }

    fn batch_ended(&mut self) {
        if let Some(began) = self.batch_began.take() {
            self.node.stats.metrics.histograms.apply.record(began.elapsed());
        }
    }

    fn foreign_txn(&mut self, body: &Body<'_>, bytes: usize) {
        self.foreign.count(&self.node.stats.tenants, body, bytes, self.now_ms);
    }

    fn written(&mut self, path: &str, data_bytes: usize) {
        self.written.record(&self.node.stats.metrics, path, path.len() + data_bytes);
    }

    fn ephemeral_deleted(&mut self, session: SessionId, path: &str, zxid: Zxid) {
        self.node.audit.ephemeral_deleted(session, path, zxid);
    }

    fn ttl_znode_changed(&mut self, is_created: bool) {
        let counters = &self.node.stats.metrics.newer;
        if is_created { counters.ttl_node_created_count.inc() } else { counters.ttl_node_deleted_count.inc() }
    }

    fn over_quota(&mut self, path: &str) {
        if let Some(namespace) = namespace(path) {
            self.node.stats.metrics.record_quota_exceeded(namespace);
        }
    }

    fn session_opened(&mut self, connection: ConnectionId, session: Arc<SessionCell>) {
        self.opened.push((connection, session));
    }

    fn read_only_began(&mut self) {
        if let Some(ensemble) = self.node.ensemble.as_ref() {
            ensemble.begin_read_only();
        }
    }

    fn session_refused(&mut self, connection: ConnectionId) {
        self.with(connection, Connection::refused);
    }

    fn close(&mut self, connection: ConnectionId) {
        self.node.audit.connection_closed(connection, self.now_ms);
        if let Some(connection) = self.node.table.get(connection) {
            connection.report_if_silent();
            connection.close();
            self.closed.push(connection);
        }
    }

    fn is_opening(&self, connection: ConnectionId) -> bool {
        self.node.table.get(connection).is_some_and(|connection| connection.is_opening())
    }

    fn begin_handshake(&mut self, id: ConnectionId) {
        if let Some(connection) = self.node.table.get(id) {
            connection.begin_handshake();
        }
    }

    fn hold_handshake(&mut self, id: ConnectionId) {
        self.opened.retain(|&(opened, _)| opened != id);
        self.with(id, Connection::hold_handshake);
    }

    fn suspend(&mut self, id: ConnectionId) {
        let Some(connection) = self.node.table.get(id) else { return };
        if connection.suspend() {
            self.node.audit.suspend(id);
        } else {
            self.closed.push(connection);
        }
    }

    fn unsuspend(&mut self, connection: ConnectionId) {
        self.node.audit.unsuspend(connection);
        self.node.stats.metrics.own.paddock_connections_kept.inc();
        self.with(connection, Connection::unsuspend);
    }

    fn disconnect(&mut self, connection: ConnectionId, cause: CloseCause) {
        self.node.audit.abandon_writes_of(connection);
        if self.node.table.get(connection).is_some() {
            self.node.stats.metrics.connections_closed[cause as usize].inc();
            self.close(connection);
        }
    }

    fn close_all(&mut self, cause: CloseCause) {
        self.node.audit.abandon_unsuspended_writes();
        for connection in self.node.table.all() {
            // The replica cannot have held a handshake that is still in its input queue. It holds or closes that handshake on receipt.
            if connection.is_known_to_replica() && connection.end_service() {
                self.node.stats.metrics.connections_closed[cause as usize].inc();
                self.closed.push(connection);
            }
        }
    }

    fn session_expired(&mut self, session: &SessionCell) {
        self.node.stats.count_expired_session();
        tracing::info!(session = %session.id(), timeout_ms = session.timeout_ms(), "Expiring session");
    }

    fn heeds_digests(&self) -> bool {
        !self.node.ignores_digests.load(Relaxed)
    }

    fn digest_mismatch(&mut self, zxid: Zxid, expected: u64, got: u64) {
        if self.heeds_digests() {
            self.node.stats.count_digest_mismatch();
            tracing::error!(%zxid, expected, got, "digest mismatch");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::{SocketAddr, TcpStream};

    use tokio::runtime::Runtime;

    use super::*;
    use crate::admin::{FourLetterWords, Word};
    use crate::config::Config;
    use crate::net::{self, Context};
    use crate::server::settings;
    use crate::server::testing::TestNode;

    struct NoWords;

    impl FourLetterWords for NoWords {
        fn allows(&self, _: Word) -> bool {
            false
        }

        fn answer(&self, _: Word, _: Option<[u8; 8]>) -> Vec<u8> {
            Vec::new()
        }
    }

    fn listen(TestNode { node, dir, .. }: &TestNode, runtime: &Runtime) -> SocketAddr {
        let _entered = runtime.enter();
        let context = Context::new(
            Arc::clone(&node.shared),
            Arc::clone(node) as _,
            Arc::new(NoWords),
            Arc::clone(&node.table),
            Arc::clone(&node.stats),
            settings::net(&Config::embedded_default(dir.path())),
            node.clock.monotonic(),
        );
        let listener = net::reserve(([127, 0, 0, 1], 0).into()).and_then(|port| port.listen(1)).expect("a free port");
        let address = listener.address().expect("bound");
        runtime.spawn(listener.accept(Arc::new(context), None));
        address
    }

    fn wait_until(is_done: impl Fn() -> bool) {
        let began = Instant::now();
        while !is_done() {
            assert!(began.elapsed() < Duration::from_secs(60), "the handshake makes no progress");
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// The node has no log thread, so the handshake is never answered.
    #[test]
    fn the_end_of_a_role_closes_only_the_handshakes_that_the_role_has_begun() {
        let runtime = Runtime::new().expect("threads");
        let server = TestNode::standalone();
        let node = &server.node;
        let mut client = TcpStream::connect(listen(&server, &runtime)).expect("the port is open");
        let connection = node.with_replica(|_| {
            let connect_request = [&28_u32.to_be_bytes()[..], &[0; 28]].concat();
            client.write_all(&connect_request).expect("connected");
            wait_until(|| node.inbox_count() == 1);
            let connection = node.table.all().remove(0);
            Execute::new(node, 0).close_all(CloseCause::NotKept);
            assert!(connection.is_opening(), "a queued handshake stays open");
            connection
        });
        wait_until(|| connection.is_known_to_replica());
        node.with_replica(|_| {
            let mut effects = Execute::new(node, 0);
            effects.hold_handshake(connection.id());
            effects.close_all(CloseCause::NotKept);
            assert!(connection.is_opening(), "a held handshake stays open");
            effects.begin_handshake(connection.id());
            effects.close_all(CloseCause::NotKept);
            assert!(!connection.is_opening(), "a restarted handshake is no longer held");
        });
    }
}
