//! Removes from the AdminServer's reports the paths that a caller could not learn by listing children on the client port.

use foldhash::HashMap;

use super::caller::HttpCaller;
use super::tree_reader::TreeReader;
use crate::proto::error_code::ErrorCode;

const PARENTS_MAX: usize = 4096;

/// Create this after listing the paths, so that a disk store's point-in-time view has their ancestors.
pub(in crate::server::http) struct VisiblePaths {
    reader: TreeReader,
    /// The results of [`Self::obstacle`] by parent. Listed paths usually share few parents.
    obstacles: HashMap<String, Option<ErrorCode>>,
}

impl VisiblePaths {
    pub(in crate::server::http) fn new(caller: &HttpCaller) -> Self {
        Self { reader: TreeReader::new(caller), obstacles: HashMap::default() }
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
        if let Some(obstacle) = self.obstacles.get(parent) {
            return *obstacle;
        }
        let obstacle = path.match_indices('/').find_map(|(end, _)| self.reader.stat(&path[..end]).err());
        if self.obstacles.len() >= PARENTS_MAX {
            self.obstacles.clear();
        }
        self.obstacles.insert(parent.to_owned(), obstacle);
        obstacle
    }
}
