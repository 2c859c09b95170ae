//! Calculates how many voters may fail, from the quorum rules and the members' connection checks. The calculation does no I/O.
//!
//! The result must hold whichever voters fail, and whichever voter wins the next election. An election prefers the most recent history, so
//! it can repeatedly choose a server to which too few others can connect.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::config::Members;
use crate::ids::ServerId;
use crate::zab::QuorumVerifier;

/// Whether one member could open the connections to a voter that a failover needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum CheckOutcome {
    Passed,
    QuorumPortFailed,
    ElectionPortFailed,
    /// The two servers have no election connection at present.
    Disconnected,
    /// The voter did not answer on the election connection in time.
    Unanswered,
    /// The voter is missing from the member's configuration.
    NotConfigured,
    /// Also stands for an outcome that a later release adds.
    #[serde(other)]
    NotChecked,
}

impl CheckOutcome {
    /// Whether a connection was tried, and failed.
    pub(crate) fn has_failed(self) -> bool {
        matches!(self, Self::QuorumPortFailed | Self::ElectionPortFailed)
    }

    fn blocks_votes(self) -> bool {
        matches!(self, Self::ElectionPortFailed | Self::Disconnected | Self::Unanswered | Self::NotConfigured)
    }
}

/// What one member tells the others about its checks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct CheckReport {
    /// The member's `server`, `group` and `weight` lines.
    pub(crate) configuration: String,
    /// The outcome for every other voter in that configuration.
    pub(crate) outcomes: BTreeMap<i64, CheckOutcome>,
    /// Whether a round of checks is running, so that the outcomes may change soon.
    pub(crate) is_running: bool,
}

impl CheckReport {
    pub(crate) fn members(&self) -> Option<Members> {
        Members::parse(self.configuration.as_bytes()).ok().map(|(members, _)| members)
    }
}

/// The outcome for the connections from one voter to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct CheckedPair {
    pub(crate) from: i64,
    pub(crate) to: i64,
    pub(crate) outcome: CheckOutcome,
}

#[derive(Debug, Serialize)]
pub(crate) struct FailureTolerance {
    /// How many more voters may fail. Connections that are not checked are assumed to work.
    pub(crate) failures: usize,
    /// What the configuration would allow if all voters and connections worked.
    pub(crate) configured: usize,
    pub(crate) checks: Vec<CheckedPair>,
}

/// `verifier` is the leader's quorum rule, and `serving` has the leader and its synchronized followers. Members that run ZooKeeper have
/// no entry in `reports`.
pub(crate) fn assess(
    verifier: &QuorumVerifier,
    serving: &BTreeSet<ServerId>,
    reports: &BTreeMap<ServerId, CheckReport>,
) -> FailureTolerance {
    let voters = voters_with_weight(verifier);
    let serving = serving & &voters;
    let outcome = |from: ServerId, to: ServerId| match reports.get(&from) {
        _ if from == to => CheckOutcome::Passed,
        Some(report) => report.outcomes.get(&to.0).copied().unwrap_or(CheckOutcome::NotConfigured),
        None => CheckOutcome::NotChecked,
    };
    let pair = |from: ServerId, to: ServerId| CheckedPair { from: from.0, to: to.0, outcome: outcome(from, to) };
    // Each server ends an election by its own rule, which differs from the leader's if their server lines differ.
    let mut rules: Vec<_> = serving.iter().filter_map(|id| reports.get(id)?.members()).map(|members| quorum_rule(&members)).collect();
    rules.push(verifier.clone());
    rules.dedup();
    let mut failures = tolerated_failures(verifier, &serving);
    let mut checks = Vec::new();
    for &candidate in &voters {
        let others = || serving.iter().copied().filter(|&id| id != candidate);
        let incoming = others().map(|id| pair(id, candidate));
        if !serving.contains(&candidate) {
            let pairs: Vec<_> = incoming.chain(others().map(|id| pair(candidate, id)).filter(|pair| pair.outcome.has_failed())).collect();
            // A check fails only while both servers exchange votes, so this voter can still win an election. Without a leader, it cannot
            // open its quorum port to show that others could follow it.
            if pairs.iter().any(|pair| pair.outcome.has_failed()) {
                failures = 0;
            }
            checks.extend(pairs.into_iter().filter(|pair| pair.outcome.has_failed() || pair.outcome == CheckOutcome::NotChecked));
            continue;
        }
        let can_follow = |&id: &ServerId| {
            matches!(outcome(id, candidate), CheckOutcome::Passed | CheckOutcome::NotChecked) && !outcome(candidate, id).blocks_votes()
        };
        let supporters: BTreeSet<_> = serving.iter().copied().filter(can_follow).collect();
        failures = rules.iter().map(|rule| tolerated_failures(rule, &supporters)).fold(failures, usize::min);
        checks.extend(incoming);
    }
    FailureTolerance { failures, configured: tolerated_failures(verifier, &voters), checks }
}

pub(crate) fn quorum_rule(members: &Members) -> QuorumVerifier {
    crate::replica::configuration(members, 0).verifier
}

/// A voter with weight 0 neither counts towards a quorum nor leads.
pub(crate) fn voters_with_weight(verifier: &QuorumVerifier) -> BTreeSet<ServerId> {
    verifier.participants().into_iter().filter(|&id| verifier.weight(id) > 0).collect()
}

/// How many of the `serving` voters can fail without a loss of quorum, whichever they are.
fn tolerated_failures(verifier: &QuorumVerifier, serving: &BTreeSet<ServerId>) -> usize {
    let groups: Vec<BTreeMap<ServerId, i64>> = match verifier {
        QuorumVerifier::Majority { participants } => vec![participants.iter().map(|&id| (id, 1)).collect()],
        QuorumVerifier::Hierarchical { groups } => groups.values().filter(|group| group.values().sum::<i64>() > 0).cloned().collect(),
    };
    // A group loses its majority soonest if its heaviest servers fail first.
    let failures_to_lose = |group: &BTreeMap<ServerId, i64>| {
        let mut weights: Vec<i64> = serving.iter().filter_map(|id| group.get(id).copied()).collect();
        weights.sort_unstable();
        (1..=weights.len()).filter(|&left| weights[..left].iter().sum::<i64>() > group.values().sum::<i64>() / 2).count()
    };
    let mut failures: Vec<_> = groups.iter().map(failures_to_lose).collect();
    failures.sort_unstable();
    failures[..groups.len().div_ceil(2)].iter().sum::<usize>().saturating_sub(1)
}

#[cfg(test)]
mod tests {
    use super::CheckOutcome::*;
    use super::*;

    #[test]
    fn the_tolerance_matches_a_search_of_all_failures() {
        let mut random = fastrand::Rng::with_seed(1);
        let set = |bits: u32| BTreeSet::from_iter((0..7).filter(|id| bits >> id & 1 == 1).map(ServerId));
        for round in 0..300 {
            let mut groups = BTreeMap::<i64, BTreeMap<_, _>>::new();
            for id in 0..7 {
                groups.entry(random.i64(0..=round % 4)).or_default().insert(ServerId(id), random.i64(0..4));
            }
            let serving = random.u32(..128) | random.u32(..128);
            for verifier in [QuorumVerifier::Hierarchical { groups }, QuorumVerifier::majority(set(random.u32(1..128)))] {
                let fatal = (0..128_u32).filter(|failed| !verifier.contains_quorum(&set(serving & !failed))).map(u32::count_ones).min();
                assert_eq!(Some(tolerated_failures(&verifier, &set(serving))), fatal.map(|count| count.saturating_sub(1) as usize));
            }
        }
    }

    fn lines(count: i64) -> String {
        Vec::from_iter((1..=count).map(|id| format!("server.{id}=host{id}:1:2\n"))).concat()
    }

    /// The reports of servers 1 to `count`, whose checks pass except for `faults`.
    fn reports(count: i64, more_lines: &str, faults: &[(i64, i64, CheckOutcome)]) -> BTreeMap<ServerId, CheckReport> {
        let report = |from: i64| {
            let outcome = |to: i64| faults.iter().find(|fault| fault.0 == from && fault.1 == to).map_or(Passed, |fault| fault.2);
            let outcomes = (1..=count).filter(|&to| to != from).map(|to| (to, outcome(to))).collect();
            CheckReport { configuration: lines(count) + more_lines, outcomes, is_running: false }
        };
        (1..=count).map(|id| (ServerId(id), report(id))).collect()
    }

    /// Server 1 leads, and servers 1 to `serving` serve.
    fn assessed(reports: &BTreeMap<ServerId, CheckReport>, serving: i64) -> FailureTolerance {
        let verifier = quorum_rule(&reports[&ServerId(1)].members().expect("valid lines"));
        assess(&verifier, &(1..=serving).map(ServerId).collect(), reports)
    }

    #[test]
    fn the_voter_with_the_fewest_supporters_sets_the_tolerance() {
        let of_five = |faults: &[(i64, i64, CheckOutcome)]| assessed(&reports(5, "", faults), 5).failures;
        assert_eq!(of_five(&[]), 2);
        assert_eq!(of_five(&[1, 3, 4, 5].map(|to| (2, to, QuorumPortFailed))), 1);
        assert_eq!(of_five(&[1, 3, 4, 5].map(|from| (from, 2, QuorumPortFailed))), 0);
        for outcome in [ElectionPortFailed, Disconnected, Unanswered, NotConfigured] {
            assert_eq!(of_five(&[(5, 2, outcome)]), 1);
            assert_eq!(of_five(&[(5, 2, outcome), (5, 3, outcome)]), 0, "votes travel in both directions");
        }
    }

    #[test]
    fn a_stopped_voter_costs_one_failure_but_an_unusable_candidate_costs_all() {
        let with = |outcome| assessed(&reports(5, "", &[1, 2, 3, 4].map(|from| (from, 5, outcome))), 4);
        assert_eq!([with(Disconnected).failures, with(Disconnected).configured], [1, 2]);
        assert_eq!(with(QuorumPortFailed).failures, 0);
        assert_eq!(assessed(&reports(5, "", &[(5, 1, QuorumPortFailed)]), 4).failures, 0);
    }

    #[test]
    fn unchecked_connections_are_listed_and_assumed_to_work() {
        let mut reports = reports(3, "", &[(1, 3, NotChecked), (2, 3, NotChecked)]);
        reports.remove(&ServerId(3));
        let tolerance = assessed(&reports, 3);
        assert_eq!(tolerance.failures, 1);
        assert_eq!(tolerance.checks.iter().filter(|pair| pair.outcome == NotChecked).count(), 4);
        assert_eq!(serde_json::from_str::<CheckOutcome>("\"added-later\"").ok(), Some(NotChecked));
    }

    #[test]
    fn servers_without_weight_or_vote_do_not_matter() {
        let faults = [(1, 4, QuorumPortFailed), (2, 4, Disconnected), (4, 3, ElectionPortFailed)];
        assert_eq!(assessed(&reports(4, "group.1=1:2:3:4\nweight.4=0\n", &faults), 4).failures, 1);
        assert_eq!(assessed(&reports(3, "server.4=host4:1:2:observer\n", &faults), 4).failures, 1);
    }

    #[test]
    fn differing_server_lines_never_raise_the_tolerance() {
        let mut differing = reports(5, "", &[]);
        differing.extend(reports(3, "", &[]).pop_first());
        assert_eq!(assessed(&differing, 5).failures, 0, "the leader counts three voters, which are a bare quorum for the others");
        let mut differing = reports(3, "", &[]);
        differing.extend(reports(4, "", &[]).remove_entry(&ServerId(2)));
        assert_eq!(assessed(&differing, 3).failures, 0, "server 2 waits for three votes");
    }
}
