//! Chooses the zxid for a snapshot that is restored into a running server. That zxid must exceed every zxid already proposed.

use crate::ids::{Epoch, Zxid};
use crate::zab::core::Core;
use crate::zab::membership::Configuration;

/// The zxid counter of a restored snapshot. Proposals continue while a restore is prepared, so the counter is near the end of the range.
const COUNTER: u32 = 0xffff_0000;

/// The leader's epoch and configuration, which must not change between preparing a snapshot restore and carrying it out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RestorePoint {
    pub(crate) epoch: Epoch,
    is_standalone: bool,
    /// The members.
    pub configuration: Configuration,
}

impl RestorePoint {
    /// Captures the epoch and configuration for a snapshot restore. Must be called only on a leader in the broadcast phase.
    pub(in crate::zab) fn new(core: &Core, last_proposed: Zxid) -> Result<Self, &'static str> {
        if core.membership.is_changing() {
            return Err("a reconfiguration is in progress; try again");
        }
        if !core.is_standalone && last_proposed.counter() >= COUNTER - 1 {
            return Err("the zxids of this epoch are nearly used up; restart the leader and try again");
        }
        Ok(Self { epoch: last_proposed.epoch(), is_standalone: core.is_standalone, configuration: core.membership.committed().clone() })
    }

    /// The zxid for a restored snapshot from epoch `of_snapshot`. A standalone server starts a new epoch, and a leader stays in its own.
    #[must_use]
    pub(crate) fn zxid(&self, of_snapshot: Epoch) -> Zxid {
        if self.is_standalone { self.epoch.max(of_snapshot).next().zxid() } else { Zxid::new(self.epoch, COUNTER) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::zab::{Recovered, fixture};

    #[test]
    fn a_restored_snapshot_follows_every_proposal_and_waits_for_a_reconfiguration() {
        let mut core = Core::new(fixture::settings(1), Recovered::default(), &mut Vec::new());
        let zxid =
            |core: &Core, counter, epoch| RestorePoint::new(core, Zxid::new(Epoch(5), counter)).map(|point| point.zxid(Epoch(epoch)));
        assert_eq!(zxid(&core, COUNTER - 2, 9), Ok(Zxid::new(Epoch(5), COUNTER)));
        assert!(zxid(&core, COUNTER - 1, 9).is_err_and(|why| why.contains("nearly used up")));
        core.is_standalone = true;
        assert_eq!([1, 9].map(|epoch| zxid(&core, COUNTER, epoch)), [6, 10].map(|epoch| Ok(Epoch(epoch).zxid())));
        core.is_standalone = false;
        core.membership.propose(Configuration { version: Zxid::new(Epoch(5), 1).0, ..fixture::voters(5) });
        assert!(zxid(&core, 1, 9).is_err_and(|why| why.contains("reconfiguration")));
    }
}
