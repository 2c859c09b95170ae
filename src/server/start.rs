//! Starts and stops a server.
//!
//! Startup has four steps. `open` reserves the client ports and locks the data directories, and a member opens its election port.
//! `recover` loads the tree, sessions and epochs.
//! `assemble` creates the replica, writes the first snapshot and starts the log thread. `serve` applies the reloadable keys, joins the
//! ensemble, starts the timers and accepts clients until a signal arrives.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use paddock_engine::Engine;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::signal::unix::Signal;
use tokio::sync::watch;

use super::clock::Clock;
use super::disk::log_thread::{self, LogThread};
use super::disk::snapshots::Snapshots;
use super::disk::watch::Probe;
use super::disk::{background_sync, full, volumes};
use super::ensemble::drain::drain;
use super::ensemble::join::{self, server_id};
use super::ensemble::received_snapshots::{self, ReceivedSnapshots};
use super::ensemble::server_lines::recorded::IsolatedStart;
use super::ensemble::{ConfigFiles, Ensemble, local_health, waiting};
use super::error::StartError;
use super::event_writer::EventWriter;
use super::node::Node;
use super::operator::reload::{Reloader, Source, report_unknown_keys};
use super::operator::view::NodeView;
use super::ports::client_port::ClientPorts;
use super::ports::credentials::Credentials;
use super::process::fatal::fatal;
use super::process::log_filter::{configured_filter, set_filter};
use super::process::signals::{handle_other_signals, reload_on, reload_signal, stop_signals};
use super::process::{notify, open_files};
use super::repair::loss::Records;
use super::repair::recover::{Data, RecoveredData, recover};
use super::repair::rewrite::RepairState;
use super::repair::{Repairs, scrub};
use super::{disk_store, http, memory, settings, sweep, timers};
use crate::admin::CommandResponder;
use crate::config::{Config, Loaded, settle_nearby};
use crate::database::{Journal, RestoredDatabase};
use crate::findings;
use crate::net::{Connection, Context, Fetcher, ReservedPort, peers, thread_limits};
use crate::replica::{Replica, Shared};
use crate::storage::{FileSystem, ForbidFileCalls, RecoveryReport, StorageError, membership_file};
use crate::zab;

/// The server id in the session ids of a standalone server, as in ZooKeeper.
const STANDALONE_SERVER_ID: u8 = 1;
/// A standalone server writes a snapshot up to this size before serving, as ZooKeeper does. A larger one would double the startup time.
const QUICK_SNAPSHOT_BYTES: u64 = 16 << 20;

/// Runs a server until a signal stops it. The server rereads its configuration from `file` on SIGHUP or the `reload` command.
///
/// # Errors
/// Fails if the server cannot start.
pub fn run(loaded: Loaded, file: Option<PathBuf>) -> Result<(), StartError> {
    let mut engine = None;
    let result = run_until_stopped(loaded, file, &mut engine);
    engine.into_iter().for_each(disk_store::close_before_exit);
    result.inspect_err(|error| findings::file::record_exit(error))
}

/// `engine` receives the disk store's engine when the server stops.
fn run_until_stopped(loaded: Loaded, file: Option<PathBuf>, engine: &mut Option<Arc<dyn Engine>>) -> Result<(), StartError> {
    let mut settings = loaded.config.clone();
    let isolation = IsolatedStart::check(&mut settings);
    configured_filter(settings.logs.level.as_deref()).map_or_else(|wrong| tracing::warn!("{wrong}"), set_filter);
    let started = Instant::now();
    open_files::raise_limit();
    memory::allocator::share_pages();
    let plan = memory::plan(&settings);
    let repairs = Repairs::new(&settings, file.as_deref());
    let mut builder = thread_limits::runtime(settings.limits.threads, plan.memory_bytes);
    // Forbid file calls on tokio's workers. The park hook runs only on workers, so `spawn_blocking` threads can still use files.
    let runtime = builder.enable_all().on_thread_park(ForbidFileCalls::until_shutdown).build()?;
    let pacing = runtime.spawn(memory::allocator::keep_pace(plan));
    let stop = stop_signals(&runtime)?;
    repairs.note_stop_signals()?;
    let reload = (Source { running: loaded, file }, reload_signal(&runtime)?);
    let view = Arc::default();
    handle_other_signals(&runtime, Arc::clone(&view))?;
    let credentials = Credentials::load(&settings)?;
    let (ports, data) = open(&settings, repairs)?;
    findings::file::create(&settings.storage.data_dir);
    let peering = isolation.map_or_else(|| Peering::open(&settings, runtime.handle()), Peering::Isolated);
    let server = load(data, &settings, runtime.handle(), started)?;
    pacing.abort();
    let mut stopped = stop.subscribe();
    let served = runtime.block_on(async {
        tokio::select! {
            served = serve(&server, (ports, peering), &credentials, &settings, started, &view, reload) => served,
            () = until_stopped(&mut stopped, &server.node, &view) => Ok(()),
        }
    });
    if served.is_err() {
        server.node.audit.server_started(false);
        notify::notify("STOPPING=1");
    }
    join::leave(&server.node);
    ForbidFileCalls::begin_shutdown();
    runtime.shutdown_background();
    *engine = server.snapshots.store.as_ref().map(|store| store.engine());
    server.stop();
    served
}

/// Waits for a stop signal, then transfers leadership and disconnects clients gradually. A second signal makes it return at once.
async fn until_stopped(signals: &mut watch::Receiver<u64>, node: &Node, view: &OnceLock<Arc<NodeView>>) {
    let _ = signals.wait_for(|count| *count > 0).await;
    notify::notify("STOPPING=1");
    let time_ms = view.get().map_or(0, |view| view.settings().ensemble.drain_time_ms);
    tokio::select! {
        () = drain(node, Duration::from_millis(time_ms.into())) => {}
        _ = signals.wait_for(|count| *count > 1) => {}
    }
}

/// A server with its log thread, not connected to anything yet.
struct Server {
    node: Arc<Node>,
    data: Data,
    snapshots: Snapshots,
    log_thread: JoinHandle<()>,
    received_snapshots: Option<Arc<ReceivedSnapshots>>,
}

/// How a server relates to other servers.
enum Peering {
    Standalone,
    Member(peers::EarlyPort),
    Isolated(IsolatedStart),
}

impl Peering {
    fn open(settings: &Config, runtime: &Handle) -> Self {
        join::open_election_port(settings, runtime).map_or(Self::Standalone, Self::Member)
    }
}

/// Reserves the client port before the data is touched: a process that listens there, perhaps a ZooKeeper server, may be using the data.
fn open(settings: &Config, repairs: Arc<Repairs>) -> Result<(ClientPorts<ReservedPort>, Data), StartError> {
    disk_store::check_available(settings)?;
    let ports = ClientPorts::reserve(settings)?;
    settle_nearby(&settings.storage)?;
    let data = Data::open(settings, repairs)?;
    if !settings.ensemble.is_member {
        // The data leaves its ensemble, so the recorded voters must not delay a later growth.
        membership_file::remove(data.fs.as_ref(), data.directories.snap_dir())?;
        waiting::publish(&settings.storage.data_dir, None);
    }
    Ok((ports, data))
}

/// Recovers the data and assembles the server. A member whose disk is full waits for space.
fn load(data: Data, settings: &Config, runtime: &Handle, started: Instant) -> Result<Server, StartError> {
    let repairs = Arc::clone(&data.repairs);
    full::await_space(settings, data.directories.snap_dir(), &repairs);
    let recovered = recover(&data, settings, started).map_err(StartError::from);
    recovered.and_then(|recovered| assemble(data, recovered, settings, runtime, started)).inspect_err(|error| {
        if let StartError::Storage(error) = error {
            full::restart_if_full(error, &repairs);
        }
    })
}

fn assemble(
    data: Data,
    RecoveredData { database, store, member, findings, records, seed }: RecoveredData,
    settings: &Config,
    runtime: &Handle,
    started: Instant,
) -> Result<Server, StartError> {
    let report = database.report.clone();
    let is_missing = member.as_ref().is_some_and(|member| member.is_uninitialized);
    let mut snapshots = Snapshots::new(Arc::clone(&data.fs), Arc::clone(&data.directories), Arc::clone(&data.settings), &settings.storage);
    snapshots.store.clone_from(&store);
    let ensemble = member.is_some().then(|| {
        let history = join::history_reader(&data.fs, &data.directories, settings);
        Ensemble::new(history, snapshots.clone(), &settings.ensemble, runtime.clone())
    });
    let is_tree_suspect = database.mismatch_at.is_some();
    let node = new_node(settings, &data, seed, database, member.map(|member| (member, findings)), records, ensemble)?;
    if is_tree_suspect {
        node.stats.count_digest_mismatch();
    }
    node.stats.add_start(started.elapsed().as_millis() as u64, report.txn_count);
    take_first_snapshot(&node, &data, &snapshots, settings, &report, is_missing)?;
    let mut journal = Journal::new(node.disk.over(&data.fs), &data.directories, &data.settings, report.last_zxid, seed);
    if !settings.storage.zero_fill_log {
        journal.disable_zeroing();
    }
    if let Some(store) = store {
        if report.snapshot.is_none() {
            store.flush()?;
        }
        journal = journal.with_store(Arc::clone(&store));
        disk_store::watch_unreadable(&store, &data.repairs)?;
        disk_store::start(store, Arc::clone(&node), snapshots.clone(), settings)?;
    }
    let received_snapshots = node.ensemble.as_ref().map(|_| {
        let fs = received_snapshots::reporting_progress(&data.fs, &node);
        let field_bytes_max = u32::try_from(peers::data_bytes_max(&settings.limits)).unwrap_or(u32::MAX);
        let mut received = ReceivedSnapshots::new(fs, Arc::clone(&data.directories), data.settings.compression, field_bytes_max);
        let snapshots = snapshots.clone();
        received.on_full_disk = Arc::new(move |error| snapshots.note_unreceived(error));
        Arc::new(received)
    });
    let config_files = config_files(&data.fs, settings);
    config_files.iter().for_each(ConfigFiles::forget_proposed);
    let log_thread = log_thread::start(LogThread {
        node: Arc::clone(&node),
        journal,
        snapshots: snapshots.clone(),
        received_snapshots: received_snapshots.clone(),
        config_files,
        repair_state: RepairState::default(),
        group: None,
        warning_threshold_ms: settings.storage.fsync_warning_threshold_ms,
    })?;
    let probe = (node.ensemble.is_some() && data.settings.log.force_sync).then(|| Probe::new(data.directories.log_dir()));
    background_sync::start(Arc::clone(&node), &data.fs, probe)?;
    volumes::start(&node, &snapshots)?;
    scrub::start(&node, &snapshots, settings.storage.scrub_interval_hours)?;
    Ok(Server { node, data, snapshots, log_thread, received_snapshots })
}

fn new_node(
    settings: &Config,
    data: &Data,
    seed: u64,
    database: RestoredDatabase,
    member: Option<(zab::Recovered, zab::StartFindings)>,
    records: Records,
    ensemble: Option<Ensemble>,
) -> Result<Arc<Node>, StartError> {
    let RestoredDatabase { tree, sessions, succeeded, .. } = database;
    let clock = Clock::new(member.is_some());
    let shared = Arc::new(Shared::new(tree, seed));
    let server_id_byte = if member.is_some() { server_id(settings).0 as u8 } else { STANDALONE_SERVER_ID };
    let replica_settings = settings::replica(settings, server_id_byte, seed);
    let mut replica = match member {
        Some((recovered, findings)) => {
            let overridden = join::overridden(data.fs.as_ref(), &data.directories, settings, &recovered);
            let Records { loss, restore, ran_alone } = records;
            let durable = zab::DurableState { recovered, findings, has_data: None, loss, restore, ran_alone: ran_alone.is_some() };
            let ensemble = (join::zab_settings(settings, seed, succeeded, overridden), durable);
            Replica::member(replica_settings, ensemble, Arc::clone(&shared), &sessions, clock.now())
        }
        None => Replica::standalone(replica_settings, Arc::clone(&shared), &sessions, records.loss, clock.now()),
    };
    if ensemble.is_some() && settings.ensemble.keeps_connections {
        replica.keep_connections();
    }
    if settings.ensemble.holds_connections {
        replica.hold_connections();
    }
    let event_writer = EventWriter::start(|connection: &Arc<Connection>| connection.flush())?;
    let node = Node::new(replica, shared, clock, event_writer, ensemble, Arc::clone(&data.repairs), settings);
    memory::begin(&node);
    Ok(node)
}

/// Writes the first snapshot, if one is needed before anything is served, and checks that the disk has space. On a full disk old files are
/// purged once.
fn take_first_snapshot(
    node: &Arc<Node>,
    data: &Data,
    snapshots: &Snapshots,
    settings: &Config,
    report: &RecoveryReport,
    is_missing: bool,
) -> Result<(), StorageError> {
    let fs = data.fs.as_ref();
    let is_member = settings.ensemble.is_member;
    // A disk store needs no snapshot after a log replay, because a flush persists the replayed txns.
    let on_disk = snapshots.store.is_some();
    let is_later = is_member || node.shared.tree.read().snapshot_bytes() > QUICK_SNAPSHOT_BYTES || !snapshots.fits_now(node);
    let needs_snapshot = report.needs_snapshot(is_later || on_disk) && !is_missing;
    if needs_snapshot || report.txn_count > 0 {
        snapshots.retry_if_full(|| if needs_snapshot { snapshots.write(node).map(drop) } else { data.directories.check_free_space(fs) })?;
    }
    if !is_member {
        // Every txn that a standalone server has applied is committed.
        snapshots.allow(node);
    }
    if report.txn_count > 0 && !on_disk && (is_member || !needs_snapshot) {
        // In an ensemble, this snapshot is deferred until the server is synchronized: the replayed txns may be uncommitted.
        snapshots.start(node);
    }
    Ok(())
}

/// The configuration files that a reconfiguration rewrites; `None` if reconfiguration is off, or the server has no file.
fn config_files(fs: &Arc<dyn FileSystem>, settings: &Config) -> Option<ConfigFiles> {
    let file = settings.ensemble.config_file.as_ref()?;
    settings.ensemble.reconfig_enabled.then(|| ConfigFiles::new(Arc::clone(fs), file, server_id(settings)))
}

/// Creates the remaining parts that a reload changes, and applies the configuration in the same way as a reload.
fn configure(
    Server { node, data, .. }: &Server,
    credentials: &Credentials,
    settings: &Config,
    source: Source,
) -> Result<Arc<Reloader>, StartError> {
    node.audit.open(settings)?;
    node.audit.server_started(true);
    let view = Arc::new(NodeView::new(Arc::clone(node), settings, &data.directories, &data.fs));
    let words = Arc::new(CommandResponder::new(Arc::clone(&view), settings::whitelist(settings)));
    let context = Context::new(
        Arc::clone(&node.shared),
        Arc::clone(node) as _,
        Arc::clone(&words) as _,
        Arc::clone(&node.table),
        Arc::clone(&node.stats),
        settings::net(settings),
        node.clock.monotonic(),
    )
    .with_config(node.config.clone())
    .with_sasl(credentials.logins.clients.clone())
    .with_fetcher(Fetcher::start(&node.shared, &node.stats.fetches)?)
    .with_reply_bytes_max(node.memory.reply_bytes_max as usize);
    report_unknown_keys(&source.running);
    let reloader = Reloader {
        source: Mutex::new(source),
        node: Arc::clone(node),
        view,
        context: Arc::new(context),
        words,
        certificates: Arc::clone(&credentials.certificates),
    };
    reloader.apply(settings);
    Ok(Arc::new(reloader))
}

/// Opens the ports and serves until the returned future is dropped.
async fn serve(
    server: &Server,
    (ports, peering): (ClientPorts<ReservedPort>, Peering),
    credentials: &Credentials,
    settings: &Config,
    started: Instant,
    signal_view: &OnceLock<Arc<NodeView>>,
    (source, hangup): (Source, Signal),
) -> Result<(), StartError> {
    let Server { node, data, received_snapshots, .. } = server;
    let certificates = &credentials.certificates;
    let reloader = configure(server, credentials, settings, source)?;
    let context = Arc::clone(&reloader.context);
    let fetcher = context.fetcher.clone();
    let ports = ports.listen(settings)?;
    let view = signal_view.get_or_init(|| Arc::clone(&reloader.view));
    super::operator::findings::start(node, view, settings)?;
    certificates.watch(node, Duration::from_millis(settings.tls.check_interval_ms.into()))?;
    let _http = http::start(&server.snapshots, &reloader, settings)?;
    // Subscribe before joining, because the leader may immediately send a configuration that moves the client port.
    let moves = node.client_ports.subscribe();
    match (peering, node.ensemble.as_ref().zip(received_snapshots.clone())) {
        (Peering::Member(port), Some((ensemble, received_snapshots))) => {
            let sasl = credentials.peer_sasl(node);
            join::join(node, (ensemble, port), settings, received_snapshots, certificates.quorum(), sasl, fetcher.clone()).await?;
            local_health::start(Arc::clone(node), join::timing(settings).report_interval_ms)?;
            waiting::start(Arc::clone(node), settings.storage.data_dir.clone())?;
        }
        (Peering::Isolated(isolation), _) => isolation.watch(Arc::clone(node), settings.storage.data_dir.clone())?,
        _ => {}
    }
    tokio::spawn(super::ensemble::election_lock::follow_role(Arc::clone(node), data.directories.snap_dir().to_path_buf()));
    tokio::spawn(reload_on(hangup, reloader));
    Arc::clone(view).watch_history();
    start_timers(node, settings, fetcher);
    ports.accept(settings, context, certificates.client(), moves, started)?;
    notify::notify("READY=1");
    std::future::pending().await
}

fn start_timers(node: &Arc<Node>, settings: &Config, fetcher: Option<Arc<Fetcher>>) {
    tokio::spawn(timers::tick(Arc::clone(node), i64::from(settings.session.tick_time_ms)));
    tokio::spawn(memory::watch(Arc::clone(node)));
    tokio::spawn(sweep::run(Arc::clone(node), settings.tree.clone(), fetcher));
}

impl Server {
    /// Waits for the log thread to write its queue, then flushes the disk store. Exits the process if a file call blocks for
    /// the stall limit, which is safe because all acknowledged txns are already durable.
    fn stop(self) {
        let stall_limit_ms = join::timing(&self.node.config.get()).stall_limit_ms();
        self.node.log.stop();
        while !self.log_thread.is_finished() {
            if let wait_ms = self.node.disk.wait_ms()
                && wait_ms >= stall_limit_ms
            {
                fatal(&format_args!("the disk of the transaction log has not answered for {wait_ms} ms: stopping without it"));
            }
            thread::sleep(Duration::from_millis(1));
        }
        if self.log_thread.join().is_err() {
            tracing::error!("the log thread ended in a panic");
        }
        if let Some(Err(error)) = self.snapshots.store.as_ref().map(|store| store.flush()) {
            fatal(&error);
        }
        self.node.audit.server_stopped();
        tracing::info!("stopped");
    }
}

#[cfg(test)]
#[path = "reload_tests.rs"]
mod reload_tests;
