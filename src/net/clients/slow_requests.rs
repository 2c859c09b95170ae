//! Permit for slow requests: one connection at a time executes one, so that the other threads stay free for quick requests.
//!
//! Tenants take turns, and the connections of each get the permit in the order in which they asked.
//! The first in the queue is woken when the permit is free.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;

use super::context::Context;
use super::tenants::Tenant;
use crate::ids::ConnectionId;

/// Time for which a free permit is kept for the first in the queue, ms. That connection may be unable to go on, for a full socket.
const RESERVED_MS: i64 = 20;

/// A connection's place in the queue: a round, in which each tenant has one request, and a serial number.
pub(super) type Ticket = (u64, u64);

#[derive(Default)]
struct PermitQueue {
    is_taken: bool,
    waiting: BTreeMap<Ticket, ConnectionId>,
    tickets_issued: u64,
    /// The round of the last request that got the permit.
    round: u64,
    /// Since when the free permit is kept for the first in the queue.
    reserved_ms: i64,
}

impl PermitQueue {
    /// A place in the next round, or in the one behind `round` if that is later.
    fn issue(&mut self, round: u64) -> Ticket {
        self.tickets_issued += 1;
        (round.max(self.round) + 1, self.tickets_issued)
    }
}

/// The permit, and the connections that wait for it.
#[derive(Default)]
pub(super) struct SlowRequests(Mutex<PermitQueue>);

/// The right to execute a slow request. It must not be dropped while the state of a connection is locked.
pub(super) struct SlowPermit<'a>(&'a Context);

impl Context {
    /// A place behind the other connections of a tenant.
    pub(super) fn slow_ticket(&self, tenant: &Tenant) -> Ticket {
        let mut queue = self.slow_requests.0.lock();
        let ticket = queue.issue(tenant.slow_round.load(Relaxed));
        tenant.slow_round.store(ticket.0, Relaxed);
        ticket
    }

    /// Takes the permit if it is this connection's turn. If not, the connection keeps `ticket`, and asks again when it is woken or after a pause.
    pub(super) fn begin_slow_request(&self, id: ConnectionId, ticket: &mut Option<Ticket>, now_ms: i64) -> Option<SlowPermit<'_>> {
        let mut queue = self.slow_requests.0.lock();
        let own = *ticket.get_or_insert_with(|| queue.issue(0));
        queue.waiting.insert(own, id);
        if queue.is_taken {
            return None;
        }
        let is_first = |queue: &PermitQueue| queue.waiting.keys().next() == Some(&own);
        if !is_first(&queue) && now_ms - queue.reserved_ms > RESERVED_MS {
            queue.waiting.pop_first();
            queue.reserved_ms = now_ms;
        }
        if !is_first(&queue) {
            return None;
        }
        queue.waiting.remove(&own);
        (queue.is_taken, queue.round) = (true, queue.round.max(own.0));
        *ticket = None;
        Some(SlowPermit(self))
    }

    /// A connection that has ended leaves the queue.
    pub(super) fn return_ticket(&self, ticket: Ticket) {
        self.slow_requests.0.lock().waiting.remove(&ticket);
    }
}

impl Drop for SlowPermit<'_> {
    fn drop(&mut self) {
        let context = self.0;
        let mut queue = context.slow_requests.0.lock();
        queue.is_taken = false;
        queue.reserved_ms = context.now_ms();
        let next = queue.waiting.values().next().copied();
        drop(queue);
        if let Some(connection) = next.and_then(|id| context.table.get(id)) {
            connection.wake.notify_one();
        }
    }
}
