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
pub use clients::{ClientTls, Connection, ConnectionTable, Context, Done, Inbox, NetSettings, ServerStats};
pub(crate) use clients::{Direction, DropSettings, ForeignWrites, IdleConnections, Namespaces, ThrottleSettings, TurnWaker, namespace};
#[cfg(test)]
pub(crate) use fetcher::THROTTLED_LAYER_BYTES_MAX;
pub(crate) use fetcher::{Fetcher, Priority};
pub use listener::reserve;
pub(crate) use listener::{Listener, ReservedPort};
pub use tls::Incoming;
pub use uptime::Uptime;
