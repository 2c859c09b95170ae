//! Describes a set of znodes as they were at one moment, and reads them. `cache` decides when the reads form such a snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jute::{Decode, Encode, Reader};
use paddock_client::frames::{Reply, encode_request};
use paddock_client::session::{Session, SessionError};
use paddock_proto::error_code::ErrorCode;
use paddock_proto::op_code::OpCode;
use paddock_proto::records::client::{GetChildren2Response, GetDataRequest, GetDataResponse};

use crate::records::view::View;

/// A subscription to znodes that the snapshot must contain.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Want {
    /// The data of a znode.
    Data(String),
    /// The names of a znode's children.
    Names(String),
    /// The names of a znode's children. Each child's data is read ahead, and dropped at its first change unless it is wanted too.
    Children(String),
    /// A znode and all its descendants.
    Tree(String),
    /// The znodes below this path in which agents record which host is the master of each service.
    View(String),
}

/// The part of a znode that one request reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Data,
    Names,
}

pub(super) type Key = (String, Part);

/// The result of reading a znode's data or its child list. Either `data` or `names` is filled in.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Content {
    pub data: Vec<u8>,
    /// The sorted names of the children.
    pub names: Vec<String>,
    /// The zxid of the last change: the mzxid for data, and the pzxid for children.
    pub zxid: i64,
}

/// The result of a znode read: the content, `None` if the znode is missing, or an error message.
pub type Entry = Result<Option<Arc<Content>>, String>;

/// The cached znodes.
#[derive(Clone, Default)]
pub struct Snapshot {
    pub(super) entries: BTreeMap<Key, Entry>,
    /// The master and the candidates of each service that agents manage, if a [`Want::View`] requested them.
    pub view: Option<Arc<View>>,
}

/// The data of each znode of a subtree, by path.
#[derive(Default)]
pub struct Tree {
    pub znodes: BTreeMap<String, Arc<Content>>,
    /// The zxid of the last change in the subtree.
    pub zxid: i64,
}

fn child(path: &str, name: &str) -> String {
    format!("{}/{name}", path.trim_end_matches('/'))
}

impl Snapshot {
    /// Returns the cached data or child list of `path`, as selected by `part`, or `None` if there is no cache entry yet.
    pub fn get(&self, path: &str, part: Part) -> Option<&Entry> {
        self.entries.get(&(path.to_owned(), part))
    }

    /// Collects the subtrees at `roots`, skipping roots that do not exist. Returns `None` if any znode has not been read yet.
    pub fn tree(&self, roots: &[String]) -> Option<Result<Tree, String>> {
        let mut tree = Tree::default();
        for key in self.keys(&roots.iter().cloned().map(Want::Tree).collect()).0 {
            match self.entries.get(&key)? {
                Err(why) => return Some(Err(format!("{}: {why}", key.0))),
                Ok(None) => {}
                Ok(Some(content)) => {
                    tree.zxid = tree.zxid.max(content.zxid);
                    if key.1 == Part::Data {
                        tree.znodes.insert(key.0, Arc::clone(content));
                    }
                }
            }
        }
        Some(Ok(tree))
    }

    /// Expands `wants` into the keys that they need and the keys that they only read ahead. Descends only into cached child lists.
    pub(super) fn keys(&self, wants: &BTreeSet<Want>) -> (BTreeSet<Key>, BTreeSet<Key>) {
        let mut keys = BTreeSet::new();
        let mut read_ahead = BTreeSet::new();
        let mut pending = Vec::from_iter(wants.iter().cloned());
        let below = |path: &str| match self.get(path, Part::Names) {
            Some(Ok(Some(content))) => content.names.iter().map(|name| child(path, name)).collect(),
            _ => Vec::new(),
        };
        while let Some(want) = pending.pop() {
            match want {
                Want::Data(path) => keys.extend([(path, Part::Data)]),
                Want::Names(path) => keys.extend([(path, Part::Names)]),
                Want::Children(path) => {
                    read_ahead.extend(below(&path).into_iter().map(|child| (child, Part::Data)));
                    keys.insert((path, Part::Names));
                }
                Want::Tree(path) => {
                    pending.extend(below(&path).into_iter().map(Want::Tree));
                    keys.extend([(path.clone(), Part::Data), (path, Part::Names)]);
                }
                Want::View(_) => {}
            }
        }
        read_ahead.retain(|key| !keys.contains(key));
        (keys, read_ahead)
    }
}

/// Reads and watches `keys`, and passes each result to `found`. A znode that is created during the read has no result.
pub(super) fn read(session: &mut Session, keys: &[Key], found: &mut dyn FnMut(&Key, &Entry)) -> Result<(), SessionError> {
    let mut missing = Vec::new();
    let operation = |part| if part == Part::Data { OpCode::GET_DATA } else { OpCode::GET_CHILDREN2 };
    request(session, keys, operation, |key, reply| match decode(key.1, reply) {
        Ok(None) => missing.push(key.clone()),
        entry => found(key, &entry),
    })?;
    // Reading a missing znode sets no watch, so set one with `exists`.
    let answered = |key: &Key, reply: &Reply<'_>| {
        if reply.err != ErrorCode::OK {
            found(key, &decode(key.1, reply));
        }
    };
    request(session, &missing, |_| OpCode::EXISTS, answered)
}

fn request(
    session: &mut Session,
    keys: &[Key],
    operation: fn(Part) -> OpCode,
    mut answered: impl FnMut(&Key, &Reply<'_>),
) -> Result<(), SessionError> {
    let full: Vec<String> = keys.iter().map(|(path, _)| session.full_path(path)).collect();
    let encode = |number: u64, out: &mut Vec<u8>, xid| {
        // `getChildren2` and `exists` have the same request fields as `getData`.
        let request = GetDataRequest { path: Some(full[number as usize].as_str().into()), watch: true };
        encode_request(out, xid, operation(keys[number as usize].1), |out| request.encode(out));
    };
    session.pipeline(keys.len() as u64, encode, |number, reply| answered(&keys[number as usize], reply))
}

fn decode(part: Part, reply: &Reply<'_>) -> Entry {
    let reader = &mut Reader::new(reply.body);
    let content = match (reply.err, part) {
        (ErrorCode::OK, Part::Data) => {
            let response = GetDataResponse::decode(reader).map_err(|error| error.to_string())?;
            Content { data: response.data.unwrap_or_default().into_owned(), names: Vec::new(), zxid: response.stat.mzxid }
        }
        (ErrorCode::OK, Part::Names) => {
            let response = GetChildren2Response::decode(reader).map_err(|error| error.to_string())?;
            let mut names: Vec<String> = response.children.into_iter().flatten().flatten().map(String::from).collect();
            if names.iter().any(|name| matches!(name.as_str(), "" | "." | "..") || name.contains(|c: char| c == '/' || c.is_control())) {
                return Err("the server returned a child with an invalid znode name".to_owned());
            }
            names.sort();
            Content { data: Vec::new(), names, zxid: response.stat.pzxid }
        }
        (ErrorCode::NO_NODE, _) => return Ok(None),
        (ErrorCode::NO_AUTH, _) => return Err("no permission to read it; give credentials, or change its ACL".to_owned()),
        (code, _) => return Err(code.to_string()),
    };
    Ok(Some(Arc::new(content)))
}
