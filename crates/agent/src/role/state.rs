//! Holds this host's state in the election of one service's master, and decides what to write to the ensemble. The state is shared by the
//! worker thread, which controls the service, and the session thread, which talks to the ensemble.
//!
//! This module performs no I/O. `State::assert_invariants` states the conditions that must hold whenever the state is unlocked.

use std::time::Duration;

use super::known_term::{KnownTerm, is_foreign_address};
use super::lag::Lag;
use super::rule::{Machine, Owner, Phase, Sight, Step};
use crate::config::role::Role;
use crate::records::lease::Lease;
use crate::records::reason::{Reason, RebuildFaults};
use crate::records::services::Dependents;
use crate::records::view::RoleView;
use crate::records::{Candidate, Condition, ForceOffer, Term};
use crate::session::reader::Versions;
use crate::system::clock::Moment;

#[derive(Default)]
pub(crate) struct State {
    pub machine: Machine,
    /// This host's latest status as a candidate for master, which the session thread writes to the ensemble.
    pub report: Candidate,
    /// What prevents rebuilds, which the session thread adds to the host's report.
    pub rebuild_faults: RebuildFaults,
    /// The health of the services that follow the role. `None` while the session thread has not read all hosts' reports.
    pub dependents: Option<Dependents>,
    pub promotions: u64,
    pub demotions: u64,
    pub fences: u64,
    /// The latest read of the master election's znodes. This read has already been passed to `machine`.
    pub(super) view: RoleView,
    pub(super) versions: Versions,
    pub(super) known: KnownTerm,
    /// The copy of `known`, this host's record of the latest master, that was last saved to the local disk.
    pub(super) saved: KnownTerm,
    /// Set while the `term` znode, which names the master, is missing or outdated, as after an ensemble restore. During that time the
    /// master is treated as unknown.
    record_loss: Option<RecordLoss>,
    /// The longest session timeout of any master seen so far. If the `term` znode, which stores the master's timeout, is deleted, this
    /// value determines how long to wait for that master's lease to expire.
    longest_timeout: Duration,
    /// A pending attempt to become master by rewriting the `term` znode. Holds the znode's mzxid when the attempt was decided, and the data
    /// to write.
    pub(super) claim: Option<(i64, Term)>,
    /// The data that this host, while it is master, writes to the `term` znode with its next lease renewal.
    pub(super) draft: Term,
    /// The lag samples of the previous agent process, and the fencing token of the master that they describe.
    pub(super) inherited_lag: Option<(i64, Lag)>,
    /// Published together with `report` while this host is the active master.
    pub(super) force_offer: ForceOffer,
    /// Whether the `term` znode in the ensemble is known to list no in-sync standby.
    pub(super) has_no_sync_standby: bool,
    /// Whether the watchdog process must stop the service when the lease expires. True from the start of `promote` until `demote` or
    /// `fence` succeeds.
    pub(super) is_guarded: bool,
    pub(super) is_demoting: bool,
    /// The process group of the running hook, which is an operator's command that checks or controls the service.
    pub(super) hook: Option<u32>,
    /// Whether the worker thread must run its loop again without sleeping.
    pub(super) is_woken: bool,
}

struct RecordLoss {
    why: String,
    /// Whether this host should rewrite the lost `term` znode, which names the master, from its local copy.
    should_restore: bool,
}

/// The write that renews this host's lease as master.
pub(super) struct Renewal {
    pub token: i64,
    /// The expected version of the `term` znode, which the renewal rewrites.
    pub version: i32,
    pub term: Term,
}

/// A write that changes which host is recorded as master in the `term` znode. `version` is the expected version of that znode, or `None` if
/// the znode is missing or its data differs from the copy in the master's ephemeral `holder` znode.
pub(super) enum Handover {
    Claim {
        version: Option<i32>,
        term: Term,
    },
    Release {
        version: Option<i32>,
        term: Term,
    },
    /// Rewrites a lost or outdated `term` znode. Also deletes the role's ephemeral znodes, because they may come from a backup.
    Recover {
        version: Option<i32>,
        term: Term,
    },
}

impl RecordLoss {
    /// Decides whether this host should rewrite the missing or outdated `term` znode, which names the master, from its local copy. The
    /// znode is left alone if it names a host outside the configured peers and the election is in use. In that case this host may be
    /// connected to the wrong ensemble, or may have been reassigned to replicate from a different master.
    fn new(why: String, role: &Role, view: &RoleView) -> Self {
        let is_in_use = view.token.is_some() || view.candidates.values().any(|other| is_foreign_address(role, other.address.as_ref()));
        let holder = view.term.as_ref().and_then(|term| term.address.as_ref());
        let Some(holder) = holder.filter(|_| is_in_use && is_foreign_address(role, holder)) else {
            return Self { why, should_restore: true };
        };
        let remedy = format!(
            "if you moved this host to that holder deliberately, stop the agent and delete {}.term in its state directory (dir)",
            role.name
        );
        Self { why: format!("{why}, and its holder {holder} is not in peers; {remedy}"), should_restore: false }
    }
}

impl State {
    /// Panics if the state is inconsistent, which only a bug in the agent can cause. After a panic the agent exits, and its watchdog
    /// process (the guard) turns the service off.
    pub(super) fn assert_invariants(&self) {
        let phase = self.machine.phase();
        assert!(self.is_guarded || !matches!(phase, Phase::Promoting | Phase::On), "a service that is on has a guard");
        assert!(!self.is_guarded || phase != Phase::Off, "a service that is off has no guard");
        assert!(!self.is_guarded || self.machine.lease().is_some(), "a guard has a lease to watch");
        assert!(!self.is_demoting || phase == Phase::Unknown, "a service is neither on nor off while it is demoted");
    }

    /// Returns the fencing token and lease that the watchdog process must enforce, if the service may be running as master.
    pub(super) fn guarded_lease(&self) -> Option<(i64, Lease)> {
        self.machine.lease().filter(|_| self.is_guarded)
    }

    /// Records a read of the master election's znodes, and returns whether this host has just won. `session` is this agent's session id.
    pub(super) fn observe(&mut self, now: Moment, role: &Role, session: i64, view: &RoleView, versions: Versions) -> bool {
        // The `term` and `holder` znodes are written together with the same data. Learn nothing from a read in which they differ: a lease
        // renewal came between the two reads, or another client changed one of the znodes.
        if view.unknown.is_none() && (versions.term.is_some() || !versions.has_record) {
            let why = self.known.learn(role, view, versions, versions.owner == Some(session));
            self.record_loss = why.map(|why| RecordLoss::new(why, role, view));
        }
        self.longest_timeout = self.longest_timeout.max(view.term.as_ref().map_or(role.timeout, |term| term.timeout));
        let unknown = self.record_loss.as_ref().filter(|_| view.unknown.is_none());
        let unknown = unknown.map(|record_loss| RoleView { unknown: Some(record_loss.why.clone()), ..RoleView::default() });
        let view = unknown.as_ref().unwrap_or(view);
        let owner = match (view.token, &view.term) {
            (Some(token), _) if versions.owner == Some(session) => Owner::Me(token),
            _ if view.token.is_some() || view.unknown.is_some() => Owner::Other,
            (_, Some(term)) if term.is_released => Owner::Released,
            _ => Owner::Vanished,
        };
        let timeout = view.term.as_ref().map_or(self.longest_timeout.max(role.timeout), |term| term.timeout);
        let is_new = matches!(owner, Owner::Me(token) if self.machine.token() != Some(token));
        if is_new {
            self.draft = view.term.clone().unwrap_or_default();
            self.draft.placement = Some(self.draft.effective_placement());
            self.has_no_sync_standby = false;
        }
        self.machine.observe(now, Sight { owner, stamp: versions.stamp, timeout });
        if versions.term.is_none() {
            // Another client has deleted or changed the `term` znode. If this host holds the role, it can no longer renew its lease.
            self.machine.resign();
        }
        self.view = view.clone();
        self.versions = versions;
        self.assert_invariants();
        is_new
    }

    /// Returns the status that this host publishes as a candidate for master. While the ensemble's record of the master is missing or
    /// outdated, the host reports `Failed`, so that other hosts do not choose a master based on outdated data.
    pub(crate) fn public_report(&self) -> Candidate {
        let mut report = self.report.clone();
        if let Some(record_loss) = &self.record_loss {
            report.state = Condition::Failed;
            report.set_reason(Some(Reason::other(&record_loss.why)));
        }
        Candidate { force: (report.state == Condition::Active).then(|| self.force_offer.clone()), ..report }
    }

    /// Handles a session expiry by treating the master as unknown until a new session has read the election's znodes.
    pub(super) fn lose_session(&mut self, now: Moment, role: &Role) {
        let view = RoleView { unknown: Some("the session has expired".to_owned()), ..RoleView::default() };
        self.observe(now, role, 0, &view, Versions::default());
    }

    /// Returns the lease renewal to write if this host is the elected master. A renewal is written when it is due, or earlier if the
    /// service has been promoted or demoted or the list of in-sync standbys has changed.
    pub(super) fn begin_renewal(&mut self, now: Moment, is_due: bool) -> Option<Renewal> {
        let token = self.machine.token()?;
        let version = self.versions.term?;
        let term = Term { is_active: self.machine.is_on(now), ..self.draft.clone() };
        let has_news = self.view.term.as_ref().is_none_or(|old| old.is_active != term.is_active || old.in_step != term.in_step);
        if term.is_released || !(is_due || has_news) {
            return None;
        }
        // The write may commit even if its response is lost, so assume from now on that the ensemble lists these standbys as in sync.
        self.has_no_sync_standby &= term.in_step.is_empty();
        Some(Renewal { token, version, term })
    }

    /// Records a committed renewal. Returns the previous lease, if the watchdog process was enforcing one.
    pub(super) fn proven(&mut self, now: Moment, renewal: &Renewal, lease: Lease) -> Option<Lease> {
        let old = self.guarded_lease().map(|(_, lease)| lease);
        self.machine.proven(now, renewal.token, lease);
        self.has_no_sync_standby = renewal.term.in_step.is_empty();
        old
    }

    /// Returns the pending write with which this host becomes master, steps down, or restores the ensemble's lost record of the master. A
    /// `Claim` is returned only once.
    pub(super) fn take_handover(&mut self, now: Moment) -> Option<Handover> {
        let version = self.versions.term;
        if let Some(record_loss) = &self.record_loss {
            self.claim = None;
            let term = self.known.recovered().filter(|_| record_loss.should_restore)?;
            return Some(Handover::Recover { version, term: Term { timeout: term.timeout.max(self.longest_timeout), ..term } });
        }
        let handover = match (self.machine.step(now), self.claim.take()) {
            (Step::Claim, Some((stamp, term))) if stamp == self.versions.stamp => {
                let placement = self.view.term.as_ref().map(|last| term.placement_after(last)).unwrap_or_default();
                Handover::Claim { version, term: Term { placement: Some(placement), ..term } }
            }
            (Step::Release, _) if self.draft.is_released => {
                Handover::Release { version, term: Term { is_active: false, ..self.draft.clone() } }
            }
            _ => return None,
        };
        assert!(!self.is_guarded, "a term begins and ends with the service off");
        Some(handover)
    }

    /// Returns the zxid of the master's last lease renewal if this host, a ready standby, should evict that master. Eviction is due when
    /// the master has not renewed for a session timeout, and this host has reached a quorum for at least half of that time. Waiting for the
    /// master's session to expire could take longer, because a new ensemble leader restarts all session timeouts.
    pub(super) fn silent_holder(&self, now: Moment, renewed_since: Moment) -> Option<i64> {
        let timeout = self.view.term.as_ref()?.timeout;
        let is_silent = now >= (self.machine.unchanged_since() + timeout).max(renewed_since + timeout / 2);
        let is_successor = self.view.token.is_some() && self.machine.token().is_none() && self.report.is_ready() && !self.view.is_paused;
        (is_silent && is_successor).then_some(self.versions.stamp)
    }
}
