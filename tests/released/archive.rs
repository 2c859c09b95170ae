//! Tests that the current binary lists, verifies, restores and continues the archives that releases wrote.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use paddock::client::session::ANY_VERSION;
use sha1::{Digest, Sha1};

use super::data::{assert_sessions, assert_znodes, open, unpack};
use super::program::{Daemon, Server, free_port, json_in, run_in};
use super::{assert_includes, read_json, recorded};

/// Restores the archive in `data` to the point that the `moment` options select, and starts a server on the result.
fn restored(folder: &Path, name: &str, moment: &[&str]) -> Server {
    json_in(folder, &[&["restore", "data", "--data-dir", &format!("{name}/data")], moment].concat());
    Server::start(&folder.join(name), "")
}

#[test]
fn archives_are_verified_and_restored() {
    for archive in recorded("archive") {
        let (folder, listing) = (unpack(&archive), read_json(archive.with_file_name("standalone/listing.json")));
        for command in ["list", "verify"] {
            let report = json_in(folder.path(), &["archive", command, "data"]);
            assert_includes(&report["lines"], &vec![read_json(archive.join("list.json"))].into(), command);
        }
        let server = restored(folder.path(), "end", &["--keep-sessions"]);
        assert_znodes(&mut open(&server), &listing);
        assert_sessions(&server, &listing);

        // This zxid is between the archive's two base snapshots.
        let zxid = listing["znodes"]["/kinds/empty"]["stat"][0].as_i64().expect("a zxid");
        let server = restored(folder.path(), "early", &["--to-zxid", &format!("{zxid:#x}")]);
        assert_eq!(open(&server).children("/kinds", false).expect("children"), ["empty"]);
    }
}

/// Since 0.4.0 an archive identifies its source by the content and the inode of `paddock-copy-id`. Unpacking has changed the inode.
fn update_source_inode(archive: &Path, source: &Path) {
    let id_file = source.join("data/version-2/paddock-copy-id");
    let Ok(metadata) = fs::metadata(id_file) else { return };
    for name in ["start.json", "progress.json"] {
        let file = archive.join("data/line-000001").join(name);
        let mut record = read_json(file.clone());
        let (id, _) = record["copies"][0].as_str().and_then(|copy| copy.split_once('-')).expect("an id and an inode");
        record["copies"][0] = format!("{id}-{:x}", metadata.ino()).into();
        fs::write(file, record.to_string()).expect("the folder can be written");
    }
}

/// The archiver must extend the recorded timeline without a gap, instead of starting a new one.
#[test]
fn archives_are_continued() {
    for archive in recorded("archive") {
        let (folder, data) = (unpack(&archive), unpack(&archive.with_file_name("standalone")));
        update_source_inode(folder.path(), data.path());
        let (port, hash) = (free_port(), STANDARD.encode(Sha1::digest("super:secret")));
        let lines = format!("admin.serverPort={port}\nadmin.changes.enabled=true\nDigestAuthenticationProvider.superDigest=super:{hash}\n");
        let server = Server::start(data.path(), &lines);
        let zxid = open(&server).set("/last", Some(b"of today"), ANY_VERSION).expect("the znode was recorded").mzxid;

        let arguments = ["archive", "data", "--admin-server", &format!("127.0.0.1:{port}"), "--interval", "100ms", "--keep", "forever"];
        let mut archiver = Daemon::start(folder.path(), &arguments, &[("PADDOCK_ADMIN_AUTHORIZATION", "digest super:secret")]);
        archiver.await_value(
            || json_in(folder.path(), &["archive", "list", "data"]),
            |report| {
                let last = report["lines"].as_array().and_then(|lines| lines.last()?["last_zxid"].as_str()?.strip_prefix("0x"));
                last.is_some_and(|last| i64::from_str_radix(last, 16).expect("hexadecimal digits") >= zxid)
            },
        );
        drop(archiver);

        let (report, before) = (json_in(folder.path(), &["archive", "verify", "data"]), read_json(archive.join("list.json")));
        assert_eq!(report["lines"].as_array().map(Vec::len), Some(1), "{report}");
        assert_eq!(report["lines"][0]["first_zxid"], before["first_zxid"]);
        let (value, stat) = open(&restored(folder.path(), "end", &[])).get("/last", false).expect("data");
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
    for file in recorded("archive/data/retention.json.gz.gz") {
        let folder = unpack(file.ancestors().nth(2).expect("the archive's folder"));
        assert_eq!(json_in(folder.path(), &["archive", "list", "data"])["keep"], "20000d");
    }
}
