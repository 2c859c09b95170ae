//! A learner's part in a leadership transfer, which `leader/transfer.rs` describes.

use super::Learner;
use crate::ids::ServerId;
use crate::zab::core::Core;
use crate::zab::output::Output;
use crate::zab::wire::message::Message;
use crate::zab::wire::payloads::TransferRefusal;

impl Learner {
    /// Tells a Paddock leader that this server supports leadership transfers, and whether it would lead.
    pub(in crate::zab) fn tell_willingness(&self, core: &Core, outputs: &mut Vec<Output>) {
        if self.is_paddock && self.master.is_none() {
            self.send(Message::Willing(!core.is_leaving).packet(self.epoch), outputs);
        }
    }

    /// Forwards an operator's transfer request on the election port, because an observer may have no other connection to the leader.
    pub(in crate::zab) fn ask_for_transfer(&self, to: Option<ServerId>, outputs: &mut Vec<Output>) {
        if !self.is_serving() {
            TransferRefusal::NoLeader.report(outputs);
        } else if !self.is_paddock && self.master.is_none() {
            TransferRefusal::ForeignLeader.report(outputs);
        } else {
            outputs.push(Message::Transfer(to).output(self.leader, self.epoch));
        }
    }
}
