//! `paddock agent`: tells a host who holds a role and whether it may serve. It is a client of any ZooKeeper-compatible ensemble.

#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

pub mod agent;
mod answers;
pub mod clock;
mod commands;
pub mod config;
mod copy;
mod daemon;
mod dns;
pub mod ensemble;
mod guard;
mod http;
mod link;
mod mirror;
pub mod names;
mod output_config;
mod outputs;
pub mod position;
pub mod process;
pub mod reader;
pub mod records;
mod render;
mod role;
pub mod role_config;
pub mod rule;
pub mod section;
mod service;
mod slot;
mod snapshot;
mod target;
mod template;
mod template_engine;
mod tools;
pub mod view;

pub use commands::{Arguments, run};
pub use tools::Tool;

#[cfg(test)]
mod rule_tests;
