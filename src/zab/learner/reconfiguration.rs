//! Applies a committed reconfiguration on a learner. `zab/reconfiguration.rs` describes the steps of all roles.

use super::Learner;
use crate::ids::{ServerId, Zxid};
use crate::zab::core::Core;
use crate::zab::output::{Output, Reason};

impl Learner {
    /// Handles the commit of the reconfiguration `zxid`. Returns an error, which disconnects this learner, if the leader changes or this
    /// server switches between follower and observer.
    pub(in crate::zab) fn activate(
        &mut self,
        zxid: Zxid,
        designated: ServerId,
        core: &mut Core,
        outputs: &mut Vec<Output>,
    ) -> Result<(), Reason> {
        let first = outputs.len();
        self.deliver(zxid, core, outputs)?;
        if outputs.len() > first
            && let Some(master) = self.observer_master()
        {
            master.activated(zxid, designated, first, core, outputs);
        }
        // Nothing is left to do if reconfiguration is disabled, or the configuration is already active.
        let Some(committed) = core.membership.proposed_by(zxid).cloned() else { return Ok(()) };
        core.adopt_configuration(committed, outputs);
        if designated == self.leader && !self.changes_role(core) {
            return Ok(());
        }
        Err(Reason::Reconfigured { designated: Some(designated) })
    }

    /// At UPTODATE, adopts the configuration from NEWLEADER, unless an uncommitted txn of this epoch proposed it. A configuration from an
    /// earlier epoch counts as committed even if no log holds its txn: a ZooKeeper leader may have read it from its `dynamic.next` file.
    pub(in crate::zab) fn adopt_offered(&mut self, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        let offered = self.offered.take().and_then(|text| core.read_configuration(&text));
        let delivered = core.history.delivered();
        let epoch = self.epoch;
        let committed = offered.filter(|offered| offered.zxid().is_none_or(|zxid| zxid <= delivered || zxid.epoch() < epoch));
        let is_news = committed.is_some_and(|committed| core.adopt_configuration(committed, outputs));
        if is_news && (self.changes_role(core) || !core.membership.is_participant(self.leader)) {
            return Err(Reason::Reconfigured { designated: None });
        }
        Ok(())
    }

    fn changes_role(&self, core: &Core) -> bool {
        self.is_observer != core.membership.observes(core.own)
    }
}
