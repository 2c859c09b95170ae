//! The JSON records through which agents coordinate. Any client may have written these znodes, so every field is validated on reading.

pub(crate) mod advice;
pub(crate) mod json;
pub(crate) mod lease;
pub(crate) mod names;
pub(crate) mod placement;
pub(crate) mod position;
pub(crate) mod reason;
pub(crate) mod services;
pub(crate) mod snapshot;
pub(crate) mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use names::Address;
use placement::RolePlacement;
use position::Position;
use reason::{ReasonCode, RebuildFaults};

/// The session timeouts that the agent supports.
pub(crate) const TIMEOUTS: std::ops::RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(600);
/// The maximum size of a record in bytes.
pub(crate) const RECORD_BYTES_MAX: usize = 64 << 10;
/// The maximum number of entries in a service's history of masters. The limit is small because the master writes the history to two znodes
/// each time it renews its lease.
pub(crate) const CHANGES_MAX: usize = 8;

/// The data of a role's `term` znode. A *role* is the right to be a service's master, and a *term* is a period in which one host holds that
/// right. The znode describes the latest term, and the master rewrites it with every lease renewal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Term {
    /// The term number, starting at 1.
    #[serde(rename = "term", deserialize_with = "json::number")]
    pub number: u64,
    /// The name of the host that holds the role in this term.
    #[serde(deserialize_with = "json::name")]
    pub host: String,
    /// The site (data center) of `host`.
    #[serde(deserialize_with = "json::optional_name")]
    pub site: Option<String>,
    /// The address of the service on `host`.
    pub address: Option<Address>,
    /// When the term began, in ms since 1970.
    #[serde(deserialize_with = "json::number")]
    pub since_ms: u64,
    /// The session timeout of the agent on `host`.
    #[serde(rename = "timeout_ms", with = "json::timeout")]
    pub timeout: Duration,
    /// The database server id in the GTIDs that `host` generates. For MySQL, this is the CRC-32 of the server's UUID.
    #[serde(deserialize_with = "json::number")]
    pub origin: u64,
    /// The position of the replication log when the term began.
    pub start: Position,
    /// The latest known replication position of `host`.
    pub position: Position,
    /// The in-sync standbys, which may take over. Each host name maps to [`Candidate::instance`], an id that changes if that standby may
    /// have lost transactions.
    #[serde(deserialize_with = "json::by_name")]
    pub in_step: BTreeMap<String, u64>,
    /// Whether `host` has promoted its service.
    #[serde(rename = "active")]
    pub is_active: bool,
    /// Whether `host` has demoted its service and released the role, so that a successor need not wait for the lease to expire.
    #[serde(rename = "released")]
    pub is_released: bool,
    /// Whether `position` is known to include the last write that `host` accepted in this term.
    #[serde(rename = "final")]
    pub is_final: bool,
    /// The host chosen to take over in a planned switchover.
    #[serde(deserialize_with = "json::optional_name")]
    pub successor: Option<String>,
    /// The most recent terms, oldest first, including this one. A record that 0.2.0 has left behind has no such list.
    #[serde(default, deserialize_with = "json::or_default", skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<Change>,
    /// The fencing token is this offset plus the czxid of the role's ephemeral `holder` znode. The offset keeps tokens increasing after
    /// zxids have gone backwards, as in a wiped ensemble.
    #[serde(default, deserialize_with = "json::number_or_none", skip_serializing_if = "Option::is_none")]
    pub token_offset: Option<u64>,
    /// Set if the ensemble lost this record and a host restored it from its local state. Such a record describes a term that has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Recovery>,
    /// Why the role is in its site. A restored record has no placement, nor has one that was written before 0.8.0.
    #[serde(default, deserialize_with = "json::valid_or_default", skip_serializing_if = "Option::is_none")]
    pub(crate) placement: Option<RolePlacement>,
    /// Whether the hosts in `in_step` may lack acknowledged writes, and the configuration of `host` has not accepted that.
    #[serde(rename = "manual_failover", default, deserialize_with = "json::valid_or_default", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_manual_failover: bool,
    /// How long the service on `host` may keep running after the end of its lease, if it has no `fence` hook.
    #[serde(default, deserialize_with = "json::number_or_none", skip_serializing_if = "Option::is_none")]
    pub(crate) unfenced_ms: Option<u64>,
    /// Identifies the data on `host`. Only a database with the same number has the same data at the same position. Version 0.9.0 and hooks
    /// give no number.
    #[serde(default, deserialize_with = "json::number_or_none", skip_serializing_if = "Option::is_none")]
    pub(crate) lineage: Option<u64>,
    /// Whether the database on `host` has a replication filter, and its configuration has not accepted the loss.
    #[serde(rename = "filtered", default, deserialize_with = "json::valid_or_default", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_filtered: bool,
}

impl Term {
    /// Returns the stored placement. In a record without one, each switchover counts as an operator's.
    pub(crate) fn effective_placement(&self) -> RolePlacement {
        self.placement.unwrap_or_else(|| {
            let cause = self.changes.iter().rev().map(|change| change.cause).find(|cause| *cause != Some(Cause::Return)).flatten();
            RolePlacement { is_pinned: self.successor.is_some() || cause == Some(Cause::Switch), ..RolePlacement::default() }
        })
    }

    /// Returns the placement with which this term begins, if it follows the term `last`.
    pub(crate) fn placement_after(&self, last: &Self) -> RolePlacement {
        let old = last.effective_placement();
        let is_chosen = last.successor.as_ref().map_or(last.site == self.site, |successor| *successor == self.host);
        let is_unplanned_move = last.successor.is_none() && last.site != self.site;
        RolePlacement { is_pinned: old.is_pinned && is_chosen, streak: if is_unplanned_move { 0 } else { old.streak }, ..old }
    }

    /// Returns the fencing token, given the `zxid` at which the master created its ephemeral `holder` znode.
    pub(crate) fn token(&self, zxid: i64) -> i64 {
        zxid.saturating_add_unsigned(self.token_offset.unwrap_or(0))
    }

    /// Builds the history entry that records which host became master in this term, when, and why.
    pub(crate) fn as_change(&self, cause: Option<Cause>) -> Change {
        Change { term: self.number, host: self.host.clone(), since_ms: self.since_ms, cause }
    }
}

/// An entry in a service's history of masters. It describes the start of a term, which is a period in which one host is master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Change {
    /// The term number.
    #[serde(deserialize_with = "json::number")]
    pub term: u64,
    /// The name of the host that became master.
    #[serde(deserialize_with = "json::name")]
    pub host: String,
    /// When the term began, in ms since 1970.
    #[serde(deserialize_with = "json::number")]
    pub since_ms: u64,
    /// Why the term began, if known.
    #[serde(default, deserialize_with = "json::word_or_none")]
    pub cause: Option<Cause>,
}

impl Change {
    /// Whether this history entry records the start of `term`, a host's period as master. Comparing term numbers is not enough, because
    /// another ensemble may have used the same number.
    pub(crate) fn begins(&self, term: &Term) -> bool {
        (self.term, &self.host, self.since_ms) == (term.number, &term.host, term.since_ms)
    }
}

/// Why a host became master.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Cause {
    /// The service has had no master before.
    First,
    /// The previous master handed over to this host in a planned switchover.
    Switch,
    /// The previous master failed, or stepped down without naming a successor.
    Failover,
    /// The previous master became master again.
    Return,
    /// An operator forced the promotion of a host that may lack data.
    AcceptLoss,
    /// The ensemble lost the znode that names the master, so the hosts chose a master by comparing their replication positions.
    Recovery,
    /// The ensemble lost the znode that names the master, and an operator chose the new master with `--accept-loss`.
    RecoveryWithLoss,
}

/// The information that a host adds when it restores a lost `term` znode from its local copy. That znode describes a service's latest term,
/// which is a period in which one host is master.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Recovery {
    /// The version of the `term` znode that the host last saw. If two hosts restore the same term, the higher version wins.
    pub version: i32,
    /// The greatest fencing token that the host has seen.
    pub token: i64,
    /// The hosts that must report their replication positions before a new master is chosen: the last known master and its in-sync
    /// standbys. Any of them may have been master in a later term that the ensemble has lost.
    #[serde(deserialize_with = "json::names")]
    pub awaited: BTreeSet<String>,
}

/// The state of one host's instance of a service that the agents fail over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Condition {
    /// The service's state is not known yet, or is changing.
    #[default]
    Starting,
    /// The host is the master, and its service is promoted.
    Active,
    /// The service is demoted and healthy.
    Standby,
    /// The host has errant transactions, which the master lacks.
    Diverged,
    /// The host is replacing its data with a copy of the master's.
    Rebuilding,
    /// The service, or one of the commands (hooks) with which the agent controls it, is failing.
    Failed,
}

impl Condition {
    /// Returns the state's name as it appears in znodes and command output.
    pub(crate) fn word(self) -> &'static str {
        ["starting", "active", "standby", "diverged", "rebuilding", "failed"][self as usize]
    }
}

/// The status report of a candidate, which is a host that can become a service's master. Each candidate publishes its report in an
/// ephemeral znode.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Candidate {
    /// The candidate's state.
    #[serde(deserialize_with = "json::word")]
    pub state: Condition,
    /// The candidate's site (data center).
    #[serde(deserialize_with = "json::optional_name")]
    pub site: Option<String>,
    /// The address of the candidate's service.
    pub address: Option<Address>,
    /// The service's latest term number when the report was made. The number increases each time a host becomes master.
    #[serde(deserialize_with = "json::number")]
    pub term: u64,
    /// The candidate's position in the replication log.
    pub position: Position,
    /// The replication lag, or `None` if it is unknown or the candidate is not replicating.
    #[serde(rename = "lag_ms", with = "json::lag")]
    pub lag: Option<Duration>,
    /// An id that changes whenever the service may have lost transactions that it had received, for example in a restart.
    #[serde(deserialize_with = "json::number")]
    pub instance: u64,
    /// The id of the last rebuild request that the candidate has processed, successfully or not.
    #[serde(deserialize_with = "json::number")]
    pub rebuilt: u64,
    /// Why the candidate cannot be promoted, if anything prevents it.
    #[serde(deserialize_with = "json::optional_line")]
    pub reason: Option<String>,
    /// The kind of `reason`.
    #[serde(default, deserialize_with = "json::word_or_none", skip_serializing_if = "Option::is_none")]
    pub reason_code: Option<ReasonCode>,
    /// The number of the last term in which this host was master. `None` if this host remembers no such term, or if a later master was
    /// chosen without comparing the two hosts' data.
    #[serde(default, deserialize_with = "json::number_or_none", skip_serializing_if = "Option::is_none")]
    pub last_held: Option<u64>,
    /// Whether the candidate is configured to make commits wait for a standby. `None` for a member of Patroni, and before the first health
    /// check.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lossless: Option<bool>,
    /// Whether the candidate replaces a lost holder only at an operator's request.
    #[serde(rename = "manual_failover", default, deserialize_with = "json::valid_or_default", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_manual_failover: bool,
    /// If `site_failover` is off, the only sites to which this host moves the role without an operator.
    #[serde(default, deserialize_with = "json::valid_or_default", skip_serializing_if = "Option::is_none")]
    pub(crate) automatic_sites: Option<BTreeSet<String>>,
    /// Whether commits currently wait for a standby. Only the active master of a lossless pair sets this field.
    #[serde(rename = "synchronous", default, skip_serializing_if = "Option::is_none")]
    pub is_synchronous: Option<bool>,
    /// Describes a database session that delays a switchover, such as a long write or a backup.
    #[serde(default, deserialize_with = "json::optional_line", skip_serializing_if = "Option::is_none")]
    pub busy: Option<String>,
    /// Why this host, as holder, refuses every requested switchover.
    #[serde(default, deserialize_with = "json::optional_line", skip_serializing_if = "Option::is_none")]
    pub(crate) switch_refusal: Option<String>,
    /// What a forced switchover still waits for. Only an active holder sets this field.
    #[serde(default, deserialize_with = "json::valid_or_default", skip_serializing_if = "Option::is_none")]
    pub(crate) force: Option<ForceOffer>,
}

/// What the holder tells `paddock agent switch --force`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ForceOffer {
    /// The standbys for which even a forced switchover waits, because they have not applied a long write.
    pub awaited: BTreeSet<String>,
    /// Describes a running statement that even a forced switchover does not abort.
    #[serde(default, deserialize_with = "json::optional_line", skip_serializing_if = "Option::is_none")]
    pub statement: Option<String>,
}

impl Candidate {
    /// Whether the report has changed, ignoring the values of replication position and lag, which change constantly. No agent
    /// acts on `force`, so it is ignored too.
    pub(crate) fn differs(&self, old: &Self) -> bool {
        self.lag.is_some() != old.lag.is_some()
            || *old != Self { position: old.position.clone(), lag: old.lag, force: old.force.clone(), ..self.clone() }
    }

    /// Whether the candidate is eligible for promotion.
    pub(crate) fn is_ready(&self) -> bool {
        self.state == Condition::Standby && self.reason.is_none()
    }
}

/// The report that every agent publishes about its host in an ephemeral znode.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HostReport {
    /// The host's site (data center).
    #[serde(deserialize_with = "json::optional_name")]
    pub site: Option<String>,
    /// The host's IP addresses.
    pub addresses: Vec<IpAddr>,
    /// Whether the host may currently run each service that has a `[serve.NAME]` table in the host's configuration.
    #[serde(deserialize_with = "json::by_name")]
    pub serves: BTreeMap<String, bool>,
    /// Problems that need an operator's attention.
    #[serde(deserialize_with = "json::lines")]
    pub problems: Vec<String>,
    /// The problems that prevent rebuilds, by role.
    #[serde(deserialize_with = "json::by_name")]
    pub rebuild_faults: BTreeMap<String, RebuildFaults>,
    /// The details of each service in `serves`.
    #[serde(deserialize_with = "json::by_name")]
    pub(crate) services: BTreeMap<String, ServiceOffer>,
}

/// What a host reports about one of its services, in addition to [`HostReport::serves`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ServiceOffer {
    #[serde(rename = "permitted")]
    pub is_permitted: bool,
    #[serde(rename = "healthy")]
    pub is_healthy: bool,
    /// Whether the last `reload` has failed for a file that names a role which the service needs.
    #[serde(rename = "reload_failing")]
    pub is_reload_failing: bool,
    /// Whether the host's application has the current content of all rendered files. Version 0.9.0 does not say.
    #[serde(rename = "current", default, deserialize_with = "json::valid_or_default", skip_serializing_if = "Option::is_none")]
    pub is_current: Option<bool>,
    /// The roles whose holders must be in the host's site. Empty without `same_site`.
    #[serde(deserialize_with = "json::names")]
    pub follows: BTreeSet<String>,
}

impl ServiceOffer {
    /// Whether this host can take the clients of one whose `reload` fails. An unhealthy host leaves service for any healthy one, so a
    /// healthy host must not leave for an unhealthy one.
    pub(crate) fn can_replace_unreloaded(&self, is_other_healthy: bool) -> bool {
        self.is_permitted && !self.is_reload_failing && (self.is_healthy || !is_other_healthy)
    }
}

/// An action that an operator can request for the host in [`Request::host`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Action {
    /// The current master hands over to the host in a planned switchover.
    Switch,
    /// The host becomes master of a service that currently has none, although the host may lack transactions.
    AcceptLoss,
    /// The host replaces its data with the master's.
    Rebuild,
}

/// An operator's request to the agents. Its znode is ephemeral, so the request is withdrawn when the command's session ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Request {
    /// The requested action.
    #[serde(deserialize_with = "json::word")]
    pub action: Action,
    /// The host to promote or rebuild.
    #[serde(deserialize_with = "json::name")]
    pub host: String,
    /// The service's term number when the request was made. The number increases each time a host becomes master, and agents ignore a
    /// request whose number is out of date.
    #[serde(deserialize_with = "json::number")]
    pub term: u64,
    /// A random id that distinguishes this request from an identical earlier one.
    #[serde(deserialize_with = "json::number")]
    pub id: u64,
    /// Whether a switchover aborts the master's transactions and backups instead of waiting for them.
    #[serde(rename = "force", default, deserialize_with = "json::valid_or_default", skip_serializing_if = "std::ops::Not::not")]
    pub is_forced: bool,
}

#[cfg(test)]
mod tests;
