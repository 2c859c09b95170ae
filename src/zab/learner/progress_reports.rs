//! Tells a Paddock leader that this learner's synchronization advances, so that initLimit measures a stall and not a duration
//! (docs/protocol/quorum.md §6.6). A report must follow real work, or a leader would wait forever for a learner with a hung disk.

use super::{Learner, LearnerPhase};
use crate::zab::core::Core;
use crate::zab::output::Output;
use crate::zab::wire::message::Message;

impl Learner {
    /// Reports at once whether this learner is receiving or loading a snapshot. The leader sends no txns until that has ended.
    pub(super) fn report_progress(&mut self, is_loading: bool, outputs: &mut Vec<Output>) {
        self.reported_ms = self.now_ms;
        if self.is_paddock {
            self.send(Message::Progress { is_loading }.packet(self.epoch), outputs);
        }
    }

    /// Reports the work that was done since the last report, at most once per PING interval.
    pub(super) fn report_progress_if_due(&mut self, core: &Core, outputs: &mut Vec<Output>) {
        if self.now_ms - self.reported_ms.max(self.began_ms) >= core.timing.ping_interval_ms() && std::mem::take(&mut self.has_advanced) {
            self.report_progress(matches!(self.phase, LearnerPhase::Replacing { .. }), outputs);
        }
    }
}
