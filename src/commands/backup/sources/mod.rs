//! Where a backup gets its state at one zxid, and the log before it.

pub(super) mod admin_server;
pub(super) mod data_dir;
pub(super) mod in_step;
pub(super) mod leader;
pub(super) mod log_copy;
