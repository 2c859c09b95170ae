//! Decides which part of a log file to fill with zeros ahead of the writer, so that a commit costs one device write.
//!
//! On ext4 and XFS, the first write to a preallocated block changes the file's extent map, so its fdatasync also commits the journal. A
//! batch that has to pay for that anyway also zeroes the blocks after it, and the following batches overwrite those blocks in place.
//!
//! Invariant: zeros are written only after the end of the current batch, and by the thread that writes the batch. They therefore cannot
//! overwrite a record. They also stay within the preallocated space, which already reads as zeros, so they never change the file's content.

use std::ops::Range;

/// The most blocks that one commit zeroes. With 4 KiB blocks, that delays the commit by 2 ms on a volume with 125 MB/s. Each step is a
/// random 50 to 100 % of this, so that the members of an ensemble zero during different commits, and a quorum is rarely delayed.
const STEP_BLOCKS: u64 = 64;
/// For a larger batch, writing each block twice can cost more than the journal commit that it saves.
const SMALL_BATCH_BLOCKS: u64 = 12;
/// Zeroing starts after this many small batches in a row have reached a new block. A server that rarely writes, or that mixes small and
/// large batches, would otherwise write zeros that save nothing.
const SMALL_BATCHES_MIN: u32 = 8;

/// The zeros to write along with one batch.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Zeros {
    /// The number of zeros that complete the batch's last block. They must be part of the batch's write: the kernel would read a partly
    /// written block from the disk, if that block has left the page cache since it was zeroed.
    pub(super) padding_bytes: usize,
    /// The file offsets to zero for later batches.
    pub(super) ahead: Range<u64>,
}

/// Tracks the zeroed part of the open log file, and the sizes of the latest batches.
pub(super) struct Zeroing {
    /// The block size, or `None` if the open file is not to be zeroed.
    pub(super) block_bytes: Option<u64>,
    zeroed_to: u64,
    small_batches: u32,
    random: fastrand::Rng,
}

impl Zeroing {
    pub(super) fn new(seed: u64) -> Self {
        Self { block_bytes: None, zeroed_to: 0, small_batches: 0, random: fastrand::Rng::with_seed(seed) }
    }

    pub(super) fn start_file(&mut self) {
        self.block_bytes = None;
        self.zeroed_to = 0;
    }

    /// Plans the zeros for the batch that will occupy `batch`, in a file with `allocated` bytes.
    pub(super) fn plan(&mut self, batch: Range<u64>, allocated: u64) -> Zeros {
        let Some(block) = self.block_bytes else { return Zeros::default() };
        let block_end = batch.end.next_multiple_of(block);
        if block_end == batch.start.next_multiple_of(block) {
            return Zeros::default();
        }
        let is_small = batch.end - batch.start <= SMALL_BATCH_BLOCKS * block;
        self.small_batches = if is_small { self.small_batches.saturating_add(1) } else { 0 };
        if block_end <= self.zeroed_to {
            return Zeros { padding_bytes: (block_end - batch.end) as usize, ..Zeros::default() };
        }
        if self.small_batches < SMALL_BATCHES_MIN {
            return Zeros::default();
        }
        let step_blocks = self.random.u64(STEP_BLOCKS / 2..=STEP_BLOCKS);
        self.zeroed_to = (block_end + step_blocks * block).min(allocated / block * block);
        Zeros { padding_bytes: 0, ahead: block_end..self.zeroed_to }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const BLOCK: u64 = 4096;

    /// Returns the number of batches that write a block for the first time, and the number of bytes that were zeroed ahead.
    fn cost(sizes: &[u64], allocated: u64) -> (usize, u64) {
        let mut zeroing = Zeroing { block_bytes: Some(BLOCK), ..Zeroing::new(1) };
        let mut position = 16;
        let mut written_to = BLOCK;
        let mut journal_commits = 0;
        let mut zeroed_bytes = 0;
        for size in sizes {
            let Zeros { padding_bytes, ahead } = zeroing.plan(position..position + size, allocated);
            position += size;
            assert!(position + padding_bytes as u64 <= allocated);
            assert!(padding_bytes == 0 || (position + padding_bytes as u64).is_multiple_of(BLOCK));
            assert!(ahead.is_empty() || (position <= ahead.start && ahead.end <= allocated), "{ahead:?} at {position}");
            let end = position.next_multiple_of(BLOCK).max(ahead.end);
            journal_commits += usize::from(end > written_to);
            written_to = written_to.max(end);
            zeroed_bytes += ahead.end.saturating_sub(ahead.start);
        }
        (journal_commits, zeroed_bytes)
    }

    #[test]
    fn small_batches_rarely_commit_the_journal() {
        let (journal_commits, zeroed_bytes) = cost(&[5000; 1000], 1 << 30);
        assert!(journal_commits < 45, "{journal_commits}");
        assert!(zeroed_bytes < 5_000_000 + STEP_BLOCKS * BLOCK);
    }

    #[test]
    fn a_few_writes_and_large_writes_cause_no_zeroing() {
        for sizes in [vec![200; 100], vec![100_000; 100], [5000, 200, 200, 1_000_000].repeat(50)] {
            assert_eq!(cost(&sizes, 1 << 30).1, 0);
        }
    }

    #[test]
    fn servers_with_the_same_log_zero_during_different_commits() {
        let zeroing_commits = |seed| {
            let mut zeroing = Zeroing { block_bytes: Some(BLOCK), ..Zeroing::new(seed) };
            Vec::from_iter((0..2000).filter(|index| !zeroing.plan(index * 5000..(index + 1) * 5000, 1 << 30).ahead.is_empty()))
        };
        let [first, second] = [1, 2].map(zeroing_commits);
        assert!(first.iter().filter(|index| second.contains(index)).count() < first.len() / 4);
    }

    proptest! {
        #[test]
        fn zeros_stay_between_the_last_record_and_the_end_of_the_file(
            sizes in prop::collection::vec(1..52_000_u64, 1..100),
            spare in 0..300_000_u64,
        ) {
            cost(&sizes, 16 + sizes.iter().sum::<u64>() + spare);
        }
    }
}
