//! Serves client connections: splits input into requests, sends replies in order, and enforces connection, memory and rate limits. The
//! semantics of requests belong in `request` and `replica`, not here.

mod accept;
mod budget;
mod connection;
mod connection_throttle;
mod context;
mod handshake_slots;
mod idle_connections;
mod in_process;
mod limits;
mod memory_use;
mod namespaces;
mod newest_first;
mod read_ahead_waiters;
mod slow_requests;
mod stats;
mod table;
mod tenants;
mod threads;
mod tls;
mod watch_sweep;
mod word_queue;

pub(crate) use budget::Reading;
pub use connection::Connection;
pub(crate) use connection_throttle::{DropSettings, ThrottleSettings};
pub use context::{Context, Inbox, NetSettings};
pub(crate) use idle_connections::IdleConnections;
pub(crate) use namespaces::{Direction, Namespaces, namespace};
pub use stats::{Done, ServerStats};
pub use table::ConnectionTable;
pub(crate) use tenants::ForeignWrites;
pub(crate) use threads::TurnWaker;
pub use tls::ClientTls;
