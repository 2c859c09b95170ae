//! Tests how a server adapts to its host: many cores, a thread limit, and a port that another program uses.

use std::fs;
use std::net::TcpListener;
use std::process::Command;

use paddock::client::session::{Options, Session};
use paddock_test_ports::free_port;

use crate::launcher::{Server, configured};
use crate::session::open_to_all;

/// Launches a server on the host that `benches/large_host.c` simulates with `variables`.
fn launch_on(variables: &str, lines: &str) -> Server {
    let dir = configured(lines);
    let library = dir.path().join("large_host.so");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/large_host.c");
    assert!(Command::new("cc").args(["-shared", "-fPIC", source, "-o"]).arg(&library).status().expect("a C compiler").success());
    Server::launch(dir, &format!("export LD_PRELOAD='{}' {variables}", library.display()))
}

#[test]
fn only_a_setting_raises_the_thread_count() {
    for (variables, lines, expected) in
        [("", "", 1..40), ("", "paddock.memory=256MiB", 1..20), ("", "paddock.threads=24", 48..80), ("TOKIO_WORKER_THREADS=24", "", 48..80)]
    {
        let mut server = launch_on(variables, lines);
        server.await_serving();
        let count = fs::read_dir(format!("/proc/{}/task", server.process.id())).expect("Linux has it").count();
        assert!(expected.contains(&count), "{count} threads with {variables}{lines}");
    }
}

#[test]
fn a_high_core_count_does_not_reduce_the_memory_for_the_tree() {
    let [few, many] = [2, 128].map(|cores| {
        let mut server = launch_on(&format!("HOST_CORES={cores}"), "paddock.memory=256MiB\nforceSync=no\n");
        server.await_serving();
        let mut session = Session::open(&[server.host()], Options::default()).expect("the server serves");
        let value = vec![0; 65_000];
        (0..4096).take_while(|number| session.create(&format!("/{number}"), Some(&value), &open_to_all(), 0).is_ok()).count()
    });
    println!("{few} znodes with 2 cores, {many} with 128");
    assert!((2400..4096).contains(&few) && many * 100 >= few * 95);
}

#[test]
fn a_thread_spawn_failure_names_the_relevant_limits() {
    // These limits make spawning fail for the log writer, the first worker, a later worker, and a client thread, respectively.
    for limit in [0, 1, 10, 40] {
        let mut server = launch_on(&format!("HOST_THREADS={limit}"), "paddock.threads=24");
        server.wait_until(Server::has_exited);
        let log = server.log();
        assert_eq!(server.process.wait().expect("the server has exited").code(), Some(1), "{limit}: {log}");
        assert!(["ulimit -u", "pids.max", "paddock.threads"].iter().all(|name| log.contains(name)), "{limit}: {log}");
    }
}

#[test]
fn a_taken_admin_port_stops_only_a_standalone_server() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let admin = format!("admin.enableServer=true\nadmin.serverPort={}\n", taken.local_addr().expect("bound").port());
    let mut standalone = Server::launch(configured(&admin), "");
    standalone.wait_until(Server::has_exited);
    assert_eq!(standalone.process.wait().expect("the server has exited").code(), Some(4));

    let [client, quorum, election] = [(); 3].map(|()| free_port());
    let lines =
        format!("{admin}clientPort={client}\nstandaloneEnabled=false\ninitLimit=10\nsyncLimit=10\nserver.1=127.0.0.1:{quorum}:{election}");
    let mut member = Server::launch(configured(&lines), "mkdir data; echo 1 >data/myid");
    member.await_port();
    member.wait_until(|server| server.srvr().is_some_and(|answer| answer.contains("Mode: leader")));
    assert!(member.log().contains("running without the AdminServer"), "{}", member.log());
}
