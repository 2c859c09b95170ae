//! Tests of one connection, mostly at its limits.

mod budget;
mod bursts;
mod read_ahead;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use jute::Encode;
use parking_lot::Mutex;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

use super::pause::Pause;
use super::requests::{Handled, Wait};
use super::socket::ClientSocket;
use super::task;
use super::{Connection, Phase};
use crate::admin::{FourLetterWords, Word};
use crate::ids::{Epoch, SessionId, Zxid};
use crate::net::clients::context::{Context, Inbox, NetSettings};
use crate::net::clients::idle_connections::IdleConnections;
use crate::net::clients::memory_use::FREE_BYTES;
use crate::net::clients::stats::{Done, ServerStats};
use crate::net::clients::table::ConnectionTable;
use crate::net::uptime::Uptime;
use crate::proto::limits::{
    GROWN_READS_PER_CONNECTION_MAX, HANDSHAKE_BYTES_MAX, OUTPUT_BYTES_MAX, OUTPUT_BYTES_PAUSE, OUTSTANDING_BYTES_PER_CONNECTION_MAX,
    OUTSTANDING_REQUESTS_PER_CONNECTION_MAX,
};
use crate::proto::op_code::OpCode;
use crate::proto::records::client::{GetDataRequest, MultiHeader};
use crate::proto::records::txn::CreateTxn;
use crate::proto::txn::{Body, Txn, TxnHeader};
use crate::replica::{Input, Shared, View};
use crate::request::auth::AuthRules;
use crate::session::SessionCell;
use crate::tree::acl::AclList;
use crate::tree::apply::Applied;
use crate::tree::data_tree::DataTree;
use crate::tree::stat::OwnerRules;
use crate::tree::watch::WatchAccess;

/// A fake replica that opens every session but never completes a write.
#[derive(Default)]
struct StuckReplica {
    table: Arc<ConnectionTable>,
    writes: Mutex<usize>,
    is_behind: Mutex<bool>,
    has_no_leader: Mutex<bool>,
    epoch: Mutex<Epoch>,
    /// `wchc` blocks while a test holds this lock.
    list_gate: Mutex<()>,
}

impl Inbox for StuckReplica {
    fn is_current(&self, _: i64) -> bool {
        !*self.is_behind.lock()
    }

    fn awaits_leader(&self, _: i64) -> bool {
        *self.has_no_leader.lock()
    }

    fn epoch_began(&self) -> Zxid {
        self.epoch.lock().zxid()
    }

    fn submit(&self, inputs: Vec<Input>) {
        for input in inputs {
            match input {
                Input::OpenSession { connection, timeout_ms, .. } => {
                    let connection = self.table.get(connection).expect("it asks");
                    connection.opened(Arc::new(SessionCell::new(SessionId(1), timeout_ms, 0)), false);
                }
                _ => *self.writes.lock() += 1,
            }
        }
    }
}

impl FourLetterWords for StuckReplica {
    fn allows(&self, word: Word) -> bool {
        matches!(word, Word::Wchc | Word::Mntr | Word::Stat)
    }

    fn answer(&self, word: Word, _: Option<[u8; 8]>) -> Vec<u8> {
        if word == Word::Wchc {
            drop(self.list_gate.lock());
        }
        word.name().into()
    }
}

fn settings() -> NetSettings {
    NetSettings {
        frame_bytes_max: 1 << 20,
        session_timeout_ms_min: 60_000,
        session_timeout_ms_max: 60_000,
        connections_per_address_max: 0,
        connections_max: 0,
        own_descriptors_from: i32::MAX,
        sessionless_timeout_ms: 60_000,
        outstanding_max: 10_000,
        large_request_bytes: -1,
        large_request_bytes_max: 0,
        keep_alive: false,
        enforced_schemes: None,
        auth: AuthRules::default(),
        skip_acl: true,
        sockets_before_handshake_max: 100,
        input_bytes_max: usize::MAX,
        request_bytes_max: usize::MAX,
        output_bytes_max: usize::MAX,
        connection_throttle: None,
    }
}

struct Fixture {
    inbox: Arc<StuckReplica>,
    runtime: Runtime,
    context: Arc<Context>,
    peers: Vec<TcpStream>,
}

impl Fixture {
    fn new(settings: NetSettings) -> Self {
        let tree = DataTree::new(1, OwnerRules::default(), true);
        let inbox = Arc::new(StuckReplica::default());
        let (table, stats) = (Arc::clone(&inbox.table), Arc::new(ServerStats::default()));
        let shared = Arc::new(Shared::new(tree, 1));
        let context = Context::new(
            shared,
            Arc::<StuckReplica>::clone(&inbox),
            Arc::<StuckReplica>::clone(&inbox),
            table,
            stats,
            settings,
            Uptime::start(false),
        );
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime starts");
        Self { inbox, runtime, context: Arc::new(context), peers: Vec::new() }
    }

    /// Opens a connection without an event loop task, so that the test drives it directly. Returns `None` if a connection limit is reached.
    fn connect(&mut self) -> Option<Arc<Connection>> {
        let (socket, address) = self.runtime.block_on(async {
            let listener = TcpListener::bind(SocketAddr::from(([127, 0, 0, 1], 0))).await.expect("the loopback has a free port");
            let peer = TcpStream::connect(listener.local_addr().expect("it is bound")).await.expect("it listens");
            self.peers.push(peer);
            let (stream, address) = listener.accept().await.expect("it is there");
            let socket = ClientSocket::default();
            socket.attach(stream.into_std().expect("it is open"), None);
            (socket, address)
        });
        let (context, settings) = (&self.context, &self.context.settings);
        let connection = context.table.add(address.ip(), settings.connections_per_address_max, settings.connections_max, |id| {
            Arc::new(Connection::new(id, address, socket, Arc::clone(context), 0))
        })?;
        context.accepted(connection.id());
        Some(connection)
    }

    fn session(&mut self) -> Arc<Connection> {
        let connection = self.connect().expect("there is room");
        let handshake = handshake(44);
        assert_eq!((connection.handle(&handshake).used, phase(&connection)), (handshake.len(), Phase::Open));
        connection.state.lock().output.discard();
        connection
    }

    /// Creates `count` ephemeral znodes under `/` for the test session, each with a long name and `count` bytes of data.
    fn grow_ephemerals(&self, count: usize) {
        let mut tree = self.context.shared.tree.write();
        for _ in 0..count {
            let zxid = tree.last_zxid().0 + 1;
            let path = Some(format!("/{zxid:040}").into());
            let create =
                CreateTxn { path, data: Some(vec![0; count].into()), acl: Some(Vec::new()), ephemeral: true, parent_c_version: -1 };
            let header = TxnHeader { client_id: 1, cxid: 1, zxid, time: 1, type_: OpCode::CREATE.0 };
            tree.apply(&Txn { header, body: Body::Create(create), digest: None }, &mut ());
        }
    }

    /// Answers the first pending write of a connection.
    fn complete_write(&self, connection: &Connection) {
        let tree = self.context.tree();
        let mut view = View { tree: &tree, watches: WatchAccess::Free(&self.context.shared.watches) };
        connection.complete_write(&mut view, 1, &Applied::Deleted, 0, &mut Done::default());
    }
}

fn handshake(frame_bytes: usize) -> Vec<u8> {
    let password_bytes = frame_bytes as u32 - 28;
    let mut bytes = (frame_bytes as u32).to_be_bytes().to_vec();
    bytes.extend([0; 24]);
    bytes.extend(password_bytes.to_be_bytes());
    bytes.extend(vec![0; password_bytes as usize]);
    bytes
}

fn frame(op: OpCode, body_bytes: usize) -> Vec<u8> {
    let mut bytes = (8 + body_bytes as u32).to_be_bytes().to_vec();
    bytes.extend([0, 0, 0, 1]);
    bytes.extend(op.0.to_be_bytes());
    bytes.extend(vec![0; body_bytes]);
    bytes
}

fn phase(connection: &Connection) -> Phase {
    connection.state.lock().phase
}

/// Offers `count` identical requests to the connection, and returns how many it accepts before it has to wait.
fn taken(connection: &Arc<Connection>, op: OpCode, body_bytes: usize, count: usize) -> usize {
    let one = frame(op, body_bytes);
    let all = one.repeat(count);
    let mut used = 0;
    loop {
        let handled = connection.handle(&all[used..]);
        used += handled.used;
        if handled.next != Wait::Turn {
            assert!(used.is_multiple_of(one.len()));
            return used / one.len();
        }
    }
}

fn queue_event(connection: &Connection, bytes: usize) {
    connection.event(&vec![0; bytes], &AclList::new(Vec::new()));
}

#[test]
fn the_first_frame_has_a_limit() {
    let mut fixture = Fixture::new(settings());
    let connection = fixture.connect().expect("there is room");
    assert_eq!((connection.handle(&handshake(HANDSHAKE_BYTES_MAX)).used, phase(&connection)), (4 + HANDSHAKE_BYTES_MAX, Phase::Open));
    let connection = fixture.connect().expect("there is room");
    let head = &handshake(HANDSHAKE_BYTES_MAX + 1)[..4];
    assert_eq!((connection.handle(head).used, phase(&connection)), (4, Phase::Closed), "without waiting for the rest");
}

#[test]
fn connections_have_limits() {
    let mut fixture = Fixture::new(NetSettings { connections_per_address_max: 2, ..settings() });
    assert_eq!([fixture.connect(), fixture.connect(), fixture.connect()].map(|connection| connection.is_some()), [true, true, false]);
    let mut fixture = Fixture::new(NetSettings { connections_max: 2, ..settings() });
    assert_eq!([fixture.connect(), fixture.connect(), fixture.connect()].map(|connection| connection.is_some()), [true, true, false]);
}

#[test]
fn new_connections_evict_sockets_without_a_handshake() {
    let mut fixture = Fixture::new(NetSettings { sockets_before_handshake_max: 2, ..settings() });
    let (open, first) = (fixture.session(), fixture.connect().expect("there is room"));
    let second = fixture.connect().expect("there is room");
    assert_eq!((phase(&open), phase(&first)), (Phase::Open, Phase::AwaitingConnect), "at the limit");
    let third = fixture.connect().expect("there is room");
    assert_eq!(
        [&open, &first, &second, &third].map(|connection| phase(connection)),
        [Phase::Open, Phase::Closed, Phase::AwaitingConnect, Phase::AwaitingConnect]
    );
}

#[test]
fn requests_of_one_connection_have_limits() {
    let mut fixture = Fixture::new(settings());
    assert_eq!(taken(&fixture.session(), OpCode::SET_DATA, 10, 2000), OUTSTANDING_REQUESTS_PER_CONNECTION_MAX);
    let connection = fixture.session();
    assert_eq!(taken(&connection, OpCode::SET_DATA, 64 << 10, 100), OUTSTANDING_BYTES_PER_CONNECTION_MAX >> 16);
    assert_eq!(taken(&connection, OpCode::EXISTS, 10, 1), 0, "reads that would wait are requests too");
    assert_eq!(fixture.context.stats.requests.bytes(), OUTSTANDING_BYTES_PER_CONNECTION_MAX);
    connection.abandon();
    assert_eq!(fixture.context.stats.requests.bytes(), 0);
}

#[test]
fn outstanding_requests_have_a_server_wide_limit() {
    let mut fixture = Fixture::new(NetSettings { outstanding_max: 2, ..settings() });
    let (busy, idle) = (fixture.session(), fixture.session());
    assert_eq!(taken(&busy, OpCode::SET_DATA, 10, 2), 2);
    assert_eq!(taken(&busy, OpCode::SET_DATA, 10, 1), 1, "at the limit");
    assert_eq!(taken(&busy, OpCode::SET_DATA, 10, 1), 0, "beyond it");
    assert_eq!((taken(&idle, OpCode::SET_DATA, 10, 1), taken(&idle, OpCode::SET_DATA, 10, 1)), (1, 0), "one is always taken");
}

#[test]
fn request_memory_has_a_server_wide_limit() {
    let mut fixture = Fixture::new(NetSettings { request_bytes_max: 100_000, ..settings() });
    let (first, second) = (fixture.session(), fixture.session());
    assert_eq!(taken(&first, OpCode::SET_DATA, 100_000, 1), 1);
    assert_eq!(taken(&first, OpCode::SET_DATA, 1, 1), 1, "at the limit");
    assert_eq!(taken(&second, OpCode::SET_DATA, FREE_BYTES - 8, 1), 1, "a little is always granted");
    assert_eq!(second.handle(&frame(OpCode::SET_DATA, 1)), Handled { used: 0, next: Wait::Retry });
}

#[test]
fn large_requests_have_a_limit() {
    let mut fixture = Fixture::new(NetSettings { large_request_bytes: 1000, large_request_bytes_max: 4004, ..settings() });
    let connection = fixture.session();
    assert_eq!(taken(&connection, OpCode::SET_DATA, 2002, 2), 2);
    assert_eq!((taken(&connection, OpCode::SET_DATA, 1000, 1), phase(&connection)), (1, Phase::Open), "not a large one");
    taken(&connection, OpCode::SET_DATA, 1001, 1);
    assert_eq!(phase(&connection), Phase::Closed);
}

#[test]
fn unread_replies_pause_request_processing() {
    let mut fixture = Fixture::new(settings());
    let connection = fixture.session();
    queue_event(&connection, OUTPUT_BYTES_PAUSE - 20);
    assert_eq!(connection.handle(&frame(OpCode::PING, 0).repeat(5)), Handled { used: 12, next: Wait::Wake });
}

#[test]
fn unsent_output_has_a_limit_per_connection() {
    let mut fixture = Fixture::new(settings());
    let connection = fixture.session();
    queue_event(&connection, OUTPUT_BYTES_PAUSE + 1);
    queue_event(&connection, OUTPUT_BYTES_MAX);
    assert_eq!(phase(&connection), Phase::Open, "at the limit");
    queue_event(&connection, 1);
    assert_eq!((phase(&connection), connection.output_bytes()), (Phase::Closed, 0), "beyond it");
    assert_eq!((fixture.context.stats.output.bytes(), fixture.context.stats.metrics.own.paddock_slow_readers_closed.value()), (0, 1));
    let patient = fixture.session();
    queue_event(&patient, OUTPUT_BYTES_PAUSE);
    queue_event(&patient, 2 * OUTPUT_BYTES_MAX);
    queue_event(&patient, 100);
    assert_eq!(phase(&patient), Phase::Open, "one reply may have any size, and an event may follow it");
}

#[test]
fn unsent_output_has_a_server_wide_limit() {
    let mut fixture = Fixture::new(NetSettings { output_bytes_max: 1_000_000, ..settings() });
    let (most, less, little) = (fixture.session(), fixture.session(), fixture.session());
    queue_event(&most, 600_000);
    queue_event(&less, 400_000);
    queue_event(&little, FREE_BYTES);
    fixture.context.enforce_memory_limits();
    assert_eq!([&most, &less, &little].map(|connection| phase(connection)), [Phase::Open; 3], "at the limit");
    queue_event(&less, 1);
    fixture.context.enforce_memory_limits();
    assert_eq!([&most, &less, &little].map(|connection| phase(connection)), [Phase::Closed, Phase::Open, Phase::Open]);
    assert_eq!(fixture.context.stats.output.bytes(), 400_001);
}

#[test]
fn a_slow_request_begins_a_time_slice_and_is_not_queued_behind_a_write() {
    let mut fixture = Fixture::new(settings());
    let connection = fixture.session();
    fixture.grow_ephemerals(200);
    let frames = [frame(OpCode::PING, 0), frame(OpCode::GET_EPHEMERALS, 4), frame(OpCode::GET_EPHEMERALS, 4)].concat();
    let after = |used, next| Handled { used, next };
    assert_eq!(connection.handle(&frames), after(12, Wait::Turn), "others have their turn before the slow one");
    assert_eq!(connection.handle(&frames[12..]), after(16, Wait::Turn), "one in a turn");
    {
        let _others = fixture.context.begin_slow_request(&connection.wake, &mut None).expect("the permit is free");
        assert_eq!(connection.handle(&frames[28..]), after(0, Wait::Permit), "another connection has the permit");
    }
    assert_eq!(connection.handle(&frames[28..]), after(16, Wait::Input));
    let frames = [frame(OpCode::SET_DATA, 4), frame(OpCode::EXISTS, 4), frame(OpCode::GET_EPHEMERALS, 4)].concat();
    assert_eq!(connection.handle(&frames), after(32, Wait::Wake), "not before the write");
}

fn frame_with(op: OpCode, body: &[u8]) -> Vec<u8> {
    let mut bytes = frame(op, body.len());
    bytes[12..].copy_from_slice(body);
    bytes
}

fn multi_read(op: OpCode, path: &str, count: usize) -> Vec<u8> {
    let mut one = MultiHeader { type_: op.0, done: false, err: -1 }.to_vec();
    GetDataRequest { path: Some(path.into()), watch: false }.encode(&mut one);
    frame_with(OpCode::MULTI_READ, &[one.repeat(count), MultiHeader { type_: -1, done: true, err: -1 }.to_vec()].concat())
}

/// Pulsar alternates multi and multiRead requests. A slow read stops the connection until earlier writes commit, so if every multiRead
/// counted as slow, each of Pulsar's writes would need a separate commit.
#[test]
fn a_read_is_classified_as_slow_by_size_and_not_by_op_code() {
    let mut fixture = Fixture::new(settings());
    let waits_behind_a_write = |fixture: &mut Fixture, read: &[u8]| {
        let frames = [&frame(OpCode::SET_DATA, 4), read, &frame(OpCode::SET_DATA, 4)].concat();
        let connection = fixture.session();
        let handled = connection.handle(&frames);
        assert!(handled.next == Wait::Wake || handled.used == frames.len());
        handled.next != Wait::Wake
    };
    let count = frame_with(OpCode::GET_ALL_CHILDREN_NUMBER, &Some(std::borrow::Cow::from("/zookeeper")).to_vec());
    let small =
        [multi_read(OpCode::GET_DATA, "/", 1000), multi_read(OpCode::GET_CHILDREN, "/", 20), frame(OpCode::GET_EPHEMERALS, 4), count];
    assert_eq!(small.each_ref().map(|read| waits_behind_a_write(&mut fixture, read)), [true; 4]);
    fixture.grow_ephemerals(3000);
    assert_eq!(small.each_ref().map(|read| waits_behind_a_write(&mut fixture, read)), [true, false, false, true]);
    let large = [multi_read(OpCode::GET_DATA, "/", 3000), multi_read(OpCode::GET_DATA, &format!("/{:040}", 1), 1500)];
    assert_eq!(large.each_ref().map(|read| waits_behind_a_write(&mut fixture, read)), [false; 2]);
}

#[test]
fn reads_that_become_expensive_while_queued_are_limited() {
    let mut fixture = Fixture::new(settings());
    let most = usize::from(GROWN_READS_PER_CONNECTION_MAX);
    let connections = [most, most + 1].map(|count| {
        let connection = fixture.session();
        let frames = [frame(OpCode::SET_DATA, 4), frame(OpCode::GET_EPHEMERALS, 4).repeat(count)].concat();
        assert_eq!(connection.handle(&frames).used, frames.len());
        connection
    });
    fixture.grow_ephemerals(1000);
    connections.iter().for_each(|connection| fixture.complete_write(connection));
    assert_eq!(connections.map(|connection| phase(&connection)), [Phase::Open, Phase::Closed]);
}

/// Whether the connection, which has no task, was woken since the last call.
fn was_woken(connection: &Connection) -> bool {
    std::pin::pin!(connection.wake.handshake.notified()).enable()
}

#[test]
fn the_slow_request_permit_is_granted_in_fifo_order() {
    let mut fixture = Fixture::new(settings());
    let connections = [fixture.session(), fixture.session(), fixture.session()];
    let context = &fixture.context;
    let mut tickets = [None; 3];
    let mut begin = |index: usize| context.begin_slow_request(&connections[index].wake, &mut tickets[index]);
    let permit = begin(0).expect("it is free");
    assert!(begin(1).is_none() && begin(2).is_none());
    drop(permit);
    assert_eq!(connections.each_ref().map(|connection| was_woken(connection)), [false, true, false]);
    assert!(begin(0).is_none() && begin(2).is_none(), "it is kept for the first in the queue");
    assert!(begin(1).is_some() && was_woken(&connections[2]));
}

#[test]
fn each_pause_is_ended_by_its_own_cause_alone() {
    let mut fixture = Fixture::new(settings());
    let ends = |fixture: &mut Fixture, pause: Pause, cause: usize| {
        let connection = if cause == 0 { fixture.connect().expect("there is room") } else { fixture.session() };
        match cause {
            0 => connection.state.lock().phase = Phase::Connecting,
            1 => drop(connection.handle(&frame(OpCode::SET_DATA, 4))),
            2 => queue_event(&connection, 100),
            _ => {}
        }
        connection.state.lock().pause(pause);
        match cause {
            0 => connection.opened(Arc::new(SessionCell::new(SessionId(1), 1000, 0)), false),
            1 => fixture.complete_write(&connection),
            2 => connection.flush(),
            _ => connection.end_disk_wait(&mut connection.state.lock()),
        }
        let has_ended = connection.state.lock().pause.is_none();
        assert_eq!(was_woken(&connection), has_ended, "{pause:?}, cause {cause}");
        has_ended
    };
    let mut causes = |pause| [0, 1, 2, 3].map(|cause| ends(&mut fixture, pause, cause));
    assert_eq!(causes(Pause::Handshake), [true, false, false, false]);
    assert_eq!(causes(Pause::Backlog), [false, true, true, false]);
    assert_eq!(causes(Pause::Disk), [false, false, false, true]);
}

/// A client that reconnected after a network failure leaves its old connection behind.
#[test]
fn an_idle_connection_is_closed_unless_the_server_does_not_read_it() {
    let mut fixture = Fixture::new(settings());
    let (idle, held) = (fixture.session(), fixture.session());
    fixture.grow_ephemerals(200);
    assert_eq!(held.handle(&[frame(OpCode::SET_DATA, 4), frame(OpCode::GET_EPHEMERALS, 4)].concat()).used, 16, "the second one waits");
    let mut idle_connections = IdleConnections::new(1000);
    let mut look = |now_ms, heard_ms| {
        [&idle, &held].into_iter().for_each(|connection| connection.state.lock().heard_ms = heard_ms);
        idle_connections.look(&fixture.context.table, now_ms);
        [phase(&idle), phase(&held)]
    };
    assert_eq!(look(0, -60_000), [Phase::Open; 2], "its timeout is a minute, and a tick more is granted");
    assert_eq!(look(5000, -70_000), [Phase::Open; 2], "the server stood still");
    assert_eq!(look(6000, -70_000), [Phase::Closed, Phase::Open]);
    assert!(held.state.lock().heard_ms >= 0 && fixture.context.table.len() == 1);
}

#[test]
fn a_server_with_possibly_stale_data_answers_no_read() {
    let mut fixture = Fixture::new(settings());
    let connection = fixture.session();
    let read = frame(OpCode::EXISTS, 4);
    *fixture.inbox.is_behind.lock() = true;
    assert_eq!(connection.handle(&read), Handled { used: 0, next: Wait::Retry }, "the process was stopped: it asks again");
    assert_eq!(connection.handle(&frame(OpCode::SET_DATA, 4)).used, 16, "the leader decides about writes");
    *fixture.inbox.is_behind.lock() = false;
    assert_eq!(connection.handle(&read).used, read.len());
}

/// go-zookeeper's `TestIntegration_IncrementalReconfig` removes the leader, and its client fails if every server refuses it during the
/// election.
#[test]
fn a_handshake_waits_while_a_leader_is_elected() {
    let mut fixture = Fixture::new(settings());
    let connection = fixture.connect().expect("there is room");
    let handshake = handshake(44);
    *fixture.inbox.has_no_leader.lock() = true;
    let asks_again = Handled { used: 0, next: Wait::Retry };
    assert_eq!((connection.handle(&handshake), phase(&connection)), (asks_again, Phase::AwaitingConnect));
    assert!(!connection.end_service(), "the end of an earlier role is not its end");
    *fixture.inbox.has_no_leader.lock() = false;
    assert_eq!((connection.handle(&handshake).used, phase(&connection)), (handshake.len(), Phase::Open));
}

#[test]
fn a_suspended_connection_executes_and_sends_nothing_until_it_resumes() {
    let mut fixture = Fixture::new(settings());
    let (connection, ping) = (fixture.session(), frame(OpCode::PING, 0));
    assert_eq!(connection.handle(&frame(OpCode::SET_DATA, 4)).used, 16);
    queue_event(&connection, 5);
    assert!(connection.suspend() && !connection.end_service());
    queue_event(&connection, 7);
    fixture.complete_write(&connection);
    assert_eq!(connection.handle(&ping), Handled { used: 0, next: Wait::Wake });
    connection.flush();
    assert_eq!(connection.output_bytes(), 7 + 20, "only what was queued before is sent");
    was_woken(&connection);
    connection.unsuspend();
    connection.flush();
    assert!(connection.output_bytes() == 0 && was_woken(&connection) && connection.handle(&ping).used == ping.len());
}

/// When the session has moved to another server, requests behind the refused write must not be answered.
#[test]
fn a_closed_connection_answers_nothing_more() {
    let mut fixture = Fixture::new(settings());
    let connection = fixture.session();
    assert_eq!(connection.handle(&frame(OpCode::SET_DATA, 4).repeat(2)).used, 32);
    connection.close();
    let tree = fixture.context.shared.tree.read();
    let mut view = View { tree: &tree, watches: WatchAccess::Free(&fixture.context.shared.watches) };
    connection.complete_write(&mut view, 2, &Applied::Checked, 0, &mut Done::default());
    assert_eq!(connection.state.lock().output.len(), 0);
}

/// The client assumes that requests after a rejected auth packet were not executed. Executing them could also use the wrong identity.
#[test]
fn no_request_runs_after_a_rejected_auth_packet() {
    let mut fixture = Fixture::new(settings());
    let connection = fixture.session();
    let frames = [frame(OpCode::SET_DATA, 4), frame(OpCode::AUTH, 12), frame(OpCode::DELETE, 4)].concat();
    assert_eq!(connection.handle(&frames).used, frames.len());
    assert_eq!((*fixture.inbox.writes.lock(), phase(&connection)), (1, Phase::Open), "the refusal waits for its turn");
    assert_eq!(connection.handle(&frames).used, frames.len());
    assert_eq!(*fixture.inbox.writes.lock(), 1, "nor what comes later");
    let tree = fixture.context.shared.tree.read();
    let mut view = View { tree: &tree, watches: WatchAccess::Free(&fixture.context.shared.watches) };
    connection.complete_write(&mut view, 1, &Applied::Deleted, 0, &mut Done::default());
    assert_eq!((phase(&connection), connection.state.lock().output.len()), (Phase::Closing, 2 * 20));
}

/// Before an epoch's first write, a ZooKeeper leader's clients see the zxid with counter 0. Other servers must accept those clients after a
/// failover.
#[test]
fn u19_a_client_that_saw_zxid_counter_zero_of_the_epoch_is_accepted() {
    let mut fixture = Fixture::new(settings());
    *fixture.inbox.epoch.lock() = Epoch(2);
    let mut served = |seen: Zxid| {
        let connection = fixture.connect().expect("there is room");
        let mut handshake = handshake(44);
        handshake[8..16].copy_from_slice(&seen.0.to_be_bytes());
        connection.handle(&handshake);
        phase(&connection) == Phase::Open
    };
    assert!(served(Epoch(1).zxid()) && served(Epoch(2).zxid()));
    assert!(!served(Epoch(2).zxid().next()) && !served(Epoch(3).zxid()));
}

/// A server that was paused reads a stale handshake from a client that has since resumed its session elsewhere.
#[test]
fn a_handshake_from_a_disconnected_client_does_not_resume_its_session() {
    let mut fixture = Fixture::new(settings());
    let mut claim = handshake(44);
    claim[20..28].copy_from_slice(&7_u64.to_be_bytes());
    for (hangs_up, expected) in [(false, (Phase::Connecting, 1)), (true, (Phase::Closed, 1))] {
        let connection = fixture.connect().expect("there is room");
        if hangs_up {
            fixture.peers.clear();
            while !connection.socket.is_at_end() {
                std::thread::yield_now();
            }
        }
        connection.handle(&claim);
        assert_eq!((phase(&connection), *fixture.inbox.writes.lock()), expected);
    }
}

#[test]
fn packets_are_counted_as_java_counts_them() {
    let mut fixture = Fixture::new(settings());
    let connection = fixture.session();
    assert_eq!(connection.handle(&frame(OpCode::PING, 0)).used, 12);
    let view = connection.view();
    assert_eq!((view.received, view.sent), (2, 2), "the handshake is one");
    assert_eq!(fixture.context.stats.metrics.counters.bytes_received_count.value(), 48 + 12, "lengths count");
    assert!(connection.event(&[0; 4], &AclList::new(Vec::new())));
    connection.close();
    assert!(!connection.event(&[0; 4], &AclList::new(Vec::new())), "it does not go out");
    assert_eq!(connection.view().sent, 3);
}

/// A client on a slow network keeps sending pings while its replies back up. Those pings must prevent session expiry.
#[test]
fn a_client_that_reads_slowly_keeps_its_session() {
    let fixture = Fixture::new(settings());
    fixture.runtime.block_on(async {
        let listener = TcpListener::bind(SocketAddr::from(([127, 0, 0, 1], 0))).await.expect("the loopback has a free port");
        let mut peer = TcpStream::connect(listener.local_addr().expect("it is bound")).await.expect("it listens");
        let (stream, address) = listener.accept().await.expect("it is there");
        let make = |id| Arc::new(Connection::new(id, address, ClientSocket::default(), Arc::clone(&fixture.context), 0));
        let connection = fixture.context.table.add(address.ip(), 0, 0, make).expect("there is room");
        task::start(&connection, stream.into_std(), None);
        peer.write_all(&handshake(44)).await.expect("it is read");
        while connection.session().is_none() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        queue_event(&connection, OUTPUT_BYTES_MAX / 2);
        connection.flush();
        // Wait for the socket to fill, because an event loop thread may be doing the write.
        let blocks = async {
            while !connection.is_blocked() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), blocks).await.expect("the client does not read");
        let session = connection.session().expect("it is open");
        for _ in 0..3 {
            tokio::time::sleep(Duration::from_millis(5)).await;
            let heard_ms = session.touched_ms();
            peer.write_all(&frame(OpCode::PING, 0)).await.expect("it is read");
            let hears = async {
                while session.touched_ms() == heard_ms {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
            };
            tokio::time::timeout(Duration::from_secs(30), hears).await.expect("the ping counts");
        }
        assert!(connection.is_blocked());
    });
}

impl Fixture {
    /// Sends `early` and a FIN before the server accepts the connection, and returns all bytes that the server sends back.
    fn replies_to(&self, early: Vec<u8>) -> Vec<u8> {
        use std::io::{Read, Write};
        self.runtime.block_on(async {
            let listener = crate::net::reserve(SocketAddr::from(([127, 0, 0, 1], 0))).and_then(|port| port.listen(0)).expect("a free port");
            let address = listener.address().expect("it is bound");
            let mut peer = std::net::TcpStream::connect(address).expect("it listens");
            peer.set_read_timeout(Some(Duration::from_secs(30))).expect("an option");
            peer.write_all(&early).and_then(|()| peer.shutdown(std::net::Shutdown::Write)).expect("the socket takes it");
            let accepting = tokio::spawn(listener.accept(Arc::clone(&self.context), None));
            let read = tokio::task::spawn_blocking(move || {
                let mut replies = Vec::new();
                peer.read_to_end(&mut replies).map(|_| replies)
            });
            let replies = read.await.expect("it does not panic").expect("the server closes the connection");
            accepting.abort();
            replies
        })
    }
}

/// The data and the FIN produce a single epoll event, so the server must still notice the FIN after a short read.
#[test]
fn a_handshake_requests_and_fin_may_arrive_together() {
    let fixture = Fixture::new(settings());
    let replies = fixture.replies_to([handshake(44), frame(OpCode::PING, 0).repeat(100)].concat());
    assert_eq!(replies.len(), 40 + 100 * 20);
    assert!(fixture.context.table.is_empty());
    assert_eq!(fixture.context.stats.metrics.counters.connection_drop_count.value(), 1);
}

#[test]
fn a_client_that_has_left_gets_no_new_session() {
    assert!(Fixture::new(settings()).replies_to(handshake(44)).is_empty());
}

#[test]
fn the_last_reply_is_sent_before_the_connection_closes() {
    let fixture = Fixture::new(settings());
    let replies = fixture.replies_to([handshake(44), frame(OpCode(9999), 0), frame(OpCode::PING, 0)].concat());
    assert_eq!(replies[40 + 16..], crate::proto::error_code::ErrorCode::UNIMPLEMENTED.0.to_be_bytes());
    assert_eq!(fixture.context.stats.metrics.counters.connection_drop_count.value(), 0);
}

#[test]
fn event_loops_of_heavy_tenants_use_no_reserved_descriptors() {
    for (own_descriptors_from, has_lane) in [(3, false), (i32::MAX, true)] {
        let fixture = Fixture::new(NetSettings { own_descriptors_from, ..settings() });
        let _runtime = fixture.runtime.enter();
        assert!(fixture.context.event_loop().is_ok());
        assert_eq!(fixture.context.lane(1).is_ok(), has_lane);
    }
}
