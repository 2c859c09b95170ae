//! A released `paddock.synced` still shows that a member's files were copied while the log was open.

use std::fs;
use std::path::Path;

use super::data::{assert_znodes, open};
use super::program::await_serving;
use super::records::{read_json, unpack_copy};
use super::repaired::launch_lazily;

#[test]
fn copies_of_a_running_member_serve_once_all_voters_run() {
    let member = Path::new("0.9.0/member");
    let dirs = [(); 3].map(|()| unpack_copy(member));
    let mut members = launch_lazily(&dirs);
    let mut servers: Vec<_> = members.by_ref().take(2).collect();
    let waiting = dirs[0].path().join("data/paddock.waiting");
    servers[0].await_condition("the wait for server 3", || {
        assert!(!servers[0].ask("srvr").contains("Mode: "), "two copies have formed a quorum");
        fs::read_to_string(&waiting).is_ok_and(|reason| reason.contains("It waits for member 3,"))
    });
    servers.extend(members);
    await_serving(&mut servers);
    assert_znodes(&mut open(&servers[2]), &read_json(member.join("listing.json")));
}
