//! Simulated disk store of one server: the real tree over the model of the engine, with flushes, refused writes and late fetches.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use paddock::database::State;
use paddock::ids::{SessionId, Zxid};
use paddock::proto::txn::{Body, Txn};
use paddock::tree::acl::AclId;
use paddock::tree::data_tree::DataTree;
use paddock::tree::disk::{DiskOptions, Fetch, Head, Loader, Need};
use paddock::tree::stat::OwnerRules;
use paddock_engine::{Engine, Model};

use crate::disk::History;
use crate::random::Random;
use crate::requests;

pub(crate) struct Store {
    engine: Model,
    cache_bytes: usize,
    random: Random,
    /// The snapshot that the engine was loaded from. A leader may send one before its history is committed.
    loaded: Zxid,
    /// The zxids of the batches that the replica has written.
    written: BTreeSet<Zxid>,
    /// Fetches in progress, and whether each has already read from the engine.
    fetches: Vec<(Fetch, bool)>,
}

fn load_subtree(loader: &mut Loader, tree: &DataTree, path: &str) {
    let znode = tree.get(path).expect("a child is found by its path");
    loader.znode(path, znode.data().as_deref(), AclId::OPEN, znode.stat_fields()).expect("a sound znode");
    znode.child_names().iter().for_each(|name| load_subtree(loader, tree, &format!("{path}/{name}")));
}

impl Store {
    pub(crate) fn new(seed: u64) -> Self {
        let (engine, mut random) = (Model::default(), Random::new(seed));
        let mut loader = Loader::new(Arc::new(engine.clone()));
        loader.predefined();
        loader.finish(Zxid::ZERO, false).expect("a sound tree");
        let cache_bytes = random.pick(&[0, 0, 3000, 1 << 20]).expect("there are some");
        Self { engine, cache_bytes, random, loaded: Zxid::ZERO, written: BTreeSet::new(), fetches: Vec::new() }
    }

    /// The zxid of the engine's last batch.
    pub(crate) fn zxid(&self) -> Zxid {
        Head::read(&self.engine).expect("every batch has the head").zxid
    }

    /// Drops a random number of the newest unflushed batches.
    pub(crate) fn crash(&mut self) {
        self.engine = self.engine.crashed(self.random.next());
        self.fetches.clear();
    }

    pub(crate) fn install(&mut self, (tree, sessions): &State) {
        (self.engine, self.loaded) = (Model::default(), tree.last_zxid());
        let mut loader = Loader::new(Arc::new(self.engine.clone()));
        sessions.iter().for_each(|&(id, timeout_ms)| loader.session(id, timeout_ms));
        load_subtree(&mut loader, tree, "");
        assert_eq!(loader.finish(self.loaded, false).expect("a sound tree").digest, tree.digest(), "a loaded store has the tree's digest");
    }

    /// Opens the engine's state, and replays the later txns up to `to` into the in-memory layer.
    pub(crate) fn state(&self, history: &History, to: Zxid) -> State {
        let options = DiskOptions { seed: 1, rules: OwnerRules::default(), digest_enabled: true, cache_bytes: self.cache_bytes };
        let (mut tree, sessions) = DataTree::open(Arc::new(self.engine.clone()), options).expect("a sound store");
        let (mut sessions, from) = (BTreeMap::from_iter(sessions), tree.last_zxid());
        for (_, payload) in history.iter().filter(|(zxid, _)| from < *zxid && *zxid <= to) {
            let txn = Txn::decode(payload).expect("a txn");
            match &txn.body {
                Body::CreateSession(created) => _ = sessions.insert(SessionId(txn.header.client_id), created.time_out),
                Body::CloseSession(_) => _ = sessions.remove(&SessionId(txn.header.client_id)),
                _ => {}
            }
            tree.apply(&txn, &mut ());
        }
        (tree, sessions.into_iter().collect())
    }

    /// Does what other threads do between two turns of the replica.
    pub(crate) fn between_turns(&mut self, tree: &mut DataTree) {
        match self.random.between(0, 199) {
            0 => self.engine.flush(),
            1..4 => self.engine.set_refusing(self.random.chance(30)),
            4..8 => self.engine.set_cold(self.random.chance(50)),
            8..30 => _ = tree.write_layer(),
            30..40 => self.begin_fetch(tree),
            40..62 => self.continue_fetch(tree),
            _ => {}
        }
        self.written.extend(Some(self.zxid()).filter(|zxid| *zxid != self.loaded));
    }

    fn begin_fetch(&mut self, tree: &DataTree) {
        let (mut fetch, path) = (Fetch::default(), requests::read(&mut self.random).path);
        tree.need(&path, self.random.pick(&[Need::Stat, Need::Data, Need::Children, Need::Vacancy]).expect("there are some"), &mut fetch);
        self.fetches.push((fetch, false));
    }

    fn continue_fetch(&mut self, tree: &mut DataTree) {
        if self.fetches.is_empty() {
            return;
        }
        let (mut fetch, has_run) = self.fetches.swap_remove(self.random.between(0, self.fetches.len() as i64 - 1) as usize);
        if has_run {
            return tree.admit(fetch);
        }
        fetch.run();
        self.fetches.push((fetch, true));
    }

    /// Checks the engine and the tree over it against the final history. Returns the number of batches that were checked.
    pub(crate) fn check(&self, tree: &DataTree, history: &History) -> usize {
        // Skip zxids with counter 0, which mark the start of an epoch and have no txn.
        for written in self.written.iter().filter(|zxid| zxid.epoch().zxid() != **zxid) {
            assert!(
                history.binary_search_by_key(written, |(zxid, _)| *zxid).is_ok(),
                "the engine got {written}, which was never committed"
            );
        }
        let head = tree.freeze().expect("a disk store").verify().expect("the records add up");
        assert_eq!(head.digest, tree.digest(), "the records have the tree's digest");
        self.written.len()
    }
}
