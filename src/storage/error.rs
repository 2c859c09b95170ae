//! The storage error type. Each message names the affected file and tells the operator what to do.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use paddock_console::size;

use super::names::log_name;
use crate::ids::{Epoch, Zxid};

/// An error while reading or writing the transaction log, a snapshot, an epoch file or the disk store.
#[derive(Clone, Debug, thiserror::Error)]
pub enum StorageError {
    /// A file system operation failed.
    #[error("cannot {operation} {path}: {source}{}", hint(source))]
    Io {
        /// The operation, as a verb.
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        source: Arc<io::Error>,
    },
    /// A part of a log file that had been synced is corrupt.
    #[error(
        "transaction log {path} is damaged at offset {offset}: {reason}. The last transaction read before it is {last}. \
         Restore this file from a backup, or run `paddock repair`"
    )]
    LogCorrupt {
        /// The log file.
        path: PathBuf,
        /// Where the first unreadable record begins, in bytes.
        offset: u64,
        /// The last zxid before the corruption, from the log or from the preceding snapshot.
        last: Zxid,
        /// What is wrong at this offset.
        reason: String,
    },
    /// There is a gap in the log's sequence of zxids.
    #[error(
        "transactions are missing: {path} has {found} at offset {offset}, but the one before it is {last}. A log file was lost, \
         usually {}, or a snapshot. Put it back, restore it from a backup, or run `paddock repair`",
        log_name(last.next())
    )]
    LogHole {
        /// The log file that holds the first transaction after the gap in the zxids.
        path: PathBuf,
        /// The byte offset of the first transaction after the gap.
        offset: u64,
        /// The last transaction before the gap.
        last: Zxid,
        /// The first transaction after the gap.
        found: Zxid,
    },
    /// The disk cannot read a log file.
    #[error(
        "transaction log {path} cannot be read at offset {offset}: {reason}. Check the disk and its permissions, or restore \
         this file from a backup. An ensemble member can use `paddock repair --refetch` instead"
    )]
    LogUnreadable {
        /// The log file.
        path: PathBuf,
        /// The byte offset of the first unreadable sector.
        offset: u64,
        /// The operating system's error message.
        reason: String,
    },
    /// The newest durable transactions are missing.
    #[error(
        "transactions are missing: {mark} says that {log} was durable up to offset {offset}, which is transaction {needed}, but the \
         files lead only to {reached}. A log file or a snapshot was lost: restore it from a backup, or run `paddock repair`. Only if \
         the log was shortened on purpose, and nothing is missing, remove {mark}"
    )]
    LogMissing {
        /// The path of `paddock.synced`, which records how much of the log is durable.
        mark: PathBuf,
        /// The log file that `paddock.synced` names.
        log: PathBuf,
        /// The byte offset up to which the file `log` was durable.
        offset: u64,
        /// The last transaction found.
        reached: Zxid,
        /// The last transaction that was durable.
        needed: Zxid,
    },
    /// A server without other voters lacks a log file with acknowledged transactions.
    #[error(
        "transactions are missing: the log file {log} is missing or incomplete. Writes were acknowledged up to transaction {needed}, \
         but the remaining files lead only to {reached}. Put the file back, and start the server again. If the file is lost, restore a \
         backup, or accept the loss with `paddock repair`"
    )]
    LogFileMissing {
        /// The log file.
        log: PathBuf,
        /// The last transaction found.
        reached: Zxid,
        /// The last transaction that was durable.
        needed: Zxid,
    },
    /// A snapshot is truncated or fails a checksum.
    #[error("snapshot {path} is damaged at offset {offset} of its uncompressed content: {reason}")]
    SnapshotCorrupt {
        /// The snapshot file.
        path: PathBuf,
        /// How many uncompressed bytes had been read.
        offset: u64,
        /// What is wrong at this offset.
        reason: String,
    },
    /// A received snapshot that was being installed when the server stopped is corrupt.
    #[error(
        "received snapshot {path} is damaged: it was replacing all snapshots and logs when the server stopped. Remove it. If snapshots \
         and logs are complete, the server continues with them; if not, run `paddock repair`"
    )]
    InstallCorrupt {
        /// The snapshot.
        path: PathBuf,
    },
    /// A snapshot in progress was aborted, because the tree was replaced or because concurrent changes needed too much memory.
    #[error("the snapshot of {zxid} was cancelled: the data was replaced, or too much changed while the snapshot was being written")]
    SnapshotAborted {
        /// The zxid of the snapshot.
        zxid: Zxid,
    },
    /// The snapshots and log no longer contain all durable transactions.
    #[error("snapshots and log do not lead to transaction {last} any more, which was durable: files were lost while the server ran")]
    HistoryLost {
        /// The last transaction that was durable.
        last: Zxid,
    },
    /// The newest snapshot is corrupt, and its state cannot be rebuilt from an older snapshot and the log.
    #[error(
        "snapshot {path} is damaged ({reason}), and the log cannot replace it: from snapshot {from} it leads only to {reached}, not to \
         {needed}. Restore the snapshot or the missing log files from a backup, or run `paddock repair`"
    )]
    SnapshotNotReplaceable {
        /// The newest corrupt snapshot.
        path: PathBuf,
        /// What is wrong with the snapshot.
        reason: String,
        /// The zxid of the older snapshot that was tried.
        from: Zxid,
        /// The last transaction that the log holds.
        reached: Zxid,
        /// The zxid of the corrupt snapshot.
        needed: Zxid,
    },
    /// There are snapshots, but none can be loaded.
    #[error("no valid snapshot in {dir}: {count} tried, the newest is {newest} ({reason}). Restore one from a backup")]
    NoValidSnapshot {
        /// The directory of the snapshots.
        dir: PathBuf,
        /// How many files were tried.
        count: usize,
        /// The name of the newest snapshot.
        newest: String,
        /// What is wrong with the newest snapshot.
        reason: String,
    },
    /// There are log files but no snapshot to start from.
    #[error(
        "no snapshot in {snap_dir}, but there is the transaction log {log}. Something is missing: restore the snapshots. Only when \
         upgrading from ZooKeeper 3.4, where a server may have had none, run `paddock migrate files --config zoo.cfg --release 3.4.14`, \
         or set snapshot.trust.empty=true for one start"
    )]
    SnapshotsMissing {
        /// The directory of the snapshots.
        snap_dir: PathBuf,
        /// The oldest log file.
        log: PathBuf,
    },
    /// A needed directory does not exist and may not be created.
    #[error("directory {path} does not exist, and zookeeper.datadir.autocreate is false: create it, or correct dataDir and dataLogDir")]
    MissingDirectory {
        /// The directory.
        path: PathBuf,
    },
    /// A directory is a symbolic link to something that does not exist.
    #[error(
        "{path} is a symbolic link to {target}, which does not exist: create or mount that directory, or correct dataDir and dataLogDir"
    )]
    DanglingLink {
        /// The link.
        path: PathBuf,
        /// The link's missing target.
        target: PathBuf,
    },
    /// The log directory is empty, although this server has had a log. Typically, the log disk is not mounted.
    #[error(
        "log directory {path} is empty, though this server has run with the snapshots in {snap_dir}: if its disk is not mounted, all \
         transactions after the last snapshot are missing. Mount it, restore its files, or run `paddock repair`. Only if you want to \
         start a new log, and no transactions are missing, create the empty file {lock}"
    )]
    LogDirectoryEmpty {
        /// The directory of the log.
        path: PathBuf,
        /// The directory of the snapshots.
        snap_dir: PathBuf,
        /// The missing file that a server always leaves in its log directory.
        lock: PathBuf,
    },
    /// The server last used a different log directory, and the configured one lacks some of its transactions.
    #[error(
        "the log of the snapshots in {snap_dir} was in {before}, and {path} does not hold all of it: transactions would be missing. \
         Correct dataLogDir, or move the files of the log. Only if you want to start a new log, and no transactions are missing, \
         remove {lock}"
    )]
    LogElsewhere {
        /// The configured log directory.
        path: PathBuf,
        /// The previously used log directory.
        before: PathBuf,
        /// The directory of the snapshots.
        snap_dir: PathBuf,
        /// The file that records the previous log directory.
        lock: PathBuf,
    },
    /// There is no database, and `db.autocreate=false` forbids creating one.
    #[error(
        "{path} holds no database, and db.autocreate=false forbids creating an empty one. If this server is new, create the empty file \
         {marker}; if not, its data is missing: check dataDir, dataLogDir and their mounts"
    )]
    NoDatabase {
        /// Where the snapshots would be.
        path: PathBuf,
        /// The marker file that permits one startup with an empty database.
        marker: PathBuf,
    },
    /// Another process uses the data directory.
    #[error("data directory {path} is in use: another server holds the lock {lock}. Stop that server, or give this one its own dataDir")]
    Locked {
        /// The directory.
        path: PathBuf,
        /// The lock file.
        lock: PathBuf,
    },
    /// A log file is in the snapshot directory, or a snapshot is in the log directory (`FileTxnSnapLog.checkLogDir`, `checkSnapDir`).
    #[error(
        "{path} is in the wrong directory: when dataLogDir differs from dataDir, move log.* to dataLogDir and snapshot.* to dataDir. If \
         the two keys are swapped in zoo.cfg, correct them instead"
    )]
    Misplaced {
        /// The misplaced file.
        path: PathBuf,
    },
    /// An epoch file does not hold a number.
    #[error(
        "epoch file {path} does not hold a number from 0 to 2147483647 but {found:?}: restore it, or write the epoch (the zxid's \
         high half) of the last transaction"
    )]
    EpochFile {
        /// The file.
        path: PathBuf,
        /// The first characters of the file.
        found: String,
    },
    /// One of the two epoch files was lost.
    #[error(
        "epoch file {path} is missing, though {other} says {epoch} and the last transaction is {last}. Restore it from a backup, or \
         run `paddock repair`"
    )]
    EpochMissing {
        /// The file that is missing.
        path: PathBuf,
        /// The epoch file that still exists.
        other: PathBuf,
        /// The epoch in the existing file.
        epoch: Epoch,
        /// The zxid of the last transaction.
        last: Zxid,
    },
    /// `acceptedEpoch` is lower than `currentEpoch`, which Zab never allows.
    #[error(
        "{dir}: acceptedEpoch is {accepted}, below currentEpoch, which is {current}: the disk lost the newer one. Restore the files from a \
         backup, or run `paddock repair`"
    )]
    EpochsContradict {
        /// The directory of the epoch files.
        dir: PathBuf,
        /// The value of `acceptedEpoch`.
        accepted: Epoch,
        /// The value of `currentEpoch`.
        current: Epoch,
    },
    /// A transaction cannot be decoded.
    #[error("transaction {zxid} in {path} at offset {offset} cannot be applied: {reason}")]
    TxnRejected {
        /// The log file.
        path: PathBuf,
        /// Where the record begins, in bytes.
        offset: u64,
        /// The zxid of the transaction.
        zxid: Zxid,
        /// Why the transaction cannot be applied.
        reason: String,
    },
    /// A transaction is empty, or too large for the log format.
    #[error("transaction {zxid} has {size} bytes; a log record holds 1 to {limit}")]
    PayloadSize {
        /// The zxid of the transaction.
        zxid: Zxid,
        /// The transaction's size in bytes.
        size: usize,
        /// The maximum allowed size in bytes.
        limit: usize,
    },
    /// An appended transaction's zxid is not greater than the last zxid in the log.
    #[error("transaction {zxid} was appended to the log after {last}")]
    AppendOrder {
        /// The zxid appended.
        zxid: Zxid,
        /// The zxid of the previously appended transaction.
        last: Zxid,
    },
    /// A new log file would overwrite an existing file that holds records.
    #[error("transaction log {path} exists and holds records: a new log file would overwrite them. Move it away if it is not wanted")]
    LogExists {
        /// The log file.
        path: PathBuf,
    },
    /// The disk store cannot be used with this data directory.
    #[error("disk store {path}: {problem}. {advice}")]
    Store {
        /// The store's directory, or the affected file.
        path: PathBuf,
        /// What was found, and what was expected.
        problem: String,
        /// What the operator should do to fix the problem.
        advice: String,
    },
    /// A file of a disk store is corrupt or missing.
    #[error("disk store {path}: {problem}. {advice}")]
    StoreCorrupt {
        /// The store's directory, or the affected file.
        path: PathBuf,
        /// What was found, and what was expected.
        problem: String,
        /// What the operator should do to fix the problem.
        advice: String,
    },
    /// All checksums match, but the digest of the recovered tree differs from the stored digest.
    #[error(
        "the files in {dir} have a digest mismatch: the tree's digest differs from the one that was stored with transaction {zxid}. Run \
         `paddock repair`, or restore a backup"
    )]
    DigestMismatch {
        /// The directory of the snapshots.
        dir: PathBuf,
        /// The last transaction whose digest was compared.
        zxid: Zxid,
    },
    /// The server stopped while a leader's snapshot was replacing corrupt files.
    #[error(
        "{marker} says that the server stopped while a leader's snapshot was replacing its files, so they may be incomplete. Start it as a \
         member with paddock.selfRepair=true, or restore a backup"
    )]
    RepairUnfinished {
        /// The marker file of the unfinished repair.
        marker: PathBuf,
    },
    /// A snapshot has valid checksums, but its znodes do not form a tree from which a disk store can be built.
    #[error("the snapshot of {zxid} is not a tree: {reason}. Move it away, so that an older one is used, or restore a backup")]
    SnapshotNoTree {
        /// The zxid of the snapshot.
        zxid: Zxid,
        /// Which znode is inconsistent.
        reason: String,
    },
    /// The log directory still has transactions that a restore has discarded.
    #[error(
        "the transaction log in {path} is left over from before the restore, and would change the restored data. Move its log.* and \
         paddock.* files away, and start the server again. Only if you want to apply that log to the restored data, remove {marker}"
    )]
    LogBeforeRestore {
        /// The log directory.
        path: PathBuf,
        /// The file that records the restore.
        marker: PathBuf,
    },
    /// `paddock restore` is writing to the data directory.
    #[error("`paddock restore` is writing to {path}: start the server when the restore has finished")]
    RestoreRunning {
        /// The data directory.
        path: PathBuf,
    },
}

impl StorageError {
    pub(crate) fn store(path: &Path, problem: &str, advice: &str) -> Self {
        Self::Store { path: path.to_path_buf(), problem: problem.to_owned(), advice: advice.to_owned() }
    }

    pub(crate) fn store_corrupt(path: &Path, problem: &str, advice: &str) -> Self {
        Self::StoreCorrupt { path: path.to_path_buf(), problem: problem.to_owned(), advice: advice.to_owned() }
    }

    pub(crate) fn newer_store(path: &Path, format: u64) -> Self {
        let problem = format!("found format {format} of a newer version of Paddock, expected format {}", crate::tree::disk::FORMAT_VERSION);
        Self::store(path, &problem, "Start that version; or let it take a snapshot, and move the store and version-2/paddock.store away")
    }

    /// The error of a snapshot that is not started, because it would fill the volume of `dir`.
    pub(crate) fn snapshot_does_not_fit(dir: &Path, needed_bytes: u64, free_bytes: u64) -> Self {
        let needed = size::format(needed_bytes);
        let free = size::format(free_bytes);
        let text = format!(
            "it needs {needed}, including the space that the server must keep free, but only {free} are free. Free space, or enlarge the volume"
        );
        Self::io("start a snapshot in", dir, io::Error::other(text))
    }

    /// Wraps an I/O error with the operation and path that failed.
    pub(crate) fn io(operation: &'static str, path: &Path, source: io::Error) -> Self {
        Self::Io { operation, path: path.to_path_buf(), source: Arc::new(source) }
    }

    /// Whether data is corrupt or lost, so that an intact copy would fix the error. False for errors such as wrong paths or permissions, a
    /// full disk, or a newer format.
    #[must_use]
    pub(crate) fn is_corruption(&self) -> bool {
        match self {
            Self::Io { operation, source, .. } => {
                *operation == "read" && source.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error())
            }
            Self::LogCorrupt { .. }
            | Self::LogHole { .. }
            | Self::LogUnreadable { .. }
            | Self::LogMissing { .. }
            | Self::LogFileMissing { .. }
            | Self::LogDirectoryEmpty { .. }
            | Self::TxnRejected { .. }
            | Self::HistoryLost { .. }
            | Self::SnapshotCorrupt { .. }
            | Self::SnapshotNotReplaceable { .. }
            | Self::SnapshotNoTree { .. }
            | Self::NoValidSnapshot { .. }
            | Self::SnapshotsMissing { .. }
            | Self::InstallCorrupt { .. }
            | Self::EpochFile { .. }
            | Self::EpochMissing { .. }
            | Self::EpochsContradict { .. }
            | Self::StoreCorrupt { .. }
            | Self::DigestMismatch { .. }
            | Self::RepairUnfinished { .. } => true,
            Self::SnapshotAborted { .. }
            | Self::MissingDirectory { .. }
            | Self::DanglingLink { .. }
            | Self::LogElsewhere { .. }
            | Self::NoDatabase { .. }
            | Self::Locked { .. }
            | Self::LogBeforeRestore { .. }
            | Self::RestoreRunning { .. }
            | Self::Misplaced { .. }
            | Self::PayloadSize { .. }
            | Self::AppendOrder { .. }
            | Self::LogExists { .. }
            | Self::Store { .. } => false,
        }
    }

    /// Whether the disk is full.
    #[must_use]
    pub(crate) fn is_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if matches!(source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded))
    }
}

/// Returns advice for the operator to append to an I/O error message, or an empty string.
fn hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => ". The server's user must be able to read and write its data directories and all files in them",
        io::ErrorKind::ReadOnlyFilesystem => ". The file system is read-only: find the cause, and remount it read-write",
        // Do not advise a restart, because a member waits for space and then rejoins by itself.
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => ". Free disk space, or enlarge the volume",
        _ => "",
    }
}

/// Adds the operation and the path to an `io::Result`.
pub(crate) trait IoContext<T> {
    /// Turns the error into [`StorageError::Io`].
    fn context(self, operation: &'static str, path: &Path) -> Result<T, StorageError>;
}

impl<T> IoContext<T> for io::Result<T> {
    fn context(self, operation: &'static str, path: &Path) -> Result<T, StorageError> {
        self.map_err(|e| StorageError::io(operation, path, e))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_for_a_full_disk_also_fits_a_member_that_rejoins_by_itself() {
        let text = StorageError::io("write", Path::new("log.1"), io::ErrorKind::StorageFull.into()).to_string();
        assert!(text.contains("Free disk space") && !text.contains("start"), "{text}");
    }
}
