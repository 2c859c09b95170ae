//! A server's durable state: transaction log, snapshots and epochs. The interface is synchronous, and uses no clock or sockets.
//!
//! Startup calls [`restore`] once. After that the log thread writes through a [`Journal`], and the snapshot thread through a
//! [`SnapshotJob`]. Offline tools read with [`inspect`], which changes nothing.
//!
//! With the disk store, startup calls [`DiskStore::restore`] instead. Its read-ahead is the only part that starts threads.

mod journal;
mod journal_mend;
#[cfg(test)]
mod journal_mend_tests;
mod landmarks;
mod logged_digest;
mod restore;
mod salvage;
mod settings;
mod snapshot_due;
mod snapshot_job;
mod store;
mod upload;

pub(crate) use journal::Written;
pub use journal::{Journal, Truncated};
pub(crate) use journal_mend::{FilesFault, Promised};
pub(crate) use landmarks::{Landmarks, origin};
pub(crate) use logged_digest::{logged_digest, older_right_snapshot};
pub use restore::{RestoredDatabase, State, inspect, restore};
pub(crate) use salvage::{Readable, Salvage};
pub use settings::DatabaseSettings;
pub use snapshot_job::SnapshotJob;
pub(crate) use snapshot_job::{OnWrongTree, TreeWalk, write_tree};
pub use store::DiskStore;
pub use store::dir::StoreSettings;
pub(crate) use store::dir::{Generation, failure_advice, generation_number, note_corruption};
pub use store::engines::Engines;
pub(crate) use store::engines::RealEngines;
pub(crate) use store::inspect::{Extent, REPLAY_THREADS, TOOL_CACHE_BYTES, end_of_most_recent_replica, inspect_either};
pub(crate) use store::load::write_through;
pub(crate) use store::read_ahead::{read_ahead, run_in_parts};
pub use store::start::StoreStart;
pub(crate) use store::suspicion::note_read_error;
pub(crate) use upload::Upload;
