//! What a host knows of all roles and hosts, and until when the quorum covers it.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use crate::records::{Action, Candidate, HostReport, Request, Term};
use crate::role::rule::Lease;
use crate::system::clock::Moment;

/// A role as its znodes show it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoleView {
    /// The latest term. It may be over.
    pub term: Option<Term>,
    /// The fencing token, while the role is held.
    pub token: Option<i64>,
    /// The hosts that could hold it.
    pub candidates: BTreeMap<String, Candidate>,
    /// Whether failover is paused.
    pub is_paused: bool,
    /// What an operator waits for.
    pub request: Option<Request>,
    /// Path and reason, if the znodes cannot be used.
    pub unknown: Option<String>,
}

impl RoleView {
    /// The term, if its holder is there and promoted.
    pub fn active(&self) -> Option<&Term> {
        self.term.as_ref().filter(|term| term.is_active && self.token.is_some())
    }

    /// The number of the latest term; 0 before the first.
    pub fn number(&self) -> u64 {
        self.term.as_ref().map_or(0, |term| term.number)
    }

    pub(crate) fn asked(&self, action: Action) -> Option<&Request> {
        self.request.as_ref().filter(|request| request.action == action && request.term == self.number())
    }

    /// What a planned switch to `host` has to wait for. `holder` is the holder's newest report.
    pub(crate) fn switch_hindrance(&self, holder: &Candidate, host: &str) -> Option<String> {
        let term = self.term.as_ref()?;
        let standby = self.candidates.get(host)?;
        // Nobody can write while the successor catches up.
        let lag = standby.lag.filter(|lag| *lag > term.timeout / 3).map(|lag| format!("{host} is {:.0} s behind", lag.as_secs_f64()));
        let busy = |name: &str, report: &Candidate| report.busy.as_ref().map(|what| format!("on {name}, {what}"));
        busy(&term.host, holder).or_else(|| busy(host, standby)).or(lag)
    }

    /// Whether more differs than positions and lags, which change all the time.
    pub(crate) fn differs(&self, old: &Self) -> bool {
        let head = |role: &Self| (role.token, role.number(), role.active().is_some(), role.is_paused);
        (head(self), &self.request, &self.unknown) != (head(old), &old.request, &old.unknown)
            || self.term.as_ref().map(|term| (&term.in_step, &term.address)) != old.term.as_ref().map(|term| (&term.in_step, &term.address))
            || self.candidates.keys().ne(old.candidates.keys())
            || self.candidates.values().zip(old.candidates.values()).any(|(new, old)| new.differs(old))
    }

    fn json(&self) -> Value {
        json!({
            "holder": self.active().map(|term| &term.host), "token": self.token, "term": self.term,
            "paused": self.is_paused, "unknown": self.unknown, "candidates": self.candidates,
        })
    }
}

/// The result of the last read.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// The last proof; `None` before the first.
    pub lease: Option<Lease>,
    /// The roles of the configuration and those below the root.
    pub roles: BTreeMap<String, RoleView>,
    /// The hosts with an agent, or why a znode cannot be used. Empty unless they were asked for.
    pub hosts: BTreeMap<String, Result<HostReport, String>>,
}

impl View {
    /// Whether the quorum covers it. Ask for each answer, with the clock read anew.
    pub fn is_fresh(&self, now: Moment) -> bool {
        self.lease.is_some_and(|lease| lease.covers(now))
    }

    /// The term of a role's active holder, or why there is none. It does not look at the lease.
    pub fn holder(&self, role: &str) -> Result<&Term, String> {
        match self.roles.get(role) {
            None => Err(format!("no agent has the role {role}")),
            Some(RoleView { unknown: Some(why), .. }) => Err(format!("role {role} is unknown: {why}")),
            Some(view) => view.active().ok_or_else(|| format!("role {role} has no active holder")),
        }
    }

    pub(crate) fn json(&self) -> Value {
        let roles: Map<_, _> = self.roles.iter().map(|(name, role)| (name.clone(), role.json())).collect();
        let host =
            |report: &Result<HostReport, String>| report.as_ref().map_or_else(|why| json!({ "unknown": why }), |report| json!(report));
        json!({ "roles": roles, "hosts": self.hosts.iter().map(|(name, report)| (name.clone(), host(report))).collect::<Map<_, _>>() })
    }
}
