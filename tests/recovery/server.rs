//! Simulated server without threads and sockets: the real replica, log, snapshots, purge and recovery, one step at a time.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use paddock::database::{
    DatabaseSettings, DiskStore, Journal, RestoredDatabase, SnapshotJob, StoreSettings, StoreStart, Truncated, inspect, restore,
};
use paddock::ids::{ConnectionId, ServerId, SessionId, Zxid};
use paddock::proto::op_code::OpCode;
use paddock::replica::{Effects, Input, LocalSessions, Now, Replica, ReplicaSettings, Request, Shared, View};
use paddock::request::auth::AuthRules;
use paddock::request::prepare::WriteRules;
use paddock::session::SessionCell;
use paddock::storage::epoch_file::Epochs;
use paddock::storage::{
    Compression, Directories, FileSystem, ReceiveError, ReceivedSnapshot, RecoveryOptions, Retention, SnapshotReceiver, StorageError,
    TxnLogOptions, purge,
};
use paddock::tree::acl::{AclList, Identity};
use paddock::tree::apply::Applied;
use paddock::tree::watch::{EventType, Watcher};
use paddock::zab::{
    self, AdoptedEpoch, Configuration, ConfigurationChange, DiskOp, HistoryLimits, LearnerOp, Membership, NetworkOp, Output, RoleChange,
    Timing,
};

use super::engines::SimEngines;
use super::history::{History, RULES, State};
use super::random::{Random, write};
use crate::sim_fs::SimFileSystem;

/// How a server is set up.
#[derive(Clone, Debug)]
pub(crate) struct Setup {
    /// `dataLogDir`; `dataDir` is `/data`.
    pub log_dir: &'static str,
    /// Whether the server is a one-member ensemble, which begins a new epoch after each start and each election.
    pub is_member: bool,
    /// Settings of log, snapshots and recovery.
    pub database: DatabaseSettings,
    /// `None`: the memory store.
    pub store: Option<StoreSettings>,
}

/// `dataDir`.
pub(crate) const DATA_DIR: &str = "/data";
/// `paddock.storeDir`.
pub(crate) const STORE_DIR: &str = "/store";

impl Setup {
    /// A random setup, with low limits so that log rolls and snapshots are frequent.
    pub(crate) fn random(random: &mut Random) -> Self {
        let log = TxnLogOptions {
            prealloc_size_bytes: random.one_of(&[0, 1000, 8192]),
            size_limit_bytes: random.one_of(&[None, Some(600), Some(1500)]),
            force_sync: true,
        };
        let compression = random.one_of(&[Compression::None, Compression::None, Compression::Gzip, Compression::Snappy]);
        let snap_count = random.one_of(&[6, 12, 30]);
        Self { log_dir: random.one_of(&[DATA_DIR, DATA_DIR, "/logs"]), ..Self::new(log, compression, snap_count) }
    }

    /// A standalone setup with the memory store and a single data directory.
    pub(crate) fn new(log: TxnLogOptions, compression: Compression, snap_count: u64) -> Self {
        let database = DatabaseSettings {
            log,
            snap_count: Some(snap_count),
            snap_bytes: None,
            slice_bytes: 200,
            compression,
            with_digest: true,
            with_last_zxid: true,
            owner_rules: RULES,
            digest_enabled: true,
            trust_empty: false,
            is_member: false,
            kept: HistoryLimits::default(),
            watch_replay: None,
        };
        Self { log_dir: DATA_DIR, is_member: false, database, store: None }
    }

    /// Random settings of a disk store.
    pub(crate) fn random_store(&self, random: &mut Random) -> StoreSettings {
        StoreSettings {
            dir: STORE_DIR.into(),
            server: self.is_member.then_some(1),
            cache_bytes: random.one_of(&[0, 0, 2000]),
            flush_bytes: random.one_of(&[300, 1500]),
            fetch_threads: 1,
            has_schedule: random.once_in(4),
        }
    }

    /// Recovers the database with the configured store.
    pub(crate) fn restore(
        &self,
        fs: &Arc<dyn FileSystem>,
        directories: &Directories,
    ) -> Result<(Option<Arc<DiskStore>>, RestoredDatabase), StorageError> {
        let Some(settings) = self.store.clone() else { return Ok((None, restore(fs, directories, &self.database, 1)?)) };
        let (store, start) =
            DiskStore::restore(StoreStart::Usual, fs, directories, &self.database, settings, Arc::new(SimEngines::new(fs)), 1)?;
        Ok((Some(store), start))
    }

    /// The journal that continues after `last`.
    pub(crate) fn journal(
        &self,
        fs: &Arc<dyn FileSystem>,
        directories: &Directories,
        store: Option<Arc<DiskStore>>,
        last: Zxid,
    ) -> Journal {
        store.into_iter().fold(Journal::new(Arc::clone(fs), directories, &self.database, last, 1), Journal::with_store)
    }

    /// Opens the directories and recovers the database.
    ///
    /// # Errors
    /// When a real server would refuse to start.
    pub(crate) fn recover(&self, fs: &Arc<dyn FileSystem>) -> Result<(Directories, RestoredDatabase), StorageError> {
        let directories = Directories::open(fs, Path::new(DATA_DIR), Path::new(self.log_dir), true)?;
        let (_, start) = self.restore(fs, &directories)?;
        Ok((directories, start))
    }
}

/// Inspects the data as an offline tool does, and then recovers it. Both must find the same state, and the inspection must not modify any
/// file.
///
/// # Errors
/// When a real server would refuse to start.
pub(crate) fn inspect_and_recover(setup: &Setup, sim: &SimFileSystem) -> Result<(Directories, RestoredDatabase), StorageError> {
    let fs: Arc<dyn FileSystem> = Arc::new(sim.clone());
    let options = RecoveryOptions::new(Path::new(DATA_DIR), Path::new(setup.log_dir), setup.database.trust_empty);
    // A simulated disk store cannot be inspected, because the tools use the real engine.
    if setup.store.is_some() || ![&options.snap_dir, &options.log_dir].into_iter().all(|dir| fs.exists(dir).unwrap_or(false)) {
        return setup.recover(&fs);
    }
    let changes = sim.change_count();
    let inspected = inspect(fs.as_ref(), &options, &setup.database, 1);
    assert_eq!(sim.change_count(), changes, "an inspection changes nothing");
    let recovered = setup.recover(&fs);
    match (&inspected, &recovered) {
        (Ok(inspected), Ok((_, recovered))) => {
            let found = |database: &RestoredDatabase| {
                let state = State::of(&database.tree, database.sessions.iter().copied());
                (database.report.last_zxid, database.report.cut_bytes, database.digest_mismatches, state)
            };
            assert_eq!(found(inspected), found(recovered), "an inspection finds what a start finds");
        }
        (Err(_), Err(_)) => {}
        // Only recovery can fail with these errors, because an inspection uses no lock file and needs no write permission.
        (Ok(_), Err(StorageError::LogElsewhere { .. } | StorageError::LogDirectoryEmpty { .. })) => {}
        (Ok(_), Err(StorageError::Locked { .. } | StorageError::Io { .. })) => {}
        (inspected, recovered) => {
            let error = |outcome: Option<&StorageError>| outcome.map(ToString::to_string);
            panic!("inspection: {:?}, start: {:?}", error(inspected.as_ref().err()), error(recovered.as_ref().err()));
        }
    }
    recovered
}

/// Creates the replica from the recovered state.
fn replica(
    fs: &dyn FileSystem,
    setup: &Setup,
    directories: &Directories,
    (shared, sessions): (&Arc<Shared>, &[(SessionId, i32)]),
    now: Now,
) -> Result<Replica, StorageError> {
    let rules = WriteRules { auth: AuthRules::default(), voters_min: 2, close_session_txn: true, ..WriteRules::default() };
    let settings = ReplicaSettings {
        server_id: 1,
        tick_time_ms: 100,
        read_only_delay_ms: None,
        leader_serves: true,
        local_sessions: LocalSessions::Off,
        seed: 1,
        sessions_max: 1_000_000,
        rules,
    };
    if !setup.is_member {
        return Ok(Replica::standalone(settings, Arc::clone(shared), sessions, None, now));
    }
    let last_zxid = shared.tree.read().last_zxid();
    let Epochs { accepted, current } = Epochs::read(fs, directories.snap_dir(), last_zxid)?;
    let recovered = zab::Recovered { accepted_epoch: accepted, current_epoch: current, last_zxid, ..zab::Recovered::default() };
    let ensemble = zab::Settings {
        server_id: ServerId(1),
        membership: Membership::new(Configuration::alone(ServerId(1))),
        reader: None,
        parse_configuration: |_| None,
        is_standalone: false,
        timing: Timing::new(100, 10, 5),
        history: HistoryLimits::default(),
        reads_disk: true,
        forces_snapshot: false,
        has_observer_masters: false,
        seed: 1,
    };
    Ok(Replica::member(settings, (ensemble, zab::DurableState::new(recovered)), Arc::clone(shared), sessions, now))
}

/// Collects the effects of a replica turn.
struct Sink<'a> {
    history: &'a mut History,
    appended: &'a mut Vec<(Zxid, Bytes)>,
    outputs: &'a mut Vec<Output>,
    sessions: &'a mut BTreeMap<ConnectionId, Arc<SessionCell>>,
}

impl Effects for Sink<'_> {
    fn disk(&mut self, op: DiskOp) {
        if let DiskOp::Append { zxid, payload } = op {
            self.history.push(zxid, &payload);
            self.appended.push((zxid, payload));
        } else {
            self.outputs.push(Output::Storage(op));
        }
    }
    fn network(&mut self, op: NetworkOp) {
        self.outputs.push(Output::Network(op));
    }
    fn learner(&mut self, op: LearnerOp) {
        self.outputs.push(Output::Learner(op));
    }
    fn configuration_changed(&mut self, change: ConfigurationChange) {
        self.outputs.push(Output::Configuration(change));
    }
    fn role_changed(&mut self, change: RoleChange) {
        self.outputs.push(Output::Role(change));
    }
    fn reply(&mut self, _: &mut View<'_>, _: ConnectionId, _: i32, _: &Applied<'_>) {}
    fn event(&mut self, _: &[Watcher], _: Zxid, _: EventType, _: &str, _: &AclList) {}
    fn session_opened(&mut self, connection: ConnectionId, session: Arc<SessionCell>) {
        self.sessions.insert(connection, session);
    }
    fn session_refused(&mut self, _: ConnectionId) {}
    fn close(&mut self, connection: ConnectionId) {
        self.sessions.remove(&connection);
    }
    fn session_expired(&mut self, _: &SessionCell) {}
    fn digest_mismatch(&mut self, zxid: Zxid, expected: u64, got: u64) {
        panic!("digest of {zxid}: {got:#x} instead of {expected:#x}");
    }
}

/// A running server.
pub(crate) struct Server {
    fs: Arc<dyn FileSystem>,
    setup: Setup,
    directories: Directories,
    shared: Arc<Shared>,
    replica: Replica,
    journal: Journal,
    store: Option<Arc<DiskStore>>,
    snapshot: Option<SnapshotJob>,
    /// Whether to take a snapshot as soon as the server is serving.
    is_snapshot_wanted: bool,
    waiting: Vec<(Zxid, Bytes)>,
    outputs: Vec<Output>,
    sessions: BTreeMap<ConnectionId, Arc<SessionCell>>,
    connections: u32,
    now: Now,
}

impl Server {
    /// Recovers the database, and takes an initial snapshot if one is needed. Returns the server and the last recovered zxid.
    ///
    /// # Errors
    /// When a real server would refuse to start.
    pub(crate) fn start(fs: Arc<dyn FileSystem>, setup: &Setup, now: Now) -> Result<(Self, Zxid), StorageError> {
        let directories = Directories::open(&fs, Path::new(DATA_DIR), Path::new(setup.log_dir), true)?;
        let (store, start) = setup.restore(&fs, &directories)?;
        let on_disk = store.is_some();
        let RestoredDatabase { tree, sessions, report, .. } = start;
        let shared = Arc::new(Shared::new(tree, 1));
        let replica = replica(fs.as_ref(), setup, &directories, (&shared, &sessions), now)?;
        let journal = setup.journal(&fs, &directories, store.clone(), report.last_zxid);
        let mut server = Self {
            fs,
            setup: setup.clone(),
            directories,
            shared,
            replica,
            journal,
            store,
            snapshot: None,
            is_snapshot_wanted: setup.is_member && report.txn_count > 0 && !on_disk,
            waiting: Vec::new(),
            outputs: Vec::new(),
            sessions: BTreeMap::new(),
            connections: 0,
            now,
        };
        if report.needs_snapshot(setup.is_member || on_disk) {
            server.begin_snapshot()?;
            server.finish_snapshot()?;
            server.flush()?;
        }
        Ok((server, report.last_zxid))
    }

    /// Makes a member lead, in a new epoch. Before that it does not serve.
    ///
    /// # Errors
    /// When the disk fails: the process would stop here.
    pub(crate) fn lead(&mut self, history: &mut History) -> Result<(), StorageError> {
        while self.setup.is_member && !self.replica.is_serving() {
            self.handle(vec![Input::Zab(zab::Input::Tick)], history);
            for output in std::mem::take(&mut self.outputs) {
                let stored = match output {
                    Output::Storage(DiskOp::StoreAcceptedEpoch(epoch)) => {
                        self.journal.store_accepted_epoch(epoch)?;
                        zab::Input::AcceptedEpochStored(epoch)
                    }
                    Output::Storage(DiskOp::StoreCurrentEpoch(AdoptedEpoch { epoch, .. })) => {
                        self.journal.store_current_epoch(epoch)?;
                        zab::Input::CurrentEpochStored(epoch)
                    }
                    _ => continue,
                };
                self.handle(vec![Input::Zab(stored)], history);
            }
        }
        if std::mem::take(&mut self.is_snapshot_wanted) {
            // A failed snapshot is not fatal.
            let _ = self.begin_snapshot().and_then(|()| self.finish_snapshot());
        }
        Ok(())
    }

    /// Steps down and drops all client connections. After the next `lead`, the log continues in the same file with a new epoch.
    ///
    /// # Errors
    /// When the epochs cannot be read.
    pub(crate) fn resign(&mut self) -> Result<(), StorageError> {
        assert!(self.waiting.is_empty(), "a role begins when everything is durable");
        let sessions: Vec<(SessionId, i32)> = self.replica.sessions().iter().collect();
        self.replica = replica(self.fs.as_ref(), &self.setup, &self.directories, (&self.shared, &sessions), self.now)?;
        self.sessions.clear();
        Ok(())
    }

    /// The state that clients can see.
    pub(crate) fn state(&self) -> (Zxid, State) {
        let tree = self.shared.tree.read();
        (tree.last_zxid(), State::of(&tree, self.replica.sessions().iter()))
    }

    /// Advances the clock by `ms`, which may expire sessions.
    pub(crate) fn pass(&mut self, ms: i64, history: &mut History) {
        self.now = Now { wall_ms: self.now.wall_ms + ms, monotonic_ms: self.now.monotonic_ms + ms };
        self.handle(vec![Input::Tick], history);
    }

    /// The simulated time.
    pub(crate) fn now(&self) -> Now {
        self.now
    }

    fn handle(&mut self, inputs: Vec<Input>, history: &mut History) {
        let mut sink = Sink { history, appended: &mut self.waiting, outputs: &mut self.outputs, sessions: &mut self.sessions };
        self.replica.handle(self.now, inputs, &mut sink);
    }

    /// Submits a random input: opening or closing a session, a write, or the removal of a container.
    pub(crate) fn client(&mut self, random: &mut Random, history: &mut History) {
        let connections: Vec<ConnectionId> = self.sessions.keys().copied().collect();
        let input = match random.below(20) {
            _ if connections.is_empty() => self.open(random),
            0 | 1 => self.open(random),
            2 => self.request(random.one_of(&connections), OpCode::CLOSE_SESSION, Vec::new()),
            3 => Input::Reap { path: random.one_of(&["/a", "/b", "/c", "/a/x/1"]).to_owned(), seen: Zxid(i64::MAX) },
            _ => {
                let (op, body) = write(random);
                self.request(random.one_of(&connections), op, body)
            }
        };
        self.handle(vec![input], history);
    }

    fn open(&mut self, random: &mut Random) -> Input {
        self.connections += 1;
        let connection = ConnectionId { slot: self.connections, generation: 0 };
        Input::OpenSession { connection, timeout_ms: random.one_of(&[200, 1000, 5000]), takes_read_only: false }
    }

    fn request(&self, connection: ConnectionId, op: OpCode, body: Vec<u8>) -> Input {
        let identities: Arc<[Identity]> = Arc::new([Identity::new("ip", "10.0.0.1")]);
        let session = Arc::clone(&self.sessions[&connection]);
        Input::Request(Request { connection, session, xid: 1, op, body: body.into(), identities })
    }

    /// Logs all proposed txns. Returns the last zxid that is acknowledged now.
    ///
    /// # Errors
    /// When the disk fails: the process would stop here.
    pub(crate) fn log(&mut self, history: &mut History) -> Result<Option<Zxid>, StorageError> {
        let batch = std::mem::take(&mut self.waiting);
        let Some(written) = self.journal.write(batch.iter().map(|(zxid, payload)| (*zxid, payload)), || 0)? else { return Ok(None) };
        self.handle(vec![Input::Zab(zab::Input::Persisted(written.last))], history);
        if written.is_snapshot_due && self.snapshot.is_none() {
            // A real server only logs a failed snapshot, and keeps running.
            let _ = self.begin_snapshot();
        }
        Ok(Some(written.last))
    }

    /// Logs all proposed txns without committing them, as if no other server had received them.
    pub(crate) fn log_alone(&mut self) -> Result<(), StorageError> {
        let batch = std::mem::take(&mut self.waiting);
        self.journal.write(batch.iter().map(|(zxid, payload)| (*zxid, payload)), || 0).map(drop)
    }

    /// Commits all proposed txns without logging them, as if a quorum of other servers had logged them.
    pub(crate) fn commit_unlogged(&mut self, history: &mut History) {
        if let Some((last, _)) = std::mem::take(&mut self.waiting).pop() {
            self.handle(vec![Input::Zab(zab::Input::Persisted(last))], history);
        }
    }

    /// Flushes a disk store.
    pub(crate) fn flush(&self) -> Result<(), StorageError> {
        self.store.as_ref().map_or(Ok(()), |store| store.flush())
    }

    /// Does the work of the disk store's background threads: retries a refused write, and flushes if a flush is due.
    pub(crate) fn tend_store(&self) -> Result<(), StorageError> {
        self.shared.tree.write().write_layer();
        if self.store.as_ref().is_some_and(|store| store.take_flush_due()) { self.flush() } else { Ok(()) }
    }

    /// Syncs `paddock.synced`, as the log thread does when it is idle.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) fn rest(&mut self) -> Result<(), StorageError> {
        self.journal.sync_mark()
    }

    /// Begins a snapshot, unless one is in progress.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) fn begin_snapshot(&mut self) -> Result<(), StorageError> {
        if self.snapshot.is_none() {
            let mut head = Vec::new();
            let start = self.replica.begin_snapshot(&mut head);
            let (shared, settings) = (Arc::clone(&self.shared), &self.setup.database);
            self.snapshot = Some(SnapshotJob::new(&self.fs, &self.directories, settings, shared, start, head)?);
        }
        Ok(())
    }

    /// Writes one slice of the snapshot in progress, or finishes it.
    ///
    /// # Errors
    /// When the disk fails; the snapshot is dropped.
    pub(crate) fn step_snapshot(&mut self) -> Result<(), StorageError> {
        let Some(mut job) = self.snapshot.take() else { return Ok(()) };
        if job.step()? {
            self.snapshot = Some(job);
        } else if let Some(store) = &self.store {
            while self.shared.tree.read().is_throttled() {
                self.shared.tree.write().write_layer();
            }
            store.finish_snapshot(job)?;
        } else {
            job.finish()?;
        }
        Ok(())
    }

    /// Finishes the snapshot in progress.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) fn finish_snapshot(&mut self) -> Result<(), StorageError> {
        while self.snapshot.is_some() {
            self.step_snapshot()?;
        }
        Ok(())
    }

    /// Purges old files, and returns how many were removed.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) fn purge(&self) -> Result<usize, StorageError> {
        purge(
            self.fs.as_ref(),
            self.directories.snap_dir(),
            self.directories.log_dir(),
            Retention::of_snapshots(3),
            self.directories.files(),
        )
        .map(|removed| removed.len())
    }

    /// Truncates the history as a follower does, aborting any snapshot in progress. Returns false if the truncation is refused. The replica
    /// is not updated, so the server must be restarted afterwards.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) fn truncate(&mut self, to: Zxid) -> Result<bool, StorageError> {
        self.snapshot = None;
        let applied = self.shared.tree.read().last_zxid();
        Ok(!matches!(self.journal.truncate(to, applied)?, Truncated::Refused(_)))
    }

    /// Replaces the history with a leader's snapshot, aborting any snapshot in progress. The server must be restarted afterwards.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) fn install(&mut self, zxid: Zxid, stream: &[u8]) -> Result<(), StorageError> {
        self.snapshot = None;
        // A real follower has accepted the leader's epoch before it receives the snapshot.
        let last = self.shared.tree.read().last_zxid();
        if Epochs::read(self.fs.as_ref(), self.directories.snap_dir(), last)?.accepted < Some(zxid.epoch()) {
            self.journal.store_accepted_epoch(zxid.epoch())?;
        }
        let received = receive(&self.fs, &self.directories, &self.setup, zxid, stream)?;
        assert!(self.journal.install(received, last)?.is_ok(), "the snapshot of a sound server loads");
        Ok(())
    }

    /// Shuts down cleanly.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) fn close(mut self) -> Result<(), StorageError> {
        self.journal.close()?;
        self.flush()
    }
}

/// Receives a leader's snapshot from `stream`.
///
/// # Errors
/// When the disk fails.
pub(crate) fn receive(
    fs: &Arc<dyn FileSystem>,
    directories: &Directories,
    setup: &Setup,
    zxid: Zxid,
    stream: &[u8],
) -> Result<ReceivedSnapshot, StorageError> {
    let mut receiver = SnapshotReceiver::new(Arc::clone(fs), directories.snap_dir(), zxid, setup.database.compression, 1 << 20)?;
    let received = receiver.write(stream).map_err(|error| match error {
        ReceiveError::Storage(error) => error,
        malformed => panic!("{malformed}"),
    })?;
    assert!(received.is_complete && received.consumed == stream.len());
    Ok(receiver.finish().expect("complete"))
}
