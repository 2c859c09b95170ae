//! The learner's side of the comparison of two histories, by the fingerprint of their newest common zxid (docs/protocol/quorum.md §17.2).
//!
//! One ensemble uses a zxid once. A restored ensemble, or one that empty members have begun, may use it again, and then the zxids alone would
//! make one history of two.

use super::core::Core;
use super::dispute::TreeDigest;
use super::doubt::Doubt;
use super::learner::{Learner, LearnerPhase};
use super::output::{Output, Reason};
use super::signal::{Signal, SignalKind};

impl Learner {
    /// Tells a Paddock leader how the history ends. A release that does not compare ignores the packet.
    pub(super) fn tell_end(&self, core: &Core, outputs: &mut Vec<Output>) {
        let (history, last) = (&core.history, core.history.last());
        // A truncation that was refused would be refused again.
        let floor = if core.untruncatable.is_some() { last } else { history.floor() };
        if self.is_paddock && last.0 > 0 {
            self.send(Signal::new(SignalKind::Ends { floor, fingerprint: history.fingerprint(last) }, self.epoch).packet(), outputs);
        }
    }

    /// A signal of the leader, before this server serves.
    pub(super) fn compare(&mut self, signal: Signal, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        self.compares |= matches!(signal.kind, SignalKind::Tree(_));
        match signal.kind {
            SignalKind::Common { zxid, fingerprint, is_established } if self.phase == LearnerPhase::Promised => {
                let is_same = fingerprint.zip(core.history.fingerprint(zxid)).map(|(theirs, own)| theirs == own);
                if is_same == Some(false) && !core.trust.has_given_up {
                    self.send(Signal::new(SignalKind::OtherHistory { is_established: false }, self.epoch).packet(), outputs);
                    core.meets_other_history(self.leader, is_established);
                    return Err(Reason::OtherHistory);
                }
                self.has_own_txns = zxid != core.history.last();
                if is_same == Some(true) && !self.has_own_txns {
                    core.trust.doubt.take_if(|doubt| *doubt == Doubt::OtherHistory);
                }
            }
            SignalKind::OtherHistory { is_established } if self.phase <= LearnerPhase::Promised => {
                core.meets_other_history(self.leader, is_established);
                return Err(Reason::OtherHistory);
            }
            SignalKind::Tree(digest @ TreeDigest { zxid, .. }) if zxid == core.history.delivered() => {
                outputs.push(Output::LeaderDigest(digest))
            }
            SignalKind::RecordsMoves(since) => core.move_records.told(since, self.epoch),
            kind => core.ceiling_from_leader(kind),
        }
        Ok(())
    }
}
