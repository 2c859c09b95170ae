//! Checks that a running ensemble's data fits within the limits of the Paddock member that a `zoo.cfg` describes.

use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use paddock_client::cause::ConnectionCause;
use paddock_client::servers::Host;
use paddock_client::transport::Transport;
use paddock_config::{Config, Examined, MemoryPlan};

use super::finding::{Level, Report};
use super::health::ALLOW_MNTR;
use super::member::Member;

const ABOUT: &str = "memory";
const WARNING_PERCENT: u64 = 80;
/// The memory overhead per znode, excluding name and data: in the memory store, and for an ephemeral znode in the disk store.
const ZNODE_BYTES: u64 = 144;
const PINNED_ZNODE_BYTES: u64 = 176;
/// The typical memory use of a watch with its path, of a session, and of a connection.
const WATCH_BYTES: u64 = 64;
const SESSION_BYTES: u64 = 256;
const CONNECTION_BYTES: u64 = 2048;
/// Time for which `paddock config` waits for the members.
const ASKING_LIMIT: Duration = Duration::from_secs(2);

/// The result of comparing a running ensemble's usage with the configured limits, for `paddock config`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// A sentence for each limit that is near or exceeded.
    pub remarks: Vec<String>,
    /// Whether any limit is exceeded.
    pub is_exceeded: bool,
}

/// Queries the configured members on their plaintext ports, and compares their usage with the limits. Returns no remarks if no member
/// responds.
#[must_use]
pub fn compare_with_running(examined: &Examined) -> Comparison {
    let network = &examined.config.network;
    let own = Host {
        name: network.client_port_address.clone().filter(|name| is_one_address(name)).unwrap_or("localhost".to_owned()),
        port: network.client_port,
    };
    compare_through(examined, own, &Transport::default())
}

/// Like [`compare_with_running`], but uses the TLS ports if `transport` has TLS. `own` is the address of the configured server.
#[must_use]
pub fn compare_through(examined: &Examined, own: Host, transport: &Transport) -> Comparison {
    let (sender, answers) = mpsc::channel();
    for host in hosts(examined, own, transport.is_tls()) {
        let transport = transport.clone();
        let sender = sender.clone();
        // The thread is not joined, because a DNS lookup has no time limit.
        let _ = thread::Builder::new().spawn(move || {
            let mut member = Member::new(host.to_string());
            for word in ["srvr", "mntr"] {
                if member.silence.is_none() {
                    member.ask(&host, &transport, word);
                }
            }
            let _ = sender.send(member);
        });
    }
    drop(sender);
    let deadline = Instant::now() + ASKING_LIMIT;
    let members: Vec<Member> =
        std::iter::from_fn(|| answers.recv_timeout(deadline.saturating_duration_since(Instant::now())).ok()).collect();
    let mut report = Report::default();
    judge_limits(&members, &examined.config, &mut report);
    let told = report.findings.iter().filter(|finding| finding.level >= Level::Caution);
    let refused = members.iter().find(|member| member.silence_cause.is_some_and(ConnectionCause::is_tls_refusal));
    let refusal = refused.and_then(|member| member.silence.as_ref());
    let refusal = refusal.filter(|_| members.iter().all(|member| member.silence.is_some()));
    let skipped = refusal.map(|why| format!("the limits were not compared with the running ensemble: {why}. Set PADDOCK_TLS_CERT"));
    Comparison { remarks: told.map(|finding| finding.text.clone()).chain(skipped).collect(), is_exceeded: !report.is_go() }
}

fn is_one_address(name: &str) -> bool {
    !["0.0.0.0", "::"].contains(&name)
}

/// Returns the members' client addresses. If a server line has no client port, this server's port is assumed.
fn hosts(examined: &Examined, own: Host, is_tls: bool) -> Vec<Host> {
    let port = own.port;
    let others = examined.members.servers.values().filter_map(|member| {
        let client = if is_tls { member.secure_client_address.as_ref() } else { member.client_address.as_ref() };
        let name = client.map(|address| &address.host).filter(|name| is_one_address(name)).unwrap_or(&member.addresses.first()?.host);
        Some(Host { name: name.clone(), port: client.map_or(port, |address| address.port) })
    });
    std::iter::once(own).chain(others).filter(|host| host.port != 0).collect()
}

/// Reports on the limits, and on the usage that could not be compared with them.
pub(super) fn judge(members: &[Member], config: &Config, report: &mut Report) {
    let findings = report.findings.len();
    judge_limits(members, config, report);
    if members.iter().all(|member| member.numbers.is_none()) {
        report.add(Level::Caution, ABOUT, format!("not checked: whether the values and watches fit within the limits. {ALLOW_MNTR}"));
    } else if report.findings.len() == findings && members.iter().any(Member::serves) {
        report.add(Level::Good, ABOUT, "data, watches and connections are well within the limits of this member");
    }
}

/// Compares the highest usage of any member with the limits. The limits derive from this process's memory, unless `paddock.memory` is set.
fn judge_limits(members: &[Member], config: &Config, report: &mut Report) {
    if !members.iter().any(Member::serves) {
        return;
    }
    let plan = MemoryPlan::of(config);
    let tree = tree_bytes(members, config.storage.store.on_disk);
    let watches = most(members, "watch_count");
    let sessions = most(members, "global_sessions") + most(members, "local_sessions");
    let connections = members.iter().filter_map(|member| member.status.as_ref()?.connection_count).max().unwrap_or(0);
    let beside_tree = [(watches, WATCH_BYTES), (sessions, SESSION_BYTES), (connections, CONNECTION_BYTES), (plan.cache_bytes, 1)];
    let all = beside_tree.iter().fold(tree, |sum, (count, bytes)| sum.saturating_add(count.saturating_mul(*bytes)));
    let memory = plan.memory_bytes.map(|_| plan.tree_with_snapshots_bytes_max);
    let limits = [
        (tree, plan.tree_bytes_max, "bytes of the tree", "the tree memory limit (paddock.maxTreeBytes, or its default)"),
        (all, memory, "bytes of tree, watches and connections", "the memory limit (paddock.memory, or that of this process)"),
        (watches, Some(plan.watches_max.into()), "watches on one member", "paddock.maxWatches"),
        (most(members, "paddock_watch_bytes"), config.limits.configured_watch_bytes_max, "bytes of watched paths", "paddock.maxWatchBytes"),
        (sessions, Some(plan.sessions_max.into()), "sessions", "paddock.maxSessions"),
        (connections, config.network.max_cnxns.map(u64::from), "connections to one member", "maxCnxns"),
    ];
    for (used, limit, what, key) in limits {
        let Some(limit) = limit.filter(|&limit| used > 0 && used.saturating_mul(100) / limit.max(1) >= WARNING_PERCENT) else { continue };
        let percent = used.saturating_mul(100) / limit.max(1);
        let text = format!("the ensemble has about {used} {what}, {percent} % of the {limit} that {key} allows this member");
        // Do not count the connection that made this query.
        let is_above = used > limit + u64::from(key == "maxCnxns");
        report.add(if is_above { Level::Stop } else { Level::Caution }, ABOUT, format!("{text}: raise that limit, or reduce usage"));
    }
}

fn most(members: &[Member], name: &str) -> u64 {
    members.iter().filter_map(|member| u64::try_from(member.number(name)?).ok()).max().unwrap_or(0)
}

/// Estimates the tree's memory use. The estimate tends to be high, because ZooKeeper's data size includes each znode's full path, whereas
/// the memory store keeps only the last component.
fn tree_bytes(members: &[Member], on_disk: bool) -> u64 {
    let znodes = members.iter().filter_map(|member| member.status.as_ref()?.node_count).max().unwrap_or(0);
    let data_bytes = most(members, "approximate_data_size");
    let has_this_store = |member: &Member| member.number("paddock_store_cached_znodes").is_some() == on_disk;
    match most(members, "paddock_tree_bytes") {
        exact @ 1.. if members.iter().all(has_this_store) => exact,
        _ if on_disk => most(members, "ephemerals_count").saturating_mul(PINNED_ZNODE_BYTES + data_bytes / znodes.max(1)),
        _ => znodes.saturating_mul(ZNODE_BYTES).saturating_add(data_bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures;
    use super::*;

    /// The members have 2 MB of data, 5 watches, 7 sessions and 3 connections.
    fn judged(change: impl FnOnce(&mut Config)) -> String {
        let mut config = Config::new(std::path::Path::new("data"), 1);
        change(&mut config);
        let mut report = Report::default();
        judge(&fixtures::survey().members, &config, &mut report);
        report.to_string()
    }

    #[test]
    fn a_limit_warns_when_it_is_near_and_stops_when_it_is_exceeded() {
        for (bytes, word) in [(2_600_000, "ok "), (2_400_000, "warn "), (1_900_000, "stop ")] {
            let text = judged(|config| config.limits.configured_tree_bytes_max = Some(bytes));
            assert!(text.starts_with(word) && (word == "ok " || text.contains("paddock.maxTreeBytes")), "{text}");
        }
        for (count, word) in [(7, "ok "), (6, "warn "), (4, "stop ")] {
            assert!(judged(|config| config.limits.configured_watches_max = Some(count)).starts_with(word), "{count}");
        }
        assert!(judged(|config| config.limits.configured_sessions_max = Some(6)).starts_with("stop "));
        assert!(judged(|config| config.network.max_cnxns = Some(1)).starts_with("stop "));
    }

    #[test]
    fn a_disk_store_needs_no_memory_for_persistent_znodes() {
        let on_disk = |config: &mut Config| {
            config.storage.store.on_disk = true;
            config.limits.configured_tree_bytes_max = Some(1 << 20);
        };
        assert!(judged(on_disk).starts_with("ok "));
    }
}
