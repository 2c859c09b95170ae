//! Runs the `check` command of a `[serve.NAME]` table on its own thread. A check runs whether or not the host is permitted to serve, so
//! that the readiness of a standby site is known.

use std::thread;

use crate::agent::{Agent, health};
use crate::config::ServiceCheck;
use crate::system::clock::{Moment, pause};
use crate::system::process::{self, Output};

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
        agent.health.record(name, check, result.is_ok());
        let is_healthy = agent.health.is_healthy(name);
        if is_healthy != was_healthy {
            agent.set_problem(health::FILE, agent.health.save().err());
            agent.wake();
        }
        // Only the first error is reported, because an output that differs at each run would flood the log and the ensemble.
        if is_healthy || !agent.has_problem(&part) {
            agent.set_problem(&part, result.err().filter(|_| !is_healthy));
        }
        pause(began + check.interval, &|| agent.is_stopping());
    }
}
