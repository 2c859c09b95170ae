//! The inventory of a data directory: which files it may hold, and how startup, restores and repairs treat each of them.
//!
//! Code that classifies the entries of a data directory asks a [`Treatment`] instead of keeping a list, so that a new file needs one row in
//! `table.rs`. A treatment matches by name only, because an operator may give several settings the same directory.

mod table;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use table::TABLE;
pub(crate) use table::*;

/// A file, a directory, or a pattern for several of them.
#[cfg_attr(not(test), expect(dead_code, reason = "only the generator of the manual's table reads some fields"))]
struct InventoryRow {
    pattern: &'static str,
    locations: &'static [Location],
    lifetime: Lifetime,
    treatments: &'static [Treatment],
    /// What corrupt content means, or nothing if no decision about data depends on the content.
    if_corrupt: &'static str,
    purpose: &'static str,
}

/// The directory that holds an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Location {
    DataDir,
    LogDir,
    /// `version-2` in `dataDir`.
    Snapshots,
    /// `version-2` in `dataLogDir`.
    Logs,
    Store,
    /// `version-2.damaged` or `damaged-store`.
    Quarantine,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lifetime {
    Lasting,
    /// The entry belongs to unfinished work.
    Temporary,
}

/// What a part of Paddock does with an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Treatment {
    /// The entry does not prevent a restore. A restore refuses a directory with any entry that it neither keeps nor deletes.
    RestoreKeeps,
    /// The entry describes the old data, so a restore deletes it.
    RestoreDeletes,
    /// A directory that the server's user cannot write still counts as new when root restores into it.
    BlankForRestore,
    /// The same for `paddock initialize`.
    BlankForInitialize,
    /// Startup deletes the entry from both `version-2` directories.
    StartupDeletes,
    /// `paddock repair` reports the entry as work that a crash has interrupted.
    RepairReports,
    /// `paddock repair` moves the entry when it sets the disk store aside.
    RepairMoves,
    /// `paddock initialize --force` deletes the entry from the disk store's directory.
    InitializeDeletes,
    /// `version-2.damaged` gets the file, in addition to the snapshots and logs, when a leader's snapshot replaces them.
    CopiedIfCorrupt,
    /// The same for `version-2.replaced`.
    CopiedIfUnconfirmed,
    /// A quarantined disk store gets the file, in addition to its generations.
    CopiedWithStore,
    /// A finding about data loss names the directory, because it may hold the lost writes.
    HoldsOldData,
}

impl InventoryRow {
    fn matches(&self, name: &str) -> bool {
        match (self.pattern.split_once('*'), self.pattern.strip_suffix('#')) {
            (Some((start, end)), _) => name.starts_with(start) && name.ends_with(end),
            (None, Some(start)) => name.strip_prefix(start).is_some_and(|number| number.parse::<u64>().is_ok()),
            (None, None) => name == self.pattern,
        }
    }
}

impl Treatment {
    fn rows(self) -> impl Iterator<Item = &'static InventoryRow> {
        TABLE.iter().filter(move |row| row.treatments.contains(&self))
    }

    pub(crate) fn applies_to(self, name: &str) -> bool {
        self.rows().any(|row| row.matches(name))
    }

    /// The entries of `dir` that get this treatment. An unreadable directory has none.
    pub(crate) fn entries_in(self, dir: &Path) -> Vec<PathBuf> {
        entries(dir).filter(|(name, _)| self.applies_to(name)).map(|(_, path)| path).collect()
    }

    /// The names that get this treatment, in the order of the table.
    ///
    /// # Panics
    /// If one of the rows is a pattern.
    pub(crate) fn names(self) -> Vec<String> {
        assert!(self.rows().all(|row| !row.pattern.contains(['*', '#'])), "{self:?} has a pattern");
        self.rows().map(|row| row.pattern.to_owned()).collect()
    }
}

fn entries(dir: &Path) -> impl Iterator<Item = (String, PathBuf)> + use<> {
    dir.read_dir().into_iter().flatten().flatten().map(|entry| (entry.file_name().to_string_lossy().into_owned(), entry.path()))
}

/// Whether the table has a row for this name in one of these locations. `NAME.tmp` is the next version of the file `NAME`.
fn is_listed(locations: &[Location], name: &str) -> bool {
    let mut rows = TABLE.iter().filter(|row| row.locations.iter().any(|location| locations.contains(location)));
    rows.any(|row| row.matches(name) || name.strip_suffix(".tmp") == Some(row.pattern))
}

/// Whether `path` is a file in a `version-2` directory that the table lacks.
pub(super) fn is_unlisted_data_file(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    path.parent().is_some_and(|dir| dir.ends_with(VERSION)) && !is_listed(&[Location::Snapshots, Location::Logs], &name)
}

/// The entries of a server's directories that the table lacks, for tests. The disk store is expected in its default directory.
#[must_use]
pub fn unlisted_files(data_dir: &Path, data_log_dir: &Path) -> Vec<PathBuf> {
    let dirs = [
        (data_dir.to_owned(), Location::DataDir),
        (data_log_dir.to_owned(), Location::LogDir),
        (data_dir.join(VERSION), Location::Snapshots),
        (data_log_dir.join(VERSION), Location::Logs),
        (data_dir.join(STORE), Location::Store),
    ];
    let mut unlisted = Vec::new();
    for (dir, _) in &dirs {
        let locations: Vec<_> = dirs.iter().filter(|(other, _)| other == dir).map(|(_, location)| *location).collect();
        unlisted.extend(entries(dir).filter(|(name, _)| !is_listed(&locations, name)).map(|(_, path)| path));
    }
    unlisted.sort();
    unlisted.dedup();
    unlisted
}
