//! State for the clients that are connected to this server. Leaders and learners share this code, and some state outlives a leader change.

pub(super) mod handshakes;
pub(super) mod isolation;
pub(super) mod kept;
pub(super) mod local_sessions;
mod stale_txns;
pub(super) mod unanswered;
