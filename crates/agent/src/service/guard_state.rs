//! The file `ROLE.lease`, through which the agent shares a master's lease with its guard (watchdog process), with the code that fences a
//! database, and with a restarted agent.

use std::path::{Path, PathBuf};

use rustix::process::{Pid, Signal, kill_process_group};
use serde::{Deserialize, Serialize};

use crate::records::lease::Lease;
use crate::system::clock::Moment;
use crate::system::slot::SharedFile;

/// The content of the lease file, which the agent writes for its watchdog process (the guard) while the service may be running as master.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GuardState {
    #[serde(rename = "guard")]
    pub guard_id: u32,
    pub token: i64,
    #[serde(flatten)]
    pub lease: Lease,
    #[serde(rename = "on", default)]
    pub is_on: bool,
    #[serde(rename = "demoting", default)]
    pub is_demoting: bool,
    /// The process group of the operator's hook command that is running. The watchdog process kills the group before stopping the service.
    pub hook: Option<u32>,
}

impl GuardState {
    pub(crate) fn path(run_dir: &Path, role: &str) -> PathBuf {
        run_dir.join(format!("{role}.lease"))
    }

    pub(crate) fn read(path: &Path) -> Option<Self> {
        Self::read_or_withdrawn(path).flatten()
    }

    /// Reads the lease file. Returns `Some(None)` if the agent has cleared the lease, and `None` if the file is unreadable.
    pub(crate) fn read_or_withdrawn(path: &Path) -> Option<Option<Self>> {
        SharedFile::read(path).map(|value| serde_json::from_value(value).ok())
    }

    pub(crate) fn kill_hook(&self) {
        // If the lease file is old, the process group id may have been reused by an unrelated process.
        let is_recent = Moment::now() < self.lease.sent + self.lease.timeout * 2;
        if let Some(group) = self.hook.filter(|id| *id > 1 && is_recent).and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}
