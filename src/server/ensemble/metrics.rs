//! Recording of the metrics that only a member has: elections, proposals and commits.
//!
//! Latencies are taken once for a batch of txns, from the leader's time in the oldest. On a learner they include the difference of the
//! clocks, as in Java.

use jute::{Decode, Reader};

use super::Ensemble;
use super::status::MemberStatus;
use crate::admin::Metrics;
use crate::proto::txn::TxnHeader;
use crate::server::clock::wall_ms;
use crate::zab::{RoleChange, ServerState};

impl Ensemble {
    /// Counts txns that go to the log.
    pub(crate) fn count_proposals(&self, metrics: &Metrics, oldest: &[u8], count: u64) {
        match self.status().serving {
            Some(ServerState::Leading) => metrics.counters.proposal_count.add(count),
            Some(ServerState::Following) => {
                metrics.counters.learner_proposal_received_count.add(count);
                metrics.percentile_summaries.proposal_latency.record_many(age_ms(oldest, wall_ms()), count);
            }
            _ => {}
        }
    }

    /// Counts txns that are applied.
    pub(crate) fn count_commits(&self, metrics: &Metrics, oldest: &[u8], count: u64, wall_ms: i64) {
        let (commits, latency) = match self.status().serving {
            Some(ServerState::Leading) => (&metrics.counters.commit_count, &metrics.percentile_summaries.quorum_ack_latency),
            Some(_) => (&metrics.counters.learner_commit_received_count, &metrics.percentile_summaries.commit_propagation_latency),
            None => return,
        };
        commits.add(count);
        latency.record_many(age_ms(oldest, wall_ms), count);
    }
}

fn age_ms(txn: &[u8], wall_ms: i64) -> i64 {
    TxnHeader::decode(&mut Reader::new(txn)).map_or(0, |header| wall_ms.saturating_sub(header.time).max(0))
}

/// Counts a change of role that happened at `status.since_ms`.
pub(super) fn count_role_change(metrics: &Metrics, status: &MemberStatus, change: RoleChange) {
    let summaries = &metrics.summaries;
    match change {
        RoleChange::Looking { .. } => metrics.counters.looking_count.inc(),
        RoleChange::Elected { took_ms, .. } => summaries.election_time.record(took_ms),
        RoleChange::Serving { state, took_ms, .. } => {
            let unavailable_ms = status.since_ms - status.leader_lost_ms;
            summaries.unavailable_time.record(unavailable_ms);
            match state {
                ServerState::Leading => summaries.leader_unavailable_time.record(unavailable_ms),
                ServerState::Observing => summaries.observer_sync_time.record(took_ms),
                _ => summaries.follower_sync_time.record(took_ms),
            }
        }
        RoleChange::Discovered { .. } | RoleChange::Stopped => {}
    }
}
