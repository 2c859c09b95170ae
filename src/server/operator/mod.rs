//! What an operator sees of a running server, and can change in it.

mod backlog;
mod limits;
pub(super) mod operations;
pub(super) mod reload;
mod store_metrics;
pub(super) mod view;
