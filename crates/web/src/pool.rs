//! Pools idle sessions for reuse by the same caller, because opening and closing a session each cost a transaction.

use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::task::AbortHandle;

use crate::session::Session;
use crate::{Caller, Error};

/// The maximum total number of idle sessions.
const IDLE_MAX: usize = 64;
/// The maximum number of idle sessions per address, because they count toward `maxClientCnxns`.
const IDLE_PER_ADDRESS_MAX: usize = 4;

struct Idle {
    key: (IpAddr, Vec<String>),
    session: Session,
    /// The task that closes the session before it could expire.
    timer: AbortHandle,
}

/// The idle sessions, oldest first.
#[derive(Default)]
pub(crate) struct Pool(Arc<Mutex<Vec<Idle>>>);

impl Pool {
    /// A session with the caller's address and identities, for this request alone.
    pub(crate) async fn take(&self, caller: &dyn Caller) -> Result<Session, Error> {
        let key = caller.key();
        while let Some(session) = self.take_idle(&key) {
            if session.is_reusable() {
                return Ok(session);
            }
        }
        Session::open(caller).await
    }

    fn take_idle(&self, key: &(IpAddr, Vec<String>)) -> Option<Session> {
        let mut all = self.0.lock();
        let position = all.iter().rposition(|idle| idle.key == *key)?;
        let idle = all.remove(position);
        idle.timer.abort();
        Some(idle.session)
    }

    /// Returns a session to the pool. The session must have no outstanding request and no watch.
    pub(crate) fn put(&self, caller: &dyn Caller, session: Session) {
        if !session.is_reusable() {
            return;
        }
        let key = caller.key();
        let mut all = self.0.lock();
        let of_address = all.iter().enumerate().filter(|(_, idle)| idle.key.0 == key.0).nth_back(IDLE_PER_ADDRESS_MAX - 1);
        if let Some(oldest) = of_address.map(|(position, _)| position).or((all.len() == IDLE_MAX).then_some(0)) {
            all.remove(oldest).timer.abort();
        }
        let pool = Arc::clone(&self.0);
        let end = session.ping_due;
        let timer = tokio::spawn(async move {
            tokio::time::sleep_until(end).await;
            pool.lock().retain(|idle| idle.timer.id() != tokio::task::id());
        });
        all.push(Idle { key, session, timer: timer.abort_handle() });
    }
}
