//! Wraps the socket that hyper uses. It adds a write timeout, and prevents the response from being lost when the connection closes.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use crate::listener::IdleSince;

/// How long a half-closed connection stays open.
const LINGER: Duration = Duration::from_secs(2);

/// A plain or TLS connection.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

type Timer = Option<Pin<Box<Sleep>>>;

pub(crate) struct Socket {
    stream: Box<dyn Stream>,
    idle_since: IdleSince,
    write_timeout: Duration,
    stalled: Timer,
    lingering: Timer,
    is_shut_down: bool,
}

/// Polls the timer, and starts it first if necessary.
fn poll_timer(timer: &mut Timer, duration: Duration, context: &mut Context<'_>) -> Poll<()> {
    timer.get_or_insert_with(|| Box::pin(sleep(duration))).as_mut().poll(context)
}

impl Socket {
    pub(crate) fn new(stream: Box<dyn Stream>, idle_since: IdleSince, write_timeout: Duration) -> Self {
        Self { stream, idle_since, write_timeout, stalled: None, lingering: None, is_shut_down: false }
    }

    fn limited<T>(&mut self, written: Poll<io::Result<T>>, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.stalled = None;
            return written;
        }
        poll_timer(&mut self.stalled, self.write_timeout, context).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for Socket {
    /// Delays end of input while a request is being served, because hyper would abort the request. Clients such as `nc` close their sending
    /// side after the request, but still read the response.
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        if buffer.filled().len() == before && self.idle_since.lock().is_none() {
            ready!(poll_timer(&mut self.lingering, LINGER, context));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, context: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.limited(written, context)
    }

    /// Always true, because hyper would otherwise copy bodies into a buffer that the memory budget does not cover.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(context);
        self.limited(flushed, context)
    }

    /// Drains the input before closing. Unread input causes a TCP reset, and the client could then miss the response (RFC 9112, 9.6).
    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.is_shut_down {
            let shut_down = Pin::new(&mut self.stream).poll_shutdown(context);
            ready!(self.limited(shut_down, context))?;
            self.is_shut_down = true;
        }
        let mut discarded = [0; 8192];
        while poll_timer(&mut self.lingering, LINGER, context).is_pending() {
            let mut buffer = ReadBuf::new(&mut discarded);
            if ready!(Pin::new(&mut self.stream).poll_read(context, &mut buffer)).is_err() || buffer.filled().is_empty() {
                break;
            }
        }
        Poll::Ready(Ok(()))
    }
}
