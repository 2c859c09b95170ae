//! Wraps an open RocksDB database and classifies its errors.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use rocksdb::properties::{self, PropName};
use rocksdb::{ColumnFamilyDescriptor, DB, DEFAULT_COLUMN_FAMILY_NAME, InfoLogger, LogLevel};
use rustix::process::{Resource, getrlimit};

use super::reclaim::Reclaimer;
use super::{manifest, options};
use crate::{Access, Budget, EngineError, OnFailure};

/// A read-only open is retried, because a running server may delete a file after the reader has found it in the manifest.
const READ_ATTEMPTS: usize = 5;

/// Shared by an engine and its views.
pub(super) struct Database {
    pub db: DB,
    /// Declared after `db`, so that the database is closed before its directory is removed.
    discarded: Discarded,
    /// Declared after `discarded`, so that it also frees the files of a removed directory. `None` for a read-only database.
    _reclaimer: Option<Reclaimer>,
    /// The cause of a background failure. It is captured from the log, because RocksDB's C API does not report it otherwise.
    background_error: Arc<OnceLock<String>>,
    on_failure: OnFailure,
}

/// A directory that is removed when this value is dropped.
#[derive(Default)]
struct Discarded(OnceLock<PathBuf>);

impl Drop for Discarded {
    fn drop(&mut self) {
        if let Some(dir) = self.0.get()
            && let Err(error) = std::fs::remove_dir_all(dir)
        {
            tracing::warn!(dir = %dir.display(), %error, "cannot remove a replaced store");
        }
    }
}

impl Database {
    pub(super) fn open(dir: &Path, access: Access, budget: Budget, on_failure: OnFailure) -> Result<Self, EngineError> {
        if dir.to_str().is_none() {
            return Err(EngineError::Io("the path is not UTF-8".to_owned()));
        }
        let background_error = Arc::new(OnceLock::new());
        let mut options = options::for_budget(budget).map_err(|error| EngineError::Io(error.into_string()))?;
        let files_max = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        options::limit_files(&mut options, files_max);
        if access == Access::Read && dir.read_dir().map_or(0, Iterator::count) as u64 <= files_max / 2 {
            // Keep all files open, so that they stay readable if a running server's compaction deletes them.
            options.set_max_open_files(-1);
        }
        options.create_if_missing(access == Access::Create);
        options.set_info_logger(logger(background_error.clone()));
        let attempt = || {
            let family = [ColumnFamilyDescriptor::new(DEFAULT_COLUMN_FAMILY_NAME, options.clone())];
            let opened = match (access, manifest::check(dir)) {
                (Access::Create, Err(EngineError::Missing)) | (Access::Write, Ok(())) => DB::open_cf_descriptors(&options, dir, family),
                (Access::Read, Ok(())) => DB::open_cf_descriptors_read_only(&options, dir, family, false),
                (Access::Create, Ok(())) => return Err(EngineError::Io("the directory already holds a store".to_owned())),
                (_, Err(error)) => return Err(error),
            };
            opened.map_err(|error| classify(error.as_ref()))
        };
        let attempts = if access == Access::Read { READ_ATTEMPTS } else { 1 };
        let db = (1..attempts).find_map(|_| attempt().ok()).map_or_else(attempt, Ok)?;
        let reclaimer = (access != Access::Read).then(|| Reclaimer::start(dir, files_max)).transpose();
        let _reclaimer = reclaimer.map_err(|error| EngineError::Io(format!("cannot start a thread: {error}")))?;
        Ok(Self { db, discarded: Discarded::default(), _reclaimer, background_error, on_failure })
    }

    pub(super) fn discard(&self) {
        self.discarded.0.get_or_init(|| self.db.path().to_owned());
    }

    pub(super) fn fail(&self, error: &EngineError) -> ! {
        (self.on_failure)(error);
        panic!("the store in {} has failed: {error}", self.db.path().display())
    }

    pub(super) fn or_fail<T>(&self, result: Result<T, rocksdb::Error>) -> T {
        result.unwrap_or_else(|error| self.fail(&classify(error.as_ref())))
    }

    pub(super) fn property(&self, name: &PropName) -> u64 {
        self.db.property_int_value(name).ok().flatten().unwrap_or(0)
    }

    /// Fails the engine after a background error. RocksDB itself would wait for free space and retry forever.
    pub(super) fn check(&self) {
        // RocksDB logs the reason shortly after it increments the count, so it may take until the next check to see both.
        if let Some(reason) = self.background_error.get().filter(|_| self.property(properties::BACKGROUND_ERRORS) > 0) {
            self.fail(&classify(reason));
        }
    }
}

/// RocksDB writes no file `LOG`: its messages go to the server's log.
fn logger(background_error: Arc<OnceLock<String>>) -> InfoLogger {
    let least = if tracing::enabled!(tracing::Level::TRACE) { LogLevel::Info } else { LogLevel::Warn };
    InfoLogger::new_callback_logger(least, move |level, text| {
        if matches!(level, LogLevel::Info | LogLevel::Header) {
            return tracing::trace!(text, "RocksDB");
        }
        tracing::debug!(text, "RocksDB");
        if let Some(reason) = background_error_in(text) {
            background_error.get_or_init(|| reason.to_owned());
        }
    })
}

/// Returns the cause of a failed flush or compaction, if a line of RocksDB's log reports one.
fn background_error_in(line: &str) -> Option<&str> {
    let (_, reason) = line.split_once(" error: ").filter(|(what, _)| what.contains("Waiting after background"))?;
    Some(reason.split("Accumulated").next().unwrap_or(reason).trim_end_matches([',', ' ']))
}

/// Classifies an error by its text, which is all that RocksDB's C API provides.
fn classify(text: &str) -> EngineError {
    if text.contains("While lock file") || text.contains("lock hold by current process") {
        EngineError::Locked
    } else if (text.contains("IO error") && !text.contains("No such file")) || text.starts_with("Failed to create") {
        EngineError::Io(text.to_owned())
    } else {
        EngineError::Damaged(text.to_owned())
    }
}
