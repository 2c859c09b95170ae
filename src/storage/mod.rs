//! Writes, recovers, truncates and purges the files of a data directory: transaction log, snapshots and epochs, in ZooKeeper's formats.
//!
//! A txn survives any crash once [`TxnLog::commit`] has returned, and a failed commit is never retried. A snapshot gets its final name only
//! when it is complete and durable. The directory is synced after each create, rename and remove.

pub(crate) mod behind_store;
pub(crate) mod directory;
pub mod epoch_file;
mod error;
mod files_lock;
pub(crate) mod first_start;
mod fs;
pub(crate) mod inventory;
pub(crate) mod kept_history;
mod layout;
mod log;
mod names;
mod paced_removal;
pub(crate) mod page_cache;
mod purge;
mod recovery;
mod replacement;
mod snapshot;
pub(crate) mod snapshot_request;
pub(crate) mod space;
mod store_identity;
mod store_link;
#[cfg(test)]
mod tests;
mod watched;
pub(crate) mod whole_file;

pub use directory::Directories;
pub(crate) use error::IoContext;
pub use error::StorageError;
pub(crate) use files_lock::FilesLock;
pub(crate) use fs::DirectoryLock;
pub use fs::{File, FileFacts, FileIdentity, FileSystem, RealFileSystem};
pub(crate) use fs::{ForbidFileCalls, umask_for_copy};
pub use inventory::unlisted_files;
pub use layout::{log_header, put_record};
pub(crate) use log::cursor::{LogStep, walk_log};
pub(crate) use log::end_marker::cut_log_at;
pub use log::for_learners::{HistoryReader, HistoryReaderSettings};
pub(crate) use log::mark::Checkpoint;
pub(crate) use log::mark::{WITNESS_NAME, adopt_copy, is_of_other_files, is_proven_live_copy, last_marked, torn_batch};
pub(crate) use log::needed::NeededLog;
pub(crate) use log::reader::{LogEnd, RawEntry, RawRecord};
pub use log::reader::{LogEntry, LogReader};
pub(crate) use log::scanner::read_txn;
pub(crate) use log::scanner::{LogScanner, LogStart, ScanEnd, txn_time_ms, used_bytes};
pub(crate) use log::writer::ReclaimSpace;
pub use log::writer::{TxnLog, TxnLogOptions};
pub use names::list_snapshots;
pub(crate) use names::{LOCK_NAME, MARK_NAME, SnapshotName, list_logs, parse_snapshot_name, snapshot_name};
pub(crate) use names::{log_name, parse_log_name, remove_if_there};
pub use purge::{Retention, purge};
pub use recovery::{RecoveryOptions, RecoveryReport, recover};
pub(crate) use recovery::{Restore, check_misplaced_files, inspect, rebuild};
pub(crate) use recovery::{divergence, lost_members, membership_file, missing_log, ran_alone, salvage, scrub, waiting_note};
pub use replacement::install::ReceivedSnapshot;
pub(crate) use replacement::marker as replacement_marker;
pub(crate) use replacement::truncate::{Truncation, truncate, truncate_and_rebuild};
pub(crate) use replacement::{kept_files, loss_record, restore_record, restored_epoch, rewrite};
pub use snapshot::codec::Compression;
pub(crate) use snapshot::codec::compression_of;
pub(crate) use snapshot::copy::copy_snapshot;
pub(crate) use snapshot::copy::copy_snapshot_with_owners;
pub use snapshot::stream::{ReceiveError, Received, SnapshotReceiver, put_signature};
pub(crate) use snapshot::{EachStat, read_snapshot_from};
pub use snapshot::{Sections, SnapshotWriter, read_snapshot};
pub(crate) use snapshot::{SnapshotAclEntry, SnapshotVisitor};
pub(crate) use store_identity::{IDENTITY_NAME, StoreIdentity};
pub use store_link::STORE_LINK_NAME;
pub(crate) use store_link::{Anchor, StoreLink};
pub(crate) use watched::{Pace, Purpose, WatchedFileSystem};
