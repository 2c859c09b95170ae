//! Tests the client's credentials, and its checks of KDCs and servers, using a mock KDC on the loopback address.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::fixtures::{AES, KEY, SERVICE, credential, key, options};
use super::{assert_fails, serve};
use crate::crypto::{Key, Usage};
use crate::der::{self, Fields};
use crate::gss::{self, NO_SECURITY_LAYER, Sender};
use crate::kdc::{self, AS_REQ, KRB_ERROR, Request, TGS_REQ};
use crate::login::Login;
use crate::messages::{ApRequest, Authenticator, EncryptedData, encode_typed};
use crate::principal::Principal;
use crate::{ErrorKind, Initiator, Options};

fn refusal(code: i64) -> Vec<u8> {
    der::message(KRB_ERROR, &[(4, der::time(0)), (6, der::integer(code))])
}

/// Answers a TGS request with a ticket for `service`, and adds `nonce_error` to the request's nonce.
fn grant(request: &[u8], service: &str, nonce_error: i64) -> Vec<u8> {
    let nonce = Fields::message(TGS_REQ, request).unwrap().fields(4).unwrap().integer(7).unwrap();
    let granted = credential(service, 0);
    let part = [
        (0, encode_typed((AES.into(), &KEY))),
        (2, der::integer(nonce + nonce_error)),
        (5, der::time(granted.start)),
        (7, der::time(granted.end)),
        (9, der::string(&granted.service.realm)),
        (10, granted.service.encode_name()),
    ];
    let part = EncryptedData::encode(&key(), Usage::TgsReply, &der::message(26, &part)).unwrap();
    der::message(TGS_REQ + 1, &[(3, der::string("A")), (4, granted.client.encode_name()), (5, granted.ticket), (6, part)])
}

/// A version 3 ticket cache with a valid ticket-granting ticket of `alice@A`.
fn ticket_cache() -> Vec<u8> {
    let tgt = credential("krbtgt/A@A", 0);
    let counted = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes(), bytes].concat();
    let mut cache = vec![5, 3];
    for name in [&tgt.client, &tgt.client, &tgt.service] {
        cache.extend([1, name.components.len() as u32].map(u32::to_be_bytes).concat());
        cache.extend([&name.realm].into_iter().chain(&name.components).flat_map(|part| counted(part.as_bytes())));
    }
    cache.extend(AES.to_be_bytes().repeat(2));
    cache.extend(counted(&KEY));
    cache.extend([tgt.start, tgt.start, tgt.end, 0].map(|time| (time as u32).to_be_bytes()).concat());
    // No flags, addresses or authorization data.
    cache.extend([0; 13]);
    [cache, counted(&tgt.ticket), counted(&[])].concat()
}

/// A client with a valid ticket cache and an empty keytab. `answer` is its KDC.
fn client(dir: &Path, answer: impl Fn(&[u8]) -> Vec<u8> + Send + 'static) -> Options {
    let kdc = serve(4, move |request| Some(answer(request)), |_| None);
    let files = options(dir, "alice@A", &[], &format!("[realms]\nA = {{\nkdc = {kdc}\n}}"));
    fs::write(dir.join("cache"), ticket_cache()).unwrap();
    Options { ticket_cache: Some(dir.join("cache")), use_ticket_cache: true, ..files }
}

#[test]
fn a_client_needs_a_keytab_or_its_own_ticket_cache() {
    let dir = tempfile::tempdir().unwrap();
    let valid = client(dir.path(), |_| refusal(6));
    let log_in = |options: Options| Initiator::new(&options)?.log_in();
    log_in(valid.clone()).unwrap();
    for (options, cause) in [
        (Options { use_ticket_cache: false, use_keytab: false, ..valid.clone() }, "needs useTicketCache=true"),
        (Options { ticket_cache: Some(dir.path().join("absent")), ..valid.clone() }, "is not a keytab"),
        (Options { principal: Some("bob@A".into()), ..valid.clone() }, "belongs to alice@A; run kinit bob@A"),
        (Options { principal: None, ticket_cache: Some("KCM:1".into()), ..valid }, "KCM:1 is not a file"),
    ] {
        assert_fails(log_in(options), cause);
    }
}

#[test]
fn a_half_written_ticket_cache_leaves_the_last_ticket_in_use() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options { use_keytab: false, ..client(dir.path(), |_| refusal(6)) };
    let running = Initiator::new(&options).unwrap();
    for length in [0, 40] {
        fs::write(dir.path().join("cache"), &ticket_cache()[..length]).unwrap();
        running.log_in().unwrap();
        assert_fails(Initiator::new(&options).and_then(|new| new.log_in()), "run kinit");
    }
}

#[test]
fn the_server_must_sign_one_offer_without_a_security_layer() {
    let dir = tempfile::tempdir().unwrap();
    let initiator = Initiator::new(&client(dir.path(), |request| grant(request, SERVICE, 0))).unwrap();
    let (mut exchange, token) = initiator.start(SERVICE, None).unwrap();
    let request = gss::context_message(gss::AP_REQUEST, &token).and_then(ApRequest::decode).unwrap();
    let authenticator = request.authenticator.decrypt(&key(), Usage::Authenticator).unwrap();
    let (enctype, bytes) = Authenticator::decode(&authenticator).unwrap().subkey.unwrap();
    let subkey = Key::new(enctype, bytes).unwrap();
    let mut offer = |key: &Key, layers: [u8; 4]| exchange.step(&gss::wrap(key, Sender::Acceptor, 0, &layers));
    assert_fails(offer(&key(), NO_SECURITY_LAYER), "did not prove that it is zookeeper/a@A");
    assert_fails(offer(&subkey, [6, 0, 0, 0]), "requires a SASL security layer");
    let choice = offer(&subkey, [7, 1, 0, 0]).unwrap();
    assert_eq!(gss::unwrap(&subkey, Sender::Initiator, &choice).unwrap(), b"\x01\0\0\0alice@A");
    assert_fails(offer(&subkey, NO_SECURITY_LAYER), "after the end");
}

#[test]
fn a_valid_ticket_stays_in_use_after_a_failed_refresh() {
    let dir = tempfile::tempdir().unwrap();
    let requests = Arc::new(AtomicUsize::new(0));
    let counter = requests.clone();
    let answer = move |request: &[u8]| if counter.fetch_add(1, Ordering::Relaxed) == 0 { grant(request, SERVICE, 0) } else { refusal(12) };
    let initiator = Initiator::new(&client(dir.path(), answer)).unwrap();
    // Each aborted exchange makes a refresh due.
    for _ in 0..4 {
        initiator.start(SERVICE, None).unwrap();
    }
    assert!(requests.load(Ordering::Relaxed) <= 2);
    assert_fails(initiator.start("zookeeper/b@A", None), "its policy forbids it");
}

#[test]
fn replies_to_other_requests_and_referral_loops_are_rejected() {
    for (wanted, granted, nonce_error, cause) in [
        (SERVICE, SERVICE, 1, "does not belong to the request"),
        (SERVICE, "zookeeper/b@A", 0, "does not belong to the request"),
        ("zookeeper/a@B", "krbtgt/A@A", 0, "no path of trust leads from the realm A to B"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let login = Login::new(&client(dir.path(), move |request| grant(request, granted, nonce_error))).unwrap();
        let wanted = Principal::parse(wanted).unwrap();
        assert_fails(login.service_ticket(&wanted), cause);
        assert_fails(kdc::service_ticket(&login.config, credential(SERVICE, 0), &wanted), "no path of trust");
    }
}

#[test]
fn kdc_errors_are_explained_and_only_key_errors_blame_the_keytab() {
    let name = Principal::parse(SERVICE).unwrap();
    for (kind, code, is_key_error, cause) in [
        (AS_REQ, 1, false, "client's principal has expired"),
        (TGS_REQ, 2, false, "service's principal has expired"),
        (TGS_REQ, 14, true, "no encryption type in common"),
        (AS_REQ, 18, false, "disabled or locked"),
        (AS_REQ, 23, false, "key has expired"),
        (AS_REQ, 24, true, "export the keytab again"),
        (AS_REQ, 31, true, "export the keytab again"),
        (TGS_REQ, 31, false, "see the KDC's log"),
        (AS_REQ, 37, false, "clock skew too great: it is 1970-01-01T00:00:00Z at the KDC"),
        (AS_REQ, 68, false, "the realm is wrong"),
    ] {
        let result = Request { kind, client: &name, service: &name, nonce: 0 }.read_reply(&refusal(code), &|_| Ok(Vec::new()));
        assert_eq!(result.as_ref().is_err_and(|error| error.kind() == ErrorKind::KeyMismatch), is_key_error, "{code}");
        assert_fails(result, &format!("{cause}…(Kerberos error {code})"));
    }
}
