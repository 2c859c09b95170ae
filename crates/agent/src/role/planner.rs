//! The decisions of a role's thread as a pure machine: promotion, synchronous replication, following and rebuild.
//!
//! The worker calls the service, and tells the planner each result and the time. One round is:
//!
//! ```text
//!   look ─┬─ Step::Demote ─ begin_demote ─ [demote, else fence] ─ end_demote
//!         └─ [probe] ─ choose ─┬─ Release ─ release
//!                              ├─ Promote ─ begin_promote ─ [promote] ─ promoted or promotion_failed
//!                              ├─ Lead ──── lead ─ [renew]
//!                              └─ StandBy ─ has_holder ─ [divergence] ─┬─ begin_repair ─ [rebuild or follow] ─ end_repair
//!                                                                      └─ assess ─ [prepare] ─ claim
//! ```
//!
//! Brackets are calls of the service. The session's thread may change the [`State`] during each of them.

use std::time::Duration;

use super::known_term::RESTORE_EPOCHS;
use super::lag::Lag;
use super::rule::{Lease, Phase, Step};
use super::standbys::Standbys;
use super::state::State;
use super::succession::{self, Obstacle};
use crate::config::role::Role;
use crate::records::names::one_line;
use crate::records::position::Position;
use crate::records::view::RoleView;
use crate::records::{Action, CHANGES_MAX, Candidate, Cause, Condition, Term};
use crate::service::{Probe, Replication};
use crate::system::clock::Moment;

/// After a failed `promote` a host stands back for 2 S, and twice as long after each further one, up to 2 to this power.
const BACKOFF_DOUBLINGS_MAX: u32 = 6;
/// After a failed rebuild a host waits for 2 S, and twice as long after each further one, up to this time: a copy is work for the holder.
const REBUILD_PAUSE_MAX: Duration = Duration::from_secs(600);
/// The time between two probes of a standby that is expected to become ready at any moment.
const HURRIED_INTERVAL: Duration = Duration::from_millis(60);
/// The term numbers that are left out after a recovery if a host that was not heard may have used some.
const TERMS_SKIPPED: u64 = 1000;
const FUTILE: &str = "; a rebuild has not helped, so it is not repeated: find what writes here, and then run `paddock agent rebuild`";
const PASSED_OVER: &str =
    "; the holder's term began without regard to this data, which may be the better copy, so only an operator rebuilds it";

/// What a decision needs to know of the agent as a whole.
#[derive(Clone, Copy)]
pub(super) struct Situation {
    pub now: Moment,
    /// The agent's last proof of a quorum; `None` before the first.
    pub quorum: Option<Lease>,
    /// Whether the agent gives all roles back.
    pub is_leaving: bool,
}

impl Situation {
    fn has_quorum(self) -> bool {
        self.quorum.is_some_and(|lease| lease.covers(self.now))
    }
}

/// Why a round has failed. The host is then no candidate, and a holder gives the role back.
#[derive(Debug, thiserror::Error)]
pub(super) enum RoundError {
    /// A call of the service has failed or was cancelled.
    #[error("{0}")]
    Service(String),
    /// The file for the guard cannot be written.
    #[error("{0}")]
    Guard(String),
    /// The role's znodes cannot be used.
    #[error("{0}")]
    Znodes(String),
    /// The service is behind the position at which this host began the term.
    #[error("{}", Obstacle::LostData(.0))]
    LostData(Position),
    #[error("the time to demote has passed")]
    TooLate,
    #[error("the term was not saved in time; check the disk of the agent's dir")]
    TermNotSaved,
}

/// What the worker does after a decision, in this order and outside the lock.
pub(super) enum Notice {
    Log(String),
    /// The session's thread has something to write.
    WakeSession,
}

/// What follows the probe of a round.
pub(super) enum Task {
    Rest,
    Release,
    Promote,
    Lead,
    StandBy,
}

/// The terms on which the service may take writes.
#[derive(Clone, Copy)]
pub(super) struct Grant {
    pub token: i64,
    pub lease: Lease,
    /// Whether commits must wait for a standby.
    pub is_synchronous: bool,
}

/// What brings a standby in line with the holder.
#[derive(Clone, Copy)]
pub(super) enum Repair {
    /// A rebuild that no operator has asked for is left out if the divergence can be mended.
    Rebuild {
        is_asked: bool,
    },
    Follow,
}

/// The intent to begin a term.
pub(super) struct Bid {
    /// Whether an operator has given up what only the last holder has.
    pub accepts_loss: bool,
}

/// What is forgotten when a new term begins.
#[derive(Default)]
struct TermMemory {
    token: Option<i64>,
    followed_at: Option<Moment>,
    failback_since: Option<Moment>,
    /// Since when the promotion waits for the term to be saved.
    unsaved_since: Option<Moment>,
    lag: Lag,
    standbys: Standbys,
}

pub(super) struct Planner<'a> {
    role: &'a Role,
    /// This host's name.
    name: &'a str,
    /// The read from before this round's probe, and its stamp.
    view: RoleView,
    stamp: i64,
    /// The other hosts see it after `publish`.
    report: Candidate,
    memory: TermMemory,
    /// Until when, and why, this host does not try to be promoted.
    backoff: Option<(Moment, String)>,
    failures: u32,
    /// What this host has and the holder has not.
    divergence: Option<String>,
    /// The id of the last request to rebuild, and when a rebuild may begin without one.
    rebuild_request: Option<u64>,
    rebuild_at: Moment,
    rebuild_pause: Duration,
    /// The term of the last copy, and until when a new need for one shows that it has not helped.
    probation: Option<(u64, Moment)>,
    /// The term that this host has claimed, while its service is certain not to have been on in it.
    unused_term: Option<u64>,
    /// Whether the service takes writes from before the first term.
    is_adopted_writer: bool,
    /// Until when something is expected of the service at any moment.
    hurry_until: Moment,
    notices: Vec<Notice>,
}

/// Each round.
impl<'a> Planner<'a> {
    pub fn new(role: &'a Role, name: &'a str, site: Option<String>) -> Self {
        Self {
            role,
            name,
            view: RoleView::default(),
            stamp: 0,
            report: Candidate { site, address: role.address.clone(), lossless: Some(role.lossless), ..Candidate::default() },
            memory: TermMemory::default(),
            backoff: None,
            failures: 0,
            divergence: None,
            rebuild_request: None,
            rebuild_at: Moment(0),
            rebuild_pause: role.timeout,
            probation: None,
            unused_term: None,
            is_adopted_writer: false,
            hurry_until: Moment(0),
            notices: Vec::new(),
        }
    }

    /// The role as it was when this round began.
    pub fn view(&self) -> &RoleView {
        &self.view
    }

    pub fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.notices)
    }

    /// Begins a round.
    pub fn look(&mut self, state: &mut State, at: Situation) -> Step {
        if at.is_leaving {
            state.machine.resign();
        }
        if self.view.token != state.view.token {
            self.hurry_until = at.now + self.role.timeout / 3;
        }
        self.view = state.view.clone();
        self.stamp = state.versions.stamp;
        self.report.last_held = state.known.last_held.filter(|_| !state.known.is_passed_over);
        state.is_woken = false;
        if self.view.token.is_some() && self.view.token != self.memory.token {
            self.memory = TermMemory { token: self.view.token, ..TermMemory::default() };
        }
        state.machine.step(at.now)
    }

    /// Takes this round's probe, which is `None` if it has failed. `step` is what `look` gave.
    pub fn choose(&mut self, state: &mut State, at: Situation, step: Step, probe: Option<&Probe>) -> Task {
        let is_on = state.machine.phase() == Phase::On;
        let may_stay_on = self.view.term.is_none() || (state.machine.token().is_some() && step != Step::Release);
        if probe.is_none() && self.is_adopted_writer && !may_stay_on {
            state.machine.doubt();
            return Task::Rest;
        }
        if let Some(probe) = probe {
            self.is_adopted_writer = probe.is_adopted_writer;
            self.report.busy = probe.busy.clone();
            self.report.position = probe.position.clone();
            self.report.instance = probe.instance;
            self.report.term = self.view.number();
            if probe.is_writable.is_some_and(|is_writable| is_writable != is_on) && !(self.is_adopted_writer && may_stay_on) {
                state.machine.doubt();
                return Task::Rest;
            }
        }
        match step {
            Step::Release => Task::Release,
            Step::Promote => Task::Promote,
            _ if is_on => Task::Lead,
            _ if state.machine.token().is_some() || at.quorum.is_none() => Task::Rest,
            _ => Task::StandBy,
        }
    }

    /// Names a host whose key `lossless` differs from this host's.
    pub fn disagreement(&self) -> Option<String> {
        let (other, _) =
            self.view.candidates.iter().find(|(host, other)| *host != self.name && other.lossless == Some(!self.role.lossless))?;
        let (with, without) = if self.role.lossless { (self.name, other.as_str()) } else { (other.as_str(), self.name) };
        Some(format!("lossless is set on {with} but not on {without}, so no failover is lossless; set it on both"))
    }

    /// Names a peer of the holder that has no agent.
    pub fn missing_peer(&self) -> Option<String> {
        let is_there = |peer| self.view.candidates.values().any(|other| other.address.as_ref() == Some(peer));
        let peer = self.role.peers.iter().find(|peer| self.report.state == Condition::Active && !is_there(peer))?;
        Some(format!("no agent of {peer} is connected, so it cannot take over; start it, or correct peers and run `paddock agent setup`"))
    }

    pub fn fail(&mut self, state: &mut State, error: &RoundError) {
        self.set(Condition::Failed, Some(&error.to_string()));
        self.report.lag = None;
        state.machine.resign();
    }

    /// Makes the report visible.
    pub fn publish(&mut self, state: &mut State) {
        let mut report = self.report.clone();
        // The first term waits until all peers are standbys, so this keeps it from the other hosts, whatever their version.
        if self.is_adopted_writer && report.state == Condition::Standby {
            report.state = Condition::Starting;
            report.reason = Some(format!("it takes writes as before; {}", report.reason.as_deref().unwrap_or("the first term is its own")));
        }
        let old = std::mem::replace(&mut state.report, report);
        if state.report.differs(&old) {
            self.notices.push(Notice::WakeSession);
        }
    }

    /// When the next round is due, unless the worker is woken before.
    pub fn next_round_at(&self, state: &State, now: Moment) -> Moment {
        // Each proof wakes the worker sooner than this.
        let mut until = now + self.role.timeout / 4;
        if state.machine.phase() == Phase::On {
            until = state.machine.lease().map_or(now, |(_, lease)| lease.off_at().min(until));
        } else if now < self.hurry_until && self.report.state == Condition::Standby && !self.report.is_ready() {
            until = now + HURRIED_INTERVAL;
        }
        state.machine.claim_at().filter(|at| *at > now).map_or(until, |at| at.min(until))
    }

    fn log(&mut self, text: String) {
        self.notices.push(Notice::Log(text));
    }

    fn set(&mut self, condition: Condition, reason: Option<&str>) {
        let short = reason.map(one_line);
        if self.report.state != condition || self.report.reason != short {
            self.log(format!("{}{}", condition.word(), reason.map(|why| format!(": {why}")).unwrap_or_default()));
        }
        self.report.state = condition;
        self.report.reason = short;
        self.report.is_synchronous.take_if(|_| condition != Condition::Active);
    }
}

/// The holder.
impl Planner<'_> {
    /// Arms the guard, if promotion is still the next step. A guard that runs a hook now would undo it.
    pub fn begin_promote(
        &mut self,
        state: &mut State,
        now: Moment,
        probe: &Probe,
        is_guard_acting: bool,
    ) -> Result<Option<Grant>, RoundError> {
        if probe.position.lacks(&state.draft.position) {
            return Err(RoundError::LostData(state.draft.position.clone()));
        } else if state.saved.last_held != Some(state.draft.number) {
            // A host must remember each term in which it may have taken writes.
            if now.since(*self.memory.unsaved_since.get_or_insert(now)) < self.role.timeout {
                return Ok(None);
            }
            self.promotion_failed(state, now, &RoundError::TermNotSaved);
            return Err(RoundError::TermNotSaved);
        } else if is_guard_acting || !state.machine.begin_promote(now) {
            return Ok(None);
        }
        state.is_armed = true;
        self.memory.standbys = Standbys::default();
        let (token, lease) = state.machine.lease().expect("promote needs a lease");
        assert!(lease.covers(now), "a promotion begins within its lease");
        let is_synchronous = self.role.lossless && !(state.is_alone && state.draft.in_step.is_empty());
        Ok(Some(Grant { token, lease, is_synchronous }))
    }

    /// After each attempt to promote.
    pub fn end_promote(&mut self, has_stayed_off: bool) {
        self.unused_term.take_if(|_| !has_stayed_off);
    }

    pub fn promoted(&mut self, state: &mut State, token: i64) {
        assert!(state.is_armed, "the guard was armed before the promotion");
        state.machine.promoted();
        state.promotions += 1;
        state.known.is_passed_over = false;
        self.log(format!("promoted in term {} with token {token}", self.view.number()));
        self.failures = 0;
        self.is_adopted_writer = false;
        self.divergence = None;
        self.report.lag = None;
        self.set(Condition::Active, None);
    }

    /// The host stands back, unless the promotion was cancelled because its lease had ended.
    pub fn promotion_failed(&mut self, state: &State, now: Moment, error: &RoundError) {
        if state.machine.step(now) != Step::Demote {
            self.failures = BACKOFF_DOUBLINGS_MAX.min(self.failures + 1);
            self.backoff = Some((now + self.role.timeout * (1 << self.failures), error.to_string()));
        }
    }

    /// Updates the holder's record. Gives what the service is to be told, unless the role is handed over.
    pub fn lead(&mut self, state: &mut State, now: Moment, probe: &Probe) -> Option<Grant> {
        self.set(Condition::Active, None);
        self.report.is_synchronous = self.role.lossless.then_some(probe.is_synchronous);
        // After a restart the draft is not there before the first read.
        let (token, lease) = state.machine.lease().filter(|(token, _)| self.view.token == Some(*token))?;
        state.draft.position = probe.position.clone();
        let before = state.draft.in_step.clone();
        let wants_standby = self.memory.standbys.update(now, self.role, &self.view, probe, &mut state.draft.in_step);
        if before != state.draft.in_step {
            self.notices.push(Notice::WakeSession);
        }
        if let Some(successor) = self.successor(now) {
            self.log(format!("handing over to {successor}"));
            state.draft.successor = Some(successor);
            state.machine.resign();
            return None;
        }
        // Commits wait until the ensemble has taken the standby off the list.
        let is_synchronous = self.role.lossless && (wants_standby || (probe.is_synchronous && !state.is_alone));
        assert!(!self.role.lossless || is_synchronous || state.draft.in_step.is_empty(), "commits wait for a standby that is listed");
        Some(Grant { token, lease, is_synchronous })
    }

    /// The standby that an operator asks for, or one in the preferred site after such a one has been ready for S.
    fn successor(&mut self, now: Moment) -> Option<String> {
        let failback = succession::failback_target(self.role, &self.view, &self.report);
        self.memory.failback_since = failback.as_ref().and(self.memory.failback_since.or(Some(now)));
        let is_settled = self.memory.failback_since.is_some_and(|since| now.since(since) >= self.role.timeout);
        let target = succession::switch_target(&self.view, self.name).or(failback.filter(|_| is_settled));
        target.filter(|host| self.view.switch_hindrance(&self.report, host).is_none())
    }

    /// `fenced` is the proof of the last lease after which the guard has fenced.
    pub fn begin_demote(&self, state: &mut State, fenced: Option<Moment>) {
        state.machine.doubt();
        state.demotions += u64::from(state.is_armed && self.report.state != Condition::Starting);
        state.is_armed &= fenced.is_none() || state.machine.lease().map(|(_, lease)| lease.sent) != fenced;
        state.is_demoting = true;
    }

    /// Stops reporting the host as active, since `demote` may take long.
    pub fn announce_demotion(&mut self, state: &mut State) {
        if self.report.state == Condition::Active {
            self.set(Condition::Starting, Some("it is being demoted"));
            self.publish(state);
        }
    }

    /// Notes that `demote` has failed on a service that may be on.
    pub fn begin_fence(&mut self, state: &mut State, error: &RoundError) {
        assert!(state.is_demoting && state.is_armed, "only a service that this agent has promoted is fenced");
        self.log(format!("{error}; fencing"));
        state.fences += 1;
    }

    pub fn end_demote(&mut self, state: &mut State, is_off: bool) {
        assert!(state.is_demoting, "a demotion has begun");
        state.is_demoting = false;
        if is_off {
            state.machine.demoted();
            self.is_adopted_writer = false;
            state.is_armed = false;
        }
    }

    /// Prepares the goodbye. Its position is final only if the service has answered and has lost nothing, or was never on.
    pub fn release(&mut self, state: &mut State, probe: Option<&Probe>) {
        assert!(!state.is_armed, "the service is off before the goodbye");
        if let Some(probe) = probe.filter(|probe| !probe.position.lacks(&state.draft.position)) {
            state.draft.position = probe.position.clone();
            state.draft.is_final = true;
        }
        state.draft.is_final |= self.unused_term == Some(state.draft.number);
        state.draft.is_released = true;
        self.notices.push(Notice::WakeSession);
    }
}

/// The standby.
impl Planner<'_> {
    /// Whether another host is known to be the active holder.
    pub fn has_holder(&self, at: Situation) -> Result<bool, RoundError> {
        match &self.view.unknown {
            Some(why) => Err(RoundError::Znodes(why.clone())),
            None => Ok(self.view.active().is_some_and(|term| term.host != self.name) && at.has_quorum()),
        }
    }

    /// Whether this host may have another history than the last holder. That can also be so when it comes back to a free role.
    pub fn is_stranger(&self) -> bool {
        let is_awaited = |term: &Term| term.recovery.as_ref().is_some_and(|recovery| recovery.awaited.contains(self.name));
        let is_listed = |term: &Term| term.host == self.name || term.in_step.contains_key(self.name) || is_awaited(term);
        let is_unlisted = self.view.term.as_ref().is_some_and(|term| !is_listed(term));
        is_unlisted && self.memory.followed_at.is_none()
    }

    pub fn set_divergence(&mut self, divergence: Option<String>) {
        self.divergence = divergence;
    }

    /// What must be done to replicate from the active holder.
    pub fn begin_repair(&mut self, state: &mut State, now: Moment, probe: &Probe) -> Option<Repair> {
        assert!(self.view.active().is_some_and(|term| term.host != self.name), "data comes only from another host that is active");
        let asked = self.view.asked(Action::Rebuild).filter(|request| request.host == self.name).map(|request| request.id);
        let is_asked = asked.is_some() && asked != self.rebuild_request;
        let needs_copy = self.divergence.is_some() || probe.needs_copy;
        self.probation.take_if(|(term, until)| *term != self.view.number() || (!needs_copy && now >= *until));
        let is_due = needs_copy && self.role.rebuilds_itself && !self.view.is_paused && now >= self.rebuild_at && self.probation.is_none();
        // The session's thread may have learned more during this round.
        let is_current = state.known.is_shown_by(&self.view) && state.view.unknown.is_none();
        if is_current && (is_asked || self.divergence.is_none()) {
            state.known.is_passed_over = false;
        }
        if is_current && (is_asked || (is_due && !state.known.is_passed_over)) {
            self.rebuild_request = asked;
            self.report.lag = None;
            self.set(Condition::Rebuilding, self.divergence.clone().as_deref());
            self.publish(state);
            Some(Repair::Rebuild { is_asked })
        } else if self.divergence.is_some() {
            None
        } else if self.must_follow(now, probe) {
            Some(Repair::Follow)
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
            // An operator who pauses a role may have stopped replication on purpose.
            _ => self.memory.followed_at.is_none_or(|at| !self.view.is_paused && now >= at + self.role.timeout),
        }
    }

    /// A rebuild has made a copy.
    pub fn copied(&mut self, now: Moment) {
        self.probation = Some((self.view.number(), now + REBUILD_PAUSE_MAX));
    }

    /// After a repair that has succeeded, the next round begins at once.
    pub fn end_repair(&mut self, state: &mut State, now: Moment, repair: Repair, has_succeeded: bool) {
        match repair {
            Repair::Rebuild { .. } => {
                self.report.reason = None;
                self.report.rebuilt = self.rebuild_request.unwrap_or_default();
                self.rebuild_pause = if has_succeeded { self.role.timeout } else { (2 * self.rebuild_pause).min(REBUILD_PAUSE_MAX) };
                self.rebuild_at = now + self.rebuild_pause;
                self.memory = TermMemory::default();
            }
            Repair::Follow if has_succeeded => self.memory.followed_at = Some(now),
            Repair::Follow => {}
        }
        if has_succeeded {
            self.hurry_until = now + self.role.timeout / 6;
            state.is_woken = true;
        }
    }

    /// Sets the standby's lag and condition, and decides whether it takes the role now.
    pub fn assess(&mut self, state: &State, at: Situation, step: Step, probe: &Probe) -> Option<Bid> {
        self.report.lag = match (&probe.replication, self.view.term.as_ref().filter(|_| self.divergence.is_none())) {
            (Replication::Lag(lag), Some(_)) => Some(*lag),
            (Replication::From(source), Some(term)) if term.address.as_ref() == Some(source) => {
                self.memory.lag.measure(at.now, &probe.position, &term.position)
            }
            _ => None,
        };
        self.backoff.take_if(|(until, _)| at.now >= *until);
        let obstacle = succession::obstacle(self.role, &self.view, self.name, &self.report).map(|why| format!("{why}{}", probe.remark));
        match (self.divergence.clone(), self.backoff.clone()) {
            (Some(what), _) if state.known.is_passed_over => self.set(Condition::Diverged, Some(&(what + PASSED_OVER))),
            (Some(what), _) if self.role.rebuilds_itself && self.probation.is_some() => {
                self.set(Condition::Diverged, Some(&(what + FUTILE)));
            }
            (Some(what), _) => self.set(Condition::Diverged, Some(&what)),
            (_, Some((_, why))) => self.set(Condition::Failed, Some(&why)),
            _ if at.is_leaving => self.set(Condition::Standby, Some("its agent stops")),
            _ => self.set(Condition::Standby, obstacle.as_deref()),
        }
        let accepts_loss = self.view.asked(Action::AcceptLoss).is_some_and(|request| request.host == self.name) && self.backoff.is_none();
        let turn_at = state.machine.claim_at().map(|free| free + succession::courtesy(self.role, &self.view, self.name, &self.report));
        let is_wanted = accepts_loss || (self.report.is_ready() && turn_at.is_some_and(|turn| at.now >= turn));
        (step == Step::Claim && is_wanted && at.has_quorum()).then_some(Bid { accepts_loss })
    }

    /// Leaves a term for the session's thread to begin, unless the service has restarted since it was assessed. `prepared` is the probe
    /// after it has applied all that it had received, and `since_ms` the time of day.
    pub fn claim(&mut self, state: &mut State, bid: &Bid, prepared: Probe, since_ms: u64) {
        assert!(
            bid.accepts_loss || (self.report.is_ready() && self.divergence.is_none()),
            "only an operator promotes a host that is not ready"
        );
        if prepared.instance != self.report.instance {
            return;
        }
        let last = self.view.term.as_ref();
        // Without `peers` there may be hosts that this one has never seen.
        let is_unsure = |recovery| self.role.peers.is_empty() || succession::unheard(self.role, &self.view, self.name, recovery).is_some();
        let has_gap = last.and_then(|term| term.recovery.as_ref()).is_some_and(is_unsure);
        // The zxid of the claim will be above the stamp.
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
            origin: prepared.origin,
            start: prepared.position.clone(),
            position: prepared.position,
            ..Term::default()
        };
        if let Some(last) = last {
            term.changes = if last.changes.is_empty() { vec![last.as_change(None)] } else { last.changes.clone() };
        }
        term.changes.push(term.as_change(Some(self.cause(bid))));
        term.changes.drain(..term.changes.len().saturating_sub(CHANGES_MAX));
        self.unused_term = Some(term.number).filter(|_| !self.is_adopted_writer);
        state.claim = Some((self.stamp, term));
        self.notices.push(Notice::WakeSession);
    }

    fn cause(&self, bid: &Bid) -> Cause {
        match &self.view.term {
            Some(last) if last.recovery.is_some() && bid.accepts_loss => Cause::RecoveryWithLoss,
            Some(last) if last.recovery.is_some() => Cause::Recovery,
            _ if bid.accepts_loss => Cause::AcceptLoss,
            None => Cause::First,
            Some(last) if last.host == self.name => Cause::Return,
            Some(last) if last.successor.is_some() => Cause::Switch,
            Some(_) => Cause::Failover,
        }
    }
}
