//! Shares the server fairly among tenants, the applications that use it, so that one tenant's load cannot starve the others
//! (docs/operating/tenants.md).
//!
//! Each connection adds the cost of its requests to its tenant's counters ([`account`]). Every [`REVIEW_MS`], tenants are classified by
//! their recent load. While several tenants are active, a tenant with high load is *heavy*: it runs on a separate event loop ([`lanes`]),
//! and if it writes a lot, the [`WriteWindow`] limits its outstanding writes. Writes submitted through other servers are counted when they
//! are applied, so servers need no extra messages to compute that limit.

pub(super) mod account;
mod commit_time;
pub(super) mod cost;
pub(super) mod held_input;
pub(super) mod lanes;
mod rules;
mod token_bucket;
mod write_window;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU32, AtomicU64, Ordering::Relaxed};

use foldhash::HashMap;
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

use crate::admin::view::TenantView;
use crate::config::TenantSettings;
use crate::proto::txn::Body;
use crate::tree::watch::WatchQuota;
use commit_time::CommitTime;
use lanes::{COMMON_LANE, Lane, OWN_LANES, SHARED_LANE};
use rules::TenantRules;
use token_bucket::TokenBucket;
use write_window::WriteWindow;

/// How often each tenant's recent load is recomputed, to decide which tenants must be restricted.
pub(super) const REVIEW_MS: i64 = 100;
/// The half-life with which a tenant's recent cost decays.
const HALF_LIFE_MS: f64 = 250.0;
/// How long a tenant counts as active after a request. High-load tenants are restricted only while another tenant is active, so this period
/// must cover a client that sends a request only every few seconds.
const ACTIVE_MS: i64 = 10_000;
/// How long a tenant counts as active after a request if its recent cost is at least [`FLOOD_COST`]. The period is short, so that other
/// tenants are not restricted for the sake of a bulk job that has finished.
const ACTIVE_AFTER_FLOOD_MS: i64 = 500;
const FLOOD_COST: f64 = 4.0 * HEAVY_COST;
/// The recent cost (an exponentially decaying sum) at which a tenant counts as heavy and may be restricted. It corresponds to a steady
/// 2,000 cost units per second.
const HEAVY_COST: f64 = 625.0;
/// A tenant's outstanding writes are limited only if it writes at least this fraction of what the busiest tenant writes.
const HEAVY_WRITER_PART: f64 = 0.25;
/// A tenant that is already restricted for high load has its cost multiplied by this factor, so that its status does not flap near a
/// threshold.
const HYSTERESIS: f64 = 2.0;
/// Growth of the write window (the limit on outstanding writes of high-load tenants) per ms of commit latency: roughly the cost of the
/// writes that a server handles in that time.
const WINDOW_COST_PER_MS: f64 = 1200.0;
/// The total cost of the writes that high-load tenants may have outstanding across the ensemble, at zero commit latency. In
/// `benches/tenants` on one server, a value of 600 lowers such a tenant's throughput by 40 %, and with 2,800 a quiet client's write takes
/// three times as long as on an idle server.
const WINDOW_COST: f64 = 1100.0;
/// Multiplies the limit on outstanding writes while every writing tenant causes high load. The limit then only divides the throughput among
/// them, since there is no light writer whose latency needs protecting.
const WIDE_WINDOW_FACTOR: f64 = 2.0;
/// The limit on a tenant's outstanding writes is divided among the servers by where the tenant writes. Each server gets at least this
/// fraction, so that clients that connect to it later can ramp up.
const LOCAL_PART_MIN: f64 = 0.125;
/// Maximum number of tenants derived automatically from paths. Further applications share the `(other)` tenant.
const AUTOMATIC_MAX: usize = 256;
/// Only this many bytes of a path's first component are used to distinguish automatic tenants.
const COMPONENT_BYTES_MAX: usize = 64;

/// One application's load counters and limits. A tenant is either configured, or derived automatically from a path's first component.
#[derive(Debug, Default)]
pub(super) struct Tenant {
    pub(super) name: Box<str>,
    /// For an automatic tenant, the first path component that identifies it.
    component: Option<Box<[u8]>>,
    /// The tenant's watch quota. Only configured tenants have one.
    pub(super) watches: Option<Arc<WatchQuota>>,
    requests: AtomicU64,
    cost: AtomicU64,
    /// Total cost of the tenant's writes submitted through this member (index 0) and through other members (index 1).
    writes: [AtomicU64; 2],
    /// The part of `writes` that has decayed and no longer counts as recent.
    decayed_writes: AtomicU64,
    held_ms: AtomicU64,
    /// Whether the tenant has a rate limit or is restricted for high load. Connections of unrestricted tenants check only this flag, which
    /// keeps their path fast.
    pub(super) is_limited: AtomicBool,
    pub(super) lane: AtomicU8,
    pub(super) is_heavy_writer: AtomicBool,
    /// The rate limit in cost units per second, or 0 for no limit.
    pub(super) rate: AtomicU32,
    bucket: Mutex<TokenBucket>,
    /// Expensive reads are served round-robin, one per tenant in each round. This is the round of this tenant's most recently queued read.
    pub(super) slow_round: AtomicU64,
}

impl Tenant {
    pub(super) fn new(name: &str, is_configured: bool) -> Arc<Self> {
        Arc::new(Self { name: name.into(), watches: is_configured.then(Arc::default), ..Self::default() })
    }

    /// Creates the automatic tenant for a first path component. The name is percent-encoded, so that it is valid in every metrics format.
    fn automatic(component: &[u8]) -> Arc<Self> {
        const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
        let name = format!("/{}", percent_encode(component, ESCAPED));
        Arc::new(Self { name: name.into(), component: Some(component.into()), ..Self::default() })
    }

    fn is_configured(&self) -> bool {
        self.watches.is_some()
    }

    /// Whether this is the automatic tenant for `path`.
    fn has_component_of(&self, path: &[u8]) -> bool {
        self.component.as_deref() == Some(component_of(path))
    }

    /// Counts requests from this member's clients. `cost` includes `write_cost`.
    #[inline]
    pub(super) fn count(&self, requests: u64, cost: u64, write_cost: u64) {
        self.requests.fetch_add(requests, Relaxed);
        self.cost.fetch_add(cost, Relaxed);
        if write_cost > 0 {
            self.writes[0].fetch_add(write_cost, Relaxed);
        }
    }

    /// Returns the cost of the tenant's recent writes across the whole ensemble.
    fn recent_writes(&self) -> u64 {
        (self.writes[0].load(Relaxed) + self.writes[1].load(Relaxed)).saturating_sub(self.decayed_writes.load(Relaxed))
    }

    fn update_is_limited(&self) {
        let is_heavy = self.lane.load(Relaxed) != COMMON_LANE || self.is_heavy_writer.load(Relaxed);
        self.is_limited.store(is_heavy || self.rate.load(Relaxed) > 0, Relaxed);
    }
}

fn component_of(path: &[u8]) -> &[u8] {
    let below = path.get(1..path.len().min(1 + COMPONENT_BYTES_MAX)).unwrap_or_default();
    below.split(|&byte| byte == b'/').next().unwrap_or_default()
}

/// Indexes into a tenant's counters: total local cost, cost of local writes, and cost of writes submitted through other members.
const LOCAL_COST: usize = 0;
const LOCAL_WRITES: usize = 1;
const FOREIGN_WRITES: usize = 2;

/// A tenant and its recent load, which is recomputed every [`REVIEW_MS`].
struct TenantLoad {
    tenant: Arc<Tenant>,
    /// The values of the tenant's counters when its load was last recomputed.
    seen: [u64; 3],
    /// Exponentially decayed versions of the counters.
    recent: [f64; 3],
    active_until_ms: i64,
    /// Until when the tenant counts as an active writer.
    writes_until_ms: i64,
}

impl TenantLoad {
    fn new(tenant: Arc<Tenant>) -> Self {
        Self { tenant, seen: [0; 3], recent: [0.0; 3], active_until_ms: i64::MIN, writes_until_ms: i64::MIN }
    }

    fn counters(&self) -> [u64; 3] {
        [&self.tenant.cost, &self.tenant.writes[0], &self.tenant.writes[1]].map(|counter| counter.load(Relaxed))
    }

    /// Adds the cost counted since the previous update at `since_ms`, then decays the total by `weight`. The new cost is treated as
    /// incurred at `since_ms`, because any request more than [`REVIEW_MS`] later would have triggered an update first.
    fn update(&mut self, since_ms: i64, weight: f64) {
        let counters = self.counters();
        let recent: [f64; 3] = std::array::from_fn(|at| self.recent[at] + (counters[at] - self.seen[at]) as f64);
        if counters != self.seen {
            let is_flood = recent[LOCAL_COST] + recent[FOREIGN_WRITES] >= FLOOD_COST;
            self.active_until_ms = since_ms + if is_flood { ACTIVE_AFTER_FLOOD_MS } else { ACTIVE_MS };
            if counters[LOCAL_WRITES..] != self.seen[LOCAL_WRITES..] {
                self.writes_until_ms = self.active_until_ms;
            }
        }
        self.recent = recent.map(|cost| cost * weight);
        self.seen = counters;
        let writes = counters[LOCAL_WRITES] + counters[FOREIGN_WRITES];
        self.tenant.decayed_writes.store(writes.saturating_sub(self.writes() as u64), Relaxed);
    }

    fn is_active(&self, now_ms: i64) -> bool {
        now_ms < self.active_until_ms
    }

    fn is_writing(&self, now_ms: i64) -> bool {
        now_ms < self.writes_until_ms
    }

    fn writes(&self) -> f64 {
        self.recent[LOCAL_WRITES] + self.recent[FOREIGN_WRITES]
    }

    fn lane(&self) -> Lane {
        self.tenant.lane.load(Relaxed)
    }
}

fn with_hysteresis(cost: f64, has_state: bool) -> f64 {
    if has_state { cost * HYSTERESIS } else { cost }
}

struct Table {
    is_fair: bool,
    /// Upper bound on the write window (the limit on outstanding writes of high-load tenants). With a larger window,
    /// `globalOutstandingLimit` would take effect first, and it throttles per connection rather than per tenant.
    window_cost_max: f64,
    rules: Arc<TenantRules>,
    /// The load of every tenant. The first two entries are always the built-in tenants `(sessions)` and `(other)`.
    entries: Vec<TenantLoad>,
    automatic: HashMap<Box<[u8]>, Arc<Tenant>>,
    reviewed_ms: i64,
}

impl Table {
    /// Assigns each tenant to an event loop. The busiest high-load tenants get a loop each, the other high-load tenants share one loop, and
    /// all remaining tenants use the default loop.
    fn assign_lanes(&self, may_be_heavy: impl Fn(&Tenant) -> bool) {
        let mut heavy = Vec::new();
        let has_own = |entry: &TenantLoad| OWN_LANES.contains(&entry.lane());
        for entry in &self.entries {
            if may_be_heavy(&entry.tenant) && with_hysteresis(entry.recent[LOCAL_COST], entry.lane() != COMMON_LANE) >= HEAVY_COST {
                heavy.push((with_hysteresis(entry.recent[LOCAL_COST], has_own(entry)), entry));
            } else {
                entry.tenant.lane.store(COMMON_LANE, Relaxed);
            }
        }
        heavy.sort_by(|one, other| other.0.total_cmp(&one.0));
        let (heaviest, rest) = heavy.split_at(heavy.len().min(OWN_LANES.len()));
        rest.iter().for_each(|(_, entry)| entry.tenant.lane.store(SHARED_LANE, Relaxed));
        for (_, entry) in heaviest.iter().filter(|(_, entry)| !has_own(entry)) {
            let free = OWN_LANES.into_iter().find(|&lane| heaviest.iter().all(|(_, other)| other.lane() != lane));
            entry.tenant.lane.store(free.unwrap_or(SHARED_LANE), Relaxed);
        }
    }

    /// Marks the tenants that write so much that their outstanding writes must be limited. If there are any, returns the factor that
    /// converts the ensemble-wide limit on those writes into this server's limit.
    fn find_heavy_writers(&self, is_contended: bool, now_ms: i64) -> Option<f64> {
        let applications = &self.entries[1..];
        let threshold = applications.iter().map(|entry| entry.writes() * HEAVY_WRITER_PART).fold(HEAVY_COST, f64::max);
        let mut count = 0.0;
        let mut local_parts = 0.0;
        let mut has_others = false;
        for entry in applications {
            let is_heavy = is_contended && with_hysteresis(entry.writes(), entry.tenant.is_heavy_writer.load(Relaxed)) >= threshold;
            entry.tenant.is_heavy_writer.store(is_heavy, Relaxed);
            has_others |= !is_heavy && entry.is_writing(now_ms);
            if is_heavy {
                count += 1.0;
                local_parts += (entry.recent[LOCAL_WRITES] / entry.writes()).max(LOCAL_PART_MIN);
            }
        }
        (count > 0.0).then(|| local_parts / count * if has_others { 1.0 } else { WIDE_WINDOW_FACTOR })
    }
}

/// All tenants of a server. Its internal locks may be acquired while holding any other lock.
pub(crate) struct Tenants {
    table: Mutex<Table>,
    next_review_ms: AtomicI64,
    /// Incremented when tenants are reconfigured or removed, so that connections determine their tenant again.
    generation: AtomicU64,
    has_heavy_writers: AtomicBool,
    /// The built-in tenant for handshakes, and for connections that have not yet accessed a path.
    sessions: Arc<Tenant>,
    other: Arc<Tenant>,
    pub(super) window: WriteWindow,
    /// The commit latency estimate that determines the size of the write window (the limit on outstanding writes of high-load tenants).
    pub commit_time: CommitTime,
}

impl Default for Tenants {
    fn default() -> Self {
        let sessions = Tenant::new("(sessions)", false);
        let other = Tenant::new("(other)", false);
        let entries = [&sessions, &other].map(|tenant| TenantLoad::new(Arc::clone(tenant))).into();
        Self {
            table: Mutex::new(Table {
                is_fair: true,
                window_cost_max: f64::MAX,
                rules: Arc::default(),
                entries,
                automatic: HashMap::default(),
                reviewed_ms: 0,
            }),
            next_review_ms: AtomicI64::new(0),
            generation: AtomicU64::new(1),
            has_heavy_writers: AtomicBool::new(false),
            sessions,
            other,
            window: WriteWindow::default(),
            commit_time: CommitTime::default(),
        }
    }
}

impl fmt::Debug for Tenants {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tenants").finish_non_exhaustive()
    }
}

impl Tenants {
    /// Applies the tenant configuration. Existing tenants keep their counters and watches. `outstanding_max` is `globalOutstandingLimit`.
    fn configure(&self, settings: &TenantSettings, outstanding_max: usize) {
        let mut table = self.table.lock();
        table.window_cost_max = outstanding_max as f64 * f64::from(cost::WRITE);
        let is_removed = |entry: &mut TenantLoad| entry.tenant.is_configured() && !settings.named.contains_key(&*entry.tenant.name);
        for TenantLoad { tenant, .. } in table.entries.extract_if(.., is_removed) {
            tenant.rate.store(0, Relaxed);
            tenant.watches.iter().for_each(|watches| watches.set_max(None));
        }
        let mut rules = TenantRules::default();
        for (name, limits) in &settings.named {
            let known = table.entries.iter().find(|entry| *entry.tenant.name == **name).map(|entry| Arc::clone(&entry.tenant));
            let tenant = known.unwrap_or_else(|| {
                let tenant = Tenant::new(name, true);
                table.entries.push(TenantLoad::new(Arc::clone(&tenant)));
                tenant
            });
            let rate = limits.rate.unwrap_or(0);
            if tenant.rate.swap(rate, Relaxed) != rate {
                *tenant.bucket.lock() = TokenBucket::default();
            }
            tenant.update_is_limited();
            tenant.watches.iter().for_each(|watches| watches.set_max(limits.watches_max));
            limits.matches.iter().for_each(|rule| rules.add(rule, Arc::clone(&tenant)));
        }
        table.rules = Arc::new(rules);
        table.is_fair = settings.has_fair_shares;
        self.generation.fetch_add(1, Relaxed);
    }

    /// Describes the settings in force, and the tenant that owns `path`.
    #[cfg(test)]
    pub(crate) fn applied_settings(&self, path: &[u8]) -> String {
        let table = self.table.lock();
        let limits = |tenant: &Tenant| (tenant.name.clone(), tenant.rate.load(Relaxed), tenant.watches.as_ref().map(|quota| quota.max()));
        let tenants = Vec::from_iter(table.entries.iter().map(|entry| limits(&entry.tenant)));
        format!("{:?}", (table.is_fair, table.window_cost_max, tenants, table.rules.of_path(path).map(|tenant| &tenant.name)))
    }

    fn generation(&self) -> u64 {
        self.generation.load(Relaxed)
    }

    fn rules(&self) -> Arc<TenantRules> {
        Arc::clone(&self.table.lock().rules)
    }

    /// Whether any tenant currently writes so much that its outstanding writes are limited.
    #[must_use]
    pub(crate) fn has_heavy_writers(&self) -> bool {
        self.has_heavy_writers.load(Relaxed)
    }

    /// Returns the tenant named after the first component of `path`, creating it if needed. Returns `(other)` if there are too many
    /// tenants.
    fn automatic(&self, path: &[u8]) -> Arc<Tenant> {
        let mut table = self.table.lock();
        let component = component_of(path);
        if let Some(tenant) = table.automatic.get(component) {
            return Arc::clone(tenant);
        }
        if table.automatic.len() >= AUTOMATIC_MAX {
            return Arc::clone(&self.other);
        }
        let tenant = Tenant::automatic(component);
        table.automatic.insert(component.into(), Arc::clone(&tenant));
        let active_until_ms = table.reviewed_ms + ACTIVE_MS;
        table.entries.push(TenantLoad { active_until_ms, ..TenantLoad::new(Arc::clone(&tenant)) });
        tenant
    }

    /// Recomputes the tenants' load and restrictions if [`REVIEW_MS`] has passed. Must be called before new work is counted, because the
    /// recomputation treats all counted work as dating from the previous one.
    #[inline]
    fn keep_current(&self, now_ms: i64) {
        if now_ms >= self.next_review_ms.load(Relaxed) {
            self.review(now_ms);
        }
    }

    #[cold]
    fn review(&self, now_ms: i64) {
        let Some(mut table) = self.table.try_lock().filter(|table| now_ms >= table.reviewed_ms) else { return };
        self.next_review_ms.store(now_ms + REVIEW_MS, Relaxed);
        let since_ms = std::mem::replace(&mut table.reviewed_ms, now_ms);
        let weight = ((since_ms - now_ms) as f64 / HALF_LIFE_MS).exp2();
        table.entries.iter_mut().for_each(|entry| entry.update(since_ms, weight));
        // Skip the `(sessions)` tenant. Every application opens sessions, so handshakes are no sign of a second active tenant.
        let active = table.entries[1..].iter().filter(|entry| table.is_fair && entry.is_active(now_ms)).count();
        table.assign_lanes(|tenant| active >= if std::ptr::eq(tenant, &*self.sessions) { 1 } else { 2 });
        let whole = WINDOW_COST + WINDOW_COST_PER_MS * self.commit_time.ms(now_ms);
        // Outstanding writes need a limit only if several tenants write, because reads do not queue behind other tenants' writes.
        let writing = table.entries[1..].iter().filter(|entry| table.is_fair && entry.is_writing(now_ms)).count();
        let part = table.find_heavy_writers(writing > 1, now_ms);
        // If several tenants are limited, one that has written less may use twice the limit to catch up, so halve the upper bound.
        let writers = table.entries.iter().filter(|entry| entry.tenant.is_heavy_writer.load(Relaxed)).count();
        let window = part.map(|part| (whole * part).min(table.window_cost_max / writers.clamp(1, 2) as f64));
        table.entries.iter().for_each(|entry| entry.tenant.update_is_limited());
        self.has_heavy_writers.store(window.is_some(), Relaxed);
        self.window.set_size(window.map_or(u32::MAX, |size| (size as u32).max(1)), part.unwrap_or(1.0));
        if table.automatic.len() >= AUTOMATIC_MAX {
            self.forget_inactive(&mut table, now_ms);
        }
    }

    fn forget_inactive(&self, table: &mut Table, now_ms: i64) {
        for entry in table.entries.extract_if(.., |entry| entry.tenant.component.is_some() && !entry.is_active(now_ms)) {
            table.automatic.remove(entry.tenant.component.as_deref().unwrap_or_default());
            self.generation.fetch_add(1, Relaxed);
        }
    }

    /// Returns each tenant's metrics. `now_ms` is the monotonic time.
    #[must_use]
    pub(crate) fn views(&self, now_ms: i64) -> Vec<TenantView> {
        self.keep_current(now_ms);
        let view = |TenantLoad { tenant, .. }: &TenantLoad| TenantView {
            name: tenant.name.to_string(),
            requests: tenant.requests.load(Relaxed),
            cost: tenant.cost.load(Relaxed),
            held_ms: tenant.held_ms.load(Relaxed),
            is_heavy: tenant.lane.load(Relaxed) != COMMON_LANE || tenant.is_heavy_writer.load(Relaxed),
            rate: Some(tenant.rate.load(Relaxed)).filter(|&rate| rate > 0),
            watches: tenant.watches.clone(),
        };
        self.table.lock().entries.iter().map(view).collect()
    }
}

/// Charges tenants for one batch of writes submitted through other members. A txn carries no client identity, so its path determines the
/// tenant.
#[derive(Default)]
pub(crate) struct ForeignWrites(Option<(Arc<TenantRules>, Arc<Tenant>)>);

impl ForeignWrites {
    /// Charges a txn whose encoded size is `bytes` to the tenant of its path.
    pub(crate) fn count(&mut self, tenants: &Tenants, body: &Body<'_>, bytes: usize, now_ms: i64) {
        let Some((path, cost)) = cost::of_txn(body, bytes) else { return };
        let path = path.as_bytes();
        let (rules, automatic) = self.0.get_or_insert_with(|| {
            tenants.keep_current(now_ms);
            (tenants.rules(), Arc::clone(&tenants.other))
        });
        let tenant = rules.of_path(path).unwrap_or_else(|| {
            if !automatic.has_component_of(path) {
                *automatic = tenants.automatic(path);
            }
            automatic
        });
        tenant.writes[1].fetch_add(cost.into(), Relaxed);
    }
}

#[cfg(test)]
mod tests;
