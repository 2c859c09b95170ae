//! Wraps an open RocksDB database and classifies its errors.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use rocksdb::properties::{self, PropName};
use rocksdb::{ColumnFamilyDescriptor, DB, DEFAULT_COLUMN_FAMILY_NAME, InfoLogger, LogLevel, Options};
use rustix::process::{Resource, getrlimit};

use super::reclaim::Reclaimer;
use super::{manifest, options, secondary};
use crate::{Access, Budget, EngineError, OnFailure};

/// How a database is opened.
#[derive(Clone, Copy)]
pub(super) enum Opening {
    /// No other database has the directory open for writing.
    Primary(Access),
    /// Read-only, beside a possible writer. With `is_direct`, tables are read without the page cache where that is possible.
    Secondary { is_direct: bool },
}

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
    /// Whether a writer may delete a table before this database has opened it.
    may_lose_tables: bool,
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
    pub(super) fn open(dir: &Path, opening: Opening, budget: Budget, on_failure: OnFailure) -> Result<Self, EngineError> {
        if dir.to_str().is_none() {
            return Err(EngineError::Io("the path is not UTF-8".to_owned()));
        }
        let background_error = Arc::new(OnceLock::new());
        let mut options = options::for_budget(budget).map_err(|error| EngineError::Io(error.into_string()))?;
        if matches!(opening, Opening::Secondary { .. }) {
            secondary::raise_file_limit();
        }
        let files_max = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        options::limit_files(&mut options, files_max);
        options.set_info_logger(logger(background_error.clone()));
        let is_writer = matches!(opening, Opening::Primary(Access::Create | Access::Write));
        // A reader opens all tables at once. That checks them, and keeps them readable if a writer's compaction deletes them.
        let opens_all = !is_writer && dir.read_dir().map_or(0, Iterator::count) as u64 <= files_max / 2;
        if opens_all {
            options.set_max_open_files(-1);
        }
        let may_lose_tables = !opens_all && matches!(opening, Opening::Secondary { .. });
        let db = match opening {
            Opening::Primary(access) => open_primary(dir, access, options)?,
            Opening::Secondary { is_direct } => {
                if is_direct {
                    options::use_own_cache(&mut options, budget);
                    options.set_use_direct_reads(secondary::has_direct_reads(dir));
                }
                secondary::open(dir, &options)?
            }
        };
        let reclaimer = is_writer.then(|| Reclaimer::start(dir, files_max)).transpose();
        let _reclaimer = reclaimer.map_err(|error| EngineError::Io(format!("cannot start a thread: {error}")))?;
        Ok(Self { db, discarded: Discarded::default(), _reclaimer, background_error, on_failure, may_lose_tables })
    }

    pub(super) fn cause_of(&self, error: &rocksdb::Error) -> EngineError {
        if self.may_lose_tables && error.as_ref().contains("No such file") {
            return EngineError::Io(format!(
                "the server has replaced a table that this process could not keep open. Raise the hard limit on open files to twice the \
                 number of store files ({error})"
            ));
        }
        classify(error.as_ref())
    }

    pub(super) fn discard(&self) {
        self.discarded.0.get_or_init(|| self.db.path().to_owned());
    }

    pub(super) fn fail(&self, error: &EngineError) -> ! {
        (self.on_failure)(error);
        panic!("the store in {} has failed: {error}", self.db.path().display())
    }

    pub(super) fn or_fail<T>(&self, result: Result<T, rocksdb::Error>) -> T {
        result.unwrap_or_else(|error| self.fail(&self.cause_of(&error)))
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

fn open_primary(dir: &Path, access: Access, mut options: Options) -> Result<DB, EngineError> {
    options.create_if_missing(access == Access::Create);
    let family = [ColumnFamilyDescriptor::new(DEFAULT_COLUMN_FAMILY_NAME, options.clone())];
    let opened = match (access, manifest::read(dir)) {
        (Access::Create, Err(EngineError::Missing)) | (Access::Write, Ok(_)) => DB::open_cf_descriptors(&options, dir, family),
        (Access::Read, Ok(_)) => DB::open_cf_descriptors_read_only(&options, dir, family, false),
        (Access::Create, Ok(_)) => return Err(EngineError::Io("the directory already holds a store".to_owned())),
        (_, Err(error)) => return Err(error),
    };
    opened.map_err(|error| classify(error.as_ref()))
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
pub(super) fn classify(text: &str) -> EngineError {
    if text.contains("While lock file") || text.contains("lock hold by current process") {
        EngineError::Locked
    } else if (text.contains("IO error") && !text.contains("No such file")) || text.starts_with("Failed to create") {
        EngineError::Io(text.to_owned())
    } else {
        EngineError::Corrupt(text.to_owned())
    }
}
