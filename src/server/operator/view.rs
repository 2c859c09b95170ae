//! Supplies the data that four-letter words, AdminServer commands and metrics report about the running server.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Relaxed};
use std::time::SystemTime;

use super::backlog;
use super::limits;
use super::lists;
use super::store_metrics;
use crate::admin::view::{
    ConfView, ConnectionExpiryView, ConnectionView, DirectorySizes, EnsembleView, ExpiryBucket, GlobalSessionsView, HealthView,
    LeadershipView, LearnerView, Mode, ProposalSizes, QueueView, QuotaView, SessionCounts, SessionsView, StoreView, TenantView, TreeStats,
    WaitingView, WatchSummary,
};
use crate::admin::{Metrics, ResettableStats, ServerView, Word};
use crate::config::Config;
use crate::ids::{SessionId, Zxid};
use crate::net::{Connection, Inbox};
use crate::server::clock::until_next;
use crate::server::clock::wall_ms;
use crate::server::disk::directory_size::DirectorySize;
use crate::server::disk::listing_cache::ListingCache;
use crate::server::ensemble::{checks, findings, waiting};
use crate::server::node::Node;
use crate::session::SessionTable;
use crate::storage::kept_history::KeptHistory;
use crate::storage::{Directories, FileSystem};
use crate::time_limit::OnDemand;
use crate::tree::watch::ReplayCounts;
use crate::zab::ServerState;

/// Interval between checks of the oldest snapshot's age.
const HISTORY_INTERVAL: std::time::Duration = std::time::Duration::from_secs(5);

pub(in crate::server) struct NodeView {
    node: Arc<Node>,
    fs: Arc<dyn FileSystem>,
    snap_dir: PathBuf,
    log_dir: PathBuf,
    tick_time_ms: i64,
    started_ms: i64,
    /// The configuration file in the commands shown to operators. It is cached, because finding it accesses that file.
    config_argument: String,
    history_since_seconds: AtomicU64,
    history_since_ms: ListingCache<Option<i64>>,
    directory_sizes: Arc<[DirectorySize; 2]>,
    /// Client threads ask for these sizes, and must not hang with the file system.
    directory_bytes: OnDemand<[u64; 2]>,
}

impl NodeView {
    pub(in crate::server) fn new(node: Arc<Node>, settings: &Config, directories: &Directories, fs: &Arc<dyn FileSystem>) -> Self {
        let started_ms = node.clock.now().monotonic_ms;
        Self {
            config_argument: node.repairs.config_argument(),
            node,
            fs: Arc::clone(fs),
            snap_dir: directories.snap_dir().to_path_buf(),
            log_dir: directories.log_dir().to_path_buf(),
            tick_time_ms: i64::from(settings.session.tick_time_ms),
            started_ms,
            history_since_seconds: AtomicU64::new(0),
            history_since_ms: ListingCache::default(),
            directory_sizes: Arc::default(),
            directory_bytes: OnDemand::default(),
        }
    }

    fn look_at_history(&self) {
        let list = || KeptHistory::since(self.fs.as_ref(), &self.snap_dir, &self.log_dir).ok();
        let since_ms = self.history_since_ms.get(&[&self.snap_dir, &self.log_dir], SystemTime::now(), list).flatten();
        self.history_since_seconds.store(since_ms.map_or(0, |ms| ms.unsigned_abs() / 1000), Relaxed);
    }

    /// Periodically caches how far back the retained history reaches, so that metric requests do not wait for the disk.
    pub(in crate::server) fn watch_history(self: Arc<Self>) {
        self.look_at_history();
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(until_next(HISTORY_INTERVAL)).await;
                let view = Arc::clone(&self);
                let _ = tokio::task::spawn_blocking(move || view.look_at_history()).await;
            }
        });
    }

    /// The settings in force.
    pub(in crate::server) fn settings(&self) -> Arc<Config> {
        self.node.config.get()
    }

    /// Logs the server's role, last zxid, client counts and queue lengths. SIGQUIT triggers this.
    pub(in crate::server) fn log_state(&self) {
        let tree = self.tree_stats();
        let sessions = self.session_counts();
        let ensemble = self.ensemble();
        let (log_count, log_bytes) = self.node.log.size();
        tracing::info!(
            role = self.mode().name(),
            peer_state = ensemble.map(|ensemble| ensemble.peer_state),
            is_serving = self.is_serving(),
            zxid = %tree.last_zxid,
            znodes = tree.node_count,
            watches = tree.watch_count,
            sessions = sessions.global,
            local_sessions = sessions.local,
            connections = self.connection_count(),
            outstanding_requests = self.outstanding_requests(),
            replica_queue = self.node.inbox_count(),
            log_queue = log_count,
            log_queue_bytes = log_bytes,
            uptime_ms = self.uptime_ms(),
            "SIGQUIT: state of the server"
        );
    }

    /// Converts a time on the monotonic clock to Unix time in ms.
    fn epoch_ms(&self, monotonic_ms: i64) -> i64 {
        wall_ms() + monotonic_ms - self.node.clock.now().monotonic_ms
    }

    fn buckets<T>(&self, members: impl Iterator<Item = (i64, T)>) -> Vec<ExpiryBucket<T>> {
        let mut buckets: BTreeMap<i64, Vec<T>> = BTreeMap::new();
        for (deadline_ms, member) in members {
            let bucket_ms = (deadline_ms.div_euclid(self.tick_time_ms) + 1) * self.tick_time_ms;
            buckets.entry(bucket_ms).or_default().push(member);
        }
        buckets.into_iter().map(|(at, members)| ExpiryBucket { expires_epoch_ms: self.epoch_ms(at), members }).collect()
    }
}

fn conf(settings: &Config, snap_dir: &Path, log_dir: &Path) -> ConfView {
    let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_path_buf()).display().to_string();
    ConfView {
        client_port: if settings.network.has_client_port { settings.network.client_port.into() } else { -1 },
        secure_client_port: settings.tls.secure_client_port.map_or(-1, i32::from),
        data_dir: absolute(snap_dir),
        data_log_dir: absolute(log_dir),
        tick_time_ms: settings.session.tick_time_ms,
        max_client_cnxns: settings.network.max_client_cnxns.map_or(0, |max| max as i32),
        min_session_timeout_ms: settings.session.min_session_timeout_ms(),
        max_session_timeout_ms: settings.session.max_session_timeout_ms(),
        client_port_listen_backlog: settings.network.client_port_listen_backlog.map_or(-1, |backlog| backlog as i32),
        server_id: settings.ensemble.server_id,
        ensemble_lines: String::new(),
    }
}

impl ServerView for NodeView {
    fn is_serving(&self) -> bool {
        let Some(ensemble) = self.node.ensemble.as_ref() else { return true };
        let status = ensemble.status();
        status.serves() && !status.awaits_quorum && (self.settings().ensemble.leader_serves || status.serving != Some(ServerState::Leading))
    }

    fn mode(&self) -> Mode {
        let Some(ensemble) = self.node.ensemble.as_ref() else { return Mode::Standalone };
        let status = ensemble.status();
        match status.serving {
            _ if status.is_read_only => Mode::ReadOnly,
            Some(ServerState::Leading) => Mode::Leader,
            Some(ServerState::Observing) => Mode::Observer,
            _ => Mode::Follower,
        }
    }

    fn ensemble(&self) -> Option<EnsembleView> {
        let ensemble = self.node.ensemble.as_ref()?;
        let status = ensemble.status();
        let leadership = (status.serving == Some(ServerState::Leading)).then(|| {
            let (counts, pending_syncs) = self.node.view_replica(|replica| (replica.learner_counts(), replica.pending_sync_count()));
            LeadershipView {
                learners: counts.learners as u64,
                synced_followers: counts.synced_followers as u64,
                synced_non_voting_followers: counts.synced_non_voting_followers as u64,
                synced_observers: counts.synced_observers as u64,
                pending_syncs: pending_syncs as u64,
                uptime_ms: self.node.clock.now().monotonic_ms - status.since_ms,
            }
        });
        let election_ms = status.election_ms.unwrap_or(-1);
        let (master, observers) = self.node.view_replica(|replica| (replica.learner_master(), replica.observer_counts()));
        Some(EnsembleView {
            peer_state: status.name(),
            quorum_size: ensemble.members.quorum_size(),
            election_ms,
            leadership,
            observer_master: master.map(|master| master.0),
            synced_observers: observers.map(|counts| counts.synced_observers as u64),
        })
    }

    fn learners(&self) -> Vec<LearnerView> {
        backlog::learners(&self.node)
    }

    fn tenants(&self) -> Vec<TenantView> {
        self.node.stats.tenants.views(self.node.clock.monotonic().now_ms())
    }

    fn queues(&self) -> Vec<QueueView> {
        backlog::queues(&self.node)
    }

    fn health(&self) -> Option<HealthView> {
        findings::view(&self.node)
    }

    fn failure_tolerance(&self) -> Option<(u64, u64)> {
        let tolerance = checks::failure_tolerance(&self.node, self.settings().session.tick_time_ms)?;
        Some((tolerance.failures as u64, tolerance.configured as u64))
    }

    fn disk_wait_ms(&self) -> i64 {
        self.node.disk.wait_ms()
    }

    fn waiting(&self) -> Option<WaitingView> {
        waiting::view(&self.node, &self.config_argument)
    }

    fn repair_count(&self) -> u64 {
        self.node.repairs.recent_count() as u64
    }

    fn scrub_completed_seconds(&self) -> u64 {
        self.node.repairs.scrubbed_seconds.load(Acquire)
    }

    fn scrub_interval_seconds(&self) -> u64 {
        u64::from(self.settings().storage.scrub_interval_hours) * 3600
    }

    fn history_since_seconds(&self) -> u64 {
        self.history_since_seconds.load(Relaxed)
    }

    fn scrub_findings(&self) -> u64 {
        self.node.repairs.finding_count.load(Relaxed)
    }

    fn store(&self) -> Option<StoreView<'_>> {
        store_metrics::view(&self.node)
    }

    fn proposal_sizes(&self) -> Option<ProposalSizes> {
        self.node.ensemble.as_ref()?.proposal_sizes()
    }

    fn stats(&self) -> &ResettableStats {
        &self.node.stats.server
    }

    fn metrics(&self) -> &Metrics {
        &self.node.stats.metrics
    }

    fn tree_stats(&self) -> TreeStats {
        let tree = self.node.shared.tree.read();
        let watch_count = self.node.shared.watches.lock().total() as u64;
        TreeStats {
            node_count: tree.node_count() as u64,
            approximate_data_size: tree.data_size(),
            ephemerals_count: tree.ephemeral_count() as u64,
            watch_count,
            last_zxid: tree.last_zxid(),
        }
    }

    fn session_counts(&self) -> SessionCounts {
        let (global, local) = self.node.view_sessions(|global, local| (global.len(), local.map_or(0, SessionTable::len)));
        SessionCounts { global: global as u64, local: local as u64 }
    }

    fn connection_count(&self) -> u64 {
        self.node.table.len() as u64
    }

    fn outstanding_requests(&self) -> u64 {
        self.node.stats.outstanding() as u64
    }

    fn uptime_ms(&self) -> i64 {
        self.node.clock.now().monotonic_ms - self.started_ms
    }

    fn connections(&self) -> Vec<ConnectionView> {
        self.node.table.all().iter().map(|connection| connection.view()).collect()
    }

    fn refusal(&self, word: Word) -> Option<String> {
        lists::refusal(&self.node.shared, word, self.node.stats.budget.capacity().saturating_sub(self.node.stats.output.bytes()))
    }

    fn watch_summary(&self) -> WatchSummary {
        let _tree = self.node.shared.tree.read();
        let watches = self.node.shared.watches.lock();
        WatchSummary {
            connection_count: watches.data_watcher_count() as u64,
            path_count: watches.data_path_count() as u64,
            watch_count: watches.data_total() as u64,
        }
    }

    fn watches_by_session(&self) -> Vec<(SessionId, Vec<String>)> {
        lists::watches_by_session(&self.node)
    }

    fn watches_by_path(&self) -> Vec<(String, Vec<SessionId>)> {
        lists::watches_by_path(&self.node)
    }

    fn sessions(&self) -> SessionsView {
        let expires = matches!(self.mode(), Mode::Standalone | Mode::Leader);
        let buckets = |is_local| self.buckets(lists::sessions(&self.node, is_local).map(|(cell, _)| (cell.deadline_ms(), cell.id())));
        let global = if expires {
            GlobalSessionsView::ByExpiry(buckets(false))
        } else {
            let created = lists::sessions(&self.node, false).filter(|&(_, is_created)| is_created);
            GlobalSessionsView::ById(created.map(|(cell, _)| (cell.id(), cell.created_timeout_ms())).collect())
        };
        let has_local = self.node.view_sessions(|_, local| local.is_some());
        SessionsView { local: has_local.then(|| buckets(true)), global }
    }

    fn connections_by_expiry(&self) -> Vec<ExpiryBucket<ConnectionExpiryView>> {
        let now_ms = self.node.clock.now().monotonic_ms;
        let view = |connection: &Arc<Connection>| {
            let session = connection.session();
            let deadline_ms = session.as_ref().map_or(now_ms, |session| session.deadline_ms());
            let session_id = session.map_or(SessionId::NONE, |session| session.id());
            (deadline_ms, ConnectionExpiryView { address: connection.address(), session_id })
        };
        self.buckets(self.node.table.all().iter().map(view))
    }

    fn ephemerals(&self) -> Vec<(SessionId, Vec<String>)> {
        lists::grouped(lists::ephemerals(&self.node.shared))
    }

    fn digests(&self) -> Vec<(Zxid, u64)> {
        self.node.shared.tree.read().digest_log().collect()
    }

    fn config(&self) -> ConfView {
        let settings = self.settings();
        let settings = self.node.client_ports.borrow().applied_to(&settings);
        let conf = conf(&settings, &self.snap_dir, &self.log_dir);
        let Some(ensemble) = &self.node.ensemble else { return conf };
        ConfView { ensemble_lines: ensemble.members.conf_lines(&settings.ensemble, settings.peers.observer_master_port), ..conf }
    }

    fn directory_sizes(&self) -> DirectorySizes {
        let fs = Arc::clone(&self.fs);
        let dirs = [self.snap_dir.clone(), self.log_dir.clone()];
        let sizes = Arc::clone(&self.directory_sizes);
        let [snap_bytes, log_dir_bytes] = self.directory_bytes.get(move || {
            let snap_bytes = sizes[0].bytes(fs.as_ref(), &[&dirs[0]]);
            [snap_bytes, if dirs[0] == dirs[1] { snap_bytes } else { sizes[1].bytes(fs.as_ref(), &[&dirs[1]]) }]
        });
        let engine = self.node.shared.tree.read().engine().cloned();
        let store_bytes = engine.map_or(0, |engine| engine.figures().disk_bytes);
        DirectorySizes { data_dir_bytes: snap_bytes + store_bytes, log_dir_bytes }
    }

    fn quotas(&self) -> Vec<QuotaView> {
        let mut by_namespace: BTreeMap<String, QuotaView> = BTreeMap::new();
        let limit = |hard: i64, soft: i64| if hard > -1 { hard } else { soft };
        for (path, (limits, usage)) in lists::quotas(&self.node.shared) {
            let namespace = path.split('/').nth(1).unwrap_or_default().to_owned();
            let view = by_namespace.entry(namespace.clone()).or_insert(QuotaView { namespace, ..QuotaView::default() });
            view.count_limit += limit(limits.count_hard_limit(), limits.count());
            view.bytes_limit += limit(limits.byte_hard_limit(), limits.bytes());
            view.count_usage += usage.count();
            view.bytes_usage += usage.bytes();
        }
        by_namespace.into_values().collect()
    }

    fn zxids_left(&self) -> u64 {
        let last = self.node.shared.tree.read().last_zxid().max(Inbox::epoch_began(&*self.node));
        // Subtract one, because the highest zxid counter value of an epoch is never assigned.
        (u32::MAX - 1).saturating_sub(last.counter()).into()
    }

    fn resource_usage(&self) -> Vec<(&'static str, u64)> {
        let stats = &self.node.stats;
        let watch_bytes = {
            let _tree = self.node.shared.tree.read();
            self.node.shared.watches.lock().path_bytes()
        };
        let held = [
            ("buffer_room_bytes", stats.budget.capacity()),
            ("input_bytes", stats.input.bytes()),
            ("output_bytes", stats.output.bytes()),
            ("request_bytes", stats.requests.bytes()),
            ("watch_bytes", watch_bytes),
            ("watch_memory_bytes", stats.budget.watches.load(Relaxed)),
        ];
        let disk_tree_limit = self.node.view_replica(|replica| replica.lowest_tree_limit(true)).map(|(_, bytes)| bytes);
        held.into_iter()
            .map(|(name, bytes)| (name, bytes as u64))
            .chain(self.node.tree_use().metrics())
            .chain(limits::view(&self.settings(), disk_tree_limit))
            .collect()
    }

    fn watch_replay(&self) -> Option<(u64, ReplayCounts)> {
        let tree = self.node.shared.tree.read();
        Some((tree.recent_events()?.bytes() as u64, self.node.shared.watches.lock().replays))
    }

    fn reset_connection_stats(&self) {
        self.node.table.all().iter().for_each(|connection| connection.reset_stats());
    }
}
