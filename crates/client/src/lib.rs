//! A client for any ZooKeeper-compatible ensemble: connection strings, framing, a blocking session and four-letter words. It shares the
//! records in `proto` with the server, and must not depend on server code.

#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

pub mod admin_server;
pub mod cause;
pub mod connect_args;
mod connection;
pub mod event;
pub mod frames;
pub mod http;
pub mod multi;
pub mod requests;
pub mod sasl;
pub mod sasl_args;
pub mod servers;
pub mod session;
pub mod socket;
pub mod target;
pub mod tls_args;
pub mod transport;
pub mod watches;
pub mod words;
