//! A test harness for one Zab state machine whose peers act as ZooKeeper servers. The test controls when disk and network operations
//! finish.

use bytes::Bytes;
use paddock::ids::{Epoch, ServerId, Zxid};
use paddock::zab::{
    AdoptedEpoch, Configuration, DiskOp, DurableState, HistoryLimits, Input, Introduction, LinkId, Membership, NetworkOp, Notification,
    Output, Packet, QuorumVerifier, Reason, Recovered, RoleChange, ServerState, Settings, Timing, Vote, Zab,
};

pub(crate) fn zxid(epoch: i64, counter: u32) -> Zxid {
    Zxid::new(Epoch(epoch), counter)
}

pub(crate) fn txn() -> Bytes {
    Bytes::from_static(b"txn")
}

pub(crate) fn proposal(epoch: i64, counter: u32) -> Packet {
    Packet::Proposal { zxid: zxid(epoch, counter), payload: txn() }
}

pub(crate) fn commit(epoch: i64, counter: u32) -> Packet {
    Packet::Commit { zxid: zxid(epoch, counter) }
}

pub(crate) fn ack(epoch: i64, counter: u32) -> Packet {
    Packet::Ack { zxid: zxid(epoch, counter) }
}

pub(crate) fn newleader(epoch: i64) -> Packet {
    Packet::NewLeader { epoch: Epoch(epoch), config: Some(Bytes::new()) }
}

/// The recovered state of a server whose history ends at `last`, and whose epoch files both hold the epoch of `last`.
pub(crate) fn disk(last: Zxid) -> Recovered {
    let epoch = Some(last.epoch());
    Recovered { accepted_epoch: epoch, current_epoch: epoch, last_zxid: last, ..Recovered::default() }
}

/// One of three servers.
pub(crate) struct Server {
    pub zab: Zab,
    /// The outputs of the last call.
    pub outputs: Vec<Output>,
    pub link: LinkId,
    round: i64,
}

impl Server {
    pub(crate) fn start(id: i64, recovered: Recovered, reads_disk: bool) -> Self {
        let verifier = QuorumVerifier::majority((1..=3).map(ServerId));
        let configuration = Configuration::of(0, verifier);
        let settings = Settings {
            server_id: ServerId(id),
            membership: Membership::new(configuration),
            reader: None,
            parse_configuration: |_| None,
            is_standalone: false,
            timing: Timing::new(2000, 10, 5),
            history: HistoryLimits::default(),
            reads_disk,
            forces_snapshot: false,
            has_observer_masters: false,
            seed: 1,
        };
        let mut outputs = Vec::new();
        let zab = Zab::new(settings, DurableState::new(recovered), 0, 0, &mut outputs);
        Self { zab, outputs, link: LinkId(0), round: 1 }
    }

    pub(crate) fn input(&mut self, input: Input) -> &[Output] {
        self.outputs.clear();
        self.zab.handle(input, 0, &mut self.outputs);
        &self.outputs
    }

    /// Delivers a packet from the leader.
    pub(crate) fn hear(&mut self, packet: Packet) -> &[Output] {
        self.input(Input::LeaderPacket(self.link, packet))
    }

    /// Delivers several packets from the leader. Only the outputs for the last packet are kept.
    pub(crate) fn hear_all(&mut self, packets: impl IntoIterator<Item = Packet>) {
        for packet in packets {
            self.hear(packet);
        }
    }

    /// Finds server 3 as the leader of `epoch`, and connects.
    pub(crate) fn find_leader(&mut self, epoch: i64) {
        for (from, state) in [(2, ServerState::Following), (3, ServerState::Leading)] {
            let vote = Vote { leader: ServerId(3), zxid: Zxid(0), peer_epoch: Epoch(epoch) };
            let notification = Notification { state, vote, election_epoch: self.round, version: 2, config: None };
            self.input(Input::Notification { from: ServerId(from), notification });
        }
        let connects = |output: &Output| match output {
            Output::Network(NetworkOp::ConnectLeader { link, .. }) => Some(*link),
            _ => None,
        };
        self.link = self.outputs.iter().find_map(connects).expect("a quorum follows 3");
        self.input(Input::LeaderConnected(self.link));
        self.hear(Packet::LeaderInfo { epoch: Epoch(epoch), version: 0x1_0000, is_paddock: false });
    }

    /// A follower whose history ends at `last`, and that has just sent ACKEPOCH to server 3, a ZooKeeper leader in epoch 2.
    pub(crate) fn promised(last: Zxid) -> Self {
        let mut server = Self::start(1, disk(last), false);
        server.find_leader(2);
        server.input(Input::AcceptedEpochStored(Epoch(2)));
        assert_eq!(server.told_leader(), [Packet::AckEpoch { last_zxid: last, current_epoch: Some(last.epoch()) }]);
        server
    }

    /// Like `promised`, but the follower has synchronized and is serving.
    pub(crate) fn serving(last: Zxid) -> Self {
        let mut server = Self::promised(last);
        server.hear_all([Packet::Diff { zxid: last }, newleader(2)]);
        server.input(Input::CurrentEpochStored(Epoch(2)));
        server.hear(Packet::UpToDate);
        assert!(server.zab.is_serving());
        server
    }

    pub(crate) fn loses_leader(&mut self) -> &[Output] {
        self.input(Input::PeerUnreachable(ServerId(3)));
        self.input(Input::LeaderDisconnected(self.link))
    }

    // Accessors for the outputs of the last call.

    pub(crate) fn told_leader(&self) -> Vec<Packet> {
        let told = |output: &Output| if let Output::Network(NetworkOp::ToLeader(_, packet)) = output { Some(packet.clone()) } else { None };
        self.outputs.iter().filter_map(told).collect()
    }

    pub(crate) fn told(&self, learner: LinkId) -> Vec<Packet> {
        let told = |output: &Output| match output {
            Output::Network(NetworkOp::ToLearner(link, packet)) if *link == learner => Some(packet.clone()),
            _ => None,
        };
        self.outputs.iter().filter_map(told).collect()
    }

    pub(crate) fn delivered(&self) -> Vec<Zxid> {
        self.outputs.iter().filter_map(|output| if let Output::Deliver { zxid, .. } = output { Some(*zxid) } else { None }).collect()
    }

    pub(crate) fn appended(&self) -> Vec<Zxid> {
        self.outputs
            .iter()
            .filter_map(|output| if let Output::Storage(DiskOp::Append { zxid, .. }) = output { Some(*zxid) } else { None })
            .collect()
    }

    /// The zxid and epoch of each vote sent to server 2.
    pub(crate) fn votes(&self) -> Vec<(Zxid, Epoch)> {
        let vote = |output: &Output| match output {
            Output::Network(NetworkOp::Notify { notification, to: ServerId(2) }) => {
                Some((notification.vote.zxid, notification.vote.peer_epoch))
            }
            _ => None,
        };
        self.outputs.iter().filter_map(vote).collect()
    }

    /// The reason why the server has started to look for a leader, if it has.
    pub(crate) fn looking(&self) -> Option<Reason> {
        let reason = |output: &Output| if let Output::Role(RoleChange::Looking { reason }) = output { Some(*reason) } else { None };
        self.outputs.iter().find_map(reason)
    }

    // Helpers for a server that is the leader.

    /// Server 3 as the newly elected leader with a history up to zxid 1:9. It has proposed epoch 2 to server 1 on `link`.
    pub(crate) fn leading(link: LinkId, reads_disk: bool) -> Self {
        let mut server = Self::start(3, disk(zxid(1, 9)), reads_disk);
        let vote = Vote { leader: ServerId(3), zxid: zxid(1, 9), peer_epoch: Epoch(1) };
        for from in [1, 2] {
            let notification = Notification { state: ServerState::Looking, vote, election_epoch: 1, version: 2, config: None };
            server.input(Input::Notification { from: ServerId(from), notification });
        }
        server.introduce(1, link);
        server.input(Input::AcceptedEpochStored(Epoch(2)));
        server
    }

    /// Like `leading`, but server 1 has synchronized, and the leader can propose.
    pub(crate) fn established(link: LinkId, reads_disk: bool) -> Self {
        let mut server = Self::leading(link, reads_disk);
        server.promise(link, zxid(1, 9));
        server.input(Input::CurrentEpochStored(Epoch(2)));
        server.says(link, ack(2, 0));
        assert!(server.zab.can_propose(), "a quorum has adopted the epoch");
        server
    }

    pub(crate) fn introduce(&mut self, sid: i64, link: LinkId) {
        self.input(Input::LearnerConnected(link));
        let info = Introduction {
            accepted_epoch: Epoch(1),
            sid: Some(ServerId(sid)),
            config_version: 0,
            is_paddock: false,
            serves_observers: false,
            reads_secure_ports: false,
            reads_checksums: false,
        };
        self.says(link, Packet::FollowerInfo(info));
    }

    pub(crate) fn promise(&mut self, link: LinkId, last_zxid: Zxid) {
        self.says(link, Packet::AckEpoch { last_zxid, current_epoch: Some(Epoch(1)) });
    }

    /// Delivers a packet from a learner.
    pub(crate) fn says(&mut self, learner: LinkId, packet: Packet) -> &[Output] {
        self.input(Input::LearnerPacket(learner, packet))
    }

    pub(crate) fn propose(&mut self) -> Zxid {
        self.outputs.clear();
        self.zab.propose(txn(), &mut self.outputs)
    }
}

/// The output with which an intact voter of an ensemble stores `currentEpoch`.
pub(crate) fn adoption(epoch: Epoch) -> Output {
    Output::Storage(DiskOp::StoreCurrentEpoch(AdoptedEpoch { epoch, is_only_voter: false, recovers_from: None, is_waiting: false }))
}
