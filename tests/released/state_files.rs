//! The findings file, the divergence marker, replaced copies, the checkpoints in `paddock.synced`, `paddock.epoch-ends` and the marker of
//! a needed log keep their released meaning.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use super::data::{assert_sessions, assert_znodes, open};
use super::program::{Server, free_port, run_in};
use super::records::{read_json, recorded, unpack};
use super::repaired::{empty_member, launch, start};

const CHECKPOINT_OFFSETS: [usize; 2] = [0, 8192];
const LIVE_SLOT_OFFSET: usize = 4096;
const SECTOR_BYTES: usize = 512;
const NEEDED_LOG_PREFIX: &str = "paddock-log-needed.";

/// After a package upgrade, the new `status` reads the file of the old server. The test holds the lock in that server's place.
#[test]
fn status_prints_the_recorded_findings() {
    for member in recorded("diverged") {
        let dir = unpack(&member);
        let lock = File::open(dir.path().join("data/version-2/paddock.lock")).expect("the lock file was recorded");
        lock.lock().expect("no server holds the lock");
        let config = format!("dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={}\nadmin.enableServer=false\n", free_port());
        fs::write(dir.path().join("zoo.cfg"), config).expect("the directory is writable");
        let findings = fs::read_to_string(dir.path().join("data/paddock.findings")).expect("the findings were recorded");
        let output = run_in(dir.path(), &["status", "./zoo.cfg"]);
        assert!(!findings.trim().is_empty());
        for finding in findings.trim().lines() {
            assert!(String::from_utf8_lossy(&output.stdout).contains(finding), "{finding}: {output:?}");
        }
    }
}

/// The server runs alone, so only the marker can tell it about the divergence.
#[test]
fn a_diverged_server_still_has_no_vote() {
    for member in recorded("diverged") {
        let dirs = [unpack(&member)];
        let waiting = dirs[0].path().join("data/paddock.waiting");
        fs::remove_file(&waiting).expect("the released server was waiting");
        let servers = launch(&dirs);
        servers[0].await_condition("the divergence", || fs::read_to_string(&waiting).is_ok_and(|reason| reason.contains("has diverged")));
    }
}

#[test]
fn a_diverged_server_gives_its_data_to_empty_voters() {
    for member in recorded("diverged") {
        let dirs = [unpack(&member), empty_member(), empty_member()];
        let servers = start(&dirs);
        let (data, _) = open(&servers[2]).get("/original", false).expect("the znode exists");
        assert_eq!(data.as_deref(), Some(b"only on the diverged server".as_slice()));
    }
}

#[test]
fn a_server_starts_and_keeps_its_replaced_copy() {
    for member in recorded("replaced") {
        let dirs = [unpack(&member), unpack(&member)];
        let replaced_log = || fs::read(dirs[0].path().join("data/version-2.replaced/log.100000001")).expect("the log was kept");
        let before = replaced_log();
        let servers = start(&dirs);
        let listing = read_json(member.join("listing.json"));
        assert_znodes(&mut open(&servers[0]), &listing);
        assert_sessions(&servers[0], &listing);
        assert!(replaced_log() == before, "the replaced log has changed");
    }
}

/// A member whose mark has no valid slot does not vote, so these two form a quorum only if each reads its remaining checkpoint.
#[test]
fn either_checkpoint_is_enough_after_a_power_failure() {
    for member in recorded("checkpoints") {
        let dirs = CHECKPOINT_OFFSETS.map(|torn_checkpoint| {
            let dir = unpack(&member);
            let path = dir.path().join("data/version-2/paddock.synced");
            let mut mark = fs::read(&path).expect("the mark was recorded");
            for offset in [torn_checkpoint, LIVE_SLOT_OFFSET] {
                let end = mark.len().min(offset + SECTOR_BYTES);
                mark[offset..end].fill(0xff);
            }
            fs::write(&path, mark).expect("the directory is writable");
            dir
        });
        for server in &start(&dirs) {
            assert_znodes(&mut open(server), &read_json(member.join("listing.json")));
        }
    }
}

/// The files in `version-2` whose names begin with `prefix`.
fn files_named(directory: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory.join("data/version-2")).expect("the data directory").map(|entry| entry.expect("readable"));
    entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix)).map(|entry| entry.path()).collect()
}

/// The first zxid of an epoch can follow any earlier zxid, so only `paddock.epoch-ends` reveals the gap.
#[test]
fn a_missing_log_at_the_end_of_an_epoch_is_noticed() {
    for member in recorded("epoch-ends") {
        let directory = unpack(&member);
        let later_snapshots = files_named(directory.path(), "snapshot.").into_iter().filter(|file| !file.ends_with("snapshot.0"));
        for file in later_snapshots.chain(files_named(directory.path(), "log.100000001")) {
            fs::remove_file(file).expect("the directory is writable");
        }
        let log = Server::launch(directory.path(), "").await_refusal();
        assert!(log.contains("are missing"), "{log}");
    }
}

/// After a package upgrade, the new `purge` runs beside the old server. The next start removes that server's marker.
#[test]
fn a_purge_keeps_the_log_that_a_learner_needs_until_the_server_restarts() {
    for leader in recorded("log-needed") {
        let [marked, unmarked] = [unpack(&leader), unpack(&leader)];
        fs::remove_file(&files_named(unmarked.path(), NEEDED_LOG_PREFIX)[0]).expect("the directory is writable");
        let logs_after_purge = |directory: &Path| {
            let output = run_in(directory, &["purge", "data", "-n", "3"]);
            assert!(output.status.success(), "{output:?}");
            files_named(directory, "log.").len()
        };
        assert!(logs_after_purge(marked.path()) > logs_after_purge(unmarked.path()));
        let _server = Server::start(marked.path(), "");
        assert_eq!(files_named(marked.path(), NEEDED_LOG_PREFIX), Vec::<PathBuf>::new());
    }
}
