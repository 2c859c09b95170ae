//! How the memory of a disk store is divided.

const MIB: u64 = 1 << 20;
/// The number of memtables. With more than three, RocksDB would throttle writes itself, which is the job of `rocks/pace.rs`.
pub(crate) const WRITE_BUFFERS: usize = 3;
/// The size of one compaction, in tables. It covers a table and those that it overlaps in the next level, which is ten times as large.
pub(crate) const COMPACTION_TABLES: u64 = 13;

/// Bytes for each use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// The znode cache in front of the engine.
    pub znode_cache: usize,
    /// Blocks of the engine's files, with indexes and filters.
    pub block_cache: usize,
    /// Batches that are not flushed.
    pub write_buffers: usize,
}

impl Budget {
    /// Divides `paddock.storeCache`: a quarter for blocks, a quarter but at most 128 MiB for write buffers, the rest for znodes.
    /// The engine gets 6 MiB even if the total is less.
    #[must_use]
    pub fn split(total_bytes: u64) -> Self {
        let block_cache = (total_bytes / 4).max(2 * MIB);
        let write_buffers = (total_bytes / 4).clamp(4 * MIB, 128 * MIB);
        let znode_cache = total_bytes.saturating_sub(block_cache + write_buffers);
        let size = |bytes| usize::try_from(bytes).unwrap_or(usize::MAX);
        Self { znode_cache: size(znode_cache), block_cache: size(block_cache), write_buffers: size(write_buffers) }
    }

    /// The disk space that compactions fill before they delete their inputs. One compaction may rewrite all of a small store. The tenth is
    /// for the concurrent compactions of a large store.
    #[must_use]
    pub fn compaction_bytes(self, store_bytes: u64) -> u64 {
        store_bytes.min(COMPACTION_TABLES * table_bytes(self.write_buffers / WRITE_BUFFERS) + store_bytes / 10)
    }
}

/// The size of a table file, given the size of one write buffer.
pub(crate) fn table_bytes(buffer: usize) -> u64 {
    (2 * buffer as u64).clamp(16 * MIB, 64 * MIB)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_add_up_and_znodes_get_half_or_more() {
        for total in [16 * MIB, 25 * MIB + 1, 2048 * MIB, 1 << 40] {
            let budget = Budget::split(total);
            assert_eq!((budget.znode_cache + budget.block_cache + budget.write_buffers) as u64, total);
            assert!(budget.znode_cache as u64 >= total / 2);
        }
        assert_eq!(Budget::split(0), Budget { znode_cache: 0, block_cache: 2 << 20, write_buffers: 4 << 20 });
    }
}
