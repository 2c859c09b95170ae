//! A DNS cache that keeps the ensemble connected during a DNS outage. The last successful result for a name is used while a new lookup is
//! slow or fails.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;

use paddock_dial::cache::{Entry, NameCache, Source};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use crate::config::HostPort;
use crate::net::peers::limits::{
    DIALED_ADDRESSES_MAX, LOOK_UP_HEAD_START, LOOK_UP_REFRESH, LOOK_UP_RETRY, MEMBER_LOOK_UPS_MAX, OTHER_LOOK_UPS_MAX, OTHER_NAMES_MAX,
};

/// Resolver of host names.
pub trait Resolver: Debug + Send + Sync {
    /// Returns the addresses of `host`. Their port numbers are ignored. Called on a dedicated thread, so it may block.
    ///
    /// # Errors
    /// When the name has no address, or no name server answers.
    fn resolve(&self, host: &str) -> io::Result<Vec<SocketAddr>>;
}

/// The resolver of the system.
#[derive(Clone, Copy, Debug)]
pub struct SystemResolver;

impl Resolver for SystemResolver {
    fn resolve(&self, host: &str) -> io::Result<Vec<SocketAddr>> {
        Ok((host, 0).to_socket_addrs()?.collect())
    }
}

/// A cache of resolved host names. The members' names are pinned, because any remote host can trigger lookups of other names.
#[derive(Debug)]
pub(in crate::net::peers) struct Names {
    cache: Arc<NameCache<PeerLookups>>,
}

#[derive(Debug)]
struct PeerLookups {
    resolver: Arc<dyn Resolver>,
    /// Notifies subscribers whenever a lookup finishes.
    ended: watch::Sender<()>,
}

impl Source for PeerLookups {
    type Answer = Vec<SocketAddr>;

    const NAMES_MAX: usize = OTHER_NAMES_MAX;
    const THREADS_MAX: usize = OTHER_LOOK_UPS_MAX;
    const PINNED_THREADS_MAX: usize = MEMBER_LOOK_UPS_MAX;

    fn look_up(&self, host: &str) -> io::Result<Vec<SocketAddr>> {
        let mut addresses = self.resolver.resolve(host)?;
        addresses.truncate(DIALED_ADDRESSES_MAX);
        if addresses.is_empty() { Err(io::Error::other("the name has no address")) } else { Ok(addresses) }
    }

    fn stored(&self, host: &str, before: &Entry<Self::Answer>, after: &Entry<Self::Answer>, is_member: bool) {
        self.ended.send_replace(());
        let addresses = after.answer.as_deref().unwrap_or_default();
        let has_moved = before.answer.as_ref().is_some_and(|last| !is_same(last, addresses));
        match &after.failure {
            None if is_member && (before.failure.is_some() || has_moved) => {
                tracing::info!(host, ?addresses, "the name of a server resolves to these addresses now");
            }
            Some(error) if is_member && before.failure.is_none() => {
                tracing::warn!(host, %error, last = ?addresses, "DNS lookup of a server failed: using its last known addresses, and retrying");
            }
            _ => {}
        }
    }

    fn explain_spawn_failure(error: &io::Error) -> String {
        crate::net::thread_limits::explain(error)
    }
}

/// The error for a failed DNS lookup. Callers recognize it by the kind `NotFound`, which no connection error has.
pub(super) fn lookup_error(host: &str, cause: &str) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, format!("cannot look up {host}: {cause}. Check DNS and the server line"))
}

impl Names {
    fn last_known(&self, host: &str) -> Vec<SocketAddr> {
        self.cache.entry(host).and_then(|entry| entry.answer).unwrap_or_default()
    }

    /// Lists `addresses` for operators, each with the IP address that its name last resolved to. Starts no lookup.
    pub(in crate::net::peers) fn describe(&self, addresses: &[HostPort]) -> String {
        let describe = |address: &HostPort| match self.last_known(&address.host).first() {
            Some(resolved) => format!("{address} ({})", resolved.ip()),
            None => address.to_string(),
        };
        addresses.iter().map(describe).collect::<Vec<_>>().join(" or ")
    }

    /// Whether `host` is known to have an address that is not a loopback or wildcard address. Starts no lookup.
    pub(in crate::net::peers) fn is_remote(&self, host: &str) -> bool {
        let is_remote = |ip: IpAddr| !ip.is_loopback() && !ip.is_unspecified();
        host.parse().is_ok_and(is_remote) || self.last_known(host).iter().any(|address| is_remote(address.ip()))
    }

    pub(in crate::net::peers) fn new(resolver: Arc<dyn Resolver>) -> Arc<Self> {
        Arc::new(Self { cache: NameCache::new(PeerLookups { resolver, ended: watch::Sender::new(()) }) })
    }

    /// Changes the hosts of the configuration, and looks up the new ones.
    pub(in crate::net::peers) fn set_members<'a>(self: &Arc<Self>, hosts: impl Iterator<Item = &'a str>) {
        self.cache.pin(hosts.filter(|host| host.parse::<IpAddr>().is_err()).map(str::to_owned).collect());
        self.refresh();
    }

    /// Returns the configured members' host names, excluding literal IP addresses.
    pub(super) fn member_hosts(&self) -> BTreeSet<String> {
        self.cache.pinned()
    }

    /// Starts a task that periodically refreshes the members' addresses, because DNS may be down when an address is needed.
    pub(in crate::net::peers) fn keep_fresh(self: &Arc<Self>) {
        let names = Arc::downgrade(self);
        tokio::spawn(async move {
            while let Some(names) = names.upgrade() {
                names.refresh();
                drop(names);
                sleep(LOOK_UP_RETRY).await;
            }
        });
    }

    fn refresh(&self) {
        for host in self.cache.pinned() {
            let entry = self.cache.entry(&host).unwrap_or_default();
            if entry.failure.is_some() || entry.ended.is_none_or(|ended| ended.elapsed() >= LOOK_UP_REFRESH) {
                self.cache.start(&host);
            }
        }
    }

    /// Looks up the hosts of these addresses.
    pub(super) fn search<'a>(self: &'a Arc<Self>, addresses: &'a [HostPort]) -> Search<'a> {
        let ended = self.cache.source().ended.subscribe();
        let search = Search { names: self, addresses, ended, head_start_ends: Instant::now() + LOOK_UP_HEAD_START, is_early: true };
        search.start_lookups();
        search
    }
}

/// Whether two answers have the same addresses. Name servers rotate their order.
fn is_same(before: &[SocketAddr], now: &[SocketAddr]) -> bool {
    before.iter().collect::<BTreeSet<_>>() == now.iter().collect::<BTreeSet<_>>()
}

/// A DNS resolution in progress for a list of hosts.
pub(in crate::net::peers) struct Search<'a> {
    names: &'a Names,
    addresses: &'a [HostPort],
    ended: watch::Receiver<()>,
    /// Until this time, the search waits for fresh results rather than return cached ones, which may be stale.
    head_start_ends: Instant,
    /// Whether [`Self::found`] last ran before `head_start_ends`.
    is_early: bool,
}

/// The hosts that have been resolved, each with its socket addresses.
pub(super) type Resolved = Vec<(HostPort, Vec<SocketAddr>)>;

/// What a search has found so far.
#[derive(Debug, Default)]
pub(in crate::net::peers) struct Found {
    pub(in crate::net::peers) addresses: Resolved,
    /// A host was left out because its lookup is pending and [`LOOK_UP_HEAD_START`] has not yet elapsed.
    pub(in crate::net::peers) is_early: bool,
    /// At least one lookup is still running.
    pub(super) is_pending: bool,
    /// At least one host is being looked up for the first time, and so has no cached result.
    pub(super) is_first: bool,
    pub(super) failure: Option<io::Error>,
}

impl Search<'_> {
    /// Looks up each host, unless its lookup is pending or has just ended.
    pub(super) fn start_lookups(&self) {
        let names = self.addresses.iter().map(|address| &address.host).filter(|host| host.parse::<IpAddr>().is_err());
        names.for_each(|host| self.names.cache.start(host));
    }

    /// Returns the addresses known so far. A host whose lookup is pending contributes its cached addresses only after
    /// [`LOOK_UP_HEAD_START`].
    pub(in crate::net::peers) fn found(&mut self) -> Found {
        self.ended.borrow_and_update();
        self.is_early = Instant::now() < self.head_start_ends;
        let mut found = Found::default();
        for address in self.addresses {
            if let Ok(ip) = address.host.parse::<IpAddr>() {
                found.addresses.push((address.clone(), vec![SocketAddr::new(ip, address.port)]));
                continue;
            }
            let Some(entry) = self.names.cache.entry(&address.host) else {
                found.failure = Some(lookup_error(&address.host, "too many names are being looked up"));
                continue;
            };
            let is_pending = entry.pending_since.is_some();
            found.is_pending |= is_pending;
            found.is_first |= is_pending && entry.ended.is_none();
            if is_pending && self.is_early {
                found.is_early = true;
            } else if let Some(mut sockets) = entry.answer {
                sockets.iter_mut().for_each(|socket| socket.set_port(address.port));
                found.addresses.push((address.clone(), sockets));
            } else if let Some(cause) = &entry.failure {
                found.failure = Some(lookup_error(&address.host, cause));
            }
        }
        found
    }

    /// Waits until [`Self::found`] may return a different result.
    pub(in crate::net::peers) async fn more(&mut self) {
        tokio::select! {
            _ = self.ended.changed() => {}
            () = sleep_until(self.head_start_ends), if self.is_early => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    /// Names that begin with `hang` get no answer until the test ends.
    #[derive(Debug, Default)]
    struct Slow {
        running: AtomicUsize,
        is_over: AtomicBool,
    }

    impl Resolver for Slow {
        fn resolve(&self, host: &str) -> io::Result<Vec<SocketAddr>> {
            if host.starts_with("hang") {
                self.running.fetch_add(1, SeqCst);
                while !self.is_over.load(SeqCst) {
                    std::thread::sleep(Duration::from_millis(5));
                }
            }
            Ok(vec![([127, 0, 0, 1], 0).into()])
        }
    }

    fn at(host: &str) -> [HostPort; 1] {
        [HostPort { host: host.to_owned(), port: 7 }]
    }

    /// Waits for the answer to one look-up.
    async fn answer(names: &Arc<Names>, host: &str) -> Vec<SocketAddr> {
        let addresses = at(host);
        let mut search = names.search(&addresses);
        let ended = async {
            while search.found().is_pending {
                search.more().await;
            }
        };
        timeout(Duration::from_secs(30), ended).await.expect("an answer");
        search.found().addresses.into_iter().flat_map(|(_, sockets)| sockets).collect()
    }

    /// Anyone who can reach the election port can announce hundreds of host names whose lookups hang.
    #[tokio::test]
    async fn hung_dns_lookups_are_bounded_and_do_not_block_member_lookups() {
        let resolver = Arc::new(Slow::default());
        let names = Names::new(resolver.clone());
        names.set_members(["member", "127.0.0.1"].into_iter());
        for number in 0..10 * OTHER_NAMES_MAX {
            names.cache.start(&format!("hang{number}"));
        }
        assert_eq!(answer(&names, "member").await, [SocketAddr::from(([127, 0, 0, 1], 7))]);
        assert!(answer(&names, "one.more").await.is_empty(), "the table is full");
        assert!(resolver.running.load(SeqCst) <= OTHER_LOOK_UPS_MAX);
        let cached = |prefix: &str| (0..10 * OTHER_NAMES_MAX).filter_map(|number| names.cache.entry(&format!("{prefix}{number}"))).count();
        assert_eq!(cached("hang"), OTHER_NAMES_MAX);
        resolver.is_over.store(true, SeqCst);
        assert_eq!(answer(&names, "hang0").await.len(), 1);
        for number in 0..2 * OTHER_NAMES_MAX {
            assert_eq!(answer(&names, &format!("other{number}")).await.len(), 1, "the oldest idle name goes");
        }
        assert!(cached("hang") + cached("other") <= OTHER_NAMES_MAX && names.cache.entry("member").is_some());
    }
}
