//! Tests that run the `paddock` binary as a child process. They share one test binary to save link time.

mod bench;
mod dev;
mod endless_files;
mod failed_login;
mod findings;
mod host;
mod http_data;
mod inventory;
mod journal;
mod launcher;
mod migrate;
mod missing_log;
mod missing_source;
mod offline;
mod operator;
mod permissions;
mod printed_commands;
mod process;
#[path = "../released/records.rs"]
#[expect(dead_code, reason = "only one release's data directories are needed here")]
mod records;
mod session;
mod shell;
mod switch;
mod watch;
