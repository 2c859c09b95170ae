//! Task of one connection: reads the socket, waits until more can be done, and ends the connection.

use std::cell::RefCell;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};
use tokio::time::{Instant, timeout_at};

use super::connection::{Connection, Phase};
use super::memory_use::{FREE_BYTES, Share};
use super::requests::{Handled, Wait};
use crate::net::socket::SocketReader;
use crate::proto::limits::READ_BUFFER_BYTES;
use crate::replica::Input;

/// Time for which input is dropped after the last reply was sent.
const LINGER: Duration = Duration::from_millis(500);

thread_local! {
    /// Read buffer of a worker thread, shared by its connections: an idle connection owns none.
    static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BUFFER_BYTES]);
}

/// Pause before another attempt ([`Wait::Retry`]).
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// Serves a connection until its end.
pub(super) async fn serve(connection: Arc<Connection>, mut reader: SocketReader) {
    let mut kept = Vec::new();
    let mut share = Share::default();
    serve_until_end(&connection, &mut reader, &mut kept, &mut share).await;
    share.set(&connection.context.stats.input, 0);
    drop(kept);
    let is_done = connection.is_done();
    end(&connection);
    if is_done {
        reader.drain(LINGER).await;
    }
}

async fn serve_until_end(connection: &Arc<Connection>, reader: &mut SocketReader, kept: &mut Vec<u8>, share: &mut Share) {
    let patience = Duration::from_millis(connection.context.settings.sessionless_timeout_ms);
    let deadline = Instant::now() + patience;
    let mut closing_deadline = None;
    let mut next = Wait::Input;
    loop {
        share.set(&connection.context.stats.input, kept.capacity());
        connection.flush();
        let (phase, wait) = connection.wait_after(next, kept.len());
        match phase {
            Phase::Closed => return,
            Phase::Closing if connection.is_done() => return,
            _ if wait == Wait::Input && kept.len() > FREE_BYTES && connection.context.is_input_exceeded() => {
                tracing::warn!(address = %connection.address(), bytes = kept.len(), "incomplete frames of all clients exceed their memory limit: closing");
                return connection.close();
            }
            _ => {}
        }
        let step = wait_and_handle(connection, reader, kept, wait);
        let outcome = match phase {
            Phase::AwaitingConnect => timeout_at(deadline, step).await.unwrap_or_else(|_| {
                connection.context.stats.count_sessionless_expired();
                None
            }),
            // The client may never read the last reply.
            Phase::Closing => timeout_at(*closing_deadline.get_or_insert_with(|| Instant::now() + patience), step).await.unwrap_or(None),
            _ => step.await,
        };
        let Some(wait) = outcome else { return };
        next = wait;
    }
}

impl Connection {
    /// What the task waits for, after [`Self::handle`] returned `next` and left `kept` bytes, and the output queue was written.
    fn wait_after(&self, next: Wait, kept: usize) -> (Phase, Wait) {
        let mut state = self.state.lock();
        let wait = match (state.phase, next) {
            _ if state.output.is_blocked() => Wait::Writable,
            (Phase::Open | Phase::AwaitingConnect, Wait::Turn | Wait::Retry) => next,
            (Phase::AwaitingConnect, _) => Wait::Input,
            (Phase::Open, _) if !state.must_wait() => Wait::Input,
            // Requests may follow the handshake at once. One buffer of them is read.
            (Phase::Connecting, _) if kept < READ_BUFFER_BYTES => Wait::Input,
            _ => {
                state.is_paused = true;
                Wait::Wake
            }
        };
        (state.phase, wait)
    }
}

/// Waits, then handles received bytes. Returns what to wait for next; `None` when the connection has ended.
async fn wait_and_handle(connection: &Arc<Connection>, reader: &mut SocketReader, kept: &mut Vec<u8>, wait: Wait) -> Option<Wait> {
    match wait {
        Wait::Turn => tokio::task::yield_now().await,
        Wait::Retry => {
            tokio::select! {
                // This server does not read the client, so the client counts as alive.
                () = tokio::time::sleep(RETRY_PAUSE) => connection.heard(),
                () = connection.wake.notified() => {}
            }
        }
        Wait::Wake => connection.wake.notified().await,
        Wait::Writable => wait_until_writable(connection, reader, kept).await.ok()?,
        Wait::Input => {
            tokio::select! {
                next = read(connection, reader, kept) => return next,
                () = connection.wake.notified() => {}
            }
        }
    }
    Some(handle_kept(connection, kept))
}

/// Waits until the socket takes bytes again; an error when it is broken. Meanwhile one buffer of input is read and kept: pings of a client
/// that reads its replies slowly keep its session alive.
async fn wait_until_writable(connection: &Connection, reader: &mut SocketReader, kept: &mut Vec<u8>) -> io::Result<()> {
    let mut has_input = true;
    loop {
        let has_room = kept.len() < READ_BUFFER_BYTES && !connection.context.is_input_exceeded();
        tokio::select! {
            result = connection.socket.writable() => {
                connection.state.lock().output.unblock();
                connection.heard();
                return result;
            }
            () = connection.wake.notified() => return Ok(()),
            read = reader.read_buf(kept), if has_input && has_room => {
                if read.is_ok_and(|bytes| bytes > 0) {
                    connection.heard();
                    return Ok(());
                }
                // The client may have closed its sending side only.
                has_input = false;
            }
        }
    }
}

/// Reads once and handles the bytes. `None` at the end of the stream.
async fn read(connection: &Arc<Connection>, reader: &mut SocketReader, kept: &mut Vec<u8>) -> Option<Wait> {
    std::future::poll_fn(|context| {
        SCRATCH.with_borrow_mut(|scratch| {
            let mut buffer = ReadBuf::new(scratch);
            let result = ready!(Pin::new(&mut *reader).poll_read(context, &mut buffer));
            if result.is_err() || buffer.filled().is_empty() {
                connection.context.stats.count_drop();
                return Poll::Ready(None);
            }
            let next = take(connection, kept, buffer.filled());
            // The socket may hold more than one buffer: others have their turn first.
            let is_full = reader.may_have_more(&buffer) && next == Wait::Input;
            Poll::Ready(Some(if is_full { Wait::Turn } else { next }))
        })
    })
    .await
}

/// Handles bytes in the read buffer, without a copy, if none are kept from before. Keeps the rest.
fn take(connection: &Arc<Connection>, kept: &mut Vec<u8>, bytes: &[u8]) -> Wait {
    if !kept.is_empty() {
        kept.extend_from_slice(bytes);
        return handle_kept(connection, kept);
    }
    let Handled { used, next } = connection.handle(bytes);
    kept.extend_from_slice(&bytes[used..]);
    next
}

/// Handles kept bytes, unless the socket is full.
fn handle_kept(connection: &Arc<Connection>, kept: &mut Vec<u8>) -> Wait {
    if kept.is_empty() || connection.is_blocked() {
        return Wait::Input;
    }
    let Handled { used, next } = connection.handle(kept);
    kept.drain(..used);
    if kept.is_empty() {
        // An idle connection owns no buffer.
        *kept = Vec::new();
    }
    next
}

/// Removes the connection from the table, the watches and the replica. The client is told last: if it reconnects at once, its address is not
/// counted twice.
fn end(connection: &Connection) {
    let (session, writes, large) = connection.abandon();
    let context = &connection.context;
    context.stats.end(writes);
    context.end_large(large);
    connection.leave();
    if let Some(session) = session {
        context.submit(vec![Input::Disconnected { connection: connection.id(), session }]);
    }
    connection.socket.end_output();
}
