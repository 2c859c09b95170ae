//! Tests connections with dead addresses, and with a name server that hangs, fails or changes its records.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::thread;
use std::time::{Duration, Instant};

use paddock_test_ports::{dead_address, free_port};
use parking_lot::{Mutex, RwLock};

use crate::cache::{HEAD_START, LOOKUP_PAUSE, NameCache, Source};
use crate::lookup::{self, Addresses};
use crate::race::{connect_by_name, in_order};

/// A time limit that only a failing test reaches.
const PATIENCE: Duration = Duration::from_secs(60);

/// Resolves names to addresses `127.0.0.N`. The lookup of any other name fails.
#[derive(Default)]
struct MockDns {
    records: Mutex<BTreeMap<&'static str, Vec<u8>>>,
    /// Lookups hang while a test holds the write lock.
    hang: RwLock<()>,
    lookups: AtomicUsize,
}

impl Source for MockDns {
    type Answer = Addresses;

    fn look_up(&self, name: &str) -> io::Result<Addresses> {
        self.lookups.fetch_add(1, SeqCst);
        let _answering = self.hang.read();
        let record = self.records.lock().get(name).cloned().ok_or_else(|| io::Error::other("SERVFAIL"))?;
        Ok(record.into_iter().map(|last| at(last, 0)).collect())
    }

    fn is_negative(addresses: &Addresses) -> bool {
        lookup::SystemAddresses::is_negative(addresses)
    }
}

fn at(last: u8, port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, last], port))
}

struct Network {
    cache: Arc<NameCache<MockDns>>,
    port: u16,
}

impl Network {
    fn new(record_of_a: &[u8]) -> Self {
        let network = Self { cache: NameCache::new(MockDns::default()), port: free_port() };
        network.set("a", record_of_a);
        network
    }

    fn set(&self, name: &'static str, record: &[u8]) {
        self.cache.source().records.lock().insert(name, record.to_vec());
    }

    fn listen(&self, last: u8) -> TcpListener {
        TcpListener::bind(at(last, self.port)).expect("the port is free")
    }

    fn connect(&self, hosts: &[&str], limit: Duration) -> io::Result<SocketAddr> {
        let targets: Vec<(&str, u16)> = hosts.iter().map(|host| (*host, self.port)).collect();
        connect_by_name(&self.cache, &targets, limit, &|_, _| ())?.2.peer_addr()
    }

    #[track_caller]
    fn assert_reaches(&self, hosts: &[&str], last: u8) {
        assert_eq!(self.connect(hosts, PATIENCE).expect("a connection"), at(last, self.port));
    }

    /// Waits until all lookups have ended, and the next connection would repeat them.
    fn settle(&self) {
        self.cache.wait(|table| table.entries.values().find_map(|entry| Some(entry.pending_since? + PATIENCE)));
        thread::sleep(LOOKUP_PAUSE);
    }
}

#[test]
fn dead_addresses_and_hosts_are_skipped() {
    let network = Network::new(&[2, 3, 1]);
    let _dead = dead_address(at(2, network.port));
    let _listener = network.listen(1);
    network.assert_reaches(&["a"], 1);
    network.assert_reaches(&["127.0.0.2", "unknown", "127.0.0.1"], 1);
}

#[test]
fn a_healthy_first_address_gets_the_only_connection() {
    let network = Network::new(&[2, 1]);
    let _first = network.listen(2);
    let second = network.listen(1);
    network.assert_reaches(&["a"], 2);
    second.set_nonblocking(true).expect("an option of every socket");
    assert!(second.accept().is_err());
}

#[test]
fn a_dead_address_does_not_hide_a_restarted_server() {
    let network = Network::new(&[1, 2]);
    let _dead = dead_address(at(2, network.port));
    thread::scope(|scope| {
        let client = scope.spawn(|| network.assert_reaches(&["a"], 1));
        thread::sleep(Duration::from_millis(400));
        let _listener = network.listen(1);
        client.join().expect("it connects");
    });
}

#[test]
fn a_connection_follows_dns_while_the_old_address_is_silent() {
    let network = Network::new(&[2]);
    let _dead = dead_address(at(2, network.port));
    let _listener = network.listen(1);
    thread::scope(|scope| {
        let client = scope.spawn(|| network.assert_reaches(&["a"], 1));
        while network.cache.entry("a").is_none_or(|entry| entry.answer.is_none()) {
            thread::yield_now();
        }
        network.set("a", &[1]);
        client.join().expect("it connects");
    });
}

#[test]
fn known_addresses_are_used_while_dns_hangs_or_fails() {
    let network = Network::new(&[1]);
    network.set("b", &[2]);
    let _listeners = [1, 2].map(|last| network.listen(last));
    network.connect(&["a", "b"], PATIENCE).expect("a connection");
    network.settle();
    let dns = network.cache.source();
    let hang = dns.hang.write();
    for _ in 0..20 {
        network.assert_reaches(&["never-resolved", "b"], 2);
    }
    assert!(dns.lookups.load(SeqCst) <= 4, "a name has one lookup at a time");
    dns.records.lock().clear();
    drop(hang);
    network.settle();
    network.assert_reaches(&["b"], 2);
}

#[test]
fn known_addresses_are_used_while_the_name_seems_not_to_exist() {
    let network = Network::new(&[1]);
    let _listener = network.listen(1);
    network.assert_reaches(&["a"], 1);
    network.settle();
    network.set("a", &[]);
    network.cache.start("a");
    network.settle();
    network.assert_reaches(&["a"], 1);
}

#[test]
fn a_changed_record_wins_over_an_old_address_that_still_accepts() {
    let network = Network::new(&[1]);
    let _listeners = [1, 2].map(|last| network.listen(last));
    network.assert_reaches(&["a"], 1);
    network.settle();
    network.set("a", &[2]);
    let began = Instant::now();
    let reached = network.connect(&["a"], PATIENCE).expect("a connection");
    // On a busy machine, even this lookup can be slow.
    assert!(reached == at(2, network.port) || began.elapsed() >= HEAD_START);
    network.settle();
    network.assert_reaches(&["a"], 2);
}

#[test]
fn a_slow_answer_replaces_a_dead_address_during_the_attempt() {
    let network = Network::new(&[2]);
    let _dead = dead_address(at(2, network.port));
    let _listener = network.listen(1);
    network.cache.start("a");
    network.settle();
    network.set("a", &[1]);
    let hang = network.cache.source().hang.write();
    thread::scope(|scope| {
        scope.spawn(|| network.assert_reaches(&["a"], 1));
        thread::sleep(2 * HEAD_START);
        drop(hang);
    });
}

#[test]
fn errors_distinguish_lookup_from_connection_failures() {
    let network = Network::new(&[]);
    let _dead = dead_address(at(2, network.port));
    let briefly = Duration::from_millis(100);
    let error = |host: &str, limit: Duration| network.connect(&[host], limit).expect_err("nothing listens");
    assert_eq!(error("127.0.0.1", PATIENCE).kind(), ErrorKind::ConnectionRefused);
    assert_eq!(error("127.0.0.2", briefly).kind(), ErrorKind::TimedOut);
    assert_eq!(error("a", PATIENCE).to_string(), "cannot resolve a: DNS has no address for this name");
    assert!(error("b", PATIENCE).to_string().starts_with("cannot resolve b: SERVFAIL"));
    let _hang = network.cache.source().hang.write();
    lookup::wait_for_any(&network.cache, &["c"], Instant::now() + briefly);
    assert!(error("c", briefly).to_string().starts_with("cannot resolve c: the DNS lookup timed out"));
}

#[test]
fn address_families_alternate() {
    let ipv6 = |port: u16| SocketAddr::from((std::net::Ipv6Addr::LOCALHOST, port));
    assert_eq!(in_order(&[ipv6(1), ipv6(2), ipv6(3), at(1, 4)]), [ipv6(1), at(1, 4), ipv6(2), ipv6(3)]);
}
