//! Derives a member's role from the states that one server has collected, for `member list` and `status --ensemble`.

use crate::admin::documents::QueryOutcome;
use crate::admin::documents::ensemble::{LearnerState, MemberState, MemberStates};

/// The role of a member that may be serving, but that no server can report on.
pub(crate) const UNKNOWN: &str = "unknown";

impl MemberStates {
    /// The leader and observer masters ping their learners twice a tick, but both ends keep a silent connection until `syncLimit`.
    fn is_short(&self, silence_ms: i64) -> bool {
        silence_ms / 2 <= self.tick_time
    }

    pub(crate) fn is_recent(&self, learner: &LearnerState) -> bool {
        self.is_short(learner.silence_ms)
    }

    /// Whether the reporting server has recently heard from its leader.
    fn hears_leader(&self) -> bool {
        self.leader_silence_ms.is_some_and(|ms| self.is_short(ms))
    }

    /// The member `id` as its leader or observer master sees it, if that server has recently heard from the member.
    pub(crate) fn recent_learner(&self, id: i64) -> Option<&LearnerState> {
        self.states.values().filter_map(|state| state.learners.get(&id)).find(|learner| self.is_recent(learner))
    }

    /// `state` is the answer of the member `id`. A member that reports no mode is judged by what the other members know.
    pub(crate) fn role<'a>(&self, id: i64, state: &'a MemberState, is_voter: bool) -> &'a str {
        let has_leader_view = self.states.values().any(MemberState::is_leader);
        match (state.mode.as_deref(), state.silence, self.recent_learner(id)) {
            (Some("waiting" | "healing"), ..) => "recovering",
            (Some("differs"), ..) => "diverged",
            (Some(mode), ..) => mode,
            (_, Some(QueryOutcome::Late), _) => "unresponsive",
            (.., Some(learner)) if !learner.is_synced => "synchronizing",
            (.., Some(_)) if is_voter => "follower",
            (.., Some(_)) => "observer",
            _ if self.leader_id == Some(id) && self.hears_leader() => "leader",
            (_, Some(QueryOutcome::Unreachable), _) => "unreachable",
            _ if self.leader_id == Some(id) => "unresponsive",
            _ if has_leader_view && is_voter => "disconnected",
            _ => UNKNOWN,
        }
    }
}
