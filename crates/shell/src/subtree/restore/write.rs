//! Packs a restore's writes into as few multi requests as possible, and sends them sequentially.

use std::borrow::Cow;
use std::collections::BTreeSet;

use jute::{Encode, Reader};
use paddock_client::frames::{self, Reply};
use paddock_client::multi::Multi;
use paddock_client::session::{ANY_VERSION, Session, SessionError};
use paddock_proto::error_code::ErrorCode;
use paddock_proto::op_code::OpCode;
use paddock_proto::records::client::{DeleteRequest, SetAclRequest, SetDataRequest};
use paddock_proto::records::data::Acl;

use super::plan::{Plan, Write};
use crate::subtree::record::{ZnodeKind, open_acl};
use crate::subtree::target::{encode_create, op_of};
use crate::subtree::walk::full_path;

/// The maximum size of a multi. It is half of the servers' default limit, because the resulting txn is larger than the request.
const MULTI_BYTES_MAX: usize = 512 << 10;
/// The maximum number of operations in a multi, because other clients wait while it is applied.
const PARTS_MAX: usize = 2_000;
/// The size of each operation's header in a multi.
const PART_HEADER_BYTES: usize = 9;
/// The temporary child that raises a sequence counter. No client sees it, because one multi creates and deletes it.
const FILLER: &str = "/paddock-restore-filler";

/// One encoded operation of a request.
pub(in crate::subtree) struct Part {
    pub(super) path: String,
    op: OpCode,
    record: Vec<u8>,
}

impl Part {
    pub(in crate::subtree) fn create(path: &str, data: Option<&[u8]>, acl: &[Acl<'static>], kind: ZnodeKind) -> Self {
        let mut record = Vec::new();
        encode_create(path, data, acl, kind, &mut record);
        Self { path: path.to_owned(), op: op_of(kind), record }
    }

    pub(super) fn delete(path: &str, version: i32) -> Self {
        Self { path: path.to_owned(), op: OpCode::DELETE, record: DeleteRequest { path: Some(path.into()), version }.to_vec() }
    }

    pub(super) fn set(path: &str, data: Option<&[u8]>, version: i32) -> Self {
        let record = SetDataRequest { path: Some(path.into()), data: data.map(Cow::Borrowed), version }.to_vec();
        Self { path: path.to_owned(), op: OpCode::SET_DATA, record }
    }

    pub(in crate::subtree) fn set_acl(path: &str, acl: &[Acl<'static>], version: i32) -> Self {
        let record = SetAclRequest { path: Some(path.into()), acl: Some(acl.to_vec()), version }.to_vec();
        Self { path: path.to_owned(), op: OpCode::SET_ACL, record }
    }
}

/// The parts that create and delete a child of a znode.
pub(super) fn filler(parent: &str) -> Vec<Part> {
    let path = full_path(parent, FILLER);
    vec![Part::create(&path, None, &open_acl(), ZnodeKind::Persistent), Part::delete(&path, ANY_VERSION)]
}

/// The op code and the body of the request for these parts.
pub(super) fn request(parts: &[Part]) -> (OpCode, Vec<u8>) {
    if let [part] = parts {
        return (part.op, part.record.clone());
    }
    let mut body = Vec::new();
    Multi::encode(&mut body, |multi| parts.iter().for_each(|part| multi.part(part.op, |out| out.extend_from_slice(&part.record))));
    (OpCode::MULTI, body)
}

/// The index of the part that has failed, and its error.
fn failure(reply: &Reply<'_>, op: OpCode) -> Option<(usize, ErrorCode)> {
    let code = if op == OpCode::MULTI && reply.err == ErrorCode::OK { reply.multi_error() } else { reply.err };
    let mut reader = Reader::new(reply.body);
    let mut next_code = || (reader.read_int().ok()?, reader.read_bool().ok()?, reader.read_int().ok()?, reader.read_int().ok()).3;
    (code != ErrorCode::OK).then(|| (std::iter::from_fn(&mut next_code).position(|found| found == code.0).unwrap_or(0), code))
}

/// Sends `parts` as one atomic request. If an operation fails, returns its index and error code.
pub(in crate::subtree) fn send(session: &mut Session, parts: &[Part]) -> Result<Option<(usize, ErrorCode)>, SessionError> {
    let (op, body) = request(parts);
    let mut failed = None;
    let encode = |_, out: &mut Vec<u8>, xid| frames::encode_request(out, xid, op, |out| out.extend_from_slice(&body));
    session.pipeline(1, encode, |_, reply| failed = failure(reply, op))?;
    Ok(failed.map(|(index, code)| (index.min(parts.len() - 1), code)))
}

/// Packs groups of operations into requests. Each setACL gets its own request, because a multi cannot contain one.
fn pack(groups: impl Iterator<Item = Vec<Part>>) -> impl Iterator<Item = Vec<Part>> {
    let mut groups = groups.peekable();
    let size = |parts: &[Part]| parts.iter().map(|part| PART_HEADER_BYTES + part.record.len()).sum::<usize>();
    std::iter::from_fn(move || {
        let mut parts = groups.next()?;
        let mut bytes = size(&parts);
        while let Some(group) = groups.next_if(|group| {
            let has_acl = parts[0].op == OpCode::SET_ACL || group[0].op == OpCode::SET_ACL;
            !has_acl && bytes + size(group) <= MULTI_BYTES_MAX && parts.len() + group.len() <= PARTS_MAX
        }) {
            bytes += size(&group);
            parts.extend(group);
        }
        Some(parts)
    })
}

/// Pipelines requests that do not depend on each other's results, about one full multi's bytes at a time. Each request has an index below
/// `count`, which several may share. Returns the first error code for each index.
pub(in crate::subtree) fn send_each(
    session: &mut Session,
    count: usize,
    mut requests: impl Iterator<Item = (usize, Vec<Part>)>,
) -> Result<Vec<Option<ErrorCode>>, SessionError> {
    let mut refused = vec![None; count];
    loop {
        let mut window = Vec::new();
        let mut bytes = 0;
        while bytes < MULTI_BYTES_MAX
            && let Some((index, parts)) = requests.find(|(index, _)| refused[*index].is_none())
        {
            let (op, body) = request(&parts);
            bytes += body.len();
            window.push((index, op, body));
        }
        if window.is_empty() {
            return Ok(refused);
        }
        let encode = |number: u64, out: &mut Vec<u8>, xid| {
            let (_, op, body) = &window[number as usize];
            frames::encode_request(out, xid, *op, |out| out.extend_from_slice(body));
        };
        session.pipeline(window.len() as u64, encode, |number, reply| {
            let (index, op, _) = window[number as usize];
            refused[index] = refused[index].or_else(|| failure(reply, op).map(|(_, code)| code));
        })?;
    }
}

/// The requests that raise the sequence counter of `parent` by `count`.
pub(in crate::subtree) fn fillers(parent: String, count: u32) -> impl Iterator<Item = Vec<Part>> {
    pack((0..count).map(move |_| filler(&parent)))
}

impl Plan {
    /// Converts the writes to groups of operations. A group must not be split across requests.
    fn groups(&self) -> impl Iterator<Item = Vec<Part>> {
        self.writes.iter().flat_map(move |(path, write)| {
            let full = full_path(&self.base, path);
            let count = if let Write::Fill(count) = write { *count } else { 1 };
            let past = move || &self.past[path];
            let stat = move || &self.present[path].stat;
            (0..count).map(move |_| match write {
                Write::Delete => vec![Part::delete(&full, stat().version)],
                Write::Restrict => vec![Part::set_acl(&full, &self.temporary_acls[path], stat().aversion)],
                Write::SetAcl => {
                    let version = stat().aversion.wrapping_add(self.temporary_acls.contains_key(path).into());
                    vec![Part::set_acl(&full, &past().acl, version)]
                }
                Write::SetData => vec![Part::set(&full, past().data.as_deref(), stat().version)],
                Write::Create => vec![Part::create(&full, past().data.as_deref(), &past().acl, past().kind)],
                Write::Fill(_) => filler(&full),
            })
        })
    }

    pub(super) fn requests(&self) -> impl Iterator<Item = Vec<Part>> {
        pack(self.groups())
    }

    /// Whether all writes fit in a single request.
    #[must_use]
    pub fn is_atomic(&self) -> bool {
        self.requests().nth(1).is_none()
    }

    /// Sends the writes. Calls `progress` with the number of completed operations and the total.
    ///
    /// # Errors
    /// When a write fails. The message says how much was written.
    pub fn write(&self, session: &mut Session, progress: &mut dyn FnMut(u64, u64)) -> Result<(), String> {
        self.send_all(session, progress, None)
    }

    /// Like `write`, for an undo. Skips the znodes that another client creates in the meantime, and returns their paths.
    ///
    /// # Errors
    /// As for [`Self::write`].
    pub fn write_missing(&self, session: &mut Session, progress: &mut dyn FnMut(u64, u64)) -> Result<BTreeSet<String>, String> {
        let mut overtaken = BTreeSet::new();
        self.send_all(session, progress, Some(&mut overtaken)).map(|()| overtaken)
    }

    fn send_all(
        &self,
        session: &mut Session,
        progress: &mut dyn FnMut(u64, u64),
        mut overtaken: Option<&mut BTreeSet<String>>,
    ) -> Result<(), String> {
        let all = self.writes.iter().map(|(_, write)| if let Write::Fill(count) = write { 2 * u64::from(*count) } else { 1 }).sum();
        let mut done = 0;
        for mut parts in self.requests() {
            let state = if done == 0 { "Nothing was written".to_owned() } else { format!("{done} of {all} operations are done") };
            let count = parts.len() as u64;
            let mut outcome = send(session, &parts);
            while let (Ok(Some((index, ErrorCode::NODE_EXISTS))), Some(overtaken)) = (&outcome, &mut overtaken)
                && self.past.contains_key(&parts[*index].path)
            {
                overtaken.insert(parts.remove(*index).path);
                outcome = if parts.is_empty() { Ok(None) } else { send(session, &parts) };
            }
            let (path, code) = match outcome {
                Ok(None) => {
                    done += count;
                    progress(done, all);
                    continue;
                }
                Ok(Some((index, code))) => (&parts[index].path, code),
                Err(error) => {
                    return Err(format!("{error}. {done} of {all} operations are known to be done; run the same command again to resume"));
                }
            };
            return Err(match code {
                ErrorCode::BAD_VERSION | ErrorCode::NODE_EXISTS | ErrorCode::NO_NODE | ErrorCode::NOT_EMPTY => format!(
                    "another client has changed {path} or its parent since the comparison ({code}). {state}; stop that client, and run the \
                     same command again"
                ),
                ErrorCode::QUOTA_EXCEEDED => format!(
                    "cannot write {path}: {code}, because a quota, the memory limit or the disk space is exhausted; `paddock status` \
                     shows the last two. {state}; remove the cause, and run the same command again to resume"
                ),
                _ => format!("cannot write {path}: {code}. {state}; remove the cause, and run the same command again to resume"),
            });
        }
        Ok(())
    }
}
