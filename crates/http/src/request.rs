//! A request: its decoded head, and a body that is read only when the handler asks for it.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::HeaderMap;
use hyper::body::{Body, Incoming};
use percent_encoding::percent_decode_str;
use tokio::time::{Instant, timeout_at};

use crate::{Response, budget};

/// The maximum number of query parameters.
const PARAMETERS_MAX: usize = 100;

/// The method of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Method {
    /// `GET` or `HEAD`.
    Get,
    /// `POST`.
    Post,
    /// `PUT`.
    Put,
    /// `DELETE`.
    Delete,
    /// Any other.
    Other,
}

/// What a connection knows about its peer.
#[derive(Clone)]
pub(crate) struct Origin {
    pub(crate) peer: SocketAddr,
    pub(crate) is_loopback: bool,
    /// `None` without TLS.
    pub(crate) chain: Option<Arc<[Vec<u8>]>>,
    pub(crate) local_user: Option<u32>,
}

/// A request.
pub struct Request {
    /// The method.
    pub method: Method,
    /// Whether the method is `HEAD`: the body of the response is not sent.
    pub is_head: bool,
    /// The path, percent-decoded.
    pub path: String,
    /// The client's end of the connection.
    pub peer: SocketAddr,
    /// Whether both ends of the connection have loopback addresses. The peer's address alone does not prove that the client is on this
    /// host: Istio's sidecar forwards remote clients from 127.0.0.6 to the pod's address.
    pub is_loopback: bool,
    /// Whether the request arrived over TLS.
    pub is_secure: bool,
    /// The verified chain of the client, in DER.
    pub certificates: Arc<[Vec<u8>]>,
    /// The user id of a peer that was admitted to [`crate::serve_local`]. Always `None` on a TCP port.
    pub local_user: Option<u32>,
    query: Vec<(String, String)>,
    pub(crate) headers: HeaderMap,
    body: Incoming,
    idle_timeout: Duration,
}

fn decoded(text: &str) -> Result<String, Response> {
    percent_decode_str(text).decode_utf8().map(Into::into).map_err(|_| Response::text(400, "the URL is not percent-encoded UTF-8"))
}

fn parameters(query: &str) -> Result<Vec<(String, String)>, Response> {
    let query = query.replace('+', " ");
    let pairs = query.split('&').filter(|pair| !pair.is_empty()).map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    if pairs.clone().count() > PARAMETERS_MAX {
        return Err(Response::text(400, format_args!("the URL has more than {PARAMETERS_MAX} parameters")));
    }
    pairs.map(|(name, value)| Ok((decoded(name)?, decoded(value)?))).collect()
}

impl Request {
    pub(crate) fn new(request: hyper::Request<Incoming>, origin: Origin, idle_timeout: Duration) -> Result<Self, Response> {
        let (head, body) = request.into_parts();
        let method = match head.method.as_str() {
            "GET" | "HEAD" => Method::Get,
            "POST" => Method::Post,
            "PUT" => Method::Put,
            "DELETE" => Method::Delete,
            "TRACE" => return Err(Response::empty(403)),
            _ => Method::Other,
        };
        let path = decoded(head.uri.path())?;
        let query = parameters(head.uri.query().unwrap_or_default())?;
        let is_head = head.method == hyper::Method::HEAD;
        let Origin { peer, is_loopback, chain, local_user } = origin;
        let is_secure = chain.is_some();
        let certificates = chain.unwrap_or_default();
        Ok(Self {
            method,
            is_head,
            path,
            peer,
            is_loopback,
            is_secure,
            certificates,
            local_user,
            query,
            headers: head.headers,
            body,
            idle_timeout,
        })
    }

    /// The first parameter of this name.
    #[must_use]
    pub fn query(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(found, _)| found == name).map(|(_, value)| value.as_str())
    }

    /// All parameters, decoded.
    #[must_use]
    pub fn query_pairs(&self) -> &[(String, String)] {
        &self.query
    }

    /// The last header of this name, which is the one that a proxy added. A value that is not UTF-8 reads as U+FFFD, never as absent.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get_all(name).iter().next_back().map(|value| str::from_utf8(value.as_bytes()).unwrap_or("\u{fffd}"))
    }

    /// The names of all headers, in lower case.
    pub fn header_names(&self) -> impl Iterator<Item = &str> {
        self.headers.keys().map(|name| name.as_str())
    }

    /// The next piece of the body; `None` at its end.
    ///
    /// # Errors
    /// Returns an error response if the body times out or is malformed.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, Response> {
        self.chunk_until(Instant::now() + self.idle_timeout).await
    }

    async fn chunk_until(&mut self, deadline: Instant) -> Result<Option<Bytes>, Response> {
        match timeout_at(deadline, poll_fn(|context| Pin::new(&mut self.body).poll_frame(context))).await {
            Err(_) => Err(Response::text(408, format_args!("the body did not arrive within {} ms", self.idle_timeout.as_millis()))),
            Ok(Some(Err(_))) => Err(Response::text(400, "the body is truncated or its chunks are malformed")),
            // A frame without data holds the trailers, which come last.
            Ok(Some(Ok(frame))) => Ok(frame.into_data().ok()),
            Ok(None) => Ok(None),
        }
    }

    /// The whole body.
    ///
    /// # Errors
    /// Returns an error response if the body is too large, times out, is malformed, or does not fit the memory budget.
    pub async fn body(&mut self, bytes_max: usize) -> Result<Bytes, Response> {
        let too_large = || Response::text(413, format_args!("the body has more than {bytes_max} bytes"));
        if self.body.size_hint().lower() > bytes_max as u64 {
            return Err(too_large());
        }
        let deadline = Instant::now() + self.idle_timeout;
        let mut share = budget::REQUESTS.share();
        let mut body = Vec::new();
        while let Some(chunk) = self.chunk_until(deadline).await? {
            if body.len() + chunk.len() > bytes_max {
                return Err(too_large());
            }
            if !share.grow(chunk.len()) {
                return Err(Response::text(503, "too many large requests at once; try again").with_header("retry-after", "1"));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(share.attach(body.into()))
    }
}
