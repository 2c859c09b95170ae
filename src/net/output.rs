//! The output queue of one socket. Any thread may append frames, but only one thread writes at a time, which keeps the bytes in order. The
//! writer takes buffers out of the queue, so that no lock is held during the system call.

use std::collections::VecDeque;
use std::io;

use bytes::{Buf, Bytes};

/// Size of the largest buffer that a client connection keeps for reuse. It is small because a server can have many connections.
const KEPT_BYTES: usize = 2 << 10;

/// Maximum initial capacity of a new buffer. A single watch event can allocate a buffer on every connection at once.
const INITIAL_CAPACITY_MAX: usize = 4 << 10;

/// Once a buffer reaches this size, later frames go into a new buffer.
const SEALED_BYTES: usize = 256 << 10;

/// The amount of unused memory that a queued buffer may hold before it is worth shrinking.
const SPARE_BYTES_MAX: usize = 64 << 10;

/// Encoded frames in their order: first the rest of an incomplete write, then full buffers, then the buffer that frames are appended to.
#[derive(Debug)]
pub(super) struct OutputQueue {
    /// Size of the largest buffer that is kept for reuse.
    kept_bytes: usize,
    sealed: VecDeque<Bytes>,
    sealed_bytes: usize,
    queued: Vec<u8>,
    /// Initial capacity of the next buffer. It tracks the previous buffer's size, to avoid reallocations for pipelined replies.
    initial_capacity: usize,
    /// Bytes at the front of the current buffer that are written already.
    written_bytes: usize,
    /// A thread is writing. It also writes frames that others queue meanwhile.
    is_writing: bool,
    /// The socket is full. The connection's task waits until the socket is writable again.
    is_blocked: bool,
    /// A write has failed, so the peer receives nothing more.
    has_failed: bool,
    /// While this count is above zero, `queued` is not sent. Streaming a reply from disk adds one, because that reply must be sent first,
    /// and so does suspending the connection for a leader change.
    holds: u8,
}

impl Default for OutputQueue {
    fn default() -> Self {
        Self::keeping(KEPT_BYTES)
    }
}

impl AsMut<Self> for OutputQueue {
    fn as_mut(&mut self) -> &mut Self {
        self
    }
}

impl OutputQueue {
    /// An empty queue that keeps a buffer of up to `kept_bytes` for the next frames.
    pub(super) fn keeping(kept_bytes: usize) -> Self {
        Self {
            kept_bytes,
            sealed: VecDeque::new(),
            sealed_bytes: 0,
            queued: Vec::new(),
            initial_capacity: 0,
            written_bytes: 0,
            is_writing: false,
            is_blocked: false,
            has_failed: false,
            holds: 0,
        }
    }

    /// The buffer to append frames to.
    #[inline]
    pub(super) fn queue(&mut self) -> &mut Vec<u8> {
        if self.queued.capacity() == 0 {
            self.queued = Vec::with_capacity(self.initial_capacity);
        }
        &mut self.queued
    }

    /// Unsent bytes. Those that a thread is writing are not included.
    pub(super) fn len(&self) -> usize {
        self.sealed_bytes + self.queued.len()
    }

    /// Drops all unsent bytes.
    pub(super) fn discard(&mut self) {
        self.sealed = VecDeque::new();
        self.sealed_bytes = 0;
        self.queued = Vec::new();
    }

    /// Whether the socket is full.
    pub(super) fn is_blocked(&self) -> bool {
        self.is_blocked
    }

    /// Whether a write has failed.
    pub(super) fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Records that the socket has become writable again.
    pub(super) fn unblock(&mut self) {
        self.is_blocked = false;
    }

    /// Whether a thread is writing.
    pub(super) fn is_writing(&self) -> bool {
        self.is_writing
    }

    /// Whether everything is written.
    pub(super) fn is_idle(&self) -> bool {
        self.len() == 0 && !self.is_writing && self.holds == 0
    }

    /// Takes the next bytes to write. `None` when there are none, another thread is writing, or the socket is full.
    pub(super) fn begin_write(&mut self) -> Option<Bytes> {
        if self.is_writing || self.is_blocked {
            return None;
        }
        let next = self.next()?;
        self.is_writing = true;
        Some(next)
    }

    /// Returns up to `count` buffers that follow the one being written, for a vectored write. They stay queued until [`Self::written`].
    pub(super) fn following(&self, count: usize) -> Vec<Bytes> {
        self.sealed.iter().take(count).cloned().collect()
    }

    /// Removes the bytes that a vectored write has taken from the buffers returned by [`Self::following`].
    fn remove_following(&mut self, mut written: usize) {
        // Another thread may have discarded those buffers during the write.
        self.sealed_bytes = self.sealed_bytes.saturating_sub(written);
        while let Some(whole) = self.sealed.pop_front_if(|front| front.len() <= written) {
            written -= whole.len();
        }
        if let Some(front) = self.sealed.front_mut() {
            front.advance(written);
        }
    }

    fn next(&mut self) -> Option<Bytes> {
        if let Some(bytes) = self.sealed.pop_front() {
            self.sealed_bytes -= bytes.len();
            return Some(bytes);
        }
        (!self.queued.is_empty() && self.holds == 0).then(|| self.take_queued())
    }

    /// Takes the append buffer, shrinking it first if it has a lot of unused capacity.
    fn take_queued(&mut self) -> Bytes {
        let mut queued = std::mem::take(&mut self.queued);
        self.initial_capacity = queued.len().min(INITIAL_CAPACITY_MAX);
        if queued.capacity() - queued.len() > SPARE_BYTES_MAX.max(self.kept_bytes) {
            queued.shrink_to_fit();
        }
        Bytes::from(queued)
    }

    /// Begins a new buffer if the last one is full: a buffer that grows without limit takes up to twice the memory of its content.
    pub(super) fn seal(&mut self) {
        if self.queued.len() >= SEALED_BYTES {
            self.begin_buffer();
        }
    }

    /// Finishes the current buffer, so that later frames go into a new one. Does nothing while frames are held back, because a finished
    /// buffer may be sent.
    pub(super) fn begin_buffer(&mut self) {
        if self.holds == 0 {
            let sealed = self.take_queued();
            self.insert(sealed);
        }
    }

    /// Holds back the frames that are queued from now on, until [`Self::release`].
    pub(super) fn hold(&mut self) {
        self.begin_buffer();
        self.holds += 1;
    }

    /// Queues `bytes` ahead of the append buffer, and so ahead of any frames that are held back.
    pub(super) fn insert(&mut self, bytes: Bytes) {
        if !bytes.is_empty() {
            self.sealed_bytes += bytes.len();
            self.sealed.push_back(bytes);
        }
    }

    /// Returns the number of unsent bytes, excluding the append buffer.
    pub(super) fn sealed_bytes(&self) -> usize {
        self.sealed_bytes
    }

    /// Undoes one call of [`Self::hold`]. The held-back frames can be sent once every such call has been undone.
    pub(super) fn release(&mut self) {
        self.holds -= 1;
    }

    /// Records the `result` of writing `bytes`, and requeues the unwritten part. Returns the next bytes to write, or `None` if the calling
    /// thread should stop writing.
    pub(super) fn written(&mut self, mut bytes: Bytes, result: &io::Result<usize>) -> Option<Bytes> {
        debug_assert!(self.is_writing, "one thread writes at a time");
        match result {
            Ok(written) if *written > bytes.len() => {
                self.remove_following(written - bytes.len());
                bytes.clear();
            }
            Ok(written) => {
                bytes.advance(*written);
                self.written_bytes += written;
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.is_blocked = true,
            // Drop the bytes. The task that reads this socket gets the same error and closes the connection.
            Err(_) => {
                self.has_failed = true;
                bytes.clear();
            }
        }
        if bytes.is_empty() {
            self.written_bytes = 0;
        }
        if !bytes.is_empty() {
            // Frees the written part once it is large enough to be worth the copy. Copying a shared payload would free nothing.
            if self.written_bytes > SPARE_BYTES_MAX.max(bytes.len() / 2) && bytes.is_unique() {
                bytes = Bytes::copy_from_slice(&bytes);
                self.written_bytes = 0;
            }
            self.sealed_bytes += bytes.len();
            self.sealed.push_front(bytes);
        } else if self.queued.capacity() == 0
            && let Ok(mut buffer) = bytes.try_into_mut().map(Vec::from)
            && buffer.capacity() <= self.kept_bytes
        {
            buffer.clear();
            self.queued = buffer;
        }
        let next = if self.is_blocked { None } else { self.next() };
        self.is_writing = next.is_some();
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn would_block() -> io::Result<usize> {
        Err(io::ErrorKind::WouldBlock.into())
    }

    #[test]
    fn a_vectored_write_can_end_at_any_byte() {
        for step in 1..=9 {
            let mut queue = OutputQueue::default();
            for part in ["ab", "cdef", "g", "hi"] {
                queue.insert(part.into());
            }
            queue.queue().push(b'j');
            let mut sent = Vec::new();
            let mut next = queue.begin_write();
            while let Some(bytes) = next {
                let offered = [bytes.to_vec(), queue.following(2).concat()].concat();
                let written = step.min(offered.len());
                sent.extend_from_slice(&offered[..written]);
                next = queue.written(bytes, &Ok(written));
            }
            assert_eq!(sent, b"abcdefghij");
            assert!(queue.is_idle());
        }
    }

    #[test]
    fn a_queue_can_be_discarded_during_a_vectored_write() {
        let mut queue = OutputQueue::default();
        ["ab", "cd", "ef"].into_iter().for_each(|part| queue.insert(part.into()));
        let first = queue.begin_write().expect("something waits");
        queue.discard();
        assert!(queue.written(first, &Ok(3)).is_none() && queue.is_idle());
    }

    #[test]
    fn order_survives_a_full_socket() {
        let mut output = OutputQueue::default();
        output.queue().extend_from_slice(b"abc");
        let first = output.begin_write().expect("something waits");
        output.queue().extend_from_slice(b"def");
        assert!(output.begin_write().is_none(), "one writes at a time");
        let rest = output.written(first, &Ok(1)).expect("the rest");
        assert_eq!(rest, "bc");
        assert!(output.written(rest, &would_block()).is_none());
        assert_eq!((output.len(), output.is_blocked(), output.is_idle()), (5, true, false));
        output.unblock();
        let rest = output.begin_write().expect("left over");
        assert_eq!(rest, "bc");
        let last = output.written(rest, &Ok(2)).expect("queued since");
        assert_eq!(last, "def");
        assert!(output.written(last, &Ok(3)).is_none());
        assert!(output.is_idle());
    }

    #[test]
    fn a_buffer_within_the_size_limit_is_reused() {
        for (kept_bytes, is_kept) in [(KEPT_BYTES, false), (256 << 10, true)] {
            let mut output = OutputQueue::keeping(kept_bytes);
            output.queue().resize(40_000, 7);
            let bytes = output.begin_write().expect("something waits");
            assert!(output.written(bytes, &Ok(40_000)).is_none());
            assert_eq!((output.queue().capacity() >= 40_000, output.len()), (is_kept, 0));
        }
    }

    #[test]
    fn the_written_part_of_a_large_buffer_is_freed() {
        let mut output = OutputQueue::default();
        output.queue().extend((0..300_000).map(|index| index as u8));
        let whole = output.begin_write().expect("something waits");
        let start = whole.as_ptr();
        let rest = output.written(whole, &Ok(90_000)).expect("the rest");
        assert_eq!(rest.as_ptr(), start.wrapping_add(90_000), "a copy would cost more than it gives back");
        let rest = output.written(rest, &Ok(60_000)).expect("the rest");
        assert!(!(start..start.wrapping_add(300_000)).contains(&rest.as_ptr()));
        assert_eq!((rest.len(), rest[0], output.written_bytes), (150_000, 150_000_u32 as u8, 0));
        assert!(output.written(rest, &Ok(150_000)).is_none() && output.is_idle());
    }

    #[test]
    fn full_buffers_are_sealed_and_sent_in_order() {
        let mut output = OutputQueue::default();
        output.queue().extend_from_slice(b"first");
        let first = output.begin_write().expect("something waits");
        output.queue().resize(SEALED_BYTES - 1, 7);
        output.seal();
        assert_eq!(output.sealed.len(), 0);
        output.queue().push(8);
        output.seal();
        output.queue().push(9);
        assert_eq!((output.sealed.len(), output.len()), (1, SEALED_BYTES + 1));
        let rest = output.written(first, &Ok(1)).expect("the rest comes before what was sealed");
        assert_eq!(rest, "irst");
        let sealed = output.written(rest, &Ok(4)).expect("then what was sealed");
        assert_eq!((sealed.len(), sealed.last()), (SEALED_BYTES, Some(&8)));
        assert_eq!(output.written(sealed, &Ok(SEALED_BYTES)).expect("then the rest"), [9_u8][..]);
    }
}
