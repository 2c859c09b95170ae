//! Tests the file conversion for old ZooKeeper releases. compat-tests/migration runs the real releases on converted files.

use std::fs;

use bytes::Bytes;
use tempfile::TempDir;

use super::*;
use crate::ids::Zxid;
use crate::proto::op_code::OpCode;
use crate::proto::records::data::{Acl, Id};
use crate::proto::records::txn::{CloseSessionTxn, CreateContainerTxn, CreateTtlTxn, CreateTxn, DeleteTxn};
use crate::proto::txn::{self, Body, Txn, TxnHeader};
use crate::storage::rewrite::write_log;
use crate::storage::{LogEntry, LogReader};
use crate::tree::stat::OwnerRules;

const V34: Release = Release(3, 4, 6);
/// A pseudo txn type that `Member::types` reports for a closeSession with a path list.
const LISTED_CLOSE: i32 = -111;
const V35: Release = Release(3, 5, 9);

struct Member {
    fs: Arc<dyn FileSystem>,
    directories: Directories,
    options: RecoveryOptions,
    settings: DatabaseSettings,
    _dir: TempDir,
}

impl Member {
    /// Creates a member whose log starts at the txn `first`, and that has no snapshot.
    fn with_log(first: i64) -> Self {
        let dir = tempfile::tempdir().expect("a folder");
        let fs: Arc<dyn FileSystem> = Arc::new(RealFileSystem);
        let directories = Directories::open(&fs, dir.path(), dir.path(), true).expect("a data directory");
        let encode = |(zxid, (op, body)): (i64, (OpCode, Body<'_>))| {
            let header = TxnHeader { client_id: 7, cxid: 1, zxid, time: 5, type_: op.0 };
            (Zxid(zxid), Bytes::from(txn::encode(&header, &body, None)))
        };
        write_log(fs.as_ref(), directories.log_dir(), &(first..).zip(changes()).map(encode).collect::<Vec<_>>()).expect("writable");
        let owner_rules = OwnerRules { extended_types: true, ..OwnerRules::default() };
        let settings = DatabaseSettings { owner_rules, compression: Compression::Gzip, ..DatabaseSettings::for_tools(false) };
        Self { options: RecoveryOptions::new(dir.path(), dir.path(), false), fs, directories, settings, _dir: dir }
    }

    /// Creates a member with a log, an empty snapshot, and a compressed snapshot at its last txn.
    fn with_snapshots() -> Self {
        let member = Self::with_log(0x1_0000_0001);
        write_first_snapshot(&member.fs, &member.options, &member.settings).expect("writable");
        write_tree(&member.fs, &member.options.snap_dir, &member.settings, &mut member.tree().expect("sound"), &[]).expect("writable");
        member
    }

    fn tree(&self) -> Result<DataTree, StorageError> {
        Ok(database::inspect(self.fs.as_ref(), &self.options, &self.settings, 0)?.tree)
    }

    fn translate(&self, release: Release) -> Vec<PathBuf> {
        translate_all(&self.fs, &self.directories, &self.settings, release).expect("translated")
    }

    fn newest_snapshot(&self) -> PathBuf {
        self.options.snap_dir.join(&list_snapshots(self.fs.as_ref(), &self.options.snap_dir).expect("listed")[0].name)
    }

    /// Counts the znodes that have an owner in the newest snapshot, which must be uncompressed.
    fn owned_count(&self) -> usize {
        let mut count = 0;
        let mut visitor = EachStat(|stat: StatPersisted| count += usize::from(stat.ephemeral_owner != 0));
        read_snapshot(self.fs.as_ref(), &self.newest_snapshot(), Compression::None, &mut visitor).expect("plain and sound");
        count
    }

    /// Returns the txn types in the log. A multi is followed by the types of its operations.
    fn types(&self) -> Vec<i32> {
        let mut log = LogReader::open(self.fs.as_ref(), &self.options.log_dir.join("log.100000001")).expect("readable");
        let mut types = Vec::new();
        while let LogEntry::Record { payload, .. } = log.read_next().expect("readable") {
            let txn = Txn::decode(payload).expect("a txn");
            types.push(if matches!(txn.body, Body::CloseSession(Some(_))) { LISTED_CLOSE } else { txn.header.type_ });
            if let Body::Multi(changes) = txn.body {
                types.extend(changes.iter().map(|(op, _)| op.0));
            }
        }
        types
    }
}

fn changes() -> Vec<(OpCode, Body<'static>)> {
    let acl = || Some(vec![Acl { perms: 31, id: Id { scheme: Some("world".into()), id: Some("anyone".into()) } }]);
    let container = |path: &'static str| {
        let txn = CreateContainerTxn { path: Some(path.into()), data: None, acl: acl(), parent_c_version: -1 };
        (OpCode::CREATE_CONTAINER, Body::CreateContainer(txn))
    };
    let child = CreateTxn { path: Some("/box/child".into()), data: None, acl: acl(), ephemeral: false, parent_c_version: -1 };
    let timed = CreateTtlTxn { path: Some("/timed".into()), data: None, acl: acl(), parent_c_version: -1, ttl: 9000 };
    vec![
        container("/box"),
        (OpCode::MULTI, Body::Multi(vec![(OpCode::CREATE2, Body::Create(child)), container("/gone")])),
        (OpCode::CREATE_TTL, Body::CreateTtl(timed)),
        (OpCode::DELETE_CONTAINER, Body::Delete(DeleteTxn { path: Some("/gone".into()) })),
        (OpCode::CLOSE_SESSION, Body::CloseSession(Some(CloseSessionTxn { paths2_delete: Some(Vec::new()) }))),
    ]
}

#[test]
fn a_complete_log_without_a_snapshot_gets_an_initial_snapshot() {
    let member = Member::with_log(0x2_0000_0001);
    assert!(matches!(member.tree(), Err(StorageError::SnapshotsMissing { .. })));
    let write = || write_first_snapshot(&member.fs, &member.options, &member.settings).expect("writable");
    assert_eq!(write(), Some(member.options.snap_dir.join("snapshot.0")));
    assert_eq!(member.tree().expect("sound").last_zxid(), Zxid(0x2_0000_0005));
    assert_eq!(write(), None);
}

#[test]
fn lost_snapshots_are_not_replaced_by_an_empty_one() {
    let of_paddock = Member::with_log(0x1_0000_0001);
    fs::write(of_paddock.options.log_dir.join(MARK_NAME), b"").expect("writable");
    for member in [of_paddock, Member::with_log(0x1_0000_0002)] {
        let written = write_first_snapshot(&member.fs, &member.options, &member.settings);
        assert!(matches!(written, Err(ToolError::Unfit(_))), "{written:?}");
    }
}

#[test]
fn for_3_4_snapshot_and_log_give_the_same_tree_without_containers() {
    let member = Member::with_snapshots();
    assert_eq!(member.translate(V34).len(), 2);
    assert_eq!(member.types(), [1, 14, 1, 1, 1, 2, -11]);
    assert_eq!(member.owned_count(), 0);
    assert_eq!(member.translate(V34), Vec::<PathBuf>::new());
    let digest = member.tree().expect("sound").digest();
    fs::remove_file(member.newest_snapshot()).expect("removable");
    assert_eq!(member.tree().expect("sound").digest(), digest);
}

#[test]
fn conversion_for_3_5_preserves_the_tree() {
    let member = Member::with_snapshots();
    let digest = member.tree().expect("sound").digest();
    assert_eq!(member.translate(V35).len(), 2);
    assert_eq!(member.types(), [19, 14, 1, 19, 21, 20, -11]);
    assert_eq!(member.owned_count(), 2);
    assert_eq!(member.tree().expect("sound").digest(), digest);
}

#[test]
fn for_3_8_0_only_the_create2_in_a_multi_changes() {
    let member = Member::with_snapshots();
    assert_eq!(member.translate(Release(3, 8, 0)).len(), 1);
    assert_eq!(member.types(), [19, 14, 1, 19, 21, 20, LISTED_CLOSE]);
}

#[test]
fn nothing_is_rewritten_under_a_running_server_or_for_one_that_would_serve_alone() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let client_port = listener.local_addr().expect("bound").port();
    let network = NetworkSettings { client_port, client_port_address: Some("127.0.0.1".to_owned()), ..NetworkSettings::default() };
    assert!(refuse_running_server(&network).is_err());
    assert!(refuse_running_server(&NetworkSettings { client_port: 0, ..network }).is_ok());
    assert!(check_settings(V34, true).is_err() && check_settings(Release(3, 3, 6), false).is_err());
    assert!(check_settings(V34, false).is_ok() && check_settings(V35, true).is_ok());
}
