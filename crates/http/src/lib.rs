//! A generic HTTP/1.1 server that runs on a dedicated thread, with memory and time limits.
//!
//! A request passes through `listener` (connection limit), `connection` (hyper) and `guard` (cross-site checks) to a [`Handler`].

mod budget;
mod connection;
mod guard;
mod listener;
pub mod prometheus;
mod refusal_code;
mod request;
mod response;
mod socket;
#[cfg(test)]
mod tests;
mod thread;
mod tls;

use std::pin::Pin;

pub use connection::serve_local;
pub use listener::Options;
pub use refusal_code::RefusalCode;
pub use request::{Method, Request};
pub use response::Response;
pub use thread::{HttpThread, blocking};
pub use tls::Https;

/// A future that produces a response. It is dropped if the client disconnects.
pub type Reply = Pin<Box<dyn Future<Output = Response> + Send>>;

/// Answers requests. All handlers share one thread: work that takes long belongs in [`blocking`].
pub trait Handler: Send + Sync + 'static {
    /// Answers one request.
    fn handle(&self, request: Request) -> Reply;
}

impl<F: Fn(Request) -> Reply + Send + Sync + 'static> Handler for F {
    fn handle(&self, request: Request) -> Reply {
        self(request)
    }
}
