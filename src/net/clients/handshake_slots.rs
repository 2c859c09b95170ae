//! Limit on the TLS handshakes of clients at once (`netty.server.outstandingHandshake.limit`).
//!
//! A connection over the limit waits, with its bytes in the kernel: in a storm of reconnects no work is thrown away. A handshake that
//! stalls while others wait is ended, so half handshakes cannot keep clients out.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::sleep;

use crate::admin::Metrics;

/// Time for which a handshake keeps its slot although others wait.
const SLOT_TIME: Duration = Duration::from_secs(1);

/// The slots for handshakes.
pub(super) struct HandshakeSlots {
    free: Semaphore,
    waiting: AtomicUsize,
}

/// Undoes a count, also in a future that is dropped.
struct OnDrop<F: Fn()>(F);

impl<F: Fn()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        self.0();
    }
}

impl HandshakeSlots {
    pub(super) fn new(count: usize) -> Self {
        Self { free: Semaphore::new(count.min(Semaphore::MAX_PERMITS)), waiting: AtomicUsize::new(0) }
    }

    /// Runs `handshake` once a slot is free.
    pub(super) async fn run<T>(&self, metrics: &Metrics, handshake: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let _slot = match self.free.try_acquire() {
            Ok(slot) => slot,
            Err(_) => {
                metrics.counters.tls_handshake_exceeded.inc();
                self.waiting.fetch_add(1, Relaxed);
                let _waiting = OnDrop(|| _ = self.waiting.fetch_sub(1, Relaxed));
                self.free.acquire().await.map_err(io::Error::other)?
            }
        };
        metrics.gauges.outstanding_tls_handshake.add(1);
        let _outstanding = OnDrop(|| metrics.gauges.outstanding_tls_handshake.add(-1));
        tokio::select! {
            biased;
            result = handshake => result,
            () = self.wanted_by_another() => Err(io::Error::other("it stalled while others waited (netty.server.outstandingHandshake.limit)")),
        }
    }

    async fn wanted_by_another(&self) {
        loop {
            sleep(SLOT_TIME).await;
            if self.waiting.load(Relaxed) > 0 {
                return;
            }
        }
    }
}
