//! The digest vote, which decides whose tree is correct after a digest mismatch (docs/protocol/quorum.md §17.3).
//!
//! A server with a mismatch stops serving clients but still votes, because its log is intact. If the leader has a quorum without that
//! server, the server gets a snapshot. Otherwise a new leader brings all voters to the same zxid, and the most common digest wins.

use crate::ids::Epoch;
use crate::zab::wire::payloads::TreeDigest;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::zab) enum TreeState {
    #[default]
    Agreed,
    /// A mismatch keeps this server from serving. It was found under the leader of the given epoch, or locally (`None`).
    Open(Option<Epoch>),
    /// The leader cannot decide whose digest is right, so this server keeps serving, and reconnects for a snapshot at most once.
    Tolerated { since_ms: Option<i64>, has_left: bool },
}

/// This server's knowledge of digest mismatches.
#[derive(Debug, Default)]
pub(in crate::zab) struct DigestVote {
    /// The digest of the tree after the last applied txn, or `None` if digests are disabled.
    pub(in crate::zab) applied: Option<TreeDigest>,
    pub(in crate::zab) state: TreeState,
    pub(in crate::zab) is_suspect: bool,
    /// Another voter has reported a digest mismatch since this server last began to serve.
    is_reported: bool,
}

impl DigestVote {
    pub(in crate::zab) fn is_open(&self) -> bool {
        matches!(self.state, TreeState::Open(_))
    }

    /// Whether this server has a digest mismatch, or another voter has reported one.
    pub(in crate::zab) fn is_known(&self) -> bool {
        self.is_open() || self.is_reported
    }

    pub(in crate::zab) fn note_report(&mut self) {
        self.is_reported = true;
    }

    /// Forgets all digest mismatches once an epoch is established, because a quorum has then agreed on the leader's tree.
    pub(in crate::zab) fn close(&mut self) {
        self.settle();
        self.is_reported = false;
    }

    /// Marks the local tree as probably corrupt, so that it loses a tie when the voters compare digests. Returns true if newly marked.
    pub(in crate::zab) fn suspect(&mut self) -> bool {
        self.state = TreeState::Open(None);
        !std::mem::replace(&mut self.is_suspect, true)
    }

    /// Marks the local tree as correct: a quorum agrees with it, or a leader's snapshot has replaced it.
    pub(in crate::zab) fn settle(&mut self) {
        self.state = TreeState::Agreed;
        self.is_suspect = false;
    }

    /// Called when a txn's digest matches the local tree. Forgets an earlier mismatch, unless the mismatch keeps this server from serving.
    pub(in crate::zab) fn agrees(&mut self) {
        if !self.is_open() {
            self.settle();
        }
    }
}

/// Whether a learner stays with its leader after a digest mismatch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::zab) enum Mismatch {
    Stays,
    Leaves,
}

/// A new leader's progress in finding the most common tree digest among the voters (the digest vote).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::zab) enum DigestCount {
    /// No voter has reported a mismatch.
    #[default]
    NotNeeded,
    /// The leader waits for the remaining voters until `ends_ms`.
    Running { ends_ms: i64 },
    /// The leader's digest has won, and learners with another digest get a snapshot.
    Won,
}
