//! Answers the leader's test of the quorum connection, which `leader/link_check.rs` describes.

use super::Learner;
use crate::ids::Epoch;
use crate::zab::output::Output;
use crate::zab::wire::message::Message;

impl Learner {
    /// Writes a test packet to the quorum connection, and tells the leader on the election port how long that connection has been silent.
    pub(in crate::zab) fn answer_check(&self, epoch: Epoch, is_large: bool, sent_ms: i64, outputs: &mut Vec<Output>) {
        if self.is_serving() && self.master.is_none() && epoch == self.epoch {
            self.send(Message::Check { is_large, sent_ms }.filler(epoch, is_large), outputs);
            let silence_ms = (self.now_ms - self.heard_ms.max(self.busy_ms)).try_into().unwrap_or(u32::MAX);
            outputs.push(Message::Checked { silence_ms, asked_ms: sent_ms }.output(self.leader, epoch));
        }
    }
}
