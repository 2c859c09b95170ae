//! Thread that repeats a leader's last heartbeats while the replica sends none.
//!
//! A long turn holds the lock of the tree, and with it every thread of the runtime that wants to read. Such a leader is busy, and its
//! followers will be as busy with the same txn. A repeated heartbeat has its old stamp, so it extends no lease; a replica that hangs is given up
//! after syncLimit.

use std::sync::Weak;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;

use super::election_links::ElectionLinks;

/// The thread ends when this is dropped.
pub(super) struct HeartbeatRepeater {
    _stop: Sender<()>,
}

impl HeartbeatRepeater {
    /// Repeats heartbeats that are older than `period`.
    pub(super) fn start(election: Weak<ElectionLinks>, period: Duration) -> Self {
        let (stop, stopped) = channel();
        let repeat = move || {
            while stopped.recv_timeout(period) == Err(RecvTimeoutError::Timeout) {
                let Some(election) = election.upgrade() else { return };
                election.repeat_heartbeats(period);
            }
        };
        if let Err(error) = std::thread::Builder::new().name("heartbeats".to_owned()).spawn(repeat) {
            tracing::warn!(%error, "cannot start the thread for heartbeats: a very long request may cause an election");
        }
        Self { _stop: stop }
    }
}
