//! The network layer. `clients` serves client connections, and `peers` connects the servers of an ensemble. The other modules provide what
//! both need: listeners, TLS, output queues and prefetching from the disk store. This layer never modifies znodes; it submits writes to the
//! replica.

mod clients;
mod event_loop;
mod fetch_pace;
mod fetch_queue;
mod fetcher;
mod listener;
mod output;
pub mod peers;
mod socket;
pub(crate) mod thread_limits;
mod tls;
mod uptime;

pub(crate) use clients::Reading;
pub use clients::{
    ClientTls, Connection, ConnectionTable, Context, Direction, Done, DropSettings, ForeignWrites, IdleConnections, Inbox, Limits,
    Namespaces, NetSettings, ServerStats, Tenants, ThrottleSettings, TurnWaker, namespace,
};
pub use fetcher::{FetchStats, Fetcher, Priority, THROTTLED_LAYER_BYTES_MAX};
pub use listener::{Listener, ReservedPort, reserve};
pub use tls::Incoming;
pub use uptime::Uptime;
