//! The web page of a server, and znodes over HTTP (docs/operating/web-page.md, docs/reference/http-data.md).
//!
//! Each HTTP request for a znode is translated to the client protocol, on a connection that has the HTTP caller's address and identities.
//! It therefore passes the same checks as any client request, and this crate makes no authorization decisions.

#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod api;
mod document;
mod error;
mod history;
mod json;
mod operation;
mod parameters;
mod pool;
mod reads;
mod selection;
mod session;
mod writes;

use std::net::IpAddr;
use std::os::unix::net::UnixStream;
use std::pin::Pin;

pub use api::Api;
pub use document::document;
pub use error::Error;
pub use history::{History, Reading, SAMPLE_INTERVAL, Total};
pub use selection::{NameOrder, PagePosition, Selection};

/// The result of work that another thread may do.
pub type Pending<T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send>>;

/// The sender of a request, and its access to the server.
pub trait Caller: Send + Sync {
    /// The caller's address and identities. Callers with equal keys have equal permissions.
    fn key(&self) -> (IpAddr, Vec<String>);

    /// Opens a client connection with its address and identities. The socket does not block.
    ///
    /// # Errors
    /// When the server does not accept another connection.
    fn connect(&self) -> Result<UnixStream, Error>;

    /// Offers the children of a znode to `selection`, if the caller may read it. The client protocol can only list all children at once.
    fn children(&self, path: &str, selection: Selection) -> Pending<Selection>;

    /// The caller's permission bits on a znode, which the page uses to show the available actions.
    fn permissions(&self, path: &str) -> Pending<i32>;

    /// Largest request of a client, `jute.maxbuffer`.
    fn frame_bytes_max(&self) -> usize;
}
