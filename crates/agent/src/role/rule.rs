//! The lease state machine prevents split brain. It ensures that the service is off on the host that has the master role (the holder)
//! before another host can be promoted. The machine performs no I/O, so that `rule_tests` can explore its event orderings.
//!
//! Below, S is the holder's session timeout, and t is the time at which the holder sent its last successful lease renewal.
//!
//! ```text
//!   holder      t + S/2: off, demote begins         t + 3S/4: fence
//!   successor   waits S/2 after it saw the role free, and S after it first saw the last renewal; no wait after a clean release
//! ```
//!
//! Every renewal rewrites the role's persistent `term` znode. A host that sees the change knows that the renewal was sent earlier, and can
//! time the end of the lease on its own clock. Safety therefore does not depend on when the ensemble expires a session, and holds even if
//! an operator deletes the ephemeral `holder` znode.

use std::time::Duration;

use crate::records::lease::Lease;
use crate::system::clock::Moment;

/// The owner of the ephemeral `holder` znode, which a host creates to become master.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Owner {
    /// This agent's session owns the znode. The value is the fencing token.
    Me(i64),
    /// Another session owns the znode, or the owner is unknown.
    Other,
    /// The znode is absent without a clean release, so its last owner's service may still be active.
    Vanished,
    /// The last owner demoted its service and deleted the znode.
    Released,
}

/// An observation of the master election's znodes. The observation may be arbitrarily stale.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Sight {
    /// Who owns the master's ephemeral znode.
    pub owner: Owner,
    /// The zxid of the last change to the `term` znode, which names the master. A write based on this observation must fail if the znode
    /// has changed since.
    pub stamp: i64,
    /// The session timeout of the latest master.
    pub timeout: Duration,
}

/// What the agent knows about the local service's state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Phase {
    /// The service may be active, and must be demoted.
    #[default]
    Unknown,
    /// The service is demoted.
    Off,
    /// `promote` is running.
    Promoting,
    /// The service is promoted.
    On,
}

/// The next action that the lease state machine allows or requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Do nothing for now.
    Wait,
    /// Become the elected master by creating the ephemeral `holder` znode.
    Claim,
    /// Turn the service on.
    Promote,
    /// Turn the service off.
    Demote,
    /// Step down as master by deleting the `holder` znode, and record that the service was stopped cleanly.
    Release,
}

/// The lease state machine, which decides when this host may run one service as master.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Machine {
    phase: Phase,
    lease: Option<(i64, Lease)>,
    sight: Option<Sight>,
    stamp_seen: Moment,
    owner_seen: Moment,
    /// The fencing token that this host had when it decided to step down as master. The write that lets another host take over may commit
    /// at any time, so this host must never serve with that token again.
    resigned: Option<i64>,
}

impl Machine {
    /// Restores the state from the lease that a previous agent process saved.
    pub(crate) fn resumed(token: i64, lease: Lease, is_on: bool) -> Self {
        Self { phase: if is_on { Phase::On } else { Phase::Unknown }, lease: Some((token, lease)), ..Self::default() }
    }

    /// Records a read of the master election's znodes. The response must have arrived before `now`.
    pub(crate) fn observe(&mut self, now: Moment, sight: Sight) {
        if self.sight.map(|old| old.stamp) != Some(sight.stamp) {
            self.stamp_seen = now;
        }
        if self.sight != Some(sight) {
            self.owner_seen = now;
        }
        self.sight = Some(sight);
        if !self.has_lease(now) {
            self.interrupt();
        }
    }

    /// Records a committed lease renewal. If the previous lease had already expired, the service must be demoted first, because the
    /// watchdog process may have started to stop the service.
    pub(crate) fn proven(&mut self, now: Moment, token: i64, lease: Lease) {
        if !self.lease.is_some_and(|(held, old)| held == token && old.covers(now)) {
            self.interrupt();
        }
        self.lease = Some((token, lease));
    }

    /// Returns the next action. The caller may safely ignore `Claim` and `Promote`.
    pub(crate) fn step(&self, now: Moment) -> Step {
        match self.phase {
            Phase::Promoting | Phase::On if self.has_lease(now) => Step::Wait,
            Phase::Promoting | Phase::On | Phase::Unknown => Step::Demote,
            Phase::Off if self.has_lease(now) => Step::Promote,
            Phase::Off if self.has_resigned() => Step::Release,
            Phase::Off if self.claim_at().is_some_and(|at| now >= at) => Step::Claim,
            Phase::Off => Step::Wait,
        }
    }

    /// Returns the earliest time at which this host may try to become master, or `None` if a host may still own the master's znode.
    pub(crate) fn claim_at(&self) -> Option<Moment> {
        let sight = self.sight?;
        match sight.owner {
            Owner::Released => Some(self.owner_seen),
            Owner::Vanished => Some((self.owner_seen + sight.timeout / 2).max(self.stamp_seen + sight.timeout)),
            Owner::Me(_) | Owner::Other => None,
        }
    }

    /// Returns when this host first saw the current version of the `term` znode, which the master rewrites with every lease renewal.
    pub(crate) fn unchanged_since(&self) -> Moment {
        self.stamp_seen
    }

    /// Whether this host's service is running as master under a lease that is still valid.
    pub(crate) fn is_on(&self, now: Moment) -> bool {
        self.phase == Phase::On && self.has_lease(now)
    }

    /// Returns the fencing token if the last read showed that this host is the elected master.
    pub(crate) fn token(&self) -> Option<i64> {
        if let Owner::Me(token) = self.sight?.owner { Some(token) } else { None }
    }

    /// Returns the latest fencing token and lease. The lease may have expired.
    pub(crate) fn lease(&self) -> Option<(i64, Lease)> {
        self.lease
    }

    /// Returns the known state of the service.
    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    /// Records that `promote` starts. Returns false, and changes nothing, if promotion is no longer the next step.
    pub(crate) fn begin_promote(&mut self, now: Moment) -> bool {
        let is_due = self.step(now) == Step::Promote;
        if is_due {
            self.phase = Phase::Promoting;
        }
        is_due
    }

    /// Records that `promote` succeeded.
    pub(crate) fn promoted(&mut self) {
        if self.phase == Phase::Promoting {
            self.phase = Phase::On;
        }
    }

    /// Records that `demote` or `fence` succeeded.
    pub(crate) fn demoted(&mut self) {
        self.phase = Phase::Off;
    }

    /// Marks the service's state as unknown, which forces a demotion.
    pub(crate) fn mark_unknown(&mut self) {
        self.phase = Phase::Unknown;
    }

    /// Ends this host's current period as master irrevocably. The next steps demote the service, and then let another host take over.
    pub(crate) fn resign(&mut self) {
        self.resigned = self.token().or(self.resigned);
        self.interrupt();
    }

    /// Whether this host has ended the term that it holds.
    pub(crate) fn has_resigned(&self) -> bool {
        self.token().is_some() && self.token() == self.resigned
    }

    fn interrupt(&mut self) {
        if self.phase != Phase::Off {
            self.mark_unknown();
        }
    }

    fn has_lease(&self, now: Moment) -> bool {
        self.lease.is_some_and(|(token, lease)| {
            lease.covers(now) && self.resigned != Some(token) && self.sight.is_none_or(|sight| sight.owner == Owner::Me(token))
        })
    }
}
