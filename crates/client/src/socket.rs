//! A blocking TCP or TLS connection to a server. Every call has a deadline, and every read has a size limit.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::servers::Host;
use super::transport::{Stream, Transport};

/// Bytes read with one call.
const CHUNK_BYTES: usize = 64 << 10;
/// How often a blocked read checks the interrupt flag.
const INTERRUPT_PERIOD: Duration = Duration::from_millis(50);
/// How long a read still waits after an interrupt, because aborting it forces a reconnect.
const INTERRUPT_TIMEOUT: Duration = Duration::from_millis(500);

/// An open connection.
#[derive(Debug)]
pub struct Socket {
    stream: Stream,
    peer: SocketAddr,
    interrupted: Option<Arc<AtomicBool>>,
}

impl Socket {
    /// Connects to the first address that accepts.
    ///
    /// # Errors
    /// When `addresses` is empty, or no address accepts the connection.
    pub(crate) fn connect(addresses: &[SocketAddr], deadline: Instant) -> io::Result<Self> {
        Self::over(paddock_dial::connect_to_addresses(addresses, left(deadline)?)?, "", &Transport::default())
    }

    /// Connects to the first address of `host` that accepts. The name is looked up each time: a server that moved has a new address.
    /// If no address is known yet, `deadline` is postponed by the duration of the lookup.
    ///
    /// # Errors
    /// As for `connect`. A failed TLS handshake is reported by the first `receive`.
    pub fn open(host: &Host, transport: &Transport, deadline: Instant) -> io::Result<Self> {
        Self::over(paddock_dial::connect(&host.name, host.port, left(deadline)?)?, &host.name, transport)
    }

    /// Wraps a connection to the server whose certificate must have `name`.
    pub(crate) fn over(stream: TcpStream, name: &str, transport: &Transport) -> io::Result<Self> {
        let peer = stream.peer_addr()?;
        Ok(Self { stream: transport.stream(stream, name)?, peer, interrupted: None })
    }

    /// The address of the server.
    #[must_use]
    pub(crate) fn peer(&self) -> SocketAddr {
        self.peer
    }

    /// Duplicates the socket, so that a caller can wait for it to become readable.
    ///
    /// # Errors
    /// When the process has no file descriptor left.
    pub(crate) fn handle(&self) -> io::Result<TcpStream> {
        self.stream.tcp().try_clone()
    }

    /// Makes a blocked read fail shortly after `interrupted` is set, unless data arrives first.
    pub(crate) fn end_when(&mut self, interrupted: Arc<AtomicBool>) {
        self.interrupted = Some(interrupted);
    }

    /// Sends all bytes.
    ///
    /// # Errors
    /// When the bytes cannot be sent before the deadline, or the connection fails.
    pub fn send(&mut self, mut bytes: &[u8], deadline: Instant) -> io::Result<()> {
        while !bytes.is_empty() {
            self.stream.tcp().set_write_timeout(Some(left(deadline)?))?;
            match self.stream.write(bytes) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => bytes = &bytes[count..],
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(in_time(error)),
            }
        }
        self.flush(deadline)
    }

    fn flush(&mut self, deadline: Instant) -> io::Result<()> {
        while self.stream.wants_flush() {
            self.stream.tcp().set_write_timeout(Some(left(deadline)?))?;
            match self.stream.flush() {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                outcome => outcome.map_err(in_time)?,
            }
        }
        Ok(())
    }

    /// Appends the bytes that come next; `false` at the end of the stream.
    ///
    /// # Errors
    /// `TimedOut` when nothing comes before the deadline; another error when `input` has `bytes_max` bytes already, or the connection
    /// breaks.
    pub fn receive(&mut self, input: &mut Vec<u8>, bytes_max: usize, deadline: Instant) -> io::Result<bool> {
        if input.len() >= bytes_max {
            return Err(io::Error::other(format!("it sent more than {bytes_max} bytes")));
        }
        // Avoid `Vec::resize`, which fills byte by byte when the crate is optimized for size.
        let mut chunk = [0; CHUNK_BYTES];
        let count = self.read(&mut chunk[..CHUNK_BYTES.min(bytes_max - input.len())], deadline)?;
        input.extend_from_slice(&chunk[..count]);
        Ok(count > 0)
    }

    fn read(&mut self, chunk: &mut [u8], deadline: Instant) -> io::Result<usize> {
        let mut interrupted_at: Option<Instant> = None;
        loop {
            self.flush(deadline)?;
            let mut time = left(deadline)?;
            let interrupted = self.interrupted.as_ref();
            if let Some(interrupted) = interrupted {
                if interrupted.load(Ordering::Relaxed) && interrupted_at.get_or_insert_with(Instant::now).elapsed() >= INTERRUPT_TIMEOUT {
                    return Err(io::Error::other("the wait for an answer was interrupted"));
                }
                time = time.min(INTERRUPT_PERIOD);
            }
            self.stream.tcp().set_read_timeout(Some(time))?;
            match self.stream.read(chunk) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock && interrupted.is_some() => {}
                outcome => return outcome.map_err(in_time),
            }
        }
    }
}

/// Returns the time until the deadline. Fails instead of returning zero, which is not a usable socket timeout.
fn left(deadline: Instant) -> io::Result<Duration> {
    let left = deadline.saturating_duration_since(Instant::now());
    if left.is_zero() { Err(late()) } else { Ok(left) }
}

/// A socket's timeout is reported as `WouldBlock`.
fn in_time(error: io::Error) -> io::Error {
    if error.kind() == io::ErrorKind::WouldBlock { late() } else { error }
}

pub(crate) fn late() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "it did not answer in time")
}
