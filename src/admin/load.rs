//! Samples the last minute's requests and watch events, so that `top` can show which clients load this server.
//!
//! Each unit of cost is sampled with probability 1 / period, and each sample is weighted by the inverse of its probability. The period
//! adapts to the load so that one second's samples fit in `SECOND_BYTES_MAX`. A light load is counted exactly.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use crate::ids::SessionId;
use crate::proto::error_code::ErrorCode;
use crate::proto::op_code::OpCode;
use crate::tree::acl::Identity;

/// Seconds for which samples are kept.
pub(crate) const SECONDS_KEPT: u32 = 60;
/// Memory for the samples of one second: about a thousand with short paths.
const SECOND_BYTES_MAX: usize = 96 << 10;
/// The target memory use per second. It is below the limit, so that a steady load rarely reaches the limit.
const SECOND_BYTES_WANTED: usize = SECOND_BYTES_MAX / 8 * 7;
/// Up to this cost per second, every request and event is sampled.
const LIGHT_COST_MAX: f32 = 400.0;
/// The minimum sampling period above `LIGHT_COST_MAX`. A sample takes about 600 instructions, a third of a read.
const BUSY_PERIOD_MIN: f32 = 32.0;
/// Bytes that are kept of a path, and of an identity.
pub(crate) const TEXT_BYTES_MAX: usize = 256;
/// A connection picks up the current sampling period after at most this many cost units, even if it takes no sample.
const COUNTDOWN_MAX: u32 = 256;
/// Length, header, type and state come before the path of an event.
const EVENT_PATH_OFFSET: usize = 28;
/// Type, end mark and error come before the path of a multi's first part.
const MULTI_PATH_OFFSET: usize = 9;

/// One connection's countdown to its next sample.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sampler {
    /// The request cost that may still pass before [`Load::record`] must be called.
    left: u32,
    /// The cost units between the end of `left` and the next sample.
    beyond: u32,
    /// The sampling period with which this countdown was drawn.
    period: f32,
}

impl Sampler {
    /// Counts work of this cost. If true, the caller passes it to [`Load::record`].
    #[inline]
    #[must_use]
    pub(crate) fn is_due(&mut self, cost: u32) -> bool {
        let Some(left) = self.left.checked_sub(cost) else { return true };
        self.left = left;
        false
    }

    /// Draws the gap to the next sample from a geometric distribution. This is memoryless, so the gap can be redrawn at any time, and
    /// periodic request patterns cause no bias.
    fn draw(period: f32, random: &mut fastrand::Rng) -> Self {
        let gap = if period > 1.0 { ((1.0 - random.f32()).ln() / (-1.0 / period).ln_1p()) as u32 } else { 0 };
        Self { left: gap.min(COUNTDOWN_MAX), beyond: gap.saturating_sub(COUNTDOWN_MAX), period }
    }
}

/// What a client has made the server do.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Work<'a> {
    /// A request with its body, which may be malformed.
    Request(OpCode, &'a [u8]),
    /// The frame of a watch event that the client gets.
    Event(&'a [u8]),
    /// The opening or resumption of a session.
    Handshake,
}

impl<'a> Work<'a> {
    fn op(self) -> OpCode {
        match self {
            Self::Request(op, _) => op,
            Self::Event(_) => OpCode::NOTIFICATION,
            Self::Handshake => OpCode::CREATE_SESSION,
        }
    }

    fn path(self) -> Option<&'a [u8]> {
        let field = match self {
            Self::Event(frame) => frame.get(EVENT_PATH_OFFSET..)?,
            Self::Request(OpCode::MULTI | OpCode::MULTI_READ, body) => body.get(MULTI_PATH_OFFSET..)?,
            Self::Request(OpCode::SET_WATCHES | OpCode::SET_WATCHES2 | OpCode::RECONFIG | OpCode::AUTH | OpCode::SASL, _) => return None,
            Self::Request(_, body) => body,
            Self::Handshake => return None,
        };
        let (length, rest) = field.split_first_chunk::<4>()?;
        rest.get(..u32::from_be_bytes(*length) as usize).filter(|path| path.starts_with(b"/"))
    }
}

/// The client that caused the work.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Client<'a> {
    /// [`SessionId::NONE`] until the client has a session.
    pub session: SessionId,
    /// The client's IP address.
    pub address: IpAddr,
    /// All identities with which the client's connection has authenticated.
    pub identities: &'a [Identity],
}

/// The result of a request.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SampleOutcome {
    pub(crate) error: Option<ErrorCode>,
    /// The number of created znodes that are not ephemeral, minus the number of deleted znodes of any kind.
    pub(crate) growth: i32,
    /// The number of created ephemeral znodes.
    pub(crate) ephemerals: u32,
}

/// A write is sampled when it arrives, so that stalled writes are visible too. Its connection sets the outcome later.
pub(crate) type SharedOutcome = Arc<OnceLock<SampleOutcome>>;

/// One request or event.
#[derive(Debug)]
pub(crate) struct Sample {
    /// The path followed by the client's identity, in one allocation. `path_bytes` is the boundary.
    text: Box<str>,
    path_bytes: u16,
    /// [`OpCode::NOTIFICATION`] for an event.
    pub op: OpCode,
    /// The client's session.
    pub session: SessionId,
    /// The client's address.
    pub address: IpAddr,
    /// The cost of the request or event. One unit is roughly the work of a small read.
    pub cost: u32,
    /// Bytes of request and reply.
    pub bytes: u32,
    /// The number of requests or events that this sample represents.
    pub weight: f32,
    outcome: Option<SharedOutcome>,
}

impl Sample {
    fn new(work: Work<'_>, cost: u32, bytes: usize, client: Client<'_>, weight: f32) -> Self {
        let path = work.path().unwrap_or_default();
        // Keep one extra byte, so that truncation can be detected.
        let path = String::from_utf8_lossy(&path[..path.len().min(TEXT_BYTES_MAX + 1)]);
        let login =
            client.identities.iter().find(|identity| !matches!(identity.scheme.as_str(), "ip" | "super") && !identity.id.is_empty());
        let text = match login {
            Some(Identity { scheme, id }) => [&*path, scheme, ":", &id[..id.floor_char_boundary(TEXT_BYTES_MAX)]].concat().into(),
            None => Box::from(&*path),
        };
        let Client { session, address, .. } = client;
        let bytes = bytes.try_into().unwrap_or(u32::MAX);
        Self {
            text,
            path_bytes: path.len() as u16,
            op: work.op(),
            session,
            address: address.to_canonical(),
            cost,
            bytes,
            weight,
            outcome: None,
        }
    }

    /// The path, or an empty string if there is none. A result longer than [`TEXT_BYTES_MAX`] may be truncated.
    #[must_use]
    pub(crate) fn path(&self) -> &str {
        &self.text[..self.path_bytes.into()]
    }

    /// The client's first authenticated identity as `SCHEME:ID`, or an empty string. A `digest` id must not be shown to users.
    #[must_use]
    pub(crate) fn login(&self) -> &str {
        &self.text[self.path_bytes.into()..]
    }

    pub(super) fn outcome(&self) -> SampleOutcome {
        self.outcome.as_deref().and_then(OnceLock::get).copied().unwrap_or_default()
    }

    fn memory(&self) -> usize {
        let outcome_bytes = if self.outcome.is_some() { 2 * size_of::<usize>() + size_of::<OnceLock<SampleOutcome>>() } else { 0 };
        size_of::<Self>() + self.text.len() + outcome_bytes
    }
}

/// The inverse of the probability that work of this cost is sampled.
fn weight_of(cost: u32, period: f32) -> f32 {
    if period > 1.0 { -1.0 / (cost as f32 * (-1.0 / period).ln_1p()).exp_m1() } else { 1.0 }
}

/// Randomly decides whether to keep a sample at a new period. Raises its weight to compensate, so that sums stay unbiased.
fn remains(weight: &mut f32, cost: u32, period: f32, random: &mut fastrand::Rng) -> bool {
    let before = *weight;
    *weight = before.max(weight_of(cost, period));
    random.f32() * *weight <= before
}

#[derive(Debug, Default)]
struct Seconds {
    /// The present second of the monotonic clock.
    second: i64,
    present: Vec<Sample>,
    present_bytes: usize,
    /// The total cost that the samples in `present` represent.
    present_cost: f32,
    /// The mean number of cost units between samples. At 1 or below, all work is sampled.
    period: f32,
    /// The samples of each completed second, oldest first.
    past: VecDeque<(i64, Arc<[Sample]>)>,
    random: fastrand::Rng,
}

impl Seconds {
    fn advance(&mut self, now_ms: i64) {
        let second = now_ms.div_euclid(1000);
        if second <= self.second {
            return;
        }
        let used = std::mem::take(&mut self.present_bytes) as f32 / SECOND_BYTES_WANTED as f32;
        self.period = if second == self.second + 1 { (self.period.max(1.0) * used).max(self.period_min()) } else { 1.0 };
        self.present_cost = 0.0;
        self.past.push_back((self.second, self.present.drain(..).collect()));
        self.past.retain(|(past, _)| second - past <= SECONDS_KEPT.into());
        self.second = second;
    }

    fn period_min(&self) -> f32 {
        if self.present_cost > LIGHT_COST_MAX { BUSY_PERIOD_MIN } else { 1.0 }
    }

    fn push(&mut self, sample: Sample) {
        self.present_cost += sample.cost as f32 * sample.weight;
        self.period = self.period.max(self.period_min());
        self.present_bytes += sample.memory();
        self.present.push(sample);
        while self.present_bytes > SECOND_BYTES_MAX {
            self.period = self.period.max(1.0) * 1.5;
            self.present.retain_mut(|sample| remains(&mut sample.weight, sample.cost, self.period, &mut self.random));
            self.present_bytes = self.present.iter().map(Sample::memory).sum();
        }
    }
}

/// The samples of one server.
#[derive(Debug, Default)]
pub(crate) struct Load(Mutex<Seconds>);

impl Load {
    /// Records work for which [`Sampler::is_due`] returned true, with the outcome of a request that may fail or change the number of
    /// znodes. `bytes` counts request and reply. The caller may hold any lock.
    #[cold]
    #[inline(never)]
    pub(crate) fn record(
        &self,
        sampler: &mut Sampler,
        (work, outcome): (Work<'_>, Option<SharedOutcome>),
        cost: u32,
        bytes: usize,
        client: Client<'_>,
        now_ms: i64,
    ) {
        let seconds = &mut *self.0.lock();
        seconds.advance(now_ms);
        let period = seconds.period.max(1.0);
        if cost.saturating_sub(sampler.left) > sampler.beyond {
            // Cap the weight, because a countdown drawn during a load spike would overstate a quiet client's load afterwards.
            let mut weight = weight_of(cost, sampler.period.min(4.0 * period));
            if remains(&mut weight, cost, period, &mut seconds.random) {
                seconds.push(Sample { outcome, ..Sample::new(work, cost, bytes, client, weight) });
            }
        }
        *sampler = Sampler::draw(seconds.period, &mut seconds.random);
    }

    /// The samples of the last `count` whole seconds.
    #[must_use]
    pub(crate) fn last_seconds(&self, count: u32, now_ms: i64) -> Vec<Arc<[Sample]>> {
        let mut seconds = self.0.lock();
        seconds.advance(now_ms);
        let recent = seconds.past.iter().filter(|(past, _)| seconds.second - past <= count.into());
        recent.map(|(_, samples)| Arc::clone(samples)).collect()
    }

    /// Makes sampling deterministic.
    #[cfg(test)]
    pub(super) fn with_seed(seed: u64) -> Self {
        Self(Mutex::new(Seconds { random: fastrand::Rng::with_seed(seed), ..Seconds::default() }))
    }
}
