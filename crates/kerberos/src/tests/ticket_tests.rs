//! Tests which tickets the acceptor accepts, using generated keytabs and tickets.

use std::fs;
use std::sync::Arc;

use super::assert_fails;
use crate::crypto::{Key, Usage};
use crate::messages::{self, ApRequest, Authenticator, Credential, EncryptedData, encode_typed};
use crate::principal::Principal;
use crate::{Acceptor, Options, Result, ServerStep, clock, der, gss};

const AES: u16 = 17;
const RC4: u16 = 23;
const KEY: [u8; 16] = [7; 16];

/// Each key is a principal, a version and an encryption type.
fn acceptor(principal: &str, keys: &[(&str, u8, u16)]) -> Result<Arc<Acceptor>> {
    let counted = |bytes: &[u8]| [&(bytes.len() as u16).to_be_bytes(), bytes].concat();
    let mut keytab = vec![5, 2];
    for (name, version, enctype) in keys {
        let name = Principal::parse(name).unwrap();
        let mut entry = (name.components.len() as u16).to_be_bytes().to_vec();
        entry.extend([&name.realm].into_iter().chain(&name.components).flat_map(|part| counted(part.as_bytes())));
        entry.extend([&[0; 8][..], &[*version], &enctype.to_be_bytes(), &counted(&KEY)].concat());
        keytab.extend((entry.len() as u32).to_be_bytes().into_iter().chain(entry));
    }
    let folder = tempfile::tempdir().unwrap();
    let write = |name, bytes: &[u8]| Some(folder.path().join(name)).inspect(|path| fs::write(path, bytes).unwrap());
    let files = Options { keytab: write("keytab", &keytab), krb5_conf: write("krb5.conf", b""), ..Options::default() };
    Acceptor::new(&Options { principal: Some(principal.into()), use_keytab: true, ..files }).map(Arc::new)
}

/// Presents the acceptor with a ticket for `service` that has `data_bytes` bytes of authorization data.
fn show(acceptor: &Arc<Acceptor>, service: &str, data_bytes: usize) -> Result<ServerStep> {
    let client = Principal::parse("alice@A")?;
    let service = Principal::parse(service)?;
    let key = Key::new(AES.into(), &KEY)?;
    let (time, microseconds) = clock::now_precise();
    let part = [
        (0, der::flags(0)),
        (1, encode_typed((AES.into(), &KEY))),
        (2, der::string(&client.realm)),
        (3, client.encode_name()),
        (5, der::time(time)),
        (7, der::time(time + 3600)),
        (10, der::list(&[encode_typed((1, &vec![0; data_bytes]))])),
    ];
    let part = EncryptedData::encode(&key, Usage::Ticket, &der::message(messages::ENC_TICKET_PART, &part))?;
    let fields = [(0, der::integer(messages::VERSION)), (1, der::string(&service.realm)), (2, service.encode_name()), (3, part)];
    let ticket = der::message(messages::TICKET, &fields);
    let authenticator = Authenticator { client: client.clone(), checksum: gss::CHECKSUM, time, microseconds, subkey: None, sequence: 0 };
    let credential = Credential { client, service, session_key: key, start: time, end: time + 3600, renew_until: 0, ticket };
    let request = ApRequest::encode(&credential, Usage::Authenticator, &authenticator.encode())?;
    acceptor.start().step(&gss::context_token(gss::AP_REQUEST, &request))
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
