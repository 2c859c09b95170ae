//! Serves HTTPS, optionally on the same port as plain HTTP (port unification).

use std::io;
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

use crate::socket::Stream;

/// First byte of a TLS connection: the type of a handshake record. No method of HTTP begins with it.
const HANDSHAKE_RECORD: u8 = 0x16;

/// The TLS configuration and callbacks of a port.
pub trait Https: Send + Sync {
    /// The configuration for the next connection.
    fn config(&self) -> Arc<ServerConfig>;
    /// Whether to serve a plaintext connection. Called once per plaintext connection.
    fn admit_plain(&self) -> bool;
    /// Called when a handshake fails.
    fn handshake_failed(&self);
}

/// The decrypted stream and, for a TLS connection, the client's verified certificate chain.
pub(crate) type Accepted = (Box<dyn Stream>, Option<Arc<[Vec<u8>]>>);

pub(crate) async fn accept(https: &dyn Https, socket: TcpStream) -> io::Result<Accepted> {
    let mut first = [0];
    if socket.peek(&mut first).await? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    if first != [HANDSHAKE_RECORD] {
        return Ok((Box::new(socket), None));
    }
    let stream = TlsAcceptor::from(https.config()).accept(socket).await.inspect_err(|_| https.handshake_failed())?;
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().iter().map(|certificate| certificate.to_vec()).collect();
    Ok((Box::new(stream), Some(chain)))
}
