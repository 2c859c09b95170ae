//! Recognizes the txns that a *stale* write may have produced: a write from a connection that its client has abandoned.
//!
//! Another server can forward such a write at any time, and a client may restart its xids on each connection. The txn then has the session
//! and cxid of a newer request, but is neither the result of that request nor newer than the syncs before it.

use crate::proto::create_mode::{CONTAINER, PERSISTENT, PERSISTENT_SEQUENTIAL_WITH_TTL, PERSISTENT_WITH_TTL, is_sequential};
use crate::proto::error_code::ErrorCode;
use crate::proto::op_code::OpCode;
use crate::proto::txn::Body;
use crate::replica::common::Common;
use crate::replica::input::Request;
use crate::request::decode::{self, Write};
use crate::tree::path;
use crate::tree::stat::TTL_MS_MAX;

/// Whether a leader can log this txn for a stale write. Every other txn shows that the session's owner forwarded the write.
pub(super) fn may_be_stale(body: &Body<'_>) -> bool {
    match body {
        // Any server may close a session.
        Body::CloseSession(_) => true,
        Body::Error(error) => {
            matches!(ErrorCode(error.err), ErrorCode::SESSION_MOVED | ErrorCode::SESSION_EXPIRED | ErrorCode::BAD_ARGUMENTS)
        }
        // A ZooKeeper leader reports a moved session in the sub-results of a multi.
        Body::Multi(parts) => parts.iter().any(|(_, part)| is_error(part, ErrorCode::SESSION_MOVED)),
        _ => false,
    }
}

pub(super) fn is_error(body: &Body<'_>, code: ErrorCode) -> bool {
    matches!(body, Body::Error(error) if error.err == code.0)
}

impl Common {
    /// Whether the txn belongs to the failing write that an observer master substitutes for a stale write, rather than to `request`.
    /// ZooKeeper leaders log BADARGUMENTS for a substitute.
    pub(super) fn is_substitute(&self, body: &Body<'_>, request: &Request) -> bool {
        let limits_are_bad_arguments = self.settings.rules.limit_error() == ErrorCode::BAD_ARGUMENTS;
        is_error(body, ErrorCode::BAD_ARGUMENTS)
            && self.zab.has_observer_masters()
            && decode::decode(request.op, &request.body).is_ok_and(|write| !may_have_bad_arguments(&write, limits_are_bad_arguments))
    }
}

/// Whether any leader can reject the write with BADARGUMENTS. A wrong `false` would close the connection instead of reporting the error.
fn may_have_bad_arguments(write: &Write<'_>, limits_are_bad_arguments: bool) -> bool {
    let is_bad = |path: Option<&str>| path.is_none_or(|path| !path::is_valid(path) || path::is_special(path));
    match write {
        Write::Create(op, create) => {
            let has_valid_mode = match create.flags {
                PERSISTENT..=CONTAINER => *op != OpCode::CREATE_TTL,
                PERSISTENT_WITH_TTL | PERSISTENT_SEQUENTIAL_WITH_TTL => (1..=TTL_MS_MAX).contains(&create.ttl),
                _ => false,
            };
            let suffix = if is_sequential(create.flags) { "0" } else { "" };
            let path = create.path.as_ref().map(|path| format!("{path}{suffix}"));
            limits_are_bad_arguments || !has_valid_mode || is_bad(path.as_deref())
        }
        Write::SetData(set) => limits_are_bad_arguments || is_bad(set.path.as_deref()),
        Write::SetAcl(set) => limits_are_bad_arguments || is_bad(set.path.as_deref()),
        Write::Delete(delete) => is_bad(delete.path.as_deref()),
        Write::Check(_) | Write::Reconfig(_) => true,
        // A multi reports BADARGUMENTS in its sub-results.
        Write::Multi(_) | Write::CloseSession => false,
    }
}
