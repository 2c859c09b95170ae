//! Checks permissions, ACLs, TTLs and sizes before a restore writes anything, by sending requests that are constructed to fail.

use std::collections::BTreeSet;

use paddock_client::session::{ANY_VERSION, Session};
use paddock_proto::error_code::ErrorCode;

use super::plan::{Plan, Write};
use super::write::{Part, filler, request, send};
use crate::subtree::acl_text;
use crate::subtree::record::{ZnodeKind, open_acl, parent};
use crate::subtree::target::{NO_VERSION, TRIAL_PATH, takes_request};
use crate::subtree::walk::full_path;

/// The maximum number of ACL checks. Problems with any further ACLs are detected only during the writes.
const TRIALS_MAX: usize = 2_000;

/// The permission that a write requires from the ACL that controls it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Need {
    /// No permission is needed, but the server must accept the ACL as valid.
    Valid,
    Create,
    CreateAndDelete,
    Delete,
    Write,
    Admin,
}

/// Sends operations whose last one is meant to fail with `expected`. Returns any other error code.
fn attempt(session: &mut Session, parts: &[Part], expected: ErrorCode) -> Result<Option<ErrorCode>, String> {
    let failed = send(session, parts).map_err(|error| error.to_string())?;
    Ok(failed.map(|(_, code)| code).filter(|code| *code != expected))
}

/// Tests `parts` in a multi that first creates a znode for them. The multi ends by creating the same znode again, so it always fails.
fn attempt_at(session: &mut Session, create: &dyn Fn() -> Part, parts: Vec<Part>) -> Result<Option<ErrorCode>, String> {
    attempt(session, &[create()].into_iter().chain(parts).chain([create()]).collect::<Vec<_>>(), ErrorCode::NODE_EXISTS)
}

impl Plan {
    /// Checks that the server would accept the writes, without changing anything.
    ///
    /// # Errors
    /// When a write would fail.
    pub fn try_out(&self, session: &mut Session) -> Result<(), String> {
        let place = self.trial_place(session)?;
        let mut restored_acls = BTreeSet::new();
        let mut tried = BTreeSet::new();
        for (path, write) in &self.writes {
            let above = parent(path).unwrap_or_default();
            let needs = match write {
                Write::Delete => vec![(above, Need::Delete)],
                Write::SetAcl => vec![(path.as_str(), Need::Admin), (path.as_str(), Need::Valid)],
                // The final setACL needs the same permission, and the temporary ACL grants all others.
                Write::Restrict => Vec::new(),
                Write::SetData if self.temporary_acls.contains_key(path) => Vec::new(),
                Write::SetData => vec![(path.as_str(), Need::Write)],
                Write::Create => vec![(path.as_str(), Need::Valid), (above, Need::Create)],
                Write::Fill(_) => vec![(path.as_str(), Need::CreateAndDelete)],
            };
            for (guard, need) in needs.into_iter().filter(|(guard, _)| !guard.is_empty()) {
                let is_past = need == Need::Valid || restored_acls.contains(guard);
                let present = self.present.get(guard).filter(|_| !is_past);
                let acl = present.map_or_else(|| &self.past[guard].acl, |znode| &znode.acl);
                if tried.len() == TRIALS_MAX || !tried.insert((acl_text::list(acl), need)) {
                    continue;
                }
                let refusal = match (present, &place) {
                    (Some(_), _) => self.try_present(session, guard, path, need)?,
                    (None, Some(place)) => self.try_past(session, place, guard, need)?,
                    (None, None) => None,
                };
                refusal.map_or(Ok(()), |code| Err(self.refused(guard, need, code)))?;
            }
            restored_acls.extend((*write == Write::SetAcl).then_some(path.as_str()));
        }
        self.try_ttl(session, place.as_deref())?;
        self.try_size(session)
    }

    /// Returns an unused path at which this session may create a test znode. There may be none if the restore creates nothing.
    fn trial_place(&self, session: &mut Session) -> Result<Option<String>, String> {
        let first = self.writes.iter().find(|(_, write)| *write == Write::Create).map(|(path, _)| path.as_str());
        let place = full_path(&self.base, first.unwrap_or(TRIAL_PATH));
        match attempt_at(session, &|| Part::create(&place, None, &open_acl(), ZnodeKind::Persistent), Vec::new())? {
            None => Ok(Some(place)),
            Some(_) if first != Some("/") => Ok(None),
            Some(ErrorCode::NO_NODE) => {
                Err(format!("{} does not exist: restore that path, or create it first", parent(&place).unwrap_or_default()))
            }
            Some(ErrorCode::NO_AUTH) => Err(format!("this session may not create {place}; give credentials with --auth")),
            Some(code) => Err(format!("cannot create {place}: {code}")),
        }
    }

    /// Tests whether the znode `guard` currently grants `need`. A wrong version makes a safe test, because servers check the ACL first.
    pub(super) fn try_present(&self, session: &mut Session, guard: &str, path: &str, need: Need) -> Result<Option<ErrorCode>, String> {
        let guard = full_path(&self.base, guard);
        let full = full_path(&self.base, path);
        let child = || Part::create(&full_path(&guard, TRIAL_PATH), None, &open_acl(), ZnodeKind::Persistent);
        match need {
            Need::Valid => Ok(None),
            Need::Create => attempt_at(session, &child, Vec::new()),
            Need::CreateAndDelete => attempt_at(session, &child, filler(&guard)),
            Need::Delete => attempt(session, &[Part::delete(&full, NO_VERSION)], ErrorCode::BAD_VERSION),
            Need::Write => attempt(session, &[Part::set(&full, None, NO_VERSION)], ErrorCode::BAD_VERSION),
            Need::Admin => attempt(session, &[Part::set_acl(&full, &self.past[path].acl, NO_VERSION)], ErrorCode::BAD_VERSION),
        }
    }

    /// Tests whether the ACL to be restored on the znode `guard` grants `need`, using a temporary znode with that ACL at the path `place`.
    pub(super) fn try_past(&self, session: &mut Session, place: &str, guard: &str, need: Need) -> Result<Option<ErrorCode>, String> {
        let parts = match need {
            Need::Valid | Need::Delete | Need::Admin => Vec::new(),
            Need::Create => filler(place).into_iter().take(1).collect(),
            Need::CreateAndDelete => filler(place),
            Need::Write => vec![Part::set(place, None, ANY_VERSION)],
        };
        attempt_at(session, &|| Part::create(place, None, &self.past[guard].acl, ZnodeKind::Persistent), parts)
    }

    fn refused(&self, guard: &str, need: Need, code: ErrorCode) -> String {
        let full = full_path(&self.base, guard);
        let what = match need {
            Need::Valid => "recreate the znode with its ACL",
            Need::Create => "restore its children",
            Need::CreateAndDelete => "restore its sequence counter (--skip-counters skips this step)",
            Need::Delete => "delete its newer children",
            Need::Write => "restore its data",
            Need::Admin => "restore its ACL",
        };
        match code {
            ErrorCode::NO_AUTH => {
                format!(
                    "{full}: cannot {what}: its ACL denies this session permission. Give credentials that the ACL allows, or the \
                     super user's, with --auth"
                )
            }
            code => format!("{full}: cannot {what}: {code}"),
        }
    }

    fn try_ttl(&self, session: &mut Session, place: Option<&str>) -> Result<(), String> {
        let has_ttl = |(path, write): &&(String, Write)| *write == Write::Create && matches!(self.past[path].kind, ZnodeKind::Ttl(_));
        let Some(((path, _), place)) = self.writes.iter().find(has_ttl).zip(place) else { return Ok(()) };
        match attempt_at(session, &|| Part::create(place, None, &open_acl(), ZnodeKind::Ttl(1)), Vec::new())? {
            None => Ok(()),
            Some(code) => Err(format!(
                "cannot create the TTL znode {}: {code}; the servers need extendedTypesEnabled=true",
                full_path(&self.base, path)
            )),
        }
    }

    fn try_size(&self, session: &mut Session) -> Result<(), String> {
        let sizes = self.requests().map(|parts| (request(&parts).1.len(), parts[0].path.clone()));
        match sizes.max() {
            Some((bytes, path)) if !takes_request(session, bytes)? => {
                Err(format!("the server rejects the request of {bytes} bytes that begins with {path}; raise jute.maxbuffer"))
            }
            _ => Ok(()),
        }
    }
}
