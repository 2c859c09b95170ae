//! Decides when to promote or demote a managed service, such as a database, and when its commits must wait for a standby. On a standby,
//! decides when to start replication (follow) or to copy the master's data (rebuild).
//!
//! The planner performs no I/O and reads no clock, so that tests can drive it deterministically. The worker calls the service, and passes
//! in each result with the current time. One round of the worker takes one of these paths:
//!
//! ```text
//!   begin_round
//!         ├─ Step::Demote ─ begin_demote ─ [demote, else fence] ─ end_demote
//!         └─ [probe] ─ choose ─┬─ Release ─ release
//!                              ├─ Promote ─ begin_promote ─ [promote] ─ promoted or promotion_failed
//!                              ├─ Lead ──── lead ─ [renew]
//!                              └─ StandBy ─ has_holder ─ [divergence] ─┬─ begin_mend ─ [mend] ─ end_mend
//!                                                                      ├─ begin_repair ─ [rebuild or follow] ─ end_repair
//!                                                                      └─ assess ─ [prepare] ─ claim
//! ```
//!
//! Names in brackets are service calls. The [`State`] is unlocked during those calls, so the session thread may change it.

use std::time::Duration;

use tracing::Level;

use super::known_term::RESTORE_EPOCHS;
use super::lag::Lag;
use super::rule::{Phase, Step};
use super::sites::{SiteFacts, SiteMove, SiteWatch};
use super::standbys::Standbys;
use super::state::State;
use super::succession::{self, Obstacle};
use super::switchover::{self, Aborts, LongWrites, Obstacles};
use crate::config::role::Role;
use crate::records::lease::Lease;
use crate::records::names::one_line;
use crate::records::placement::RolePlacement;
use crate::records::position::Position;
use crate::records::reason::{Reason, ReasonCode};
use crate::records::view::RoleView;
use crate::records::{Action, CHANGES_MAX, Candidate, Cause, Condition, Term};
use crate::service::{Errant, Probe, Replication};
use crate::system::clock::Moment;

/// Caps the backoff after failed promotions, which starts at two session timeouts and doubles up to 2^6 session timeouts.
const BACKOFF_DOUBLINGS_MAX: u32 = 6;
/// Caps the exponential backoff after failed attempts to copy the master's data to a standby. Each attempt puts load on the master.
const REBUILD_PAUSE_MAX: Duration = Duration::from_secs(600);
/// The time between two health checks of a standby that is expected to become ready at any moment.
const FAST_PROBE_INTERVAL: Duration = Duration::from_millis(60);
/// Each new master gets the next term number. This many numbers are skipped if the ensemble has lost its record of the master and an
/// unreachable host may already have used later numbers.
const TERMS_SKIPPED: u64 = 1000;
const REBUILD_FUTILE_HINT: &str = "; a rebuild has not helped, so it is not repeated automatically: find out what writes to this \
     standby, and then run `paddock agent rebuild`";
const PASSED_OVER_HINT: &str = "; the holder was chosen without considering this host's data, which may be the better copy, so \
     automatic rebuild is disabled; save the data before you run `paddock agent rebuild`";

/// The current time and the agent-wide state that the planner's decisions depend on.
#[derive(Clone, Copy)]
pub(crate) struct Situation {
    pub now: Moment,
    /// The agent's latest lease, which shows when it last reached a quorum. `None` before the first renewal.
    pub quorum: Option<Lease>,
    /// Whether the agent is stepping down as master of all its services before it exits or reloads.
    pub is_leaving: bool,
}

impl Situation {
    fn has_quorum(self) -> bool {
        self.quorum.is_some_and(|lease| lease.covers(self.now))
    }
}

/// Why an iteration of the loop that manages the local service failed. After a failure, this host is ineligible to become master, and steps
/// down if it is master.
#[derive(Debug, thiserror::Error)]
pub(super) enum RoundError {
    /// A service call failed or was cancelled.
    #[error("{0}")]
    Service(String),
    /// The file that passes the lease to the watchdog process cannot be written.
    #[error("{0}")]
    Guard(String),
    /// The master election's znodes are unreadable, malformed or outdated.
    #[error("{0}")]
    Znodes(String),
    /// The service has lost data: its replication position is behind the position that it had when this host became master.
    #[error("{}", Obstacle::LostData(.0))]
    LostData(Position),
    /// The agent cannot demote the service because of its own configuration.
    #[error("{0}; this host keeps the role until its database is known to be read-only or stopped")]
    LockedOut(String),
    #[error("the deadline for demoting the service has passed")]
    TooLate,
    #[error("the term was not saved in time; check the disk of the agent's state directory (dir)")]
    TermNotSaved,
}

/// A side effect that the planner requests. The worker performs these in order, after it has unlocked the state.
pub(super) enum Effect {
    Log(Level, String),
    /// Wakes the session thread, which has a change to write to the ensemble.
    WakeSession,
}

/// What the worker does next after the service's health check.
pub(super) enum Task {
    Idle,
    Release,
    Promote,
    Lead,
    StandBy,
}

/// The conditions under which the service may accept writes.
#[derive(Clone, Copy)]
pub(super) struct Grant {
    pub token: i64,
    pub lease: Lease,
    /// Whether commits must wait for a standby.
    pub is_synchronous: bool,
}

/// An action that gets a standby to replicate from the master.
#[derive(Clone, Copy)]
pub(super) enum Repair {
    /// Copies the master's data.
    Rebuild,
    Follow,
}

/// This host's decision to try to become master, made while there is no master.
pub(super) struct ClaimIntent {
    /// Whether an operator has accepted the loss of transactions that only the last master has.
    pub accepts_loss: bool,
    /// Whether this host is the last master, and has lost some of its own transactions.
    pub has_regressed: bool,
}

/// Planner state that is reset each time a master is elected.
#[derive(Default)]
struct TermState {
    token: Option<i64>,
    followed_at: Option<Moment>,
    sites: SiteWatch,
    /// Since when this replica has been eligible to become the role's first master.
    eligible_since: Option<Moment>,
    /// When the promotion started to wait for the local disk. The record that names this host as master must be saved before a promotion.
    unsaved_since: Option<Moment>,
    lag: Lag,
    standbys: Standbys,
    long_writes: LongWrites,
}

pub(super) struct Planner<'a> {
    role: &'a Role,
    /// This host's name.
    name: &'a str,
    /// The master election's znodes, as read before the latest health check. `stamp` is the mzxid of the `term` znode in that read.
    view: RoleView,
    stamp: i64,
    /// The status that this host will report as a candidate for master. Other hosts see the status only after `publish`.
    report: Candidate,
    /// The reason in `report`, including the output of other programs.
    logged_reason: Option<String>,
    memory: TermState,
    /// The time at which this host may retry a failed promotion, and the error of the failed attempt.
    backoff: Option<(Moment, String)>,
    failures: u32,
    /// Describes this host's errant transactions, which the master lacks.
    divergence: Option<Reason>,
    /// Whether only an operator may discard those transactions.
    must_keep_errant: bool,
    /// Since when this host has had errant transactions that `mend` can reconcile. `mend_at` is the earliest time for the next attempt.
    mendable_since: Option<Moment>,
    mend_at: Moment,
    /// Why the last health check has made a demotion necessary.
    demotion_cause: Option<&'static str>,
    /// Whether the last demotion failed, so that the next one is only a repetition.
    is_demotion_pending: bool,
    /// The id of the last handled request to rebuild this standby from a copy of the master's data. `rebuild_at` is the earliest time for
    /// an automatic rebuild.
    rebuild_request: Option<u64>,
    rebuild_at: Moment,
    rebuild_pause: Duration,
    /// The master's term number when this standby last copied the master's data, and a deadline. If the standby needs another copy in the
    /// same term before the deadline, automatic rebuilds stop.
    rebuild_cooldown: Option<(u64, Moment)>,
    /// The number of the term (period as master) that this host has claimed. Cleared once the service may have accepted writes in that
    /// term.
    unused_term: Option<u64>,
    /// Whether the database was already master before the agents managed it. Such a database stays writable while it waits to be elected.
    is_adopted_writer: bool,
    /// Until this time, a standby that is not ready for promotion gets more frequent health checks, because it should be ready soon.
    fast_probe_until: Moment,
    effects: Vec<Effect>,
}

/// Steps that apply to both the master and a standby.
impl<'a> Planner<'a> {
    pub(crate) fn new(role: &'a Role, name: &'a str, site: Option<String>) -> Self {
        Self {
            role,
            name,
            view: RoleView::default(),
            stamp: 0,
            report: Candidate {
                site,
                address: role.address.clone(),
                lossless: Some(role.lossless),
                has_manual_failover: role.has_manual_failover(),
                automatic_sites: (!role.site_failover).then(|| role.prefer.iter().filter(|_| role.failback).cloned().collect()),
                ..Candidate::default()
            },
            logged_reason: None,
            memory: TermState::default(),
            backoff: None,
            failures: 0,
            divergence: None,
            must_keep_errant: false,
            mendable_since: None,
            mend_at: Moment(0),
            demotion_cause: None,
            is_demotion_pending: false,
            rebuild_request: None,
            rebuild_at: Moment(0),
            rebuild_pause: role.timeout,
            rebuild_cooldown: None,
            unused_term: None,
            is_adopted_writer: false,
            fast_probe_until: Moment(0),
            effects: Vec::new(),
        }
    }

    /// Returns the master election's znodes as they were known at the start of this iteration of the worker loop.
    pub(crate) fn view(&self) -> &RoleView {
        &self.view
    }

    pub(crate) fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    /// Starts an iteration of the worker loop. Copies the latest read of the master election's znodes, and returns the lease state
    /// machine's next step.
    pub(crate) fn begin_round(&mut self, state: &mut State, at: Situation) -> Step {
        if at.is_leaving {
            state.machine.resign();
        }
        if self.view.token != state.view.token {
            self.fast_probe_until = at.now + self.role.timeout / 3;
        }
        self.view = state.view.clone();
        self.stamp = state.versions.stamp;
        self.report.last_held = state.known.last_held.filter(|_| !state.known.is_passed_over);
        state.is_woken = false;
        if self.view.token.is_some() && self.view.token != self.memory.token {
            let inherited = state.inherited_lag.take().filter(|(token, _)| self.view.token == Some(*token));
            self.memory = TermState { token: self.view.token, lag: inherited.unwrap_or_default().1, ..TermState::default() };
        }
        state.machine.step(at.now)
    }

    /// Chooses whether to step down as master, promote the service, or continue as master or standby. `probe` is the result of the
    /// service's health check, or `None` if the check failed. `step` is the action that the lease state machine asks for.
    pub(crate) fn choose(&mut self, state: &mut State, at: Situation, step: Step, probe: Option<&Probe>) -> Task {
        let is_on = state.machine.phase() == Phase::On;
        let may_stay_on = self.view.term.is_none() || (state.machine.token().is_some() && step != Step::Release);
        if probe.is_none() && self.is_adopted_writer && !may_stay_on {
            self.demotion_cause = Some("the adopted master has failed its health check");
            state.machine.mark_unknown();
            return Task::Idle;
        }
        if let Some(probe) = probe {
            self.is_adopted_writer = probe.is_adopted_writer;
            self.report.busy = probe.busy.clone();
            self.report.switch_refusal = probe.switch_refusal.clone();
            self.report.position = probe.position.clone();
            self.report.instance = probe.instance;
            self.report.term = self.view.number();
            if probe.is_writable.is_some_and(|is_writable| is_writable != is_on) && !(self.is_adopted_writer && may_stay_on) {
                self.demotion_cause =
                    Some(if is_on { "the database has become read-only" } else { "the database is writable without the role" });
                state.machine.mark_unknown();
                return Task::Idle;
            }
        }
        match step {
            Step::Release => Task::Release,
            Step::Promote => Task::Promote,
            _ if is_on => Task::Lead,
            _ if state.machine.token().is_some() || at.quorum.is_none() => Task::Idle,
            _ => Task::StandBy,
        }
    }

    /// Returns a warning if another candidate's `lossless` setting differs from this host's.
    pub(crate) fn lossless_mismatch(&self) -> Option<String> {
        let (other, _) =
            self.view.candidates.iter().find(|(host, other)| *host != self.name && other.lossless == Some(!self.role.lossless))?;
        let (with, without) = if self.role.lossless { (self.name, other.as_str()) } else { (other.as_str(), self.name) };
        Some(format!(
            "{with} is configured for lossless failover, but {without} is not; give both the same lossless, number of peers and version"
        ))
    }

    /// On the active master, returns a warning if a configured peer has no connected agent.
    pub(crate) fn missing_peer(&self) -> Option<String> {
        let is_there = |peer| self.view.candidates.values().any(|other| other.address.as_ref() == Some(peer));
        let peer = self.role.peers.iter().find(|peer| self.report.state == Condition::Active && !is_there(peer))?;
        Some(format!(
            "no agent of {peer} is connected, so that host cannot take over; start its agent, or correct peers and run \
             `paddock agent setup`"
        ))
    }

    /// On the active master, explains what happens about a service that cannot serve in this site.
    pub(crate) fn site_problem(&self) -> Option<String> {
        self.memory.sites.problem.clone().filter(|_| self.report.state == Condition::Active)
    }

    pub(crate) fn fail(&mut self, state: &mut State, error: &RoundError) {
        self.set(Condition::Failed, Some(Reason::other(error.to_string())));
        self.report.lag = None;
        state.machine.resign();
    }

    /// Passes this host's status as a candidate for master to the session thread, which writes the status to the ensemble.
    pub(crate) fn publish(&mut self, state: &mut State) {
        let mut report = self.report.clone();
        // A database that was master before the agents managed it must win the first election. Agents enter that election only when
        // all their peers report `Standby`, so reporting `Starting` makes the other hosts wait.
        if self.is_adopted_writer && report.state == Condition::Standby {
            report.state = Condition::Starting;
            report.set_reason(Some(Reason::other(format!(
                "this database still accepts writes as the existing master; {}",
                report.reason.as_deref().unwrap_or("it will hold the role in the first term")
            ))));
        }
        let old = std::mem::replace(&mut state.report, report);
        if state.report.differs(&old) {
            self.effects.push(Effect::WakeSession);
        }
    }

    /// Returns when the worker thread must next check the service, unless the thread is woken earlier.
    pub(crate) fn next_round_at(&self, state: &State, now: Moment) -> Moment {
        // This is only a fallback: each lease renewal wakes the worker earlier.
        let mut until = now + self.role.timeout / 4;
        if state.machine.phase() == Phase::On {
            until = state.machine.lease().map_or(now, |(_, lease)| lease.off_at().min(until));
        } else if let Some((_, lease)) = state.guarded_lease().filter(|(_, lease)| now < lease.fence_at()) {
            until = lease.fence_at().min(until);
        } else if now < self.fast_probe_until && self.report.state == Condition::Standby && !self.report.is_ready() {
            until = now + FAST_PROBE_INTERVAL;
        }
        state.machine.claim_at().filter(|at| *at > now).map_or(until, |at| at.min(until))
    }

    fn is_lossless(&self) -> bool {
        self.role.is_lossless_beside(self.view.candidates.iter().find(|(host, _)| *host != self.name).and_then(|(_, other)| other.lossless))
    }

    fn unfenced_ms(&self) -> Option<u64> {
        self.role.unfenced_time().map(|time| time.as_millis() as u64)
    }

    fn log(&mut self, level: Level, text: String) {
        self.effects.push(Effect::Log(level, text));
    }

    fn set(&mut self, condition: Condition, reason: Option<Reason>) {
        let logged = std::mem::replace(&mut self.logged_reason, reason.as_ref().map(|reason| one_line(&reason.text)));
        if self.report.state != condition || logged != self.logged_reason {
            let level = match condition {
                Condition::Failed => Level::ERROR,
                Condition::Diverged => Level::WARN,
                _ => Level::INFO,
            };
            self.log(level, format!("{}{}", condition.word(), reason.as_ref().map(|why| format!(": {}", why.text)).unwrap_or_default()));
        }
        self.report.state = condition;
        self.report.set_reason(reason);
        self.report.is_synchronous.take_if(|_| condition != Condition::Active);
    }
}

/// Steps of the host that is the elected master.
impl Planner<'_> {
    /// Marks the start of a promotion. From then on, the watchdog process must stop the service if the lease expires. Returns `None` if the
    /// record that names this host as master is not on disk yet, the lease has ended, or the watchdog is running a demotion that would undo
    /// the promotion.
    pub(crate) fn begin_promote(
        &mut self,
        state: &mut State,
        now: Moment,
        probe: &Probe,
        is_guard_acting: bool,
    ) -> Result<Option<Grant>, RoundError> {
        if probe.position.lacks(&state.draft.position) {
            return Err(RoundError::LostData(state.draft.position.clone()));
        } else if state.saved.last_held != Some(state.draft.number) {
            // Wait until the term is saved to disk. To recover from an ensemble restore, a host must remember every term in which it was
            // writable.
            if now.since(*self.memory.unsaved_since.get_or_insert(now)) < self.role.timeout {
                return Ok(None);
            }
            self.promotion_failed(state, now, &RoundError::TermNotSaved);
            return Err(RoundError::TermNotSaved);
        } else if is_guard_acting || !state.machine.begin_promote(now) {
            return Ok(None);
        }
        state.is_guarded = true;
        self.memory.standbys = Standbys::default();
        self.memory.sites = SiteWatch::default();
        let (token, lease) = state.machine.lease().expect("promote needs a lease");
        assert!(lease.covers(now), "a promotion begins within its lease");
        let is_synchronous = self.is_lossless() && !(state.has_no_sync_standby && state.draft.in_step.is_empty());
        Ok(Some(Grant { token, lease, is_synchronous }))
    }

    /// Records the end of a promotion attempt. `has_stayed_off` means that the attempt failed before the service could become writable.
    pub(crate) fn end_promote(&mut self, has_stayed_off: bool) {
        self.unused_term.take_if(|_| !has_stayed_off);
    }

    pub(crate) fn promoted(&mut self, state: &mut State, token: i64) {
        assert!(state.is_guarded, "the guard was armed before the promotion");
        state.machine.promoted();
        state.promotions += 1;
        state.known.is_passed_over = false;
        self.log(Level::INFO, format!("promoted in term {} with token {token}", self.view.number()));
        self.failures = 0;
        self.is_adopted_writer = false;
        self.divergence = None;
        self.report.lag = None;
        self.set(Condition::Active, None);
    }

    /// Starts an exponential backoff, unless the promotion was only cancelled because the lease ended.
    pub(crate) fn promotion_failed(&mut self, state: &State, now: Moment, error: &RoundError) {
        if state.machine.step(now) != Step::Demote {
            self.failures = BACKOFF_DOUBLINGS_MAX.min(self.failures + 1);
            self.backoff = Some((now + self.role.timeout * (1 << self.failures), error.to_string()));
        }
    }

    /// Updates the replication position and the in-sync standbys that this master publishes with its next lease renewal. Returns the lease
    /// to pass to the service, or `None` if a switchover starts or the last read does not show this host as the master.
    pub(crate) fn lead(&mut self, state: &mut State, now: Moment, probe: &Probe) -> Option<Grant> {
        self.set(Condition::Active, None);
        self.report.is_synchronous = self.role.lossless.then_some(probe.is_synchronous);
        // A restarted agent inherits a lease, but `state.draft`, the data to write with the next renewal, is empty until the agent has read
        // the role's znodes.
        let (token, lease) = state.machine.lease().filter(|(token, _)| self.view.token == Some(*token))?;
        state.draft.position = probe.position.clone();
        state.draft.has_manual_failover = self.role.has_manual_failover();
        state.draft.unfenced_ms = self.unfenced_ms();
        state.draft.lineage = probe.lineage;
        state.draft.is_filtered = probe.is_filtered;
        let before = state.draft.in_step.clone();
        let is_lossless = self.is_lossless();
        let wants_standby = self.memory.standbys.update(now, self.role, is_lossless, &self.view, probe, &mut state.draft.in_step);
        if before != state.draft.in_step {
            self.effects.push(Effect::WakeSession);
        }
        self.watch_long_writes(state, now, probe);
        if let Some(SiteMove { successor, placement, remark }) = self.switchover(state, now, probe) {
            self.log(Level::INFO, format!("handing over to {successor}{remark}"));
            state.draft.placement = Some(placement);
            state.draft.successor = Some(successor);
            state.machine.resign();
            return None;
        }
        // A standby that the ensemble lists as in sync may be promoted. Commits must therefore keep waiting for a lost standby until its
        // removal from that list is committed.
        let is_synchronous = is_lossless && (wants_standby || (probe.is_synchronous && !state.has_no_sync_standby));
        // Likewise, a pair that gains a third host keeps its guarantee until the ensemble has recorded that failover is manual.
        let is_unannounced = state.draft.has_manual_failover && self.view.term.as_ref().is_none_or(|term| !term.has_manual_failover);
        let is_synchronous = is_synchronous || (is_unannounced && probe.is_synchronous);
        assert!(!is_lossless || is_synchronous || state.draft.in_step.is_empty(), "commits wait for a standby that is listed");
        Some(Grant { token, lease, is_synchronous })
    }

    /// Tells `paddock agent switch` whether a standby has yet to apply a long write.
    fn watch_long_writes(&mut self, state: &mut State, now: Moment, probe: &Probe) {
        let long_writes = &mut self.memory.long_writes;
        long_writes.observe(now, self.role, probe);
        self.report.busy = probe.busy.clone().or_else(|| long_writes.backlog(&self.view));
        let awaited =
            self.view.candidates.iter().filter(|(_, other)| other.is_ready() && !long_writes.is_applied(other, Aborts::Everything));
        state.force_offer.awaited = awaited.map(|(host, _)| host.clone()).collect();
        state.force_offer.statement = switchover::unabortable(probe);
    }

    /// Returns the switchover that is due, if nothing blocks it. An operator's request comes before an automatic move.
    fn switchover(&mut self, state: &mut State, now: Moment, probe: &Probe) -> Option<SiteMove> {
        let obstacles = Obstacles { role: self.role, view: &self.view, probe, long_writes: &self.memory.long_writes };
        let facts = SiteFacts { now, obstacles, here: self.report.site.as_ref(), dependents: state.dependents.as_ref() };
        let automatic = self.memory.sites.update(facts, state.draft.placement.get_or_insert_default());
        let is_forced = self.view.asked(Action::Switch).is_some_and(|request| request.is_forced);
        let aborts = if is_forced { Aborts::Everything } else { Aborts::Nothing };
        let target = succession::switch_target(&self.view, self.name).filter(|host| obstacles.blocker(host, aborts).is_none());
        let placement = RolePlacement { is_pinned: true, ..RolePlacement::default() };
        target.map(|successor| SiteMove { successor, placement, remark: if is_forced { " by force" } else { "" }.to_owned() }).or(automatic)
    }

    /// Marks the start of a demotion. `fenced` identifies, by its renewal time, the last lease whose expiry made the watchdog process stop
    /// the service by force. If that lease is the current one, the service need not be stopped by force again.
    pub(crate) fn begin_demote(&self, state: &mut State, fenced: Option<Moment>) {
        state.machine.mark_unknown();
        state.demotions += u64::from(state.is_guarded && self.report.state != Condition::Starting && !self.is_demotion_pending);
        state.is_guarded &= fenced.is_none() || state.machine.lease().map(|(_, lease)| lease.sent) != fenced;
        state.is_demoting = true;
    }

    /// Logs the cause of a demotion, and stops reporting the host as active, since `demote` may take long.
    pub(crate) fn announce_demotion(&mut self, state: &mut State, at: Situation) {
        let (level, cause) = match (self.demotion_cause.take(), &state.draft.successor) {
            (Some(cause), _) => (Level::WARN, Some(cause.to_owned())),
            _ if !state.is_guarded => (Level::INFO, None),
            _ if at.is_leaving => (Level::INFO, Some("the agent is stopping".to_owned())),
            (_, Some(successor)) => (Level::INFO, Some(format!("the role moves to {successor}"))),
            _ if self.report.state == Condition::Failed => (Level::WARN, self.report.reason.clone()),
            _ if state.machine.has_resigned() => (Level::WARN, Some("the term znode was changed, or run_dir is not writable".to_owned())),
            _ => (Level::WARN, Some("the lease has ended; check the connection to the ensemble, and this host's load".to_owned())),
        };
        if let Some(cause) = cause.filter(|_| !self.is_demotion_pending) {
            self.log(level, format!("demoting, because {cause}"));
        }
        if self.report.state == Condition::Active {
            self.set(Condition::Starting, Some(Reason::other("it is being demoted")));
            self.publish(state);
        }
    }

    /// Records that `demote` failed, and that the service is about to be fenced.
    pub(crate) fn begin_fence(&mut self, state: &mut State, error: &RoundError) {
        assert!(state.is_demoting && state.is_guarded, "only a service that this agent has promoted is fenced");
        self.log(Level::WARN, format!("{error}; fencing"));
        state.fences += 1;
    }

    pub(crate) fn end_demote(&mut self, state: &mut State, is_off: bool) {
        assert!(state.is_demoting, "a demotion has begun");
        state.is_demoting = false;
        self.is_demotion_pending = !is_off;
        if is_off {
            state.machine.demoted();
            self.is_adopted_writer = false;
            state.is_guarded = false;
        }
    }

    /// Prepares the record that this host writes to the ensemble when it steps down as master. `is_final` means that the recorded
    /// replication position includes this host's last write. The flag is set only if the health check succeeded and shows no data loss, or
    /// if the service has not been writable since this host was elected.
    pub(crate) fn release(&mut self, state: &mut State, probe: Option<&Probe>) {
        assert!(!state.is_guarded, "the service is off before the goodbye");
        if let Some(probe) = probe.filter(|probe| !probe.position.lacks(&state.draft.position)) {
            state.draft.position = probe.position.clone();
            state.draft.is_final = true;
        }
        state.draft.is_final |= self.unused_term == Some(state.draft.number);
        state.draft.is_released = true;
        self.effects.push(Effect::WakeSession);
    }
}

/// Steps of a standby.
impl Planner<'_> {
    /// Whether another host is known to be the active master.
    pub(crate) fn has_holder(&self, at: Situation) -> Result<bool, RoundError> {
        match &self.view.unknown {
            Some(why) => Err(RoundError::Znodes(why.clone())),
            None => Ok(self.view.active().is_some_and(|term| term.host != self.name) && at.has_quorum()),
        }
    }

    /// Whether this host must be checked for transactions that the latest master lacks, even if that master is gone. No check is needed if
    /// this host is that master, is listed as its in-sync standby, or has started to replicate from it.
    pub(crate) fn needs_divergence_check(&self) -> bool {
        let is_awaited = |term: &Term| term.recovery.as_ref().is_some_and(|recovery| recovery.awaited.contains(self.name));
        let is_listed = |term: &Term| term.host == self.name || term.in_step.contains_key(self.name) || is_awaited(term);
        let is_unlisted = self.view.term.as_ref().is_some_and(|term| !is_listed(term));
        is_unlisted && self.memory.followed_at.is_none()
    }

    pub(crate) fn set_errant(&mut self, now: Moment, errant: Errant) {
        self.divergence = errant.divergence;
        self.must_keep_errant = errant.must_be_kept;
        self.mendable_since = errant.needs_mend.then(|| self.mendable_since.unwrap_or(now));
        // Transactions without data must not make this host look more up to date than the master, which could then not return.
        if let Some(position) = errant.data_position {
            self.report.position = position;
        }
    }

    /// Whether to reconcile errant transactions that change no data now. Without a master, that is only done if they block a promotion.
    pub(crate) fn begin_mend(&self, state: &State, at: Situation, has_holder: bool) -> bool {
        let is_current = at.has_quorum() && state.known.is_shown_by(&self.view) && state.view.unknown.is_none();
        let is_needed = self.mendable_since.is_some() && (has_holder || self.divergence.is_some());
        // Where such transactions stop replication, as on MariaDB, the repair discards the binary log, which backups may need.
        let is_allowed = self.divergence.is_none() || self.role.rebuilds_itself;
        is_current && is_needed && is_allowed && !self.view.is_paused && at.now >= self.mend_at
    }

    pub(crate) fn end_mend(&mut self, state: &mut State, now: Moment, summary: Option<String>) {
        match summary {
            Some(text) => {
                self.log(Level::INFO, text);
                self.mendable_since = None;
                state.is_woken |= self.divergence.is_some();
            }
            None => self.mend_at = now + self.role.timeout / 3,
        }
    }

    /// Decides whether this standby must be rebuilt from a copy of the active master's data, or start to replicate from that master.
    pub(crate) fn begin_repair(&mut self, state: &mut State, now: Moment, probe: &Probe) -> Option<Repair> {
        assert!(self.view.active().is_some_and(|term| term.host != self.name), "data comes only from another host that is active");
        let asked = self.view.asked(Action::Rebuild).filter(|request| request.host == self.name).map(|request| request.id);
        let is_asked = asked.is_some() && asked != self.rebuild_request;
        let needs_copy = self.divergence.is_some() || probe.needs_copy;
        self.rebuild_cooldown.take_if(|(term, until)| *term != self.view.number() || (!needs_copy && now >= *until));
        let awaits_mend = !probe.needs_copy && self.mendable_since.is_some_and(|since| now.since(since) < REBUILD_PAUSE_MAX);
        let is_due = needs_copy
            && !awaits_mend
            && !self.must_keep_errant
            && self.role.rebuilds_itself
            && !self.view.is_paused
            && now >= self.rebuild_at
            && self.rebuild_cooldown.is_none();
        // A rebuild replaces data, so check that no new master has been elected since `self.view` was read.
        let is_current = state.known.is_shown_by(&self.view) && state.view.unknown.is_none();
        if is_current && (is_asked || self.divergence.is_none()) {
            state.known.is_passed_over = false;
        }
        if is_current && (is_asked || (is_due && !state.known.is_passed_over)) {
            self.rebuild_request = asked;
            self.report.lag = None;
            self.set(Condition::Rebuilding, self.divergence.clone());
            self.publish(state);
            Some(Repair::Rebuild)
        } else if self.divergence.is_some() {
            None
        } else if self.must_follow(now, probe) {
            probe.follow_obstacle.is_none().then_some(Repair::Follow)
        } else {
            self.memory.followed_at.get_or_insert(now);
            None
        }
    }

    fn must_follow(&self, now: Moment, probe: &Probe) -> bool {
        let holder = self.view.term.as_ref().and_then(|term| term.address.as_ref());
        match &probe.replication {
            Replication::From(source) | Replication::Connecting(source) if Some(source) == holder => false,
            Replication::Lag(_) | Replication::Unknown => self.memory.followed_at.is_none(),
            // Do not restart replication while an operator has paused failover, because replication may have been stopped on purpose.
            _ => self.memory.followed_at.is_none_or(|at| !self.view.is_paused && now >= at + self.role.timeout),
        }
    }

    /// Records that this standby has copied the master's data, and starts a cooldown. If the host needs another copy within the cooldown,
    /// copying has not helped, and automatic rebuilds stop.
    pub(crate) fn copied(&mut self, now: Moment) {
        self.rebuild_cooldown = Some((self.view.number(), now + REBUILD_PAUSE_MAX));
    }

    /// Records the result of rebuilding this standby or pointing its replication at the master. After a success, the worker checks the
    /// service again immediately.
    pub(crate) fn end_repair(&mut self, state: &mut State, now: Moment, repair: Repair, has_succeeded: bool) {
        match repair {
            Repair::Rebuild => {
                self.report.set_reason(None);
                self.report.rebuilt = self.rebuild_request.unwrap_or_default();
                self.rebuild_pause = if has_succeeded { self.role.timeout } else { (2 * self.rebuild_pause).min(REBUILD_PAUSE_MAX) };
                self.rebuild_at = now + self.rebuild_pause;
                self.memory = TermState::default();
            }
            Repair::Follow if has_succeeded => self.memory.followed_at = Some(now),
            Repair::Follow => {}
        }
        if has_succeeded {
            self.fast_probe_until = now + self.role.timeout / 6;
            state.is_woken = true;
        }
    }

    /// Updates the standby's reported lag and state. Returns `Some` if the standby should try to become master now.
    pub(crate) fn assess(&mut self, state: &State, at: Situation, step: Step, probe: &Probe) -> Option<ClaimIntent> {
        self.report.lag = match (&probe.replication, self.view.term.as_ref().filter(|_| self.divergence.is_none())) {
            (Replication::Lag(lag), Some(_)) => Some(*lag),
            (Replication::From(source), Some(term)) if term.address.as_ref() == Some(source) => {
                self.memory.lag.measure(at.now, self.role.timeout, &probe.position, &term.position)
            }
            _ => None,
        };
        self.backoff.take_if(|(until, _)| at.now >= *until);
        let is_last_holder = self.view.term.as_ref().is_some_and(|term| term.host == self.name);
        let obstacle = succession::obstacle(self.role, &self.view, self.name, &self.report);
        let has_regressed = is_last_holder && matches!(obstacle, Some(Obstacle::LostData(_) | Obstacle::PeerAhead(_)));
        let own_obstacle = probe.takeover_obstacle.clone().filter(|_| self.view.term.is_some() && !is_last_holder);
        let obstacle = obstacle.map(|why| {
            let cause = probe.follow_obstacle.as_ref().filter(|_| matches!(why, Obstacle::NotReplicating(_)));
            let code = if matches!(why, Obstacle::Lags(_)) { ReasonCode::Lags } else { ReasonCode::Other };
            Reason::new(code, format!("{why}{}{}", probe.remark, cause.map(|cause| format!("; {cause}")).unwrap_or_default()))
        });
        match (self.divergence.clone(), self.backoff.clone()) {
            // Add no hint without an active master, because the hints recommend a rebuild from the master.
            (Some(what), _) if self.view.active().is_none() => self.set(Condition::Diverged, Some(what)),
            (Some(what), _) if state.known.is_passed_over => self.set(Condition::Diverged, Some(what.with_hint(PASSED_OVER_HINT))),
            (Some(what), _) if self.role.rebuilds_itself && self.rebuild_cooldown.is_some() && self.mendable_since.is_none() => {
                self.set(Condition::Diverged, Some(what.with_hint(REBUILD_FUTILE_HINT)));
            }
            (Some(what), _) => self.set(Condition::Diverged, Some(what)),
            (_, Some((_, why))) => self.set(Condition::Failed, Some(Reason::other(why))),
            _ if at.is_leaving => self.set(Condition::Standby, Some(Reason::other("its agent is shutting down"))),
            _ => self.set(Condition::Standby, own_obstacle.map(Reason::other).or(obstacle)),
        }
        let accepts_loss = self.view.asked(Action::AcceptLoss).is_some_and(|request| request.host == self.name) && self.backoff.is_none();
        let demoted_at = state.machine.unchanged_since() + succession::demotion_time(self.role, &self.view, self.name).unwrap_or_default();
        let free_at = state.machine.claim_at().map(|free| free.max(demoted_at));
        // After a crash or a failed log write, the standby has the better copy of the same transactions.
        let yields = probe.is_tainted && succession::has_equal_standby(&self.view, self.name, &self.report);
        let delay = if yields { self.role.timeout } else { succession::claim_delay(self.role, &self.view, self.name, &self.report) };
        let turn_at = free_at.map(|free| free + delay);
        let turn_at = turn_at.filter(|_| !self.yields_first_term(at.now, probe));
        let is_wanted = accepts_loss || (self.report.is_ready() && turn_at.is_some_and(|turn| at.now >= turn));
        (step == Step::Claim && at.now >= demoted_at && is_wanted && at.has_quorum()).then_some(ClaimIntent { accepts_loss, has_regressed })
    }

    /// Returns the lag samples to leave to a restarted agent, and the fencing token of the master that they describe.
    pub(crate) fn lag_samples(&self) -> Option<(i64, &Lag)> {
        self.memory.token.map(|token| (token, &self.memory.lag))
    }

    /// Whether the free role waits only for this standby to reach the last master's final position.
    pub(crate) fn must_catch_up(&self, state: &State, at: Situation) -> bool {
        let is_behind = matches!(succession::obstacle(self.role, &self.view, self.name, &self.report), Some(Obstacle::BeforeEnd(_)));
        let is_successor = self.view.term.as_ref().is_some_and(|term| term.successor.as_deref() == Some(self.name));
        let has_rival = self.view.candidates.iter().any(|(host, other)| host != self.name && other.is_ready());
        // In a switchover, the successor normally catches up at once, and its clients stay connected.
        let is_late = state.machine.claim_at().is_some_and(|free| at.now >= free + self.role.timeout / 6);
        is_late && at.has_quorum() && is_behind && self.report.state == Condition::Standby && (is_successor || !has_rival)
    }

    /// Whether this replica should wait so that its replication source, whose address the application may use, becomes the first master.
    /// The wait is limited, because the source may be ineligible, or a replica itself.
    fn yields_first_term(&mut self, now: Moment, probe: &Probe) -> bool {
        let is_replica = matches!(probe.replication, Replication::From(_) | Replication::Connecting(_)) && !self.is_adopted_writer;
        let yields = is_replica && self.view.term.is_none() && self.role.prefer.is_none() && self.report.is_ready();
        self.memory.eligible_since = yields.then(|| self.memory.eligible_since.unwrap_or(now));
        self.memory.eligible_since.is_some_and(|since| now < since + self.role.timeout * 2)
    }

    /// Asks the session thread to record this host as the new master, unless the service has restarted since `intent` was decided.
    /// `prepared` is the service's status after applying all received transactions. `since_ms` is the wall-clock time.
    pub(crate) fn claim(&mut self, state: &mut State, intent: &ClaimIntent, prepared: Probe, since_ms: u64) {
        assert!(
            intent.accepts_loss || (self.report.is_ready() && self.divergence.is_none()),
            "only an operator promotes a host that is not ready"
        );
        if prepared.instance != self.report.instance {
            return;
        }
        let last = self.view.term.as_ref();
        // After the ensemble has lost its record of the master, a host that has not reported since may have used later term numbers.
        // Without configured `peers`, such a host can never be ruled out.
        let is_unsure =
            |recovery| self.role.peers.is_empty() || succession::unreported_host(self.role, &self.view, self.name, recovery).is_some();
        let has_gap = last.and_then(|term| term.recovery.as_ref()).is_some_and(is_unsure);
        // The new fencing token must exceed `floor`. The token will be an offset plus the zxid of the write that elects this host. That
        // zxid will exceed `stamp`, so an offset of `floor - stamp` is enough.
        let floor = state.known.token.saturating_add(if has_gap { RESTORE_EPOCHS << 32 } else { 0 });
        let needed_offset = u64::try_from(floor - self.stamp).ok().filter(|offset| *offset > 0);
        let mut term = Term {
            number: self.view.number() + 1 + if has_gap { TERMS_SKIPPED } else { 0 },
            token_offset: needed_offset.max(last.and_then(|term| term.token_offset)),
            host: self.name.to_owned(),
            site: self.report.site.clone(),
            address: self.report.address.clone(),
            since_ms,
            timeout: self.role.timeout,
            unfenced_ms: self.unfenced_ms(),
            origin: prepared.origin,
            lineage: prepared.lineage,
            is_filtered: prepared.is_filtered,
            start: prepared.position.clone(),
            position: prepared.position,
            ..Term::default()
        };
        if let Some(last) = last {
            term.changes = if last.changes.is_empty() { vec![last.as_change(None)] } else { last.changes.clone() };
        }
        term.changes.push(term.as_change(Some(self.cause(intent))));
        term.changes.drain(..term.changes.len().saturating_sub(CHANGES_MAX));
        self.unused_term = (!self.is_adopted_writer).then_some(term.number);
        state.claim = Some((self.stamp, term));
        self.effects.push(Effect::WakeSession);
    }

    fn cause(&self, intent: &ClaimIntent) -> Cause {
        match &self.view.term {
            Some(last) if last.recovery.is_some() && intent.accepts_loss => Cause::RecoveryWithLoss,
            Some(last) if last.recovery.is_some() => Cause::Recovery,
            _ if intent.accepts_loss => Cause::AcceptLoss,
            None => Cause::First,
            Some(last) if last.host == self.name => Cause::Return,
            Some(last) if last.successor.is_some() => Cause::Switch,
            Some(_) => Cause::Failover,
        }
    }
}
