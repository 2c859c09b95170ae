//! Reports members whose wall clocks differ. Replication does not need the wall clock, but the times of txns and backups come from it.
//!
//! Each member compares its clock with the voters' clocks, so only an observer itself reports its wrong clock. A measurement is a range
//! that contains the true offset however long the messages took, and clocks differ only if their ranges are far apart.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::config::Role;
use crate::findings::{self, Code};
use crate::ids::ServerId;
use crate::server::node::Node;

/// Far more than synchronized clocks differ by, and well below the five minutes at which Kerberos fails.
const DIFFERENCE_MS_MAX: i64 = 30_000;

/// Bounds on how far a clock is ahead of this server's, in milliseconds.
type OffsetBounds = RangeInclusive<i64>;

/// Compares the clocks once, and updates the finding.
pub(super) async fn check(node: Arc<Node>) {
    let Some((ensemble, peers)) = node.ensemble.as_ref().zip(node.peers()) else { return };
    let own = peers.own_id();
    let members = ensemble.members.current().servers;
    let voters = members.into_iter().filter(|(id, member)| *id != own && member.role == Role::Participant);
    // Each answer needs its own task, or a silent member would widen the bounds of all members after it.
    let asked: Vec<_> = voters.map(|(id, _)| (id, tokio::spawn(peers.ask_clock(id)))).collect();
    let compared_count = asked.len() + 1;
    let mut offsets = BTreeMap::from([(own, 0..=0)]);
    for (id, answer) in asked {
        offsets.extend(answer.await.ok().flatten().map(|offset| (id, offset)));
    }
    let found = describe(own, &offsets, compared_count).into_iter().map(|(id, text)| (Code::ClockDifference, format!("server {id}"), text));
    findings::replace(&[Code::ClockDifference], &Vec::from_iter(found));
}

/// How far `clock` is at least ahead of `other`, or behind it if negative. `None` unless the difference is certainly large.
fn large_difference_ms(clock: &OffsetBounds, other: &OffsetBounds) -> Option<i64> {
    let ahead_ms = clock.start().saturating_sub(*other.end());
    let behind_ms = other.start().saturating_sub(*clock.end());
    (ahead_ms.max(behind_ms) > DIFFERENCE_MS_MAX).then(|| if ahead_ms > 0 { ahead_ms } else { -behind_ms })
}

/// The difference between `clock` and a majority of `count` members that agree with each other, if there is such a majority.
fn difference_from_majority_ms(clock: &OffsetBounds, offsets: &BTreeMap<ServerId, OffsetBounds>, count: usize) -> Option<i64> {
    let differing: Vec<_> = offsets.values().filter(|other| large_difference_ms(clock, other).is_some()).collect();
    let agreeing = |reference: &OffsetBounds| differing.iter().filter(|other| large_difference_ms(reference, other).is_none()).count();
    large_difference_ms(clock, differing.iter().find(|reference| agreeing(reference) > count / 2)?)
}

/// `count` includes the members that did not answer.
fn describe(own: ServerId, offsets: &BTreeMap<ServerId, OffsetBounds>, count: usize) -> Vec<(ServerId, String)> {
    let sentence = |id: ServerId, difference_ms: i64, reference: &str, hosts: &str| {
        let direction = if difference_ms > 0 { "ahead of" } else { "behind" };
        let text = format!(
            "the clock of server {id} is {} s {direction} {reference}, so the times of znodes and backups may be wrong. Check the time \
             synchronization on {hosts}",
            (difference_ms.unsigned_abs() + 500) / 1000
        );
        (id, text)
    };
    let outvoted =
        |(&id, clock)| Some(sentence(id, difference_from_majority_ms(clock, offsets, count)?, "most servers' clocks", "its host"));
    let wrong: Vec<_> = offsets.iter().filter_map(outvoted).collect();
    if !wrong.is_empty() {
        return wrong;
    }
    let own_clock = format!("the clock of server {own}, and no majority shows which is right");
    offsets.iter().filter_map(|(&id, clock)| Some(sentence(id, large_difference_ms(clock, &(0..=0))?, &own_clock, "both hosts"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The findings of server 1, up to their first comma. `seconds` has the bounds for the servers from 2 on.
    fn found(seconds: &[(i64, i64)], count: usize) -> Vec<String> {
        let others = seconds.iter().map(|(low, high)| low.saturating_mul(1000)..=high.saturating_mul(1000));
        let offsets = (1..).map(ServerId).zip(std::iter::once(0..=0).chain(others)).collect();
        describe(ServerId(1), &offsets, count).into_iter().map(|(_, text)| text.split(',').next().unwrap().to_owned()).collect()
    }

    #[test]
    fn a_majority_names_the_wrong_clock() {
        assert_eq!(found(&[(2, 2), (3600, 3600)], 3), ["the clock of server 3 is 3600 s ahead of most servers' clocks"]);
        assert_eq!(found(&[(3600, 3600), (3602, 3602)], 3), ["the clock of server 1 is 3600 s behind most servers' clocks"]);
        assert_eq!(found(&[(0, 0), (0, 0), (90, 90), (i64::MIN, i64::MIN)], 5).len(), 2);
    }

    #[test]
    fn without_a_majority_both_servers_are_named() {
        assert_eq!(found(&[(-60, -60)], 3), ["the clock of server 2 is 60 s behind the clock of server 1"]);
        let all_differ = found(&[(60, 60), (120, 120)], 3);
        assert!(all_differ.len() == 2 && all_differ.iter().all(|text| text.ends_with("server 1")), "{all_differ:?}");
    }

    #[test]
    fn small_differences_and_late_answers_are_no_finding() {
        assert_eq!(found(&[(10, 10), (-10, -10)], 3), [""; 0]);
        assert_eq!(found(&[(0, 600), (-600, 0)], 3), [""; 0]);
    }
}
