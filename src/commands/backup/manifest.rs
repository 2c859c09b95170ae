//! `backup.json`: what a backup holds, and the size and SHA-256 of each of its files.

use std::fs;
use std::io::Read;
use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::Completeness;
use super::directory::Partial;
use super::names::SourceNames;
use super::series::Series;
use super::state::StateSummary;
use crate::commands::outcome::{BackupError, Result};
use crate::console::guarded;
use crate::history::documents::zxid_text;
use crate::ids::{Epoch, Zxid};
use crate::storage::epoch_file::{self, ACCEPTED_EPOCH, CURRENT_EPOCH};
use crate::storage::{RealFileSystem, StorageError};
use crate::times;

/// The key that every format of a backup's manifest and of an archive's marker has.
#[derive(Serialize, Deserialize)]
pub(crate) struct FormatVersion {
    pub(crate) format: i64,
}

impl FormatVersion {
    pub(crate) fn of(document: &Value) -> Option<i64> {
        Self::deserialize(document.as_object()?).ok().map(|version| version.format)
    }
}

/// Name of the manifest in a backup.
pub(crate) const NAME: &str = "backup.json";
/// Version of the layout of a backup.
const FORMAT: i64 = 1;
/// Bytes read at once.
const CHUNK_BYTES: usize = 1 << 20;
/// Backups whose dates are at most this far apart may have run at the same time, on hosts whose clocks differ.
const OVERLAP_MARGIN_MS: i64 = 60_000;

/// A member's `acceptedEpoch` and `currentEpoch`. A standalone server has neither.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SavedEpochs {
    pub(crate) accepted: Option<i64>,
    pub(crate) current: Option<i64>,
}

impl SavedEpochs {
    pub(crate) fn read(snap_dir: &Path) -> std::result::Result<Self, StorageError> {
        let read = |name| epoch_file::read(&RealFileSystem, snap_dir, name);
        Ok(Self { accepted: read(ACCEPTED_EPOCH)?, current: read(CURRENT_EPOCH)? })
    }

    /// Writes the epoch files. Both are raised to at least the epoch of `last`, or ZooKeeper would not start. They are never lowered, even
    /// for a restore to an earlier point.
    pub(crate) fn store(&self, snap_dir: &Path, last: Zxid) -> std::result::Result<(), StorageError> {
        if self.accepted.max(self.current).is_none_or(|epoch| epoch <= 0) {
            return Ok(());
        }
        let Epoch(least) = last.epoch();
        let current = self.current.unwrap_or(least).max(least);
        let accepted = self.accepted.unwrap_or(current).max(current);
        epoch_file::write(&RealFileSystem, snap_dir, ACCEPTED_EPOCH, accepted)?;
        epoch_file::write(&RealFileSystem, snap_dir, CURRENT_EPOCH, current)
    }
}

/// A file of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FileEntry {
    /// The file's path within the backup.
    pub(super) name: String,
    pub(super) bytes: u64,
    sha256: String,
}

impl FileEntry {
    /// The name within `version-2`. A manifest must not make a download write anywhere else.
    pub(super) fn file_name(&self, backup: &Path) -> Result<&str> {
        let name = self.name.strip_prefix("version-2/").filter(|name| Path::new(name).file_name().is_some_and(|last| last == *name));
        name.ok_or_else(|| modified(backup, NAME, "names a file outside version-2"))
    }

    /// Checks that `copy` has the content of this file of `backup`.
    pub(super) fn check(&self, backup: &Path, copy: &Path) -> Result<()> {
        let (bytes, sha256) = checksum(copy).map_err(|error| BackupError::io("read", copy, &error))?;
        self.compare(backup, &Self { name: self.name.clone(), bytes, sha256 })
    }

    fn compare(&self, backup: &Path, found: &Self) -> Result<()> {
        if found.bytes != self.bytes {
            return Err(modified(backup, &self.name, &format!("has {} bytes instead of {}", found.bytes, self.bytes)));
        }
        if found == self { Ok(()) } else { Err(modified(backup, &self.name, "has a checksum mismatch")) }
    }
}

fn modified(backup: &Path, name: &str, what: &str) -> BackupError {
    BackupError::new(format!("{} {what}: the backup is corrupt or was modified. Restore another backup", backup.join(name).display()))
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// The first zxid to which the backup can be restored.
    #[serde(rename = "first_zxid", with = "zxid_text")]
    pub(crate) first: Zxid,
    /// The last zxid to which the backup can be restored.
    #[serde(rename = "last_zxid", with = "zxid_text")]
    pub(crate) last: Zxid,
    znodes: u64,
    sessions: u64,
    digest: String,
    /// The path or the addresses that the command was given.
    pub(crate) source: String,
    pub(crate) started: String,
    finished: String,
    /// Orders the backups of a directory (`BackupTarget::next_sequence`). Versions up to 0.7.0 write none.
    #[serde(default)]
    pub(crate) sequence: Option<i64>,
    /// Versions up to 0.9.0 neither write nor read this field and the next five.
    #[serde(default)]
    pub(super) origin: Option<SourceNames>,
    #[serde(default)]
    pub(super) series: Option<Series>,
    /// Whether the source is a member that was not confirmed to be in sync with a leader.
    #[serde(default)]
    pub(super) may_lack_writes: bool,
    /// Whether the source is a stopped member, and the operator has not passed `--accept-stale`.
    #[serde(default)]
    pub(super) is_rejected: bool,
    #[serde(default)]
    is_fuzzy: Option<bool>,
    /// The sequence numbers of the backups that were complete before this one began, and whose dates are too close to show that.
    #[serde(default)]
    predecessors: Option<Vec<i64>>,
    pub(super) files: Vec<FileEntry>,
}

impl Manifest {
    /// Describes the files of a backup that is complete.
    pub(crate) fn new(
        partial: &Partial,
        source: String,
        (started_ms, finished_ms): (i64, i64),
        sequence: i64,
        first: Zxid,
        summary: &StateSummary,
    ) -> Result<Self> {
        Ok(Self {
            first,
            last: summary.last,
            znodes: summary.znodes as u64,
            sessions: summary.sessions as u64,
            digest: format!("{:#x}", summary.digest),
            source,
            started: times::utc(started_ms),
            finished: times::utc(finished_ms),
            sequence: Some(sequence),
            origin: None,
            series: None,
            may_lack_writes: false,
            is_rejected: false,
            is_fuzzy: None,
            predecessors: None,
            files: entries(partial.path())?,
        })
    }

    pub(super) fn set_completeness(&mut self, completeness: Completeness) {
        self.may_lack_writes = matches!(completeness, Completeness::Unverified | Completeness::Stopped);
        self.is_fuzzy = Some(completeness == Completeness::Fuzzy);
    }

    /// Records which backups existed before the source was read.
    pub(super) fn set_predecessors<'a>(&mut self, existing: impl Iterator<Item = &'a Self>) {
        self.predecessors = Some(existing.filter(|other| self.may_overlap(other)).filter_map(|other| other.sequence).collect());
    }

    /// Whether both backups ran at the same time, so that their sequence numbers do not show which one read its source first.
    pub(super) fn is_concurrent_with(&self, other: &Self) -> bool {
        let has_missed = |one: &Self, other: &Self| {
            one.predecessors.as_ref().zip(other.sequence).is_some_and(|(predecessors, sequence)| !predecessors.contains(&sequence))
        };
        has_missed(self, other) && has_missed(other, self) && self.may_overlap(other)
    }

    fn may_overlap(&self, other: &Self) -> bool {
        let starts_before_end = |one: &Self, other: &Self| {
            let dates = one.started_ms().zip(times::parse(&other.finished));
            dates.is_some_and(|(started_ms, finished_ms)| started_ms.saturating_sub(finished_ms) <= OVERLAP_MARGIN_MS)
        };
        starts_before_end(self, other) && starts_before_end(other, self)
    }

    /// Whether the snapshot may include its last txns only in part. For versions up to 0.9.0, only the text of the source shows that.
    pub(super) fn is_fuzzy(&self) -> bool {
        self.is_fuzzy.unwrap_or_else(|| self.source.starts_with("AdminServer "))
    }

    pub(crate) fn describe_source(&self) -> String {
        self.origin.as_ref().map_or_else(|| self.source.clone(), SourceNames::to_string)
    }

    /// Reads the manifest of a backup, and checks that it is one that this version can restore.
    pub(crate) fn read(backup: &Path) -> Result<Self> {
        let path = backup.join(NAME);
        let text = guarded::read_to_string(&path).map_err(|error| BackupError::io("read", &path, &error))?;
        Self::parse(backup, &text)
    }

    pub(super) fn parse(backup: &Path, text: &str) -> Result<Self> {
        let path = backup.join(NAME);
        let corrupt = |why: &str| BackupError::new(format!("{} is corrupt: {why}. Restore another backup", path.display()));
        let value: Value = serde_json::from_str(text).map_err(|error| corrupt(&error.to_string()))?;
        match FormatVersion::of(&value) {
            Some(FORMAT) => {}
            Some(format) if format > FORMAT => {
                return Err(BackupError::new(format!(
                    "{} was written by a later version of Paddock (format {format}, this version reads {FORMAT}): restore it with that version",
                    backup.display()
                )));
            }
            _ => return Err(corrupt("it has no valid format version")),
        }
        Self::deserialize(&value).map_err(|_| corrupt("a field is missing or has the wrong type"))
    }

    pub(crate) fn to_json(&self) -> Value {
        let mut json = json!(self);
        json["format"] = FORMAT.into();
        json["program"] = concat!("paddock ", env!("CARGO_PKG_VERSION")).into();
        json
    }

    pub(super) fn to_text(&self) -> String {
        format!("{:#}\n", self.to_json())
    }

    pub(crate) fn started_ms(&self) -> Option<i64> {
        times::parse(&self.started)
    }

    /// Whether everything that was acknowledged up to a time, in ms since 1970, is in the backup.
    pub(crate) fn covers(&self, time_ms: i64) -> bool {
        self.started_ms().is_some_and(|started_ms| started_ms > time_ms)
    }

    /// Whether the backup certainly began after a time. `started` has only whole seconds.
    pub(crate) fn follows(&self, time_ms: i64) -> bool {
        self.covers(time_ms.saturating_add(999))
    }

    pub(crate) fn has_state_of(&self, other: &Self) -> bool {
        (self.last, &self.digest) == (other.last, &other.digest)
    }

    /// Describes the range of txns to which the backup can be restored.
    pub(crate) fn range(&self) -> String {
        let Self { first, last, started, .. } = self;
        if first == last {
            format!("only transaction {last}, taken at {started}")
        } else {
            format!("transactions {first} to {last}, until {started}")
        }
    }

    /// Returns a one-line summary of the backup.
    pub(crate) fn describe(&self) -> String {
        let bytes: u64 = self.files.iter().map(|file| file.bytes).fold(0, u64::saturating_add);
        let Self { first, last, znodes, .. } = self;
        let since = if first < last { format!(", can be restored to any transaction from {first} on") } else { String::new() };
        format!("up to transaction {last}, {znodes} znodes, {bytes} bytes{since}")
    }

    /// Whether a state is the one that was backed up.
    pub(crate) fn is_of(&self, summary: &StateSummary) -> bool {
        let StateSummary { last, znodes, sessions, digest } = *summary;
        (self.last, self.znodes, self.sessions, &*self.digest) == (last, znodes as u64, sessions as u64, &*format!("{digest:#x}"))
    }

    /// Checks that every file is there and unchanged, and that there is no other.
    pub(crate) fn check_files(&self, backup: &Path) -> Result<()> {
        let found = entries(backup)?;
        for expected in &self.files {
            let entry = found.iter().find(|entry| entry.name == expected.name);
            expected.compare(backup, entry.ok_or_else(|| modified(backup, &expected.name, "is missing"))?)?;
        }
        match found.iter().find(|entry| self.files.iter().all(|expected| expected.name != entry.name)) {
            Some(entry) => Err(modified(backup, &entry.name, "does not belong to the backup (a server may have run in this directory)")),
            None => Ok(()),
        }
    }
}

/// The files of `version-2` in a backup, by name.
fn entries(backup: &Path) -> Result<Vec<FileEntry>> {
    const DIR: &str = "version-2";
    let dir = backup.join(DIR);
    let list =
        fs::read_dir(&dir).and_then(Iterator::collect::<std::io::Result<Vec<_>>>).map_err(|error| BackupError::io("list", &dir, &error))?;
    let mut entries = Vec::new();
    for file in list {
        let path = file.path();
        let (bytes, sha256) = checksum(&path).map_err(|error| BackupError::io("read", &path, &error))?;
        entries.push(FileEntry { name: format!("{DIR}/{}", file.file_name().to_string_lossy()), bytes, sha256 });
    }
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(entries)
}

fn checksum(path: &Path) -> std::io::Result<(u64, String)> {
    let mut file = guarded::open(path)?;
    let mut hash = Sha256::new();
    let mut bytes = 0;
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        let count = file.read(&mut chunk)?;
        if count == 0 {
            return Ok((bytes, data_encoding::HEXLOWER.encode(&hash.finalize())));
        }
        hash.update(&chunk[..count]);
        bytes += count as u64;
    }
}
