//! What the two threads of a role share, and the decisions about what the session's thread writes.

use std::time::Duration;

use super::known_term::{KnownTerm, is_stranger};
use super::rule::{Lease, Machine, Owner, Phase, Sight, Step};
use crate::config::role::Role;
use crate::records::view::RoleView;
use crate::records::{Candidate, Condition, Term};
use crate::session::reader::Versions;
use crate::system::clock::Moment;

#[derive(Default)]
pub(crate) struct State {
    pub machine: Machine,
    /// What the other hosts are told.
    pub report: Candidate,
    pub promotions: u64,
    pub demotions: u64,
    pub fences: u64,
    /// The read that `machine` has seen last.
    pub(super) view: RoleView,
    pub(super) versions: Versions,
    pub(super) known: KnownTerm,
    /// `known` as it is on disk.
    pub(super) saved: KnownTerm,
    /// Set while the ensemble is behind `known`. The role is then unknown.
    setback: Option<Setback>,
    /// The longest session timeout that a holder was seen to have, for the case that the record is deleted.
    longest_timeout: Duration,
    /// The term to begin, and the stamp of the record from which it was made.
    pub(super) claim: Option<(i64, Term)>,
    /// The holder's record, as the next proof writes it.
    pub(super) draft: Term,
    /// Whether the ensemble is known to list no standby as in step.
    pub(super) is_alone: bool,
    /// From the beginning of `promote` to the end of `demote`. The guard has orders for just this long.
    pub(super) is_armed: bool,
    pub(super) is_demoting: bool,
    /// The process group of the hook that runs.
    pub(super) hook: Option<u32>,
    /// Whether the worker has something new to look at.
    pub(super) is_woken: bool,
}

struct Setback {
    why: String,
    /// Whether this host writes its record back.
    is_mended: bool,
}

/// The write that renews the holder's lease.
pub(super) struct Proof {
    pub token: i64,
    /// The version that the record must have.
    pub version: i32,
    pub term: Term,
}

/// A write that changes who holds the role. `version` is the one that the record must have, or `None` if it is missing or foreign.
pub(super) enum Handover {
    Claim {
        version: Option<i32>,
        term: Term,
    },
    Release {
        version: Option<i32>,
        term: Term,
    },
    /// Writes a lost record back. The holder's znode, the reports and the request are deleted, since they may come from a backup.
    Recover {
        version: Option<i32>,
        term: Term,
    },
}

impl Setback {
    /// Another pair is left alone while its agents run: this host may have been given the wrong servers, or have been moved.
    fn new(why: String, role: &Role, view: &RoleView) -> Self {
        let is_in_use = view.token.is_some() || view.candidates.values().any(|other| is_stranger(role, other.address.as_ref()));
        let holder = view.term.as_ref().and_then(|term| term.address.as_ref());
        let Some(holder) = holder.filter(|_| is_in_use && is_stranger(role, holder)) else { return Self { why, is_mended: true } };
        let remedy = format!("if this host has moved to that holder, stop the agent and delete {}.term in its dir", role.name);
        Self { why: format!("{why}, and its holder {holder} is not in peers; {remedy}"), is_mended: false }
    }
}

impl State {
    /// No znode and no answer of a service can break these. If a fault of the agent does, its process ends and the guard takes over.
    pub(super) fn assert_invariants(&self) {
        let phase = self.machine.phase();
        assert!(self.is_armed || !matches!(phase, Phase::Promoting | Phase::On), "a service that is on has a guard");
        assert!(!self.is_armed || phase != Phase::Off, "a service that is off has no guard");
        assert!(!self.is_armed || self.machine.lease().is_some(), "a guard has a lease to watch");
        assert!(!self.is_demoting || phase == Phase::Unknown, "a service is neither on nor off while it is demoted");
    }

    /// The token and the lease that the guard watches.
    pub(super) fn armed_lease(&self) -> Option<(i64, Lease)> {
        self.machine.lease().filter(|_| self.is_armed)
    }

    /// Takes a read of the session `session`. Gives whether it shows a term of this host that has had no proof yet.
    pub(super) fn observe(&mut self, now: Moment, role: &Role, session: i64, view: &RoleView, versions: Versions) -> bool {
        // A holder's znode that differs from the record was read before a proof, or another client has changed one of them.
        if view.unknown.is_none() && (versions.term.is_some() || !versions.has_record) {
            let why = self.known.learn(role, view, versions, versions.owner == Some(session));
            self.setback = why.map(|why| Setback::new(why, role, view));
        }
        self.longest_timeout = self.longest_timeout.max(view.term.as_ref().map_or(role.timeout, |term| term.timeout));
        let unknown = self.setback.as_ref().filter(|_| view.unknown.is_none());
        let unknown = unknown.map(|setback| RoleView { unknown: Some(setback.why.clone()), ..RoleView::default() });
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
            self.is_alone = false;
        }
        self.machine.observe(now, Sight { owner, stamp: versions.stamp, timeout });
        if versions.term.is_none() {
            // Another client has deleted or changed the record.
            self.machine.resign();
        }
        self.view = view.clone();
        self.versions = versions;
        self.assert_invariants();
        is_new
    }

    /// What the other hosts are told. They must not count on a host that has yet to write its record back.
    pub(crate) fn public_report(&self) -> Candidate {
        match &self.setback {
            Some(setback) => Candidate { state: Condition::Failed, reason: Some(setback.why.clone()), ..self.report.clone() },
            None => self.report.clone(),
        }
    }

    /// Nothing is known of the role until a new session has read it.
    pub(super) fn lose_session(&mut self, now: Moment, role: &Role) {
        let view = RoleView { unknown: Some("the session has expired".to_owned()), ..RoleView::default() };
        self.observe(now, role, 0, &view, Versions::default());
    }

    /// The proof to write, if this host holds the role, and one is due or the record has news.
    pub(super) fn begin_proof(&mut self, now: Moment, is_due: bool) -> Option<Proof> {
        let token = self.machine.token()?;
        let version = self.versions.term?;
        let term = Term { is_active: self.machine.is_on(now), ..self.draft.clone() };
        let has_news = self.view.term.as_ref().is_none_or(|old| old.is_active != term.is_active || old.in_step != term.in_step);
        if term.is_released || !(is_due || has_news) {
            return None;
        }
        // The write may be committed without an answer.
        self.is_alone &= term.in_step.is_empty();
        Some(Proof { token, version, term })
    }

    /// Takes a committed proof. Gives the lease that the guard has watched until now.
    pub(super) fn proven(&mut self, now: Moment, proof: &Proof, lease: Lease) -> Option<Lease> {
        let old = self.armed_lease().map(|(_, lease)| lease);
        self.machine.proven(now, proof.token, lease);
        self.is_alone = proof.term.in_step.is_empty();
        old
    }

    /// The beginning or the end of a term, if the worker has prepared it, or the recovery of a lost record. A claim is given out once.
    pub(super) fn take_handover(&mut self, now: Moment) -> Option<Handover> {
        let version = self.versions.term;
        if let Some(setback) = &self.setback {
            self.claim = None;
            let term = self.known.recovered().filter(|_| setback.is_mended)?;
            return Some(Handover::Recover { version, term: Term { timeout: term.timeout.max(self.longest_timeout), ..term } });
        }
        let handover = match (self.machine.step(now), self.claim.take()) {
            (Step::Claim, Some((stamp, term))) if stamp == self.versions.stamp => Handover::Claim { version, term },
            (Step::Release, _) if self.draft.is_released => {
                Handover::Release { version, term: Term { is_active: false, ..self.draft.clone() } }
            }
            _ => return None,
        };
        assert!(!self.is_armed, "a term begins and ends with the service off");
        Some(handover)
    }

    /// The stamp of a holder that has been silent for S, of which this host has seen the quorum work for S/2 or more, if this host could
    /// succeed it. A new leader of the ensemble would give that session its whole timeout again.
    pub(super) fn silent_holder(&self, now: Moment, proven_since: Moment) -> Option<i64> {
        let timeout = self.view.term.as_ref()?.timeout;
        let is_silent = now >= (self.machine.unchanged_since() + timeout).max(proven_since + timeout / 2);
        let is_successor = self.view.token.is_some() && self.machine.token().is_none() && self.report.is_ready() && !self.view.is_paused;
        (is_silent && is_successor).then_some(self.versions.stamp)
    }
}
