//! Loads the data at startup, and chooses the repair if the data is corrupt.
//!
//! Lossless repairs are tried first: an older snapshot with its log, or a rebuilt disk store. If they fail, a sole voter continues with the
//! txns before the corruption, provided that none follow it and no log file is missing. Any other server starts with an empty tree and does
//! not vote. Its files must stay untouched until a leader's snapshot replaces them, because the ensemble needs their readable part if no
//! other voter has newer data. The same applies to an intact copy of a running member, which may lack later acknowledged txns.

use std::sync::Arc;
use std::time::Instant;

use super::loss::{LoadedFiles, Records};
use super::{Repairs, is_on, now_s};
use crate::config::Config;
use crate::database::{self, DatabaseSettings, DiskStore, Readable, RestoredDatabase, Salvage, StoreStart};
use crate::ids::{Epoch, Zxid};
use crate::server::ensemble::join::{self, Emptiness};
use crate::server::{disk_store, settings};
use crate::storage::salvage::Survey;
use crate::storage::{
    Directories, FileSystem, RealFileSystem, StorageError, adopt_copy, directory, divergence, epoch_file, is_proven_live_copy, kept_files,
    loss_record, missing_log, restored_epoch,
};
use crate::zab::{self, ReadableCopy, StartFindings};

/// The locked data directories, with everything needed to load the database from them.
pub(in crate::server) struct Data {
    pub(in crate::server) fs: Arc<dyn FileSystem>,
    pub(in crate::server) directories: Arc<Directories>,
    pub(in crate::server) settings: Arc<DatabaseSettings>,
    pub(in crate::server) repairs: Arc<Repairs>,
    /// Corruption that was detected while opening the directories, such as a missing txn log.
    corruption: Option<StorageError>,
    /// A server with corrupt files compares their readable part with the other voters' data, and restarts to load that part if no voter has
    /// anything newer. After such a restart, this is the last zxid to load.
    accepted: Option<Zxid>,
}

impl Data {
    /// Opens and locks the directories.
    pub(in crate::server) fn open(settings: &Config, repairs: Arc<Repairs>) -> Result<Self, StorageError> {
        let fs: Arc<dyn FileSystem> = Arc::new(RealFileSystem);
        let data_dir = &settings.storage.data_dir;
        let log_dir = &settings.storage.data_log_dir;
        let open = || Directories::open(&fs, data_dir, log_dir, settings.storage.datadir_autocreate);
        let (directories, corruption) = match open() {
            Err(StorageError::LogDirectoryEmpty { path, .. }) if directory::has_accepted_copy(data_dir) => {
                drop(directory::open_one(fs.as_ref(), &path, true)?);
                (open()?, None)
            }
            Err(error) if error.is_corruption() && may_wait(settings) => {
                (Directories::open_without_log(&fs, data_dir, log_dir)?, Some(error))
            }
            Err(error) if error.is_corruption() => return Err(refusal(error, &repairs)),
            opened => (opened?, None),
        };
        let accepted = directory::take_accepted_copy(fs.as_ref(), data_dir)?;
        Ok(Self { fs, directories: Arc::new(directories), settings: Arc::new(settings::database(settings)), repairs, corruption, accepted })
    }
}

pub(in crate::server) struct RecoveredData {
    pub(in crate::server) database: RestoredDatabase,
    pub(in crate::server) store: Option<Arc<DiskStore>>,
    /// Epochs and history of a member of an ensemble.
    pub(in crate::server) member: Option<zab::Recovered>,
    pub(in crate::server) findings: StartFindings,
    pub(in crate::server) records: Records,
    /// The random seed of the hash tables, which prevents clients from causing hash collisions on purpose.
    pub(in crate::server) seed: u64,
}

struct Recovery<'a> {
    data: &'a Data,
    settings: &'a Config,
    is_declared_new: bool,
    started: Instant,
}

/// Loads the state. Corrupt state is repaired, or represented by an empty placeholder until a leader sends its data.
pub(in crate::server) fn recover(data: &Data, settings: &Config, started: Instant) -> Result<RecoveredData, StorageError> {
    let data_dir = &settings.storage.data_dir;
    let recovery = Recovery { data, settings, is_declared_new: data_dir.join(directory::MARKER_NAME).exists(), started };
    let recovered = match data.corruption.clone().map_or_else(|| recovery.read(StoreStart::Usual), Err) {
        Ok(lost) if lost.member.as_ref().is_some_and(|member| member.is_uninitialized && member.may_be_wiped) => recovery.after_loss(lost),
        Err(corruption) if corruption.is_corruption() && (settings.storage.self_repair || may_wait(settings)) => {
            recovery.after_corruption(corruption)
        }
        Err(corruption) if corruption.is_corruption() => Err(refusal(corruption, &data.repairs)),
        intact => intact,
    };
    // A new member may wait for its first leader across restarts, and removes the marker when it adopts that leader's epoch.
    if !recovered.as_ref().is_ok_and(|recovered| recovered.member.as_ref().is_some_and(is_before_first_leader)) {
        directory::take_marker(data.fs.as_ref(), data_dir)?;
    }
    recovered
}

fn is_before_first_leader(member: &zab::Recovered) -> bool {
    !member.is_uninitialized && member.current_epoch <= Some(Epoch(0)) && member.last_zxid == Zxid::ZERO
}

/// Logs the repair command for corruption that prevents startup, and returns the error.
fn refusal(corruption: StorageError, repairs: &Repairs) -> StorageError {
    let command = format!("paddock repair --config {}", repairs.config_argument());
    match corruption {
        StorageError::LogFileMissing { .. } => tracing::error!("a log file is missing: put it back, or accept the loss with `{command}`"),
        _ => tracing::error!("acknowledged writes may follow the corrupt data: `{command}` shows what can be saved"),
    }
    corruption
}

/// Whether a server with corrupt data may start without voting and wait for the leader's data, instead of exiting.
fn may_wait(settings: &Config) -> bool {
    has_accepted_loss(settings) || (is_on(settings) && has_other_voters(settings))
}

fn has_accepted_loss(settings: &Config) -> bool {
    settings.ensemble.is_member && settings.storage.data_dir.join(directory::ACCEPT_LOSS_NAME).exists()
}

fn has_other_voters(settings: &Config) -> bool {
    settings.ensemble.is_member && !join::is_only_voter(settings)
}

/// Whether the server does not start without a log file that has acknowledged txns.
fn requires_log_files(settings: &Config) -> bool {
    !has_other_voters(settings) && !has_accepted_loss(settings) && settings.storage.force_sync
}

/// Names the missing log file that would keep a stopped server from starting, without loading its tree. Ignores unreadable files.
pub(crate) fn missing_log_file(settings: &Config) -> Option<StorageError> {
    let storage = &settings.storage;
    if !requires_log_files(settings) || storage.data_dir.join(directory::MARKER_NAME).exists() {
        return None;
    }
    let snap_dir = storage.data_dir.join(directory::VERSION_DIR);
    missing_log::predict(&RealFileSystem, &snap_dir, &storage.data_log_dir.join(directory::VERSION_DIR)).ok().flatten()
}

impl Recovery<'_> {
    fn salvage(&self) -> Salvage {
        let Data { fs, directories, settings: database, .. } = self.data;
        let store = self.settings.storage.store.on_disk.then(|| disk_store::parts(self.data, self.settings));
        Salvage::new(fs, directories, database, store)
    }

    /// Fails if a log file with acknowledged txns is missing and no other voter can supply them. Must precede every change to the history,
    /// so that the file can still be put back.
    fn require_log_files(&self, readable: &Readable) -> Result<(), StorageError> {
        let Data { fs, directories, repairs, .. } = self.data;
        if !requires_log_files(self.settings) {
            return Ok(());
        }
        missing_log::find(fs.as_ref(), directories.log_dir(), readable.survey.last)?
            .map_or(Ok(()), |missing| Err(refusal(missing, repairs)))
    }

    /// Handles a server whose database has disappeared. Parts of it may survive in the disk store or the log.
    fn after_loss(&self, lost: RecoveredData) -> Result<RecoveredData, StorageError> {
        let readable = self.salvage().survey()?;
        self.require_log_files(&readable)?;
        if readable.survey.last.max(readable.survey.hidden) == Zxid::ZERO && self.data.accepted.is_none() {
            return Ok(lost);
        }
        drop(lost);
        self.as_member(readable)
    }

    /// Handles intact files that were copied from a running member. Like an empty member, this one waits even without `paddock.selfRepair`.
    fn after_copy(&self) -> Result<RecoveredData, StorageError> {
        let readable = self.salvage().survey()?;
        if self.data.accepted.is_some() {
            return self.as_member(readable);
        }
        tracing::warn!(
            log = %self.data.directories.log_dir().display(),
            last = %readable.survey.last,
            "these files were copied from a server that was running or had crashed, and may lack writes that it acknowledged later: \
             this member has no vote until a leader replaces them, or no other voter has newer data"
        );
        self.stand_in(self.salvage().copy(&readable).intact())
    }

    fn after_corruption(&self, corruption: StorageError) -> Result<RecoveredData, StorageError> {
        if is_on(self.settings) {
            self.data.repairs.exit_if_too_often(&corruption);
        }
        if is_on(self.settings) && matches!(corruption, StorageError::StoreCorrupt { .. }) && self.data.corruption.is_none() {
            tracing::error!(damage = %corruption, "the disk store is corrupt: rebuilding it from snapshot and log");
            match self.read(StoreStart::Rebuild) {
                Ok(rebuilt) => {
                    self.data.repairs.count();
                    return Ok(rebuilt);
                }
                Err(error) if error.is_corruption() => tracing::warn!(%error, "the disk store cannot be built from this server's files"),
                Err(error) => return Err(error),
            }
        }
        let mut readable = self.salvage().survey()?;
        if matches!(self.data.corruption, Some(StorageError::LogDirectoryEmpty { .. })) {
            // The log's disk may merely be unmounted, so assume that it holds an unknown number of later txns.
            readable.survey.hidden = ReadableCopy::UNKNOWN;
        }
        let Survey { last, hidden, .. } = readable.survey;
        if self.is_declared_new && last.max(hidden) == Zxid::ZERO {
            tracing::warn!(damage = %corruption, "this server was declared new, and has no readable data");
            return self.accept_readable_part(&readable);
        }
        if matches!(corruption, StorageError::DigestMismatch { .. }) && self.drop_wrong_snapshots(last)? {
            return self.read(StoreStart::Usual);
        }
        if may_wait(self.settings) {
            tracing::error!(damage = %corruption, readable = %last, "the data is corrupt or incomplete: this member has no vote");
            return self.as_member(readable);
        }
        let needs_operator = match corruption {
            StorageError::DigestMismatch { .. }
            | StorageError::SnapshotNoTree { .. }
            | StorageError::RepairUnfinished { .. }
            | StorageError::InstallCorrupt { .. } => true,
            // `paddock.synced` has disappeared together with the log files, so their last txn is unknown.
            StorageError::LogDirectoryEmpty { .. } => self.data.settings.log.force_sync,
            _ => false,
        };
        if needs_operator || hidden > Zxid::ZERO {
            return Err(refusal(corruption, &self.data.repairs));
        }
        self.require_log_files(&readable)?;
        tracing::warn!(damage = %corruption, "the data files are incomplete, and no other server can supply the missing transactions");
        if readable.survey.expected > last {
            loss_record::store(self.data.fs.as_ref(), self.data.directories.snap_dir(), Some(loss_record::UNKNOWN_END))?;
        }
        self.accept_readable_part(&readable)
    }

    /// Moves snapshots with a wrong digest aside if an older snapshot and the log give the correct tree. Returns whether they do.
    fn drop_wrong_snapshots(&self, last: Zxid) -> Result<bool, StorageError> {
        let Data { fs, directories, settings, .. } = self.data;
        let _files = directories.files().lock()?;
        let options = settings.recovery_options(directories);
        let Some((right, newer)) = database::older_right_snapshot(fs.as_ref(), &options, settings, last)? else { return Ok(false) };
        let dir = kept_files::move_aside(fs.as_ref(), &options.snap_dir, &newer)?;
        tracing::error!(folder = %dir.display(), "digest mismatch: {right} and the log are used; newer snapshots are quarantined");
        Ok(true)
    }

    /// Loads the readable txns if the previous process found that no voter has newer data. Otherwise starts empty and does not vote.
    fn as_member(&self, mut readable: Readable) -> Result<RecoveredData, StorageError> {
        if self.data.accepted == Some(Zxid::ZERO) {
            readable = Readable::nothing(readable.survey.expected);
        }
        if self.data.accepted == Some(readable.survey.last) {
            match self.accept_readable_part(&readable) {
                Err(error) if error.is_corruption() => tracing::error!(%error, "cannot load a tree from the readable part of the files"),
                done => return done,
            }
            return self.stand_in(ReadableCopy::new(Zxid::ZERO, None, ReadableCopy::UNKNOWN, true));
        }
        self.stand_in(self.salvage().copy(&readable))
    }

    fn accept_readable_part(&self, readable: &Readable) -> Result<RecoveredData, StorageError> {
        let how = {
            let _files = self.data.directories.files().lock()?;
            self.salvage().accept(readable)?
        };
        let Survey { last, expected, .. } = readable.survey;
        let known = if expected > last { format!("; its files refer to transactions up to {expected}") } else { String::new() };
        tracing::warn!("continuing with the most up-to-date data available: acknowledged writes after {last} may be missing{known}");
        self.read_as(how, true)
    }

    fn read(&self, how: StoreStart) -> Result<RecoveredData, StorageError> {
        self.read_as(how, false)
    }

    fn read_as(&self, how: StoreStart, is_accepted: bool) -> Result<RecoveredData, StorageError> {
        let Data { fs, directories, settings: database_settings, .. } = self.data;
        let settings = self.settings;
        let seed = random_seed();
        let storage = &settings.storage;
        let snap_dir = directories.snap_dir();
        let (store, mut database) = if storage.store.on_disk {
            let (store, database) = disk_store::restore(how, self.data, settings, seed)?;
            (Some(store), database)
        } else {
            (None, database::restore(fs, directories, database_settings, seed)?)
        };
        database.check_digest(fs.as_ref(), &database_settings.recovery_options(directories))?;
        if settings.ensemble.is_member && is_proven_live_copy(fs.as_ref(), directories.log_dir())? {
            if has_other_voters(settings) {
                drop((database, store));
                return self.after_copy();
            }
            adopt_copy(fs.as_ref(), directories.log_dir(), database.report.last_zxid)?;
        }
        let emptiness = match (self.is_declared_new, storage.db_autocreate) {
            (true, _) => Emptiness::New,
            (false, false) if database.is_empty() => Emptiness::Lost,
            _ if is_accepted => Emptiness::Accepted,
            (false, true) => Emptiness::NewOrLost,
            // With `db.autocreate=false`, a first snapshot is written only after an operator has declared the server new.
            (false, false) => Emptiness::New,
        };
        if emptiness == Emptiness::Lost {
            let error = directory::no_database(snap_dir, &storage.data_dir);
            if !settings.ensemble.is_member {
                return Err(error);
            }
            tracing::warn!(%error, "no database found: this server does not vote until it has copied the leader's data");
        }
        report_recovery(&database, directories, self.started);
        let digest = database.tree.digest_enabled().then(|| database.tree.digest());
        let files = LoadedFiles { fs: fs.as_ref(), snap_dir, last: database.report.last_zxid, digest, clock_epoch: clock_epoch() };
        if !settings.ensemble.is_member {
            let records = Records { loss: files.start_standalone()?, ..Records::default() };
            return Ok(RecoveredData { database, store, member: None, findings: StartFindings::default(), records, seed });
        }
        let member = join::recovered(fs.as_ref(), directories, &mut database, emptiness)?;
        let records = files.start_member(join::is_only_voter(settings))?;
        let findings = StartFindings {
            is_tree_suspect: database.mismatch_at.is_some(),
            origin: database::origin(fs.as_ref(), directories.log_dir(), database_settings),
            sole_in: records.ran_alone.filter(|alone| alone.was_voter).map(|alone| alone.epoch),
            ..self.findings()?
        };
        Ok(RecoveredData { database, store, member: Some(member), findings, records, seed })
    }

    /// Collects what Zab needs whether or not the data is corrupt: any recorded divergence, and an epoch derived from the wall clock.
    fn findings(&self) -> Result<StartFindings, StorageError> {
        let has_diverged = divergence::is_stored(self.data.fs.as_ref(), self.data.directories.snap_dir(), join::server_id(self.settings))?;
        Ok(StartFindings { has_diverged, clock_epoch: clock_epoch(), ..StartFindings::default() })
    }

    fn stand_in(&self, copy: ReadableCopy) -> Result<RecoveredData, StorageError> {
        let Data { fs, directories, settings: database_settings, .. } = self.data;
        let seed = random_seed();
        let (store, database) = if self.settings.storage.store.on_disk {
            let (store, database) = disk_store::restore(StoreStart::StandIn, self.data, self.settings, seed)?;
            (Some(store), database)
        } else {
            (None, RestoredDatabase::stand_in(database_settings, seed))
        };
        let current_epoch = epoch_file::read(fs.as_ref(), directories.snap_dir(), epoch_file::CURRENT_EPOCH).ok().flatten().map(Epoch);
        let findings = StartFindings { copy: Some(copy.with_current_epoch(current_epoch)), ..self.findings()? };
        let loss = loss_record::read(fs.as_ref(), directories.snap_dir())?;
        if loss == Some(loss_record::UNKNOWN_END) {
            // A repair was abandoned. The voters now compare their data, which determines whether anything is lost.
            loss_record::store(fs.as_ref(), directories.snap_dir(), None)?;
        }
        let records = Records { loss, ..Records::default() };
        Ok(RecoveredData { database, store, member: Some(join::corrupt(fs.as_ref(), directories)), findings, records, seed })
    }
}

fn clock_epoch() -> Epoch {
    restored_epoch::of_clock(now_s() as i64 * 1000)
}

fn report_recovery(database: &RestoredDatabase, directories: &Directories, started: Instant) {
    let report = &database.report;
    if let Some(zxid) = database.mismatch_at {
        tracing::error!(%zxid, "digest mismatch: the tree differs from the digest in the log, which may be the wrong one");
    } else if database.digest_mismatches > 0 {
        let count = database.digest_mismatches;
        tracing::warn!(count, "earlier digests on disk do not match the tree; the last one does");
    }
    let snapshot = report.snapshot.map_or_else(|| "none".to_owned(), |zxid| zxid.to_string());
    tracing::info!(
        snapshots = %directories.snap_dir().display(),
        log = %directories.log_dir().display(),
        snapshot,
        txns_replayed = report.txn_count,
        last_zxid = %report.last_zxid,
        znodes = database.tree.node_count(),
        bytes_cut = report.cut_bytes,
        took_ms = started.elapsed().as_millis() as u64,
        "data recovered"
    );
}

fn random_seed() -> u64 {
    use std::hash::{BuildHasher, RandomState};
    RandomState::new().hash_one(std::process::id())
}
