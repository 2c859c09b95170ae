//! Time limits of the protocol (docs/protocol/quorum.md §13).

/// The protocol's timeouts and intervals. All times are measured on a monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// `tickTime`, ms.
    pub tick_ms: i64,
    /// `initLimit`: ticks that connecting and synchronizing may take.
    pub init_limit_ticks: i64,
    /// `syncLimit`: ticks of silence after which the other end of a connection has timed out.
    pub sync_limit_ticks: i64,
    /// How long a looking server whose vote has a quorum waits for a better one, ms, unless all reachable servers agree.
    pub finalize_wait_ms: i64,
    /// `fastleader.minNotificationInterval`: the first interval between notifications, ms.
    pub notification_min_ms: i64,
    /// `fastleader.maxNotificationInterval`: the longest interval between notifications, ms.
    pub notification_max_ms: i64,
    /// `observer.election.DelayMs`: maximum delay before an observer that lost its leader looks for another, ms.
    pub observer_delay_max_ms: i64,
    /// `observer.reconnectDelayMs`: maximum delay before an observer connects to the leader, ms.
    pub observer_reconnect_max_ms: i64,
    /// The timeout for connecting to the leader, in ms: `connectToLearnerMasterLimit`, or by default `initLimit` ticks.
    pub connect_limit_ms: i64,
    /// How long a learner waits before it dials the leader again, ms.
    pub connect_retry_ms: i64,
    /// `paddock.leaderTimeoutMs`: learners suspect a leader whose host has been silent for this long plus a few round trips. The value 0,
    /// which [`Timing::new`] sets, turns fast failover off.
    pub leader_timeout_ms: i64,
    /// The interval between health reports. All health check thresholds are multiples of it.
    pub report_interval_ms: i64,
}

impl Timing {
    /// Builds the limits from `tickTime`, `initLimit` and `syncLimit`, with defaults for everything else.
    #[must_use]
    pub fn new(tick_ms: i64, init_limit_ticks: i64, sync_limit_ticks: i64) -> Self {
        let tick_ms = tick_ms.max(1);
        let init_limit_ticks = init_limit_ticks.max(1);
        Self {
            tick_ms,
            init_limit_ticks,
            sync_limit_ticks: sync_limit_ticks.max(1),
            finalize_wait_ms: 200,
            notification_min_ms: 200,
            notification_max_ms: 60_000,
            observer_delay_max_ms: 200,
            observer_reconnect_max_ms: 0,
            connect_limit_ms: tick_ms.saturating_mul(init_limit_ticks),
            connect_retry_ms: 20,
            leader_timeout_ms: 0,
            report_interval_ms: 1000,
        }
    }

    /// The time for connecting and synchronizing, ms.
    #[must_use]
    pub fn init_limit_ms(&self) -> i64 {
        self.tick_ms.saturating_mul(self.init_limit_ticks)
    }

    /// The silence after which the other end of a connection has timed out, ms.
    #[must_use]
    pub fn sync_limit_ms(&self) -> i64 {
        self.tick_ms.saturating_mul(self.sync_limit_ticks)
    }

    /// How long a new leader waits for absent voters when it compares all voters' tree digests after a mismatch, ms.
    #[must_use]
    pub(crate) fn count_limit_ms(&self) -> i64 {
        self.sync_limit_ms().min(self.init_limit_ms() / 2)
    }

    /// The time after which a blocked disk counts as failed: syncLimit, but at least ten seconds, which a busy disk may need.
    #[must_use]
    pub(crate) fn stall_limit_ms(&self) -> i64 {
        self.sync_limit_ms().max(10 * self.report_interval_ms)
    }

    /// The time between two heartbeats of a leader, ms.
    pub(super) fn heartbeat_interval_ms(&self) -> i64 {
        (self.leader_timeout_ms / 4).max(1)
    }

    /// The additional silence that learners tolerate from a leader whose host still accepts connections.
    pub(super) fn leader_pause_ms(&self) -> i64 {
        2 * self.leader_timeout_ms + self.heartbeat_interval_ms() / 4
    }

    /// The time between two PINGs of a leader, ms.
    #[must_use]
    pub(crate) fn ping_interval_ms(&self) -> i64 {
        (self.tick_ms / 2).max(1)
    }
}
