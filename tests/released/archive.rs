//! Archives of released archivers: the program of today lists, verifies, restores and continues them.

use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use paddock::client::session::ANY_VERSION;
use sha1::{Digest, Sha1};

use super::data::{assert_sessions, assert_znodes, open, unpack};
use super::program::{Daemon, Server, free_port, json_in};
use super::{assert_includes, read_json, recorded};

/// A server on what the archive in the folder `data` has at a moment.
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
        let server = restored(folder.path(), "end", &[]);
        assert_znodes(&mut open(&server), &listing);
        assert_sessions(&server, &listing);

        // This moment lies between the two bases.
        let zxid = listing["znodes"]["/kinds/empty"]["stat"][0].as_i64().expect("a zxid");
        let server = restored(folder.path(), "early", &["--to-zxid", &format!("{zxid:#x}")]);
        assert_eq!(open(&server).children("/kinds", false).expect("children"), ["empty"]);
    }
}

/// The recorded line goes on, without a gap and without a new line.
#[test]
fn archives_are_continued() {
    for archive in recorded("archive") {
        let (folder, data) = (unpack(&archive), unpack(&archive.with_file_name("standalone")));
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
