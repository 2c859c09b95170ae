//! The znodes that a request will look at, so that the disk store can fetch them before the request takes the tree's lock.
//!
//! This is only an optimization: a znode that is missed here is read with the lock held. Invalid requests fail later, when executed.

use std::borrow::Cow;

use jute::{Decode, DecodeError, Reader};

use super::decode::{self, Write};
use crate::op_patterns::invalid_op;
use crate::proto::op_code::OpCode;
use crate::proto::records::client as records;
use crate::tree::data_tree::DataTree;
use crate::tree::disk::{Fetch, Need};
use crate::tree::path;
use crate::tree::store::NodeId;

/// Returns the znode of a getData or exists request if it is cached. The read reuses the result, because a lookup is a third of its cost.
#[inline]
pub(crate) fn cached_znode(tree: &DataTree, op: OpCode, body: &[u8]) -> Option<NodeId> {
    match op {
        OpCode::GET_DATA | OpCode::EXISTS => tree.find_cached(&Option::<Cow<'_, str>>::decode(&mut Reader::new(body)).ok()??),
        _ => None,
    }
}

/// Adds to `fetch` what the request needs and the cache lacks.
pub(crate) fn add_needs(tree: &DataTree, op: OpCode, body: &[u8], fetch: &mut Fetch) {
    let reader = &mut Reader::new(body);
    let _ = match op {
        OpCode::GET_DATA => add_path(tree, Need::Data, reader, fetch),
        OpCode::GET_CHILDREN | OpCode::GET_CHILDREN2 => add_path(tree, Need::Children, reader, fetch),
        OpCode::EXISTS => add_path(tree, Need::Vacancy, reader, fetch),
        OpCode::GET_ACL | OpCode::GET_ALL_CHILDREN_NUMBER | OpCode::SET_DATA => add_path(tree, Need::Stat, reader, fetch),
        OpCode::SET_WATCHES | OpCode::SET_WATCHES2 => add_watches(tree, reader, fetch),
        OpCode::MULTI_READ => add_multi_read(tree, reader, fetch),
        OpCode::CLOSE_SESSION
        | OpCode::CREATE
        | OpCode::DELETE
        | OpCode::SET_ACL
        | OpCode::SYNC
        | OpCode::MULTI
        | OpCode::CREATE2
        | OpCode::RECONFIG
        | OpCode::CREATE_CONTAINER
        | OpCode::CREATE_TTL => return decode::decode(op, body).iter().for_each(|write| add_write(tree, write, fetch)),
        OpCode::PING
        | OpCode::CHECK_WATCHES
        | OpCode::REMOVE_WATCHES
        | OpCode::AUTH
        | OpCode::SASL
        | OpCode::GET_EPHEMERALS
        | OpCode::ADD_WATCH
        | OpCode::WHO_AM_I
        | invalid_op!() => Ok(()),
    };
}

fn add_path(tree: &DataTree, need: Need, reader: &mut Reader<'_>, fetch: &mut Fetch) -> Result<(), DecodeError> {
    if let Some(path) = Option::<Cow<'_, str>>::decode(reader)? {
        tree.need(&path, need, fetch);
    }
    Ok(())
}

fn add_watches(tree: &DataTree, reader: &mut Reader<'_>, fetch: &mut Fetch) -> Result<(), DecodeError> {
    let request = records::SetWatches::decode(reader)?;
    for (paths, need) in [(request.data_watches, Need::Stat), (request.exist_watches, Need::Vacancy), (request.child_watches, Need::Stat)] {
        paths.iter().flatten().flatten().for_each(|path| tree.need(path, need, fetch));
    }
    Ok(())
}

fn add_multi_read(tree: &DataTree, reader: &mut Reader<'_>, fetch: &mut Fetch) -> Result<(), DecodeError> {
    loop {
        let need = match OpCode(records::MultiHeader::decode(reader)?.type_) {
            OpCode::GET_DATA => Need::Data,
            OpCode::GET_CHILDREN => Need::Children,
            _ => return Ok(()),
        };
        add_path(tree, need, reader, fetch)?;
        bool::decode(reader)?;
    }
}

fn add_write(tree: &DataTree, write: &Write<'_>, fetch: &mut Fetch) {
    let path = match write {
        Write::Create(_, request) => &request.path,
        Write::Delete(request) => &request.path,
        Write::SetData(request) => &request.path,
        Write::SetAcl(request) => &request.path,
        Write::Check(request) => &request.path,
        Write::Multi(ops) => return ops.iter().for_each(|op| add_write(tree, op, fetch)),
        // The configuration and ephemerals are always cached.
        Write::Reconfig(_) | Write::CloseSession => return,
    };
    let Some(path) = path else { return };
    if matches!(write, Write::Create(..) | Write::Delete(_)) {
        tree.need(path::event_parent(path), Need::Stat, fetch);
    }
    match write {
        Write::Create(_, request) if decode::is_sequential(request.flags) => tree.need_for_sequential(path, fetch),
        Write::Create(..) => tree.need(path, Need::Vacancy, fetch),
        Write::Delete(_) | Write::SetData(_) | Write::SetAcl(_) | Write::Check(_) => tree.need(path, Need::Stat, fetch),
        Write::Multi(_) | Write::Reconfig(_) | Write::CloseSession => {}
    }
}
