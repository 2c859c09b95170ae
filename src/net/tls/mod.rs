//! TLS under the sockets of clients and of other servers. Stores and certificate chains are the matter of the crate `paddock_tls`.

mod endpoint;
mod handshake;
mod session;

pub use endpoint::{Incoming, TlsEndpoint};
pub(super) use session::{Decrypter, RecordWriter, Session};
