//! Key stores, trust stores and rustls configurations, from ZooKeeper's `ssl.*` options.
//!
//! [`Options`] specify the files, `files` reads them, [`store`] decodes them, `stores` checks their contents, and `configs` builds the
//! configurations. [`Tls`] repeats these steps for a server when the files change, and [`ClientStores`] for a client. During a handshake,
//! `verifier` asks `trust` to find a certification path to the trust store. `path` validates that path, and `lists` and `downloads` check it
//! for revocation. Only `fetch` opens sockets or queries DNS, and only with `crl=true`.

mod alternatives;
// Shared with paddock-kerberos; not an interface for others.
pub mod asn1;
mod certificate;
mod client;
mod configs;
mod constraints;
mod crl;
mod directions;
mod downloads;
mod explain;
mod fetch;
mod files;
mod hosts;
// For the fuzz targets; not an interface for others.
pub mod fuzz;
mod key;
mod lists;
mod name;
mod options;
mod path;
mod policies;
mod refusal;
mod renewable;
mod renewal;
mod signature;
pub mod store;
mod stores;
mod suites;
#[cfg(test)]
mod tests;
mod trust;
mod verdict;
mod verifier;
pub mod watcher;

pub use certificate::{AltName, Certificate};
pub use client::ClientStores;
pub use configs::server_name;
pub use crl::Crl;
pub use explain::explain;
pub use name::is_distinguished_name;
pub use options::{ClientAuth, Error, Options, Store};
pub use renewable::Refresh;
pub use renewal::Tls;
pub use rustls;
pub use verdict::Verdict;
