//! How the memory of a disk store is divided.

const MIB: u64 = 1 << 20;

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
