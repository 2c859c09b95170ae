//! Decides when to check which voters, reports failed checks as findings, and collects the other voters' results on the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{CheckQuery, ConnectionChecks, attempt};
use crate::admin::tolerance::{CheckOutcome, CheckReport, quorum_rule, voters_with_weight};
use crate::config::{Config, Members};
use crate::findings::{self, Code};
use crate::ids::ServerId;
use crate::net::peers::{NoAnswer, Peers};
use crate::server::clock::until_next;
use crate::server::node::Node;
use crate::zab::ServerState;

/// The interval for checks that have failed or have no result yet.
const TICK: Duration = Duration::from_secs(5);
/// Passed checks are repeated after this time for each checked voter, so a server's idle CPU time does not grow with the ensemble.
const PERIOD_PER_VOTER: Duration = Duration::from_secs(60);
/// The same with TLS or SASL, whose handshakes take most of a check's CPU time.
const SECURED_PERIOD_PER_VOTER: Duration = Duration::from_secs(180);
/// How often the leader collects the reports while no change is expected.
const COLLECTION_PERIOD: Duration = Duration::from_secs(60);

/// Runs this member's checks. `is_secured` is true if connections between servers use TLS or SASL.
pub(in crate::server) async fn run(node: Arc<Node>, settings: Config, is_secured: bool) {
    let Some(ensemble) = &node.ensemble else { return };
    let Some(peers) = ensemble.peers.get() else { return };
    let checks = &ensemble.checks;
    let own = ServerId(settings.ensemble.server_id);
    let period = if is_secured { SECURED_PERIOD_PER_VOTER } else { PERIOD_PER_VOTER };
    let mut members = Members::default();
    let mut targets = BTreeSet::new();
    let mut round_due = Instant::now();
    let mut collection_due = Instant::now();
    loop {
        let _ = timeout(until_next(TICK), checks.wake.notified()).await;
        let now = Instant::now();
        let current = ensemble.members.current();
        if current != members {
            members = current;
            targets = targets_of(own, &members);
            checks.state.lock().results.clear();
        }
        let is_reloaded = std::mem::take(&mut checks.state.lock().is_reloaded);
        if is_reloaded {
            quorum_rule(&members).participants().into_iter().for_each(|id| drop(CheckQuery::StartChecks.send(peers, id)));
        }
        let round = checks.state.lock().requested_round;
        let is_full_round = now >= round_due || round > checks.state.lock().finished_round;
        if is_full_round {
            round_due = now + period * targets.len() as u32;
        }
        let due = due_targets(checks, peers, &targets, is_full_round);
        check_all(checks, peers, own, &due).await;
        checks.state.lock().finished_round = round;
        if ensemble.status().serving != Some(ServerState::Leading) {
            checks.state.lock().reports.clear();
            collection_due = now;
        } else if now >= collection_due || !due.is_empty() {
            let is_settled = collect_reports(checks, peers, own, &members).await;
            collection_due = if is_settled { now + COLLECTION_PERIOD } else { now };
        }
    }
}

/// The voters to which `own` may have to connect after a failover, and that can be checked. Observers check nothing: the failure
/// tolerance does not depend on them, and the queries of many observers would crowd out those of the voters.
fn targets_of(own: ServerId, members: &Members) -> BTreeSet<ServerId> {
    let verifier = quorum_rule(members);
    if !verifier.is_participant(own) {
        return BTreeSet::new();
    }
    let voters = voters_with_weight(&verifier);
    let ports = |id: &ServerId| BTreeSet::from_iter(members.servers[id].addresses.iter().map(|at| (at.host.clone(), at.quorum_port)));
    // Servers on one host may share a quorum port, because only the leader needs it. A follower then cannot open it for a check.
    let has_own_port = |id: &ServerId| voters.iter().all(|other| other == id || ports(other).is_disjoint(&ports(id)));
    voters.iter().copied().filter(|id| *id != own && has_own_port(id)).collect()
}

/// Discards expired results, and returns the connected voters to check now.
fn due_targets(checks: &ConnectionChecks, peers: &Peers, targets: &BTreeSet<ServerId>, is_full_round: bool) -> Vec<ServerId> {
    let mut state = checks.state.lock();
    state.results.retain(|&id, result| peers.election_link_number(id) == Some(result.link_number));
    let is_final = |outcome: CheckOutcome| matches!(outcome, CheckOutcome::Passed | CheckOutcome::NotChecked);
    let is_due = |id: &ServerId| is_full_round || state.results.get(id).is_none_or(|result| !is_final(result.outcome));
    targets.iter().copied().filter(|id| is_due(id) && peers.election_link_number(*id).is_some()).collect()
}

/// Checks the voters in parallel, and updates the findings.
async fn check_all(checks: &ConnectionChecks, peers: &Arc<Peers>, own: ServerId, due: &[ServerId]) {
    let mut attempts = JoinSet::new();
    for &id in due {
        let peers = Arc::clone(peers);
        attempts.spawn(async move { (id, attempt::check(&peers, own, id).await) });
    }
    let results = attempts.join_all().await;
    let mut state = checks.state.lock();
    for (id, result) in results {
        // Without a new result, an earlier failure remains, but an earlier success is out of date.
        let earlier = state.results.remove(&id).filter(|earlier| earlier.outcome.has_failed());
        let result = result.filter(|result| earlier.is_none() || result.outcome != CheckOutcome::Unanswered);
        state.results.extend(result.or(earlier).map(|result| (id, result)));
    }
    let failures = state.results.iter().filter_map(|(id, result)| {
        let text = format!("a failover may fail, because this server cannot open a new connection to {}", result.error.as_ref()?);
        Some((Code::FailoverCheckFailed, format!("server {id}"), text))
    });
    findings::replace(&[Code::FailoverCheckFailed], &Vec::from_iter(failures));
}

/// Fetches the other voters' reports. Returns true if all checks among the voters that report have passed.
async fn collect_reports(checks: &ConnectionChecks, peers: &Peers, own: ServerId, members: &Members) -> bool {
    let voters = voters_with_weight(&quorum_rule(members));
    let asked: Vec<_> = voters.into_iter().filter(|&id| id != own).map(|id| (id, CheckQuery::ReportChecks.send(peers, id))).collect();
    let mut reports = BTreeMap::<ServerId, CheckReport>::new();
    for (id, answer) in asked {
        let report = match answer.await {
            Ok(answer) => serde_json::from_value(answer).ok(),
            // A late answer must not hide a known failure.
            Err(NoAnswer::Late) => checks.state.lock().reports.get(&id).cloned(),
            Err(NoAnswer::Unreachable | NoAnswer::Unsupported) => None,
        };
        reports.extend(report.map(|report| (id, report)));
    }
    let is_final = |(&id, &outcome): (&i64, &CheckOutcome)| match outcome {
        CheckOutcome::NotChecked => id != own.0 && !reports.contains_key(&ServerId(id)),
        outcome => outcome == CheckOutcome::Passed,
    };
    let is_settled = reports.values().all(|report| !report.is_running && report.outcomes.iter().all(is_final));
    checks.state.lock().reports = reports;
    is_settled
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_possible_leaders_with_their_own_quorum_port_are_checked() {
        let targets = |own: i64, more: &str| {
            let text = format!("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n{more}");
            let (members, _) = Members::parse(text.as_bytes()).expect("valid lines");
            Vec::from_iter(targets_of(ServerId(own), &members).into_iter().map(|id| id.0))
        };
        assert_eq!(targets(1, "server.4=d:1:2:observer"), [2, 3]);
        assert!(targets(4, "server.4=d:1:2:observer").is_empty());
        assert!(targets(4, "").is_empty());
        assert_eq!(targets(1, "group.1=1:2:3\nweight.3=0"), [2]);
        assert_eq!(targets(1, "server.4=c:1:3"), [2]);
    }
}
