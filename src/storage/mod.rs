//! Files of a data directory: transaction log, snapshots and epochs in ZooKeeper's formats. Written, recovered, truncated and purged here.
//!
//! Contract: txns for which [`TxnLog::commit`] has returned survive any crash; a failed commit is final. A snapshot exists under its
//! name only when it is whole and durable. After each create, rename and remove the directory is synced too.

pub(crate) mod behind_store;
mod copy_end;
pub mod directory;
pub mod epoch_file;
mod error;
mod files_lock;
mod fs;
mod history;
mod install;
pub(crate) mod kept_files;
mod layout;
mod log_reader;
mod log_scanner;
mod mark;
mod names;
mod overlap;
mod paced_removal;
pub(crate) mod page_cache;
mod purge;
mod recovery;
mod replacement;
#[cfg(test)]
mod replacement_tests;
mod replay;
pub(crate) mod restored_epoch;
pub(crate) mod rewrite;
pub(crate) mod salvage;
#[cfg(test)]
mod salvage_tests;
pub(crate) mod scrub;
mod snapshot;
mod snapshot_codec;
mod snapshot_copy;
pub(crate) mod snapshot_request;
mod snapshot_stream;
mod store_identity;
mod store_link;
mod stream_parser;
#[cfg(test)]
mod tests;
mod truncate;
mod txn_log;
mod uncached;
pub mod whole_file;

pub use directory::Directories;
pub(crate) use error::IoContext;
pub use error::StorageError;
pub use files_lock::{FilesGuard, FilesLock};
pub use fs::{DirectoryLock, File, FileFacts, FileIdentity, FileSystem, RealFileSystem};
pub(crate) use history::read_txn;
pub use history::{HistoryReader, HistoryReaderSettings};
pub use install::ReceivedSnapshot;
pub use layout::{log_header, put_record};
pub use log_reader::{LogEnd, LogEntry, LogHeader, LogReader, RawEntry, RawRecord};
pub use log_scanner::{LogScanner, LogStart, ScanEnd, txn_time_ms, used_bytes};
pub(crate) use mark::{WITNESS_NAME, is_of_other_files, last_marked};
pub(crate) use names::log_name;
pub use names::{LOCK_NAME, MARK_NAME, SnapshotName, list_logs, list_snapshots, parse_snapshot_name, snapshot_name};
pub use purge::purge;
pub(crate) use purge::purge_for_room;
pub use recovery::{RecoveryOptions, RecoveryReport, Restore, inspect, rebuild, recover};
pub use replacement::marker as replacement_marker;
pub use snapshot::{Sections, SnapshotAclEntry, SnapshotVisitor, SnapshotWriter, read_snapshot};
pub use snapshot_codec::{Compression, compression_of};
pub use snapshot_copy::copy_snapshot;
pub use snapshot_stream::{ReceiveError, Received, SnapshotReceiver, put_signature};
pub(crate) use store_identity::{IDENTITY_NAME, StoreIdentity};
pub use store_link::{Anchor, STORE_LINK_NAME, StoreLink};
pub use truncate::{Truncation, truncate, truncate_and_rebuild};
pub(crate) use txn_log::MakeRoom;
pub use txn_log::{CommitStats, TxnLog, TxnLogOptions};
pub(crate) use uncached::{Pace, UncachedFileSystem};
