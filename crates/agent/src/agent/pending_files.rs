//! Remembers since when the application has lacked the current content of each rendered file, for whatever reason: a failed rendering, a
//! full disk, or a command that fails or hangs.
//!
//! The times are saved in the run directory, so that a restart of the agent does not return such a host to service.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use parking_lot::Mutex;

use crate::config::Config;
use crate::system::clock::Moment;
use crate::system::slot::SharedFile;

const FILE: &str = "pending-files";
/// An ordinary update is over by then, and so never changes the host's report.
const REPORT_AFTER: Duration = Duration::from_secs(2);
/// Hosts that share a fault have long seen each other's reports by then.
const LEAVE_AFTER: Duration = Duration::from_secs(10);

pub(crate) struct PendingFiles {
    since: Mutex<BTreeMap<String, Moment>>,
    file: SharedFile,
}

impl PendingFiles {
    pub(crate) fn open(config: &Config) -> Result<Self, String> {
        let path = config.run_dir.join(FILE);
        let mut since: BTreeMap<String, Moment> = SharedFile::read(&path).unwrap_or_default();
        since.retain(|file, _| config.outputs.renders.iter().any(|render| render.target.path.to_string_lossy() == *file));
        let file = SharedFile::open(&path, 0o600)?;
        file.write(&since).map(|()| Self { since: Mutex::new(since), file })
    }

    pub(crate) fn set(&self, file: &Path, is_pending: bool) -> Result<(), String> {
        let mut since = self.since.lock();
        let name = file.to_string_lossy().into_owned();
        if is_pending {
            since.entry(name).or_insert_with(Moment::now);
        } else {
            since.remove(&name);
        }
        self.file.write(&*since)
    }

    pub(crate) fn is_current(&self) -> bool {
        self.pending_for(REPORT_AFTER).is_none()
    }

    /// Returns a file that has been outdated for long enough to take this host out of service.
    pub(crate) fn lasting(&self) -> Option<String> {
        self.pending_for(LEAVE_AFTER)
    }

    fn pending_for(&self, time: Duration) -> Option<String> {
        self.since.lock().iter().find(|(_, since)| Moment::now().since(**since) >= time).map(|(file, _)| file.clone())
    }
}
