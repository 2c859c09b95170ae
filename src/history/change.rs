//! Converts a txn into the znode changes that it makes, and into their history records.

use std::borrow::Cow;

use super::records::{ChangeDetail, ChangeRecord};
use crate::notation::{self, ZnodeData};
use crate::proto::op_code::OpCode;
use crate::proto::records::data::Acl;
use crate::proto::txn::{Body, Txn, TxnHeader};
use crate::tree::stat::OwnerKind;

/// What happens to one znode.
pub(super) enum ZnodeAction<'a> {
    /// `parent_cversion` is the number of children ever created under the parent, including this one. -1 means "increment it".
    Create {
        data: Option<&'a [u8]>,
        acl: &'a [Acl<'a>],
        kind: OwnerKind,
        parent_cversion: i32,
    },
    Set {
        data: Option<&'a [u8]>,
        version: i32,
    },
    SetAcl {
        acl: &'a [Acl<'a>],
        version: i32,
    },
    /// `cause` is `None` if a client requested the delete.
    Delete {
        cause: Option<&'static str>,
    },
    /// The end of a session, if the txn does not list the session's ephemeral znodes. The change has an empty path.
    CloseSession,
}

pub(super) struct Change<'a> {
    pub(super) path: &'a str,
    pub(super) action: ZnodeAction<'a>,
}

pub(super) fn decode(payload: &[u8]) -> Result<Txn<'_>, String> {
    Txn::decode(payload).map_err(|error| format!("the log has a transaction that cannot be read: {error}. Use another member"))
}

/// Returns the changes of a txn in order. A failed txn has no changes.
pub(super) fn changes<'a>(txn: &'a Txn<'a>) -> Vec<Change<'a>> {
    let mut all = Vec::new();
    match &txn.body {
        Body::Multi(parts) if parts.iter().any(|(op, _)| *op == OpCode::ERROR) => {}
        Body::Multi(parts) => parts.iter().for_each(|(op, body)| add(&mut all, &txn.header, *op, body)),
        body => add(&mut all, &txn.header, OpCode(txn.header.type_), body),
    }
    all
}

fn add<'a>(all: &mut Vec<Change<'a>>, header: &TxnHeader, op: OpCode, body: &'a Body<'a>) {
    let mut push = |path: &'a Option<Cow<'a, str>>, action| all.push(Change { path: path.as_deref().unwrap_or_default(), action });
    let create = |data: &'a Option<Cow<'a, [u8]>>, acl: &'a Option<Vec<Acl<'a>>>, kind, parent_cversion| ZnodeAction::Create {
        data: data.as_deref(),
        acl: acl.as_deref().unwrap_or_default(),
        kind,
        parent_cversion,
    };
    match body {
        Body::Create(txn) => {
            let kind = if txn.ephemeral { OwnerKind::Ephemeral(header.client_id) } else { OwnerKind::None };
            push(&txn.path, create(&txn.data, &txn.acl, kind, txn.parent_c_version));
        }
        Body::CreateContainer(txn) => push(&txn.path, create(&txn.data, &txn.acl, OwnerKind::Container, txn.parent_c_version)),
        Body::CreateTtl(txn) => push(&txn.path, create(&txn.data, &txn.acl, OwnerKind::Ttl(txn.ttl), txn.parent_c_version)),
        Body::Delete(txn) => push(&txn.path, ZnodeAction::Delete { cause: (op == OpCode::DELETE_CONTAINER).then_some("unused") }),
        Body::SetData(txn) => push(&txn.path, ZnodeAction::Set { data: txn.data.as_deref(), version: txn.version }),
        Body::SetAcl(txn) => push(&txn.path, ZnodeAction::SetAcl { acl: txn.acl.as_deref().unwrap_or_default(), version: txn.version }),
        Body::CloseSession(Some(txn)) => {
            txn.paths2_delete.iter().flatten().for_each(|path| push(path, ZnodeAction::Delete { cause: Some("sessionEnded") }));
        }
        Body::CloseSession(None) => push(&None, ZnodeAction::CloseSession),
        Body::CreateSession(_) | Body::Check(_) | Body::Error(_) | Body::Multi(_) => {}
    }
}

pub(super) fn acl_texts(acl: &[Acl<'_>]) -> Vec<String> {
    acl.iter().map(|entry| notation::acl_entry(entry.perms, entry.id.scheme.as_deref(), entry.id.id.as_deref())).collect()
}

impl Change<'_> {
    pub(super) fn record(&self) -> ChangeRecord {
        let (op, acl, detail) = match self.action {
            ZnodeAction::Create { acl, kind, .. } => {
                let kind = match kind {
                    OwnerKind::None => None,
                    OwnerKind::Container => Some(ChangeDetail::Container(true)),
                    OwnerKind::Ttl(ms) => Some(ChangeDetail::Ttl(ms)),
                    OwnerKind::Ephemeral(_) => Some(ChangeDetail::Ephemeral(true)),
                };
                ("create", Some(acl), kind)
            }
            ZnodeAction::Set { version, .. } => ("set", None, Some(ChangeDetail::Version(version))),
            ZnodeAction::SetAcl { acl, version } => ("setAcl", Some(acl), Some(ChangeDetail::Aversion(version))),
            ZnodeAction::Delete { .. } => ("delete", None, None),
            ZnodeAction::CloseSession => return ChangeRecord { op: "closeSession".to_owned(), ..ChangeRecord::default() },
        };
        let mut record = ChangeRecord { op: op.to_owned(), path: Some(self.path.to_owned()), detail, ..ChangeRecord::default() };
        record.after.acl = acl.map(acl_texts);
        match self.action {
            ZnodeAction::Create { data, .. } | ZnodeAction::Set { data, .. } => record.after.data = Some(ZnodeData::of(data)),
            ZnodeAction::Delete { cause } => record.cause = cause.map(str::to_owned),
            ZnodeAction::SetAcl { .. } | ZnodeAction::CloseSession => {}
        }
        record
    }
}
