//! Offline tools on corrupt files: every flipped and every missing byte, and the repairs of a data directory.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use paddock::commands::offline::verify::{self, DigestCheck};
use paddock::database::{DatabaseSettings, restore};
use paddock::ids::Zxid;
use paddock::storage::{Directories, FileSystem, LogEntry, LogReader, RealFileSystem, StorageError};
use paddock_test_ports::free_port;
use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use crate::launcher::{LOG, PADDOCK, Server, paddock};
use crate::records::extract;

/// Unpacks a data directory from `tests/released`.
fn server(kind: &str) -> TempDir {
    let dir = extract(&Path::new("0.1.0").join(kind).join("data"));
    adopt(dir.path());
    dir
}

/// Runs recovery once, so that the directory no longer counts as a copy. In a copy, a truncated log is not treated as corruption.
fn adopt(data_dir: &Path) {
    let fs: Arc<dyn FileSystem> = Arc::new(RealFileSystem);
    let directories = Directories::open(&fs, data_dir, data_dir, false).expect("a data directory");
    restore(&fs, &directories, &DatabaseSettings::for_tools(false), 1).expect("sound");
}

fn files(dir: &TempDir, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir.path().join("version-2")).expect("readable").map(|entry| entry.expect("readable").path());
    let mut found: Vec<_> =
        entries.filter(|path| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(prefix))).collect();
    found.sort_by_key(|path| fs::metadata(path).expect("is there").len());
    found
}

/// Where the records of a log begin, and where the last one ends.
fn boundaries(path: &Path) -> Vec<u64> {
    let mut log = LogReader::open(&RealFileSystem, path).expect("readable");
    let mut offsets = Vec::new();
    while let LogEntry::Record { offset, .. } = log.read_next().expect("readable") {
        offsets.push(offset);
    }
    offsets.push(verify::log(&RealFileSystem, path).expect("readable").end);
    offsets
}

#[test]
fn log_corruption_is_reported_at_the_affected_record() {
    let dir = server("standalone");
    let path = &files(&dir, "log.")[0];
    let offsets = boundaries(path);
    let end = offsets[offsets.len() - 1];
    let intact = fs::read(path).expect("readable");
    assert!(verify::log(&RealFileSystem, path).expect("readable").faults.is_empty() && offsets.len() > 5);
    for at in (0..end as usize).filter(|at| !(4..16).contains(at)) {
        let mut corrupt = intact.clone();
        corrupt[at] ^= 1 << (at % 8);
        fs::write(path, &corrupt).expect("writable");
        let faults = verify::log(&RealFileSystem, path).expect("readable").faults;
        let record = offsets.iter().rfind(|offset| **offset <= at as u64).copied().unwrap_or(0);
        assert_eq!(faults.first().map(|fault| fault.offset), Some(record), "byte {at}: {faults:?}");
    }
    for len in 16..end {
        fs::write(path, &intact[..len as usize]).expect("writable");
        let facts = verify::log(&RealFileSystem, path).expect("readable");
        let whole = offsets.iter().skip(1).filter(|end| **end <= len).count() as u64;
        let behind = offsets.iter().rfind(|offset| **offset <= len).copied().unwrap_or(0) as usize;
        // A record starts with zeros, so a file truncated within them looks like a log with preallocated space.
        let is_intact = intact[behind..len as usize].iter().all(|byte| *byte == 0);
        assert_eq!((facts.txn_count, facts.faults.is_empty()), (whole, is_intact), "{len} bytes");
    }
}

/// ZooKeeper 3.10.0 wrote this file while it applied txn 0x3b. A znode has that txn, but the name and the digest belong to txn 0x3a.
#[test]
fn a_snapshot_that_includes_the_txn_in_progress_is_intact() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/program/fuzzy/snapshot.3a");
    assert_eq!(verify::snapshot(&RealFileSystem, &path).expect("sound").digest_check, DigestCheck::Later(Zxid(0x3b)));
}

#[test]
fn snapshot_corruption_is_detected_at_every_byte() {
    for kind in ["standalone", "gzip", "snappy"] {
        let dir = server(kind);
        let path = &files(&dir, "snapshot.")[0];
        let intact = fs::read(path).expect("readable");
        let facts = verify::snapshot(&RealFileSystem, path).expect("sound");
        assert_ne!(facts.digest_check, DigestCheck::Wrong);
        for at in 0..intact.len() {
            let mut corrupt = intact.clone();
            corrupt[at] ^= 1 << (at % 8);
            fs::write(path, &corrupt).expect("writable");
            match verify::snapshot(&RealFileSystem, path) {
                Err(StorageError::SnapshotCorrupt { .. }) => {}
                // The compression headers contain bytes that do not affect the content.
                Ok(found) => assert!(kind != "standalone" && found == facts, "{kind}, byte {at}"),
                Err(error) => panic!("{kind}, byte {at}: {error}"),
            }
            fs::write(path, &intact[..at]).expect("writable");
            match verify::snapshot(&RealFileSystem, path) {
                Err(StorageError::SnapshotCorrupt { offset, .. }) => assert!(kind != "standalone" || offset <= at as u64),
                // A file that ends right after a section's checksum is valid, because older ZooKeeper versions write no further sections.
                found => assert_eq!(found.expect("whole").znode_count, facts.znode_count, "{kind}, {at} bytes"),
            }
        }
    }
}

/// Runs `paddock repair` and gives its exit code and report.
fn repair(dir: &TempDir, flags: &[&str]) -> (Option<i32>, Value) {
    let path = dir.path().to_string_lossy().into_owned();
    let mut arguments = vec!["repair", path.as_str(), "--json"];
    arguments.extend(flags);
    let output = paddock(&arguments);
    let report = serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}"));
    (output.status.code(), report)
}

/// Applies `corruption` to a server's files and repairs them. Checks that nothing changes without `--yes`, and that no data is lost without
/// `--accept-loss`. Returns the report of the repair.
fn assert_repaired(kind: &str, is_lossy: bool, corruption: impl FnOnce(&TempDir)) -> Value {
    let dir = server(kind);
    corruption(&dir);
    let listing = || files(&dir, "").into_iter().map(|path| (fs::read(&path).expect("readable"), path)).collect::<Vec<_>>();
    let before = listing();
    let (code, report) = repair(&dir, &[]);
    let expected = i32::from(report["canStart"] != true);
    assert_eq!((code, &report["steps"][0]["isDone"]), (Some(expected), &Value::Bool(false)), "{report:#}");
    assert_eq!(listing(), before, "nothing is changed without being asked");
    if is_lossy {
        assert!(report["steps"][0]["loss"].is_string(), "{report:#}");
        assert_eq!(repair(&dir, &["--yes"]).0, Some(1));
        assert_eq!(listing(), before, "nothing is lost without being asked");
    }
    let flags: &[&str] = if is_lossy { &["--yes", "--accept-loss"] } else { &["--yes"] };
    let (code, report) = repair(&dir, flags);
    assert_eq!((code, &report["canStart"]), (Some(0), &Value::Bool(true)), "{report:#}");
    assert!(Path::new(report["copies"].as_str().expect("a folder")).is_dir());
    assert_eq!(repair(&dir, &[]).1["steps"], Value::Array(vec![]), "there is nothing more to repair");
    report
}

fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).expect("readable");
    change(&mut bytes);
    fs::write(path, bytes).expect("writable");
}

/// The newest file by the zxid in its name.
fn newest(dir: &TempDir, prefix: &str) -> PathBuf {
    let zxid = |path: &PathBuf| {
        let name = path.file_name().expect("a name").to_string_lossy().into_owned();
        i64::from_str_radix(name.split('.').nth(1).expect("a zxid"), 16).expect("a zxid")
    };
    files(dir, prefix).into_iter().max_by_key(zxid).expect("a file")
}

#[test]
fn an_intact_directory_needs_no_repair() {
    let dir = server("standalone");
    let (code, report) = repair(&dir, &[]);
    assert_eq!((code, &report["steps"]), (Some(0), &Value::Array(vec![])), "{report:#}");
}

#[test]
fn a_flipped_bit_in_the_log_is_corrected() {
    let report = assert_repaired("standalone", false, |dir| {
        let log = newest(dir, "log.");
        let first = boundaries(&log)[0] as usize;
        edit(&log, |bytes| bytes[first + 12 + 25] ^= 4);
    });
    assert!(report["steps"][0]["remedy"].as_str().is_some_and(|remedy| remedy.contains("single bit")), "{report:#}");
}

#[test]
fn repairing_a_corrupt_record_requires_accepting_data_loss() {
    for (from, to) in [(8, 12), (32, 40)] {
        assert_repaired("standalone", true, |dir| {
            let log = newest(dir, "log.");
            let first = boundaries(&log)[0] as usize;
            edit(&log, |bytes| bytes[first + from..first + to].fill(0x7e));
        });
    }
}

#[test]
fn a_corrupt_newest_snapshot_is_moved_aside() {
    assert_repaired("standalone", false, |dir| edit(&newest(dir, "snapshot."), |bytes| bytes.truncate(bytes.len() / 2)));
}

#[test]
fn leftovers_of_a_crash_are_removed() {
    assert_repaired("standalone", false, |dir| fs::write(dir.path().join("version-2/paddock-snapshot.9.tmp"), "ZK").expect("writable"));
}

/// Any repair step would make `--force-new-ensemble` refuse the survivor.
#[test]
fn a_leader_that_was_killed_during_a_synchronization_needs_no_repair() {
    let dir = server("standalone");
    fs::write(dir.path().join("version-2/paddock-log-needed.9.tmp"), "").expect("writable");
    let (code, report) = repair(&dir, &[]);
    assert_eq!((code, &report["steps"][0]), (Some(0), &Value::Null), "{report:#}");
}

#[test]
fn a_missing_log_file_is_reported_as_data_loss() {
    assert_repaired("standalone", true, |dir| fs::remove_file(newest(dir, "log.")).expect("writable"));
}

#[test]
fn a_corrupt_log_header_is_rewritten() {
    for at in [0, 15] {
        assert_repaired("standalone", false, |dir| edit(&newest(dir, "log."), |bytes| bytes[at] ^= 1));
    }
}

#[test]
fn a_missing_epoch_is_written_again() {
    for name in ["acceptedEpoch", "currentEpoch"] {
        let dir = server("member");
        fs::write(dir.path().join("version-2/acceptedEpoch"), "9").expect("writable");
        fs::remove_file(dir.path().join("version-2").join(name)).expect("writable");
        assert_eq!(repair(&dir, &["--yes"]).0, Some(1), "{name}");
        assert_eq!(repair(&dir, &["--yes", "--accept-loss"]).0, Some(0), "{name}");
        assert_eq!(repair(&dir, &[]).0, Some(0), "{name}");
    }
}

#[test]
fn refetch_moves_the_data_aside_and_keeps_the_epochs() {
    let dir = server("member");
    let (code, report) = repair(&dir, &["--refetch", "--yes"]);
    assert_eq!(code, Some(0), "{report:#}");
    let names = |prefix: &str| files(&dir, prefix).len();
    assert_eq!(
        (names("log."), names("snapshot."), names("paddock.synced"), names("acceptedEpoch"), names("currentEpoch")),
        (0, 0, 0, 1, 1)
    );
    assert_eq!(fs::read_dir(dir.path().join("repair-1")).expect("copies").count(), 5);
}

/// Runs `paddock` in `dir`, and returns its exit status and all of its output.
fn run(dir: &TempDir, arguments: &str) -> (i32, String) {
    let output = Command::new(PADDOCK).current_dir(dir).args(arguments.split(' ')).output().expect("it runs");
    (output.status.code().expect("it ends by itself"), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[track_caller]
fn assert_ends(dir: &TempDir, arguments: &str, code: i32, part: &str) {
    let (found, text) = run(dir, arguments);
    assert!(found == code && text.contains(part), "{arguments} ended with {found}: {text}");
}

/// Writes a `zoo.cfg` with `dir` as its data directory, for a standalone server or for a member whose two peers never start.
fn configure(dir: &TempDir, is_member: bool) {
    let mut text = "dataDir=.\nclientPort=0\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\ninitLimit=5\nsyncLimit=5\n".to_owned();
    for id in (1..=3).filter(|_| is_member) {
        text += &format!("server.{id}=127.0.0.1:{}:{}\n", free_port(), free_port());
        fs::write(dir.path().join("myid"), "1").expect("writable");
    }
    fs::write(dir.path().join("zoo.cfg"), text).expect("writable");
}

#[test]
fn the_status_command_after_a_new_ensemble_names_the_configuration() {
    let dir = server("member");
    configure(&dir, true);
    let file = dir.path().join("zoo.cfg").display().to_string();
    let repair = format!("repair --config {file} --force-new-ensemble --yes --accept-loss");
    let status = format!("`paddock status --config {file}`");
    assert_ends(&dir, &repair, 0, &status);
    // The survivor is now a quorum by itself, so a repetition is refused.
    assert_ends(&dir, &repair, 1, &status);
}

/// Starts a server with the `zoo.cfg` in `dir`, and waits for its client port.
fn start(dir: &TempDir) -> Server<PathBuf> {
    let mut server = Server::launch(dir.path().to_owned(), "");
    server.await_port();
    server
}

/// Creates the files of a stopped standalone server with the znode `/limit`. With `is_restarted`, a snapshot also contains the znode.
fn with_limit(is_restarted: bool) -> TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    configure(&dir, false);
    let server = start(&dir);
    assert_ends(&dir, &format!("cli --server {} create /limit =5550", server.address()), 0, "");
    server.stop(Signal::TERM);
    if is_restarted {
        start(&dir).stop(Signal::TERM);
    }
    dir
}

/// Corrupts the value of `/limit` without changing its Adler-32 checksum.
fn garble(path: &Path) {
    edit(path, |bytes| {
        let at = bytes.windows(5).position(|window| window == b"=5550").expect("the value");
        bytes[at..at + 5].copy_from_slice(b"=6360");
    });
}

fn assert_serves(dir: &TempDir, value: &str) {
    let server = start(dir);
    assert_ends(dir, &format!("cli --server {} get /limit", server.address()), 0, value);
}

#[test]
fn a_snapshot_with_a_digest_mismatch_is_replaced_by_an_older_one_and_the_log() {
    let dir = with_limit(true);
    garble(&newest(&dir, "snapshot."));
    assert_ends(&dir, "backup --config zoo.cfg backups", 1, "have a digest mismatch");
    assert_ends(&dir, "repair .", 1, "digest mismatch: the tree");
    assert_ends(&dir, "repair . --yes", 0, "snapshot.0 and the log give the right tree");
    assert_serves(&dir, "=5550");
}

#[test]
fn startup_skips_a_snapshot_with_a_digest_mismatch() {
    let dir = with_limit(true);
    let server = start(&dir);
    assert_ends(&dir, &format!("cli --server {} create /later", server.address()), 0, "");
    server.stop(Signal::TERM);
    garble(&newest(&dir, "snapshot."));
    assert_serves(&dir, "=5550");
    assert!(dir.path().join("version-2.kept.1").is_dir());
}

#[test]
fn a_replaced_log_disk_is_repaired_by_the_advised_command() {
    let dir = with_limit(false);
    edit(&dir.path().join("zoo.cfg"), |text| text.extend(b"dataLogDir=log\n"));
    fs::create_dir_all(dir.path().join("log/version-2")).expect("writable");
    for path in files(&dir, "log.").into_iter().chain(files(&dir, "paddock.synced")) {
        fs::rename(&path, dir.path().join("log/version-2").join(path.file_name().expect("a name"))).expect("writable");
    }
    start(&dir).stop(Signal::TERM);
    fs::remove_dir_all(dir.path().join("log/version-2")).expect("there");
    assert_ends(&dir, "server zoo.cfg", 3, "`paddock repair --config");
    assert_ends(&dir, "repair --config zoo.cfg --yes --accept-loss", 0, "A server can start");
    assert_serves(&dir, "=5550");
}

#[test]
fn a_log_with_a_digest_mismatch_requires_accepting_data_loss() {
    let dir = with_limit(false);
    garble(&newest(&dir, "log."));
    assert_ends(&dir, "backup --config zoo.cfg backups", 1, "have a digest mismatch");
    assert_ends(&dir, "repair . --yes", 1, "LOST: the correct content");
    assert_ends(&dir, "repair . --yes --accept-loss", 0, "A server can start");
    assert!(dir.path().join("repair-1/log.1").exists(), "the evidence stays");
    assert_serves(&dir, "=6360");
}

/// Earlier versions wrote such a snapshot after starting from a corrupt log.
#[test]
fn the_log_reveals_a_corrupt_snapshot_with_a_self_consistent_digest() {
    let dir = with_limit(false);
    let log = newest(&dir, "log.");
    garble(&log);
    assert_ends(&dir, "repair . --yes --accept-loss", 0, "");
    let verify = format!("snapshot verify {}", newest(&dir, "snapshot.").display());
    assert_ends(&dir, &verify, 0, "the digest matches");
    fs::copy(dir.path().join("repair-1/log.1"), log).expect("writable");
    for command in [&verify, "backup --config zoo.cfg backups", "repair ."] {
        assert_ends(&dir, command, 1, "digest");
    }
}

#[test]
fn an_incomplete_copy_of_a_running_server_is_repaired_for_a_member() {
    let (original, dir) = (with_limit(false), tempfile::tempdir().expect("a directory"));
    let server = start(&original);
    assert_ends(&original, &format!("cli --server {} set /limit 1", server.address()), 0, "");
    fs::create_dir(dir.path().join("version-2")).expect("writable");
    for path in files(&original, "") {
        fs::copy(&path, dir.path().join("version-2").join(path.file_name().expect("a name"))).expect("writable");
    }
    let log = newest(&dir, "log.");
    let first_end = boundaries(&log)[1] as usize;
    edit(&log, |bytes| bytes[first_end..].fill(0));
    assert_ends(&dir, "repair .", 0, "A server can start");
    configure(&dir, true);
    assert_ends(&dir, "repair --config zoo.cfg --yes", 1, "LOST: all transactions after 0x4; the log was durable up to 0x");
    assert_ends(&dir, "repair --config zoo.cfg --yes --accept-loss", 0, "the last transaction is 0x4");
    let _member = start(&dir);
    assert!(fs::read_to_string(dir.path().join(LOG)).expect("readable").contains("last_zxid=0x4"));
}

#[test]
fn a_leaderless_member_refuses_a_backup_and_can_accept_data_loss() {
    let dir = with_limit(false);
    assert_ends(&dir, "repair --config zoo.cfg --give-up --yes --accept-loss", 2, "standalone");
    configure(&dir, true);
    let (mut member, file) = (start(&dir), dir.path().join("paddock.accept-loss"));
    // Without --config, only an epoch file distinguishes a member's data. The log thread may write the first one after the port opens.
    member.wait_until(|_| dir.path().join("version-2/currentEpoch").exists());
    assert_ends(&dir, "repair .", 1, "in use");
    assert_ends(&dir, "backup --data-dir . backups", 1, "without a leader");
    assert_ends(&dir, "repair --config zoo.cfg --give-up --yes", 1, "that no running member can read");
    assert!(!file.exists());
    member.stop(Signal::TERM);
    assert_ends(&dir, "backup --data-dir . backups", 0, "is not known");
    fs::write(dir.path().join("paddock.waiting"), "it waits for server 2\n").expect("writable");
    assert_ends(&dir, "repair --config zoo.cfg --give-up --yes --accept-loss", 0, "Problem: it waits for server 2");
    assert_eq!(fs::read(file).expect("written"), b"keep the history");
}

#[test]
fn only_the_divergence_marker_lets_a_member_discard_its_history() {
    let dir = server("member");
    configure(&dir, true);
    let decide = |line: &str, said: &str| {
        fs::write(dir.path().join("paddock.waiting"), line).expect("writable");
        assert_ends(&dir, "repair --config zoo.cfg --give-up --yes --accept-loss", 0, said);
        fs::read_to_string(dir.path().join("paddock.accept-loss")).expect("written")
    };
    assert_eq!(decide("run `paddock repair --config '/srv/another history/zoo.cfg' --give-up`", "most up-to-date"), "keep the history");
    fs::write(dir.path().join("version-2/paddock.diverged"), "1\n").expect("writable");
    assert_eq!(decide("it waits for member 2. That gives up one write", "all writes of this member"), "");
}

#[test]
fn refetch_moves_an_unidentifiable_store_aside() {
    let dir = server("member");
    configure(&dir, true);
    fs::create_dir_all(dir.path().join("paddock-store/generation.1")).expect("writable");
    fs::write(dir.path().join("version-2/paddock.store"), "garbled").expect("writable");
    assert_ends(&dir, "repair --config zoo.cfg --refetch --yes", 0, "Start this member");
    assert!(dir.path().join("paddock-store/repair-1/generation.1").is_dir() && files(&dir, "paddock.store").is_empty());
}

#[test]
fn refetch_works_with_a_corrupt_epoch_file() {
    for name in ["acceptedEpoch", "currentEpoch"] {
        let dir = server("member");
        fs::write(dir.path().join("version-2").join(name), "\0").expect("writable");
        assert_ends(&dir, "repair . --refetch --yes", 0, "Start this member");
        let epochs = paddock::storage::epoch_file::Epochs::read(&RealFileSystem, &dir.path().join("version-2"), Default::default());
        assert!(epochs.expect("they fit").has_history(), "{name}");
    }
}

#[test]
fn a_closed_pipe_does_not_hide_corruption() {
    let dir = server("standalone");
    let intact = files(&dir, "log.").remove(0);
    let corrupt = dir.path().join("log.1");
    fs::write(&corrupt, "this is not a transaction log").expect("writable");
    let status = |action: &str, files: &[&PathBuf]| {
        let closed = std::io::pipe().expect("a pipe").1;
        Command::new(PADDOCK).args(["log", action]).args(files).stdout(closed).output().expect("the binary runs").status.code()
    };
    // The longer output exceeds the buffer, so a write fails while the tool is still reading.
    for count in [1, 1500] {
        let intact = vec![&intact; count];
        assert_eq!(status("print", &intact), Some(0));
        assert_eq!(status("print", &[&[&corrupt][..], &intact[..]].concat()), Some(1));
        assert_eq!(status("verify", &[&intact[..], &[&corrupt][..]].concat()), Some(1));
    }
    assert_eq!(status("verify", &[&intact]), Some(0));
}

#[test]
fn refetch_needs_consent_to_the_loss_if_no_other_server_has_the_data() {
    let dir = server("standalone");
    configure(&dir, false);
    for target in [".", "--config zoo.cfg"] {
        assert_ends(&dir, &format!("repair {target} --refetch --yes"), 1, "LOST: all data");
        assert!(!files(&dir, "log.").is_empty());
    }
    assert_ends(&dir, "repair . --refetch --yes --accept-loss", 0, "has no data now");
    assert!(!run(&server("member"), "repair . --refetch --yes").1.contains("is lost"));
}

#[test]
fn copies_of_a_private_backup_are_private() {
    let dir = server("standalone");
    let mode = |path: &str| std::os::unix::fs::MetadataExt::mode(&dir.path().join(path).metadata().expect("there")) & 0o077;
    assert_ends(&dir, "backup --data-dir . backups", 0, "up to transaction");
    assert_ends(&dir, "restore backups --data-dir restored --keep-sessions", 0, "as of");
    assert_eq!(mode("restored/version-2"), 0);
    let snapshot = paddock::storage::list_snapshots(&RealFileSystem, &dir.path().join("restored/version-2")).expect("readable").remove(0);
    for form in ["json", "gz"] {
        let (_, copy) = run(&dir, &format!("snapshot convert restored/version-2/{} --to {form}", snapshot.name));
        assert_eq!(mode(copy.trim()), 0);
    }
}
