//! Decoder for the bodies of write requests (docs/protocol/client.md §4.3, §5.2).

use jute::{Decode, DecodeError, Reader};
use thiserror::Error;

use crate::proto::create_mode::{CONTAINER, EPHEMERAL_SEQUENTIAL, PERSISTENT, PERSISTENT_SEQUENTIAL_WITH_TTL};
pub(super) use crate::proto::create_mode::{is_ephemeral, is_sequential};
use crate::proto::op_code::OpCode;
use crate::proto::open_acl;
use crate::proto::records::client as records;

/// A write request.
#[derive(Clone, Debug, PartialEq)]
pub enum Write<'a> {
    /// One of the four creates; all but createTTL carry a TTL of -1.
    Create(OpCode, records::CreateTtlRequest<'a>),
    /// delete.
    Delete(records::DeleteRequest<'a>),
    /// setData.
    SetData(records::SetDataRequest<'a>),
    /// setACL.
    SetAcl(records::SetAclRequest<'a>),
    /// A version check, inside multi.
    Check(records::CheckVersionRequest<'a>),
    /// Several writes, all or nothing.
    Multi(Vec<Write<'a>>),
    /// reconfig.
    Reconfig(records::ReconfigRequest<'a>),
    /// closeSession.
    CloseSession,
}

impl Write<'_> {
    /// Whether the write creates an ephemeral, alone or in a multi. Such a write requires a global session.
    #[must_use]
    pub(crate) fn creates_ephemeral(&self) -> bool {
        match self {
            Self::Create(OpCode::CREATE | OpCode::CREATE2, request) => is_ephemeral(request.flags),
            Self::Multi(ops) => ops.iter().any(Write::creates_ephemeral),
            _ => false,
        }
    }

    /// Whether the write was introduced in ZooKeeper 3.5. A 3.4 server fails on its txn, or silently skips it in a multi.
    pub(crate) fn is_unknown_to_34(&self) -> bool {
        match self {
            Self::Create(op, _) => *op != OpCode::CREATE,
            Self::Multi(ops) => ops.iter().any(Write::is_unknown_to_34),
            Self::Reconfig(_) => true,
            _ => false,
        }
    }

    /// Whether this is a write of one znode with a null path.
    fn lacks_path(&self) -> bool {
        match self {
            Self::Create(_, request) => request.path.is_none(),
            Self::Delete(request) => request.path.is_none(),
            Self::SetData(request) => request.path.is_none(),
            Self::SetAcl(request) => request.path.is_none(),
            Self::Check(request) => request.path.is_none(),
            Self::Multi(_) | Self::Reconfig(_) | Self::CloseSession => false,
        }
    }
}

/// Reason why a body is not a write.
#[derive(Debug, Error, PartialEq)]
pub enum WriteError {
    /// The bytes end early or a length is wrong.
    #[error("undecodable body: {0}")]
    Decode(#[from] DecodeError),
    /// A multi with an op that cannot be part of it.
    #[error("op code {0} cannot be part of this multi")]
    NotInMulti(i32),
    /// A create in a multi with flags or a TTL that do not fit.
    #[error("create flags {0} do not fit their op code")]
    Flags(i32),
    /// An op in a multi has a null path. ZooKeeper fails on this before it checks any op.
    #[error("null path in a multi")]
    NullPath,
    /// A create in a multi has a null ACL. ZooKeeper fails on this before it assigns a zxid.
    #[error("null ACL in a multi")]
    NullAcl,
    /// An op code of another kind of request.
    #[error("op code {0} is not a write")]
    NoWrite(i32),
}

/// Decodes the body of a write.
///
/// # Errors
/// When the bytes are not such a request. Later bytes are ignored, as in Java.
pub fn decode<'a>(op: OpCode, body: &'a [u8]) -> Result<Write<'a>, WriteError> {
    let mut reader = Reader::new(body);
    match op {
        OpCode::MULTI => decode_multi(&mut reader),
        OpCode::CLOSE_SESSION => Ok(Write::CloseSession),
        OpCode::RECONFIG => Ok(Write::Reconfig(Decode::decode(&mut reader)?)),
        OpCode::SET_ACL => Ok(Write::SetAcl(Decode::decode(&mut reader)?)),
        OpCode::CHECK => Err(WriteError::NoWrite(op.0)),
        _ => decode_one(op, &mut reader),
    }
}

fn decode_one<'a>(op: OpCode, reader: &mut Reader<'a>) -> Result<Write<'a>, WriteError> {
    Ok(match op {
        OpCode::CREATE_TTL => Write::Create(op, Decode::decode(reader)?),
        op if op.is_create() => {
            // A `CreateRequest`.
            let path = Decode::decode(reader)?;
            let data = Decode::decode(reader)?;
            let acl = open_acl::decode(reader)?;
            let flags = reader.read_int()?;
            Write::Create(op, records::CreateTtlRequest { path, data, acl, flags, ttl: -1 })
        }
        OpCode::DELETE => Write::Delete(Decode::decode(reader)?),
        OpCode::SET_DATA => Write::SetData(Decode::decode(reader)?),
        OpCode::CHECK => Write::Check(Decode::decode(reader)?),
        OpCode(other) => return Err(WriteError::NotInMulti(other)),
    })
}

/// Decodes a multi's ops up to its end marker. As in ZooKeeper, all ops are decoded before any is checked, so one malformed op fails the
/// whole request. A leading read also fails the request, but only after the next op is decoded.
fn decode_multi<'a>(reader: &mut Reader<'a>) -> Result<Write<'a>, WriteError> {
    let mut ops = Vec::new();
    let mut first_read = None;
    loop {
        let header = records::MultiHeader::decode(reader)?;
        if matches!(OpCode(header.type_), OpCode::GET_DATA | OpCode::GET_CHILDREN) && ops.is_empty() && !header.done {
            records::GetDataRequest::decode(reader)?;
            first_read = Some(header.type_);
            continue;
        }
        if let Some(read) = first_read {
            if !header.done {
                normal_create(decode_one(OpCode(header.type_), reader)?)?;
            }
            return Err(WriteError::NotInMulti(read));
        }
        if header.done {
            return if ops.iter().any(Write::lacks_path) { Err(WriteError::NullPath) } else { Ok(Write::Multi(ops)) };
        }
        ops.push(normal_create(decode_one(OpCode(header.type_), reader)?)?);
    }
}

/// Skips one write in a multiRead.
///
/// # Errors
/// When a multi could not contain it.
pub(super) fn skip_in_multi(op: OpCode, reader: &mut Reader<'_>) -> Result<(), WriteError> {
    decode_one(op, reader).map(|_| ())
}

/// Normalizes a create in a multi, where the flags determine its type (docs/protocol/client.md §5.2). Invalid flags fail only the op for
/// createTTL, but the whole request for other creates.
fn normal_create(write: Write<'_>) -> Result<Write<'_>, WriteError> {
    let Write::Create(op, mut create) = write else { return Ok(write) };
    let flags = create.flags;
    let is_ttl = op == OpCode::CREATE_TTL;
    // Java looks at the flags, then at the ACL, then at whether a TTL belongs to the flags.
    let is_mode = (PERSISTENT..=PERSISTENT_SEQUENTIAL_WITH_TTL).contains(&flags);
    if create.acl.is_none() && !is_ttl && is_mode {
        return Err(WriteError::NullAcl);
    }
    let op = match flags {
        PERSISTENT..=EPHEMERAL_SEQUENTIAL if is_ttl => OpCode::CREATE,
        CONTAINER => OpCode::CREATE_CONTAINER,
        PERSISTENT..=EPHEMERAL_SEQUENTIAL => op,
        _ if is_ttl => OpCode::CREATE_TTL,
        _ => return Err(WriteError::Flags(flags)),
    };
    if op != OpCode::CREATE_TTL {
        create.ttl = -1;
    }
    Ok(Write::Create(op, create))
}

#[cfg(test)]
mod tests {
    use jute::Encode;

    use super::*;

    fn multi(kind: i32, body: &impl Encode) -> Vec<u8> {
        let mut out = records::MultiHeader { type_: kind, done: false, err: -1 }.to_vec();
        body.encode(&mut out);
        records::MultiHeader { type_: -1, done: true, err: -1 }.encode(&mut out);
        out
    }

    fn create(flags: i32) -> records::CreateRequest<'static> {
        records::CreateRequest { path: Some("/a".into()), data: None, acl: Some(vec![]), flags }
    }

    #[test]
    fn a_container_flag_makes_a_container_inside_multi() {
        let body = multi(1, &create(4));
        let Ok(Write::Multi(ops)) = decode(OpCode::MULTI, &body) else { panic!("a valid multi") };
        assert!(matches!(ops[0], Write::Create(OpCode::CREATE_CONTAINER, _)));
    }

    #[test]
    fn a_multi_has_as_many_ops_as_its_frame_holds() {
        let mut check = records::MultiHeader { type_: OpCode::CHECK.0, done: false, err: -1 }.to_vec();
        records::CheckVersionRequest { path: Some("/".into()), version: -1 }.encode(&mut check);
        let end = records::MultiHeader { type_: -1, done: true, err: -1 }.to_vec();
        let decoded = |count: usize| decode(OpCode::MULTI, &[check.repeat(count), end.clone()].concat()).map(|_| ());
        assert_eq!(decoded(110_000), Ok(()));
    }

    #[test]
    fn reads_and_invalid_flags_fail_the_whole_multi() {
        let read = records::GetDataRequest { path: Some("/a".into()), watch: false };
        assert_eq!(decode(OpCode::MULTI, &multi(4, &read)), Err(WriteError::NotInMulti(4)));
        for flags in [5, 6, 7, -1] {
            assert_eq!(decode(OpCode::MULTI, &multi(1, &create(flags))), Err(WriteError::Flags(flags)));
        }
    }

    /// ZooKeeper constructs each op before it checks whether the multi mixes reads and writes.
    #[test]
    fn a_null_acl_error_takes_precedence_over_a_read_in_a_multi() {
        let read = records::GetDataRequest { path: Some("/a".into()), watch: false };
        let behind_read = |acl| {
            let mut body = records::MultiHeader { type_: 4, done: false, err: -1 }.to_vec();
            read.encode(&mut body);
            body.extend(multi(1, &records::CreateRequest { path: Some("/a".into()), data: None, acl, flags: 1 }));
            decode(OpCode::MULTI, &body).map(|_| ())
        };
        assert_eq!(behind_read(None), Err(WriteError::NullAcl));
        assert_eq!(behind_read(Some(vec![])), Err(WriteError::NotInMulti(4)));
    }

    #[test]
    fn the_kind_of_a_ttl_create_follows_its_flags() {
        for (flags, expected) in [(0, 1), (3, 1), (4, 19), (5, 21), (7, 21), (-1, 21)] {
            let request = records::CreateTtlRequest { path: Some("/a".into()), data: None, acl: Some(vec![]), flags, ttl: 5 };
            let body = multi(21, &request);
            let Ok(Write::Multi(ops)) = decode(OpCode::MULTI, &body) else { panic!("a valid multi") };
            assert!(matches!(&ops[0], Write::Create(OpCode(op), _) if *op == expected), "flags {flags}: {:?}", ops[0]);
        }
    }

    #[test]
    fn an_invalid_flags_error_takes_precedence_over_a_null_acl() {
        let create = |flags| records::CreateRequest { path: Some("/a".into()), data: None, acl: None, flags };
        for flags in [-1, 7] {
            assert_eq!(decode(OpCode::MULTI, &multi(1, &create(flags))), Err(WriteError::Flags(flags)));
        }
        for flags in [0, 4, 6] {
            assert_eq!(decode(OpCode::MULTI, &multi(1, &create(flags))), Err(WriteError::NullAcl));
        }
    }

    #[test]
    fn a_null_path_fails_the_whole_multi() {
        let set = records::SetDataRequest { path: None, data: None, version: -1 };
        assert_eq!(decode(OpCode::MULTI, &multi(5, &set)), Err(WriteError::NullPath));
        assert!(decode(OpCode::SET_DATA, &set.to_vec()).is_ok());
    }

    #[test]
    fn truncated_bodies_are_errors() {
        let body = multi(1, &create(0));
        for end in 0..body.len() {
            assert!(decode(OpCode::MULTI, &body[..end]).is_err());
        }
        assert!(decode(OpCode::CREATE, &[]).is_err());
        assert_eq!(decode(OpCode::CLOSE_SESSION, &[]), Ok(Write::CloseSession));
    }
}
