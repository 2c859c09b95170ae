//! Plans an undo, which recreates the deleted znodes that are still missing and does not overwrite existing znodes.

use std::collections::{BTreeMap, BTreeSet};
use std::slice::from_ref;
use std::sync::Arc;

use jute::{Decode, Reader};
use paddock_client::frames::Reply;
use paddock_client::session::{ANY_VERSION, Session};
use paddock_proto::error_code::ErrorCode;
use paddock_proto::records::client::{ExistsResponse, GetAclResponse, GetDataResponse};
use paddock_proto::records::data::{Acl, Id, Stat};

use super::PastZnode;
use super::plan::{Plan, RestoreCounts, Write, counter_of};
use crate::subtree::acl_text;
use crate::subtree::read_op::ReadOp;
use crate::subtree::record::parent;
use crate::subtree::walk::Znode;

/// The znodes that a deletion removed, keyed by full path.
#[derive(Clone, Debug, Default)]
pub struct Deleted {
    /// The deleted non-ephemeral znodes, and those of their ancestors whose state is known.
    pub znodes: BTreeMap<String, PastZnode>,
    /// The paths in `znodes` that are created only if one of their descendants is created.
    pub on_demand: BTreeSet<String>,
}

/// A znode that exists now.
#[derive(Clone, Debug, Default)]
pub struct PresentZnode {
    /// The znode's stat.
    pub stat: Stat,
    /// Whether it can be read, and has the data that was deleted.
    pub has_past_data: bool,
    /// The znode's ACL, or an empty list if the ACL cannot be read.
    pub acl: Vec<Acl<'static>>,
}

impl PresentZnode {
    /// Whether the ACL is readable and differs from `past`, apart from the order of its entries and from masked password hashes.
    #[must_use]
    pub fn has_other_acl(&self, past: &[Acl<'static>]) -> bool {
        let lacks_any = |list: &[Acl<'static>], entries: &[Acl<'static>]| {
            entries.iter().any(|entry| !list.iter().any(|listed| acl_text::is_same(from_ref(listed), from_ref(entry))))
        };
        !self.acl.is_empty() && (lacks_any(&self.acl, past) || lacks_any(past, &self.acl))
    }
}

/// Why an undo leaves a deleted znode out.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LeftOut {
    /// The znode exists with its original data, for example after an earlier undo.
    IsBack,
    /// The znode exists with different data, or cannot be read.
    Exists,
    /// An ancestor is an ephemeral znode now.
    BelowEphemeral,
}

type LeftPaths = Vec<(String, LeftOut)>;

fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(parent(path), |path| parent(path))
}

/// Sends a read for each path.
fn ask(session: &mut Session, op: ReadOp, paths: &[&str], mut answered: impl FnMut(&str, &Reply<'_>)) -> Result<(), String> {
    let encode = |index: u64, out: &mut Vec<u8>, xid: i32| op.encode(out, xid, paths[index as usize]);
    session.pipeline(paths.len() as u64, encode, |index, reply| answered(paths[index as usize], reply)).map_err(|error| error.to_string())
}

impl Deleted {
    /// The paths whose present state decides the plan.
    #[must_use]
    pub fn paths(&self) -> BTreeSet<&str> {
        let mut last_parent = None;
        let mut paths = Vec::new();
        for path in self.znodes.keys() {
            if std::mem::replace(&mut last_parent, parent(path)) != parent(path) {
                paths.extend(ancestors(path));
            }
            paths.push(path.as_str());
        }
        paths.into_iter().collect()
    }

    /// Reads the znodes in [`Self::paths`] that exist. No permissions are required: an unreadable znode is treated as having different
    /// data.
    ///
    /// # Errors
    /// When the connection breaks.
    pub fn read_present(&self, session: &mut Session) -> Result<BTreeMap<String, PresentZnode>, String> {
        session.sync("/").map_err(|error| error.to_string())?;
        let mut present = BTreeMap::new();
        let paths = Vec::from_iter(self.paths());
        ask(session, ReadOp::Exists, &paths, |path, reply| {
            if reply.err != ErrorCode::NO_NODE {
                // If the stat is unreadable, use a placeholder whose sequence counter is so high that it is never raised.
                let unknown = Stat { cversion: -1, aversion: ANY_VERSION, ..Stat::default() };
                let stat = ExistsResponse::decode(&mut Reader::new(reply.body)).map_or(unknown, |response| response.stat);
                present.insert(path.to_owned(), PresentZnode { stat, ..PresentZnode::default() });
            }
        })?;
        let found: Vec<_> = paths.into_iter().filter(|path| present.contains_key(*path)).collect();
        ask(session, ReadOp::Data, &found, |path, reply| {
            let response = GetDataResponse::decode(&mut Reader::new(reply.body)).ok().zip(self.znodes.get(path));
            let is_same = response.is_some_and(|(response, past)| response.data.as_deref() == past.data.as_deref());
            present.entry(path.to_owned()).or_default().has_past_data = is_same;
        })?;
        ask(session, ReadOp::Acl, &found, |path, reply| {
            let entries = GetAclResponse::decode(&mut Reader::new(reply.body)).ok().and_then(|response| response.acl).unwrap_or_default();
            let owned = |text: Option<std::borrow::Cow<'_, str>>| text.map(|text| text.into_owned().into());
            let acl = entries.into_iter().map(|Acl { perms, id }| Acl { perms, id: Id { scheme: owned(id.scheme), id: owned(id.id) } });
            present.entry(path.to_owned()).or_default().acl = acl.collect();
        })?;
        Ok(present)
    }

    /// The paths to create, and the znodes that are left out.
    fn choose(&self, present: &BTreeMap<String, PresentZnode>) -> Result<(BTreeSet<&str>, LeftPaths), String> {
        let mut missing = Vec::new();
        let mut left = Vec::new();
        // The parent of the last missing znode. Its further children need no look at their ancestors.
        let mut examined: Option<&str> = None;
        for path in self.znodes.keys().filter(|path| !self.on_demand.contains(*path)) {
            match present.get(path) {
                Some(znode) if znode.has_past_data && znode.stat.ephemeral_owner == 0 => left.push((path.clone(), LeftOut::IsBack)),
                Some(_) => left.push((path.clone(), LeftOut::Exists)),
                None if examined.is_some() && examined == parent(path) => missing.push(path.as_str()),
                None if ancestors(path).filter_map(|above| present.get(above)).any(|above| above.stat.ephemeral_owner != 0) => {
                    left.push((path.clone(), LeftOut::BelowEphemeral));
                }
                None => {
                    examined = parent(path);
                    missing.extend(ancestors(path).take_while(|above| !present.contains_key(*above)).chain([path.as_str()]));
                }
            }
        }
        let missing = BTreeSet::from_iter(missing);
        match missing.iter().find(|path| !self.znodes.contains_key(**path)) {
            Some(path) => Err(format!("{path} does not exist, and is not in the history: create it first")),
            None => Ok((missing, left)),
        }
    }

    /// Plans the writes that recreate the znodes missing from `present`. Also returns the znodes that are skipped.
    ///
    /// # Errors
    /// When a missing ancestor is not in the history, or raising the sequence counters would need too many creates.
    pub fn plan(&self, present: BTreeMap<String, PresentZnode>, raises_counters: bool) -> Result<(Plan, LeftPaths), String> {
        let (missing, left) = self.choose(&present)?;
        let mut creates = BTreeMap::<&str, i64>::new();
        missing.iter().filter_map(|path| parent(path)).for_each(|parent| *creates.entry(parent).or_default() += 1);
        let mut writes = Vec::new();
        let mut counts = RestoreCounts { created: missing.len() as u64, ..RestoreCounts::default() };
        for (path, past) in &self.znodes {
            let children = creates.get(path.as_str());
            let counter = match present.get(path) {
                None if missing.contains(path.as_str()) => {
                    writes.push((path.clone(), Write::Create));
                    0
                }
                // A znode that a client or an interrupted undo has recreated must not issue its old sequence numbers again.
                Some(znode) if znode.stat.ephemeral_owner == 0 => counter_of(&znode.stat),
                _ => continue,
            };
            let lacking = i64::from(past.counter) - i64::from(counter) - children.unwrap_or(&0);
            if raises_counters && lacking > 0 {
                writes.push((path.clone(), Write::Fill(lacking as u32)));
                counts.fillers += lacking as u64;
            }
        }
        let znode = |(path, PresentZnode { stat, acl, .. }): (String, PresentZnode)| {
            (path.clone(), Znode { path, stat, data: None, acl: Arc::from(acl), is_last: false })
        };
        let past = self.znodes.clone();
        let present = present.into_iter().map(znode).collect();
        let plan = Plan { base: "/".to_owned(), past, present, writes, temporary_acls: BTreeMap::new(), counts };
        plan.check_fillers().map(|()| (plan, left))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subtree::record::{ZnodeKind, open_acl};

    #[test]
    fn a_znode_is_recreated_only_if_it_is_missing_below_a_persistent_parent() {
        let past = PastZnode { data: None, acl: open_acl(), kind: ZnodeKind::Persistent, counter: 0, created_ms: 0 };
        let deleted = Deleted { znodes: [("/a/b".to_owned(), past)].into(), ..Deleted::default() };
        let plan = |owners: &[i64]| {
            let znode = |&ephemeral_owner: &i64| PresentZnode { stat: Stat { ephemeral_owner, ..Stat::default() }, ..Default::default() };
            let present = ["/", "/a", "/a/b"].map(str::to_owned).into_iter().zip(owners.iter().map(znode)).collect();
            deleted.plan(present, true).map(|(plan, left)| (plan.writes.len(), left.first().map(|(_, why)| *why)))
        };
        assert!(plan(&[0]).is_err_and(|why| why.starts_with("/a does not exist")));
        assert_eq!(plan(&[0, 0]), Ok((1, None)));
        assert_eq!(plan(&[0, 7]), Ok((0, Some(LeftOut::BelowEphemeral))));
        assert_eq!(plan(&[0, 0, 0]), Ok((0, Some(LeftOut::Exists))));
    }
}
