//! Closes dead client connections. After a network failure without a TCP reset, a client reconnects and leaves its old connection behind.
//! The session stays alive, so session expiry never closes that connection, and it would keep counting against `maxClientCnxns`.

use super::table::ConnectionTable;

/// Checks for idle connections once per tick.
pub(crate) struct IdleConnections {
    tick_time_ms: i64,
    looked_ms: Option<i64>,
}

impl IdleConnections {
    /// Creates a checker whose [`Self::look`] must be called every `tick_time_ms`.
    #[must_use]
    pub(crate) fn new(tick_time_ms: i64) -> Self {
        Self { tick_time_ms, looked_ms: None }
    }

    /// Closes connections that have been silent for their session timeout plus one tick. Closes nothing if this call is late, because the
    /// server was then paused and may have unread input.
    pub(crate) fn look(&mut self, table: &ConnectionTable, now_ms: i64) {
        let last_ms = self.looked_ms.replace(now_ms).unwrap_or(now_ms);
        let is_late = now_ms - last_ms > 2 * self.tick_time_ms;
        for connection in table.all() {
            if connection.is_idle(self.tick_time_ms) && !is_late {
                connection.report_if_silent();
                connection.close();
                connection.leave();
            }
        }
    }
}
