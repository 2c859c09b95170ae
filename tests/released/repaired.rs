//! Tests data directories that a release has repaired: `paddock.marked`, `paddock.repairs` and `version-2.damaged` keep their meaning.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::time::UNIX_EPOCH;

use sha1::{Digest, Sha1};
use tempfile::TempDir;

use super::data::{assert_sessions, assert_znodes, open};
use super::program::{Server, await_serving, free_port};
use super::records::{read_json, recorded, unpack};

/// Unpacks a data directory, and sets the time of its recorded repair to now, so that the repair counts as recent.
fn unpack_member(member: &Path) -> TempDir {
    let dir = unpack(member);
    let file = dir.path().join("data/paddock.repairs");
    let text = fs::read_to_string(&file).expect("the repair was noted");
    let now = UNIX_EPOCH.elapsed().expect("a time after 1970").as_secs();
    fs::write(&file, text.replace(text.trim(), &now.to_string())).expect("the folder can be written");
    dir
}

/// Launches a member of an ensemble of three in each directory.
pub(crate) fn launch(dirs: &[TempDir]) -> Vec<Server> {
    launch_lazily(dirs).collect()
}

/// Like `launch`, but each member starts only when the iterator reaches it.
pub(crate) fn launch_lazily(dirs: &[TempDir]) -> impl Iterator<Item = Server> {
    (1..).zip(dirs).map(launcher(3))
}

/// Returns a function that launches a member with the given ID, in an ensemble of `voter_count` servers.
pub(crate) fn launcher(voter_count: u8) -> impl Fn((u8, &TempDir)) -> Server {
    let lines = (1..=voter_count).map(|id| format!("server.{id}=127.0.0.1:{}:{}\n", free_port(), free_port())).collect::<String>();
    move |(id, dir): (u8, &TempDir)| {
        fs::write(dir.path().join("data/myid"), format!("{id}\n")).expect("the folder can be written");
        Server::launch(dir.path(), &format!("initLimit=10\nsyncLimit=5\n{lines}"))
    }
}

/// Launches the members, and waits until they serve.
pub(crate) fn start(dirs: &[TempDir]) -> Vec<Server> {
    let mut servers = launch(dirs);
    await_serving(&mut servers);
    servers
}

/// The name and checksum of each file that the last repair quarantined.
fn kept(dir: &TempDir) -> BTreeMap<OsString, Vec<u8>> {
    let entries = fs::read_dir(dir.path().join("data/version-2.damaged")).expect("the files were kept");
    let files = entries.map(|entry| entry.expect("readable"));
    files.map(|file| (file.file_name(), Sha1::digest(fs::read(file.path()).expect("readable")).to_vec())).collect()
}

fn assert_repairs(server: &Server, count: u8) {
    let metrics = server.ask("mntr");
    assert!(metrics.contains(&format!("paddock_repairs\t{count}\n")), "{metrics}");
}

/// Only two of three members run, so they form a quorum only if both are eligible to vote.
#[test]
fn repaired_members_vote_and_preserve_the_quarantined_files() {
    for member in recorded("repaired") {
        let (dirs, listing) = ([unpack_member(&member), unpack_member(&member)], read_json(member.join("listing.json")));
        let before = kept(&dirs[0]);
        for (server, dir) in start(&dirs).iter().zip(&dirs) {
            assert_znodes(&mut open(server), &listing);
            assert_sessions(server, &listing);
            assert_repairs(server, 1);
            assert_eq!(kept(dir), before);
        }
    }
}

/// Without `paddock.marked`, a directory with snapshots but no log or synced mark would look intact.
#[test]
fn a_lost_log_is_noticed_and_repaired_again() {
    for member in recorded("repaired") {
        let (dirs, listing) = ([(); 3].map(|()| unpack_member(&member)), read_json(member.join("listing.json")));
        for entry in fs::read_dir(dirs[2].path().join("data/version-2")).expect("the data directory") {
            let entry = entry.expect("readable");
            if entry.file_name().to_str().is_some_and(|name| name.starts_with("log.") || name == "paddock.synced") {
                fs::remove_file(entry.path()).expect("the folder can be written");
            }
        }
        let before = kept(&dirs[2]);
        let servers = start(&dirs);
        assert_znodes(&mut open(&servers[2]), &listing);
        assert_repairs(&servers[2], 2);
        assert_ne!(kept(&dirs[2]), before, "the files of this repair replace those of the last");
    }
}

pub(crate) fn empty_member() -> TempDir {
    let dir = TempDir::new().expect("a temporary folder");
    fs::create_dir(dir.path().join("data")).expect("the folder can be written");
    dir
}

/// Without `paddock.alone` (`paddock.sole` up to 0.6.0), the empty server would wait for the third voter, which might have acknowledged
/// writes.
#[test]
fn a_sole_voter_forms_a_quorum_with_one_new_server() {
    for member in recorded("sole-voter") {
        let dirs = [unpack(&member), empty_member()];
        let servers = start(&dirs);
        assert_znodes(&mut open(&servers[1]), &read_json(member.join("listing.json")));
    }
}

/// Without `paddock.accept-loss` the server would wait for an operator.
#[test]
fn an_accepted_loss_completes_the_forced_recovery() {
    for member in recorded("recovered/accepted") {
        let dirs = [unpack(&member), empty_member()];
        let servers = start(&dirs);
        let mut children = open(&servers[0]).children("/", false).expect("children");
        children.sort();
        assert_eq!(children, ["saved", "zookeeper"]);
    }
}

#[test]
fn a_recovered_server_starts_and_keeps_the_lost_writes() {
    for member in recorded("recovered/finished") {
        let dirs = [unpack(&member), unpack(&member)];
        let kept_log = || fs::read(dirs[0].path().join("data/version-2.kept.1/log.100000001")).expect("the damaged log was kept");
        let before = kept_log();
        let servers = start(&dirs);
        let listing = read_json(member.join("listing.json"));
        assert_znodes(&mut open(&servers[0]), &listing);
        assert_sessions(&servers[0], &listing);
        assert!(kept_log() == before, "the kept log has changed");
    }
}
