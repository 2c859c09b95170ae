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
pub(crate) mod histogram;
pub(crate) mod identity;
pub(crate) mod load;
pub(crate) mod local_access;
mod metrics;
mod mntr;
mod own_metrics;
pub(crate) mod process;
pub(crate) mod prometheus;
mod quantile_window;
pub(crate) mod reached_limit;
pub(crate) mod sessions;
pub(crate) mod stats;
pub(crate) mod summary;
pub(crate) mod tolerance;
pub(crate) mod top;
pub(crate) mod view;
mod word;

pub(crate) use crate::proto::version::full_version;
pub(crate) use answer::CommandResponder;
pub use answer::FourLetterWords;
pub(crate) use answer::lock_large_list;
pub(crate) use metrics::Metrics;
pub(crate) use mntr::monitor_values;
pub(crate) use quantile_window::QuantileWindow;
pub(crate) use stats::{ConnectionStats, ResettableStats};
pub(crate) use view::ServerView;
pub use word::{Whitelist, Word, recognise};
