//! Socket of a connection to another server: writes an output queue without blocking, reads, closes.
//!
//! After [`Socket::encrypt`] all bytes pass `tls/session.rs`; queues and callers see plain bytes either way. Sockets of clients are in
//! `clients/client_socket.rs`.

use std::io;
use std::mem::MaybeUninit;
use std::net::Shutdown;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use socket2::SockRef;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::time::timeout;

use super::output::OutputQueue;
use super::tls::{Decrypter, NonBlocking, Session};

/// The half that any thread may write to.
#[derive(Debug)]
pub(super) struct Socket {
    half: OwnedWriteHalf,
    tls: OnceLock<Arc<Session>>,
}

/// The half that the connection's task reads from.
#[derive(Debug)]
pub(super) struct SocketReader {
    half: OwnedReadHalf,
    tls: Option<Box<Decrypter>>,
}

impl Socket {
    /// Both halves of a connection. TCP_NODELAY is on from here on.
    pub(super) fn new(stream: TcpStream) -> (Self, SocketReader) {
        // It fails on a broken connection only, which the reader finds out.
        let _ = stream.set_nodelay(true);
        let (reader, writer) = stream.into_split();
        (Self { half: writer, tls: OnceLock::new() }, SocketReader { half: reader, tls: None })
    }

    /// Both halves use the result of a TLS handshake from here on. Nothing was read or written through them before.
    pub(super) fn encrypt(&self, reader: &mut SocketReader, decrypter: Decrypter) {
        assert!(self.tls.set(decrypter.session()).is_ok(), "a connection has one handshake");
        reader.tls = Some(Box::new(decrypter));
    }

    /// Whether the connection uses TLS.
    pub(super) fn is_encrypted(&self) -> bool {
        self.tls.get().is_some()
    }

    /// The verified certificate of the other end, in DER.
    pub(super) fn peer_certificate(&self) -> Option<Vec<u8>> {
        self.tls.get()?.peer_certificate()
    }

    #[inline]
    fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self.tls.get() {
            None => self.half.try_write(bytes),
            Some(session) => session.try_write(&mut NonBlocking(self.stream()), bytes),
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
        self.half.writable().await
    }

    /// Tells the other end that nothing more will be sent. It may still send: see [`SocketReader::drain`].
    pub(super) fn end_output(&self) {
        if let Some(session) = self.tls.get() {
            session.end_output(&mut NonBlocking(self.stream()));
        }
        let _ = SockRef::from(self.stream()).shutdown(Shutdown::Write);
    }

    /// Closes the connection in both directions.
    pub(super) fn close(&self) {
        let _ = SockRef::from(self.stream()).shutdown(Shutdown::Both);
    }

    /// The socket itself, for its addresses and options.
    pub(super) fn stream(&self) -> &TcpStream {
        self.half.as_ref()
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
    pub(super) async fn drain(mut self, limit: Duration) {
        let drained = std::future::poll_fn(|context| {
            loop {
                // On the stack of this call: the task of a connection stays small.
                let mut bytes = [MaybeUninit::uninit(); 4096];
                let mut buffer = ReadBuf::uninit(&mut bytes);
                let read = ready!(Pin::new(&mut self.half).poll_read(context, &mut buffer));
                if read.is_err() || buffer.filled().is_empty() {
                    return Poll::Ready(());
                }
            }
        });
        let _ = timeout(limit, drained).await;
    }
}

impl AsyncRead for SocketReader {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { half, tls } = &mut *self;
        match tls {
            None => Pin::new(half).poll_read(context, buffer),
            Some(decrypter) => decrypter.poll_read(buffer, &mut |records| Pin::new(&mut *half).poll_read(context, records)),
        }
    }
}
