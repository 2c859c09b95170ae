//! Lists all watches, ephemeral znodes, quotas or sessions for monitoring commands, without blocking requests.
//!
//! Each list is copied in short steps, between which no lock is held. It is therefore not a snapshot: it contains every entry that exists
//! throughout, and may or may not contain an entry that is added or removed in the meantime.

use std::hash::Hash;
use std::sync::Arc;

use foldhash::HashMap;

use crate::admin::Word;
use crate::ids::{ConnectionId, SessionId};
use crate::replica::Shared;
use crate::server::node::Node;
use crate::session::SessionCell;
use crate::tree::quota::StatsTrack;
use crate::tree::scan::{BYTES_PER_UNIT, STEP_UNITS};
use crate::tree::store::{NodeId, ROOT};
use crate::tree::watch::{WatchTable, modes};

/// The work of copying one entry apart from its path, in the units of [`STEP_UNITS`].
const ENTRY_UNITS: usize = 8;
/// The approximate memory of a listed entry apart from its path.
const ENTRY_BYTES: usize = 48;
/// A listed path is in memory once as an entry, and twice while the response buffer grows.
const PATH_COPIES: usize = 3;

/// Concatenates the results of `step`, up to the first empty one.
fn in_steps<T>(step: impl FnMut() -> Vec<T>) -> impl Iterator<Item = T> {
    std::iter::repeat_with(step).take_while(|entries| !entries.is_empty()).flatten()
}

/// Takes as many paths and their values as fit into one step, and at least one.
fn one_step<T>(entries: impl Iterator<Item = (String, T)>) -> Vec<(String, T)> {
    let mut units = 0;
    let fits = |(path, _): &(String, T)| {
        let has_capacity = units < STEP_UNITS;
        units += ENTRY_UNITS + path.len() / BYTES_PER_UNIT;
        has_capacity
    };
    entries.take_while(fits).collect()
}

/// The data watches that one step has copied.
#[derive(Default)]
struct WatchStep {
    /// Each path with its number of entries in `slots`.
    paths: Vec<(String, usize)>,
    slots: Vec<u32>,
}

/// Copies the data watches from `next` on, which is a path's id and a slot, and advances `next`. Returns `None` at the end.
fn watch_step(watches: &WatchTable, next: &mut (u32, u32)) -> Option<WatchStep> {
    let most = STEP_UNITS / ENTRY_UNITS;
    let mut step = WatchStep::default();
    let mut watchers = Vec::new();
    let mut units = 0;
    while units < STEP_UNITS && next.0 < watches.path_id_end() {
        let path = watches.watchers_of(next.0, next.1, most, &mut watchers).unwrap_or_default();
        *next = watchers.get(most - 1).map_or((next.0 + 1, 0), |(last, _)| (next.0, last + 1));
        units += 1 + watchers.len() * ENTRY_UNITS + path.len() / BYTES_PER_UNIT;
        let before = step.slots.len();
        step.slots.extend(watchers.drain(..).filter(|(_, modes)| modes & modes::DATA_TABLE != 0).map(|(slot, _)| slot));
        if step.slots.len() > before {
            step.paths.push((path.to_owned(), step.slots.len() - before));
        }
    }
    (units > 0).then_some(step)
}

/// The paths with data watches, and their sessions. A path with many watches is listed in several parts.
fn data_watches(node: &Node) -> impl Iterator<Item = (String, Vec<SessionId>)> {
    let mut next = (0, 0);
    // Each connection is locked once, and not for each of its watches.
    let mut known: HashMap<ConnectionId, Option<SessionId>> = HashMap::with_capacity_and_hasher(node.table.len(), Default::default());
    let step = move || {
        let tree = node.shared.tree.read();
        let watches = node.shared.watches.lock();
        let WatchStep { paths, slots } = watch_step(&watches, &mut next)?;
        // Resolve the slots under the lock, because other connections may have them afterwards.
        let mut ids = node.table.ids_in_slots(&slots).into_iter();
        drop(watches);
        drop(tree);
        let mut session_of = |id: ConnectionId| *known.entry(id).or_insert_with(|| Some(node.table.get(id)?.session()?.id()));
        let resolve = |(path, count): (String, usize)| {
            let mut sessions = Vec::with_capacity(count);
            sessions.extend(ids.by_ref().take(count).filter_map(|id| session_of(id?)));
            (path, sessions)
        };
        Some(Vec::from_iter(paths.into_iter().map(resolve)))
    };
    std::iter::from_fn(step).flatten().filter(|(_, sessions)| !sessions.is_empty())
}

pub(super) fn watches_by_session(node: &Node) -> Vec<(SessionId, Vec<String>)> {
    grouped(data_watches(node).flat_map(|(path, sessions)| sessions.into_iter().map(move |session| (session, path.clone()))))
}

pub(super) fn watches_by_path(node: &Node) -> Vec<(String, Vec<SessionId>)> {
    sorted(data_watches(node).collect())
}

/// The ephemeral znodes, ordered by session.
pub(super) fn ephemerals(shared: &Shared) -> impl Iterator<Item = (SessionId, String)> {
    let mut from = (SessionId(i64::MIN), ROOT);
    let all = in_steps(move || {
        let tree = shared.tree.read();
        let entries = one_step(tree.ephemerals_from(from).map(|position| (tree.path(position.1), position)));
        from = entries.last().map_or(from, |&(_, (session, id))| (session, NodeId(id.0 + 1)));
        entries
    });
    all.map(|(path, (session, _))| (session, path))
}

/// The path, limits and usage of each quota.
pub(super) fn quotas(shared: &Shared) -> impl Iterator<Item = (String, (StatsTrack, StatsTrack))> {
    let mut after = String::new();
    let all = in_steps(move || {
        let tree = shared.tree.read();
        let copy = |path: &String| (path.clone(), tree.quota_of(path).map(|(_, limits, usage)| (limits, usage)));
        let entries = one_step(tree.quota_paths_after(&after).map(copy));
        after = entries.last().map(|(path, _)| path.clone()).unwrap_or_default();
        entries
    });
    all.filter_map(|(path, quota)| Some((path, quota?)))
}

/// The local or the global sessions, each with whether its createSession is applied.
pub(super) fn sessions(node: &Node, is_local: bool) -> impl Iterator<Item = (Arc<SessionCell>, bool)> {
    let mut after = None;
    in_steps(move || {
        let entries: Vec<_> = node.view_sessions(|global, local| {
            let table = if is_local { local } else { Some(global) };
            table.into_iter().flat_map(|table| table.cells_after(after)).take(STEP_UNITS / ENTRY_UNITS).collect()
        });
        after = entries.last().map(|(cell, _)| cell.id());
        entries
    })
}

/// Groups values by key, sorted and without duplicates.
pub(super) fn grouped<K: Ord + Hash, V: Ord>(entries: impl Iterator<Item = (K, V)>) -> Vec<(K, Vec<V>)> {
    let mut groups: HashMap<K, Vec<V>> = HashMap::default();
    for (key, value) in entries {
        groups.entry(key).or_default().push(value);
    }
    sorted(Vec::from_iter(groups))
}

/// Also joins groups with the same key, and removes duplicates. An entry is listed twice if it moves between two steps, for example because
/// its session reconnects.
fn sorted<K: Ord, V: Ord>(mut groups: Vec<(K, Vec<V>)>) -> Vec<(K, Vec<V>)> {
    groups.sort_unstable_by(|(left, _), (right, _)| left.cmp(right));
    groups.dedup_by(|(key, values), (kept_key, kept)| (key == kept_key).then(|| kept.append(values)).is_some());
    for (_, values) in &mut groups {
        values.sort_unstable();
        values.dedup();
    }
    groups
}

/// Explains why `word` is refused, if building its list would take more than `free_bytes` of memory.
pub(super) fn refusal(shared: &Shared, word: Word, free_bytes: usize) -> Option<String> {
    let (count, path_bytes, alternative) = match word {
        Word::Dump => {
            let tree = shared.tree.read();
            (tree.ephemeral_count(), tree.ephemeral_path_bytes(), "`paddock sessions`")
        }
        Word::Wchc | Word::Wchp => {
            let _tree = shared.tree.read();
            let watches = shared.watches.lock();
            let path_bytes = if word == Word::Wchc { watches.data_watch_bytes() } else { watches.data_path_bytes() };
            let group_count = if word == Word::Wchc { watches.data_watcher_count() } else { watches.data_path_count() };
            (watches.data_total() + 2 * group_count, path_bytes, "wchs or the web page")
        }
        _ => return None,
    };
    let bytes = count * ENTRY_BYTES + path_bytes * PATH_COPIES;
    (bytes > free_bytes).then(|| {
        format!(
            "{} is not executed because its list needs about {} of memory, and the server has {} free. Use {alternative}, or give \
             the server more memory (paddock.memory).",
            word.name(),
            paddock_console::size::format(bytes as u64),
            paddock_console::size::format(free_bytes as u64)
        )
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::admin::sessions::{Filter, SessionReport};
    use crate::proto::op_code::OpCode;
    use crate::proto::records::txn::CreateTxn;
    use crate::proto::txn::{Body, Txn, TxnHeader};
    use crate::tree::data_tree::DataTree;
    use crate::tree::stat::OwnerRules;

    fn empty() -> Shared {
        Shared::new(DataTree::new(1, OwnerRules::default(), true), 1)
    }

    /// A long path, so that few znodes fill a step.
    fn path(index: i64) -> String {
        format!("/{index:04000}")
    }

    /// Creates a znode, which is ephemeral unless `owner` is 0.
    fn create(shared: &Shared, path: &str, owner: i64) {
        let mut tree = shared.tree.try_write().expect("a list holds no lock between its steps");
        let create = CreateTxn { path: Some(path.into()), data: None, acl: None, ephemeral: owner != 0, parent_c_version: -1 };
        let header = TxnHeader { client_id: owner, cxid: 1, zxid: tree.last_zxid().0 + 1, time: 1, type_: OpCode::CREATE.0 };
        tree.apply(&Txn { header, body: Body::Create(create), digest: None }, &mut ());
    }

    #[test]
    fn ephemerals_are_listed_once_while_writes_continue() {
        let shared = empty();
        let mut expected: BTreeSet<_> = (0..200).map(|index| (SessionId(index % 2 * 10 - 5), path(index))).collect();
        expected.iter().for_each(|(session, path)| create(&shared, path, session.0));
        let mut list = ephemerals(&shared);
        assert_eq!(list.next(), expected.pop_first());
        create(&shared, "/late", 9);
        expected.insert((SessionId(9), "/late".to_owned()));
        assert!(list.eq(expected));
        assert_eq!(Vec::from_iter(grouped(ephemerals(&shared)).iter().map(|(_, paths)| paths.len())), [100, 100, 1]);
        let mut report = SessionReport::default();
        assert!(report.offer(&Filter::default(), &shared.tree, SessionId(5), 1000) > 2 * STEP_UNITS);
        assert_eq!(report.sessions[0].ephemeral_count, 100);
    }

    #[test]
    fn quotas_are_listed_once_across_steps() {
        let shared = empty();
        for path in (0..80).map(path) {
            create(&shared, &path, 0);
            for child in ["", "/zookeeper_limits", "/zookeeper_stats"] {
                create(&shared, &format!("/zookeeper/quota{path}{child}"), 0);
            }
        }
        assert!(quotas(&shared).map(|(path, _)| path).eq((0..80).map(path)));
    }

    #[test]
    fn only_a_list_that_does_not_fit_into_memory_is_refused() {
        let shared = empty();
        for index in 0..100 {
            create(&shared, &path(index.into()), 1);
            shared.watches.lock().add(index, &path(0), modes::DATA);
        }
        let refused =
            |free_bytes| [Word::Dump, Word::Wchc, Word::Wchp, Word::Wchs].map(|word| refusal(&shared, word, free_bytes).is_some());
        assert_eq!(refused(2_000_000), [false; 4]);
        assert_eq!(refused(400_000), [true, true, false, false]);
        assert_eq!(refused(4000), [true, true, true, false]);
    }

    #[test]
    fn many_watches_on_a_short_path_do_not_hide_long_paths() {
        let shared = empty();
        (0..100).for_each(|index| shared.watches.lock().add(0, &path(index), modes::DATA));
        (0..2000).for_each(|watcher| shared.watches.lock().add(watcher, "/a", modes::DATA));
        assert!(refusal(&shared, Word::Wchp, 400_000).is_some());
    }

    #[test]
    fn data_watches_are_copied_once_in_bounded_steps() {
        let shared = empty();
        let mut watches = shared.watches.lock();
        let crowd = (0..3 * STEP_UNITS as u32 / ENTRY_UNITS as u32).map(|slot| ("/crowd".to_owned(), slot));
        let expected = Vec::from_iter(crowd.chain((0..100).map(|index| (path(index), 7))));
        watches.add(1, "/children", modes::CHILD);
        expected.iter().for_each(|(path, slot)| watches.add(*slot, path, modes::DATA));
        let mut next = (0, 0);
        let steps = Vec::from_iter(std::iter::from_fn(|| watch_step(&watches, &mut next)));
        assert!(steps.len() > 3, "{} steps", steps.len());
        let paths = steps.iter().flat_map(|step| &step.paths).flat_map(|(path, count)| vec![path.clone(); *count]);
        assert!(paths.zip(steps.iter().flat_map(|step| step.slots.clone())).eq(expected));
    }

    #[test]
    fn an_entry_that_is_listed_twice_is_printed_once() {
        let entries = [(1, "/a"), (1, "/b"), (2, "/a"), (1, "/a")];
        assert_eq!(grouped(entries.into_iter()), [(1, vec!["/a", "/b"]), (2, vec!["/a"])]);
        assert_eq!(sorted(vec![("/b", vec![3, 1]), ("/a", vec![2]), ("/b", vec![2, 3])]), [("/a", vec![2]), ("/b", vec![1, 2, 3])]);
    }
}
