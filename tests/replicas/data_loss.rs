//! Checks that all sessions end after a quorum has lost its disks, even if leaders fail while they close them, and that no session ends
//! otherwise. Every second session holds a lock.

use std::collections::BTreeSet;
use std::sync::Arc;

use jute::Encode;
use paddock::ids::{ConnectionId, Epoch, SessionId};
use paddock::proto::op_code::OpCode;
use paddock::proto::password;
use paddock::proto::records::client::CreateRequest;
use paddock::proto::records::data::{Acl, Id};
use paddock::replica::{Input, LocalSessions, Request};
use paddock::session::SessionCell;
use paddock::tree::acl::Identity;
use paddock::zab::{self, ServerState};

use crate::connections::Sent;
use crate::world::{Event, Told, Variant, World};

const SESSION_COUNT: usize = 20;
const TIMEOUT_MS: i32 = 40_000;

struct Run {
    world: World,
    /// The sessions that a server has opened or resumed for a client.
    opened: BTreeSet<SessionId>,
    /// How many clients were told that their session has expired.
    refused: usize,
    next_slot: u32,
}

impl Run {
    /// Starts an ensemble, and returns it with the sessions that all its servers have logged.
    fn start(seed: u64) -> (Self, Vec<SessionId>) {
        let mut world = World::with_health(seed, Variant { changes: false, has_disk_stores: false, has_harm: true }, false);
        world.local_sessions = LocalSessions::Off;
        let mut run = Self { world, opened: BTreeSet::new(), refused: 0, next_slot: 0 };
        run.start_all();
        run.settle();
        for _ in 0..SESSION_COUNT {
            run.connect(|connection| Input::OpenSession { connection, timeout_ms: TIMEOUT_MS, takes_read_only: false });
        }
        run.settle();
        let sessions = Vec::from_iter(std::mem::take(&mut run.opened));
        assert_eq!(sessions.len(), SESSION_COUNT, "seed {seed}");
        (run, sessions)
    }

    fn start_all(&mut self) {
        for node in (0..self.world.nodes.len()).rev() {
            self.world.start(node);
            self.world.nodes[node].replica.as_mut().expect("it runs").close_sessions_one_by_one();
        }
    }

    fn wipe(&mut self, count: usize) {
        for node in 0..count {
            self.world.crash(node);
            self.world.nodes[node].disk.wipe(0);
        }
        self.pass(100);
        self.start_all();
    }

    fn connect(&mut self, input: impl FnOnce(ConnectionId) -> Input) {
        self.next_slot += 1;
        let node = self.next_slot as usize % self.world.nodes.len();
        let connection = ConnectionId { slot: self.next_slot, generation: 0 };
        self.world.connect_client(node, connection);
        self.world.turn(node, vec![input(connection)]);
    }

    fn take_lock(&mut self, connection: ConnectionId, session: Arc<SessionCell>) {
        let anyone = Acl { perms: 31, id: Id { scheme: Some("world".into()), id: Some("anyone".into()) } };
        let create = CreateRequest { path: Some(format!("/e{}", connection.slot).into()), data: None, acl: Some(vec![anyone]), flags: 1 };
        let identities = [Identity::new("ip", "10.0.0.1")].into();
        let request = Request { connection, session, xid: 1, op: OpCode::CREATE, body: create.to_vec().into(), identities };
        let node = connection.slot as usize % self.world.nodes.len();
        self.world.receive(node, connection, Sent::Write(request));
    }

    fn resume(&mut self, sessions: &[SessionId]) {
        for &session in sessions {
            let password = password::generate(session).to_vec();
            self.connect(|connection| Input::ResumeSession {
                connection,
                session,
                password,
                timeout_ms: TIMEOUT_MS,
                takes_read_only: false,
            });
        }
    }

    fn pass(&mut self, ms: i64) {
        let until = self.world.now + ms;
        while let Some(event) = self.world.run_until(until) {
            self.refused += usize::from(matches!(event, Event::Client { told: Told::Refused, .. }));
            if let Event::Client { connection, told: Told::Opened(cell) } = event {
                self.opened.insert(cell.id());
                if connection.slot as usize <= SESSION_COUNT && connection.slot.is_multiple_of(2) {
                    self.take_lock(connection, cell);
                }
            }
        }
    }

    fn wait_until(&mut self, condition: impl Fn(&World) -> bool) {
        let deadline = self.world.now + 30_000;
        while !condition(&self.world) {
            assert!(self.world.now < deadline, "the ensemble does not recover");
            self.pass(1);
        }
    }

    fn await_leader(&mut self) -> usize {
        let leader = |world: &World| world.nodes.iter().position(|node| node.serving == Some(ServerState::Leading));
        self.wait_until(|world| leader(world).is_some());
        leader(&self.world).expect("there is a leader")
    }

    fn settle(&mut self) {
        self.wait_until(World::is_at_rest);
        self.pass(1000);
    }

    fn quorum(&self) -> usize {
        self.world.membership.participants().len() / 2 + 1
    }
}

#[test]
fn no_session_survives_the_loss_of_a_quorum() {
    let mut interrupted = 0;
    for seed in 0..12 {
        let (mut run, sessions) = Run::start(seed);
        run.wipe(run.quorum());
        for wait_ms in [0, 20, 40].into_iter().skip(seed as usize % 2) {
            let leader = run.await_leader();
            run.resume(&sessions);
            run.pass(wait_ms);
            let left = run.world.sessions(leader).0.iter().filter(|session| sessions.contains(session)).count();
            interrupted += usize::from((1..SESSION_COUNT).contains(&left));
            run.world.crash(leader);
            run.start_all();
        }
        run.settle();
        run.resume(&sessions);
        run.settle();
        assert_eq!(run.opened, BTreeSet::new(), "seed {seed}: clients resumed these sessions");
        (0..run.world.nodes.len()).for_each(|node| assert_eq!(run.world.sessions(node).0, [], "seed {seed}"));
    }
    assert!(interrupted > 0, "some leaders fail after they have closed only a part of the sessions");
}

#[test]
fn a_lock_outlasts_the_loss_of_a_quorum_until_its_holder_reconnects_or_times_out() {
    let (mut run, _) = Run::start(0);
    let holders = run.world.sessions(0).1;
    assert_eq!(holders.len(), SESSION_COUNT / 2);
    run.wipe(run.quorum());
    run.settle();
    run.resume(&holders[1..]);
    run.pass(i64::from(TIMEOUT_MS) - 5000);
    assert_eq!(run.world.sessions(0).1, holders[..1]);
    assert_eq!(run.refused, holders.len() - 1, "each holder is told, also by the leader");
    run.pass(5000);
    assert_eq!(run.world.sessions(0), (Vec::new(), Vec::new()));
    assert_eq!(run.opened, BTreeSet::new());
}

#[test]
fn all_sessions_survive_the_loss_of_a_minority() {
    for seed in 0..4 {
        let (mut run, sessions) = Run::start(seed);
        (0..run.world.nodes.len()).for_each(|node| run.world.crash(node));
        run.wipe(run.quorum() - 1);
        run.settle();
        run.resume(&sessions);
        run.settle();
        assert_eq!(Vec::from_iter(run.opened), sessions, "seed {seed}");
    }
}

#[test]
fn many_elections_without_a_write_end_no_session() {
    let (mut run, sessions) = Run::start(0);
    while run.world.epoch < Epoch(120) {
        let leader = run.await_leader();
        run.world.turn(leader, vec![Input::Zab(zab::Input::TransferLeader(None))]);
        run.pass(200);
    }
    run.settle();
    assert_eq!(run.world.sessions(0).0, sessions);
}

#[test]
fn a_restart_during_the_revocation_ends_only_the_old_sessions() {
    let (mut run, old) = Run::start(0);
    run.wipe(run.quorum());
    run.settle();
    run.connect(|connection| Input::OpenSession { connection, timeout_ms: TIMEOUT_MS, takes_read_only: false });
    run.settle();
    let new = Vec::from_iter(std::mem::take(&mut run.opened));
    (0..run.world.nodes.len()).for_each(|node| run.world.crash(node));
    run.start_all();
    run.settle();
    assert_eq!((new.len(), run.world.sessions(0).1.len()), (1, SESSION_COUNT / 2));
    run.resume(&old);
    run.resume(&new);
    run.settle();
    assert_eq!(run.world.sessions(0).0, new);
    assert_eq!(Vec::from_iter(run.opened), new);
}

/// The backup contains every txn, but a restored server can know that only if a quorum of other servers has kept serving.
#[test]
fn a_restore_ends_the_sessions_only_if_no_quorum_serves_without_it() {
    for seed in 0..8 {
        let (mut run, sessions) = Run::start(seed / 2);
        let is_of_all = seed % 2 == 0;
        for node in 0..if is_of_all { run.world.nodes.len() } else { 1 } {
            run.world.crash(node);
            let disk = &mut run.world.nodes[node].disk;
            disk.accepted_epoch = Some(Epoch(5000 + 500 * node as i64));
            disk.loss = Some(disk.end);
        }
        run.pass(5000);
        run.start_all();
        run.settle();
        run.resume(&sessions);
        run.settle();
        assert!(run.world.epoch > Epoch(5000), "seed {seed}");
        assert_eq!(run.opened.len(), if is_of_all { 0 } else { SESSION_COUNT }, "seed {seed}");
    }
}
