//! Encoder of multis: several writes that the servers commit together or not at all (docs/protocol/client.md §5.2).

use std::borrow::Cow;

use jute::Encode;
use paddock_proto::error_code::ErrorCode;
use paddock_proto::ids::Zxid;
use paddock_proto::op_code::OpCode;
use paddock_proto::records::client::{CreateRequest, DeleteRequest, MultiHeader, SetDataRequest};
use paddock_proto::records::data::Acl;

use super::frames::{Reply, encode_request};
use super::session::{Session, SessionError, create_op, with_chroot};

/// A builder for a multi request.
pub struct Multi<'a> {
    out: &'a mut Vec<u8>,
    chroot: &'a str,
}

impl Multi<'_> {
    /// Appends the body of a multi with the parts that `add` adds. Their paths are full paths.
    pub fn encode(out: &mut Vec<u8>, add: impl FnOnce(&mut Multi<'_>)) {
        Self::encode_below("", out, add);
    }

    fn encode_below(chroot: &str, out: &mut Vec<u8>, add: impl FnOnce(&mut Multi<'_>)) {
        add(&mut Multi { out, chroot });
        MultiHeader { type_: -1, done: true, err: -1 }.encode(out);
    }

    /// Adds a part of any kind. `record` appends its request, with a full path.
    pub fn part(&mut self, op: OpCode, record: impl FnOnce(&mut Vec<u8>)) {
        MultiHeader { type_: op.0, done: false, err: -1 }.encode(self.out);
        record(self.out);
    }

    /// Creates a znode. `mode` is one of `create_mode` without a time to live.
    pub fn create(&mut self, path: &str, data: &[u8], acl: &[Acl<'_>], mode: i32) {
        let path = Some(with_chroot(self.chroot, path));
        let request = CreateRequest { path, data: Some(Cow::Borrowed(data)), acl: Some(acl.to_vec()), flags: mode };
        self.part(create_op(mode), |out| request.encode(out));
    }

    /// Replaces the data of a znode if it has this version.
    pub fn set(&mut self, path: &str, data: &[u8], version: i32) {
        let request = SetDataRequest { path: Some(with_chroot(self.chroot, path)), data: Some(Cow::Borrowed(data)), version };
        self.part(OpCode::SET_DATA, |out| request.encode(out));
    }

    /// Deletes a znode if it has this version.
    pub fn delete(&mut self, path: &str, version: i32) {
        let request = DeleteRequest { path: Some(with_chroot(self.chroot, path)), version };
        self.part(OpCode::DELETE, |out| request.encode(out));
    }
}

pub(crate) struct Encoded(pub(crate) Vec<u8>);

impl Encode for Encoded {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }
}

impl Session {
    /// Atomically commits the writes that `add` adds. Their paths are relative to the chroot. `what` describes the writes in an error.
    ///
    /// # Errors
    /// As for `call`; `Refused` with the code of the part that failed.
    pub fn multi(&mut self, what: &str, add: impl FnOnce(&mut Multi<'_>)) -> Result<(), SessionError> {
        match self.try_multi(what, add)? {
            ErrorCode::OK => Ok(()),
            code => Err(SessionError::Refused { what: what.to_owned(), code }),
        }
    }

    /// Sends one multi for each of `items` without waiting in between, so that they take about as long as one. They are executed in order,
    /// and fail independently. Returns their error codes.
    ///
    /// # Errors
    /// As for `pipeline`.
    pub fn multis<T>(&mut self, items: &[T], add: impl Fn(&T, &mut Multi<'_>)) -> Result<Vec<ErrorCode>, SessionError> {
        let chroot = self.chroot().to_owned();
        let mut codes = Vec::new();
        let encode = |number: u64, out: &mut Vec<u8>, xid| {
            encode_request(out, xid, OpCode::MULTI, |out| Multi::encode_below(&chroot, out, |multi| add(&items[number as usize], multi)));
        };
        self.pipeline(items.len() as u64, encode, |_, reply| {
            codes.push(if reply.err == ErrorCode::OK { reply.multi_error() } else { reply.err })
        })?;
        Ok(codes)
    }

    /// Like `multi`, but returns the error code of a failed operation in `Ok`.
    pub(crate) fn try_multi(&mut self, what: &str, add: impl FnOnce(&mut Multi<'_>)) -> Result<ErrorCode, SessionError> {
        let mut request = Encoded(Vec::new());
        Multi::encode_below(self.chroot(), &mut request.0, add);
        let body = self.call(what, OpCode::MULTI, &request)?;
        Ok(Reply { xid: 0, zxid: Zxid::ZERO, err: ErrorCode::OK, body: &body }.multi_error())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_have_headers_and_full_paths() {
        let mut out = Vec::new();
        Multi::encode_below("/r", &mut out, |multi| {
            multi.delete("/", 7);
            multi.set("/a", b"x", -1);
        });
        let delete = b"\0\0\0\x02\0\xff\xff\xff\xff\0\0\0\x02/r\0\0\0\x07";
        let set = b"\0\0\0\x05\0\xff\xff\xff\xff\0\0\0\x04/r/a\0\0\0\x01x\xff\xff\xff\xff";
        let end = b"\xff\xff\xff\xff\x01\xff\xff\xff\xff";
        assert_eq!(out, [&delete[..], set, end].concat());
    }
}
