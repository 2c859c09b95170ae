//! Per-connection tenant accounting: determines the connection's tenant, charges it for requests, and throttles ("holds") the connection
//! when the tenant exceeds its rate limit or its share of the write window (the limit on outstanding writes of high-load tenants).
//!
//! Throttling must never cost a client its connection or session. Clients disconnect after two thirds of the session timeout without a
//! reply, so a throttled connection still executes one request per sixth of that timeout. Its pings are answered ahead of its buffered
//! requests ([`super::held_input`]).

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::lanes::{COMMON_LANE, Lane};
use super::rules::TenantRules;
use super::token_bucket::turn_cost;
use super::write_window::{Wanted, WindowTicket};
use super::{REVIEW_MS, Tenant};
use super::{Tenants, cost};
use crate::config::TenantSettings;
use crate::net::clients::connection::Connection;
use crate::net::clients::connection::requests::{Wait, requests};
use crate::net::clients::context::Context;
use crate::proto::op_code::{OpCode, OpKind};
use crate::tree::acl::Identity;

/// A throttled connection executes at least this many requests per session timeout.
const PROGRESS_DIVISOR: i32 = 6;
/// Maximum request cost that a high-load tenant's connection may execute before yielding. The connection holds the tree lock meanwhile, so
/// a longer run would delay other tenants' writes.
const HEAVY_SLICE_COST: u32 = 512;
/// Maximum number of buffered requests examined to estimate a connection's demand.
const LOOK_AHEAD: usize = 128;

/// Why a connection is throttled, and until when.
#[derive(Clone, Copy, Debug)]
pub(in crate::net::clients) struct Hold {
    since_ms: i64,
    pub(in crate::net::clients) until_ms: i64,
    /// The rate limit that throttles the connection, or 0 if the connection is waiting for outstanding writes to complete.
    pub(in crate::net::clients) rate: u32,
}

/// How much work a limited connection may still do in its current time slice.
#[derive(Clone, Copy, Debug)]
struct Allowance {
    /// The time slice ends when [`Account::cost`] reaches this value.
    cost_end: u64,
    /// Number of requests left. Cost alone is not enough, because a read queued behind a write is charged only when it runs.
    requests: u32,
}

/// The part of a connection's state that concerns tenants.
pub(in crate::net::clients) struct Account {
    pub(in crate::net::clients) tenant: Arc<Tenant>,
    /// When to determine the tenant again. `generation` is the tenant table's generation at the last choice.
    choose_ms: i64,
    generation: u64,
    /// The tenant rules, if they match on subtrees, so that the tenant depends on each request's path.
    subtrees: Option<Arc<TenantRules>>,
    is_super: bool,
    /// Request cost not yet charged to the tenant. `write_cost` is the part caused by writes.
    pub(in crate::net::clients) cost: u64,
    write_cost: u64,
    allowance: Option<Allowance>,
    /// Capacity in the write window (the limit on outstanding writes of high-load tenants): `granted` is reserved for this time slice but
    /// still unused, and `in_window` is occupied by this connection's pending writes.
    granted: u32,
    in_window: u64,
    ticket: Option<WindowTicket>,
    pub(in crate::net::clients) hold: Option<Hold>,
    /// Whether the client sends pings while throttled, and the server is reading them. If so, executing its old buffered requests does not
    /// count as session activity.
    pub(in crate::net::clients) pings_when_held: bool,
}

impl Account {
    pub(in crate::net::clients) fn new(context: &Context) -> Self {
        Self {
            tenant: Arc::clone(&context.tenants().sessions),
            choose_ms: i64::MIN,
            generation: 0,
            subtrees: None,
            is_super: false,
            cost: 0,
            write_cost: 0,
            allowance: None,
            granted: 0,
            in_window: 0,
            ticket: None,
            hold: None,
            pings_when_held: false,
        }
    }

    pub(in crate::net::clients) fn lane(&self) -> Lane {
        self.tenant.lane.load(Relaxed)
    }

    /// Forces the tenant to be determined again, because the client has authenticated with a new identity.
    pub(in crate::net::clients) fn logged_in(&mut self) {
        self.choose_ms = i64::MIN;
        self.generation = 0;
    }

    /// Accounts for a submitted write. Returns the capacity that the write occupies in the write window (the limit on outstanding writes of
    /// high-load tenants), or 0 if no capacity was reserved for it.
    #[inline]
    pub(in crate::net::clients) fn begin_write(&mut self, cost: u32) -> u32 {
        self.cost += u64::from(cost);
        self.write_cost += u64::from(cost);
        let Some(left) = self.granted.checked_sub(cost) else { return 0 };
        self.granted = left;
        self.in_window += u64::from(cost);
        cost
    }

    /// Records the completion of a write that occupied `share` in the write window (the limit on outstanding writes of high-load tenants).
    /// The caller must release that capacity.
    #[inline]
    pub(in crate::net::clients) fn end_write(&mut self, share: u32) {
        self.in_window -= u64::from(share);
    }

    /// Charges the accumulated cost to the tenant's counters and rate limit.
    #[inline]
    fn charge(&mut self, requests: u64, now_ms: i64) {
        let cost = std::mem::take(&mut self.cost);
        self.tenant.count(requests, cost, std::mem::take(&mut self.write_cost));
        let rate = self.tenant.rate.load(Relaxed);
        if rate > 0 && !self.is_super {
            self.tenant.bucket.lock().charge(cost, rate, now_ms);
        }
    }

    fn end_hold(&mut self, now_ms: i64) {
        if let Some(hold) = self.hold.take() {
            self.tenant.held_ms.fetch_add((now_ms - hold.since_ms).max(0) as u64, Relaxed);
        }
    }

    /// Starts a time slice for the requests in `bytes`. Returns true if each request must be checked with [`Self::obstacle`].
    #[inline]
    pub(in crate::net::clients) fn begin_slice(&mut self, connection: &Connection, who: &[Identity], bytes: &[u8], now_ms: i64) -> bool {
        connection.context.tenants().keep_current(now_ms);
        if now_ms >= self.choose_ms {
            self.choose_tenant(connection, who, bytes, now_ms);
        }
        self.tenant.is_limited.load(Relaxed) || self.subtrees.is_some() || self.hold.is_some()
    }

    /// Ends a time slice in which `requests` were executed.
    #[inline]
    pub(in crate::net::clients) fn end_slice(&mut self, tenants: &Tenants, requests: u64, now_ms: i64) {
        if self.cost > 0 {
            self.charge(requests, now_ms);
        }
        if self.allowance.take().is_some() {
            self.return_grant(tenants);
        }
    }

    #[cold]
    fn choose_tenant(&mut self, connection: &Connection, identities: &[Identity], bytes: &[u8], now_ms: i64) {
        let tenants = connection.context.tenants();
        let is_current = std::mem::replace(&mut self.generation, tenants.generation()) == self.generation;
        if !is_current {
            let rules = tenants.rules();
            let of_client = rules.of_client(identities, connection.address().ip()).cloned();
            self.is_super = identities.iter().any(|identity| identity.scheme == "super");
            self.subtrees = (of_client.is_none() && rules.has_subtrees()).then_some(rules);
            self.change_tenant(tenants, of_client.unwrap_or_else(|| Arc::clone(&tenants.sessions)), now_ms);
        }
        if self.subtrees.is_some() || !self.tenant.is_configured() {
            let mut all = requests(bytes, connection.context.settings.frame_bytes_max);
            let Some(path) = all.find_map(|(op, body)| cost::path_of(op, body)) else { return };
            let named = self.subtrees.as_ref().and_then(|rules| rules.of_path(path)).cloned();
            if named.is_some() || !self.tenant.has_component_of(path) {
                self.change_tenant(tenants, named.unwrap_or_else(|| tenants.automatic(path)), now_ms);
            }
        }
        self.choose_ms = now_ms + REVIEW_MS;
    }

    fn change_tenant(&mut self, tenants: &Tenants, tenant: Arc<Tenant>, now_ms: i64) {
        if !Arc::ptr_eq(&self.tenant, &tenant) {
            self.charge(0, now_ms);
            self.leave_window_queue(tenants);
            self.tenant = tenant;
        }
    }

    /// Checks the first request in `bytes` against its tenant's limits. Returns what it must wait for, or `None` if it can run. `is_first`
    /// says whether it is the first request of the time slice.
    #[inline(never)]
    pub(in crate::net::clients) fn obstacle(
        &mut self,
        connection: &Connection,
        timeout_ms: i32,
        bytes: &[u8],
        is_first: bool,
        now_ms: i64,
    ) -> Option<Wait> {
        let all = || requests(bytes, connection.context.settings.frame_bytes_max).take(LOOK_AHEAD);
        let (op, body) = all().next()?;
        let tenants = connection.context.tenants();
        if let Some(tenant) = self.other_tenant_of(tenants, op, body) {
            if !is_first {
                return Some(Wait::Turn);
            }
            self.change_tenant(tenants, tenant, now_ms);
        }
        if is_exempt(op) {
            return None;
        }
        let since_ms = self.hold.map_or(now_ms, |hold| hold.since_ms);
        let latest_ms = since_ms + i64::from(timeout_ms / PROGRESS_DIVISOR).max(1);
        let must_pass = now_ms >= latest_ms || self.is_super;
        if self.allowance.is_none() {
            let wanted = || all().map(|(op, body)| cost::of_request(op, body)).sum();
            match self.allowance(wanted, must_pass, latest_ms, now_ms) {
                Ok(cost) => self.allowance = Some(Allowance { cost_end: self.cost + u64::from(cost), requests: cost }),
                Err((until_ms, rate)) => {
                    self.leave_window_queue(tenants);
                    self.hold = Some(Hold { since_ms, until_ms, rate });
                    return Some(Wait::Held);
                }
            }
        }
        let allowance = self.allowance.as_mut()?;
        if self.cost >= allowance.cost_end || allowance.requests == 0 {
            return Some(Wait::Turn);
        }
        allowance.requests -= 1;
        let is_write = |op: OpCode| op.kind() == OpKind::Write;
        if is_write(op) && self.tenant.is_heavy_writer.load(Relaxed) && !must_pass && self.granted < cost::of_write(op, body) {
            self.return_grant(tenants);
            let all = all().filter(|&(op, _)| is_write(op)).map(|(op, body)| cost::of_write(op, body)).sum();
            let wanted = Wanted { first: cost::of_write(op, body), all };
            match tenants.window.enter(&self.tenant, &connection.wake, &mut self.ticket, wanted) {
                Ok(granted) => self.granted = granted,
                Err(rest) => {
                    let until_ms = rest.map_or(latest_ms, |rest| latest_ms.min(now_ms + rest.as_millis() as i64 + 1));
                    self.hold = Some(Hold { since_ms, until_ms, rate: 0 });
                    return Some(Wait::Held);
                }
            }
        }
        if self.hold.is_some() {
            self.end_hold(now_ms);
            self.leave_window_queue(tenants);
        }
        None
    }

    /// Returns the request's tenant if the subtree rules assign it to a different tenant than the current one.
    fn other_tenant_of(&self, tenants: &Tenants, op: OpCode, body: &[u8]) -> Option<Arc<Tenant>> {
        let rules = self.subtrees.as_ref()?;
        let path = cost::path_of(op, body)?;
        match rules.of_path(path) {
            Some(named) => (!Arc::ptr_eq(named, &self.tenant)).then(|| Arc::clone(named)),
            None => self.tenant.is_configured().then(|| tenants.automatic(path)),
        }
    }

    fn return_grant(&mut self, tenants: &Tenants) {
        if self.granted > 0 {
            tenants.window.release(std::mem::take(&mut self.granted).into());
        }
    }

    /// Stops waiting for the write window (the limit on outstanding writes of high-load tenants), so that no capacity is granted to a
    /// connection that would not use it.
    #[inline]
    pub(in crate::net::clients) fn leave_window_queue(&mut self, tenants: &Tenants) {
        if let Some(ticket) = self.ticket.take() {
            tenants.window.leave(ticket);
        }
    }

    /// Charges a closed connection's remaining cost to its tenant, and stops counting its abandoned writes against the limit on outstanding
    /// writes.
    pub(in crate::net::clients) fn close(&mut self, tenants: &Tenants, now_ms: i64) {
        self.charge(0, now_ms);
        self.end_hold(now_ms);
        self.leave_window_queue(tenants);
        if self.in_window > 0 {
            tenants.window.release(std::mem::take(&mut self.in_window));
        }
    }

    /// Returns the cost that this time slice may use. If the tenant is over its rate limit, the error holds the time to retry and the rate.
    /// `wanted` computes the cost of the buffered requests.
    fn allowance(&mut self, wanted: impl Fn() -> u32, must_pass: bool, latest_ms: i64, now_ms: i64) -> Result<u32, (i64, u32)> {
        let slice_cost = if self.lane() == COMMON_LANE { u32::MAX } else { HEAVY_SLICE_COST };
        let rate = self.tenant.rate.load(Relaxed);
        if rate == 0 || self.is_super {
            return Ok(slice_cost);
        }
        if let Some(hold) = self.hold.filter(|hold| hold.rate == rate && now_ms < hold.until_ms) {
            return Err((hold.until_ms, rate));
        }
        // First charge for the queued reads that were answered since the last time slice.
        self.charge(0, now_ms);
        let mut bucket = self.tenant.bucket.lock();
        match bucket.available(rate, now_ms) {
            Some(cost) => Ok(cost.min(slice_cost)),
            None if must_pass => Ok(1),
            None => Err((bucket.reserve_turn(wanted().min(turn_cost(rate)), rate, latest_ms), rate)),
        }
    }
}

/// Whether a request is exempt from throttling, because it is needed to authenticate, keep alive, restore or close a session.
fn is_exempt(op: OpCode) -> bool {
    op.kind() == OpKind::Immediate || matches!(op, OpCode::PING | OpCode::SET_WATCHES | OpCode::SET_WATCHES2 | OpCode::CLOSE_SESSION)
}

impl Tenants {
    /// Charges a handshake to the built-in `(sessions)` tenant, and returns the cost.
    pub(in crate::net::clients) fn count_handshake(&self, now_ms: i64) -> u32 {
        self.keep_current(now_ms);
        self.sessions.count(1, cost::HANDSHAKE.into(), 0);
        cost::HANDSHAKE
    }
}

impl Context {
    /// Returns the load accounting and limits of all tenants. They are stored in `ServerStats`, whose `add_done` updates them.
    #[inline]
    pub(in crate::net::clients) fn tenants(&self) -> &Tenants {
        &self.stats.tenants
    }

    /// Applies the tenant configuration and wakes throttled connections. The caller must hold no lock.
    pub(crate) fn set_tenants(&self, settings: &TenantSettings) {
        self.tenants().configure(settings, self.limits.outstanding_max.get());
        for connection in self.table.all() {
            let account = &mut connection.state.lock().account;
            account.choose_ms = i64::MIN;
            if account.hold.is_some() {
                connection.wake.notify_one();
            }
        }
    }
}
