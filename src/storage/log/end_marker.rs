//! Ends a closed log file with a record header of zeros.
//!
//! ZooKeeper's files always end in preallocated zeros, and third-party readers fail without them. Paddock itself must never require the
//! marker, because older releases write none, and a crash may lose it.

use std::io;

use crate::storage::fs::File;
use crate::storage::layout::{FILE_HEADER_BYTES, RECORD_HEADER_BYTES};

pub(in crate::storage) const END_MARKER: [u8; RECORD_HEADER_BYTES] = [0; RECORD_HEADER_BYTES];

/// The length of a closed file whose records end at `end`. A file without records gets no marker, so that it still counts as empty.
pub(in crate::storage) fn closed_len(end: u64) -> u64 {
    if end > FILE_HEADER_BYTES as u64 { end + END_MARKER.len() as u64 } else { end }
}

/// Durably replaces everything from `end` on with the marker. The truncation is synced first, so that a crash cannot leave removed bytes
/// in the marker's place.
pub(crate) fn cut_log_at(file: &mut dyn File, end: u64) -> io::Result<()> {
    file.set_len(end)?;
    file.sync_data()?;
    file.set_len(closed_len(end))?;
    file.sync_data()
}
