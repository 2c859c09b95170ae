//! Scripted server for tests: a function answers each request by its op code and path.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

use jute::{Decode, Reader};
use paddock_client::servers::Host;
use paddock_client::session::{Options, Session};
use paddock_proto::connect::ConnectResponse;
use paddock_proto::error_code::ErrorCode;
use paddock_proto::ids::{SessionId, Zxid};
use paddock_proto::op_code::OpCode;
use paddock_proto::records::client::RequestHeader;
use paddock_proto::reply;

/// Runs `client` with a session on a mock server, which calls `answer` for each request.
pub(super) fn with_server<T>(
    mut answer: impl FnMut(OpCode, &str) -> Result<Vec<u8>, ErrorCode> + Send,
    client: impl FnOnce(&mut Session) -> T,
) -> T {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let host = Host { name: "127.0.0.1".to_owned(), port: listener.local_addr().expect("an address").port() };
    thread::scope(|scope| {
        scope.spawn(move || {
            let (mut socket, _) = listener.accept().expect("a connection");
            drop(frame(&mut socket).expect("a handshake"));
            let mut out = Vec::new();
            ConnectResponse { timeout_ms: 60_000, session: SessionId(7), password: [1; 16] }.encode_frame(Some(false), &mut out);
            while socket.write_all(&out).is_ok() {
                // The client has ended its session by dropping it.
                let Some(request) = frame(&mut socket) else { break };
                let mut reader = Reader::new(&request);
                let header = RequestHeader::decode(&mut reader).expect("a header");
                let path = reader.read_ustring().expect("a path").unwrap_or_default();
                let (code, body) = answer(OpCode(header.type_), &path).map_or_else(|code| (code, Vec::new()), |body| (ErrorCode::OK, body));
                out.clear();
                reply::encode_frame(&mut out, header.xid, Zxid(1), code, |out| out.extend_from_slice(&body));
            }
        });
        let mut session = Session::open(&[host], Options::default()).expect("a session");
        client(&mut session)
    })
}

fn frame(socket: &mut TcpStream) -> Option<Vec<u8>> {
    let mut length = [0; 4];
    socket.read_exact(&mut length).ok()?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    socket.read_exact(&mut frame).ok()?;
    Some(frame)
}
