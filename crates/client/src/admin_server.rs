//! Requests to the AdminServer of Paddock or ZooKeeper. HTTP/1.0 keeps the exchange simple: the answer ends with the connection.

use std::fmt;
use std::io;
use std::time::{Duration, Instant};

use super::servers::{self, Host};
use super::socket::Socket;
use super::tls_args::TlsArguments;
use super::transport::Transport;

/// Environment variable with the value of the header `Authorization`. A command line can be read by every user.
pub const AUTHORIZATION: &str = "PADDOCK_ADMIN_AUTHORIZATION";
/// This scheme needs no secret: it is enough where anyone may do everything with "/".
const DEFAULT_AUTHORIZATION: &str = "ip";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const DEFAULT_PATH: &str = "/commands";
const HEAD_BYTES_MAX: usize = 64 << 10;
/// Bytes in memory at most.
const INPUT_BYTES_MAX: usize = 1 << 20;

/// Address of an AdminServer.
pub struct Address {
    host: Host,
    /// `admin.commandURL`.
    path: String,
    transport: Transport,
}

impl Address {
    /// Reads the value of `--admin-server`.
    ///
    /// # Errors
    /// What is wrong with it or with the options of TLS.
    pub fn parse(url: &str, tls: &TlsArguments) -> Result<Self, String> {
        let wrong = |why: &str| format!("--admin-server {url}: {why}; it looks like http://zk1:8080");
        let (is_tls, rest) = match url.split_once("://") {
            Some(("https", rest)) => (true, rest),
            Some(("http", _)) if tls.is_on() => return Err(wrong("options of TLS are set, so use https://, or --tls=false")),
            Some(("http", rest)) => (false, rest),
            _ => (tls.is_on(), url),
        };
        let transport = TlsArguments { tls: Some(is_tls), ..tls.clone() }.transport()?;
        let (host, path) = rest.find('/').map_or((rest, ""), |slash| rest.split_at(slash));
        if host.contains(',') || path.contains(|c: char| c.is_control() || c == ' ') {
            return Err(wrong("it is not the address of one server"));
        }
        let has_port = host.rsplit_once(']').map_or(host, |(_, behind)| behind).contains(':');
        let host = if has_port { host.to_owned() } else { format!("{host}:8080") };
        let host = servers::parse(&host).map_err(|error| wrong(&error.why))?.0.remove(0);
        let path = path.trim_end_matches('/');
        Ok(Self { host, transport, path: if path.is_empty() { DEFAULT_PATH.to_owned() } else { path.to_owned() } })
    }

    /// Its scheme, host and port.
    #[must_use]
    pub fn origin(&self) -> String {
        format!("{}://{}", if self.transport.is_tls() { "https" } else { "http" }, self.host)
    }

    /// Whether it accepts a connection now.
    #[must_use]
    pub fn is_reachable(&self) -> bool {
        Socket::open(&self.host, &Transport::default(), Instant::now() + CONNECT_TIMEOUT).is_ok()
    }

    /// Gets a whole answer. `target` is a path from the root of the server, with its query.
    ///
    /// # Errors
    /// When the server cannot be reached or is silent, or the body is cut short or has more than `bytes_max`.
    pub fn fetch(&self, target: &str, silence_max: Duration, bytes_max: usize) -> io::Result<(AnswerHead, Vec<u8>)> {
        let mut exchange = Exchange::send(self, "GET", target, silence_max)?;
        let head = exchange.head()?;
        let length = head.get("content-length").and_then(|length| length.parse().ok());
        while length.is_none_or(|length| exchange.input.len() < length) {
            if !exchange.socket.receive(&mut exchange.input, bytes_max, Instant::now() + silence_max)? {
                return if length.is_none() { Ok((head, exchange.input)) } else { Err(io::Error::other("the answer is cut short")) };
            }
        }
        Ok((head, exchange.input))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.origin(), self.path)
    }
}

/// Head of an answer.
pub struct AnswerHead {
    /// 0 if it has none.
    pub status: u16,
    headers: Vec<(String, String)>,
}

impl AnswerHead {
    /// `None` while its end has not come. Returns its length too.
    fn parse(bytes: &[u8]) -> Option<(Self, usize)> {
        let length = bytes.windows(4).position(|end| end == b"\r\n\r\n")? + 4;
        let text = String::from_utf8_lossy(&bytes[..length]);
        let mut lines = text.lines();
        let status = lines.next()?.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or(0);
        let headers = lines.filter_map(|line| line.split_once(':')).map(|(key, value)| (key.to_ascii_lowercase(), value.trim().to_owned()));
        Some((Self { status, headers: headers.collect() }, length))
    }

    /// The value of a header, whose name is in lower case.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        self.headers.iter().find(|(name, _)| name == key).map(|(_, value)| &**value)
    }
}

/// A request under way.
pub struct Exchange {
    socket: Socket,
    silence_max: Duration,
    /// Bytes received and not used yet.
    pub input: Vec<u8>,
}

impl Exchange {
    /// Sends a command, which may have a query, by `GET` or `POST`. Each read then waits for `silence_max`.
    ///
    /// # Errors
    /// When the server cannot be reached.
    pub fn open(address: &Address, method: &str, command: &str, silence_max: Duration) -> io::Result<Self> {
        Self::send(address, method, &format!("{}/{command}", address.path), silence_max)
    }

    fn send(address: &Address, method: &str, target: &str, silence_max: Duration) -> io::Result<Self> {
        let mut socket = Socket::open(&address.host, &address.transport, Instant::now() + CONNECT_TIMEOUT)?;
        let authorization = std::env::var(AUTHORIZATION).unwrap_or_else(|_| DEFAULT_AUTHORIZATION.to_owned());
        if authorization.contains(char::is_control) {
            return Err(io::Error::other(format!("{AUTHORIZATION} contains a control character")));
        }
        let host = &address.host;
        let length = if method == "GET" { "" } else { "Content-Length: 0\r\n" };
        let request = format!("{method} {target} HTTP/1.0\r\nHost: {host}\r\nAuthorization: {authorization}\r\n{length}\r\n");
        socket.send(request.as_bytes(), Instant::now() + CONNECT_TIMEOUT)?;
        Ok(Self { socket, silence_max, input: Vec::new() })
    }

    /// Adds to `input`. False at the end of the answer.
    ///
    /// # Errors
    /// When the connection breaks or is silent, or `input` is full.
    pub fn read(&mut self) -> io::Result<bool> {
        self.socket.receive(&mut self.input, INPUT_BYTES_MAX, Instant::now() + self.silence_max)
    }

    /// Reads the whole answer, and returns its status and its body.
    ///
    /// # Errors
    /// As for `head`.
    pub fn finish(mut self) -> io::Result<(u16, Vec<u8>)> {
        let status = self.head()?.status;
        while self.read()? {}
        Ok((status, self.input))
    }

    /// Reads the head of the answer.
    ///
    /// # Errors
    /// As for `read`, and when it is not HTTP.
    pub fn head(&mut self) -> io::Result<AnswerHead> {
        loop {
            if let Some((head, length)) = AnswerHead::parse(&self.input) {
                self.input.drain(..length);
                return Ok(head);
            }
            if self.input.len() > HEAD_BYTES_MAX || !self.read()? {
                return Err(io::Error::other("the answer is not HTTP"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses() {
        let tls = TlsArguments { tls: Some(false), tls_ca: Some("../tls/fixtures/rsa.der".into()), ..TlsArguments::default() };
        let text = |url: &str| Address::parse(url, &tls).map(|address| address.to_string()).unwrap_or_else(|error| error);
        assert_eq!(text("http://zk1"), "http://zk1:8080/commands");
        assert_eq!(text("zk1:9090/admin/"), "http://zk1:9090/admin");
        assert_eq!(text("http://[::1]/"), "http://[::1]:8080/commands");
        assert_eq!(text("https://zk1"), "https://zk1:8080/commands");
        assert!(text("http://zk1:x").contains("is not a port") && text("a,b").contains("one server"));
    }

    #[test]
    fn a_head_is_read_when_it_is_complete() {
        let text = b"HTTP/1.1 200 OK\r\nlast_zxid: 0x1f\r\n\r\nbody";
        assert!(AnswerHead::parse(&text[..30]).is_none());
        let (head, length) = AnswerHead::parse(text).expect("complete");
        assert_eq!((head.status, head.get("last_zxid"), &text[length..]), (200, Some("0x1f"), &b"body"[..]));
        assert_eq!(AnswerHead::parse(b"nonsense\r\n\r\n").map(|(head, _)| head.status), Some(0));
    }
}
