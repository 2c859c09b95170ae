//! Tests of clients that send while their replies are unread. The connections have real tasks and sockets.

use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Instant;

use socket2::SockRef;

use super::*;
use crate::net::clients::connection::memory::{ReadAhead, ReadProgress};
use crate::net::clients::read_ahead_waiters::ReadAheadWaiters;

const MIB: usize = 1 << 20;
const PATIENCE: Duration = Duration::from_secs(60);
/// The size of each socket buffer, so that the kernel holds little of a test's data.
const SOCKET_BYTES: usize = 64 << 10;
const PING_REPLY_BYTES: usize = 20;

/// Both ends of a connection.
struct BlockedClient {
    socket: TcpStream,
    connection: Arc<Connection>,
}

fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !condition() {
        assert!(Instant::now() < deadline, "{what}");
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Pings of `frame_bytes` each, which the server answers by itself. Their xids count from 0.
fn pings(count: usize, frame_bytes: usize) -> Vec<u8> {
    let mut bytes = frame(OpCode::PING, frame_bytes - 12).repeat(count);
    for (xid, ping) in (0_u32..).zip(bytes.chunks_mut(frame_bytes)) {
        ping[4..8].copy_from_slice(&xid.to_be_bytes());
    }
    bytes
}

impl BlockedClient {
    /// Opens a session, and fills its socket with an event of `unread_bytes`.
    fn new(fixture: &Fixture, unread_bytes: usize) -> Self {
        Self::with_send_buffer(fixture, unread_bytes, SOCKET_BYTES)
    }

    fn with_send_buffer(fixture: &Fixture, unread_bytes: usize, send_bytes: usize) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("the loopback has a free port");
        let mut socket = TcpStream::connect(listener.local_addr().expect("it is bound")).expect("it listens");
        let (stream, address) = listener.accept().expect("it is there");
        for end in [SockRef::from(&socket), SockRef::from(&stream)] {
            end.set_send_buffer_size(SOCKET_BYTES).and_then(|()| end.set_recv_buffer_size(SOCKET_BYTES)).expect("options");
        }
        SockRef::from(&stream).set_send_buffer_size(send_bytes).expect("an option");
        socket.set_read_timeout(Some(PATIENCE)).and_then(|()| socket.set_write_timeout(Some(PATIENCE))).expect("options");
        let make = |id| Arc::new(Connection::new(id, address, ClientSocket::default(), Arc::clone(&fixture.context), 0));
        let connection = fixture.context.table.add(address.ip(), 0, 0, make).expect("there is room");
        let _runtime = fixture.runtime.enter();
        task::start(&connection, stream.set_nonblocking(true).map(|()| stream), None);
        socket.write_all(&handshake(44)).and_then(|()| socket.read_exact(&mut [0; 40])).expect("the session opens");
        queue_event(&connection, unread_bytes);
        connection.flush();
        wait_until("the socket is full", || connection.state.lock().held.progress.refused_ms.is_some());
        Self { socket, connection }
    }

    fn read(&mut self, bytes: usize) -> Vec<u8> {
        let mut received = vec![0; bytes];
        self.socket.read_exact(&mut received).expect("the server sends");
        received
    }

    /// Sends pings from another thread until the connection ends.
    fn send_forever(&self) {
        let mut socket = self.socket.try_clone().expect("a descriptor");
        let ping = pings(1, 100_000);
        std::thread::spawn(move || while socket.write_all(&ping).is_ok() {});
    }
}

#[test]
fn a_client_that_blocks_in_a_write_gets_all_replies() {
    let fixture = Fixture::new(settings());
    for (count, frame_bytes) in [(31, MIB), (700, 40_001), (100_000, 13)] {
        let mut client = BlockedClient::new(&fixture, 2 * MIB);
        client.socket.write_all(&pings(count, frame_bytes)).expect("the server reads ahead");
        wait_until("the input is counted", || fixture.context.stats.input.bytes() >= count * frame_bytes);
        client.read(2 * MIB);
        client.read(count * PING_REPLY_BYTES);
        assert_eq!(client.connection.view().received, 1 + count as u64);
        wait_until("the memory is freed", || fixture.context.stats.input.bytes() == 0);
    }
}

#[test]
fn reading_ahead_has_a_limit_per_connection() {
    let fixture = Fixture::new(settings());
    let mut client = BlockedClient::new(&fixture, 2 * MIB);
    client.socket.write_all(&pings(32, MIB)).expect("the server reads ahead");
    client.socket.set_write_timeout(Some(Duration::from_millis(300))).expect("an option");
    assert_eq!(client.socket.write_all(&pings(2, MIB)).map_err(|error| error.kind()), Err(ErrorKind::WouldBlock));
    assert!(fixture.context.stats.input.bytes() < 35 * MIB);
    assert_eq!(crate::config::read_ahead_bytes_max(50 * MIB), 200 * MIB);
}

/// The configuration warns about a lower `paddock.maxInputBytes`, and recommends this one.
#[test]
fn the_recommended_input_limit_is_enough_for_reading_ahead() {
    let fixture = Fixture::new(NetSettings { input_bytes_max: 128 * MIB, ..settings() });
    let mut client = BlockedClient::new(&fixture, 2 * MIB);
    client.socket.write_all(&pings(32, MIB)).expect("the server reads ahead");
}

/// Opens a session with this timeout, whose socket has accepted no byte for `blocked_ms`, and which has read ahead by 1 MiB.
fn blocked_session(fixture: &mut Fixture, timeout_ms: i32, blocked_ms: i64, has_read: bool) -> Arc<Connection> {
    let connection = fixture.session();
    connection.account_input(&mut Vec::new(), MIB, Wait::Turn);
    set_timeout(&connection, timeout_ms);
    let mut state = connection.state.lock();
    state.held.progress.refused_ms = Some((0, blocked_ms));
    state.held.progress.has_read = has_read;
    drop(state);
    connection
}

fn set_timeout(connection: &Connection, timeout_ms: i32) {
    connection.state.lock().session = Some(Arc::new(SessionCell::new(SessionId(1), timeout_ms, 0)));
}

/// Runs one search on behalf of `waiting`.
fn search_now(fixture: &Fixture, waiting: &Connection) {
    let shortage = fixture.context.read_ahead_shortage(0, ReadAhead::Reading).expect("the share is used up");
    fixture.context.close_idle(shortage, waiting);
}

/// The idle clients have such a long timeout that they never close each other.
#[test]
fn clients_that_never_read_are_closed_for_one_that_does() {
    let fixture = Fixture::new(NetSettings {
        input_bytes_max: 32 * MIB,
        session_timeout_ms_min: 600_000,
        session_timeout_ms_max: 600_000,
        ..settings()
    });
    let idle: Vec<_> = (0..20).map(|_| BlockedClient::new(&fixture, MIB)).collect();
    idle.iter().for_each(BlockedClient::send_forever);
    wait_until("they have used up the memory", || fixture.context.stats.input.bytes() > 16 * MIB);
    let is_full =
        |other: &BlockedClient| other.connection.state.lock().held.progress.refused_ms.is_some_and(|(first, last)| last > first + 1000);
    wait_until("their kernels accept no more", || idle.iter().all(is_full));
    assert!(fixture.context.stats.input.bytes() < 22 * MIB);
    for other in &idle {
        // A busy machine can delay the first probes so long that they look like reading.
        let progress = &mut other.connection.state.lock().held.progress;
        progress.has_read = false;
        progress.refused_ms = progress.refused_ms.map(|(first_ms, last_ms)| (first_ms - 100_000, last_ms));
    }
    let mut client = BlockedClient::new(&fixture, MIB);
    set_timeout(&client.connection, 120_000);
    client.socket.write_all(&pings(8, MIB)).expect("the server reads ahead");
    client.read(MIB + 8 * PING_REPLY_BYTES);
    assert_eq!(phase(&client.connection), Phase::Open);
    assert!(idle.iter().any(|other| phase(&other.connection) == Phase::Closed));
    idle.iter().for_each(|other| other.connection.close());
}

#[test]
fn a_search_acts_for_waiting_connections_that_did_not_start_it() {
    let mut fixture = Fixture::new(settings());
    let [patient, other, urgent] = [(); 3].map(|()| fixture.session().id());
    let mut waiters = ReadAheadWaiters::default();
    let first = waiters.add(patient, 40_000, 0).expect("a search is due");
    assert_eq!(first.shortest_timeout_ms_beside(patient), None, "no connection is closed for itself");
    assert!([(urgent, 6000), (urgent, 6000), (other, 50_000)].iter().all(|&(id, timeout_ms)| waiters.add(id, timeout_ms, 50).is_none()));
    let second = waiters.add(patient, 40_000, 100).expect("a search is due");
    assert_eq!([patient, urgent].map(|id| second.shortest_timeout_ms_beside(id)), [Some(6000), Some(40_000)]);
    assert!(waiters.add(urgent, 6000, 150).is_none());
    let later = waiters.add(patient, 40_000, 60_000).expect("a search is due");
    assert_eq!(later.shortest_timeout_ms_beside(patient), None, "the other connection no longer waits");
}

#[test]
fn a_client_that_reads_between_its_writes_has_memory_that_the_others_cannot_take() {
    let fixture = Fixture::new(NetSettings { input_bytes_max: 32 * MIB, ..settings() });
    // The idle client keeps its memory, as if it reconnected each time it is closed.
    let _no_search = fixture.context.read_ahead_waiters.lock();
    let mut client = BlockedClient::new(&fixture, 16 * MIB);
    client.socket.write_all(&pings(1, MIB)).expect("the server reads ahead");
    let idle = BlockedClient::new(&fixture, MIB);
    idle.send_forever();
    wait_until("the idle client has its share", || fixture.context.stats.input.bytes() > 10 * MIB);
    for _ in 0..5 {
        client.read(MIB);
        client.socket.write_all(&pings(1, MIB)).expect("the server reads ahead");
    }
    client.read(11 * MIB + 6 * PING_REPLY_BYTES);
    idle.connection.close();
}

#[test]
fn the_client_that_has_not_read_for_longest_is_closed_first_for_reading_ahead() {
    let mut fixture = Fixture::new(NetSettings { input_bytes_max: 4 * MIB, ..settings() });
    let all = [90_000, 30_000, 60_000].map(|blocked_ms| blocked_session(&mut fixture, 30_000, blocked_ms, false));
    search_now(&fixture, &all[0]);
    assert_eq!(all.each_ref().map(|connection| phase(connection) == Phase::Closed), [false, false, true]);
}

#[test]
fn reading_ahead_closes_only_clients_that_have_stopped_reading() {
    for (waiting_timeout_ms, timeout_ms, has_read, limit_ms) in [
        (30_000, 30_000, false, 20_000),
        (9000, 30_000, false, 6000),
        (30_000, 9000, false, 6000),
        (1500, 1500, false, 2000),
        (3000, 30_000, true, 20_000),
    ] {
        let mut fixture = Fixture::new(NetSettings { input_bytes_max: 0, ..settings() });
        let waiting = blocked_session(&mut fixture, waiting_timeout_ms, 0, true);
        let others = [limit_ms - 1, limit_ms].map(|blocked_ms| blocked_session(&mut fixture, timeout_ms, blocked_ms, has_read));
        search_now(&fixture, &waiting);
        assert_eq!(others.each_ref().map(|other| phase(other)), [Phase::Open, Phase::Closed], "{timeout_ms} beside {waiting_timeout_ms}");
    }
}

#[test]
fn a_large_request_waits_instead_of_closing_a_reader_for_its_backlog() {
    let mut fixture = Fixture::new(NetSettings { input_bytes_max: 3 * MIB, ..settings() });
    let congested = blocked_session(&mut fixture, 30_000, 9000, true);
    let idle = blocked_session(&mut fixture, 30_000, 2000, false);
    let [first, second] = [fixture.session(), fixture.session()];
    let mut frames = [(); 2].map(|()| frame(OpCode::SET_DATA, 900_000)[..2 * FREE_BYTES].to_vec());
    assert_eq!(first.account_input(&mut frames[0], 0, Wait::Input), Wait::Input);
    // The excess is large enough for both blocked clients to be closed.
    idle.account_input(&mut Vec::new(), 2 * FREE_BYTES, Wait::Turn);
    congested.account_input(&mut Vec::new(), 2 * MIB, Wait::Turn);
    assert_eq!(second.account_input(&mut frames[1], 0, Wait::Input), Wait::Retry);
    assert_eq!([phase(&congested), phase(&idle)], [Phase::Open, Phase::Closed]);
}

#[test]
fn only_progress_that_comes_later_shows_that_a_client_reads() {
    let mut progress = ReadProgress::default();
    progress.note_refusal(1000);
    progress.note_progress(1500);
    progress.note_refusal(1500);
    progress.note_refusal(2000);
    assert_eq!((progress.has_read, progress.refused_ms), (false, Some((1500, 2000))));
    progress.note_progress(3000);
    assert_eq!((progress.has_read, progress.refused_ms), (true, None));
    let drained = [Some(9000), Some(9000), Some(8000), None, Some(100)].map(|bytes| progress.has_drained(bytes));
    assert_eq!(drained, [false, false, true, false, false]);
}

/// The client reads much less than the third of the send buffer that would make the socket writable.
#[test]
fn a_slow_reader_counts_as_alive_although_its_socket_is_never_writable() {
    let fixture = Fixture::new(settings());
    let mut client = BlockedClient::with_send_buffer(&fixture, 16 * MIB, 2 * MIB);
    let connection = Arc::clone(&client.connection);
    let refused_ms = || connection.state.lock().held.progress.refused_ms;
    wait_until("the client's kernel accepts no more", || refused_ms().is_some_and(|(first, last)| last >= first + 2000));
    let heard_ms = connection.state.lock().heard_ms;
    client.read(2 * SOCKET_BYTES);
    wait_until("the server notices", || connection.state.lock().heard_ms > heard_ms);
    assert!(connection.state.lock().held.progress.has_read);
    client.read(16 * MIB - 2 * SOCKET_BYTES);
}

#[test]
fn a_long_backlog_is_dropped_if_its_client_has_left() {
    let fixture = Fixture::new(settings());
    let BlockedClient { mut socket, connection } = BlockedClient::new(&fixture, MIB);
    socket.write_all(&pings(100, 100_000)).expect("the server reads ahead");
    drop(socket);
    wait_until("the connection ends", || phase(&connection) == Phase::Closed);
    assert!(connection.view().received < 10);
}

#[test]
fn a_client_that_blocks_in_a_write_gets_the_last_reply() {
    let fixture = Fixture::new(settings());
    let mut client = BlockedClient::new(&fixture, MIB);
    client.connection.state.lock().begin_closing();
    client.connection.wake.notify_one();
    client.socket.write_all(&pings(40, MIB)).expect("the server discards the input");
    client.read(MIB);
}
