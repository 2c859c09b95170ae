//! Blocking DNS lookups and TCP connections that one dead address or one slow name server cannot block, following RFC 8305.
//!
//! The functions share one cache per process. Each call looks its names up again, so a changed record takes effect, and uses the last known
//! addresses only if the lookup is slow or finds none. Connections between servers are asynchronous, and share only [`cache`].

pub mod cache;
pub mod exchange;
pub mod http;
mod lookup;
mod race;
pub mod srv;
#[cfg(test)]
mod tests;

use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use cache::NameCache;
use lookup::SystemAddresses;
pub use lookup::{if_exists, look_up_uncached};

/// How long a caller waits for a name that has no known address. A dead name server costs 5 s for each search domain.
pub const LOOKUP_LIMIT: Duration = Duration::from_secs(30);

static ADDRESSES: LazyLock<Arc<NameCache<SystemAddresses>>> = LazyLock::new(|| NameCache::new(SystemAddresses));

/// Starts to look up `host` in the background, so that the delays of several names do not add up.
pub fn prefetch(host: &str) {
    lookup::start(&ADDRESSES, host);
}

/// Looks up `hosts`, and waits until one has an address, all have failed, or `deadline` has passed. Call this before a connection's time
/// limit starts, because a first lookup may take longer than that limit.
pub fn wait_for_any(hosts: &[&str], deadline: Instant) {
    lookup::wait_for_any(&ADDRESSES, hosts, deadline);
}

/// Returns the addresses of `host`.
///
/// # Errors
/// When the name has no address, or no name server answers and no address is known.
pub fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if !lookup::is_literal(host) {
        ADDRESSES.get(host);
    }
    lookup::addresses(&lookup::entry(&ADDRESSES, host), host, port)
}

/// Returns the last known addresses of the name `host`, without a lookup. The list is empty for a literal IP address.
#[must_use]
pub fn known_addresses(host: &str) -> Vec<IpAddr> {
    let addresses = ADDRESSES.entry(host).and_then(|entry| entry.answer).unwrap_or_default();
    race::in_order(&addresses).iter().map(SocketAddr::ip).collect()
}

/// Connects to `host`. The time `limit` starts once an address is known.
///
/// # Errors
/// As for [`connect_to_any`].
pub fn connect(host: &str, port: u16, limit: Duration) -> io::Result<TcpStream> {
    wait_for_any(&[host], Instant::now() + LOOKUP_LIMIT);
    connect_to_any(&[(host, port)], limit).map(|(_, stream)| stream)
}

/// Connects to one of `targets`, preferring earlier ones, and returns its index too. The time `limit` includes the lookups.
///
/// # Errors
/// The first target's error, when no target accepts a connection. If its lookup failed, the message starts with "cannot resolve".
fn connect_to_any(targets: &[(&str, u16)], limit: Duration) -> io::Result<(usize, TcpStream)> {
    connect_to_selected(targets, limit, &|_, _| ()).map(|(index, _, stream)| (index, stream))
}

/// Like [`connect_to_any`], for a caller that knows which addresses accept connections but do not work. `select` receives the index and the
/// addresses of a target, and may reorder or remove them. Also returns the address that accepted.
///
/// # Errors
/// As for [`connect_to_any`].
pub fn connect_to_selected(
    targets: &[(&str, u16)],
    limit: Duration,
    select: &dyn Fn(usize, &mut Vec<SocketAddr>),
) -> io::Result<(usize, SocketAddr, TcpStream)> {
    race::connect_by_name(&ADDRESSES, targets, limit, select)
}

/// Connects to one of `addresses`, preferring earlier ones.
///
/// # Errors
/// When no address accepts a connection within `limit`.
pub fn connect_to_addresses(addresses: &[SocketAddr], limit: Duration) -> io::Result<TcpStream> {
    race::connect_by_address(addresses, limit)
}
