//! Audit log: events become lines, in ZooKeeper's form or as JSON, which a thread of its own writes to a rotating file.

#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod event;
mod file;
mod log;

pub use event::{Event, Format, Outcome, User, shortened};
pub use file::{Destination, LogFile};
pub use log::{AuditLog, Names};
