//! Tests of clients that send while their replies are unread. The connections have real tasks and sockets.

use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Instant;

use socket2::SockRef;

use super::*;
use crate::net::clients::connection::memory::ReadAhead;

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
        let listener = TcpListener::bind("127.0.0.1:0").expect("the loopback has a free port");
        let mut socket = TcpStream::connect(listener.local_addr().expect("it is bound")).expect("it listens");
        let (stream, address) = listener.accept().expect("it is there");
        for end in [SockRef::from(&socket), SockRef::from(&stream)] {
            end.set_send_buffer_size(SOCKET_BYTES).and_then(|()| end.set_recv_buffer_size(SOCKET_BYTES)).expect("options");
        }
        socket.set_read_timeout(Some(PATIENCE)).and_then(|()| socket.set_write_timeout(Some(PATIENCE))).expect("options");
        let make = |id| Arc::new(Connection::new(id, address, ClientSocket::default(), Arc::clone(&fixture.context), 0));
        let connection = fixture.context.table.add(address.ip(), 0, 0, make).expect("there is room");
        let _runtime = fixture.runtime.enter();
        task::start(&connection, stream.set_nonblocking(true).map(|()| stream), None);
        socket.write_all(&handshake(44)).and_then(|()| socket.read_exact(&mut [0; 40])).expect("the session opens");
        queue_event(&connection, unread_bytes);
        connection.flush();
        wait_until("the socket is full", || connection.state.lock().held.blocked_since_ms.is_some());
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

/// Makes a connection look as if its socket had been full for `ms`. With a negative time, a busy machine cannot make it look stalled.
fn set_blocked_for(connection: &Connection, ms: i64) {
    connection.state.lock().held.blocked_since_ms = Some(connection.context.now_ms() - ms);
}

#[test]
fn clients_that_never_read_are_closed_for_one_that_does() {
    let fixture = Fixture::new(NetSettings { input_bytes_max: 32 * MIB, ..settings() });
    let no_search = fixture.context.stall_search_ms.lock();
    let idle: Vec<_> = (0..20).map(|_| BlockedClient::new(&fixture, MIB)).collect();
    idle.iter().for_each(BlockedClient::send_forever);
    wait_until("they have used up the memory", || fixture.context.stats.input.bytes() > 12 * MIB);
    let mut client = BlockedClient::new(&fixture, MIB);
    set_blocked_for(&client.connection, -600_000);
    assert!(fixture.context.stats.input.bytes() < 22 * MIB);
    drop(no_search);
    client.socket.write_all(&pings(8, MIB)).expect("the server reads ahead");
    client.read(MIB + 8 * PING_REPLY_BYTES);
    assert_eq!([phase(&client.connection), phase(&idle[0].connection)], [Phase::Open, Phase::Closed]);
    idle.iter().for_each(|other| other.connection.close());
}

#[test]
fn a_client_that_reads_between_its_writes_has_memory_that_the_others_cannot_take() {
    let fixture = Fixture::new(NetSettings { input_bytes_max: 32 * MIB, ..settings() });
    // The idle client keeps its memory, as if it reconnected each time it is closed.
    let _no_search = fixture.context.stall_search_ms.lock();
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
    let mut fixture = Fixture::new(NetSettings { input_bytes_max: 0, ..settings() });
    let [small, large] =
        [0, 100 * MIB].map(|own_bytes| fixture.context.read_ahead_shortage(own_bytes, ReadAhead::Reading).expect("there is no memory"));
    let all = [90_000, -600_000, 60_000, 30_000].map(|blocked_ms| (fixture.session(), blocked_ms));
    for (connection, blocked_ms) in &all {
        connection.account_input(&mut Vec::new(), MIB, Wait::Turn);
        set_blocked_for(connection, *blocked_ms);
    }
    let [waiting, reading, older, newer] = all.map(|(connection, _)| connection);
    for (shortage, closed, open) in [(small, &older, &newer), (large, &newer, &reading)] {
        wait_until("an idle client is closed", || {
            fixture.context.close_idle(shortage, &waiting, ReadAhead::Reading);
            phase(closed) == Phase::Closed
        });
        assert_eq!([phase(&waiting), phase(open)], [Phase::Open; 2]);
    }
}

#[test]
fn clients_that_pause_together_displace_each_other_only_after_a_ping_interval() {
    for (own_ms, other_ms, is_displaced) in [(500_000, 501_000, false), (500_000, 600_000, true), (1_000_000, 1_000_000, true)] {
        let mut fixture = Fixture::new(NetSettings {
            input_bytes_max: 0,
            session_timeout_ms_min: 3_000_000,
            session_timeout_ms_max: 3_000_000,
            ..settings()
        });
        let [waiting, other] = [fixture.session(), fixture.session()];
        other.account_input(&mut Vec::new(), MIB, Wait::Turn);
        set_blocked_for(&waiting, own_ms);
        set_blocked_for(&other, other_ms);
        let shortage = fixture.context.read_ahead_shortage(0, ReadAhead::Blocked).expect("there is no memory");
        fixture.context.close_idle(shortage, &waiting, ReadAhead::Blocked);
        assert_eq!(phase(&other) == Phase::Closed, is_displaced, "blocked for {own_ms} and {other_ms} ms");
    }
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
