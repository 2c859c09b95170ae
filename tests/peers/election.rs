//! Election port: which connection is kept, what is reported, and which vote arrives (docs/protocol/quorum.md §2.1).

use paddock::ids::ServerId;
use paddock::net::peers::limits::{CALL_BACK_WAIT, DIAL_PAUSE, PENDING_HANDSHAKES_MAX};
use paddock::net::peers::{ANONYMOUS, Greeting, PeerSettings, PeersError, notification_frame};
use paddock::zab::Input;
use tokio::net::TcpListener;
use tokio::time::sleep;

use crate::harness::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_servers_find_each_other_and_exchange_votes() {
    let members = members(1..=3);
    let servers = [start(1, &members).await, start(2, &members).await, start(3, &members).await];
    for (server, others) in servers.iter().zip([[2, 3], [1, 3], [1, 2]]) {
        for other in others {
            server.reachable(other).await;
            server.notify(other, 5);
        }
    }
    for (server, others) in servers.iter().zip([[2, 3], [1, 3], [1, 2]]) {
        for other in others {
            server.vote_from(other, 5).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_connection_is_reported_and_a_new_one_begins_with_the_last_vote() {
    let members = members(1..=2);
    let first = start(1, &members).await;
    first.unreachable(2).await;
    let second = start(2, &members).await;
    first.reachable(2).await;
    second.reachable(1).await;
    second.notify(1, 8);
    first.notify(2, 9);
    first.vote_from(2, 8).await;
    second.vote_from(1, 9).await;
    first.inbox.clear();
    drop(second);
    first.unreachable(2).await;
    let second = start(2, &members).await;
    second.vote_from(1, 9).await;
    first.reachable(2).await;
}

/// The listeners act like a proxy for an absent server. Server 1 is dialed, and server 3 is asked to connect back.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_port_counts_as_open_while_it_accepts_connections() {
    let members = members(1..=3);
    let server = start(2, &members).await;
    for sid in [ServerId(1), ServerId(3)] {
        let reports = || server.inbox.ports.lock().iter().filter(|(of, _)| *of == sid).map(|&(_, is_open)| is_open).collect::<Vec<_>>();
        server.inbox.until("the port is closed", |_| (reports() == [false]).then_some(())).await;
        let listener = TcpListener::bind(("127.0.0.1", members[&sid][0].election_port)).await.expect("the port is free");
        for _ in 0..2 {
            drop(listener.accept().await.expect("the server dials"));
        }
        assert_eq!(reports(), [false, true]);
        drop(listener);
        server.inbox.until("the port is closed again", |_| (reports() == [false, true, false]).then_some(())).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_newest_vote_is_kept_for_an_unreachable_peer() {
    let members = members(1..=2);
    let first = start(1, &members).await;
    (1..=50).for_each(|round| first.notify(2, round));
    first.unreachable(2).await;
    let second = start(2, &members).await;
    second.vote_from(1, 50).await;
    let votes = second.inbox.all().into_iter().filter(|input| matches!(input, Input::Notification { .. })).count();
    assert_eq!(votes, 1);
}

/// Tries every greeting format. A connection from a larger sid is kept until that server opens a new one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_larger_sid_keeps_its_connection() {
    let members = members([1, 5]);
    let server = start(1, &members).await;
    let port = election_port(&members, 1);
    server.notify(5, 3);
    let mut greetings = Vec::new();
    for is_multi_address in [false, true] {
        let addresses = members[&ServerId(5)].iter();
        let addresses =
            addresses.map(|member| paddock::config::HostPort { host: member.host.clone(), port: member.election_port }).collect();
        greetings.push(Greeting { sid: ServerId(5), addresses }.encode(is_multi_address));
    }
    greetings.push(5_i64.to_be_bytes().to_vec());
    let mut before: Option<Raw> = None;
    for (round, greeting) in (10..).zip(greetings) {
        server.inbox.clear();
        let mut raw = Raw::connect(port).await;
        raw.write(&greeting).await;
        raw.write(&notification_frame(&vote(round))).await;
        server.reachable(5).await;
        server.vote_from(5, round).await;
        raw.vote(3).await;
        if let Some(mut before) = before.replace(raw) {
            before.closed().await;
            assert!(!server.inbox.all().contains(&Input::PeerUnreachable(ServerId(5))), "it was reachable all the time");
        }
    }
    drop(before);
    server.unreachable(5).await;
}

/// The connection of a smaller sid is closed, and another is made to the address in its greeting, even if it is not in the configuration.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_connects_back_to_a_smaller_sid() {
    let members = members([5]);
    let server = start(5, &members).await;
    for sid in [2, ANONYMOUS.0] {
        let callback = TcpListener::bind(("127.0.0.1", 0)).await.expect("a free port");
        let own_port = callback.local_addr().expect("bound").port();
        let mut raw = Raw::greet(election_port(&members, 5), sid, own_port).await;
        raw.closed().await;
        let (stream, _) = soon("the call back", callback.accept()).await.expect("accepted");
        let mut raw = Raw { stream, bytes: Default::default() };
        let greeting = raw.greeting().await;
        assert_eq!((greeting.sid, greeting.addresses[0].port), (ServerId(5), election_port(&members, 5)));
        let sid = if sid == ANONYMOUS.0 { anonymous(&server).await } else { sid };
        server.reachable(sid).await;
        server.notify(sid, 4);
        raw.vote(4).await;
        raw.write(&notification_frame(&vote(6))).await;
        server.vote_from(sid, 6).await;
        drop(raw);
        server.unreachable(sid).await;
    }
}

/// On a slow link, a request that was sent before the callback arrived ends its TLS and SASL handshakes long after that callback.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_request_that_began_after_the_callback_replaces_it() {
    let members = members([5]);
    let server = start(5, &members).await;
    let port = election_port(&members, 5);
    let callback = TcpListener::bind(("127.0.0.1", 0)).await.expect("a free port");
    let own_port = callback.local_addr().expect("bound").port();
    let mut slow_request = Raw::connect(port).await;
    Raw::greet(port, 2, own_port).await.closed().await;
    let (stream, _) = soon("the callback", callback.accept()).await.expect("accepted");
    let mut link = Raw { stream, bytes: Default::default() };
    link.greeting().await;
    server.reachable(2).await;

    sleep(DIAL_PAUSE.1 + CALL_BACK_WAIT).await;
    slow_request.write(&2_i64.to_be_bytes()).await;
    slow_request.closed().await;
    link.write(&notification_frame(&vote(6))).await;
    server.vote_from(2, 6).await;
    server.notify(2, 4);
    link.vote(4).await;

    Raw::greet(port, 2, own_port).await.closed().await;
    link.closed().await;
    soon("the second callback", callback.accept()).await.expect("accepted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn observers_that_connect_at_once_do_not_evict_a_voters_handshake() {
    let members = members([1, 5]);
    let server = start(1, &members).await;
    let port = election_port(&members, 1);
    let mut voter = Raw::connect(port).await;
    let mut observers = Vec::new();
    for _ in 0..2 * PENDING_HANDSHAKES_MAX {
        observers.push(Raw::connect(port).await);
    }
    // The server accepts connections in order, so it has accepted all others once it knows this observer.
    let _last = Raw::greet(port, 6, 1).await;
    server.reachable(6).await;
    voter.write(&5_i64.to_be_bytes()).await;
    server.reachable(5).await;
}

async fn anonymous(server: &Server) -> i64 {
    let negative = |inputs: &[Input]| {
        inputs.iter().find_map(|input| if let Input::PeerReachable(sid) = input { Some(sid.0).filter(|&sid| sid < 0) } else { None })
    };
    server.inbox.until("an anonymous observer", negative).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_are_added_and_removed() {
    let mut members = members(1..=3);
    let third = members.remove(&ServerId(3)).expect("it is there");
    let first = start(1, &members).await;
    let second = start(2, &members).await;
    first.reachable(2).await;
    members.insert(ServerId(3), third);
    let joined = start(3, &members).await;
    first.peers.set_members(&members);
    second.peers.set_members(&members);
    first.reachable(3).await;
    second.reachable(3).await;
    joined.reachable(1).await;
    joined.reachable(2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_connection_to_a_removed_server_is_closed() {
    let mut members = members([1, 5]);
    let server = start(1, &members).await;
    let mut raw = Raw::connect(election_port(&members, 1)).await;
    raw.write(&5_i64.to_be_bytes()).await;
    server.reachable(5).await;
    members.remove(&ServerId(5));
    server.peers.set_members(&members);
    raw.closed().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_moves_to_another_port() {
    let members = members([1, 5]);
    let server = start(1, &members).await;
    let mut moved = members.clone();
    moved.get_mut(&ServerId(1)).expect("it is there")[0].election_port = free_port();
    server.peers.set_members(&moved);
    let mut raw = soon("the new port", async {
        loop {
            match tokio::net::TcpStream::connect(("127.0.0.1", election_port(&moved, 1))).await {
                Ok(stream) => break Raw { stream, bytes: Default::default() },
                Err(_) => tokio::task::yield_now().await,
            }
        }
    })
    .await;
    raw.write(&5_i64.to_be_bytes()).await;
    server.reachable(5).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_port_that_is_taken_is_an_error_with_its_address() {
    let members = members([1]);
    let _server = start(1, &members).await;
    let inbox = std::sync::Arc::new(Inbox::default());
    let factory = std::sync::Arc::new(Factory(Default::default()));
    let mut settings = settings(1, &members);
    settings.election_bind_attempts = 1;
    let error = paddock::net::peers::Peers::start(settings, Vec::new(), inbox, factory).await.err().expect("taken");
    assert!(matches!(error, PeersError::Bind { attempts: 1, .. }));
    assert!(error.to_string().contains(&election_port(&members, 1).to_string()), "{error}");
}

/// The servers connect over IPv6 if it is available. A server that listens on all IPs must also accept IPv4.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn servers_connect_over_ipv4_and_ipv6() {
    let has_ipv6 = std::net::TcpListener::bind(("::1", 0)).is_ok();
    let mut members = members(1..=2);
    for addresses in members.values_mut() {
        addresses[0].host = if has_ipv6 { "::1" } else { "localhost" }.to_owned();
    }
    let all_ips = |sid| {
        let mut settings = settings(sid, &members);
        (settings.listens_on_all_ips, settings.is_multi_address) = (true, true);
        settings
    };
    let (first, second) = (start(1, &members).await, start_with(all_ips(2)).await);
    first.reachable(2).await;
    second.reachable(1).await;
    first.notify(2, 3);
    second.vote_from(1, 3).await;
    let _by_ipv4 = Raw::connect(election_port(&members, 2)).await;
}

/// Two servers must connect although a third has an unresolvable name and a fourth never accepts connections.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn zookeeper_3756_3320_unreachable_peers_do_not_delay_other_connections() {
    let mut members = members(1..=4);
    members.get_mut(&ServerId(3)).expect("a member")[0].host = "nowhere.invalid".to_owned();
    let deaf = std::net::TcpListener::bind(("127.0.0.1", election_port(&members, 4))).expect("a free port");
    let servers = [start(1, &members).await, start(2, &members).await];
    for (server, other) in servers.iter().zip([2, 1]) {
        (2..=4).for_each(|peer| server.notify(peer, 5));
        server.reachable(other).await;
        server.notify(other, 6);
    }
    for (server, other) in servers.iter().zip([2, 1]) {
        server.vote_from(other, 6).await;
    }
    drop(deaf);
}

/// ZOOKEEPER-3188, 3720: ZooKeeper before 3.6 rejects the multi-address greeting.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn zookeeper_3188_3720_greetings_use_the_single_address_format_by_default() {
    let config = paddock::config::Config::embedded_default(std::path::Path::new("."));
    assert!(!config.peers.multi_address_enabled);
    for (is_multi_address, version) in [(false, -65_536_i64), (true, -65_535)] {
        let members = members([1, 5]);
        let listener = TcpListener::bind(("127.0.0.1", election_port(&members, 1))).await.expect("a free port");
        let _server = start_with(PeerSettings { is_multi_address, ..settings(5, &members) }).await;
        let (mut stream, _) = soon("the greeting", listener.accept()).await.expect("accepted");
        let mut first = [0; 8];
        soon("its version", tokio::io::AsyncReadExt::read_exact(&mut stream, &mut first)).await.expect("it speaks first");
        assert_eq!(i64::from_be_bytes(first), version);
    }
}
