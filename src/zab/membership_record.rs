//! Remembers the membership under which this server last synchronized, so that wrong `server.N` lines cannot start a second ensemble.
//!
//! A quorum of the configured membership proves nothing if the data was written by other voters. A server therefore leads only if the
//! recorded voters that do not support it are no quorum. Every recorded quorum then includes a supporter, so discovery sees each
//! acknowledged txn. Unless the lines were edited, any configured quorum meets this condition. A recorded voter that the lines have made an
//! observer can be a supporter too: it accepts the new epoch like a voter, and counts only if the leader has its whole log.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::core::Core;
use super::disk_op::DiskOp;
use super::membership::Configuration;
use super::output::Output;
use super::quorum::QuorumVerifier;
use crate::ids::{Epoch, ServerId};

/// The membership of the leader that this server last followed or was.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MembershipRecord {
    /// This server's ID at that time.
    pub own: ServerId,
    /// The `currentEpoch` to which the record belongs.
    pub epoch: Epoch,
    /// The leader's committed configuration.
    pub configuration: Configuration,
}

impl MembershipRecord {
    /// Whether the record describes the data. ZooKeeper and older releases do not update it, so a later epoch or a later reconfiguration
    /// makes it obsolete.
    pub(crate) fn is_current(&self, current_epoch: Epoch, configured: &Configuration) -> bool {
        let is_reconfigured = configured.zxid().is_some_and(|zxid| zxid.epoch() >= self.epoch && zxid.0 > self.configuration.version);
        self.epoch >= current_epoch && !is_reconfigured
    }
}

/// Why a server does not lead, although it has a quorum of its configured membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MembershipWait {
    /// The voters that wrote the data.
    pub recorded: QuorumVerifier,
    /// The voters of the configuration files.
    pub configured: QuorumVerifier,
    /// The recorded voters that do not support this server. They are a quorum of `recorded`.
    pub absent: BTreeSet<ServerId>,
}

impl MembershipWait {
    /// Returns `None` if the recorded voters outside `supporters` are no quorum.
    pub(crate) fn of(recorded: &QuorumVerifier, configured: &QuorumVerifier, supporters: &BTreeSet<ServerId>) -> Option<Self> {
        let absent = &recorded.participants() - supporters;
        recorded.has_quorum_without(supporters).then(|| Self { recorded: recorded.clone(), configured: configured.clone(), absent })
    }
}

impl Core {
    pub(super) fn recorded_voters(&self) -> Option<&QuorumVerifier> {
        let record = self.membership_record.as_ref().filter(|record| record.is_current(self.current_epoch, self.membership.committed()));
        record.map(|record| &record.configuration.verifier)
    }

    /// Returns `None` if `supporters` may have a leader, or are not even a quorum of the configured membership.
    pub(super) fn membership_wait(&self, supporters: &BTreeSet<ServerId>) -> Option<MembershipWait> {
        let recorded = self.recorded_voters().filter(|_| self.membership.contains_quorum(supporters))?;
        MembershipWait::of(recorded, &self.membership.committed().verifier, supporters)
    }

    /// Must precede the write of `currentEpoch`, so that no crash leaves the new epoch without a record.
    pub(super) fn record_membership(&mut self, epoch: Epoch, configuration: Configuration, outputs: &mut Vec<Output>) {
        let record = MembershipRecord { own: self.own, epoch, configuration };
        if self.membership_record.as_ref() != Some(&record) {
            outputs.push(Output::Storage(DiskOp::StoreMembership(Box::new(record.clone()))));
            self.membership_record = Some(record);
        }
    }

    /// Records the configuration that a leader has sent in NEWLEADER, or the local one if the leader runs ZooKeeper 3.4 and sends none.
    ///
    /// With reconfiguration, another version than the local one may be uncommitted. That version is recorded when it is activated.
    pub(super) fn record_leader_membership(&mut self, epoch: Epoch, offered: Option<&Bytes>, outputs: &mut Vec<Output>) {
        let local = self.membership.committed();
        let offered = offered.filter(|text| **text != local.text).and_then(|text| (self.parse_configuration)(text));
        let offered = offered.filter(|offered| self.reader.is_none() || offered.version == local.version);
        self.record_membership(epoch, offered.unwrap_or_else(|| local.clone()), outputs);
    }

    /// Records a configuration that has just been committed, unless this server has never synchronized.
    pub(super) fn record_activated_membership(&mut self, outputs: &mut Vec<Output>) {
        let epoch = self.newest_current_epoch();
        if epoch > Epoch(0) {
            self.record_membership(epoch, self.membership.committed().clone(), outputs);
        }
    }
}

#[cfg(test)]
mod model_tests;
