//! Client connections from within this process, on behalf of callers over HTTP. They are served and limited like all others.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use super::accept::admit;
use super::context::Context;
use crate::tree::acl::Identity;

impl Context {
    /// Adds a connection that counts as coming from `address`, with identities that are verified already, and returns the client's end.
    /// It must be called within the server's runtime.
    ///
    /// # Errors
    /// When a limit on connections or open files is reached.
    pub fn connect_in_process(self: &Arc<Self>, address: SocketAddr, identities: Arc<[Identity]>) -> io::Result<UnixStream> {
        let (client, server) = UnixStream::pair()?;
        client.set_nonblocking(true)?;
        server.set_nonblocking(true)?;
        // Reading, writing and shutdown are the same system calls for both kinds of socket. A second kind in `ClientSocket` would cost every
        // request of every client a branch.
        let stream = TcpStream::from(OwnedFd::from(server));
        let Some(connection) = admit(stream, address, self, None) else {
            return Err(io::Error::other("maxClientCnxns, maxCnxns or the limit on open files is reached"));
        };
        connection.state.lock().identities = identities;
        Ok(client)
    }
}
