//! Holds back one request of the shell, so that a test can act at an exact point of a command.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::{Child, Command, Output};
use std::sync::mpsc::{self, Sender};
use std::thread;

use rustix::process::{Pid, Signal, kill_process};

use crate::launcher::{Server, TIMEOUT};

/// Runs the shell that `command` prepares for the relay's address. Calls `act` before the server receives the first request that contains
/// `trigger`.
pub(super) fn run_with_pause(server: &Server, trigger: &str, command: impl FnOnce(&str) -> Command, act: impl FnOnce(&Child)) -> Output {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let mut child = command(&listener.local_addr().expect("an address").to_string()).spawn().expect("the binary runs");
    let (pauses, paused) = mpsc::channel();
    let target = server.address();
    let trigger = trigger.to_owned();
    thread::spawn(move || {
        for near in listener.incoming().flatten() {
            let far = TcpStream::connect(&target).expect("the server listens");
            let [mut from, mut to] = [&far, &near].map(|socket| socket.try_clone().expect("a socket"));
            thread::spawn(move || io::copy(&mut from, &mut to));
            let pauses = pauses.clone();
            let trigger = trigger.clone();
            thread::spawn(move || forward_requests(near, far, &trigger, &pauses));
        }
    });
    let Ok(resume) = paused.recv_timeout(TIMEOUT) else {
        let _ = child.kill();
        panic!("the request was not sent: {:?}", child.wait_with_output());
    };
    act(&child);
    drop((paused, resume));
    child.wait_with_output().expect("the shell ends")
}

/// A pause lasts until the test drops the sender that it has received.
fn forward_requests(mut near: TcpStream, mut far: TcpStream, trigger: &str, pauses: &Sender<Sender<()>>) {
    let mut buffer = vec![0; 1 << 16];
    while let Ok(count @ 1..) = near.read(&mut buffer) {
        if String::from_utf8_lossy(&buffer[..count]).contains(trigger) {
            let (resume, resumed) = mpsc::channel();
            drop(pauses.send(resume));
            let _ = resumed.recv();
        }
        let _ = far.write_all(&buffer[..count]);
    }
    let _ = far.shutdown(Shutdown::Both);
}

pub(super) fn press_ctrl_c(shell: &Child) {
    kill_process(Pid::from_child(shell), Signal::INT).expect("the shell runs");
}
