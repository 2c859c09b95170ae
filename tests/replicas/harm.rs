//! Injects disk faults into a stopped server: a wiped disk, a lost log tail, a corrupt record, or a wrong value in the tree.

use std::collections::BTreeSet;

use paddock::ids::{ServerId, Zxid};
use paddock::proto::op_code::OpCode;
use paddock::proto::records::txn::SetDataTxn;
use paddock::proto::txn::{self, Body, TxnHeader};
use paddock::tree::data_tree::DataTree;
use paddock::zab::RecoveryCause;

use crate::world::{Node, World};

/// The znode to corrupt. No client writes to it, and the digest includes it.
const FALSIFIED: &str = "/zookeeper";

/// Builds a txn that is never logged. Applying it simulates a snapshot at `zxid` with a wrong value and a self-consistent digest.
pub(crate) fn falsification(zxid: Zxid) -> Vec<u8> {
    let header = TxnHeader { client_id: 0, cxid: 0, zxid: zxid.0, time: 0, type_: OpCode::SET_DATA.0 };
    let body = Body::SetData(SetDataTxn { path: Some(FALSIFIED.into()), data: Some(b"wrong".as_slice().into()), version: 1 });
    txn::encode(&header, &body, None).to_vec()
}

/// The zxid at which this tree was corrupted, or 0.
pub(crate) fn falsified_at(tree: &DataTree) -> i64 {
    tree.get(FALSIFIED).expect("it is always there").stat().mzxid
}

fn is_harmed(node: &Node) -> bool {
    let cause = node.replica.as_ref().and_then(|replica| replica.ordering().recovery_cause());
    node.disk.is_harmed() || cause.is_some_and(|cause| cause != RecoveryCause::DigestMismatch)
}

/// Injects a disk fault into an intact server, if the other intact servers form a quorum. Returns whether it did.
pub(crate) fn strike(world: &mut World, node: usize) -> bool {
    let unharmed = (0..world.nodes.len()).filter(|&other| other != node && !is_harmed(&world.nodes[other]));
    let unharmed: BTreeSet<ServerId> = unharmed.map(|other| ServerId(other as i64 + 1)).collect();
    if !world.membership.contains_quorum(&unharmed) || is_harmed(&world.nodes[node]) {
        return false;
    }
    world.crash(node);
    let (kind, seed) = (world.random.between(0, 3), world.random.next());
    world.say(|| format!("{node} is harmed: {kind}"));
    let disk = &mut world.nodes[node].disk;
    match kind {
        0 => disk.wipe(seed),
        // A lost log tail, which a real server detects with the synced mark.
        1 => disk.discard_corrupt_files(seed),
        2 => disk.rot(seed),
        _ => world.has_false_tree |= disk.falsify(),
    }
    if world.random.chance(50) {
        world.start(node);
    }
    true
}
