//! What a reader of the znode cache knows at one moment. Each reader keeps its own snapshot.

use std::sync::Arc;

pub(crate) use paddock_znode_cache::snapshot::{ChangeSet, Entries, Entry, Key, Part, Replaced, Tree, Want, Wants};

use crate::records::view::View;

/// The cached znodes, and the roles.
#[derive(Default)]
pub(crate) struct Snapshot {
    pub entries: Entries,
    /// The master and the candidates of each service that agents manage, if a [`Want::View`] requested them.
    pub view: Option<Arc<View>>,
}
