//! State that survives role changes: the epochs, the history, the membership and the pending disk writes.
//!
//! Writes must become durable in this order (docs/protocol/quorum.md §11.2): `acceptedEpoch` before ACKEPOCH; the history, then
//! `currentEpoch`, before the ACK of NEWLEADER; a txn before its ACK; and a truncation before any later write.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::disk_op::DiskOp;
use super::election::ElectionContext;
use super::eligibility::{DigestVote, UNINITIALIZED, VoteEligibility};
use super::health::Health;
use super::history::History;
use super::input::{Input, LinkId};
use super::learner::master_rotation::MasterRotation;
use super::membership::{Configuration, ConfigurationReader, Membership};
use super::membership_record::MembershipRecord;
use super::move_records::MoveRecords;
use super::output::{NetworkOp, Output};
use super::timing::Timing;
use super::tree_limits::TreeMemoryLimits;
use super::volume_limits::VolumeLimits;
use super::vote_delay::{DelayReason, VoteDelay};
use super::wire::message::Message;
use super::wire::notification::{NOTIFICATION_VERSION, Notification, ServerState, Vote};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::wire::payloads::Lineage;

/// Once more peers than this are recorded as unreachable, non-voters are forgotten, because unknown peers can use any number of ids.
const UNREACHABLE_MAX: usize = 1000;

/// Settings of one server.
#[derive(Clone, Debug)]
pub struct Settings {
    /// This server.
    pub server_id: ServerId,
    /// The ensemble.
    pub membership: Membership,
    /// The parsers for ensemble configurations, or `None` if reconfiguration is disabled (`reconfigEnabled=false`).
    pub reader: Option<ConfigurationReader>,
    /// Parses the configuration that a leader sends, which is recorded even if reconfiguration is disabled.
    pub parse_configuration: fn(&[u8]) -> Option<Configuration>,
    /// Whether the server is standalone. Such a server leads from startup, in the epoch of its last txn, and writes no epoch files.
    pub is_standalone: bool,
    /// Time limits.
    pub timing: Timing,
    /// How much history is kept in memory for learners.
    pub history: super::HistoryLimits,
    /// Whether the log on disk may be read for learners (`snapshotSizeFactor` is not negative).
    pub reads_disk: bool,
    /// Whether learners get a snapshot even if a DIFF would do (`forceSnapshotSync`).
    pub forces_snapshot: bool,
    /// Whether followers serve observers (`observerMasterPort`).
    pub has_observer_masters: bool,
    /// The seed of random delays.
    pub seed: u64,
}

/// The state that the server read from disk at startup.
#[derive(Clone, Debug, Default)]
pub struct Recovered {
    /// The file `acceptedEpoch`, if there is one.
    pub accepted_epoch: Option<Epoch>,
    /// The file `currentEpoch`, if there is one.
    pub current_epoch: Option<Epoch>,
    /// The record of the last leader's membership, if there is one.
    pub membership: Option<MembershipRecord>,
    /// The last zxid on disk. Every txn up to it has been applied.
    pub last_zxid: Zxid,
    /// The most recent txns in zxid order, for synchronizing learners from memory.
    pub recent: Vec<(Zxid, Bytes)>,
    /// There is no database, and an empty one must not be assumed: this server does not vote until it has synchronized (ZOOKEEPER-261).
    pub is_uninitialized: bool,
    /// The database is unusable because its files are corrupt, and not because they are missing. Set only with `is_uninitialized`.
    pub is_corrupt: bool,
    /// No operator has declared this server new, so an empty data directory may mean that its data was lost.
    pub may_be_wiped: bool,
    /// An operator has declared this server new. If it is empty, it waits for no silent voter, but still loses its vote if one has data.
    pub is_declared_new: bool,
}

/// The state that a server keeps whether it is looking, leading, following or observing. [`Core::check`] asserts its invariants.
#[derive(Debug)]
pub(super) struct Core {
    pub(super) own: ServerId,
    pub(super) membership: Membership,
    pub(super) membership_record: Option<MembershipRecord>,
    pub(super) reader: Option<ConfigurationReader>,
    pub(super) parse_configuration: fn(&[u8]) -> Option<Configuration>,
    pub(super) timing: Timing,
    pub(super) reads_disk: bool,
    pub(super) forces_snapshot: bool,
    /// The maximum numbers of concurrent SNAP and DIFF synchronizations. Voters are exempt.
    pub(super) snap_syncs_max: u32,
    pub(super) diff_syncs_max: u32,
    pub(super) has_observer_masters: bool,
    /// The order in which this server, as an observer, tries the observer masters.
    masters: MasterRotation,
    pub(super) is_standalone: bool,
    pub(super) history: History,
    /// The last zxid that is durable in the log.
    pub(super) persisted: Zxid,
    /// The total size of the txns that were delivered since startup.
    pub(super) delivered_bytes: u64,
    pub(super) accepted_epoch: Epoch,
    /// The next leader's epoch must exceed this epoch. Either a member has already accepted this epoch, or lost txns may have used it.
    pub(super) epoch_floor: Epoch,
    /// This observer was ahead of its last observer master, so it must connect to the leader, which alone can detect a rollback.
    pub(super) needs_leader: bool,
    pub(super) current_epoch: Epoch,
    pub(super) eligibility: VoteEligibility,
    pub(super) digest_vote: DigestVote,
    /// The first txn of the history, if that is known.
    pub(super) origin: Option<Zxid>,
    pub(super) tree_limits: TreeMemoryLimits,
    pub(super) volumes: VolumeLimits,
    pub(super) move_records: MoveRecords,
    pub(super) health: Health,
    /// Whether client connections are being held open until this server serves again.
    pub(super) keeps_connections: bool,
    /// This field and the next three record the pending disk writes other than appends.
    writing_accepted: Option<Epoch>,
    writing_current: Option<Epoch>,
    truncating: Option<Zxid>,
    installing: Option<Zxid>,
    /// The epoch in which this server refused a TRUNC. Until a snapshot is installed, the server asks leaders for SNAP instead.
    pub(super) untruncatable: Option<Epoch>,
    /// The leader lacks txns that clients may have seen committed. The local files are therefore quarantined before SNAP replaces them.
    pub(super) has_seen_rollback: bool,
    /// This server has itself seen some of those txns committed.
    pub(super) has_lost_commits: bool,
    /// The epoch of the last leader that has described its history, and that description.
    pub(super) lineage: Option<(Epoch, Lineage)>,
    /// The newest txn known to be committed by a quorum: it is never truncated.
    pub(super) committed: Zxid,
    pub(super) round: i64,
    /// The final vote of the last election, and its round.
    pub(super) vote: Vote,
    pub(super) vote_round: i64,
    pub(super) state: ServerState,
    pub(super) unreachable: BTreeSet<ServerId>,
    /// Members whose election port accepted the last connection. Such a member is also `unreachable` if no votes can be exchanged.
    pub(super) open_ports: BTreeSet<ServerId>,
    /// Members that ran Paddock when they last connected to this server. Empty at startup.
    known_paddock: BTreeSet<ServerId>,
    /// Members whose last vote had the ZooKeeper 3.4 format. Every member sends a vote to all voters at startup, so none is missed.
    pub(super) members_of_34: BTreeSet<ServerId>,
    pub(super) vote_delay: VoteDelay,
    /// This server will stop soon.
    pub(super) is_leaving: bool,
    chance: u64,
    next_link: u64,
}

impl Core {
    /// Builds the state at startup.
    pub(super) fn new(settings: Settings, recovered: Recovered, outputs: &mut Vec<Output>) -> Self {
        let eligibility = VoteEligibility::new(&recovered);
        let Recovered { accepted_epoch, current_epoch, membership: membership_record, last_zxid, recent, .. } = recovered;
        let mut core = Self {
            own: settings.server_id,
            membership: settings.membership,
            membership_record,
            reader: settings.reader,
            parse_configuration: settings.parse_configuration,
            timing: settings.timing,
            reads_disk: settings.reads_disk,
            forces_snapshot: settings.forces_snapshot,
            snap_syncs_max: u32::MAX,
            diff_syncs_max: u32::MAX,
            has_observer_masters: settings.has_observer_masters,
            masters: MasterRotation::default(),
            is_standalone: settings.is_standalone,
            history: History::recovered(settings.history, last_zxid, recent),
            persisted: last_zxid,
            delivered_bytes: 0,
            accepted_epoch: accepted_epoch.unwrap_or_default(),
            current_epoch: current_epoch.unwrap_or_default(),
            eligibility,
            digest_vote: DigestVote::default(),
            origin: None,
            tree_limits: TreeMemoryLimits::default(),
            volumes: VolumeLimits::default(),
            move_records: MoveRecords::default(),
            health: Health::default(),
            keeps_connections: false,
            epoch_floor: Epoch(0),
            needs_leader: false,
            writing_accepted: None,
            writing_current: None,
            truncating: None,
            installing: None,
            untruncatable: None,
            has_seen_rollback: false,
            has_lost_commits: false,
            lineage: None,
            committed: Zxid::ZERO,
            round: 0,
            vote: Vote::NONE,
            vote_round: 0,
            state: ServerState::Looking,
            unreachable: BTreeSet::new(),
            open_ports: BTreeSet::new(),
            known_paddock: BTreeSet::new(),
            members_of_34: BTreeSet::new(),
            vote_delay: VoteDelay::new(),
            is_leaving: false,
            chance: settings.seed,
            next_link: 0,
        };
        core.recall_proposed(outputs);
        core
    }

    /// Raises the epoch files, which held these values at startup, if a crash left them older than the last logged txn. That is safe
    /// because a server logs an epoch's txns only after all txns that the epoch inherited (docs/protocol/quorum.md §11.3; ZOOKEEPER-2354).
    pub(super) fn raise_epoch_files(&mut self, accepted_epoch: Option<Epoch>, current_epoch: Option<Epoch>, outputs: &mut Vec<Output>) {
        let last_zxid = self.history.last();
        let current = self.current_epoch.max(last_zxid.epoch());
        let accepted = self.accepted_epoch.max(current);
        if accepted_epoch != Some(accepted) {
            self.store_accepted_epoch(accepted, outputs);
        }
        if current_epoch != Some(current) {
            self.store_current_epoch(current, last_zxid, false, outputs);
        }
    }

    pub(super) fn check(&self) {
        let last = self.history.last();
        let delivered = self.history.delivered();
        assert!(self.persisted <= last, "{} is durable, but the log ends in {last}", self.persisted);
        assert!(self.committed <= delivered, "{} is committed, but delivered is {delivered}", self.committed);
        self.membership.check();
        if !self.is_standalone {
            let accepted = self.accepted_epoch.max(self.writing_accepted.unwrap_or_default());
            assert!(self.current_epoch <= accepted, "the epoch {} is adopted, but accepted is {accepted}", self.current_epoch);
            assert!(last.epoch() <= accepted, "{last} is logged, but the accepted epoch is {accepted}");
        }
    }

    /// Records whether a peer runs Paddock. Non-members are not recorded, because they can use any number of ids.
    pub(super) fn note_kind(&mut self, sid: ServerId, is_paddock: bool) {
        if !is_paddock {
            self.known_paddock.remove(&sid);
        } else if self.membership.is_member(sid) {
            self.known_paddock.insert(sid);
            self.members_of_34.remove(&sid);
        }
    }

    /// Records whether the sender of a vote runs ZooKeeper 3.4, whose votes are recognized by their lack of a configuration.
    pub(super) fn note_release(&mut self, sid: ServerId, notification: &Notification) {
        if notification.config.is_some() {
            self.members_of_34.remove(&sid);
        } else if self.membership.is_member(sid) {
            self.members_of_34.insert(sid);
        }
    }

    pub(super) fn knows_only_paddock(&self) -> bool {
        self.membership.members().all(|sid| sid == self.own || self.known_paddock.contains(&sid))
    }

    /// Whether no disk write is pending. The server may vote only then, because a vote must describe durable state.
    pub(super) fn is_quiet(&self) -> bool {
        let is_writing = self.writing_accepted.is_some() || self.writing_current.is_some() || self.is_replacing();
        self.persisted == self.history.last() && !is_writing
    }

    /// The value of `currentEpoch` once the pending writes are durable.
    pub(super) fn newest_current_epoch(&self) -> Epoch {
        self.writing_current.unwrap_or(self.current_epoch)
    }

    pub(super) fn is_replacing(&self) -> bool {
        self.truncating.is_some() || self.installing.is_some()
    }

    pub(super) fn append(&mut self, zxid: Zxid, payload: Bytes, outputs: &mut Vec<Output>) {
        assert!(!self.is_replacing(), "nothing is appended to a history that is being replaced");
        self.note_proposed(zxid, &payload, outputs);
        if self.history.last() == Zxid::ZERO {
            self.origin = Some(zxid);
            self.eligibility.begins_history();
        }
        self.history.append(zxid, payload.clone());
        outputs.push(Output::Storage(DiskOp::Append { zxid, payload }));
    }

    pub(super) fn deliver_up_to(&mut self, zxid: Zxid, outputs: &mut Vec<Output>) {
        self.history.keep_after(self.persisted);
        while self.history.next_undelivered().is_some_and(|next| next <= zxid) {
            let (zxid, payload) = self.history.deliver().expect("there is an undelivered txn");
            self.delivered_bytes += payload.len() as u64;
            outputs.push(Output::Deliver { zxid, payload });
        }
    }

    pub(super) fn store_accepted_epoch(&mut self, epoch: Epoch, outputs: &mut Vec<Output>) {
        assert!(epoch >= self.accepted_epoch, "a promise is never taken back: {epoch} after {}", self.accepted_epoch);
        assert_eq!(self.writing_accepted, None, "one accepted epoch is written at a time");
        self.writing_accepted = Some(epoch);
        outputs.push(Output::Storage(DiskOp::StoreAcceptedEpoch(epoch)));
    }

    /// Requests a write of `currentEpoch`. The epoch's initial history, which ends at `until`, must already be durable.
    /// `heeds_loss` is true if the epoch's leader acts on this server's loss record.
    pub(super) fn store_current_epoch(&mut self, epoch: Epoch, until: Zxid, heeds_loss: bool, outputs: &mut Vec<Output>) {
        assert!(epoch >= self.current_epoch, "epochs go up: {epoch} after {}", self.current_epoch);
        assert_eq!(self.writing_current, None, "one current epoch is written at a time");
        assert!(self.persisted >= until, "the history is durable before its epoch (ZOOKEEPER-4643): {} before {until}", self.persisted);
        self.writing_current = Some(epoch);
        outputs.push(Output::Storage(DiskOp::StoreCurrentEpoch(self.adopted_epoch(epoch, heeds_loss))));
    }

    /// Raises `currentEpoch` to the epoch of the last logged txn, and returns true if that needs a write. The leader may have counted this
    /// server toward the txn's quorum and then failed before sending NEWLEADER, so this server's votes must carry the txn's epoch. Raising
    /// the epoch is safe because the log holds everything before the txn.
    pub(super) fn adopts_logged_epoch(&mut self, outputs: &mut Vec<Output>) -> bool {
        let last = self.history.last();
        let is_behind = last.epoch() > self.current_epoch;
        if is_behind {
            self.store_current_epoch(last.epoch(), last, false, outputs);
        }
        is_behind
    }

    pub(super) fn truncate(&mut self, to: Zxid, outputs: &mut Vec<Output>) {
        assert!(self.is_quiet(), "a truncation waits for nothing and nothing waits for it");
        assert!(to >= self.committed, "a committed txn is never taken back: {to} below {}", self.committed);
        self.truncating = Some(to);
        outputs.push(Output::Storage(DiskOp::Truncate(to)));
    }

    pub(super) fn install_snapshot(&mut self, zxid: Zxid, outputs: &mut Vec<Output>) {
        assert!(self.is_quiet(), "an installation waits for nothing and nothing waits for it");
        self.installing = Some(zxid);
        outputs.push(Output::Storage(DiskOp::InstallSnapshot(zxid)));
    }

    /// Records completed disk writes and the reachability of peers, whether this server is looking, leading, following or observing.
    pub(super) fn note(&mut self, input: &Input) {
        match *input {
            Input::Persisted(zxid) => {
                let last = self.history.last();
                assert!(zxid <= last, "{zxid} is reported durable, but the log ends in {last}");
                self.persisted = self.persisted.max(zxid);
                self.history.keep_after(self.persisted);
            }
            Input::AcceptedEpochStored(epoch) => {
                self.accepted_epoch = self.accepted_epoch.max(epoch);
                self.writing_accepted.take_if(|writing| *writing <= epoch);
            }
            Input::CurrentEpochStored(epoch) => {
                self.current_epoch = self.current_epoch.max(epoch);
                if epoch > Epoch(0) {
                    self.eligibility.begins_history();
                }
                self.writing_current.take_if(|writing| *writing <= epoch);
            }
            Input::Truncated(to) => {
                assert_eq!(self.truncating.take(), Some(to), "a truncation that was asked for");
                self.history.truncate(to);
                self.membership.truncate(to);
                self.persisted = to;
            }
            Input::TruncationRefused(to) => {
                assert_eq!(self.truncating.take(), Some(to), "a truncation that was asked for");
            }
            Input::SnapshotInstalled(zxid) => {
                assert_eq!(self.installing.take(), Some(zxid), "an installation that was asked for");
                self.history.replace(zxid);
                self.persisted = zxid;
                self.untruncatable = None;
                self.eligibility.restore();
                self.digest_vote.settle();
                self.origin = None;
            }
            Input::InstallationRefused(zxid) => {
                assert_eq!(self.installing.take(), Some(zxid), "an installation that was asked for");
            }
            Input::PeerReachable(peer) => drop(self.unreachable.remove(&peer)),
            Input::PeerUnreachable(peer) => {
                self.unreachable.insert(peer);
                self.health.unlinked(peer);
                if self.unreachable.len() > UNREACHABLE_MAX {
                    // Forget the non-voters, because unknown peers could grow this set without limit by connecting with ever new ids.
                    self.unreachable.retain(|peer| self.membership.is_participant(*peer));
                }
            }
            Input::Notification { from, .. } => {
                self.unreachable.remove(&from);
                self.health.heard(from, true);
            }
            Input::Signal { from, .. } => self.health.heard(from, false),
            Input::Leaving => self.is_leaving = true,
            _ => {}
        }
    }

    pub(super) fn delay_vote(&mut self, reason: DelayReason, now_ms: i64) {
        self.vote_delay.add(reason, reason.limit_ms(&self.timing), now_ms);
    }

    pub(super) fn election_context(&mut self) -> ElectionContext<'_> {
        ElectionContext {
            own: self.own,
            membership: &self.membership,
            timing: &self.timing,
            unreachable: &self.unreachable,
            open_ports: &self.open_ports,
            delaying: self.health.delaying_voters(),
            eligibility: &self.eligibility,
            accepted_epoch: self.accepted_epoch,
            last_logged: self.history.last(),
            restore_claim: self.restore_claim(),
            failed_elections: self.vote_delay.failed_elections,
            is_changeable: self.reader.is_some(),
            uses_observer_master: self.uses_observer_master(),
            round: &mut self.round,
        }
    }

    /// This server's vote for itself with its durable history; [`Vote::NONE`] if it does not vote.
    pub(super) fn own_vote(&self) -> Vote {
        assert!(self.is_quiet(), "a vote tells what is durable");
        if !self.membership.is_participant(self.own) {
            return Vote::NONE;
        }
        self.eligibility.vote(Vote { leader: self.own, zxid: self.history.last(), peer_epoch: self.current_epoch })
    }

    /// The last zxid to report to peers. While this server may have lost data, it reports `UNINITIALIZED` so that peers do not count it.
    pub(super) fn last_zxid(&self) -> Zxid {
        if self.eligibility.recovery_cause().is_some() { UNINITIALIZED } else { self.history.last() }
    }

    /// The notification that tells a LOOKING peer the result of the last election.
    pub(super) fn settled_notification(&self) -> Notification {
        Notification {
            state: self.state,
            vote: self.vote,
            election_epoch: self.vote_round,
            version: NOTIFICATION_VERSION,
            config: Some(self.membership.committed().text.clone()),
        }
    }

    /// Sends a vote that answers a peer, after the signals that the peer needs to interpret it.
    pub(super) fn reply(&self, to: ServerId, notification: Notification, outputs: &mut Vec<Output>) {
        let messages = self.pending_loss().map(Message::Loss).into_iter().chain(self.restore_claim().map(Message::Restored));
        outputs.extend(messages.map(|message| message.output(to, Epoch(0))));
        outputs.push(Output::Network(NetworkOp::Notify { to, notification }));
    }

    /// Whether a reply would help the sender: this server is a voter, or has a different configuration.
    pub(super) fn has_news_for(&self, notification: &Notification) -> bool {
        let knows_others = self.reader.is_some() && notification.config.as_ref() != Some(&self.membership.committed().text);
        self.is_participant() || knows_others
    }

    pub(super) fn is_participant(&self) -> bool {
        self.membership.is_participant(self.own)
    }

    /// Whether this server is an observer that prefers an observer master to the leader.
    pub(super) fn uses_observer_master(&self) -> bool {
        self.has_observer_masters && self.membership.observes(self.own)
    }

    pub(super) fn new_link(&mut self) -> LinkId {
        self.next_link += 1;
        LinkId(self.next_link)
    }

    /// The next observer master to try, or `None` once every follower has been tried.
    pub(super) fn next_master(&mut self, leader: ServerId) -> Option<ServerId> {
        if !self.has_observer_masters || self.needs_leader {
            return None;
        }
        let mut masters = std::mem::take(&mut self.masters);
        let voters = self.membership.committed().verifier.participants();
        let next = masters.next(&voters, leader, |limit| self.chance(limit));
        self.masters = masters;
        next
    }

    /// Makes `master` the next observer master to try. Returns false if that server cannot be one.
    pub(super) fn prefer_master(&mut self, master: ServerId) -> bool {
        let is_possible = self.has_observer_masters && self.membership.is_participant(master);
        if is_possible {
            self.masters.prefer(master);
        }
        is_possible
    }

    /// Returns a pseudo-random number below `limit`. The sequence depends only on the seed.
    pub(super) fn chance(&mut self, limit: u64) -> u64 {
        // One step of splitmix64.
        self.chance = self.chance.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.chance ^ (self.chance >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb) % limit.max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::super::output::{Reason, RoleChange};
    use super::super::wire::packet::Packet;
    use super::super::{AdoptedEpoch, DiskOp, DurableState, Output, Zab, fixture};
    use super::*;

    fn settings() -> Settings {
        Settings { reads_disk: true, ..fixture::settings(1) }
    }

    /// A test fixture for server 1, whose writes of the epoch files complete immediately.
    struct Server {
        zab: Zab,
        outputs: Vec<Output>,
    }

    impl Server {
        fn start(recovered: Recovered) -> Self {
            let mut outputs = Vec::new();
            let zab = Zab::new(settings(), DurableState::new(recovered), 0, 0, &mut outputs);
            let mut server = Self { zab, outputs };
            server.write();
            server
        }

        fn write(&mut self) {
            let mut written = 0;
            while let Some(output) = self.outputs.get(written).cloned() {
                written += 1;
                match output {
                    Output::Storage(DiskOp::StoreAcceptedEpoch(epoch)) => {
                        self.zab.handle(Input::AcceptedEpochStored(epoch), 0, &mut self.outputs)
                    }
                    Output::Storage(DiskOp::StoreCurrentEpoch(AdoptedEpoch { epoch, .. })) => {
                        self.zab.handle(Input::CurrentEpochStored(epoch), 0, &mut self.outputs)
                    }
                    _ => {}
                }
            }
        }

        fn input(&mut self, input: Input, now_ms: i64) -> &[Output] {
            self.outputs.clear();
            self.zab.handle(input, now_ms, &mut self.outputs);
            self.write();
            &self.outputs
        }

        fn vote(&self) -> Vote {
            let vote = |output: &Output| match output {
                Output::Network(NetworkOp::Notify { notification, .. }) => Some(notification.vote),
                _ => None,
            };
            self.outputs.iter().rev().find_map(vote).expect("it votes")
        }

        /// Makes the server follow server 3 and receive a snapshot at zxid 1:9. Returns before the snapshot is installed.
        fn receives_a_snapshot(&mut self) {
            let vote = Vote { leader: ServerId(3), zxid: Zxid::new(Epoch(1), 9), peer_epoch: Epoch(1) };
            let mut inputs = vec![Input::Tick];
            for (from, state) in [(2, ServerState::Following), (3, ServerState::Leading)] {
                let notification = Notification { state, vote, election_epoch: 1, version: 2, config: None };
                inputs.push(Input::Notification { from: ServerId(from), notification });
            }
            let connects = |output: &Output| match output {
                Output::Network(NetworkOp::ConnectLeader { link, .. }) => Some(*link),
                _ => None,
            };
            let mut now_ms = 1;
            let link = loop {
                let input = inputs.pop().unwrap_or(Input::Tick);
                if let Some(link) = self.input(input, now_ms).iter().find_map(connects) {
                    break link;
                }
                now_ms = self.zab.wake_ms().expect("an election goes on").max(now_ms);
                assert!(now_ms < 10_000, "3 is elected");
            };
            self.input(Input::LeaderConnected(link), now_ms);
            self.input(Input::LeaderPacket(link, Packet::LeaderInfo { epoch: Epoch(2), version: 0x10000, is_paddock: true }), now_ms);
            self.input(Input::LeaderPacket(link, Packet::Snap { zxid: Zxid::new(Epoch(1), 9) }), now_ms);
            self.input(Input::SnapshotReceived(link), now_ms);
            assert!(self.outputs.contains(&Output::Storage(DiskOp::InstallSnapshot(Zxid::new(Epoch(1), 9)))), "{:?}", self.outputs);
        }
    }

    /// A member is assumed to run ZooKeeper until it identifies itself as Paddock, and may run ZooKeeper again after a reconnection.
    #[test]
    fn a_member_counts_as_paddock_only_after_it_identifies_itself() {
        let mut core = Core::new(settings(), Recovered::default(), &mut Vec::new());
        let mut after = |sid: i64, is_paddock: bool| {
            core.note_kind(ServerId(sid), is_paddock);
            core.knows_only_paddock()
        };
        assert_eq!([after(2, true), after(9, true), after(3, true), after(2, false), after(2, true)], [false, false, true, false, true]);
        assert_eq!(core.known_paddock, [ServerId(2), ServerId(3)].into(), "strangers are not remembered");
    }

    /// A server without a database must not vote as if it had an empty one, even if its epoch files exist (ZOOKEEPER-261).
    #[test]
    fn zookeeper_261_a_server_without_a_database_does_not_vote() {
        for (accepted_epoch, current_epoch) in [(None, None), (Some(Epoch(7)), Some(Epoch(6)))] {
            let server = Server::start(Recovered { accepted_epoch, current_epoch, is_uninitialized: true, ..Recovered::default() });
            assert_eq!(server.vote().zxid, UNINITIALIZED, "{accepted_epoch:?}");
        }
        assert_eq!(Server::start(Recovered::default()).vote().zxid, Zxid::ZERO);
    }

    /// A received snapshot may be invalid. The failed installation changes nothing, so the server keeps its data.
    #[test]
    fn a_snapshot_that_cannot_be_loaded_ends_the_role() {
        let mut server = Server::start(Recovered { last_zxid: Zxid::new(Epoch(1), 4), ..Recovered::default() });
        server.receives_a_snapshot();
        assert!(!server.zab.has_state(), "it is being replaced");
        server.input(Input::InstallationRefused(Zxid::new(Epoch(1), 9)), 10_000);
        assert!(server.zab.has_state());
        assert!(server.outputs.contains(&Output::Role(RoleChange::Looking { reason: Reason::LeaderMisbehaved })), "{:?}", server.outputs);
        assert_eq!(server.vote().zxid, Zxid::new(Epoch(1), 4));
    }

    /// The server has all committed txns, but lost its leader before NEWLEADER. It must vote, as it would after a restart, because the next
    /// election may need it.
    #[test]
    fn a_server_votes_once_it_has_a_database_again() {
        let epoch = Some(Epoch(1));
        let lost = Recovered { accepted_epoch: epoch, current_epoch: epoch, is_uninitialized: true, ..Recovered::default() };
        let mut server = Server::start(lost);
        server.receives_a_snapshot();
        server.input(Input::SnapshotInstalled(Zxid::new(Epoch(1), 9)), 10_000);
        server.input(Input::PeerUnreachable(ServerId(3)), 10_000);
        let link = LinkId(1);
        server.input(Input::LeaderDisconnected(link), 10_000);
        assert_eq!(server.vote().zxid, Zxid::new(Epoch(1), 9));
    }
}
