//! Disconnects clients of an isolated server before the leader may have expired their sessions.
//!
//! A leader expires a session that was inactive for its timeout. The ephemerals of the session, and the locks that they stand for, are gone
//! then, and its client must not be told otherwise. ZooKeeper's servers answer until syncLimit, whatever the timeout.
//!
//! A leader that stays without its lease disconnects them much earlier: the others have another leader by then, which can serve them.

use crate::replica::effects::{CloseCause, Effects};
use crate::replica::input::Now;
use crate::replica::replica::Replica;
use crate::replica::role::Role;
use crate::session::SessionCell;

/// The last check of the sessions on a server that may be isolated.
struct SessionCheck {
    /// The last moment at which the others had heard from this server, ms of the monotonic clock.
    heard_of_ms: i64,
    /// When the next check is due.
    next_ms: i64,
}

/// What a server knows of its isolation. Times are ms of the monotonic clock.
#[derive(Default)]
pub(in crate::replica) struct Isolation {
    last_check: Option<SessionCheck>,
    /// The last moment at which the others had heard from this server, as of the last turn in which it served.
    heard_of_ms: i64,
    /// When this leader found that its lease had lapsed.
    lapsed_ms: Option<i64>,
    /// It has let its clients go, and admits none until it has its lease again.
    pub(in crate::replica) is_cut_off: bool,
}

impl Replica {
    /// When [`Self::disconnect_isolated`] is due next.
    pub(in crate::replica) fn isolation_check_at_ms(&self) -> Option<i64> {
        self.session_check_at_ms().into_iter().chain(self.cut_off_at_ms()).min()
    }

    fn cut_off_at_ms(&self) -> Option<i64> {
        self.isolation.lapsed_ms.filter(|_| !self.isolation.is_cut_off).map(|lapsed_ms| lapsed_ms + self.common.zab.lapse_limit_ms())
    }

    /// Counts from the first turn without the lease: a leader that was paused itself must have time to renew it.
    fn check_lease(&mut self, now: Now, effects: &mut impl Effects) {
        if now.monotonic_ms <= self.common.zab.lease_until_ms() {
            (self.isolation.lapsed_ms, self.isolation.is_cut_off) = (None, false);
            return;
        }
        self.isolation.lapsed_ms.get_or_insert(now.monotonic_ms);
        if self.cut_off_at_ms().is_some_and(|at_ms| now.monotonic_ms >= at_ms) {
            self.isolation.is_cut_off = true;
            tracing::warn!("no quorum renews the lease: disconnecting all clients, so that they find another server");
            effects.close_all(CloseCause::LeaseLapsed);
        }
    }

    /// The time until which a session is surely alive, in the role that is about to end.
    pub(super) fn safe_until_ms(&self, cell: &SessionCell) -> i64 {
        self.isolation.heard_of_ms + self.safe_ms(cell)
    }

    /// When sessions are checked next. In a healthy ensemble the others hear from this server before that: two PINGs are sent in a tick.
    fn session_check_at_ms(&self) -> Option<i64> {
        let heard_of_ms = self.common.zab.heard_of_ms()?;
        let last = self.isolation.last_check.as_ref().filter(|check| check.heard_of_ms == heard_of_ms);
        let tick_time_ms = self.common.settings.tick_time_ms;
        Some(last.map_or(heard_of_ms + tick_time_ms + tick_time_ms / 8, |check| check.next_ms))
    }

    /// Closes the connections of sessions that may have expired. Their clients find a server that knows.
    pub(in crate::replica) fn disconnect_isolated(&mut self, now: Now, effects: &mut impl Effects) {
        self.check_lease(now, effects);
        let Some(heard_of_ms) = self.common.zab.heard_of_ms() else { return };
        self.isolation.heard_of_ms = heard_of_ms;
        if self.session_check_at_ms().is_none_or(|at_ms| now.monotonic_ms < at_ms) {
            return;
        }
        let sessions = &self.common.sessions;
        let mut next_ms = now.monotonic_ms + self.common.settings.tick_time_ms;
        let mut count = 0;
        for cell in sessions.connected() {
            let expires_ms = heard_of_ms + self.safe_ms(cell);
            if expires_ms > now.monotonic_ms {
                next_ms = next_ms.min(expires_ms);
            } else if let Some(connection) = sessions.connection(cell.id()) {
                effects.close(connection);
                count += 1;
            }
        }
        self.isolation.last_check = Some(SessionCheck { heard_of_ms, next_ms });
        if count > 0 {
            let silence_ms = now.monotonic_ms - heard_of_ms;
            tracing::warn!(silence_ms, clients = count, "isolated: disconnected clients whose sessions may have expired");
        }
    }

    /// Time for which a session surely stays alive after the others have last heard from this server. The next leader gives it its whole
    /// timeout. The leader that this server follows counts from the last activity that was reported to it: clients are active in each third of
    /// their timeout.
    fn safe_ms(&self, cell: &SessionCell) -> i64 {
        let timeout_ms = i64::from(cell.timeout_ms());
        if matches!(self.role, Role::Leading(_)) { timeout_ms } else { timeout_ms - timeout_ms / 3 }
    }
}
