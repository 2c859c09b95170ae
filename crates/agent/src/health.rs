//! Runs the `check` commands of `[serve.NAME]` tables, each on its own thread.
//!
//! A check runs whether or not the host is permitted to serve, so that the readiness of a standby site is known. The verdicts are saved in
//! the run directory, so that a restart of the agent neither removes a healthy host from service nor returns a failing one to it.

use std::collections::BTreeMap;
use std::thread;

use parking_lot::Mutex;

use crate::agent::Agent;
use crate::config::{Config, ServiceCheck};
use crate::output::render::pause;
use crate::system::clock::Moment;
use crate::system::process::{self, Output};
use crate::system::slot::SharedFile;

const FILE: &str = "health";

/// The result of a check, which changes only after several runs in a row disagree with it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CheckVerdict {
    pub is_healthy: bool,
    /// The number of consecutive runs that disagree with `is_healthy`.
    streak: u64,
}

impl CheckVerdict {
    pub fn new(is_healthy: bool) -> Self {
        Self { is_healthy, streak: 0 }
    }

    pub fn record(&mut self, check: &ServiceCheck, has_passed: bool) {
        self.streak = if has_passed == self.is_healthy { 0 } else { self.streak + 1 };
        if self.streak >= if has_passed { check.rise } else { check.fall } {
            *self = Self::new(has_passed);
        }
    }
}

/// The verdicts of this host's checks.
pub(crate) struct ServiceHealth {
    verdicts: Mutex<BTreeMap<String, CheckVerdict>>,
    file: SharedFile,
}

impl ServiceHealth {
    /// Continues with the previous agent's verdicts if its session is resumed. Otherwise each service is unhealthy until its first pass.
    pub fn open(config: &Config, is_resumed: bool) -> Result<Self, String> {
        let path = config.run_dir.join(FILE);
        let saved: BTreeMap<String, bool> = SharedFile::read(&path).unwrap_or_default();
        let mut verdicts = BTreeMap::new();
        for (name, check) in config.serves.iter().filter_map(|(name, rules)| Some((name, rules.check.as_ref()?))) {
            let resumed = CheckVerdict::new(saved.get(name).copied().unwrap_or(true));
            verdicts.insert(name.clone(), if is_resumed { resumed } else { CheckVerdict { is_healthy: false, streak: check.rise - 1 } });
        }
        let health = Self { verdicts: Mutex::new(verdicts), file: SharedFile::open(&path, 0o600)? };
        health.save().map(|()| health)
    }

    /// A service without a check is always healthy.
    pub fn is_healthy(&self, name: &str) -> bool {
        self.verdicts.lock().get(name).is_none_or(|verdict| verdict.is_healthy)
    }

    /// Whether a service is unhealthy, or has failed its last check and may be about to become unhealthy.
    pub fn has_failure(&self) -> bool {
        self.verdicts.lock().values().any(|verdict| !verdict.is_healthy || verdict.streak > 0)
    }

    fn save(&self) -> Result<(), String> {
        self.file.write(&self.verdicts.lock().iter().map(|(name, verdict)| (name, verdict.is_healthy)).collect::<BTreeMap<_, _>>())
    }
}

/// Runs the check of the service `name` until the agent stops.
pub(crate) fn run(agent: &Agent, name: &str, check: &ServiceCheck) {
    let config = &agent.config;
    let part = format!("check of {name}");
    let own = thread::current();
    agent.on_change(Box::new(move || own.unpark()));
    loop {
        let began = Moment::now();
        let mut command = check.program.command();
        command.env("PADDOCK_SERVICE", name).env("PADDOCK_NAME", &config.name).env("PADDOCK_SITE", config.site.as_deref().unwrap_or(""));
        let result = process::run_check(&mut command, check.timeout, &|| agent.is_stopping()).and_then(Output::success);
        if agent.is_stopping() {
            return;
        }
        let was_healthy = agent.health.is_healthy(name);
        agent.health.verdicts.lock().entry(name.to_owned()).and_modify(|verdict| verdict.record(check, result.is_ok()));
        let is_healthy = agent.health.is_healthy(name);
        if is_healthy != was_healthy {
            agent.set_problem(FILE, agent.health.save().err());
            agent.wake();
        }
        // Only the first error is reported, because an output that differs at each run would flood the log and the ensemble.
        if is_healthy || !agent.has_problem(&part) {
            agent.set_problem(&part, result.err().filter(|_| !is_healthy));
        }
        pause(began + check.interval, &|| agent.is_stopping());
    }
}
