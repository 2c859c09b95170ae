//! Connects the replica, a state machine without I/O, to the sockets and the log thread that execute its output.
//!
//! The replica has no thread of its own. It processes each batch of inputs (a "turn") on a thread that submitted input (`queues/inbox.rs`).
//! That may be a tokio worker or an event loop, so code that runs under the replica lock must never wait for a file.

use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use tokio::sync::watch;

use super::audit::Audit;
use super::clock::Clock;
use super::disk::command::Command;
use super::disk::log_thread::{self, LogThread};
use super::disk::restore_job::Prepared;
use super::disk::watch::DiskWatch;
use super::ensemble::catch_up::leader_bytes;
use super::ensemble::{Ensemble, LearnerSnapshot};
use super::event_writer::EventWriter;
use super::execute::{Execute, Touched};
use super::memory::Regulator;
use super::ports::port_changes::PortChanges;
use super::queues::inbox::{ReplicaInbox, TurnRunner};
use super::queues::log_queue::LogQueue;
use super::repair::Repairs;
use super::settings::{SNAPSHOT_SLICE_BYTES, replay_window_ms};
use crate::config::{Config, CurrentConfig, MemoryPlan};
use crate::database::{State, TreeWalk};
use crate::ids::{Epoch, SessionId, Zxid};
use crate::net::peers::Peers;
use crate::net::{Connection, ConnectionTable, Direction, Inbox, Namespaces, ServerStats};
use crate::replica::{Input, Replica, Shared};
use crate::request::auth::AuthRules;
use crate::session::SessionTable;
use crate::storage::ForbidFileCalls;
use crate::tree::acl::Identity;
use crate::tree::data_tree::DataTree;
use crate::tree::snapshot_walk::SnapshotStart;
use crate::zab::{self, LinkId};

/// The server stops reading from other servers while this many bytes are queued for the log thread. Clients have separate limits.
pub(super) const LOG_QUEUE_BYTES_MAX: usize = 64 << 20;

/// The replica, and the parts of the server that carry out its effects.
pub(super) struct Node {
    inbox: ReplicaInbox<Self>,
    pub(super) shared: Arc<Shared>,
    pub(super) table: Arc<ConnectionTable>,
    pub(super) stats: Arc<ServerStats>,
    pub(super) audit: Audit,
    pub(super) repairs: Arc<Repairs>,
    pub(super) config: CurrentConfig,
    pub(super) memory: MemoryPlan,
    pub(super) regulator: Regulator,
    /// An operator has turned the reports of digest mismatches off.
    pub(super) ignores_digests: AtomicBool,
    pub(super) clock: Clock,
    pub(super) log: LogQueue,
    /// An operator's restore, which the log thread carries out after its next batch.
    pub(super) pending_restore: Mutex<Option<Box<Prepared>>>,
    /// The log thread's state, shared so that an event-loop thread can log a single txn without waking the log thread.
    pub(super) log_writer: OnceLock<Weak<Mutex<LogThread>>>,
    pub(super) disk: Arc<DiskWatch>,
    /// Bytes written per namespace. Locked while the replica processes a batch of inputs.
    pub(super) written: Mutex<Namespaces>,
    /// `None` on a standalone server.
    pub(super) ensemble: Option<Ensemble>,
    pub(super) client_ports: watch::Sender<PortChanges>,
    pub(super) event_writer: EventWriter<Arc<Connection>>,
    /// How often the applied state was replaced as a whole.
    pub(super) reload_count: AtomicU64,
    /// Syncs of the log that took longer than `fsync.warningthresholdms`.
    pub(super) slow_fsync_count: AtomicU64,
    /// The disk store's limit on queued leader packets. Copied from the tree, which is unavailable during TRUNC and SNAP synchronization.
    pub(super) catch_up_bytes_max: AtomicUsize,
    own: Weak<Self>,
}

impl Node {
    pub(super) fn new(
        replica: Replica,
        shared: Arc<Shared>,
        clock: Clock,
        event_writer: EventWriter<Arc<Connection>>,
        ensemble: Option<Ensemble>,
        repairs: Arc<Repairs>,
        config: &Config,
    ) -> Arc<Self> {
        let current = CurrentConfig::default();
        current.set(config.clone());
        let stats = Arc::default();
        Arc::new_cyclic(|own| Self {
            inbox: ReplicaInbox::new(replica),
            shared,
            table: Arc::default(),
            audit: Audit::new(Arc::clone(&stats)),
            ignores_digests: AtomicBool::new(false),
            stats,
            repairs,
            config: current,
            memory: MemoryPlan::of(config),
            regulator: Regulator::default(),
            clock,
            log: LogQueue::default(),
            pending_restore: Mutex::default(),
            log_writer: OnceLock::new(),
            disk: DiskWatch::new(clock.monotonic()),
            written: Mutex::new(Namespaces::new(Direction::Write)),
            ensemble,
            client_ports: watch::Sender::default(),
            event_writer,
            reload_count: AtomicU64::new(0),
            slow_fsync_count: AtomicU64::new(0),
            catch_up_bytes_max: AtomicUsize::new(usize::MAX),
            own: own.clone(),
        })
    }

    /// A shared reference, for threads and tasks that outlive the call.
    pub(super) fn handle(&self) -> Arc<Self> {
        self.own.upgrade().expect("the caller holds a reference")
    }

    /// The connections to other servers; `None` on a standalone server, and until the election port is open.
    pub(super) fn peers(&self) -> Option<&Peers> {
        Some(self.ensemble.as_ref()?.peers.get()?)
    }

    /// Number of inputs queued for the replica.
    pub(super) fn inbox_count(&self) -> usize {
        self.inbox.with_inputs(|inputs| inputs.len())
    }

    #[cfg(test)]
    pub(super) fn take_inputs(&self) -> Vec<Input> {
        self.inbox.with_inputs(std::mem::take)
    }

    /// Bytes of the leader's packets that are queued for the replica.
    pub(super) fn inbox_leader_bytes(&self) -> usize {
        self.inbox.with_inputs(|inputs| leader_bytes(inputs))
    }

    /// Queues inputs for the replica and processes them on this thread. If the replica is locked, the lock holder processes them instead.
    pub(super) fn submit(&self, inputs: Vec<Input>) {
        self.inbox.enqueue(inputs);
        self.inbox.run(self);
    }

    /// Tells the replica that the log is durable up to `last`. Under load, the client event loop processes this input instead of the log
    /// thread, so that the znodes stay in one core's cache and the log thread can already write the next batch.
    pub(super) fn submit_persisted(&self, last: Zxid, is_large: bool) {
        self.inbox.enqueue(vec![Input::Zab(zab::Input::Persisted(last))]);
        match self.log.busy_event_loop(is_large) {
            Some(event_loop) => event_loop.wake(),
            None => self.inbox.run(self),
        }
    }

    /// Whether reads are safe: no Zab tick is overdue and no leader lease has lapsed. Delivers an overdue tick first, which may end the
    /// role and close connections. The caller must hold no lock.
    pub(super) fn is_current(&self, now_ms: i64) -> bool {
        let Some(ensemble) = &self.ensemble else { return true };
        if !ensemble.wake.is_late(now_ms) {
            return true;
        }
        // If only the leader lease has expired, a tick would not help, because ticks do not renew the lease.
        if ensemble.wake.is_tick_overdue(now_ms) {
            // Every batch of inputs starts with the overdue tick anyway, so add an input only if none is queued.
            let is_idle = self.inbox_count() == 0;
            self.submit(is_idle.then_some(Input::Zab(zab::Input::Tick)).into_iter().collect());
        }
        !ensemble.wake.is_late(now_ms)
    }

    /// Begins a snapshot of the applied state for a learner.
    fn freeze(&self, replica: &Replica, link: LinkId) {
        let mut head = Vec::new();
        let start = replica.begin_snapshot(&mut head);
        let zxid = start.zxid;
        let walk = TreeWalk { shared: Arc::clone(&self.shared), id: start.walk, on_wrong_tree: self.repairs.on_wrong_tree() };
        if let Some(ensemble) = &self.ensemble {
            ensemble.hold_snapshot(link, LearnerSnapshot { walk, zxid, head, slice_bytes: SNAPSHOT_SLICE_BYTES, store_view: None });
            self.inbox.enqueue(vec![Input::Zab(zab::Input::SnapshotTaken(link, zxid))]);
        }
    }

    /// Queues commands for the log thread. Storage operations must be queued under the replica lock, which keeps them in order.
    pub(super) fn queue_for_log(&self, commands: Vec<Command>, now_ms: i64) {
        if commands.is_empty() {
            return;
        }
        self.log.push(commands, now_ms, || {
            let node = self.handle();
            paddock_event_loop::after_batch(move |may_block| log_thread::write_claimed(&node, may_block))
        });
    }

    /// Whether the server is shutting down, so that background threads should end.
    pub(super) fn is_stopping(&self) -> bool {
        self.log.is_stopping()
    }

    /// Whether the log thread is so far behind that peers should not be read.
    pub(super) fn is_log_full(&self) -> bool {
        self.log.size().1 >= LOG_QUEUE_BYTES_MAX
    }

    /// Replaces the replica's state with `state`, which was loaded from disk. Inputs submitted after this call run against the new state.
    pub(super) fn reload(&self, state: State) {
        let now = self.clock.now();
        self.reload_count.fetch_add(1, SeqCst);
        self.with_replica(|replica| {
            replica.reload(state, now);
            // The limit was derived from the size of the previous tree.
            replica.set_volume_limit(None);
            self.update_replay_window(replica);
        });
    }

    /// Sets how long the tree keeps watch events. Call it after a change of the configuration, and after replacing the tree, which was
    /// built with the startup settings. Existing sessions count too, because they keep their timeout when `maxSessionTimeout` is lowered.
    pub(super) fn update_replay_window(&self, replica: &Replica) {
        let config = self.config.get();
        if config.limits.watch_replay_bytes == 0 {
            return;
        }
        let sessions = [replica.sessions()].into_iter().chain(replica.local_sessions()).flat_map(SessionTable::cells);
        let timeout_ms_max = sessions.map(|session| session.timeout_ms()).fold(config.session.max_session_timeout_ms(), i32::max);
        self.shared.tree.write().keep_events_for(replay_window_ms(timeout_ms_max));
    }

    /// Disconnects all clients, installs a restored tree and returns the old tree. Later leaders must use an epoch above `epoch`.
    pub(super) fn restore(&self, replica: &mut Replica, (tree, sessions): crate::database::State, epoch: Epoch) -> DataTree {
        self.reload_count.fetch_add(1, SeqCst);
        self.table.all().iter().filter(|connection| connection.end_service()).for_each(|connection| connection.leave());
        let old = replica.restored(tree, &sessions, self.ensemble.as_ref().map(|_| epoch), self.clock.now());
        self.update_replay_window(replica);
        self.inbox.with_inputs(|inbox| {
            inbox.retain(|input| !matches!(input, Input::Request(_) | Input::Reap { .. } | Input::Zab(zab::Input::Persisted(_))));
            inbox.insert(0, Input::Zab(zab::Input::Tick));
        });
        old
    }

    /// Begins a snapshot of the applied state, and appends the part before the znodes (sessions and ACLs) to `out`.
    pub(super) fn begin_snapshot(&self, out: &mut Vec<u8>) -> SnapshotStart {
        self.with_replica(|replica| replica.begin_snapshot(out))
    }

    /// Runs `call` under the replica lock, then processes the inputs that were submitted meanwhile.
    pub(super) fn with_replica<T>(&self, call: impl FnOnce(&mut Replica) -> T) -> T {
        let _forbidden = ForbidFileCalls::new();
        self.inbox.with_replica(self, call)
    }

    /// Pauses input processing while `work` runs. Other threads can still read the replica. Only the log thread may call this.
    pub(super) fn without_turns<T>(&self, work: impl FnOnce() -> T) -> T {
        self.inbox.pause_during(self, work)
    }

    /// Reads the tables of global and local sessions.
    pub(super) fn view_sessions<T>(&self, read: impl FnOnce(&SessionTable, Option<&SessionTable>) -> T) -> T {
        self.view_replica(|replica| read(replica.sessions(), replica.local_sessions()))
    }

    /// Runs `read` under the replica lock, then processes the inputs that were submitted meanwhile.
    pub(super) fn view_replica<T>(&self, read: impl FnOnce(&Replica) -> T) -> T {
        self.with_replica(|replica| read(replica))
    }
}

impl TurnRunner for Node {
    type Replica = Replica;
    type Input = Input;
    type Output = Touched;

    fn turn(&self, replica: &mut Replica, mut inputs: Vec<Input>, touched: &mut Touched) {
        let _forbidden = ForbidFileCalls::new();
        let now = self.clock.now();
        if self.ensemble.as_ref().is_some_and(|ensemble| ensemble.wake.is_late(now.monotonic_ms)) {
            // The process may have been suspended, so Zab must check its timeouts before it acts on inputs that may be stale.
            inputs.insert(0, Input::Zab(zab::Input::Tick));
        }
        if !replica.is_serving() {
            self.log.add_received_bytes(leader_bytes(&inputs));
        }
        let count = inputs.len();
        if self.audit.is_on() {
            self.audit.begin_turn(&inputs, now.monotonic_ms);
        }
        let mut execute = Execute::new(self, now.monotonic_ms);
        replica.handle(now, inputs, &mut execute);
        let to_freeze = execute.finish(touched);
        if let Some(ensemble) = &self.ensemble {
            // Update Zab's timer after every batch. While the timer looks overdue, reads submit ticks and the queue might never empty.
            ensemble.wake.set(replica.wake_ms(), now.monotonic_ms);
            ensemble.end_turn();
        }
        to_freeze.into_iter().for_each(|link| self.freeze(replica, link));
        self.stats.add_turn(count, self.clock.monotonic().now_ms() - now.monotonic_ms);
    }

    fn flush(&self, touched: Touched) {
        if let Some(ensemble) = &self.ensemble {
            ensemble.flush();
        }
        touched.answered.iter().for_each(|connection| connection.flush());
        self.event_writer.write(touched.notified);
    }
}

impl Inbox for Node {
    fn submit(&self, inputs: Vec<Input>) {
        Self::submit(self, inputs);
    }

    fn enqueue(&self, inputs: Vec<Input>) {
        self.inbox.enqueue(inputs);
    }

    fn is_current(&self, now_ms: i64) -> bool {
        Self::is_current(self, now_ms)
    }

    fn awaits_leader(&self, now_ms: i64) -> bool {
        self.ensemble.as_ref().is_some_and(|ensemble| ensemble.status().awaits_leader(now_ms))
    }

    fn login_failed(&self, ip: IpAddr, session: Option<SessionId>, scheme: &str, user: Option<&str>, reason: &str) {
        self.audit.login_failed(ip, session, scheme, user, reason);
    }

    fn first_write(&self, request: (SessionId, i32), address: SocketAddr, identities: &[Identity], rules: &AuthRules) {
        self.audit.first_write(request, address, identities, rules);
    }

    fn epoch_began(&self) -> Zxid {
        self.ensemble.as_ref().map_or(Zxid::ZERO, |ensemble| ensemble.status().epoch.zxid())
    }

    fn could_lag_behind(&self, zxid: Zxid) -> bool {
        self.ensemble.as_ref().is_some_and(|ensemble| ensemble.status().could_lag_behind(zxid))
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use paddock_event_loop::{Handler, Next, Ready};
    use tokio::runtime::{Handle, Runtime};

    use super::super::testing::TestNode;
    use super::super::timers::CoreTicks;
    use super::*;

    /// The replica lock can be held for a long time, for example while a large tree is replaced or the machine is suspended.
    #[test]
    fn ticks_do_not_accumulate_while_the_replica_is_locked() {
        let runtime = Runtime::new().expect("threads");
        let TestNode { node, dir: _dir, .. } = TestNode::member(runtime.handle());
        let ensemble = node.ensemble.as_ref().expect("a member");
        node.with_replica(|_| {
            ensemble.wake.set(Some(-1000), 0);
            assert!((0..1000).all(|_| !node.is_current(0)), "the core does not know the time");
            assert_eq!(node.inbox_count(), 1);
            let began = Instant::now();
            let next = CoreTicks(Arc::clone(&node)).run(Ready::default());
            assert!(matches!(next, Next::Wait(Some(time)) if time >= began + Duration::from_millis(1)), "{next:?}");
        });
        assert!(node.is_current(0) && node.inbox_count() == 0);
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "under the replica lock")]
    fn a_file_call_under_the_replica_lock_is_caught() {
        let TestNode { node, dir, snapshots } = TestNode::standalone();
        node.view_replica(|_| drop(snapshots.fs.exists(dir.path())));
    }

    /// If a learner disconnects before its snapshot is sent, the tree must stop retaining old znode versions for that snapshot.
    #[tokio::test]
    async fn a_snapshot_for_a_lost_learner_is_dropped() {
        let TestNode { node, dir: _dir, .. } = TestNode::member(&Handle::current());
        let holders = Arc::strong_count(&node.shared);
        node.with_replica(|replica| {
            node.freeze(replica, LinkId(7));
            assert_eq!(Arc::strong_count(&node.shared), holders + 1);
        });
        assert_eq!(Arc::strong_count(&node.shared), holders);
    }
}
