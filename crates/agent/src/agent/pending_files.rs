//! Remembers since when the application has lacked the current content of each rendered file, for whatever reason: a failed rendering, a
//! full disk, or a command that fails or hangs. A failed `reload` of a file that names a role takes the host out of service sooner.
//! A command that is merely slow, such as a `reload` that drains connections, gets its whole `timeout` unless a role has moved.
//!
//! The times are saved in the run directory, so that a restart of the agent does not return such a host to service.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::config::{Config, Serve};
use crate::records::view::View;
use crate::system::clock::Moment;
use crate::system::slot::SharedFile;
use crate::template::target::Target;
use crate::template::{Holders, identify};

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
    #[serde(skip)]
    first_attempt: Option<RunningAttempt>,
}

/// An attempt to install a file, whose commands have not ended yet.
struct RunningAttempt {
    /// When all its commands have timed out.
    until: Moment,
    /// The holders that the application's old content names.
    holders: Holders,
}

/// Returns the roles that now have another holder than in `holders`.
pub(crate) fn moved_roles(holders: &Holders, view: &View) -> Vec<String> {
    let moved = holders.iter().filter(|(role, old)| view.holder(role).is_ok_and(|holder| identify(holder) != **old));
    moved.map(|(role, _)| role.clone()).collect()
}

impl PendingUpdate {
    fn new(first_attempt: Option<RunningAttempt>) -> Self {
        Self { since: Moment::now(), roles: BTreeSet::new(), reload_failed_at: None, first_attempt }
    }

    fn has_lasted(&self, now: Moment, view: &View) -> bool {
        let may_succeed = |attempt: &RunningAttempt| now < attempt.until && moved_roles(&attempt.holders, view).is_empty();
        now >= self.since + LEAVE_AFTER && !self.first_attempt.as_ref().is_some_and(may_succeed)
    }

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

    /// Records that new content is being installed, while the application uses content that names `holders`.
    pub(crate) fn note_start(&self, target: &Target, holders: Holders) -> Result<(), String> {
        let until = target.check.iter().chain(&target.reload).fold(Moment::now(), |end, _| end + target.timeout);
        let mut updates = self.updates.lock();
        let new = || PendingUpdate::new(Some(RunningAttempt { until, holders }));
        updates.entry(target.path.to_string_lossy().into_owned()).or_insert_with(new);
        self.file.write(&*updates)
    }

    /// Records that an update of `file` has failed. If `reload` has just failed, `unreloaded` has the roles that it names.
    pub(crate) fn note_pending(&self, file: &Path, unreloaded: Option<&BTreeSet<String>>) -> Result<(), String> {
        let mut updates = self.updates.lock();
        let update = updates.entry(file.to_string_lossy().into_owned()).or_insert_with(|| PendingUpdate::new(None));
        update.first_attempt = None;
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
    pub(crate) fn lasting(&self, view: &View) -> Option<String> {
        self.find(|_, update| update.has_lasted(Moment::now(), view))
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
        let update = PendingUpdate { since: Moment(12_386_596), roles: ["db".to_owned()].into(), ..PendingUpdate::new(None) };
        assert_shared_file("failed-reloads", &BTreeMap::from([("/etc/site.conf".to_owned(), update)]));
    }

    #[test]
    fn a_first_attempt_gets_its_timeout() {
        for (until, now, expected) in [(Some(30), 29, false), (Some(30), 30, true), (Some(3), 9, false), (None, 9, false), (None, 10, true)]
        {
            let attempt = until.map(|seconds: u64| RunningAttempt { until: Moment(seconds * 1000), holders: Holders::new() });
            let update = PendingUpdate { since: Moment(0), ..PendingUpdate::new(attempt) };
            assert_eq!(update.has_lasted(Moment(now * 1000), &View::default()), expected, "{until:?} {now}");
        }
    }
}
