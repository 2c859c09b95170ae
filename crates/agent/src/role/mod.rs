//! Runs this host's part in electing the master of a service, such as a database. The right to be that master is called a role, and each
//! period in which one host holds the role is a term. The submodules are split by thread and by layer:
//!
//! ```text
//!                                session thread            worker thread
//!   input and output             writes                    worker
//!   decisions                    state, with known_term    planner, with succession, sites, switchover, standbys and lag
//!   timing of the lease                         rule
//! ```
//!
//! The two lower layers must stay pure, so that tests can simulate them: they take the time as an argument, and use no lock, file or
//! socket. The two threads communicate through a [`Candidacy`], so that a slow service cannot delay a lease renewal, and a slow ensemble
//! cannot delay a demotion. A third thread writes `term_file`. If the whole agent fails, the `guard` process turns the service off.

mod group;
pub(crate) mod guard;
mod known_term;
mod lag;
mod planner;
mod rule;
mod sites;
mod standbys;
mod state;
mod succession;
pub(crate) mod switchover;
mod term_file;
pub(crate) mod worker;
mod writes;

use std::path::Path;

use parking_lot::{Condvar, Mutex};

use crate::config::role::Role;
use crate::records::reason::Reason;
use crate::service::guard_state::GuardState;
use crate::system::log::warn;
use crate::system::slot::SharedFile;
pub(crate) use planner::Situation;
use rule::{Machine, Phase};
pub(crate) use state::State;
use term_file::TermFile;
use worker::WorkerContext;
pub(crate) use writes::RenewalWrite;

pub(crate) struct Candidacy {
    pub role: Role,
    pub state: Mutex<State>,
    /// A random id that distinguishes this agent's watchdog process from one that a previous agent left running.
    pub guard_id: u32,
    woken: Condvar,
    lease_file: SharedFile,
    /// Passes a standby's lag samples on to a restarted agent, together with the fencing token of the master that they describe.
    lag_file: SharedFile,
    /// Wakes the thread that saves the record of the latest master to disk. Signalled after each read of the role's znodes.
    observed: Condvar,
    term_file: Mutex<TermFile>,
}

impl Candidacy {
    /// Loads this host's state in the election of a service's master, including the lease of a previous agent process.
    /// The host remains master only if that process's session was resumed too.
    pub(crate) fn open(role: &Role, dir: &Path, run_dir: &Path, is_resumed: bool) -> Result<Self, String> {
        let path = GuardState::path(run_dir, &role.name);
        let mut state = State::default();
        if let Some(guard_state) = GuardState::read(&path) {
            guard_state.kill_hook();
            state.machine = Machine::resumed(guard_state.token, guard_state.lease, guard_state.is_on && is_resumed);
            state.is_guarded = true;
        }
        let lease_file = SharedFile::open(&path, 0o600)?;
        let lag_path = run_dir.join(format!("{}.lag", role.name));
        state.inherited_lag = SharedFile::read(&lag_path);
        let (term_file, known) = TermFile::open(dir, &role.name);
        state.known = known.inspect_err(|why| warn(format_args!("role {}: {why}", role.name))).unwrap_or_default();
        state.saved = state.known.clone();
        Ok(Self {
            role: role.clone(),
            state: Mutex::new(state),
            guard_id: fastrand::u32(..),
            woken: Condvar::new(),
            lease_file,
            lag_file: SharedFile::open(&lag_path, 0o600)?,
            observed: Condvar::new(),
            term_file: Mutex::new(term_file),
        })
    }

    /// Saves the record of the latest known master to disk whenever the record changes. Runs on a dedicated thread, so that a slow disk
    /// cannot delay lease renewals.
    pub(crate) fn keep_term_file(&self, agent: &dyn WorkerContext) -> ! {
        loop {
            self.observed.wait_while(&mut self.state.lock(), |state| state.known == state.saved);
            agent.set_problem(&format!("term of {}", self.role.name), self.save_term().err());
        }
    }

    /// Saves the record of the latest master to disk. A promotion waits for the save, so the record is marked as saved even on error.
    /// Otherwise an unwritable disk would prevent a failover.
    fn save_term(&self) -> Result<(), String> {
        let known = self.state.lock().known.clone();
        let result = self.term_file.lock().save(&known);
        let last_held = known.last_held;
        let old = std::mem::replace(&mut self.state.lock().saved, known);
        if old.last_held != last_held {
            self.wake();
        }
        result
    }

    pub(crate) fn wake(&self) {
        self.state.lock().is_woken = true;
        self.woken.notify_one();
    }

    /// Whether the local service may be running as master: this agent has started a promotion, and has not confirmed a demotion since.
    pub(crate) fn is_guarded(&self) -> bool {
        self.state.lock().is_guarded
    }

    /// Whether the active master lists `host` as an in-sync standby.
    pub(crate) fn is_in_sync(&self, host: &str) -> bool {
        self.state.lock().view.active().is_some_and(|term| term.in_step.contains_key(host))
    }

    /// Writes the current lease to a file, from which the watchdog process learns when it must stop the service.
    fn save(&self, state: &State) -> Result<(), String> {
        state.assert_invariants();
        let guard_state = state.guarded_lease().map(|(token, lease)| GuardState {
            guard_id: self.guard_id,
            token,
            lease,
            is_on: state.machine.phase() == Phase::On,
            is_demoting: state.is_demoting,
            hook: state.hook,
        });
        self.lease_file.write(&guard_state)
    }

    /// Applies `change`, and writes the lease to the watchdog process's file. If the write fails, this host steps down as master, because
    /// the watchdog will stop the service when the old lease expires.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state);
        if let Err(why) = self.save(&state) {
            state.machine.resign();
            state.report.set_reason(Some(Reason::other(why)));
        }
        result
    }
}

#[cfg(test)]
mod busy_tests;
#[cfg(test)]
mod everyday_tests;
#[cfg(test)]
mod fake;
#[cfg(test)]
mod group_tests;
#[cfg(test)]
mod lossless_tests;
#[cfg(test)]
mod maintenance_tests;
#[cfg(test)]
mod recovery_tests;
#[cfg(test)]
mod rule_tests;
#[cfg(test)]
mod site_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod worker_tests;
