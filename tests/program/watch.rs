//! Tests that the shell's `watch` needs no round trip per change, so that it keeps up with a distant server.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use paddock::client::session::{Options, Session};

use crate::launcher::{PADDOCK, Server};
use crate::session::open_to_all;

const CHANGES: usize = 300;

/// Forwards one direction of a connection while `gate` is unlocked, and returns the number of reads.
fn forward(from: &TcpStream, to: &TcpStream, gate: Arc<Mutex<()>>) -> JoinHandle<usize> {
    let [mut from, mut to] = [from, to].map(|socket| socket.try_clone().expect("a socket"));
    thread::spawn(move || {
        let mut buffer = vec![0; 1 << 16];
        let mut reads = 0;
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            drop(gate.lock());
            reads += 1;
            let _ = to.write_all(&buffer[..count]);
        }
        let _ = to.shutdown(Shutdown::Both);
        reads
    })
}

#[test]
fn pending_changes_are_read_together_and_printed_in_order() {
    let server = Server::standalone("forceSync=no\n");
    let mut writer = Session::open(&[server.host()], Options::default()).expect("a session");
    for path in ["/app", "/app/w", "/app/w/old"] {
        writer.create(path, None, &open_to_all(), 0).expect("created");
    }
    let relay = TcpListener::bind("127.0.0.1:0").expect("a port");
    let with_chroot = format!("{}/app", relay.local_addr().expect("an address"));
    let mut command = Command::new(PADDOCK);
    command.args(["cli", "--server", &with_chroot, "watch", "--values", "-n", &(CHANGES + 2).to_string(), "/w"]);
    let mut watch = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the binary runs");
    let (near, _) = relay.accept().expect("a connection");
    let far = TcpStream::connect(server.address()).expect("the server listens");
    let gate = Arc::new(Mutex::new(()));
    let requests = forward(&near, &far, Arc::default());
    forward(&far, &near, Arc::clone(&gate));
    let mut notes = BufReader::new(watch.stderr.take().expect("a pipe")).lines();
    assert_eq!(notes.next().expect("a note").expect("text"), "watching /w: 2 znodes");

    let delay = gate.lock();
    let mut expected = String::new();
    for number in 0..CHANGES {
        writer.create(&format!("/app/w/{number}"), Some(number.to_string().as_bytes()), &open_to_all(), 0).expect("created");
        expected += &format!("created /w/{number} {number}\n");
    }
    writer.delete("/app/w/old", -1).expect("deleted");
    writer.set("/app/w", Some(b"new"), -1).expect("written");
    drop(delay);
    let output = watch.wait_with_output().expect("the command ends");
    assert_eq!(String::from_utf8_lossy(&output.stdout), expected + "deleted /w/old\nchanged /w new\n");
    let round_trips = requests.join().expect("no panic");
    assert!(round_trips < CHANGES / 3, "{round_trips}");
}
