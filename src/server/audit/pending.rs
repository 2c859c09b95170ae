//! Tracks each write from request to reply, so that the audit log can record its outcome, or `invoked` if no reply arrives. This state is
//! stored outside the connection, because a client must not escape the audit log by disconnecting right after a request.

use std::collections::{BTreeMap, VecDeque};

use super::Audit;
use super::write::AuditedWrite;
use crate::ids::{ConnectionId, Zxid};
use crate::replica::Input;
use crate::tree::apply::Applied;

/// How long to wait for the replies to a closed connection's writes. A timeout is needed, because the replica may drop them unanswered.
const CLOSED_WAIT_MS: i64 = 30_000;
/// If all unanswered writes together exceed this size, the writes of a closed connection are audited without waiting for their replies.
const BYTES_MAX: usize = 32 << 20;

#[derive(Default)]
struct ConnectionWrites {
    /// The unanswered writes in request order. Replies arrive in the same order.
    writes: VecDeque<AuditedWrite>,
    closed_ms: Option<i64>,
    /// `Some` while the connection waits for a new leader. Holds the writes whose replies are withheld because they may never commit.
    held: Option<Vec<AuditedWrite>>,
}

#[derive(Default)]
pub(super) struct PendingWrites {
    connections: BTreeMap<ConnectionId, ConnectionWrites>,
    bytes: usize,
}

impl Audit {
    /// Remembers the write requests among `inputs` before the replica consumes them.
    #[inline(never)]
    pub(in crate::server) fn begin_turn(&self, inputs: &[Input], now_ms: i64) {
        for input in inputs {
            match input {
                Input::Request(request) => {
                    let write = AuditedWrite::new(request);
                    let mut pending = self.pending.lock();
                    pending.bytes += write.bytes();
                    pending.connections.entry(request.connection).or_default().writes.push_back(write);
                }
                Input::Disconnected { connection, .. } => self.connection_closed(*connection, now_ms),
                Input::Tick => self.abandon_if(&|of| of.closed_ms.is_some_and(|closed_ms| now_ms - closed_ms > CLOSED_WAIT_MS)),
                _ => {}
            }
        }
    }

    /// Records the write with this `xid`. Earlier pending writes of the connection were dropped, and are recorded as `invoked`.
    #[inline(never)]
    pub(in crate::server) fn replied(&self, connection: ConnectionId, xid: i32, applied: &Applied<'_>, zxid: Zxid) {
        let PendingWrites { connections, bytes } = &mut *self.pending.lock();
        let Some(ConnectionWrites { writes, held, .. }) = connections.get_mut(&connection) else { return };
        let Some(last) = writes.iter().position(|write| write.xid == xid) else { return };
        for (index, mut write) in writes.drain(..=last).enumerate() {
            *bytes -= write.bytes();
            if index == last {
                write.replied(applied, zxid);
            }
            match held {
                Some(held) => held.push(write),
                None => write.record(self, true),
            }
        }
        if writes.is_empty() && held.is_none() {
            connections.remove(&connection);
        }
    }

    /// Defers the audit events of a connection while it waits for the next leader.
    pub(in crate::server) fn suspend(&self, connection: ConnectionId) {
        if self.is_on() {
            self.pending.lock().connections.entry(connection).or_default().held.get_or_insert_default();
        }
    }

    /// Records the audit events that were deferred during a leader change, now that the connection's replies are final.
    pub(in crate::server) fn unsuspend(&self, connection: ConnectionId) {
        let connections = &mut self.pending.lock().connections;
        let Some(of) = connections.get_mut(&connection) else { return };
        of.held.take().into_iter().flatten().for_each(|write| write.record(self, true));
        if of.writes.is_empty() {
            connections.remove(&connection);
        }
    }

    /// Starts the timeout for a closed connection's pending writes. They are recorded as `invoked` at once if pending writes use too much
    /// memory, or if their xids do not increase: some replies may now be dropped, so a later reply could be matched to the wrong write.
    pub(in crate::server) fn connection_closed(&self, connection: ConnectionId, now_ms: i64) {
        let PendingWrites { connections, bytes } = &mut *self.pending.lock();
        let Some(of) = connections.get_mut(&connection).filter(|of| of.closed_ms.is_none()) else { return };
        of.closed_ms = Some(now_ms);
        if *bytes > BYTES_MAX || !of.writes.iter().is_sorted_by(|one, next| one.xid < next.xid) {
            self.abandon(of, bytes);
            connections.remove(&connection);
        }
    }

    /// Records all pending writes as `invoked`: no reply will arrive, but the next leader may still commit them.
    pub(in crate::server) fn abandon_writes(&self) {
        self.abandon_if(&|_| true);
    }

    pub(in crate::server) fn abandon_unsuspended_writes(&self) {
        self.abandon_if(&|of| of.held.is_none());
    }

    pub(in crate::server) fn abandon_writes_of(&self, connection: ConnectionId) {
        let PendingWrites { connections, bytes } = &mut *self.pending.lock();
        connections.remove(&connection).into_iter().for_each(|of| self.abandon(&of, bytes));
    }

    fn abandon_if(&self, is_due: &dyn Fn(&ConnectionWrites) -> bool) {
        let PendingWrites { connections, bytes } = &mut *self.pending.lock();
        connections.extract_if(.., |_, of| is_due(of)).for_each(|(_, of)| self.abandon(&of, bytes));
    }

    fn abandon(&self, of: &ConnectionWrites, bytes: &mut usize) {
        of.held.iter().flatten().for_each(|write| write.record(self, false));
        for write in &of.writes {
            *bytes -= write.bytes();
            write.record(self, false);
        }
    }
}
