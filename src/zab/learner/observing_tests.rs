//! Tests of an observer's choice of its master.

use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::{
    Configuration, DurableState, Input, LinkId, Membership, NetworkOp, Notification, Output, Packet, Reason, Recovered, RoleChange,
    ServerState, Settings, Timing, Vote, Zab, fixture,
};

const INIT_LIMIT_MS: i64 = 5000;

/// A fixture in which server 9 observes, and server 3 leads servers 1, 2 and 4 in epoch 2.
struct Observer {
    zab: Zab,
    outputs: Vec<Output>,
    now_ms: i64,
}

impl Observer {
    fn elected(has_observer_masters: bool, reconnect_max_ms: i64) -> Self {
        let configuration = Configuration { observers: [ServerId(9)].into(), ..fixture::voters(4) };
        let membership = Membership::new(configuration);
        let timing = Timing { observer_reconnect_max_ms: reconnect_max_ms, ..Timing::new(500, 10, 4) };
        let settings = Settings { membership, timing, has_observer_masters, ..fixture::settings(9) };
        let recovered = Recovered { accepted_epoch: Some(Epoch(1)), current_epoch: Some(Epoch(1)), ..Recovered::default() };
        let mut observer =
            Self { zab: Zab::new(settings, DurableState::new(recovered), 0, 0, &mut Vec::new()), outputs: Vec::new(), now_ms: 0 };
        observer.hear_votes();
        observer
    }

    fn hear_votes(&mut self) {
        self.outputs.clear();
        for (from, state) in [(1, ServerState::Following), (2, ServerState::Following), (3, ServerState::Leading)] {
            let vote = Vote { leader: ServerId(3), zxid: Zxid(0), peer_epoch: Epoch(2) };
            let notification = Notification { state, vote, election_epoch: 1, version: 2, config: None };
            self.zab.handle(Input::Notification { from: ServerId(from), notification }, self.now_ms, &mut self.outputs);
        }
    }

    fn give(&mut self, input: Input) {
        self.outputs.clear();
        self.zab.handle(input, self.now_ms, &mut self.outputs);
    }

    /// The connection that the last input requested: its target, and whether it uses the observer master port.
    fn dialed(&self) -> Option<(LinkId, i64, bool)> {
        self.outputs.iter().find_map(|output| match output {
            Output::Network(NetworkOp::ConnectMaster { link, master }) => Some((*link, master.0, true)),
            Output::Network(NetworkOp::ConnectLeader { link, leader }) => Some((*link, leader.0, false)),
            _ => None,
        })
    }

    /// Advances the time until the observer connects to a server.
    fn next_dialed(&mut self) -> (LinkId, i64, bool) {
        loop {
            if let Some(dialed) = self.dialed() {
                return dialed;
            }
            self.now_ms = self.zab.wake_ms().expect("it goes on").max(self.now_ms);
            self.give(Input::Tick);
        }
    }

    fn disconnects(&self, why: Reason) -> bool {
        self.outputs.contains(&Output::Role(RoleChange::Looking { reason: why }))
    }
}

#[test]
fn followers_are_tried_in_turn_before_falling_back_to_the_leader() {
    let mut observer = Observer::elected(true, 0);
    let mut followers = Vec::new();
    loop {
        let (link, sid, is_master) = observer.next_dialed();
        if !is_master {
            assert_eq!(sid, 3, "the leader is dialed at its own port");
            break;
        }
        followers.push(sid);
        observer.give(Input::LeaderDisconnected(link));
    }
    assert!(observer.now_ms >= INIT_LIMIT_MS / 2, "a follower that has just begun takes a while to serve: {} ms", observer.now_ms);
    assert!(
        observer.now_ms < INIT_LIMIT_MS * 3 / 4,
        "a leader that needs this server waits no longer than initLimit: {} ms",
        observer.now_ms
    );
    let mut first: Vec<i64> = followers[..3].to_vec();
    first.sort_unstable();
    assert_eq!(first, [1, 2, 4]);
    assert_eq!(followers[..3], followers[3..6], "and again");
}

#[test]
fn an_unresponsive_observer_master_is_skipped() {
    let mut observer = Observer::elected(true, 0);
    let (_, first, _) = observer.next_dialed();
    observer.outputs.clear();
    let (_, second, is_master) = observer.next_dialed();
    assert!(is_master && second != first, "{first}, {second}");
    assert!(
        observer.outputs.iter().any(|output| matches!(output, Output::Network(NetworkOp::DisconnectLeader(_)))),
        "the dialing is given up"
    );
}

/// After the next election, the observer does not try the same follower first.
#[test]
fn a_lost_observer_master_is_not_retried_first() {
    let mut observer = Observer::elected(true, 0);
    let (link, first, _) = observer.next_dialed();
    observer.give(Input::LeaderConnected(link));
    assert_eq!(observer.zab.learner_master(), Some(ServerId(first)));
    observer.give(Input::LeaderPacket(link, Packet::LeaderInfo { epoch: Epoch(2), version: 0x1_0000, is_paddock: true }));
    observer.give(Input::AcceptedEpochStored(Epoch(2)));
    observer.give(Input::LeaderDisconnected(link));
    assert!(observer.disconnects(Reason::LeaderLost));
    assert_eq!(observer.zab.learner_master(), None);
    while observer.zab.state() == ServerState::Looking {
        observer.now_ms += 50;
        assert!(observer.now_ms < INIT_LIMIT_MS, "it is elected anew");
        observer.give(Input::Tick);
        observer.hear_votes();
    }
    assert_ne!(observer.next_dialed().1, first);
}

/// The voters report a newer epoch than the observer master has.
#[test]
fn an_observer_disconnects_from_a_master_with_an_older_epoch() {
    for (epoch, is_left) in [(1, true), (2, false)] {
        let mut observer = Observer::elected(true, 0);
        let (link, _, _) = observer.next_dialed();
        observer.give(Input::LeaderConnected(link));
        observer.give(Input::LeaderPacket(link, Packet::LeaderInfo { epoch: Epoch(epoch), version: 0x1_0000, is_paddock: true }));
        assert_eq!(observer.disconnects(Reason::EpochTooOld), is_left, "epoch {epoch}");
    }
}

/// An observer waits a random time (`observer.reconnectDelayMs`), so that observers do not all connect to the leader at once.
#[test]
fn an_observer_connects_to_the_leader_after_the_configured_random_delay() {
    let mut at_once = Observer::elected(false, 0);
    assert_eq!((at_once.next_dialed().1, at_once.now_ms), (3, 0));
    let mut later = Observer::elected(false, 100_000);
    assert_eq!(later.dialed(), None);
    let (_, sid, is_master) = later.next_dialed();
    assert!(sid == 3 && !is_master && (1..100_000).contains(&later.now_ms), "after {} ms", later.now_ms);
}
