//! Runs `paddock bench` against a real server: every workload, comparisons, interrupts, a server crash, and errors.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Output, Stdio};
use std::thread;
use std::time::Instant;

use paddock_test_ports::free_port;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::launcher::{PADDOCK, Server, TIMEOUT, paddock};

fn start() -> Server {
    Server::standalone("maxClientCnxns=0\ntickTime=2000\n")
}

/// Counts the znodes, to check that a benchmark has removed those that it created.
fn node_count(server: &Server) -> u64 {
    let answer = server.srvr().expect("the server answers");
    let count = answer.lines().find_map(|line| line.strip_prefix("Node count: ")).expect("srvr counts znodes");
    count.parse().expect("a number")
}

fn bench(arguments: &[&str]) -> Output {
    paddock(&[&["bench"], arguments].concat())
}

fn json(output: &Output) -> Value {
    let (text, errors) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{text}\n{errors}");
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// Checks the invariants of a successful result, and that it contains exactly these kinds of operations.
fn assert_valid_result(result: &Value, kinds: &[&str]) {
    assert!(result["operations"].as_u64() > Some(0), "{result:#}");
    assert_eq!((&result["failures"], &result["disorder"]), (&0.into(), &0.into()), "{result:#}");
    let rows = result["kinds"].as_object().expect("kinds are a map");
    assert_eq!(rows.keys().collect::<Vec<_>>(), kinds, "{result:#}");
    for row in rows.values() {
        let latency = |name: &str| row["latency_us"][name].as_f64().expect("a latency");
        assert!(latency("min") > 0.0 && latency("min") <= latency("p50") * 1.002, "{result:#}");
        assert!(latency("p50") <= latency("p99") && latency("p99") <= latency("p99.9") && latency("p99.9") <= latency("max"), "{result:#}");
        assert!(row["per_second"].as_f64() > Some(0.0) && row["count"].as_u64() > Some(0), "{result:#}");
    }
}

/// Each run is limited by an operation count, because a busy machine may complete no operation within a fixed time.
#[test]
fn every_workload_measures_and_leaves_nothing_behind() {
    let server = start();
    let (before, address) = (node_count(&server), server.address());
    let cases: [(&[&str], &[&str]); 11] = [
        (&["get"], &["get"]),
        (&["exists", "--spread", "zipf"], &["exists"]),
        (&["children:3", "-k", "20"], &["children"]),
        (&["set"], &["set"]),
        (&["create"], &["create"]),
        (&["delete"], &["create", "delete"]),
        (&["mixed:50"], &["get", "set"]),
        (&["multi:4"], &["multi"]),
        (&["watch", "-c", "20"], &["event", "last-event", "set"]),
        (&["sessions", "-c", "50"], &["close", "open"]),
        (&["failover"], &["set"]),
    ];
    thread::scope(|scope| {
        for (workload, kinds) in cases {
            let common = ["-n", "400", "-d", "2m", "-w", "100ms", "--json"];
            let arguments: Vec<&str> = workload.iter().copied().chain([address.as_str()]).chain(common).collect();
            scope.spawn(move || assert_valid_result(&json(&bench(&arguments)), kinds));
        }
    });
    assert_eq!(node_count(&server), before);
}

#[test]
fn the_requested_rate_and_operation_count_are_respected() {
    let server = start();
    let pid = server.process.id().to_string();
    let arguments = ["set", &server.address(), "-c", "4", "-r", "2000", "-n", "1000", "-d", "2m", "-w", "0s", "--json", "--pids", &pid];
    let result = json(&bench(&arguments));
    assert_valid_result(&result, &["set"]);
    assert_eq!(result["operations"], 1_000);
    let seconds = result["seconds"].as_f64().expect("a time");
    assert!(seconds >= 0.499, "a thousand at two thousand per second take half a second: {result:#}");
    assert!(result["client_cpu_seconds"].as_f64() > Some(0.0), "{result:#}");
}

#[test]
fn two_targets_are_compared_in_turns() {
    let (one, two) = (start(), start());
    let arguments = ["get", &one.address(), "--compare", &two.address(), "--rounds", "2", "-n", "400", "-d", "2m", "-w", "50ms", "--json"];
    let result = json(&bench(&arguments));
    assert_valid_result(&result["a"], &["get"]);
    assert_valid_result(&result["b"], &["get"]);
    assert_eq!((&result["rounds"], &result["b"]["target"]), (&2.into(), &two.address().into()));
    let ratio = result["b_to_a"]["ops/s"].as_f64().expect("a ratio");
    let rate = |side: &str| result[side]["operations_per_second"].as_f64().expect("a rate");
    assert!((ratio - rate("b") / rate("a")).abs() < 1e-6, "{result:#}");
}

/// Starts a long run and waits until a progress line says that the load is on.
fn start_long(address: &str, workload: &str) -> (Child, BufReader<std::process::ChildStderr>) {
    let mut command = Command::new(PADDOCK);
    command.args(["bench", workload, address, "-d", "1h", "-w", "0s", "--json", "--progress"]);
    let mut process = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the binary runs");
    let mut lines = BufReader::new(process.stderr.take().expect("stderr is a pipe"));
    let mut line = String::new();
    while !line.contains("ops/s") || line.contains(" 0 ops/s") {
        line.clear();
        assert!(lines.read_line(&mut line).expect("stderr is text") > 0, "the run goes on");
    }
    (process, lines)
}

fn interrupt(process: Child) -> Output {
    kill_process(Pid::from_child(&process), Signal::INT).expect("the process runs");
    process.wait_with_output().expect("it ends")
}

#[test]
fn an_interrupt_gives_the_result_so_far_and_cleans_up() {
    let server = start();
    let before = node_count(&server);
    let (process, _stderr) = start_long(&server.address(), "create");
    assert!(node_count(&server) > before, "there is something to clean up");
    let result = json(&interrupt(process));
    assert_valid_result(&result, &["create"]);
    assert_eq!(node_count(&server), before);
}

#[test]
fn a_run_survives_a_server_crash_and_reports_the_pause_and_reconnects() {
    let mut server = start();
    let before = node_count(&server);
    let (process, _stderr) = start_long(&server.address(), "failover");
    server.kill();
    let died = Instant::now();
    server.relaunch();
    server.await_serving();
    let down = died.elapsed();
    let zxid = |server: &Server| server.srvr().and_then(|answer| answer.lines().find(|line| line.starts_with("Zxid")).map(str::to_owned));
    // The load has resumed once the zxid has advanced more often than reopening the sessions would explain.
    let deadline = Instant::now() + TIMEOUT;
    let (mut moves, mut last) = (0, zxid(&server));
    while moves < 50 {
        assert!(Instant::now() < deadline, "the load comes back");
        let now = zxid(&server);
        moves += u32::from(now != last);
        last = now;
    }
    let result = json(&interrupt(process));
    assert_eq!(result["disorder"], 0, "{result:#}");
    assert!(result["reconnects"].as_u64() > Some(0), "{result:#}");
    assert!(result["errors"]["set"]["CONNECTION_LOSS"].as_u64() > Some(0), "{result:#}");
    assert!(result["longest_silence_ms"].as_f64() >= Some(down.as_secs_f64() * 900.0), "{down:?}: {result:#}");
    assert_eq!(node_count(&server), before);
}

#[test]
fn a_run_with_closed_output_finishes_and_cleans_up() {
    let server = start();
    let before = node_count(&server);
    let closed = || std::io::pipe().expect("a pipe").1;
    let mut command = Command::new(PADDOCK);
    command.args(["bench", "set", &server.address(), "--duration", "1200ms", "--warm-up", "0s", "--progress"]);
    let status = command.stdin(Stdio::null()).stdout(closed()).stderr(closed()).status().expect("the binary runs");
    assert_eq!((status.code(), node_count(&server)), (Some(0), before));
}

#[test]
fn errors_say_what_to_do() {
    let server = start();
    let closed = format!("127.0.0.1:{}", free_port());
    let chroot = format!("{}/nowhere", server.address());
    let cases: [(&[&str], i32, &str); 5] = [
        (&["get", &closed], 1, "cannot connect to any server"),
        (&["get", &chroot], 1, "the chroot of the connection string does not exist"),
        (&["get", &server.address(), "--auth", "nosuch:thing"], 1, "the server refused the credentials"),
        (&["get", "host:port"], 2, "\"port\" is not a port"),
        (&["fly"], 2, "not one of get"),
    ];
    for (arguments, code, part) in cases {
        let output = bench(arguments);
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(code), "{arguments:?}: {text}");
        assert!(text.contains(part), "{arguments:?}: {text}");
    }
}
