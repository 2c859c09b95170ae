//! Tests failover between KDCs, using mock KDCs on the loopback address.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use super::{assert_fails, serve};
use crate::config::Config;
use crate::kdc::{AS_REQ, KRB_ERROR};
use crate::{Options, RealmFlags, Result, der, transport};

fn ticket() -> Vec<u8> {
    der::message(AS_REQ + 1, &[])
}

fn error(code: i64) -> Vec<u8> {
    der::message(KRB_ERROR, &[(6, der::integer(code))])
}

fn kdc(reply: Option<Vec<u8>>) -> SocketAddr {
    let copy = reply.clone();
    serve(4, move |_| reply.clone(), move |_| copy.clone())
}

fn send(kdcs: &[SocketAddr], defaults: &str) -> Result<Vec<u8>> {
    let kdcs: Vec<_> = kdcs.iter().map(SocketAddr::to_string).collect();
    let text = format!("[libdefaults]\ndns_lookup_kdc = false\n{defaults}\n[realms]\nA = {{\nkdc = {}\n}}", kdcs.join(","));
    let mut config = Config::default();
    config.parse(Path::new("krb5.conf"), &text, |_, _| Ok(())).unwrap();
    transport::send(&config, "A", b"request")
}

#[test]
fn the_next_kdc_is_asked_after_one_that_does_not_answer() {
    for reply in [Some(error(29)), Some(error(34)), Some(error(52)), Some(b"HTTP/1.1 400".to_vec()), Some(Vec::new()), None] {
        assert_eq!(send(&[kdc(reply.clone()), kdc(Some(ticket()))], "kdc_timeout = 3600s").unwrap(), ticket(), "{reply:?}");
    }
}

#[test]
fn a_rejection_by_one_kdc_is_final() {
    assert_eq!(send(&[kdc(Some(error(29))), kdc(Some(error(6)))], "").unwrap(), error(6));
}

#[test]
fn a_slow_kdc_is_waited_for_while_the_others_are_asked() {
    let slow = |_: &[u8]| {
        thread::sleep(Duration::from_millis(3500));
        Some(ticket())
    };
    assert_eq!(send(&[serve(4, slow, |_| Some(error(52))), kdc(None)], "max_retries = 1").unwrap(), ticket());
}

#[test]
fn each_kdc_gets_its_attempts_and_the_error_names_all() {
    let requests = Arc::new(AtomicUsize::new(0));
    let counter = requests.clone();
    let count = move |_: &[u8]| {
        counter.fetch_add(1, Ordering::Relaxed);
        None
    };
    let silent = serve(4, count, |_| None);
    let sick = kdc(Some(error(29)));
    let result = send(&[silent, sick], "kdc_timeout = 1000\nmax_retries = 2");
    assert!(result.as_ref().is_err_and(|error| error.is_kdc_unreachable()));
    assert_fails(
        result,
        &format!("{silent} over TCP: timed out…{silent} over UDP: timed out…{sick} over TCP: the service is not available"),
    );
    assert_eq!(requests.load(Ordering::Relaxed), 2);
}

#[test]
fn the_flags_override_krb5_conf_and_serve_realms_that_it_lacks() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("krb5.conf");
    let realm_flags = Some(RealmFlags { realm: "A".into(), kdcs: format!("{}:{}", kdc(Some(error(29))), kdc(Some(ticket()))) });
    let options = Options { krb5_conf: Some(path.clone()), realm_flags, ..Options::default() };
    assert_eq!(transport::send(&Config::of(&options).unwrap(), "A", b"without a file").unwrap(), ticket());

    let listed = kdc(Some(error(6)));
    let realms = format!("A = {{\nkdc = {listed}\n}}\nB = {{\nkdc = {listed}\n}}");
    std::fs::write(path, format!("[libdefaults]\ndefault_realm = B\ndns_lookup_kdc = false\n[realms]\n{realms}")).unwrap();
    let config = Config::of(&options).unwrap();
    assert_eq!(config.default_realm(), Some("A"));
    assert_eq!(["A", "B", "C"].map(|realm| transport::send(&config, realm, b"request").unwrap()), [ticket(), error(6), ticket()]);
}

#[test]
fn an_oversized_reply_is_rejected() {
    let kdc = serve(4, |_| Some(vec![0; (1 << 20) + 1]), |_| Some(error(52)));
    assert_fails(send(&[kdc], ""), "over TCP: the reply is of another protocol, or too long");
}

#[test]
fn a_kdc_without_a_port_has_port_88() {
    for (kdc, host, port) in [("a", "a", 88), ("a:750", "a", 750), ("::1", "::1", 88), ("[::1]", "::1", 88), ("[::1]:750", "::1", 750)] {
        assert_eq!(transport::host_and_port(kdc).unwrap(), (host, port));
    }
    assert!(transport::host_and_port("a:b").is_err());
}
