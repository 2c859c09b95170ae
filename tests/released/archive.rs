//! Tests that the current binary lists, verifies, restores and continues the archives that releases wrote.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use paddock::client::session::ANY_VERSION;
use serde_json::Value;
use sha1::{Digest, Sha1};

use super::assert_includes;
use super::data::{assert_sessions, assert_znodes, open};
use super::program::{Daemon, Server, free_port, json_in, run_in};
use super::records::{read_json, recorded, unpack};

/// Restores the archive in `data` to the point that the `moment` options select, and starts a server on the result.
fn restored(dir: &Path, name: &str, moment: &[&str]) -> Server {
    json_in(dir, &[&["restore", "data", "--data-dir", &format!("{name}/data")], moment].concat());
    Server::start(&dir.join(name), "")
}

#[test]
fn archives_are_verified_and_restored() {
    for archive in recorded("archive") {
        let (dir, listing) = (unpack(&archive), read_json(archive.with_file_name("standalone/listing.json")));
        for command in ["list", "verify"] {
            let report = json_in(dir.path(), &["archive", command, "data"]);
            assert_includes(&report["lines"], &vec![read_json(archive.join("list.json"))].into(), command);
        }
        let server = restored(dir.path(), "end", &["--keep-sessions"]);
        assert_znodes(&mut open(&server), &listing);
        assert_sessions(&server, &listing);

        // This zxid is between the archive's two base snapshots.
        let zxid = listing["znodes"]["/kinds/empty"]["stat"][0].as_i64().expect("a zxid");
        let server = restored(dir.path(), "early", &["--to-zxid", &format!("{zxid:#x}")]);
        assert_eq!(open(&server).children("/kinds", false).expect("children"), ["empty"]);
    }
}

/// Since 0.4.0 an archive identifies its source by the content and the inode of `paddock-copy-id`. Unpacking has changed the inode.
pub(crate) fn update_source_inode(archive: &Path, source: &Path) {
    let id_file = source.join("data/version-2/paddock-copy-id");
    let Ok(metadata) = fs::metadata(id_file) else { return };
    for name in ["start.json", "progress.json"] {
        let file = archive.join("data/line-000001").join(name);
        let mut record = serde_json::from_slice::<Value>(&fs::read(&file).expect("readable")).expect("JSON");
        let (id, _) = record["copies"][0].as_str().and_then(|copy| copy.split_once('-')).expect("an id and an inode");
        record["copies"][0] = format!("{id}-{:x}", metadata.ino()).into();
        fs::write(file, record.to_string()).expect("the folder can be written");
    }
}

/// Starts a server that an archiver can follow, and returns the port of its AdminServer too.
pub(crate) fn serve_changes(dir: &Path) -> (Server, u16) {
    let port = free_port();
    let hash = STANDARD.encode(Sha1::digest("super:secret"));
    let lines = format!("admin.serverPort={port}\nadmin.changes.enabled=true\nDigestAuthenticationProvider.superDigest=super:{hash}\n");
    (Server::start(dir, &lines), port)
}

/// Starts an archiver for the archive in `dir/data`.
pub(crate) fn start_archiver(dir: &Path, admin_port: u16, options: &[&str]) -> Daemon {
    let arguments = ["archive", "data", "--admin-server", &format!("127.0.0.1:{admin_port}"), "--interval", "100ms"];
    Daemon::start(dir, &[&arguments, options].concat(), &[("PADDOCK_ADMIN_AUTHORIZATION", "digest super:secret")])
}

/// The archiver must extend the recorded timeline without a gap, instead of starting a new one.
#[test]
fn archives_are_continued() {
    for archive in recorded("archive") {
        let (dir, data) = (unpack(&archive), unpack(&archive.with_file_name("standalone")));
        update_source_inode(dir.path(), data.path());
        let (server, port) = serve_changes(data.path());
        let zxid = open(&server).set("/last", Some(b"of today"), ANY_VERSION).expect("the znode was recorded").mzxid;

        let mut archiver = start_archiver(dir.path(), port, &["--keep", "forever"]);
        archiver.await_value(
            || json_in(dir.path(), &["archive", "list", "data"]),
            |report| {
                let last = report["lines"].as_array().and_then(|lines| lines.last()?["last_zxid"].as_str()?.strip_prefix("0x"));
                last.is_some_and(|last| i64::from_str_radix(last, 16).expect("hexadecimal digits") >= zxid)
            },
        );
        drop(archiver);

        let (report, before) = (json_in(dir.path(), &["archive", "verify", "data"]), read_json(archive.join("list.json")));
        assert_eq!(report["lines"].as_array().map(Vec::len), Some(1), "{report}");
        assert_eq!(report["lines"][0]["first_zxid"], before["first_zxid"]);
        let (value, stat) = open(&restored(dir.path(), "end", &[])).get("/last", false).expect("data");
        assert_eq!((value.as_deref(), stat.mzxid), (Some(&b"of today"[..]), zxid));
    }
}

/// The second timeline has higher zxids in the same epoch, so only `takes_over` shows that it does not continue the first.
#[test]
fn a_timeline_that_was_taken_over_is_kept() {
    for archive in recorded("taken-over") {
        let output = run_in(unpack(&archive).path(), &["archive", "list", "data"]);
        assert!(String::from_utf8_lossy(&output.stderr).contains("its last state is kept until you delete it"), "{output:?}");
    }
}

#[test]
fn the_recorded_retention_is_read() {
    for file in recorded("archive/data/retention.json") {
        let dir = unpack(file.ancestors().nth(2).expect("the archive's folder"));
        assert_eq!(json_in(dir.path(), &["archive", "list", "data"])["keep"], "20000d");
    }
}
