//! Checks that servers and commands leave only files that the inventory of a data directory lists.

use std::fs;
use std::process::Command;

use paddock::storage::unlisted_files;

use crate::launcher::{PADDOCK, Server};

#[track_caller]
fn assert_listed(server: &Server, step: &str) {
    assert!(server.path("data").exists() && server.path("log/version-2").exists(), "{step}");
    let unlisted = unlisted_files(&server.path("data"), &server.path("log"));
    assert!(unlisted.is_empty(), "after {step}: add {unlisted:?} to src/storage/inventory/table.rs");
}

#[track_caller]
fn run(server: &Server, line: &str) {
    let mut command = Command::new(PADDOCK);
    let output = command.args(line.split(' ')).current_dir(server.path("")).output().expect("the binary runs");
    assert!(output.status.success(), "{line}: {output:?}");
    assert_listed(server, line);
}

/// Stops the server, and moves its data aside as the manual does before a restore.
fn prepare_restore(server: &mut Server) {
    server.kill();
    for dir in ["data", "log"].map(|name| server.path(name)) {
        fs::rename(dir.join("version-2"), dir.join("version-2.before")).expect("the directory is writable");
    }
}

#[test]
fn a_server_and_its_commands_leave_only_listed_files() {
    let mut server = Server::standalone("dataLogDir=log\naudit.enable=true\n");
    assert_listed(&server, "the first start");
    run(&server, &format!("cli --server {} create /a", server.address()));
    for line in ["scrub --config zoo.cfg", "history /a --config zoo.cfg", "backup --config zoo.cfg backups"] {
        run(&server, line);
    }
    server.kill();
    fs::write(server.path("data/version-2/paddock-snapshot.9.tmp"), "").expect("the directory is writable");
    run(&server, "repair --config zoo.cfg --yes");
    run(&server, "purge --config zoo.cfg --count 3");
    prepare_restore(&mut server);
    // The migration guide, a crash and the container image leave these files.
    for name in ["paddock.pid", "paddock.repairs.tmp", "paddock.root-acl-due"] {
        fs::write(server.path("data").join(name), "1\n").expect("the directory is writable");
    }
    run(&server, "restore backups --config zoo.cfg");
    server.relaunch();
    server.await_serving();
    assert_listed(&server, "the start after a restore");
    server.kill();
    run(&server, "initialize zoo.cfg --force --myid 1");
}
