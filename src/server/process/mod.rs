//! Integrates the server with the operating system: signals, systemd, file descriptor limits, log output, and exit after a disk failure.

pub(super) mod fatal;
pub(super) mod log_filter;
pub(super) mod log_output;
pub(super) mod log_priority;
pub(super) mod logging;
pub(super) mod notify;
pub(super) mod open_files;
pub(super) mod signals;
