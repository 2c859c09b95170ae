//! Holds a lock on a file in the snapshot directory for as long as this server is not synchronized with a leader.
//!
//! The lock tells `paddock backup` that the data may be stale, without a connection or authentication. Unlike a marker file, a lock
//! disappears with its process.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use crate::server::disk::background_drop::BackgroundDrop;
use crate::server::node::Node;
use crate::storage::inventory;
use crate::storage::{FileSystem, RealFileSystem};

/// The file in the snapshot directory that a server locks while it has no leader, to tell `paddock backup` that the data may be stale.
const NAME: &str = inventory::ELECTION_LOCK;
/// Pause before another attempt to lock `paddock.election.lock`, which `paddock backup` may hold for a moment.
const RETRY: Duration = Duration::from_millis(500);

/// Locks the file that tells backups that this server has no leader. The returned task unlocks and relocks the file as the role changes.
pub(in crate::server) fn follow_role(node: Arc<Node>, snap_dir: PathBuf) -> impl Future<Output = ()> {
    let take = move || RealFileSystem.lock(&snap_dir.join(NAME)).ok().flatten().map(BackgroundDrop::new);
    let mut held = node.ensemble.as_ref().and_then(|_| take());
    async move {
        let Some(ensemble) = &node.ensemble else { return };
        loop {
            let is_serving = ensemble.status().serving.is_some();
            if is_serving {
                held = None;
            } else if held.is_none() {
                held = tokio::task::spawn_blocking(take.clone()).await.unwrap_or(None);
            }
            if is_serving || held.is_some() {
                ensemble.role_changes.notified().await;
            } else {
                tokio::time::sleep(RETRY).await;
            }
        }
    }
}

/// Whether a server is running on these files without a leader. Needs only read permission.
pub(crate) fn is_without_leader(snap_dir: &Path) -> bool {
    File::open(snap_dir.join(NAME)).is_ok_and(|file| flock(&file, FlockOperation::NonBlockingLockShared) == Err(Errno::WOULDBLOCK))
}
