//! Window of the outstanding writes of heavy writers, by cost.
//!
//! Writes have one order, so a write waits for all that were submitted before it. The window keeps that queue short: the rest of a flood
//! waits in its connections. Free room goes to the tenant that has written least, and among its connections to the one that came first.
//!
//! A write that is larger than this member's window passes alone. The window then rests, so that the members take turns on average.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::Tenant;
use crate::net::clients::connection::wake::TaskWaker;

/// A grant may be this part of the window although less is free: small grants would cost a system call for every few writes.
const GRANT_DIVISOR: u32 = 4;

/// A write may have waited for an election, which says nothing about its cost.
const REST_MAX: Duration = Duration::from_millis(100);

/// A connection's place among those that wait.
pub(in crate::net::clients) type WindowTicket = u64;

/// What a connection asks for.
#[derive(Clone, Copy, Debug)]
pub(in crate::net::clients) struct Wanted {
    /// Cost of its next write, which is granted whole.
    pub(super) first: u32,
    /// Cost of all writes that it has.
    pub(in crate::net::clients) all: u32,
}

struct TenantQueue {
    tenant: Arc<Tenant>,
    waiting: BTreeMap<WindowTicket, (Wanted, Arc<TaskWaker>)>,
}

#[derive(Default)]
struct WindowState {
    size: u32,
    /// This member's part of the window of the whole ensemble.
    part: f64,
    /// Since when a write that is larger than the window is outstanding, and for what multiple of that time the window will rest.
    oversized: Option<(Instant, f64)>,
    rest_end: Option<Instant>,
    /// The connection that was woken to await the end of the rest.
    told_of_rest: Option<WindowTicket>,
    /// Cost of outstanding writes and of grants.
    used: u64,
    /// None is empty.
    queues: Vec<TenantQueue>,
    /// Grants that their connections have not taken yet.
    granted: BTreeMap<WindowTicket, u32>,
    tickets_issued: WindowTicket,
    /// Of the grants since the size was set: the tenant that has written most, and the cost of the largest write.
    ahead: Option<Arc<Tenant>>,
    largest: u32,
}

impl WindowState {
    /// Returns the cost that is granted; `None` if there is no room.
    ///
    /// A tenant that is behind may overdraw the window, and so keeps the one that is ahead waiting. Otherwise all room that it cannot use at
    /// once would go to the one with more connections, and a large write would take the whole window.
    fn grant(&mut self, tenant: &Arc<Tenant>, wanted: Wanted) -> Option<u32> {
        let is_behind =
            self.ahead.as_ref().is_some_and(|ahead| !Arc::ptr_eq(ahead, tenant) && tenant.recent_writes() < ahead.recent_writes());
        let overdraft = if is_behind { self.size.max(self.largest.saturating_mul(2)) } else { 0 };
        let room = u64::from(self.size.saturating_add(overdraft)).checked_sub(self.used).filter(|&room| room > 0)? as u32;
        if !is_behind {
            if (wanted.first > room && self.used > 0) || self.rest_left().is_some() {
                return None;
            }
            let overdrawn = (f64::from(wanted.first) / f64::from(self.size)).min(self.part.recip());
            self.oversized = (overdrawn > 1.0).then(|| (Instant::now(), overdrawn - 1.0));
        }
        let cost = wanted.all.min(room.max(self.size / GRANT_DIVISOR)).max(wanted.first);
        self.used += u64::from(cost);
        self.largest = self.largest.max(wanted.first);
        if !is_behind {
            self.ahead = Some(Arc::clone(tenant));
        }
        Some(cost)
    }

    fn rest_left(&mut self) -> Option<Duration> {
        let left = self.rest_end?.checked_duration_since(Instant::now());
        self.rest_end = left.and(self.rest_end);
        left
    }

    fn serve_waiting(&mut self) {
        if let Some((since, multiple)) = self.oversized.take_if(|_| self.used == 0) {
            (self.rest_end, self.told_of_rest) = (Some(Instant::now() + since.elapsed().mul_f64(multiple).min(REST_MAX)), None);
        }
        while let Some(next) = (0..self.queues.len()).min_by_key(|&index| self.queues[index].tenant.recent_writes()) {
            let TenantQueue { tenant, waiting } = &self.queues[next];
            let (tenant, &(wanted, _)) = (Arc::clone(tenant), waiting.values().next().expect("no queue is empty"));
            let Some(cost) = self.grant(&tenant, wanted) else {
                let (&ticket, (_, waker)) = self.queues[next].waiting.first_key_value().expect("no queue is empty");
                if self.rest_end.is_some() && self.told_of_rest.replace(ticket) != Some(ticket) {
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

/// The window, and the connections that wait for it. It may be used under the lock of a connection's state.
#[derive(Default)]
pub(in crate::net::clients) struct WriteWindow(Mutex<WindowState>);

impl WriteWindow {
    pub(super) fn set_size(&self, size: u32, part: f64) {
        let mut state = self.0.lock();
        (state.size, state.part, state.ahead, state.largest) = (size, part, None, 0);
        state.serve_waiting();
    }

    /// Takes room for writes, which is given back with [`Self::release`]. If there is none, the connection keeps `ticket`, is woken when it
    /// has a grant, and asks again or calls [`Self::leave`]. The error is the time after which it asks again without a wake-up.
    pub(in crate::net::clients) fn enter(
        &self,
        tenant: &Arc<Tenant>,
        waker: &Arc<TaskWaker>,
        ticket: &mut Option<WindowTicket>,
        wanted: Wanted,
    ) -> Result<u32, Option<Duration>> {
        let mut state = self.0.lock();
        let rest_left = state.rest_left();
        state.serve_waiting();
        if let Some(own) = *ticket {
            return state.granted.remove(&own).inspect(|_| *ticket = None).ok_or(rest_left);
        }
        // Small writes must not keep the room from a large one that waits.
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
        Err(rest_left)
    }

    /// Gives up a place among those that wait, or its grant.
    pub(in crate::net::clients) fn leave(&self, ticket: WindowTicket) {
        let mut state = self.0.lock();
        state.used -= u64::from(state.granted.remove(&ticket).unwrap_or(0));
        state.queues.retain_mut(|queue| queue.waiting.remove(&ticket).is_none() || !queue.waiting.is_empty());
        state.serve_waiting();
    }

    /// Writes of this cost are done, or were not submitted.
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
    fn neither_connections_nor_large_values_gain_a_share() {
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
    fn large_writes_pass_one_at_a_time_and_in_their_turn() {
        let (window, mut all) = (window(1100), clients(3, 1027));
        all.iter_mut().zip([1027, 1027, 3]).for_each(|(client, cost)| client.wanted = Wanted { first: cost, all: cost });
        assert_eq!(all.iter_mut().map(|client| client.enter(&window)).collect::<Vec<_>>(), [Some(1027), None, None]);
        window.release(1027);
        assert_eq!(all[1].enter(&window), Some(1027), "one server never rests");
    }

    #[test]
    fn a_member_rests_after_a_write_that_is_larger_than_its_part() {
        let (window, mut all) = (WriteWindow::default(), clients(2, 1027));
        window.set_size(360, 1.0 / 3.0);
        assert_eq!([all[0].enter(&window), all[1].enter(&window)], [Some(1027), None]);
        std::thread::sleep(REST_MAX);
        let released = Instant::now();
        window.release(1027);
        let Client { tenant, wanted, ticket } = &mut all[1];
        while let Err(rest) = window.enter(tenant, &Arc::default(), ticket, *wanted) {
            std::thread::sleep(rest.expect("nobody else would wake it"));
        }
        assert!(released.elapsed() >= REST_MAX);
    }

    #[test]
    fn a_connection_that_leaves_passes_its_grant_on() {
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
