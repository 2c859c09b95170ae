//! The server as a process of the operating system: signals, systemd, open files, its log, and its end when the disk fails.

pub(super) mod fatal;
pub(super) mod log_filter;
pub(super) mod log_output;
pub(super) mod notify;
pub(super) mod open_files;
pub(super) mod signals;
