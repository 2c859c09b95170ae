//! The files of a restore keep their released meaning: `paddock.restored`, `paddock.first-start`, `paddock.rollback`,
//! `paddock.newer-voters`, `paddock.waiting-loss`, `paddock.restore-replaced` and `paddock.data-loss`. The restored data has the znode
//! `/saved`, and the intact data also has `/later`.

use std::fs::{self, File};
use std::time::UNIX_EPOCH;

use super::data::open;
use super::program::{Server, await_serving, run_in};
use super::records::{read_json, recorded, unpack};
use super::repaired::{empty_member, launch, launch_lazily, launcher, start};

fn sorted_children(server: &Server) -> Vec<String> {
    let mut children = open(server).children("/", false).expect("children");
    children.sort();
    children
}

/// Without `paddock.restored`, the restored member would win the first election, because it has the higher epoch.
#[test]
fn a_pending_member_does_not_outvote_intact_members() {
    for restore in recorded("restore") {
        let dirs = ["pending", "intact", "intact"].map(|name| unpack(&restore.join(name)));
        let mut members = launch_lazily(&dirs);
        let mut servers: Vec<Server> = members.by_ref().take(2).collect();
        let waiting = dirs[0].path().join("data/paddock.waiting");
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
        let dirs = ["started", "pending"].map(|name| unpack(&restore.join(name)));
        assert_eq!(sorted_children(&start(&dirs)[1]), ["saved", "zookeeper"]);
    }
}

/// Without `paddock.first-start`, the server would apply the old log to the restored data.
#[test]
fn the_first_start_refuses_a_log_from_before_the_restore() {
    for restore in recorded("restore") {
        let dir = unpack(&restore.join("pending"));
        let old = unpack(&restore.join("intact"));
        let log = File::open(old.path().join("data/version-2/log.100000001")).expect("the log was recorded");
        // Unpacking has made the log newer than the restore.
        log.set_modified(UNIX_EPOCH).expect("the log is writable");
        let server = Server::launch(dir.path(), &format!("dataLogDir={}\n", old.path().join("data").display()));
        let output = dir.path().join("log");
        server.await_condition("the refusal", || {
            fs::read_to_string(&output).is_ok_and(|text| text.contains("is left over from before the restore"))
        });
    }
}

#[test]
fn stored_notices_are_reported_as_findings() {
    for restore in recorded("restore") {
        for (name, code) in [("overruled", "restore-replaced"), ("rolled-back", "data-loss")] {
            let dirs = [(); 2].map(|()| unpack(&restore.join(name)));
            let data = dirs[0].path().join("data");
            let notice = fs::read_to_string(data.join(format!("version-2/paddock.{code}"))).expect("the notice was recorded");
            let findings = data.join("paddock.findings");
            fs::remove_file(&findings).expect("the findings were recorded");
            start(&dirs)[0].await_condition(code, || fs::read_to_string(&findings).is_ok_and(|text| text.contains(notice.trim())));
        }
    }
}

/// Without `confirmed` in `paddock.rollback`, the restored members would wait, because the intact member has newer writes.
#[test]
fn a_confirmed_rollback_discards_the_newer_writes() {
    for confirmed in recorded("restore/confirmed") {
        let dirs = ["intact", "confirmed", "confirmed"].map(|name| unpack(&confirmed.with_file_name(name)));
        let mut members = launch_lazily(&dirs);
        let mut servers = vec![members.next().expect("the intact member")];
        servers.extend(members);
        await_serving(&mut servers);
        assert_eq!(sorted_children(&servers[0]), ["saved", "zookeeper"]);
    }
}

/// Server 3 does not run, and `newer-voter` in `paddock.rollback` must not be taken for consent.
#[test]
fn restored_members_still_wait_for_the_recorded_newer_voter() {
    for member in recorded("restore/waiting") {
        let dirs = [unpack(&member), unpack(&member)];
        let waiting = dirs[0].path().join("data/paddock.waiting");
        fs::remove_file(&waiting).expect("the released server was waiting");
        launch(&dirs)[0].await_condition("the wait for server 3", || {
            fs::read_to_string(&waiting).is_ok_and(|reason| reason.contains("waits for a vote from member 3"))
        });
    }
}

/// The voter in `paddock.rollback` returns empty and the other stays down, as `paddock.newer-voters` records.
#[test]
fn restored_members_still_wait_for_the_second_newer_voter() {
    for member in recorded("newer-voters") {
        let directories = [unpack(&member), unpack(&member), unpack(&member), empty_member()];
        let rollback = fs::read_to_string(directories[0].path().join("data/version-2/paddock.rollback")).expect("the wait was recorded");
        let (emptied, absent) = if rollback.trim_end().ends_with('4') { (4, 5) } else { (5, 4) };
        let waiting = directories[0].path().join("data/paddock.waiting");
        fs::write(&waiting, "").expect("the directory is writable");
        let servers: Vec<Server> = [1, 2, 3, emptied].into_iter().zip(&directories).map(launcher(5)).collect();
        servers[0].await_condition("the wait for the absent server", || {
            fs::read_to_string(&waiting).is_ok_and(|reason| reason.contains(&format!("waits for a vote from member {absent},")))
        });
    }
}

/// The line is reworded in both files, so the loss can only come from `paddock.waiting-loss`.
#[test]
fn accepting_a_loss_shows_the_recorded_loss() {
    for member in recorded("restore/waiting") {
        let dir = unpack(&member);
        let record = read_json(member.join("data/paddock.waiting-loss"));
        let mut reworded = record.clone();
        reworded["line"] = "reworded".into();
        let config = "dataDir=data\nclientPort=1\ninitLimit=10\nsyncLimit=5\n\
                      server.1=127.0.0.1:2:3\nserver.2=127.0.0.1:4:5\nserver.3=127.0.0.1:6:7\n";
        let files = [("zoo.cfg", config), ("data/paddock.waiting", "reworded\n"), ("data/paddock.waiting-loss", &reworded.to_string())];
        for (name, text) in files {
            fs::write(dir.path().join(name), text).expect("the folder can be written");
        }
        let output = run_in(dir.path(), &["repair", "--config", "zoo.cfg", "--give-up", "--json"]);
        for part in ["problem", "loss"] {
            assert!(String::from_utf8_lossy(&output.stdout).contains(&record[part].to_string()), "{part}: {output:?}");
        }
    }
}
