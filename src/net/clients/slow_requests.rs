//! The permit for slow requests. Only one connection at a time may run an expensive read, so that other threads stay free for cheap
//! requests.
//!
//! The permit goes to tenants in round-robin order, and to each tenant's connections in FIFO order. Releasing it wakes the next connection.
//! Waiting connections do not poll, so a connection that starts to wait for anything else must call [`Context::return_ticket`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;

use super::connection::wake::TaskWaker;
use super::context::Context;
use super::tenants::Tenant;

/// A position in the queue for expensive reads: a round-robin round and a serial number. Each tenant gets one request per round.
pub(super) type Ticket = (u64, u64);

#[derive(Default)]
struct PermitQueue {
    is_taken: bool,
    waiting: BTreeMap<Ticket, Arc<TaskWaker>>,
    tickets_issued: u64,
    /// The round of the last request that got the permit.
    round: u64,
}

impl PermitQueue {
    /// Returns a new queue position. Its round-robin round follows both the round being served and `round`.
    fn issue(&mut self, round: u64) -> Ticket {
        self.tickets_issued += 1;
        (round.max(self.round) + 1, self.tickets_issued)
    }

    fn wake_next(&self) {
        if let Some(waker) = self.waiting.values().next().filter(|_| !self.is_taken) {
            waker.notify_one();
        }
    }
}

/// Lets one connection at a time run an expensive read, and queues the other connections.
#[derive(Default)]
pub(super) struct SlowRequests(Mutex<PermitQueue>);

/// The right to execute a slow request.
pub(super) struct SlowPermit<'a>(&'a Context);

impl Context {
    /// Returns a queue position for an expensive read. Each read of `tenant` goes into a later round, so that tenants are served
    /// round-robin.
    pub(super) fn slow_ticket(&self, tenant: &Tenant) -> Ticket {
        let mut queue = self.slow_requests.0.lock();
        let ticket = queue.issue(tenant.slow_round.load(Relaxed));
        tenant.slow_round.store(ticket.0, Relaxed);
        ticket
    }

    /// Acquires the exclusive right to run an expensive read, if no such read is running and this connection is next. Otherwise returns
    /// `None` and leaves the queue position in `ticket`; `waker` is notified when the connection is next.
    pub(super) fn begin_slow_request(&self, waker: &Arc<TaskWaker>, ticket: &mut Option<Ticket>) -> Option<SlowPermit<'_>> {
        let mut queue = self.slow_requests.0.lock();
        let own = *ticket.get_or_insert_with(|| queue.issue(0));
        if queue.is_taken || queue.waiting.keys().next().is_some_and(|first| *first < own) {
            queue.waiting.insert(own, Arc::clone(waker));
            return None;
        }
        queue.waiting.remove(&own);
        queue.is_taken = true;
        queue.round = queue.round.max(own.0);
        *ticket = None;
        Some(SlowPermit(self))
    }

    /// Removes a connection from the queue. The connection can later resume its position with the same ticket.
    pub(super) fn return_ticket(&self, ticket: Ticket) {
        let mut queue = self.slow_requests.0.lock();
        if queue.waiting.remove(&ticket).is_some() {
            queue.wake_next();
        }
    }
}

impl Drop for SlowPermit<'_> {
    fn drop(&mut self) {
        let mut queue = self.0.slow_requests.0.lock();
        queue.is_taken = false;
        queue.wake_next();
    }
}
