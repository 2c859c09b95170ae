//! State and settings that all client connections share.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use paddock_event_loop::EventLoop;
use paddock_sasl::ClientLogin;
use parking_lot::RwLockReadGuard;

use super::connection::state_lock::assert_not_locked;
use super::connection_throttle::{ConnectionThrottle, ThrottleSettings};
use super::limits::Limits;
use super::memory_use::{LargeRequests, MemoryUse};
use super::read_ahead_waiters::ReadAheadWaiters;
use super::slow_requests::SlowRequests;
use super::stats::ServerStats;
use super::table::ConnectionTable;
use super::tenants::lanes::LANE_COUNT;
use super::threads;
use super::word_queue::WordQueue;
use crate::admin::FourLetterWords;
use crate::config::CurrentConfig;
use crate::ids::{ConnectionId, SessionId, Zxid};
use crate::net::fetcher::Fetcher;
use crate::net::uptime::Uptime;
use crate::proto::limits::MULTI_READ_REPLY_BYTES_MAX;
use crate::proto::op_code::OpCode;
use crate::replica::{Input, Shared};
use crate::request::auth::AuthRules;
use crate::request::read::MultiReadLimits;
use crate::tree::acl::Identity;
use crate::tree::data_tree::DataTree;

/// The interface from client connections to the replica and the server. A connection's inputs are processed in submission order.
pub trait Inbox: Send + Sync {
    /// Submits a batch of inputs. The replica may run immediately on the calling thread, so the caller must hold no lock.
    fn submit(&self, inputs: Vec<Input>);

    /// Queues inputs without necessarily running the replica. The caller must call [`Self::submit`] soon afterwards.
    fn enqueue(&self, inputs: Vec<Input>) {
        self.submit(inputs);
    }

    /// Whether this server may answer reads at `now_ms`. After a process pause, for example, the ensemble may have moved on without it. If
    /// the tree may be stale, this call triggers a check that may close connections, so the caller must hold no lock.
    fn is_current(&self, now_ms: i64) -> bool;

    /// A client has failed to authenticate. The caller may hold any lock.
    fn login_failed(&self, _ip: IpAddr, _session: Option<SessionId>, _scheme: &str, _user: Option<&str>, _reason: &str) {}

    /// Reports a connection's first write with these identities. The request is identified by session and xid. The caller may hold any
    /// lock.
    fn first_write(&self, _request: (SessionId, i32), _address: SocketAddr, _identities: &[Identity], _rules: &AuthRules) {}

    /// Whether an election is in progress and expected to finish soon. New handshakes wait for it instead of being rejected.
    fn awaits_leader(&self, now_ms: i64) -> bool;

    /// Returns the zxid with counter 0 of the epoch in which this server serves, or zero if there is none. The server has all txns
    /// committed before it.
    fn epoch_began(&self) -> Zxid;

    /// Whether a txn that this server has not applied could already be committed on other servers. Used only for findings.
    fn could_lag_behind(&self, _zxid: Zxid) -> bool {
        true
    }
}

/// Settings of client connections.
#[derive(Clone, Debug)]
pub struct NetSettings {
    /// Largest frame, `jute.maxbuffer`, bytes.
    pub frame_bytes_max: usize,
    /// Smallest session timeout, ms.
    pub session_timeout_ms_min: i32,
    /// Largest session timeout, ms.
    pub session_timeout_ms_max: i32,
    /// Connections per client address; 0 is no limit.
    pub connections_per_address_max: usize,
    /// Connections in total; 0 is no limit.
    pub connections_max: usize,
    /// File descriptors from this number up are reserved for data files and connections to other servers. A client connection that gets one
    /// is closed.
    pub own_descriptors_from: i32,
    /// How long a new connection may take to establish a session.
    pub sessionless_timeout_ms: u64,
    /// `globalOutstandingLimit`: while the server has more pending writes than this, connections that have a pending write are not read.
    pub outstanding_max: usize,
    /// Requests above this size count as large. A negative value disables the large request limit.
    pub large_request_bytes: i64,
    /// Maximum total size of the large requests in progress. A connection whose request would exceed it is closed.
    pub large_request_bytes_max: usize,
    /// Whether keep-alive is set on sockets.
    pub keep_alive: bool,
    /// Authentication schemes of which a client must use one, if any.
    pub enforced_schemes: Option<Vec<String>>,
    /// The rules for authenticating clients.
    pub auth: AuthRules,
    /// Whether ACL checks are disabled (`skipACL`).
    pub skip_acl: bool,
    /// A connection that has sent no handshake is closed once this many newer connections have been accepted.
    pub sockets_before_handshake_max: usize,
    /// Server-wide limit on the memory for incomplete frames. Above it, further large frames wait.
    pub input_bytes_max: usize,
    /// Server-wide limit on the memory for pending requests. Above it, each connection may have only a small amount pending.
    pub request_bytes_max: usize,
    /// Server-wide limit on the memory for unsent replies. Large replies wait for space, and above the limit the connection with the most
    /// unsent data is closed.
    pub output_bytes_max: usize,
    /// The rate limit on session handshakes, if one is configured.
    pub connection_throttle: Option<ThrottleSettings>,
}

/// State and settings that all client connections share.
pub struct Context {
    /// The tree and the watches.
    pub(crate) shared: Arc<Shared>,
    /// The replica's inbox.
    pub(crate) inbox: Arc<dyn Inbox>,
    /// Answers to four-letter words.
    pub(crate) words: Arc<dyn FourLetterWords>,
    /// All connections.
    pub(crate) table: Arc<ConnectionTable>,
    /// Counters.
    pub(crate) stats: Arc<ServerStats>,
    /// The settings as of startup.
    pub(crate) settings: NetSettings,
    /// The current values of the settings that a configuration reload can change.
    pub(crate) limits: Limits,
    /// The server's configuration, for keys that [`NetSettings`] has no field for. Reading it takes a lock that all connections share.
    pub(crate) config: CurrentConfig,
    /// The monotonic clock.
    pub(crate) clock: Uptime,
    /// Loads znodes from the disk store. `None` with the memory store.
    pub(crate) fetcher: Option<Arc<Fetcher>>,
    pub(super) throttle: parking_lot::Mutex<ConnectionThrottle>,
    pub(super) large: LargeRequests,
    /// The memory reserved for large frames that are being received.
    pub(super) frames: MemoryUse,
    /// The memory of requests that were read ahead. It is part of the input memory.
    pub(super) backlogs: MemoryUse,
    pub(super) read_ahead_waiters: parking_lot::Mutex<ReadAheadWaiters>,
    /// The earliest time for the next search for stalled connections on behalf of a request.
    pub(super) stall_search_ms: parking_lot::Mutex<i64>,
    /// When a silent client last counted toward the finding `session-expired`.
    pub(super) last_expiry_ms: AtomicI64,
    /// The largest reply to a multiRead, bytes.
    pub(super) reply_bytes_max: usize,
    pub(super) sasl: Option<Arc<ClientLogin>>,
    /// The queue that lets only one connection at a time run an expensive read.
    pub(super) slow_requests: SlowRequests,
    /// Slow four-letter words, indexed by `Word::queue_index`.
    pub(super) word_queues: [WordQueue; 3],
    pub(super) lanes: [parking_lot::Mutex<Option<Arc<EventLoop>>>; LANE_COUNT],
    /// The most recently accepted connections, oldest first. A connection that drops off this list before sending a handshake is closed.
    newest: parking_lot::Mutex<VecDeque<ConnectionId>>,
}

impl Context {
    /// Creates a context without SASL or a disk store fetcher.
    #[must_use]
    pub fn new(
        shared: Arc<Shared>,
        inbox: Arc<dyn Inbox>,
        words: Arc<dyn FourLetterWords>,
        table: Arc<ConnectionTable>,
        stats: Arc<ServerStats>,
        settings: NetSettings,
        clock: Uptime,
    ) -> Self {
        let limits = Limits::new(&settings);
        Self {
            shared,
            inbox,
            words,
            table,
            stats,
            limits,
            config: CurrentConfig::default(),
            reply_bytes_max: MULTI_READ_REPLY_BYTES_MAX,
            sasl: None,
            fetcher: None,
            settings,
            clock,
            throttle: parking_lot::Mutex::default(),
            large: LargeRequests::default(),
            frames: MemoryUse::default(),
            backlogs: MemoryUse::default(),
            read_ahead_waiters: parking_lot::Mutex::default(),
            stall_search_ms: i64::MIN.into(),
            last_expiry_ms: i64::MIN.into(),
            slow_requests: SlowRequests::default(),
            word_queues: Default::default(),
            lanes: Default::default(),
            newest: parking_lot::Mutex::default(),
        }
    }

    /// Sets the maximum size of a multiRead reply. The memory limit for replies streamed from disk is derived from this value too.
    #[must_use]
    pub(crate) fn with_reply_bytes_max(self, reply_bytes_max: usize) -> Self {
        Self { reply_bytes_max, ..self }
    }

    /// Shares the server's configuration, in place of the defaults.
    #[must_use]
    pub(crate) fn with_config(self, config: CurrentConfig) -> Self {
        Self { config, ..self }
    }

    /// Sets the fetcher, which lets requests wait for disk store reads without holding the tree lock.
    #[must_use]
    pub(crate) fn with_fetcher(self, fetcher: Option<Arc<Fetcher>>) -> Self {
        Self { fetcher, ..self }
    }

    /// Other reads get no limits, so that they do not take the configuration's lock.
    pub(super) fn multi_read_limits(&self, op: OpCode) -> MultiReadLimits {
        if op != OpCode::MULTI_READ {
            return MultiReadLimits::default();
        }
        let config = self.config.get();
        MultiReadLimits { ops_max: config.limits.multi_read_ops_max, found_bytes_max: config.limits.multi_read_bytes_max }
    }

    /// Submits inputs to the replica. The replica may call back into connections on this thread, so no connection state may be locked.
    pub(super) fn submit(&self, inputs: Vec<Input>) {
        assert_not_locked();
        threads::submit(&*self.inbox, inputs);
    }

    /// Locks the tree for reading.
    pub(super) fn tree(&self) -> RwLockReadGuard<'_, DataTree> {
        assert_not_locked();
        self.shared.tree.read()
    }

    /// Time of the monotonic clock, ms.
    #[must_use]
    pub(crate) fn now_ms(&self) -> i64 {
        self.clock.now_ms()
    }

    /// Whether the connection throttle lets a handshake pass.
    pub(super) fn admits_session(&self, is_new: bool) -> bool {
        let Some(settings) = &self.limits.admission().connection_throttle else { return true };
        let weight = if is_new { settings.new_session_weight } else { settings.renew_session_weight };
        let mut throttle = self.throttle.lock();
        let metrics = &self.stats.metrics;
        let is_admitted = throttle.take(settings, weight, self.now_ms(), fastrand::f64());
        metrics.summaries.connection_token_deficit.record(throttle.missing);
        *metrics.gauges.connection_drop_probability.lock() = throttle.drop_probability;
        is_admitted
    }

    /// Records a new connection, and closes the one accepted `sockets_before_handshake_max` connections earlier if it still has not sent a
    /// handshake. Real clients send one within milliseconds, so this keeps idle sockets from locking them out.
    pub(super) fn accepted(&self, id: ConnectionId) {
        let mut newest = self.newest.lock();
        newest.push_back(id);
        if newest.len() <= self.settings.sockets_before_handshake_max {
            return;
        }
        let oldest = newest.pop_front().and_then(|oldest| self.table.get(oldest));
        drop(newest);
        if let Some(connection) = oldest.filter(|connection| connection.close_before_handshake()) {
            self.stats.count_sessionless_expired();
            tracing::debug!(address = %connection.address(), "no handshake while many other connections were accepted: closing");
        }
    }

    /// Whether pending requests exceed their memory limit. They may use only 1/32 of the memory available to clients, because each write is
    /// copied several times, and on the leader once more for each member.
    pub(super) fn are_requests_exceeded(&self) -> bool {
        self.stats.requests.bytes() > self.limits.request_bytes_max.get().min(self.stats.budget.capacity() / 32)
    }
}
