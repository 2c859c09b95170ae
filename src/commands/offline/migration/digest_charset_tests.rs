//! Tests the tools on files whose digests a JVM with ASCII or UTF-8 has computed.

use std::path::Path;
use std::sync::Arc;

use super::*;
use crate::commands::offline::verify::{self, DigestCheck};
use crate::database::{self, DatabaseSettings, write_tree};
use crate::proto::records::data::{Acl, Id};
use crate::proto::records::txn::{CreateTxn, DeleteTxn, SetDataTxn};
use crate::proto::txn::{self, TxnDigest, TxnHeader};
use crate::storage::{FileSystem, TxnLog, TxnLogOptions};

/// The snapshot follows this many txns.
const IN_SNAPSHOT: i64 = 5;

fn history(name: &str) -> Vec<(OpCode, Body<'static>)> {
    let create = |path: String| {
        let anyone = Acl { perms: 31, id: Id { scheme: Some("world".into()), id: Some("anyone".into()) } };
        let data = Some(b"data".to_vec().into());
        let txn = CreateTxn { path: Some(path.into()), data, acl: Some(vec![anyone]), ephemeral: false, parent_c_version: -1 };
        (OpCode::CREATE, Body::Create(txn))
    };
    let set = SetDataTxn { path: Some(format!("/a/{name}").into()), data: Some(b"longer data".to_vec().into()), version: 1 };
    vec![
        create("/a".into()),
        create(format!("/a/{name}")),
        create(format!("/a/{name}/deleted")),
        create(format!("/{name}")),
        create(format!("/{name}/unchanged")),
        (OpCode::SET_DATA, Body::SetData(set)),
        create(format!("/a/{name}/new")),
        (OpCode::DELETE, Body::Delete(DeleteTxn { path: Some(format!("/a/{name}/deleted").into()) })),
        create("/b".into()),
    ]
}

/// Writes a snapshot and a log for znodes named `name`. Each logged digest is that of a tree with the name `hashed(zxid)` instead.
fn files(dir: &Path, name: &str, hashed: impl Fn(i64) -> &'static str) -> RecoveryOptions {
    let options = RecoveryOptions::new(dir, dir, false);
    std::fs::create_dir(&options.snap_dir).expect("writable");
    let fs: Arc<dyn FileSystem> = Arc::new(RealFileSystem);
    let header = |zxid, kind: OpCode| TxnHeader { client_id: 1, cxid: 1, zxid, time: 1, type_: kind.0 };
    let tree_at = |name: &str, last: i64| {
        let mut tree = DataTree::new(1, OwnerRules::default(), true);
        for (zxid, (kind, body)) in (1..=last).zip(history(name)) {
            tree.apply(&Txn { header: header(zxid, kind), body, digest: None }, &mut ());
        }
        tree
    };
    write_tree(&fs, &options.snap_dir, &DatabaseSettings::for_tools(false), &mut tree_at(name, IN_SNAPSHOT), &[]).expect("writable");
    let log_options = TxnLogOptions { prealloc_size_bytes: 0, size_limit_bytes: None, force_sync: false };
    let mut log = TxnLog::new(fs, options.log_dir.clone(), log_options, Zxid::ZERO);
    for (zxid, (kind, body)) in (1..).zip(history(name)) {
        let digest = TxnDigest { version: DIGEST_VERSION, tree_digest: tree_at(hashed(zxid), zxid).digest() as i64 };
        log.append(Zxid(zxid), &txn::encode(&header(zxid, kind), &body, Some(digest))).expect("in order");
    }
    log.close().expect("writable");
    options
}

/// The verdicts of `migrate check`, of a server's recovery, and of `snapshot verify`.
fn verdicts(name: &str, hashed: impl Fn(i64) -> &'static str) -> (DigestCharset, u64, DigestCheck) {
    let dir = tempfile::tempdir().expect("a directory");
    let options = files(dir.path(), name, hashed);
    let recovered = database::inspect(&RealFileSystem, &options, &DatabaseSettings::for_tools(false), 1).expect("readable");
    let snapshot = verify::snapshot(&RealFileSystem, &options.snap_dir.join(format!("snapshot.{IN_SNAPSHOT}"))).expect("readable");
    (find_in(&options, OwnerRules::default(), MEMORY_BYTES_MAX), recovered.digest_mismatches, snapshot.digest_check)
}

#[test]
fn digests_in_ascii_stop_the_migration_but_are_not_corruption() {
    assert_eq!(verdicts("b\u{fc}cher", |_| "b?cher"), (DigestCharset::Other("US-ASCII"), 0, DigestCheck::Right));
}

#[test]
fn utf8_and_ascii_names_pass() {
    assert_eq!(verdicts("b\u{fc}cher", |_| "b\u{fc}cher"), (DigestCharset::Utf8, 0, DigestCheck::Right));
    assert_eq!(verdicts("books", |_| "books"), (DigestCharset::Irrelevant, 0, DigestCheck::Right));
}

#[test]
fn a_restart_with_utf8_is_a_remedy() {
    assert_eq!(
        verdicts("b\u{fc}cher", |zxid| if zxid < 8 { "b?cher" } else { "b\u{fc}cher" }),
        (DigestCharset::Utf8, 0, DigestCheck::Right)
    );
}

#[test]
fn corruption_is_still_found_beside_digests_in_ascii() {
    let (charset, mismatches, check) = verdicts("b\u{fc}cker", |_| "b?cher");
    assert!(matches!(charset, DigestCharset::Undecided(why) if why.contains("corrupt")));
    assert_eq!((mismatches, check), (4, DigestCheck::Wrong));
}

#[test]
fn the_replay_stops_at_its_memory_limit() {
    let dir = tempfile::tempdir().expect("a directory");
    let options = files(dir.path(), "b\u{fc}cher", |_| "b?cher");
    assert!(matches!(find_in(&options, OwnerRules::default(), 300), DigestCharset::Undecided(why) if why.contains("too much data")));
}
