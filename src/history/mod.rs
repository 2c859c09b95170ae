//! Answers history queries from the log: what changed, who changed it, and what a subtree contained earlier (docs/reference/history.md).
//!
//! ```text
//!   source (files, archive) ──► change ──┬──► feed                  pages of txns
//!                                        ├──► subtree               znodes at a moment
//!                                        ├──► removed               what a deletion has removed
//!                                        └──► report ◄── writers    changes and deletions of a path, and who made them
//! ```

mod change;
mod deletions;
pub(crate) mod difference;
pub(crate) mod documents;
pub(crate) mod feed;
mod moment;
pub(crate) mod records;
pub(crate) mod removed;
pub(crate) mod report;
mod source;
mod subtree;
#[cfg(test)]
mod tests;
pub(crate) mod time_search;
mod undo_check;
pub(crate) mod writers;

pub(crate) use moment::{Moment, parse_time, parse_zxid};
pub(crate) use source::{Files, HistorySource, ReplayVisitor, TxnVisitor};
pub(crate) use subtree::{Subtree, SubtreeZnode};
