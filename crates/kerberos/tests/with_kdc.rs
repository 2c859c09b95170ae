//! Tests the initiator and the acceptor against MIT's KDC, which compat-tests/lib/kdc.py installs and starts.
//!
//! `cargo test` must not depend on a KDC, so it omits these tests. `compat-tests/pytest -k kerberos_crate` runs them.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, thread};

use paddock_kerberos::{Acceptor, Error, Initiator, Options, ServerStep};

const ENCTYPES: [&str; 4] =
    ["aes256-cts-hmac-sha1-96", "aes128-cts-hmac-sha1-96", "aes256-cts-hmac-sha384-192", "aes128-cts-hmac-sha256-128"];
const SERVICE: &str = "zookeeper/localhost";
/// Runs each line of its input, and answers with an empty line.
const DRIVER: &str = "
import pathlib, sys
from kdc import Kdc
with Kdc(pathlib.Path(sys.argv[1]), 'A') as kdc:
    for line in sys.stdin:
        exec(line)
        print(flush=True)
";

struct Realm {
    driver: Child,
    dir: tempfile::TempDir,
}

impl Realm {
    /// The realm `A`, with the keytabs `server` and `alice`.
    fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut python = Command::new("python3");
        python.args(["-c", DRIVER]).arg(dir.path()).env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/../../compat-tests/lib"));
        let driver = python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("python3 starts");
        let mut realm = Self { driver, dir };
        realm.run("kdc.keytab('server', 'zookeeper/localhost'); kdc.keytab('alice', 'alice')");
        realm
    }

    fn run(&mut self, python: &str) {
        writeln!(self.driver.stdin.as_mut().unwrap(), "{python}").expect("the KDC has started");
        assert!(BufReader::new(self.driver.stdout.as_mut().unwrap()).lines().next().is_some(), "{python}");
    }

    /// Runs a kadmin command. File names are relative to the realm's directory.
    fn admin(&mut self, command: &str) {
        self.run(&format!("kdc.admin(*f'{}'.split())", command.replace("-k ", "-k {kdc.folder}/")));
    }

    /// `file` is a keytab, unless its name ends with `.cache`.
    fn options(&self, file: &str, principal: Option<&str>) -> Options {
        let (path, use_ticket_cache) = (Some(self.dir.path().join(file)), file.ends_with(".cache"));
        let (principal, krb5_conf) = (principal.map(Into::into), Some(self.dir.path().join("krb5.conf")));
        Options {
            principal,
            keytab: path.clone(),
            use_keytab: !use_ticket_cache,
            ticket_cache: path,
            use_ticket_cache,
            krb5_conf,
            realm_flags: None,
        }
    }

    fn client(&self, name: &str) -> Initiator {
        Initiator::new(&self.options(name, Some(name))).unwrap()
    }

    fn server(&self, principal: &str) -> Arc<Acceptor> {
        Arc::new(Acceptor::new(&self.options("server", Some(principal))).unwrap())
    }
}

impl Drop for Realm {
    /// `wait` closes the driver's standard input, which makes it stop its KDCs and exit.
    fn drop(&mut self) {
        let _ = self.driver.wait();
    }
}

/// Asserts that `result` is an error whose message contains each `…`-separated part of `expected`.
#[track_caller]
fn assert_fails<T>(result: Result<T, Error>, expected: &str) {
    let message = result.err().map_or("no error".into(), |error| error.to_string());
    assert!(expected.split('…').all(|part| message.contains(part)), "expected {expected:?}, got {message:?}");
}

/// Runs a complete exchange, and returns the client principal that the server authenticated.
fn authenticate(client: &Initiator, service: &str, server: &Arc<Acceptor>) -> Result<String, Error> {
    let ((mut client, mut token), mut server) = (client.start(service, None)?, server.start());
    loop {
        match server.step(&token)? {
            ServerStep::Challenge(challenge) => token = client.step(&challenge)?,
            ServerStep::Done { principal, authorization_id } => {
                assert!(client.is_complete() && authorization_id.as_ref() == Some(&principal));
                return Ok(principal);
            }
        }
    }
}

#[test]
fn every_enctype_works_with_and_without_preauthentication() {
    let mut realm = Realm::start();
    for name in ENCTYPES {
        realm.admin(&format!("ktadd -k alice -e {name}:normal alice"));
        realm.admin(&format!("ktadd -k server -e {name}:normal {SERVICE}"));
        realm.admin(&format!("setstr krbtgt/A session_enctypes {name}"));
        realm.admin(&format!("setstr {SERVICE} session_enctypes {name}"));
        for sign in ['-', '+'] {
            realm.admin(&format!("modprinc {sign}requires_preauth alice"));
            assert_eq!(authenticate(&realm.client("alice"), "zookeeper/LocalHost", &realm.server(SERVICE)).unwrap(), "alice@A");
        }
        realm.run(&format!("assert 'ses={name}' in kdc.log.read_text()"));
    }
    realm.run("assert kdc.log.read_text().count('NEEDED_PREAUTH') >= 4");
}

#[test]
fn keys_change_without_a_restart() {
    let mut realm = Realm::start();
    let (early, server) = (realm.client("alice"), realm.server(SERVICE));
    authenticate(&early, SERVICE, &server).unwrap();
    realm.admin("cpw -randkey zookeeper/localhost");
    assert_fails(
        authenticate(&realm.client("alice"), SERVICE, &server),
        "key version 2 of zookeeper/localhost@A…has version 1…out of date",
    );
    realm.run("kdc.keytab('server', 'zookeeper/localhost')");
    authenticate(&realm.client("alice"), SERVICE, &server).unwrap();
    authenticate(&early, SERVICE, &server).unwrap();

    realm.admin("ktremove -k server zookeeper/localhost old");
    realm.admin("ktadd -k alice alice");
    assert_fails(authenticate(&early, SERVICE, &server), "key version 1…needs a new ticket");
    authenticate(&early, SERVICE, &server).unwrap();
    fs::write(realm.dir.path().join("server"), [5, 2]).unwrap();
    authenticate(&early, SERVICE, &server).unwrap();
}

#[test]
fn tokens_cannot_be_replayed_changed_or_mixed() {
    let realm = Realm::start();
    let (client, server) = (realm.client("alice"), realm.server(SERVICE));
    let ((mut first, token), (mut second, other_token)) = (client.start(SERVICE, None).unwrap(), client.start(SERVICE, None).unwrap());
    let Ok(ServerStep::Challenge(offer)) = server.start().step(&token) else { panic!("refused") };
    assert_fails(realm.server("*").start().step(&token), "alice@A…is a replay");
    for at in 0..token.len() {
        let mut changed = token.clone();
        changed[at] ^= 0x20;
        assert!(server.start().step(&changed).is_err() && server.start().step(&token[..at]).is_err(), "byte {at}");
    }
    assert_fails(second.step(&offer), "did not prove");
    let mut exchange = server.start();
    let Ok(ServerStep::Challenge(other_offer)) = exchange.step(&other_token) else { panic!("refused") };
    assert_fails(exchange.step(&first.step(&offer).unwrap()), "no valid checksum");
    assert_fails(exchange.step(&second.step(&other_offer).unwrap()), "after the end");
}

#[test]
fn failures_name_their_cause() {
    let mut realm = Realm::start();
    realm.run("kdc.keytab('server', 'zookeeper/alias'); kdc.keytab('other', 'zookeeper/other')");
    let (client, server) = (realm.client("alice"), realm.server(SERVICE));
    assert_fails(
        authenticate(&client, "zookeeper/other", &server),
        "no key for zookeeper/other@A, only for zookeeper/alias@A, zookeeper/localhost@A",
    );
    assert_fails(authenticate(&client, "zookeeper/alias", &server), "is for zookeeper/alias@A, but this server is zookeeper/localhost@A");
    assert_fails(Acceptor::new(&realm.options("server", Some("zookeeper/localhost@B"))), "the realm is wrong");
    assert_fails(Acceptor::new(&realm.options("krb5.conf", Some(SERVICE))), "is not a keytab");
    assert_fails(Initiator::new(&realm.options("absent.cache", None)), "cannot read the ticket cache…run kinit");
    assert_fails(client.start("zookeeper/unknown", None), "does not know the service");
    assert_fails(client.start("zookeeper/localhost@B", None), "do not trust each other");
    for (change, cause) in [
        ("cpw -randkey", "export"),
        ("modprinc +requires_preauth", "not the current one"),
        ("modprinc -allow_tix", "disabled or locked"),
        ("modprinc +allow_tix -pwexpire 2020-01-01", "key has expired"),
        ("delprinc", "does not know the client"),
    ] {
        realm.admin(&format!("{change} alice"));
        assert_fails(client.start(SERVICE, None), cause);
    }
    realm.run("kdc.stop()");
    assert_fails(client.start(SERVICE, None), "no KDC of the realm A answers (127.0.0.1:");
    // A cached ticket still works after the KDC has stopped.
    authenticate(&client, "zookeeper/alias", &realm.server("*")).unwrap();
}

#[test]
fn a_client_of_a_trusted_realm_authenticates_through_the_second_kdc() {
    let mut realm = Realm::start();
    realm.run("other = Kdc(kdc.folder / 'b', 'B').start(); kdc.trust(other); other.keytab('keys', 'hbase/node')");
    realm.run("import socket; closed = socket.socket(); closed.bind(('127.0.0.1', 0))");
    realm.run(r"kdc.conf.write_text(kdc.conf.read_text().replace('{', '{\nkdc = %s:%d' % closed.getsockname()))");
    let client = Initiator::new(&realm.options("b/keys", Some("hbase/node@B"))).unwrap();
    assert_eq!(authenticate(&client, SERVICE, &realm.server(SERVICE)).unwrap(), "hbase/node@B");
}

#[test]
fn a_kdc_that_is_silent_on_tcp_is_asked_over_udp() {
    let mut realm = Realm::start();
    realm.run("import re, servers, socket; kdc.stop(); silent = socket.create_server((servers.HOST, kdc.port))");
    realm.run("kdc.port = servers.free_port(); conf = kdc.folder / 'kdc.conf'");
    realm.run("conf.write_text(re.sub('tcp_listen.*', f'tcp_listen = {servers.HOST}:{kdc.port}', conf.read_text())); kdc.start()");
    assert_eq!(authenticate(&realm.client("alice"), SERVICE, &realm.server(SERVICE)).unwrap(), "alice@A");
}

#[test]
fn a_valid_ticket_is_used_while_the_kdc_is_silent() {
    let mut realm = Realm::start();
    realm.run("kdc.libdefaults['kdc_timeout'] = '3600s'; kdc.write_conf()");
    let client = realm.client("alice");
    // After an aborted exchange, the client requests a new ticket.
    drop(client.start(SERVICE, None).unwrap());
    realm.run("import servers, socket; kdc.stop(); silent = socket.create_server((servers.HOST, kdc.port))");
    assert_eq!(authenticate(&client, SERVICE, &realm.server(SERVICE)).unwrap(), "alice@A");
}

#[test]
fn clients_authenticate_after_their_first_tickets_expire() {
    let mut realm = Realm::start();
    realm.admin("modprinc -maxlife 12s alice");
    realm.run("kdc.ticket_cache('carol', 12); kdc.ticket_cache('bob', 12, renewable='1h')");
    let [bob, carol] = ["bob-12.cache", "carol-12.cache"].map(|file| Initiator::new(&realm.options(file, None)).unwrap());
    let (alice, server) = (realm.client("alice"), realm.server(SERVICE));
    authenticate(&alice, SERVICE, &server).unwrap();
    thread::sleep(Duration::from_secs(12));
    assert_eq!(authenticate(&bob, SERVICE, &server).unwrap(), "bob@A");
    authenticate(&alice, SERVICE, &server).unwrap();
    realm.run("assert kdc.log.read_text().count('alice@A for zookeeper/localhost@A') >= 2");
    assert_fails(carol.start(SERVICE, None), "the ticket of carol@A…expired at…run kinit");
    realm.run("kdc.ticket_cache('carol').rename(kdc.folder / 'carol-12.cache')");
    assert_eq!(authenticate(&carol, SERVICE, &server).unwrap(), "carol@A");
    assert_fails(Initiator::new(&realm.options("carol-12.cache", Some("bob"))).unwrap().start(SERVICE, None), "belongs to carol@A");
}
