//! Where a backup gets its state at one zxid, and the log before it.

pub(crate) mod admin_server;
pub(crate) mod data_dir;
pub(crate) mod in_step;
pub(crate) mod leader;
pub(crate) mod log_copy;
