//! Ensemble membership, and joint quorums during a reconfiguration (docs/protocol/quorum.md §10.1).
//!
//! ```text
//!   committed ─ a txn proposes the next ─► committed and last seen: every quorum is one of both ─ that txn is committed ─► committed
//! ```
//! Once a reconfiguration is committed, every quorum of the old configuration includes a server that has logged it. A leader that lacks the
//! txn therefore fails discovery, and a leader that has it needs a quorum of the new configuration too.
//!
//! A configuration is proposed only after its predecessor is committed. A server that has logged two, and has seen the commit of neither,
//! requires a quorum of both, because the newer one may still be truncated.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::quorum::QuorumVerifier;
use crate::ids::{Epoch, ServerId, Zxid};

/// One configuration of the ensemble.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Configuration {
    /// The zxid of the reconfiguration that created this configuration, or 0 if it comes from the configuration files.
    pub version: i64,
    /// The serialized form, as sent in notifications and NEWLEADER.
    pub text: Bytes,
    /// The voting servers, and the quorum rule.
    pub verifier: QuorumVerifier,
    /// The servers that do not vote.
    pub observers: BTreeSet<ServerId>,
    /// Each server's addresses as an opaque string, used only to detect changes.
    pub addresses: BTreeMap<ServerId, String>,
}

impl Configuration {
    /// The configuration of a standalone server.
    #[must_use]
    pub fn alone(sid: ServerId) -> Self {
        Self::of(0, QuorumVerifier::majority([sid]))
    }

    /// A configuration without text, observers and addresses.
    #[must_use]
    pub fn of(version: i64, verifier: QuorumVerifier) -> Self {
        Self { version, text: Bytes::new(), verifier, observers: BTreeSet::new(), addresses: BTreeMap::new() }
    }

    /// The zxid of the reconfiguration that created this configuration. `None` for an initial configuration, even one with a version.
    #[must_use]
    pub fn zxid(&self) -> Option<Zxid> {
        Some(Zxid(self.version)).filter(|zxid| zxid.counter() != 0)
    }

    /// Returns a copy whose version is the first zxid of `epoch`, as the first leader assigns it (ZOOKEEPER-1783).
    #[must_use]
    pub(crate) fn stamped(&self, epoch: Epoch) -> Self {
        const VERSION: &[u8] = b"version=";
        let version = epoch.zxid().0;
        let lines = self.text.windows(VERSION.len()).rposition(|window| window == VERSION).map_or(0, |at| at + VERSION.len());
        let text = [&self.text[..lines], format!("{version:x}").as_bytes()].concat();
        Self { version, text: text.into(), ..self.clone() }
    }
}

/// Parsers that the caller supplies, because the Zab state machine does not know the format of txns or configurations.
#[derive(Clone, Copy, Debug)]
pub struct ConfigurationReader {
    /// Parses a serialized configuration. Returns `None` if the text is invalid.
    pub parse: fn(&[u8]) -> Option<Configuration>,
    /// Extracts the configuration from a reconfiguration txn, and returns `None` for other txns. Called for every txn.
    pub proposed_by: fn(&Bytes) -> Option<Bytes>,
}

/// Maximum number of configurations that are not known to be committed: the proposed one, and the one before it.
const PROPOSED_MAX: usize = 2;

/// The committed configuration and any proposed ones. A quorum must be a quorum in each of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    committed: Configuration,
    /// Proposed configurations by version. All are newer than `committed`.
    proposed: BTreeMap<i64, Configuration>,
    /// The last zxid when an operator edited the server list. While that list has no version, it overrides earlier reconfigurations.
    written_at: Zxid,
}

impl Membership {
    /// A membership without a proposed configuration.
    #[must_use]
    pub fn new(committed: Configuration) -> Self {
        Self { committed, proposed: BTreeMap::new(), written_at: Zxid::ZERO }
    }

    /// A membership from a hand-edited server list, which overrides all reconfigurations up to `written_at`.
    #[must_use]
    pub(crate) fn written(committed: Configuration, written_at: Zxid) -> Self {
        Self { written_at, ..Self::new(committed) }
    }

    /// Records a proposed configuration, which every quorum must satisfy from now on. An outdated configuration is ignored.
    pub fn propose(&mut self, next: Configuration) {
        if next.version > self.committed.version && (self.committed.version > 0 || next.version > self.written_at.0) {
            self.proposed.insert(next.version, next);
        }
        if self.proposed.len() > PROPOSED_MAX {
            self.proposed.pop_first();
        }
    }

    /// Makes the latest proposed configuration the committed one.
    pub(crate) fn activate(&mut self) {
        if let Some((_, next)) = std::mem::take(&mut self.proposed).pop_last() {
            self.committed = next;
        }
    }

    /// Adopts a configuration that a peer reports as committed. Returns false unless it is newer than the local one.
    pub(crate) fn adopt(&mut self, committed: Configuration) -> bool {
        if committed.version <= self.committed.version {
            return false;
        }
        self.proposed.retain(|&version, _| version > committed.version);
        self.committed = committed;
        true
    }

    /// Drops the configurations that were proposed after `to`, because the log was truncated there.
    pub(crate) fn truncate(&mut self, to: Zxid) {
        self.proposed.retain(|_, proposed| proposed.zxid().is_none_or(|zxid| zxid <= to));
    }

    /// Replaces the proposed configurations with `last_seen`, the latest configuration of a newly loaded history.
    pub(crate) fn replace(&mut self, last_seen: Option<Configuration>) {
        self.proposed.clear();
        last_seen.into_iter().for_each(|last_seen| self.propose(last_seen));
    }

    /// The txn whose commit ends the current reconfiguration.
    #[must_use]
    pub(crate) fn pending(&self) -> Option<Zxid> {
        self.proposed.last_key_value().and_then(|(_, last_seen)| last_seen.zxid())
    }

    /// The second latest proposed configuration. It must have been committed, or the latest could not have been proposed.
    #[must_use]
    pub(crate) fn succeeded(&self) -> Option<&Configuration> {
        self.proposed.values().rev().nth(1)
    }

    /// The configuration that the txn `zxid` proposed, or `None` once it is committed.
    #[must_use]
    pub(crate) fn proposed_by(&self, zxid: Zxid) -> Option<&Configuration> {
        self.proposed.get(&zxid.0)
    }

    /// Whether a configuration is proposed and not committed.
    #[must_use]
    pub fn is_changing(&self) -> bool {
        !self.proposed.is_empty()
    }

    /// The committed configuration.
    #[must_use]
    pub fn committed(&self) -> &Configuration {
        &self.committed
    }

    /// The newest configuration known.
    #[must_use]
    pub fn last_seen(&self) -> &Configuration {
        self.proposed.last_key_value().map_or(&self.committed, |(_, last_seen)| last_seen)
    }

    pub(super) fn check(&self) {
        assert!(self.proposed.len() <= PROPOSED_MAX, "{} configurations are proposed", self.proposed.len());
        let oldest = self.proposed.first_key_value().map(|(version, _)| *version);
        assert!(
            oldest.is_none_or(|oldest| oldest > self.committed.version),
            "proposed {oldest:?} is older than the committed configuration"
        );
    }

    fn verifiers(&self) -> impl Iterator<Item = &QuorumVerifier> {
        std::iter::once(&self.committed).chain(self.proposed.values()).map(|configuration| &configuration.verifier)
    }

    /// Whether `sid` is a voter in the committed configuration or in a proposed one (`validVoter`).
    #[must_use]
    pub fn is_participant(&self, sid: ServerId) -> bool {
        self.verifiers().any(|verifier| verifier.is_participant(sid))
    }

    /// Whether `sid` counts toward a quorum: it is a voter with a nonzero weight.
    #[must_use]
    pub fn counts(&self, sid: ServerId) -> bool {
        self.verifiers().any(|verifier| verifier.is_participant(sid) && verifier.weight(sid) > 0)
    }

    /// Whether `sid` is an observer. As in ZooKeeper, a server that is in no configuration is a non-voting follower instead, so that its
    /// ACKs count as soon as a reconfiguration adds it.
    #[must_use]
    pub(crate) fn observes(&self, sid: ServerId) -> bool {
        !self.is_participant(sid) && self.committed.observers.contains(&sid)
    }

    /// The voters and observers of all current configurations, possibly with duplicates.
    pub(super) fn members(&self) -> impl Iterator<Item = ServerId> {
        let configurations = std::iter::once(&self.committed).chain(self.proposed.values());
        configurations
            .flat_map(|configuration| configuration.verifier.participants().into_iter().chain(configuration.observers.iter().copied()))
    }

    pub(super) fn is_member(&self, sid: ServerId) -> bool {
        self.is_participant(sid) || self.members().any(|member| member == sid)
    }

    /// The servers that vote in one of the configurations.
    #[must_use]
    pub fn participants(&self) -> BTreeSet<ServerId> {
        self.verifiers().flat_map(QuorumVerifier::participants).collect()
    }

    /// Whether `acks` hold a quorum of every current configuration.
    #[must_use]
    pub fn contains_quorum(&self, acks: &BTreeSet<ServerId>) -> bool {
        self.verifiers().all(|verifier| verifier.contains_quorum(acks))
    }

    /// The highest value, such as a zxid or a time, that every server of some quorum has reached. `None` if `reached` holds no quorum.
    #[must_use]
    pub(crate) fn reached_by_quorum<T: Copy + Ord>(&self, reached: &BTreeMap<ServerId, T>) -> Option<T> {
        let mut values: Vec<T> = reached.values().copied().collect();
        values.sort_unstable();
        values.dedup();
        let by_quorum = |value: &T| self.contains_quorum(&reached.iter().filter(|(_, has)| *has >= value).map(|(&sid, _)| sid).collect());
        values.into_iter().rev().find(by_quorum)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(sids: impl IntoIterator<Item = i64>) -> BTreeSet<ServerId> {
        sids.into_iter().map(ServerId).collect()
    }

    fn configuration(version: i64, sids: impl IntoIterator<Item = i64>) -> Configuration {
        Configuration::of(version, QuorumVerifier::majority(sids.into_iter().map(ServerId)))
    }

    #[test]
    fn a_pending_reconfig_needs_quorums_of_both_configurations() {
        let mut membership = Membership::new(configuration(0, [1, 2, 3]));
        membership.propose(configuration(7, [3, 4, 5]));
        assert_eq!(membership.pending(), Some(Zxid(7)));
        assert!(!membership.contains_quorum(&set([1, 2, 3])));
        assert!(membership.contains_quorum(&set([1, 3, 4])));
        assert_eq!(membership.participants(), set(1..=5));
        assert!(membership.is_participant(ServerId(5)) && membership.is_participant(ServerId(1)));
        membership.activate();
        assert!(membership.contains_quorum(&set([4, 5])) && !membership.is_participant(ServerId(1)));
        membership.propose(configuration(6, [9]));
        assert_eq!((membership.last_seen().version, membership.is_changing()), (7, false));
    }

    /// A proposed configuration is dropped together with the txn that proposed it.
    #[test]
    fn a_proposed_configuration_is_dropped_with_its_txn() {
        let mut membership = Membership::new(configuration(0, [1, 2, 3]));
        membership.propose(configuration(7, [3, 4, 5]));
        membership.truncate(Zxid(7));
        assert!(membership.is_changing());
        membership.truncate(Zxid(6));
        assert!(!membership.is_changing() && membership.contains_quorum(&set([1, 2])));
        membership.propose(configuration(1 << 32, [1, 2, 3]));
        membership.truncate(Zxid(6));
        assert!(membership.is_changing(), "the first leader's stamp is of no txn");
        membership.replace(Some(configuration(0, [9])));
        assert!(!membership.is_changing(), "an older one is none");
    }

    /// A server rejoins during the second of two reconfigurations, and receives both as history. The first is committed even if the second
    /// fails, so its voters may have a leader without this server.
    #[test]
    fn two_proposed_configurations_each_need_a_quorum() {
        let mut membership = Membership::new(configuration(0, [1, 2, 3]));
        membership.propose(configuration(7, [3, 4, 5]));
        membership.propose(configuration(9, [1, 2, 3]));
        assert!(!membership.contains_quorum(&set([1, 2])) && membership.contains_quorum(&set([1, 3, 4])));
        assert_eq!((membership.pending(), membership.last_seen().version), (Some(Zxid(9)), 9));
        let mut otherwise = Membership::new(configuration(0, [1, 2, 3]));
        [9, 7].iter().for_each(|version| otherwise.propose(membership.proposed[version].clone()));
        assert_eq!(otherwise, membership, "in whatever order it hears of them");
        membership.truncate(Zxid(8));
        assert!(!membership.contains_quorum(&set([1, 2])), "the second came to nothing");
        otherwise.activate();
        assert!(otherwise.contains_quorum(&set([1, 2])) && !otherwise.is_changing());
    }

    #[test]
    fn adopting_a_committed_configuration_clears_proposals_up_to_its_version() {
        let mut membership = Membership::new(configuration(5, [1, 2, 3]));
        membership.propose(configuration(7, [3, 4, 5]));
        assert!(membership.adopt(configuration(6, [1, 2])) && membership.is_changing());
        assert!(membership.adopt(configuration(7, [3, 4, 5])) && !membership.is_changing());
        assert!(!membership.adopt(configuration(6, [1])));
        assert_eq!(membership.committed().version, 7);
    }

    #[test]
    fn the_first_leader_assigns_a_version_to_the_initial_configuration() {
        let files = Configuration { text: Bytes::from_static(b"server.1=a:1:2:participant\nversion=0"), ..configuration(0, [1]) };
        let stamped = files.stamped(Epoch(2));
        assert_eq!((&stamped.text[..], stamped.version), (b"server.1=a:1:2:participant\nversion=200000000".as_slice(), 2 << 32));
        assert_eq!((stamped.zxid(), configuration(9, [1]).zxid()), (None, Some(Zxid(9))));
    }

    #[test]
    fn a_server_outside_the_configuration_follows() {
        let mut membership = Membership::new(Configuration { observers: set([9]), ..configuration(0, [1, 2, 3]) });
        assert!(membership.observes(ServerId(9)) && !membership.observes(ServerId(8)) && !membership.observes(ServerId(1)));
        membership.propose(configuration(7, [1, 2, 9]));
        assert!(!membership.observes(ServerId(9)), "its acks are needed");
    }

    #[test]
    fn the_highest_value_reached_by_a_quorum_is_found() {
        let membership = Membership::new(configuration(0, [1, 2, 3]));
        let mut reached = BTreeMap::from([(ServerId(1), 9)]);
        assert_eq!(membership.reached_by_quorum(&reached), None);
        reached.insert(ServerId(8), 9);
        assert_eq!(membership.reached_by_quorum(&reached), None, "who does not vote does not count");
        reached.insert(ServerId(3), 7);
        assert_eq!(membership.reached_by_quorum(&reached), Some(7));
        reached.insert(ServerId(2), 8);
        assert_eq!(membership.reached_by_quorum(&reached), Some(8));
    }
}
