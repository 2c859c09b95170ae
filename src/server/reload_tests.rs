//! Tests that a reloaded server equals one that was started with the same file. The servers are ensemble members without a quorum.

use std::collections::BTreeSet;
use std::fs;
use std::io::Read;
use std::net::TcpStream;

use paddock_test_ports::free_port;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tracing_subscriber::filter::Targets;

use self::Effect::{Audit, Copied, ReadOnUse};
use super::*;
use crate::admin::{FourLetterWords, Word};
use crate::config::{self, reloadable_keys};
use crate::ids::SessionId;
use crate::replica::Restored;
use crate::server::audit::Operator;
use crate::tree::recent_events::RecentEvents;
use crate::tree::stat::OwnerRules;

/// How a key reaches the code that uses it.
#[derive(Clone, Copy, PartialEq)]
enum Effect {
    /// That code reads the key from `CurrentConfig` for each use.
    ReadOnUse,
    /// `Reloader::apply` copies the key into a part of the server, which [`Member::copies`] must show.
    Copied,
    /// The key changes the audit log's files.
    Audit,
}

/// Every reloadable key with its aliases, and a value that differs from [`BASE`] and from the default.
const CASES: &[(&[&str], &str, Effect)] = &[
    (&["minSessionTimeout"], "777", Copied),
    (&["maxSessionTimeout"], "77777", Copied),
    (&["maxClientCnxns"], "7", Copied),
    (&["maxCnxns"], "7", Copied),
    (&["4lw.commands.whitelist"], "ruok", Copied),
    (&["globalOutstandingLimit"], "7", Copied),
    (&["request_throttle_max_requests", "requestThrottleLimit"], "7", Copied),
    (&["largeRequestThreshold"], "7777", Copied),
    (&["largeRequestMaxBytes"], "7777777", Copied),
    (&["paddock.maxTreeBytes"], "7MiB", Copied),
    (&["paddock.limitError"], "compatible", Copied),
    (&["paddock.volumeLimit"], "false", ReadOnUse),
    (&["paddock.maxSessions"], "7", Copied),
    (&["paddock.maxWatches"], "7", Copied),
    (&["paddock.maxWatchBytes"], "7MiB", Copied),
    (&["paddock.maxInputBytes"], "177MiB", Copied),
    (&["paddock.maxRequestBytes"], "77MiB", Copied),
    (&["paddock.maxOutputBytes"], "77MiB", Copied),
    (&["connection_throttle_tokens", "connectionMaxTokens"], "7", Copied),
    (&["connection_throttle_fill_time", "connectionTokenFillTime"], "7", Copied),
    (&["connection_throttle_fill_count", "connectionTokenFillCount"], "7", Copied),
    (&["connection_throttle_freeze_time", "connectionFreezeTime"], "7", Copied),
    (&["connection_throttle_drop_increase", "connectionDropIncrease"], "0.7", Copied),
    (&["connection_throttle_drop_decrease", "connectionDropDecrease"], "0.7", Copied),
    (&["connection_throttle_decrease_ratio", "connectionDecreaseRatio"], "0.7", Copied),
    (&["connection_throttle_weight_enabled"], "false", Copied),
    (&["connection_throttle_global_session_weight"], "7", Copied),
    (&["connection_throttle_local_session_weight"], "2", Copied),
    (&["connection_throttle_renew_session_weight"], "7", Copied),
    (&["enforceQuota"], "true", Copied),
    (&["paddock.fairShares"], "false", Copied),
    (&["paddock.tenant.NAME.match"], "/other", Copied),
    (&["paddock.tenant.NAME.rate"], "7", Copied),
    (&["paddock.tenant.NAME.maxWatches"], "7", Copied),
    (&["initLimit"], "7777", Copied),
    (&["syncLimit"], "7777", Copied),
    (&["connectToLearnerMasterLimit"], "7", Copied),
    (&["paddock.leaderPriority"], "7", Copied),
    (&["paddock.leaderPlacement"], "false", Copied),
    (&["paddock.drainTimeMs"], "7", ReadOnUse),
    (&["leader.maxConcurrentSnapSyncs"], "7", Copied),
    (&["leader.maxConcurrentDiffSyncs"], "7", Copied),
    (&["observer.election.DelayMs"], "7", Copied),
    (&["observer.reconnectDelayMs"], "7", Copied),
    (&["observerMaster.sizeLimit"], "7777", Copied),
    (&["paddock.admin.identities"], "sasl:ops", ReadOnUse),
    (&["paddock.logLevel"], "error", Copied),
    (&["audit.enable"], "false", Audit),
    (&["paddock.audit.file"], "DATA_DIR/other_audit.log", Audit),
    (&["paddock.audit.format"], "json", Audit),
    (&["paddock.audit.maxFileBytes"], "0", Audit),
    (&["paddock.audit.maxBackups"], "1", Audit),
];

/// Turns on the features without which some keys have no effect. A later line with the same key takes precedence.
const BASE: &str = "\
dataDir=DATA_DIR
tickTime=100
initLimit=6000
syncLimit=3000
forceSync=no
preAllocSize=64
localSessionsEnabled=true
paddock.watchReplayBytes=1MiB
connection_throttle_tokens=100
connection_throttle_freeze_time=100
connection_throttle_weight_enabled=true
paddock.tenant.app.match=/app
paddock.audit.maxFileBytes=4KiB
paddock.audit.maxBackups=2
";

/// Held by each test, because all servers of a process share one log filter.
static LOG_FILTER: Mutex<()> = Mutex::new(());

/// A started server without client and HTTP ports.
struct Member {
    server: Option<Server>,
    reloader: Arc<Reloader>,
    election_port: u16,
    /// The configuration without the lines that a test varies.
    base: String,
    dir: TempDir,
}

impl Member {
    fn start(runtime: &Runtime, lines: &str) -> Self {
        let _runtime = runtime.enter();
        let dir = tempfile::tempdir().expect("a directory");
        let election_port = free_port();
        // Only the election port of this server is opened, so all servers can name the same other ports.
        static PORTS: OnceLock<[u16; 3]> = OnceLock::new();
        let [own, other, other_election] = PORTS.get_or_init(|| std::array::from_fn(|_| free_port()));
        let base = format!("{BASE}server.1=127.0.0.1:{own}:{election_port}\nserver.2=127.0.0.1:{other}:{other_election}\n");
        fs::write(dir.path().join("myid"), "1").expect("writable");
        let (file, running) = write_config(&dir, &base, lines);
        let config = running.config.clone();
        let started = Instant::now();
        let credentials = Credentials::load(&config).expect("there are none");
        let data = Data::open(&config, Repairs::new(&config, None)).expect("an empty directory");
        let recovered = recover(&data, &config, started).expect("an empty database");
        let server = assemble(data, recovered, &config, runtime.handle(), started).expect("a server");
        let reloader = configure(&server, &credentials, &config, Source { running, file: Some(file) }).expect("a valid configuration");
        let ensemble = server.node.ensemble.as_ref().expect("a member");
        let snapshots = server.received_snapshots.clone().expect("a member");
        let port = join::open_election_port(&config, runtime.handle()).expect("a member");
        runtime.block_on(join::join(&server.node, (ensemble, port), &config, snapshots, None, None, None)).expect("a free port");
        Self { server: Some(server), reloader, election_port, base, dir }
    }

    fn reload(&self, lines: &str) {
        let (_, written) = write_config(&self.dir, &self.base, lines);
        let report = self.reloader.reload(Operator::Signal);
        assert_eq!((report.errors, report.changes.needs_restart), (vec![], vec![]), "{lines}");
        for current in [&self.reloader.node.config, &self.reloader.context.config] {
            assert_eq!(*current.get(), written.config, "{lines}");
        }
    }

    /// Describes what each part of the server has copied or derived from the configuration.
    fn copies(&self) -> Vec<String> {
        let Reloader { node, context, words, .. } = &*self.reloader;
        let replica = node.view_replica(Replica::applied_settings);
        let peers = node.peers().expect("it has joined").applied_settings();
        let tenants = node.stats.tenants.applied_settings(b"/app");
        let words = Vec::from_iter(Word::ALL.iter().filter(|&&word| words.allows(word)));
        let tree = node.shared.tree.read();
        let watches = node.shared.watches.lock();
        let replay = tree.recent_events().map(RecentEvents::limits);
        let watches = format!("{:?}", (watches.limits(), watches.limit_error, replay));
        vec![replica, peers, tenants, watches, format!("{words:?}"), format!("{:?}", context.limits)]
    }

    /// Records enough audit events to fill all backups. Returns the names of the files that contain them, each with whether it is JSON.
    fn audit_files(self) -> BTreeSet<(String, bool)> {
        let audit = &self.reloader.node.audit;
        (0..500).for_each(|_| audit.operation("filler", Operator::Signal, "", true));
        audit.server_stopped();
        let files = fs::read_dir(self.dir.path()).expect("readable").map(|entry| entry.expect("readable"));
        let texts = files.filter_map(|file| Some((file.file_name().into_string().ok()?, fs::read_to_string(file.path()).ok()?)));
        let logs = texts.filter(|(_, text)| text.contains("filler") || text.contains("serverStop"));
        logs.map(|(name, text)| (name, text.starts_with('{'))).collect()
    }

    fn replay_window_ms(&self) -> i64 {
        self.reloader.node.shared.tree.read().recent_events().expect("replay is on").limits().age_ms_max
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        join::leave(&self.reloader.node);
        self.server.take().into_iter().for_each(Server::stop);
    }
}

fn write_config(dir: &TempDir, base: &str, lines: &str) -> (PathBuf, Loaded) {
    let file = dir.path().join("zoo.cfg");
    fs::write(&file, format!("{base}{lines}\n").replace("DATA_DIR", &dir.path().to_string_lossy())).expect("writable");
    let loaded = config::load(&file, &config::environment()).unwrap_or_else(|error| panic!("{lines}: {error}"));
    (file, loaded)
}

fn cases() -> impl Iterator<Item = (String, Effect)> {
    CASES.iter().map(|(names, value, effect)| (format!("{}={value}", names[0].replace("NAME", "app")), *effect))
}

#[test]
fn every_reloadable_key_has_a_case() {
    let covered = BTreeSet::from_iter(CASES.iter().flat_map(|(names, ..)| *names).copied());
    let reloadable = BTreeSet::from_iter(reloadable_keys());
    let unmatched = Vec::from_iter(reloadable.symmetric_difference(&covered));
    assert!(unmatched.is_empty(), "CASES needs one row for each reloadable key, and no other: {unmatched:?}");
}

#[test]
fn a_reload_equals_a_fresh_start() {
    let _alone = LOG_FILTER.lock();
    // A stopped server keeps a few descriptors until the process ends.
    open_files::raise_limit();
    let runtime = Runtime::new().expect("threads");
    let _runtime = runtime.enter();
    let filter = crate::server::reloadable(Targets::new());
    let state = |member: &Member| [member.copies(), vec![format!("{:?}", filter.handle().clone_current())]].concat();
    let running = Member::start(&runtime, "");
    let base = state(&running);
    let base_config = running.reloader.node.config.get();
    for (line, effect) in cases().filter(|(_, effect)| *effect != Audit) {
        running.reload(&line);
        assert!(running.reloader.node.config.get() != base_config, "{line} changes no setting");
        let reloaded = state(&running);
        running.reload("");
        assert_eq!(state(&running), base, "after removing {line}");
        let fresh = state(&Member::start(&runtime, &line));
        reloaded.iter().zip(&fresh).for_each(|(reloaded, fresh)| assert_eq!(reloaded, fresh, "{line}: reloaded, and started"));
        assert_eq!(fresh != base, effect == Copied, "{line}: whether Member::copies shows a copy of the key");
    }
}

#[test]
fn a_reloaded_audit_log_equals_a_fresh_one() {
    let _alone = LOG_FILTER.lock();
    let runtime = Runtime::new().expect("threads");
    let _runtime = runtime.enter();
    let base = Member::start(&runtime, "audit.enable=true").audit_files();
    for (line, _) in cases().filter(|(_, effect)| *effect == Audit) {
        let lines = format!("audit.enable=true\n{line}");
        let running = Member::start(&runtime, "audit.enable=true");
        running.reload(&lines);
        let fresh = Member::start(&runtime, &lines).audit_files();
        assert_eq!(running.audit_files(), fresh, "{line}");
        assert_ne!(fresh, base, "{line}");
    }
}

#[test]
fn the_replay_window_covers_a_replaced_tree_and_older_sessions() {
    let _alone = LOG_FILTER.lock();
    let runtime = Runtime::new().expect("threads");
    let _runtime = runtime.enter();
    let member = Member::start(&runtime, "maxSessionTimeout=1000");
    member.reload("maxSessionTimeout=30000");
    let at_startup = member.server.as_ref().expect("it runs").data.settings.watch_replay;
    let (tree, _) = Restored::new(1, OwnerRules::default(), true).keeping_events(at_startup).finish();
    member.reloader.node.reload((tree, vec![(SessionId(7), 20_000)]));
    assert_eq!(member.replay_window_ms(), 60_000);
    member.reload("maxSessionTimeout=1000");
    assert_eq!(member.replay_window_ms(), 40_000, "the session keeps its timeout");
}

#[test]
fn the_election_handshake_follows_a_reloaded_sync_limit() {
    let _alone = LOG_FILTER.lock();
    let runtime = Runtime::new().expect("threads");
    let _runtime = runtime.enter();
    let member = Member::start(&runtime, "");
    member.reload("syncLimit=1");
    let mut silent = TcpStream::connect(("127.0.0.1", member.election_port)).expect("it listens");
    silent.set_read_timeout(Some(Duration::from_secs(30))).expect("an option");
    assert_eq!(silent.read(&mut [0]).map_err(|error| error.kind()), Ok(0), "the limit at startup was 300 s");
}
