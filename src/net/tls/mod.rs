//! TLS handshakes and record encryption for client and peer sockets. The `paddock_tls` crate loads key stores and verifies certificates.

mod endpoint;
mod handshake;
mod message_ends;
mod session;

pub use endpoint::Incoming;
pub(crate) use endpoint::TlsEndpoint;
pub(super) use session::{Decrypter, RecordWriter, Session};
