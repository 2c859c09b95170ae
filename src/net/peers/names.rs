//! A DNS cache that keeps the ensemble connected during a DNS outage. The last successful result for a name is used while a new lookup is
//! slow or fails.
//!
//! A lookup blocks a thread, for up to 30 seconds if no name server answers. Lookups are never cancelled: a connection attempt that times
//! out leaves them running, and the next attempt uses their results.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Debug;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::limits::{
    DIALED_ADDRESSES_MAX, LOOK_UP_HEAD_START, LOOK_UP_PAUSE, LOOK_UP_REFRESH, LOOK_UP_RETRY, MEMBER_LOOK_UPS_MAX, OTHER_LOOK_UPS_MAX,
    OTHER_NAMES_MAX,
};
use crate::config::HostPort;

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

/// A cache of resolved host names, filled by background threads.
#[derive(Debug)]
pub(super) struct Names {
    resolver: Arc<dyn Resolver>,
    table: Mutex<NameTable>,
    /// Notifies subscribers whenever a lookup finishes.
    ended: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct NameTable {
    /// Host names in the configuration. Any remote host can trigger lookups of other names, so those use separate threads and cannot delay
    /// the members' lookups.
    members: BTreeSet<String>,
    names: BTreeMap<String, Name>,
    member_queue: Queue,
    other_queue: Queue,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<String>,
    threads: usize,
}

#[derive(Debug, Default)]
struct Name {
    /// The result of the last successful lookup.
    addresses: Vec<SocketAddr>,
    /// Why the last look-up failed.
    failure: Option<(io::ErrorKind, String)>,
    is_pending: bool,
    /// When the last look-up ended.
    ended: Option<Instant>,
}

impl NameTable {
    fn queue(&mut self, is_member: bool) -> &mut Queue {
        if is_member { &mut self.member_queue } else { &mut self.other_queue }
    }

    /// Returns the cache entry for `host`, creating it if needed. Returns `None` if `host` is not a member and all entries for non-members
    /// have a lookup pending, so that none can be evicted.
    fn find_or_add(&mut self, host: &str) -> Option<&mut Name> {
        if !self.names.contains_key(host) && !self.members.contains(host) {
            let others = || self.names.iter().filter(|(host, _)| !self.members.contains(*host));
            if others().count() >= OTHER_NAMES_MAX {
                let idle = others().filter(|(_, name)| !name.is_pending);
                let oldest = idle.min_by_key(|(_, name)| name.ended).map(|(host, _)| host.clone())?;
                self.names.remove(&oldest);
            }
        }
        Some(self.names.entry(host.to_owned()).or_default())
    }
}

impl Names {
    /// Lists `addresses` for operators, each with the IP address that its name last resolved to. Starts no lookup.
    pub(super) fn describe(&self, addresses: &[HostPort]) -> String {
        let table = self.table.lock();
        let describe = |address: &HostPort| match table.names.get(&address.host).and_then(|name| name.addresses.first()) {
            Some(resolved) => format!("{address} ({})", resolved.ip()),
            None => address.to_string(),
        };
        addresses.iter().map(describe).collect::<Vec<_>>().join(" or ")
    }

    /// Whether `host` is known to have an address that is not a loopback or wildcard address. Starts no lookup.
    pub(super) fn is_remote(&self, host: &str) -> bool {
        let is_remote = |ip: IpAddr| !ip.is_loopback() && !ip.is_unspecified();
        host.parse().is_ok_and(is_remote)
            || self.table.lock().names.get(host).is_some_and(|name| name.addresses.iter().any(|address| is_remote(address.ip())))
    }

    pub(super) fn new(resolver: Arc<dyn Resolver>) -> Arc<Self> {
        Arc::new(Self { resolver, table: Mutex::default(), ended: watch::Sender::new(()) })
    }

    /// Changes the hosts of the configuration, and looks up the new ones.
    pub(super) fn set_members<'a>(self: &Arc<Self>, hosts: impl Iterator<Item = &'a str>) {
        self.table.lock().members = hosts.filter(|host| host.parse::<IpAddr>().is_err()).map(str::to_owned).collect();
        self.refresh();
    }

    /// Returns the configured members' host names, excluding literal IP addresses.
    pub(super) fn member_hosts(&self) -> BTreeSet<String> {
        self.table.lock().members.clone()
    }

    /// Starts a task that periodically refreshes the members' addresses, because DNS may be down when an address is needed.
    pub(super) fn keep_fresh(self: &Arc<Self>) {
        let names = Arc::downgrade(self);
        tokio::spawn(async move {
            while let Some(names) = names.upgrade() {
                names.refresh();
                drop(names);
                sleep(LOOK_UP_RETRY).await;
            }
        });
    }

    fn refresh(self: &Arc<Self>) {
        let due: Vec<String> = {
            let table = self.table.lock();
            let is_fresh = |name: &Name| name.failure.is_none() && name.ended.is_some_and(|ended| ended.elapsed() < LOOK_UP_REFRESH);
            table.members.iter().filter(|host| !table.names.get(*host).is_some_and(is_fresh)).cloned().collect()
        };
        due.iter().for_each(|host| self.look_up(host));
    }

    /// Begins to look up a name, unless a look-up runs or has just ended.
    fn look_up(self: &Arc<Self>, host: &str) {
        let mut table = self.table.lock();
        let is_member = table.members.contains(host);
        let Some(name) = table.find_or_add(host) else { return };
        if name.is_pending || name.ended.is_some_and(|ended| ended.elapsed() < LOOK_UP_PAUSE) {
            return;
        }
        name.is_pending = true;
        let queue = table.queue(is_member);
        queue.waiting.push_back(host.to_owned());
        if queue.threads >= if is_member { MEMBER_LOOK_UPS_MAX } else { OTHER_LOOK_UPS_MAX } {
            return;
        }
        queue.threads += 1;
        drop(table);
        let names = Arc::clone(self);
        if let Err(error) = std::thread::Builder::new().name("look-up".to_owned()).spawn(move || names.resolve_queued(is_member)) {
            self.handle_spawn_failure(is_member, &error);
        }
    }

    /// The body of a lookup thread: resolves queued names until the queue is empty.
    fn resolve_queued(&self, is_member: bool) {
        loop {
            let host = {
                let mut table = self.table.lock();
                let queue = table.queue(is_member);
                let Some(host) = queue.waiting.pop_front() else {
                    queue.threads -= 1;
                    return;
                };
                host
            };
            let answer = self.resolver.resolve(&host);
            self.store_result(&host, answer);
        }
    }

    /// Handles a failure to spawn a lookup thread. Fails the queued lookups, unless another thread is still serving the same queue.
    fn handle_spawn_failure(&self, is_member: bool, error: &io::Error) {
        let left = {
            let mut table = self.table.lock();
            let queue = table.queue(is_member);
            queue.threads -= 1;
            if queue.threads > 0 { VecDeque::new() } else { std::mem::take(&mut queue.waiting) }
        };
        left.iter().for_each(|host| self.store_result(host, Err(io::Error::new(error.kind(), crate::net::thread_limits::explain(error)))));
    }

    fn store_result(&self, host: &str, answer: io::Result<Vec<SocketAddr>>) {
        let answer = answer.and_then(|mut addresses| {
            addresses.truncate(DIALED_ADDRESSES_MAX);
            if addresses.is_empty() { Err(io::Error::new(io::ErrorKind::NotFound, "the name has no address")) } else { Ok(addresses) }
        });
        let mut table = self.table.lock();
        let is_member = table.members.contains(host);
        let Some(name) = table.names.get_mut(host) else { return };
        name.is_pending = false;
        name.ended = Some(Instant::now());
        let failed_before = name.failure.take().is_some();
        match answer {
            Ok(addresses) => {
                if is_member && (failed_before || (!name.addresses.is_empty() && !is_same(&name.addresses, &addresses))) {
                    tracing::info!(host, ?addresses, "the name of a server resolves to these addresses now");
                }
                name.addresses = addresses;
            }
            Err(error) => {
                if is_member && !failed_before {
                    let last = &name.addresses;
                    tracing::warn!(host, %error, ?last, "DNS lookup of a server failed: using its last known addresses, and retrying");
                }
                name.failure = Some((error.kind(), error.to_string()));
            }
        }
        drop(table);
        self.ended.send_replace(());
    }

    /// Looks up the hosts of these addresses.
    pub(super) fn search<'a>(self: &'a Arc<Self>, addresses: &'a [HostPort]) -> Search<'a> {
        let ended = self.ended.subscribe();
        addresses.iter().filter(|address| address.host.parse::<IpAddr>().is_err()).for_each(|address| self.look_up(&address.host));
        Search { names: self, addresses, ended, head_start_ends: Instant::now() + LOOK_UP_HEAD_START }
    }
}

/// Whether two answers have the same addresses. Name servers rotate their order.
fn is_same(before: &[SocketAddr], now: &[SocketAddr]) -> bool {
    before.iter().collect::<BTreeSet<_>>() == now.iter().collect::<BTreeSet<_>>()
}

/// A DNS resolution in progress for a list of hosts.
pub(super) struct Search<'a> {
    names: &'a Names,
    addresses: &'a [HostPort],
    ended: watch::Receiver<()>,
    /// Until this time, the search waits for fresh results rather than return cached ones, which may be stale.
    head_start_ends: Instant,
}

/// The hosts that have been resolved, each with its socket addresses.
pub(super) type Resolved = Vec<(HostPort, Vec<SocketAddr>)>;

/// What a search has found so far.
#[derive(Debug, Default)]
pub(super) struct Found {
    pub(super) addresses: Resolved,
    /// A host was left out because its lookup is pending and [`LOOK_UP_HEAD_START`] has not yet elapsed.
    pub(super) is_early: bool,
    /// At least one lookup is still running.
    pub(super) is_pending: bool,
    /// At least one host is being looked up for the first time, and so has no cached result.
    pub(super) is_first: bool,
    pub(super) failure: Option<io::Error>,
}

impl Search<'_> {
    /// Returns the addresses known so far. A host whose lookup is pending contributes its cached addresses only after
    /// [`LOOK_UP_HEAD_START`].
    pub(super) fn found(&mut self) -> Found {
        self.ended.borrow_and_update();
        let table = self.names.table.lock();
        let is_early = Instant::now() < self.head_start_ends;
        let mut found = Found::default();
        for address in self.addresses {
            if let Ok(ip) = address.host.parse::<IpAddr>() {
                found.addresses.push((address.clone(), vec![SocketAddr::new(ip, address.port)]));
                continue;
            }
            let Some(name) = table.names.get(&address.host) else {
                found.failure = Some(io::Error::new(io::ErrorKind::ResourceBusy, "too many names are being looked up"));
                continue;
            };
            found.is_pending |= name.is_pending;
            found.is_first |= name.is_pending && name.ended.is_none();
            if name.is_pending && is_early {
                found.is_early = true;
            } else if !name.addresses.is_empty() {
                let with_port = name.addresses.iter().map(|&(mut socket)| {
                    socket.set_port(address.port);
                    socket
                });
                found.addresses.push((address.clone(), with_port.collect()));
            } else if let Some((kind, text)) = &name.failure {
                found.failure =
                    Some(io::Error::new(*kind, format!("cannot look up {}: {text}. Check DNS and the server line", address.host)));
            }
        }
        found
    }

    /// Waits until [`Self::found`] may return a different result.
    pub(super) async fn more(&mut self) {
        tokio::select! {
            _ = self.ended.changed() => {}
            () = sleep_until(self.head_start_ends), if Instant::now() < self.head_start_ends => {}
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
    async fn look_ups_that_hang_are_few_and_leave_members_alone() {
        let resolver = Arc::new(Slow::default());
        let names = Names::new(resolver.clone());
        names.set_members(["member", "127.0.0.1"].into_iter());
        for number in 0..10 * OTHER_NAMES_MAX {
            names.look_up(&format!("hang{number}"));
        }
        assert_eq!(answer(&names, "member").await, [SocketAddr::from(([127, 0, 0, 1], 7))]);
        assert!(answer(&names, "one.more").await.is_empty(), "the table is full");
        assert!(resolver.running.load(SeqCst) <= OTHER_LOOK_UPS_MAX);
        assert_eq!(names.table.lock().names.len(), 1 + OTHER_NAMES_MAX);
        resolver.is_over.store(true, SeqCst);
        assert_eq!(answer(&names, "hang0").await.len(), 1);
        for number in 0..2 * OTHER_NAMES_MAX {
            assert_eq!(answer(&names, &format!("other{number}")).await.len(), 1, "the oldest idle name goes");
        }
        let table = names.table.lock();
        assert!(table.names.len() <= 1 + OTHER_NAMES_MAX && table.names.contains_key("member") && table.other_queue.waiting.is_empty());
    }
}
