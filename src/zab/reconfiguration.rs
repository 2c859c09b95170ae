//! Dynamic reconfiguration in each role (docs/protocol/quorum.md §10.3, `QuorumPeer.processReconfig`). From the moment a server logs a
//! reconfiguration until it is committed, every decision needs a quorum of both the old and the new configuration.
//!
//! ```text
//!  leader:   proposes it ─► commits it by quorums of both ─► COMMITANDACTIVATE, INFORMANDACTIVATE ─► leads on, or hands over and leaves
//!  learner:  logs it ─► is told that it is committed ─► goes on, or leaves: for another leader, or in another role
//!  looking:  is told of a later committed one ─► adopts it, and begins the election anew
//! ```

use bytes::Bytes;

use super::core::Core;
use super::membership::Configuration;
use super::output::{ConfigurationChange, Output};
use super::wire::packet::Packet;
use crate::ids::{Epoch, ServerId, Zxid};

impl Core {
    pub(super) fn read_configuration(&self, text: &[u8]) -> Option<Configuration> {
        self.reader.and_then(|reader| (reader.parse)(text))
    }

    fn proposed_by(&self, zxid: Zxid, payload: &Bytes) -> Option<Configuration> {
        let text = self.reader.and_then(|reader| (reader.proposed_by)(payload))?;
        self.read_configuration(&text).filter(|next| next.version == zxid.0)
    }

    /// Called before a txn is logged. If the txn is a reconfiguration, quorums must also satisfy the new configuration from now on.
    pub(super) fn note_proposed(&mut self, zxid: Zxid, payload: &Bytes, outputs: &mut Vec<Output>) {
        if let Some(next) = self.proposed_by(zxid, payload) {
            self.membership.propose(next);
            self.tell_proposed(outputs);
        }
    }

    /// At startup, restores the proposed configurations from the recent txns, and activates those that must have been committed. Also
    /// reports them to the network layer, which so far knows only the servers of the committed configuration.
    pub(super) fn recall_proposed(&mut self, outputs: &mut Vec<Output>) {
        let recent = self.history.above(Zxid::ZERO).filter_map(|(zxid, payload, _)| self.proposed_by(zxid, &payload));
        for proposed in recent.collect::<Vec<_>>() {
            self.membership.propose(proposed);
        }
        // A logged txn of a later epoch proves that the later epoch was established, which committed all earlier proposals.
        let last = self.history.last();
        let is_committed = |proposed: Zxid| proposed.epoch() < last.epoch() && last.counter() > 0;
        if self.membership.pending().is_some_and(is_committed) {
            self.activate(outputs);
        } else if let Some(succeeded) = self.membership.succeeded().cloned() {
            self.adopt_configuration(succeeded, outputs);
        } else {
            self.tell_proposed(outputs);
        }
    }

    fn tell_proposed(&self, outputs: &mut Vec<Output>) {
        if self.membership.is_changing() {
            outputs.push(Output::Configuration(ConfigurationChange::Proposed(Box::new(self.membership.last_seen().clone()))));
        }
    }

    /// Gives the initial configuration, which has version 0, the first zxid of the first leader's epoch as its version (ZOOKEEPER-1783).
    pub(super) fn stamp_configuration(&mut self, epoch: Epoch) {
        if self.reader.is_some() && self.membership.last_seen().version == 0 {
            self.membership.propose(self.membership.committed().stamped(epoch));
        }
    }

    pub(super) fn activate(&mut self, outputs: &mut Vec<Output>) {
        if self.membership.is_changing() {
            self.membership.activate();
            self.tell_activated(outputs);
        }
    }

    /// Adopts a configuration that is known to be committed. Returns true if it is newer than the local one.
    pub(super) fn adopt_configuration(&mut self, committed: Configuration, outputs: &mut Vec<Output>) -> bool {
        let is_news = self.membership.adopt(committed);
        if is_news {
            self.tell_activated(outputs);
        }
        is_news
    }

    /// Adopts the committed configuration from a peer's notification. Returns true if it is newer than the local one.
    pub(super) fn hear_configuration(&mut self, text: Option<&Bytes>, outputs: &mut Vec<Output>) -> bool {
        let other = text.filter(|text| **text != self.membership.committed().text);
        let heard = other.and_then(|text| self.read_configuration(text));
        heard.is_some_and(|heard| self.adopt_configuration(heard, outputs))
    }

    /// Records and reports the committed configuration, followed by any newer configuration that is still proposed.
    fn tell_activated(&mut self, outputs: &mut Vec<Output>) {
        self.record_activated_membership(outputs);
        outputs.push(Output::Configuration(ConfigurationChange::Activated(Box::new(self.membership.committed().clone()))));
        self.tell_proposed(outputs);
    }
}

/// The configuration to send in NEWLEADER. Learners activate it at UPTODATE, so it must be committed by then. A configuration proposed in
/// an earlier epoch meets that condition. One proposed in this epoch may not, so Paddock, unlike ZooKeeper, does not send it.
pub(super) fn offered_configuration(core: &Core, epoch: Epoch) -> Bytes {
    let is_established = core.vote.peer_epoch == epoch;
    let membership = &core.membership;
    if is_established { membership.committed().text.clone() } else { membership.last_seen().text.clone() }
}

/// The packet that commits a reconfiguration on an observer.
pub(super) fn inform_and_activate(zxid: Zxid, designated_leader: ServerId, first: usize, outputs: &[Output]) -> Option<Packet> {
    outputs[first..].iter().find_map(|output| match output {
        Output::Deliver { zxid: delivered, payload } if *delivered == zxid => {
            Some(Packet::InformAndActivate { zxid, designated_leader, payload: payload.clone() })
        }
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{self, READER};
    use super::super::{DurableState, Input, LinkId, Membership, Notification, Output, Recovered, ServerState, Settings, Vote, Zab};
    use super::*;

    fn configuration(text: &str) -> Configuration {
        (READER.parse)(text.as_bytes()).expect("a configuration")
    }

    /// Starts server 1 with the configuration `files` on disk and the configuration `newest` in its tree.
    fn starts(files: &str, newest: &str, last_zxid: Zxid, recent: &[(Zxid, &str)]) -> (Zab, Vec<Output>) {
        let mut membership = Membership::new(configuration(files));
        membership.propose(configuration(newest));
        let settings = Settings { membership, reader: Some(READER), ..fixture::settings(1) };
        let recent = recent.iter().map(|(zxid, text)| (*zxid, Bytes::copy_from_slice(text.as_bytes()))).collect();
        let mut outputs = Vec::new();
        let epoch = Some(last_zxid.epoch());
        let recovered = Recovered { accepted_epoch: epoch, current_epoch: epoch, last_zxid, recent, ..Recovered::default() };
        (Zab::new(settings, DurableState::new(recovered), 0, 0, &mut outputs), outputs)
    }

    /// The configuration files list only the old members, but an added server may be elected or be needed for a quorum.
    #[test]
    fn startup_during_a_reconfig_reports_the_proposed_members() {
        let next = "1 2 3 4 version=100000007";
        let (zab, outputs) = starts("1 2 3 version=0", next, Zxid(0x1_0000_0009), &[]);
        assert!(zab.membership().is_changing());
        assert!(outputs.contains(&Output::Configuration(ConfigurationChange::Proposed(Box::new(configuration(next))))), "{outputs:?}");
    }

    /// The configuration files could not be updated, and the servers that they list may be long gone.
    #[test]
    fn a_txn_of_a_later_epoch_shows_that_a_configuration_is_committed() {
        for (last_zxid, is_committed) in [(0x1_0000_0009, false), (0x2_0000_0000, false), (0x2_0000_0001, true)] {
            let next = "1 4 5 version=100000007";
            let (zab, outputs) = starts("1 2 3 version=0", next, Zxid(last_zxid), &[]);
            assert_eq!(zab.membership().is_changing(), !is_committed, "{last_zxid:x}");
            let activated = Output::Configuration(ConfigurationChange::Activated(Box::new(configuration(next))));
            assert_eq!(outputs.contains(&activated), is_committed, "{last_zxid:x}");
        }
    }

    /// The configuration files are outdated and the second reconfiguration is pending, so servers 3, 4 and 5 may have a leader.
    #[test]
    fn startup_also_needs_a_quorum_of_the_preceding_configuration() {
        let txns = ["a write", "3 4 5 version=100000002", "1 2 3 version=100000003"];
        let recent: Vec<_> = (1..).map(|counter| Zxid::new(Epoch(1), counter)).zip(txns).collect();
        let (zab, _) = starts("1 2 3 version=0", txns[2], recent[2].0, &recent);
        let quorum = |sids: &[i64]| zab.membership().contains_quorum(&sids.iter().copied().map(ServerId).collect());
        assert!(!quorum(&[1, 2]) && quorum(&[1, 3, 4]));
    }

    /// The configuration files are outdated, and the original servers are gone. The pending second reconfiguration removes server 5, which
    /// may still be needed or elected, so the network layer must know it.
    #[test]
    fn startup_activates_the_first_of_two_proposed_configurations() {
        let txns = ["a write", "1 4 5 version=100000002", "1 4 6 version=100000003"];
        let recent: Vec<_> = (1..).map(|counter| Zxid::new(Epoch(1), counter)).zip(txns).collect();
        let (zab, outputs) = starts("1 2 3 version=0", txns[2], recent[2].0, &recent);
        assert!(zab.membership().is_changing() && zab.membership().contains_quorum(&[1, 4].map(ServerId).into()));
        let told = outputs.into_iter().filter(|output| {
            matches!(
                output,
                Output::Configuration(ConfigurationChange::Activated(_)) | Output::Configuration(ConfigurationChange::Proposed(_))
            )
        });
        let [first, second] = [txns[1], txns[2]].map(|text| Box::new(configuration(text)));
        assert_eq!(
            told.collect::<Vec<_>>(),
            [Output::Configuration(ConfigurationChange::Activated(first)), Output::Configuration(ConfigurationChange::Proposed(second))]
        );
    }

    /// Server 1 follows server 3 in epoch 2, and receives `config` in NEWLEADER and then the given packets. Returns the outputs of the last
    /// packet.
    fn follower(config: &'static str, packets: impl IntoIterator<Item = Packet>) -> (Zab, Vec<Output>) {
        let (mut zab, _) = starts("1 2 3 version=0", "1 2 3 version=0", Zxid(0x1_0000_0005), &[]);
        for (from, state) in [(2, ServerState::Following), (3, ServerState::Leading)] {
            let vote = Vote { leader: ServerId(3), zxid: Zxid(0x1_0000_0005), peer_epoch: Epoch(1) };
            let notification = Notification { state, vote, election_epoch: 1, version: 2, config: None };
            zab.handle(Input::Notification { from: ServerId(from), notification }, 0, &mut Vec::new());
        }
        let packet = |packet| Input::LeaderPacket(LinkId(1), packet);
        let begins = [
            Input::LeaderConnected(LinkId(1)),
            packet(Packet::LeaderInfo { epoch: Epoch(2), version: 0x1_0000, is_paddock: false }),
            Input::AcceptedEpochStored(Epoch(2)),
            packet(Packet::Diff { zxid: Zxid(0x1_0000_0005) }),
            packet(Packet::NewLeader { epoch: Epoch(2), config: Some(Bytes::from_static(config.as_bytes())) }),
            Input::CurrentEpochStored(Epoch(2)),
        ];
        let mut outputs = Vec::new();
        for input in begins.into_iter().chain(packets.into_iter().map(packet)) {
            outputs.clear();
            zab.handle(input, 0, &mut outputs);
        }
        assert!(zab.is_serving());
        (zab, outputs)
    }

    /// A ZooKeeper leader stored a proposed configuration, died before any server logged it, and activates that configuration once
    /// reelected.
    #[test]
    fn the_configuration_in_newleader_is_committed_even_if_no_log_has_it() {
        let version = |config| follower(config, [Packet::UpToDate]).0.membership().committed().version;
        assert_eq!(version("1 2 3 4 version=100000006"), 0x1_0000_0006);
        assert_eq!(version("1 2 3 4 version=200000001"), 0, "that is proposed, and may come to nothing");
    }

    /// The leader committed the first reconfiguration while this server was synchronizing, and sends that commit after UPTODATE.
    #[test]
    fn a_committed_configuration_is_activated_while_the_next_is_proposed() {
        let proposal = |counter, text: &'static str| {
            let (zxid, payload) = (Zxid::new(Epoch(2), counter), Bytes::from_static(text.as_bytes()));
            Packet::Proposal { zxid, payload }
        };
        let proposals = [proposal(1, "1 2 3 4 version=200000001"), proposal(2, "1 2 3 4 5 version=200000002")];
        let first = Packet::CommitAndActivate { zxid: Zxid::new(Epoch(2), 1), designated_leader: ServerId(3) };
        let (zab, outputs) = follower("1 2 3 version=0", proposals.into_iter().chain([Packet::UpToDate, first]));
        assert_eq!((zab.membership().committed().version, zab.membership().is_changing()), (0x2_0000_0001, true));
        let next = Output::Configuration(ConfigurationChange::Proposed(Box::new(zab.membership().last_seen().clone())));
        assert_eq!(outputs.last(), Some(&next), "its servers are needed still");
    }
}
