//! The transaction log: its writer, its readers, and the file `paddock.synced`, which records how much of the log is durable.

mod copy_end;
pub(super) mod cursor;
pub(super) mod end_marker;
pub(super) mod epoch_ends;
pub(super) mod for_learners;
pub(super) mod mark;
pub(super) mod needed;
mod offset_index;
pub(super) mod reader;
pub(super) mod scanner;
pub(super) mod writer;
mod zeroing;
