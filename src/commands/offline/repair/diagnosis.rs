//! Finds the first problem in a data directory that prevents startup or that startup would repair, and chooses a remedy.

use std::path::{Path, PathBuf};

use super::bits::{self, FlippedBit};
use super::{DataDirectories, wrong_tree};
use crate::commands::offline::failure::ToolError;
use crate::commands::offline::verify;
use crate::database::{RestoredDatabase, end_of_most_recent_replica};
use crate::ids::Zxid;
use crate::proto::txn::Txn;
use crate::storage::directory::check_log_dir;
use crate::storage::epoch_file::{ACCEPTED_EPOCH, CURRENT_EPOCH, Epochs};
use crate::storage::inventory::Treatment;
use crate::storage::{
    FileSystem, IoContext, LogEntry, LogReader, MARK_NAME, RawEntry, StorageError, last_marked, list_logs, list_snapshots, log_header,
    missing_log,
};
use crate::zab::follows;

const REFETCH: &str = "If the other members are healthy, use --refetch";

/// State of the files.
pub(super) enum Diagnosis {
    /// A server can start without any repair.
    Intact(Box<RestoredDatabase>),
    /// There is something to repair.
    Repairable(RepairStep),
    /// The files have the described problem, but a server with self-repair can start with the data up to this zxid.
    Salvageable(String, Zxid),
    /// The files cannot be repaired. The text tells the operator what to do instead.
    Hopeless(String),
}

pub(super) struct RepairStep {
    /// What is wrong.
    pub(super) problem: String,
    /// A sentence that describes the repair.
    pub(super) remedy: String,
    /// The acknowledged data that this repair may lose.
    pub(super) loss: Option<String>,
    /// Whether Paddock can start without this repair. ZooKeeper may still need it.
    pub(super) is_optional: bool,
    pub(super) action: FileAction,
}

impl RepairStep {
    /// Whether this step may remove acknowledged txns, as opposed to an epoch or some bytes of a value.
    pub(super) fn discards_txns(&self) -> bool {
        let shortens = match &self.action {
            FileAction::SetAside(paths) => !paths.iter().any(|path| path.ends_with(ACCEPTED_EPOCH) || path.ends_with(CURRENT_EPOCH)),
            FileAction::SetStoreAside(_) | FileAction::Create(_) | FileAction::Cut { .. } => true,
            FileAction::AcceptTree | FileAction::Write { .. } | FileAction::Recover | FileAction::WriteEpoch { .. } => false,
        };
        shortens && self.loss.is_some()
    }
}

/// A change of the files.
pub(super) enum FileAction {
    /// Moves files away.
    SetAside(Vec<PathBuf>),
    /// Moves the content of a disk store away.
    SetStoreAside(PathBuf),
    /// Replaces all data by a snapshot of the tree as it is.
    AcceptTree,
    /// Creates an empty file.
    Create(PathBuf),
    /// Writes bytes into a file.
    Write { path: PathBuf, offset: u64, bytes: Vec<u8> },
    /// Truncates a log file, and moves all later log files and the synced mark away.
    Cut { path: PathBuf, offset: u64, later: Vec<PathBuf> },
    /// Runs the server's startup recovery.
    Recover,
    /// Writes an epoch file.
    WriteEpoch { name: &'static str, epoch: i64 },
}

/// Reads all files as server startup does, without changing them.
pub(super) fn diagnose(fs: &dyn FileSystem, place: &DataDirectories) -> Result<Diagnosis, ToolError> {
    let options = &place.options;
    let found = match check_log_dir(fs, &place.data_dir, &options.snap_dir, &options.log_dir).and_then(|()| place.inspect(fs)) {
        Ok(found) => found.compared_with_log(fs, options),
        Err(error) => return explain(fs, place, error).and_then(|diagnosis| require_log_files(fs, place, diagnosis)),
    };
    let last = found.report.last_zxid;
    if let Some(Err(reason)) = found.tree.freeze().map(|store| store.verify()) {
        let remedy = if place.has_other_voters { REFETCH } else { "Restore a backup" };
        return Ok(corrupt_store(fs, place, last, format!("the disk store is corrupt: {reason}. {remedy}")));
    }
    let wrong =
        found.mismatch_at.map(|zxid| format!("digest mismatch: the tree's digest differs from the one stored with transaction {zxid}"));
    Ok(match (left_to_repair(fs, place, &found)?, wrong) {
        (Some(step), wrong) => Diagnosis::Repairable(RepairStep { is_optional: step.is_optional && wrong.is_none(), ..step }),
        (None, Some(problem)) => {
            drop(found);
            Diagnosis::Repairable(wrong_tree::remedy(fs, place, last, problem)?)
        }
        (None, None) => Diagnosis::Intact(Box::new(found)),
    })
}

/// A server without other voters does not continue from its disk store by itself while a later log file is missing.
fn require_log_files(fs: &dyn FileSystem, place: &DataDirectories, diagnosis: Diagnosis) -> Result<Diagnosis, ToolError> {
    match diagnosis {
        Diagnosis::Salvageable(_, last) if !place.has_other_voters && place.is_synced => {
            missing_log::find(fs, &place.options.log_dir, last)?.map_or(Ok(diagnosis), |missing| explain(fs, place, missing))
        }
        _ => Ok(diagnosis),
    }
}

fn corrupt_store(fs: &dyn FileSystem, place: &DataDirectories, last: Zxid, problem: String) -> Diagnosis {
    wrong_tree::without_store(fs, place, last, &problem).map_or(Diagnosis::Hopeless(problem), Diagnosis::Repairable)
}

/// Finds the first remaining problem in files from which the database could be loaded.
fn left_to_repair(fs: &dyn FileSystem, place: &DataDirectories, found: &RestoredDatabase) -> Result<Option<RepairStep>, ToolError> {
    let last = found.report.last_zxid;
    if !found.report.corrupt_snapshots.is_empty() {
        let names: Vec<_> = found.report.corrupt_snapshots.iter().map(|path| path.display().to_string()).collect();
        return Ok(Some(RepairStep {
            problem: format!("corrupt snapshot: {}", names.join(", ")),
            remedy: format!("the snapshot is moved away; an older snapshot and the log lead to {last}"),
            loss: None,
            is_optional: true,
            action: FileAction::SetAside(found.report.corrupt_snapshots.clone()),
        }));
    }
    let unfinished = unfinished_files(fs, place)?;
    if found.report.cut_bytes > 0 || !unfinished.is_empty() {
        let problem = match found.report.cut_bytes {
            0 => format!("left over from a crash: {}", unfinished.join(", ")),
            bytes => format!("the log ends with {bytes} bytes of an incomplete write"),
        };
        let remedy = format!("incomplete data is removed, as at each start of the server; the last transaction is {last}");
        return Ok(Some(RepairStep { problem, remedy, loss: None, is_optional: true, action: FileAction::Recover }));
    }
    if let Err(error) = Epochs::read(fs, &place.options.snap_dir, last) {
        return epochs(error).map(Some);
    }
    for (_, name) in list_logs(fs, &place.options.log_dir)? {
        let path = place.options.log_dir.join(name);
        if let Some(header) = LogReader::open(fs, &path)?.header()?.filter(|header| header.dbid != 0) {
            let problem = format!("{} has database id {} in its header, but all servers write 0", path.display(), header.dbid);
            return Ok(Some(RepairStep { is_optional: true, ..new_header(problem, path) }));
        }
    }
    Ok(None)
}

/// Names of files that a crash has left.
fn unfinished_files(fs: &dyn FileSystem, place: &DataDirectories) -> Result<Vec<String>, ToolError> {
    let mut names = Vec::new();
    for dir in place.directories() {
        let listed = fs.list(dir).context("list", dir)?;
        names.extend(listed.into_iter().filter(|name| Treatment::RepairReports.applies_to(name)));
    }
    Ok(names)
}

fn new_header(problem: String, path: PathBuf) -> RepairStep {
    let action = FileAction::Write { path, offset: 0, bytes: log_header().to_vec() };
    RepairStep { problem, remedy: "the file header is rewritten".to_owned(), loss: None, is_optional: false, action }
}

fn epochs(error: StorageError) -> Result<RepairStep, ToolError> {
    let problem = error.to_string();
    let loss = "possibly this member's record of having accepted a later leader epoch";
    let (remedy, action) = match error {
        StorageError::EpochFile { path, .. } => ("the file is moved away".to_owned(), FileAction::SetAside(vec![path])),
        StorageError::EpochMissing { path, epoch, .. } => {
            let name = if path.ends_with(ACCEPTED_EPOCH) { ACCEPTED_EPOCH } else { CURRENT_EPOCH };
            (format!("{name} is set to {epoch}"), FileAction::WriteEpoch { name, epoch: epoch.0 })
        }
        StorageError::EpochsContradict { current, .. } => {
            (format!("acceptedEpoch is set to {current}"), FileAction::WriteEpoch { name: ACCEPTED_EPOCH, epoch: current.0 })
        }
        other => return Err(other.into()),
    };
    Ok(RepairStep { problem, remedy, loss: Some(loss.to_owned()), is_optional: false, action })
}

/// Finds a remedy for an error that prevents the server from starting.
fn explain(fs: &dyn FileSystem, place: &DataDirectories, error: StorageError) -> Result<Diagnosis, ToolError> {
    let problem = error.to_string();
    let step = |action, remedy: String, loss: Option<String>| {
        Ok(Diagnosis::Repairable(RepairStep { problem: problem.clone(), remedy, loss, is_optional: false, action }))
    };
    let aside = |path: PathBuf, remedy, loss| step(FileAction::SetAside(vec![path]), remedy, loss);
    let without_mark = |last: Zxid, loss| {
        step(FileAction::SetAside(place.mark_files()), format!("{MARK_NAME} is moved away; the server continues from {last}"), Some(loss))
    };
    match error {
        StorageError::LogCorrupt { path, last, .. } if path.ends_with(MARK_NAME) => {
            without_mark(last, format!("transactions after {last}, if there were any"))
        }
        StorageError::LogDirectoryEmpty { lock, .. } => {
            let loss = "all transactions after the newest snapshot or the disk store. Check first that the log disk is mounted";
            step(FileAction::Create(lock), "a new, empty transaction log is started".to_owned(), Some(loss.to_owned()))
        }
        StorageError::LogCorrupt { path, offset, last, .. } => match whole_record(fs, &path, offset, last, &problem)? {
            Some(step) => Ok(Diagnosis::Repairable(step)),
            None => unreadable_after(fs, place, &path, offset, last, problem),
        },
        StorageError::LogHole { path, offset, last, .. } => unreadable_after(fs, place, &path, offset, last, problem),
        StorageError::TxnRejected { path, offset, zxid, .. } => unreadable_after(fs, place, &path, offset, zxid.previous(), problem),
        StorageError::LogMissing { reached, needed, .. } | StorageError::LogFileMissing { reached, needed, .. } => {
            let loss = format!("transactions after {reached} up to {needed}, unless the log was restored from a backup on purpose");
            without_mark(reached, loss)
        }
        StorageError::SnapshotNotReplaceable { path, reached, needed, .. } => {
            let loss = format!("transactions after {reached} up to {needed}, and all later transactions that depend on them");
            aside(path, format!("the file is moved away; the server continues from {reached}"), Some(loss))
        }
        StorageError::StoreCorrupt { .. } => Ok(match corrupt_store(fs, place, Zxid::ZERO, problem.clone()) {
            hopeless @ Diagnosis::Hopeless(_) => end_of_most_recent_replica(&place.options, &place.settings)
                .map_or(hopeless, |last| Diagnosis::Salvageable(problem.clone(), last)),
            diagnosis => diagnosis,
        }),
        StorageError::Store { .. } if !place.has_other_voters && has_only_store(fs, place)? => {
            let end = end_of_most_recent_replica(&place.options, &place.settings);
            Ok(end.map_or_else(|| Diagnosis::Hopeless(problem.clone()), |last| Diagnosis::Salvageable(problem.clone(), last)))
        }
        StorageError::InstallCorrupt { path } => {
            aside(path, "the file is moved away; the server continues with the previous snapshots and logs".to_owned(), None)
        }
        error @ (StorageError::Io { .. } | StorageError::LogUnreadable { .. }) => Err(error.into()),
        error if error.is_corruption() && place.has_other_voters => Ok(Diagnosis::Hopeless(format!("{problem}. {REFETCH}"))),
        _ => Ok(Diagnosis::Hopeless(problem)),
    }
}

fn has_only_store(fs: &dyn FileSystem, place: &DataDirectories) -> Result<bool, StorageError> {
    Ok(list_snapshots(fs, &place.options.snap_dir)?.is_empty() && list_logs(fs, &place.options.log_dir)?.is_empty())
}

/// Finds a repair that keeps a corrupt but complete record, by correcting the file header, end marker, checksum or a flipped bit.
fn whole_record(fs: &dyn FileSystem, path: &Path, offset: u64, last: Zxid, problem: &str) -> Result<Option<RepairStep>, ToolError> {
    let mut log = LogReader::open(fs, path)?;
    if log.header()?.is_none() {
        let is_log = matches!(log.read_next()?, LogEntry::Record { .. });
        return Ok(is_log.then(|| new_header(problem.to_owned(), path.to_owned())));
    }
    log.seek(offset);
    let RawEntry::Record(record) = log.read_raw()? else { return Ok(None) };
    let step = |offset, bytes: Vec<u8>, remedy: String, loss| {
        let action = FileAction::Write { path: path.to_owned(), offset, bytes };
        Some(RepairStep { problem: problem.to_owned(), remedy, loss, is_optional: false, action })
    };
    let checksum = u64::from(record.checksum);
    if record.stored == checksum {
        let end = record.payload_offset + record.payload.len() as u64;
        let is_end_wrong = record.has_end == Some(false);
        return Ok(if is_end_wrong { step(end, b"B".to_vec(), "the byte after the record is corrected".to_owned(), None) } else { None });
    }
    if record.has_end != Some(true) {
        return Ok(None);
    }
    let zxid = Txn::decode(record.payload).ok().map(|txn| Zxid(txn.header.zxid)).filter(|zxid| follows(last, *zxid));
    Ok(match (bits::find(record.payload, record.stored, record.checksum), zxid) {
        (Some(FlippedBit::Payload { index, value }), _) => {
            let at = record.payload_offset + index as u64;
            step(at, vec![value], format!("a single bit is wrong, in byte {at}, and is corrected, so that the checksum matches"), None)
        }
        (Some(FlippedBit::Checksum), Some(_)) => {
            let remedy = "a single bit of the checksum is wrong, and is corrected".to_owned();
            step(offset, checksum.to_be_bytes().to_vec(), remedy, None)
        }
        (None, Some(zxid)) => {
            let remedy = format!("the checksum of {zxid} is recomputed, so that it and all later transactions are kept");
            let loss = format!("a part of transaction {zxid}: some of its bytes are corrupt, and they cannot be identified");
            step(offset, checksum.to_be_bytes().to_vec(), remedy, Some(loss))
        }
        (_, None) => None,
    })
}

/// Diagnoses a log that cannot be replayed after `last`. If a disk store has the missing txns, a truncation would discard the log after
/// the store, which the server can still replay.
fn unreadable_after(
    fs: &dyn FileSystem,
    place: &DataDirectories,
    path: &Path,
    offset: u64,
    last: Zxid,
    problem: String,
) -> Result<Diagnosis, ToolError> {
    Ok(match end_of_most_recent_replica(&place.options, &place.settings).filter(|end| *end > last) {
        Some(end) => Diagnosis::Salvageable(problem, end),
        None => Diagnosis::Repairable(cut(fs, place, path, offset, last, problem)?),
    })
}

/// Plans to truncate the log at `offset`, past which it cannot be replayed.
fn cut(
    fs: &dyn FileSystem,
    place: &DataDirectories,
    path: &Path,
    offset: u64,
    last: Zxid,
    problem: String,
) -> Result<RepairStep, ToolError> {
    let dir = &place.options.log_dir;
    let logs: Vec<_> = list_logs(fs, dir)?.into_iter().map(|(_, name)| dir.join(name)).skip_while(|log| log != path).collect();
    let mut readable = None;
    for log in &logs {
        readable = verify::log(fs, log)?.zxids.map(|(_, end)| end).filter(|end| *end > last).or(readable);
    }
    let loss = match (last_marked(fs, dir)?.filter(|marked| *marked > readable.unwrap_or(last)), readable) {
        (Some(marked), _) => format!("all transactions after {last}; the log was durable up to {marked}"),
        (None, Some(end)) => format!("all transactions after {last}; the files hold some up to {end}"),
        (None, None) => format!("transactions after {last}, if there were any"),
    };
    let remedy = format!("the log is truncated after {last}, and the server continues from there");
    // Move the whole file away if no record would remain.
    let kept = usize::from(offset > log_header().len() as u64);
    let later = logs.into_iter().skip(kept).chain(place.mark_files()).collect();
    let action = if kept == 0 { FileAction::SetAside(later) } else { FileAction::Cut { path: path.to_owned(), offset, later } };
    Ok(RepairStep { problem, remedy, loss: Some(loss), is_optional: false, action })
}
