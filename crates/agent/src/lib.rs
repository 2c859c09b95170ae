//! `paddock agent`: automatic failover for a service that must be active on at most one host, such as a database master. The agent is an
//! ordinary client of any ZooKeeper-compatible ensemble. This crate also implements `paddock lock`, `elect`, `watch` and `render`.
//!
//! A *role* is the right to run such a service, and the *candidate* hosts compete for it. The winner is the role's *holder* for one
//! numbered *term*, which is described by the *term record* in the role's persistent `term` znode. A host may serve only while it has a
//! *lease*, which it renews through a quorum. Some public names call a lease renewal a *proof*. If the agent dies, a separate watchdog
//! process, the *guard*, demotes the service or *fences* it (stops it by force). Comments also call the holder the *master*.
//!
//! The central invariant is that a holder's service is off before a successor is promoted. `role::rule` defines the timing for this.
//!
//! The modules form layers, which `docs/internals/agent.md` lists. A module may import only those below it.

#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod agent;
mod commands;
mod config;
mod daemon;
mod ensemble;
mod failure;
#[cfg(test)]
mod golden_tests;
mod output;
mod records;
mod role;
mod service;
mod session;
mod system;
mod template;
mod tools;

pub use commands::{Arguments, run};
pub use session::reader::{SessionError, Znodes};
pub use session::renewals::Renewals;
pub use tools::Tool;
