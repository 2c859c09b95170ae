//! Gives the worker thread of a role access to the running agent.

use std::path::Path;

use tracing::Level;

use super::{Agent, answers};
use crate::role::Situation;
use crate::role::worker::WorkerContext;
use crate::system::clock::Moment;
use crate::system::log::log_at;

impl WorkerContext for Agent {
    fn situation(&self) -> Situation {
        Situation { quorum: self.view().lease, is_leaving: self.is_leaving(), now: Moment::now() }
    }

    fn unix_ms(&self) -> u64 {
        Moment::now().unix_ms().unsigned_abs()
    }

    fn is_stopping(&self) -> bool {
        Agent::is_stopping(self)
    }

    fn run_dir(&self) -> &Path {
        &self.config.run_dir
    }

    fn log(&self, level: Level, line: &str) {
        log_at(level, line);
    }

    fn set_problem(&self, part: &str, problem: Option<String>) {
        Agent::set_problem(self, part, problem);
    }

    fn wake_session(&self) {
        self.wake();
    }

    fn save_answers(&self) {
        answers::save(self);
    }
}
