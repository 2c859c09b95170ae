//! Tests when a session waits for a server and when it leaves, with mock servers whose replies each test releases.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use paddock_proto::connect::ConnectResponse;
use paddock_proto::error_code::ErrorCode;
use paddock_proto::ids::{SessionId, Zxid};
use paddock_proto::op_code::OpCode;

use super::{Options, Session, SessionError};
use crate::frames::Ticket;
use crate::servers::Host;

const TIMEOUT_MS: i32 = 12_000;
const PATIENCE: Duration = Duration::from_secs(60);
const OWN: SessionId = SessionId(7);

struct Peer(TcpStream);

impl Peer {
    /// Accepts a connection that asks for `session`.
    fn accept(listener: &TcpListener, session: SessionId) -> Self {
        let mut peer = Self(listener.accept().unwrap().0);
        peer.0.set_read_timeout(Some(PATIENCE)).unwrap();
        assert_eq!(peer.frame()[16..24], session.0.to_be_bytes());
        peer
    }

    fn frame(&mut self) -> Vec<u8> {
        let mut length = [0; 4];
        self.0.read_exact(&mut length).unwrap();
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut frame).unwrap();
        frame
    }

    fn grant(mut self) -> Self {
        let mut out = Vec::new();
        ConnectResponse { timeout_ms: TIMEOUT_MS, session: OWN, password: [1; 16] }.encode_frame(Some(false), &mut out);
        self.0.write_all(&out).unwrap();
        self
    }

    fn answer(&mut self, op: OpCode) {
        let frame = self.frame();
        assert_eq!(frame[4..8], op.0.to_be_bytes());
        let mut out = Vec::new();
        paddock_proto::reply::encode_header(&mut out, i32::from_be_bytes(frame[..4].try_into().unwrap()), Zxid(1), ErrorCode::OK);
        self.0.write_all(&out).unwrap();
    }
}

fn answer_probe(listener: &TcpListener) {
    let mut probe = Peer::accept(listener, SessionId::NONE).grant();
    probe.answer(OpCode::MULTI);
    probe.answer(OpCode::CLOSE_SESSION);
}

/// Resumes a session on `N` servers that follow `script`, and passes it to `client`.
fn run<const N: usize>(script: fn(&[TcpListener; N]), client: fn(&mut Session)) {
    let listeners = [(); N].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let hosts = listeners.each_ref().map(|listener| Host { name: "127.0.0.1".to_owned(), port: listener.local_addr().unwrap().port() });
    let servers = thread::spawn(move || script(&listeners));
    let ticket = Ticket { session: OWN, ..Ticket::new(TIMEOUT_MS) };
    client(&mut Session::resume_for_lease(&hosts, ticket, Options::default()).unwrap());
    servers.join().unwrap();
}

fn syncs_at_the_second_attempt(session: &mut Session) {
    assert!(matches!(session.sync("/"), Err(SessionError::ConnectionLost { .. })));
    session.sync("/").unwrap();
}

#[test]
fn a_slow_request_is_kept_while_no_other_server_commits() {
    run(
        |[first, second, third]| {
            let mut own = Peer::accept(first, OWN).grant();
            let _local_session = Peer::accept(second, SessionId::NONE).grant();
            let _unanswered = Peer::accept(third, SessionId::NONE);
            // The reply then takes more than a third of the session timeout, but arrives within the lease.
            thread::sleep(Duration::from_secs(3));
            own.answer(OpCode::SYNC);
        },
        |session| session.sync("/").unwrap(),
    );
}

#[test]
fn a_stalled_request_moves_the_session_to_the_server_that_commits() {
    run(
        |[first, _frozen, third]| {
            let _stalled = Peer::accept(first, OWN).grant();
            answer_probe(third);
            Peer::accept(third, OWN).grant().answer(OpCode::SYNC);
        },
        syncs_at_the_second_attempt,
    );
}

#[test]
fn a_stalled_connection_to_the_only_address_is_replaced() {
    run(
        |[only]| {
            let _stalled = Peer::accept(only, OWN).grant();
            answer_probe(only);
            Peer::accept(only, OWN).grant().answer(OpCode::SYNC);
        },
        syncs_at_the_second_attempt,
    );
}

#[test]
fn a_slow_handshake_is_kept_while_no_other_server_commits() {
    run(
        |[first, second]| {
            let own = Peer::accept(first, OWN);
            let _unanswered = Peer::accept(second, SessionId::NONE);
            own.grant().answer(OpCode::SYNC);
        },
        |session| session.sync("/").unwrap(),
    );
}

#[test]
fn a_stalled_handshake_is_left_for_the_server_that_commits() {
    run(
        |[_frozen, second]| {
            answer_probe(second);
            Peer::accept(second, OWN).grant().answer(OpCode::SYNC);
        },
        |session| session.sync("/").unwrap(),
    );
}

#[test]
fn short_reconnect_attempts_continue_one_handshake() {
    run(
        |[only]| {
            Peer::accept(only, OWN).grant();
            let own = Peer::accept(only, OWN);
            thread::sleep(Duration::from_millis(1500));
            own.grant().answer(OpCode::SYNC);
        },
        |session| {
            assert!(session.sync("/").is_err());
            assert!((0..10).any(|_| session.reconnect(Duration::from_secs(1)).is_ok()));
            session.sync("/").unwrap();
        },
    );
}
