//! Server process: start, threads, timers and shutdown. Feeds the replica and carries out its effects, and decides nothing itself.

mod audit;
mod backlog;
mod catch_up;
mod certificates;
mod client_port;
mod clock;
mod command;
mod credentials;
mod disk_store;
mod drain;
mod election_lock;
mod ensemble;
mod error;
mod event_writer;
mod execute;
mod fatal;
#[cfg(test)]
mod fetch_tests;
mod group_commit;
mod http;
mod leader_transfer;
mod limits;
mod log_filter;
mod log_output;
mod log_thread;
mod memory;
mod mend;
mod node;
mod notify;
mod open_files;
mod operations;
mod port_changes;
mod purge;
mod recover;
mod reload;
mod repair;
mod restore;
mod restore_job;
mod scrub;
mod settings;
mod signals;
mod snapshots;
mod start;
mod store_metrics;
#[cfg(test)]
mod testing;
mod timers;
mod unapplied;
mod view;

pub(crate) use credentials::Credentials;
pub(crate) use election_lock::is_without_leader;
pub use error::StartError;
pub use log_filter::{WrongLevel, log_filter, reloadable};
pub use log_output::{LogOutput, finish_log};
pub(crate) use settings::database as database_settings;
pub use start::{run, run_reloadable};
