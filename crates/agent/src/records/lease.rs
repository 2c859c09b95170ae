//! The lease and its deadlines. `role::rule` explains why these deadlines keep two hosts from being master at the same time.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::system::clock::Moment;

/// The permission to serve for a limited time, obtained by a renewal request that a quorum has confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Lease {
    /// When the renewal was sent. Deadlines count from this time, because the response may have been delayed.
    pub sent: Moment,
    /// The session timeout.
    #[serde(rename = "timeout_ms", with = "crate::records::json::timeout")]
    pub timeout: Duration,
}

impl Lease {
    /// When the next renewal is due.
    pub(crate) fn renew_at(self) -> Moment {
        self.sent + self.timeout / 6
    }

    /// When the lease ends.
    pub(crate) fn off_at(self) -> Moment {
        self.sent + self.timeout / 2
    }

    /// When a service that has not been demoted yet is stopped by force.
    pub(crate) fn fence_at(self) -> Moment {
        self.sent + self.timeout * 3 / 4
    }

    /// Whether the lease is still valid at `now`.
    pub(crate) fn covers(self, now: Moment) -> bool {
        now < self.off_at()
    }
}
