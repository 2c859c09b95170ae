//! One stream type for plain TCP and TLS, which works with both blocking and non-blocking sockets.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use paddock_tls::rustls::{self, ClientConnection};
use paddock_tls::{ClientStores, watcher};

use super::cause::ConnectionCause;

/// The TLS and SASL settings for connections to servers. The default is plain TCP without SASL.
#[derive(Clone, Debug, Default)]
pub struct Transport {
    pub(crate) tls: Option<Arc<ClientStores>>,
    pub(crate) sasl: Option<Arc<paddock_sasl::Client>>,
    /// Whether a connection continues without SASL if there is no ticket, as a Java client does.
    pub(crate) is_sasl_optional: bool,
    /// Names of one server, in the order in which they are tried in its Kerberos principal.
    pub(crate) aliases: Arc<[String]>,
}

impl Transport {
    /// TLS with these options. A background thread reloads their files when they change.
    ///
    /// # Errors
    /// When a store or an option cannot be used.
    pub(crate) fn tls(options: &paddock_tls::Options) -> Result<Self, paddock_tls::Error> {
        ClientStores::load(options, &[], &[]).map(Self::watching)
    }

    pub(crate) fn watching(stores: ClientStores) -> Self {
        Self { tls: Some(watcher::watch(stores)), ..Self::default() }
    }

    /// Sets the SASL credentials with which a session authenticates each connection.
    #[must_use]
    pub(crate) fn with_sasl(self, client: Option<paddock_sasl::Client>) -> Self {
        Self { sasl: client.map(Arc::new), ..self }
    }

    /// The credentials for SASL.
    #[must_use]
    pub fn sasl(&self) -> Option<&paddock_sasl::Client> {
        self.sasl.as_deref()
    }

    /// Whether connections use TLS.
    #[must_use]
    pub fn is_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// A stream over `tcp` to the server whose certificate must name `host`. Nothing is sent yet.
    ///
    /// # Errors
    /// When `host` is neither a valid host name nor an IP address.
    pub fn stream(&self, tcp: TcpStream, host: &str) -> io::Result<Stream> {
        let start = |config| ClientConnection::new(config, paddock_tls::server_name(host)?).map(Box::new).map_err(io::Error::other);
        Ok(Stream {
            tcp,
            tls: self.tls.as_deref().map(ClientStores::config).map(start).transpose()?,
            decrypted: VecDeque::new(),
            is_closed: false,
        })
    }
}

/// A TCP or TLS connection. Reads and flushes drive the handshake, and data written before it completes is buffered. TLS errors have the
/// kind `InvalidData`.
///
/// A read makes at most one socket call, so that the caller can enforce its deadline. It returns `Interrupted` if that call produced no
/// plaintext. A read into a buffer of at least 64 KiB leaves no plaintext buffered, so the caller can safely poll the socket afterwards.
#[derive(Debug)]
pub struct Stream {
    tcp: TcpStream,
    tls: Option<Box<ClientConnection>>,
    decrypted: VecDeque<u8>,
    /// The server has sent close_notify.
    is_closed: bool,
}

impl Stream {
    /// The underlying socket, for setting options and polling.
    #[must_use]
    pub fn tcp(&self) -> &TcpStream {
        &self.tcp
    }

    /// Whether `flush` has something to send.
    #[must_use]
    pub fn wants_flush(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.wants_write())
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return self.tcp.read(buffer) };
        if self.decrypted.is_empty() && !self.is_closed {
            // Fill only half of the buffer, to leave space for the plaintext of a record that started in an earlier read.
            let half = buffer.len().div_ceil(2);
            let count = self.tcp.read(&mut buffer[..half]).or_else(|error| match error.kind() {
                io::ErrorKind::ConnectionReset if tls.is_handshaking() => Ok(0),
                _ => Err(error),
            })?;
            if count == 0 {
                // ZooKeeper may close without close_notify. Frames have a length prefix, so truncation is still detected.
                return if tls.is_handshaking() { Err(closed_in_handshake()) } else { Ok(0) };
            }
            let mut records = &buffer[..count];
            let mut plain = Vec::new();
            while !records.is_empty() && !self.is_closed {
                tls.read_tls(&mut records)?;
                let state = tls.process_new_packets().map_err(|error| {
                    // Send the TLS alert, so that the server can log the cause.
                    let _ = tls.write_tls(&mut self.tcp);
                    refusal(error)
                })?;
                let start = plain.len();
                plain.resize(start + state.plaintext_bytes_to_read(), 0);
                tls.reader().read_exact(&mut plain[start..])?;
                self.is_closed = state.peer_has_closed();
            }
            self.decrypted = plain.into();
        }
        if self.decrypted.is_empty() && !self.is_closed { Err(io::ErrorKind::Interrupted.into()) } else { self.decrypted.read(buffer) }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.flush()?;
        match &mut self.tls {
            Some(tls) => tls.writer().write(bytes),
            None => self.tcp.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        while let Some(tls) = self.tls.as_mut().filter(|tls| tls.wants_write()) {
            if tls.write_tls(&mut self.tcp)? == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
        }
        Ok(())
    }
}

pub(crate) fn closed_in_handshake() -> io::Error {
    let message = "TLS: it closed the connection in the handshake; check that the port speaks TLS, and see the server's log";
    ConnectionCause::ClosedInHandshake.error(message)
}

pub(crate) fn refusal(error: rustls::Error) -> io::Error {
    let cause = ConnectionCause::of_tls(&error);
    let why = paddock_tls::explain(&io::Error::other(error));
    let hint = ". Commands take their certificate from --tls-cert, and the agent from tls.cert";
    let option = if cause == ConnectionCause::CertificateAlert { hint } else { "" };
    cause.error(format!("TLS: {why}{option}"))
}
