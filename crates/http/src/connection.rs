//! Serves one HTTP connection: performs the TLS handshake if there is one, then lets hyper pass requests to the handler.

use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use hyper::header::HeaderValue;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::{Instant, timeout};

use crate::guard::Guard;
use crate::listener::{IdleSince, Port};
use crate::request::Origin;
use crate::response::Content;
use crate::socket::{Socket, Stream};
use crate::{Handler, Options, RefusalCode, Request, Response, budget, tls};

/// The size limit for the request line and headers. Jetty allows 8 KiB, but znode paths and single sign-on cookies can be longer.
const HEAD_BYTES_MAX: usize = 32 << 10;
/// hyper's buffer for each direction.
const BUFFER_BYTES_MAX: usize = 64 << 10;
/// Headers that every response gets, unless the handler overrides them.
const DEFAULT_HEADERS: [(&str, &str); 3] = [
    ("x-content-type-options", "nosniff"),
    ("cache-control", "no-store"),
    ("content-security-policy", "default-src 'none'; frame-ancestors 'none'"),
];

pub(crate) async fn serve(port: Arc<Port>, socket: TcpStream, peer: SocketAddr, idle_since: IdleSince) {
    if let Err(error) = converse(port, socket, peer, idle_since).await {
        tracing::debug!(%peer, %error, "HTTP connection closed");
    }
}

async fn converse(port: Arc<Port>, socket: TcpStream, peer: SocketAddr, idle_since: IdleSince) -> io::Result<()> {
    let idle_timeout = port.options.idle_timeout;
    socket.set_nodelay(true)?;
    let is_loopback = peer.ip().is_loopback() && socket.local_addr()?.ip().to_canonical().is_loopback();
    let (stream, chain) = match &port.options.https {
        Some(https) => timeout(idle_timeout, tls::accept(https.as_ref(), socket)).await??,
        None => (Box::new(socket) as _, None),
    };
    answer(port, stream, Origin { peer, is_loopback, chain, local_user: None }, idle_since).await
}

/// Serves a connection of a Unix socket. The caller must have authenticated the peer, and `handler` sees it as [`Request::local_user`].
///
/// # Errors
/// When the connection fails.
pub async fn serve_local(stream: UnixStream, handler: Arc<dyn Handler>) -> io::Result<()> {
    let options = Options::default();
    let port = Arc::new(Port { guard: Guard::new(&options, true), options, handler });
    let local_user = Some(stream.peer_cred()?.uid());
    let origin = Origin { peer: (Ipv4Addr::LOCALHOST, 0).into(), is_loopback: true, chain: None, local_user };
    answer(port, Box::new(stream), origin, Arc::new(Some(Instant::now()).into())).await
}

async fn answer(port: Arc<Port>, stream: Box<dyn Stream>, origin: Origin, idle_since: IdleSince) -> io::Result<()> {
    let idle_timeout = port.options.idle_timeout;
    let is_secure = origin.chain.is_some();
    let is_admitted = is_secure || port.options.https.as_ref().is_none_or(|https| https.admit_plain());
    let socket = TokioIo::new(Socket::new(stream, Arc::clone(&idle_since), idle_timeout));
    let service = hyper::service::service_fn(move |request: hyper::Request<_>| {
        let is_read = request.method().is_safe();
        *idle_since.lock() = None;
        let port = Arc::clone(&port);
        let idle_since = Arc::clone(&idle_since);
        let request = Request::new(request, origin.clone(), idle_timeout);
        async move {
            let response = match request.and_then(|request| port.guard.admit(request)) {
                _ if !is_admitted => Response::text(400, "this port takes only HTTPS")
                    .with_refusal_code(Some(RefusalCode::HttpsOnly))
                    .with_header("connection", "close"),
                Ok(request) => port.handler.handle(request).await,
                Err(refusal) => refusal,
            };
            Ok::<_, Infallible>(outgoing(counted(response, is_read, &budget::RESPONSES), is_secure, idle_since))
        }
    });
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(idle_timeout).max_header_size(HEAD_BYTES_MAX).max_buf_size(BUFFER_BYTES_MAX);
    builder.serve_connection(socket, service).await.map_err(io::Error::other)
}

/// Charges the response to `budget`, or replaces it with an error if it does not fit. A write gets 504 instead of 503, because clients and
/// proxies retry after a 503.
fn counted(mut response: Response, is_read: bool, budget: &'static budget::Budget) -> Response {
    if let Content::Whole(bytes) = &mut response.content {
        let mut share = budget.share();
        if !share.grow(bytes.len()) {
            let cause = "too many large responses are waiting for clients to read them";
            return match is_read {
                true => Response::text(503, format_args!("{cause}; try again")).with_header("retry-after", "1"),
                false => Response::text(504, format_args!("the request ended with {}, but its response is lost: {cause}", response.status)),
            };
        }
        *bytes = share.attach(std::mem::take(bytes));
    }
    response
}

fn outgoing(Response { status, headers, content }: Response, is_secure: bool, idle_since: IdleSince) -> hyper::Response<Body> {
    let mut response = hyper::Response::new(Body { content, idle_since });
    *response.status_mut() = status.try_into().unwrap_or(hyper::StatusCode::INTERNAL_SERVER_ERROR);
    let strict_transport = is_secure.then_some(("strict-transport-security", "max-age=86400; includeSubDomains"));
    for (name, value) in DEFAULT_HEADERS.into_iter().chain(strict_transport) {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    for (name, value) in headers {
        response.headers_mut().insert(name, value);
    }
    response
}

/// The body of a response. Its connection is busy until it is dropped.
struct Body {
    content: Content,
    idle_since: IdleSince,
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        match &mut self.content {
            Content::Whole(bytes) => Poll::Ready((!bytes.is_empty()).then(|| Ok(Frame::data(std::mem::take(bytes))))),
            Content::Streamed { chunks, .. } => chunks.poll_recv(context).map_ok(Frame::data),
        }
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(match &self.content {
            Content::Whole(bytes) => bytes.len() as u64,
            Content::Streamed { length, .. } => *length,
        })
    }
}

impl Drop for Body {
    fn drop(&mut self) {
        *self.idle_since.lock() = Some(Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_whose_response_exceeds_the_budget_gets_a_non_retryable_status() {
        static BUDGET: budget::Budget = budget::Budget::new(1);
        let large = |is_read| counted(Response::new(200, "text/plain", vec![0; 1 << 20]), is_read, &BUDGET);
        let unread = large(false);
        assert_eq!([unread.status, large(true).status, large(false).status], [200, 503, 504]);
    }
}
