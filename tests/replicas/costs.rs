//! Gives snapshots a size and a duration, and bounds the cost of a recovery: the bytes that are sent, the outage, and the lost sessions.

use std::collections::BTreeMap;

use paddock::ids::{ConnectionId, SessionId, Zxid};
use paddock::replica::{Input, LocalSessions};
use paddock::storage::HistoryReaderSettings;
use paddock::zab::ServerState;

use crate::clients::Clients;
use crate::world::{Event, TICK_MS, Variant, World};

/// The size that every txn counts with, so that a few hundred txns outweigh a large tree.
const TXN_BYTES: u64 = 1 << 20;
/// More txns than any server keeps in memory for learners.
const CACHED_TXNS_MAX: u64 = 500;
/// Txns that a learner is sent, but that the leader has not yet logged when the learner begins to serve.
const IN_FLIGHT_TXNS: u64 = 20;
/// The time for the log after a snapshot, or for an election and a short synchronization.
const RESUME_MS: i64 = 10 * TICK_MS;
const SESSION_MS: i64 = 30 * TICK_MS;

pub(crate) struct Costs {
    snapshot_bytes: u64,
    snapshot_ms: i64,
    /// What each learner was sent. A snapshot counts in full, even if it is discarded.
    sent_bytes: BTreeMap<usize, u64>,
    snapshots: usize,
}

impl Costs {
    pub(crate) fn new(snapshot_txns: u64, snapshot_ms: i64) -> Self {
        Self { snapshot_bytes: snapshot_txns * TXN_BYTES, snapshot_ms, sent_bytes: BTreeMap::new(), snapshots: 0 }
    }

    pub(crate) fn count_txn(&mut self, learner: usize) {
        *self.sent_bytes.entry(learner).or_default() += TXN_BYTES;
    }

    /// Returns the duration of the snapshot.
    pub(crate) fn count_snapshot(&mut self, learner: usize) -> i64 {
        *self.sent_bytes.entry(learner).or_default() += self.snapshot_bytes;
        self.snapshots += 1;
        self.snapshot_ms
    }
}

impl World {
    fn log_bytes_after(&self, node: usize, after: Zxid) -> u64 {
        self.nodes[node].disk.history().iter().filter(|(zxid, _)| *zxid > after).count() as u64 * TXN_BYTES
    }

    /// Applies the server's rule with the default settings.
    pub(crate) fn is_snapshot_cheaper(&self, node: usize, after: Zxid, is_paddock: bool) -> bool {
        let settings = HistoryReaderSettings { slice_bytes: 1, size_factor: None };
        self.costs
            .as_ref()
            .is_some_and(|costs| self.log_bytes_after(node, after) > settings.log_bytes_max(costs.snapshot_bytes, is_paddock))
    }
}

/// A busy ensemble, of which one follower is down.
struct Absence {
    world: World,
    clients: Clients,
    leader: usize,
    absent: usize,
    /// The other followers.
    followers: Vec<usize>,
}

impl Absence {
    /// Stops a follower until it lacks `missed_txns`.
    fn new(seed: u64, has_fast_failover: bool, costs: Costs, missed_txns: u64) -> Self {
        println!("seed {seed}");
        let variant = Variant { changes: false, has_disk_stores: false, has_harm: false };
        let mut world = World::with_health(seed, variant, crate::environment("REPLICA_TRACE").is_some());
        world.timing.leader_timeout_ms *= i64::from(has_fast_failover);
        world.local_sessions = LocalSessions::Off;
        (0..world.nodes.len()).for_each(|node| world.start(node));
        world.at(500, Event::Workload);
        let mut clients = Clients::new(seed, 4);
        clients.session_ms = SESSION_MS as i32;
        let mut run = Self { world, clients, leader: 0, absent: 0, followers: Vec::new() };
        run.pass_until(5000, |run| !run.clients.acknowledged.is_empty() && run.world.nodes.iter().all(|node| node.serving.is_some()));
        let in_state = |state| (0..run.world.nodes.len()).filter(|&node| run.world.nodes[node].serving == Some(state)).collect::<Vec<_>>();
        let leader = in_state(ServerState::Leading)[0];
        run.followers = in_state(ServerState::Following);
        run.leader = leader;
        run.absent = run.followers.remove(0);
        run.world.crash(run.absent);
        run.pass_until(60_000, |run| run.missing_bytes(run.world.nodes[run.absent].disk.end) >= missed_txns * TXN_BYTES);
        run.world.costs = Some(costs);
        run
    }

    fn missing_bytes(&self, kept: Zxid) -> u64 {
        self.world.log_bytes_after(self.leader, kept)
    }

    fn costs(&self) -> &Costs {
        self.world.costs.as_ref().expect("the run has costs")
    }

    fn pass(&mut self, ms: i64) {
        let until = self.world.now + ms;
        crate::run_to(&mut self.world, &mut self.clients, until, (false, true));
    }

    #[track_caller]
    fn pass_until(&mut self, ms: i64, condition: impl Fn(&Self) -> bool) {
        let deadline = self.world.now + ms;
        while !condition(self) {
            assert!(self.world.now < deadline, "the condition does not hold within {ms} ms");
            self.pass(10);
        }
    }

    /// Opens a session whose client vanishes at once.
    fn abandon_session(&mut self) -> SessionId {
        let before = self.world.sessions(self.leader).0;
        let connection = ConnectionId { slot: u32::from(u16::MAX), generation: 0 };
        self.world.turn(self.leader, vec![Input::OpenSession { connection, timeout_ms: SESSION_MS as i32, takes_read_only: false }]);
        let session = self.world.sessions(self.leader).0.into_iter().find(|session| !before.contains(session)).expect("it is proposed");
        self.pass(2 * TICK_MS);
        session
    }

    fn answers_reads(&self, node: usize) -> bool {
        self.world.nodes[node].serving.is_some() && self.world.now <= self.world.nodes[node].lease_until_ms
    }
}

#[test]
fn a_learner_is_sent_the_smaller_of_log_and_snapshot() {
    for (seed, snapshot_txns) in [(0, 300), (1, 900)] {
        let mut run = Absence::new(seed, true, Costs::new(snapshot_txns, TICK_MS), CACHED_TXNS_MAX + 50);
        let kept = run.world.nodes[run.absent].disk.end;
        let missed = run.missing_bytes(kept);
        run.world.start(run.absent);
        run.pass_until(5000, |run| run.world.nodes[run.absent].serving.is_some());
        let sent = run.costs().sent_bytes[&run.absent] - (run.missing_bytes(kept) - missed);
        assert!(sent <= missed.min(run.costs().snapshot_bytes) + IN_FLIGHT_TXNS * TXN_BYTES, "{sent} bytes for {missed} missing bytes");
    }
}

/// The snapshot takes longer than syncLimit and the session timeout together.
#[test]
fn an_outage_ends_with_the_transfer_that_was_under_way_and_restarts_the_session_timeouts() {
    const SNAPSHOT_MS: i64 = 90 * TICK_MS;
    for seed in 0..crate::environment("REPLICA_SEEDS").unwrap_or(4) {
        let mut run = Absence::new(seed, seed % 2 == 0, Costs::new(10, SNAPSHOT_MS), CACHED_TXNS_MAX + 10);
        run.world.start(run.absent);
        run.pass_until(5000, |run| run.costs().snapshots > 0);
        let received_at = run.world.now + SNAPSHOT_MS;
        let abandoned = run.abandon_session();
        run.followers.clone().into_iter().take(run.followers.len().div_ceil(2)).for_each(|node| run.world.crash(node));
        run.pass(TICK_MS);
        let acknowledged = run.clients.acknowledged.len();
        while run.world.now < received_at - TICK_MS {
            assert!(!run.answers_reads(run.leader), "the leader answers reads without a quorum at {}", run.world.now);
            run.pass(10);
        }
        assert!((0..run.world.nodes.len()).all(|node| !run.answers_reads(node)), "a learner still serves");
        assert_eq!(run.clients.acknowledged.len(), acknowledged);
        run.pass_until(TICK_MS + RESUME_MS, |run| run.answers_reads(run.absent));
        assert_eq!(run.costs().snapshots, 1);
        let is_alive = |run: &Absence| run.world.sessions(run.absent).0.contains(&abandoned);
        run.pass(SESSION_MS - 2 * TICK_MS);
        assert!(is_alive(&run), "a session has expired, although its client could reach no server");
        assert!(run.clients.acknowledged.len() > acknowledged);
        run.pass_until(7 * TICK_MS, |run| !is_alive(run));
        crate::finish(&mut run.world, run.clients);
    }
}
