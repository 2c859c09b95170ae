//! The records of a data loss keep their released meaning: `paddock.loss`, `paddock.lost`, `paddock.alone` and marker sessions.

use std::fs;
use std::path::Path;

use paddock::client::session::SessionError;
use serde_json::Value;

use super::data::{assert_sessions, assert_znodes, open, resume};
use super::program::{Server, await_serving, free_port};
use super::records::{read_json, recorded, unpack};
use super::repaired::{empty_member, launch_lazily, start};

/// The lines of `zoo.cfg` for an ensemble whose only member is server 1.
fn sole_voter() -> String {
    format!("initLimit=10\nsyncLimit=5\nstandaloneEnabled=false\nserver.1=127.0.0.1:{}:{}\n", free_port(), free_port())
}

/// The client that held `/lock` before the loss may rely on that lock until it reconnects, and must then lose its session.
fn assert_only_the_old_session_ends(server: &Server, listing: &Value) {
    let holder = &listing["ended"][0];
    let (_, stat) = open(server).get("/lock", false).expect("the lock is still held");
    assert_eq!(holder["id"], stat.ephemeral_owner);
    // The server closes the connection until it has committed the end of the session.
    server.await_condition("the end of the session", || {
        matches!(resume(server, holder).expect_err("the session must not resume"), SessionError::Expired(_))
    });
    assert_sessions(server, listing);
}

fn listing_of(recorded: &Path) -> Value {
    read_json(recorded.join("listing.json"))
}

/// `paddock.loss` has the last zxid of the restored history.
#[test]
fn restored_members_end_the_old_sessions() {
    for member in recorded("loss/restored") {
        let dirs = [(); 3].map(|()| unpack(&member));
        assert_only_the_old_session_ends(&start(&dirs)[0], &listing_of(&member));
    }
}

/// `paddock.loss` has the start of a new epoch.
#[test]
fn a_forced_new_ensemble_ends_the_old_sessions() {
    for member in recorded("loss/new-ensemble") {
        let dir = unpack(&member);
        assert_only_the_old_session_ends(&Server::start(dir.path(), &sole_voter()), &listing_of(&member));
    }
}

/// `paddock.loss` is obsolete in these directories, so only the markers distinguish old sessions from new ones.
#[test]
fn marker_sessions_end_only_the_old_sessions() {
    for (name, lines) in [("loss/revoked", sole_voter()), ("loss/standalone", String::new())] {
        for directory in recorded(name) {
            let dir = unpack(&directory);
            assert_only_the_old_session_ends(&Server::start(dir.path(), &lines), &listing_of(&directory));
        }
    }
}

/// Without `paddock.lost`, server 2 would look like a new server that waits to be added.
#[test]
fn a_removed_member_is_reported_when_it_connects() {
    for member in recorded("loss/revoked") {
        let dirs = [unpack(&member), empty_member()];
        let lines = sole_voter();
        let survivor = Server::start(dirs[0].path(), &lines);
        fs::write(dirs[1].path().join("data/myid"), "2\n").expect("the directory is writable");
        let _removed = Server::launch(dirs[1].path(), &format!("{lines}server.2=127.0.0.1:{}:{}\n", free_port(), free_port()));
        survivor.await_condition("a finding about server 2", || {
            let findings = fs::read_to_string(dirs[0].path().join("data/paddock.findings")).unwrap_or_default();
            findings.lines().any(|line| line.contains("server 2") && line.contains("--force-new-ensemble"))
        });
    }
}

/// Without `paddock.alone` (`paddock.standalone` in 0.6.0), the two new servers would look like a quorum that has lost its data.
#[test]
fn a_standalone_server_grows_into_an_ensemble_and_keeps_its_sessions() {
    for standalone in recorded("loss/standalone") {
        let dirs = [unpack(&standalone), empty_member(), empty_member()];
        let mut members = launch_lazily(&dirs);
        let mut servers = vec![members.next().expect("the former standalone server")];
        // If this server were still loading its data, the two empty servers would form a new ensemble.
        servers[0].await_condition("the client port", || !servers[0].ask("srvr").is_empty());
        servers.extend(members);
        await_serving(&mut servers);
        let listing = listing_of(&standalone);
        assert_znodes(&mut open(&servers[2]), &listing);
        assert_sessions(&servers[2], &listing);
    }
}
