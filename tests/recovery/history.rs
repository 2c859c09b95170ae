//! Expected history: the txns in their order, and the state after each of them.

use std::collections::BTreeMap;
use std::collections::hash_map::DefaultHasher;
use std::hash::{Hash, Hasher};

use bytes::Bytes;
use paddock::ids::{SessionId, Zxid};
use paddock::proto::txn::{Body, Txn};
use paddock::storage::put_signature;
use paddock::tree::data_tree::DataTree;
use paddock::tree::snapshot_walk::Walked;
use paddock::tree::stat::OwnerRules;
use paddock::zab::follows;

/// Hashes of a state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct State {
    /// The digest.
    pub digest: u64,
    /// A hash over every path with data, stat and ACL.
    pub tree: u64,
    /// A hash over the sessions with their timeouts.
    pub sessions: u64,
}

impl State {
    /// The state of a tree and its sessions.
    pub(crate) fn of(tree: &DataTree, sessions: impl Iterator<Item = (SessionId, i32)>) -> Self {
        let mut hasher = DefaultHasher::new();
        hash_below(tree, "", &mut hasher);
        let mut of_sessions = DefaultHasher::new();
        sessions.for_each(|session| session.hash(&mut of_sessions));
        Self { digest: tree.digest(), tree: hasher.finish(), sessions: of_sessions.finish() }
    }
}

fn hash_below(tree: &DataTree, path: &str, hasher: &mut DefaultHasher) {
    let znode = tree.get(path).expect("a child is found by its path");
    (path, znode.data(), znode.child_count()).hash(hasher);
    let stat = znode.stat_fields();
    (stat.czxid, stat.mzxid, stat.pzxid, stat.ctime, stat.mtime).hash(hasher);
    (stat.version, stat.cversion, stat.aversion, stat.ephemeral_owner).hash(hasher);
    for entry in znode.acl().entries() {
        (entry.perms, &entry.who.scheme, &entry.who.id).hash(hasher);
    }
    let mut names = znode.child_names();
    names.sort_unstable();
    for name in names {
        hash_below(tree, &format!("{path}/{name}"), hasher);
    }
}

/// These tests enable TTL znodes.
pub(crate) const RULES: OwnerRules = OwnerRules { extended_types: true, emulate_353: false };

/// All txns so far, and the state after each.
pub(crate) struct History {
    /// An empty payload is not a txn, but marks a snapshot zxid added by `stamp`.
    txns: Vec<(Zxid, Bytes)>,
    states: BTreeMap<Zxid, State>,
    tree: DataTree,
    sessions: BTreeMap<SessionId, i32>,
}

impl History {
    /// An empty history.
    pub(crate) fn new() -> Self {
        let tree = DataTree::new(1, RULES, true);
        let states = BTreeMap::from([(Zxid::ZERO, State::of(&tree, std::iter::empty()))]);
        Self { txns: Vec::new(), states, tree, sessions: BTreeMap::new() }
    }

    /// Appends a proposed txn, and records the resulting state.
    pub(crate) fn push(&mut self, zxid: Zxid, payload: &Bytes) {
        assert!(follows(self.last(), zxid), "{zxid} after {}", self.last());
        let txn = Txn::decode(payload).expect("our own txn");
        let session = SessionId(txn.header.client_id);
        match &txn.body {
            Body::CreateSession(created) => {
                self.sessions.insert(session, created.time_out);
            }
            Body::CloseSession(_) => {
                self.sessions.remove(&session);
            }
            _ => {}
        }
        self.tree.apply(&txn, &mut ());
        let state = State::of(&self.tree, self.sessions.iter().map(|(&id, &timeout_ms)| (id, timeout_ms)));
        self.states.insert(zxid, state);
        self.txns.push((zxid, payload.clone()));
    }

    /// The last txn.
    pub(crate) fn last(&self) -> Zxid {
        self.txns.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid)
    }

    /// Counts the txns after `zxid`.
    pub(crate) fn count_above(&self, zxid: Zxid) -> u64 {
        self.txns.iter().rev().take_while(|(other, _)| *other > zxid).count() as u64
    }

    /// Returns the zxids to which the history could be truncated: zero, and every zxid up to `last`.
    pub(crate) fn ends(&self, last: Zxid) -> Vec<Zxid> {
        let zxids = self.txns.iter().map(|(zxid, _)| *zxid).take_while(|zxid| *zxid <= last);
        std::iter::once(Zxid::ZERO).chain(zxids).collect()
    }

    /// Whether these are the last txns up to `last`.
    pub(crate) fn ends_with(&self, txns: &[(Zxid, Bytes)], last: Zxid) -> bool {
        let known = self.txns.iter().rev().filter(|(zxid, payload)| *zxid <= last && !payload.is_empty());
        known.take(txns.len()).eq(txns.iter().rev())
    }

    /// Returns the snapshot that a leader with this history would send.
    pub(crate) fn stream(&mut self) -> Vec<u8> {
        let sessions: Vec<(SessionId, i32)> = self.sessions.iter().map(|(&id, &timeout_ms)| (id, timeout_ms)).collect();
        stream(&mut self.tree, &sessions)
    }

    /// Gives the current state the zxid that begins a later epoch, as a ZooKeeper leader's snapshot does.
    pub(crate) fn stamp(&mut self, zxid: Zxid) {
        assert!(zxid > self.last(), "{zxid} after {}", self.last());
        let state = self.states[&self.last()];
        self.states.insert(zxid, state);
        self.txns.push((zxid, Bytes::new()));
    }

    /// The state after a txn.
    pub(crate) fn state(&self, zxid: Zxid) -> Option<State> {
        self.states.get(&zxid).copied()
    }

    /// The history up to a txn.
    pub(crate) fn up_to(&self, last: Zxid) -> Self {
        let mut beginning = Self::new();
        for (zxid, payload) in self.txns.iter().take_while(|(zxid, _)| *zxid <= last) {
            if payload.is_empty() { beginning.stamp(*zxid) } else { beginning.push(*zxid, payload) }
        }
        beginning
    }

    /// Discards the txns after `last`, which did not survive a crash.
    pub(crate) fn cut(&mut self, last: Zxid) {
        *self = self.up_to(last);
    }
}

/// A snapshot as a leader sends it.
pub(crate) fn stream(tree: &mut DataTree, sessions: &[(SessionId, i32)]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let walk = tree.begin_snapshot(sessions, &mut bytes).walk;
    while tree.continue_snapshot(&walk, bytes.len() + 100, &mut bytes) == Walked::More {}
    drop(tree.end_snapshot(&walk));
    put_signature(&mut bytes);
    bytes
}
