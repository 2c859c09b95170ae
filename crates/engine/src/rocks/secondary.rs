//! Opens a store beside its writer as a *secondary instance*, the only way that RocksDB's `db.h` documents as safe.
//!
//! If a table is missing or corrupt, a secondary instance silently opens an older state. That would hide corruption from the scrub and from
//! `snapshot verify`, so the opened tables are compared with the manifest.

use std::collections::BTreeSet;
use std::path::Path;
use std::thread;
use std::time::Duration;

use rocksdb::{ColumnFamilyDescriptor, DB, DEFAULT_COLUMN_FAMILY_NAME, Options};
use rustix::fs::{Mode, OFlags};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::database::classify;
use super::manifest;
use crate::EngineError;

/// How often the opening is tried while the writer keeps changing the files.
const ATTEMPTS: u32 = 20;
const PAUSE: Duration = Duration::from_millis(20);

/// Raises the soft limit on open files to the hard limit. Shells and cron jobs start with 1,024. A failure only leaves fewer tables open.
pub(super) fn raise_file_limit() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
}

pub(crate) fn has_direct_reads(dir: &Path) -> bool {
    rustix::fs::open(dir.join("CURRENT"), OFlags::RDONLY | OFlags::DIRECT | OFlags::CLOEXEC, Mode::empty()).is_ok()
}

/// Opens the newest durable state. An error counts only if the manifest did not change meanwhile.
pub(super) fn open(dir: &Path, options: &Options) -> Result<DB, EngineError> {
    for attempt in 0..ATTEMPTS {
        thread::sleep(PAUSE * attempt);
        let before = manifest::read(dir);
        let opened = before.clone().and_then(|manifest| open_state(dir, options, &manifest));
        if opened.is_ok() || manifest::read(dir) == before {
            return opened;
        }
    }
    Err(EngineError::Io("the server kept replacing the store's files while they were opened".to_owned()))
}

fn open_state(dir: &Path, options: &Options, manifest: &[u8]) -> Result<DB, EngineError> {
    let family = [ColumnFamilyDescriptor::new(DEFAULT_COLUMN_FAMILY_NAME, options.clone())];
    // The second directory is only for RocksDB's own log file, which the options replace, so nothing is written to it.
    let db = DB::open_cf_descriptors_as_secondary(options, dir, dir, family).map_err(|error| classify(error.as_ref()))?;
    let Some(expected) = manifest::tables(manifest) else { return Ok(db) };
    let files = db.live_files().map_err(|error| classify(error.as_ref()))?;
    let opened: BTreeSet<u64> =
        files.iter().filter_map(|file| file.name.trim_start_matches('/').strip_suffix(".sst")?.parse().ok()).collect();
    if opened == expected || manifest::read(dir).is_ok_and(|newer| manifest::tables(&newer) == Some(opened)) {
        return Ok(db);
    }
    let missing = expected.iter().map(|number| format!("{number:06}.sst")).find(|name| !dir.join(name).exists());
    Err(EngineError::Corrupt(missing.map_or_else(
        || "a table file is truncated, or does not match its checksum".to_owned(),
        |name| format!("the file {name} is missing"),
    )))
}
