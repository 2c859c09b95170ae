//! Defines the restore request that is passed to the log thread, and the result that comes back. `restore.rs` describes the procedure.

use std::path::PathBuf;
use std::sync::mpsc::Sender;

use thiserror::Error;

use crate::database::{Generation, State};
use crate::ids::Epoch;
use crate::storage::ReceivedSnapshot;
use crate::tree::data_tree::DataTree;
use crate::zab::RestorePoint;

#[derive(Debug, Error)]
pub(in crate::server) enum RestoreError {
    #[error("nothing was changed: {0}")]
    Refused(&'static str),
    #[error("nothing was changed: {0}")]
    Failed(String),
    #[error(
        "no quorum has confirmed the restore: the ensemble has either the old data or the restored data. Retry when there is a leader. \
         The old data is kept in {}", kept.display()
    )]
    Unconfirmed { kept: PathBuf },
}

/// A prepared restore, queued for the log thread.
pub(in crate::server) struct Prepared {
    pub(super) point: RestorePoint,
    /// After the restore, leaders must use a higher epoch than this.
    pub(in crate::server) epoch: Epoch,
    pub(in crate::server) file: ReceivedSnapshot,
    pub(in crate::server) state: State,
    pub(super) generation: Option<Generation>,
    pub(in crate::server) done: Sender<Result<ReplacedData, RestoreError>>,
}

pub(in crate::server) struct ReplacedData {
    pub(in crate::server) kept: PathBuf,
    /// Returned so that the requesting thread frees it. Freeing a large tree on the log thread would delay the election that follows.
    pub(super) _old_tree: DataTree,
    pub(in crate::server) reload_count: u64,
}
