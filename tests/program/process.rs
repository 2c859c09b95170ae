//! Tests process-level behaviour of the server: signals, shutdown during startup, blocked log output, and file descriptor limits.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;

use paddock::client::servers::Host;
use paddock::client::session::{Options, Session};
use rustix::fs::{CWD, FileType, Mode, mknodat};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::launcher::{LOG, PADDOCK, Server, TIMEOUT, configured};

/// An ensemble in which no member has an address on this machine.
const UNREACHABLE_MEMBERS: &str = "initLimit=5\nsyncLimit=5\nelectionPortBindRetry=0\nserver.1=192.0.2.1:2888:3888\n\
                                   server.2=192.0.2.2:2888:3888\nserver.3=192.0.2.3:2888:3888\n";

/// Launches a server with extra configuration `lines`, after `prepare` has filled its data directory.
fn start(lines: &str, prepare: impl FnOnce(&Path)) -> Server {
    start_after("", lines, prepare)
}

/// Like [`start`], from a shell that first runs `command`.
fn start_after(command: &str, lines: &str, prepare: impl FnOnce(&Path)) -> Server {
    let dir = configured(lines);
    let data = dir.path().join("data");
    fs::create_dir_all(data.join("version-2")).expect("the folder can be written");
    prepare(&data);
    Server::launch(dir, command)
}

#[test]
fn the_server_stops_cleanly_during_startup_recovery() {
    for signal in [Signal::TERM, Signal::INT] {
        let mut server = start("", |data| {
            // Opening a FIFO without a writer blocks, which keeps the server in recovery.
            mknodat(CWD, data.join("version-2/log.1"), FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).expect("a pipe");
        });
        server.wait_until(|server| server.path("data/version-2/paddock.lock").exists());
        assert_eq!(server.stop(signal), Some(0));
    }
}

/// `jstack` and `jcmd` send SIGQUIT, a closing terminal sends SIGHUP, and log rotation often sends SIGUSR1.
#[test]
fn diagnostic_and_reload_signals_do_not_stop_the_server() {
    let signals = [
        (Signal::QUIT, "SIGQUIT: state of the server"),
        (Signal::HUP, "configuration reloaded"),
        (Signal::USR1, "SIGUSR1: ignored"),
        (Signal::USR2, "SIGUSR2: ignored"),
    ];
    let mut server = start("", |_| {});
    let port = server.await_port();
    for (signal, line) in signals {
        server.send(signal);
        server.wait_until(|server| server.log().contains(line));
    }
    let log = server.log();
    assert!(log.contains("role=\"standalone\"") && log.contains("connections=0") && log.contains("log_queue=0"), "{log}");
    TcpStream::connect(("127.0.0.1", port)).expect("it still listens");
    assert_eq!(server.stop(Signal::TERM), Some(0));
}

#[test]
fn the_server_stops_cleanly_while_it_cannot_bind_the_election_port() {
    let mut server = start(UNREACHABLE_MEMBERS, |data| fs::write(data.join("myid"), "1").expect("the folder can be written"));
    server.wait_until(|server| server.log().contains("cannot listen on the election address"));
    assert_eq!(server.stop(Signal::TERM), Some(0));
}

/// The port may belong to a ZooKeeper server that is still using these files, and that ignores Paddock's lock.
#[test]
fn the_data_is_untouched_if_another_process_has_the_client_port() {
    let other = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let lines = format!("clientPort={}\n", other.local_addr().expect("bound").port());
    let mut server = start(&lines, |data| fs::write(data.join("version-2/snapshot.5.tmp"), "under way").expect("writable"));
    server.wait_until(Server::has_exited);
    assert!(server.log().contains("Address already in use"), "{}", server.log());
    let left: Vec<_> =
        fs::read_dir(server.path("data/version-2")).expect("there").map(|entry| entry.expect("readable").file_name()).collect();
    assert_eq!(left, ["snapshot.5.tmp"]);
}

/// A member's logged txns may be uncommitted. If a ZooKeeper server took over the files and truncated those txns, it would restore them
/// from the snapshot (ZOOKEEPER-1549).
#[test]
fn a_member_does_not_snapshot_possibly_uncommitted_txns() {
    let names = |server: &Server| {
        let entries = fs::read_dir(server.path("data/version-2")).expect("there");
        let names = entries.map(|entry| entry.expect("readable").file_name().into_string().expect("a name"));
        names.filter(|name| name.starts_with("snapshot.")).collect::<Vec<_>>()
    };
    let mut alone = start("", |_| ());
    let port = alone.await_port();
    assert!(begins_session(&TcpStream::connect(("127.0.0.1", port)).expect("it listens")));
    let mut member = start(UNREACHABLE_MEMBERS, |data| {
        fs::write(data.join("myid"), "1").expect("the folder can be written");
        for name in ["snapshot.0", "log.1"] {
            fs::copy(alone.path("data/version-2").join(name), data.join("version-2").join(name)).expect("there");
        }
    });
    member.wait_until(|server| server.log().contains("cannot listen on the election address"));
    assert!(member.log().contains("txns_replayed=1"), "{}", member.log());
    assert_eq!(names(&member), ["snapshot.0"]);
}

/// If the server's log output goes to a full disk or a closed pipe, only the messages are lost.
#[test]
fn the_server_runs_although_its_log_output_fails() {
    let mut server = start("", |data| symlink("/dev/full", data.with_file_name(LOG)).expect("a link"));
    // The server already has /dev/full open. Replace the link, because reading the log through it would never end.
    fs::remove_file(server.path(LOG)).and_then(|()| fs::write(server.path(LOG), "")).expect("the folder can be written");
    server.wait_until(|server| {
        let has_ended = server.has_exited();
        has_ended || server.path("data/version-2/paddock.lock").exists()
    });
    assert_eq!(server.stop(Signal::TERM), Some(0));
}

/// The server raises its soft limit on open files to the hard limit, as the JVM does.
#[test]
fn the_open_file_limit_is_raised_to_the_hard_limit() {
    let mut server = start_after("ulimit -Sn 64", "", |_| ());
    server.await_port();
    let limits = fs::read_to_string(format!("/proc/{}/limits", server.process.id())).expect("Linux has it");
    let files = limits.lines().find_map(|line| line.strip_prefix("Max open files")).expect("one of them");
    let (soft, hard) = files.trim().split_once(' ').expect("two numbers and their unit");
    assert_eq!(Some(soft), hard.split_whitespace().next());
}

/// Starts a server whose fsyncs hang as the file `hung` says: see `benches/hung_disk.c`.
fn start_with_hanging_disk(hung: &Path) -> Server {
    let library = hung.with_file_name("hung_disk.so");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/hung_disk.c");
    assert!(Command::new("cc").args(["-shared", "-fPIC", source, "-o"]).arg(&library).status().expect("a C compiler").success());
    let preload = format!("export LD_PRELOAD='{}' HUNG_DISK='{}'", library.display(), hung.display());
    start_after(&preload, "preAllocSize=64\n", |_| ())
}

#[test]
fn writes_do_not_wait_for_the_fsync_of_the_synced_mark() {
    let dir = TempDir::new().expect("a temporary folder");
    let hung = dir.path().join("hung");
    let mut server = start_with_hanging_disk(&hung);
    server.await_port();
    let mut session = Session::open(&[server.host()], Options::default()).expect("it serves");
    fs::write(&hung, "paddock.synced").expect("the folder can be written");
    // The finding proves that the fsync has begun and is hanging.
    while !server.log().contains("[disk-stalled]") {
        let stat = session.set("/", Some(b"new"), -1).expect("writes continue");
        assert!(stat.version < 1200, "no stall was reported: {}", server.log());
        thread::sleep(std::time::Duration::from_millis(50));
    }
    session.set("/", Some(b"newer"), -1).expect("writes continue");
}

/// The thread that reads an unbatched write also syncs it, so another thread must take over its connections.
#[test]
fn a_hung_disk_blocks_neither_reads_nor_shutdown() {
    let dir = TempDir::new().expect("a temporary folder");
    let hung = dir.path().join("hung");
    let mut server = start_with_hanging_disk(&hung);
    let hosts = [Host { name: "127.0.0.1".to_owned(), port: server.await_port() }];
    let [mut writer, mut reader] = [(); 2].map(|()| Session::open(&hosts, Options::default()).expect("it serves"));
    fs::write(&hung, "").expect("the folder can be written");
    let writing = thread::spawn(move || writer.set("/", Some(b"new"), -1));
    server.wait_until(|server| fs::read(server.path("data/version-2/log.1")).is_ok_and(|log| log.windows(3).any(|bytes| bytes == b"new")));
    for _ in 0..100 {
        assert_eq!(reader.get("/", false).expect("reads go on").1.version, 0);
    }
    assert!(!writing.is_finished());
    assert_eq!(server.stop(Signal::TERM), Some(1));
    assert!(writing.join().expect("no panic").is_err(), "nothing was acknowledged");
}

/// Requests a session, and returns whether the server granted it.
fn begins_session(mut client: &TcpStream) -> bool {
    let (timeout_ms, password_bytes) = (60_000_i32.to_be_bytes(), 16_i32.to_be_bytes());
    let request = [&44_i32.to_be_bytes()[..], &[0; 12], &timeout_ms, &[0; 8], &password_bytes, &[0; 16]].concat();
    client.set_read_timeout(Some(TIMEOUT)).expect("an option");
    client.write_all(&request).is_ok() && client.read_exact(&mut [0; 40]).is_ok()
}

/// The log collector has stalled, so the pipe fills up and any write to it blocks.
#[test]
fn blocked_log_output_does_not_stall_the_server() {
    let dir = configured("maxClientCnxns=0\n");
    let mut command = Command::new(PADDOCK);
    command.arg("server").arg(dir.path().join("zoo.cfg")).stderr(Stdio::piped());
    let mut process = command.spawn().expect("the server starts");
    let mut log = BufReader::new(process.stderr.take().expect("a pipe")).lines().map(|line| line.expect("text"));
    let serving =
        log.find_map(|line| Some(line.split_once("serving clients address=")?.1.split_once(' ')?.0.to_owned())).expect("it serves");
    let connect = || TcpStream::connect(&serving).expect("it listens");
    for _ in 0..2000 {
        let mut client = connect();
        let _ = client.write_all(&[0xff; 8]).and_then(|()| client.read(&mut [0]));
    }
    assert!(begins_session(&connect()));
    let server = Server { dir, process };
    assert_eq!(server.stop(Signal::TERM), Some(0));
    assert!(log.count() > 100, "it said much, and was not heard");
}

/// Clients must not use up the file descriptors, because the server would exit if it could not open its next log file.
#[test]
fn clients_cannot_exhaust_the_file_descriptors() {
    let mut server = start_after("ulimit -n 100", "maxClientCnxns=0\n", |_| ());
    let port = server.await_port();
    let connect = || TcpStream::connect(("127.0.0.1", port)).expect("it listens");
    let clients: Vec<TcpStream> = (0..100).map(|_| connect()).take_while(begins_session).collect();
    let open = fs::read_dir(format!("/proc/{}/fd", server.process.id())).expect("Linux has it").count();
    assert!((50..95).contains(&open) && clients.len() < open, "{open} of 100 for {} clients", clients.len());
    assert_eq!(server.stop(Signal::TERM), Some(0));
}

/// Connections that send nothing are closed to admit new clients, even under a low limit on open files.
#[test]
fn idle_connections_do_not_lock_out_new_clients() {
    let mut server = start_after("ulimit -n 100", "maxClientCnxns=0\nnio.sessionlessCnxnTimeout=600000\n", |_| ());
    let port = server.await_port();
    let connect = || TcpStream::connect(("127.0.0.1", port)).expect("it listens");
    let _crowd: Vec<TcpStream> = (0..100).map(|_| connect()).collect();
    server.wait_until(|_| begins_session(&connect()));
    assert_eq!(server.stop(Signal::TERM), Some(0));
}

#[test]
fn the_server_refuses_to_start_empty_if_data_is_nearby() {
    let put = |data: &Path, dir: &str| {
        fs::create_dir_all(data.join(dir)).expect("the folder can be written");
        fs::write(data.join(dir).join("snapshot.0"), "").expect("the folder can be written");
    };
    let mut server = start("", |data| put(data, "data/version-2"));
    server.wait_until(|server| server.has_exited() || server.log().contains("serving clients"));
    assert_eq!(server.process.try_wait().expect("it is ours").and_then(|status| status.code()), Some(3), "{}", server.log());
    assert!(server.log().contains("data/data/version-2"), "{}", server.log());
    let check = Command::new(PADDOCK).arg("config").arg(server.path("zoo.cfg")).output().expect("it runs");
    assert_eq!(check.status.code(), Some(2));
    start("", |data| ["version-2.before", "backup/version-2"].into_iter().for_each(|dir| put(data, dir))).await_port();
}
