//! Tests of the disk store: the same txns go to it and to the memory store, and both must show the same, whatever is cached.

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::sync::Arc;

use fastrand::Rng;
use paddock_engine::{Batch, Engine, Model};

use super::*;
use crate::ids::{SessionId, Zxid};
use crate::proto::op_code::OpCode;
use crate::proto::records::data::{Acl, Id};
use crate::proto::records::txn as records;
use crate::proto::txn::{Body, Txn, TxnHeader};
use crate::tree::acl::AclId;
use crate::tree::data_tree::DataTree;
use crate::tree::quota;
use crate::tree::snapshot_walk::Walked;
use crate::tree::stat::{OwnerRules, StatFields};
use crate::tree::store::ROOT;

const RULES: OwnerRules = OwnerRules { extended_types: true, emulate_353: false };

type Change = (OpCode, Body<'static>);

struct Stores {
    memory: DataTree,
    disk: DataTree,
    model: Model,
    cache_bytes: usize,
    log: Vec<Txn<'static>>,
}

fn open(model: &Model, cache_bytes: usize) -> (DataTree, Vec<(SessionId, i32)>) {
    model.set_cold(true);
    DataTree::open(Arc::new(model.clone()), DiskOptions { seed: 1, rules: RULES, digest_enabled: true, cache_bytes }).expect("a store")
}

impl Stores {
    fn new(cache_bytes: usize) -> Self {
        let model = Model::default();
        let mut loader = Loader::new(Arc::new(model.clone()));
        loader.predefined();
        loader.finish(Zxid::ZERO, false).expect("a tree");
        let mut disk = open(&model, cache_bytes).0;
        disk.set_committed(true);
        Self { memory: DataTree::new(1, RULES, true), disk, model, cache_bytes, log: Vec::new() }
    }

    fn apply(&mut self, client_id: i64, (op, body): Change) {
        let zxid = self.log.len() as i64 + 1;
        let txn = Txn { header: TxnHeader { client_id, cxid: 1, zxid, time: zxid, type_: op.0 }, body, digest: None };
        assert_eq!(self.disk.apply(&txn, &mut ()), self.memory.apply(&txn, &mut ()), "{txn:?}");
        assert_eq!(self.disk.digest(), self.memory.digest());
        self.log.push(txn);
    }

    /// Opens the engine again, with an empty cache, and replays what it lacks.
    fn reopen(&mut self) {
        let (mut disk, sessions) = open(&self.model, self.cache_bytes);
        let (stored, later) = self.log.split_at(disk.last_zxid().0 as usize);
        let mut expected = BTreeMap::new();
        for txn in stored {
            match &txn.body {
                Body::CreateSession(created) => _ = expected.insert(SessionId(txn.header.client_id), created.time_out),
                Body::CloseSession(_) => _ = expected.remove(&SessionId(txn.header.client_id)),
                _ => {}
            }
        }
        assert_eq!(sessions, Vec::from_iter(expected));
        later.iter().for_each(|txn| drop(disk.apply(txn, &mut ())));
        disk.set_committed(true);
        self.disk = disk;
    }

    fn fetch(&self, path: &str, need: Need) -> Fetch {
        let mut fetch = Fetch::default();
        self.disk.need(path, need, &mut fetch);
        fetch.run();
        fetch
    }

    fn assert_same_at(&self, path: &str) {
        let [disk, memory] = [&self.disk, &self.memory].map(|tree| {
            let znode = tree.get(path)?;
            let data = znode.data().map(|data| data.into_owned());
            Some((znode.stat(), data, znode.acl(), znode.digest(), znode.child_names(), znode.names_bytes(), znode.descendant_count()))
        });
        assert_eq!(disk, memory, "{path}");
    }

    fn assert_same(&mut self) {
        self.memory.descendants(ROOT).into_iter().chain([ROOT]).for_each(|id| self.assert_same_at(&self.memory.path(id)));
        self.disk.freeze().expect("on disk").verify().expect("sound");
        let is_protected = |id| self.memory.path(id) != "/zookeeper/config" && self.memory.acl(id).is_restrictive();
        let has_protected = self.memory.descendants(ROOT).into_iter().chain([ROOT]).any(is_protected);
        assert_eq!([self.disk.has_protected_znodes(), self.memory.has_protected_znodes()], [has_protected; 2]);
        let now_ms = self.log.len() as i64;
        let [disk, memory] = [&mut self.disk, &mut self.memory].map(|tree| {
            let mut due = tree.reapable(now_ms, 20, usize::MAX);
            due.sort();
            let owned: Vec<_> = tree
                .ephemeral_owners()
                .map(|owner| (BTreeSet::from_iter(tree.ephemeral_paths(owner)), tree.ephemeral_bytes_of(owner)))
                .collect();
            let mut snapshot = Vec::new();
            let walk = tree.begin_snapshot(&[], &mut snapshot).walk;
            while tree.continue_snapshot(&walk, snapshot.len() + 200, &mut snapshot) == Walked::More {}
            (tree.node_count(), tree.data_size(), due, owned, snapshot.len())
        });
        assert_eq!(disk, memory);
    }
}

fn acl(perms: i32) -> Option<Vec<Acl<'static>>> {
    Some(vec![Acl { perms, id: Id { scheme: Some("world".into()), id: Some("anyone".into()) } }])
}

fn create(path: &str, data_len: usize) -> Change {
    let (path, data) = (Some(path.to_owned().into()), Some(vec![b';'; data_len].into()));
    (OpCode::CREATE, Body::Create(records::CreateTxn { path, data, acl: acl(31), ephemeral: false, parent_c_version: -1 }))
}

fn delete(path: &str) -> Change {
    (OpCode::DELETE, Body::Delete(records::DeleteTxn { path: Some(path.to_owned().into()) }))
}

fn any_path(rng: &mut Rng) -> String {
    (0..rng.usize(1..4)).map(|_| ["/a", "/a-0000000004", "/a0"][rng.usize(..3)]).collect()
}

/// Generates a random change that need not be valid, as in a replay over a fuzzy snapshot.
fn any_change(rng: &mut Rng) -> Change {
    let (path, acl, parent_c_version) = (Some(any_path(rng).into()), acl(rng.i32(1..9)), -1);
    let data = [0, 3, 1024, 1025, 2000].get(rng.usize(..6)).map(|&len| vec![rng.u8(..); len].into());
    match rng.u8(..16) {
        0..6 => (OpCode::CREATE, Body::Create(records::CreateTxn { path, data, acl, ephemeral: rng.u8(..6) == 0, parent_c_version })),
        6 => (OpCode::CREATE_CONTAINER, Body::CreateContainer(records::CreateContainerTxn { path, data, acl, parent_c_version })),
        7 => (OpCode::CREATE_TTL, Body::CreateTtl(records::CreateTtlTxn { path, data, acl, parent_c_version, ttl: rng.i64(1..50) })),
        8..10 => (OpCode::DELETE, Body::Delete(records::DeleteTxn { path })),
        10 => (OpCode::SET_ACL, Body::SetAcl(records::SetAclTxn { path, acl, version: rng.i32(..) })),
        11 if rng.bool() => delete(&quota::stats_path("/a")),
        11 => create(&quota::stats_path("/a"), 0),
        _ => (OpCode::SET_DATA, Body::SetData(records::SetDataTxn { path, data, version: rng.i32(..) })),
    }
}

#[test]
fn both_stores_agree_despite_evictions_stale_fetches_and_crashes() {
    let (mut evictions, mut fetched) = (0, 0);
    for seed in 0..std::env::var("STORE_SEEDS").map_or(40, |seeds| seeds.parse().expect("a number")) {
        let (rng, mut fetches) = (&mut Rng::with_seed(seed), Vec::new());
        let mut stores = Stores::new([0, 0, 8000, 1 << 20][seed as usize % 4]);
        ["/zookeeper/quota/a", &quota::limits_path("/a")].into_iter().for_each(|path| stores.apply(1, create(path, 1500)));
        for _ in 0..1000 {
            // Servers with ids from 128 on give out negative sessions.
            let session = [7, -3 << 56, -1 << 50][rng.usize(..3)];
            match rng.u8(..100) {
                0..30 => stores.apply(session, any_change(rng)),
                30..36 => stores.apply(session, (OpCode::MULTI, Body::Multi((0..5).map(|_| any_change(rng)).collect()))),
                36 => stores.apply(session, (OpCode::CLOSE_SESSION, Body::CloseSession(None))),
                37 => stores
                    .apply(session, (OpCode::CREATE_SESSION, Body::CreateSession(records::CreateSessionTxn { time_out: rng.i32(1..) }))),
                38..56 => _ = stores.disk.write_layer(),
                56..70 => {
                    fetches.push(stores.fetch(&any_path(rng), [Need::Stat, Need::Data, Need::Children, Need::Vacancy][rng.usize(..4)]))
                }
                70..84 if !fetches.is_empty() => stores.disk.admit(fetches.swap_remove(rng.usize(..fetches.len()))),
                84 => stores.model.flush(),
                85 => stores.model.set_refusing(rng.u8(..4) == 0),
                86 => stores.model.set_cold(rng.bool()),
                87 => stores.assert_same(),
                88 => {
                    stores.model = stores.model.crashed(rng.u64(..));
                    stores.reopen();
                }
                _ => stores.assert_same_at(&any_path(rng)),
            }
        }
        stores.assert_same();
        let figures = stores.disk.disk_figures().expect("on disk");
        (evictions, fetched) = (evictions + figures.evictions, fetched + figures.fetched_znodes);
        for name in ["/a", "/a-0000000004", "/a0"] {
            stores.apply(1, delete(name));
        }
        stores.model.set_refusing(false);
        stores.disk.write_layer();
        stores.model.view().scan(b"d", b"p", &mut |key, _| {
            assert!(key == b"m" || key[2..].starts_with(b"/zookeeper"), "{} outlives its znode", key.escape_ascii());
            true
        });
    }
    assert!(evictions > 100 && fetched > 20, "{evictions} evictions, {fetched} fetched");
}

#[test]
fn the_engine_is_searched_only_when_a_znode_can_be_due() {
    let ttl_znode = |path: &'static str, ttl| {
        let create = records::CreateTtlTxn { path: Some(path.into()), data: None, acl: acl(31), parent_c_version: -1, ttl };
        (OpCode::CREATE_TTL, Body::CreateTtl(create))
    };
    let search = |stores: &Stores, now_ms| stores.disk.search_disk(now_ms).map(|search| search.run(0, 10));
    let mut stores = Stores::new(0);
    stores.apply(1, ttl_znode("/late", 1000));
    assert_eq!(search(&stores, 10), Some(vec![]));
    stores.apply(1, create("/other", 0));
    assert_eq!(search(&stores, 1001), None);
    stores.apply(1, ttl_znode("/early", 100));
    assert_eq!(search(&stores, 103), None);
    assert_eq!(search(&stores, 104), Some(vec!["/early".to_owned()]));
    stores.apply(1, create("/early/child", 0));
    stores.disk.write_layer();
    assert_eq!([search(&stores, 105), search(&stores, 106)], [Some(vec![]), None]);
    stores.apply(1, delete("/early/child"));
    stores.disk.write_layer();
    assert_eq!(search(&stores, 107), Some(vec!["/early".to_owned()]));
    stores.apply(1, delete("/early"));
    assert_eq!([search(&stores, 108), search(&stores, 1002)], [Some(vec![]), Some(vec!["/late".to_owned()])]);
}

/// Both stores with these znodes, none of them cached.
fn cold(cache_bytes: usize, paths: impl IntoIterator<Item = String>, data_len: usize) -> Stores {
    let mut stores = Stores::new(cache_bytes);
    paths.into_iter().for_each(|path| stores.apply(1, create(&path, data_len)));
    stores.disk.write_layer();
    stores.reopen();
    stores
}

fn family(children: usize) -> impl Iterator<Item = String> {
    std::iter::once("/a".to_owned()).chain((0..children).map(|number| format!("/a/{number:010}")))
}

#[test]
fn fetched_znodes_are_read_without_disk_access() {
    let mut stores = cold(1 << 20, family(5), 2000);
    for (path, need) in [("/a/0000000001", Need::Data), ("/a/none", Need::Stat), ("/a", Need::Data), ("/a", Need::Children)] {
        stores.disk.admit(stores.fetch(path, need));
        assert!(stores.fetch(path, need).is_empty(), "{path} {need:?}");
        assert!(stores.fetch("/a/next-0000000005", Need::Vacancy).is_empty(), "a sequential create needs no look-up");
    }
    let reads = stores.model.disk_reads();
    ["/a", "/a/none", "/a/0000000001"].into_iter().for_each(|path| stores.assert_same_at(path));
    assert_eq!(stores.model.disk_reads(), reads);
    stores.assert_same_at("/a/0000000002");
    assert_eq!(stores.disk.disk_figures().expect("on disk").waits, 1);
}

#[test]
fn a_path_below_a_missing_znode_needs_no_disk_access() {
    let mut stores = cold(1 << 20, family(2).chain(["/a/0000000001/b".to_owned()]), 1);
    stores.disk.admit(stores.fetch("/a", Need::Stat));
    assert!(stores.fetch("/a/0000000002/b/c", Need::Stat).is_empty(), "no child of /a has this number yet");
    assert!(!stores.fetch("/a/0000000001/b", Need::Stat).is_empty());
    for child in ["/a/0000000000", "/a/0000000001"] {
        stores.disk.admit(stores.fetch(child, Need::Stat));
    }
    assert!(stores.fetch("/a/none/b/c", Need::Stat).is_empty(), "all children of /a are cached");
    ["/a/none/b/c", "/a/0000000001/b", "/a/0000000001/b/c", "ä/b", "//a/b", "a"].into_iter().for_each(|path| stores.assert_same_at(path));
}

#[test]
fn a_stale_fetch_does_not_restore_a_deleted_znode() {
    let mut stores = cold(1 << 20, family(2), 1);
    let fetch = stores.fetch("/a", Need::Children);
    stores.apply(1, delete("/a/0000000001"));
    stores.disk.write_layer();
    stores.disk.admit(fetch);
    stores.assert_same();
}

#[test]
fn a_znode_in_a_reused_slot_is_written_once() {
    let (mut stores, mut batch) = (Stores::new(0), Batch::default());
    let cycles = (0..100).flat_map(|_| [create("/a", 0), delete("/a")]);
    stores.apply(1, (OpCode::MULTI, Body::Multi(cycles.chain([create("/a", 10_000)]).collect())));
    stores.disk.put_layer(&mut batch);
    assert!(batch.bytes() < 2 * 10_000, "{} bytes", batch.bytes());
}

#[test]
fn the_cache_stays_within_its_limit_and_keeps_recently_used_znodes() {
    let mut stores = cold(100_000, family(2000), 100);
    for path in family(2000).skip(1) {
        stores.disk.admit(stores.fetch(&path, Need::Data));
        assert!(stores.fetch("/a/0000000000", Need::Data).is_empty());
        assert!(stores.disk.disk_figures().expect("on disk").cache_bytes < 110_000);
    }
}

#[test]
fn uncommitted_changes_stay_in_the_write_buffer() {
    let mut stores = Stores::new(0);
    stores.disk.set_committed(false);
    family(3).for_each(|path| stores.apply(1, create(&path, 1)));
    stores.disk.write_layer();
    stores.assert_same();
    assert_eq!(Head::read(&stores.model).map(|head| head.zxid), Ok(Zxid::ZERO));
    stores.disk.set_committed(true);
    assert_eq!(Head::read(&stores.model).map(|head| head.zxid), Ok(Zxid(4)));
}

#[test]
fn a_large_quota_is_counted_during_writes_and_after_a_restart() {
    let stats = quota::stats_path("/a");
    let mut stores = cold(0, family(300).chain(["/zookeeper/quota/a".to_owned(), quota::limits_path("/a")]), 2);
    let (op, body) = create(&stats, 0);
    let zxid = stores.log.len() as i64 + 1;
    let txn = Txn { header: TxnHeader { client_id: 1, cxid: 1, zxid, time: 1, type_: op.0 }, body, digest: None };
    stores.memory.apply(&txn, &mut ());
    stores.log.push(txn);
    // The first reopen replays the txn, and the second finds it in the store.
    (0..2).for_each(|_| stores.reopen());
    stores.apply(1, create("/a/before", 5));
    let mut count = stores.disk.begin_count().expect("it is due");
    stores.apply(1, create("/a/meanwhile", 7));
    stores.apply(1, delete("/a/0000000007"));
    count.run();
    stores.disk.end_count(count);
    stores.assert_same_at(&stats);
    assert!(stores.disk.begin_count().is_none());
}

#[test]
fn deep_paths_keep_their_order_and_are_looked_up_at_once() {
    let mut stores = cold(0, (1..260).map(|depth| "/d".repeat(depth)), 0);
    stores.disk.admit(stores.fetch(&"/d".repeat(255), Need::Stat));
    assert!(stores.disk.is_cached(&"/d".repeat(255)));
    stores.disk.admit(stores.fetch(&"/d".repeat(500_000), Need::Stat));
    [246, 247, 248, 259, 500_000].into_iter().for_each(|depth| stores.assert_same_at(&"/d".repeat(depth)));
    let mut depth = 0;
    stores.disk.freeze().expect("on disk").znodes(None, &mut |path, _| {
        assert!(std::mem::replace(&mut depth, path.matches('/').count()) <= depth);
        true
    });
    assert_eq!(depth, 259);
}

#[test]
fn a_snapshot_is_loaded_in_any_order_and_its_quotas_are_counted() {
    let quota = ["/zookeeper/quota/a".to_owned(), quota::limits_path("/a"), quota::stats_path("/a")];
    let mut stores = cold(0, family(9).chain(quota).chain(["/a/0000000050".to_owned()]), 1100);
    stores.model = Model::default();
    let (mut loader, tree) = (Loader::new(Arc::new(stores.model.clone())), &stores.memory);
    tree.acls().iter().for_each(|(id, list)| loader.acl(id, list.entries().to_vec()));
    for id in tree.descendants(ROOT).into_iter().rev().chain([ROOT]) {
        let data = tree.store.data(id).filter(|_| tree.name(id) != quota::STATS);
        loader.znode(&tree.path(id), data, tree.store.acl(id), tree.stat_fields(id)).expect("a path");
    }
    assert_eq!(loader.finish(tree.last_zxid(), false).map(|head| head.digest), Ok(tree.digest()));
    stores.reopen();
    stores.disk.admit(stores.fetch("/a", Need::Stat));
    stores.assert_same();
}

#[test]
fn an_invalid_snapshot_leaves_no_head_record() {
    for (paths, reason) in [(&["", "/a/b"][..], "no parent"), (&["", "//a"], "no parent"), (&["", "/a", "/a"], "twice"), (&[], "no root")] {
        let model = Model::default();
        let mut loader = Loader::new(Arc::new(model.clone()));
        paths.iter().for_each(|path| loader.znode(path, None, AclId::OPEN, StatFields::default()).expect("a path"));
        assert!(loader.finish(Zxid(1), false).is_err_and(|error| error.contains(reason)), "{paths:?}");
        assert_eq!(Head::read(&model), Err(HeadError::Missing));
    }
}

#[test]
fn a_scan_detects_a_corrupt_or_missing_znode() {
    for is_lost in [false, true] {
        let (stores, key, mut batch) = (cold(0, family(2), 5), layout::path_key(layout::ZNODE, "/a/0000000001"), Batch::default());
        if is_lost {
            batch.delete(&key)
        } else {
            batch.put(&key, &[stores.model.get(&key).expect("stored"), vec![0]].concat())
        }
        stores.model.write(&batch);
        assert!(stores.disk.freeze().expect("on disk").verify().is_err());
    }
}

#[test]
fn an_uncommitted_write_buffer_is_written_only_when_large() {
    let mut stores = Stores::new(0);
    stores.disk.set_committed(false);
    let written = |stores: &Stores| Head::read(&stores.model).expect("a store").zxid;
    family(1).for_each(|path| stores.apply(1, create(&path, 500_000)));
    assert!(stores.disk.write_uncommitted_layer() && written(&stores) == Zxid::ZERO);
    stores.apply(1, create("/b", 500_000));
    stores.model.set_refusing(true);
    assert!(stores.disk.write_layer() && !stores.disk.write_uncommitted_layer());
    assert!(!stores.disk.is_throttled(), "nobody offers it again without a look at the log");
    stores.model.set_refusing(false);
    assert!(stores.disk.write_uncommitted_layer() && written(&stores) == Zxid(3) && !stores.disk.is_committed());
    stores.reopen();
    stores.assert_same();
}

#[test]
fn corrupt_record_data_is_neither_cached_nor_returned() {
    for is_fetched in [false, true] {
        let (mut stores, mut batch) = (cold(1 << 20, family(2), 5), Batch::default());
        let key = layout::path_key(layout::ZNODE, "/a/0000000001");
        let mut value = stores.model.get(&key).expect("stored");
        *value.last_mut().expect("data") ^= 1;
        batch.put(&key, &value);
        stores.model.write(&batch);
        let read = std::panic::AssertUnwindSafe(|| match is_fetched {
            true => stores.disk.admit(stores.fetch("/a/0000000001", Need::Data)),
            false => drop(stores.disk.get("/a/0000000001")),
        });
        let failure = std::panic::catch_unwind(read).expect_err("the engine fails").downcast::<String>().expect("a reason");
        assert!(failure.contains("does not match its digest"), "{failure}");
    }
}

#[test]
fn a_long_list_is_cached_if_it_is_read_often_and_fits() {
    const CHILDREN: usize = 10_001;
    // The values make the list take two steps, and 6 MB in the cache.
    let mut stores = cold(0, family(CHILDREN), 400);
    let mut cached_after = |cache_bytes, listings| {
        stores.cache_bytes = cache_bytes;
        stores.reopen();
        for _ in 0..listings {
            let mut fetch = Fetch::default();
            stores.disk.need("/a", Need::Children, &mut fetch);
            for mut part in fetch.split(2) {
                part.run();
                stores.disk.admit(part);
            }
        }
        stores.disk.store.child_count(stores.disk.find_cached("/a").expect("fetched")) as usize
    };
    assert_eq!(cached_after(8 << 20, 3), 0, "a rare listing evicts nothing");
    assert_eq!(cached_after(4 << 20, 10), 0, "the names fit, but the values do not");
    assert_eq!(cached_after(8 << 20, 10), CHILDREN);
}
