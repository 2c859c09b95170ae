//! Encodes requests and decodes replies of the client protocol (docs/protocol/client.md §1 to §5).

use std::borrow::Cow;

use jute::{DecodeError, Encode, Reader};
use paddock_proto::error_code::ErrorCode;
use paddock_proto::ids::{SessionId, Zxid};
use paddock_proto::op_code::OpCode;
use paddock_proto::password::PASSWORD_BYTES;
use paddock_proto::records::client::{
    AuthPacket, ConnectRequest, CreateRequest, DeleteRequest, ExistsRequest, GetAclRequest, GetChildrenRequest, GetDataRequest,
    RequestHeader, SetDataRequest, SyncRequest,
};
use paddock_proto::reply::{HEADER_BYTES, PING_XID};
use paddock_proto::{create_mode, open_acl};

use super::multi::Multi;
use super::session::ANY_VERSION;

/// The xid of every auth packet.
pub const AUTH_XID: i32 = -4;
/// The maximum frame length. A longer frame is treated as a protocol error.
const FRAME_BYTES_MAX: usize = 256 << 20;

/// Handshake data of a session, to open or resume it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Ticket {
    /// The session to resume, or none.
    pub session: SessionId,
    /// The session's password.
    pub password: [u8; PASSWORD_BYTES],
    /// The newest zxid seen.
    pub last_zxid: Zxid,
    /// The timeout asked for, in ms.
    pub timeout_ms: i32,
}

impl Ticket {
    /// A ticket for a new session.
    #[must_use]
    pub fn new(timeout_ms: i32) -> Self {
        Self { session: SessionId::NONE, password: [0; PASSWORD_BYTES], last_zxid: Zxid::ZERO, timeout_ms }
    }

    /// Appends the first frame of a connection.
    pub fn encode(&self, out: &mut Vec<u8>) {
        self.encode_for(false, out);
    }

    /// Like `encode`. With `read_only`, a server without a quorum may also accept the session, but will reject writes.
    pub fn encode_for(&self, read_only: bool, out: &mut Vec<u8>) {
        framed(out, |out| {
            let request = ConnectRequest {
                protocol_version: 0,
                last_zxid_seen: self.last_zxid.0,
                time_out: self.timeout_ms,
                session_id: self.session.0,
                passwd: Some(Cow::Borrowed(&self.password)),
            };
            request.encode(out);
            read_only.encode(out);
        });
    }

    /// Processes the connect response. Returns the negotiated timeout in ms, or `None` if the session has expired.
    ///
    /// # Errors
    /// When the frame is not a valid connect response.
    pub fn accept(&mut self, frame: &[u8]) -> Result<Option<i32>, DecodeError> {
        let mut reader = Reader::new(frame);
        let _protocol_version = reader.read_int()?;
        let timeout_ms = reader.read_int()?;
        let session = SessionId(reader.read_long()?);
        let password = reader.read_buffer()?.unwrap_or_default();
        if timeout_ms <= 0 {
            *self = Self::new(self.timeout_ms);
            return Ok(None);
        }
        self.session = session;
        self.password = password.try_into().unwrap_or([0; PASSWORD_BYTES]);
        Ok(Some(timeout_ms))
    }
}

fn framed(out: &mut Vec<u8>, body: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.extend_from_slice(&[0; 4]);
    body(out);
    let length = (out.len() - start - 4) as u32;
    out[start..start + 4].copy_from_slice(&length.to_be_bytes());
}

/// Appends the frame of a request: its header, then whatever `body` appends.
pub fn encode_request(out: &mut Vec<u8>, xid: i32, op: OpCode, body: impl FnOnce(&mut Vec<u8>)) {
    framed(out, |out| {
        RequestHeader { xid, type_: op.0 }.encode(out);
        body(out);
    });
}

/// A request without its xid.
#[derive(Clone, Copy, Debug)]
pub enum Request<'a> {
    /// getData, with a watch or without.
    Get(&'a str, bool),
    /// exists.
    Exists(&'a str),
    /// getChildren.
    Children(&'a str),
    /// getACL.
    Acl(&'a str),
    /// setData, any version.
    Set(&'a str, &'a [u8]),
    /// create, persistent, open to all.
    Create(&'a str, &'a [u8]),
    /// delete, any version.
    Delete(&'a str),
    /// multi of setData, any versions.
    Multi(&'a [String], &'a [u8]),
    /// sync.
    Sync(&'a str),
    /// closeSession.
    CloseSession,
    /// ping.
    Ping,
    /// auth: scheme and credentials.
    Auth(&'a str, &'a str),
}

impl Request<'_> {
    /// Appends the frame. Ping and auth requests have fixed xids, and ignore `xid`.
    pub fn encode(&self, xid: i32, out: &mut Vec<u8>) {
        match *self {
            Self::Get(path, watch) => {
                encode_request(out, xid, OpCode::GET_DATA, |out| GetDataRequest { path: text(path), watch }.encode(out))
            }
            Self::Exists(path) => {
                encode_request(out, xid, OpCode::EXISTS, |out| ExistsRequest { path: text(path), watch: false }.encode(out))
            }
            Self::Children(path) => {
                encode_request(out, xid, OpCode::GET_CHILDREN, |out| GetChildrenRequest { path: text(path), watch: false }.encode(out));
            }
            Self::Acl(path) => encode_request(out, xid, OpCode::GET_ACL, |out| GetAclRequest { path: text(path) }.encode(out)),
            Self::Set(path, data) => encode_request(out, xid, OpCode::SET_DATA, |out| set(path, data).encode(out)),
            Self::Create(path, data) => encode_request(out, xid, OpCode::CREATE, |out| create(path, data).encode(out)),
            Self::Delete(path) => {
                encode_request(out, xid, OpCode::DELETE, |out| DeleteRequest { path: text(path), version: ANY_VERSION }.encode(out))
            }
            Self::Multi(paths, data) => encode_request(out, xid, OpCode::MULTI, |out| {
                Multi::encode(out, |multi| paths.iter().for_each(|path| multi.set(path, data, ANY_VERSION)));
            }),
            Self::Sync(path) => encode_request(out, xid, OpCode::SYNC, |out| SyncRequest { path: text(path) }.encode(out)),
            Self::CloseSession => encode_request(out, xid, OpCode::CLOSE_SESSION, |_| {}),
            Self::Ping => encode_request(out, PING_XID, OpCode::PING, |_| {}),
            Self::Auth(scheme, credentials) => encode_request(out, AUTH_XID, OpCode::AUTH, |out| {
                AuthPacket { type_: 0, scheme: text(scheme), auth: Some(Cow::Borrowed(credentials.as_bytes())) }.encode(out);
            }),
        }
    }
}

fn text(path: &str) -> Option<Cow<'_, str>> {
    Some(Cow::Borrowed(path))
}

fn set<'a>(path: &'a str, data: &'a [u8]) -> SetDataRequest<'a> {
    SetDataRequest { path: text(path), data: Some(Cow::Borrowed(data)), version: ANY_VERSION }
}

fn create<'a>(path: &'a str, data: &'a [u8]) -> CreateRequest<'a> {
    CreateRequest { path: text(path), data: Some(Cow::Borrowed(data)), acl: Some(vec![open_acl::entry()]), flags: create_mode::PERSISTENT }
}

/// A reply or a watch event.
#[derive(Clone, Copy, Debug)]
pub struct Reply<'a> {
    /// The xid of the request, or a reserved negative xid.
    pub xid: i32,
    /// The zxid of the header.
    pub zxid: Zxid,
    /// The error code in the header.
    pub err: ErrorCode,
    /// The bytes after the header.
    pub body: &'a [u8],
}

impl<'a> Reply<'a> {
    /// Splits a frame into header and body. Returns `None` if the frame is shorter than a header.
    #[must_use]
    pub fn parse(frame: &'a [u8]) -> Option<Self> {
        let (head, body) = frame.split_first_chunk::<HEADER_BYTES>()?;
        let (xid, rest) = head.split_first_chunk::<4>()?;
        let (zxid, err) = rest.split_first_chunk::<8>()?;
        Some(Self {
            xid: i32::from_be_bytes(*xid),
            zxid: Zxid(i64::from_be_bytes(*zxid)),
            err: ErrorCode(i32::from_be_bytes(err.try_into().ok()?)),
            body,
        })
    }

    /// The error code of the part that made a multi fail, or `OK`. The header says success in both cases.
    #[must_use]
    pub fn multi_error(&self) -> ErrorCode {
        let mut reader = Reader::new(self.body);
        loop {
            let Ok(kind) = reader.read_int() else { return ErrorCode::MARSHALLING_ERROR };
            let Ok(done) = reader.read_bool() else { return ErrorCode::MARSHALLING_ERROR };
            let Ok(err) = reader.read_int() else { return ErrorCode::MARSHALLING_ERROR };
            let err = ErrorCode(err);
            let is_culprit = err != ErrorCode::OK && err != ErrorCode::RUNTIME_INCONSISTENCY;
            match OpCode(kind) {
                // A successful multi contains no error results.
                _ if done => return ErrorCode::OK,
                OpCode::ERROR if is_culprit => return err,
                OpCode::ERROR => drop(reader.read_int()),
                _ => return ErrorCode::OK,
            }
        }
    }
}

/// The next whole frame of `bytes`, without its length; `None` when it is not complete yet.
///
/// # Errors
/// Returns the frame length if it is negative or too large.
pub fn cut(bytes: &[u8]) -> Result<Option<&[u8]>, i32> {
    cut_up_to(bytes, FRAME_BYTES_MAX)
}

/// Like `cut`, but limits the frame length to `bytes_max`.
///
/// # Errors
/// Returns the frame length if it is negative or greater than `bytes_max`.
pub fn cut_up_to(bytes: &[u8], bytes_max: usize) -> Result<Option<&[u8]>, i32> {
    let Some((length, rest)) = bytes.split_first_chunk::<4>() else { return Ok(None) };
    let length = i32::from_be_bytes(*length);
    match usize::try_from(length) {
        Ok(size) if size <= bytes_max => Ok(rest.get(..size)),
        _ => Err(length),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use paddock_proto::connect;
    use paddock_proto::records::client::MultiHeader;

    #[test]
    fn the_server_decodes_the_encoded_connect_request() {
        let mut out = Vec::new();
        Ticket { last_zxid: Zxid(7), ..Ticket::new(4_000) }.encode(&mut out);
        let frame = cut(&out).expect("a length").expect("whole");
        assert_eq!(frame.len() + 4, out.len());
        let request = connect::ConnectRequest::decode(frame).expect("a request");
        assert_eq!((request.timeout_ms, request.last_zxid_seen, request.read_only), (4_000, Zxid(7), Some(false)));
    }

    #[test]
    fn the_connect_response_sets_or_clears_the_session() {
        let mut ticket = Ticket::new(4_000);
        let mut out = Vec::new();
        connect::ConnectResponse { timeout_ms: 2_000, session: SessionId(5), password: [9; 16] }.encode_frame(Some(false), &mut out);
        assert_eq!(ticket.accept(&out[4..]), Ok(Some(2_000)));
        assert_eq!((ticket.session, ticket.password), (SessionId(5), [9; 16]));
        out.clear();
        connect::ConnectResponse::EXPIRED.encode_frame(None, &mut out);
        assert_eq!(ticket.accept(&out[4..]), Ok(None));
        assert_eq!((ticket.session, ticket.timeout_ms), (SessionId::NONE, 4_000));
        assert!(ticket.accept(&out[4..20]).is_err());
    }

    #[test]
    fn frames_are_split_and_their_headers_parsed() {
        let mut out = Vec::new();
        paddock_proto::reply::encode_frame(&mut out, 3, Zxid(-2), ErrorCode::NO_NODE, |out| out.push(1));
        assert_eq!(cut(&out[..20]), Ok(None));
        let reply = Reply::parse(cut(&out).expect("a length").expect("whole")).expect("a header");
        assert_eq!((reply.xid, reply.zxid, reply.err, reply.body), (3, Zxid(-2), ErrorCode::NO_NODE, &[1][..]));
        assert!(Reply::parse(&[0; 15]).is_none());
        assert_eq!(cut(&[0xff, 0xff, 0xff, 0xfe]), Err(-2));
        assert_eq!(cut(&[0x7f, 0, 0, 0]), Err(0x7f00_0000));
    }

    #[test]
    fn a_failed_multi_reports_the_error_of_the_failing_operation() {
        let result = |parts: &[(i32, i32)]| {
            let mut body = Vec::new();
            for (kind, err) in parts {
                MultiHeader { type_: *kind, done: false, err: *err }.encode(&mut body);
                err.encode(&mut body);
            }
            MultiHeader { type_: -1, done: true, err: -1 }.encode(&mut body);
            Reply { xid: 1, zxid: Zxid(1), err: ErrorCode::OK, body: &body }.multi_error()
        };
        assert_eq!(result(&[(-1, 0), (-1, -101), (-1, -2)]), ErrorCode::NO_NODE);
        assert_eq!(result(&[(5, 0)]), ErrorCode::OK);
        assert_eq!(result(&[]), ErrorCode::OK);
        let torn = Reply { xid: 1, zxid: Zxid(1), err: ErrorCode::OK, body: &[0, 0] };
        assert_eq!(torn.multi_error(), ErrorCode::MARSHALLING_ERROR);
    }
}
