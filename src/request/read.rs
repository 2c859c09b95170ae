//! Reads: answered from the applied tree, with the watches that they set (docs/protocol/client.md §4.4, §5.4, §7).
//!
//! The caller holds the tree's lock over the read, the registration of its watch and the queueing of the reply.

use std::borrow::Cow;
use std::sync::Arc;

use jute::{Decode, DecodeError, Encode, Reader, writer};

use super::auth::user_name;
use super::streamed_reply::{Gap, GapContent, is_streamed_list};
use super::{child_order, decode};
use crate::findings::{self, Code};
use crate::ids::{SessionId, Zxid};
use crate::proto::error_code::ErrorCode;
use crate::proto::event::{EventType, encode_event};
use crate::proto::limits::MULTI_READ_REPLY_BYTES_MAX;
use crate::proto::op_code::OpCode;
use crate::proto::records::client as records;
use crate::proto::reply::{HEADER_BYTES, PING_XID, encode_frame, encode_header};
use crate::tree::acl::{Identity, perms};
use crate::tree::data_tree::DataTree;
use crate::tree::disk::DescendantCount;
use crate::tree::recent_events::StandingWatches;
use crate::tree::snapshot_walk::acl_records;
use crate::tree::store::NodeId;
use crate::tree::watch::{WatchAccess, WatchQuota, WatchTable, Watcher, modes};
use crate::tree::znode::Znode;

/// The zxid of events that setWatches sends for changes that the client missed.
const CATCH_UP_ZXID: Zxid = Zxid(-1);

/// Path of watches on a null path. Java accepts them too, and they never fire.
const NULL_PATH: &str = "\0";

/// The paths of one kind of watch in setWatches.
type Paths<'a> = Option<Vec<Option<Cow<'a, str>>>>;

/// Bytes that a stat counts in the traffic of a read, as in Java (`DataTree.STAT_OVERHEAD_BYTES`).
const STAT_BYTES: usize = 6 * 8 + 5 * 4;

/// Receiver of the traffic of reads, per znode.
pub(crate) trait Traffic {
    /// A read of this znode returned `bytes`: path, data or names of children, and stat.
    fn read(&mut self, path: &str, bytes: usize);
}

/// The state that a read sees, and its client.
pub struct ReadContext<'a> {
    /// The applied tree, locked.
    tree: &'a DataTree,
    /// The watches.
    watches: WatchAccess<'a>,
    /// The client's connection, as a watcher.
    watcher: Watcher,
    /// The client's session.
    session: SessionId,
    /// The last zxid before a local session was opened. A global session is dated by its createSession txn instead.
    opened_after: Zxid,
    /// The client's identities at the time of the request.
    identities: &'a [Identity],
    /// `skipACL`: no permission is checked.
    skip_acl: bool,
    has_too_many_watches: bool,
    traffic: Option<&'a mut dyn Traffic>,
    /// `None` unless the reply may be streamed.
    gaps: Option<&'a mut Vec<Gap>>,
    found: Option<NodeId>,
    watch_quota: Option<&'a Arc<WatchQuota>>,
    multi_bytes_max: usize,
    multi_limits: MultiReadLimits,
}

/// The configured limits of a multiRead, beyond which it fails with BADARGUMENTS, as in ZooKeeper 3.10.
#[derive(Clone, Copy, Default)]
pub(crate) struct MultiReadLimits {
    pub(crate) ops_max: Option<u32>,
    /// Counts only data and child names.
    pub(crate) found_bytes_max: Option<u64>,
}

/// What happens to the connection after a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum After {
    /// The connection stays open.
    Continue,
    /// The connection is closed because it exceeded a limit.
    Close,
}

/// Reason for a reply other than the ordinary one.
enum Failure {
    Code(ErrorCode),
    /// MARSHALLINGERROR: the request is undecodable, or Java would fail on a null.
    Undecodable,
    /// MARSHALLINGERROR, with the part of the reply that was built before the failure.
    BrokenMulti(Vec<u8>),
}

impl From<DecodeError> for Failure {
    fn from(_: DecodeError) -> Self {
        Self::Undecodable
    }
}

impl From<ErrorCode> for Failure {
    fn from(error: ErrorCode) -> Self {
        Self::Code(error)
    }
}

/// Sets a watch. True if the connection has too many now.
fn add_watch(watches: &mut WatchTable, watcher: Watcher, (path, added): (&str, u8), quota: Option<&Arc<WatchQuota>>) -> bool {
    watches.add(watcher, path, added);
    if let Some(quota) = quota {
        watches.count_for(watcher, quota);
    }
    watches.is_beyond_limits(watcher)
}

impl<'a> ReadContext<'a> {
    /// Creates the context for one read. `identities` are the client's identities at the time of the request.
    #[must_use]
    pub fn new(
        tree: &'a DataTree,
        watches: WatchAccess<'a>,
        (watcher, session): (Watcher, SessionId),
        identities: &'a [Identity],
        skip_acl: bool,
    ) -> Self {
        Self {
            tree,
            watches,
            watcher,
            session,
            opened_after: Zxid::ZERO,
            identities,
            skip_acl,
            has_too_many_watches: false,
            traffic: None,
            gaps: None,
            found: None,
            watch_quota: None,
            multi_bytes_max: MULTI_READ_REPLY_BYTES_MAX,
            multi_limits: MultiReadLimits::default(),
        }
    }

    /// Lowers the limit on the reply to a multiRead.
    pub(crate) fn within(self, multi_bytes_max: usize) -> Self {
        Self { multi_bytes_max, ..self }
    }

    pub(crate) fn with_multi_limits(self, multi_limits: MultiReadLimits) -> Self {
        Self { multi_limits, ..self }
    }

    /// Sets the last zxid before a local session was opened.
    pub(crate) fn opened_after(self, opened_after: Zxid) -> Self {
        Self { opened_after, ..self }
    }

    /// Reports the traffic of the reads to `traffic`.
    #[must_use]
    pub(crate) fn telling(self, traffic: &'a mut dyn Traffic) -> Self {
        Self { traffic: Some(traffic), ..self }
    }

    /// Allows a disk store read to defer slow parts of its reply, which are recorded in `gaps`. The reply buffer must be empty.
    #[must_use]
    pub(crate) fn leaving(self, gaps: Option<&'a mut Vec<Gap>>) -> Self {
        Self { gaps, ..self }
    }

    /// Reuses the lookup result of [`super::needs::cached_znode`], which must have run without releasing the lock since.
    pub(crate) fn with_found(self, found: Option<NodeId>) -> Self {
        Self { found, ..self }
    }

    /// Charges the watches that this read sets to a tenant's quota.
    pub(crate) fn with_watch_quota(self, watch_quota: Option<&'a Arc<WatchQuota>>) -> Self {
        Self { watch_quota, ..self }
    }

    fn gap_bytes(&self) -> u64 {
        self.gaps.as_ref().map_or(0, |gaps| Gap::total_bytes(gaps))
    }

    fn leave_gap(&mut self, offset: usize, bytes: u64, content: GapContent) {
        let total_bytes = self.gap_bytes() + bytes;
        if let Some(gaps) = &mut self.gaps {
            gaps.push(Gap { offset, total_bytes, content });
        }
    }

    /// Fails if a reply of `bytes` and its gaps exceed `bytes_max`.
    fn check_length(&mut self, bytes: usize, bytes_max: usize) -> Result<(), Failure> {
        if bytes as u64 + self.gap_bytes() <= bytes_max as u64 {
            return Ok(());
        }
        let text = format!(
            "a read is refused: the reply for session {} needs {bytes} bytes, but paddock.memory leaves {bytes_max}. Read less at once",
            self.session
        );
        findings::count(Code::ClientMemory, &text);
        self.gaps.iter_mut().for_each(|gaps| gaps.clear());
        Err(Failure::Undecodable)
    }

    fn tell(&mut self, path: &str, bytes: usize) {
        if let Some(traffic) = &mut self.traffic {
            traffic.read(path, path.len() + bytes + STAT_BYTES);
        }
    }

    /// Appends the reply to one read to `out`. Events that setWatches triggers precede the reply.
    pub fn answer(&mut self, xid: i32, op: OpCode, body: &[u8], out: &mut Vec<u8>) -> After {
        let zxid = self.tree.last_zxid();
        if op == OpCode::PING {
            encode_header(out, PING_XID, zxid, ErrorCode::OK);
            return After::Continue;
        }
        let start = out.len();
        let mut result = Ok(());
        let mut events = Vec::new();
        encode_frame(out, xid, zxid, ErrorCode::OK, |out| result = self.answer_body(op, body, out, &mut events));
        if result.is_err() {
            out.truncate(start);
        }
        if !events.is_empty() {
            out.splice(start..start, events);
        }
        if let Err(failure) = result {
            match failure {
                Failure::Code(code) => encode_header(out, xid, zxid, code),
                Failure::Undecodable => encode_header(out, xid, zxid, ErrorCode::MARSHALLING_ERROR),
                Failure::BrokenMulti(built) => {
                    encode_frame(out, xid, zxid, ErrorCode::MARSHALLING_ERROR, |out| out.extend_from_slice(&built));
                }
            }
        }
        if self.has_too_many_watches { After::Close } else { After::Continue }
    }

    fn answer_body(&mut self, op: OpCode, body: &[u8], out: &mut Vec<u8>, events: &mut Vec<u8>) -> Result<(), Failure> {
        let mut reader = Reader::new(body);
        let reader = &mut reader;
        match op {
            OpCode::GET_DATA => self.get_data(reader, out),
            OpCode::EXISTS => self.exists(reader, out),
            OpCode::GET_CHILDREN | OpCode::GET_CHILDREN2 => self.get_children(op, reader, out),
            OpCode::GET_ACL => self.get_acl(reader, out),
            OpCode::GET_EPHEMERALS => self.get_ephemerals(reader, out),
            OpCode::GET_ALL_CHILDREN_NUMBER => self.get_all_children_number(reader, out),
            OpCode::WHO_AM_I => {
                self.who_am_i(out);
                Ok(())
            }
            OpCode::ADD_WATCH => self.add_watch(reader, out),
            OpCode::CHECK_WATCHES | OpCode::REMOVE_WATCHES => self.check_or_remove_watches(op, reader),
            OpCode::SET_WATCHES | OpCode::SET_WATCHES2 => self.set_watches(op, reader, events),
            OpCode::MULTI_READ => self.multi_read(reader, out),
            _ => Err(Failure::Undecodable),
        }
    }

    fn readable(&self, znode: Znode<'a>, wanted: i32) -> Result<Znode<'a>, ErrorCode> {
        if self.skip_acl || znode.acl().allows(wanted, self.identities) { Ok(znode) } else { Err(ErrorCode::NO_AUTH) }
    }

    fn node(&self, path: &str, wanted: i32) -> Result<Znode<'a>, ErrorCode> {
        self.tree.get(path).ok_or(ErrorCode::NO_NODE).and_then(|znode| self.readable(znode, wanted))
    }

    /// Sets a new watch, as opposed to one restored after a reconnect, if the tenant's watch quota allows it.
    fn new_watch(&mut self, path: &str, added: u8) -> Result<(), ErrorCode> {
        self.has_too_many_watches |= self.watches.with(|watches| {
            let is_admitted = self.watch_quota.is_none_or(|quota| watches.admits(self.watcher, path, quota));
            is_admitted.then(|| add_watch(watches, self.watcher, (path, added), self.watch_quota)).ok_or(watches.limit_error)
        })?;
        Ok(())
    }

    fn watch(&mut self, path: &str, added: u8) {
        self.has_too_many_watches |= self.watches.with(|watches| add_watch(watches, self.watcher, (path, added), self.watch_quota));
    }

    fn get_data(&mut self, reader: &mut Reader<'_>, out: &mut Vec<u8>) -> Result<(), Failure> {
        let (path, watch) = path_and_watch(reader)?;
        let znode = self.readable(self.tree.get_found(&path, self.found).ok_or(ErrorCode::NO_NODE)?, perms::READ)?;
        if watch {
            self.new_watch(&path, modes::DATA)?;
        }
        let data = znode.data();
        writer::write_buffer(out, data.as_deref());
        znode.stat().encode(out);
        self.tell(&path, data.as_deref().map_or(0, <[u8]>::len));
        Ok(())
    }

    fn exists(&mut self, reader: &mut Reader<'_>, out: &mut Vec<u8>) -> Result<(), Failure> {
        let (path, watch) = path_and_watch(reader)?;
        if path.contains('\0') {
            return Err(ErrorCode::BAD_ARGUMENTS.into());
        }
        let found = self.tree.get_found(&path, self.found).map(|znode| self.readable(znode, perms::READ)).transpose()?;
        if watch {
            self.new_watch(&path, modes::DATA)?;
        }
        found.ok_or(ErrorCode::NO_NODE)?.stat().encode(out);
        self.tell(&path, 0);
        Ok(())
    }

    fn get_children(&mut self, op: OpCode, reader: &mut Reader<'_>, out: &mut Vec<u8>) -> Result<(), Failure> {
        let (path, watch) = path_and_watch(reader)?;
        let znode = self.node(&path, perms::READ)?;
        if watch {
            self.new_watch(&path, modes::CHILD)?;
        }
        let names_bytes = self.encode_children(&path, &znode, 0, out);
        if op == OpCode::GET_CHILDREN2 {
            znode.stat().encode(out);
        }
        self.tell(&path, names_bytes);
        self.check_length(out.len(), i32::MAX as usize)
    }

    /// Appends the child list, and returns the total length of the names. `offset` is the position of `out` in the reply frame.
    fn encode_children(&mut self, path: &str, znode: &Znode<'_>, offset: usize, out: &mut Vec<u8>) -> usize {
        match znode.in_memory() {
            Some((tree, id)) if self.tree.had_long_list() && znode.has_long_list() => {
                let start = out.len();
                let count = znode.child_count();
                self.tree.long_lists.append(id, znode, out, |out| _ = encode_list(count, tree.child_name_bytes(id), out));
                out.len() - start - 4 * (1 + count as usize)
            }
            Some((tree, id)) => encode_list(znode.child_count(), tree.child_name_bytes(id), out),
            None if self.gaps.is_some() && is_streamed_list(znode) => {
                (znode.child_count() as i32).encode(out);
                let bytes = 4 * u64::from(znode.child_count()) + znode.names_bytes();
                self.leave_gap(offset + out.len(), bytes, GapContent::Names { path: path.to_owned(), after: None });
                znode.names_bytes() as usize
            }
            None => encode_list(znode.child_count(), znode.child_names().iter().map(|name| name.as_bytes()), out),
        }
    }

    fn get_acl(&self, reader: &mut Reader<'_>, out: &mut Vec<u8>) -> Result<(), Failure> {
        let path = records::GetAclRequest::decode(reader)?.path.ok_or(Failure::Undecodable)?;
        let znode = self.node(&path, perms::READ | perms::ADMIN)?;
        let list = znode.acl();
        let mut records = acl_records(list);
        if !self.skip_acl && !list.allows(perms::ADMIN, self.identities) {
            for id in records.iter_mut().map(|record| &mut record.id).filter(|id| id.scheme.as_deref() == Some("digest")) {
                id.id = id.id.take().map(|id| mask(&id).into());
            }
        }
        Some(records).encode(out);
        znode.stat().encode(out);
        Ok(())
    }

    fn get_ephemerals(&self, reader: &mut Reader<'_>, out: &mut Vec<u8>) -> Result<(), Failure> {
        let prefix = records::GetEphemeralsRequest::decode(reader)?.prefix_path.unwrap_or_default();
        let all = matches!(prefix.trim(), "" | "/");
        let start = out.len();
        let mut count = 0_i32;
        count.encode(out);
        self.tree.for_each_ephemeral_path(self.session, |path| {
            if all || path.starts_with(&*prefix) {
                writer::write_ustring(out, Some(path));
                count += 1;
            }
        });
        out[start..][..size_of::<i32>()].copy_from_slice(&count.to_be_bytes());
        Ok(())
    }

    fn get_all_children_number(&mut self, reader: &mut Reader<'_>, out: &mut Vec<u8>) -> Result<(), Failure> {
        let path = records::GetAllChildrenNumberRequest::decode(reader)?.path.ok_or(Failure::Undecodable)?;
        let znode = self.node(&path, perms::READ)?;
        let count = if self.gaps.is_some() { znode.cached_descendant_count() } else { Some(znode.descendant_count()) };
        let Some(count) = count else {
            self.leave_gap(out.len(), 4, GapContent::Descendants(DescendantCount::new(&path)));
            return Ok(());
        };
        // ZooKeeper counts the paths that start with `path` and a slash. For the empty path, that includes the root itself.
        (count as i32 + i32::from(path.is_empty())).encode(out);
        Ok(())
    }

    fn who_am_i(&self, out: &mut Vec<u8>) {
        (self.identities.len() as i32).encode(out);
        for identity in self.identities {
            writer::write_ustring(out, Some(&identity.scheme));
            writer::write_ustring(out, Some(user_name(identity)));
        }
    }

    fn add_watch(&mut self, reader: &mut Reader<'_>, out: &mut Vec<u8>) -> Result<(), Failure> {
        let request = records::AddWatchRequest::decode(reader)?;
        let mode = match request.mode {
            0 => modes::PERSISTENT,
            1 => modes::RECURSIVE,
            _ => return Err(Failure::Undecodable),
        };
        self.new_watch(request.path.as_deref().unwrap_or(NULL_PATH), mode)?;
        0_i32.encode(out);
        Ok(())
    }

    fn check_or_remove_watches(&mut self, op: OpCode, reader: &mut Reader<'_>) -> Result<(), Failure> {
        let request = records::CheckWatchesRequest::decode(reader)?;
        let wanted = match request.type_ {
            1 => modes::CHILD,
            2 => modes::DATA,
            3 => u8::MAX,
            4 => modes::PERSISTENT,
            5 => modes::RECURSIVE,
            _ => return Err(Failure::Undecodable),
        };
        let path = request.path.as_deref().unwrap_or(NULL_PATH);
        let watcher = self.watcher;
        self.watches.with(|watches| {
            if watches.modes(watcher, path) & wanted == 0 {
                return Err(ErrorCode::NO_WATCHER.into());
            }
            if op == OpCode::REMOVE_WATCHES {
                watches.remove(watcher, path, wanted);
            }
            Ok(())
        })
    }

    /// Restores the watches that a client had before it reconnected (docs/protocol/client.md §7.4). Events for changes that it missed go to
    /// `events`, which the caller puts before the reply. Java stops at a null: the watches before it are restored.
    fn set_watches(&mut self, op: OpCode, reader: &mut Reader<'_>, events: &mut Vec<u8>) -> Result<(), Failure> {
        let request = records::SetWatches::decode(reader)?;
        let (persistent, recursive): (Paths<'_>, Paths<'_>) = match op {
            OpCode::SET_WATCHES2 => (Decode::decode(reader)?, Decode::decode(reader)?),
            _ => (Some(Vec::new()), Some(Vec::new())),
        };
        self.replay(Zxid(request.relative_zxid), [(&persistent, modes::PERSISTENT), (&recursive, modes::RECURSIVE)], events);
        for path in request.data_watches.ok_or(Failure::Undecodable)? {
            self.catch_up(&path.ok_or(Failure::Undecodable)?, modes::DATA, request.relative_zxid, events);
        }
        for path in request.exist_watches.ok_or(Failure::Undecodable)? {
            self.catch_up_exist(&path.ok_or(Failure::Undecodable)?, events);
        }
        for path in request.child_watches.ok_or(Failure::Undecodable)? {
            self.catch_up(&path.ok_or(Failure::Undecodable)?, modes::CHILD, request.relative_zxid, events);
        }
        for path in persistent.ok_or(Failure::Undecodable)? {
            self.watch(path.as_deref().unwrap_or(NULL_PATH), modes::PERSISTENT);
        }
        for path in recursive.ok_or(Failure::Undecodable)? {
            self.watch(path.as_deref().unwrap_or(NULL_PATH), modes::RECURSIVE);
        }
        Ok(())
    }

    /// Replays retained events after `after` to persistent watches. These events are newer than anything that the client has read.
    fn replay(&mut self, after: Zxid, lists: [(&Paths<'_>, u8); 2], events: &mut Vec<u8>) {
        let Some(recent) = self.tree.recent_events() else { return };
        let mut watches = StandingWatches::default();
        for (paths, mode) in lists {
            paths.iter().flatten().flatten().for_each(|path| watches.add(path, mode));
        }
        if watches.is_empty() {
            return;
        }
        // The client controls `after`. Never replay events from before its session, which could reveal names that an ACL now hides.
        let after = recent.beginning_of(self.session, after).unwrap_or(after).max(self.opened_after);
        let replayed = recent.replay(after, &watches, |acl| self.skip_acl || acl.allows(perms::READ, self.identities));
        replayed.events.iter().for_each(|&(zxid, event, path)| encode_event(events, zxid, event, path));
        self.watches.with(|table| {
            table.replays.events += replayed.events.len() as u64;
            table.replays.incomplete += u64::from(!replayed.is_complete);
        });
    }

    fn catch_up(&mut self, path: &str, mode: u8, relative_zxid: i64, events: &mut Vec<u8>) {
        let Some(znode) = self.tree.get(path) else {
            encode_event(events, CATCH_UP_ZXID, EventType::NodeDeleted, path);
            return;
        };
        let stat = znode.stat_fields();
        let (changed, event) = match mode {
            modes::DATA => (stat.mzxid, EventType::NodeDataChanged),
            _ => (stat.pzxid, EventType::NodeChildrenChanged),
        };
        if changed > relative_zxid {
            self.send_if_readable(znode, event, path, events);
        } else {
            self.watch(path, mode);
        }
    }

    fn catch_up_exist(&mut self, path: &str, events: &mut Vec<u8>) {
        match self.tree.get(path) {
            Some(znode) => self.send_if_readable(znode, EventType::NodeCreated, path, events),
            None => self.watch(path, modes::DATA),
        }
    }

    /// Since 3.9.6 a catch-up event is sent only to clients that may read the znode now.
    fn send_if_readable(&self, znode: Znode<'a>, event: EventType, path: &str, events: &mut Vec<u8>) {
        if self.readable(znode, perms::READ).is_ok() {
            encode_event(events, CATCH_UP_ZXID, event, path);
        }
    }

    /// Several reads, which fail independently (docs/protocol/client.md §5.4).
    fn multi_read(&mut self, reader: &mut Reader<'_>, out: &mut Vec<u8>) -> Result<(), Failure> {
        let mut reads = Vec::new();
        let mut writes = 0_usize;
        loop {
            let header = records::MultiHeader::decode(reader)?;
            if header.done {
                break;
            }
            match OpCode(header.type_) {
                op @ (OpCode::GET_DATA | OpCode::GET_CHILDREN) => reads.push((op, records::GetDataRequest::decode(reader)?.path)),
                op => {
                    decode::skip_in_multi(op, reader).map_err(|_| Failure::Undecodable)?;
                    writes += 1;
                }
            }
            if writes > 0 && !reads.is_empty() {
                return Err(Failure::Undecodable);
            }
        }
        if self.multi_limits.ops_max.is_some_and(|max| reads.len() + writes > max as usize) {
            return Err(ErrorCode::BAD_ARGUMENTS.into());
        }
        let mut built = Vec::new();
        let mut found_bytes = 0;
        for (op, path) in &reads {
            let Some(path) = path else { return Err(broken_multi(built)) };
            found_bytes += self.read_in_multi(*op, path, &mut built) as u64;
            if self.multi_limits.found_bytes_max.is_some_and(|max| found_bytes > max) {
                self.gaps.iter_mut().for_each(|gaps| gaps.clear());
                return Err(ErrorCode::BAD_ARGUMENTS.into());
            }
            self.check_length(built.len(), self.multi_bytes_max)?;
        }
        if writes > 0 {
            return Err(broken_multi(built));
        }
        MULTI_END.encode(&mut built);
        out.extend_from_slice(&built);
        Ok(())
    }

    /// Appends one result, and returns the size of its data or child names.
    fn read_in_multi(&mut self, op: OpCode, path: &str, out: &mut Vec<u8>) -> usize {
        match self.node(path, perms::READ) {
            Err(error) => {
                records::MultiHeader { type_: -1, done: false, err: error.0 }.encode(out);
                error.0.encode(out);
                0
            }
            Ok(znode) => {
                records::MultiHeader { type_: op.0, done: false, err: 0 }.encode(out);
                let found_bytes = if op == OpCode::GET_DATA {
                    let data = znode.data();
                    writer::write_buffer(out, data.as_deref());
                    znode.stat().encode(out);
                    data.as_deref().map_or(0, <[u8]>::len)
                } else {
                    self.encode_children(path, &znode, 4 + HEADER_BYTES, out)
                };
                self.tell(path, found_bytes);
                found_bytes
            }
        }
    }
}

const MULTI_END: records::MultiHeader = records::MultiHeader { type_: -1, done: true, err: -1 };

/// Terminates a partly built multi reply and wraps it in a failure.
fn broken_multi(mut built: Vec<u8>) -> Failure {
    MULTI_END.encode(&mut built);
    Failure::BrokenMulti(built)
}

/// Appends `count` names, which come newest first, and returns their bytes.
fn encode_list<'a>(count: u32, names: impl Iterator<Item = &'a [u8]>, out: &mut Vec<u8>) -> usize {
    (count as i32).encode(out);
    if count < child_order::LONG { encode_names(child_order::sorted(names, count), out) } else { encode_names(names, out) }
}

/// Appends the names and returns their total length in bytes.
fn encode_names<'a>(names: impl Iterator<Item = &'a [u8]>, out: &mut Vec<u8>) -> usize {
    let mut names_bytes = 0;
    for name in names {
        names_bytes += name.len();
        if name.is_ascii() {
            writer::write_buffer(out, Some(name));
        } else {
            writer::write_ustring(out, Some(&String::from_utf8_lossy(name)));
        }
    }
    names_bytes
}

/// The common form of reads with a path; a null path is answered as undecodable.
fn path_and_watch<'a>(reader: &mut Reader<'a>) -> Result<(Cow<'a, str>, bool), Failure> {
    let request = records::GetDataRequest::decode(reader)?;
    Ok((request.path.ok_or(Failure::Undecodable)?, request.watch))
}

/// The id of a digest with the hash hidden, for callers that may not administer the znode.
fn mask(id: &str) -> String {
    match id.split_once(':') {
        Some((user, _)) => format!("{user}:x"),
        None => id.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::stat::OwnerRules;
    use crate::tree::watch::WatchTable;

    fn answer(op: OpCode, body: &[u8], watches: &mut WatchTable) -> Vec<u8> {
        let tree = DataTree::new(1, OwnerRules::default(), true);
        let mut out = Vec::new();
        let mut context = ReadContext::new(&tree, WatchAccess::Held(watches), (1, SessionId(1)), &[], false);
        assert_eq!(context.answer(7, op, body, &mut out), After::Continue);
        out
    }

    fn error(frame: &[u8]) -> i32 {
        i32::from_be_bytes(frame[16..20].try_into().expect("a whole header"))
    }

    #[test]
    fn exists_watches_a_missing_znode_and_get_data_does_not() {
        let mut watches = WatchTable::new(1);
        let body = records::GetDataRequest { path: Some("/x".into()), watch: true }.to_vec();
        assert_eq!(error(&answer(OpCode::GET_DATA, &body, &mut watches)), -101);
        assert_eq!(watches.total(), 0);
        assert_eq!(error(&answer(OpCode::EXISTS, &body, &mut watches)), -101);
        assert_eq!(watches.modes(1, "/x"), modes::DATA);
    }

    #[test]
    fn undecodable_bodies_and_invalid_modes_are_marshalling_errors() {
        let mut watches = WatchTable::new(1);
        for op in [3, 4, 6, 8, 9, 12, 17, 18, 22, 101, 103, 104, 105, 106] {
            assert_eq!(error(&answer(OpCode(op), &[0, 0, 0], &mut watches)), -5, "op {op}");
        }
        let odd = records::AddWatchRequest { path: Some("/x".into()), mode: 2 }.to_vec();
        assert_eq!(error(&answer(OpCode::ADD_WATCH, &odd, &mut watches)), -5);
    }

    #[test]
    fn a_multi_read_has_as_many_ops_as_its_frame_holds() {
        let children = |path: &'static str, count: usize| {
            let mut one = records::MultiHeader { type_: OpCode::GET_CHILDREN.0, done: false, err: -1 }.to_vec();
            records::GetDataRequest { path: Some(path.into()), watch: false }.encode(&mut one);
            [one.repeat(count), records::MultiHeader { type_: -1, done: true, err: -1 }.to_vec()].concat()
        };
        let mut watches = WatchTable::new(1);
        assert_eq!(error(&answer(OpCode::MULTI_READ, &children("/x", 110_000), &mut watches)), 0);
    }

    #[test]
    fn a_multi_read_beyond_a_configured_limit_has_bad_arguments() {
        let mut one = records::MultiHeader { type_: OpCode::GET_CHILDREN.0, done: false, err: -1 }.to_vec();
        records::GetDataRequest { path: Some("/".into()), watch: false }.encode(&mut one);
        let body = [one.repeat(3), MULTI_END.to_vec()].concat();
        let tree = DataTree::new(1, OwnerRules::default(), true);
        let bytes = 3 * "zookeeper".len() as u64;
        for (ops_max, found_bytes_max, code) in [(Some(3), Some(bytes), 0), (Some(2), None, -8), (None, Some(bytes - 1), -8)] {
            let mut watches = WatchTable::new(1);
            let mut out = Vec::new();
            let context = ReadContext::new(&tree, WatchAccess::Held(&mut watches), (1, SessionId(1)), &[], false);
            context.with_multi_limits(MultiReadLimits { ops_max, found_bytes_max }).answer(7, OpCode::MULTI_READ, &body, &mut out);
            assert_eq!(error(&out), code);
        }
    }

    #[test]
    fn catch_up_events_come_before_the_reply() {
        let mut watches = WatchTable::new(1);
        let request = records::SetWatches {
            relative_zxid: 0,
            data_watches: Some(vec![Some("/gone".into())]),
            exist_watches: Some(vec![Some("/zookeeper".into())]),
            child_watches: Some(vec![Some("/".into())]),
        };
        let out = answer(OpCode::SET_WATCHES, &request.to_vec(), &mut watches);
        let xid = |at: usize| i32::from_be_bytes(out[at + 4..at + 8].try_into().expect("whole"));
        let length = |at: usize| 4 + u32::from_be_bytes(out[at..at + 4].try_into().expect("whole")) as usize;
        let second = length(0);
        let third = second + length(second);
        assert_eq!((xid(0), xid(second), xid(third), third + length(third)), (-1, -1, 7, out.len()));
        assert_eq!(watches.modes(1, "/"), modes::CHILD);
    }

    #[test]
    fn set_watches_stops_at_the_first_null() {
        let mut watches = WatchTable::new(1);
        let request = records::SetWatches {
            relative_zxid: 5,
            data_watches: Some(vec![Some("/gone".into()), Some("/zookeeper".into())]),
            exist_watches: Some(vec![None, Some("/later".into())]),
            child_watches: Some(vec![]),
        };
        let out = answer(OpCode::SET_WATCHES, &request.to_vec(), &mut watches);
        let event_length = 4 + u32::from_be_bytes(out[..4].try_into().expect("whole")) as usize;
        assert_eq!((error(&out[event_length..]), out.len()), (-5, event_length + 20));
        assert_eq!((watches.modes(1, "/zookeeper"), watches.modes(1, "/later")), (modes::DATA, 0));
    }

    #[test]
    fn a_write_in_a_multi_read_leaves_an_empty_list() {
        let mut body = records::MultiHeader { type_: 2, done: false, err: -1 }.to_vec();
        records::DeleteRequest { path: Some("/x".into()), version: -1 }.encode(&mut body);
        MULTI_END.encode(&mut body);
        let out = answer(OpCode::MULTI_READ, &body, &mut WatchTable::new(1));
        assert_eq!((error(&out), out.len()), (-5, 20 + 9));
    }
}
