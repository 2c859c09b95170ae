//! Connections of clients: bytes become whole requests, and replies become bytes. It decides nothing about znodes.

mod accept;
mod account;
mod client_socket;
mod connection;
mod connection_task;
mod connection_throttle;
mod context;
mod cost;
mod disk_wait;
mod drain;
mod handshake;
mod handshake_slots;
mod held_input;
mod idle_connections;
mod in_process;
mod lanes;
mod limits;
mod memory_use;
mod namespaces;
mod pause;
mod reply_stream;
mod requests;
mod sasl;
mod slow_requests;
mod state_lock;
mod stats;
mod table;
mod tenant_rules;
mod tenants;
#[cfg(test)]
mod tests;
mod threads;
mod tls;
mod token_bucket;
mod wake;
mod write_window;

pub use connection::Connection;
pub use connection_throttle::{DropSettings, ThrottleSettings};
pub use context::{Context, Inbox, NetSettings};
pub use idle_connections::IdleConnections;
pub use limits::Limits;
pub use namespaces::{Direction, Namespaces, namespace};
pub use stats::{Done, ServerStats};
pub use table::ConnectionTable;
pub use tenants::{ForeignWrites, Tenants};
pub use tls::ClientTls;
