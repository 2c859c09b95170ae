//! The state that all threads of a running agent share.
//!
//! The session thread publishes each read of the ensemble as an immutable [`View`], so that other threads never wait for the network.

pub(crate) mod answers;
pub(crate) mod file_lease;
pub(crate) mod health;
pub(crate) mod pending_files;
mod worker_context;

use std::collections::BTreeMap;
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tracing::Level;

use crate::agent::file_lease::FileLease;
use crate::agent::health::ServiceHealth;
use crate::agent::pending_files::PendingFiles;
use crate::config::Config;
use crate::records::names::{one_line, public_line};
use crate::records::services::ServiceRoster;
use crate::records::view::View;
use crate::role::Candidacy;
use crate::system::clock::Moment;
use crate::system::log::log_at;
use crate::system::slot::SharedFile;

/// A running agent.
pub(crate) struct Agent {
    /// The configuration is immutable, because a reload replaces the whole process.
    pub config: Config,
    /// The state of each role that this host can hold, by name. A role is the right to run a service that only one host may run at a time.
    pub(crate) candidacies: BTreeMap<String, Candidacy>,
    pub(crate) reads_hosts: AtomicBool,
    pub(crate) may_serve: Mutex<SharedFile>,
    /// For each rendered file that cannot be updated, the roles whose former holder it names.
    pub(crate) outdated_files: Mutex<BTreeMap<PathBuf, Vec<String>>>,
    pub(crate) file_lease: FileLease,
    pub(crate) health: ServiceHealth,
    pub(crate) pending_files: PendingFiles,
    /// The hosts of all services. `None` unless this agent needs them and has read them.
    pub(crate) roster: Mutex<Option<Arc<ServiceRoster>>>,
    is_leaving: AtomicBool,
    is_stopping: AtomicBool,
    view: Mutex<Arc<View>>,
    problems: Mutex<BTreeMap<String, String>>,
    listeners: Mutex<Vec<Box<dyn Fn() + Send>>>,
    wake_sender: UnixDatagram,
}

impl Agent {
    /// Creates the state that the agent's threads share. `wake_sender` is a non-blocking socket that wakes the ZooKeeper session's thread.
    pub(crate) fn new(
        config: Config,
        candidacies: BTreeMap<String, Candidacy>,
        may_serve: SharedFile,
        file_lease: FileLease,
        health: ServiceHealth,
        wake_sender: UnixDatagram,
    ) -> Result<Self, String> {
        Ok(Self {
            pending_files: PendingFiles::open(&config)?,
            config,
            candidacies,
            reads_hosts: AtomicBool::new(false),
            may_serve: Mutex::new(may_serve),
            outdated_files: Mutex::default(),
            file_lease,
            health,
            roster: Mutex::default(),
            is_leaving: AtomicBool::new(false),
            is_stopping: AtomicBool::new(false),
            view: Mutex::default(),
            problems: Mutex::default(),
            listeners: Mutex::default(),
            wake_sender,
        })
    }

    /// Returns the status of all services and hosts as last read from the ensemble. The data may be stale, which [`View::is_fresh`]
    /// detects.
    pub(crate) fn view(&self) -> Arc<View> {
        Arc::clone(&self.view.lock())
    }

    /// Makes the session thread also read the status that each agent publishes under `ROOT/hosts`, so that [`Self::view`] includes it.
    pub(crate) fn read_hosts(&self) {
        self.reads_hosts.store(true, Ordering::Relaxed);
    }

    /// Whether this agent needs to know the hosts of all services. A healthy host of a service does not, so that a change on one host is
    /// not read by all the others.
    pub(crate) fn needs_roster(&self) -> bool {
        self.reads_hosts.load(Ordering::Relaxed) || !self.candidacies.is_empty() || self.may_leave_service()
    }

    /// Whether a check fails or a file is outdated, so that it depends on the other hosts whether this one is in service.
    pub(crate) fn may_leave_service(&self) -> bool {
        self.health.has_failure()
            || self.config.serves.values().any(|rules| self.pending_files.is_reload_failing(rules) || !self.pending_files.is_current())
    }

    pub(crate) fn roster(&self) -> Option<Arc<ServiceRoster>> {
        self.roster.lock().clone()
    }

    /// Calls `listener` when a service's master changes, when a host publishes a new status, and when the agent regains its lease from the
    /// ensemble. A lease expiry alone triggers no call. The listener runs on the ZooKeeper session's thread and must not block.
    pub(crate) fn on_change(&self, listener: Box<dyn Fn() + Send>) {
        self.listeners.lock().push(listener);
    }

    pub(crate) fn publish(&self, view: View) {
        let view = Arc::new(view);
        let now = Moment::now();
        let old = std::mem::replace(&mut *self.view.lock(), Arc::clone(&view));
        let is_changed = old.is_fresh(now) != view.is_fresh(now)
            || old.hosts != view.hosts
            || old.roles.keys().ne(view.roles.keys())
            || old.roles.values().zip(view.roles.values()).any(|(old, new)| new.differs(old));
        if is_changed {
            self.listeners.lock().iter().for_each(|listener| listener());
        }
        if is_changed || old.lease != view.lease {
            self.candidacies.values().for_each(Candidacy::wake);
        }
    }

    /// Sets or clears the problem of the component named `part`. Changes are logged, and appear in `status`, `/state` and `/metrics`.
    pub(crate) fn set_problem(&self, part: &str, problem: Option<String>) {
        let old = match &problem {
            Some(text) => self.problems.lock().insert(part.to_owned(), text.clone()),
            None => self.problems.lock().remove(part),
        };
        if old.as_deref().map(one_line) != problem.as_deref().map(one_line) {
            let level = if problem.is_some() { Level::WARN } else { Level::INFO };
            log_at(level, format_args!("{part}: {}", problem.as_deref().unwrap_or("the problem is resolved")));
            self.wake();
        }
    }

    pub(crate) fn has_problem(&self, part: &str) -> bool {
        self.problems.lock().contains_key(part)
    }

    pub(crate) fn problems(&self) -> Vec<String> {
        self.problems.lock().iter().map(|(part, text)| format!("{part}: {}", public_line(text))).collect()
    }

    /// Whether the process is about to exit or reload. Threads must then kill their child processes and return.
    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::SeqCst)
    }

    /// Starts to demote every service for which this host is master, so that other hosts can take over.
    pub(crate) fn leave(&self) {
        self.is_leaving.store(true, Ordering::SeqCst);
        for candidacy in self.candidacies.values() {
            candidacy.state.lock().machine.resign();
            candidacy.wake();
        }
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.is_leaving.load(Ordering::SeqCst)
    }

    pub(crate) fn stop(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        self.listeners.lock().iter().for_each(|listener| listener());
        self.candidacies.values().for_each(Candidacy::wake);
        self.wake();
    }

    /// Wakes the session thread, so that it writes pending changes to the ensemble.
    pub(crate) fn wake(&self) {
        let _ = self.wake_sender.send(&[0]);
    }
}
