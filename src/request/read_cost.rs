//! The cost of a read, estimated from the request and the tree before it is executed.
//!
//! The unit is the time to list one child. A read is slow by its size alone: most multiReads, for example, cost less than the single
//! reads that they replace.

use std::borrow::Cow;

use jute::{Decode, DecodeError, Reader};

use super::streamed_reply::is_streamed_list;
use crate::ids::{SessionId, Zxid};
use crate::op_patterns::{invalid_op, write_op};
use crate::proto::limits::{CHILDREN_PER_QUICK_LIST_MAX, LONG_NAMES_KIB_PER_QUICK_LIST_MAX, QUICK_SET_WATCHES_BYTES_MAX};
use crate::proto::op_code::OpCode;
use crate::proto::records::client::{GetDataRequest, MultiHeader};
use crate::tree::data_tree::DataTree;
use crate::tree::znode::Znode;

/// The highest cost at which a read still counts as quick.
pub(crate) const QUICK_COST_MAX: usize = CHILDREN_PER_QUICK_LIST_MAX as usize;

const LOOK_UP_COST: usize = 4;
const COPIED_BYTES_PER_UNIT: usize = ((LONG_NAMES_KIB_PER_QUICK_LIST_MAX as usize) << 10) / QUICK_COST_MAX;
/// This cost and the next are deliberately overestimated. The replies can be short, so the limit on unsent bytes would not interrupt a long
/// series of such reads.
const DESCENDANT_COST: usize = 8;
const EPHEMERAL_PATH_BYTE_COST: usize = 2;
/// The typical encoded size of one child name.
const LISTED_CHILD_BYTES: usize = 32;
const SAMPLED_READS: usize = 16;

/// Whether a read costs more than `cost_max`. The estimate itself never costs more than `cost_max`.
#[inline]
pub(crate) fn exceeds(tree: &DataTree, session: impl FnOnce() -> SessionId, op: OpCode, body: &[u8], cost_max: usize) -> bool {
    match op {
        // Most trees never had a long child list, and skip this extra lookup.
        OpCode::GET_CHILDREN | OpCode::GET_CHILDREN2 if tree.had_long_list() => znode_of(tree, body).is_some_and(|znode| is_long(&znode)),
        OpCode::SET_WATCHES => body.len() > QUICK_SET_WATCHES_BYTES_MAX,
        OpCode::SET_WATCHES2 => body.len() > QUICK_SET_WATCHES_BYTES_MAX || replay_exceeds(tree, body, cost_max),
        OpCode::GET_EPHEMERALS => tree.ephemeral_bytes_of(session()) > cost_max / EPHEMERAL_PATH_BYTE_COST,
        OpCode::GET_ALL_CHILDREN_NUMBER => znode_of(tree, body).is_some_and(|znode| !znode.has_few_descendants(cost_max / DESCENDANT_COST)),
        // A request that cannot be decoded fails before it reads anything.
        OpCode::MULTI_READ => multi_read_exceeds(tree, body, cost_max).unwrap_or(false),
        OpCode::EXISTS
        | OpCode::GET_DATA
        | OpCode::GET_ACL
        | OpCode::GET_CHILDREN
        | OpCode::PING
        | OpCode::GET_CHILDREN2
        | OpCode::CHECK_WATCHES
        | OpCode::REMOVE_WATCHES
        | OpCode::AUTH
        | OpCode::SASL
        | OpCode::ADD_WATCH
        | OpCode::WHO_AM_I
        | write_op!()
        | invalid_op!() => false,
    }
}

/// Roughly the length of a reply that may be long, bytes; 0 for other requests.
#[inline]
pub(crate) fn reply_bytes(tree: &DataTree, op: OpCode, body: &[u8]) -> usize {
    match op {
        OpCode::GET_DATA | OpCode::GET_CHILDREN | OpCode::GET_CHILDREN2 => znode_of(tree, body).map_or(0, |znode| result_bytes(op, &znode)),
        OpCode::MULTI_READ => multi_read_bytes(tree, body).unwrap_or(0),
        OpCode::EXISTS
        | OpCode::GET_ACL
        | OpCode::PING
        | OpCode::CHECK_WATCHES
        | OpCode::REMOVE_WATCHES
        | OpCode::AUTH
        | OpCode::SET_WATCHES
        | OpCode::SASL
        | OpCode::GET_EPHEMERALS
        | OpCode::GET_ALL_CHILDREN_NUMBER
        | OpCode::SET_WATCHES2
        | OpCode::ADD_WATCH
        | OpCode::WHO_AM_I
        | write_op!()
        | invalid_op!() => 0,
    }
}

fn result_bytes(op: OpCode, znode: &Znode<'_>) -> usize {
    if op == OpCode::GET_DATA { znode.data_len() } else { znode.child_count() as usize * LISTED_CHILD_BYTES }
}

/// Estimates the reply size of a multiRead by extrapolating from its first reads.
#[inline(never)]
fn multi_read_bytes(tree: &DataTree, body: &[u8]) -> Result<usize, DecodeError> {
    let mut reader = Reader::new(body);
    let mut bytes = 0;
    for _ in 0..SAMPLED_READS {
        let header = MultiHeader::decode(&mut reader)?;
        if header.done {
            return Ok(bytes);
        }
        let znode = GetDataRequest::decode(&mut reader)?.path.and_then(|path| tree.get(&path));
        bytes += znode.map_or(0, |znode| result_bytes(OpCode(header.type_), &znode));
    }
    Ok(bytes * (body.len() / (body.len() - reader.remaining())))
}

/// Whether replaying watch events would cost more than `cost_max`. The request starts with the last zxid that the client has seen.
#[inline(never)]
fn replay_exceeds(tree: &DataTree, body: &[u8], cost_max: usize) -> bool {
    let after = body.first_chunk().map(|bytes| Zxid(i64::from_be_bytes(*bytes)));
    tree.recent_events().zip(after).is_some_and(|(events, after)| events.has_more_behind(after, cost_max))
}

fn znode_of<'a>(tree: &'a DataTree, body: &[u8]) -> Option<Znode<'a>> {
    tree.get(&Option::<Cow<'_, str>>::decode(&mut Reader::new(body)).ok()??)
}

fn is_long(znode: &Znode<'_>) -> bool {
    znode.has_long_list() || is_streamed_list(znode)
}

#[inline(never)]
fn multi_read_exceeds(tree: &DataTree, body: &[u8], cost_max: usize) -> Result<bool, DecodeError> {
    let mut reader = Reader::new(body);
    let mut cost = body.len() / COPIED_BYTES_PER_UNIT;
    while cost <= cost_max {
        let header = MultiHeader::decode(&mut reader)?;
        let op = OpCode(header.type_);
        if header.done || !matches!(op, OpCode::GET_DATA | OpCode::GET_CHILDREN) {
            return Ok(false);
        }
        let znode = GetDataRequest::decode(&mut reader)?.path.and_then(|path| tree.get(&path));
        cost += LOOK_UP_COST;
        cost += match znode {
            None => 0,
            Some(znode) if op == OpCode::GET_DATA => znode.data_len() / COPIED_BYTES_PER_UNIT,
            Some(znode) if is_long(&znode) => return Ok(true),
            Some(znode) => znode.child_count() as usize + znode.names_bytes() as usize / COPIED_BYTES_PER_UNIT,
        };
    }
    Ok(true)
}
