//! The worker thread controls one local service, such as a database. The thread carries out `planner`'s decisions: it calls the service,
//! and writes the master's lease to a file for the watchdog process.
//!
//! Service calls run with the state unlocked, and are cancelled when the lease expires, so that they delay neither renewal nor demotion.

use std::path::Path;

use tracing::Level;

use super::planner::{Effect, Planner, Repair, RoundError, Situation, Task};
use super::rule::Step;
use super::{Candidacy, State, guard};
use crate::config::Config;
use crate::records::Condition;
use crate::records::lease::Lease;
use crate::records::names::public_line;
use crate::records::reason::Reason;
use crate::service::{Call, Probe, Replication, Service};
use crate::system::clock::Moment;

/// The worker's interface to the rest of the agent. Tests implement it with a simulated clock.
pub(crate) trait WorkerContext {
    /// Returns the current time, the agent's lease, and whether the agent is stepping down before an exit or reload. Must not lock
    /// `Candidacy::state`, because the caller may already hold that lock.
    fn situation(&self) -> Situation;
    /// Returns the wall-clock time in ms since 1970.
    fn unix_ms(&self) -> u64;
    fn is_stopping(&self) -> bool;
    fn run_dir(&self) -> &Path;
    fn log(&self, level: Level, line: &str);
    fn set_problem(&self, part: &str, problem: Option<String>);
    fn wake_session(&self);
    /// Rewrites the file from which `paddock agent may-serve` learns whether this host may serve clients.
    fn save_answers(&self);
}

/// Runs the loop that checks a local service's health, and promotes it to master or demotes it, until the agent stops.
pub(crate) fn run(agent: &dyn WorkerContext, config: &Config, candidacy: &Candidacy, service: Box<dyn Service>) {
    let planner = Planner::new(&candidacy.role, &config.name, config.site.clone());
    let mut worker = Worker { agent, candidacy, service, planner };
    while !agent.is_stopping() {
        if !worker.round() {
            continue;
        }
        let mut state = candidacy.state.lock();
        let now = Moment::now();
        let pause = worker.planner.next_round_at(&state, now).since(now);
        if !state.is_woken {
            candidacy.woken.wait_for(&mut state, pause);
        }
    }
}

pub(super) struct Worker<'a> {
    pub agent: &'a dyn WorkerContext,
    pub candidacy: &'a Candidacy,
    pub service: Box<dyn Service>,
    pub planner: Planner<'a>,
}

fn next_step(agent: &dyn WorkerContext, candidacy: &Candidacy) -> Step {
    candidacy.state.lock().machine.step(agent.situation().now)
}

impl<'a> Worker<'a> {
    /// Demotes the service, or checks its health and acts on the result. Returns whether the worker may sleep before the next call.
    pub(crate) fn round(&mut self) -> bool {
        let step = self.decide(Planner::begin_round);
        let result = if step == Step::Demote { self.demote() } else { self.probe_and_act(step) };
        // The service call may have been cancelled, so its error must not be reported as a service failure.
        if self.agent.is_stopping() || (step != Step::Demote && next_step(self.agent, self.candidacy) == Step::Demote) {
            return false;
        }
        if let Err(error) = &result {
            self.decide(|planner, state, _| planner.fail(state, error));
        }
        self.decide(|planner, state, _| planner.publish(state));
        let next = next_step(self.agent, self.candidacy);
        let may_sleep = next == step || (result.is_err() && next != Step::Demote);
        if may_sleep {
            let problem = self.service.login_problem(&Call { term: self.planner.view().term.as_ref(), ..Call::PLAIN });
            self.agent.set_problem(&format!("login of {}", self.candidacy.role.name), problem);
        }
        may_sleep
    }

    /// Runs a planner step. The clock is read after locking the state, so that the time is never older than the state.
    fn decide<T>(&mut self, decision: impl FnOnce(&mut Planner<'a>, &mut State, Situation) -> T) -> T {
        let mut state = self.candidacy.state.lock();
        let result = decision(&mut self.planner, &mut state, self.agent.situation());
        state.assert_invariants();
        drop(state);
        self.apply_effects();
        result
    }

    /// Runs a planner step, and then writes the current lease to the file that the watchdog process reads.
    fn decide_and_save(&mut self, decision: impl FnOnce(&mut Planner<'a>, &mut State)) {
        self.candidacy.change(|state| decision(&mut self.planner, state));
        self.apply_effects();
    }

    fn apply_effects(&mut self) {
        for notice in self.planner.take_effects() {
            match notice {
                Effect::Log(level, text) => self.agent.log(level, &format!("role {}: {text}", self.candidacy.role.name)),
                Effect::WakeSession => self.agent.wake_session(),
            }
        }
    }

    /// Runs `work` on the service once, and aborts it if `cancelled` returns true. If `work` runs an operator's hook command, the hook's
    /// process group is saved first, so that the watchdog process can kill the hook.
    fn call_until<T>(
        &mut self,
        cancelled: &dyn Fn() -> bool,
        work: impl FnOnce(&mut dyn Service, &Call<'_>) -> Result<T, String>,
    ) -> Result<T, RoundError> {
        let agent = self.agent;
        let candidacy = self.candidacy;
        let view = self.planner.view();
        let token = candidacy.state.lock().guarded_lease().map(|(token, _)| token).or(view.token);
        let note_group = |group| candidacy.change(|state| state.hook = group);
        let progress = |text: &str| {
            let report = &mut candidacy.state.lock().report;
            if matches!(report.state, Condition::Rebuilding | Condition::Standby) {
                report.set_reason(Some(Reason::other(text)));
                agent.wake_session();
            }
        };
        let call = Call { token, term: view.term.as_ref(), cancelled, note_group: &note_group, progress: &progress };
        work(&mut *self.service, &call).map_err(RoundError::Service)
    }

    /// Calls the service, and cancels the call if the agent stops or the service must be demoted.
    fn call<T>(&mut self, work: impl FnOnce(&mut dyn Service, &Call<'_>) -> Result<T, String>) -> Result<T, RoundError> {
        let agent = self.agent;
        let candidacy = self.candidacy;
        self.call_until(&|| agent.is_stopping() || next_step(agent, candidacy) == Step::Demote, work)
    }

    fn demote(&mut self) -> Result<(), RoundError> {
        let agent = self.agent;
        let candidacy = self.candidacy;
        let fenced = guard::fenced(agent.run_dir(), &candidacy.role.name);
        self.decide_and_save(|planner, state| planner.begin_demote(state, fenced));
        agent.save_answers();
        self.decide(Planner::announce_demotion);
        // Read the lease again for each check, because renewals during the demotion postpone the fencing deadline.
        let is_over = |(_, lease): (i64, Lease)| agent.situation().now >= lease.fence_at();
        let is_late = || candidacy.state.lock().guarded_lease().is_some_and(is_over);
        let mut result = Err(RoundError::TooLate);
        if !is_late() {
            result = self.call_until(&|| is_late() || agent.is_stopping(), |service, call| service.demote(call));
        }
        if let Some(error) = result.as_ref().err().filter(|_| candidacy.is_guarded() && !agent.is_stopping()) {
            if self.service.is_locked_out() && !is_late() {
                // No other host can be promoted while this one renews its lease, and the role is not released before the service is off.
                // If renewals stop, the service is fenced at the usual deadline.
                result = Err(RoundError::LockedOut(error.to_string()));
            } else {
                self.decide(|planner, state, _| planner.begin_fence(state, error));
                result = self.call_until(&|| false, |service, call| service.fence(&Call { note_group: &|_| (), ..*call }));
            }
        }
        self.decide_and_save(|planner, state| planner.end_demote(state, result.is_ok()));
        result
    }

    /// Checks the service's health, and then steps down as master, promotes the service, or continues as master or standby.
    fn probe_and_act(&mut self, step: Step) -> Result<(), RoundError> {
        let probe = self.call(|service, call| service.probe(call));
        let answer = probe.as_ref().ok();
        if let Some(probe) = answer {
            self.candidacy.state.lock().rebuild_faults.has_uncopied_tables = probe.has_uncopied_tables;
            self.agent.set_problem(&format!("service of {}", self.candidacy.role.name), probe.warning.clone());
        }
        self.agent.set_problem(&format!("configuration of {}", self.candidacy.role.name), self.planner.lossless_mismatch());
        self.agent.set_problem(&format!("standby of {}", self.candidacy.role.name), self.planner.missing_peer());
        self.agent.set_problem(&format!("site of {}", self.candidacy.role.name), self.planner.site_problem());
        match self.decide(|planner, state, at| planner.choose(state, at, step, answer)) {
            Task::Idle => probe.map(drop),
            Task::Release => {
                self.decide(|planner, state, _| planner.release(state, answer));
                probe.map(drop)
            }
            Task::Promote => self.promote(&probe?),
            Task::Lead => self.lead(&probe?),
            Task::StandBy => self.stand_by(step, &probe?),
        }
    }

    fn promote(&mut self, probe: &Probe) -> Result<(), RoundError> {
        let candidacy = self.candidacy;
        let begun = self.decide(|planner, state, at| {
            let grant = planner.begin_promote(state, at.now, probe, guard::is_acting(&candidacy.lease_file))?;
            Ok(grant.map(|grant| (grant, candidacy.save(state).map_err(RoundError::Guard))))
        });
        let Some((grant, saved)) = begun? else { return Ok(()) };
        let result = saved.and_then(|()| self.call(|service, call| service.promote(call, grant.lease, grant.is_synchronous)));
        self.planner.end_promote(result.is_err() && self.service.has_stayed_off());
        match &result {
            Ok(()) => self.decide_and_save(|planner, state| planner.promoted(state, grant.token)),
            Err(error) => self.decide(|planner, state, at| planner.promotion_failed(state, at.now, error)),
        }
        result
    }

    fn lead(&mut self, probe: &Probe) -> Result<(), RoundError> {
        let Some(grant) = self.decide(|planner, state, at| planner.lead(state, at.now, probe)) else { return Ok(()) };
        self.call(|service, call| service.renew(call, grant.lease, grant.is_synchronous))
    }

    fn stand_by(&mut self, step: Step, probe: &Probe) -> Result<(), RoundError> {
        let has_holder = self.planner.has_holder(self.agent.situation())?;
        if self.service.compares_positions() || self.planner.needs_divergence_check() {
            let errant = self.call(|service, call| service.divergence(call, probe))?;
            if !errant.needs_mend {
                self.agent.set_problem(&format!("mend of {}", self.candidacy.role.name), None);
            }
            let is_diverged = errant.divergence.is_some();
            self.decide(|planner, _, at| planner.set_errant(at.now, errant));
            // Mend before reporting a divergence, because the master would stop counting this host as in sync.
            if self.decide(|planner, state, at| planner.begin_mend(state, at, has_holder)) && self.mend(has_holder) && is_diverged {
                return Ok(());
            }
        }
        if has_holder && let Some(repair) = self.decide(|planner, state, at| planner.begin_repair(state, at.now, probe)) {
            return self.repair(repair);
        }
        let intent = self.decide(|planner, state, at| planner.assess(state, at, step, probe));
        if let Some(samples) = self.planner.lag_samples().filter(|_| matches!(probe.replication, Replication::From(_))) {
            // Without the file, a restarted agent merely has to measure the lag again.
            let _ = self.candidacy.lag_file.write(&samples);
        }
        let Some(intent) = intent else {
            let must_catch_up = self.decide(|planner, state, at| planner.must_catch_up(state, at));
            return if must_catch_up { self.call(|service, call| service.catch_up(call)) } else { Ok(()) };
        };
        // Replace the failure of an earlier attempt, so that `prepare` can report its progress.
        self.decide(|planner, state, _| planner.publish(state));
        if intent.has_regressed {
            self.service.note_regression();
        }
        let prepared = self.call(|service, call| service.prepare(call, intent.accepts_loss))?;
        let since_ms = self.agent.unix_ms();
        self.decide(|planner, state, _| planner.claim(state, &intent, prepared, since_ms));
        Ok(())
    }

    /// Tries to reconcile this standby's errant transactions, which the master lacks, without copying data. Returns true on success.
    fn mend(&mut self, has_holder: bool) -> bool {
        let result = self.call(|service, call| service.mend(call, has_holder));
        self.agent.set_problem(&format!("mend of {}", self.candidacy.role.name), result.as_ref().err().map(ToString::to_string));
        self.decide(|planner, state, at| planner.end_mend(state, at.now, result.as_ref().ok().cloned()));
        result.is_ok()
    }

    fn repair(&mut self, repair: Repair) -> Result<(), RoundError> {
        let result = match repair {
            Repair::Follow => self.call(|service, call| service.follow(call)),
            Repair::Rebuild => {
                let result = self.call(|service, call| service.rebuild(call));
                if result.is_ok() {
                    self.decide(|planner, _, at| planner.copied(at.now));
                }
                let error = result.as_ref().err().map(ToString::to_string);
                self.candidacy.state.lock().rebuild_faults.error = error.as_deref().map(public_line);
                self.agent.set_problem(&format!("rebuild of {}", self.candidacy.role.name), error);
                result
            }
        };
        self.decide(|planner, state, at| planner.end_repair(state, at.now, repair, result.is_ok()));
        result
    }
}
