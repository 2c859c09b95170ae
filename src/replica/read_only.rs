//! Read-only mode: a server that has had no leader for some time serves reads to clients that opt in (docs/protocol/client.md §2.8).
//!
//! The data may be stale, and may include txns that will never be committed. This mode must not log anything: its sessions exist only on
//! this server, and end when a leader is elected.

use super::common::Common;
use super::effects::Effects;
use super::input::{Claim, Now, Request};
use super::replica::Replica;
use super::role::Role;
use super::step::Step;
use crate::ids::{ConnectionId, SessionId};
use crate::proto::error_code::ErrorCode;
use crate::proto::op_code::OpCode;
use crate::proto::password;
use crate::session::SessionTable;
use crate::tree::apply::Applied;

pub(super) struct ReadOnly {
    /// Ids are allocated by the global session table, so that no id is used twice.
    sessions: SessionTable,
}

impl Replica {
    /// When read-only mode begins unless a leader is found first, in monotonic ms. A server that has lost its data never enters the mode,
    /// because clients would conclude that the missing znodes were deleted.
    pub(super) fn read_only_at_ms(&self) -> Option<i64> {
        let Role::Idle { looking_since_ms: Some(since_ms) } = self.role else { return None };
        let delay_ms = self.common.settings.read_only_delay_ms.filter(|_| self.common.zab.has_state() && self.kept.is_empty());
        delay_ms.map(|delay_ms| since_ms + delay_ms)
    }

    pub(super) fn consider_read_only(&mut self, now: Now, effects: &mut impl Effects) {
        if self.read_only_at_ms().is_some_and(|at_ms| now.monotonic_ms >= at_ms) {
            self.role = Role::ReadOnly(ReadOnly { sessions: SessionTable::new(0, now.wall_ms, self.common.settings.tick_time_ms) });
            effects.read_only_began();
        }
    }
}

impl ReadOnly {
    pub(super) fn open_session(
        &mut self,
        connection: ConnectionId,
        timeout_ms: i32,
        common: &mut Common,
        step: &mut Step<'_, impl Effects>,
    ) {
        if !common.is_below_session_limit(self.sessions.len()) {
            return step.effects.close(connection);
        }
        let id = common.sessions.allocate();
        let cell = self.sessions.track(id, timeout_ms, step.now.monotonic_ms);
        self.sessions.bind(id, Some(connection));
        step.effects.session_opened(connection, cell);
    }

    /// Resumes a session that was opened in read-only mode. A global session is not resumed, because this server cannot keep it alive
    /// (`ReadOnlyZooKeeperServer.validateSession`).
    pub(super) fn resume_session(&mut self, claim: &Claim, common: &Common, step: &mut Step<'_, impl Effects>) {
        let connection = claim.connection;
        let id = claim.session;
        // Do not report an unknown session as expired: it may have been opened on another server since this one lost its leader.
        let Some(cell) = self.sessions.get(id).filter(|_| common.sessions.get(id).is_none()).cloned() else {
            return step.effects.close(connection);
        };
        if !password::matches(id, &claim.password) {
            return step.effects.session_refused(connection);
        }
        if let Some(old) = self.sessions.bind(id, Some(connection)).filter(|&old| old != connection) {
            step.effects.close(old);
        }
        self.sessions.resume(id, claim.timeout_ms, step.now.monotonic_ms);
        step.effects.session_opened(connection, cell);
    }

    /// A client may close its session; every other write, and sync, is refused undecoded (`ReadOnlyRequestProcessor`).
    pub(super) fn request(&mut self, request: &Request, step: &mut Step<'_, impl Effects>) {
        let applied = if request.op == OpCode::CLOSE_SESSION {
            self.sessions.remove(request.session.id());
            Applied::Session
        } else {
            Applied::Failed(ErrorCode::NOT_READ_ONLY)
        };
        step.reply(request, &applied);
    }

    /// Unbinds a closed connection from its read-only session. Returns false if the connection had no read-only session.
    pub(super) fn disconnected(&mut self, connection: ConnectionId, session: SessionId) -> bool {
        let is_bound = self.sessions.connection(session) == Some(connection);
        if is_bound {
            self.sessions.bind(session, None);
        }
        is_bound
    }

    pub(super) fn expire_sessions(&mut self, step: &mut Step<'_, impl Effects>) {
        for cell in self.sessions.expired(step.now.monotonic_ms) {
            step.effects.session_expired(&cell);
            if let Some(connection) = self.sessions.remove(cell.id()) {
                step.effects.close(connection);
            }
        }
    }
}
