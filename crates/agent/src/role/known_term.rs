//! The newest term that a host has seen, and what follows when the ensemble shows an older one or none.
//!
//! That happens after a restore, a wipe or a deletion. The host then writes its own record back, marked as a [`Recovery`]. A host that
//! knows a newer one replaces it in turn, so the newest wins. `succession` decides who may begin the next term.

use serde::{Deserialize, Serialize};

use crate::config::role::Role;
use crate::records::names::Address;
use crate::records::view::RoleView;
use crate::records::{CHANGES_MAX, Cause, Recovery, Term, json};
use crate::session::reader::Versions;

/// `paddock restore` goes on at least this many epochs later. That shows a restore also to a host that has missed all later terms.
pub(super) const RESTORE_EPOCHS: i64 = 100;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KnownTerm {
    #[serde(deserialize_with = "json::optional_record")]
    term: Option<Term>,
    /// The version of its znode.
    version: i32,
    /// The greatest fencing token.
    pub token: i64,
    /// The last term that this host has held.
    pub last_held: Option<u64>,
    /// Whether a term has begun without regard to what this host knew. Its data may then be the better copy.
    #[serde(rename = "passed_over")]
    pub is_passed_over: bool,
}

/// Whether an address is that of a host in another pair, as far as `peers` tells.
pub(super) fn is_stranger(role: &Role, address: Option<&Address>) -> bool {
    address.is_some_and(|address| !role.peers.is_empty() && !role.peers.iter().chain(&role.address).any(|known| known == address))
}

/// Orders the records of a role, across ensembles.
fn rank(term: &Term, version: i32) -> (u64, u64, i32, bool) {
    (term.number, term.since_ms, term.recovery.as_ref().map_or(version, |recovery| recovery.version), term.recovery.is_some())
}

/// Whether the terms up to `new` have followed from `old`, without an operator's choice after a recovery.
fn follows_from(new: &Term, old: Option<&Term>) -> bool {
    let number = old.map_or(0, |old| old.number);
    if new.changes.iter().any(|change| change.term > number && change.cause == Some(Cause::RecoveryWithLoss)) {
        return false;
    }
    let Some(old) = old else { return true };
    // An agent of version 0.2.0 drops the list, and does not compare the hosts after a recovery.
    let was_dropped = new.changes.len() < CHANGES_MAX && new.changes.first().is_none_or(|first| first.term > number);
    new.as_change(None).begins(old)
        || new.changes.iter().any(|change| change.begins(old))
        || (was_dropped && new.number > number && old.recovery.is_none())
}

impl KnownTerm {
    /// Takes a read whose record and version belong together. Gives what the ensemble has lost, if it has.
    pub fn learn(&mut self, role: &Role, view: &RoleView, versions: Versions, is_holder: bool) -> Option<String> {
        let known = self.term.as_ref();
        let (Some(term), Some(version)) = (&view.term, versions.term) else {
            return known.map(|known| format!("the ensemble has lost the record of term {}", known.number));
        };
        // What this host saw of another pair, while it had the wrong servers, must not unseat its own master.
        let counts = |known: &Term| !is_stranger(role, known.address.as_ref()) || is_stranger(role, term.address.as_ref());
        if let Some(known) = known.filter(|known| rank(term, version) < rank(known, self.version) && counts(known)) {
            return Some(format!("the ensemble has an older record, of term {}, than this host, of term {}", term.number, known.number));
        }
        self.is_passed_over |= !follows_from(term, known);
        self.term = Some(term.clone());
        self.version = version;
        self.token = self.token.max(view.token.or(term.recovery.as_ref().map(|recovery| recovery.token)).unwrap_or(0));
        if (versions.zxid >> 32) - (versions.stamp >> 32) >= RESTORE_EPOCHS {
            return Some(format!("the record of term {} comes from a backup of the ensemble", term.number));
        } else if is_holder {
            self.last_held = Some(term.number);
        }
        None
    }

    /// Whether a view shows the known term.
    pub fn is_shown_by(&self, view: &RoleView) -> bool {
        self.term.as_ref().zip(view.term.as_ref()).is_some_and(|(known, term)| known.as_change(None).begins(term))
    }

    /// The record to write back. It lists no standby as in step, so an agent of version 0.2.0 succeeds only itself.
    pub fn recovered(&self) -> Option<Term> {
        let mut term = Term { is_active: false, is_released: false, is_final: false, successor: None, ..self.term.clone()? };
        let recovery = term.recovery.get_or_insert(Recovery { version: self.version, ..Recovery::default() });
        recovery.token = self.token;
        recovery.awaited.extend(std::mem::take(&mut term.in_step).into_keys().chain([term.host.clone()]));
        Some(term)
    }

    /// Whether more differs than position and version, which change all the time.
    pub fn differs(&self, old: &Self) -> bool {
        let outline = |known: &Self| Self {
            term: known.term.clone().map(|term| Term { position: term.start.clone(), ..term }),
            version: 0,
            ..known.clone()
        };
        outline(self) != outline(old)
    }
}
