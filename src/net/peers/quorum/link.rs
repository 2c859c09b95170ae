//! The sending side of one quorum connection, to a learner or to the leader. Any thread may queue and write packets without blocking, and
//! the connection's task takes over when the socket is full. The output queue is bounded: a connection that exceeds its limit is closed.

use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use socket2::SockRef;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::checksums;
use super::queue_group::{QueueGroup, QueueReferences};
use crate::net::output::OutputQueue;
use crate::net::peers::limits::{
    CLOSE_WAIT, LINK_BUFFER_BYTES_KEPT, LINK_QUEUE_BYTES_LOW_WATER, OBSERVER_BUFFER_BYTES_KEPT, OBSERVER_UNSENT_BYTES_MAX,
    OUTBOX_BYTES_MAX, READ_BYTES,
};
use crate::net::socket::{Socket, SocketReader};
use crate::spliced::Spliced;
use crate::zab::LinkId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::net::peers) enum LinkPhase {
    Open,
    /// The output queue is sent, then the connection is closed.
    Closing,
    /// The connection is closed at once.
    Closed,
}

#[derive(Debug)]
struct LinkState {
    phase: LinkPhase,
    output: OutputQueue,
    /// Packets held back until the current snapshot transfer ends. `None` if no snapshot is being sent.
    after_snapshot: Option<Vec<u8>>,
    /// Whether newly queued data is wrapped in checksummed frames.
    has_frames: bool,
    /// Packets were queued since the last flush.
    is_dirty: bool,
    /// When the socket became full, if it is full.
    blocked: Option<Instant>,
    close_by: Option<Instant>,
}

/// Connection to a learner or to the leader.
#[derive(Debug)]
pub(in crate::net::peers) struct Link {
    pub(in crate::net::peers) id: LinkId,
    references: Arc<QueueReferences>,
    pub(in crate::net::peers) socket: Socket,
    /// Wakes the connection's task.
    wake: Notify,
    /// Notified when the output queue drops below [`LINK_QUEUE_BYTES_LOW_WATER`] or the connection closes.
    drained: Notify,
    state: Mutex<LinkState>,
    /// Why this server has closed the connection, if Zab did not request that.
    pub(super) fault: OnceLock<String>,
}

/// A copy of the connection state, from which the connection's task decides what to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::net::peers) struct LinkStatus {
    pub(super) phase: LinkPhase,
    /// The socket is full.
    pub(in crate::net::peers) is_blocked: bool,
    /// All queued output has been sent.
    pub(in crate::net::peers) is_idle: bool,
}

/// The size of a connection's output queue.
#[derive(Clone, Copy, Debug)]
pub(super) struct LinkBacklog {
    pub(super) private_bytes: usize,
    /// The bytes in buffers that other queues may share.
    pub(super) shared_bytes: usize,
    /// False if the queue is short and the socket has space, so that the next flush will probably empty the queue.
    pub(super) is_lagging: bool,
}

impl Link {
    /// Creates an open connection that writes to `socket`. The connection's task owns the reading half.
    pub(super) fn new(id: LinkId, socket: Socket, group: Arc<QueueGroup>) -> Self {
        let state = LinkState {
            phase: LinkPhase::Open,
            output: OutputQueue::keeping(LINK_BUFFER_BYTES_KEPT),
            after_snapshot: None,
            has_frames: false,
            is_dirty: false,
            blocked: None,
            close_by: None,
        };
        let references = QueueReferences::new(group);
        Self { id, references, socket, wake: Notify::new(), drained: Notify::new(), state: Mutex::new(state), fault: OnceLock::new() }
    }

    /// Reduces the memory that a new connection uses outside its output queue, because a server can have hundreds of observers.
    pub(super) fn use_small_buffers(&self) {
        self.state.lock().output = OutputQueue::keeping(OBSERVER_BUFFER_BYTES_KEPT);
        if let Err(error) = SockRef::from(self.socket.stream()).set_tcp_notsent_lowat(OBSERVER_UNSENT_BYTES_MAX) {
            tracing::debug!(%error, "cannot limit the socket buffer of an observer");
        }
    }

    /// Switches the output to checksummed frames, and queues the marker packet that announces the switch.
    pub(super) fn begin_frames(&self) {
        let mut state = self.state.lock();
        if !std::mem::replace(&mut state.has_frames, true) && state.phase != LinkPhase::Closed {
            checksums::begin().encode(state.output.queue());
        }
    }

    /// Queues `packets`, which holds space for a frame header followed by complete packets. May swap the buffer to avoid a copy. Returns
    /// true if these are the first packets since the last flush. `segments` are the buffers of which `packets` may refer to a part.
    pub(in crate::net::peers) fn send(&self, packets: &mut Spliced, segments: &[&[Bytes]]) -> bool {
        let mut state = self.state.lock();
        if state.phase != LinkPhase::Open {
            return false;
        }
        state.queue(packets, |part| self.references.refer_to(part, segments));
        let limit = self.references.group.queue_bytes_max.load(Relaxed);
        if state.queued_bytes() > limit {
            drop(state);
            self.close_for_memory(limit);
            return false;
        }
        !std::mem::replace(&mut state.is_dirty, true)
    }

    /// Frees the output queue, which has exceeded `limit` alone or together with others. The connection's task closes the socket, because
    /// the replica must be informed first.
    #[cold]
    pub(super) fn close_for_memory(&self, limit: usize) {
        self.fault.get_or_init(|| format!("that server reads too slowly for a send queue of {} MiB. Check its disk and link", limit >> 20));
        let bytes = self.state.lock().abort();
        let address = self.socket.peer_address();
        tracing::warn!(%address, bytes, limit, "the other server reads too slowly: closing the link");
        self.wake_all();
    }

    pub(super) fn is_in(&self, group: &Arc<QueueGroup>) -> bool {
        Arc::ptr_eq(&self.references.group, group)
    }

    pub(super) fn backlog(&self) -> LinkBacklog {
        let state = self.state.lock();
        let bytes = state.queued_bytes();
        // The references also include buffers that are being written, or are partly written.
        let shared_bytes = self.references.bytes().min(bytes);
        let is_lagging = state.phase == LinkPhase::Open && (state.blocked.is_some() || bytes > LINK_QUEUE_BYTES_LOW_WATER);
        LinkBacklog { private_bytes: bytes - shared_bytes, shared_bytes, is_lagging }
    }

    /// Writes the output queue until it is empty or the socket is full. Any thread may call it; one writes at a time.
    pub(in crate::net::peers) fn flush(&self) {
        let next = {
            let mut state = self.state.lock();
            state.is_dirty = false;
            state.output.begin_write()
        };
        self.socket.write(&self.state, next, |state| {
            state.blocked = state.output.is_blocked().then(Instant::now);
            let is_over = state.output.is_idle() && state.phase != LinkPhase::Open;
            if state.output.is_blocked() || is_over {
                self.wake.notify_one();
            }
            if state.output.len() < LINK_QUEUE_BYTES_LOW_WATER {
                self.drained.notify_waiters();
            }
        });
    }

    /// Returns the size and limit of the output queue in bytes.
    pub(in crate::net::peers) fn queue(&self) -> (usize, usize) {
        (self.state.lock().queued_bytes(), self.references.group.queue_bytes_max.load(Relaxed))
    }

    /// Returns the remote address and the number of queued bytes.
    pub(in crate::net::peers) fn peer(&self) -> Option<(std::net::SocketAddr, usize)> {
        Some((self.socket.stream().peer_addr().ok()?, self.state.lock().queued_bytes()))
    }

    fn wake_all(&self) {
        self.wake.notify_one();
        self.drained.notify_waiters();
    }

    /// Closes the connection once its output queue is sent.
    pub(super) fn close_after_flush(&self) {
        let mut state = self.state.lock();
        if state.phase == LinkPhase::Open {
            // During a snapshot transfer, close immediately: the learner can use neither a partial snapshot nor the packets after it.
            state.phase = if state.after_snapshot.is_some() { LinkPhase::Closed } else { LinkPhase::Closing };
            state.close_by = Some(Instant::now() + CLOSE_WAIT);
        }
        drop(state);
        self.wake_all();
    }

    /// Closes the connection immediately, without sending the output queue.
    pub(in crate::net::peers) fn close(&self) {
        self.state.lock().abort();
        self.socket.close();
        self.wake_all();
    }

    /// Resets the connection and discards the kernel's send buffer. On a slow network, that stale data would keep arriving for a long time.
    pub(in crate::net::peers) fn reset(&self) {
        let _ = SockRef::from(self.socket.stream()).set_linger(Some(Duration::ZERO));
        self.close();
    }

    // Snapshots.

    /// Starts a snapshot transfer. Packets queued from now on are held back until [`Self::end_snapshot`].
    pub(super) fn begin_snapshot(&self) {
        self.state.lock().after_snapshot.get_or_insert_default();
    }

    /// Queues the next part of the snapshot.
    pub(super) fn send_slice(&self, mut slice: Vec<u8>) {
        if self.state.lock().has_frames {
            let plain = std::mem::take(&mut slice);
            plain.chunks(OUTBOX_BYTES_MAX).for_each(|part| checksums::put_frame(part, &mut slice));
        }
        let mut state = self.state.lock();
        if state.phase != LinkPhase::Closed {
            append(state.output.queue(), slice);
        }
    }

    /// Ends the snapshot transfer, and queues the packets that were held back during it.
    pub(super) fn end_snapshot(&self) {
        let mut state = self.state.lock();
        if let Some(after_snapshot) = state.after_snapshot.take() {
            append(state.output.queue(), after_snapshot);
        }
    }

    /// Waits until the output queue is short; false when the connection has ended.
    pub(in crate::net::peers) async fn drained(&self) -> bool {
        loop {
            let mut notified = std::pin::pin!(self.drained.notified());
            notified.as_mut().enable();
            {
                let state = self.state.lock();
                if state.phase != LinkPhase::Open {
                    return false;
                }
                if state.output.len() < LINK_QUEUE_BYTES_LOW_WATER {
                    return true;
                }
            }
            notified.await;
        }
    }

    // Methods for the connection's task.

    pub(in crate::net::peers) fn status(&self) -> LinkStatus {
        let state = self.state.lock();
        let is_late = state.phase == LinkPhase::Closing && state.close_by.is_some_and(|close_by| close_by <= Instant::now());
        LinkStatus {
            phase: if is_late { LinkPhase::Closed } else { state.phase },
            is_blocked: state.output.is_blocked(),
            is_idle: state.output.is_idle(),
        }
    }

    /// Waits until the socket is writable. Fails if the socket has been full for `limit`, or if the deadline of a closing connection
    /// passes.
    pub(in crate::net::peers) async fn writable(&self, limit: Duration) -> io::Result<()> {
        let (close_by, blocked) = {
            let state = self.state.lock();
            (state.close_by, state.blocked)
        };
        let by = close_by.unwrap_or(blocked.unwrap_or(Instant::now()) + limit);
        let result = timeout_at(by, self.socket.writable()).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        self.state.lock().output.unblock();
        result
    }

    /// Waits until another thread wakes the task.
    pub(super) async fn wait_for_wake(&self) {
        self.wake.notified().await;
    }

    /// Ends the connection after the last packet was sent.
    pub(in crate::net::peers) async fn end(&self, reader: SocketReader) {
        self.socket.end_output();
        reader.drain(CLOSE_WAIT).await;
    }
}

fn append(queue: &mut Vec<u8>, bytes: Vec<u8>) {
    if queue.is_empty() { *queue = bytes } else { queue.extend_from_slice(&bytes) }
}

impl AsMut<OutputQueue> for LinkState {
    fn as_mut(&mut self) -> &mut OutputQueue {
        &mut self.output
    }
}

impl LinkState {
    /// Closes the connection and frees its output queue, whose size it returns. Nothing may be queued afterwards, because the other server
    /// would receive a stream with a gap.
    fn abort(&mut self) -> usize {
        let bytes = self.queued_bytes();
        self.phase = LinkPhase::Closed;
        self.output.discard();
        self.after_snapshot = None;
        bytes
    }

    fn queue(&mut self, packets: &mut Spliced, refer_to: impl Fn(&Bytes) -> Bytes) {
        if self.has_frames {
            checksums::complete_frame(packets);
        }
        let unused_head = if self.has_frames { 0 } else { checksums::HEAD_BYTES };
        if let Some(held) = &mut self.after_snapshot {
            packets.slices(unused_head).for_each(|slice| held.extend_from_slice(slice));
        } else if packets.is_contiguous() {
            packets.copied.drain(..unused_head);
            self.queue_contiguous(&mut packets.copied);
        } else {
            if !self.output.queue().is_empty() {
                self.output.begin_buffer();
            }
            for (copied, payload) in packets.runs(unused_head) {
                // A slice instead of this copy would keep the outbox's whole buffer alive for a few bytes of headers.
                self.output.insert(Bytes::copy_from_slice(copied));
                self.output.insert(payload.map(&refer_to).unwrap_or_default());
            }
        }
    }

    fn queue_contiguous(&mut self, packets: &mut Vec<u8>) {
        // Start a new buffer instead of copying this much data.
        if !self.output.queue().is_empty() && self.output.queue().len() + packets.len() >= READ_BYTES {
            self.output.begin_buffer();
        }
        let queue = self.output.queue();
        if queue.is_empty() {
            std::mem::swap(queue, packets);
        } else {
            queue.extend_from_slice(packets);
        }
    }

    fn queued_bytes(&self) -> usize {
        self.output.len() + self.after_snapshot.as_ref().map_or(0, Vec::len)
    }
}
