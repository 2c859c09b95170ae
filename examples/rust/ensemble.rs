//! A fresh three-server ensemble for each test. `paddock` must be on the PATH.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;

#[derive(Deserialize)]
struct Description {
    connect: String,
    servers: Vec<Server>,
}

#[derive(Deserialize)]
struct Server {
    admin: String,
    mode: String,
    pid: i32,
}

pub(crate) struct Ensemble {
    dev: Child,
    description: Description,
}

impl Ensemble {
    pub(crate) fn start() -> Self {
        // With this setting, a leader change disconnects every client, as it does in ZooKeeper.
        let arguments = ["dev", "--members", "3", "--json", "--set", "paddock.keepConnections=false"];
        let mut dev = Command::new("paddock").args(arguments).stdout(Stdio::piped()).spawn().expect("paddock should be on the PATH");
        let mut line = String::new();
        BufReader::new(dev.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        Self { dev, description: serde_json::from_str(&line).expect("paddock dev should start") }
    }

    pub(crate) fn connect(&self) -> String {
        self.description.connect.clone()
    }

    pub(crate) fn expire(&self, session: i64) {
        let arguments = ["expire-session", "--admin-server", &self.description.servers[0].admin, &format!("{session:#x}")];
        let output = Command::new("paddock").args(arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    /// Kills the server that was the leader at startup.
    pub(crate) fn kill_leader(&self) {
        let leader = self.description.servers.iter().find(|server| server.mode == "leader").unwrap();
        kill_process(Pid::from_raw(leader.pid).unwrap(), Signal::KILL).unwrap();
    }
}

impl Drop for Ensemble {
    fn drop(&mut self) {
        kill_process(Pid::from_child(&self.dev), Signal::TERM).unwrap();
        self.dev.wait().unwrap();
    }
}
