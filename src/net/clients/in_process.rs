//! In-process client connections, through which the HTTP API accesses znodes. They get the same ACL checks and limits as network clients.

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
    pub(crate) fn connect_in_process(self: &Arc<Self>, address: SocketAddr, identities: Arc<[Identity]>) -> io::Result<UnixStream> {
        let (client, server) = UnixStream::pair()?;
        client.set_nonblocking(true)?;
        server.set_nonblocking(true)?;
        // Wrap the Unix socket in a `TcpStream`, since both use the same read, write and shutdown calls. A second socket type in
        // `ClientSocket` would add a branch to every request.
        let stream = TcpStream::from(OwnedFd::from(server));
        let Some(connection) = admit(stream, address, self, None) else {
            return Err(io::Error::other("maxClientCnxns, maxCnxns or the limit on open files is reached"));
        };
        let mut state = connection.state.lock();
        state.identities = identities;
        state.is_in_process = true;
        Ok(client)
    }
}
