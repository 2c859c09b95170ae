//! Runs the server process: startup, threads, timers and shutdown. This module does the I/O; only the replica decides a request's result.

mod audit;
mod clock;
mod disk;
mod disk_store;
mod ensemble;
mod error;
mod event_writer;
mod execute;
#[cfg(test)]
mod fetch_tests;
mod http;
mod memory;
mod node;
mod operator;
mod ports;
mod process;
mod queues;
mod repair;
mod settings;
mod start;
mod sweep;
#[cfg(test)]
mod testing;
mod timers;

pub(crate) use ensemble::election_lock::is_without_leader;
pub(crate) use ensemble::server_lines::recorded::{election_warning, startup_warning as membership_warning};
pub(crate) use operator::readable_data::readable_data_note;
pub(crate) use ports::certificates::tls_options;
pub(crate) use ports::credentials::Credentials;
pub use process::log_filter::WrongLevel;
#[cfg(test)]
use process::log_filter::reloadable;
pub use process::log_output::finish_log;
pub use process::log_priority::logs_to_journal;
pub(crate) use process::logging::start_log_of;
pub use process::logging::{format_messages, start_direct_log, start_log};
pub(crate) use repair::notices::stored_notices;
pub(crate) use repair::recover::missing_log_file;
pub(crate) use settings::database as database_settings;
pub use start::run;
