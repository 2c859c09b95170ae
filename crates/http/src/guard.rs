//! Rejects cross-site requests (CSRF) that a foreign web page makes through an operator's browser.
//!
//! If the page addresses this server directly, the browser identifies it in `Sec-Fetch-Site`, `Origin` or `Referer`. If the page points its
//! own host name at this server (DNS rebinding), the `Host` header contains that name.

use std::net::IpAddr;

use crate::{Method, Options, RefusalCode, Request, Response};

/// Domains that no public site can use. Kubernetes uses `svc` for services.
const PRIVATE_DOMAINS: [&str; 5] = ["localhost", "*.localhost", "*.internal", "*.home.arpa", "*.svc"];

pub(crate) struct Guard {
    /// Patterns of known names, in lower case.
    hosts: Vec<String>,
    probe_paths: &'static [&'static str],
    /// Whether non-browser clients must also use a known host name. By default this is off for a non-loopback port, which clients reach
    /// through names that the server cannot know.
    is_strict: bool,
}

impl Guard {
    pub(crate) fn new(options: &Options, is_loopback: bool) -> Self {
        let names = options.allowed_hosts.iter().chain(&options.own_hosts).map(String::as_str).chain(PRIVATE_DOMAINS);
        let hosts = names.map(|name| host_name(authority(name))).collect();
        Self { hosts, probe_paths: options.probe_paths, is_strict: is_loopback || !options.allowed_hosts.is_empty() }
    }

    pub(crate) fn admit(&self, request: Request) -> Result<Request, Response> {
        if request.headers.get_all("host").iter().count() > 1 {
            return Err(Response::text(400, "the request has more than one Host header"));
        }
        let host = request.header("host").unwrap_or_default();
        let is_probe = self.probe_paths.contains(&request.path.as_str());
        let takes_any_host = !request.is_from_browser() && (!self.is_strict || is_probe || is_multicast_name(&host_name(host)));
        if !takes_any_host && !self.knows(&host_name(host)) {
            let text = format!("{:?} is not a known name of this server; add it to admin.allowedHosts", host_name(host));
            return Err(Response::text(403, text).with_refusal_code(Some(RefusalCode::UnknownHost)));
        }
        let is_link_to_start = request.method == Method::Get && request.path == "/" && request.header("origin").is_none();
        if is_cross_site(&request, host) && !is_link_to_start {
            return Err(Response::text(403, "cross-origin requests are refused"));
        }
        Ok(request)
    }

    fn knows(&self, name: &str) -> bool {
        let matches = |pattern: &String| pattern.strip_prefix('*').map_or(pattern == name, |suffix| name.ends_with(suffix));
        name.parse::<IpAddr>().is_ok() || self.hosts.iter().any(matches)
    }
}

/// Whether any host on the local network can claim `name` through mDNS or LLMNR, and so direct a browser to this server. Other clients use
/// such names legitimately for containers and services.
fn is_multicast_name(name: &str) -> bool {
    !name.contains('.') || name.ends_with(".local")
}

fn is_cross_site(request: &Request, host: &str) -> bool {
    match request.header("sec-fetch-site") {
        // Prefer this header, which stays correct behind a proxy that rewrites `Host`.
        Some(site) => !matches!(site, "same-origin" | "none"),
        None => request.header("origin").or(request.header("referer")).is_some_and(|page| !authority(page).eq_ignore_ascii_case(host)),
    }
}

/// Host and port of a URL.
fn authority(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, rest)| rest).split('/').next().unwrap_or_default()
}

/// The name without port, brackets and final dot, in lower case.
fn host_name(authority: &str) -> String {
    let name = match authority.strip_prefix('[') {
        Some(rest) => rest.split(']').next(),
        None => authority.split(':').next(),
    };
    name.unwrap_or_default().trim_end_matches('.').to_ascii_lowercase()
}

impl Request {
    /// A script can change `Accept-Language`, and in some browsers `User-Agent`, but cannot remove them.
    fn is_from_browser(&self) -> bool {
        self.names_its_page()
            || self.header("accept-language").is_some()
            || self.header("user-agent").is_some_and(|agent| agent.starts_with("Mozilla/") && !agent.contains("PowerShell"))
    }

    fn names_its_page(&self) -> bool {
        ["sec-fetch-site", "origin", "referer"].iter().any(|name| self.header(name).is_some())
    }

    /// Whether a browser sent this request without identifying the originating page. Over plain HTTP, an image on any site can do that. The
    /// site cannot read the response, but a `GET` with side effects must be rejected.
    #[must_use]
    pub fn may_be_cross_site(&self) -> bool {
        self.is_from_browser() && !self.names_its_page()
    }
}
