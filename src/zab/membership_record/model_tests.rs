//! Checks the discovery phase against every pair of a recorded and a configured membership of up to five servers, with every set of
//! supporters. The model calls the real quorum counting, and treats a synchronization as atomic.

use std::collections::BTreeSet;

use super::*;
use crate::ids::Zxid;
use crate::zab::leader::epoch_count::{Discovery, HistorySummary};
use crate::zab::membership::Membership;

fn subsets() -> impl Iterator<Item = BTreeSet<ServerId>> {
    (1..32_i64).map(|bits| (1..=5).filter(|sid| bits >> (sid - 1) & 1 == 1).map(ServerId).collect())
}

fn majority(count: i64) -> QuorumVerifier {
    QuorumVerifier::majority((1..=count).map(ServerId))
}

fn verifiers() -> Vec<QuorumVerifier> {
    let weighted: [&[&[(i64, i64)]]; 3] =
        [&[&[(1, 3), (2, 1), (3, 1)]], &[&[(1, 1), (2, 1)], &[(3, 1), (4, 0)], &[(5, 1)]], &[&[(1, 0), (2, 1), (3, 1), (4, 1)]]];
    let group = |members: &&[(i64, i64)]| members.iter().map(|&(sid, weight)| (ServerId(sid), weight)).collect();
    let hierarchical = weighted.map(|groups| QuorumVerifier::Hierarchical { groups: (1..).zip(groups.iter().map(group)).collect() });
    subsets().map(QuorumVerifier::majority).chain(hierarchical).collect()
}

/// Whether a leader completes discovery with these supporters.
fn leads(recorded: Option<&QuorumVerifier>, configured: &QuorumVerifier, supporters: &BTreeSet<ServerId>) -> bool {
    let membership = Membership::new(Configuration::of(0, configured.clone()));
    let summary = HistorySummary { current_epoch: Epoch(1), last_zxid: Zxid::new(Epoch(1), 1) };
    let voters: Vec<ServerId> = supporters.iter().copied().filter(|&sid| membership.is_participant(sid)).collect();
    let Some(&own) = voters.first() else { return false };
    let mut discovery = Discovery::new(own, Epoch(1), summary, &membership, recorded.cloned());
    voters.iter().for_each(|&sid| discovery.inform(sid, Epoch(1), &membership));
    if !discovery.is_fixed {
        return false;
    }
    voters.iter().for_each(|&sid| _ = discovery.promise(sid, Some(summary), &membership));
    discovery.is_over
}

/// Counts the states in which a leader is established beside a recorded quorum that has no server in common with its supporters. Such a
/// quorum can have a second leader, and acknowledged txns that the first leader lacks.
fn split_states(has_record: bool) -> usize {
    let mut count = 0;
    for recorded in verifiers() {
        let quorums: Vec<_> = subsets().filter(|quorum| recorded.contains_quorum(quorum)).collect();
        for configured in verifiers() {
            let is_split = |supporters: &BTreeSet<ServerId>| quorums.iter().any(|quorum| quorum.is_disjoint(supporters));
            count +=
                subsets().filter(is_split).filter(|supporters| leads(has_record.then_some(&recorded), &configured, supporters)).count();
        }
    }
    count
}

#[test]
fn no_configuration_leads_beside_a_recorded_quorum() {
    assert_eq!(split_states(true), 0);
    assert!(split_states(false) > 1000, "the model finds the fault without the record");
}

#[test]
fn an_unchanged_membership_and_a_change_by_one_voter_need_only_a_quorum() {
    for recorded in verifiers() {
        for configured in verifiers() {
            let are_majorities = [&recorded, &configured].iter().all(|verifier| matches!(verifier, QuorumVerifier::Majority { .. }));
            let changed = recorded.participants().symmetric_difference(&configured.participants()).count();
            if recorded != configured && !(are_majorities && changed == 1) {
                continue;
            }
            for supporters in subsets().filter(|supporters| configured.contains_quorum(supporters)) {
                assert!(leads(Some(&recorded), &configured, &supporters), "{recorded:?} to {configured:?} with {supporters:?}");
            }
        }
    }
}

#[test]
fn larger_changes_need_enough_of_the_recorded_voters() {
    let change =
        |from, to, supporters: &[i64]| leads(Some(&majority(from)), &majority(to), &supporters.iter().copied().map(ServerId).collect());
    assert_eq!([change(3, 5, &[1, 2, 4]), change(3, 5, &[1, 4, 5])], [true, false]);
    assert_eq!([change(5, 3, &[1, 2, 3]), change(5, 3, &[1, 2])], [true, false]);
    assert!(!change(3, 1, &[1, 2, 3]));
}

/// Servers 4 to 6 replace the voters 1 to 3, which become observers. Each observer is absent, or has one of these histories.
#[test]
fn former_voters_count_as_observers_only_if_the_leader_has_their_logs() {
    let end = |epoch, last_zxid| HistorySummary { current_epoch: Epoch(epoch), last_zxid };
    let own = end(2, Zxid::new(Epoch(2), 5));
    let prefixes = [own, end(2, Zxid::new(Epoch(2), 4))];
    let others =
        [end(2, Zxid::new(Epoch(2), 6)), end(3, own.last_zxid), end(1, Zxid::new(Epoch(1), 9)), end(0, Zxid::ZERO), end(2, Zxid(-1))];
    let cases = Vec::from_iter(prefixes.into_iter().chain(others).map(Some).chain([None]));
    let voters = QuorumVerifier::majority((4..=6).map(ServerId));
    let membership = Membership::new(Configuration { observers: (1..=3).map(ServerId).collect(), ..Configuration::of(0, voters) });
    for case in 0..cases.len().pow(3) {
        let observers = [0, 1, 2].map(|digit| cases[case / cases.len().pow(digit) % cases.len()]);
        let mut discovery = Discovery::new(ServerId(4), Epoch(2), own, &membership, Some(majority(3)));
        (1..=5).for_each(|sid| discovery.inform(ServerId(sid), Epoch(3), &membership));
        discovery.promise(ServerId(4), Some(own), &membership);
        for (sid, theirs) in (1..=3).zip(observers).filter_map(|(sid, theirs)| Some((ServerId(sid), theirs?))) {
            discovery.promise_as_observer(sid, theirs, &membership);
        }
        assert!(!discovery.is_over, "observers are in no configured quorum: {observers:?}");
        discovery.promise(ServerId(5), Some(own), &membership);
        let count = observers.iter().flatten().filter(|theirs| prefixes.contains(theirs)).count();
        assert_eq!(discovery.is_over, count >= 2, "{observers:?}");
    }
}

#[test]
fn a_later_epoch_or_reconfiguration_makes_the_record_obsolete() {
    let version = |epoch, counter| Configuration::of(Zxid::new(Epoch(epoch), counter).0, majority(3));
    let record = MembershipRecord { own: ServerId(1), epoch: Epoch(5), configuration: version(5, 2) };
    assert_eq!([4, 5, 6].map(|epoch| record.is_current(Epoch(epoch), &version(0, 0))), [true, true, false]);
    assert_eq!(
        [version(4, 9), version(5, 2), version(5, 3)].map(|configured| record.is_current(Epoch(5), &configured)),
        [true, true, false]
    );
}
