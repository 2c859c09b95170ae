//! A client session inside the server's process, with one request at a time.

use std::io;
use std::time::Duration;

use jute::{Decode, Encode, Reader};
use paddock_client::frames::{self, Ticket};
use paddock_proto::error_code::ErrorCode;
use paddock_proto::ids::Zxid;
use paddock_proto::op_code::OpCode;
use paddock_proto::records::client::{ExistsRequest, GetAclRequest, GetAclResponse, SyncRequest};
use paddock_proto::records::data::Stat;
use paddock_proto::reply::{NOTIFICATION_XID, PING_XID};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout, timeout_at};

use crate::{Caller, Error, json};

/// The session timeout that is asked for, and the longest wait for a reply.
const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Session {
    /// `None` after the connection broke, and while a frame is half written.
    stream: Option<UnixStream>,
    input: Vec<u8>,
    xid: i32,
    frame_bytes_max: usize,
    has_event: bool,
    /// How long the session may be silent: a third of its timeout.
    ping_interval: Duration,
    /// When the server must hear from the session again.
    pub(crate) ping_due: Instant,
    /// Whether the server is in read-only mode. It closes the connection when that changes.
    pub(crate) is_read_only: bool,
    /// The zxid of the last reply.
    pub(crate) zxid: Zxid,
}

impl Session {
    pub(crate) async fn open(caller: &dyn Caller) -> Result<Self, Error> {
        let mut session = Self {
            stream: UnixStream::from_std(caller.connect()?).ok(),
            input: Vec::new(),
            xid: 0,
            frame_bytes_max: caller.frame_bytes_max(),
            has_event: false,
            ping_interval: Duration::ZERO,
            ping_due: Instant::now(),
            is_read_only: false,
            zxid: Zxid::ZERO,
        };
        let Ok(Some(timeout_ms)) = timeout(TIMEOUT, session.handshake()).await else {
            let message = "this server cannot open a session: it has no quorum, or has reached a limit. Retry, or try another server";
            return Err(Error::new(503, "NOT_SERVING", message));
        };
        session.ping_interval = Duration::from_millis(timeout_ms.unsigned_abs().into()) / 3;
        session.ping_due += session.ping_interval;
        Ok(session)
    }

    async fn handshake(&mut self) -> Option<i32> {
        let mut ticket = Ticket::new(TIMEOUT.as_millis() as i32);
        let mut frame = Vec::new();
        ticket.encode_for(true, &mut frame);
        self.send(&frame).await?;
        let reply = self.receive().await?;
        self.is_read_only = reply.last() == Some(&1);
        ticket.accept(&reply).ok()?
    }

    async fn send(&mut self, frame: &[u8]) -> Option<()> {
        let mut stream = self.stream.take()?;
        stream.write_all(frame).await.ok()?;
        self.stream = Some(stream);
        self.ping_due = Instant::now() + self.ping_interval;
        Some(())
    }

    /// Receives the next frame. This method is cancellation safe.
    async fn receive(&mut self) -> Option<Vec<u8>> {
        loop {
            if let Some(frame) = frames::cut_up_to(&self.input, usize::MAX).ok()? {
                let frame = frame.to_vec();
                self.input = self.input.split_off(4 + frame.len());
                return Some(frame);
            }
            self.input.reserve(4096);
            if !matches!(self.stream.as_mut()?.read_buf(&mut self.input).await, Ok(1..)) {
                self.stream = None;
            }
        }
    }

    async fn exchange(&mut self, request: &[u8]) -> Option<(ErrorCode, Vec<u8>)> {
        self.send(request).await?;
        loop {
            let frame = self.receive().await?;
            let reply = frames::Reply::parse(&frame)?;
            if reply.xid != NOTIFICATION_XID {
                self.zxid = reply.zxid;
                return Some((reply.err, reply.body.to_vec()));
            }
            self.has_event = true;
        }
    }

    /// Sends a request, and returns the body of its reply. `path` is used only in error messages.
    pub(crate) async fn call(&mut self, op: OpCode, path: &str, body: &[u8]) -> Result<Vec<u8>, Error> {
        self.xid = self.xid % i32::MAX + 1;
        let mut request = Vec::new();
        frames::encode_request(&mut request, if op == OpCode::PING { PING_XID } else { self.xid }, op, |out| out.extend_from_slice(body));
        // Check the size here, because the server would close the connection without an explanation.
        let bytes = request.len() - 4;
        let limit = self.frame_bytes_max;
        if bytes > limit {
            return Err(Error::new(413, "TOO_LARGE", &format!("the request has {bytes} bytes with its paths; jute.maxbuffer is {limit}")));
        }
        let Ok(Some((code, reply))) = timeout(TIMEOUT, self.exchange(&request)).await else {
            self.stream = None;
            return Err(Error::connection_loss());
        };
        if matches!(code, ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH | ErrorCode::SESSION_EXPIRED | ErrorCode::UNKNOWN_SESSION) {
            self.stream = None;
        }
        if code == ErrorCode::OK { Ok(reply) } else { Err(Error::refused(code, path)) }
    }

    /// Sends a read request that consists of a path and an unset watch flag.
    pub(crate) async fn read(&mut self, op: OpCode, path: &str) -> Result<Vec<u8>, Error> {
        self.call(op, path, &ExistsRequest { path: Some(path.into()), watch: false }.to_vec()).await
    }

    pub(crate) async fn stat(&mut self, path: &str) -> Result<Stat, Error> {
        Ok(Stat::decode(&mut Reader::new(&self.read(OpCode::EXISTS, path).await?))?)
    }

    /// Returns the ACL as JSON, and the stat. Unlike [`Self::stat`], this also works with only the admin permission.
    pub(crate) async fn acl(&mut self, path: &str) -> Result<(Value, Stat), Error> {
        let reply = self.call(OpCode::GET_ACL, path, &GetAclRequest { path: Some(path.into()) }.to_vec()).await?;
        let GetAclResponse { acl, stat } = Decode::decode(&mut Reader::new(&reply))?;
        Ok((json::acl(&acl.unwrap_or_default()), stat))
    }

    pub(crate) async fn sync(&mut self, path: &str) -> Result<(), Error> {
        self.call(OpCode::SYNC, path, &SyncRequest { path: Some(path.into()) }.to_vec()).await.map(drop)
    }

    /// Sends a ping. `zxid` stays unchanged, because it must describe the state that was last read.
    pub(crate) async fn ping(&mut self) -> Result<(), Error> {
        let zxid = self.zxid;
        self.call(OpCode::PING, "/", &[]).await?;
        self.zxid = zxid;
        Ok(())
    }

    /// Waits until a watch has fired since the last call. False at the deadline.
    pub(crate) async fn event(&mut self, deadline: Instant) -> Result<bool, Error> {
        while Instant::now() < deadline {
            if std::mem::take(&mut self.has_event) {
                return Ok(true);
            }
            match timeout_at(deadline.min(self.ping_due), self.receive()).await {
                Ok(frame) => return frame.map(|_| true).ok_or_else(Error::connection_loss),
                Err(_) => self.ping().await?,
            }
        }
        Ok(false)
    }

    /// Whether the session is far from its expiry, and its connection is open with nothing left to read.
    pub(crate) fn is_reusable(&self) -> bool {
        let is_silent = |stream: &UnixStream| stream.try_read(&mut [0]).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock);
        Instant::now() < self.ping_due && self.input.is_empty() && self.stream.as_ref().is_some_and(is_silent)
    }
}

impl Drop for Session {
    /// Closes the session, which would otherwise stay until it expires.
    fn drop(&mut self) {
        let Some(mut stream) = self.stream.take() else { return };
        let Ok(runtime) = Handle::try_current() else { return };
        let mut request = Vec::new();
        frames::encode_request(&mut request, self.xid % i32::MAX + 1, OpCode::CLOSE_SESSION, |_| {});
        runtime.spawn(timeout(TIMEOUT, async move {
            stream.write_all(&request).await?;
            tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
        }));
    }
}
