//! The write window limits the total cost of the outstanding writes of heavy tenants, the applications that cause high load. Their
//! connections must reserve capacity in the window (a *grant*) before submitting writes.
//!
//! Writes are totally ordered, so each waits for all earlier ones. The window keeps that queue short for other tenants by leaving excess
//! writes in their connections' buffers. Free capacity goes to the tenant that has recently written the least, and to its connections in
//! FIFO order.
//!
//! Each server has a share of the ensemble-wide window. A write larger than that share is admitted alone, and further writes are then
//! delayed, so that the server stays within its share on average.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::Tenant;
use crate::net::clients::connection::wake::TaskWaker;

/// A connection may reserve the limit on outstanding writes divided by this number, even if less capacity is free. Tiny reservations would
/// cost a system call every few writes.
const GRANT_DIVISOR: u32 = 4;

/// After a write that alone exceeds the limit on outstanding writes, further writes pause in proportion to its latency. This constant caps
/// the pause, because an election could inflate that latency.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// A connection's position in the queue of connections that wait for permission to submit writes.
pub(in crate::net::clients) type WindowTicket = u64;

/// The cost of the writes that a connection asks permission to submit.
#[derive(Clone, Copy, Debug)]
pub(in crate::net::clients) struct Wanted {
    /// Cost of the connection's next write, which is the least capacity that the connection can use.
    pub(super) first: u32,
    /// Total cost of the connection's buffered writes.
    pub(in crate::net::clients) all: u32,
}

struct TenantQueue {
    tenant: Arc<Tenant>,
    waiting: BTreeMap<WindowTicket, (Wanted, Arc<TaskWaker>)>,
}

#[derive(Default)]
struct WindowState {
    size: u32,
    /// This server's share of the ensemble-wide limit on outstanding writes.
    part: f64,
    /// Set while a write that costs more than `size` is outstanding. Holds the write's start time and a factor: once it completes, further
    /// writes pause for its duration times that factor.
    oversized: Option<(Instant, f64)>,
    pause_end: Option<Instant>,
    /// The connection that has been woken to set a timer for the end of the pause.
    pause_waiter: Option<WindowTicket>,
    /// The cost of the outstanding writes, plus the capacity reserved for writes not yet submitted.
    used: u64,
    /// The waiting connections of each tenant. Empty queues are removed.
    queues: Vec<TenantQueue>,
    /// Capacity reserved for waiting connections that have not yet claimed it.
    granted: BTreeMap<WindowTicket, u32>,
    tickets_issued: WindowTicket,
    /// Among the tenants granted capacity since the last resize, the one that has written the most. `largest` is the cost of the largest
    /// write granted in that time.
    ahead: Option<Arc<Tenant>>,
    largest: u32,
}

impl WindowState {
    /// Reserves capacity for writes of `tenant` and returns the amount, or `None` if the tenant must wait.
    ///
    /// `self.ahead` is the tenant that has recently written the most. A tenant that has written less may exceed the limit `self.size`,
    /// which makes `self.ahead` wait. Otherwise a tenant with more connections or larger writes would take all capacity that other tenants
    /// do not use immediately.
    fn grant(&mut self, tenant: &Arc<Tenant>, wanted: Wanted) -> Option<u32> {
        let is_behind =
            self.ahead.as_ref().is_some_and(|ahead| !Arc::ptr_eq(ahead, tenant) && tenant.recent_writes() < ahead.recent_writes());
        let overdraft = if is_behind { self.size.max(self.largest.saturating_mul(2)) } else { 0 };
        let available = u64::from(self.size.saturating_add(overdraft)).checked_sub(self.used).filter(|&available| available > 0)? as u32;
        if !is_behind {
            if (wanted.first > available && self.used > 0) || self.pause_left().is_some() {
                return None;
            }
            let overdrawn = (f64::from(wanted.first) / f64::from(self.size)).min(self.part.recip());
            self.oversized = (overdrawn > 1.0).then(|| (Instant::now(), overdrawn - 1.0));
        }
        let cost = wanted.all.min(available.max(self.size / GRANT_DIVISOR)).max(wanted.first);
        self.used += u64::from(cost);
        self.largest = self.largest.max(wanted.first);
        if !is_behind {
            self.ahead = Some(Arc::clone(tenant));
        }
        Some(cost)
    }

    fn pause_left(&mut self) -> Option<Duration> {
        let left = self.pause_end?.checked_duration_since(Instant::now());
        self.pause_end = left.and(self.pause_end);
        left
    }

    fn serve_waiting(&mut self) {
        if let Some((since, multiple)) = self.oversized.take_if(|_| self.used == 0) {
            self.pause_end = Some(Instant::now() + since.elapsed().mul_f64(multiple).min(PAUSE_MAX));
            self.pause_waiter = None;
        }
        while let Some(next) = (0..self.queues.len()).min_by_key(|&index| self.queues[index].tenant.recent_writes()) {
            let TenantQueue { tenant, waiting } = &self.queues[next];
            let tenant = Arc::clone(tenant);
            let &(wanted, _) = waiting.values().next().expect("no queue is empty");
            let Some(cost) = self.grant(&tenant, wanted) else {
                let (&ticket, (_, waker)) = self.queues[next].waiting.first_key_value().expect("no queue is empty");
                if self.pause_end.is_some() && self.pause_waiter.replace(ticket) != Some(ticket) {
                    waker.notify_one();
                }
                return;
            };
            let (ticket, (_, waker)) = self.queues[next].waiting.pop_first().expect("no queue is empty");
            if self.queues[next].waiting.is_empty() {
                self.queues.swap_remove(next);
            }
            self.granted.insert(ticket, cost);
            waker.notify_one();
        }
    }
}

/// Limits the outstanding writes of high-load tenants, and queues the connections that must wait. It may be used while a connection's state
/// is locked.
#[derive(Default)]
pub(in crate::net::clients) struct WriteWindow(Mutex<WindowState>);

impl WriteWindow {
    pub(super) fn set_size(&self, size: u32, part: f64) {
        let mut state = self.0.lock();
        state.size = size;
        state.part = part;
        state.ahead = None;
        state.largest = 0;
        state.serve_waiting();
    }

    /// Acquires capacity for writes, which must be returned with [`Self::release`]. If none is free, queues the connection under `ticket`
    /// and wakes it when capacity is granted. The connection must then call this again or call [`Self::leave`]. If writes are paused after
    /// an oversized write, the error holds the time after which to retry without a wake-up.
    pub(in crate::net::clients) fn enter(
        &self,
        tenant: &Arc<Tenant>,
        waker: &Arc<TaskWaker>,
        ticket: &mut Option<WindowTicket>,
        wanted: Wanted,
    ) -> Result<u32, Option<Duration>> {
        let mut state = self.0.lock();
        let pause_left = state.pause_left();
        state.serve_waiting();
        if let Some(own) = *ticket {
            return state.granted.remove(&own).inspect(|_| *ticket = None).ok_or(pause_left);
        }
        // Do not overtake this tenant's waiting connections, or small writes could starve a large one.
        let queue = state.queues.iter().position(|queue| Arc::ptr_eq(&queue.tenant, tenant));
        if queue.is_none()
            && let Some(cost) = state.grant(tenant, wanted)
        {
            return Ok(cost);
        }
        state.tickets_issued += 1;
        let own = *ticket.insert(state.tickets_issued);
        let index = queue.unwrap_or_else(|| {
            state.queues.push(TenantQueue { tenant: Arc::clone(tenant), waiting: BTreeMap::new() });
            state.queues.len() - 1
        });
        state.queues[index].waiting.insert(own, (wanted, Arc::clone(waker)));
        Err(pause_left)
    }

    /// Removes `ticket` from the queue, and releases any capacity already granted to it.
    pub(in crate::net::clients) fn leave(&self, ticket: WindowTicket) {
        let mut state = self.0.lock();
        state.used -= u64::from(state.granted.remove(&ticket).unwrap_or(0));
        state.queues.retain_mut(|queue| queue.waiting.remove(&ticket).is_none() || !queue.waiting.is_empty());
        state.serve_waiting();
    }

    /// Frees the capacity of completed writes or of an unused reservation, and passes it on to waiting connections.
    pub(in crate::net::clients) fn release(&self, cost: u64) {
        let mut state = self.0.lock();
        state.used -= cost;
        state.serve_waiting();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Client {
        tenant: Arc<Tenant>,
        wanted: Wanted,
        ticket: Option<WindowTicket>,
    }

    fn clients(count: usize, first: u32) -> Vec<Client> {
        let tenant = Tenant::new("t", false);
        (0..count).map(|_| Client { tenant: Arc::clone(&tenant), wanted: Wanted { first, all: 64 * first }, ticket: None }).collect()
    }

    fn window(size: u32) -> WriteWindow {
        let window = WriteWindow::default();
        window.set_size(size, 1.0);
        window
    }

    impl Client {
        fn enter(&mut self, window: &WriteWindow) -> Option<u32> {
            window.enter(&self.tenant, &Arc::default(), &mut self.ticket, self.wanted).ok()
        }
    }

    #[test]
    fn more_connections_or_larger_values_do_not_increase_a_tenants_share() {
        for (size, count, cost) in [(300, 200, 3), (3000, 200, 3), (300, 8, 1027)] {
            let (window, mut all) = (window(size), clients(count, cost));
            all.extend(clients(1, 3));
            for _ in 0..2000 {
                let mut outstanding = 0;
                for client in &mut all {
                    while let Some(granted) = client.enter(&window) {
                        client.tenant.count(0, granted.into(), granted.into());
                        outstanding += granted;
                    }
                }
                assert!(outstanding > 0 && outstanding < 3 * size + 2 * cost, "{outstanding}");
                window.release(outstanding.into());
            }
            let (many, one) = (all[0].tenant.recent_writes(), all[count].tenant.recent_writes());
            assert!(many.abs_diff(one) < many / 20, "{many} and {one}");
        }
    }

    #[test]
    fn large_writes_are_admitted_one_at_a_time_and_in_order() {
        let (window, mut all) = (window(1100), clients(3, 1027));
        all.iter_mut().zip([1027, 1027, 3]).for_each(|(client, cost)| client.wanted = Wanted { first: cost, all: cost });
        assert_eq!(all.iter_mut().map(|client| client.enter(&window)).collect::<Vec<_>>(), [Some(1027), None, None]);
        window.release(1027);
        assert_eq!(all[1].enter(&window), Some(1027), "one server never rests");
    }

    #[test]
    fn writes_pause_after_a_write_that_exceeds_the_members_share() {
        let (window, mut all) = (WriteWindow::default(), clients(2, 1027));
        window.set_size(360, 1.0 / 3.0);
        assert_eq!([all[0].enter(&window), all[1].enter(&window)], [Some(1027), None]);
        std::thread::sleep(PAUSE_MAX);
        let released = Instant::now();
        window.release(1027);
        let Client { tenant, wanted, ticket } = &mut all[1];
        while let Err(pause) = window.enter(tenant, &Arc::default(), ticket, *wanted) {
            std::thread::sleep(pause.expect("nobody else would wake it"));
        }
        assert!(released.elapsed() >= PAUSE_MAX);
    }

    #[test]
    fn a_connection_that_leaves_the_queue_releases_its_reserved_capacity() {
        let (window, mut all) = (window(10), clients(4, 1000));
        assert_eq!(all.iter_mut().map(|client| client.enter(&window)).collect::<Vec<_>>(), [Some(1000), None, None, None]);
        window.release(1000);
        window.leave(all[2].ticket.expect("it waits"));
        assert_eq!(all[3].enter(&window), None);
        window.leave(all[1].ticket.expect("it has a grant"));
        assert_eq!(all[3].enter(&window), Some(1000));
        window.release(1000);
        assert_eq!(window.0.lock().used, 0);
    }
}
