//! Resolves host names through a cache. A literal IP address never needs a lookup or a thread.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use dns_lookup::{AddrInfoHints, LookupError, LookupErrorKind, SockType};

use crate::LOOKUP_LIMIT;
use crate::cache::{Entry, NameCache, Source};

pub(crate) type Addresses = Vec<SocketAddr>;

/// The system's resolver.
pub(crate) struct SystemAddresses;

impl Source for SystemAddresses {
    type Answer = Addresses;

    fn look_up(&self, name: &str) -> io::Result<Addresses> {
        look_up_uncached(name)
    }

    fn is_negative(addresses: &Addresses) -> bool {
        addresses.is_empty()
    }
}

/// Asks the system's resolver on the calling thread. The addresses have port 0, and the list is empty if the name does not exist.
///
/// # Errors
/// When the name servers fail or do not answer.
pub fn look_up_uncached(host: &str) -> io::Result<Vec<SocketAddr>> {
    let hints = AddrInfoHints { socktype: SockType::Stream.into(), ..AddrInfoHints::default() };
    let found = if_exists(dns_lookup::getaddrinfo(Some(host), None, Some(hints)))?;
    Ok(found.into_iter().flatten().filter_map(Result::ok).map(|info| info.sockaddr).collect())
}

/// Converts the resolver's answer that a record does not exist to `None`. Some resolvers also give that answer during an outage.
///
/// # Errors
/// Any other error of the resolver.
pub fn if_exists<T>(result: Result<T, LookupError>) -> io::Result<Option<T>> {
    match result {
        Ok(found) => Ok(Some(found)),
        Err(error) if matches!(error.kind(), LookupErrorKind::NoName | LookupErrorKind::NoData) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

pub(crate) fn is_literal(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok()
}

pub(crate) fn start<S: Source>(cache: &Arc<NameCache<S>>, host: &str) {
    if !is_literal(host) {
        cache.start(host);
    }
}

pub(crate) fn wait_for_any<S: Source<Answer = Addresses>>(cache: &Arc<NameCache<S>>, hosts: &[&str], deadline: Instant) {
    hosts.iter().for_each(|host| start(cache, host));
    if hosts.iter().any(|host| is_literal(host)) {
        return;
    }
    cache.wait(|table| {
        let entries = || hosts.iter().filter_map(|host| table.entries.get(*host));
        let has_address = entries().any(|entry| entry.answer.as_ref().is_some_and(|addresses| !addresses.is_empty()));
        let since = entries().filter_map(|entry| entry.pending_since).max().filter(|_| !has_address)?;
        Some(deadline.min(since + LOOKUP_LIMIT))
    });
}

/// Returns what is known about `host`, whose lookup the caller has started.
pub(crate) fn entry<S: Source<Answer = Addresses>>(cache: &Arc<NameCache<S>>, host: &str) -> Entry<Addresses> {
    if let Ok(ip) = host.parse() {
        return Entry { answer: Some(vec![SocketAddr::new(ip, 0)]), ..Entry::default() };
    }
    cache.entry(host).unwrap_or_else(|| Entry { failure: Some("too many names are being looked up".to_owned()), ..Entry::default() })
}

/// Returns the addresses in `entry` with `port`, or the reason why there are none.
pub(crate) fn addresses(entry: &Entry<Addresses>, host: &str, port: u16) -> io::Result<Addresses> {
    let mut addresses = entry.answer.clone().unwrap_or_default();
    addresses.iter_mut().for_each(|address| address.set_port(port));
    if !addresses.is_empty() {
        return Ok(addresses);
    }
    let cause = match &entry.failure {
        Some(failure) => format!("{failure}; check the name servers in /etc/resolv.conf"),
        None if entry.answer.is_some() => "DNS has no address for this name".to_owned(),
        None => "the DNS lookup timed out; check the name servers in /etc/resolv.conf".to_owned(),
    };
    Err(io::Error::other(format!("cannot resolve {host}: {cause}")))
}
