//! Schedules the search for clients that do not read, on behalf of all connections that wait for memory to read ahead.
//!
//! A search scans all connections, so it runs at most once per interval. Each search must act for every waiting connection, because their
//! timers have the same period, so the same connection can start every search.

use crate::ids::ConnectionId;

/// Minimum interval between two searches for stalled connections.
pub(super) const SEARCH_INTERVAL_MS: i64 = 100;
/// If no connection has asked for a search that has been due for this long, the recorded connections no longer wait.
const OUTDATED_MS: i64 = 1000;

/// The connections that have asked for memory since the last search.
#[derive(Debug, Default)]
pub(super) struct ReadAheadWaiters {
    due_ms: i64,
    /// The two shortest session timeouts with their connections, in that order. Two suffice, because a search only excludes one connection.
    shortest: Vec<(i64, ConnectionId)>,
}

impl ReadAheadWaiters {
    /// Records a waiting connection. Returns all waiters if the caller must search now.
    pub(super) fn add(&mut self, id: ConnectionId, timeout_ms: i64, now_ms: i64) -> Option<Self> {
        if now_ms > self.due_ms + OUTDATED_MS {
            self.shortest.clear();
        }
        if !self.shortest.contains(&(timeout_ms, id)) {
            self.shortest.push((timeout_ms, id));
            self.shortest.sort_by_key(|&(timeout_ms, _)| timeout_ms);
            self.shortest.truncate(2);
        }
        (now_ms >= self.due_ms).then(|| std::mem::replace(self, Self { due_ms: now_ms + SEARCH_INTERVAL_MS, shortest: Vec::new() }))
    }

    /// The shortest session timeout of the waiting connections other than `id`.
    pub(super) fn shortest_timeout_ms_beside(&self, id: ConnectionId) -> Option<i64> {
        self.shortest.iter().find(|(_, waiter)| *waiter != id).map(|&(timeout_ms, _)| timeout_ms)
    }
}
