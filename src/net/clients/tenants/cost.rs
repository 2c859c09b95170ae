//! Computes the cost and path of a request, for fair sharing, rate limits and `paddock top`. One cost unit is roughly the work of a small
//! read.
//!
//! Request bodies are not validated here. A malformed body may have no path, and is charged for the part that can be parsed.

use crate::op_patterns::invalid_op;
use crate::proto::op_code::{OpCode, OpKind};
use crate::proto::txn::Body;

/// Cost of a write, and of each part of a multi.
pub(super) const WRITE: u32 = 3;
/// Cost of a handshake, which includes accepting the connection and later closing it.
pub(super) const HANDSHAKE: u32 = 10;
/// Each whole KiB of request and reply costs one more unit.
const BYTES_PER_UNIT: usize = 1 << 10;

/// Returns the load that a read causes, in units of one small read. `bytes` is the combined size of request and reply. A ping costs
/// nothing.
#[inline]
pub(in crate::net::clients) fn of_read(op: OpCode, body: &[u8], bytes: usize) -> u32 {
    match op {
        OpCode::PING => 0,
        OpCode::MULTI_READ => part_count(body) + of_bytes(bytes),
        _ => 1 + of_bytes(bytes),
    }
}

#[inline]
pub(in crate::net::clients) fn of_write(op: OpCode, body: &[u8]) -> u32 {
    WRITE * if op == OpCode::MULTI { part_count(body) } else { 1 } + of_bytes(body.len())
}

#[inline]
pub(in crate::net::clients) fn of_bytes(bytes: usize) -> u32 {
    (bytes / BYTES_PER_UNIT) as u32
}

/// Estimates a request's cost before it runs. The reply's size is not yet known, and is left out.
pub(super) fn of_request(op: OpCode, body: &[u8]) -> u32 {
    if op.kind() == OpKind::Write { of_write(op, body) } else { of_read(op, body, body.len()) }
}

/// Returns the path and cost of the write that produced a txn of size `bytes`. Returns `None` for session txns and failed writes.
pub(super) fn of_txn<'a>(body: &'a Body<'_>, bytes: usize) -> Option<(&'a str, u32)> {
    let (first, parts) = match body {
        Body::Multi(parts) => (&parts.first()?.1, parts.len() as u32),
        single => (single, 1),
    };
    let path = match first {
        Body::Create(txn) => &txn.path,
        Body::CreateContainer(txn) => &txn.path,
        Body::CreateTtl(txn) => &txn.path,
        Body::Delete(txn) => &txn.path,
        Body::SetData(txn) => &txn.path,
        Body::SetAcl(txn) => &txn.path,
        Body::Check(txn) => &txn.path,
        Body::CreateSession(_) | Body::CloseSession(_) | Body::Error(_) | Body::Multi(_) => return None,
    };
    Some((path.as_deref()?, WRITE * parts + of_bytes(bytes)))
}

/// The path of a request; the first one if it has several.
pub(in crate::net::clients) fn path_of(op: OpCode, body: &[u8]) -> Option<&[u8]> {
    let mut fields = BodyFields(body);
    match op {
        OpCode::MULTI | OpCode::MULTI_READ => drop(fields.part()?),
        OpCode::SET_WATCHES | OpCode::SET_WATCHES2 => {
            // Skip the zxid and any empty path lists.
            fields.skip(8)?;
            while fields.int()? <= 0 {}
        }
        OpCode::RECONFIG | OpCode::AUTH | OpCode::SASL => return None,
        OpCode::CLOSE_SESSION
        | OpCode::CREATE
        | OpCode::DELETE
        | OpCode::EXISTS
        | OpCode::GET_DATA
        | OpCode::SET_DATA
        | OpCode::GET_ACL
        | OpCode::SET_ACL
        | OpCode::GET_CHILDREN
        | OpCode::SYNC
        | OpCode::PING
        | OpCode::GET_CHILDREN2
        | OpCode::CREATE2
        | OpCode::CHECK_WATCHES
        | OpCode::REMOVE_WATCHES
        | OpCode::CREATE_CONTAINER
        | OpCode::CREATE_TTL
        | OpCode::GET_EPHEMERALS
        | OpCode::GET_ALL_CHILDREN_NUMBER
        | OpCode::ADD_WATCH
        | OpCode::WHO_AM_I
        | invalid_op!() => {}
    }
    fields.buffer().filter(|path| path.starts_with(b"/"))
}

/// Returns the number of operations in a multi or multiRead, but at least 1.
#[inline(never)]
fn part_count(body: &[u8]) -> u32 {
    let mut fields = BodyFields(body);
    std::iter::from_fn(|| fields.part().and_then(|op| fields.skip_request(op))).count().max(1) as u32
}

/// A cursor over a request body. Unlike the full decoder, it neither allocates nor validates strings.
struct BodyFields<'a>(&'a [u8]);

impl<'a> BodyFields<'a> {
    fn skip(&mut self, bytes: usize) -> Option<&'a [u8]> {
        self.0.split_off(..bytes)
    }

    fn int(&mut self) -> Option<i32> {
        self.skip(4)?.try_into().ok().map(i32::from_be_bytes)
    }

    fn buffer(&mut self) -> Option<&'a [u8]> {
        let length = self.int()?;
        self.skip(length.max(0) as usize)
    }

    /// Reads the header of a multi's next operation. Returns `None` at the end of the multi.
    fn part(&mut self) -> Option<OpCode> {
        let op = OpCode(self.int()?);
        (self.skip(5)?[0] == 0).then_some(op)
    }

    fn skip_request(&mut self, op: OpCode) -> Option<()> {
        self.buffer()?;
        if op.is_create() || op == OpCode::SET_DATA {
            self.buffer()?;
        }
        if op.is_create() {
            for _ in 0..self.int()? {
                self.int()?;
                self.buffer()?;
                self.buffer()?;
            }
        }
        let rest = match op {
            OpCode::GET_DATA | OpCode::GET_CHILDREN => 1,
            OpCode::CREATE_TTL => 12,
            OpCode::CLOSE_SESSION
            | OpCode::CREATE
            | OpCode::DELETE
            | OpCode::EXISTS
            | OpCode::SET_DATA
            | OpCode::GET_ACL
            | OpCode::SET_ACL
            | OpCode::SYNC
            | OpCode::PING
            | OpCode::GET_CHILDREN2
            | OpCode::MULTI
            | OpCode::CREATE2
            | OpCode::RECONFIG
            | OpCode::CHECK_WATCHES
            | OpCode::REMOVE_WATCHES
            | OpCode::CREATE_CONTAINER
            | OpCode::MULTI_READ
            | OpCode::AUTH
            | OpCode::SET_WATCHES
            | OpCode::SASL
            | OpCode::GET_EPHEMERALS
            | OpCode::GET_ALL_CHILDREN_NUMBER
            | OpCode::SET_WATCHES2
            | OpCode::ADD_WATCH
            | OpCode::WHO_AM_I
            | invalid_op!() => 4,
        };
        self.skip(rest).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(bytes: &[u8]) -> Vec<u8> {
        [&(bytes.len() as i32).to_be_bytes(), bytes].concat()
    }

    fn part(op: OpCode, fields: &[&[u8]]) -> Vec<u8> {
        [&op.0.to_be_bytes()[..], &[0, 255, 255, 255, 255], &fields.concat()].concat()
    }

    fn multi() -> Vec<u8> {
        let acl = [&[0, 0, 0, 1, 0, 0, 0, 31][..], &text(b"world"), &text(b"anyone")].concat();
        let parts = [
            part(OpCode::CHECK, &[&text(b"/a"), &[0; 4]]),
            part(OpCode::CREATE, &[&text(b"/b"), &[255; 4], &acl, &[0; 4]]),
            part(OpCode::CREATE_TTL, &[&text(b"/c"), &text(b"x"), &acl, &[0; 12]]),
            part(OpCode::SET_DATA, &[&text(b"/d"), &text(&[7; 2048]), &[0; 4]]),
            part(OpCode::DELETE, &[&text(b"/e"), &[0; 4]]),
            vec![255, 255, 255, 255, 1, 255, 255, 255, 255],
        ];
        parts.concat()
    }

    #[test]
    fn cost_grows_with_operation_count_and_size() {
        assert_eq!(of_write(OpCode::MULTI, &multi()), 5 * WRITE + 2);
        assert_eq!((of_write(OpCode::SET_DATA, &[0; 1023]), of_write(OpCode::SET_DATA, &vec![0; 1 << 20])), (3, 1027));
        let reads = [part(OpCode::GET_DATA, &[&text(b"/a"), &[0]]), part(OpCode::GET_CHILDREN, &[&text(b"/b"), &[0]])].concat();
        assert_eq!(of_read(OpCode::MULTI_READ, &reads, 5000), 2 + 4);
        assert_eq!((of_read(OpCode::PING, &[], 20), of_read(OpCode::GET_DATA, &[], 200)), (0, 1));
    }

    #[test]
    fn a_request_is_attributed_to_its_first_path() {
        assert_eq!(path_of(OpCode::MULTI, &multi()), Some(&b"/a"[..]));
        assert_eq!(path_of(OpCode::GET_DATA, &text(b"/a/b")), Some(&b"/a/b"[..]));
        let watches = [&[0; 12][..], &[0, 0, 0, 1], &text(b"/w")].concat();
        assert_eq!(path_of(OpCode::SET_WATCHES, &watches), Some(&b"/w"[..]));
        assert_eq!([path_of(OpCode::PING, &[]), path_of(OpCode::EXISTS, &text(b"a")), path_of(OpCode::SET_WATCHES, &[0; 20])], [None; 3]);
    }

    #[test]
    fn a_malformed_multi_is_charged_for_its_readable_operations() {
        let whole = multi();
        assert!((0..whole.len()).map(|end| part_count(&whole[..end])).is_sorted());
        assert_eq!(part_count(&part(OpCode::CREATE, &[&text(b"/a"), &[0; 4], &[127, 255, 255, 255]])), 1);
    }
}
