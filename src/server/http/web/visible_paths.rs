//! Removes from the AdminServer's reports the paths that a caller could not learn by listing children on the client port.

use super::caller::HttpCaller;
use super::tree_reader::TreeReader;
use crate::proto::error_code::ErrorCode;

/// Create this after listing the paths, so that a disk store's point-in-time view has their ancestors.
pub(in crate::server::http) struct VisiblePaths {
    reader: TreeReader,
    /// The parent of the last path, and the result of [`Self::obstacle`]. Consecutive paths usually have the same parent.
    last: Option<(String, Option<ErrorCode>)>,
}

impl VisiblePaths {
    pub(in crate::server::http) fn new(caller: &HttpCaller) -> Self {
        Self { reader: TreeReader::new(caller), last: None }
    }

    /// Whether the caller may learn of a znode. A missing ancestor was deleted after the listing, and its ACL may have protected the name.
    pub(in crate::server::http) fn has_znode(&mut self, path: &str) -> bool {
        self.obstacle(path).is_none()
    }

    /// Whether the caller may read every existing ancestor of `path`. Clients can watch paths that have no znode.
    pub(in crate::server::http) fn has_path(&mut self, path: &str) -> bool {
        self.obstacle(path) != Some(ErrorCode::NO_AUTH)
    }

    /// Why the caller cannot list the topmost ancestor that is missing or protected.
    fn obstacle(&mut self, path: &str) -> Option<ErrorCode> {
        let (parent, _) = path.rsplit_once('/').filter(|_| !self.reader.caller.bypasses_acls())?;
        if let Some((_, obstacle)) = self.last.as_ref().filter(|(last, _)| last == parent) {
            return *obstacle;
        }
        let obstacle = path.match_indices('/').find_map(|(end, _)| self.reader.stat(&path[..end]).err());
        self.last = Some((parent.to_owned(), obstacle));
        obstacle
    }
}
