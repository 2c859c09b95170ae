//! Writes the txn log and snapshots, purges old files and restores backups. These block on the disk, so they run outside the replica lock.

pub(super) mod background_drop;
pub(super) mod background_sync;
pub(super) mod budget;
pub(super) mod command;
pub(super) mod directory_size;
pub(super) mod full;
mod group_commit;
pub(super) mod listing_cache;
pub(super) mod log_thread;
pub(super) mod request_bell;
pub(super) mod restore;
pub(super) mod restore_job;
pub(super) mod snapshots;
pub(super) mod unapplied;
pub(super) mod volumes;
pub(super) mod watch;
