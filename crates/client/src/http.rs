//! The HTTP client of Paddock's commands. It wraps `ureq`, shares the ZooKeeper client's TLS setup, and explains errors to operators.

use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use paddock_dial::http::{Connected, HttpDialer, host_of};
use paddock_tls::ClientStores;
use paddock_tls::rustls::{ClientConfig, ClientConnection};
use ureq::http::{Method, Request, Response};
use ureq::unversioned::transport::{
    Buffers, ConnectProxyConnector, ConnectionDetails, Connector, LazyBuffers, NextTimeout, Transport as Link,
};
use ureq::{Agent, BodyReader, Error, Proxy};

use super::cause::ConnectionCause;
use super::socket::late;
use super::transport::{Transport, closed_in_handshake, refusal};

/// Includes the proxy and TLS handshakes.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The connection pool size, which exceeds the number of concurrent requests of any command.
const KEPT_CONNECTIONS_MAX: usize = 16;
const BUFFER_BYTES: usize = 64 << 10;
/// The maximum payload of a TLS record.
const RECORD_BYTES: usize = 16 << 10;

/// An HTTP client with a connection pool. It does not follow redirects, and ignores proxy settings in the environment.
#[derive(Debug)]
pub struct HttpClient {
    agent: Agent,
    has_connected: Arc<AtomicBool>,
}

impl HttpClient {
    /// Creates a client that uses the TLS settings of `transport` for `https:` URLs. `silence_max` limits each read and write, and
    /// `time_max` limits a whole request.
    #[must_use]
    pub fn new(transport: &Transport, proxy: Option<Proxy>, silence_max: Duration, time_max: Option<Duration>) -> Self {
        let config = Agent::config_builder()
            .proxy(proxy)
            .max_redirects(0)
            .http_status_as_error(false)
            .user_agent(concat!("paddock/", env!("CARGO_PKG_VERSION")))
            .input_buffer_size(2 * BUFFER_BYTES)
            .output_buffer_size(BUFFER_BYTES)
            .max_idle_connections(KEPT_CONNECTIONS_MAX)
            .max_idle_connections_per_host(KEPT_CONNECTIONS_MAX)
            .timeout_connect(Some(CONNECT_TIMEOUT))
            .timeout_per_read(Some(silence_max))
            .timeout_per_write(Some(silence_max))
            .timeout_global(time_max);
        let has_connected = Arc::<AtomicBool>::default();
        let last = TlsConnector { stores: transport.tls.clone(), has_connected: Arc::clone(&has_connected) };
        let connector = ().chain(ConnectProxyConnector::default()).chain(HttpDialer::default()).chain(last);
        Self { agent: Agent::with_parts(config.build(), connector, HttpDialer::default()), has_connected }
    }

    /// Makes the client send its only request over `socket`.
    pub(crate) fn over(self, socket: OwnedFd) -> Self {
        let agent = Agent::with_parts(self.agent.config().clone(), Connected::from(socket), HttpDialer::default());
        Self { agent, has_connected: Arc::new(true.into()) }
    }

    /// Sends `request`, and returns as soon as the response headers have arrived.
    ///
    /// # Errors
    /// When no response arrives. The error kind is `InvalidData` if TLS failed.
    pub fn send(&self, request: Request<&[u8]>) -> io::Result<Response<BodyReader<'static>>> {
        // `ureq` would count the lookup of a proxy toward the connect timeout.
        if let Some(proxy) = self.agent.config().proxy() {
            paddock_dial::wait_for_any(&[host_of(proxy.uri())], Instant::now() + paddock_dial::LOOKUP_LIMIT);
        }
        let has_body = !request.body().is_empty() || [Method::PUT, Method::POST].contains(request.method());
        let answer = if has_body { self.agent.run(request) } else { self.agent.run(request.map(|_| ())) };
        answer.map(|answer| answer.map(ureq::Body::into_reader)).map_err(explained)
    }

    /// Whether a connection was ever established. If not, no request has been sent.
    pub(crate) fn has_connected(&self) -> bool {
        self.has_connected.load(Ordering::Relaxed)
    }
}

/// Reads a whole response body.
///
/// # Errors
/// When the body is truncated, or longer than `bytes_max`.
pub fn read_all(body: BodyReader<'_>, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    body.take((bytes_max as u64).saturating_add(1)).read_to_end(&mut content).map_err(|error| explained(error.into()))?;
    if content.len() > bytes_max { Err(too_much(bytes_max)) } else { Ok(content) }
}

pub(crate) fn too_much(bytes_max: usize) -> io::Error {
    io::Error::other(format!("it sent more than {bytes_max} bytes"))
}

/// Converts a `ureq` error to a readable one. The message omits the URL, whose query may contain a secret.
pub(crate) fn explained(error: Error) -> io::Error {
    match error {
        Error::Timeout(_) => late(),
        Error::Io(error) if error.kind() == io::ErrorKind::UnexpectedEof => io::Error::other("the response is truncated"),
        Error::Protocol(_) | Error::LargeResponseHeader(..) => ConnectionCause::NotHttp.error("the answer is not HTTP"),
        Error::BadUri(_) => io::Error::other("the URL is not valid"),
        error => error.into_io(),
    }
}

#[derive(Debug)]
struct TlsConnector {
    stores: Option<Arc<ClientStores>>,
    has_connected: Arc<AtomicBool>,
}

impl<Inner: Link> Connector<Inner> for TlsConnector {
    type Out = Box<dyn Link>;

    fn connect(&self, details: &ConnectionDetails<'_>, inner: Option<Inner>) -> Result<Option<Self::Out>, Error> {
        let Some(inner) = inner else { return Ok(None) };
        let link: Box<dyn Link> = match self.stores.as_ref().filter(|_| details.needs_tls()) {
            Some(stores) => Box::new(TlsLink::open(stores.config(), details, Box::new(inner))?),
            None => Box::new(inner),
        };
        self.has_connected.store(true, Ordering::Relaxed);
        Ok(Some(link))
    }
}

/// TLS over a socket, or over the tunnel of a proxy.
#[derive(Debug)]
struct TlsLink {
    tls: ClientConnection,
    inner: Box<dyn Link>,
    plain: LazyBuffers,
}

impl TlsLink {
    fn open(config: Arc<ClientConfig>, details: &ConnectionDetails<'_>, inner: Box<dyn Link>) -> Result<Self, Error> {
        let tls = ClientConnection::new(config, paddock_tls::server_name(host_of(details.uri))?).map_err(io::Error::other)?;
        let mut link = Self { tls, inner, plain: LazyBuffers::new(2 * BUFFER_BYTES, BUFFER_BYTES) };
        while link.tls.is_handshaking() {
            link.flush(details.timeout)?;
            match link.receive(details.timeout) {
                Ok(true) => {}
                Err(Error::Io(error)) if error.kind() != io::ErrorKind::ConnectionReset => return Err(error.into()),
                Ok(false) | Err(Error::Io(_)) => return Err(io::Error::other(closed_in_handshake()).into()),
                Err(error) => return Err(error),
            }
        }
        Ok(link)
    }

    fn flush(&mut self, timeout: NextTimeout) -> Result<(), Error> {
        while self.tls.wants_write() {
            let count = self.tls.write_tls(&mut self.inner.buffers().output())?;
            self.inner.transmit_output(count, timeout)?;
        }
        Ok(())
    }

    /// Decrypts some input. False at the end of the connection.
    fn receive(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        if self.inner.buffers().input().is_empty() && !self.inner.await_input(timeout)? {
            return Ok(false);
        }
        let count = self.tls.read_tls(&mut self.inner.buffers().input())?;
        self.inner.buffers().input_consume(count);
        if let Err(error) = self.tls.process_new_packets() {
            // Send the TLS alert, so that the server can log the cause.
            let _ = self.flush(timeout);
            return Err(refusal(error).into());
        }
        Ok(count > 0)
    }
}

impl Link for TlsLink {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.plain
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        for start in (0..amount).step_by(RECORD_BYTES) {
            self.tls.writer().write_all(&self.plain.output()[start..amount.min(start + RECORD_BYTES)])?;
            self.flush(timeout)?;
        }
        Ok(())
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        loop {
            match self.tls.reader().read(self.plain.input_append_buf()) {
                // ZooKeeper may close without close_notify. Its responses declare their length, so truncation is still detected.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock && !self.receive(timeout)? => return Ok(false),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                count => {
                    let count = count?;
                    self.plain.input_appended(count);
                    return Ok(count > 0);
                }
            }
        }
    }

    fn is_open(&mut self) -> bool {
        self.tls.wants_read() && self.inner.buffers().input().is_empty() && self.inner.is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}
