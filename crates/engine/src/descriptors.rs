//! Tracks the share of the process's file descriptor limit that storage engines may use.

/// The number of file descriptors that the process's engines need, regardless of their file count. The caller must reserve them.
#[must_use]
pub fn descriptor_share(limit: u64) -> u64 {
    (limit / 8 + 32).min(limit / 3)
}
