//! Lets operators inspect and control a running server, through metrics, configuration reloads and admin operations.

mod backlog;
mod clock_difference;
pub(super) mod findings;
mod limits;
mod lists;
pub(super) mod operations;
pub(super) mod readable_data;
pub(super) mod reload;
mod settings_mismatch;
mod store_metrics;
mod trends;
pub(super) mod view;
