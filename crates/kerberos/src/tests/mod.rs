//! Tests that need no KDC, and their shared helpers.

mod acceptor_tests;
mod crypto_tests;
mod dns_tests;
mod fixtures;
mod initiator_tests;
mod text_tests;
mod ticket_tests;
mod transport_tests;

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::thread;

/// Starts a TCP and UDP server on a loopback port. `width` is the size of the TCP length prefix. The functions map a request to its reply,
/// or to `None` to send no reply.
fn serve(
    width: usize,
    over_tcp: impl Fn(&[u8]) -> Option<Vec<u8>> + Send + 'static,
    over_udp: impl Fn(&[u8]) -> Option<Vec<u8>> + Send + 'static,
) -> SocketAddr {
    let bind = |_| {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        Some((UdpSocket::bind(listener.local_addr().unwrap()).ok()?, listener))
    };
    let (socket, listener) = (0..100).find_map(bind).expect("a free port");
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        let mut kept_open = Vec::new();
        for mut stream in listener.incoming().flatten() {
            let mut length = [0; 4];
            stream.read_exact(&mut length[4 - width..]).unwrap();
            let mut request = vec![0; u32::from_be_bytes(length) as usize];
            stream.read_exact(&mut request).unwrap();
            match over_tcp(&request) {
                Some(reply) => drop(stream.write_all(&[&(reply.len() as u32).to_be_bytes()[4 - width..], &reply].concat())),
                None => kept_open.push(stream),
            }
        }
    });
    thread::spawn(move || {
        let mut request = [0; 2048];
        while let Ok((length, client)) = socket.recv_from(&mut request) {
            if let Some(reply) = over_udp(&request[..length]) {
                socket.send_to(&reply, client).unwrap();
            }
        }
    });
    address
}

/// Asserts that `result` is an error whose message contains each `…`-separated part of `expected`.
#[track_caller]
fn assert_fails<T>(result: crate::Result<T>, expected: &str) {
    let message = result.err().map_or("no error".into(), |error| error.to_string());
    assert!(expected.split('…').all(|part| message.contains(part)), "expected {expected:?}, got {message:?}");
}
