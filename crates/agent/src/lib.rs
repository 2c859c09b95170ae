//! `paddock agent`: automatic failover for a service that must be active on at most one host, such as a database master. The agent is an
//! ordinary client of any ZooKeeper-compatible ensemble. This crate also implements `paddock lock`, `elect`, `watch` and `render`.
//!
//! A *role* is the right to run such a service, and the *candidate* hosts compete for it. The winner is the role's *holder* for one
//! numbered *term*, which is described by the *term record* in the role's persistent `term` znode. A host may serve only while it has a
//! *lease*, which it renews through a quorum. Some public names call a lease renewal a *proof*. If the agent dies, a separate watchdog
//! process, the *guard*, demotes the service or *fences* it (stops it by force). Comments also call the holder the *master*.
//!
//! The central invariant is that a holder's service is off before a successor is promoted. [`rule`] defines the timing that ensures this.

#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

pub mod agent;
mod commands;
pub mod config;
mod daemon;
#[cfg(test)]
mod golden_tests;
mod health;
mod output;
pub mod records;
mod role;
mod service;
mod session;
mod system;
mod tools;

pub use commands::{Arguments, run};
pub use tools::Tool;

// These re-exports keep the module paths of earlier releases working. Code in this crate uses the full paths.
pub use config::{role as role_config, section};
pub use records::{names, position, view};
pub use role::rule;
pub use session::renewals::Renewals;
pub use session::{ensemble, reader};
pub use system::{clock, process};
