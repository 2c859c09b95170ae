//! Decides whether a planned switchover may demote the master now. Neither host is writable from the demotion until the successor has
//! applied every transaction, so the successor must have little left to apply.
//!
//! The lag does not show that. Just after a long write has committed, the lag is zero, although the standby needs about as long for that
//! write as the master did. The master therefore samples its position whenever a long write ends. This module performs no I/O.

use std::collections::{BTreeSet, VecDeque};

use crate::config::role::Role;
use crate::records::Candidate;
use crate::records::position::Position;
use crate::records::view::RoleView;
use crate::service::Probe;
use crate::system::clock::Moment;

/// The master's sessions that a switchover aborts instead of waiting for them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Aborts {
    Nothing,
    IdleTransactions,
    /// All sessions, except for a statement that may write to a non-transactional table.
    Everything,
}

/// The master's memory of its long writes.
#[derive(Default)]
pub(super) struct LongWrites {
    /// The long writes that have been open while a statement was running. An idle transaction takes the standby no time to apply.
    open: BTreeSet<String>,
    was_running: bool,
    /// The master's positions after the latest long write, and after any others of the last half session timeout, oldest first. Until one
    /// ends, the first position that this agent saw stands in, because a long write may have ended just before the agent started.
    ends: VecDeque<(Moment, Position)>,
    has_any_ended: bool,
}

impl LongWrites {
    pub(crate) fn observe(&mut self, now: Moment, role: &Role, probe: &Probe) {
        let has_ended = !self.open.is_subset(&probe.long_writers);
        // A switchover may have waited for the last running statement, and would otherwise begin just as the standby starts to apply it.
        if has_ended && (!self.has_any_ended || (self.was_running && probe.running.is_none())) {
            self.ends.clear();
        }
        if has_ended || self.ends.is_empty() {
            self.ends.push_back((now, probe.position.clone()));
        }
        while self.ends.len() > 1 && now.since(self.ends[0].0) > role.timeout / 2 {
            self.ends.pop_front();
        }
        self.has_any_ended |= has_ended;
        self.open = if probe.running.is_some() { probe.long_writers.clone() } else { &self.open & &probe.long_writers };
        self.was_running = probe.running.is_some();
    }

    /// Whether `standby` has applied the last long write. Where long transactions overlap, one ends between any two reports of the standby.
    /// A switchover that aborts transactions is therefore content if the standby has applied a recent one.
    pub(crate) fn is_applied(&self, standby: &Candidate, aborts: Aborts) -> bool {
        let end = if aborts == Aborts::Nothing { self.ends.back() } else { self.ends.front() };
        end.is_none_or(|(_, position)| !standby.position.lacks(position))
    }

    /// Explains why a switchover to any ready standby would wait for a long write that has ended.
    pub(crate) fn backlog(&self, view: &RoleView) -> Option<String> {
        let mut ready = view.candidates.iter().filter(|(_, report)| self.has_any_ended && report.is_ready()).peekable();
        let (host, _) = *ready.peek()?;
        ready.all(|(_, report)| !self.is_applied(report, Aborts::Nothing)).then(|| not_applied(host))
    }
}

pub(super) fn unabortable(probe: &Probe) -> Option<String> {
    probe.unabortable.as_ref().map(|what| format!("{what}, and a non-transactional table cannot be rolled back"))
}

pub(crate) fn not_applied(host: &str) -> String {
    format!("{host} has not applied the last long write yet")
}

/// What the master knows about the obstacles to a switchover.
#[derive(Clone, Copy)]
pub(super) struct Obstacles<'a> {
    pub role: &'a Role,
    pub view: &'a RoleView,
    pub probe: &'a Probe,
    pub long_writes: &'a LongWrites,
}

impl Obstacles<'_> {
    /// Returns why a switchover to `host` must wait, if it must.
    pub(crate) fn blocker(self, host: &str, aborts: Aborts) -> Option<String> {
        let session = match aborts {
            Aborts::Nothing => self.probe.busy.clone(),
            Aborts::IdleTransactions => self.probe.running.clone(),
            Aborts::Everything => None,
        };
        let standby = self.view.candidates.get(host)?;
        let is_silent = self.role.has_data() && standby.lag.is_none();
        // A site failover ends an outage, so it goes ahead like an unplanned failover.
        let refusal = self.probe.switch_refusal.clone().filter(|_| aborts != Aborts::IdleTransactions);
        unabortable(self.probe)
            .or(refusal)
            .or(session)
            .or_else(|| self.view.standby_blocker(host))
            .or_else(|| is_silent.then(|| format!("{host} reports no replication lag")))
            .or_else(|| (!self.long_writes.is_applied(standby, aborts)).then(|| not_applied(host)))
    }
}
