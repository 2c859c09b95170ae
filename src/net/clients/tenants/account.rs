//! Account of one connection: its tenant, what it has cost, and whether its next request must wait for the tenant's rate or share.
//!
//! A held connection keeps its session and its socket. It executes one request in a sixth of its session timeout whatever the tenant
//! owes, since clients give up after two thirds of it without a reply. Its pings are answered ahead of its requests ([`super::held_input`]).

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::cost;
use super::lanes::{COMMON_LANE, Lane};
use super::rules::TenantRules;
use super::token_bucket::turn_cost;
use super::write_window::{Wanted, WindowTicket};
use super::{REVIEW_MS, Tenant};
use crate::admin::load::{Client, Work};
use crate::config::TenantSettings;
use crate::net::clients::connection::requests::{Wait, requests};
use crate::net::clients::connection::{Connection, State};
use crate::net::clients::context::Context;
use crate::proto::op_code::{OpCode, OpKind};

/// A held connection executes one request in this part of its session timeout.
const PROGRESS_DIVISOR: i32 = 6;
/// Cost of a time slice of a heavy tenant. Another tenant's write waits for the slices that have the tree's lock.
const HEAVY_SLICE_COST: u32 = 512;
/// Most requests that are looked at to tell how much a connection wants.
const LOOK_AHEAD: usize = 128;

/// Why a connection is held, and until when.
#[derive(Clone, Copy, Debug)]
pub(in crate::net::clients) struct Hold {
    since_ms: i64,
    pub(in crate::net::clients) until_ms: i64,
    /// The rate that it waits for; 0 if it waits for the window.
    pub(in crate::net::clients) rate: u32,
}

/// What the present time slice of a limited connection may still do.
#[derive(Clone, Copy, Debug)]
struct Allowance {
    /// The value of [`Account::cost`] at which it ends.
    cost_end: u64,
    /// A read behind a write is charged later, so requests are counted too.
    requests: u32,
}

/// The part of a connection's state that concerns tenants.
pub(in crate::net::clients) struct Account {
    pub(in crate::net::clients) tenant: Arc<Tenant>,
    /// When the tenant is chosen anew, and the generation of tenants from which it was.
    choose_ms: i64,
    generation: u64,
    /// The rules, if each request belongs to the tenant of its path.
    subtrees: Option<Arc<TenantRules>>,
    is_super: bool,
    /// Cost that is not charged to the tenant yet, and the part of it that writes have.
    pub(in crate::net::clients) cost: u64,
    write_cost: u64,
    allowance: Option<Allowance>,
    /// Room in the window that this slice has, and that the pending writes have.
    granted: u32,
    in_window: u64,
    ticket: Option<WindowTicket>,
    pub(in crate::net::clients) hold: Option<Hold>,
    /// The client pings while it is held, and all that it sends is read. So its backlog is no sign of life.
    pub(in crate::net::clients) pings_when_held: bool,
}

impl Account {
    pub(in crate::net::clients) fn new(context: &Context) -> Self {
        Self {
            tenant: Arc::clone(&context.stats.tenants.sessions),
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

    /// The client has new identities.
    pub(in crate::net::clients) fn logged_in(&mut self) {
        (self.choose_ms, self.generation) = (i64::MIN, 0);
    }

    /// Counts a write that is submitted. Returns the room that it has in the window.
    #[inline]
    pub(in crate::net::clients) fn begin_write(&mut self, cost: u32) -> u32 {
        self.cost += u64::from(cost);
        self.write_cost += u64::from(cost);
        let Some(left) = self.granted.checked_sub(cost) else { return 0 };
        self.granted = left;
        self.in_window += u64::from(cost);
        cost
    }

    /// A write with this room in the window is done. The caller releases the room.
    #[inline]
    pub(in crate::net::clients) fn end_write(&mut self, room: u32) {
        self.in_window -= u64::from(room);
    }

    /// Charges the tenant.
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
}

/// Whether a request never waits: it keeps a session, restores it, or ends it.
fn is_exempt(op: OpCode) -> bool {
    op.kind() == OpKind::Immediate || matches!(op, OpCode::PING | OpCode::SET_WATCHES | OpCode::SET_WATCHES2 | OpCode::CLOSE_SESSION)
}

impl Context {
    /// Takes the configured tenants. The caller holds no lock.
    pub fn set_tenants(&self, settings: &TenantSettings) {
        self.stats.tenants.configure(settings, self.limits.outstanding_max.get());
        for connection in self.table.all() {
            let account = &mut connection.state.lock().account;
            account.choose_ms = i64::MIN;
            if account.hold.is_some() {
                connection.wake.notify_one();
            }
        }
    }
}

impl Connection {
    /// Offers work to the samples for `top`. `bytes` are those of request and reply.
    #[inline]
    pub(in crate::net::clients) fn sample(&self, state: &mut State, work: Work<'_>, cost: u32, bytes: usize, now_ms: i64) {
        if state.sampler.is_due(cost) {
            self.record_sample(state, work, cost, bytes, now_ms);
        }
    }

    #[cold]
    pub(in crate::net::clients) fn record_sample(&self, state: &mut State, work: Work<'_>, cost: u32, bytes: usize, now_ms: i64) {
        let client = Client { session: state.session_id(), address: self.address().ip(), identities: &state.identities };
        self.context.stats.metrics.load.record(&mut state.sampler, work, cost, bytes, client, now_ms);
    }

    pub(in crate::net::clients) fn count_handshake(&self, bytes: usize) {
        let (tenants, now_ms) = (&self.context.stats.tenants, self.context.now_ms());
        tenants.keep_current(now_ms);
        tenants.sessions.count(1, cost::HANDSHAKE.into(), 0);
        self.sample(&mut self.state.lock(), Work::Handshake, cost::HANDSHAKE, bytes, now_ms);
    }

    /// Begins a time slice over `bytes`. True if each request must pass [`Self::tenant_obstacle`].
    #[inline]
    pub(in crate::net::clients) fn begin_slice(&self, state: &mut State, bytes: &[u8], now_ms: i64) -> bool {
        self.context.stats.tenants.keep_current(now_ms);
        if now_ms >= state.account.choose_ms {
            self.choose_tenant(state, bytes, now_ms);
        }
        let account = &state.account;
        account.tenant.is_limited.load(Relaxed) || account.subtrees.is_some() || account.hold.is_some()
    }

    /// Ends a time slice in which `requests` were executed.
    #[inline]
    pub(in crate::net::clients) fn end_slice(&self, account: &mut Account, requests: u64, now_ms: i64) {
        if account.cost > 0 {
            account.charge(requests, now_ms);
        }
        if account.allowance.take().is_some() {
            self.return_grant(account);
        }
    }

    #[cold]
    fn choose_tenant(&self, state: &mut State, bytes: &[u8], now_ms: i64) {
        let (tenants, State { account, identities, .. }) = (&self.context.stats.tenants, state);
        let is_current = std::mem::replace(&mut account.generation, tenants.generation()) == account.generation;
        if !is_current {
            let rules = tenants.rules();
            let of_client = rules.of_client(identities, self.address().ip()).cloned();
            account.is_super = identities.iter().any(|identity| identity.scheme == "super");
            account.subtrees = (of_client.is_none() && rules.has_subtrees()).then_some(rules);
            self.change_tenant(account, of_client.unwrap_or_else(|| Arc::clone(&tenants.sessions)), now_ms);
        }
        if account.subtrees.is_some() || !account.tenant.is_configured() {
            let mut all = requests(bytes, self.context.settings.frame_bytes_max);
            let Some(path) = all.find_map(|(op, body)| cost::path_of(op, body)) else { return };
            let named = account.subtrees.as_ref().and_then(|rules| rules.of_path(path)).cloned();
            if named.is_some() || !account.tenant.has_component_of(path) {
                self.change_tenant(account, named.unwrap_or_else(|| tenants.automatic(path)), now_ms);
            }
        }
        account.choose_ms = now_ms + REVIEW_MS;
    }

    fn change_tenant(&self, account: &mut Account, tenant: Arc<Tenant>, now_ms: i64) {
        if !Arc::ptr_eq(&account.tenant, &tenant) {
            account.charge(0, now_ms);
            self.leave_window_queue(account);
            account.tenant = tenant;
        }
    }

    /// What the first request in `bytes` has to wait for because of its tenant, if anything. `is_first`: it begins the time slice.
    #[inline(never)]
    pub(in crate::net::clients) fn tenant_obstacle(&self, state: &mut State, bytes: &[u8], is_first: bool, now_ms: i64) -> Option<Wait> {
        let all = || requests(bytes, self.context.settings.frame_bytes_max).take(LOOK_AHEAD);
        let (op, body) = all().next()?;
        let timeout_ms = state.session.as_ref()?.timeout_ms();
        let account = &mut state.account;
        if let Some(tenant) = self.other_tenant_of(account, op, body) {
            if !is_first {
                return Some(Wait::Turn);
            }
            self.change_tenant(account, tenant, now_ms);
        }
        if is_exempt(op) {
            return None;
        }
        let since_ms = account.hold.map_or(now_ms, |hold| hold.since_ms);
        let latest_ms = since_ms + i64::from(timeout_ms / PROGRESS_DIVISOR).max(1);
        let must_pass = now_ms >= latest_ms || account.is_super;
        if account.allowance.is_none() {
            let wanted = || all().map(|(op, body)| cost::of_request(op, body)).sum();
            match allowance(account, wanted, must_pass, latest_ms, now_ms) {
                Ok(cost) => account.allowance = Some(Allowance { cost_end: account.cost + u64::from(cost), requests: cost }),
                Err((until_ms, rate)) => {
                    self.leave_window_queue(account);
                    account.hold = Some(Hold { since_ms, until_ms, rate });
                    return Some(Wait::Held);
                }
            }
        }
        let allowance = account.allowance.as_mut()?;
        if account.cost >= allowance.cost_end || allowance.requests == 0 {
            return Some(Wait::Turn);
        }
        allowance.requests -= 1;
        let is_write = |op: OpCode| op.kind() == OpKind::Write;
        if is_write(op) && account.tenant.is_heavy_writer.load(Relaxed) && !must_pass && account.granted < cost::of_write(op, body) {
            self.return_grant(account);
            let all = all().filter(|&(op, _)| is_write(op)).map(|(op, body)| cost::of_write(op, body)).sum();
            let wanted = Wanted { first: cost::of_write(op, body), all };
            match self.context.stats.tenants.window.enter(&account.tenant, &self.wake, &mut account.ticket, wanted) {
                Ok(granted) => account.granted = granted,
                Err(rest) => {
                    let until_ms = rest.map_or(latest_ms, |rest| latest_ms.min(now_ms + rest.as_millis() as i64 + 1));
                    account.hold = Some(Hold { since_ms, until_ms, rate: 0 });
                    return Some(Wait::Held);
                }
            }
        }
        if account.hold.is_some() {
            account.end_hold(now_ms);
            self.leave_window_queue(account);
        }
        None
    }

    /// The tenant of a request, if a rule for a subtree makes it another than the present one.
    fn other_tenant_of(&self, account: &Account, op: OpCode, body: &[u8]) -> Option<Arc<Tenant>> {
        let (rules, path) = (account.subtrees.as_ref()?, cost::path_of(op, body)?);
        match rules.of_path(path) {
            Some(named) => (!Arc::ptr_eq(named, &account.tenant)).then(|| Arc::clone(named)),
            None => account.tenant.is_configured().then(|| self.context.stats.tenants.automatic(path)),
        }
    }

    fn return_grant(&self, account: &mut Account) {
        if account.granted > 0 {
            self.context.stats.tenants.window.release(std::mem::take(&mut account.granted).into());
        }
    }

    /// The connection waits for something else than the window: a grant for it would stay unused.
    #[inline]
    pub(in crate::net::clients) fn leave_window_queue(&self, account: &mut Account) {
        if let Some(ticket) = account.ticket.take() {
            self.context.stats.tenants.window.leave(ticket);
        }
    }

    /// The pending writes are dropped.
    pub(in crate::net::clients) fn close_account(&self, account: &mut Account) {
        let now_ms = self.context.now_ms();
        account.charge(0, now_ms);
        account.end_hold(now_ms);
        self.leave_window_queue(account);
        if account.in_window > 0 {
            self.context.stats.tenants.window.release(std::mem::take(&mut account.in_window));
        }
    }
}

/// The cost that a time slice may cause; or until when the connection is held, and for which rate. `wanted` is the cost of its requests.
fn allowance(account: &mut Account, wanted: impl Fn() -> u32, must_pass: bool, latest_ms: i64, now_ms: i64) -> Result<u32, (i64, u32)> {
    let slice_cost = if account.lane() == COMMON_LANE { u32::MAX } else { HEAVY_SLICE_COST };
    let rate = account.tenant.rate.load(Relaxed);
    if rate == 0 || account.is_super {
        return Ok(slice_cost);
    }
    if let Some(hold) = account.hold.filter(|hold| hold.rate == rate && now_ms < hold.until_ms) {
        return Err((hold.until_ms, rate));
    }
    // Reads that waited for a write were answered between two slices.
    account.charge(0, now_ms);
    let mut bucket = account.tenant.bucket.lock();
    match bucket.available(rate, now_ms) {
        Some(cost) => Ok(cost.min(slice_cost)),
        None if must_pass => Ok(1),
        None => Err((bucket.reserve_turn(wanted().min(turn_cost(rate)), rate, latest_ms), rate)),
    }
}
