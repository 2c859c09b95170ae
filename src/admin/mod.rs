//! Interfaces for operators: four-letter words, and the statistics and metrics behind them. Views go in, bytes come out.
//!
//! This module opens no socket and changes nothing but statistics. It reads the server through [`ServerView`]; a further interface, over
//! HTTP for instance, needs the same view. Layouts are those of ZooKeeper 3.9.6, byte for byte; `answer.rs` lists the differences.
//!
//! A new connection is handled in this order: [`recognise`] its first four bytes, ask [`FourLetterWords::allows`], read
//! [`Word::argument_bytes`] more if it does, then [`FourLetterWords::answer`], write, close.

mod answer;
mod connections;
pub(crate) mod documents;
mod dump;
mod environment;
#[cfg(test)]
mod fake;
mod format;
mod gauges;
pub mod histogram;
pub(crate) mod identity;
pub mod load;
pub(crate) mod local_access;
pub mod metrics;
mod mntr;
mod own_metrics;
pub(crate) mod process;
pub mod prometheus;
mod quantile_window;
pub(crate) mod reached_limit;
pub(crate) mod sessions;
pub mod stats;
pub mod summary;
pub(crate) mod tolerance;
pub mod top;
pub mod view;
mod word;

pub use crate::proto::version::full_version;
pub(crate) use answer::lock_large_list;
pub use answer::{CommandResponder, FourLetterWords, answer};
pub use environment::Environment;
pub use metrics::Metrics;
pub use mntr::monitor_values;
pub use quantile_window::QuantileWindow;
pub use stats::{ConnectionStats, ResettableStats};
pub use view::ServerView;
pub use word::{Whitelist, Word, recognise};
