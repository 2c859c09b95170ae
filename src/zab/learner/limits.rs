//! Reports a learner's tree memory limit (`tree_limits.rs`) and its volume limit (`volume_limits.rs`) to the leader.

use super::Learner;
use crate::zab::core::Core;
use crate::zab::output::Output;
use crate::zab::volume_limits::UNLIMITED;
use crate::zab::wire::message::Message;

impl Learner {
    /// Sends this server's memory limit, if it has one, to a Paddock leader.
    pub(in crate::zab) fn tell_own_tree_limit(&self, core: &Core, outputs: &mut Vec<Output>) {
        if core.own_tree_limit().is_some() {
            self.report_tree_limit(core, outputs);
        }
    }

    pub(in crate::zab) fn report_tree_limit(&self, core: &Core, outputs: &mut Vec<Output>) {
        if self.is_paddock {
            self.send(core.tree_limits.signal(core.own).packet(self.epoch), outputs);
        }
    }

    /// Sends this voter's volume limit to a Paddock leader.
    pub(in crate::zab) fn report_volume_limit(&self, core: &Core, outputs: &mut Vec<Output>) {
        if self.is_paddock && core.is_participant() {
            self.send(Message::VolumeLimit(core.volumes.own).packet(self.epoch), outputs);
        }
    }

    /// Like [`Self::report_volume_limit`], for a new connection, on which no report means no limit.
    pub(in crate::zab) fn tell_volume_limit(&self, core: &Core, outputs: &mut Vec<Output>) {
        if core.volumes.own != UNLIMITED {
            self.report_volume_limit(core, outputs);
        }
    }
}
