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

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::ids::Zxid;
    use crate::storage::{LogEnd, LogReader, RealFileSystem, TxnLog, TxnLogOptions};

    #[test]
    fn a_closed_file_ends_with_the_marker_and_does_not_look_like_a_copy_of_an_open_file() {
        for prealloc_size_bytes in [0, 4096] {
            let dir = tempfile::tempdir().expect("a directory");
            let path = dir.path().join("log.1");
            let options = TxnLogOptions { prealloc_size_bytes, size_limit_bytes: None, force_sync: false };
            let mut log = TxnLog::new(Arc::new(RealFileSystem), dir.path().to_owned(), options, Zxid::ZERO);
            log.append(Zxid(1), &[1; 50]).expect("in order");
            log.commit().expect("writable");
            let offset = log.size_bytes();
            let is_copy = || LogReader::open(&RealFileSystem, &path)?.ends_as_a_copy(&LogEnd::Clean { offset });
            assert_eq!(is_copy().expect("readable"), prealloc_size_bytes > 0);
            log.close().expect("writable");
            assert_eq!(std::fs::read(&path).expect("readable")[offset as usize..], END_MARKER);
            assert!(!is_copy().expect("readable"));
        }
    }
}
