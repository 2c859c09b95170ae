//! The traits through which peer connections reach the rest of the server: the replica's inbox, and the source and sink of a snapshot.

use std::io;

use crate::ids::{ServerId, Zxid};
use crate::storage::Received;
use crate::zab::Input;

/// Inbox of the replica. Inputs of one connection are handled in the order of the calls.
pub trait PeerInbox: Send + Sync {
    /// Submits a batch of inputs. The replica may run immediately on the calling thread, so the caller must not hold any lock that
    /// [`super::Peers::carry_out`] takes.
    fn submit(&self, inputs: Vec<Input>);

    /// Whether the inbox is full, so that connections must not be read for now.
    fn is_full(&self) -> bool;

    /// Returns whether the replica can accept more data from the leader. If not, the connection's task waits and calls again. Like
    /// [`Self::submit`], this may run the replica.
    fn may_read_from_leader(&self) -> bool {
        true
    }

    /// Reports whether a member's election port accepted the last connection, even if the handshake then failed. Like [`Self::submit`],
    /// this may run the replica.
    fn note_election_port(&self, _sid: ServerId, _is_open: bool) {}
}

/// Serializes a point-in-time view of the database into the bytes that follow a SNAP packet.
pub trait SnapshotSource: Send {
    /// Appends the next chunk to `out`, and returns whether more chunks follow. Called on a blocking thread.
    ///
    /// # Errors
    /// When the state is no longer available: the snapshot is incomplete, and the connection is closed.
    fn next_slice(&mut self, out: &mut Vec<u8>) -> io::Result<bool>;
}

/// Stores a snapshot received from the leader. Dropping the sink before the snapshot is complete removes its files.
pub trait SnapshotSink: Send {
    /// Takes the next bytes. Called on a blocking thread.
    ///
    /// # Errors
    /// When the bytes are not a snapshot, or cannot be written: the connection to the leader is closed.
    fn write(&mut self, bytes: &[u8]) -> io::Result<Received>;
}

/// Creates destinations for received snapshots.
pub trait SnapshotFactory: Send + Sync {
    /// Begins to receive the snapshot of this zxid. Called on a blocking thread.
    ///
    /// # Errors
    /// When no file can be created: the connection to the leader is closed.
    fn receive(&self, zxid: Zxid) -> io::Result<Box<dyn SnapshotSink>>;
}
