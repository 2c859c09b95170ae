//! Connection checks: each voter tries the connections that a failover would need, because established connections hide a later mistake
//! in a firewall, in DNS or in the credentials (docs/protocol/quorum.md §2.8).
//!
//! This file holds the results, and answers other members' queries about checks. No decision of the server may depend on the results.

mod attempt;
pub(in crate::server) mod rounds;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::admin::tolerance::{self, CheckOutcome, CheckReport, FailureTolerance};
use crate::ids::ServerId;
use crate::net::peers::{NoAnswer, Peers};
use crate::server::node::Node;
use crate::zab::ServerState;

/// Enough for a running round of checks and a new one, even if both time out.
const ROUND_WAIT: Duration = Duration::from_secs(20);
const POLL_PAUSE: Duration = Duration::from_millis(100);

/// A query between members.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(tag = "ask", rename_all = "camelCase")]
pub(in crate::server) enum CheckQuery {
    /// Announces check connections. The answer is the token that they will receive, or false if the member has no leader.
    ExpectCheck { from: i64 },
    /// Starts a round of checks. The answer is the round's number.
    StartChecks,
    /// The answer is the number of the last finished round.
    FinishedChecks,
    /// The answer is a [`CheckReport`].
    ReportChecks,
}

impl CheckQuery {
    /// Sends the query at once. The future waits for the answer.
    fn send(self, peers: &Peers, to: ServerId) -> impl Future<Output = Result<Value, NoAnswer>> + use<> {
        let answer = peers.ask(to, json!(self).to_string().into());
        async move { answer.await.map(|body| serde_json::from_slice(&body).unwrap_or_default()) }
    }

    pub(in crate::server) async fn answer(self, node: &Node) -> Value {
        let Some((ensemble, peers)) = node.ensemble.as_ref().zip(node.peers()) else { return Value::Null };
        match self {
            Self::ExpectCheck { from } => peers.expect_check(ServerId(from)).await.map_or(Value::Bool(false), Value::from),
            Self::StartChecks => ensemble.checks.request_round().into(),
            Self::FinishedChecks => ensemble.checks.state.lock().finished_round.into(),
            Self::ReportChecks => json!(report(node)),
        }
    }
}

#[derive(Default)]
pub(super) struct ConnectionChecks {
    state: Mutex<CheckState>,
    wake: Notify,
}

#[derive(Default)]
struct CheckState {
    results: BTreeMap<ServerId, CheckResult>,
    requested_round: u64,
    finished_round: u64,
    /// The other members have not yet been asked to check this server's reloaded credentials.
    is_reloaded: bool,
    /// On the leader, the last reports of the other voters.
    reports: BTreeMap<ServerId, CheckReport>,
}

struct CheckResult {
    /// The result expires with this election connection, because the peer may restart with other settings or software.
    link_number: u64,
    outcome: CheckOutcome,
    error: Option<String>,
}

impl ConnectionChecks {
    fn request_round(&self) -> u64 {
        let mut state = self.state.lock();
        state.requested_round += 1;
        self.wake.notify_one();
        state.requested_round
    }
}

/// Makes all voters check again, because reloaded certificates affect connections in both directions.
pub(in crate::server) fn repeat_after_reload(node: &Node) {
    if let Some(ensemble) = &node.ensemble {
        ensemble.checks.state.lock().is_reloaded = true;
        ensemble.checks.request_round();
    }
}

/// Makes all voters check now, and returns the ids of those that have finished in time.
pub(in crate::server) async fn run_everywhere(node: &Arc<Node>) -> Vec<i64> {
    let Some(ensemble) = &node.ensemble else { return Vec::new() };
    let voters = tolerance::quorum_rule(&ensemble.members.current()).participants();
    let rounds: JoinSet<_> = voters.into_iter().map(|id| timeout(ROUND_WAIT, run_on(Arc::clone(node), id))).collect();
    rounds.join_all().await.into_iter().filter_map(|finished| finished.ok().flatten()).collect()
}

async fn run_on(node: Arc<Node>, id: ServerId) -> Option<i64> {
    let round = ask(&node, id, CheckQuery::StartChecks).await.ok()?.as_u64()?;
    loop {
        sleep(POLL_PAUSE).await;
        if ask(&node, id, CheckQuery::FinishedChecks).await.ok()?.as_u64()? >= round {
            return Some(id.0);
        }
    }
}

async fn ask(node: &Node, id: ServerId, query: CheckQuery) -> Result<Value, NoAnswer> {
    let peers = node.peers().ok_or(NoAnswer::Unreachable)?;
    if id == peers.own_id() { Ok(query.answer(node).await) } else { query.send(peers, id).await }
}

/// This member's current results; `None` on a standalone server.
pub(in crate::server) fn report(node: &Node) -> Option<CheckReport> {
    let (ensemble, peers) = node.ensemble.as_ref().zip(node.peers())?;
    let members = ensemble.members.current();
    let state = ensemble.checks.state.lock();
    let outcome = |id: ServerId| match (peers.election_link_number(id), state.results.get(&id)) {
        (None, _) => CheckOutcome::Disconnected,
        (Some(number), Some(result)) if result.link_number == number => result.outcome,
        _ => CheckOutcome::NotChecked,
    };
    let voters = tolerance::voters_with_weight(&tolerance::quorum_rule(&members));
    let outcomes = voters.into_iter().filter(|&id| id != peers.own_id()).map(|id| (id.0, outcome(id))).collect();
    Some(CheckReport { configuration: members.text(0), outcomes, is_running: state.finished_round < state.requested_round })
}

/// Substitutes for the report of a member that sends none, because it runs ZooKeeper or does not list this server.
pub(in crate::server) fn report_from_vote(node: &Node, id: ServerId) -> Option<CheckReport> {
    let members = node.peers()?.voted_members(id)?;
    let voters = tolerance::voters_with_weight(&tolerance::quorum_rule(&members));
    let outcomes = voters.into_iter().filter(|&other| other != id).map(|other| (other.0, CheckOutcome::NotChecked)).collect();
    Some(CheckReport { configuration: members.text(0), outcomes, is_running: false })
}

/// The ensemble's failure tolerance; `None` unless this server leads.
pub(in crate::server) fn failure_tolerance(node: &Node, tick_ms: i32) -> Option<FailureTolerance> {
    let ensemble = node.ensemble.as_ref().filter(|ensemble| ensemble.status().serving == Some(ServerState::Leading))?;
    let own = node.peers()?.own_id();
    // The leader pings its followers twice a tick, but lists a silent follower until `syncLimit`.
    let recent_ms = node.clock.monotonic().now_ms() - 2 * i64::from(tick_ms);
    let learners = node.view_replica(|replica| replica.learner_progress());
    let followers = learners.iter().filter(|learner| learner.is_synced && !learner.is_observer && learner.heard_ms >= recent_ms);
    let serving: BTreeSet<_> = followers.map(|learner| learner.sid).chain([own]).collect();
    let mut reports = ensemble.checks.state.lock().reports.clone();
    reports.insert(own, report(node)?);
    Some(tolerance::assess(&tolerance::quorum_rule(&ensemble.members.current()), &serving, &reports))
}
