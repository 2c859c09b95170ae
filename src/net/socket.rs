//! The non-blocking socket of a connection to another server, split into a shared writing half and a reading half.
//!
//! TLS is applied transparently by `tls/session.rs`, so queues and callers see only plaintext. Client sockets are in
//! `clients/connection/socket.rs`.

use std::borrow::Cow;
use std::future::poll_fn;
use std::io::{self, IoSlice, Write};
use std::net::{Shutdown, TcpStream};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use paddock_event_loop::{EventLoop, Stream};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};
use tokio::time::timeout;

use super::output::OutputQueue;
use super::tls::{Decrypter, RecordWriter, Session};
use crate::spliced::LARGE_BYTES;

/// The maximum number of further buffers that one vectored write takes from the output queue.
const FOLLOWING_MAX: usize = 31;

/// A connection, and the result of its TLS handshake if it has one.
pub(super) type Connected = (tokio::net::TcpStream, Option<Decrypter>);

/// The writing half of a connection, usable from any thread. Dropping it shuts down the socket for writing.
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
    /// Registers a connection with `event_loop`, and splits it into its writing and reading halves.
    pub(super) fn new((stream, tls): Connected, event_loop: &Arc<EventLoop>) -> io::Result<(Self, SocketReader)> {
        let stream = Arc::new(Stream::new(stream.into_std()?, event_loop)?);
        let socket = Self { stream: Arc::clone(&stream), tls: tls.as_ref().map(Decrypter::session) };
        Ok((socket, SocketReader { stream, tls: tls.map(Box::new) }))
    }

    /// The peer's address, for log messages.
    pub(super) fn peer_address(&self) -> String {
        self.stream()
            .peer_addr()
            .map_or_else(|_| "unknown".to_owned(), |peer| std::net::SocketAddr::new(peer.ip().to_canonical(), peer.port()).to_string())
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

    /// Writes `next` and then the output queue, until the queue is empty or the socket is full. Calls `written` after each write.
    pub(super) fn write<S: AsMut<OutputQueue>>(&self, state: &Mutex<S>, next: Option<Bytes>, written: impl FnMut(&mut S)) {
        let try_write = |bytes: &[u8]| {
            let following = state.lock().as_mut().following(FOLLOWING_MAX);
            if following.is_empty() {
                return self.try_write(bytes);
            }
            if self.is_encrypted() {
                return self.try_write(&join_small(bytes, &following));
            }
            let slices: Vec<_> = std::iter::once(bytes).chain(following.iter().map(Bytes::as_ref)).map(IoSlice::new).collect();
            self.stream().write_vectored(&slices)
        };
        write_queue(try_write, state, next, written);
    }

    /// Writes all of `bytes`, for handshakes that run before the connection has an output queue. Uses a single system call if the socket
    /// has space, because ZooKeeper expects a greeting in one piece.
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

    /// Waits until the socket is writable.
    pub(super) async fn writable(&self) -> io::Result<()> {
        self.stream.writable().await
    }

    /// Shuts down the socket for writing. The peer may still send data, which [`SocketReader::drain`] can discard.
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

/// Joins `first` with the buffers after it while they are small, because TLS needs a system call for each buffer. After `WouldBlock`, the
/// next result begins with the same bytes, as TLS requires, because the output queue grows only at its end.
fn join_small<'a>(first: &'a [u8], following: &[Bytes]) -> Cow<'a, [u8]> {
    let mut joined = Cow::Borrowed(first);
    for next in following {
        if joined.len() >= LARGE_BYTES || next.len() >= LARGE_BYTES {
            break;
        }
        joined.to_mut().extend_from_slice(next);
    }
    joined
}

/// Writes `next`, which came from [`OutputQueue::begin_write`], and then the rest of the queue, until the queue is empty or the socket is
/// full. Calls `written` after each write, with `state` locked.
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
    /// Reads once into the spare capacity of `buffer`, which must have some. Without TLS, this avoids the copy that `AsyncRead` makes.
    pub(super) async fn read_into(&mut self, buffer: &mut Vec<u8>) -> io::Result<usize> {
        match self.tls {
            None => poll_fn(|context| self.stream.poll_read_into(context, buffer)).await,
            Some(_) => self.read_buf(buffer).await,
        }
    }

    /// Discards input until the peer closes the connection or `limit` expires. Closing a socket with unread input resets the connection,
    /// which could make the peer lose the last bytes sent to it.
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
