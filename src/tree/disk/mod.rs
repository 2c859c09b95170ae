//! The disk store: all znodes in an [engine](paddock_engine::Engine), and the tree's slab as a cache of them.
//!
//! ```text
//! cache    znodes in the slab, each with all its ancestors; txns are applied to them as in the memory store
//! layer    the applied changes that the engine lacks; written as one batch once they are committed, or are many
//! engine   the tree at one zxid
//! ```
//!
//! A lookup consults them in this order, and its result must not depend on what is cached. To avoid disk reads under the tree's lock,
//! callers first list the znodes that they need, [fetch](Fetch) them without the lock, and add them to the cache.

mod absent;
mod cache;
mod due;
mod fetch;
mod frozen;
mod head;
mod layer;
mod layout;
mod loader;
mod long_lists;
mod lookup;
mod open;
mod quota_count;
mod slots;
#[cfg(test)]
mod tests;

pub(crate) use cache::CACHED_ZNODE_BYTES;
#[cfg(test)]
pub(crate) use cache::DiskFigures;
pub(super) use cache::{DiskState, is_config_or_quota};
pub use fetch::{Fetch, Need};
pub(crate) use frozen::{DescendantCount, FrozenTree};
pub use head::Head;
pub(crate) use head::{FORMAT_VERSION, HeadError};
pub(crate) use layout::ZnodeRecord;
pub use loader::Loader;
pub(crate) use long_lists::CACHED_CHILDREN_MAX;
pub use open::DiskOptions;
