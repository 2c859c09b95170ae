//! Socket of a connection to another server: writes an output queue without blocking, reads, closes.
//!
//! With TLS all bytes pass `tls/session.rs`; queues and callers see plain bytes either way. Sockets of clients are in
//! `clients/connection/socket.rs`.

use std::future::poll_fn;
use std::io::{self, Write};
use std::net::{Shutdown, TcpStream};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use paddock_event_loop::{EventLoop, Stream};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::timeout;

use super::output::OutputQueue;
use super::tls::{Decrypter, RecordWriter, Session};

/// A connection, and the result of its TLS handshake if it has one.
pub(super) type Connected = (tokio::net::TcpStream, Option<Decrypter>);

/// The half that any thread may write to. Dropping it ends the output.
#[derive(Debug)]
pub(super) struct Socket {
    stream: Arc<Stream>,
    tls: Option<Arc<Session>>,
}

/// The half that the connection's task reads from.
#[derive(Debug)]
pub(super) struct SocketReader {
    stream: Arc<Stream>,
    tls: Option<Box<Decrypter>>,
}

impl Socket {
    /// Both halves of a connection, which `event_loop` polls from here on.
    pub(super) fn new((stream, tls): Connected, event_loop: &Arc<EventLoop>) -> io::Result<(Self, SocketReader)> {
        let stream = Arc::new(Stream::new(stream.into_std()?, event_loop)?);
        let socket = Self { stream: Arc::clone(&stream), tls: tls.as_ref().map(Decrypter::session) };
        Ok((socket, SocketReader { stream, tls: tls.map(Box::new) }))
    }

    /// Whether the connection uses TLS.
    pub(super) fn is_encrypted(&self) -> bool {
        self.tls.is_some()
    }

    #[inline]
    fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match &self.tls {
            None => self.stream().write(bytes),
            Some(session) => session.try_write(&mut RecordWriter(self.stream()), bytes),
        }
    }

    /// See [`write_queue`].
    pub(super) fn write<S: AsMut<OutputQueue>>(&self, state: &Mutex<S>, next: Option<Bytes>, written: impl FnMut(&mut S)) {
        write_queue(|bytes| self.try_write(bytes), state, next, written);
    }

    /// Writes all of `bytes`: a greeting, while the connection has no queue. The receiver may expect it in one piece, so it is sent with
    /// one call as far as the socket has space.
    pub(super) async fn write_all(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match self.try_write(bytes) {
                Ok(written) => bytes = &bytes[written..],
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.writable().await?,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Waits until the socket takes bytes again.
    pub(super) async fn writable(&self) -> io::Result<()> {
        self.stream.writable().await
    }

    /// Tells the other end that nothing more will be sent. It may still send: see [`SocketReader::drain`].
    pub(super) fn end_output(&self) {
        if let Some(session) = &self.tls {
            session.end_output(&mut RecordWriter(self.stream()));
        }
        let _ = self.stream().shutdown(Shutdown::Write);
    }

    /// Closes the connection in both directions.
    pub(super) fn close(&self) {
        let _ = self.stream().shutdown(Shutdown::Both);
    }

    /// The socket itself, for its addresses and options.
    pub(super) fn stream(&self) -> &TcpStream {
        self.stream.socket()
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let _ = self.stream().shutdown(Shutdown::Write);
    }
}

/// Writes `next`, which [`OutputQueue::begin_write`] gave, and the queue behind it, until the socket is full. `written` is called after each
/// write, under the lock of the state that holds the queue.
pub(super) fn write_queue<S: AsMut<OutputQueue>>(
    try_write: impl Fn(&[u8]) -> io::Result<usize>,
    state: &Mutex<S>,
    mut next: Option<Bytes>,
    mut written: impl FnMut(&mut S),
) {
    while let Some(bytes) = next {
        let result = try_write(&bytes);
        let state = &mut *state.lock();
        next = state.as_mut().written(bytes, &result);
        written(state);
    }
}

impl SocketReader {
    /// Drops what the other end still sends, until it closes too or `limit` is over. Closed with unread input, a connection is reset, and the
    /// other end may lose the last bytes that were sent to it.
    pub(super) async fn drain(self, limit: Duration) {
        let drained = async { while let Ok(1..) = poll_fn(|context| self.stream.poll_read(context, usize::MAX, <[u8]>::len)).await {} };
        let _ = timeout(limit, drained).await;
    }
}

impl AsyncRead for SocketReader {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { stream, tls } = &mut *self;
        let mut receive = |buffer: &mut ReadBuf<'_>| stream.poll_read(context, buffer.remaining(), |bytes| buffer.put_slice(bytes));
        match tls {
            None => receive(buffer),
            Some(decrypter) => decrypter.poll_read(buffer, &mut receive),
        }
    }
}
