//! Role of a member, as operators and handshakes see it.

use crate::ids::{Epoch, ServerId};
use crate::zab::ServerState;

/// Time without a leader after which handshakes no longer wait for one, ms. Most elections are over by then; a client that is sent away
/// comes back only after a pause, or gives up when it has tried every server.
const LEADER_AWAITED_MS: i64 = 500;

/// The role, and since when.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MemberStatus {
    /// The role in which it serves; `None` while it does not serve.
    pub(crate) serving: Option<ServerState>,
    /// The leader under which it serves.
    pub(crate) leader: Option<ServerId>,
    /// The epoch in which it serves; 0 while it does not.
    pub(crate) epoch: Epoch,
    /// Time of the last change, ms of the monotonic clock.
    pub(crate) since_ms: i64,
    /// Time at which it lost its last leader, ms of the monotonic clock. Meaningless while it has one.
    pub(super) leader_lost_ms: i64,
    /// The role that it was elected for and does not serve in yet.
    pub(crate) synchronizing: Option<ServerState>,
    /// Duration of the last election, ms.
    pub(crate) election_ms: Option<i64>,
    /// Whether it serves reads without a leader.
    pub(crate) is_read_only: bool,
}

impl MemberStatus {
    /// Whether it serves any clients.
    pub(crate) fn serves(&self) -> bool {
        self.serving.is_some() || self.is_read_only
    }

    /// Whether it has no leader, but only since a short time.
    pub(crate) fn awaits_leader(&self, now_ms: i64) -> bool {
        !self.serves() && now_ms - self.leader_lost_ms < LEADER_AWAITED_MS
    }

    /// `peer_state` of `mntr`.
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
    fn a_leader_is_awaited_for_a_while() {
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
