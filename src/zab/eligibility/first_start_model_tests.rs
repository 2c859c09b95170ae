//! Checks for every placement of three voters when empty servers found an ensemble (`election/first_start.rs`).
//!
//! Each voter is empty, initialized, intact or stopped, and each pair of voters is connected, partitioned, or can only open the other's
//! election port. The production code runs the elections, with messages that arrive at once. Discovery and synchronization are left out.

use std::collections::VecDeque;

use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::{DurableState, FailoverOp, Input, NetworkOp, Output, Recovered, ServerState, Zab, fixture};

const VOTERS: usize = 3;
const STEP_MS: usize = 250;
/// Exceeds the time for which a first start awaits a voter whose port is closed.
const DURATION_MS: i64 = 5000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Voter {
    Empty,
    /// Empty, and declared new with `paddock initialize`.
    Initialized,
    Intact,
    Stopped,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Link {
    Connected,
    /// The election port accepts connections, but no vote arrives. Beside a stopped voter, a proxy accepts them.
    Silent,
    Partitioned,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Violation {
    /// An empty server takes part in founding an ensemble, although a voter with an open port has not answered.
    FoundsBesideSilentVoter,
    /// An empty server takes part in founding an ensemble, although a voter with data has answered.
    FoundsBesideData,
    /// A quorum of empty servers elects nobody, although it has no reason to wait.
    FirstStartWaits,
}

/// A deliberately wrong rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mistake {
    IgnoresOpenPorts,
    AwaitsClosedPorts,
    IgnoresInitialize,
}

#[derive(Clone, Copy, Debug)]
struct Placement {
    voters: [Voter; VOTERS],
    /// The link between the two voters other than the one with this index.
    links: [Link; VOTERS],
}

fn sid(index: usize) -> ServerId {
    ServerId(index as i64 + 1)
}

fn others(index: usize) -> impl Iterator<Item = usize> {
    (0..VOTERS).filter(move |&other| other != index)
}

impl Placement {
    fn link(&self, one: usize, other: usize) -> Link {
        match self.links[VOTERS - one - other] {
            Link::Connected if self.voters[one] == Voter::Stopped || self.voters[other] == Voter::Stopped => Link::Partitioned,
            link => link,
        }
    }

    fn start(&self, index: usize, mistake: Option<Mistake>, outputs: &mut Vec<Output>) -> Zab {
        let epoch = Epoch((self.voters[index] == Voter::Intact).into());
        let is_declared_new = self.voters[index] == Voter::Initialized && mistake != Some(Mistake::IgnoresInitialize);
        let recovered = Recovered {
            accepted_epoch: Some(epoch),
            current_epoch: Some(epoch),
            last_zxid: if epoch > Epoch(0) { Zxid::new(epoch, 5) } else { Zxid::ZERO },
            may_be_wiped: !is_declared_new,
            is_declared_new,
            ..Recovered::default()
        };
        let mut zab = Zab::new(fixture::settings(sid(index).0), DurableState::new(recovered), 0, 0, outputs);
        for other in others(index) {
            let link = self.link(index, other);
            let is_open = link != Link::Partitioned || mistake == Some(Mistake::AwaitsClosedPorts);
            zab.note_election_port(sid(other), is_open && mistake != Some(Mistake::IgnoresOpenPorts));
            if link != Link::Connected {
                zab.handle(Input::PeerUnreachable(sid(other)), 0, outputs);
            }
        }
        zab
    }

    /// Runs the elections, and returns for each server whether it has ever chosen a leader without data.
    fn founders(&self, mistake: Option<Mistake>) -> [bool; VOTERS] {
        let mut outputs = [const { Vec::new() }; VOTERS];
        let mut servers: [Zab; VOTERS] = std::array::from_fn(|index| self.start(index, mistake, &mut outputs[index]));
        let mut founders = [false; VOTERS];
        for now_ms in (0..DURATION_MS).step_by(STEP_MS) {
            let running = (0..VOTERS).filter(|&index| self.voters[index] != Voter::Stopped);
            let mut inputs: VecDeque<_> = running.map(|index| (index, Input::Tick)).collect();
            while let Some((index, input)) = inputs.pop_front() {
                servers[index].handle(input, now_ms, &mut outputs[index]);
                let has_data = |leader: ServerId| self.voters[leader.0 as usize - 1] == Voter::Intact;
                founders[index] |= servers[index].state() == ServerState::Leading && !has_data(sid(index));
                for output in outputs[index].drain(..) {
                    let (to, input) = match output {
                        Output::Network(NetworkOp::Notify { to, notification }) => {
                            (to, Input::Notification { from: sid(index), notification })
                        }
                        Output::Failover(FailoverOp::Signal { to, signal }) => (to, Input::Signal { from: sid(index), signal }),
                        Output::Network(NetworkOp::ConnectLeader { leader, .. }) => {
                            founders[index] |= !has_data(leader);
                            continue;
                        }
                        _ => continue,
                    };
                    let to = to.0 as usize - 1;
                    inputs.extend((self.link(index, to) == Link::Connected).then_some((to, input)));
                }
            }
        }
        founders
    }

    fn check(&self, mistake: Option<Mistake>) -> Result<(), Violation> {
        let is_empty = |index: usize| matches!(self.voters[index], Voter::Empty | Voter::Initialized);
        let must_wait =
            |index: usize| self.voters[index] == Voter::Empty && others(index).any(|other| self.link(index, other) == Link::Silent);
        let hears_data =
            |index: usize| others(index).any(|other| self.voters[other] == Voter::Intact && self.link(index, other) == Link::Connected);
        let founders = self.founders(mistake);
        for index in (0..VOTERS).filter(|&index| founders[index]) {
            if must_wait(index) {
                return Err(Violation::FoundsBesideSilentVoter);
            } else if hears_data(index) {
                return Err(Violation::FoundsBesideData);
            }
        }
        // Two empty servers that reach each other, and get no vote from the third voter.
        let may_found = |third: usize| {
            let is_free = |index| is_empty(index) && !must_wait(index) && self.link(index, third) != Link::Connected;
            self.links[third] == Link::Connected && others(third).all(is_free)
        };
        let waits = (0..VOTERS).any(|third| may_found(third) && !others(third).all(|index| founders[index]));
        if waits { Err(Violation::FirstStartWaits) } else { Ok(()) }
    }
}

fn triples<T: Copy>(choices: &[T]) -> impl Iterator<Item = [T; VOTERS]> {
    (0..choices.len().pow(VOTERS as u32))
        .map(|number| std::array::from_fn(|index| choices[number / choices.len().pow(index as u32) % choices.len()]))
}

/// Returns the first placement that violates a property.
fn explore(mistake: Option<Mistake>) -> Option<(Violation, Placement)> {
    triples(&[Voter::Empty, Voter::Initialized, Voter::Intact, Voter::Stopped])
        .flat_map(|voters| triples(&[Link::Connected, Link::Silent, Link::Partitioned]).map(move |links| Placement { voters, links }))
        .find_map(|placement| Some((placement.check(mistake).err()?, placement)))
}

#[test]
fn the_first_start_rules_hold_in_every_placement() {
    let found = explore(None);
    assert!(found.is_none(), "{found:?}");
}

#[test]
fn wrong_first_start_rules_are_rejected() {
    for (mistake, expected) in [
        (Mistake::IgnoresOpenPorts, Violation::FoundsBesideSilentVoter),
        (Mistake::AwaitsClosedPorts, Violation::FirstStartWaits),
        (Mistake::IgnoresInitialize, Violation::FirstStartWaits),
    ] {
        assert_eq!(explore(Some(mistake)).map(|(violation, _)| violation), Some(expected), "{mistake:?}");
    }
}
