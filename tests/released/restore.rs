//! The files of a restore keep their released meaning: `paddock.restored`, `paddock.first-start`, `paddock.restore-replaced` and
//! `paddock.data-loss`. The restored data has the znode `/saved`, and the intact data also has `/later`.

use std::fs::{self, File};
use std::time::UNIX_EPOCH;

use super::data::{open, unpack};
use super::program::{Server, await_serving};
use super::recorded;
use super::repaired::{launch_lazily, start};

fn sorted_children(server: &Server) -> Vec<String> {
    let mut children = open(server).children("/", false).expect("children");
    children.sort();
    children
}

/// Without `paddock.restored`, the restored member would win the first election, because it has the higher epoch.
#[test]
fn a_pending_member_does_not_outvote_intact_members() {
    for restore in recorded("restore") {
        let folders = ["pending", "intact", "intact"].map(|name| unpack(&restore.join(name)));
        let mut members = launch_lazily(&folders);
        let mut servers: Vec<Server> = members.by_ref().take(2).collect();
        let waiting = folders[0].path().join("data/paddock.waiting");
        servers[0].await_condition("the wait for a majority", || {
            fs::read_to_string(&waiting).is_ok_and(|reason| reason.contains("a majority runs with the same restore"))
        });
        servers.extend(members);
        await_serving(&mut servers);
        assert_eq!(sorted_children(&servers[0]), ["later", "saved", "zookeeper"]);
    }
}

/// Without the start time in `paddock.restored`, the pending member would take the other for an intact one, and wait for the third.
#[test]
fn a_started_member_forms_a_quorum_with_a_pending_member() {
    for restore in recorded("restore") {
        let folders = ["started", "pending"].map(|name| unpack(&restore.join(name)));
        assert_eq!(sorted_children(&start(&folders)[1]), ["saved", "zookeeper"]);
    }
}

/// Without `paddock.first-start`, the server would apply the old log to the restored data.
#[test]
fn the_first_start_refuses_a_log_from_before_the_restore() {
    for restore in recorded("restore") {
        let folder = unpack(&restore.join("pending"));
        let old = unpack(&restore.join("intact"));
        let log = File::open(old.path().join("data/version-2/log.100000001")).expect("the log was recorded");
        // Unpacking has made the log newer than the restore.
        log.set_modified(UNIX_EPOCH).expect("the log is writable");
        let server = Server::launch(folder.path(), &format!("dataLogDir={}\n", old.path().join("data").display()));
        let output = folder.path().join("log");
        server.await_condition("the refusal", || {
            fs::read_to_string(&output).is_ok_and(|text| text.contains("is left over from before the restore"))
        });
    }
}

#[test]
fn stored_notices_are_reported_as_findings() {
    for restore in recorded("restore") {
        for (name, code) in [("overruled", "restore-replaced"), ("rolled-back", "data-loss")] {
            let folders = [(); 2].map(|()| unpack(&restore.join(name)));
            let data = folders[0].path().join("data");
            let notice = fs::read_to_string(data.join(format!("version-2/paddock.{code}"))).expect("the notice was recorded");
            let findings = data.join("paddock.findings");
            fs::remove_file(&findings).expect("the findings were recorded");
            start(&folders)[0].await_condition(code, || fs::read_to_string(&findings).is_ok_and(|text| text.contains(notice.trim())));
        }
    }
}
