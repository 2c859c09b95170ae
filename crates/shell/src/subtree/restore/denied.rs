//! Removes the writes that ACLs deny from the plan of an undo, so that one inaccessible znode does not block the others.
//!
//! Every znode is still created with its original ACL. A later undo with more permissions can therefore add what was left out.

use std::collections::{BTreeMap, BTreeSet};

use paddock_client::session::Session;
use paddock_proto::error_code::ErrorCode;

use super::plan::{Plan, Write};
use super::trial::Need;
use crate::subtree::acl_text;
use crate::subtree::record::parent;
use crate::subtree::target::TRIAL_PATH;
use crate::subtree::walk::full_path;

/// What an undo has no permission to restore.
#[derive(Debug, Default)]
pub struct DeniedWrites {
    /// The znodes that stay missing.
    pub znodes: BTreeSet<String>,
    /// The znodes whose sequence counters stay too low.
    pub counters: BTreeSet<String>,
    /// The znodes whose ACLs deny these writes.
    pub guards: BTreeSet<String>,
}

/// Asks the server for permissions, once for each distinct ACL.
struct PermissionCheck<'a> {
    plan: &'a Plan,
    session: &'a mut Session,
    /// A free path that this session may create, at which the ACLs of missing znodes are tested.
    place: Option<String>,
    answers: BTreeMap<(Vec<String>, Need), bool>,
}

impl PermissionCheck<'_> {
    fn allows(&mut self, guard: &str, need: Need) -> Result<bool, String> {
        let present = self.plan.present.get(guard);
        let acl = present.map_or_else(|| &self.plan.past[guard].acl, |znode| &znode.acl);
        // Two ACLs that the server hides or masks may differ although they look the same.
        let is_hidden = acl.is_empty() || acl.iter().any(acl_text::is_masked);
        let key = (if is_hidden { vec![guard.to_owned()] } else { acl.iter().map(acl_text::entry).collect() }, need);
        if let Some(answer) = self.answers.get(&key) {
            return Ok(*answer);
        }
        let refusal = if present.is_some() {
            self.plan.try_present(self.session, guard, guard, need)?
        } else {
            let place = self.place.as_deref().expect("a missing znode is checked only after an existing ancestor has allowed a create");
            self.plan.try_past(self.session, place, guard, need)?
        };
        // `try_out` reports any other refusal.
        let is_allowed = refusal != Some(ErrorCode::NO_AUTH);
        if is_allowed {
            self.place.get_or_insert_with(|| full_path(guard, TRIAL_PATH));
        }
        self.answers.insert(key, is_allowed);
        Ok(is_allowed)
    }
}

impl Plan {
    /// Removes and returns the writes that this session has no permission for. The plan must come from [`super::Deleted::plan`].
    ///
    /// # Errors
    /// When the connection breaks.
    pub fn remove_denied(&mut self, session: &mut Session) -> Result<DeniedWrites, String> {
        let mut check = PermissionCheck { plan: self, session, place: None, answers: BTreeMap::new() };
        let mut denied = DeniedWrites::default();
        let mut allowed = Vec::new();
        let mut counts = self.counts;
        for (path, write) in &self.writes {
            let (guard, need) = match write {
                Write::Fill(_) => (path.as_str(), Need::CreateAndDelete),
                _ => (parent(path).unwrap_or("/"), Need::Create),
            };
            // Parents precede their children, so a denial extends to all descendants.
            let is_reachable = !denied.znodes.contains(guard);
            if is_reachable && check.allows(guard, need)? {
                allowed.push((path.clone(), *write));
                continue;
            }
            denied.guards.extend(is_reachable.then(|| guard.to_owned()));
            if let Write::Fill(count) = write {
                counts.fillers -= u64::from(*count);
                denied.counters.extend(is_reachable.then(|| path.clone()));
            } else {
                counts.created -= 1;
                denied.znodes.insert(path.clone());
            }
        }
        self.writes = allowed;
        self.counts = counts;
        Ok(denied)
    }
}
