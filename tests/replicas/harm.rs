//! Harm to the disk of a stopped server: it loses everything or the end of its log, a record rots, or its tree has a wrong value.

use std::collections::BTreeSet;

use paddock::ids::{ServerId, Zxid};
use paddock::proto::op_code::OpCode;
use paddock::proto::records::txn::SetDataTxn;
use paddock::proto::txn::{self, Body, Txn, TxnHeader};
use paddock::tree::data_tree::DataTree;
use paddock::zab::Doubt;

use crate::world::{Node, World};

const WRONG: &[u8] = b"wrong";

/// Changes a value of a tree that was just loaded, as if the snapshot had it, with a digest of its own.
pub fn falsify(tree: &mut DataTree) {
    let header = TxnHeader { client_id: 0, cxid: 0, zxid: tree.last_zxid().0, time: 0, type_: OpCode::SET_DATA.0 };
    let body = Body::SetData(SetDataTxn { path: Some("/".into()), data: Some(WRONG.into()), version: 1 });
    let digest = tree.digest();
    tree.apply(&Txn::decode(&txn::encode(&header, &body, None)).expect("a txn"), &mut ());
    assert!(is_false(tree) && tree.digest() != digest, "the tree is another one");
}

pub fn is_false(tree: &DataTree) -> bool {
    tree.get("/").expect("the root").data().as_deref() == Some(WRONG)
}

fn is_harmed(node: &Node) -> bool {
    let has_doubt = node.replica.as_ref().is_some_and(|replica| replica.waiting().is_some());
    node.disk.is_harmed() || has_doubt || runs_with_false_tree(node)
}

fn runs_with_false_tree(node: &Node) -> bool {
    node.replica.is_some() && is_false(&node.shared.tree.read())
}

/// Whether two wrong trees at once have cost so many members their vote that none serves.
pub fn is_stalled_by_wrong_trees(world: &World) -> bool {
    world.nodes.iter().all(|node| node.serving.is_none()) && world.nodes.iter().filter(|node| runs_with_false_tree(node)).count() >= 2
}

/// What a person does then (docs/operating/self-repair.md, "What needs a person"). A wrong tree stays wrong.
pub fn restart_members_that_differ(world: &mut World) {
    for node in 0..world.nodes.len() {
        let own = &mut world.nodes[node];
        if own.replica.as_ref().and_then(|replica| replica.waiting()).is_some_and(|waiting| waiting.doubt == Doubt::Differs) {
            own.disk.is_false = runs_with_false_tree(own);
            world.crash(node);
            world.start(node);
        }
    }
}

/// Whether a wrong leader and a second fault have left the members waiting for a person (docs/operating/self-repair.md, "Limits").
pub fn awaits_a_person(world: &World) -> bool {
    let doubts = || world.nodes.iter().filter_map(|node| Some(node.replica.as_ref()?.waiting()?.doubt));
    world.nodes.iter().all(|node| node.serving.is_none())
        && world.has_false_tree
        && doubts().any(|doubt| doubt == Doubt::Differs)
        && doubts().any(|doubt| doubt != Doubt::Differs)
}

/// Harms a server, if the sound ones are a quorum without it. Returns whether it did.
pub fn strike(world: &mut World, node: usize) -> bool {
    let sound = (0..world.nodes.len()).filter(|&other| other != node && !is_harmed(&world.nodes[other]));
    let sound: BTreeSet<ServerId> = sound.map(|other| ServerId(other as i64 + 1)).collect();
    if !world.membership.contains_quorum(&sound) || is_harmed(&world.nodes[node]) {
        return false;
    }
    world.crash(node);
    let (kind, seed) = (world.random.between(0, 3), world.random.next());
    world.say(|| format!("{node} is harmed: {kind}"));
    let disk = &mut world.nodes[node].disk;
    match kind {
        0 => disk.wipe(seed),
        // The synced mark shows a missing end.
        1 => disk.give_up_files(seed),
        2 => disk.rot(seed),
        _ => disk.is_false = disk.store.is_none() && disk.recovered(0).last_zxid > Zxid::ZERO,
    }
    if world.random.chance(50) {
        world.start(node);
    }
    true
}
