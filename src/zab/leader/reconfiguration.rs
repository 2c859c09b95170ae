//! Proposes and commits a reconfiguration on the leader. `zab/reconfiguration.rs` describes the steps of all roles.

use super::Leader;
use crate::ids::{ServerId, Zxid};
use crate::zab::core::Core;
use crate::zab::membership::Configuration;
use crate::zab::output::{Output, Reason};

impl Leader {
    /// Commits a reconfiguration that an earlier leader left pending, now that quorums of both configurations have established the epoch.
    /// The leader steps down if it is not a voter in the new configuration.
    pub(in crate::zab) fn begin_with_last_seen(&mut self, core: &mut Core, outputs: &mut Vec<Output>) {
        core.activate(outputs);
        // Recheck the quorum: observers that have just become voters do not count until they reconnect as followers.
        self.had_quorum = self.has_quorum(core);
        if !core.membership.is_participant(core.own) {
            self.dismissed = Some(Reason::Reconfigured { designated: None });
        }
    }

    /// Commits a reconfiguration. Later proposals need a quorum of the new configuration only.
    pub(in crate::zab) fn commit_reconfiguration(&mut self, zxid: Zxid, core: &mut Core, outputs: &mut Vec<Output>) {
        debug_assert!(self.is_acked_by_quorum(zxid, core), "{zxid} is committed without a quorum of both configurations");
        let designated = self.designated(zxid, core);
        let first = outputs.len();
        core.deliver_up_to(zxid, outputs);
        assert_eq!(core.history.delivered(), zxid, "a reconfiguration is committed in its turn");
        core.committed = zxid;
        core.activate(outputs);
        // Record which of the added servers run Paddock. That was skipped when they connected, because they were not members yet.
        for handler in self.learners.values() {
            handler.sid.into_iter().for_each(|sid| core.note_kind(sid, handler.is_paddock));
        }
        self.had_quorum = self.has_quorum(core);
        // If this server stays the leader, its lease for answering reads now needs heartbeat replies from a quorum of the new
        // configuration. Otherwise the server releases the lease.
        if designated == Some(core.own) {
            self.count_grants(core, outputs);
        } else {
            self.lease.cancel(outputs);
        }
        let told = designated.unwrap_or(core.own);
        self.activated.push((zxid, told));
        for handler in self.learners.values_mut().filter(|handler| handler.is_forwarding()) {
            handler.activate(zxid, told, first, outputs);
        }
        if designated != Some(core.own) {
            self.dismissed = Some(Reason::Reconfigured { designated });
        }
    }

    /// The next leader: this server if it stays a participant with the same addresses, else the new participant with the longest history
    /// (`Leader.getDesignatedLeader`).
    fn designated(&self, zxid: Zxid, core: &Core) -> Option<ServerId> {
        let now = core.membership.committed();
        let next = core.membership.last_seen();
        if next.verifier.is_participant(core.own) && next.addresses.get(&core.own) == now.addresses.get(&core.own) {
            return Some(core.own);
        }
        let acked = self.learners.values().filter(|handler| handler.is_in_sync() && handler.acked >= zxid);
        let candidates = acked.filter_map(|handler| Some((handler.acked, handler.sid?)));
        candidates.filter(|(_, sid)| next.verifier.is_participant(*sid) && next.verifier.weight(*sid) > 0).max().map(|(_, sid)| sid)
    }

    /// Whether a quorum of a configuration is in sync with this leader now (`Leader.isQuorumSynced`).
    pub(in crate::zab) fn is_quorum_in_sync(&self, configuration: &Configuration, core: &Core) -> bool {
        let in_sync = self.learners.values().filter(|handler| handler.is_in_sync()).filter_map(|handler| handler.sid);
        // A server that was just made an observer is about to connect again as one, and will not ack.
        let in_sync = in_sync.filter(|sid| !core.membership.committed().observers.contains(sid));
        configuration.verifier.contains_quorum(&in_sync.chain([core.own]).collect())
    }

    /// Returns a connected member of `next` that may be unable to parse secure client ports. ZooKeeper servers do not report their release,
    /// so they are assumed to support such ports only if the current configuration already has one (`in_use`).
    pub(in crate::zab) fn unaware_of_secure_ports(&self, next: &Configuration, in_use: bool) -> Option<ServerId> {
        let unaware = self.learners.values().filter(|handler| !handler.is_paddock && !in_use);
        unaware.filter_map(|handler| handler.sid).find(|sid| next.addresses.contains_key(sid))
    }
}
