//! Tests which tickets the acceptor accepts, using generated keytabs and tickets.

use std::sync::Arc;

use super::assert_fails;
use super::fixtures::{AES, SERVICE, credential, key, options};
use crate::crypto::{Enctype, Key, Usage};
use crate::gss::Sender;
use crate::messages::{ApRequest, Authenticator, Credential};
use crate::{Acceptor, Options, Result, ServerStep, clock, der, gss};

const RC4: u16 = 23;

fn acceptor(principal: &str, keys: &[(&str, u8, u16)]) -> Result<Arc<Acceptor>> {
    Acceptor::new(&options(tempfile::tempdir().unwrap().path(), principal, keys, "")).map(Arc::new)
}

fn first_token(credential: &Credential) -> Vec<u8> {
    let (time, microseconds) = clock::now_precise();
    let client = credential.client.clone();
    let authenticator = Authenticator { client, checksum: gss::CHECKSUM, time, microseconds, subkey: None, sequence: 0 };
    gss::context_token(gss::AP_REQUEST, &ApRequest::encode(credential, Usage::Authenticator, &authenticator.encode()).unwrap())
}

/// A first token in which the first occurrence of `old` is replaced.
fn changed_token(old: &[u8], new: &[u8]) -> Vec<u8> {
    let mut token = first_token(&credential(SERVICE, 0));
    let at = token.windows(old.len()).position(|bytes| bytes == old).unwrap();
    token[at..at + old.len()].copy_from_slice(new);
    token
}

fn show(acceptor: &Arc<Acceptor>, service: &str, data_bytes: usize) -> Result<ServerStep> {
    acceptor.start().step(&first_token(&credential(service, data_bytes)))
}

#[test]
fn a_wildcard_stands_for_one_service_on_every_host() {
    let keys = [("HTTP/a@A", 1, AES), ("zk/a@A", 1, AES), ("zookeeper/a@A", 1, AES), ("zookeeper/b@B", 1, AES)];
    let usual = acceptor("*", &keys).unwrap();
    show(&usual, "zookeeper/a@A", 0).unwrap();
    show(&usual, "ZooKeeper/b@B", 0).unwrap();
    assert_fails(show(&usual, "HTTP/a@A", 0), "the ticket is for HTTP/a@A, but this server is the service zookeeper");

    let named = acceptor("zk/*", &keys).unwrap();
    show(&named, "zk/a@A", 0).unwrap();
    assert_fails(show(&named, "zookeeper/a@A", 0), "this server is the service zk");

    show(&acceptor("*", &keys[1..2]).unwrap(), "zk/a@A", 0).unwrap();
    assert_fails(acceptor("*", &keys[..2]), "no key of the service zookeeper, only of HTTP, zk");
    assert_fails(acceptor("zk/*", &keys[..1]), "no key of the service zk");
}

#[test]
fn a_ticket_may_fill_the_largest_sasl_token() {
    let acceptor = acceptor("zookeeper/a@A", &[("zookeeper/a@A", 1, AES)]).unwrap();
    show(&acceptor, "zookeeper/a@A", 130_000).unwrap();
    assert_fails(show(&acceptor, "zookeeper/a@A", 131_000), "exceeds the limit of 131072");
}

#[test]
fn only_a_current_weak_key_of_the_server_gets_a_warning() {
    let warning = |other| acceptor("*", &[("zookeeper/a@A", 2, AES), other]).unwrap().key_warning();
    assert!(warning(("zookeeper/a@A", 2, RC4)).unwrap().contains("zookeeper/a@A with the encryption type 23 (RC4)"));
    assert_eq!([("zookeeper/a@A", 1, RC4), ("HTTP/a@A", 2, RC4)].map(warning), [None, None]);
}

#[test]
fn an_invalid_first_token_ends_the_exchange() {
    let acceptor = acceptor(SERVICE, &[(SERVICE, 1, AES), ("zookeeper/b@A", 1, AES)]).unwrap();
    let valid = credential(SERVICE, 0);
    let used = first_token(&valid);
    acceptor.start().step(&used).unwrap();
    let other_key = Key::random(Enctype::Aes128Sha1).unwrap();
    for (token, cause) in [
        (used, "is a replay"),
        (b"nonsense".to_vec(), "not a Kerberos request"),
        (changed_token(&der::integer(5), &der::integer(4)), "not a Kerberos request"),
        (changed_token(&der::integer(17), &der::integer(18)), "has no aes256-cts-hmac-sha1-96 key…only aes128-cts-hmac-sha1-96"),
        (first_token(&credential("zookeeper/b@A", 0)), "the ticket is for zookeeper/b@A, but this server is zookeeper/a@A"),
        (first_token(&Credential { session_key: other_key, ..valid.clone() }), "does not have its session key"),
        (first_token(&Credential { client: valid.service.clone(), ..valid.clone() }), "a ticket that belongs to alice@A"),
    ] {
        let mut exchange = acceptor.start();
        assert_fails(exchange.step(&token), cause);
        assert_fails(exchange.step(&first_token(&valid)), "after the end");
    }
}

#[test]
fn mutual_authentication_needs_an_empty_token_and_then_a_signed_choice() {
    let acceptor = acceptor(SERVICE, &[(SERVICE, 1, AES)]).unwrap();
    let run = |second: &[u8], sender, choice: &[u8]| {
        let mut exchange = acceptor.start();
        exchange.step(&changed_token(&der::flags(0), &der::flags(der::flag(2))))?;
        exchange.step(second)?;
        exchange.step(&gss::wrap(&key(), sender, 0, choice))
    };
    let done = ServerStep::Done { principal: "alice@A".into(), authorization_id: Some("bob".into()) };
    assert_eq!(run(b"", Sender::Initiator, b"\x01\0\0\0bob").unwrap(), done);
    assert_fails(run(b"x", Sender::Initiator, &[1, 0, 0, 0]), "requires an empty token");
    assert_fails(run(b"", Sender::Acceptor, &[1, 0, 0, 0]), "no valid checksum");
    assert_fails(run(b"", Sender::Initiator, &[4, 0, 0, 0]), "asks for a SASL security layer");
    assert_fails(run(b"", Sender::Initiator, &[1, 0, 0, 0, 0xff]), "the authorization id is malformed");
}

#[test]
fn a_server_needs_a_key_of_a_permitted_type() {
    let dir = tempfile::tempdir().unwrap();
    let valid = options(dir.path(), SERVICE, &[(SERVICE, 1, AES)], "permitted_enctypes = aes256-cts");
    assert_fails(Acceptor::new(&Options { use_keytab: false, ..valid.clone() }), "set useKeyTab=true");
    assert_fails(Acceptor::new(&Options { keytab: Some(dir.path().into()), ..valid.clone() }), "not a regular file");
    let acceptor = Arc::new(Acceptor::new(&valid).unwrap());
    assert_fails(show(&acceptor, SERVICE, 0), "uses aes128-cts-hmac-sha1-96, which is not among the permitted_enctypes");
    assert_fails(acceptor.try_own_ticket(), "names no KDC for the realm A");
    options(dir.path(), SERVICE, &[("HTTP/a@A", 1, AES)], "");
    assert_fails(acceptor.try_own_ticket(), "no longer has a key of this server");
}
