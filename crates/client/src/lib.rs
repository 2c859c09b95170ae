//! Client of any ZooKeeper-compatible ensemble: connection string, frames, a blocking session, and four-letter words. It names nothing of
//! the server but the records of `proto`.

#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

pub mod admin_server;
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
pub mod tls_args;
pub mod transport;
pub mod watches;
pub mod words;
