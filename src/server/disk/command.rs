//! Defines the commands that other threads queue for the log thread, which writes the txn log, the epoch files and the configuration files.

use bytes::Bytes;

use crate::ids::Zxid;
use crate::zab::{ConfigurationChange, DiskOp};

/// The log thread executes commands in queue order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Command {
    /// An operation on the log or the epoch files. Consecutive appends share one fsync.
    Storage(DiskOp),
    /// Rewrites the configuration files for a proposed or committed reconfiguration.
    Configuration(ConfigurationChange),
    /// Wakes the log thread, so that it checks for a pending restore and for requests from the scrub (the background integrity check).
    Wake,
}

impl Command {
    pub(in crate::server) fn is_append(&self) -> bool {
        matches!(self, Self::Storage(DiskOp::Append { .. }))
    }

    /// The zxid and the serialized txn, if this command is an append.
    pub(in crate::server) fn appended(&self) -> Option<(Zxid, &Bytes)> {
        match self {
            Self::Storage(DiskOp::Append { zxid, payload }) => Some((*zxid, payload)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every write passes through the log thread's queue, so rare commands must not enlarge `Command` by more than one machine word.
    #[test]
    fn an_entry_is_hardly_larger_than_an_append() {
        assert!(size_of::<Command>() <= size_of::<(Zxid, Bytes)>() + size_of::<usize>());
    }
}
