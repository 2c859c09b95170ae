//! Translates a txn into the form that an old ZooKeeper release can read.
//!
//! Releases up to 3.7.1 and 3.8.1 silently ignore the rest of a multi starting at a create2. Releases 3.4 and 3.5 ignore a digest and a
//! closeSession's path list, but reject a record much longer than `jute.maxbuffer`, which such a list can produce. Release 3.4 does not
//! start if the log contains a txn type introduced in 3.5.

use crate::migrate::Release;
use crate::proto::op_code::OpCode;
use crate::proto::records::txn::{CreateContainerTxn, CreateTtlTxn, CreateTxn};
use crate::proto::txn::{self, Body, Txn, TxnHeader};

/// Returns the payload translated for `release`, or `None` if it needs no change.
pub(super) fn translate(payload: &[u8], release: Release) -> Option<Vec<u8>> {
    // Paddock cannot have written a txn that it cannot decode, so leave such a txn unchanged.
    let Txn { header, body, digest } = Txn::decode(payload).ok()?;
    let original = (OpCode(header.type_), body);
    let translated = match original.clone() {
        (op, Body::CloseSession(_)) if release.lacks_digests() => (op, Body::CloseSession(None)),
        change if release.lacks_containers() => for_34(change),
        (op, Body::Multi(changes)) => (op, Body::Multi(changes.into_iter().map(without_create2).collect())),
        change => change,
    };
    // The digest covers owners, so after a translation for 3.4 it would be wrong when Paddock reads this log again.
    let kept_digest = digest.filter(|_| !release.lacks_digests());
    let differs = kept_digest != digest || translated != original;
    differs.then(|| txn::encode(&TxnHeader { type_: translated.0.0, ..header }, &translated.1, kept_digest))
}

fn without_create2((op, body): (OpCode, Body<'_>)) -> (OpCode, Body<'_>) {
    (if op == OpCode::CREATE2 { OpCode::CREATE } else { op }, body)
}

fn for_34((op, body): (OpCode, Body<'_>)) -> (OpCode, Body<'_>) {
    match body {
        Body::Create(_) => (OpCode::CREATE, body),
        Body::CreateContainer(CreateContainerTxn { path, data, acl, parent_c_version })
        | Body::CreateTtl(CreateTtlTxn { path, data, acl, parent_c_version, .. }) => {
            (OpCode::CREATE, Body::Create(CreateTxn { path, data, acl, ephemeral: false, parent_c_version }))
        }
        Body::Delete(_) => (OpCode::DELETE, body),
        Body::SetData(_) => (OpCode::SET_DATA, body),
        Body::Multi(changes) => (op, Body::Multi(changes.into_iter().map(for_34).collect())),
        Body::SetAcl(_) | Body::CreateSession(_) | Body::CloseSession(_) | Body::Check(_) | Body::Error(_) => (op, body),
    }
}
