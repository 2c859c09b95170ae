//! Target `handshake`: fuzzes a TLS client port before and after the handshake. The connection must end, a TLS-only port must never answer
//! in plain text, and the next client must still be served.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use paddock::config::TlsSettings;
use paddock::net::{ClientTls, Incoming};
use paddock_tls::rustls::{ClientConnection, StreamOwned};
use paddock_tls::{Options, Store, Tls};
use socket2::SockRef;

use crate::choices::Choices;
use crate::server::{PATIENCE, with_server};

/// Content types of TLS records.
const RECORD_TYPES: std::ops::RangeInclusive<u8> = 20..=23;

static STORES: LazyLock<Arc<Tls>> = LazyLock::new(|| {
    let store = Store { path: concat!(env!("CARGO_MANIFEST_DIR"), "/src/handshake.pem").into(), ..Store::default() };
    let mut options = Options::new("ssl.");
    options.key_store = Some(store.clone());
    options.trust_store = Some(store);
    Arc::new(Tls::load(options).expect("the store of this target is valid"))
});

/// Where in the connection the fuzzer's bytes are sent.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    First,
    BehindHandshake,
    InsideRecords,
}

/// The first three bytes select the kind of port, where in the connection the remaining bytes are sent, and their chunk size.
pub fn run(data: &[u8]) {
    let mut choices = Choices::new(data);
    let incoming = choices.pick(&[Incoming::Tls, Incoming::Unified]);
    let place = choices.pick(&[Place::First, Place::BehindHandshake, Place::InsideRecords]);
    let piece_bytes = usize::from(choices.byte()).pow(2) + 1;
    let bytes = choices.rest().to_vec();
    // With a single handshake slot, the next client is served only if the fuzzed connection has released the slot.
    let tls = ClientTls::new(Arc::clone(&STORES), &TlsSettings { handshakes_max: 1, ..TlsSettings::default() });
    let clients = move |address| {
        let answer = exchange(address, place, bytes.chunks(piece_bytes));
        let may_be_plain = incoming == Incoming::Unified && place == Place::First;
        assert!(may_be_plain || answer.first().is_none_or(|first| RECORD_TYPES.contains(first)), "plain text: {answer:?}");
        let mut next = connect(address);
        let mut answer = Vec::new();
        next.write_all(b"ruok").and_then(|()| next.read_to_end(&mut answer)).expect("the next client is served");
        assert_eq!(answer, b"ruok");
    };
    with_server(Some((Arc::new(tls), incoming)), async |address| {
        tokio::task::spawn_blocking(move || clients(address)).await.expect("the clients find no fault");
    });
}

fn connect(address: SocketAddr) -> StreamOwned<ClientConnection, TcpStream> {
    let socket = TcpStream::connect(address).expect("it listens");
    socket.set_read_timeout(Some(PATIENCE)).and_then(|()| socket.set_nodelay(true)).expect("options of a socket");
    // Connections in TIME_WAIT would use up the ports.
    SockRef::from(&socket).set_linger(Some(Duration::ZERO)).expect("an option of a socket");
    StreamOwned::new(ClientConnection::new(STORES.client(), address.ip().into()).expect("a valid configuration"), socket)
}

/// Sends the pieces, and shuts down the sending side. Returns the server's response without decrypting it.
fn exchange<'a>(address: SocketAddr, place: Place, mut pieces: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut stream = connect(address);
    if place != Place::First {
        stream.flush().expect("a handshake");
    }
    let writer: &mut dyn Write = if place == Place::InsideRecords { &mut stream } else { &mut stream.sock };
    // The server may close at any point.
    let _ = pieces.try_for_each(|piece| writer.write_all(piece));
    let _ = stream.sock.shutdown(Shutdown::Write);
    let mut answer = Vec::new();
    let end = stream.sock.read_to_end(&mut answer);
    assert!(!end.is_err_and(|error| error.kind() == ErrorKind::WouldBlock), "the connection does not end");
    answer
}

/// Seeds: a ClientHello for TLS 1.3 and one for 1.2, a four-letter word and a ConnectRequest, each in several places.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let connect_request = [&[0, 0, 0, 44][..], &[0; 27], &[16], &[0; 16]].concat();
    let contents = [client_hello(4), client_hello(3), b"ruok".to_vec(), connect_request];
    let heads = [[0, 0, 255], [1, 0, 1], [0, 1, 255], [0, 2, 2]];
    contents.iter().flat_map(|content| heads.map(|head| [&head[..], content].concat())).collect()
}

/// The ClientHello of RFC 8446, with X25519, ECDSA on P-256 and AES-128-GCM.
fn client_hello(minor_version: u8) -> Vec<u8> {
    let sized = |head: &[u8], content: &[u8]| [head, &(content.len() as u16).to_be_bytes(), content].concat();
    let extensions = [
        sized(&[0, 10], &[0, 4, 0, 29, 0, 23]),
        sized(&[0, 11], &[1, 0]),
        sized(&[0, 13], &[0, 2, 4, 3]),
        sized(&[0, 43], &[2, 3, minor_version]),
        sized(&[0, 51], &sized(&[], &sized(&[0, 29], &[9; 32]))),
    ];
    let head = [&[3, 3][..], &[7; 32], &[0, 0, 4, 0x13, 1, 0xc0, 0x2b, 1, 0]].concat();
    sized(&[22, 3, 1], &sized(&[1, 0], &sized(&head, &extensions.concat())))
}
