//! Holds a copy of this server's Zab role that can be read without the replica lock. Monitoring commands report the role, and new client
//! connections use it to decide whether to wait for an election.

use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::{Reason, ServerState};

/// For this long after the leader is lost, new client connections wait for the election instead of being closed. Most elections finish
/// sooner, whereas a rejected client backs off before it retries, or fails once it has tried every server.
const LEADER_AWAITED_MS: i64 = 500;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MemberStatus {
    /// The role in which this server serves clients; `None` during election and synchronization.
    pub(crate) serving: Option<ServerState>,
    /// The leader with which this server is synchronized.
    pub(crate) leader: Option<ServerId>,
    /// The current epoch; 0 while this server is not synchronized.
    pub(crate) epoch: Epoch,
    /// The time of the last role change, in ms of the monotonic clock.
    pub(crate) since_ms: i64,
    /// When this server lost its last leader, on the monotonic clock. Meaningless while there is a leader.
    pub(super) leader_lost_ms: i64,
    /// The role that the last election assigned to this server.
    pub(crate) synchronizing: Option<ServerState>,
    /// Duration of the last election, ms.
    pub(crate) election_ms: Option<i64>,
    pub(crate) is_read_only: bool,
    /// This leader serves no client until a voter that its quorum needs is synchronized.
    pub(crate) awaits_quorum: bool,
    /// Why the last election began.
    pub(super) reason: Option<Reason>,
}

impl MemberStatus {
    pub(crate) fn serves(&self) -> bool {
        self.serving.is_some() || self.is_read_only
    }

    /// Whether the leader was lost so recently that client handshakes should wait for the election.
    pub(crate) fn awaits_leader(&self, now_ms: i64) -> bool {
        !self.serves() && now_ms - self.leader_lost_ms < LEADER_AWAITED_MS
    }

    /// Whether another server could have committed `zxid`, which this server has not applied.
    pub(crate) fn could_lag_behind(&self, zxid: Zxid) -> bool {
        self.serving.is_none_or(|role| role != ServerState::Leading && zxid.epoch() <= self.epoch)
    }

    /// The value that the AdminServer reports as `zabstate`.
    pub(crate) fn phase(&self) -> &'static str {
        match (self.serving, self.synchronizing) {
            (Some(_), _) => "broadcast",
            (None, Some(_)) => "synchronization",
            (None, None) => "election",
        }
    }

    /// The value that `mntr` reports as `peer_state`.
    pub(crate) fn name(&self) -> &'static str {
        match (self.serving, self.synchronizing) {
            (Some(ServerState::Leading), _) => "leading - broadcast",
            (Some(ServerState::Observing), _) => "observing - broadcast",
            (Some(_), _) => "following - broadcast",
            (None, Some(ServerState::Leading)) => "leading - synchronization",
            (None, Some(ServerState::Observing)) => "observing - synchronization",
            (None, Some(_)) => "following - synchronization",
            (None, None) => "looking",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{LEADER_AWAITED_MS, MemberStatus};
    use crate::zab::ServerState;

    #[test]
    fn handshakes_wait_for_an_election_for_a_limited_time() {
        let looking = MemberStatus { leader_lost_ms: 100, ..MemberStatus::default() };
        let elected = MemberStatus { synchronizing: Some(ServerState::Following), ..looking };
        for status in [looking, elected] {
            assert!(status.awaits_leader(99 + LEADER_AWAITED_MS));
            assert!(!status.awaits_leader(100 + LEADER_AWAITED_MS), "clients are better off elsewhere");
        }
        assert!(!MemberStatus { serving: Some(ServerState::Following), ..looking }.awaits_leader(100), "there is one");
        assert!(!MemberStatus { is_read_only: true, ..looking }.awaits_leader(100), "reads are served without one");
    }
}
