//! Restores one subtree into a live ensemble. This is the client side of `paddock restore --path` and `paddock undo`.
//!
//! `plan` lists the necessary writes, `trial` has the server validate them without changing anything, and `write` sends them. Each write
//! carries the znode version that was compared, so a concurrent change stops the restore, and running it again resumes the work. `missing`
//! plans an undo, which only creates znodes, and `denied` removes the writes that the undo has no permission for.

mod denied;
mod missing;
pub(super) mod plan;
pub(super) mod trial;
pub(super) mod write;

use std::sync::Arc;

use paddock_proto::records::data::Acl;

pub use super::record::ZnodeKind;
pub use denied::DeniedWrites;
pub use missing::{Deleted, LeftOut, PresentZnode};
pub use plan::{Options, Plan, RestoreCounts};

/// The earlier state of a znode.
#[derive(Clone, Debug)]
pub struct PastZnode {
    /// The data, or `None` for null data.
    pub data: Option<Vec<u8>>,
    /// The znode's ACL.
    pub acl: Arc<[Acl<'static>]>,
    /// The kind of znode.
    pub kind: ZnodeKind,
    /// The number of its next sequential child.
    pub counter: i32,
    /// When the znode was created, in ms since 1970.
    pub created_ms: i64,
}
