//! The pure data tree: znodes, ACLs, quotas, digest and watches. No async, no clock, no socket.
//!
//! It opens no file, but with a disk store a look-up that misses the cache reads through the engine (`disk/lookup.rs`).

pub mod acl;
pub mod apply;
pub(crate) mod charset;
pub mod data_tree;
mod defragment;
pub mod digest;
pub mod disk;
mod ending_sequences;
pub(crate) mod footprint;
mod invariants;
mod list_cache;
pub(crate) mod memory_tree;
pub mod path;
mod path_arena;
mod path_table;
pub mod quota;
mod quota_usage;
pub(crate) mod reaping;
pub(crate) mod recent_events;
pub(crate) mod scan;
mod size_classes;
mod slab;
pub(crate) mod snapshot_acl_ids;
pub mod snapshot_walk;
pub mod stat;
pub(crate) mod store;
pub(crate) mod subtree_cursor;
pub mod watch;
pub(crate) mod znode;
