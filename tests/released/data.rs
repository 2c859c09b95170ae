//! Tests that the current server opens each release's data directories with every znode, stat, ACL, quota, session, epoch and digest.

use std::fs;

use paddock::client::frames::Ticket;
use paddock::client::servers::Host;
use paddock::client::session::{Options, Session, SessionError};
use paddock::ids::SessionId;
use paddock::proto::records::data::Stat;
use serde_json::{Value, json};
use sha1::{Digest, Sha1};

use super::program::{Server, await_serving, free_port, json_in, run_in};
use super::records::{read_json, recorded, releases, unpack, unpack_copy};

/// Longer data is compared by its checksum.
const DATA_BYTES_MAX: usize = 64;
/// The last byte of a record, and the end marker.
const CLOSED_LOG_END: &[u8] = b"B\0\0\0\0\0\0\0\0\0\0\0\0";

/// A session that may read every recorded znode.
pub(crate) fn open(server: &Server) -> Session {
    let host = Host { name: "127.0.0.1".to_owned(), port: server.port };
    let auth = vec![("digest".to_owned(), "reader:secret".to_owned())];
    Session::open(&[host], Options { auth, ..Options::default() }).expect("a session")
}

/// Compares every znode with the listing that clients of the release made.
pub(crate) fn assert_znodes(session: &mut Session, listing: &Value) {
    let recorded = listing["znodes"].as_object().expect("znodes");
    let (mut paths, mut count) = (vec!["/".to_owned()], 0);
    while let Some(path) = paths.pop() {
        let expected = recorded.get(&path).unwrap_or_else(|| panic!("{path} was not there"));
        // Skip the membership, which comes from this test's configuration file.
        if path != "/zookeeper/config" {
            assert_eq!(&describe(session, &path), expected, "{path}");
        }
        let children = session.children(&path, false).expect("children");
        paths.extend(children.iter().map(|child| format!("{}/{child}", path.trim_end_matches('/'))));
        count += 1;
    }
    assert_eq!(count, recorded.len(), "no znode is missing");
}

fn describe(session: &mut Session, path: &str) -> Value {
    let (data, stat) = session.get(path, false).expect("data");
    let text = data.map(|data| if data.len() <= DATA_BYTES_MAX { hex(&data) } else { format!("sha1:{}", hex(&Sha1::digest(&data))) });
    let acl = session.acl(path).expect("an ACL").into_iter().map(|entry| json!([entry.perms, entry.id.scheme, entry.id.id]));
    json!({ "data": text, "acl": acl.collect::<Vec<_>>(), "stat": fields(&stat) })
}

fn fields(stat: &Stat) -> [i64; 11] {
    [
        stat.czxid,
        stat.mzxid,
        stat.ctime,
        stat.mtime,
        stat.version.into(),
        stat.cversion.into(),
        stat.aversion.into(),
        stat.ephemeral_owner,
        stat.data_length.into(),
        stat.num_children.into(),
        stat.pzxid,
    ]
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Tries to resume a session of a listing.
pub(crate) fn resume(server: &Server, recorded: &Value) -> Result<Session, SessionError> {
    let password = recorded["password"].as_str().expect("a password").as_bytes().chunks(2);
    let password = password.map(|pair| u8::from_str_radix(std::str::from_utf8(pair).expect("ASCII"), 16).expect("hexadecimal digits"));
    let mut ticket = Ticket::new(recorded["timeout_ms"].as_i64().expect("a timeout") as i32);
    ticket.session = SessionId(recorded["id"].as_i64().expect("an id"));
    ticket.password = password.collect::<Vec<_>>().try_into().expect("16 bytes");
    let host = Host { name: "127.0.0.1".to_owned(), port: server.port };
    Session::resume(&[host], ticket, Options::default())
}

/// The owners of the ephemerals can resume their sessions, with their passwords and timeouts.
pub(crate) fn assert_sessions(server: &Server, listing: &Value) {
    for recorded in listing["sessions"].as_array().expect("sessions") {
        let session = resume(server, recorded).expect("the session lives");
        assert_eq!(recorded["id"], session.id().0);
        assert_eq!(recorded["timeout_ms"], session.timeout().as_millis() as i64);
    }
}

#[test]
fn data_directories_open() {
    for release in releases() {
        for name in ["standalone", "gzip", "snappy"] {
            let recorded = release.join(name);
            let (dir, listing) = (unpack_copy(&recorded), read_json(recorded.join("listing.json")));
            let server = Server::start(dir.path(), "");
            assert_znodes(&mut open(&server), &listing);
            assert_sessions(&server, &listing);
            assert!(server.ask("mntr").contains("zk_digest_mismatches_count\t0\n"));
        }
    }
}

#[test]
fn backups_are_restored() {
    for backup in recorded("backup") {
        let backups = unpack(&backup);
        let listing = read_json(backup.with_file_name("standalone/listing.json"));
        let restored = run_in(backups.path(), &["restore", "data", "--data-dir", "without-sessions/data"]);
        assert!(restored.status.success(), "{restored:?}");
        let restored = run_in(backups.path(), &["restore", "data", "--data-dir", "restored/data", "--keep-sessions"]);
        assert!(restored.status.success(), "{restored:?}");
        let server = Server::start(&backups.path().join("restored"), "");
        assert_znodes(&mut open(&server), &listing);
        assert_sessions(&server, &listing);
    }
}

/// The new backup has the same state as the recorded one, so only the file `keep` protects the recorded backup.
#[test]
fn retention_spares_a_marked_backup() {
    for backups in recorded("kept-backup") {
        let dir = unpack(&backups);
        let entries = fs::read_dir(dir.path().join("data")).expect("the backups were recorded");
        let marked = entries.map(|entry| entry.expect("readable").path()).find(|path| path.is_dir()).expect("one backup");
        json_in(dir.path(), &["restore", "data", "--data-dir", "restored", "--keep-sessions"]);
        json_in(dir.path(), &["backup", "--data-dir", "restored", "--data-log-dir", "restored", "--keep", "1", "data"]);
        assert!(marked.join("backup.json").exists(), "retention has removed {}", marked.display());
    }
}

#[test]
fn history_names_the_recorded_writer() {
    let mut count = 0;
    for recorded in releases().into_iter().map(|release| release.join("standalone")) {
        let listing = read_json(recorded.join("listing.json"));
        let Some(writer) = listing.get("writer") else { continue };
        let dir = unpack(&recorded);
        let report = json_in(dir.path(), &["history", writer["path"].as_str().expect("a path"), "--from", "data"]);
        let change = &report["changes"][0];
        assert_eq!((&change["session"], &change["who"]["address"]), (&writer["session"], &writer["address"]), "{report}");
        let login = Value::from(format!("digest:{}", writer["user"].as_str().expect("a user")));
        assert!(change["who"]["identities"].as_array().is_some_and(|identities| identities.contains(&login)), "{report}");
        count += 1;
    }
    assert!(count > 0, "at least one release has recorded a writer");
}

/// Keeping only the first snapshot forces a replay of the whole log, which must reproduce the released server's digests.
#[test]
fn log_replay_reproduces_the_recorded_digest() {
    for release in releases() {
        for name in ["standalone", "gzip", "snappy"] {
            let recorded = release.join(name);
            let (dir, listing) = (unpack(&recorded), read_json(recorded.join("listing.json")));
            for entry in fs::read_dir(dir.path().join("data/version-2")).expect("the data directory") {
                let path = entry.expect("readable").path();
                let file = path.file_name().and_then(|file| file.to_str()).expect("a name");
                if file.starts_with("snapshot.") && file.split('.').nth(1) != Some("0") {
                    fs::remove_file(&path).expect("the folder can be written");
                }
            }
            let server = Server::start(dir.path(), "");
            let digests = server.ask("hash");
            assert!(!digests.is_empty());
            assert_eq!(Value::from(digests), listing["digests"], "{}", recorded.display());
            assert_znodes(&mut open(&server), &listing);
        }
    }
}

/// If the zeros that end a closed log counted as preallocated space, the gap would look like the end of a copy from a running server, and
/// the server would start without the later txns.
#[test]
fn a_gap_after_a_log_with_an_end_marker_is_refused() {
    let mut count = 0;
    for standalone in recorded("standalone") {
        let directory = unpack(&standalone);
        let dir = directory.path().join("data/version-2");
        if !fs::read(dir.join("log.1")).expect("the first log").ends_with(CLOSED_LOG_END) {
            continue;
        }
        let names: Vec<_> = fs::read_dir(&dir).expect("readable").filter_map(|entry| entry.ok()?.file_name().into_string().ok()).collect();
        let later_logs = names.iter().filter(|name| name.starts_with("log.") && *name != "log.1");
        let second_log = later_logs.min_by_key(|name| (name.len(), *name)).expect("a second log");
        for name in names.iter().filter(|name| name.starts_with("snapshot.") && *name != "snapshot.0").chain([second_log]) {
            fs::remove_file(dir.join(name)).expect("the folder can be written");
        }
        let mut server = Server::launch(directory.path(), "");
        assert!(server.await_refusal().contains("transactions are missing"));
        count += 1;
    }
    assert!(count > 0, "at least one release has recorded an end marker");
}

/// Starts two servers on copies of one recorded data directory. They must serve the recorded tree in a later epoch.
#[test]
fn members_continue_in_a_later_epoch() {
    for release in releases() {
        let recorded = release.join("member");
        let listing = read_json(recorded.join("listing.json"));
        let dirs = [unpack(&recorded), unpack(&recorded)];
        let epoch = |file: &str| -> i64 {
            let text = fs::read_to_string(dirs[0].path().join("data/version-2").join(file)).expect("an epoch file");
            text.trim().parse().expect("a number")
        };
        let before = epoch("acceptedEpoch");
        let lines = (1..=3).map(|id| format!("server.{id}=127.0.0.1:{}:{}\n", free_port(), free_port())).collect::<String>();
        let lines = format!("initLimit=10\nsyncLimit=5\n{lines}");
        let mut servers: Vec<Server> = (1..)
            .zip(&dirs)
            .map(|(id, dir)| {
                fs::write(dir.path().join("data/myid"), format!("{id}\n")).expect("the folder can be written");
                Server::launch(dir.path(), &lines)
            })
            .collect();
        await_serving(&mut servers);
        for server in &servers {
            assert_znodes(&mut open(server), &listing);
            assert_sessions(server, &listing);
        }
        assert!(epoch("acceptedEpoch") > before && epoch("currentEpoch") == epoch("acceptedEpoch"));
    }
}
