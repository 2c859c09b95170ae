//! SASL as ZooKeeper uses it: JAAS files, and the client and server sides of DIGEST-MD5 and GSSAPI. Callers transport the tokens. There is
//! no SASL security layer, so only TLS can protect the traffic after authentication.

#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod client;
mod digest;
mod error;
mod jaas;
mod logins;
mod names;
pub mod quorum;
mod server;
mod settings;
#[cfg(test)]
mod tests;
pub mod trial;

pub use client::{Client, ClientExchange, ServiceName};
pub use digest::Port;
pub use error::Error;
pub use jaas::{Jaas, Section};
pub use logins::{ClientLogin, Logins};
pub use names::{canonical_host, is_valid_id};
pub use paddock_kerberos::Options as KerberosOptions;
use server::User;
pub use server::{Server, ServerExchange, Step};
pub use settings::{JAAS_KEY, KRB5_KEY, Settings, realm_flags};
use settings::{KDC_KEY, REALM_KEY};

use paddock_kerberos::TOKEN_BYTES_MAX;
