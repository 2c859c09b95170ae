//! Tests how a server loads its credentials, and which users and members it accepts.

use std::net::{TcpListener, UdpSocket};
use std::time::Duration;
use std::{fs, mem};

use crate::trial::{self, Hosts, Verdict};
use crate::{Client, Error, Logins, Port, Settings, User};

const DIGEST: &str = "m required user_a=b username=a password=b";
const KERBEROS: &str = r#"Krb5LoginModule required useKeyTab=true keyTab="FOLDER/keytab" principal="zk@A""#;
/// One AES key of `zk@A`.
const KEYTAB: &[u8] = b"\x05\x02\0\0\0\x26\0\x01\0\x01A\0\x02zk\0\0\0\0\0\0\0\0\x01\0\x11\0\x10abcdefghijklmnop";

/// Loads a member that has `module` in all JAAS sections.
fn load(module: &str, kdc: &str, settings: Settings) -> Result<Logins, Error> {
    let dir = tempfile::tempdir()?;
    let write = |name: &str, bytes: &[u8]| Some(dir.path().join(name)).inspect(|path| fs::write(path, bytes).unwrap());
    let module = module.replace("FOLDER", dir.path().to_str().unwrap());
    let jaas = ["Server", "QuorumServer", "QuorumLearner"].map(|name| format!("{name} {{ {module}; }};")).concat();
    let conf = format!("[libdefaults]\ndefault_realm = A\ndns_lookup_kdc = false\n[realms]\nA = {{\nkdc = {kdc}\n}}");
    write("keytab", KEYTAB);
    Logins::load(&Settings { jaas_file: write("jaas", jaas.as_bytes()), krb5_conf: write("conf", conf.as_bytes()), ..settings }, true)
}

fn member() -> Settings {
    Settings { quorum_required: true, has_scheme: true, ..Settings::default() }
}

fn learner() -> Settings {
    Settings { learner_logs_in: true, ..member() }
}

#[track_caller]
fn assert_fails<T>(result: Result<T, Error>, expected: &str) {
    let error = result.err().expect("an error").to_string();
    assert!(error.contains(expected), "{error}");
}

#[test]
fn missing_credentials_are_an_error_for_members_and_a_warning_for_clients() {
    assert!(load(DIGEST, "", learner()).unwrap().warnings.is_empty());
    assert_fails(load("m required", "", member()), "no server can authenticate");
    assert_fails(load("m required user_a=b username=a", "", learner()), "needs the options username and password");
    let warnings = load("m required", "", Settings::default()).unwrap().warnings.concat();
    assert!(warnings.contains("no client can authenticate") && warnings.contains("ACLs cannot name its users"), "{warnings}");
}

#[test]
fn a_member_acts_as_itself_and_its_principal_names_a_member_host() {
    for (module, name, acts_as, is_member) in [
        (DIGEST, "a", "a", true),
        (DIGEST, "a", "b", false),
        (KERBEROS, "zk/One@A", "", true),
        (KERBEROS, "zk/two@A", "", false),
        (KERBEROS, "one@A", "", false),
        (KERBEROS, r"zk\/one@A", "", false),
        (KERBEROS, "zk/two@A", "zk/one@A", false),
    ] {
        let quorum = load(module, "", member()).unwrap().quorum.unwrap();
        let user = User { name: name.into(), authorization_id: Some(acts_as.into()) };
        assert_eq!(quorum.authorize(&user, &["one".into()]).is_ok(), is_member, "{user:?}");
    }
}

#[test]
fn a_client_cannot_get_the_id_of_another_user() {
    let clients = load(KERBEROS, "", Settings { removes_realm: true, ..member() }).unwrap().clients.unwrap();
    let id = |name: &str| clients.id(User { name: name.into(), authorization_id: Some("super".into()) });
    assert_eq!(["bob@A", "bob@B"].map(id), ["bob", "bob@B"]);
}

#[test]
fn a_token_of_the_other_mechanism_ends_the_exchange() {
    for (module, token, cause) in [(DIGEST, &[0x60][..], "other end uses Kerberos"), (KERBEROS, &[], "other end uses DIGEST-MD5")] {
        let mut exchange = load(module, "", member()).unwrap().clients.unwrap().server.start();
        assert_fails(exchange.step(token), cause);
        assert_fails(exchange.step(&[]), "after the end");
    }
}

#[test]
fn a_digest_client_needs_no_kdc_and_hides_its_password() {
    let client = Client::digest("a", "hidden");
    client.log_in().unwrap();
    let (exchange, _) = client.start(Port::Client, "").unwrap();
    assert!(!format!("{client:?} {exchange:?}").contains("hidden"));
}

#[test]
fn a_missing_kdc_fails_the_trial_only_for_a_member_that_needs_tickets() {
    let bind = |_| {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        Some((UdpSocket::bind(listener.local_addr().unwrap()).ok()?, listener))
    };
    let sockets = (0..100).find_map(bind).expect("a free port");
    let silent = sockets.0.local_addr().unwrap().to_string();
    // The requests continue after the test, so the port must stay reserved.
    mem::forget(sockets);
    for (kdc, settings, seconds, between_servers, text) in [
        ("", member(), 600, Verdict::Untried, "could not be tested"),
        (silent.as_str(), member(), 0, Verdict::Untried, "did not finish"),
        (silent.as_str(), learner(), 0, Verdict::Fails, "did not finish"),
    ] {
        let findings = trial::run(&load(KERBEROS, kdc, settings).unwrap(), &Hosts::default(), Duration::from_secs(seconds));
        assert_eq!(Vec::from_iter(findings.iter().map(|finding| finding.verdict)), [between_servers, Verdict::Untried]);
        assert!(findings.iter().all(|finding| finding.text.contains(text)), "{findings:?}");
    }
}
