//! Tests of the tree's memory limit, with both pending and applied writes.

use super::*;
use crate::ids::{SessionId, Zxid};
use crate::proto::op_code::OpCode;
use crate::proto::records::client::{CreateTtlRequest, DeleteRequest, SetAclRequest, SetDataRequest};
use crate::proto::records::data::{Acl, Id};
use crate::proto::txn::{Txn, TxnHeader};
use crate::request::decode::Write;
use crate::request::overlay::Overlay;
use crate::request::prepare::WriteRules;
use crate::request::size_limits::Readers;
use crate::tree::acl::Identity;
use crate::tree::data_tree::DataTree;
use crate::tree::stat::OwnerRules;

const TREE_LIMIT: i64 = 2 << 20;
const IN_MEMORY: Footprint = Footprint { whole: TREE_LIMIT, ..Footprint::UNLIMITED };
const ON_DISK: Footprint = Footprint { pinned: TREE_LIMIT, ..Footprint::UNLIMITED };
const SEQUENTIAL: i32 = 2;
const LOCK: i32 = 3;
const CONTAINER: i32 = 4;

struct Members {
    tree_limit: Footprint,
    base: Footprint,
    volume_limit: i64,
}

impl Readers for Members {
    fn are_all_paddock(&self) -> bool {
        true
    }

    fn tree_limit(&self) -> Footprint {
        self.tree_limit
    }

    fn reserve_base(&self) -> Footprint {
        self.base
    }

    fn exceeded_volume_limit(&self, tree_bytes: i64) -> Option<i64> {
        (tree_bytes > self.volume_limit).then_some(self.volume_limit)
    }
}

struct Leader {
    tree: DataTree,
    overlay: Overlay,
    tree_limit: Footprint,
    inherited: Footprint,
    volume_limit: i64,
    session: i64,
    identities: Vec<Identity>,
    zxid: i64,
    pending: Vec<Txn<'static>>,
    refused: Vec<String>,
}

impl Leader {
    fn new(tree_limit: Footprint) -> Self {
        let tree = DataTree::new(1, OwnerRules::default(), true);
        let overlay = Overlay::new(1, tree.digest());
        Self {
            tree,
            overlay,
            tree_limit,
            inherited: Footprint::default(),
            volume_limit: i64::MAX,
            session: 1,
            identities: Vec::new(),
            zxid: 0,
            pending: Vec::new(),
            refused: Vec::new(),
        }
    }

    /// Returns whether the write is accepted. An accepted write stays pending.
    fn propose(&mut self, write: Write<'static>) -> bool {
        self.zxid += 1;
        let mut prepare = Prepare {
            tree: &self.tree,
            overlay: &mut self.overlay,
            rules: &WriteRules { skip_acl: true, close_session_txn: true, ..WriteRules::default() },
            readers: &Members { tree_limit: self.tree_limit, base: self.inherited, volume_limit: self.volume_limit },
            zxid: Zxid(self.zxid),
            time_ms: 1,
            session: SessionId(self.session),
            identities: &self.identities,
            may_own_ephemerals: Ok(()),
            acl_bytes_left: 1 << 20,
            over_quota: &mut self.refused,
        };
        match prepare.write(write) {
            Ok((_, Body::Multi(parts))) if parts[0].0 == OpCode::ERROR => false,
            Ok((kind, body)) => {
                let header = TxnHeader { client_id: self.session, cxid: 1, zxid: self.zxid, time: 1, type_: kind.0 };
                self.pending.push(Txn { header, body, digest: None });
                true
            }
            Err(error) => {
                assert_eq!(error, ErrorCode::QUOTA_EXCEEDED);
                false
            }
        }
    }

    fn commit(&mut self) {
        for txn in self.pending.drain(..) {
            self.tree.apply(&txn, &mut ());
        }
        self.overlay.applied(Zxid(self.zxid), self.tree.digest());
        assert_eq!(self.overlay.growth.sum(), Footprint::default());
    }

    /// The next leader takes over.
    fn change(&mut self) {
        self.inherited = self.overlay.reserve_base().unwrap_or_default();
        self.overlay = Overlay::new(1, self.tree.digest());
    }

    fn write(&mut self, write: Write<'static>) -> bool {
        let passes = self.propose(write);
        self.commit();
        passes
    }

    /// Proposes writes in one pipeline until one is refused. Returns the size of the tree then, in thousandths of the tree memory limit.
    fn flood(&mut self, write: impl Fn(usize) -> Write<'static>) -> i64 {
        assert!((0..100_000).any(|index| !self.propose(write(index))), "nothing is refused");
        self.commit();
        self.tree.footprint().in_store(self.tree_limit == ON_DISK) * 1000 / TREE_LIMIT
    }
}

fn acl(name: &str) -> Option<Vec<Acl<'static>>> {
    Some(vec![Acl { perms: 31, id: Id { scheme: Some("digest".into()), id: Some(format!("{name}:x").into()) } }])
}

fn create_for(name: &str, path: &str, bytes: usize, flags: i32) -> Write<'static> {
    let request =
        CreateTtlRequest { path: Some(path.to_owned().into()), data: Some(vec![0; bytes].into()), acl: acl(name), flags, ttl: -1 };
    Write::Create(if flags == CONTAINER { OpCode::CREATE_CONTAINER } else { OpCode::CREATE }, request)
}

fn create(path: &str, bytes: usize, flags: i32) -> Write<'static> {
    create_for("all", path, bytes, flags)
}

fn set(path: &'static str, bytes: usize) -> Write<'static> {
    Write::SetData(SetDataRequest { path: Some(path.into()), data: Some(vec![0; bytes].into()), version: -1 })
}

fn set_acl(path: &'static str, name: &str) -> Write<'static> {
    Write::SetAcl(SetAclRequest { path: Some(path.into()), acl: acl(name), version: -1 })
}

fn delete(path: &'static str) -> Write<'static> {
    Write::Delete(DeleteRequest { path: Some(path.into()), version: -1 })
}

/// A leader with `/big`, whose tree is at the tree memory limit.
fn full() -> Leader {
    let mut leader = Leader::new(IN_MEMORY);
    assert!(leader.write(create("/big", 100_000, 0)));
    assert_eq!(leader.flood(|_| create("/n", 1000, SEQUENTIAL)), 999);
    leader
}

#[test]
fn only_growth_is_refused_and_a_delete_frees_memory() {
    let mut leader = full();
    assert!(!leader.write(create("/new", 5000, 0)) && !leader.write(set("/big", 105_000)));
    assert!(!leader.write(set_acl("/big", &"x".repeat(5000))));
    assert_eq!(leader.refused[1..], ["/new", "/big", "/big"]);
    leader.tree_limit.whole /= 2;
    assert!(leader.write(set("/big", 100_000)) && leader.write(set("/big", 99_000)) && leader.write(set_acl("/big", "all")));
    assert!(leader.write(Write::CloseSession));
    leader.tree_limit = IN_MEMORY;
    assert!(leader.propose(delete("/big")) && leader.write(create("/new", 90_000, 0)), "also a pending one");
}

#[test]
fn a_tree_far_above_a_new_memory_limit_still_has_a_reserve() {
    let mut leader = full();
    leader.tree_limit.whole /= 2;
    assert!(!leader.write(create("/parent", 0, 0)) && !leader.write(create("/new", 1, 0)));
    assert!(leader.write(create("/locks", 0, CONTAINER)) && leader.write(create("/locks/l", 10, LOCK)));
    assert!(leader.write(delete("/big")) && !leader.write(create("/new", 1, 0)));
    assert!((960..980).contains(&leader.flood(|index| create(&format!("/c{index}"), 0, CONTAINER))), "it has moved down with the tree");
}

#[test]
fn a_new_leader_grants_no_new_reserve() {
    for divisor in [1, 2] {
        let mut leader = full();
        leader.tree_limit.whole /= divisor;
        let first = leader.flood(|index| set("/big", 100_001 + 100 * index));
        for round in 0..7 {
            leader.change();
            assert_eq!(leader.flood(|index| create(&format!("/c{round}-{index}"), 0, CONTAINER)), first, "{divisor}");
        }
        assert!(leader.write(create("/lock", 10, LOCK)));
    }
}

#[test]
fn a_small_subtree_grows_while_a_large_one_has_filled_the_tree() {
    let mut leader = Leader::new(IN_MEMORY);
    for path in ["/hadoop-ha", "/hadoop-ha/ns", "/middle", "/filler"] {
        assert!(leader.write(create(path, 0, 0)));
    }
    assert!(leader.write(create("/filler/big", 1_000_000, 0)));
    assert_eq!(leader.flood(|_| create("/filler/n", 100, SEQUENTIAL)), 999);
    assert_eq!(leader.flood(|index| create(&format!("/filler/c{index}"), 0, CONTAINER)), 1049);
    assert!((1050..1075).contains(&leader.flood(|_| create("/middle/n", 100, SEQUENTIAL))));
    assert!(!leader.write(create("/hadoop-ha/ns/large", 5000, 0)));
    assert!(!leader.write(Write::Multi(vec![create("/hadoop-ha/ns/a", 40, 0), create("/filler/a", 40, 0)])), "it takes no other along");
    assert!(leader.write(create("/hadoop-ha/ns/ActiveBreadCrumb", 40, 0)));
    assert!(leader.write(Write::Multi(vec![create("/hadoop-ha/ns/a", 40, 0), set("/hadoop-ha/ns/ActiveBreadCrumb", 50)])));
    assert!(!leader.write(create("/filler/n", 40, SEQUENTIAL)));
}

#[test]
fn a_multi_is_checked_by_its_total_growth() {
    let mut leader = full();
    assert!(!leader.write(Write::Multi(vec![create("/new", 120_000, 0), delete("/big")])));
    assert!(!leader.write(Write::Multi(vec![create("/lock", 0, LOCK), create("/new", 5000, 0)])), "a lock takes nothing else along");
    leader.tree_limit.whole /= 2;
    assert!(leader.write(Write::Multi(vec![create("/new", 90_000, 0), delete("/big")])));
    assert!(!Leader::new(IN_MEMORY).write(Write::Multi(vec![create("/n", 1, SEQUENTIAL); 20_000])));
}

#[test]
fn exhausting_one_reserve_tier_leaves_the_higher_tiers_available() {
    let mut leader = full();
    assert_eq!(leader.flood(|_| create("/n", 0, SEQUENTIAL)), 1024);
    assert!(leader.write(set("/big", 100_001)) && leader.write(set_acl("/big", "operator")));
    assert_eq!(leader.flood(|index| create(&format!("/c{index}"), 0, CONTAINER)), 1049);
    for session in 2..40 {
        leader.session = session;
        assert!(leader.write(create("/lock", 10, LOCK)), "session {session}");
        assert!(leader.flood(|_| create("/e", 10, LOCK)) < 1060);
    }
    leader.identities.push(Identity::new("super", ""));
    assert_eq!(leader.flood(|_| create("/n", 1000, SEQUENTIAL)), 1099);
}

#[test]
fn acls_count_once_in_both_stores() {
    for tree_limit in [IN_MEMORY, ON_DISK] {
        let mut leader = Leader::new(tree_limit);
        let name = |index: usize| format!("{index}{}", "x".repeat(5000));
        assert!(leader.write(create_for(&name(0), "/a", 1, 0)));
        let before = leader.tree.footprint();
        assert!(leader.write(create_for(&name(0), "/b", 1, 0)));
        assert_eq!(leader.tree.footprint(), before + Footprint { whole: ZNODE_BYTES + 2, pinned: 0 });
        assert!((990..1000).contains(&leader.flood(|index| create_for(&name(index), "/n", 1, SEQUENTIAL))));
    }
}

#[test]
fn a_disk_store_counts_what_it_cannot_evict() {
    let mut leader = Leader::new(ON_DISK);
    for index in 0..30 {
        assert!(leader.write(create(&format!("/p{index}"), 100_000, 0)));
    }
    let unpinned = leader.tree.footprint().pinned;
    assert!((950..1000).contains(&leader.flood(|index| create(&format!("/p{index}/e"), 0, LOCK))));
    assert!(!leader.write(set("/p0", 500_000)) && leader.write(set("/p29", 500_000)));
    assert!(!leader.write(create("/zookeeper/quota/q", 500_000, 0)));
    assert!(leader.write(Write::CloseSession));
    assert_eq!(leader.tree.footprint().pinned, unpinned);
    assert!((990..1000).contains(&leader.flood(|_| create("/e", 10_000, LOCK))));
}

#[test]
fn the_volume_limit_rejects_growth_but_keeps_locks_and_deletes() {
    let mut leader = Leader::new(Footprint::UNLIMITED);
    leader.volume_limit = 1 << 20;
    assert!(leader.write(create("/big", 100_000, 0)) && leader.write(create("/locks", 0, 0)));
    leader.flood(|_| create("/n", 10_000, SEQUENTIAL));
    assert!((1_000_000..=1 << 20).contains(&leader.tree.snapshot_bytes()), "pipelined writes count");
    assert!(!leader.write(set("/big", 200_000)) && leader.write(set("/big", 100_000)));
    assert!(leader.write(create("/locks/l", 20, LOCK)));
    assert!(leader.write(delete("/big")) && leader.write(create("/new", 90_000, 0)));
}

#[test]
fn a_tiny_tree_on_a_full_volume_has_a_bounded_reserve_for_locks() {
    let mut leader = Leader::new(Footprint::UNLIMITED);
    assert!(leader.write(create("/locks", 0, 0)));
    leader.volume_limit = 0;
    assert!(!leader.write(create("/data", 1000, 0)));
    let mut lock = |session| {
        leader.session = session;
        leader.write(create("/locks/l", 1000, LOCK))
    };
    let locks = (1..100_000).take_while(|session| lock(*session)).count();
    assert!((1000..2000).contains(&locks), "{locks}");
    leader.volume_limit = 1 << 30;
    assert!(leader.write(create("/data", 1000, 0)));
}

#[test]
fn only_an_exhausted_volume_rejects_large_overwrites() {
    let mut leader = Leader::new(Footprint::UNLIMITED);
    assert!(leader.write(create("/big", 10_000, 0)) && leader.write(create("/locks", 100, 0)));
    leader.volume_limit = 0;
    assert!(leader.write(set("/big", 10_000)));
    leader.volume_limit = -1;
    assert!(!leader.write(set("/big", 10_000)) && !leader.write(create("/locks/large", 1000, LOCK)));
    assert!(leader.write(set("/locks", 100)) && leader.write(create("/locks/l", 20, LOCK)) && leader.write(delete("/big")));
}
