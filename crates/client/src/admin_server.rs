//! Requests to the AdminServer of Paddock or ZooKeeper.

use std::fmt;
use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ureq::BodyReader;
use ureq::http::{HeaderMap, Request};

use super::http::{self, HttpClient};
use super::servers::{self, Host};
use super::socket::Socket;
use super::tls_args::TlsArguments;
use super::transport::Transport;

/// The environment variable that holds the `Authorization` header. It is not a flag, because every user can read a command line.
pub const AUTHORIZATION: &str = "PADDOCK_ADMIN_AUTHORIZATION";
/// The `ip` scheme needs no secret, and is sufficient while no ACL protects a znode.
const DEFAULT_AUTHORIZATION: &str = "ip";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const DEFAULT_PATH: &str = "/commands";
const CHUNK_BYTES: usize = 64 << 10;
/// The maximum number of buffered response bytes.
const INPUT_BYTES_MAX: usize = 1 << 20;

/// Connects to the local socket of the server that uses a data directory, within a time limit.
pub type LocalDialer = fn(&Path, Duration) -> io::Result<UnixStream>;

/// Address of an AdminServer.
#[derive(Clone)]
pub struct Address {
    pub(crate) host: Host,
    /// `admin.commandURL`.
    path: String,
    pub(crate) transport: Transport,
    /// The `Authorization` headers to try in turn, unless [`AUTHORIZATION`] is set. Never empty.
    pub(crate) logins: Vec<String>,
    /// The index of the login that was accepted last. Requests begin with it, because the server audits each refusal.
    accepted: Arc<AtomicUsize>,
    /// Replaces the TCP connection to `host`.
    local: Option<(PathBuf, LocalDialer)>,
    /// Why the server's local socket is not used instead, if that was tried.
    pub local_obstacle: Option<String>,
}

impl Address {
    /// Reads the value of `--admin-server`.
    ///
    /// # Errors
    /// When the URL or the TLS options are invalid.
    pub fn parse(url: &str, tls: &TlsArguments) -> Result<Self, String> {
        if url.starts_with("http://") && tls.is_on() {
            return Err(format!("--admin-server {url}: TLS options are set, so use https://, or --tls=false"));
        }
        let transport = TlsArguments { tls: Some(tls.is_on() || url.starts_with("https://")), ..tls.clone() }.transport()?;
        Ok(Self { transport, ..Self::without_tls(url)? })
    }

    /// The local socket of the server that uses `data_dir`.
    #[must_use]
    pub fn local(data_dir: &Path, dialer: LocalDialer) -> Self {
        Self { local: Some((data_dir.to_owned(), dialer)), ..Self::new(Host { name: "127.0.0.1".to_owned(), port: 80 }, DEFAULT_PATH) }
    }

    fn new(host: Host, path: &str) -> Self {
        let logins = vec![DEFAULT_AUTHORIZATION.to_owned()];
        Self {
            host,
            path: path.to_owned(),
            transport: Transport::default(),
            logins,
            accepted: Arc::default(),
            local: None,
            local_obstacle: None,
        }
    }

    pub(crate) fn without_tls(url: &str) -> Result<Self, String> {
        let wrong = |why: &str| format!("--admin-server {url}: {why}; expected a URL such as http://zk1:8080");
        let rest = url.strip_prefix("https://").or(url.strip_prefix("http://")).unwrap_or(url);
        let (host, path) = rest.find('/').map_or((rest, ""), |slash| rest.split_at(slash));
        if host.contains(',') || path.contains(|c: char| c.is_control() || c == ' ') {
            return Err(wrong("it is not the address of one server"));
        }
        let has_port = host.rsplit_once(']').map_or(host, |(_, behind)| behind).contains(':');
        let host = if has_port { host.to_owned() } else { format!("{host}:8080") };
        let host = servers::parse(&host).map_err(|error| wrong(&error.why))?.0.remove(0);
        let path = path.trim_end_matches('/');
        Ok(Self::new(host, if path.is_empty() { DEFAULT_PATH } else { path }))
    }

    /// Drops the passwords that the user has not meant for HTTP, because this may be the wrong server.
    pub fn withhold_passwords(&mut self) {
        self.logins.retain(|login| !login.contains(' '));
        self.accepted = Arc::default();
    }

    /// Whether one of the logins is a password.
    #[must_use]
    pub fn offers_password(&self) -> bool {
        self.logins.iter().any(|login| login.contains(' '))
    }

    /// The host and the port of the URL.
    #[must_use]
    pub fn host(&self) -> &Host {
        &self.host
    }

    /// Whether this is a local socket.
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.local.is_some()
    }

    /// Returns the scheme, host and port of the URL, or describes a local socket.
    #[must_use]
    pub fn origin(&self) -> String {
        self.local.as_ref().map_or_else(|| self.base_url(), |(data_dir, _)| format!("the server of {}", data_dir.display()))
    }

    fn base_url(&self) -> String {
        format!("{}://{}", if self.transport.is_tls() { "https" } else { "http" }, self.host)
    }

    /// Whether the AdminServer currently accepts a connection.
    #[must_use]
    pub fn is_reachable(&self) -> bool {
        if let Some((data_dir, dial)) = &self.local {
            return dial(data_dir, CONNECT_TIMEOUT).is_ok();
        }
        Socket::open(&self.host, &Transport::default(), Instant::now() + CONNECT_TIMEOUT).is_ok()
    }

    /// Sends a GET request and reads the whole response. `target` is a path and query relative to the server's root. To support proxies,
    /// any part of the address's path before a final `/commands` is used as a prefix.
    ///
    /// # Errors
    /// When the server is unreachable or times out, or the body is truncated or longer than `bytes_max`.
    pub fn fetch(&self, target: &str, silence_max: Duration, bytes_max: usize) -> io::Result<(AnswerHead, Vec<u8>)> {
        let prefix = self.path.strip_suffix(DEFAULT_PATH).unwrap_or_default();
        let (head, body) = Exchange::send_with_login(self, "GET", &format!("{prefix}{target}"), silence_max)?.take_answer()?;
        Ok((head, http::read_all(body, bytes_max)?))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.origin(), if self.is_local() { "" } else { &self.path })
    }
}

/// The status and headers of an HTTP response.
pub struct AnswerHead {
    /// The HTTP status.
    pub status: u16,
    headers: HeaderMap,
}

impl AnswerHead {
    /// The value of a header, whose name is in lower case.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        self.headers.get(key)?.to_str().ok()
    }
}

/// An HTTP request in progress.
pub struct Exchange {
    /// The response, until the caller takes its headers.
    answer: Option<io::Result<(AnswerHead, BodyReader<'static>)>>,
    body: Option<BodyReader<'static>>,
    /// Bytes received and not used yet.
    pub input: Vec<u8>,
}

impl Exchange {
    /// Sends a command, with an optional query, as a `GET` or `POST` request. `silence_max` is the timeout for each read.
    ///
    /// # Errors
    /// When the server cannot be reached.
    pub fn open(address: &Address, method: &str, command: &str, silence_max: Duration) -> io::Result<Self> {
        Self::send_with_login(address, method, &format!("{}/{command}", address.path), silence_max)
    }

    /// Like [`Self::open`] with `GET`, but sends no credentials. Use it while the server may belong to another ensemble.
    ///
    /// # Errors
    /// When the server cannot be reached.
    pub fn open_anonymous(address: &Address, command: &str, silence_max: Duration) -> io::Result<Self> {
        Self::send(address, "GET", &format!("{}/{command}", address.path), None, silence_max)
    }

    /// Answers a refusal with the next login. Repeating the request is safe, because a refused request has had no effect.
    fn send_with_login(address: &Address, method: &str, target: &str, silence_max: Duration) -> io::Result<Self> {
        let send = |login: &str| Self::send(address, method, target, Some(header_value(login)?), silence_max);
        if let Ok(login) = std::env::var(AUTHORIZATION) {
            return send(&login);
        }
        let first = address.accepted.load(Ordering::Relaxed);
        let mut exchange = send(&address.logins[first])?;
        for (index, login) in address.logins.iter().enumerate().filter(|(index, _)| *index != first) {
            if !matches!(exchange.status(), Some(401 | 403)) {
                break;
            }
            let next = send(login)?;
            // The earlier refusal says more than "Not authenticated" does.
            if next.status() != Some(401) {
                address.accepted.store(index, Ordering::Relaxed);
                exchange = next;
            }
        }
        Ok(exchange)
    }

    fn status(&self) -> Option<u16> {
        Some(self.answer.as_ref()?.as_ref().ok()?.0.status)
    }

    fn send(address: &Address, method: &str, target: &str, authorization: Option<String>, silence_max: Duration) -> io::Result<Self> {
        let mut request = Request::builder().method(method).uri(format!("{}{target}", address.base_url())).header("connection", "close");
        if let Some(authorization) = authorization {
            request = request.header("authorization", authorization);
        }
        let mut client = HttpClient::new(&address.transport, None, silence_max, None);
        if let Some((data_dir, dial)) = &address.local {
            client = client.over(dial(data_dir, silence_max)?.into());
        }
        match client.send(request.body(&[][..]).map_err(io::Error::other)?) {
            Err(error) if !client.has_connected() => Err(error),
            answer => {
                let answer = answer.map(|answer| answer.into_parts());
                let answer = answer.map(|(head, body)| (AnswerHead { status: head.status.as_u16(), headers: head.headers }, body));
                Ok(Self { answer: Some(answer), body: None, input: Vec::new() })
            }
        }
    }

    fn take_answer(&mut self) -> io::Result<(AnswerHead, BodyReader<'static>)> {
        self.answer.take().unwrap_or_else(|| Err(io::Error::other("the HTTP response headers were already read")))
    }

    /// Appends more of the body to `input`. Call `head` first. Returns false at the end of the response.
    ///
    /// # Errors
    /// When the connection fails or times out, or `input` is full.
    pub fn read(&mut self) -> io::Result<bool> {
        if self.input.len() >= INPUT_BYTES_MAX {
            return Err(http::too_much(INPUT_BYTES_MAX));
        }
        let body = self.body.as_mut().ok_or_else(|| io::Error::other("the HTTP response headers have not been read"))?;
        let mut chunk = [0; CHUNK_BYTES];
        let count = body.read(&mut chunk).map_err(|error| http::explained(error.into()))?;
        self.input.extend_from_slice(&chunk[..count]);
        Ok(count > 0)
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

    /// Reads the response status and headers.
    ///
    /// # Errors
    /// As for `read`, and when it is not HTTP.
    pub fn head(&mut self) -> io::Result<AnswerHead> {
        let (head, body) = self.take_answer()?;
        self.body = Some(body);
        Ok(head)
    }
}

fn header_value(login: &str) -> io::Result<String> {
    if login.contains(char::is_control) {
        return Err(io::Error::other(format!("PADDOCK_AUTH or {AUTHORIZATION} contains a control character")));
    }
    Ok(in_ascii(login.to_owned()))
}

/// Converts non-ASCII digest credentials to `Basic`, because `ureq` sends only ASCII in this header. Paddock treats both forms alike, and
/// ZooKeeper does not read UTF-8 in this header anyway.
fn in_ascii(authorization: String) -> String {
    match authorization.strip_prefix("digest ").filter(|login| !login.is_ascii()) {
        Some(login) => format!("Basic {}", STANDARD.encode(login)),
        None => authorization,
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;
    use std::thread::{self, JoinHandle};

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(60);

    #[test]
    fn admin_server_addresses_are_parsed() {
        let tls = TlsArguments { tls: Some(false), tls_ca: Some("../tls/fixtures/rsa.der".into()), ..TlsArguments::default() };
        let text = |url: &str| Address::parse(url, &tls).map(|address| address.to_string()).unwrap_or_else(|error| error);
        assert_eq!(text("http://zk1"), "http://zk1:8080/commands");
        assert_eq!(text("zk1:9090/admin/"), "http://zk1:9090/admin");
        assert_eq!(text("http://[::1]/"), "http://[::1]:8080/commands");
        assert_eq!(text("https://zk1"), "https://zk1:8080/commands");
        assert!(text("http://zk1:x").contains("is not a port") && text("a,b").contains("one server"));
    }

    /// Starts a server that sends one response. Its thread returns the request line.
    fn serve(path: &str, answer: &'static str) -> (Address, JoinHandle<String>) {
        let port = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = Address::parse(&format!("{}{path}", port.local_addr().expect("bound")), &TlsArguments::default()).expect("valid");
        let answer = move || {
            let link = port.accept().expect("a connection").0;
            let head: Vec<_> = BufReader::new(&link).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
            (&link).write_all(answer.as_bytes()).expect("sent");
            head[0].clone()
        };
        (address, thread::spawn(answer))
    }

    #[test]
    fn a_proxy_path_prefix_is_preserved() {
        for (path, asked) in [("", "/v1/x"), ("/admin", "/v1/x"), ("/zk/commands/", "/zk/v1/x")] {
            let (address, server) = serve(path, "HTTP/1.1 200 OK\r\nLast_zxid: 0x1f\r\n\r\nbody");
            let (head, body) = address.fetch("/v1/x", PATIENCE, 4).expect("an answer");
            assert_eq!((head.status, head.get("last_zxid"), &body[..]), (200, Some("0x1f"), &b"body"[..]));
            assert_eq!(server.join().expect("no panic"), format!("GET {asked} HTTP/1.1"));
        }
    }

    #[test]
    fn a_non_ascii_password_is_sent_as_basic_authentication() {
        assert_eq!(["digest a:b", "digest a:ä"].map(|login| in_ascii(login.to_owned())), ["digest a:b", "Basic YTrDpA=="]);
    }

    #[test]
    fn errors_distinguish_sent_from_unsent_requests() {
        for (answer, why) in
            [("", "truncated"), ("nonsense\r\n\r\n", "not HTTP"), ("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nx", "truncated")]
        {
            let (address, server) = serve("", answer);
            let error = Exchange::open(&address, "POST", "scrub", PATIENCE).expect("it was sent").finish().expect_err("no answer");
            assert!(error.to_string().contains(why) && server.join().is_ok(), "{error}");
        }
        let nobody = Address::parse(&format!("127.0.0.1:{}", paddock_test_ports::free_port()), &TlsArguments::default()).expect("valid");
        assert!(Exchange::open(&nobody, "POST", "scrub", PATIENCE).is_err());
    }

    #[test]
    fn the_cause_of_a_failure_passes_through_the_http_client() {
        use crate::cause::ConnectionCause;

        let (address, _server) = serve("", "nonsense\r\n\r\n");
        let error = address.fetch("/", PATIENCE, 4).map(drop).expect_err("no answer");
        assert_eq!(ConnectionCause::of(&error), Some(ConnectionCause::NotHttp));

        let tls = TlsArguments { tls_ca: Some("../tls/fixtures/rsa.der".into()), ..TlsArguments::default() };
        for (answer, cause) in [
            (&b""[..], ConnectionCause::ClosedInHandshake),
            (b"HTTP/1.1 400 Bad Request\r\n\r\n", ConnectionCause::NotTls),
            (&[0x15, 3, 3, 0, 2, 2, 48], ConnectionCause::CertificateAlert),
        ] {
            let port = TcpListener::bind("127.0.0.1:0").expect("a port");
            let address = Address::parse(&format!("https://{}", port.local_addr().expect("bound")), &tls).expect("valid");
            let server = thread::spawn(move || {
                let mut link = port.accept().expect("a connection").0;
                link.write_all(answer).expect("sent");
                link.shutdown(std::net::Shutdown::Write).expect("open");
                let _ = io::copy(&mut link, &mut io::sink());
            });
            let error = Exchange::open_anonymous(&address, "identity", PATIENCE).map(drop).expect_err("no handshake");
            assert_eq!(ConnectionCause::of(&error), Some(cause), "{error}");
            server.join().expect("no panic");
        }
    }
}
