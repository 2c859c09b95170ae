//! Caches watched znodes, and derives consistent snapshots and their differences. The agent's `mirror` drives the cache.
//!
//! This code runs once for each znode. It is a crate of its own so that it is optimized for speed, unlike the rest of the agent.

pub mod batch;
pub mod cache;
pub mod report;
pub mod snapshot;
pub mod watch_check;
