//! Backups and restores of small databases on a real disk.

mod report_tests;
mod source_tests;

use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::args::{Arguments, DataPaths};
use super::sources::in_step::{self, Currency};
use super::state::{self, LOG_OPTIONS};
use crate::client::admin_server::Address;
use crate::client::target::Usage;
use crate::commands::history::past::Past;
use crate::commands::outcome::{BackupReport, Result};
use crate::commands::restore::{self, RestoreArguments};
use crate::history::Moment;
use crate::ids::Zxid;
use crate::proto::op_code::OpCode;
use crate::proto::records::data::{Acl, Id};
use crate::proto::records::txn::CreateTxn;
use crate::proto::txn::{self, Body, TxnHeader};
use crate::storage::{Compression, RealFileSystem, RecoveryOptions, Sections, SnapshotWriter, TxnLog, copy_snapshot};
use crate::times;

/// Creates `/n<zxid>` at second `zxid` of 2026.
fn create(zxid: i64, data: &[u8]) -> Vec<u8> {
    let anyone = Acl { perms: 31, id: Id { scheme: Some("world".into()), id: Some("anyone".into()) } };
    let path = Some(format!("/n{zxid}").into());
    let body = Body::Create(CreateTxn { path, data: Some(data.into()), acl: Some(vec![anyone]), ephemeral: false, parent_c_version: -1 });
    let time = times::parse("2026-01-01T00:00:00Z").expect("a time") - 999 + ((zxid >> 32) + (zxid & 0xffff_ffff)) * 1000;
    txn::encode(&TxnHeader { client_id: 1, cxid: 1, zxid, time, type_: OpCode::CREATE.0 }, &body, None)
}

fn back_up(arguments: &Arguments) -> Result<BackupReport> {
    super::take(arguments).map(|(report, _)| report)
}

struct Place {
    dir: tempfile::TempDir,
}

impl Place {
    /// A data directory with an empty snapshot and these transactions.
    fn new(count: i64) -> Self {
        let place = Self { dir: tempfile::tempdir().expect("a directory") };
        let options = place.options("data");
        fs::create_dir_all(&options.snap_dir).expect("writable");
        let nothing = state::load(&options).expect("an empty database");
        nothing.write(&options.snap_dir, &state::SnapshotSections::default()).expect("writable");
        place.append(1, count);
        place
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn options(&self, name: &str) -> RecoveryOptions {
        RecoveryOptions::new(&self.path(name), &self.path(name), false)
    }

    fn append(&self, first: i64, last: i64) {
        self.append_data(first, last, b"x");
    }

    fn append_data(&self, first: i64, last: i64, data: &[u8]) {
        let mut log = TxnLog::new(Arc::new(RealFileSystem), self.options("data").log_dir, LOG_OPTIONS, Zxid(first - 1));
        (first..=last).for_each(|zxid| log.append(Zxid(zxid), &create(zxid, data)).expect("in order"));
        log.roll().expect("writable");
    }

    fn back_up(&self, keep: Option<u32>) -> Result<BackupReport> {
        back_up(&Arguments {
            command: None,
            dir: Some(self.path("backups")),
            config: None,
            data_dir: Some(self.path("data")),
            data_log_dir: None,
            quorum: None,
            admin_server: None,
            keep,
            accept_stale: false,
            history: Default::default(),
            connect: Default::default(),
            json: false,
        })
    }

    fn restore(&self, backup: &Path, target: &str, to_zxid: Option<&str>, to_time: Option<&str>) -> Result<BackupReport> {
        restore::restore(&RestoreArguments {
            keep_sessions: false,
            rollback: false,
            backup: Some(backup.to_path_buf()),
            config: None,
            data_dir: Some(self.path(target)),
            data_log_dir: None,
            to_zxid: to_zxid.map(str::to_owned),
            before_zxid: None,
            to_time: to_time.map(str::to_owned),
            subtree: Default::default(),
            json: false,
        })
    }

    /// Parses a command line, in which `@` stands for the test's directory.
    fn parse<A: clap::Args>(&self, line: &str) -> A {
        let words = line.split(' ').map(|word| word.replace('@', &self.path("").to_string_lossy()));
        let matches = A::augment_args(clap::Command::new("paddock").no_binary_name(true)).try_get_matches_from(words);
        A::from_arg_matches(&matches.expect("valid")).expect("valid")
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().expect("a parent")).and_then(|()| fs::write(&path, content)).expect("writable");
    }

    /// Adds a snapshot of the last txn to the data directory.
    fn take_snapshot(&self) {
        let options = self.options("data");
        state::load(&options).expect("a database").write(&options.snap_dir, &Default::default()).expect("writable");
    }

    fn summary(&self, name: &str) -> state::StateSummary {
        state::load(&self.options(name)).expect("a database").summary()
    }

    /// The number of applied txns, derived from the znode count. An empty tree counts as five znodes.
    fn last(&self, name: &str) -> i64 {
        self.summary(name).znodes as i64 - 5
    }

    /// Turns the data directory into an ensemble member's, in epoch 1.
    fn join(&self) {
        for name in ["myid", "version-2/acceptedEpoch", "version-2/currentEpoch"] {
            fs::write(self.path("data").join(name), "1").expect("writable");
        }
    }

    fn epoch(&self, name: &str, file: &str) -> i64 {
        fs::read_to_string(self.options(name).snap_dir.join(file)).expect("there").parse().expect("a number")
    }

    fn newest(&self) -> PathBuf {
        super::directory::list(&self.path("backups")).expect("a folder").pop().expect("a backup")
    }
}

/// Answers one connection with each of `answers`. Returns the host and port.
fn serve(answers: Vec<Vec<u8>>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    std::thread::spawn(move || {
        for answer in answers {
            let (mut link, _) = listener.accept().expect("a connection");
            link.read_exact(&mut [0]).and_then(|()| link.write_all(&answer)).expect("a request");
            // Closing with unread input would reset the connection. The client may already have left.
            let _ = link.shutdown(Shutdown::Write).and_then(|()| link.read_to_end(&mut Vec::new()));
        }
    });
    address
}

/// An AdminServer that sends these responses: status, header lines and body.
pub(crate) fn admin_server(responses: &[(u16, &str, &[u8])]) -> Address {
    let encode = |&(status, headers, body): &(u16, &str, &[u8])| {
        [format!("HTTP/1.1 {status} X\r\n{headers}connection: close\r\ncontent-length: {}\r\n\r\n", body.len()).as_bytes(), body].concat()
    };
    Address::parse(&serve(responses.iter().map(encode).collect()), &Default::default()).expect("an address")
}

#[track_caller]
pub(crate) fn assert_refused<T>(result: std::result::Result<T, impl ToString>, reason: &str) {
    let said = result.err().map(|error| error.to_string());
    assert!(said.as_ref().is_some_and(|said| said.contains(reason)), "expected {reason:?}, got {said:?}");
}

/// A snapshot of three txns, which claims to end at `last`, and has a wrong digest if `is_corrupt`.
pub(crate) fn snapshot(last: i64, is_corrupt: bool) -> Vec<u8> {
    let place = Place::new(3);
    place.take_snapshot();
    let writer = SnapshotWriter::new(Arc::new(RealFileSystem), place.dir.path(), Zxid(3), Compression::None).expect("writable");
    let change = |sections: Sections| Sections {
        digest: sections.digest.map(|(at, version, digest)| (at, version, digest + i64::from(is_corrupt))),
        last_zxid: Some(Zxid(last)),
    };
    let copy = copy_snapshot(&RealFileSystem, &place.path("data/version-2/snapshot.3"), Compression::None, writer, change);
    fs::read(copy.expect("writable")).expect("readable")
}

fn why(result: Result<BackupReport>) -> String {
    result.err().expect("refused").to_string()
}

#[test]
fn the_advised_move_works_repeatedly_and_with_spaces() {
    let place = Place::new(9);
    place.back_up(None).expect("a sound source");
    let restore = || place.restore(&place.path("backups"), "my data", None, None);
    for kept in ["version-2.before", "version-2.before-2"] {
        restore().expect("restored");
        let refusal = why(restore());
        let (_, command) = refusal.split_once("away: ").expect("a command");
        assert!(std::process::Command::new("sh").args(["-c", command]).status().expect("a shell").success(), "{command}");
        assert!(place.path("my data").join(kept).is_dir(), "{command}");
    }
}

#[test]
fn a_backup_is_restored_to_any_transaction() {
    let place = Place::new(9);
    place.back_up(None).expect("a sound source");
    let backups = place.path("backups");
    place.restore(&backups, "end", None, None).expect("restored");
    place.restore(&backups, "zxid", Some("0x5"), None).expect("restored");
    place.restore(&place.newest(), "time", None, Some("2026-01-01 00:00:07")).expect("restored");
    assert_eq!((place.last("end"), place.last("zxid"), place.last("time")), (9, 5, 7));
    assert!(why(place.restore(&backups, "more", Some("10"), None)).contains("transactions 0x0 to 0x9"));
    assert!(why(place.restore(&backups, "end", None, None)).contains("is not empty: it holds version-2"));
    fs::rename(place.path("end/version-2"), place.path("end/version-2.before")).expect("movable");
    place.restore(&backups, "end", Some("6"), None).expect("restored");
    assert_eq!(place.last("end"), 6);
}

#[test]
fn only_an_earlier_point_or_the_option_consents_to_a_rollback() {
    use crate::storage::restore_record::{self, Stored};
    let place = Place::new(5);
    place.join();
    place.back_up(None).expect("an intact source");
    let older = place.newest();
    place.append(6, 9);
    place.back_up(None).expect("an intact source");
    let is_rollback = |source_and_options: &str| {
        // Data that was moved aside is no consent, although it has later txns.
        if place.path("new").exists() {
            let _ = fs::remove_dir_all(place.path("new/version-2.before"));
            fs::rename(place.path("new/version-2"), place.path("new/version-2.before")).expect("movable");
        }
        restore::restore(&place.parse(&format!("{source_and_options} --data-dir @new"))).expect("restored");
        let stored = restore_record::read(&RealFileSystem, &place.path("new/version-2")).expect("readable");
        matches!(stored, Stored::Intact(record) if record.is_rollback)
    };
    let older = older.display();
    for line in [
        "@backups",
        "@backups --to-zxid 9",
        "@backups --to-zxid 8",
        "@backups --to-zxid 5",
        &format!("{older}"),
        &format!("{older} --to-zxid 5"),
    ] {
        assert!(!is_rollback(line), "{line}");
    }
    for options in ["--rollback", "--to-zxid 8 --rollback", "--before-zxid 9", "--to-time 2026-01-01T00:00:07Z"] {
        assert!(is_rollback(&format!("@backups {options}")), "{options}");
    }
}

#[test]
fn only_the_newest_backups_are_kept() {
    let place = Place::new(1);
    for last in 2..6 {
        place.append(last, last);
        place.back_up(Some(2)).expect("a sound source");
    }
    let kept = super::directory::list(&place.path("backups")).expect("a folder");
    assert_eq!(kept.len(), 2);
    place.restore(&kept[0], "older", None, None).expect("restored");
    place.restore(&kept[1], "newer", None, None).expect("restored");
    assert_eq!((place.last("older"), place.last("newer")), (4, 5));
}

#[test]
fn a_backup_is_not_pruned_in_favor_of_one_with_a_lower_zxid() {
    let place = Place::new(3);
    place.append(4, 5);
    place.back_up(Some(1)).expect("a sound source");
    let (better, backups) = (place.newest(), place.path("backups"));
    fs::remove_file(place.options("data").log_dir.join("log.4")).expect("there");
    for _ in 0..2 {
        let notes = place.back_up(Some(1)).expect("a sound source").notes;
        assert!(notes[0].contains("is not removed"), "{notes:?}");
        assert_eq!(super::directory::list(&backups).expect("a folder"), [better.clone(), place.newest()]);
    }
    let notes = place.restore(&backups, "target", None, None).expect("restored").notes;
    assert!(notes.iter().any(|note| note.contains("has later transactions")), "{notes:?}");
    place.append(4, 5);
    place.back_up(Some(1)).expect("a sound source");
    assert_eq!(super::directory::list(&backups).expect("a folder").len(), 1);
}

#[test]
fn backup_rejects_an_empty_or_waiting_member_and_warns_about_an_unverified_one() {
    let place = Place::new(0);
    place.join();
    fs::write(place.options("data").log_dir.join("log.1"), crate::storage::log_header()).expect("writable");
    assert!(why(place.back_up(None)).contains("has no transaction"));
    place.append(1, 3);
    let notes = place.back_up(None).expect("a sound source").notes;
    assert!(notes[0].contains("acknowledged later ones is not known"), "{notes:?}");
    fs::write(place.path("data/paddock.waiting"), "it waits for server 2\n").expect("writable");
    assert!(why(place.back_up(None)).contains("it waits for server 2"));
}

#[test]
fn members_get_the_same_new_epoch_and_a_later_one_from_the_next_restore() {
    let place = Place::new(3);
    place.join();
    // This exceeds any date-based epoch, so the test also passes across midnight.
    fs::write(place.path("data/version-2/acceptedEpoch"), "50000001").expect("writable");
    place.back_up(None).expect("a sound source");
    let restore = |name: &str| {
        place.restore(&place.path("backups"), name, None, None).expect("restored");
        assert_eq!((place.epoch(name, "currentEpoch"), place.summary(name).last), (1, Zxid(3)), "it has no more weight in an election");
        place.epoch(name, "acceptedEpoch") - 50_000_000
    };
    assert_eq!(["one", "two"].map(restore), [200, 200]);
    ["one", "two"].iter().for_each(|name| fs::remove_dir_all(place.path(name)).expect("there"));
    assert_eq!(["two", "one"].map(restore), [300, 300]);
    fs::remove_file(place.path("backups/.restores")).expect("there");
    fs::rename(place.path("one/version-2"), place.path("one/version-2.before")).expect("movable");
    fs::write(place.path("one/paddock.accept-loss"), "").expect("writable");
    assert_eq!(restore("one"), 500, "more than 100 above the old data alone");
    assert!(!place.path("one/paddock.accept-loss").exists(), "it was meant for the old data");
}

#[test]
fn a_restored_standalone_server_continues_in_a_new_epoch() {
    let place = Place::new(3);
    place.back_up(None).expect("a sound source");
    let mut last = Zxid::new(crate::ids::Epoch(100), 0);
    for _ in 0..2 {
        let report = place.restore(&place.path("backups"), "target", None, None).expect("restored");
        let found = place.summary("target");
        assert!(found.last.epoch() > last.epoch() && report.json["last_zxid"] == "0x3", "{found} after {last}");
        assert_eq!(found.digest, place.summary("data").digest);
        last = found.last;
        fs::remove_dir_all(place.path("target")).expect("there");
    }
}

#[test]
fn a_backup_that_was_changed_is_refused() {
    let place = Place::new(3);
    place.back_up(None).expect("a sound source");
    let backup = place.newest();
    let (log, manifest) = (backup.join("version-2/log.1"), backup.join("backup.json"));
    let text = fs::read_to_string(&manifest).expect("text");
    let intact = fs::read(&log).expect("a log");
    let mut flipped = intact.clone();
    flipped[40] ^= 1;
    let refused = |reason: &str| {
        let why = why(place.restore(&backup, "target", None, None));
        assert!(why.contains(reason), "{why}");
        assert!(!place.path("target").exists());
    };
    fs::write(&log, flipped).expect("writable");
    refused("log.1 has a checksum mismatch");
    fs::write(&log, &intact[..50]).expect("writable");
    refused("log.1 has 50 bytes instead of");
    fs::remove_file(&log).expect("writable");
    refused("log.1 is missing");
    fs::write(&log, intact).expect("writable");
    fs::write(backup.join("version-2/log.4"), "").expect("writable");
    refused("log.4 does not belong to the backup");
    fs::write(&manifest, text.replace("\"format\": 1", "\"format\": 2")).expect("writable");
    refused("a later version of Paddock");
    fs::write(&manifest, &text[..text.len() / 2]).expect("writable");
    refused("is corrupt");
    fs::remove_file(&manifest).expect("writable");
    refused("it is a copy of a data directory");
}

#[test]
fn a_source_with_a_missing_log_or_corruption_is_refused() {
    let place = Place::new(3);
    let log = place.options("data").log_dir.join("log.1");
    let mut bytes = fs::read(&log).expect("a log");
    bytes[40] ^= 1;
    fs::write(&log, bytes).expect("writable");
    assert!(why(place.back_up(None)).contains("is damaged at offset 16"));
    fs::remove_file(&log).expect("writable");
    assert!(why(place.back_up(None)).contains("--data-log-dir"));
    let left = fs::read_dir(place.path("backups")).expect("a folder").count();
    assert_eq!(left, 1, "only the lock");
}

#[test]
fn a_backup_says_why_it_has_no_history() {
    let place = Place::new(3);
    assert_eq!(place.back_up(None).expect("a sound source").notes, [""; 0]);
    place.take_snapshot();
    place.write("data/version-2/snapshot.0", "corrupt");
    let notes = place.back_up(None).expect("a sound source").notes.concat();
    assert!(notes.contains("has no history") && notes.contains("snapshot.0 is unusable"), "{notes}");
    fs::remove_file(place.path("data/version-2/snapshot.0")).expect("there");
    let notes = place.back_up(None).expect("a sound source").notes.concat();
    assert!(notes.contains("has no history") && notes.contains("no older snapshot"), "{notes}");
}

#[test]
fn a_large_snapshot_is_summarized_and_copied_without_loading_it() {
    let place = Place::new(9);
    place.back_up(None).expect("a sound source");
    let large = super::large_snapshot::LargeSnapshot::read(&place.newest().join("version-2"), Zxid(9), 0).expect("sound").expect("there");
    let copy = place.options("copy");
    fs::create_dir_all(&copy.snap_dir).expect("writable");
    large.write(&copy.snap_dir, &state::SnapshotSections::default()).expect("writable");
    for options in [place.options("data"), copy] {
        assert_eq!(state::load(&options).expect("a database").summary(), large.summary);
    }
}

#[test]
fn a_restore_records_the_loss_at_its_last_txn() {
    let place = Place::new(3);
    place.join();
    place.back_up(None).expect("a sound source");
    place.restore(&place.path("backups"), "target", Some("2"), None).expect("restored");
    let dir = place.options("target").snap_dir;
    assert_eq!(crate::storage::loss_record::read(&RealFileSystem, &dir).expect("readable"), Some(Zxid(2)));
}

#[test]
fn a_restored_directory_is_as_private_as_the_replaced_one() {
    use std::os::unix::fs::{DirBuilderExt, PermissionsExt};

    let place = Place::new(3);
    place.back_up(None).expect("a sound source");
    fs::DirBuilder::new().recursive(true).mode(0o700).create(place.path("target/version-2.before")).expect("writable");
    place.restore(&place.path("backups"), "target", None, None).expect("restored");
    assert_eq!(place.path("target/version-2").metadata().expect("there").permissions().mode() & 0o777, 0o700);
}

#[test]
fn a_failed_history_request_names_its_cause() {
    for (status, body, reason) in [
        (200, "<html>", "not JSON"),
        (200, r#"{"zxid": "0x1"}"#, "not a valid subtree"),
        (401, r#"{"message": "denied"}"#, "denied. Authenticate with"),
        (400, r#"{"message": "give one of zxid, before and time"}"#, "give one of"),
        (404, "<html>", "the server is ZooKeeper"),
        (502, "<html>", "any proxy"),
        (503, r#"{"message": "no leader"}"#, "no leader"),
    ] {
        assert_refused(Past::Member(admin_server(&[(status, "", body.as_bytes())])).subtree("/", Moment::End), reason);
    }
}

#[test]
fn a_large_backup_is_restored_into_a_new_epoch() {
    let place = Place::new(0);
    place.append_data(1, 12, &vec![7; 100_000]);
    back_up(&place.parse("@backups --data-dir @data --history 0")).expect("an intact source");
    assert_refused(place.restore(&place.newest(), "target", Some("2"), None), "has only transaction 0xc");
    let report = place.restore(&place.newest(), "target", None, None).expect("restored");
    let last = crate::ids::Epoch(report.json["epoch"].as_i64().expect("a number")).zxid();
    assert_eq!(place.summary("target"), state::StateSummary { last, ..place.summary("data") });
}

#[test]
fn a_state_that_differs_from_the_manifest_is_not_restored() {
    let place = Place::new(3);
    let intact = place.back_up(None).expect("an intact source").json;
    for (key, value, reason) in [
        ("digest", serde_json::Value::from("0x1"), "does not read back as it was written: 8 znodes, 0 sessions"),
        ("last_zxid", "0x4".into(), "does not read back"),
        ("znodes", 9.into(), "does not read back"),
        ("sessions", 1.into(), "does not read back"),
        ("format", 0.into(), "no valid format version"),
        ("first_zxid", "x".into(), "has the wrong type"),
    ] {
        let mut manifest = intact.clone();
        manifest[key] = value;
        fs::write(place.newest().join("backup.json"), manifest.to_string()).expect("writable");
        assert_refused(place.restore(&place.newest(), "target", None, None), reason);
        assert!(!place.path("target").exists());
    }
}

#[test]
fn a_backup_that_reads_back_differently_fails_verification() {
    let place = Place::new(3);
    let partial = super::directory::BackupDirectory::open(&place.path("backups")).and_then(|dir| dir.begin()).expect("writable");
    fs::write(partial.options().snap_dir.join("snapshot.3"), snapshot(3, false)).expect("writable");
    let summary = place.summary("data");
    assert_eq!(super::verify(&partial, &summary).ok(), Some(summary));
    assert_refused(super::verify(&partial, &state::StateSummary { digest: 1, ..summary }), "does not read back");
}

#[test]
fn wrong_sources_and_targets_are_explained() {
    let place = Place::new(3);
    place.back_up(None).expect("an intact source");
    place.write("zoo.cfg", "tickTime=2000\n");
    fs::create_dir_all(place.path("empty/version-2")).expect("writable");
    for (line, reason) in [
        ("@empty/version-2 --data-dir @target", "give a directory that `paddock backup`"),
        ("@missing --data-dir @target", "cannot list"),
        ("s3:bucket --data-dir @target", "the location must be a directory"),
        ("@backups --data-dir @zoo.cfg", "cannot list"),
        ("@backups --config @zoo.cfg", "has no dataDir"),
        ("@backups --data-dir @target --data-log-dir @data", "is not empty"),
        ("@backups --data-dir @target --before-zxid 4", "no backup can be restored"),
        ("@backups --data-dir @target --to-time 2999-01-01T00:00:00Z", "no backup can be restored"),
    ] {
        assert_refused(restore::restore(&place.parse(line)), reason);
        assert!(!place.path("target").exists(), "{line}");
    }
    fs::rename(place.newest(), place.path("single")).expect("movable");
    for (line, reason) in [
        ("@single --data-dir @data", "is a backup itself"),
        ("@backups --data-dir @data/version-2", "give the directory above version-2"),
        ("@backups --data-dir @data --data-log-dir @missing", "does not exist"),
        ("@backups --data-dir @empty --data-log-dir @empty", "holds no data"),
        ("@backups --quorum 127.0.0.1:x", "is not a port"),
    ] {
        assert_refused(back_up(&place.parse(line)), reason);
    }
}

#[test]
fn a_zxid_from_an_epoch_that_the_source_never_had_is_refused() {
    let place = Place::new(0);
    place.append(0x1_0000_0001, 0x1_0000_0003);
    place.append(0x3_0000_0001, 0x3_0000_0002);
    place.back_up(None).expect("an intact source");
    let restore = |zxid: &str| place.restore(&place.path("backups"), zxid, Some(zxid), None);
    // The first has lost its 0x.
    for zxid in ["100000002", "0x200000001"] {
        assert_refused(restore(zxid), "no backup can be restored");
    }
    for zxid in ["0x100000009", "0x200000000"] {
        assert_eq!(restore(zxid).expect("restored").json["last_zxid"], "0x100000003");
    }
}

#[test]
fn an_empty_json_object_is_not_a_history() {
    let query = crate::history::report::ReportQuery { path: "/a".to_owned(), is_recursive: false, since_ms: None, limit: 1 };
    assert_refused(Past::Member(admin_server(&[(200, "", b"{}".as_slice())])).report(&query, false), "not a valid history");
}

#[test]
fn a_backup_of_restored_data_warns_unless_the_sessions_were_kept() {
    let place = Place::new(3);
    place.back_up(None).expect("an intact source");
    for (target, option, count, warns) in [("one", "--before-zxid 3", 2, true), ("two", "--keep-sessions", 3, false)] {
        restore::restore(&place.parse(&format!("@backups --data-dir @{target} {option}"))).expect("restored");
        assert_eq!(place.last(target), count);
        let notes = back_up(&place.parse(&format!("@again --data-dir @{target} --data-log-dir @{target}"))).expect("intact").notes;
        assert_eq!(notes.concat().contains("do not restore this backup with --keep-sessions"), warns, "{notes:?}");
    }
}

#[test]
fn a_restore_skips_the_epochs_of_a_separate_old_log() {
    for old in ["log/version-2.before", "log/version-2.before/version-2"] {
        let place = Place::new(3);
        place.back_up(None).expect("an intact source");
        let old = place.path(old);
        let used = Zxid((100_000_000 << 32) + 1);
        fs::create_dir_all(&old).expect("writable");
        fs::write(old.join(format!("log.{:x}", used.0)), b"").expect("writable");
        restore::restore(&place.parse("@backups --data-dir @new --data-log-dir @log")).expect("restored");
        let snapshots = crate::storage::list_snapshots(&RealFileSystem, &place.path("new/version-2")).expect("readable");
        assert!(snapshots.iter().any(|snapshot| snapshot.zxid.epoch() > used.epoch()));
    }
}

#[test]
fn keeping_the_sessions_is_refused_if_the_old_data_is_newer_than_the_backup() {
    for (has_run_since, force_sync, is_nested) in [(false, true, false), (true, true, false), (true, false, false), (true, true, true)] {
        let place = Place::new(3);
        place.back_up(None).expect("an intact source");
        if has_run_since {
            // Only a synced log has `paddock.synced`.
            let options = crate::storage::TxnLogOptions { force_sync, ..LOG_OPTIONS };
            let mut log = TxnLog::new(Arc::new(RealFileSystem), place.options("data").log_dir, options, Zxid(3));
            log.append(Zxid(4), &create(4, b"x")).expect("in order");
            log.roll().expect("writable");
        }
        let old = place.path(if is_nested { "data/version-2.before/version-2" } else { "data/version-2.before" });
        fs::create_dir_all(&old).expect("writable");
        fs::rename(place.path("data/version-2"), old).expect("movable");
        match restore::restore(&place.parse("@backups --data-dir @data --keep-sessions")) {
            result if has_run_since => assert_refused(result, "needs a backup with all writes"),
            result => drop(result.expect("the backup is complete")),
        }
    }
}

#[test]
fn a_configuration_file_names_a_restore_target_and_a_history() {
    let place = Place::new(3);
    place.back_up(None).expect("an intact source");
    let members = "initLimit=5\nsyncLimit=2\nserver.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4";
    place.write(
        "zoo.cfg",
        format!("dataDir={}\nsecureClientPort=5\nssl.keyStore.location=key.pem\n{members}\n", place.path("target").display()),
    );
    let open = || Past::open(&place.path("zoo.cfg"), &Default::default());
    assert_refused(open(), "Run this on the server's host");
    let notes = restore::restore(&place.parse("@backups --config @zoo.cfg")).expect("restored").notes;
    assert!(notes.concat().contains("write this server's id"), "{notes:?}");
    assert!(notes.concat().contains("-Dfile.encoding=UTF-8"), "{notes:?}");
    assert_eq!(open().and_then(|mut past| past.subtree("/", Moment::End)).expect("readable").1, Zxid(3));
    assert_refused(DataPaths::of_config(&place.path("zoo.cfg")).expect("valid").access(&Default::default(), Usage::Sync), "key.pem");
}

#[test]
fn a_subtree_is_not_read_from_a_backup_with_a_missing_log() {
    let place = Place::new(2);
    place.append(3, 5);
    place.back_up(None).expect("an intact source");
    let read = || Past::open(&place.newest(), &Default::default()).and_then(|mut past| past.subtree("/", Moment::Zxid(Zxid(4))));
    assert_eq!(read().map(|(_, last)| last).ok(), Some(Zxid(4)));
    fs::remove_file(place.newest().join("version-2/log.3")).expect("there");
    assert_eq!(read().map(|(_, last)| last).ok(), None);
}

#[test]
fn a_backup_has_only_the_history_that_leads_to_its_state() {
    for (fault, first) in [("none", "0x0"), ("gap", "0x4"), ("log", "0x4"), ("snapshot", "0x4"), ("purged", "0x4"), ("diverged", "0x4")] {
        let place = Place::new(2);
        place.append(3, 4);
        place.take_snapshot();
        place.append(5, 6);
        let remove = |name: &str| fs::remove_file(place.path("data/version-2").join(name)).expect("there");
        match fault {
            "gap" => remove("log.3"),
            "log" => place.write("data/version-2/log.1", [9; 100]),
            "snapshot" => place.write("data/version-2/snapshot.0", [9; 100]),
            "purged" => {
                remove("snapshot.0");
                std::os::unix::fs::symlink("nowhere", place.path("data/version-2/snapshot.0")).expect("writable");
            }
            "diverged" => {
                remove("log.1");
                place.append_data(1, 2, b"other");
            }
            _ => {}
        }
        assert_eq!(place.back_up(None).expect(fault).json["first_zxid"], first, "{fault}");
        place.restore(&place.newest(), "target", Some("5"), None).expect(fault);
        assert_eq!(place.last("target"), 5, "{fault}");
    }
}

#[test]
fn an_admin_server_backup_is_retried_until_it_is_exact() {
    let place = Place::new(0);
    let take = |responses: &[(u16, &str, &[u8])]| back_up(&place.parse(&format!("@backups --admin-server {}", admin_server(responses))));
    let bodies = [snapshot(3, false), snapshot(4, false), snapshot(3, true)];
    let [exact, fuzzy, corrupt] = bodies.each_ref().map(|body| (200, "last_zxid: 0x3\r\n", body.as_slice()));
    let report = take(&[(429, "", &[]), fuzzy, corrupt, exact]).expect("the last one is exact");
    assert!(report.notes.is_empty() && report.json["last_zxid"] == "0x3", "{}", report.text);
    assert!(take(&[fuzzy; 5]).expect("usable").notes[0].contains("up to 0x4 may be included only in part"));
    assert_refused(take(&[corrupt; 5]), "digest mismatch");
    assert_refused(take(&[(200, "last_zxid: 0x3\r\nsnapshot_size: 99999\r\n", exact.2)]), "of 99999 bytes");
    for (status, reason) in [(200, "no last_zxid"), (404, "from 3.9 on"), (500, "status 500"), (503, "admin.snapshot.enabled")] {
        assert_refused(take(&[(status, "", &[])]), reason);
    }
}

#[test]
fn a_member_that_does_not_serve_is_backed_up_only_if_it_may_be_the_leader() {
    let place = Place::new(0);
    let check = |answer: &str, leader_serves| {
        let mut source = DataPaths::new(&place.path("data"), None);
        source.leader_serves = leader_serves;
        let host = crate::client::servers::parse(&serve(vec![answer.into()])).expect("an address").0.remove(0);
        in_step::check(&source, &Ok((host, Default::default())))
    };
    let not_serving = "This ZooKeeper instance is not currently serving requests\n";
    assert_refused(check("Zookeeper version: 3.9.5\nMode: read-only\n", true), "is in read-only mode");
    assert_refused(check(not_serving, true), "does not serve");
    assert!(matches!(check(not_serving, false), Ok(Currency::Unknown(why)) if why.contains("leaderServes=no")));
}

#[test]
fn the_writes_that_a_recovery_has_lost_are_kept_and_can_be_restored() {
    let place = Place::new(3);
    place.append(4, 6);
    place.back_up(Some(1)).expect("an intact source");
    let (kept, backups) = (place.newest(), place.path("backups"));
    fs::remove_file(place.path("data/version-2/log.4")).expect("there");
    // Later elections are no reason to keep a backup.
    for epoch in [51, 101, 102] {
        place.append((epoch << 32) + 1, (epoch << 32) + 1);
        place.back_up(Some(1)).expect("an intact source");
        assert_eq!(super::directory::list(&backups).expect("a folder"), [kept.clone(), place.newest()]);
    }
    let report = place.restore(&backups, "end", None, None).expect("restored");
    assert!(report.notes.concat().contains(&format!("{} is not used", kept.display())), "{:?}", report.notes);
    let report = place.restore(&backups, "zxid", Some("5"), None).expect("restored");
    assert!(report.json["time"] == "2026-01-01T00:00:05Z" && report.text.contains("a backup of the server in"), "{}", report.text);
    assert!(report.notes.concat().contains("the newest backup"));
    place.restore(&backups, "time", None, Some("2026-01-01T00:00:04Z")).expect("restored");
    assert_eq!((place.last("zxid"), place.last("time")), (5, 4));
    assert_refused(place.restore(&place.newest(), "stale", Some("5"), None), "--history");
}

/// Without history, the newer backup has no log that could contradict the older one.
#[test]
fn the_last_backup_before_a_restore_is_kept_because_of_the_skipped_epochs_alone() {
    for (epoch, is_kept) in [(1, false), (101, true)] {
        let place = Place::new(3);
        let take = || back_up(&place.parse("@backups --data-dir @data --history 0 --keep 1")).expect("an intact source");
        take();
        let earlier = place.newest();
        place.append((epoch << 32) + 1, (epoch << 32) + 1);
        place.take_snapshot();
        take();
        assert_eq!(earlier.exists(), is_kept, "epoch {epoch}");
    }
}

#[test]
fn the_last_backup_before_a_wipe_is_kept_after_the_zxids_have_caught_up() {
    let place = Place::new(3);
    let take = || back_up(&place.parse("@backups --data-dir @data --history 0 --keep 1")).expect("an intact source");
    take();
    let kept = place.newest();
    fs::remove_file(place.path("data/version-2/log.1")).expect("there");
    for zxid in 1..6 {
        place.append_data(zxid, zxid, b"other");
        take();
    }
    assert_eq!(super::directory::list(&place.path("backups")).expect("a folder"), [kept, place.newest()]);
}

#[test]
fn a_backup_is_kept_if_diverged_data_has_overtaken_it_before_the_next_backup() {
    let place = Place::new(3);
    place.append(4, 6);
    place.back_up(Some(1)).expect("an intact source");
    let kept = place.newest();
    fs::remove_file(place.path("data/version-2/log.4")).expect("there");
    place.append((1 << 32) + 1, (1 << 32) + 1);
    place.back_up(Some(1)).expect("an intact source");
    assert_eq!(super::directory::list(&place.path("backups")).expect("a folder"), [kept, place.newest()]);
}

#[test]
fn an_unreadable_backup_is_neither_skipped_nor_removed() {
    let place = Place::new(3);
    place.back_up(None).expect("an intact source");
    place.write("backups/backup-2999-01-01T00-00-00Z.tar", "");
    place.write("backups/backup-scripts/run", "");
    place.restore(&place.path("backups"), "first", None, None).expect("the other entries are not backups");
    place.write("backups/backup-2999-01-01T00-00-00Z/version-2/snapshot.9", "");
    assert!(place.back_up(Some(1)).expect("an intact source").notes[0].contains("is not removed"));
    assert_refused(place.restore(&place.path("backups"), "target", None, None), "the newest backup cannot be used");
    assert!(place.restore(&place.path("backups"), "target", Some("2"), None).expect("restored").notes.concat().contains("was skipped"));
}

/// Changes the newest backup as if the clock had shown `year`. A released version writes no sequence number.
fn redate(place: &Place, year: u32, is_released: bool) -> PathBuf {
    let path = place.path(&format!("backups/backup-{year}-01-01T00-00-00Z"));
    fs::rename(place.newest(), &path).expect("movable");
    let file = path.join("backup.json");
    let mut manifest: serde_json::Value = serde_json::from_slice(&fs::read(&file).expect("there")).expect("JSON");
    manifest["started"] = format!("{year}-01-01T00:00:00Z").into();
    manifest.as_object_mut().expect("an object").retain(|key, _| !is_released || key != "sequence");
    fs::write(file, manifest.to_string()).expect("writable");
    path
}

#[test]
fn a_backup_with_a_wrong_date_keeps_its_place_in_the_order() {
    for (year, is_released) in [(2999, false), (1999, false), (2999, true)] {
        let place = Place::new(2);
        place.back_up(None).expect("an intact source");
        place.append(3, 3);
        place.back_up(None).expect("an intact source");
        let misdated = redate(&place, year, is_released);
        assert_eq!(place.newest(), misdated);
        for (zxid, is_kept) in [(4, true), (5, false)] {
            place.append(zxid, zxid);
            place.back_up(Some(2)).expect("an intact source");
            let report = place.restore(&place.path("backups"), &format!("{zxid}"), None, None).expect("restored");
            assert_eq!((place.last(&format!("{zxid}")), misdated.exists()), (zxid, is_kept), "{year}: {:?}", report.notes);
            if is_kept && year == 2999 {
                assert_refused(place.restore(&place.path("backups"), "time", None, Some("2500-01-01T00:00:00Z")), "is ambiguous");
            }
        }
    }
}

#[test]
fn numbers_that_a_wrong_clock_has_raised_do_not_hide_a_later_backup_from_elsewhere() {
    let place = Place::new(2);
    place.back_up(None).expect("an intact source");
    let misdated = redate(&place, 2999, true);
    place.back_up(None).expect("an intact source");
    fs::remove_dir_all(misdated).expect("removable");
    let raised = redate(&place, 2019, false);
    place.append(3, 3);
    place.back_up(None).expect("an intact source");
    let foreign = redate(&place, 2020, true);
    assert_eq!(place.newest(), foreign);
    place.append(4, 4);
    place.back_up(Some(2)).expect("an intact source");
    assert!(!raised.exists() && foreign.exists() && place.newest() != foreign);
}

#[test]
fn released_backups_whose_zxids_contradict_their_dates_are_both_kept() {
    let place = Place::new(2);
    place.back_up(None).expect("an intact source");
    let earlier = redate(&place, 2020, true);
    place.append(3, 3);
    place.back_up(None).expect("an intact source");
    let later = redate(&place, 2019, true);
    let report = place.restore(&place.path("backups"), "target", None, None).expect("restored");
    assert!(report.notes.concat().contains("a later date but a lower zxid"), "{:?}", report.notes);
    place.append(4, 4);
    place.back_up(Some(1)).expect("an intact source");
    assert!(earlier.exists() && later.exists());
}

#[test]
fn a_restore_prints_the_time_that_it_reached_and_refuses_an_ambiguous_time() {
    let place = Place::new(60);
    place.back_up(None).expect("an intact source");
    let report = place.restore(&place.path("backups"), "idle", None, Some("2026-01-01T05:00:00Z")).expect("restored");
    assert_eq!(report.json["time"], "2026-01-01T00:01:00Z");
    // The first txn of this epoch has the timestamp of txn 2.
    place.append((1 << 32) + 1, (1 << 32) + 70);
    place.back_up(None).expect("an intact source");
    let time = "2026-01-01T00:00:30Z";
    let mut files = Past::of_server(&DataPaths::new(&place.path("data"), None)).expect("readable");
    let of_files = files.subtree("/", Moment::Time(times::parse(time).expect("a time"))).err().expect("refused").to_string();
    for said in [why(place.restore(&place.path("backups"), "ambiguous", None, Some(time))), of_files] {
        assert!(said.contains("--to-zxid 0x1e ") && said.contains("--to-zxid 0x10000001d "), "{said}");
    }
    let (subtree, _) = files.subtree("/", Moment::Time(times::parse("2026-01-01T00:01:05Z").expect("a time"))).expect("unique");
    assert_eq!(subtree.time_ms.map(times::utc).as_deref(), Some("2026-01-01T00:01:05Z"));
}

#[test]
fn a_time_before_the_oldest_log_is_not_answered_with_the_snapshot_before_that_log() {
    let place = Place::new(5);
    place.take_snapshot();
    place.append(6, 9);
    fs::remove_file(place.path("data/version-2/log.1")).expect("there");
    let mut files = Past::of_server(&DataPaths::new(&place.path("data"), None)).expect("readable");
    assert_refused(files.subtree("/", Moment::Time(times::parse("2026-01-01T00:00:02Z").expect("a time"))), "has no state");
}

fn open(place: &Place, log: &str) -> std::result::Result<crate::storage::Directories, crate::storage::StorageError> {
    crate::storage::Directories::open(&(Arc::new(RealFileSystem) as _), &place.path("target"), &place.path(log), true)
}

#[test]
fn a_restore_and_a_server_exclude_each_other() {
    use crate::storage::FileSystem;

    let place = Place::new(3);
    place.back_up(None).expect("an intact source");
    let restore = |target| place.restore(&place.path("backups"), target, None, None);
    let server = open(&place, "target").expect("free");
    fs::rename(place.path("target/version-2"), place.path("elsewhere")).expect("movable");
    assert_refused(restore("target"), "in use by a running server");
    drop(server);
    restore("target").expect("the server has stopped");

    let _lock = RealFileSystem.try_lock_dir(&place.path("target"), true).expect("free");
    open(&place, "target").expect("a script's lock does not stop a server");
    place.write("target/paddock-restore.tmp/file", "");
    assert_refused(open(&place, "target"), "`paddock restore` is writing");

    for (target, is_writer) in [("read", false), ("written", true)] {
        let log = format!("{target}/version-2.before/log.1");
        fs::create_dir_all(place.path(&log).with_file_name("")).expect("writable");
        fs::hard_link(place.path("data/version-2/log.1"), place.path(&log)).expect("writable");
        let _file = fs::File::options().read(true).write(is_writer).open(place.path(&log)).expect("there");
        assert_eq!(restore(target).is_err(), is_writer);
    }
}

#[test]
fn a_server_refuses_a_log_from_before_the_restore() {
    use std::time::{Duration, SystemTime};

    let place = Place::new(5);
    place.join();
    place.back_up(None).expect("an intact source");
    place.restore(&place.path("backups"), "target", Some("3"), None).expect("restored");
    assert_refused(open(&place, "data"), "left over from before the restore");
    place.write("log/version-2/log.1", fs::read(place.path("data/version-2/log.1")).expect("there"));
    let log = fs::File::open(place.path("log/version-2/log.1")).expect("there");
    log.set_modified(SystemTime::now() - Duration::from_secs(3600)).expect("writable");
    assert_refused(open(&place, "log"), "left over from before the restore");
    log.set_modified(SystemTime::now() + Duration::from_secs(1)).expect("writable");
    open(&place, "log").expect("ZooKeeper has run on the restored data");
}

#[test]
fn the_default_history_does_not_count_as_a_request() {
    let place = Place::new(1);
    for (line, snapshots, is_requested) in [("@b", 3, false), ("@b --history 3", 3, true), ("@b --history=0", 0, false)] {
        let history = place.parse::<Arguments>(line).history;
        assert_eq!((history.snapshots(), history.is_requested()), (snapshots, is_requested), "{line}");
    }
}
