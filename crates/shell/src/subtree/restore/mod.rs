//! One subtree back into a live ensemble, as it was: the client's side of `paddock restore --path` and `paddock undo`.
//!
//! `plan` compares and lists the writes, `trial` lets the server judge them without a change, and `write` sends them. Each write carries
//! the version that was compared, so a concurrent change stops the restore, and a second one goes on where it stopped.
//! `missing` plans an undo, which only creates.

mod missing;
mod plan;
pub(super) mod trial;
pub(super) mod write;

use std::sync::Arc;

use paddock_proto::records::data::Acl;

pub use super::record::ZnodeKind;
pub use missing::{Deleted, LeftOut, PresentZnode};
pub use plan::{Options, Plan, RestoreCounts};

/// A znode as it was.
#[derive(Clone, Debug)]
pub struct PastZnode {
    /// `None` is null.
    pub data: Option<Vec<u8>>,
    /// Its ACL.
    pub acl: Arc<[Acl<'static>]>,
    /// Its kind.
    pub kind: ZnodeKind,
    /// The number of its next sequential child.
    pub counter: i32,
    /// When it was created, ms since 1970.
    pub created_ms: i64,
}
