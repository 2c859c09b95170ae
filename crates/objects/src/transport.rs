//! Sends the requests of `object_store` with the project's HTTP client, directly or through a proxy, within bounds on time and size.

use std::cell::Cell;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use object_store::ClientOptions;
use object_store::client::{self, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService};
use paddock_client::http::{HttpClient, read_all};
use paddock_client::tls_args::TlsArguments;
use ureq::Proxy;
use ureq::http::header::CONTENT_LENGTH;
use ureq::http::{Request, Response, Uri};

use crate::Limits;
use crate::failure::{Attempt, Outcome};
use crate::variables::Variables;

/// The timeout for a single read or write.
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// The time limit for a whole request, so that a server that sends very slowly cannot block the caller forever.
const EXCHANGE_TIME_MAX: Duration = Duration::from_secs(600);

thread_local! {
    /// Recorded here because `object_store` does not expose the response status, and its errors quote server text that may contain secrets.
    static LAST_ATTEMPT: Cell<Option<Attempt>> = const { Cell::new(None) };
}

/// The last exchange of this thread.
pub(crate) fn take_last_attempt() -> Option<Attempt> {
    LAST_ATTEMPT.take()
}

/// The HTTP transport for `object_store`. Clones share a connection pool.
#[derive(Clone, Debug)]
pub(crate) struct Transport(Arc<Routes>);

#[derive(Debug)]
struct Routes {
    direct: HttpClient,
    /// For each proxied scheme: the scheme, the name of the proxy variable, and the client.
    proxied: Vec<(&'static str, &'static str, HttpClient)>,
    /// The entries of `NO_PROXY`, in lower case.
    exempt: Vec<String>,
    /// The name of the variable that configures the trusted CAs, and the error if they could not be loaded.
    trust: (&'static str, Option<String>),
    limits: Limits,
    has_answered: AtomicBool,
}

impl Transport {
    pub(crate) fn new(scheme: &str, variables: &Variables, limits: Limits) -> Result<Self, String> {
        let names: &[_] = if scheme == "s3" { &["AWS_CA_BUNDLE", "SSL_CERT_FILE"] } else { &["SSL_CERT_FILE"] };
        let bundle = variables.first(names);
        let tls = TlsArguments { tls: Some(true), tls_ca: bundle.map(|(_, file)| file.into()), ..TlsArguments::default() }.transport();
        let name = bundle.map_or(names[0], |(name, _)| name);
        // A failure to load the CAs is not fatal yet, because an http:// endpoint does not need them.
        let trust = (name, tls.as_ref().err().map(|why| format!("the trusted CA certificates ({name}) cannot be used: {why}")));
        if let (Some(_), Some(why)) = (bundle, &trust.1) {
            return Err(why.clone());
        }
        let tls = tls.unwrap_or_default();
        let client = |proxy| HttpClient::new(&tls, proxy, SILENCE_MAX, Some(EXCHANGE_TIME_MAX));
        let mut proxied = Vec::new();
        for (scheme, names) in [("https", ["https_proxy", "HTTPS_PROXY"]), ("http", ["http_proxy", "HTTP_PROXY"])] {
            let Some((name, url)) = variables.first(&names) else { continue };
            let proxy = Proxy::new(url).ok().filter(|proxy| matches!(proxy.uri().scheme_str(), None | Some("http" | "https")));
            proxied.push((scheme, name, client(Some(proxy.ok_or_else(|| format!("{name} is not a URL such as http://proxy:3128"))?))));
        }
        let exempt = variables.first(&["no_proxy", "NO_PROXY"]).map_or("", |(_, list)| list).split([',', ' ']);
        let exempt = exempt.filter(|entry| !entry.is_empty()).map(str::to_ascii_lowercase).collect();
        Ok(Self(Arc::new(Routes { direct: client(None), proxied, exempt, trust, limits, has_answered: AtomicBool::new(false) })))
    }
}

/// Whether a request bypasses the proxy, either because it matches `NO_PROXY` by curl's rules, or because its host provides this machine's
/// credentials.
pub(crate) fn is_exempt(url: &Uri, exempt: &[String]) -> bool {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']).to_ascii_lowercase();
    let address = host.parse::<IpAddr>().ok();
    let is_in = |range: &str| {
        let (first, bits) = range.split_once('/')?;
        let (different, width) = match (address?, first.parse().ok()?) {
            (IpAddr::V4(address), IpAddr::V4(first)) => (u128::from(address.to_bits() ^ first.to_bits()), 32_u32),
            (IpAddr::V6(address), IpAddr::V6(first)) => (address.to_bits() ^ first.to_bits(), 128),
            _ => return None,
        };
        Some(different.checked_shr(width.checked_sub(bits.parse().ok()?)?).unwrap_or(0) == 0)
    };
    let matches = |entry: &str| {
        let domain = entry.trim_start_matches(['*', '.']);
        let is_below = address.is_none() && host.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.'));
        entry == "*" || host == domain || is_below || url.authority().is_some_and(|own| own == entry) || is_in(entry) == Some(true)
    };
    ["169.254.0.0/16", "fd00:ec2::/32", "metadata.google.internal"].into_iter().chain(exempt.iter().map(String::as_str)).any(matches)
}

impl Routes {
    /// The client for a URL, and the name of its server for messages.
    fn route(&self, url: &Uri) -> (&HttpClient, String) {
        let server = format!("{}{}", url.host().unwrap_or_default(), url.port().map(|port| format!(":{port}")).unwrap_or_default());
        match self.proxied.iter().find(|(scheme, ..)| url.scheme_str() == Some(scheme) && !is_exempt(url, &self.exempt)) {
            Some((_, variable, client)) => (client, format!("{server}, through the proxy of {variable},")),
            None => (&self.direct, server),
        }
    }

    fn exchange(&self, client: &HttpClient, request: Request<&[u8]>) -> io::Result<Response<Bytes>> {
        if let (Some("https"), Some(why)) = (request.uri().scheme_str(), &self.trust.1) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, why.clone()));
        }
        let (mut head, body) = client.send(request)?.into_parts();
        let body = read_all(body, self.limits.bytes_max)?;
        // `object_store` requires Content-Length for an object, but a proxy may have used chunked encoding.
        head.headers.insert(CONTENT_LENGTH, body.len().into());
        Ok(Response::from_parts(head, body.into()))
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<client::HttpClient> {
        Ok(client::HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let routes = &self.0;
        let (head, body) = request.into_parts();
        let content = HttpResponseBody::new(body).bytes().await?;
        let (client, server) = routes.route(&head.uri);
        let answer = routes.exchange(client, Request::from_parts(head, &content[..]));
        let outcome = match &answer {
            Ok(answer) => Outcome::of(answer),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Outcome::Untrusted(error.to_string(), routes.trust.0),
            Err(error) => Outcome::Silent(error.to_string()),
        };
        let attempt = Attempt { server, outcome };
        // Do not retry an address that has never responded. It is probably misconfigured, so the user should see the error immediately.
        let is_repeated = (routes.has_answered.fetch_or(answer.is_ok(), Ordering::Relaxed) || answer.is_ok()) && attempt.may_pass();
        if is_repeated {
            (routes.limits.notice)(&attempt.to_string());
        }
        LAST_ATTEMPT.set(Some(attempt));
        // `object_store` retries any request after a `Request` error. This is safe, because a repeated conditional write detects the first.
        let kind = if is_repeated { HttpErrorKind::Request } else { HttpErrorKind::Unknown };
        answer.map(|answer| answer.map(HttpResponseBody::from)).map_err(|error| HttpError::new(kind, error))
    }
}
