//! The JSON in the agent's znodes. Anybody may have written it, so each field is checked when it is read.

pub(crate) mod json;
pub mod names;
pub mod position;
pub mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use names::Address;
use position::Position;

/// The range of session timeouts.
pub const TIMEOUTS: std::ops::RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(600);
/// Bytes of a znode that are parsed.
pub const RECORD_BYTES_MAX: usize = 64 << 10;
/// Terms in [`Term::changes`]. Each proof writes them twice.
pub const CHANGES_MAX: usize = 8;

/// The record of a role's latest term. Its holder rewrites it with each proof.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Term {
    /// Counts from 1.
    #[serde(rename = "term", deserialize_with = "json::number")]
    pub number: u64,
    /// The holder's name.
    #[serde(deserialize_with = "json::name")]
    pub host: String,
    /// The holder's site.
    #[serde(deserialize_with = "json::optional_name")]
    pub site: Option<String>,
    /// Where its service listens.
    pub address: Option<Address>,
    /// When the term began, in ms since 1970.
    #[serde(deserialize_with = "json::number")]
    pub since_ms: u64,
    /// The holder's session timeout.
    #[serde(rename = "timeout_ms", with = "json::timeout")]
    pub timeout: Duration,
    /// The server id that the holder's own transactions have.
    #[serde(deserialize_with = "json::number")]
    pub origin: u64,
    /// The position of the replication log when the term began.
    pub start: Position,
    /// The holder's latest known position.
    pub position: Position,
    /// The standbys that may succeed the holder, each with [`Candidate::instance`].
    #[serde(deserialize_with = "json::by_name")]
    pub in_step: BTreeMap<String, u64>,
    /// Whether the holder is promoted.
    #[serde(rename = "active")]
    pub is_active: bool,
    /// Whether the holder has said goodbye.
    #[serde(rename = "released")]
    pub is_released: bool,
    /// Whether `position` was read after the last write.
    #[serde(rename = "final")]
    pub is_final: bool,
    /// The host to which the role is handed.
    #[serde(deserialize_with = "json::optional_name")]
    pub successor: Option<String>,
    /// The last terms, oldest first, ending with this one. An agent of version 0.2.0 drops the list.
    #[serde(default, deserialize_with = "json::or_default", skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<Change>,
    /// What the fencing token is above the zxid that began the term. It keeps tokens growing when zxids begin again.
    #[serde(default, deserialize_with = "json::number_or_none", skip_serializing_if = "Option::is_none")]
    pub token_offset: Option<u64>,
    /// Set if the ensemble had lost this record, and a host has written it back. The term is then over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Recovery>,
}

impl Term {
    /// The fencing token, if the holder's znode was created at `zxid`.
    pub(crate) fn token(&self, zxid: i64) -> i64 {
        zxid.saturating_add_unsigned(self.token_offset.unwrap_or(0))
    }

    /// This term as an entry of [`Term::changes`].
    pub(crate) fn as_change(&self, cause: Option<Cause>) -> Change {
        Change { term: self.number, host: self.host.clone(), since_ms: self.since_ms, cause }
    }
}

/// The beginning of a term.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// Its number.
    #[serde(deserialize_with = "json::number")]
    pub term: u64,
    /// Its holder.
    #[serde(deserialize_with = "json::name")]
    pub host: String,
    /// When it began, in ms since 1970.
    #[serde(deserialize_with = "json::number")]
    pub since_ms: u64,
    /// Why it began, if that is known.
    #[serde(default, deserialize_with = "json::word_or_none")]
    pub cause: Option<Cause>,
}

impl Change {
    /// Whether this is the beginning of that term. The number alone could be that of a term in another ensemble.
    pub(crate) fn begins(&self, term: &Term) -> bool {
        (self.term, &self.host, self.since_ms) == (term.number, &term.host, term.since_ms)
    }
}

/// Why a term began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// There was none before.
    First,
    /// The last holder handed the role over.
    Switch,
    /// The last holder was lost, or gave the role back.
    Failover,
    /// The last holder took the role again.
    Return,
    /// An operator gave it to a host that may lack data.
    AcceptLoss,
    /// The ensemble had lost the record, and the hosts have compared their data.
    Recovery,
    /// The ensemble had lost the record, and an operator chose the host.
    RecoveryWithLoss,
}

/// What a host adds to a record that it writes back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// The version that the record's znode had, which orders the records of one term.
    pub version: i32,
    /// The greatest fencing token that the host has seen.
    pub token: i64,
    /// The holder and the standbys that were in step. Each may have held a later term.
    #[serde(deserialize_with = "json::names")]
    pub awaited: BTreeSet<String>,
}

/// The state of a host in a role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Condition {
    /// Not known yet.
    #[default]
    Starting,
    /// It holds the role and is promoted.
    Active,
    /// It is demoted and well.
    Standby,
    /// It has transactions that the holder has not.
    Diverged,
    /// It is filled from the holder.
    Rebuilding,
    /// Its service or a hook fails.
    Failed,
}

impl Condition {
    /// The word in znodes and answers.
    pub fn word(self) -> &'static str {
        ["starting", "active", "standby", "diverged", "rebuilding", "failed"][self as usize]
    }
}

/// What a host that could hold a role reports of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Candidate {
    /// Its state.
    #[serde(deserialize_with = "json::word")]
    pub state: Condition,
    /// Its site.
    #[serde(deserialize_with = "json::optional_name")]
    pub site: Option<String>,
    /// Where its service listens.
    pub address: Option<Address>,
    /// The term to which the report refers.
    #[serde(deserialize_with = "json::number")]
    pub term: u64,
    /// Its position in the replication log.
    pub position: Position,
    /// How far it is behind; `None` if it does not replicate.
    #[serde(rename = "lag_ms", with = "json::lag")]
    pub lag: Option<Duration>,
    /// Changes when the service may have dropped transactions that it had received, as in a restart.
    #[serde(deserialize_with = "json::number")]
    pub instance: u64,
    /// The id of the last request to rebuild that it has finished.
    #[serde(deserialize_with = "json::number")]
    pub rebuilt: u64,
    /// Why it cannot be promoted.
    #[serde(deserialize_with = "json::optional_line")]
    pub reason: Option<String>,
    /// The last term that it has held, if it remembers one and later terms have taken that one into account.
    #[serde(default, deserialize_with = "json::number_or_none", skip_serializing_if = "Option::is_none")]
    pub last_held: Option<u64>,
    /// Its key `lossless`. An agent of version 0.2.0 does not tell.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lossless: Option<bool>,
    /// Whether commits wait for a standby now. Only an active holder with `lossless` tells.
    #[serde(rename = "synchronous", default, skip_serializing_if = "Option::is_none")]
    pub is_synchronous: Option<bool>,
    /// The session that a planned switch waits for, such as a long write or a backup. Agents before 0.4.0 do not tell.
    #[serde(default, deserialize_with = "json::optional_line", skip_serializing_if = "Option::is_none")]
    pub busy: Option<String>,
}

impl Candidate {
    /// Whether more differs than position and lag, which change all the time.
    pub(crate) fn differs(&self, old: &Self) -> bool {
        self.lag.is_some() != old.lag.is_some() || *old != Self { position: old.position.clone(), lag: old.lag, ..self.clone() }
    }

    /// Whether it could be promoted.
    pub fn is_ready(&self) -> bool {
        self.state == Condition::Standby && self.reason.is_none()
    }
}

/// What each agent reports of its host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostReport {
    /// Its site.
    #[serde(deserialize_with = "json::optional_name")]
    pub site: Option<String>,
    /// Its IP addresses.
    pub addresses: Vec<IpAddr>,
    /// For each `[serve.NAME]`, whether it is on.
    #[serde(deserialize_with = "json::by_name")]
    pub serves: BTreeMap<String, bool>,
    /// What needs an operator.
    #[serde(deserialize_with = "json::lines")]
    pub problems: Vec<String>,
}

/// What an operator can ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    /// The holder hands the role to the host.
    Switch,
    /// The host takes a free role although it may lack transactions.
    AcceptLoss,
    /// The host replaces its data with the holder's.
    Rebuild,
}

/// An operator's request. Its znode is ephemeral, so it ends with the command that waits for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// What to do.
    #[serde(deserialize_with = "json::word")]
    pub action: Action,
    /// The host that is meant.
    #[serde(deserialize_with = "json::name")]
    pub host: String,
    /// The only term in which it counts.
    #[serde(deserialize_with = "json::number")]
    pub term: u64,
    /// Tells it from an earlier request for the same.
    #[serde(deserialize_with = "json::number")]
    pub id: u64,
}

#[cfg(test)]
mod tests;
