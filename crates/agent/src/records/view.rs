//! Holds the status of all services and hosts as an agent last read it from the ensemble. This data may be stale, so check
//! [`View::is_fresh`] before serving it.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::records::lease::Lease;
use crate::records::reason::Reason;
use crate::records::services::ServiceRoster;
use crate::records::{Action, Candidate, Condition, HostReport, Request, Term, advice};
use crate::system::clock::Moment;

/// The state of a role, as read from its znodes. A role is the right to be a service's master, and at most one host holds it at a time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RoleView {
    /// The record of the latest master, which may no longer hold the role.
    pub term: Option<Term>,
    /// The fencing token, while the role is held.
    pub token: Option<i64>,
    /// The status reports of the hosts that can hold the role, by host name.
    pub candidates: BTreeMap<String, Candidate>,
    /// Whether failover is paused.
    pub is_paused: bool,
    /// The pending operator request.
    pub request: Option<Request>,
    /// Why the role's state is unknown, for example because a znode is malformed.
    pub unknown: Option<String>,
}

impl RoleView {
    /// Returns the record of the current master, if a host has been elected and has promoted its service.
    pub(crate) fn active(&self) -> Option<&Term> {
        self.term.as_ref().filter(|term| term.is_active && self.token.is_some())
    }

    /// Returns the latest term number, which increases each time a host becomes master, or 0 if there has been no master yet.
    pub(crate) fn number(&self) -> u64 {
        self.term.as_ref().map_or(0, |term| term.number)
    }

    /// Stops describing the holder as active. A holder that cannot renew its lease cannot publish its demotion either.
    pub(crate) fn expire_holder(&mut self) {
        let Some(term) = self.term.as_mut().filter(|term| term.is_active && self.token.is_some()) else { return };
        term.is_active = false;
        if let Some(report) = self.candidates.get_mut(&term.host).filter(|report| report.state == Condition::Active) {
            report.state = Condition::Failed;
            report.is_synchronous = None;
            report.set_reason(Some(Reason::other("its lease has expired; check its agent's log, and its connection to the ensemble")));
        }
    }

    pub(crate) fn asked(&self, action: Action) -> Option<&Request> {
        self.request.as_ref().filter(|request| request.action == action && request.term == self.number())
    }

    /// Returns why the standby `host` cannot take over at once, as far as its own report shows.
    pub(crate) fn standby_blocker(&self, host: &str) -> Option<String> {
        let term = self.term.as_ref()?;
        let standby = self.candidates.get(host)?;
        // Lag would prolong the write outage, because neither host is writable while the successor catches up.
        let lag = standby.lag.filter(|lag| *lag > term.timeout / 3).map(|lag| format!("{host} is {:.0} s behind", lag.as_secs_f64()));
        self.busy(host).or(lag)
    }

    /// Describes what delays a switchover on `host`, such as a long write or a backup.
    pub(crate) fn busy(&self, host: &str) -> Option<String> {
        self.candidates.get(host)?.busy.as_ref().map(|what| format!("on {host}, {what}"))
    }

    /// Whether this state differs from `old`, ignoring the values of replication positions and lags, which change constantly.
    pub(crate) fn differs(&self, old: &Self) -> bool {
        let head = |role: &Self| (role.token, role.number(), role.active().is_some(), role.is_paused);
        (head(self), &self.request, &self.unknown) != (head(old), &old.request, &old.unknown)
            || self.term.as_ref().map(|term| (&term.in_step, &term.address)) != old.term.as_ref().map(|term| (&term.in_step, &term.address))
            || self.candidates.keys().ne(old.candidates.keys())
            || self.candidates.values().zip(old.candidates.values()).any(|(new, old)| new.differs(old))
    }

    fn json(&self, view: &View, name: &str) -> Value {
        let term = self.term.as_ref().map(|term| without_key(term, "placement"));
        let candidates: Map<_, _> = self.candidates.iter().map(|(host, report)| (host.clone(), without_key(report, "force"))).collect();
        json!({
            "holder": self.active().map(|term| &term.host), "token": self.token, "term": term,
            "paused": self.is_paused, "unknown": self.unknown, "candidates": candidates,
            "problems": advice::of_role(view, name, self),
        })
    }
}

/// Returns a record as `paddock agent status --json` shows it, which is without the `key` that only agents use.
fn without_key(record: &impl Serialize, key: &str) -> Value {
    let mut value = json!(record);
    if let Some(fields) = value.as_object_mut() {
        fields.remove(key);
    }
    value
}

/// The status of all roles and hosts as the agent last read it from the ensemble. A role is the right to be a service's master.
#[derive(Clone, Debug, Default)]
pub(crate) struct View {
    /// The agent's latest lease, which limits how long this data may be served without hearing from a quorum. It is `None` until a quorum
    /// first answers.
    pub lease: Option<Lease>,
    /// The configured roles, and any others that exist under the root znode.
    pub roles: BTreeMap<String, RoleView>,
    /// Each running agent's host report, or why that report is unreadable. Empty unless host reports were requested.
    pub hosts: BTreeMap<String, Result<HostReport, String>>,
}

impl View {
    /// Whether this data may still be served, which is true until the agent's lease expires. Call this with the current time for every
    /// response; do not cache the result.
    pub(crate) fn is_fresh(&self, now: Moment) -> bool {
        self.lease.is_some_and(|lease| lease.covers(now))
    }

    /// Returns the record of the current master of the service named `role`, or the reason why no master is known to be active. The caller
    /// must check [`Self::is_fresh`] separately.
    pub(crate) fn holder(&self, role: &str) -> Result<&Term, String> {
        match self.roles.get(role) {
            None => Err(format!("no agent has the role {role}")),
            Some(RoleView { unknown: Some(why), .. }) => Err(format!("the state of role {role} is unknown: {why}")),
            Some(view) => view.active().ok_or_else(|| format!("role {role} has no active holder")),
        }
    }

    pub(crate) fn json(&self, roster: &ServiceRoster) -> Value {
        let roles: Map<_, _> = self.roles.iter().map(|(name, role)| (name.clone(), role.json(self, name))).collect();
        let host = |report: &Result<HostReport, String>| {
            report.as_ref().map_or_else(|why| json!({ "unknown": why }), |report| without_key(report, "services"))
        };
        let hosts: Map<_, _> = self.hosts.iter().map(|(name, report)| (name.clone(), host(report))).collect();
        json!({ "roles": roles, "hosts": hosts, "services": roster.json() })
    }
}
