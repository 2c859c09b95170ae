//! Settings of the durable state.

use crate::replica::Restored;
use crate::storage::{Compression, Directories, RecoveryOptions, TxnLogOptions};
use crate::tree::recent_events::ReplayLimits;
use crate::tree::stat::OwnerRules;
use crate::zab::HistoryLimits;

/// How the data is kept on disk and read back.
#[derive(Clone, Debug)]
pub struct DatabaseSettings {
    /// How the log is written.
    pub log: TxnLogOptions,
    /// `snapCount`: a snapshot is due after a random number of txns between 50% and 100% of this value. With `None`, the threshold is
    /// 100,000 txns or 256 MiB, and the log since the last snapshot must also be as large as the next snapshot.
    pub snap_count: Option<u64>,
    /// `snapSizeLimitInKb`, in bytes: a snapshot is also due after a random number of log bytes between half of this and this.
    pub snap_bytes: Option<u64>,
    /// How many bytes of znodes a snapshot encodes each time it takes the tree's read lock.
    pub slice_bytes: usize,
    /// How snapshots are compressed.
    pub compression: Compression,
    /// Whether a snapshot contains the digest of its tree.
    pub with_digest: bool,
    /// Whether a snapshot records its last zxid after the body.
    pub with_last_zxid: bool,
    /// How the owner field of a znode is read.
    pub owner_rules: OwnerRules,
    /// Whether the tree keeps a digest.
    pub digest_enabled: bool,
    /// `snapshot.trust.empty`: whether a log without a snapshot is replayed.
    pub trust_empty: bool,
    /// Whether the server is an ensemble member. A member must not start from copied files that lack txns of the original.
    pub is_member: bool,
    /// How many of the newest txns recovery keeps in memory, for synchronizing learners.
    pub kept: HistoryLimits,
    /// How many watch events the tree keeps for clients that reconnect; `None` for none.
    pub watch_replay: Option<ReplayLimits>,
}

/// Bytes of znodes that a tool writes at once.
const TOOL_SLICE_BYTES: usize = 1 << 20;

impl DatabaseSettings {
    /// Returns settings with which an offline tool can read any server's files. Ephemeral owners are not interpreted, because their meaning
    /// depends on the server's configuration.
    #[must_use]
    pub fn for_tools(trust_empty: bool) -> Self {
        Self {
            log: TxnLogOptions { prealloc_size_bytes: 0, size_limit_bytes: None, force_sync: true },
            snap_count: None,
            snap_bytes: None,
            slice_bytes: TOOL_SLICE_BYTES,
            compression: Compression::None,
            with_digest: true,
            with_last_zxid: true,
            owner_rules: OwnerRules::default(),
            digest_enabled: true,
            trust_empty,
            is_member: false,
            kept: HistoryLimits { delivered_count_max: 0, delivered_bytes_max: 0 },
            watch_replay: None,
        }
    }

    pub(crate) fn recovery_options(&self, directories: &Directories) -> RecoveryOptions {
        RecoveryOptions {
            snap_dir: directories.snap_dir().to_path_buf(),
            log_dir: directories.log_dir().to_path_buf(),
            trust_empty: self.trust_empty,
            is_member: self.is_member,
        }
    }

    /// An empty state, to be filled from disk. `seed` keys its hashes.
    pub(super) fn empty_state(&self, seed: u64) -> Restored {
        Restored::new(seed, self.owner_rules, self.digest_enabled).keeping_events(self.watch_replay)
    }
}
