//! A sparse index from zxids to offsets in log files, so that a scan begins near its first txn, wherever other scans have ended.
//!
//! An entry is only a hint. Files are truncated, purged and replaced without notice, so the reader must verify the record at an offset.

use std::collections::BTreeMap;

use crate::ids::Zxid;

/// The index has the first record that begins in each block of this size.
const BLOCK_BYTES: u64 = 16 << 10;
/// Limits the index to about 1.5 MB.
const ENTRIES_MAX: usize = 32_768;

/// The location of a record in the log.
#[derive(Clone, Copy)]
pub(super) struct Place {
    pub(super) zxid: Zxid,
    /// The zxid in the name of the file.
    pub(super) file: Zxid,
    pub(super) offset: u64,
}

/// Offsets by file and zxid.
#[derive(Default)]
pub(super) struct OffsetIndex(BTreeMap<(Zxid, Zxid), u64>);

impl OffsetIndex {
    /// Notes a record that a scan has read after `previous`.
    pub(super) fn note(&mut self, previous: Option<Place>, place: Place) {
        if previous.is_some_and(|previous| previous.file == place.file && previous.offset / BLOCK_BYTES == place.offset / BLOCK_BYTES) {
            return;
        }
        if self.0.len() >= ENTRIES_MAX {
            // Dropping every second entry leaves one near each reader, and scans restore the entries that they pass.
            let mut keeps = false;
            self.0.retain(|_, _| {
                keeps = !keeps;
                keeps
            });
        }
        self.0.insert((place.file, place.zxid), place.offset);
    }

    /// The last known record of `file` that is not later than `zxid`.
    pub(super) fn nearest(&self, file: Zxid, zxid: Zxid) -> Option<Place> {
        let (&(found, zxid), &offset) = self.0.range(..=(file, zxid)).next_back()?;
        (found == file).then_some(Place { zxid, file, offset })
    }

    pub(super) fn forget(&mut self, file: Zxid) {
        self.0.retain(|(other, _), _| *other != file);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_index_keeps_an_entry_near_every_record() {
        let mut index = OffsetIndex::default();
        let count = ENTRIES_MAX as i64 * 2;
        for zxid in 1..=count {
            index.note(None, Place { zxid: Zxid(zxid), file: Zxid(1), offset: zxid as u64 });
        }
        assert!(index.0.len() <= ENTRIES_MAX);
        assert!((1..=count).all(|zxid| index.nearest(Zxid(1), Zxid(zxid)).is_some_and(|place| zxid - place.zxid.0 < 4)));
        assert!(index.nearest(Zxid(2), Zxid(count)).is_none());
    }
}
