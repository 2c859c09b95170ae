//! Maintains the master's list of in-sync standbys, which may take over from it. The list is stored in the ensemble, because a standby can
//! no longer measure its lag once the master has failed. If the role is configured as `lossless`, a listed standby must have every
//! acknowledged transaction.

use std::collections::BTreeMap;

use crate::config::role::Role;
use crate::records::position::Position;
use crate::records::view::RoleView;
use crate::records::{Candidate, Condition};
use crate::service::Probe;
use crate::system::clock::Moment;

#[derive(Default)]
pub(super) struct Standbys {
    /// For each listed standby that is unhealthy, the time at which it became unhealthy.
    unhealthy_since: BTreeMap<String, Moment>,
    /// The standby's instance id, which changes when the standby restarts, and the replication position that it must reach to count as in
    /// sync. That position is sampled on the master after commits have begun to wait for the standby.
    threshold: Option<(u64, Position)>,
}

impl Standbys {
    /// Updates the in-sync `list`, and returns whether commits should wait for a standby. The master's health check (`probe`) must be newer
    /// than the standbys' reports (`view`). Otherwise a standby could be removed for losing its connection to a master that has in fact
    /// crashed.
    pub(crate) fn update(
        &mut self,
        now: Moment,
        role: &Role,
        is_lossless: bool,
        view: &RoleView,
        probe: &Probe,
        list: &mut BTreeMap<String, u64>,
    ) -> bool {
        let replicates = |report: &Candidate| {
            let is_connected = report.state == Condition::Standby && report.lag.is_some();
            is_connected && report.term == view.number() && (!is_lossless || probe.acknowledgers == 1)
        };
        let is_healthy = |report: &Candidate| replicates(report) && report.lag.is_some_and(|lag| lag <= role.max_lag);
        // With `lossless`, lag does not matter: a listed standby has received every commit, even if it has not applied it yet.
        let may_stay = |report: &Candidate| if is_lossless { replicates(report) } else { is_healthy(report) };
        if is_lossless && (!probe.is_synchronous || probe.acknowledgers > 1) {
            list.clear();
            self.threshold = None;
        }
        // A restarted agent reports nothing about its database until its first health check has ended.
        let is_starting = |report: &Candidate| report.state == Condition::Starting && (!is_lossless || probe.acknowledgers == 1);
        list.retain(|name, _| {
            let since = *self.unhealthy_since.entry(name.clone()).or_insert(now);
            match view.candidates.get(name) {
                Some(report) if is_starting(report) => now.since(since) < role.timeout,
                Some(report) => may_stay(report) || now.since(since) < role.timeout / 3,
                // A restart keeps the session, so the agent was stopped or is lost. Its database may be stopped next.
                None => false,
            }
        });
        self.unhealthy_since.retain(|name, _| list.contains_key(name) && !view.candidates.get(name).is_some_and(may_stay));
        list.retain(|name, instance| {
            view.candidates.get(name).is_none_or(|report| report.state != Condition::Standby || report.instance == *instance)
        });
        for (name, report) in view.candidates.iter().filter(|(_, report)| is_healthy(report)) {
            // A restarted standby loses transactions that it acknowledged but did not apply, so it must catch up again.
            self.threshold.take_if(|(instance, _)| *instance != report.instance);
            let mut has_caught_up = || report.position.covers(&self.threshold.get_or_insert((report.instance, probe.position.clone())).1);
            if !is_lossless || (probe.is_synchronous && has_caught_up()) {
                list.insert(name.clone(), report.instance);
            }
        }
        view.candidates.values().any(is_healthy) || !list.is_empty()
    }
}
