//! Describes the difference between snapshots as the JSON lines of `paddock watch`.

use foldhash::HashMap;
use paddock_console::characters::json_escaped;
use paddock_console::notation::ZnodeData;
use serde::Serialize;

use crate::snapshot::{Content, Entries, Entry, Part, Replaced};

#[derive(Serialize)]
struct ReportLine<'a> {
    changes: Vec<ReportedChange<'a>>,
    event: &'static str,
}

#[derive(Default, Serialize)]
struct ReportedChange<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    children: Option<&'a [String]>,
    #[serde(flatten)]
    data: Option<ZnodeData>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mzxid: Option<i64>,
    path: &'a str,
    #[serde(rename = "type")]
    kind: &'static str,
}

/// The changes that have not been reported successfully yet.
#[derive(Default)]
pub struct PendingChanges {
    is_recursive: bool,
    is_initial_accepted: bool,
    /// The paths that have changed since the last successful report, and whether each existed at that time. The program may have applied a
    /// part of a failed report, so a path stays here even if its change is undone.
    pending: HashMap<String, bool>,
}

fn existing(entry: Option<&Entry>) -> Option<&Content> {
    entry?.as_ref().ok()?.as_deref()
}

impl PendingChanges {
    /// A recursive report has no child lists, because it names each child itself.
    #[must_use]
    pub fn new(is_recursive: bool) -> Self {
        Self { is_recursive, ..Self::default() }
    }

    /// Notes an update of the snapshot. Returns whether it must be reported.
    ///
    /// # Errors
    /// When a changed znode cannot be read.
    pub fn note(&mut self, entries: &Entries, replaced: Replaced) -> Result<bool, String> {
        entries.require_readable(replaced.iter().map(|(key, _)| key))?;
        let mut has_changed = false;
        for (key, old) in replaced.into_iter().filter(|((_, part), _)| *part == Part::Data || !self.is_recursive) {
            let old = existing(old.as_ref());
            let new = existing(entries.get(&key));
            let is_different = match key.1 {
                Part::Data => old != new,
                Part::Names => old.zip(new).is_some_and(|(old, new)| old.names != new.names),
            };
            if is_different {
                self.pending.entry(key.0).or_insert(old.is_some());
                has_changed = true;
            }
        }
        Ok(has_changed)
    }

    /// Lists deleted znodes first, with children before their parents, and then the others, with parents before their children.
    #[must_use]
    pub fn line(&self, entries: &Entries) -> String {
        let mut changes = Vec::new();
        let mut written = Vec::new();
        let mut pending = Vec::from_iter(&self.pending);
        pending.sort_unstable();
        for (path, has_existed) in pending {
            let Some(content) = existing(entries.get(&(path.clone(), Part::Data))) else {
                changes.push(ReportedChange { path, kind: "deleted", ..ReportedChange::default() });
                continue;
            };
            let list = if self.is_recursive { None } else { existing(entries.get(&(path.clone(), Part::Names))) };
            written.push(ReportedChange {
                children: list.map(|list| list.names.as_slice()),
                data: Some(ZnodeData::of(Some(&content.data))),
                mzxid: Some(content.zxid),
                path,
                kind: if *has_existed { "changed" } else { "created" },
            });
        }
        changes.reverse();
        changes.append(&mut written);
        let line = ReportLine { changes, event: if self.is_initial_accepted { "changed" } else { "initial" } };
        json_escaped(&serde_json::to_string(&line).expect("has only text keys"), false) + "\n"
    }

    /// Records that the last line has been delivered.
    pub fn accept(&mut self) {
        self.is_initial_accepted = true;
        // Clearing would keep the capacity of the largest report, through which every later report would iterate.
        self.pending = HashMap::default();
    }
}
