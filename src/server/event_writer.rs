//! Writes watch events to client sockets on a separate thread, so that a change with many watchers does not delay logging or replication.

use std::sync::Arc;
use std::sync::atomic::{AtomicIsize, Ordering::Relaxed};
use std::sync::mpsc::{SyncSender, TrySendError, sync_channel};
use std::{io, thread};

/// Up to this many watchers are flushed directly by the calling thread, because a socket write takes only microseconds.
const WRITTEN_IN_TURN_MAX: usize = 500;

/// Maximum number of queued batches of watchers. When the queue is full, the calling thread flushes the sockets itself, which slows writes
/// down to the rate at which their watch events can be sent.
const QUEUED_TURNS_MAX: usize = 8;

/// Flushes the sockets of watchers (`W`): small batches on the calling thread, and large batches on a background thread.
pub(super) struct EventWriter<W> {
    turns: SyncSender<Vec<W>>,
    /// The number of queued batches. Briefly negative if the thread takes a batch before the sender has counted it.
    length: Arc<AtomicIsize>,
    flush: fn(&W),
}

impl<W: Send + 'static> EventWriter<W> {
    /// Starts the background thread, which ends when the `EventWriter` is dropped. `flush` writes one socket and must not block for long.
    pub(super) fn start(flush: fn(&W)) -> io::Result<Self> {
        let (turns, queued) = sync_channel::<Vec<W>>(QUEUED_TURNS_MAX);
        let length = Arc::new(AtomicIsize::new(0));
        let shared = Arc::clone(&length);
        thread::Builder::new().name("event writer".to_owned()).spawn(move || {
            for watchers in queued {
                shared.fetch_sub(1, Relaxed);
                watchers.iter().for_each(flush);
            }
        })?;
        Ok(Self { turns, length, flush })
    }

    /// The current and the maximum number of queued batches.
    pub(super) fn queue(&self) -> (usize, usize) {
        (usize::try_from(self.length.load(Relaxed)).unwrap_or(0), QUEUED_TURNS_MAX)
    }

    /// Flushes the watchers' sockets, or passes a large batch to the background thread if its queue has space.
    pub(super) fn write(&self, watchers: Vec<W>) {
        let rest = match watchers.len() > WRITTEN_IN_TURN_MAX {
            true => self.turns.try_send(watchers).map(|()| self.length.fetch_add(1, Relaxed)),
            false => Err(TrySendError::Full(watchers)),
        };
        if let Err(TrySendError::Full(watchers) | TrySendError::Disconnected(watchers)) = rest {
            watchers.iter().for_each(self.flush);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::mpsc::{Receiver, Sender, channel};
    use std::thread::{self, ThreadId};

    use parking_lot::Mutex;

    use super::*;

    /// A watcher whose socket is blocked while the gate is locked. It reports the thread that flushed it.
    #[derive(Clone)]
    struct Slow {
        gate: Arc<Mutex<()>>,
        flushed_by: Sender<ThreadId>,
    }

    impl Slow {
        fn new() -> (Self, Receiver<ThreadId>) {
            let (flushed_by, flushed) = channel();
            (Self { gate: Arc::default(), flushed_by }, flushed)
        }

        fn flush(&self) {
            drop(self.gate.lock());
            self.flushed_by.send(thread::current().id()).unwrap();
        }
    }

    #[test]
    fn many_watchers_do_not_block_the_calling_thread() {
        let (slow, flushed) = Slow::new();
        let writer = EventWriter::start(Slow::flush).unwrap();
        let closed = slow.gate.lock();
        writer.write(vec![slow.clone(); WRITTEN_IN_TURN_MAX + 1]);
        assert!(flushed.try_recv().is_err(), "the gate is closed");
        drop(closed);
        let by: Vec<ThreadId> = flushed.iter().take(WRITTEN_IN_TURN_MAX + 1).collect();
        assert!(by.iter().all(|&by| by != thread::current().id()));
    }

    #[test]
    fn a_few_watchers_are_flushed_on_the_calling_thread() {
        let (slow, flushed) = Slow::new();
        EventWriter::start(Slow::flush).unwrap().write(vec![slow; WRITTEN_IN_TURN_MAX]);
        assert_eq!(flushed.try_iter().filter(|&by| by == thread::current().id()).count(), WRITTEN_IN_TURN_MAX);
    }

    #[test]
    fn a_full_queue_applies_backpressure_to_the_caller() {
        let (slow, _flushed) = Slow::new();
        let (quick, flushed) = Slow::new();
        let writer = EventWriter::start(Slow::flush).unwrap();
        let closed = slow.gate.lock();
        // Occupy the thread with one batch, and fill the queue with the rest.
        (0..=QUEUED_TURNS_MAX).for_each(|_| {
            let _ = writer.turns.send(vec![slow.clone()]);
        });
        writer.write(vec![quick; WRITTEN_IN_TURN_MAX + 1]);
        assert_eq!(flushed.try_iter().filter(|&by| by == thread::current().id()).count(), WRITTEN_IN_TURN_MAX + 1);
        drop(closed);
    }
}
