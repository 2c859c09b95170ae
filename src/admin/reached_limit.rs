//! The limit for which a leader rejects writes that add data, as the leader reports it to `paddock status --ensemble`.

use std::fmt;

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Resource {
    Memory,
    Disk,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReachedLimit {
    pub(crate) resource: Resource,
    /// How much the tree may still grow, without the reserve for locks and other small writes.
    pub(crate) free_bytes: i64,
}

impl fmt::Display for ReachedLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.free_bytes >> 10 {
            0 => write!(f, "The leader rejects writes that add data")?,
            kib => write!(f, "The leader rejects writes that add more than {kib} KiB")?,
        }
        f.write_str(match self.resource {
            Resource::Memory => ": the tree has reached its memory limit. Delete znodes, or give the servers more memory.",
            Resource::Disk => ": no quorum has the disk space. Free space, enlarge the volumes, or delete znodes.",
        })
    }
}
