//! Counts the memory of a group of output queues, such as those of all observers. A buffer that several queues refer to counts once.
//!
//! Followers and observers are separate groups with separate limits, so that no number of observers reduces what a follower may queue.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;
use parking_lot::Mutex;

/// The memory for one reference to a shared buffer: its allocation, its frame header, and their entries in the output queue.
const REFERENCE_BYTES: usize = 256;

/// The limits of a group of output queues, and the buffers that the queues share.
#[derive(Debug, Default)]
pub(super) struct QueueGroup {
    /// The limit on the length of each queue.
    pub(super) queue_bytes_max: AtomicUsize,
    /// The limit on the memory of all queues together.
    pub(super) total_bytes_max: AtomicUsize,
    /// No other lock may be acquired while this one is held.
    shared: Mutex<SharedBuffers>,
}

/// The address and length of a buffer.
type BufferKey = (usize, usize);

#[derive(Debug, Default)]
struct SharedBuffers {
    reference_counts: BTreeMap<BufferKey, usize>,
    bytes: usize,
}

impl QueueGroup {
    /// The memory of the buffers that the group's queues refer to.
    pub(super) fn shared_bytes(&self) -> usize {
        self.shared.lock().bytes
    }
}

/// One output queue's references to shared buffers.
#[derive(Debug)]
pub(super) struct QueueReferences {
    pub(super) group: Arc<QueueGroup>,
    bytes: AtomicUsize,
}

impl QueueReferences {
    pub(super) fn new(group: Arc<QueueGroup>) -> Arc<Self> {
        Arc::new(Self { group, bytes: AtomicUsize::new(0) })
    }

    /// The part of the queue's length that is in shared buffers.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// Returns a reference to `part`, which counts until it is dropped. If `part` lies within one of `segments`, that whole segment
    /// counts, because the reference keeps it in memory.
    pub(super) fn refer_to(self: &Arc<Self>, part: &Bytes, segments: &[&[Bytes]]) -> Bytes {
        let mut newest_first = segments.iter().copied().flatten().rev();
        let whole = newest_first.find(|segment| segment.as_ptr_range().contains(&part.as_ptr())).unwrap_or(part);
        let key = (whole.as_ptr().addr(), whole.len());
        let shared = &mut *self.group.shared.lock();
        let count = shared.reference_counts.entry(key).or_default();
        shared.bytes += REFERENCE_BYTES + if *count == 0 { whole.len() } else { 0 };
        *count += 1;
        self.bytes.fetch_add(part.len(), Relaxed);
        Bytes::from_owner(BufferReference { part: part.clone(), key, queue: Arc::clone(self) })
    }
}

struct BufferReference {
    part: Bytes,
    key: BufferKey,
    queue: Arc<QueueReferences>,
}

impl AsRef<[u8]> for BufferReference {
    fn as_ref(&self) -> &[u8] {
        &self.part
    }
}

impl Drop for BufferReference {
    /// Runs before `part` is freed, so another buffer cannot have taken the address yet.
    fn drop(&mut self) {
        self.queue.bytes.fetch_sub(self.part.len(), Relaxed);
        let shared = &mut *self.queue.group.shared.lock();
        let count = shared.reference_counts.get_mut(&self.key).expect("every reference is counted");
        *count -= 1;
        shared.bytes -= REFERENCE_BYTES;
        if *count == 0 {
            shared.reference_counts.remove(&self.key);
            shared.bytes -= self.key.1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_counts_once_and_in_full_until_its_last_reference_is_dropped() {
        let group = Arc::new(QueueGroup::default());
        let queues = [(); 2].map(|()| QueueReferences::new(Arc::clone(&group)));
        let segments = [Bytes::from(vec![1; 9000])];
        let payload = Bytes::from(vec![2; 500]);
        let first = queues[0].refer_to(&segments[0].slice(..10), &[&segments]);
        let second = queues[1].refer_to(&segments[0].slice(10..30), &[&segments]);
        let payloads = queues.each_ref().map(|queue| queue.refer_to(&payload, &[&segments]));
        assert_eq!((group.shared_bytes(), queues[0].bytes(), queues[1].bytes()), (9500 + 4 * REFERENCE_BYTES, 510, 520));
        drop((first, payloads));
        assert_eq!((group.shared_bytes(), queues[0].bytes()), (9000 + REFERENCE_BYTES, 0));
        drop(second);
        assert_eq!(group.shared_bytes(), 0);
    }
}
