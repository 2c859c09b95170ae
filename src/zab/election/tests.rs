//! Tests of elections, notification by notification (`FastLeaderElection`).

use super::*;
use crate::ids::Epoch;
use crate::zab::{Configuration, NetworkOp, QuorumVerifier};

/// A test fixture for server 2 among the voters 1, 2 and 3. Its last zxid has epoch 2 and counter 5.
struct Voter {
    membership: Membership,
    timing: Timing,
    unreachable: BTreeSet<ServerId>,
    eligibility: VoteEligibility,
    round: i64,
    outputs: Vec<Output>,
}

impl Voter {
    fn new() -> Self {
        let verifier = QuorumVerifier::majority((1..=3).map(ServerId));
        let configuration = Configuration { observers: [ServerId(9)].into(), ..Configuration::of(0, verifier) };
        Self {
            membership: Membership::new(configuration),
            timing: Timing::new(2000, 10, 5),
            unreachable: BTreeSet::new(),
            eligibility: VoteEligibility::new(&super::super::Recovered::default()),
            round: 0,
            outputs: Vec::new(),
        }
    }

    fn election_context(&mut self) -> ElectionContext<'_> {
        ElectionContext {
            own: ServerId(2),
            membership: &self.membership,
            timing: &self.timing,
            unreachable: &self.unreachable,
            open_ports: const { &BTreeSet::new() },
            delaying: BTreeSet::new(),
            eligibility: &self.eligibility,
            accepted_epoch: Epoch(2),
            last_logged: Zxid::ZERO,
            restore_claim: None,
            failed_elections: 0,
            is_changeable: false,
            uses_observer_master: false,
            round: &mut self.round,
        }
    }

    fn begin(&mut self) -> Election {
        let mut outputs = Vec::new();
        let (election, elected) = Election::begin(vote(2, 2, 5), 0, &mut self.election_context(), &mut outputs);
        assert_eq!(elected, None);
        election
    }

    fn hear(&mut self, election: &mut Election, from: i64, notification: &Notification, now_ms: i64) -> Option<Elected> {
        let mut outputs = Vec::new();
        let elected = election.handle(ServerId(from), notification, now_ms, &mut self.election_context(), &mut outputs);
        self.outputs = outputs;
        elected
    }

    /// The receivers of the notifications that were sent, each with the proposed leader.
    fn sent(&self) -> Vec<(i64, i64)> {
        let sent = |output: &Output| match output {
            Output::Network(NetworkOp::Notify { to, notification }) => (to.0, notification.vote.leader.0),
            other => panic!("an election only sends: {other:?}"),
        };
        self.outputs.iter().map(sent).collect()
    }
}

fn vote(leader: i64, epoch: i64, counter: u32) -> Vote {
    Vote { leader: ServerId(leader), zxid: Zxid::new(Epoch(epoch), counter), peer_epoch: Epoch(epoch) }
}

fn notification(state: ServerState, vote: Vote, round: i64) -> Notification {
    Notification { state, vote, election_epoch: round, version: NOTIFICATION_VERSION, config: None }
}

fn looking(vote: Vote, round: i64) -> Notification {
    notification(ServerState::Looking, vote, round)
}

/// Votes are compared by epoch, then by zxid, and then by server id, as in ZooKeeper's `totalOrderPredicate`.
#[test]
fn votes_are_ordered_by_epoch_then_zxid_then_server_id() {
    let voter = Voter::new();
    let worse_to_better = [vote(3, 1, 9), vote(1, 2, 5), vote(2, 2, 5), vote(1, 2, 6), vote(1, 3, 0)];
    for (index, new) in worse_to_better.iter().enumerate() {
        for (other, current) in worse_to_better.iter().enumerate() {
            assert_eq!(beats(new, current, &voter.membership), index > other, "{new:?} against {current:?}");
        }
    }
    let late_epoch = Vote { peer_epoch: Epoch(4), ..vote(1, 1, 1) };
    assert!(beats(&late_epoch, &vote(3, 3, 9), &voter.membership), "the epoch that was adopted counts before the last txn");
}

#[test]
fn a_server_without_weight_never_leads() {
    let groups = [(1, [(ServerId(1), 1), (ServerId(2), 1), (ServerId(3), 0)].into())].into();
    let configuration = Configuration::of(0, QuorumVerifier::Hierarchical { groups });
    let membership = Membership::new(configuration);
    assert!(!beats(&vote(3, 9, 9), &vote(1, 1, 1), &membership));
    assert!(beats(&vote(2, 1, 1), &vote(1, 1, 1), &membership));
}

/// Server 1 finished its election so fast that only its FOLLOWING vote arrives. That vote must count like the LOOKING vote it replaced.
#[test]
fn a_following_vote_counts_like_the_looking_vote_that_it_replaces() {
    let (mut voter, best) = (Voter::new(), vote(3, 2, 5));
    let mut election = voter.begin();
    assert_eq!(voter.hear(&mut election, 3, &looking(best, 1), 1), None, "1 may have a better vote");
    let elected = voter.hear(&mut election, 1, &notification(ServerState::Following, best, 1), 2);
    assert_eq!(elected, Some(Elected { vote: best, election_epoch: 1, state: ServerState::Following }));
}

#[test]
fn a_better_vote_is_adopted_and_broadcast() {
    let mut voter = Voter::new();
    let mut election = voter.begin();
    assert_eq!(voter.hear(&mut election, 3, &looking(vote(3, 2, 5), 1), 10), None);
    assert_eq!(voter.sent(), [(1, 3), (3, 3)]);
}

/// An observer must not rely on LOOKING votes, because voters that switch to a better vote do not tell the observer until it asks again.
#[test]
fn an_observer_using_a_master_waits_for_the_leaders_own_notification() {
    let (mut voter, outputs) = (Voter::new(), &mut Vec::new());
    let context = &mut ElectionContext { own: ServerId(9), uses_observer_master: true, ..voter.election_context() };
    let (mut election, _) = Election::begin(Vote::NONE, 0, context, outputs);
    for from in [1, 2] {
        assert_eq!(election.handle(ServerId(from), &looking(vote(2, 2, 5), 1), 0, context, outputs), None);
    }
    outputs.clear();
    assert_eq!((election.tick(200, context, outputs), outputs.len()), (None, 3));
    let elected = [(1, ServerState::Following), (3, ServerState::Leading)]
        .map(|(from, state)| election.handle(ServerId(from), &notification(state, vote(3, 2, 5), 1), 201, context, outputs));
    assert_eq!(elected.map(|elected| elected.map(|elected| elected.vote.leader)), [None, Some(ServerId(3))]);
}

/// Two servers lose their leader a moment apart. The first server's vote arrives while the second is still following.
#[test]
fn a_worse_vote_in_the_same_round_is_answered_with_the_better_vote() {
    let mut voter = Voter::new();
    let mut election = voter.begin();
    assert_eq!(voter.hear(&mut election, 1, &looking(vote(1, 2, 4), 1), 20), None);
    assert_eq!(voter.sent(), [(1, 2)]);
    assert_eq!(voter.hear(&mut election, 1, &looking(vote(2, 2, 5), 1), 30).map(|elected| elected.vote.leader), None);
    assert!(voter.sent().is_empty(), "a server that agrees is sent nothing");
}

/// While a reachable server may still send a better vote, a vote is final after 200 ms without one, and no later.
#[test]
fn a_quorum_waits_for_servers_that_have_not_voted() {
    let mut voter = Voter::new();
    let mut election = voter.begin();
    assert_eq!(voter.hear(&mut election, 3, &looking(vote(3, 2, 5), 1), 10), None);
    let mut outputs = Vec::new();
    assert_eq!(election.wake_ms(), 200);
    assert_eq!(election.tick(209, &mut voter.election_context(), &mut outputs), None);
    let expected = Elected { vote: vote(3, 2, 5), election_epoch: 1, state: ServerState::Following };
    assert_eq!(election.tick(210, &mut voter.election_context(), &mut outputs), Some(expected));
}

#[test]
fn an_election_ends_at_once_when_all_reachable_servers_agree() {
    let mut voter = Voter::new();
    let mut election = voter.begin();
    voter.unreachable.insert(ServerId(1));
    let expected = Elected { vote: vote(3, 2, 5), election_epoch: 1, state: ServerState::Following };
    assert_eq!(voter.hear(&mut election, 3, &looking(vote(3, 2, 5), 1), 10), Some(expected));

    let mut voter = Voter::new();
    let mut election = voter.begin();
    assert_eq!(voter.hear(&mut election, 1, &looking(vote(2, 2, 5), 1), 10), None);
    let expected = Elected { vote: vote(2, 2, 5), election_epoch: 1, state: ServerState::Leading };
    assert_eq!(voter.hear(&mut election, 3, &looking(vote(2, 2, 5), 1), 11), Some(expected));
}

#[test]
fn a_later_round_discards_earlier_votes() {
    let mut voter = Voter::new();
    let mut election = voter.begin();
    voter.unreachable.insert(ServerId(3));
    assert_eq!(voter.hear(&mut election, 1, &looking(vote(1, 2, 4), 7), 10), None);
    assert_eq!((voter.round, voter.sent()), (7, vec![(1, 2), (3, 2)]), "its own vote is better than the one it hears");
    assert_eq!(voter.hear(&mut election, 1, &looking(vote(2, 2, 5), 6), 20), None);
    assert_eq!(voter.sent(), [(1, 2)], "a server in an older round is told the newer one");
    let expected = Elected { vote: vote(2, 2, 5), election_epoch: 7, state: ServerState::Leading };
    assert_eq!(voter.hear(&mut election, 1, &looking(vote(2, 2, 5), 7), 30), Some(expected));
}

#[test]
fn a_leader_that_has_stepped_down_is_not_joined() {
    for has_stepped_down in [false, true] {
        let mut voter = Voter::new();
        let mut election = voter.begin();
        let leader = vote(3, 4, 0);
        assert_eq!(voter.hear(&mut election, 3, &notification(ServerState::Leading, leader, 9), 10), None);
        if has_stepped_down {
            assert_eq!(voter.hear(&mut election, 3, &looking(Vote { leader: ServerId(1), ..leader }, 10), 20), None);
        }
        let elected = voter.hear(&mut election, 1, &notification(ServerState::Following, leader, 9), 30);
        assert_eq!(elected.map(|elected| elected.vote), (!has_stepped_down).then_some(leader));
    }
}

/// ZOOKEEPER-1732, 1805, 1818: votes of servers that have a leader may differ in everything but the leader and its epoch.
#[test]
fn zookeeper_1732_a_newcomer_joins_by_the_votes_of_a_quorum() {
    let mut voter = Voter::new();
    let mut election = voter.begin();
    let following = notification(ServerState::Following, Vote { zxid: Zxid(3), ..vote(3, 4, 0) }, 9);
    assert_eq!(voter.hear(&mut election, 1, &following, 10), None, "the leader itself must say so");
    let leading = notification(ServerState::Leading, vote(3, 4, 0), 8);
    let expected = Elected { vote: vote(3, 4, 0), election_epoch: 8, state: ServerState::Following };
    assert_eq!(voter.hear(&mut election, 3, &leading, 11), Some(expected));
    assert_eq!(voter.round, 8);
}

#[test]
fn a_follower_of_another_epoch_does_not_count_toward_the_quorum() {
    let mut voter = Voter::new();
    let mut election = voter.begin();
    assert_eq!(voter.hear(&mut election, 3, &notification(ServerState::Leading, vote(3, 4, 0), 8), 10), None);
    assert_eq!(voter.hear(&mut election, 1, &notification(ServerState::Following, vote(3, 3, 0), 8), 11), None);
    let old = Notification { version: 0, ..notification(ServerState::Following, vote(3, 3, 0), 8) };
    assert!(voter.hear(&mut election, 1, &old, 12).is_some(), "a server before 3.4.6 does not tell the epoch");
}

/// ZOOKEEPER-261: a server that lost its database must not outvote those that have one.
#[test]
fn zookeeper_261_a_server_without_a_database_is_not_counted() {
    let mut voter = Voter::new();
    let mut election = voter.begin();
    let empty = Vote { leader: ServerId(3), zxid: UNINITIALIZED, peer_epoch: Epoch(9) };
    assert_eq!(voter.hear(&mut election, 3, &looking(empty, 1), 10), None);
    assert_eq!((voter.sent(), election.received.len()), (vec![], 1), "only its own vote is there");
}

/// The server believes that it is an observer, because the reconfiguration that made it a voter was lost with its database.
#[test]
fn a_non_voter_does_not_vote_for_itself() {
    let mut voter = Voter::new();
    let (mut election, _) = Election::begin(Vote::NONE, 0, &mut voter.election_context(), &mut Vec::new());
    assert_eq!(voter.hear(&mut election, 1, &looking(vote(2, 2, 5), 1), 1), None);
    assert_eq!(voter.sent(), []);
}

#[test]
fn votes_of_observers_and_unknown_servers_are_ignored() {
    let mut voter = Voter::new();
    let mut election = voter.begin();
    for (from, leader) in [(9, 3), (8, 3), (3, 9), (3, 8)] {
        assert_eq!(voter.hear(&mut election, from, &looking(vote(leader, 9, 9), 5), 10), None);
        assert_eq!((voter.round, voter.sent()), (1, vec![]), "{from} for {leader}");
    }
}

#[test]
fn a_vote_is_resent_with_backoff() {
    let mut voter = Voter::new();
    let mut election = voter.begin();
    let mut said = Vec::new();
    for now_ms in 0..100_000 {
        let mut outputs = Vec::new();
        assert_eq!(election.tick(now_ms, &mut voter.election_context(), &mut outputs), None);
        if !outputs.is_empty() {
            said.push(now_ms);
        }
    }
    assert_eq!(said, [200, 600, 1400, 3000, 6200, 12_600, 25_400, 51_000]);
}

/// Voters do not tell an observer that they have elected a leader.
#[test]
fn an_observer_asks_for_the_leader_every_second() {
    let mut voter = Voter::new();
    let context = &mut ElectionContext { own: ServerId(9), ..voter.election_context() };
    let (mut election, _) = Election::begin(Vote::NONE, 0, context, &mut Vec::new());
    for second in 1..100 {
        let mut outputs = Vec::new();
        assert_eq!(election.tick(second * 1000, context, &mut outputs), None);
        assert_eq!(outputs.len(), 3, "after {second} s");
    }
}

/// Rounds count from the start of the oldest process, so a round far ahead is invalid. Accepting it could overflow the counter.
#[test]
fn an_implausibly_high_round_is_ignored() {
    for (round, expected) in [(ROUNDS_AHEAD_MAX, ROUNDS_AHEAD_MAX), (ROUNDS_AHEAD_MAX + 2, 1), (i64::MAX, 1), (i64::MIN, 1)] {
        let mut voter = Voter::new();
        let mut election = voter.begin();
        voter.hear(&mut election, 3, &looking(vote(3, 2, 5), round), 0);
        assert_eq!(voter.round, expected, "round {round}");
    }
}
