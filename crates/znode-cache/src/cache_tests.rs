//! Tests the cache against a model of a server, which has one-time watches and delivers events before later responses.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::snapshot::{Content, Entries, Replaced};

#[derive(Clone, Default)]
struct ModelZnode {
    data: Vec<u8>,
    mzxid: i64,
    pzxid: i64,
    is_denied: bool,
}

type ModelTree = BTreeMap<String, ModelZnode>;

#[derive(Clone, Debug)]
enum ModelWrite {
    /// Sets a znode's data, or creates the znode if its parent exists.
    Put(String, usize),
    CreateDenied(String),
    Allow(String),
    DeleteAll(String),
}

#[derive(Default)]
struct ModelServer {
    tree: ModelTree,
    zxid: i64,
    /// A watch on a missing znode counts as a data watch.
    watches: BTreeSet<Key>,
    events: VecDeque<Event>,
}

fn children_in<'a>(tree: &'a ModelTree, parent: &'a str) -> impl Iterator<Item = &'a String> {
    tree.keys().filter(move |path| *path != "/" && parent_of(path) == parent)
}

fn entry_in(tree: &ModelTree, (path, part): &Key) -> Entry {
    let Some(znode) = tree.get(path) else { return Ok(None) };
    let content = match part {
        _ if znode.is_denied => return Err("denied".to_owned()),
        Part::Data => Content { data: znode.data.clone(), zxid: znode.mzxid, ..Content::default() },
        Part::Names => {
            let names = children_in(tree, path).map(|child| child.rsplit('/').next().unwrap().to_owned()).collect();
            Content { names, zxid: znode.pzxid, ..Content::default() }
        }
    };
    Ok(Some(Arc::new(content)))
}

impl ModelServer {
    fn fire(&mut self, change: Change, path: &str, parts: &[Part]) {
        if parts.iter().filter(|part| self.watches.remove(&(path.to_owned(), **part))).count() > 0 {
            self.events.push_back(Event::Changed { change, path: path.to_owned() });
        }
    }

    fn fire_parent(&mut self, path: &str) {
        self.tree.get_mut(parent_of(path)).unwrap().pzxid = self.zxid;
        self.fire(Change::Children, parent_of(path), &[Part::Names]);
    }

    fn create(&mut self, path: &str, bytes: usize, is_denied: bool) {
        if self.tree.contains_key(parent_of(path)) && !self.tree.contains_key(path) {
            self.tree.insert(path.to_owned(), ModelZnode { data: vec![0; bytes], mzxid: self.zxid, pzxid: self.zxid, is_denied });
            self.fire(Change::Created, path, &[Part::Data]);
            self.fire_parent(path);
        }
    }

    fn write(&mut self, write: &ModelWrite) {
        self.zxid += 1;
        match write {
            ModelWrite::Put(path, bytes) => {
                let Some(znode) = self.tree.get_mut(path) else { return self.create(path, *bytes, false) };
                znode.data = vec![0; *bytes];
                znode.mzxid = self.zxid;
                self.fire(Change::Data, path, &[Part::Data]);
            }
            ModelWrite::CreateDenied(path) => self.create(path, 0, true),
            ModelWrite::Allow(path) => self.tree.get_mut(path).into_iter().for_each(|znode| znode.is_denied = false),
            ModelWrite::DeleteAll(root) => {
                let below = self.tree.keys().rev().filter(|path| *path != "/" && path.starts_with(root));
                for path in below.cloned().collect::<Vec<_>>() {
                    self.tree.remove(&path);
                    self.fire(Change::Deleted, &path, &[Part::Data, Part::Names]);
                    self.fire_parent(&path);
                }
            }
        }
    }

    fn read(&mut self, key: &Key) -> Entry {
        let entry = entry_in(&self.tree, key);
        self.watches.extend(entry.as_ref().ok().map(|found| (key.0.clone(), if found.is_some() { key.1 } else { Part::Data })));
        entry
    }
}

/// A cache between a server and a subscriber.
#[derive(Default)]
struct CacheRig {
    server: ModelServer,
    cache: Cache,
    snapshot: Entries,
}

impl CacheRig {
    fn new(wants: &[Want]) -> Self {
        let mut rig = Self::default();
        rig.server.tree.insert("/".to_owned(), ModelZnode::default());
        rig.cache.want(wants.iter().cloned().collect());
        rig
    }

    /// Caches a tree in which `/shop` has `children` children of `bytes` bytes.
    fn shop(wants: &[Want], children: usize, bytes: usize) -> Self {
        let mut rig = Self::new(wants);
        rig.put("/shop", 0);
        (0..children).for_each(|number| rig.put(&format!("/shop/{number}"), bytes));
        rig.settle();
        rig
    }

    fn put(&mut self, path: &str, bytes: usize) {
        self.server.write(&ModelWrite::Put(path.to_owned(), bytes));
    }

    fn deliver(&mut self, count: usize) {
        for event in std::iter::from_fn(|| self.server.events.pop_front()).take(count) {
            self.cache.forget(&event);
        }
    }

    /// Reads until the snapshot is complete. Returns the paths read, and the subscriber's changes.
    fn settle(&mut self) -> (Vec<String>, Replaced) {
        let mut paths = Vec::new();
        loop {
            self.deliver(usize::MAX);
            if let Some(changes) = self.cache.complete() {
                return (paths, self.snapshot.apply(changes));
            }
            for key in self.cache.batch() {
                self.cache.insert(&key, &self.server.read(&key), true);
                paths.push(key.0);
            }
        }
    }
}

fn event(change: Change, path: &str) -> Event {
    Event::Changed { change, path: path.to_owned() }
}

fn whole_shop() -> [Want; 1] {
    [Want::Tree("/shop".to_owned())]
}

#[test]
fn only_its_own_znodes_make_a_snapshot_incomplete() {
    let mut rig = CacheRig::shop(&[Want::Data("/shop".to_owned())], 1, 1);
    assert!(!rig.cache.forget(&event(Change::Data, "/shop/0")) && !rig.cache.forget(&event(Change::Children, "/shop")));
    assert!(rig.cache.complete().is_some());
    for event in [event(Change::Data, "/shop"), event(Change::Deleted, "/shop"), Event::Missed] {
        assert!(rig.cache.forget(&event) && rig.cache.complete().is_none());
        assert_eq!(rig.settle(), (vec!["/shop".to_owned()], Vec::new()));
    }
}

#[test]
fn a_child_that_is_only_read_ahead_is_read_once() {
    let mut rig = CacheRig::shop(&[Want::Children("/shop".to_owned()), Want::Data("/shop/0".to_owned())], 2, 1);
    assert!(rig.snapshot.get(&("/shop/1".to_owned(), Part::Data)).is_some());
    rig.put("/shop/1", 2);
    assert!(rig.settle().0.is_empty());
    assert!(rig.snapshot.get(&("/shop/1".to_owned(), Part::Data)).is_none());
    rig.put("/shop/0", 2);
    rig.put("/shop/2", 2);
    assert_eq!(rig.settle().0, ["/shop", "/shop/0", "/shop/2"]);
}

#[test]
fn a_deleted_child_is_not_read_and_its_siblings_stay_cached() {
    let mut rig = CacheRig::shop(&whole_shop(), 3, 1);
    rig.server.write(&ModelWrite::DeleteAll("/shop/2".to_owned()));
    rig.deliver(1);
    assert_eq!(rig.cache.batch(), [("/shop".to_owned(), Part::Names)]);
    assert_eq!(rig.settle().0, ["/shop"]);
    assert_eq!(rig.snapshot.0.len(), 6);
    rig.server.write(&ModelWrite::DeleteAll("/shop".to_owned()));
    assert_eq!(rig.settle().0, ["/shop", "/shop"]);
    assert_eq!(rig.cache.znodes.len(), 1);
}

#[test]
fn a_subscriber_gets_only_the_entries_that_have_changed() {
    let mut rig = CacheRig::shop(&whole_shop(), 100, 1);
    rig.put("/shop/7", 2);
    assert_eq!(rig.settle().0, ["/shop/7"]);
    rig.put("/shop/8", 2);
    rig.cache.forget(&Event::Missed);
    assert_eq!(rig.settle().1.into_iter().map(|(key, _)| key).collect::<Vec<_>>(), [("/shop/8".to_owned(), Part::Data)]);
}

#[test]
fn a_read_for_another_subscription_is_used_only_with_its_acl() {
    let mut rig = CacheRig::new(&[Want::Data("/".to_owned()), Want::Acls]);
    let key = ("/".to_owned(), Part::Data);
    for has_acl in [false, true] {
        rig.cache.insert(&key, &rig.server.read(&key), has_acl);
        assert_eq!(rig.cache.complete().is_some(), has_acl);
    }
}

#[test]
fn a_busy_subtree_gets_a_limited_share_of_a_round() {
    for (children, bytes, share) in [(500, 1, BATCH_READS_MAX), (10, 1 << 20, 4)] {
        let mut rig = CacheRig::shop(&whole_shop(), children, bytes);
        (0..children).for_each(|number| rig.put(&format!("/shop/{number}"), bytes));
        rig.deliver(usize::MAX);
        assert_eq!(rig.cache.batch().len(), share);
    }
}

#[test]
fn successive_samples_visit_each_entry_once() {
    let mut rig = CacheRig::shop(&whole_shop(), 9, 1);
    for _ in 0..2 {
        let samples = [(); 3].map(|()| rig.cache.next_sample(8));
        assert_eq!(samples.each_ref().map(Vec::len), [8, 8, 4]);
        let expected = rig.snapshot.0.iter().map(|(key, entry)| (key.clone(), entry.clone().unwrap().map(|content| content.zxid)));
        assert_eq!(BTreeMap::from_iter(samples.concat()), expected.collect());
    }
}

#[test]
fn the_memory_limit_applies_until_the_znodes_shrink() {
    let mut rig = CacheRig::shop(&whole_shop(), 2, BYTES_MAX / 2);
    assert!(rig.snapshot.tree().is_err_and(|why| why.starts_with("/shop/1: the watched znodes need more than")));
    rig.put("/shop/0", 1);
    assert!(rig.cache.forget_errors());
    rig.settle();
    assert!(rig.snapshot.tree().is_ok());
}

#[derive(Clone, Debug)]
enum ModelStep {
    Multi(Vec<ModelWrite>),
    /// Applies this many of the events that are on their way.
    Deliver(usize),
    /// Reads one batch. Each multi is committed before one of the reads.
    Round(Vec<Vec<ModelWrite>>),
    Subscribe(Vec<Want>),
    RetryErrors,
    Reconnect,
    /// The subscriber takes all published changes.
    Update,
}

fn any_path() -> impl Strategy<Value = String> {
    vec(prop_oneof![Just("a"), Just("b")], 0..4).prop_map(|names| format!("/{}", names.join("/")))
}

fn any_multi() -> impl Strategy<Value = Vec<ModelWrite>> {
    let write = prop_oneof![
        12 => (any_path(), 0..3_usize).prop_map(|(path, bytes)| ModelWrite::Put(path, bytes)),
        1 => any_path().prop_map(ModelWrite::CreateDenied),
        2 => any_path().prop_map(ModelWrite::Allow),
        2 => any_path().prop_map(ModelWrite::DeleteAll),
    ];
    vec(write, 0..5)
}

fn any_wants() -> impl Strategy<Value = Vec<Want>> {
    let kinds = [Want::Data, Want::Names, Want::Children, Want::Tree];
    vec((0..kinds.len(), any_path()).prop_map(move |(kind, path)| kinds[kind](path)), 1..5)
}

fn any_step() -> impl Strategy<Value = ModelStep> {
    prop_oneof![
        5 => any_multi().prop_map(ModelStep::Multi),
        4 => (0..4_usize).prop_map(ModelStep::Deliver),
        4 => vec(any_multi(), 0..3).prop_map(ModelStep::Round),
        12 => Just(ModelStep::Round(Vec::new())),
        2 => any_wants().prop_map(ModelStep::Subscribe),
        1 => Just(ModelStep::RetryErrors),
        1 => Just(ModelStep::Reconnect),
        3 => Just(ModelStep::Update),
    ]
}

/// Builds a snapshot of `tree` from nothing. Returns each entry, and whether it is needed or only read ahead. The entries in `errors` count
/// as failed, because no watch reports the end of a failure.
fn rebuild(tree: &ModelTree, wants: &Wants, errors: &BTreeSet<Key>) -> BTreeMap<Key, (Entry, bool)> {
    let read = |key: &Key| if errors.contains(key) { Err("denied".to_owned()) } else { entry_in(tree, key) };
    let mut entries = BTreeMap::new();
    let mut pending = Vec::from_iter(wants.iter().cloned());
    while let Some(want) = pending.pop() {
        let children = |path: &String| {
            let is_listed = read(&(path.clone(), Part::Names)).is_ok();
            children_in(tree, path).filter(|_| is_listed).cloned().collect::<Vec<_>>()
        };
        let key = match want {
            Want::Data(path) => (path, Part::Data),
            Want::Names(path) => (path, Part::Names),
            Want::Children(path) => {
                for key in children(&path).into_iter().map(|child| (child, Part::Data)) {
                    entries.entry(key.clone()).or_insert((read(&key), false));
                }
                (path, Part::Names)
            }
            Want::Tree(path) => {
                pending.extend(children(&path).into_iter().map(Want::Tree).chain([Want::Data(path.clone())]));
                (path, Part::Names)
            }
            Want::View(_) | Want::Acls => continue,
        };
        entries.insert(key.clone(), (read(&key), true));
    }
    entries
}

fn is_snapshot_of(snapshot: &Entries, tree: &ModelTree, wants: &Wants, errors: &BTreeSet<Key>) -> bool {
    let expected = rebuild(tree, wants, errors);
    let is_equal = |(key, (entry, is_needed)): (&Key, &(Entry, bool))| snapshot.0.get(key).map_or(!is_needed, |found| found == entry);
    expected.iter().all(is_equal) && snapshot.0.keys().all(|key| expected.contains_key(key))
}

/// Runs the steps of the mirror thread and of a subscriber that skips snapshots.
#[derive(Default)]
struct ModelRun {
    rig: CacheRig,
    /// The server's states since its last response. A complete snapshot must equal one of them.
    states: Vec<ModelTree>,
    published: ChangeSet,
    /// The wants and the possible states of the last published snapshot.
    expected: Option<(Wants, Vec<ModelTree>)>,
}

impl ModelRun {
    fn commit(&mut self, multi: &[ModelWrite]) {
        multi.iter().for_each(|write| self.rig.server.write(write));
        self.states.push(self.rig.server.tree.clone());
    }

    fn round(&mut self, multis: &[Vec<ModelWrite>]) {
        let batch = self.rig.cache.batch();
        for (number, key) in batch.iter().enumerate() {
            multis.get(number).into_iter().for_each(|multi| self.commit(multi));
            self.rig.cache.insert(key, &self.rig.server.read(key), true);
        }
        if !batch.is_empty() {
            self.rig.deliver(usize::MAX);
            self.states = vec![self.rig.server.tree.clone()];
        }
        if let Some(changes) = self.rig.cache.complete() {
            self.published.append(changes);
            self.expected = Some((self.rig.cache.wants().clone(), self.states.clone()));
        }
    }

    fn update(&mut self) {
        let snapshot = &mut self.rig.snapshot;
        let before = snapshot.0.clone();
        let replaced: BTreeMap<_, _> = snapshot.apply(std::mem::take(&mut self.published)).into_iter().collect();
        let changed = before.keys().chain(snapshot.0.keys()).filter(|key| before.get(*key) != snapshot.0.get(*key));
        assert_eq!(replaced, changed.map(|key| (key.clone(), before.get(key).cloned())).collect());
        let Some((wants, states)) = &self.expected else { return };
        let errors = snapshot.0.iter().filter(|(_, entry)| entry.is_err()).map(|(key, _)| key.clone()).collect();
        assert!(states.iter().any(|tree| is_snapshot_of(snapshot, tree, wants, &errors)), "{:?}", snapshot.0);
    }

    fn step(&mut self, step: &ModelStep) {
        match step {
            ModelStep::Multi(multi) => self.commit(multi),
            ModelStep::Deliver(count) => self.rig.deliver(*count),
            ModelStep::Round(multis) => self.round(multis),
            ModelStep::Subscribe(wants) => drop(self.rig.cache.want(wants.iter().cloned().collect())),
            ModelStep::RetryErrors => _ = self.rig.cache.forget_errors(),
            ModelStep::Reconnect => {
                self.rig.server.watches.clear();
                self.rig.server.events.clear();
                self.rig.cache.forget(&Event::Missed);
            }
            ModelStep::Update => self.update(),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_snapshot_equals_a_full_rebuild(wants in any_wants(), steps in vec(any_step(), 0..120)) {
        let mut run = ModelRun { rig: CacheRig::new(&wants), ..ModelRun::default() };
        run.commit(&[]);
        steps.iter().for_each(|step| run.step(step));
        run.update();
        let rig = &mut run.rig;
        rig.cache.forget_errors();
        rig.settle();
        prop_assert!(is_snapshot_of(&rig.snapshot, &rig.server.tree, rig.cache.wants(), &BTreeSet::new()));
        rig.cache.want(Wants::default());
        rig.settle();
        prop_assert!(rig.snapshot.0.is_empty() && rig.cache.znodes.is_empty() && rig.cache.bytes == 0);
    }
}
