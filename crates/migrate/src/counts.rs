//! Compares the znode counts of the leader and another member. Without digests, this is the only comparison of their data.
//!
//! A busy ensemble is rarely observed at one zxid, so counts that stay constant over all samples are compared too.

use paddock_proto::ids::Zxid;

/// A server's zxid and znode count.
pub(crate) type Reading = (Zxid, u64);

/// Three consecutive readings.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    pub leader_before: Reading,
    pub member: Reading,
    pub leader_after: Reading,
}

impl Sample {
    pub(crate) fn is_at_one_zxid(&self) -> bool {
        self.leader_before == self.leader_after && self.member.0 == self.leader_after.0
    }
}

/// The result of comparing one member with the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Counts {
    /// The member's index in the survey.
    pub index: usize,
    pub outcome: Outcome,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    /// Both counts were read at this zxid.
    AtZxid { zxid: Zxid, leader: u64, member: u64 },
    /// Neither count changed while the member passed the leader's first zxid.
    Constant { leader: u64, member: u64 },
    /// The counts kept changing, the member was behind, or a server did not answer.
    Unknown,
}

impl Outcome {
    pub(crate) fn of(samples: &[Sample]) -> Self {
        let Some((first, last)) = samples.first().zip(samples.last()) else { return Self::Unknown };
        let leader = last.leader_after.1;
        let (zxid, member) = last.member;
        let is_constant =
            |sample: &Sample| sample.leader_before.1 == leader && sample.leader_after.1 == leader && sample.member.1 == member;
        if last.is_at_one_zxid() {
            Self::AtZxid { zxid, leader, member }
        } else if samples.iter().all(is_constant) && zxid >= first.leader_before.0 {
            Self::Constant { leader, member }
        } else {
            Self::Unknown
        }
    }
}

impl Counts {
    /// `verify` repeats until it succeeds, so an attempt without a result must not erase the difference that an `earlier` one found.
    #[must_use]
    pub(crate) fn or_difference_of(self, earlier: Option<Self>) -> Self {
        let differs = |earlier: &Self| matches!(earlier.outcome, Outcome::Constant { leader, member } if leader != member);
        earlier.filter(|earlier| self.outcome == Outcome::Unknown && earlier.index == self.index && differs(earlier)).unwrap_or(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each row has the leader's zxid and count, and then the member's. The leader's zxid advances within a sample.
    fn outcome(rows: &[(i64, u64, i64, u64)]) -> Outcome {
        let sample = |&(zxid, count, member_zxid, member_count): &(i64, u64, i64, u64)| Sample {
            leader_before: (Zxid(zxid), count),
            member: (Zxid(member_zxid), member_count),
            leader_after: (Zxid(zxid + 1), count),
        };
        Outcome::of(&Vec::from_iter(rows.iter().map(sample)))
    }

    #[test]
    fn counts_under_writes_are_compared_only_if_they_are_constant_and_the_member_keeps_up() {
        assert_eq!(outcome(&[(10, 9, 9, 8), (20, 9, 19, 8)]), Outcome::Constant { leader: 9, member: 8 });
        assert_eq!(outcome(&[(10, 9, 9, 8), (20, 9, 9, 8)]), Outcome::Unknown);
        assert_eq!(outcome(&[(10, 9, 9, 8), (20, 10, 19, 8)]), Outcome::Unknown);
        assert_eq!(outcome(&[(10, 9, 9, 9), (20, 9, 19, 8)]), Outcome::Unknown);
        assert_eq!(outcome(&[]), Outcome::Unknown);
    }

    #[test]
    fn only_a_result_replaces_an_earlier_difference() {
        let [different, equal] = [8, 9].map(|member| Counts { index: 0, outcome: Outcome::Constant { leader: 9, member } });
        let unknown = Counts { index: 0, outcome: Outcome::Unknown };
        assert_eq!(unknown.or_difference_of(Some(different)), different);
        assert_eq!(unknown.or_difference_of(Some(equal)), unknown);
        assert_eq!(equal.or_difference_of(Some(different)), equal);
    }
}
