//! Interfaces to the driver of the replica: its inbox, and the source and the destination of a snapshot.

use std::io;

use crate::ids::Zxid;
use crate::storage::Received;
use crate::zab::Input;

/// Inbox of the replica. Inputs of one link are handled in the order of the calls.
pub trait PeerInbox: Send + Sync {
    /// Takes a batch. May run the replica at once, on the caller's thread. The caller holds no lock that
    /// [`super::Peers::carry_out`] takes.
    fn submit(&self, inputs: Vec<Input>);

    /// Whether the inbox is full, so that links must not be read for now.
    fn is_full(&self) -> bool;

    /// Whether the link to the leader may be read now; if not, it asks again. As [`Self::submit`], this may run the replica.
    fn make_room_for_leader(&self) -> bool {
        true
    }
}

/// Frozen state as the bytes that follow SNAP.
pub trait SnapshotSource: Send {
    /// Appends the next part; false when that was the last. Called on a blocking thread.
    ///
    /// # Errors
    /// When the state is no longer available: the snapshot is incomplete, and the link is closed.
    fn next_slice(&mut self, out: &mut Vec<u8>) -> io::Result<bool>;
}

/// Destination of a received snapshot. Dropped before the snapshot is complete, it removes its files.
pub trait SnapshotSink: Send {
    /// Takes the next bytes. Called on a blocking thread.
    ///
    /// # Errors
    /// When the bytes are not a snapshot, or cannot be written: the link to the leader is closed.
    fn write(&mut self, bytes: &[u8]) -> io::Result<Received>;
}

/// Creates destinations for received snapshots.
pub trait SnapshotFactory: Send + Sync {
    /// Begins to receive the snapshot of this zxid. Called on a blocking thread.
    ///
    /// # Errors
    /// When no file can be created: the link to the leader is closed.
    fn receive(&self, zxid: Zxid) -> io::Result<Box<dyn SnapshotSink>>;
}
