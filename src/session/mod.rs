//! Sessions: their table and their expiry. Pure: the time is an argument.

mod cell;
mod expiry;
mod table;

pub use cell::{Owner, SessionCell};
pub use expiry::ExpiryQueue;
pub use table::SessionTable;

use crate::ids::SessionId;

/// A session without a client. A new leader that finds this session ends all sessions, because acknowledged txns may have been lost.
pub(crate) const LOSS_MARKER: SessionId = SessionId(i64::from_be_bytes(*b"\0DISCARD"));
/// ZooKeeper and older releases treat the marker as an ordinary session, and remove it after this time.
pub(crate) const LOSS_MARKER_TIMEOUT_MS: i32 = 1000;
