//! Model tests of the suggested undo command. Applications write while other sessions delete, and the undo must restore only the znodes
//! that those sessions deleted.
//!
//! `UNDO_CASES=10000` sets the number of seeds, and `UNDO_SEED=7` runs one and prints its txns.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;

use super::undo::UndoScope;
use crate::history::records::ReportRecord;
use crate::history::removed::Removed;
use crate::history::report::{self, ReportQuery};
use crate::history::{HistorySource, Moment, Subtree, TxnVisitor};
use crate::ids::Zxid;
use crate::proto::op_code::OpCode;
use crate::proto::open_acl;
use crate::proto::path::is_within;
use crate::proto::records::data::{Acl, Stat, StatPersisted};
use crate::proto::records::txn::{CloseSessionTxn, CreateSessionTxn, CreateTxn, DeleteTxn, SetAclTxn, SetDataTxn};
use crate::proto::txn::{self, Body, TxnHeader};
use crate::shell::subtree::restore::PresentZnode;
use crate::storage::{Restore, Sections, SnapshotVisitor};

/// The top-level paths of the three applications, which use the sessions 1 to 3.
const HOMES: [&str; 3] = ["/kafka", "/shop", "/shop2"];
const UNDO_SESSION: i64 = 9;
/// Sessions with this id or a higher one make the accidental deletions.
const CULPRIT: i64 = 0x100;

#[derive(Clone, PartialEq, Debug, Default)]
struct Znode {
    data: Vec<u8>,
    /// The permissions of the znode's only ACL entry.
    perms: i32,
    owner: i64,
    counter: i32,
}

type Tree = BTreeMap<String, Znode>;

/// A tree with its log, and one snapshot.
#[derive(Default)]
struct World {
    tree: Tree,
    log: Vec<Vec<u8>>,
    now_ms: i64,
    snapshot: (usize, Tree),
    /// The accidentally deleted znodes that no application has recreated. The undo must restore them.
    owed: Tree,
    /// The paths of all accidentally deleted znodes, except ephemeral ones.
    lost: BTreeSet<String>,
}

fn parent(path: &str) -> &str {
    &path[..path.rfind('/').unwrap_or(0).max(1)]
}

fn acl(perms: i32) -> Option<Vec<Acl<'static>>> {
    Some(vec![Acl { perms, ..open_acl::entry() }])
}

impl HistorySource for World {
    fn rebuild(&mut self, moment: Moment, target: &mut Subtree) -> Result<Zxid, String> {
        let (mut count, tree) = self.snapshot.clone();
        target.reset(true);
        if moment.excludes(Zxid(count as i64), 0) {
            return Err("it is purged".to_owned());
        }
        (0..32).try_for_each(|perms| target.acl(perms.into(), vec![(perms, Some("world".into()), Some("anyone".into()))]))?;
        for (path, Znode { data, perms, owner, counter }) in tree {
            let stat = StatPersisted { ephemeral_owner: owner, cversion: counter, ..StatPersisted::default() };
            target.znode(&path, Some(&data), perms.into(), stat)?;
        }
        target.snapshot_loaded(Zxid(count as i64), Sections { digest: None, last_zxid: None });
        while count < self.log.len() && !moment.excludes(Zxid(count as i64 + 1), 0) {
            target.txn(Zxid(count as i64 + 1), &self.log[count])?;
            count += 1;
        }
        Ok(Zxid(count as i64))
    }

    fn follow(&mut self, first: Zxid, txn: &mut TxnVisitor<'_>) -> Result<(), String> {
        self.log[first.0 as usize - 1..].iter().map(|payload| txn(payload)).find(|more| *more != Ok(true)).transpose().map(drop)
    }

    fn replay(&mut self, _: Option<i64>, txn: &mut dyn FnMut(&[u8])) -> Result<Vec<String>, String> {
        self.log[self.snapshot.0..].iter().for_each(|payload| txn(payload));
        Ok(Vec::new())
    }
}

impl World {
    fn new() -> Self {
        let tree = Tree::from([("/".to_owned(), Znode::default())]);
        Self { snapshot: (0, tree.clone()), tree, ..Self::default() }
    }

    fn append(&mut self, client_id: i64, op: OpCode, body: &Body<'_>) {
        self.now_ms += 1;
        let header = TxnHeader { client_id, cxid: 1, zxid: self.log.len() as i64 + 1, time: self.now_ms, type_: op.0 };
        if std::env::var_os("UNDO_SEED").is_some() {
            println!("{:#x} by {client_id:#x}: {body:?}", header.zxid);
        }
        self.log.push(txn::encode(&header, body, None));
    }

    fn below(&self, root: &str) -> Vec<String> {
        self.tree.keys().filter(|path| is_within(path, root) && *path != "/").cloned().collect()
    }

    fn has_children(&self, path: &str) -> bool {
        let prefix = format!("{path}/");
        self.tree.range(prefix.clone()..).next().is_some_and(|(next, _)| next.starts_with(&prefix))
    }

    /// Returns false if a server would reject the create.
    fn create(&mut self, session: i64, path: &str, znode: Znode) -> bool {
        if self.tree.contains_key(path) || self.tree.get(parent(path)).is_none_or(|parent| parent.owner != 0) {
            return false;
        }
        self.tree.entry(parent(path).to_owned()).or_default().counter += 1;
        let (data, parent_c_version) = (Some(znode.data.clone().into()), self.tree[parent(path)].counter);
        let body = CreateTxn { path: Some(path.into()), data, acl: acl(znode.perms), ephemeral: znode.owner != 0, parent_c_version };
        self.append(session, OpCode::CREATE, &Body::Create(body));
        self.tree.insert(path.to_owned(), Znode { counter: 0, ..znode });
        if session != UNDO_SESSION {
            self.owed.remove(path);
        }
        true
    }

    /// Returns a znode with unique data.
    fn fresh(&self) -> Znode {
        Znode { data: self.log.len().to_string().into(), perms: 31, ..Znode::default() }
    }

    fn plant(&mut self, session: i64, paths: &[&str]) {
        paths.iter().for_each(|path| _ = self.create(session, path, self.fresh()));
    }

    /// Deletes `paths` in one txn, skipping those that a server would refuse to delete.
    fn delete(&mut self, session: i64, paths: &[impl AsRef<str>]) {
        let mut parts = Vec::new();
        for path in paths.iter().map(AsRef::as_ref) {
            let Some(znode) = self.tree.get(path).filter(|_| !self.has_children(path)).cloned() else { continue };
            self.tree.remove(path);
            parts.push((OpCode::DELETE, Body::Delete(DeleteTxn { path: Some(path.to_owned().into()) })));
            if session >= CULPRIT && znode.owner == 0 {
                self.owed.insert(path.to_owned(), znode);
                self.lost.insert(path.to_owned());
            }
        }
        match &parts[..] {
            [] => {}
            [(op, body)] => self.append(session, *op, body),
            _ => self.append(session, OpCode::MULTI, &Body::Multi(parts)),
        }
    }

    fn delete_all(&mut self, session: i64, root: &str) {
        self.below(root).iter().rev().for_each(|path| self.delete(session, &[path]));
    }

    fn open(&mut self, session: i64) {
        self.append(session, OpCode::CREATE_SESSION, &Body::CreateSession(CreateSessionTxn { time_out: 30_000 }));
    }

    fn close(&mut self, session: i64) {
        let owned = self.tree.extract_if(.., |_, znode| znode.owner == session).map(|(path, _)| Some(path.into())).collect();
        self.append(session, OpCode::CLOSE_SESSION, &Body::CloseSession(Some(CloseSessionTxn { paths2_delete: Some(owned) })));
    }

    /// Performs one random operation as one of the applications.
    fn work(&mut self, random: &mut Rng) {
        let session = random.i64(1..=3);
        let home = HOMES[session as usize - 1];
        let Some(path) = random.choice(self.below(home)) else { return self.plant(session, &[home]) };
        let (fresh, child) = (self.fresh(), format!("{path}/{}", random.char('a'..='c')));
        match random.u8(..20) {
            0..6 => {
                let body = SetDataTxn { path: Some(path.clone().into()), data: Some(fresh.data.clone().into()), version: 1 };
                self.append(session, OpCode::SET_DATA, &Body::SetData(body));
                self.tree.entry(path).or_default().data = fresh.data;
            }
            6..8 => {
                let perms = random.i32(1..32);
                self.append(
                    session,
                    OpCode::SET_ACL,
                    &Body::SetAcl(SetAclTxn { path: Some(path.clone().into()), acl: acl(perms), version: 1 }),
                );
                self.tree.entry(path).or_default().perms = perms;
            }
            8..14 => _ = self.create(session, &child, fresh),
            14 => _ = self.create(session, &child, Znode { owner: session, ..fresh }),
            15..17 => _ = self.create(session, &format!("{path}/q-{:010}", self.tree[&path].counter), fresh),
            17 | 18 => self.delete(session, &[path]),
            _ => self.close(session),
        }
    }

    /// Deletes all or part of some random subtrees, in one or many sessions, while the applications keep writing.
    fn accident(&mut self, random: &mut Rng) {
        let (mut session, is_scripted, is_partial) = (CULPRIT, random.u8(..3) == 0, random.u8(..3) == 0);
        for _ in 0..random.u8(1..=5) {
            let root = if random.bool() { random.choice(self.below("/")) } else { random.choice(HOMES).map(str::to_owned) };
            let mut paths = self.below(root.as_deref().unwrap_or("/"));
            random.shuffle(&mut paths);
            paths.sort_by_key(|path| std::cmp::Reverse(path.matches('/').count()));
            paths.truncate(if is_partial { random.usize(..=paths.len()) } else { usize::MAX });
            for batch in paths.chunks(random.usize(1..5)) {
                self.delete(session, batch);
                (0..random.u8(..3)).for_each(|_| self.work(random));
                self.now_ms += if random.u8(..40) == 0 { 31_000 } else { 0 };
                if is_scripted && random.bool() {
                    self.close(session);
                    session += 1;
                    self.open(session);
                }
            }
        }
    }

    fn history(&mut self, path: &str, lists_routine: bool, limit: usize) -> ReportRecord {
        let query = ReportQuery { path: path.to_owned(), is_recursive: false, since_ms: None, limit };
        let mut report = report::collect(self, &query, lists_routine).expect("readable");
        report.add_undo_commands("--config zoo.cfg");
        report
    }

    /// Simulates a printed undo command that is killed after `writes_max` writes. Returns the number of writes that it planned.
    fn undo(&mut self, command: &str, writes_max: usize) -> usize {
        let words: Vec<_> = command.split(' ').collect();
        let ["paddock", "undo", path, "--deletion", id, ref rest @ ..] = words[..] else { panic!("{command}") };
        let removed = Removed::find(self, path, &id.parse().expect("a deletion"), usize::MAX).expect("in the history");
        let removed = Removed::from_json(&serde_json::from_str(&removed.to_json()).expect("JSON")).expect("as it was written");
        let deleted = UndoScope::of(removed, rest.contains(&"--again")).deleted;
        let present = deleted.paths().into_iter().filter_map(|path| {
            let znode = self.tree.get(path)?;
            let stat = Stat { ephemeral_owner: znode.owner, cversion: 2 * znode.counter, ..Stat::default() };
            let has_past_data = deleted.znodes.get(path).is_some_and(|past| past.data.as_ref() == Some(&znode.data));
            Some((path.to_owned(), PresentZnode { stat, has_past_data, acl: Vec::new() }))
        });
        let (plan, _) = deleted.plan(present.collect(), true).expect("a plan");
        let writes: Vec<_> = plan.writes().collect();
        for (index, (path, op)) in writes.iter().enumerate().take(writes_max) {
            let past = &deleted.znodes[path];
            if *op == "counter" {
                let children = writes[index..].iter().filter(|(child, op)| *op == "create" && parent(child) == path).count();
                self.tree.get_mut(path).expect("there").counter = past.counter - children as i32;
                continue;
            }
            let znode = Znode { data: past.data.clone().expect("data"), perms: past.acl[0].perms, ..Znode::default() };
            assert!(*op == "create" && self.create(UNDO_SESSION, path, znode), "{op} {path}");
        }
        writes.len()
    }

    /// Returns the undo commands that `history /` prints for the accidental deletions, in the printed order.
    fn commands(&mut self) -> Vec<String> {
        let is_culprit = |session: &str| session.len() >= format!("{CULPRIT:#x}").len();
        let all = self.history("/", true, usize::MAX);
        // Deleting queue items in order counts as routine for any session, so only --all lists such a deletion.
        let is_hidden = all.deletions.iter().any(|entry| is_culprit(&entry.session) && entry.what.is_sequential && entry.what.is_routine);
        let report = if is_hidden { all } else { self.history("/", false, usize::MAX) };
        report.deletions.into_iter().rev().filter(|entry| is_culprit(&entry.session)).map(|entry| entry.what.undo).collect()
    }
}

/// Runs one seed, and returns the number of znodes that the undo had to restore.
fn run(seed: u64) -> usize {
    let (mut world, random) = (World::new(), &mut Rng::with_seed(seed));
    (0..random.usize(20..120)).for_each(|_| world.work(random));
    if random.bool() {
        world.snapshot = (world.log.len(), world.tree.clone());
    }
    (0..random.usize(..20)).for_each(|_| world.work(random));
    world.accident(random);
    (0..random.usize(..30)).for_each(|_| world.work(random));
    let (before, commands) = (world.tree.clone(), world.commands());
    for command in &commands {
        world.undo(command, random.usize(..8));
        world.undo(command, usize::MAX);
    }
    for (path, old) in &before {
        let now = world.tree.get(path).map(|now| (&now.data, now.perms, now.owner));
        assert_eq!(now, Some((&old.data, old.perms, old.owner)), "seed {seed}: {path} has changed");
    }
    let has_space = |path: &str| !before.iter().any(|(above, znode)| znode.owner != 0 && is_within(path, above));
    for (path, old) in world.owed.iter().filter(|(path, _)| has_space(path)) {
        let now = world.tree.get(path).map(|now| (&now.data, now.perms, now.counter.min(old.counter)));
        assert_eq!(now, Some((&old.data, old.perms, old.counter)), "seed {seed}: {path} is not back after {commands:?}");
    }
    for path in world.tree.keys().filter(|path| !before.contains_key(*path)) {
        assert!(world.lost.iter().any(|lost| is_within(lost, path)), "seed {seed}: {path} was created");
    }
    assert!(commands.iter().all(|command| world.undo(command, usize::MAX) == 0), "seed {seed}: a second run writes");
    world.owed.len()
}

#[test]
fn the_printed_undo_command_restores_exactly_the_deleted_znodes() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    let seeds = number("UNDO_SEED").map_or(0..number("UNDO_CASES").unwrap_or(150), |seed| seed..seed + 1);
    let (cases, znodes) = (seeds.end - seeds.start, seeds.map(run).sum::<usize>());
    println!("{znodes} znodes came back in {cases} cases");
    assert!(cases == 1 || znodes as u64 > cases);
}

fn paths(report: &ReportRecord) -> Vec<&str> {
    report.deletions.iter().map(|entry| entry.what.path.as_str()).collect()
}

fn jobs(world: &mut World, numbers: std::ops::Range<u32>) {
    for job in numbers.map(|number| format!("/jobs/{number}")) {
        world.plant(1, &["/jobs", &job, &format!("{job}/a"), &format!("{job}/b")]);
        world.delete_all(1, &job);
    }
}

#[test]
fn an_accidental_deletion_is_distinguished_from_routine_deletions() {
    let mut world = World::new();
    world.plant(1, &["/settings", "/settings/db", "/jobs", "/jobs/live", "/jobs/live/a", "/queue", "/single"]);
    jobs(&mut world, 0..20);
    world.delete_all(CULPRIT, "/settings");
    world.delete_all(CULPRIT + 1, "/jobs/live");
    world.delete_all(CULPRIT + 2, "/single");
    jobs(&mut world, 20..40);
    for item in (0..9).map(|number| format!("/queue/q-{number:010}")) {
        world.plant(1, &[&item]);
        world.delete(2, &[item]);
        world.create(3, "/lock", Znode { owner: 3, ..Znode::default() });
        world.delete(3, &["/lock"]);
    }
    let report = world.history("/", false, 20);
    assert_eq!((paths(&report), report.omitted_deletions), (vec!["/settings", "/jobs/live", "/single"], 0));
    let routines: Vec<_> = report.routines.iter().map(|routine| (routine.path.as_str(), routine.times, routine.count)).collect();
    assert_eq!(routines, [("/queue", 1, 9), ("/jobs", 40, 120)]);
    let (few, all) = (world.history("/", false, 1), world.history("/", true, 20));
    assert_eq!((paths(&few), few.omitted_deletions, all.omitted_deletions), (vec!["/single"], 2, 24));
    assert_eq!(paths(&world.history("/jobs/7", false, 20)), ["/jobs/7"], "what is asked for is never routine");
}

#[test]
fn a_large_deletion_by_an_application_and_a_wiped_queue_are_not_routine() {
    let mut world = World::new();
    jobs(&mut world, 0..5);
    world.plant(1, &["/jobs/large", "/queue"]);
    (0..40).for_each(|number| world.plant(1, &[&format!("/jobs/large/{number}"), &format!("/queue/q-{number:010}")]));
    world.delete_all(1, "/jobs/large");
    world.delete(CULPRIT, &Vec::from_iter(world.below("/queue").into_iter().skip(1).rev()));
    assert_eq!(paths(&world.history("/", false, 20)), ["/jobs/large", "/queue"]);
}

#[test]
fn a_cleanup_job_is_routine_only_if_it_recurs() {
    for (pause_ms, expected) in [(3_600_000, vec![]), (1_000, vec!["/jobs"])] {
        let mut world = World::new();
        for (session, job) in (CULPRIT..).zip(["/jobs/a", "/jobs/b", "/jobs/c", "/jobs/d", "/jobs/e"]) {
            world.plant(1, &["/jobs", job]);
            world.open(session);
            world.delete_all(session, job);
            world.close(session);
            world.now_ms += pause_ms;
        }
        assert_eq!(paths(&world.history("/", false, 20)), expected);
    }
}

#[test]
fn a_deletion_by_an_older_session_is_not_attributed_to_a_script() {
    let mut world = World::new();
    world.plant(1, &["/app", "/app/own", "/app/a", "/app/b", "/app/c", "/app/d"]);
    world.delete(2, &["/app/own"]);
    for (session, path) in (CULPRIT..).zip(["/app/a", "/app/b", "/app/c", "/app/d"]) {
        world.open(session);
        world.delete(session, &[path]);
    }
    assert_eq!(paths(&world.history("/", false, 20)), ["/app/own", "/app"]);
}

#[test]
fn a_few_top_level_paths_are_undone_separately_and_many_together() {
    for (roots, expected) in [(&["/test", "/shop"][..], &["/test", "/shop"][..]), (&["/a", "/b", "/c", "/d"], &["/"])] {
        let mut world = World::new();
        world.plant(1, roots);
        world.delete(CULPRIT, roots);
        assert_eq!(paths(&world.history("/", false, 20)).into_iter().collect::<BTreeSet<_>>(), expected.iter().copied().collect());
    }
}

#[test]
fn a_second_undo_does_not_recreate_items_consumed_since_the_first() {
    let mut world = World::new();
    world.plant(1, &["/app", "/app/job"]);
    world.delete_all(CULPRIT, "/app");
    let command = world.commands().remove(0);
    assert_eq!(world.undo(&command, usize::MAX), 2);
    world.delete(1, &["/app/job"]);
    assert_eq!(world.undo(&command, usize::MAX), 0);
    assert_eq!(world.undo(&format!("{command} --again"), usize::MAX), 1);
}
