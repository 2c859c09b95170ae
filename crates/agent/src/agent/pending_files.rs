//! Remembers since when the application has lacked the current content of each rendered file, for whatever reason: a failed rendering, a
//! full disk, or a command that fails or hangs. A failed `reload` of a file that names a role takes the host out of service sooner.
//!
//! The times are saved in the run directory, so that a restart of the agent does not return such a host to service.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::config::{Config, Serve};
use crate::system::clock::Moment;
use crate::system::slot::SharedFile;

const FILE: &str = "failed-reloads";
/// An ordinary update is over by then, and so never changes the host's report.
const REPORT_AFTER: Duration = Duration::from_secs(2);
/// Hosts that share a fault have long seen each other's reports by then.
const LEAVE_AFTER: Duration = Duration::from_secs(10);
/// How long a failure of `reload` must last to count. This covers the first retry. It also lets hosts that fail together learn of each
/// other's failures before any of them leaves service.
const RELOAD_PATIENCE: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize)]
struct PendingUpdate {
    since: Moment,
    /// The roles that the template has looked up for a content whose `reload` has failed.
    roles: BTreeSet<String>,
    /// When `reload` first failed. In a file of version 0.9.0, that is `since`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reload_failed_at: Option<Moment>,
}

impl PendingUpdate {
    fn affects(&self, rules: &Serve) -> bool {
        rules.needs.iter().any(|role| self.roles.contains(role))
    }
}

pub(crate) struct PendingFiles {
    /// The unfinished updates by the path of the rendered file.
    updates: Mutex<BTreeMap<String, PendingUpdate>>,
    file: SharedFile,
}

impl PendingFiles {
    pub(crate) fn open(config: &Config) -> Result<Self, String> {
        let path = config.run_dir.join(FILE);
        let mut updates: BTreeMap<String, PendingUpdate> = SharedFile::read(&path).unwrap_or_default();
        updates.retain(|file, update| {
            let mut targets = config.outputs.renders.iter().map(|render| &render.target);
            targets.any(|target| target.path.to_string_lossy() == *file && (target.reload.is_some() || update.roles.is_empty()))
        });
        let file = SharedFile::open(&path, 0o600)?;
        file.write(&updates).map(|()| Self { updates: Mutex::new(updates), file })
    }

    /// Records that the application lacks the content of `file`. If `reload` has just failed, `unreloaded` has the roles that it names.
    pub(crate) fn note_pending(&self, file: &Path, unreloaded: Option<&BTreeSet<String>>) -> Result<(), String> {
        let mut updates = self.updates.lock();
        let new = PendingUpdate { since: Moment::now(), roles: BTreeSet::new(), reload_failed_at: None };
        let update = updates.entry(file.to_string_lossy().into_owned()).or_insert(new);
        if let Some(roles) = unreloaded {
            if update.roles.is_empty() {
                update.reload_failed_at = Some(Moment::now());
            }
            update.roles.extend(roles.iter().cloned());
        }
        self.file.write(&*updates)
    }

    pub(crate) fn note_current(&self, file: &Path) -> Result<(), String> {
        let mut updates = self.updates.lock();
        updates.remove(&*file.to_string_lossy());
        self.file.write(&*updates)
    }

    pub(crate) fn is_current(&self) -> bool {
        self.find(|_, update| Moment::now() >= update.since + REPORT_AFTER).is_none()
    }

    /// Returns a file that has been outdated for long enough to take this host out of service.
    pub(crate) fn lasting(&self) -> Option<String> {
        self.find(|_, update| Moment::now() >= update.since + LEAVE_AFTER)
    }

    /// Whether the last `reload` has failed for a file that names a role which the service needs.
    pub(crate) fn is_reload_failing(&self, rules: &Serve) -> bool {
        self.find(|_, update| update.affects(rules)).is_some()
    }

    /// Whether `file` is such a file.
    pub(crate) fn is_reload_failing_for(&self, file: &Path, rules: &Serve) -> bool {
        self.find(|name, update| name == file.to_string_lossy() && update.affects(rules)).is_some()
    }

    /// Returns any such file if its failure has lasted.
    pub(crate) fn lasting_reload_failure(&self, rules: &Serve) -> Option<String> {
        self.find(|_, update| update.affects(rules) && Moment::now() >= update.reload_failed_at.unwrap_or(update.since) + RELOAD_PATIENCE)
    }

    fn find(&self, matches: impl Fn(&str, &PendingUpdate) -> bool) -> Option<String> {
        self.updates.lock().iter().find(|(file, update)| matches(file, update)).map(|(file, _)| file.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::golden_tests::assert_shared_file;

    #[test]
    fn saved_failures_keep_their_bytes() {
        let update = PendingUpdate { since: Moment(12_386_596), roles: ["db".to_owned()].into(), reload_failed_at: None };
        assert_shared_file("failed-reloads", &BTreeMap::from([("/etc/site.conf".to_owned(), update)]));
    }
}
