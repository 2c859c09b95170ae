//! A replay must give the same state whenever its tree moves to the temporary store.

use super::*;
use crate::commands::backup::state::SnapshotSections;
use crate::proto::op_code::OpCode;
use crate::proto::records::data::{Acl, Id};
use crate::proto::records::txn::{CloseSessionTxn, CreateSessionTxn, CreateTxn, DeleteTxn, SetDataTxn};
use crate::proto::txn::{self, Body, TxnDigest, TxnHeader};
use crate::storage::{Compression, RealFileSystem, read_snapshot, snapshot_name};
use crate::tree::digest::DIGEST_VERSION;

const TXNS: usize = 200;
const SNAPSHOT_TXNS: usize = 80;

fn change(number: usize) -> (OpCode, Body<'static>) {
    let path = |number: usize| Some(format!("/{number}").into());
    let data = Some(vec![number as u8; number * 10].into());
    let acl = Some(vec![Acl { perms: number as i32 % 3 + 1, id: Id { scheme: Some("world".into()), id: Some("anyone".into()) } }]);
    match number % 10 {
        0 => (OpCode::CREATE_SESSION, Body::CreateSession(CreateSessionTxn { time_out: 1000 })),
        7 => (OpCode::SET_DATA, Body::SetData(SetDataTxn { path: path(number / 20 * 10 + 1), data, version: 1 })),
        8 => (OpCode::DELETE, Body::Delete(DeleteTxn { path: path(number / 20 * 10 + 3) })),
        9 if number % 20 == 9 => (OpCode::CLOSE_SESSION, Body::CloseSession(None::<CloseSessionTxn<'_>>)),
        rest => (OpCode::CREATE, Body::Create(CreateTxn { path: path(number), data, acl, ephemeral: rest == 2, parent_c_version: -1 })),
    }
}

/// Txns with their digests, and the state after them.
fn history(count: usize) -> (Vec<Vec<u8>>, LoadedState) {
    let mut state = Restored::new(1, OwnerRules::default(), true);
    let payloads = (0..count).map(|number| {
        let (op, body) = change(number);
        let header = TxnHeader { client_id: number as i64 / 10 + 1, cxid: 1, zxid: number as i64 + 1, time: 1, type_: op.0 };
        state.txn(&txn::encode(&header, &body, None)).expect("a txn");
        txn::encode(&header, &body, Some(TxnDigest { version: DIGEST_VERSION, tree_digest: state.tree_mut().digest() as i64 }))
    });
    (payloads.collect(), LoadedState::new(state, None))
}

fn replay(dir: &Path, memory_bytes: u64, payloads: &[Vec<u8>]) -> LoadedState {
    let base = Zxid(SNAPSHOT_TXNS as i64);
    let read = |target: &mut ReplayTarget| {
        target.reset(true);
        let sections = read_snapshot(&RealFileSystem, &dir.join(snapshot_name(base, Compression::None)), Compression::None, target)?;
        target.snapshot_loaded(base, sections);
        payloads[SNAPSHOT_TXNS..].iter().try_for_each(|payload| target.txn(Zxid::ZERO, payload).map_err(BackupError::Other))
    };
    Workspace { memory_bytes, near: None }.replay(read).expect("readable").0
}

#[test]
fn the_state_and_a_digest_mismatch_survive_the_move_to_a_store() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_, base) = history(SNAPSHOT_TXNS);
    let base_bytes = base.snapshot_bytes();
    base.write(dir.path(), &SnapshotSections::default()).expect("writable");
    let (payloads, expected) = history(TXNS);
    let mut wrong = payloads.clone();
    *wrong[TXNS - 1].last_mut().expect("a digest") ^= 1;
    let final_bytes = expected.snapshot_bytes();
    for memory_bytes in [0, base_bytes / 2, base_bytes + 1, final_bytes - 1, u64::MAX] {
        let state = replay(dir.path(), memory_bytes, &payloads).checked().expect("sound");
        assert_eq!((state.summary(), state.is_on_disk()), (expected.summary(), memory_bytes < final_bytes), "{memory_bytes}");
        let copy = tempfile::tempdir().expect("a directory");
        state.write(copy.path(), &SnapshotSections::default()).expect("writable");
        let last = expected.summary().last;
        let file = copy.path().join(snapshot_name(last, Compression::None));
        let (written, differs) = LoadedState::of_snapshot(&file, last, &Workspace::MEMORY).expect("sound");
        assert_eq!((written.summary(), differs), (expected.summary(), false), "{memory_bytes}");
        assert_eq!(replay(dir.path(), memory_bytes, &wrong).checked().err(), Some(last), "{memory_bytes}");
    }
}

#[test]
fn a_snapshot_with_an_orphan_is_corrupt_in_a_store_too() {
    let read = |target: &mut ReplayTarget| {
        target.reset(true);
        for path in ["", "/a/b"] {
            target.znode(path, None, -1, StatPersisted::default()).map_err(BackupError::Other)?;
        }
        target.snapshot_loaded(Zxid(1), Sections { digest: None, last_zxid: None });
        Ok(())
    };
    let replayed = Workspace { memory_bytes: 0, near: None }.replay(read);
    assert!(matches!(replayed, Err(BackupError::Corrupt(why)) if why.contains("no parent for /a/b")));
}
