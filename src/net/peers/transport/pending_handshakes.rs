//! Limits the number of connections on one port that have not completed their handshake. When the table is full, a new connection evicts
//! the oldest. A real server sends its handshake immediately, so idle connections cannot lock it out.

use std::collections::VecDeque;
use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::task::AbortHandle;

/// Shortest time between two log lines about evicted connections.
const LOG_PAUSE: Duration = Duration::from_secs(1);

/// The connections that have not completed their handshake.
#[derive(Debug, Default)]
pub(in crate::net::peers) struct PendingHandshakes {
    entries: Mutex<HandshakeTable>,
}

#[derive(Debug, Default)]
struct HandshakeTable {
    /// The number and task of each connection, oldest first. The handle is `None` until the task has been spawned.
    tasks: VecDeque<(u64, Option<AbortHandle>)>,
    next: u64,
    /// Time of the last log line about evicted connections.
    logged: Option<Instant>,
}

/// A guard that removes a connection from the table when dropped.
pub(in crate::net::peers) struct PendingHandshake {
    table: Arc<PendingHandshakes>,
    number: u64,
}

impl Drop for PendingHandshake {
    fn drop(&mut self) {
        self.table.entries.lock().tasks.retain(|(number, _)| *number != self.number);
    }
}

impl PendingHandshakes {
    /// Spawns the task for a new connection, and evicts the oldest connection if there are more than `limit`. The task must drop the guard
    /// that it receives once its handshake is complete.
    pub(in crate::net::peers) fn spawn<F: Future<Output = ()> + Send + 'static>(
        self: &Arc<Self>,
        limit: usize,
        task: impl FnOnce(PendingHandshake) -> F,
    ) {
        let (number, oldest) = self.add(limit);
        if let Some(oldest) = oldest {
            oldest.abort();
        }
        // Spawn without holding the lock. A runtime that is shutting down drops the task immediately, and dropping the entry takes the
        // lock.
        let task = tokio::spawn(task(PendingHandshake { table: Arc::clone(self), number }));
        if let Some((_, handle)) = self.entries.lock().tasks.iter_mut().find(|(other, _)| *other == number) {
            *handle = Some(task.abort_handle());
        }
    }

    /// Adds an entry. Returns its number, and the task of an evicted connection.
    fn add(&self, limit: usize) -> (u64, Option<AbortHandle>) {
        let mut entries = self.entries.lock();
        let number = entries.next;
        entries.next += 1;
        entries.tasks.push_back((number, None));
        let oldest = if entries.tasks.len() > limit { entries.tasks.pop_front() } else { None };
        // A flood of connections must not flood the log.
        if oldest.is_some() && entries.logged.is_none_or(|logged| logged.elapsed() >= LOG_PAUSE) {
            entries.logged = Some(Instant::now());
            tracing::info!(limit, "too many connections without a handshake: closing the oldest");
        }
        (number, oldest.and_then(|(_, task)| task))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::peers::limits::PENDING_HANDSHAKES_MAX;

    #[tokio::test]
    async fn the_oldest_connection_is_evicted() {
        let pending = Arc::new(PendingHandshakes::default());
        let (sender, mut ended) = tokio::sync::mpsc::unbounded_channel();
        for connection in 0..PENDING_HANDSHAKES_MAX + 2 {
            let sender = sender.clone();
            pending.spawn(PENDING_HANDSHAKES_MAX, |entry| async move {
                struct Tell(usize, tokio::sync::mpsc::UnboundedSender<usize>);
                impl Drop for Tell {
                    fn drop(&mut self) {
                        let _ = self.1.send(self.0);
                    }
                }
                let _tell = Tell(connection, sender);
                let _entry = entry;
                std::future::pending::<()>().await;
            });
            tokio::task::yield_now().await;
        }
        assert_eq!((ended.recv().await, ended.recv().await), (Some(0), Some(1)));
        assert_eq!(pending.entries.lock().tasks.len(), PENDING_HANDSHAKES_MAX);
    }

    #[tokio::test]
    async fn an_entry_is_removed_after_the_handshake() {
        let pending = Arc::new(PendingHandshakes::default());
        let (sender, done) = tokio::sync::oneshot::channel();
        pending.spawn(PENDING_HANDSHAKES_MAX, |entry| async move {
            drop(entry);
            let _ = sender.send(());
        });
        done.await.expect("it ran");
        assert!(pending.entries.lock().tasks.is_empty());
    }
}
