//! The holder's list of the standbys that may succeed it. It is kept in the record because after a failure no standby replicates.

use std::collections::BTreeMap;

use crate::config::role::Role;
use crate::records::position::Position;
use crate::records::view::RoleView;
use crate::records::{Candidate, Condition};
use crate::service::Probe;
use crate::system::clock::Moment;

#[derive(Default)]
pub(super) struct Standbys {
    /// Since when a listed standby has not been well.
    unwell: BTreeMap<String, Moment>,
    /// A standby's instance, and the holder's position after commits began to wait for it.
    threshold: Option<(u64, Position)>,
}

impl Standbys {
    /// Updates the list, and gives whether commits should wait for a standby. `probe` must be newer than `view`: a standby is not
    /// struck for having lost a holder that is dead.
    pub fn update(&mut self, now: Moment, role: &Role, view: &RoleView, probe: &Probe, list: &mut BTreeMap<String, u64>) -> bool {
        let replicates = |report: &Candidate| {
            let is_connected = report.state == Condition::Standby && report.lag.is_some();
            is_connected && report.term == view.number() && (!role.lossless || probe.acknowledgers == 1)
        };
        let is_well = |report: &Candidate| replicates(report) && report.lag.is_some_and(|lag| lag <= role.max_lag);
        // While commits wait for it, a listed standby has received them all, however long it takes to apply them.
        let may_stay = |report: &Candidate| if role.lossless { replicates(report) } else { is_well(report) };
        if role.lossless && (!probe.is_synchronous || probe.acknowledgers > 1) {
            list.clear();
            self.threshold = None;
        }
        list.retain(|name, _| {
            let Some(report) = view.candidates.get(name) else { return false };
            may_stay(report) || now.since(*self.unwell.entry(name.clone()).or_insert(now)) < role.timeout / 3
        });
        self.unwell.retain(|name, _| list.contains_key(name) && !view.candidates.get(name).is_some_and(may_stay));
        list.retain(|name, instance| view.candidates[name].state != Condition::Standby || view.candidates[name].instance == *instance);
        for (name, report) in view.candidates.iter().filter(|(_, report)| is_well(report)) {
            // A standby that restarts drops what it had acknowledged but not applied, so it must catch up anew.
            self.threshold.take_if(|(instance, _)| *instance != report.instance);
            let mut has_caught_up = || report.position.covers(&self.threshold.get_or_insert((report.instance, probe.position.clone())).1);
            if !role.lossless || (probe.is_synchronous && has_caught_up()) {
                list.insert(name.clone(), report.instance);
            }
        }
        view.candidates.values().any(is_well) || !list.is_empty()
    }
}
