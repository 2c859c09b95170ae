//! Makes the HTTP client `ureq` connect through this crate. Its own connector tries one address at a time, and cannot adopt a socket.

use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use ureq::Error;
use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, Transport};

use crate::LOOKUP_LIMIT;

/// Both the resolver and the TCP connector of a `ureq` agent. An agent must use it in both roles, and must have a connect timeout.
#[derive(Debug, Default)]
pub struct HttpDialer {}

/// The host of `uri`, without the brackets of an IPv6 address.
#[must_use]
pub fn host_of(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

impl Resolver for HttpDialer {
    /// Waits for the first DNS lookup, so that it does not count towards the connect timeout. Returns no addresses: the connector reads
    /// them from the cache, and reports any error.
    fn resolve(&self, uri: &Uri, _: &Config, timeout: NextTimeout) -> Result<ResolvedSocketAddrs, Error> {
        crate::wait_for_any(&[host_of(uri)], Instant::now() + LOOKUP_LIMIT.min(*timeout.after));
        Ok(self.empty())
    }
}

impl<Tunnel: Transport> Connector<Tunnel> for HttpDialer {
    type Out = Box<dyn Transport>;

    fn connect(&self, details: &ConnectionDetails<'_>, tunnel: Option<Tunnel>) -> Result<Option<Self::Out>, Error> {
        if let Some(tunnel) = tunnel {
            return Ok(Some(Box::new(tunnel)));
        }
        let port = details.uri.port_u16().unwrap_or(if details.needs_tls() { 443 } else { 80 });
        let (_, stream) = crate::connect_to_any(&[(host_of(details.uri), port)], *details.timeout.after)?;
        let buffers = LazyBuffers::new(details.config.input_buffer_size(), details.config.output_buffer_size());
        Ok(Some(Box::new(TcpLink { stream, buffers })))
    }
}

/// A connector for one request over a stream socket of any family that is already connected.
#[derive(Debug)]
pub struct Connected(OwnedFd);

impl From<OwnedFd> for Connected {
    fn from(socket: OwnedFd) -> Self {
        Self(socket)
    }
}

impl Connector for Connected {
    type Out = Box<dyn Transport>;

    fn connect(&self, details: &ConnectionDetails<'_>, _: Option<()>) -> Result<Option<Self::Out>, Error> {
        let buffers = LazyBuffers::new(details.config.input_buffer_size(), details.config.output_buffer_size());
        Ok(Some(Box::new(TcpLink { stream: self.0.try_clone()?.into(), buffers })))
    }
}

/// Uses no call that is specific to TCP, because [`Connected`] may supply a Unix socket.
#[derive(Debug)]
struct TcpLink {
    stream: TcpStream,
    buffers: LazyBuffers,
}

impl Transport for TcpLink {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        let timeout = timeout.for_write();
        self.stream.set_write_timeout(time_left(timeout, Duration::ZERO)?)?;
        self.stream.write_all(&self.buffers.output()[..amount]).map_err(|error| converted(error, timeout))
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        let timeout = timeout.for_read();
        let began = Instant::now();
        loop {
            self.stream.set_read_timeout(time_left(timeout, began.elapsed())?)?;
            match self.stream.read(self.buffers.input_append_buf()) {
                Ok(count) => {
                    self.buffers.input_appended(count);
                    return Ok(count > 0);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(converted(error, timeout)),
            }
        }
    }

    /// An idle connection can be reused only if the server has neither closed it nor sent more data.
    fn is_open(&mut self) -> bool {
        self.stream.set_nonblocking(true).is_ok()
            && self.stream.peek(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
            && self.stream.set_nonblocking(false).is_ok()
    }
}

fn time_left(timeout: NextTimeout, elapsed: Duration) -> Result<Option<Duration>, Error> {
    let limit: Duration = *timeout.after;
    if elapsed >= limit { Err(Error::Timeout(timeout.reason)) } else { Ok(timeout.not_zero().map(|_| limit - elapsed)) }
}

/// A socket reports its timeout as `WouldBlock`.
fn converted(error: io::Error, timeout: NextTimeout) -> Error {
    if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) { Error::Timeout(timeout.reason) } else { error.into() }
}
