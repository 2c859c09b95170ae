//! Fetches an `http:` or `file:` URL, with time and size limits.

use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use paddock_console::size;
use paddock_dial::http::HttpDialer;
use percent_encoding::percent_decode_str;
use ureq::Agent;

use crate::asn1::from_hex;
use crate::files::{FILE_BYTES_MAX, read_bounded};

/// The time limit for fetching a URL, including its redirects.
pub(crate) const TIME_MAX: Duration = Duration::from_secs(10);
/// The total connect timeout for all addresses of a host.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(6);
const REDIRECTS_MAX: usize = 3;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Url {
    File(String),
    Http { authority: String, path: String },
}

impl Url {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (scheme, rest) = text.split_once(':').filter(|_| !text.contains(char::is_control))?;
        let (authority, path) = match rest.strip_prefix("//") {
            Some(rest) => rest.split_at(rest.find('/').unwrap_or(rest.len())),
            None => ("", rest),
        };
        match scheme.to_ascii_lowercase().as_str() {
            "file" if ["", "localhost"].contains(&authority) && path.starts_with('/') => Some(Self::File(unescaped(path)?)),
            // Windows CAs put their name in the path without escaping its spaces.
            "http" if !authority.is_empty() && !authority.contains([' ', '@']) => Some(Self::Http {
                authority: authority.to_owned(),
                path: if path.is_empty() { "/".to_owned() } else { path.replace(' ', "%20") },
            }),
            _ => None,
        }
    }

    /// Returns the content of the URL. Blocks the calling thread.
    pub(crate) fn fetch(mut self) -> io::Result<Vec<u8>> {
        let deadline = Instant::now() + TIME_MAX;
        for _ in 0..=REDIRECTS_MAX {
            let (authority, path) = match &self {
                Self::File(path) => return read_bounded(Path::new(path)),
                Self::Http { authority, path } => (authority, path),
            };
            let mut answer = agent(deadline).get(format!("http://{authority}{path}")).call().map_err(explained)?;
            let next = match (answer.status().as_u16(), answer.headers().get("location").and_then(|target| target.to_str().ok())) {
                (200, _) => return answer.body_mut().with_config().limit(FILE_BYTES_MAX).read_to_vec().map_err(explained),
                (301..=303 | 307 | 308, Some(path)) if path.starts_with('/') => Self::parse(&format!("http://{authority}{path}")),
                (301..=303 | 307 | 308, Some(url)) => Self::parse(url),
                (status, _) => return Err(io::Error::other(format!("the response has the HTTP status {status}"))),
            };
            self = next
                .filter(|next| matches!(next, Self::Http { .. }))
                .ok_or_else(|| io::Error::other("a redirect points to a URL that is not http:"))?;
        }
        Err(io::Error::other(format!("there are over {REDIRECTS_MAX} redirects")))
    }
}

/// Returns `None` for a malformed escape, which `percent_decode_str` would leave in the path.
fn unescaped(path: &str) -> Option<String> {
    let is_valid = path.split('%').skip(1).all(|piece| piece.get(..2).and_then(from_hex).is_some());
    percent_decode_str(path).decode_utf8().ok().filter(|_| is_valid).map(String::from)
}

/// Creates an HTTP client that does not follow redirects, and ignores proxy settings in the environment.
fn agent(deadline: Instant) -> Agent {
    let config = Agent::config_builder().proxy(None).max_redirects(0).http_status_as_error(false).timeout_connect(Some(CONNECT_TIME_MAX));
    let config = config.timeout_global(Some(deadline.saturating_duration_since(Instant::now())));
    Agent::with_parts(config.build(), HttpDialer::default(), HttpDialer::default())
}

fn explained(error: ureq::Error) -> io::Error {
    match error {
        ureq::Error::Timeout(_) => io::Error::other(format!("there is no complete response within {} s", TIME_MAX.as_secs())),
        ureq::Error::BodyExceedsLimit(_) => io::Error::other(format!("the response has over {}", size::format(FILE_BYTES_MAX))),
        ureq::Error::Protocol(_) => io::Error::other("the response is not HTTP"),
        error => error.into_io(),
    }
}
