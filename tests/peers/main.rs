//! Tests of the links between servers over real sockets: several servers in one process, and peers that break the protocol.

mod checksums;
mod election;
mod harness;
mod hostile;
mod names;
mod observers;
mod quorum;
mod signals;
mod snapshots;
mod wide;
