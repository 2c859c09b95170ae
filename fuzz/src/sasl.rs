//! Target `sasl`: JAAS files, the messages of DIGEST-MD5 in both directions, and the packets that carry them between servers.

use std::collections::BTreeMap;
use std::sync::Arc;

use paddock_sasl::quorum::Packet;
use paddock_sasl::{Client, Jaas, Port, Server};

/// No input may authenticate as a client or as a server, because the fuzzer cannot know the nonces.
pub fn run(data: &[u8]) {
    if let Err(error) = Jaas::parse(data, "jaas.conf", &BTreeMap::new()) {
        assert!(error.to_string().starts_with("JAAS file jaas.conf:"), "{error}");
    }
    let mut server = Server::Digest(Port::Client, Arc::new([("alice".to_owned(), "secret".to_owned())].into())).start();
    server.step(&[]).expect("the first token is empty");
    assert!(server.step(data).is_err());
    let (mut client, _) = Client::digest("alice", "secret").start(Port::Client, "").expect("no ticket is needed");
    assert!((0..2).all(|_| client.step(Some(data)) != Ok(None)));
    if let Ok(Some((packet, length))) = Packet::decode(data) {
        assert_eq!(Packet::decode(&packet.encode()), Ok(Some((packet, length))));
    }
}
