//! The input of one connection that has been read but not executed.
//!
//! Usually that is at most one read and a partial frame. A connection *reads ahead* while its requests wait for space in its socket or for
//! a rate limit, and can then hold megabytes. Such a backlog is kept in small segments, so that executing a request never moves the
//! rest, and memory is freed as the backlog shrinks.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use super::Connection;
use super::requests::{Handled, Wait, whole_frames_bytes};
use crate::proto::limits::READ_BUFFER_BYTES;

/// The backlog, followed by the tail. Each segment and the tail start at a frame boundary.
#[derive(Default)]
pub(super) struct InputBuffer {
    /// Segments that contain only complete frames.
    backlog: VecDeque<Vec<u8>>,
    /// The total capacity of the segments.
    backlog_bytes: usize,
    /// The number of segments at the front that have been searched for pings.
    searched_segments: usize,
    tail: Vec<u8>,
}

impl InputBuffer {
    /// The number of bytes that wait. The first segment counts in full until it is freed.
    pub(super) fn len(&self) -> usize {
        self.backlog_bytes + self.tail.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.backlog_bytes + self.tail.capacity()
    }

    /// Updates the connection's memory counters; see [`Connection::account_input`].
    pub(super) fn account(&mut self, connection: &Connection, next: Wait) -> Wait {
        connection.account_input(&mut self.tail, self.backlog_bytes, next)
    }

    /// Stores `bytes` that cannot be executed yet.
    pub(super) fn push(&mut self, bytes: &[u8], frame_bytes_max: usize) {
        // A full tail becomes a segment only now, so that a search for pings can first shorten it.
        if self.tail.len() >= READ_BUFFER_BYTES
            && let complete @ 1.. = whole_frames_bytes(&self.tail, frame_bytes_max)
        {
            let partial = self.tail.split_off(complete);
            let mut segment = std::mem::replace(&mut self.tail, partial);
            segment.shrink_to_fit();
            self.backlog_bytes += segment.capacity();
            self.backlog.push_back(segment);
        }
        self.tail.extend_from_slice(bytes);
    }

    /// Answers and removes the buffered pings, if the server may answer reads.
    pub(super) fn answer_pings(&mut self, connection: &Connection) {
        let context = &connection.context;
        if context.inbox.is_current(context.now_ms()) {
            self.backlog.range_mut(self.searched_segments..).for_each(|segment| connection.answer_held_pings(segment));
            self.searched_segments = self.backlog.len();
            connection.answer_held_pings(&mut self.tail);
        }
    }

    /// Executes newly read `bytes`, and stores the rest. If nothing is buffered, the bytes are executed in place.
    pub(super) fn handle_received(&mut self, connection: &Arc<Connection>, bytes: &[u8]) -> Wait {
        if self.len() > 0 {
            self.tail.extend_from_slice(bytes);
            return self.handle(connection);
        }
        let Handled { used, next } = connection.handle(bytes);
        self.tail.extend_from_slice(&bytes[used..]);
        next
    }

    /// Executes the oldest buffered requests. Returns [`Wait::Input`] only if there is no backlog.
    pub(super) fn handle(&mut self, connection: &Arc<Connection>) -> Wait {
        let Some(segment) = self.backlog.front_mut() else { return handle_buffer(connection, &mut self.tail) };
        self.backlog_bytes -= segment.capacity();
        let next = handle_buffer(connection, segment);
        if segment.is_empty() {
            self.backlog.pop_front();
            self.searched_segments = self.searched_segments.saturating_sub(1);
        } else {
            self.backlog_bytes += segment.capacity();
        }
        if self.backlog.is_empty() {
            self.backlog = VecDeque::new();
        }
        if next == Wait::Input { Wait::Turn } else { next }
    }
}

/// Executes the requests at the front of `buffered` and removes them, unless the socket's send buffer is full.
fn handle_buffer(connection: &Arc<Connection>, buffered: &mut Vec<u8>) -> Wait {
    if buffered.is_empty() || connection.is_blocked() {
        return Wait::Input;
    }
    if let Some(frame_bytes) = large_frame_bytes(buffered) {
        let buffer = Bytes::from(std::mem::take(buffered));
        let Handled { used, next } = connection.handle_sharing(&buffer, Some(buffer.slice(..frame_bytes)));
        // A request that has to wait gets its buffer back without a copy.
        *buffered = if used == 0 { buffer.into() } else { buffer[used..].to_vec() };
        return next;
    }
    let Handled { used, next } = connection.handle(buffered);
    buffered.drain(..used);
    if buffered.is_empty() {
        // Free the buffer, so that idle connections use little memory.
        *buffered = Vec::new();
    }
    next
}

/// Returns the size of the first frame if it is complete and fills most of a large buffer. Its request can then take over the buffer.
fn large_frame_bytes(buffered: &Vec<u8>) -> Option<usize> {
    let frame_bytes = 4 + u32::from_be_bytes(*buffered.first_chunk()?) as usize;
    let is_large = (READ_BUFFER_BYTES..=buffered.len()).contains(&frame_bytes);
    (is_large && buffered.capacity() <= frame_bytes + READ_BUFFER_BYTES).then_some(frame_bytes)
}
