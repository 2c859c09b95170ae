//! `paddock snapshot compare`: lists the znodes that differ between two snapshots, and how they differ.
//!
//! Only hashes of each znode's data, ACL and stat are kept, so the snapshots may be larger than memory.

use std::collections::HashMap;
use std::hash::BuildHasher;

use foldhash::quality::FixedState;
use serde_json::json;

use super::args::SnapshotCompare;
use super::failure::{CORRUPT, OK, ToolError};
use super::outline::Outline;
use super::printer::{Printer, json_line, one_line};
use crate::proto::records::data::StatPersisted;
use crate::storage::{FileSystem, SnapshotAclEntry, SnapshotVisitor, compression_of, read_snapshot};

/// Hashes of the parts of a znode.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
struct Content {
    data: u64,
    acl: u64,
    stat: u64,
}

impl Content {
    /// The parts that differ.
    fn difference(&self, other: &Self, ignores_stat: bool) -> Vec<&'static str> {
        let parts = [("data", self.data == other.data), ("acl", self.acl == other.acl), ("stat", ignores_stat || self.stat == other.stat)];
        parts.into_iter().filter(|(_, is_same)| !is_same).map(|(part, _)| part).collect()
    }
}

struct Tree {
    outline: Outline,
    contents: Vec<Content>,
    acls: HashMap<i64, u64>,
}

impl Tree {
    fn read(fs: &dyn FileSystem, file: &std::path::Path) -> Result<Self, ToolError> {
        let mut tree = Self { outline: Outline::new(), contents: vec![Content::default()], acls: HashMap::new() };
        read_snapshot(fs, file, compression_of(fs, file)?, &mut tree)?;
        tree.outline.finish();
        Ok(tree)
    }
}

fn hash(value: impl std::hash::Hash) -> u64 {
    FixedState::with_seed(0).hash_one(value)
}

/// The hash of the open ACL, `world:anyone:cdrwa`, which snapshots do not store.
fn open_acl() -> u64 {
    hash([(31, Some("world"), Some("anyone"))].as_slice())
}

impl SnapshotVisitor for Tree {
    fn acl(&mut self, id: i64, entries: Vec<SnapshotAclEntry>) -> Result<(), String> {
        self.acls.insert(id, hash(entries.as_slice()));
        Ok(())
    }

    fn znode(&mut self, path: &str, data: Option<&[u8]>, acl: i64, stat: StatPersisted) -> Result<(), String> {
        let id = self.outline.add(path, data.map_or(0, <[u8]>::len))? as usize;
        let acl = if acl == -1 { open_acl() } else { self.acls.get(&acl).copied().unwrap_or_default() };
        let numbers = [stat.czxid, stat.mzxid, stat.pzxid, stat.ctime, stat.mtime, stat.ephemeral_owner];
        let content = Content { data: hash(data), acl, stat: hash((numbers, stat.version, stat.cversion, stat.aversion)) };
        if id == self.contents.len() {
            self.contents.push(content)
        } else {
            self.contents[id] = content
        }
        Ok(())
    }
}

/// Prints a line for each difference, in the order of the paths. A subtree that is only in one snapshot is one difference.
pub(super) fn run(fs: &dyn FileSystem, arguments: &SnapshotCompare, printer: &mut Printer<'_>) -> Result<u8, ToolError> {
    let left = Tree::read(fs, &arguments.left)?;
    let right = Tree::read(fs, &arguments.right)?;
    let mut pairs = vec![(left.outline.find(&arguments.path), right.outline.find(&arguments.path))];
    if pairs == [(None, None)] {
        return Err(ToolError::Arguments(format!("there is no znode {} in either snapshot", one_line(&arguments.path))));
    }
    let mut count = 0_u64;
    while let Some(pair) = pairs.pop() {
        let (change, path, more) = match pair {
            (Some(one), Some(other)) => {
                push_children(&left.outline, one, &right.outline, other, &mut pairs);
                let difference = left.contents[one as usize].difference(&right.contents[other as usize], arguments.ignore_stat);
                if difference.is_empty() {
                    continue;
                }
                ("changed", left.outline.path(one), difference.join(", "))
            }
            (Some(gone), None) => ("removed", left.outline.path(gone), below(&left.outline, gone)),
            (None, Some(new)) => ("added", right.outline.path(new), below(&right.outline, new)),
            (None, None) => continue,
        };
        count += 1;
        let path = if path.is_empty() { "/" } else { &path };
        printer.print(&match arguments.json {
            true => json_line(&json!({ "change": change, "path": path, "detail": more })),
            false => format!("{change}  {}  {more}\n", one_line(path)),
        })?;
    }
    if !arguments.json {
        let one = left.outline.len();
        let other = right.outline.len();
        let result = if count == 0 { "no difference".to_owned() } else { format!("{count} differences") };
        printer.print(&format!("{result}; {one} and {other} znodes\n"))?;
    }
    Ok(if count == 0 { OK } else { CORRUPT })
}

fn below(outline: &Outline, id: u32) -> String {
    match outline.below(id) {
        0 => format!("{} bytes", outline.total_bytes(id)),
        below => format!("with {below} znodes below it, {} bytes", outline.total_bytes(id)),
    }
}

/// Pushes the children of both znodes onto the stack `pairs`, pairing equal names. They are pushed in reverse, so that they are popped in
/// name order.
fn push_children(left: &Outline, one: u32, right: &Outline, other: u32, pairs: &mut Vec<(Option<u32>, Option<u32>)>) {
    let start = pairs.len();
    let mut ones = left.children(one).iter().copied().peekable();
    let mut others = right.children(other).iter().copied().peekable();
    loop {
        let order = match (ones.peek(), others.peek()) {
            (None, None) => break,
            (Some(_), None) => std::cmp::Ordering::Less,
            (None, Some(_)) => std::cmp::Ordering::Greater,
            (Some(&one), Some(&other)) => left.name(one).cmp(right.name(other)),
        };
        let one = if order.is_le() { ones.next() } else { None };
        let other = if order.is_ge() { others.next() } else { None };
        pairs.push((one, other));
    }
    pairs[start..].reverse();
}
