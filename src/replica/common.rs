//! The replica state that survives role changes: the Zab state machine, the session tables and the settings. It is separate from `Role` so
//! that code can borrow both at once.

use super::clients::local_sessions::LocalSessionTable;
use super::configuration;
use super::input::{Now, Request};
use super::replica::ReplicaSettings;
use super::session_packets::{Forwarded, LastClient};
use crate::findings::{self, Code};
use crate::ids::{ConnectionId, SessionId, Zxid};
use crate::session::SessionTable;
use crate::tree::data_tree::DataTree;
use crate::zab::{self, AuthInfo, Output, SessionPacket, SyncId, Zab};

pub(super) struct Common {
    pub(super) settings: ReplicaSettings,
    pub(super) zab: Zab,
    /// Zab outputs that have not been processed yet.
    pub(super) outputs: Vec<Output>,
    /// The global sessions, which are replicated to every server.
    pub(super) sessions: SessionTable,
    pub(super) local_sessions: LocalSessionTable,
    /// The estimated memory of the session closes that this server proposes at a time while it leads.
    pub(super) close_batch_bytes: usize,
    pub(super) last_client: LastClient,
    /// The id of the latest sync. Ids are never reused, so a late confirmation cannot match a newer sync.
    last_sync: SyncId,
    /// The paths of the writes that exceeded a quota in the current batch of inputs.
    pub(super) over_quota: Vec<String>,
    /// The latest txn after which the tree's digest differed from the leader's. `None` once the digests match again.
    pub(super) mismatch_since: Option<Zxid>,
    /// Whether clients have ever changed the tree.
    pub(super) has_data: bool,
}

impl Common {
    pub(super) fn new(settings: ReplicaSettings, zab: Zab, outputs: Vec<Output>, sessions: &[(SessionId, i32)], now: Now) -> Self {
        let mut table = SessionTable::new(settings.server_id, now.wall_ms, settings.tick_time_ms);
        table.reload(sessions, now.monotonic_ms);
        Self {
            zab,
            outputs,
            sessions: table,
            local_sessions: LocalSessionTable::new(settings.local_sessions, settings.server_id, settings.tick_time_ms, now),
            close_batch_bytes: super::leader::closes::BATCH_BYTES,
            last_client: LastClient::default(),
            last_sync: SyncId(0),
            over_quota: Vec::new(),
            mismatch_since: None,
            has_data: false,
            settings,
        }
    }

    pub(super) fn handle_zab(&mut self, input: zab::Input, now: Now) {
        self.zab.handle(input, now.monotonic_ms, &mut self.outputs);
    }

    pub(super) fn tell_leader(&mut self, packet: SessionPacket, now: Now) {
        self.handle_zab(zab::Input::ToLeader(packet), now);
    }

    /// Sends the leader a request that this server generated, and that therefore carries no client identities.
    pub(super) fn forward(&mut self, request: &Forwarded, now: Now) {
        self.tell_leader(request.packet(AuthInfo::none()), now);
    }

    pub(super) fn next_sync(&mut self) -> SyncId {
        self.last_sync.0 += 1;
        self.last_sync
    }

    /// Whether the global and local sessions together are below `paddock.maxSessions`. Logs a warning if not.
    pub(super) fn has_capacity_for_session(&self) -> bool {
        self.is_below_session_limit(self.sessions.len() + self.local_sessions.table().len())
    }

    pub(super) fn is_below_session_limit(&self, sessions: usize) -> bool {
        let limit = self.settings.sessions_max;
        if sessions >= limit {
            findings::count(
                Code::ConnectionLimit,
                &format!("a new session is refused: {sessions} exist, and paddock.maxSessions is {limit}"),
            );
        }
        sessions < limit
    }

    pub(super) fn connection_of(&self, session: SessionId) -> Option<ConnectionId> {
        self.sessions.connection(session).or_else(|| self.local_sessions.table().connection(session))
    }

    /// Whether the request's client has resumed its session on another connection, or is about to. The request must then be dropped, so
    /// that it cannot execute after the requests from the new connection.
    pub(super) fn is_superseded(&self, request: &Request) -> bool {
        let id = request.session.id();
        let connection = request.connection;
        self.sessions.has_left(id, connection) || self.local_sessions.table().has_left(id, connection)
    }

    /// Writes the committed configuration to `/zookeeper/config`. With `reconfigEnabled`, a newer version in the znode is kept. An equal
    /// version is replaced if an operator has edited the dynamic configuration file.
    pub(super) fn put_config(&self, tree: &mut DataTree, now: Now) {
        let config = self.zab.membership().committed();
        let is_known = || configuration::of_tree(tree).is_some_and(|known| known.version > config.version || known.text == config.text);
        let is_due = !self.settings.rules.reconfig_enabled || !is_known();
        if is_due && !config.text.is_empty() {
            tree.put_config(&config.text, Zxid(config.version), now.wall_ms);
        }
    }
}
