//! Walks a subtree, visiting each znode once: parents before their children, and siblings by name.
//!
//! The walk reads ahead in rounds, to keep many requests in flight even if each znode has few children. A round reads the next znodes and
//! child lists in walk order, up to a request limit and a size limit, and stores the results on a stack. Znodes that are deleted during the
//! walk are skipped and counted.
//!
//! A [`ListWalk`] reads only child lists, with one request per znode.

use std::borrow::Cow;
use std::sync::Arc;

use jute::{Decode, Encode, Reader};
use paddock_client::frames::Reply;
use paddock_client::session::{Session, SessionError};
use paddock_proto::error_code::ErrorCode;
use paddock_proto::records::client::{ExistsResponse, GetAclResponse, GetDataResponse};
use paddock_proto::records::data::{Acl, Stat};

use super::names::ChildNames;
use super::read_op::ReadOp;

/// The maximum number of znodes and child lists requested in one round.
const ROUND_MAX: usize = 1_000;
/// The read-ahead limit. A single znode or child list may exceed it.
const AHEAD_BYTES_MAX: usize = 16 << 20;
/// A round may read this much even if the read-ahead limit is reached. Otherwise a deep subtree would be read one znode at a time.
const ROUND_BYTES_MIN: usize = AHEAD_BYTES_MAX / 16;
/// The estimated memory overhead of a znode, excluding its data.
const ZNODE_BYTES: usize = 300;
/// The estimated length of a child name that has not been read yet.
const NAME_BYTES: usize = 40;
/// Attempts to get the answers of one round, each on a new connection.
const ATTEMPTS: usize = 3;
/// The root of the system znodes.
const SYSTEM: &str = "/zookeeper";

/// ACL of a znode. Most znodes share one with the znode before them.
pub(super) type SharedAcl = Arc<[Acl<'static>]>;

/// Data and stat of a znode.
type Content = (Option<Vec<u8>>, Stat);

/// What a walk reads, and how far it goes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Extent {
    /// Whether to read the data as well as the stat.
    pub(super) data: bool,
    /// Whether to read the ACL.
    pub(super) acl: bool,
    /// The maximum depth below the root of the subtree, or `None` for no limit.
    pub(super) depth: Option<usize>,
    /// Whether `/zookeeper` is left out of a walk from `/`.
    pub(super) without_system: bool,
    /// If set, znodes created after this zxid are skipped.
    pub(super) created_until: Option<i64>,
}

/// A znode as it was at one moment.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Znode {
    /// The path relative to the subtree, whose root is "/".
    pub(super) path: String,
    pub(super) stat: Stat,
    /// `None` if the data is null, or the walk does not read data.
    pub(super) data: Option<Vec<u8>>,
    /// Empty if the walk does not read ACLs.
    pub(super) acl: SharedAcl,
    /// Whether it is the last child of its parent.
    pub(super) is_last: bool,
}

impl Znode {
    fn bytes(&self) -> usize {
        ZNODE_BYTES + self.data.as_ref().map_or(0, Vec::len)
    }

    /// Levels below the root of the subtree.
    pub(super) fn depth(&self) -> usize {
        depth(&self.path)
    }
}

/// A step of a walk.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum WalkStep {
    Znode(Znode),
    /// The server refuses to read a znode, or its children.
    Refused {
        /// The path below the root of the subtree.
        path: String,
        code: ErrorCode,
    },
}

#[derive(Debug)]
pub(super) struct Walk {
    /// Full path of the root, "" for `/`.
    base: String,
    extent: Extent,
    /// The request for each znode that the walk finds.
    read: ReadOp,
    /// The remaining work, with the next item at the end.
    stack: Vec<Item>,
    last_acl: Option<(Vec<u8>, SharedAcl)>,
    /// Average size of the znodes of the latest round.
    znode_bytes: usize,
    /// The znodes that a parent had, but that were deleted before they were read. Their descendants are unknown.
    pub(super) vanished: u64,
}

/// A walk that returns the child list of every znode.
pub(super) struct ListWalk(Walk);

/// The path of a znode relative to the subtree, and its children or the server's refusal.
pub(super) type ChildList = (String, Result<Arc<Parent>, ErrorCode>);

impl ListWalk {
    /// Starts a walk at the full path `root`. With `watch`, it sets a child watch on every znode.
    pub(super) fn new(root: &str, watch: bool) -> Self {
        Self(Walk { read: ReadOp::Children { watch }, ..Walk::new(root, Extent::default()) })
    }

    /// Like [`Walk::next`].
    pub(super) fn next(&mut self, session: &mut Session) -> Result<Option<ChildList>, SessionError> {
        loop {
            match self.0.stack.pop() {
                None => return Ok(None),
                Some(Item::Listed(list)) => return Ok(Some(list)),
                Some(item) => self.0.stack.push(item),
            }
            self.0.round(session)?;
        }
    }
}

/// A unit of remaining work.
#[derive(Debug)]
enum Item {
    /// A step that is ready to be returned to the caller.
    Ready(WalkStep),
    /// Takes the place of `Ready` in a [`ListWalk`].
    Listed(ChildList),
    /// The children with the indexes `next..end`, which have not been read yet.
    Unread { parent: Arc<Parent>, next: usize, end: usize },
    /// A znode that has this many children, not listed yet.
    Unlisted { path: String, children: usize },
}

#[derive(Debug)]
pub(super) struct Parent {
    /// Its path below the root of the subtree, "" for the root.
    path: String,
    names: ChildNames,
}

impl Parent {
    fn new(path: &str, names: ChildNames) -> Arc<Self> {
        Arc::new(Self { path: path.trim_end_matches('/').to_owned(), names })
    }

    /// The paths of its children relative to the subtree, sorted.
    pub(super) fn children(&self) -> impl Iterator<Item = String> {
        (0..self.names.len()).map(|index| self.child(index))
    }

    fn child(&self, index: usize) -> String {
        [&self.path, "/", self.names.get(index)].concat()
    }
}

impl Item {
    fn bytes(&self) -> usize {
        match self {
            Self::Ready(WalkStep::Znode(znode)) => znode.bytes(),
            Self::Listed((_, Ok(parent))) => ZNODE_BYTES + parent.names.bytes(parent.names.len()),
            Self::Ready(WalkStep::Refused { .. }) | Self::Listed((_, Err(_))) | Self::Unlisted { .. } => ZNODE_BYTES,
            Self::Unread { parent, next, end } => parent.names.bytes(end - next),
        }
    }
}

/// An item in the current round, and the server's replies for it.
struct Task {
    item: Item,
    /// The path below the root of the subtree.
    path: String,
    node: Option<Result<Content, ErrorCode>>,
    acl: Option<Result<(SharedAcl, Stat), ErrorCode>>,
    names: Option<Result<ChildNames, ErrorCode>>,
}

impl Walk {
    /// Starts a walk at the full path `root`.
    pub(super) fn new(root: &str, extent: Extent) -> Self {
        let parent = Parent::new("", ChildNames::one(""));
        let base = if root == "/" { String::new() } else { root.to_owned() };
        let stack = vec![Item::Unread { parent, next: 0, end: 1 }];
        let read = if extent.data { ReadOp::Data } else { ReadOp::Exists };
        Self { base, extent, read, stack, last_acl: None, znode_bytes: AHEAD_BYTES_MAX / 64, vanished: 0 }
    }

    /// The next step; `None` at the end.
    ///
    /// # Errors
    /// When no server answers.
    pub(super) fn next(&mut self, session: &mut Session) -> Result<Option<WalkStep>, SessionError> {
        loop {
            match self.stack.pop() {
                None => return Ok(None),
                Some(Item::Ready(step)) => return Ok(Some(step)),
                Some(item) => self.stack.push(item),
            }
            self.round(session)?;
        }
    }

    /// Reads the next znodes and lists.
    fn round(&mut self, session: &mut Session) -> Result<(), SessionError> {
        let mut tasks = self.take_tasks();
        let mut attempts = 0;
        while let Err(error) = self.ask(session, &mut tasks) {
            attempts += 1;
            // Reads are safe to retry after a connection loss.
            if attempts == ATTEMPTS || !matches!(error, SessionError::ConnectionLost { .. }) {
                return Err(error);
            }
        }
        let mut bytes = 0;
        let mut count = 0;
        for task in tasks.into_iter().rev() {
            if let (ReadOp::Children { watch: true }, Some(Ok(_))) = (self.read, &task.names) {
                session.record_child_watch(full_path(&self.base, &task.path));
            }
            let before = self.stack.len();
            self.put_back(task);
            for item in &self.stack[before..] {
                if matches!(item, Item::Ready(WalkStep::Znode(_)) | Item::Listed(_)) {
                    bytes += item.bytes();
                    count += 1;
                }
            }
        }
        self.znode_bytes = usize::checked_div(bytes, count).map_or(self.znode_bytes, |average| average.max(ZNODE_BYTES));
        Ok(())
    }

    /// Pops items until the round reaches its limit of requests or of expected reply bytes.
    fn take_tasks(&mut self) -> Vec<Task> {
        let waiting: usize = self.stack.iter().map(Item::bytes).sum();
        let mut budget = AHEAD_BYTES_MAX.saturating_sub(waiting).max(ROUND_BYTES_MIN);
        let mut tasks = Vec::new();
        let mut requests = 0;
        while requests < ROUND_MAX && (budget > 0 || requests == 0) {
            let (path, cost, item) = match self.stack.pop() {
                None => break,
                Some(item @ (Item::Ready(_) | Item::Listed(_))) => (String::new(), 0, item),
                Some(Item::Unlisted { path, children }) => (path.clone(), children * NAME_BYTES, Item::Unlisted { path, children }),
                Some(Item::Unread { parent, next, end }) => {
                    if next + 1 < end {
                        self.stack.push(Item::Unread { parent: Arc::clone(&parent), next: next + 1, end });
                    }
                    let path = parent.child(next);
                    (path, self.znode_bytes, Item::Unread { parent, next, end: next + 1 })
                }
            };
            budget = budget.saturating_sub(cost);
            requests += usize::from(!matches!(item, Item::Ready(_) | Item::Listed(_)));
            tasks.push(Task { item, path, node: None, acl: None, names: None });
        }
        tasks
    }

    /// Sends the requests of all tasks, and stores the replies. Replies far beyond the read-ahead limit are dropped and read again later.
    fn ask(&mut self, session: &mut Session, tasks: &mut [Task]) -> Result<(), SessionError> {
        let mut requests: Vec<(usize, ReadOp)> = Vec::with_capacity(tasks.len() * 2);
        for (index, task) in tasks.iter_mut().enumerate() {
            task.node = None;
            task.acl = None;
            task.names = None;
            match task.item {
                Item::Ready(_) | Item::Listed(_) => {}
                Item::Unlisted { .. } => requests.push((index, ReadOp::Children { watch: false })),
                Item::Unread { .. } => {
                    requests.push((index, self.read));
                    requests.extend(self.extent.acl.then_some((index, ReadOp::Acl)));
                }
            }
        }
        let paths: Vec<String> = requests.iter().map(|&(index, _)| full_path(&self.base, &tasks[index].path)).collect();
        let mut kept = 0;
        let mut unreadable = None;
        let encode = |number: u64, out: &mut Vec<u8>, xid: i32| {
            let (_, op) = requests[number as usize];
            op.encode(out, xid, &paths[number as usize]);
        };
        session.pipeline(requests.len() as u64, encode, |number, reply| {
            let (index, op) = requests[number as usize];
            // Always keep the first task's replies, so that the walk makes progress.
            if index == requests[0].0 || kept + reply.body.len() <= 2 * AHEAD_BYTES_MAX {
                kept += reply.body.len();
                if let Err(error) = tasks[index].take(op, reply, &mut self.last_acl) {
                    unreadable.get_or_insert(error);
                }
            }
        })?;
        unreadable.map_or(Ok(()), |error| {
            let server = session.server().map_or_else(|| "the server".to_owned(), |address| address.to_string());
            Err(SessionError::Protocol { server, what: format!("a reply that cannot be read ({error})") })
        })
    }

    /// Pushes the result of a task onto the stack, or its original item if it must be read again.
    fn put_back(&mut self, task: Task) {
        let Task { item, path, node, acl, names } = task;
        match item {
            Item::Ready(_) | Item::Listed(_) => self.stack.push(item),
            Item::Unlisted { children, .. } => match names {
                None => self.stack.push(item),
                Some(Err(ErrorCode::NO_NODE)) => self.vanished += children as u64,
                Some(Err(code)) => self.stack.push(Item::Ready(WalkStep::Refused { path, code })),
                Some(Ok(names)) => {
                    self.vanished += children.saturating_sub(names.len()) as u64;
                    self.push_children(&Parent::new(&path, names));
                }
            },
            Item::Unread { .. } if matches!(self.read, ReadOp::Children { .. }) => match names {
                None => self.stack.push(item),
                Some(names) => {
                    let parent = names.map(|names| Parent::new(&path, names));
                    if let Ok(parent) = &parent {
                        self.push_children(parent);
                    }
                    self.stack.push(Item::Listed((path, parent)));
                }
            },
            Item::Unread { ref parent, next, .. } => {
                let is_last = next + 1 == parent.names.len();
                match self.znode(&path, is_last, node, acl) {
                    // Retry: the reply was dropped, or the znode changed between reading its data and its ACL.
                    None => self.stack.push(item),
                    Some(Err(ErrorCode::NO_NODE)) => self.vanished += 1,
                    Some(Err(code)) => self.stack.push(Item::Ready(WalkStep::Refused { path, code })),
                    Some(Ok(znode)) => {
                        let is_deepest = self.extent.depth.is_some_and(|max| znode.depth() >= max);
                        let is_too_new = self.extent.created_until.is_some_and(|zxid| znode.stat.czxid > zxid);
                        if is_too_new || (self.extent.without_system && self.base.is_empty() && path == SYSTEM) {
                            return;
                        }
                        if znode.stat.num_children > 0 && !is_deepest {
                            self.stack.push(Item::Unlisted { path, children: znode.stat.num_children as usize });
                        }
                        self.stack.push(Item::Ready(WalkStep::Znode(znode)));
                    }
                }
            }
        }
    }

    fn push_children(&mut self, parent: &Arc<Parent>) {
        let end = parent.names.len();
        if end > 0 {
            self.stack.push(Item::Unread { parent: Arc::clone(parent), next: 0, end });
        }
    }

    /// Combines the replies for one znode. Returns `None` if a reply is missing, or the replies are inconsistent.
    fn znode(
        &self,
        path: &str,
        is_last: bool,
        node: Option<Result<Content, ErrorCode>>,
        acl: Option<Result<(SharedAcl, Stat), ErrorCode>>,
    ) -> Option<Result<Znode, ErrorCode>> {
        let (data, stat) = match node? {
            Ok(node) => node,
            Err(code) => return Some(Err(code)),
        };
        let acl = match acl {
            None if self.extent.acl => return None,
            None => Arc::from([]),
            Some(Err(code)) => return Some(Err(code)),
            // The znode was neither recreated nor given a new ACL between the two reads.
            Some(Ok((acl, later))) if (later.czxid, later.aversion) == (stat.czxid, stat.aversion) => acl,
            Some(Ok(_)) => return None,
        };
        Some(Ok(Znode { path: path.to_owned(), stat, data, acl, is_last }))
    }
}

impl Task {
    /// Stores the reply to one of this task's requests.
    fn take(&mut self, op: ReadOp, reply: &Reply<'_>, last_acl: &mut Option<(Vec<u8>, SharedAcl)>) -> Result<(), jute::DecodeError> {
        let is_refused = reply.err != ErrorCode::OK;
        match op {
            ReadOp::Children { .. } if is_refused => self.names = Some(Err(reply.err)),
            ReadOp::Acl if is_refused => self.acl = Some(Err(reply.err)),
            ReadOp::Data | ReadOp::Exists if is_refused => self.node = Some(Err(reply.err)),
            ReadOp::Children { .. } => self.names = Some(Ok(ChildNames::decode(reply.body)?)),
            ReadOp::Acl => self.acl = Some(Ok(acl_of(reply.body, last_acl)?)),
            ReadOp::Data => {
                let response = GetDataResponse::decode(&mut Reader::new(reply.body))?;
                self.node = Some(Ok((response.data.map(Cow::into_owned), response.stat)));
            }
            ReadOp::Exists => self.node = Some(Ok((None, ExistsResponse::decode(&mut Reader::new(reply.body))?.stat))),
        }
        Ok(())
    }
}

/// Decodes a getACL reply. Reuses the ACL in `last` if its encoding is identical.
fn acl_of(body: &[u8], last: &mut Option<(Vec<u8>, SharedAcl)>) -> Result<(SharedAcl, Stat), jute::DecodeError> {
    if let Some((bytes, acl)) = last
        && let Some(stat) = body.strip_prefix(bytes.as_slice())
        && let Ok(stat) = Stat::decode(&mut Reader::new(stat))
    {
        return Ok((Arc::clone(acl), stat));
    }
    let response = GetAclResponse::decode(&mut Reader::new(body))?;
    let acl: SharedAcl = response.acl.unwrap_or_default().into_iter().map(Acl::into_owned).collect();
    let stat_bytes = response.stat.to_vec().len();
    *last = Some((body[..body.len().saturating_sub(stat_bytes)].to_vec(), Arc::clone(&acl)));
    Ok((acl, response.stat))
}

/// Levels of a path below "/".
pub(super) fn depth(path: &str) -> usize {
    if path == "/" { 0 } else { path.matches('/').count() }
}

/// The full path of a znode of a subtree. `base` is the root of the subtree, with or without a slash at its end.
pub(super) fn full_path(base: &str, path: &str) -> String {
    match (base.trim_end_matches('/'), path) {
        ("", path) => path.to_owned(),
        (base, "/") => base.to_owned(),
        (base, path) => [base, path].concat(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::super::fake::with_server;
    use super::super::record::open_acl;
    use super::*;
    use paddock_proto::op_code::OpCode;
    use paddock_proto::records::client::GetChildrenResponse;

    /// A tree of znodes whose data is their own path.
    struct Tree(BTreeMap<String, i32>);

    impl Tree {
        fn new(paths: impl IntoIterator<Item = String>) -> Self {
            Self(paths.into_iter().map(|path| (path, 0)).collect())
        }

        fn children(&self, path: &str) -> BTreeSet<&str> {
            let below = self.0.keys().filter_map(|other| other.strip_prefix(path.trim_end_matches('/'))?.strip_prefix('/'));
            below.filter(|name| !name.is_empty() && !name.contains('/')).collect()
        }

        fn answer(&self, op: OpCode, path: &str) -> Result<Vec<u8>, ErrorCode> {
            let aversion = *self.0.get(path).ok_or(ErrorCode::NO_NODE)?;
            let names = self.children(path);
            let stat = Stat { num_children: names.len() as i32, data_length: path.len() as i32, aversion, ..Stat::default() };
            Ok(match op {
                OpCode::GET_DATA => GetDataResponse { data: Some(path.as_bytes().into()), stat }.to_vec(),
                OpCode::GET_ACL => GetAclResponse { acl: Some(open_acl().to_vec()), stat }.to_vec(),
                OpCode::GET_CHILDREN => {
                    GetChildrenResponse { children: Some(names.into_iter().rev().map(|name| Some(name.into())).collect()) }.to_vec()
                }
                _ => ExistsResponse { stat }.to_vec(),
            })
        }
    }

    fn steps(session: &mut Session, root: &str, extent: Extent) -> Vec<WalkStep> {
        let mut walk = Walk::new(root, extent);
        std::iter::from_fn(|| walk.next(session).expect("a server")).collect()
    }

    fn paths(session: &mut Session, root: &str, extent: Extent) -> Vec<String> {
        let path = |step| match step {
            WalkStep::Znode(znode) => znode.path,
            WalkStep::Refused { path, code } => format!("{path} {}", code.name()),
        };
        steps(session, root, extent).into_iter().map(path).collect()
    }

    #[test]
    fn parents_come_first_and_siblings_by_name() {
        let mut wanted = vec!["/".to_owned()];
        for number in 0..30 {
            wanted.push(format!("/{number:02}"));
            wanted.extend((0..number).map(|child| format!("/{number:02}/{child:02}")));
            wanted.extend((number == 7).then(|| "/07/06/deep".to_owned()));
        }
        let tree = Tree::new(wanted.iter().map(|path| full_path("/base", path)).chain([
            "/based".to_owned(),
            "/zookeeper".to_owned(),
            "/".to_owned(),
        ]));
        with_server(
            |op, path| tree.answer(op, path),
            |session| {
                assert_eq!(paths(session, "/base", Extent::default()), wanted);
                let top = paths(session, "/", Extent { depth: Some(1), without_system: true, ..Extent::default() });
                assert_eq!(top, ["/", "/base", "/based"]);
                let all = steps(session, "/base", Extent { data: true, acl: true, ..Extent::default() });
                let is_whole = |step: &WalkStep| matches!(step, WalkStep::Znode(znode) if znode.data == Some(full_path("/base", &znode.path).into()) && znode.acl == open_acl());
                assert!(all.len() == wanted.len() && all.iter().all(is_whole));
                assert_eq!(paths(session, "/nosuch", Extent::default()), [""; 0]);
            },
        );
    }

    #[test]
    fn a_znode_that_changes_or_vanishes_is_no_error() {
        let mut tree = Tree::new(["/", "/gone", "/changed", "/closed", "/closed/a", "/emptied", "/emptied/a"].map(str::to_owned));
        let mut changes = 0;
        let answer = |op: OpCode, path: &str| {
            match (op, path) {
                (OpCode::GET_DATA, "/gone") => drop(tree.0.remove(path)),
                // The ACL changes after the data was read, twice.
                (OpCode::GET_ACL, "/changed") if changes < 2 => {
                    changes += 1;
                    tree.0.insert(path.to_owned(), changes);
                }
                (OpCode::GET_CHILDREN, "/closed") => return Err(ErrorCode::NO_AUTH),
                (OpCode::GET_CHILDREN, "/emptied") => drop(tree.0.remove("/emptied/a")),
                _ => {}
            }
            tree.answer(op, path)
        };
        with_server(answer, |session| {
            let extent = Extent { data: true, acl: true, ..Extent::default() };
            let mut walk = Walk::new("/", extent);
            let found: Vec<_> = std::iter::from_fn(|| walk.next(session).expect("a server")).collect();
            assert_eq!(walk.vanished, 2);
            let changed = found.iter().find(|step| matches!(step, WalkStep::Znode(znode) if znode.path == "/changed"));
            assert!(matches!(changed, Some(WalkStep::Znode(znode)) if znode.stat.aversion == 2), "{found:?}");
            assert_eq!(paths(session, "/", extent), ["/", "/changed", "/closed", "/closed NO_AUTH", "/emptied"]);
            assert_eq!(found.len(), 5);
        });
    }
}
