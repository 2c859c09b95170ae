//! Builds the audit events of a write, like ZooKeeper's `AuditHelper`. The request gives the operation, and the reply the outcome.

use std::sync::Arc;

use paddock_audit::{Event, Outcome, shortened};

use super::{Audit, users};
use crate::ids::{SessionId, Zxid};
use crate::notation;
use crate::op_patterns::{invalid_op, read_op};
use crate::proto::error_code::ErrorCode;
use crate::proto::op_code::OpCode;
use crate::proto::records::data::Acl;
use crate::replica::Request;
use crate::request::decode::{Write, decode};
use crate::request::reply::header_error;
use crate::tree::acl::Identity;
use crate::tree::apply::Applied;

/// The znode type names in the audit log, indexed by the flags of a create request (`CreateMode`).
const ZNODE_TYPES: [&str; 7] = [
    "persistent",
    "ephemeral",
    "persistent_sequential",
    "ephemeral_sequential",
    "container",
    "persistent_with_ttl",
    "persistent_sequential_with_ttl",
];

/// A write, or one operation of a multi.
#[derive(Default)]
struct Part {
    /// `None` for operations that are not audited.
    operation: Option<&'static str>,
    znode: Option<String>,
    znode_type: Option<&'static str>,
    acl: Option<String>,
}

impl Part {
    fn new(write: &Write<'_>) -> Self {
        let of =
            |op, path: Option<&str>| Self { operation: operation(op), znode: path.map(|path| shortened(path).into()), ..Self::default() };
        match write {
            Write::Create(op, create) => {
                Self { znode_type: ZNODE_TYPES.get(create.flags as usize).copied(), ..of(*op, create.path.as_deref()) }
            }
            Write::Delete(delete) => of(OpCode::DELETE, delete.path.as_deref()),
            Write::SetData(set) => of(OpCode::SET_DATA, set.path.as_deref()),
            Write::SetAcl(set) => Self { acl: set.acl.as_deref().map(acl_text), ..of(OpCode::SET_ACL, set.path.as_deref()) },
            Write::Reconfig(_) => of(OpCode::RECONFIG, None),
            Write::Check(_) | Write::Multi(_) | Write::CloseSession => Self::default(),
        }
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.znode.iter().chain(&self.acl).map(String::len).sum::<usize>()
    }
}

fn operation(op: OpCode) -> Option<&'static str> {
    Some(match op {
        OpCode::CREATE | OpCode::CREATE2 | OpCode::CREATE_CONTAINER | OpCode::CREATE_TTL => "create",
        OpCode::DELETE => "delete",
        OpCode::SET_DATA => "setData",
        OpCode::SET_ACL => "setAcl",
        OpCode::MULTI => "multiOperation",
        OpCode::RECONFIG => "reconfig",
        OpCode::CLOSE_SESSION | OpCode::SYNC | OpCode::AUTH | OpCode::SASL | read_op!() | invalid_op!() => return None,
    })
}

/// Formats an ACL like ZooKeeper's `ZKUtil.aclToString`, with no separator between the entries.
fn acl_text(acl: &[Acl<'_>]) -> String {
    let entry = |acl: &Acl<'_>| {
        format!("{}:{}:{}", acl.id.scheme.as_deref().unwrap_or("null"), acl.id.id.as_deref().unwrap_or("null"), notation::perms(acl.perms))
    };
    shortened(&acl.iter().map(entry).collect::<String>()).into()
}

/// The audited fields of a write request, which exclude the znode data.
pub(super) struct AuditedWrite {
    pub(super) xid: i32,
    op: OpCode,
    session: SessionId,
    identities: Arc<[Identity]>,
    parts: Vec<Part>,
    /// The zxid and the first error code of the reply.
    reply: Option<(Zxid, Option<ErrorCode>)>,
}

impl AuditedWrite {
    pub(super) fn new(request: &Request) -> Self {
        let parts = match decode(request.op, &request.body) {
            Ok(Write::Multi(writes)) => writes.iter().map(Part::new).collect(),
            Ok(write) => vec![Part::new(&write)],
            Err(_) => vec![Part { operation: operation(request.op), ..Part::default() }],
        };
        Self {
            xid: request.xid,
            op: request.op,
            session: request.session.id(),
            identities: Arc::clone(&request.identities),
            parts,
            reply: None,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>() + self.parts.iter().map(Part::bytes).sum::<usize>()
    }

    /// Copies the outcome and the final paths from the reply.
    pub(super) fn replied(&mut self, applied: &Applied<'_>, zxid: Zxid) {
        let results = if let Applied::Multi(results) = applied { results.as_slice() } else { std::slice::from_ref(applied) };
        self.reply = Some((zxid, results.iter().map(header_error).find(|&error| error != ErrorCode::OK)));
        for (part, result) in self.parts.iter_mut().zip(results) {
            match result {
                Applied::Created { path, .. } if part.znode.as_deref() != Some(path) => part.znode = Some((*path).to_owned()),
                Applied::Reconfigured { .. } => part.znode = Some("/zookeeper/config".to_owned()),
                _ => {}
            }
        }
    }

    /// Records the write's audit events. Without a final reply, their outcome is `invoked`.
    pub(super) fn record(&self, audit: &Audit, is_final: bool) {
        let reply = self.reply.filter(|_| is_final);
        let error = reply.and_then(|(_, error)| error);
        let users = users(&self.identities);
        let event = Event {
            session: Some(self.session),
            users: &users,
            ip: self.identities.iter().find(|identity| identity.scheme == "ip").map(|identity| identity.id.as_str()),
            outcome: reply.map_or(Outcome::Invoked, |_| super::outcome(error.is_none())),
            zxid: reply.filter(|_| error.is_none()).map(|(zxid, _)| zxid),
            error: error.map(ErrorCode::name),
            ..Event::default()
        };
        if self.op == OpCode::MULTI && error.is_some() {
            return audit.record(&Event { operation: "multiOperation", ..event });
        }
        for part in &self.parts {
            let Some(operation) = part.operation else { continue };
            let fields = &[("znode", part.znode.as_deref()), ("znode_type", part.znode_type), ("acl", part.acl.as_deref())];
            audit.record(&Event { operation, fields, ..event });
        }
    }
}
