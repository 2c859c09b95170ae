//! Part of a session that its connection and the session table share. Every request updates it, without a lock.

use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU64, Ordering};

use crate::ids::{SessionId, Zxid};

/// The server that a session's client is connected to, as the leader knows it (`SessionTrackerImpl.checkSession`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Owner {
    /// The client has sent nothing since this leader began to lead.
    Unknown,
    /// The leader itself.
    Here,
    /// A learner, by the number of its link.
    Learner(u64),
}

impl Owner {
    fn to_number(self) -> u64 {
        match self {
            Self::Unknown => 0,
            Self::Here => 1,
            Self::Learner(link) => link.saturating_add(2),
        }
    }
}

/// One session. Times are ms of a monotonic clock.
#[derive(Debug)]
pub struct SessionCell {
    id: SessionId,
    /// The timeout from the createSession txn, which snapshots store.
    created_timeout_ms: i32,
    /// The last txn before a local session began; else zero.
    opened_after: Zxid,
    timeout_ms: AtomicI32,
    last_touch_ms: AtomicI64,
    closing: AtomicBool,
    owner: AtomicU64,
}

impl SessionCell {
    /// A session that is active now.
    #[must_use]
    pub(crate) fn new(id: SessionId, timeout_ms: i32, now_ms: i64) -> Self {
        Self {
            id,
            created_timeout_ms: timeout_ms,
            opened_after: Zxid::ZERO,
            timeout_ms: AtomicI32::new(timeout_ms),
            last_touch_ms: AtomicI64::new(now_ms),
            closing: AtomicBool::new(false),
            owner: AtomicU64::new(Owner::Unknown.to_number()),
        }
    }

    /// Creates a local session, which has no createSession txn.
    pub(crate) fn local(id: SessionId, timeout_ms: i32, now_ms: i64, opened_after: Zxid) -> Self {
        Self { opened_after, ..Self::new(id, timeout_ms, now_ms) }
    }

    pub(crate) fn opened_after(&self) -> Zxid {
        self.opened_after
    }

    /// The session's id.
    #[must_use]
    pub fn id(&self) -> SessionId {
        self.id
    }

    /// The timeout with which the session was created, ms.
    #[must_use]
    pub(crate) fn created_timeout_ms(&self) -> i32 {
        self.created_timeout_ms
    }

    /// The timeout that was negotiated last, ms.
    #[must_use]
    pub(crate) fn timeout_ms(&self) -> i32 {
        self.timeout_ms.load(Ordering::Relaxed)
    }

    /// The client resumed the session with another timeout.
    pub(crate) fn set_timeout_ms(&self, timeout_ms: i32) {
        self.timeout_ms.store(timeout_ms, Ordering::Relaxed);
    }

    /// Records client activity, which postpones the session's expiry.
    pub fn touch(&self, now_ms: i64) {
        self.last_touch_ms.fetch_max(now_ms, Ordering::Relaxed);
    }

    /// When the session expires unless its client is active again.
    #[must_use]
    pub(crate) fn deadline_ms(&self) -> i64 {
        self.last_touch_ms.load(Ordering::Relaxed) + i64::from(self.timeout_ms())
    }

    /// Records that a closeSession was proposed, so that the session's later requests are refused.
    pub(crate) fn set_closing(&self) {
        self.closing.store(true, Ordering::Release);
    }

    /// Reopens the session after its proposed closeSession was lost in a leader change.
    pub(crate) fn set_open(&self) {
        self.closing.store(false, Ordering::Release);
    }

    /// The last activity of the client.
    #[must_use]
    pub(crate) fn touched_ms(&self) -> i64 {
        self.last_touch_ms.load(Ordering::Relaxed)
    }

    /// Records that the client is now connected to `owner`.
    pub(crate) fn set_owner(&self, owner: Owner) {
        self.owner.store(owner.to_number(), Ordering::Relaxed);
    }

    /// Returns whether the client is connected to `owner`. If the owner is unknown, the first server to claim the session becomes its
    /// owner.
    #[must_use]
    pub(crate) fn claim(&self, owner: Owner) -> bool {
        let wanted = owner.to_number();
        match self.owner.load(Ordering::Relaxed) {
            0 => {
                self.owner.store(wanted, Ordering::Relaxed);
                true
            }
            current => current == wanted,
        }
    }

    /// Whether the client is known to be connected to another server.
    #[must_use]
    pub(crate) fn is_elsewhere(&self, than: Owner) -> bool {
        let owner = self.owner.load(Ordering::Relaxed);
        owner != Owner::Unknown.to_number() && owner != than.to_number()
    }

    /// Whether a closeSession is proposed.
    #[must_use]
    pub fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Acquire)
    }
}
