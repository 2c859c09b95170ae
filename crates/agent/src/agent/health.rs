//! Holds the verdicts of the `check` commands of `[serve.NAME]` tables. The verdicts are saved in the run directory, so that a restart of
//! the agent neither removes a healthy host from service nor returns a failing one to it.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::config::{Config, ServiceCheck};
use crate::system::slot::SharedFile;

pub(crate) const FILE: &str = "health";

/// The result of a check, which changes only after several runs in a row disagree with it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CheckVerdict {
    pub is_healthy: bool,
    /// The number of consecutive runs that disagree with `is_healthy`.
    streak: u64,
}

impl CheckVerdict {
    pub(crate) fn new(is_healthy: bool) -> Self {
        Self { is_healthy, streak: 0 }
    }

    pub(crate) fn record(&mut self, check: &ServiceCheck, has_passed: bool) {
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
    pub(crate) fn open(config: &Config, is_resumed: bool) -> Result<Self, String> {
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
    pub(crate) fn is_healthy(&self, name: &str) -> bool {
        self.verdicts.lock().get(name).is_none_or(|verdict| verdict.is_healthy)
    }

    /// Whether a service is unhealthy, or has failed its last check and may be about to become unhealthy.
    pub(crate) fn has_failure(&self) -> bool {
        self.verdicts.lock().values().any(|verdict| !verdict.is_healthy || verdict.streak > 0)
    }

    /// Records the result of one run of the check of the service `name`.
    pub(crate) fn record(&self, name: &str, check: &ServiceCheck, has_passed: bool) {
        self.verdicts.lock().entry(name.to_owned()).and_modify(|verdict| verdict.record(check, has_passed));
    }

    pub(crate) fn save(&self) -> Result<(), String> {
        self.file.write(&self.verdicts.lock().iter().map(|(name, verdict)| (name, verdict.is_healthy)).collect::<BTreeMap<_, _>>())
    }
}
