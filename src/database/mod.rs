//! Durable state of one server: transaction log, snapshots and epochs, as plain calls without threads, clock or sockets.
//!
//! A start calls [`restore`] once. After that the log thread writes through a [`Journal`], and the snapshot thread through a
//! [`SnapshotJob`]. Offline tools read with [`inspect`], which changes nothing.

mod journal;
mod restore;
mod settings;
mod snapshot_due;
mod snapshot_job;
mod upload;

pub use journal::{Journal, Truncated, Written};
pub use restore::{RestoredDatabase, State, inspect, restore};
pub use settings::DatabaseSettings;
pub use snapshot_job::SnapshotJob;
pub(crate) use snapshot_job::TreeWalk;
pub(crate) use upload::Upload;
