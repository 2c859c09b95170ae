//! Local sessions: known only to the server that the client is connected to, so that opening, keeping and closing one costs no txn.
//!
//! A local session writes and watches like any other, but may not own ephemerals. Where sessions may be upgraded, the first create of an
//! ephemeral is preceded by a createSession txn, which makes the session global (`QuorumZooKeeperServer`, `UpgradeableSessionTracker`). A
//! leader change ends a local session, unless its connection stays open through the change.

use std::sync::Arc;

use crate::ids::{ConnectionId, SessionId};
use crate::proto::error_code::ErrorCode;
use crate::proto::op_code::OpCode;
use crate::proto::password;
use crate::proto::records::txn as records;
use crate::proto::txn::Body;
use crate::replica::common::Common;
use crate::replica::effects::Effects;
use crate::replica::input::{Claim, Now, Request};
use crate::replica::leader::LeaderTurn;
use crate::replica::leader::propose::RequestId;
use crate::replica::step::{ReplyWithoutTxn, Step};
use crate::request::decode::Write;
use crate::session::{Owner, SessionCell, SessionTable};
use crate::tree::apply::Applied;

/// Whether new sessions are local, that is, known only to the client's server. All servers of an ensemble must use the same setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum LocalSessions {
    /// Every session is global: its creation and its close are replicated as txns.
    #[default]
    Off,
    /// Sessions are local and stay local: they cannot create ephemerals.
    Kept,
    /// Sessions are local until they create an ephemeral.
    Upgraded,
}

pub(in crate::replica) struct LocalSessionTable {
    rule: LocalSessions,
    /// The high byte of the ids of sessions that are opened here.
    server_id: u8,
    /// Ids are allocated by the global session table, so that local and global sessions never share one.
    table: SessionTable,
}

impl LocalSessionTable {
    pub(in crate::replica) fn new(rule: LocalSessions, server_id: u8, tick_time_ms: i64, now: Now) -> Self {
        Self { rule, server_id, table: SessionTable::new(server_id, now.wall_ms, tick_time_ms) }
    }

    pub(in crate::replica) fn are_on(&self) -> bool {
        self.rule != LocalSessions::Off
    }

    pub(in crate::replica) fn table(&self) -> &SessionTable {
        &self.table
    }

    /// Whether the session could be local to another server, judging by the server id in its high byte (`LeaderSessionTracker`).
    pub(in crate::replica) fn may_be_elsewhere(&self, session: SessionId) -> bool {
        self.are_on() && (session.0 >> 56) as u8 != self.server_id
    }

    /// Ends a local session, so that its later requests are refused. Returns false if the session is not local.
    pub(in crate::replica) fn end(&mut self, session: SessionId) -> bool {
        let Some((cell, _)) = self.table.take(session) else { return false };
        cell.set_closing();
        true
    }

    /// Ends the local sessions when the server stops serving, except those whose connection is suspended for the leader change.
    pub(super) fn end_all_but(&mut self, is_kept: impl Fn(SessionId) -> bool) {
        for session in self.table.cells().map(|cell| cell.id()).filter(|&session| !is_kept(session)).collect::<Vec<_>>() {
            self.end(session);
        }
    }

    /// Unbinds a closed connection from its local session. Returns false if the connection had no local session.
    pub(in crate::replica) fn disconnected(&mut self, connection: ConnectionId, session: SessionId) -> bool {
        let is_bound = self.table.connection(session) == Some(connection);
        if is_bound {
            self.table.bind(session, None);
        }
        is_bound
    }
}

/// Translates the leader's rejection of a local session's ephemeral create into EPHEMERALONLOCALSESSION. ZooKeeper does this only for a
/// single create: in a multi, its follower passes on the leader's SESSIONEXPIRED although the session is alive.
pub(in crate::replica) fn refused<'a>(applied: &Applied<'a>) -> Applied<'a> {
    let part = |part: &Applied<'a>| match part {
        Applied::Failed(ErrorCode::SESSION_EXPIRED) => Applied::Failed(ErrorCode::EPHEMERAL_ON_LOCAL_SESSION),
        other => other.clone(),
    };
    match applied {
        Applied::Failed(_) => Applied::Failed(ErrorCode::EPHEMERAL_ON_LOCAL_SESSION),
        Applied::Multi(parts) => Applied::Multi(parts.iter().map(part).collect()),
        other => other.clone(),
    }
}

impl Common {
    pub(in crate::replica) fn open_local(&mut self, connection: ConnectionId, timeout_ms: i32, step: &mut Step<'_, impl Effects>) {
        let id = self.sessions.allocate();
        let local = &mut self.local_sessions.table;
        let cell = std::sync::Arc::new(crate::session::SessionCell::local(id, timeout_ms, step.now.monotonic_ms, step.tree.last_zxid()));
        local.adopt(&cell, None);
        cell.set_owner(Owner::Here);
        local.bind(id, Some(connection));
        step.effects.session_opened(connection, cell);
    }

    /// Performs the steps of resuming a session that need no leader: checks the password, closes the older connection, and resumes the
    /// session if it is local. Returns true if the leader must still validate the session.
    pub(in crate::replica) fn check_claim(&mut self, claim: &Claim, step: &mut Step<'_, impl Effects>) -> bool {
        let &Claim { connection, session: id, timeout_ms, .. } = claim;
        if !password::matches(id, &claim.password) {
            step.effects.session_refused(connection);
            return false;
        }
        let local = self.local_sessions.table.get(id).cloned();
        let sessions = if local.is_some() { &mut self.local_sessions.table } else { &mut self.sessions };
        if let Some(old) = sessions.connection(id).filter(|&old| old != connection) {
            sessions.bind(id, None);
            step.effects.close(old);
        }
        let Some(cell) = local else { return true };
        sessions.resume(id, timeout_ms, step.now.monotonic_ms);
        sessions.bind(id, Some(connection));
        step.effects.session_opened(connection, cell);
        false
    }

    /// Closes the local sessions that have expired. Their earlier requests are still carried out.
    pub(in crate::replica) fn expire_local(&mut self, step: &mut Step<'_, impl Effects>) {
        for cell in self.local_sessions.table.expired(step.now.monotonic_ms) {
            step.effects.session_expired(&cell);
            let connection = self.local_sessions.table.connection(cell.id());
            self.local_sessions.end(cell.id());
            if let Some(connection) = connection {
                step.effects.close(connection);
            }
        }
    }

    /// Whether this server may process the session's requests. With local sessions, the leader cannot tell a closed session from another
    /// server's local session, so this server must drop the remaining requests of a closed session itself (`ZooKeeperServer.touch`).
    pub(in crate::replica) fn is_known_here(&self, session: SessionId) -> bool {
        !self.local_sessions.are_on() || self.sessions.get(session).is_some() || self.local_sessions.table.get(session).is_some()
    }

    pub(in crate::replica) fn may_own_ephemerals(&self, session: SessionId) -> Result<(), ErrorCode> {
        if !self.local_sessions.are_on() || self.sessions.get(session).is_some() {
            Ok(())
        } else if self.local_sessions.table.get(session).is_some() {
            Err(ErrorCode::EPHEMERAL_ON_LOCAL_SESSION)
        } else {
            // The client's server translates this error if the session is local there (`LeaderSessionTracker.checkGlobalSession`).
            Err(ErrorCode::SESSION_EXPIRED)
        }
    }

    pub(in crate::replica) fn is_ephemeral_of_local(&self, session: SessionId, write: &Write<'_>) -> bool {
        self.local_sessions.are_on() && write.creates_ephemeral() && self.local_sessions.table.get(session).is_some()
    }

    /// Moves a local session and its connection to the global table. The caller must then propose or forward the createSession. Returns
    /// `None` if upgrades are disabled or the session limit is reached.
    pub(in crate::replica) fn upgrade(&mut self, session: SessionId, now: Now) -> Option<Arc<SessionCell>> {
        if self.local_sessions.rule != LocalSessions::Upgraded || !self.is_below_session_limit(self.sessions.len()) {
            return None;
        }
        let (cell, connection) = self.local_sessions.table.take(session)?;
        cell.touch(now.monotonic_ms);
        self.sessions.adopt(&cell, connection);
        Some(cell)
    }
}

impl<E> LeaderTurn<'_, '_, E> {
    /// Closes a local session, and answers after the earlier requests of its client. False if the session is not a local one.
    pub(in crate::replica) fn close_local(&mut self, request: &Request) -> bool {
        let is_local = self.common.local_sessions.end(request.session.id());
        if is_local {
            self.reply_in_order(request, ReplyWithoutTxn::Closed);
        }
        is_local
    }

    /// Upgrades a local session by proposing its createSession, if the write creates an ephemeral and upgrades are allowed.
    pub(in crate::replica) fn upgrade_for(&mut self, write: &Write<'_>, session: SessionId) {
        if self.common.is_ephemeral_of_local(session, write)
            && let Some(cell) = self.common.upgrade(session, self.step.now)
        {
            let body = Body::CreateSession(records::CreateSessionTxn { time_out: cell.created_timeout_ms() });
            self.propose(RequestId::of_server(session), OpCode::CREATE_SESSION, &body);
        }
    }
}
