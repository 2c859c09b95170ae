//! Remembers the rendered files whose `reload` command is failing, so that clients can avoid a host whose application uses an old file.
//!
//! The failures are saved in the run directory, so that a restart of the agent does not return such a host to service.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::config::{Config, Serve};
use crate::system::clock::Moment;
use crate::system::slot::SharedFile;

const FILE: &str = "failed-reloads";
/// How long a failure must last to count. This covers the first retry. It also lets hosts that fail together learn of each other's failures
/// before any of them leaves service.
const PATIENCE: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize)]
struct ReloadFailure {
    since: Moment,
    /// The roles that the file's template has looked up.
    roles: BTreeSet<String>,
}

impl ReloadFailure {
    fn affects(&self, rules: &Serve) -> bool {
        rules.needs.iter().any(|role| self.roles.contains(role))
    }
}

pub(crate) struct FailedReloads {
    /// The failures by the path of the rendered file.
    failures: Mutex<BTreeMap<String, ReloadFailure>>,
    file: SharedFile,
}

impl FailedReloads {
    pub(crate) fn open(config: &Config) -> Result<Self, String> {
        let path = config.run_dir.join(FILE);
        let mut failures: BTreeMap<String, ReloadFailure> = SharedFile::read(&path).unwrap_or_default();
        let reloaded = || config.outputs.renders.iter().filter(|render| render.target.reload.is_some());
        failures.retain(|file, _| reloaded().any(|render| render.target.path.to_string_lossy() == *file));
        let file = SharedFile::open(&path, 0o600)?;
        file.write(&failures).map(|()| Self { failures: Mutex::new(failures), file })
    }

    pub(crate) fn failed(&self, file: &Path, roles: &BTreeSet<String>) -> Result<(), String> {
        let mut failures = self.failures.lock();
        let new = ReloadFailure { since: Moment::now(), roles: BTreeSet::new() };
        failures.entry(file.to_string_lossy().into_owned()).or_insert(new).roles.extend(roles.iter().cloned());
        self.file.write(&*failures)
    }

    pub(crate) fn succeeded(&self, file: &Path) -> Result<(), String> {
        let mut failures = self.failures.lock();
        failures.remove(&*file.to_string_lossy()).map_or(Ok(()), |_| self.file.write(&*failures))
    }

    /// Whether the last `reload` has failed for a file that names a role which the service needs.
    pub(crate) fn affects(&self, rules: &Serve) -> bool {
        self.failed_by(rules, Moment(u64::MAX)).is_some()
    }

    /// Whether `file` is such a file.
    pub(crate) fn is_failing_for(&self, file: &Path, rules: &Serve) -> bool {
        self.failures.lock().get(&*file.to_string_lossy()).is_some_and(|failure| failure.affects(rules))
    }

    /// Returns any such file if its failure has lasted.
    pub(crate) fn lasting(&self, rules: &Serve) -> Option<String> {
        self.failed_by(rules, Moment::now())
    }

    fn failed_by(&self, rules: &Serve, moment: Moment) -> Option<String> {
        let failures = self.failures.lock();
        let mut lasting = failures.iter().filter(|(_, failure)| failure.since + PATIENCE <= moment);
        lasting.find(|(_, failure)| failure.affects(rules)).map(|(file, _)| file.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::golden_tests::assert_shared_file;

    #[test]
    fn saved_failures_keep_their_bytes() {
        let failure = ReloadFailure { since: Moment(12_386_596), roles: ["db".to_owned()].into() };
        assert_shared_file("failed-reloads", &BTreeMap::from([("/etc/site.conf".to_owned(), failure)]));
    }
}
