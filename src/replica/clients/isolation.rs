//! Disconnects the clients of a partitioned server before the leader can have expired their sessions.
//!
//! Expiry deletes a session's ephemerals and so releases its locks. From then on, no server may answer the client as if it still held them.
//! ZooKeeper's servers keep answering until syncLimit, regardless of the session timeout.
//!
//! If this server stops serving in a situation in which ZooKeeper would keep its connections, it holds their requests for syncLimit or half
//! the session timeout, whichever is shorter. Most faults end sooner, and the client has the other half to find another server.

use std::sync::Arc;

use crate::ids::ConnectionId;
use crate::replica::effects::{CloseCause, Effects};
use crate::replica::input::Now;
use crate::replica::replica::Replica;
use crate::replica::role::Role;
use crate::session::SessionCell;
use crate::zab::Timing;

/// The result of the last scan for sessions that may have expired during a partition.
struct SessionCheck {
    /// When the ensemble had last heard from this server, as of the last scan for expired sessions. Later contact makes `next_ms` obsolete.
    heard_of_ms: i64,
    next_ms: i64,
}

/// A period in which this leader must not answer reads, because its lease (a quorum's promise to elect no other leader) has expired.
#[derive(Clone, Copy)]
struct Lapse {
    /// When the leader noticed that its lease had expired. Deadlines count from here, so that a paused process has time to renew the lease.
    since_ms: i64,
    /// The next deadline at which connections must be closed.
    due_ms: Option<i64>,
}

/// Tracks how long this server has been out of contact with the ensemble. Times are in monotonic ms.
#[derive(Default)]
pub(in crate::replica) struct Isolation {
    last_check: Option<SessionCheck>,
    /// When the ensemble last heard from this server. The value is cached here because it is still needed after the role has ended.
    heard_of_ms: i64,
    lapse: Option<Lapse>,
    /// The setting `paddock.holdConnections`.
    holds_connections: bool,
}

impl Replica {
    /// Enables `paddock.holdConnections`. When fast failover or a health check stops this server from serving, its client connections then
    /// stay open for as long as ZooKeeper would keep them, instead of about a second.
    pub fn hold_connections(&mut self) {
        self.isolation.holds_connections = true;
    }

    /// When this server must next look for client connections to close because it has lost contact with the ensemble, in monotonic ms.
    pub(in crate::replica) fn isolation_check_at_ms(&self) -> Option<i64> {
        self.session_check_at_ms().into_iter().chain(self.isolation.lapse.and_then(|lapse| lapse.due_ms)).min()
    }

    /// Whether the lease that lets this leader answer reads has been expired for so long that a new client should try another server.
    pub(in crate::replica) fn refuses_handshakes(&self, now: Now) -> bool {
        self.isolation.lapse.is_some_and(|lapse| now.monotonic_ms >= lapse.since_ms + self.common.zab.lapse_limit_ms())
    }

    /// Closes the client connections that have waited too long for this leader to renew the lease without which it must not answer reads.
    fn check_lease(&mut self, now: Now, effects: &mut impl Effects) {
        let now_ms = now.monotonic_ms;
        if now_ms <= self.common.zab.lease_until_ms() {
            self.isolation.lapse = None;
            return;
        }
        let Lapse { since_ms, due_ms } = *self.isolation.lapse.get_or_insert(Lapse { since_ms: now_ms, due_ms: Some(now_ms) });
        let Some(due_ms) = due_ms.filter(|due_ms| now_ms >= *due_ms) else { return };
        let mut deadlines_ms = vec![since_ms + self.common.zab.lapse_limit_ms()];
        if (due_ms..=now_ms).contains(&deadlines_ms[0]) {
            self.handshakes.close_all(effects);
            if self.isolation.holds_connections {
                tracing::warn!(
                    "no quorum renews the lease: holding all requests and refusing new clients. Check the network and the followers"
                );
            } else {
                tracing::warn!("no quorum renews the lease: disconnecting all clients, so that they find another server");
                effects.close_all(CloseCause::LeaseLapsed);
            }
        }
        for (cell, connection) in self.connected() {
            let until_ms = self.hold_until_ms(cell, now);
            if until_ms.is_some_and(|until_ms| (due_ms..=now_ms).contains(&until_ms)) {
                effects.disconnect(connection, CloseCause::LeaseLapsed);
            }
            deadlines_ms.extend(until_ms);
        }
        self.isolation.lapse = Some(Lapse { since_ms, due_ms: deadlines_ms.into_iter().filter(|at_ms| *at_ms > now_ms).min() });
    }

    /// The global and local sessions that are connected to this server.
    pub(super) fn connected(&self) -> impl Iterator<Item = (&Arc<SessionCell>, ConnectionId)> {
        let tables = [&self.common.sessions, self.common.local_sessions.table()].into_iter();
        tables.flat_map(|table| table.connected().filter_map(|cell| Some((cell, table.connection(cell.id())?))))
    }

    /// When this server could last answer reads: now, unless it is a leader whose lease from the quorum has expired.
    pub(super) fn served_until_ms(&self, now: Now) -> i64 {
        self.isolation.lapse.filter(|_| self.isolation.holds_connections).map_or(now.monotonic_ms, |lapse| lapse.since_ms)
    }

    /// How long a connection may stay open while this server cannot serve, as a deadline. `None` if `paddock.holdConnections` is off.
    pub(super) fn hold_until_ms(&self, cell: &SessionCell, now: Now) -> Option<i64> {
        let hold_ms = self.common.zab.timing().sync_limit_ms().min(i64::from(cell.timeout_ms()) / 2);
        self.isolation.holds_connections.then(|| self.served_until_ms(now) + hold_ms)
    }

    /// The earliest time at which the session could expire. Call this before replacing the role, on which the result depends.
    pub(super) fn safe_until_ms(&self, cell: &SessionCell) -> i64 {
        self.isolation.heard_of_ms + self.safe_ms(cell)
    }

    /// When the next scan for possibly expired sessions is due. In a healthy ensemble, the two PINGs per tick keep postponing it.
    fn session_check_at_ms(&self) -> Option<i64> {
        let heard_of_ms = self.common.zab.heard_of_ms()?;
        let last = self.isolation.last_check.as_ref().filter(|check| check.heard_of_ms == heard_of_ms);
        let tick_time_ms = self.common.settings.tick_time_ms;
        Some(last.map_or(heard_of_ms + tick_time_ms + tick_time_ms / 8, |check| check.next_ms))
    }

    /// Closes the connections whose sessions may have expired, so that the clients move to a server that can reach the leader.
    pub(in crate::replica) fn disconnect_isolated(&mut self, now: Now, effects: &mut impl Effects) {
        self.check_lease(now, effects);
        let Some(heard_of_ms) = self.common.zab.heard_of_ms() else { return };
        // A receipt (the leader's early confirmation of a PING reply) postpones the sessions' deadlines. It must not postpone the first
        // scan for expired sessions, which would then be too late for timeouts below two ticks.
        self.isolation.heard_of_ms = self.common.zab.receipt_ms().map_or(heard_of_ms, |receipt_ms| receipt_ms.max(heard_of_ms));
        if self.session_check_at_ms().is_none_or(|at_ms| now.monotonic_ms < at_ms) {
            return;
        }
        let sessions = &self.common.sessions;
        let mut next_ms = now.monotonic_ms + self.common.settings.tick_time_ms;
        let mut count = 0;
        for cell in sessions.connected() {
            let expires_ms = self.safe_until_ms(cell);
            if expires_ms > now.monotonic_ms {
                next_ms = next_ms.min(expires_ms);
            } else if let Some(connection) = sessions.connection(cell.id()) {
                effects.close(connection);
                count += 1;
            }
        }
        self.isolation.last_check = Some(SessionCheck { heard_of_ms, next_ms });
        if count > 0 {
            let silence_ms = now.monotonic_ms - self.isolation.heard_of_ms;
            tracing::warn!(silence_ms, clients = count, "isolated: disconnected clients whose sessions may have expired");
        }
    }

    /// How long a session is certain to survive after the ensemble last heard from this server. If this server leads, its successor
    /// restarts the full timeout. Otherwise the leader counts from the last client ping that this server reported. An idle client pings
    /// every third of its timeout, so only two thirds are certain.
    fn safe_ms(&self, cell: &SessionCell) -> i64 {
        let timeout_ms = i64::from(cell.timeout_ms());
        if matches!(self.role, Role::Leading(_)) { timeout_ms } else { safe_on_learner_ms(timeout_ms) }
    }
}

fn safe_on_learner_ms(timeout_ms: i64) -> i64 {
    timeout_ms - timeout_ms / 3
}

/// Whether a partitioned learner could disconnect a session with this timeout before syncLimit. Only for such a session is it worth asking
/// the leader to confirm each PING reply at once.
pub(in crate::replica) fn needs_receipts(timeout_ms: i32, timing: &Timing) -> bool {
    safe_on_learner_ms(timeout_ms.into()) < timing.sync_limit_ms().saturating_add(timing.tick_ms)
}
