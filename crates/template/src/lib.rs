//! The template engine, and the messages that it exchanges with the agent's `template` module, which starts it.
//!
//! This code runs for each znode that a template reads. It is a crate of its own so that it is optimized for speed, unlike the agent.

pub mod engine;
mod parent;
pub mod protocol;
mod strict;
