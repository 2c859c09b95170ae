//! The library of Paddock, a drop-in replacement for Apache ZooKeeper.

// See `console`.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

// The unit tests of the log thread include `tests/sim_fs`, which uses this name.
#[cfg(test)]
extern crate self as paddock;

pub mod admin;
pub mod commands;
pub mod database;
mod findings;
mod help_layout;
mod history;
pub mod manual;
pub mod net;
mod op_patterns;
pub mod replica;
pub mod request;
pub mod server;
pub mod session;
mod spliced;
pub mod storage;
mod time_limit;
pub mod tree;
pub mod zab;

pub use paddock_bench as bench;
pub use paddock_client as client;
pub use paddock_config as config;
pub use paddock_console as console;
use paddock_console::{notation, times};
use paddock_migrate as migrate;
pub use paddock_proto as proto;
pub use paddock_proto::ids;
pub use paddock_shell as shell;
