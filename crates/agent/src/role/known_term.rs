//! Remembers the latest content of a role's `term` znode, which records which host is master. This lets the host detect that the ensemble
//! was restored or wiped, or the znode deleted. The databases do not roll back with the ensemble, so trusting an old record could promote a
//! host with stale data.
//!
//! A host that detects such a loss writes its own record back, marked with [`Recovery`]. A host that knows a newer record overwrites it in
//! turn, so the newest record wins. `succession` then decides which host may start the next term.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::config::role::Role;
use crate::records::names::Address;
use crate::records::view::RoleView;
use crate::records::{CHANGES_MAX, Cause, Recovery, Term, json};
use crate::session::reader::Versions;

/// `paddock restore` skips at least this many epochs. The jump in zxids reveals a restore even to a host that remembers nothing newer than
/// the backup.
pub(super) const RESTORE_EPOCHS: i64 = 100;
/// Keeps the record small if hosts get new names all the time.
const HOSTS_MAX: usize = 64;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KnownTerm {
    /// The record without its placement, which a recovery does not restore.
    #[serde(deserialize_with = "json::optional_record")]
    term: Option<Term>,
    /// The version of the `term` znode, which names the master, when this host last read that znode.
    version: i32,
    /// The highest fencing token that this host has seen.
    pub token: i64,
    /// The number of the last term in which this host was master.
    pub last_held: Option<u64>,
    /// Whether a master was chosen without comparing its data with this host's. If so, this host's data may be the most recent, and must
    /// not be overwritten automatically with a copy from the master.
    #[serde(rename = "passed_over")]
    pub is_passed_over: bool,
    /// The candidates that this host has seen, if the role has data but no `peers`. Any of them may have held a term that is now lost.
    #[serde(default, deserialize_with = "json::valid_or_default", skip_serializing_if = "BTreeSet::is_empty")]
    hosts: BTreeSet<String>,
}

/// Whether `address` is neither this host's nor one of its `peers`. Always false if no peers are configured.
pub(super) fn is_foreign_address(role: &Role, address: Option<&Address>) -> bool {
    address.is_some_and(|address| !role.peers.is_empty() && !role.peers.iter().chain(&role.address).any(|known| known == address))
}

/// Returns a sort key under which newer contents of the `term` znode are greater. It uses no zxids, so it stays valid across ensembles.
fn rank(term: &Term, version: i32) -> (u64, u64, i32, bool) {
    (term.number, term.since_ms, term.recovery.as_ref().map_or(version, |recovery| recovery.version), term.recovery.is_some())
}

/// Whether the term `new` is `old`, or has `old` in its history. A term is one host's period as master. Returns false if, between the two
/// terms, the ensemble lost its record of the master and an operator chose a master with `--accept-loss`.
fn follows_from(new: &Term, old: Option<&Term>) -> bool {
    let number = old.map_or(0, |old| old.number);
    if new.changes.iter().any(|change| change.term > number && change.cause == Some(Cause::RecoveryWithLoss)) {
        return false;
    }
    let Some(old) = old else { return true };
    // A record that 0.2.0 has left behind has no history. If the history is missing, assume that `new` follows from `old`. Do not assume
    // this if `old` was a restored record, because that version did not compare the hosts' data after a restore.
    let was_dropped = new.changes.len() < CHANGES_MAX && new.changes.first().is_none_or(|first| first.term > number);
    new.as_change(None).begins(old)
        || new.changes.iter().any(|change| change.begins(old))
        || (was_dropped && new.number > number && old.recovery.is_none())
}

impl KnownTerm {
    /// Remembers the record of the master that was just read from the `term` znode. `view` and `versions` must describe the same version of
    /// that znode. Returns a message if the znode is missing, older than what this host remembers, or restored from a backup.
    pub(crate) fn learn(&mut self, role: &Role, view: &RoleView, versions: Versions, is_holder: bool) -> Option<String> {
        let known = self.term.as_ref();
        let Some((term, version)) = view.term.as_ref().zip(versions.term) else {
            return known.map(|known| format!("the ensemble has lost the record of term {}", known.number));
        };
        // With a wrong connection string, this host may have remembered a term of unrelated hosts in another ensemble. That term must not
        // override one whose master is this host or a configured peer.
        let counts = |known: &Term| !is_foreign_address(role, known.address.as_ref()) || is_foreign_address(role, term.address.as_ref());
        if let Some(known) = known.filter(|known| rank(term, version) < rank(known, self.version) && counts(known)) {
            return Some(format!("the ensemble has an older record (term {}) than this host (term {})", term.number, known.number));
        }
        let is_passed_over = !follows_from(term, known);
        self.is_passed_over |= is_passed_over;
        let needs_hosts = role.has_data() && role.peers.is_empty();
        // An operator who has accepted the loss of the absent hosts need not do so again.
        if is_passed_over || !needs_hosts {
            self.hosts.clear();
        }
        for host in view.candidates.keys() {
            if needs_hosts && self.hosts.len() < HOSTS_MAX {
                self.hosts.insert(host.clone());
            }
        }
        self.term = Some(Term { placement: None, ..term.clone() });
        self.version = version;
        self.token = self.token.max(view.token.or(term.recovery.as_ref().map(|recovery| recovery.token)).unwrap_or(0));
        if (versions.zxid >> 32) - (versions.stamp >> 32) >= RESTORE_EPOCHS {
            return Some(format!("the record of term {} comes from a backup of the ensemble", term.number));
        } else if is_holder {
            self.last_held = Some(term.number);
        }
        None
    }

    /// Whether the role's znodes in `view` describe the same term (one host's period as master) that this host remembers.
    pub(crate) fn is_shown_by(&self, view: &RoleView) -> bool {
        self.term.as_ref().zip(view.term.as_ref()).is_some_and(|(known, term)| known.as_change(None).begins(term))
    }

    /// Builds the data with which this host restores a lost `term` znode, which names the master. The in-sync standbys become awaited
    /// hosts, because a lost later term may have left them behind.
    pub(crate) fn recovered(&self) -> Option<Term> {
        let mut term = Term { is_active: false, is_released: false, is_final: false, successor: None, ..self.term.clone()? };
        let recovery = term.recovery.get_or_insert(Recovery { version: self.version, ..Recovery::default() });
        recovery.token = self.token;
        recovery.awaited.extend(std::mem::take(&mut term.in_step).into_keys().chain([term.host.clone()]));
        recovery.awaited.extend(self.hosts.iter().cloned());
        Some(term)
    }

    /// Whether anything has changed other than the master's replication position and the znode version, which change constantly.
    pub(crate) fn differs(&self, old: &Self) -> bool {
        let outline = |known: &Self| Self {
            term: known.term.clone().map(|term| Term { position: term.start.clone(), ..term }),
            version: 0,
            ..known.clone()
        };
        outline(self) != outline(old)
    }
}
