//! Computes and describes the writes that return a subtree to an earlier state.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufWriter};
use std::path::Path;

use paddock_client::session::Session;
use paddock_console::value_diff;
use paddock_proto::records::data::{Acl, Stat};

use super::PastZnode;
use crate::output::printable;
use crate::subtree::acl_text;
use crate::subtree::counters::UnimpliedCounters;
use crate::subtree::json_writer::JsonWriter;
use crate::subtree::overwrite::{WriteOrder, is_authenticated};
use crate::subtree::record::{ZnodeRecord, parent};
use crate::subtree::walk::{Extent, Walk, WalkStep, Znode, full_path};

/// The maximum number of creates used to raise sequence counters.
const FILLERS_MAX: u64 = 10_000_000;
/// Digits at the end of a sequential name.
const SEQUENCE_DIGITS: usize = 10;

/// What a restore may do.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Whether to delete znodes that did not exist in the earlier state.
    pub prunes: bool,
    /// Whether to raise sequence counters to their earlier values.
    pub raises_counters: bool,
}

/// A write to the znode at a path below the root.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Write {
    Delete,
    /// Sets the temporary ACL under which the data is replaced.
    Restrict,
    SetAcl,
    SetData,
    Create,
    /// Raises the sequence counter by creating and deleting a child this many times. The protocol has no other way to set the counter.
    Fill(u32),
}

/// The number of znodes for each outcome of a restore.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct RestoreCounts {
    /// Missing znodes that are created.
    pub created: u64,
    /// Znodes whose data or ACL is restored.
    pub changed: u64,
    /// Newer znodes that are deleted.
    pub deleted: u64,
    /// Newer znodes that are kept.
    pub kept: u64,
    /// Znodes that already match the earlier state.
    pub unchanged: u64,
    /// Children that are created and deleted to raise counters.
    pub fillers: u64,
}

/// The difference between the current and the earlier state of a subtree. Paths are relative to the subtree, whose root is "/".
pub struct Plan {
    pub(super) base: String,
    pub(super) past: BTreeMap<String, PastZnode>,
    pub(super) present: BTreeMap<String, Znode>,
    pub(super) writes: Vec<(String, Write)>,
    pub(super) temporary_acls: BTreeMap<String, Vec<Acl<'static>>>,
    /// A summary of the planned writes.
    pub counts: RestoreCounts,
}

fn is_ephemeral(znode: &Znode) -> bool {
    znode.stat.ephemeral_owner != 0
}

/// The number of the next sequential child. The visible cversion counts creates and deletes.
pub(in crate::subtree) fn counter_of(stat: &Stat) -> u32 {
    stat.cversion.wrapping_add(stat.num_children) as u32 / 2
}

fn is_sequential(path: &str) -> bool {
    path.bytes().rev().take_while(u8::is_ascii_digit).count() >= SEQUENCE_DIGITS
}

/// The number at the end of a sequential name, if a server's counter can exceed that number.
pub(in crate::subtree) fn sequence_number(path: &str) -> Option<u32> {
    let digits = is_sequential(path).then(|| &path[path.len() - SEQUENCE_DIGITS..])?;
    digits.parse().ok().filter(|number| *number < i32::MAX.unsigned_abs())
}

fn read(session: &mut Session, base: &str) -> Result<BTreeMap<String, Znode>, String> {
    let mut walk = Walk::new(base, Extent { data: true, acl: true, without_system: true, ..Extent::default() });
    let mut present = BTreeMap::new();
    session.sync(base).map_err(|error| error.to_string())?;
    while let Some(step) = walk.next(session).map_err(|error| error.to_string())? {
        match step {
            WalkStep::Znode(znode) => present.insert(znode.path.clone(), znode),
            WalkStep::Refused { path, code } => {
                return Err(format!("cannot read {}: {code}; give credentials with --auth", full_path(base, &path)));
            }
        };
    }
    Ok(present)
}

impl Plan {
    /// Compares the subtree at the full path `base` with `past`, which has no ephemerals.
    ///
    /// # Errors
    /// When the subtree cannot be read or restored.
    pub fn new(session: &mut Session, base: &str, past: BTreeMap<String, PastZnode>, options: Options) -> Result<Self, String> {
        let present = read(session, base)?;
        let changes_acl = |(path, znode): (&String, &Znode)| past.get(path).is_some_and(|past| !acl_text::is_same(&znode.acl, &past.acl));
        let is_authenticated = present.iter().any(changes_acl) && is_authenticated(session).map_err(|error| error.to_string())?;
        Self::between(base, past, present, options, is_authenticated)
    }

    fn between(
        base: &str,
        past: BTreeMap<String, PastZnode>,
        present: BTreeMap<String, Znode>,
        options: Options,
        is_authenticated: bool,
    ) -> Result<Self, String> {
        let mut plan = Self {
            base: base.to_owned(),
            past,
            present,
            writes: Vec::new(),
            temporary_acls: BTreeMap::new(),
            counts: RestoreCounts::default(),
        };
        plan.add_deletes(options.prunes);
        plan.add_restores(options, is_authenticated)?;
        plan.check_fillers().map(|()| plan)
    }

    pub(super) fn check_fillers(&self) -> Result<(), String> {
        if self.counts.fillers <= FILLERS_MAX {
            return Ok(());
        }
        Err(format!(
            "{} creates are needed to restore the counters of sequential znodes, and {FILLERS_MAX} is the limit. Skip this step with \
             --skip-counters; new sequential znodes may then sort before the restored ones",
            self.counts.fillers
        ))
    }

    /// Plans the deletes, children first. Ephemeral znodes belong to running clients, so they and their ancestors are kept.
    fn add_deletes(&mut self, prunes: bool) {
        let mut staying = BTreeSet::new();
        for (path, znode) in self.present.iter().rev().filter(|(path, _)| !self.past.contains_key(*path)) {
            if is_ephemeral(znode) || !prunes || staying.contains(path.as_str()) {
                staying.extend(parent(path));
                self.counts.kept += u64::from(!is_ephemeral(znode));
            } else {
                self.writes.push((path.clone(), Write::Delete));
                self.counts.deleted += 1;
            }
        }
    }

    /// Plans the creates and updates, parents first. A sequence counter is raised before the children are created, so that a concurrent
    /// sequential create gets a high number.
    fn add_restores(&mut self, options: Options, is_authenticated: bool) -> Result<(), String> {
        let mut creates = BTreeMap::<&str, i64>::new();
        self.past.keys().filter(|path| !self.present.contains_key(*path)).filter_map(|path| parent(path)).for_each(|parent| {
            *creates.entry(parent).or_default() += 1;
        });
        for (path, past) in &self.past {
            let present = self.present.get(path);
            let full = || full_path(&self.base, path);
            let writes = match present {
                None => vec![Write::Create],
                Some(present) if is_ephemeral(present) => {
                    return Err(format!("{} is an ephemeral znode now: stop the client that owns it, or restore with --into", full()));
                }
                Some(present) if acl_text::is_same(&present.acl, &past.acl) => {
                    Vec::from_iter((present.data != past.data).then_some(Write::SetData))
                }
                Some(present) if present.data == past.data => vec![Write::SetAcl],
                Some(present) => match WriteOrder::choose(&full(), &present.acl, &past.acl, is_authenticated)? {
                    WriteOrder::Through(acl) => {
                        self.temporary_acls.insert(path.clone(), acl);
                        vec![Write::Restrict, Write::SetData, Write::SetAcl]
                    }
                    WriteOrder::DataFirst => vec![Write::SetData, Write::SetAcl],
                    WriteOrder::AclFirst => vec![Write::SetAcl, Write::SetData],
                },
            };
            let is_other = present.is_some_and(|present| present.stat.ctime != past.created_ms && present.data != past.data);
            if is_other && is_sequential(path) && !options.prunes {
                let advice = "Restore to another path with --into and add the old znodes again, or use --prune, which overwrites \
                              the new znodes and deletes all persistent znodes that are not in the restored state";
                return Err(format!("{} is a new sequential znode that reuses the name of an old one. {advice}", full()));
            }
            *match writes[..] {
                [] => &mut self.counts.unchanged,
                [Write::Create] => &mut self.counts.created,
                _ => &mut self.counts.changed,
            } += 1;
            self.writes.extend(writes.into_iter().map(|write| (path.clone(), write)));
            let counter = present.map_or(0, |znode| counter_of(&znode.stat));
            let missing = i64::from(past.counter) - i64::from(counter) - creates.get(path.as_str()).unwrap_or(&0);
            if options.raises_counters && missing > 0 {
                self.writes.push((path.clone(), Write::Fill(missing as u32)));
                self.counts.fillers += missing as u64;
            }
        }
        Ok(())
    }

    /// Whether there is nothing to write.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Whether the plan overwrites or deletes any existing znode.
    #[must_use]
    pub fn replaces(&self) -> bool {
        self.counts.changed + self.counts.deleted > 0
    }

    /// The full path and the operation name of each write.
    pub fn writes(&self) -> impl Iterator<Item = (String, &'static str)> {
        self.writes.iter().map(|(path, write)| {
            let word = match write {
                Write::Delete => "delete",
                Write::Restrict | Write::SetAcl => "setAcl",
                Write::SetData => "set",
                Write::Create => "create",
                Write::Fill(_) => "counter",
            };
            (full_path(&self.base, path), word)
        })
    }

    /// Describes the plan in readable lines, with at most `limit` writes of each kind.
    #[must_use]
    pub fn describe(&self, limit: usize) -> Vec<String> {
        let mut lines = Vec::new();
        let mut seen = BTreeMap::<_, usize>::new();
        for ((path, write), (full, word)) in self.writes.iter().zip(self.writes()) {
            let count = seen.entry(word).or_default();
            *count += 1;
            if *count > limit {
                continue;
            }
            let acl = |sign, acl| format!("{sign} {}", printable(acl_text::list(acl).as_bytes()));
            let details = match write {
                Write::SetData => value_diff::lines(self.present[path].data.as_deref(), self.past[path].data.as_deref()),
                Write::Restrict => vec!["temporarily only the permissions of both ACLs, and all for this session".to_owned()],
                Write::SetAcl => vec![acl('-', &self.present[path].acl), acl('+', &self.past[path].acl)],
                Write::Fill(count) => {
                    vec![format!("up to {}, by creating and deleting {count} temporary children", self.past[path].counter)]
                }
                Write::Create | Write::Delete => Vec::new(),
            };
            lines.push(format!("{word:7} {}", printable(full.as_bytes())));
            lines.extend(details.iter().map(|detail| format!("          {detail}")));
        }
        lines.extend(seen.iter().filter(|(_, count)| **count > limit).map(|(word, count)| format!("{word:7} and {} more", count - limit)));
        lines
    }

    /// Saves the current subtree to a new file in the format of `import`. Only the owner can read the file.
    ///
    /// # Errors
    /// When the file exists, or cannot be written.
    pub fn save(&self, path: &Path) -> io::Result<()> {
        let mut file = paddock_console::new_file::NewFile::beside(path, 0o600)?;
        let mut json = JsonWriter::new(BufWriter::new(&mut file), &self.base)?;
        let mut counters = UnimpliedCounters::default();
        for (path, znode) in self.present.iter().filter(|(_, znode)| !is_ephemeral(znode)) {
            let mut record = ZnodeRecord::of(znode.clone());
            // Use the earlier ACL if it matches, because the server masks password hashes for clients without admin permission.
            if let Some(past) = self.past.get(path).filter(|past| acl_text::is_same(&znode.acl, &past.acl)) {
                record.acl = past.acl.clone();
            }
            json.add(&record)?;
            counters.add(path, counter_of(&znode.stat));
        }
        drop(json.finish(&counters.finish())?);
        file.add(path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subtree::record::{ZnodeKind, open_acl};

    const PLAIN: Options = Options { prunes: false, raises_counters: true };

    fn plan(past: &[(&str, &str, i32)], present: &[(&str, &str, Stat)], options: Options) -> Result<Vec<(String, Write)>, String> {
        let past = past.iter().map(|&(path, data, counter)| {
            (path.to_owned(), PastZnode { data: Some(data.into()), acl: open_acl(), kind: ZnodeKind::Persistent, counter, created_ms: 0 })
        });
        let present = present.iter().map(|(path, data, stat)| {
            let znode = Znode { path: (*path).to_owned(), stat: *stat, data: Some((*data).into()), acl: open_acl(), is_last: false };
            (znode.path.clone(), znode)
        });
        Plan::between("/app", past.collect(), present.collect(), options, true).map(|plan| plan.writes)
    }

    fn writes(list: &[(&str, Write)]) -> Result<Vec<(String, Write)>, String> {
        Ok(list.iter().map(|&(path, write)| (path.to_owned(), write)).collect())
    }

    #[test]
    fn a_sequence_counter_is_restored_to_its_earlier_value() {
        let past = [("/", "", 10), ("/q-0000000009", "job", 0)];
        assert_eq!(plan(&past, &[], PLAIN), writes(&[("/", Write::Create), ("/", Write::Fill(9)), ("/q-0000000009", Write::Create)]));
        let used = [("/", "", Stat { cversion: 8, ..Stat::default() })];
        assert_eq!(plan(&past, &used, PLAIN), writes(&[("/", Write::Fill(5)), ("/q-0000000009", Write::Create)]));
        assert_eq!(plan(&past, &used, Options { raises_counters: false, ..PLAIN }), writes(&[("/q-0000000009", Write::Create)]));
        assert!(plan(&[("/", "", i32::MAX)], &[], PLAIN).is_err_and(|why| why.contains("--skip-counters")));
    }

    #[test]
    fn newer_znodes_are_deleted_only_with_prune_and_never_above_an_ephemeral() {
        let (plain, ephemeral) = (Stat::default, Stat { ephemeral_owner: 7, ..Stat::default() });
        let present = [("/", "new", plain()), ("/a", "", plain()), ("/a/b", "", plain()), ("/l", "", plain()), ("/l/e", "", ephemeral)];
        assert_eq!(plan(&[("/", "old", 0)], &present, PLAIN), writes(&[("/", Write::SetData)]));
        let pruned = plan(&[("/", "old", 0)], &present, Options { prunes: true, ..PLAIN });
        assert_eq!(pruned, writes(&[("/a/b", Write::Delete), ("/a", Write::Delete), ("/", Write::SetData)]));
        assert!(
            plan(&[("/", "", 0), ("/l", "", 0), ("/l/e", "", 0)], &present, PLAIN)
                .is_err_and(|why| why.contains("/app/l/e is an ephemeral"))
        );
    }

    #[test]
    fn a_new_item_of_a_queue_is_not_overwritten_by_an_old_one_of_its_name() {
        let past = [("/", "", 0), ("/q-0000000000", "old", 0)];
        let present = |ctime| [("/", "", Stat::default()), ("/q-0000000000", "new", Stat { ctime, ..Stat::default() })];
        assert!(plan(&past, &present(5), PLAIN).is_err_and(|why| why.contains("--into")));
        assert_eq!(plan(&past, &present(0), PLAIN), writes(&[("/q-0000000000", Write::SetData)]));
    }
}
