//! Tells a reader of the roles whether a holder's lease has expired. Such a holder cannot publish its demotion, so its znodes still
//! describe it as active. Wall clocks alone must never decide, because the reader's and the servers' may differ.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;

use crate::records::lease::Lease;
use crate::records::view::{RoleView, View};
use crate::session::reader::{Reader, SessionError, Versions, Znodes};
use crate::system::clock::Moment;

/// The longest wait for an overdue renewal.
const OVERDUE_WAIT_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy)]
struct Sighting {
    zxid: i64,
    expires_at: Moment,
    is_overdue: bool,
}

/// The last renewal of each role.
#[derive(Default)]
pub struct Renewals {
    last: BTreeMap<String, Sighting>,
    uses_age: bool,
}

impl Renewals {
    /// For a command that cannot watch for a whole lease. If its first read finds a renewal that looks too old, the holder gets only the
    /// time for two more renewals.
    #[must_use]
    pub fn for_command() -> Self {
        Self { last: BTreeMap::new(), uses_age: true }
    }

    /// Whether the roles must be read again to learn if an overdue holder is active.
    #[must_use]
    pub fn is_undecided(&self) -> bool {
        self.last.values().any(|renewal| renewal.is_overdue)
    }

    /// Returns the roles and hosts under `root` in the format of `paddock agent status --json`. Roles with a custom `path` are not
    /// included.
    pub fn overview(&mut self, znodes: &mut dyn Znodes, root: &str) -> Result<Value, SessionError> {
        let began = Moment::now();
        let mut reader = Reader::default();
        let roles = self.apply(reader.roles(znodes, root, &BTreeMap::new())?, began);
        Ok(View { roles, hosts: reader.hosts(znodes, root)?, ..View::default() }.json(&reader.whole_roster(znodes, root)?))
    }

    /// Marks the holders whose lease has expired. `roles` must include every renewal that was committed before `synced`.
    pub(crate) fn apply(&mut self, roles: BTreeMap<String, (RoleView, Versions)>, synced: Moment) -> BTreeMap<String, RoleView> {
        let now = Moment::now();
        let known = std::mem::take(&mut self.last);
        let uses_age = std::mem::take(&mut self.uses_age);
        let mut views = BTreeMap::new();
        for (name, (mut role, versions)) in roles {
            if let Some(timeout) = role.active().filter(|_| versions.has_record).map(|term| term.timeout) {
                let is_overdue = uses_age && now.unix_ms().saturating_sub(versions.renewed_ms) >= (timeout / 2).as_millis() as i64;
                // The holder sent its renewal before this reader first saw it.
                let expires_at = if is_overdue { now + OVERDUE_WAIT_MAX.min(timeout / 3) } else { Lease { sent: now, timeout }.off_at() };
                let new = Sighting { zxid: versions.stamp, expires_at, is_overdue };
                let mut renewal = known.get(&name).copied().filter(|old| old.zxid == new.zxid).unwrap_or(new);
                if synced >= renewal.expires_at {
                    renewal.is_overdue = false;
                    role.expire_holder();
                }
                self.last.insert(name.clone(), renewal);
            }
            views.insert(name, role);
        }
        views
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::Term;

    #[test]
    fn a_holder_that_looks_overdue_stays_active_only_if_it_renews() {
        let term = Term { is_active: true, timeout: Duration::from_secs(600), ..Term::default() };
        let role = RoleView { term: Some(term), token: Some(1), ..RoleView::default() };
        let read = |stamp| [("db".to_owned(), (role.clone(), Versions { has_record: true, stamp, ..Versions::default() }))].into();
        for (stamp, is_active) in [(1, false), (2, true)] {
            let mut renewals = Renewals::for_command();
            renewals.apply(read(1), Moment::now());
            assert!(renewals.is_undecided());
            assert_eq!(renewals.apply(read(stamp), Moment::now() + OVERDUE_WAIT_MAX)["db"].active().is_some(), is_active);
            assert!(!renewals.is_undecided());
        }
    }
}
