//! Client requests: writes become txns, reads are answered from the applied tree. Pure: no network, disk or clock.

pub mod auth;
mod child_order;
pub(crate) mod close_session;
pub mod decode;
mod growth;
pub(crate) mod needs;
pub mod overlay;
pub mod prepare;
mod quota_check;
pub mod read;
pub(crate) mod read_cost;
pub mod reply;
pub(crate) mod size_limits;
pub(crate) mod streamed_reply;
mod subtree_sizes;
mod tree_limit;
