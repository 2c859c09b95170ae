//! The session thread of `paddock lock` and `paddock elect`, which queues for the lock and then renews it.
//!
//! The lock must interoperate with Curator and kazoo. Curator sorts contenders by the text after `lock-` (`latch-` in `LeaderLatch`), and
//! kazoo by the text after `__lock__`. No single name suits both, so one multi creates an ephemeral sequential znode for each marker:
//! `paddock-SESSION-SLOTS-MARKER0000000007`. kazoo ignores names without its marker, and Curator sorts them after all real contenders.
//!
//! A waiter for a single-slot lock watches only its predecessor, so a handover wakes one waiter. Other waiters watch the whole queue:
//! any holder can free one of several slots, and each candidate of an election reports the new leader.

use std::collections::BTreeMap;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use paddock_client::session::{ANY_VERSION, Session, SessionError};
use paddock_proto::create_mode::{EPHEMERAL, EPHEMERAL_SEQUENTIAL};
use paddock_proto::error_code::ErrorCode;
use paddock_proto::records::data::Acl;

use super::semaphore::SemaphoreLayout;
use super::writers::protect;
use crate::ensemble::{Ensemble, ensure_path, is_auth_failure, unless, without_zxid};
use crate::records::lease::Lease;
use crate::system::clock::Moment;
use crate::system::process::wait_readable;

/// The substrings by which Curator and kazoo recognize a contender's znode. `paddock lock` creates znodes for the first two, and `paddock
/// elect` for the first three. The last marks kazoo's read lock.
const MARKERS: [&str; 4] = ["lock-", "__lock__", LATCH, "__rlock__"];
const LATCH: &str = "latch-";
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// An update from the session thread to the command's main thread.
pub(crate) enum LockEvent {
    /// A server has opened a session.
    Connected,
    /// Another contender holds the lock. `data` and `session` are those of its znode, and are empty if an ACL hides them.
    /// `is_watched` says whether another event will follow when that holder leaves.
    Waiting { znode: String, data: String, session: Option<i64>, is_watched: bool },
    /// This process has acquired or renewed the lock, with this fencing token and lease.
    Held(i64, Lease),
    /// No server answers; the session keeps trying.
    Unreachable(String),
    /// The lock was lost, or a permanent error prevents acquiring it.
    Failed(String),
}

/// One contender in the lock queue, with all its znodes.
#[derive(Debug)]
struct QueueEntry<'a> {
    owner: &'a str,
    sequence: u64,
    slots: usize,
    names: Vec<&'a str>,
}

/// Groups the lock's children by contender, in queue order. Curator and kazoo contenders are exclusive, so they count as `--slots 1`.
fn queue(children: &[String]) -> Vec<QueueEntry<'_>> {
    let mut places = BTreeMap::new();
    for name in children {
        let Some((head, digits)) = name.split_at_checked(name.len().saturating_sub(10)) else { continue };
        let Some(prefix) = MARKERS.iter().find_map(|marker| head.strip_suffix(marker)) else { continue };
        let Ok(sequence) = digits.parse() else { continue };
        let slots = prefix.strip_prefix("paddock-").and_then(|rest| rest.split('-').nth(1)?.parse().ok());
        let owner = if slots.is_some() { prefix } else { name };
        let place = places.entry(owner).or_insert(QueueEntry { owner, sequence, slots: slots.unwrap_or(1), names: Vec::new() });
        place.sequence = place.sequence.min(sequence);
        place.names.push(name.as_str());
    }
    let mut places: Vec<_> = places.into_values().collect();
    places.sort_by_key(|place| place.sequence);
    places
}

/// Whether the last contender in `places` may hold the lock. It may if the number of contenders in `places` exceeds none of their `slots`
/// limits.
fn is_admitted(places: &[QueueEntry<'_>]) -> bool {
    places.iter().all(|place| places.len() <= place.slots)
}

/// The settings with which this process contends for a lock.
pub(crate) struct Contender {
    pub ensemble: Ensemble,
    pub path: String,
    /// The ACL that `--writer` requires, if that option is given.
    pub private_acl: Option<Vec<Acl<'static>>>,
    pub slots: u16,
    pub semaphore: Option<SemaphoreLayout>,
    pub value: String,
    pub is_election: bool,
    pub notify: Box<dyn Fn(LockEvent) + Send>,
    /// The main thread closes the other end of this socket to release the lock.
    pub release: UnixStream,
}

impl Contender {
    /// Acquires and renews the lock until `release` is closed.
    /// The session is never closed earlier, because the user's command that runs under the lock may still be running.
    pub(crate) fn run(&self) {
        let mut session = None;
        let mut held = None;
        let mut pause = Duration::ZERO;
        while !wait_readable(&[&self.release], std::mem::take(&mut pause)) {
            let began = Moment::now();
            let result = match (&mut session, &mut held) {
                (None, _) => self.ensemble.open_for_lease(None).map(|opened| {
                    session = Some(opened);
                    (self.notify)(LockEvent::Connected);
                }),
                (Some(session), None) => self.contend(session).map(|won| held = won),
                (Some(session), Some(held)) => self.renew_lease(session, held),
            };
            let Err(error) = result else { continue };
            let code = if let SessionError::Refused { code, .. } = error { Some(code) } else { None };
            let is_expired = matches!(error, SessionError::Expired(_)) || code == Some(ErrorCode::SESSION_EXPIRED);
            let is_transient = [ErrorCode::SESSION_MOVED, ErrorCode::THROTTLED_OP].map(Some).contains(&code);
            let was_never_renewed = held.as_ref().is_none_or(|held| held.renewed_at.is_none());
            let is_denied = session.is_none() && is_auth_failure(&error);
            pause = (began + RETRY_PAUSE).remaining();
            if is_expired && was_never_renewed {
                session = None;
                held = None;
            } else if is_expired || (code.is_some() && !is_transient) || is_denied {
                self.fail(format!("{error}{}", self.remedy(code)));
            } else {
                (self.notify)(LockEvent::Unreachable(error.to_string()));
                if held.is_none() && matches!(error, SessionError::NoSession { .. }) {
                    session = session.and_then(|old| self.resume(old));
                }
            }
        }
        if let Some(mut session) = session {
            // `close` is not retried, so first send a request that detects a broken connection.
            let _ = session.exists(&self.path, false);
            let _ = session.close();
        }
    }

    /// Reports a permanent error, and waits until the main thread releases the lock.
    fn fail(&self, why: String) {
        (self.notify)(LockEvent::Failed(why));
        while !wait_readable(&[&self.release], self.ensemble.timeout) {}
    }

    fn remedy(&self, code: Option<ErrorCode>) -> &'static str {
        match (code, self.private_acl.is_some()) {
            (Some(ErrorCode::NO_AUTH), false) => "; give credentials with --auth, SASL or a TLS certificate, or change the znode's ACL",
            (Some(ErrorCode::NO_AUTH), true) => {
                "; this client must authenticate as a --writer, and the ACL of the existing path must allow that identity. \
                 `paddock cli whoami` shows the client's identities"
            }
            (Some(ErrorCode::INVALID_ACL), true) => "; check the spelling of each --writer, and that the servers have its scheme enabled",
            _ => "",
        }
    }

    fn acl(&self) -> Vec<Acl<'static>> {
        self.private_acl.clone().unwrap_or_else(|| self.ensemble.acl())
    }

    /// Reconnects without sending the last seen zxid, because a wiped ensemble rejects a client with a higher zxid. Returns `None` if the
    /// session has expired.
    fn resume(&self, old: Session) -> Option<Session> {
        match self.ensemble.open_for_lease(Some(without_zxid(&old))) {
            Err(SessionError::Expired(_)) => None,
            result => Some(result.unwrap_or(old)),
        }
    }

    /// Performs one step of acquiring the lock. Returns `None` if the caller must call again.
    fn contend(&self, session: &mut Session) -> Result<Option<Held>, SessionError> {
        // Sync first, because an earlier multi may have committed even though its response was lost.
        session.sync(&self.path)?;
        while session.next_event().is_some() {}
        // The step that creates this contender's znodes never acquires the lock, so the ACLs are checked again after that step.
        if let Some(acl) = &self.private_acl {
            let mut paths = vec![self.path.clone()];
            paths.extend(self.semaphore.iter().flat_map(|layout| [layout.lock(&self.path), layout.leases(&self.path)]));
            if let Some(why) = protect(session, &paths, acl)? {
                self.fail(why);
                return Ok(None);
            }
        }
        match self.semaphore {
            Some(layout) => self.contend_for_lease(session, layout),
            None => self.contend_in_queue(session, &self.path, self.slots),
        }
    }

    /// Takes the mutex that protects the semaphore. When a slot is free, occupies it by creating a lease znode, and releases the mutex.
    fn contend_for_lease(&self, session: &mut Session, layout: SemaphoreLayout) -> Result<Option<Held>, SessionError> {
        let parent = layout.leases(&self.path);
        let acl = self.acl();
        let lease = format!("{parent}/paddock-{:x}-lease", session.id().0);
        if let Some(stat) = session.exists(&lease, false)? {
            return Ok(Some(Held { parent, znodes: vec![lease], token: stat.czxid, renewed_at: None }));
        }
        let Some(inner) = self.contend_in_queue(session, &layout.lock(&self.path), 1)? else { return Ok(None) };
        let Some(leases) = unless(ErrorCode::NO_NODE, session.children(&parent, true))? else {
            return ensure_path(session, &parent, &acl).map(|()| None);
        };
        layout.agree_on_slots(session, &self.path, self.slots)?;
        if leases.len() >= self.slots.into() {
            return self.wait_behind(session, Some(&format!("{parent}/{}", leases[0])), true).map(|()| None);
        }
        let exchanged = session.multi(&format!("create {lease}"), |multi| {
            inner.znodes.iter().for_each(|znode| multi.delete(znode, ANY_VERSION));
            multi.create(&lease, self.value.as_bytes(), &acl, EPHEMERAL);
        });
        unless(ErrorCode::NO_NODE, exchanged).map(|_| None)
    }

    fn contend_in_queue(&self, session: &mut Session, path: &str, slots: u16) -> Result<Option<Held>, SessionError> {
        let owner = format!("paddock-{:x}-{slots}-", session.id().0);
        let markers = &MARKERS[..if self.is_election { 3 } else { 2 }];
        let acl = self.acl();
        let watches_queue = slots > 1 || self.is_election || self.semaphore.is_some();
        let Some(children) = unless(ErrorCode::NO_NODE, session.children(path, watches_queue))? else {
            return ensure_path(session, path, &acl).map(|()| None);
        };
        let places = queue(&children);
        let Some(at) = places.iter().position(|place| place.owner == owner) else {
            if children.iter().any(|name| name.starts_with(&owner)) {
                return Err(exhausted(path));
            }
            let created = session.multi(&format!("create a znode below {path}"), |multi| {
                for marker in markers {
                    multi.create(&format!("{path}/{owner}{marker}"), self.value.as_bytes(), &acl, EPHEMERAL_SEQUENTIAL);
                }
            });
            return unless(ErrorCode::NO_NODE, created).map(|_| None);
        };
        let znodes: Vec<String> = places[at].names.iter().map(|name| format!("{path}/{name}")).collect();
        if places[at].sequence >= i32::MAX as u64 - MARKERS.len() as u64 {
            return Err(exhausted(path));
        } else if znodes.len() != markers.len() {
            // Another client deleted one of this contender's znodes, so Curator or kazoo can no longer see the contender. Delete its other
            // znodes, and queue again.
            return znodes
                .iter()
                .try_for_each(|znode| unless(ErrorCode::NO_NODE, session.delete(znode, ANY_VERSION)).map(drop))
                .map(|()| None);
        } else if is_admitted(&places[..=at]) {
            return Ok(session.exists(&znodes[0], false)?.map(|stat| Held {
                parent: path.to_owned(),
                znodes,
                token: stat.czxid,
                renewed_at: None,
            }));
        }
        if !watches_queue && !watch_deletion(session, path, places[at - 1].names[0])? {
            return Ok(None);
        }
        let mut holder = Some(format!("{path}/{}", places[0].names[0]));
        if let Some(parent) = self.semaphore.map(|layout| layout.leases(&self.path)) {
            // Report a holder only if all slots are taken. Brief contention on the mutex that protects the semaphore must not make `--wait
            // 0` fail.
            let leases = unless(ErrorCode::NO_NODE, session.children(&parent, true))?.unwrap_or_default();
            holder = (leases.len() >= self.slots.into()).then(|| format!("{parent}/{}", leases[0]));
        }
        self.wait_behind(session, holder.as_deref(), watches_queue || at == 1).map(|()| None)
    }

    /// Reports the lock holder's znode to the main thread, and waits for a watch event or a request to stop contending.
    fn wait_behind(&self, session: &mut Session, holder: Option<&str>, is_watched: bool) -> Result<(), SessionError> {
        if let Some(holder) = holder {
            let Some(first) = unless(ErrorCode::NO_NODE, unless(ErrorCode::NO_AUTH, session.get(holder, false)))? else { return Ok(()) };
            let owner = first.as_ref().map(|(_, stat)| stat.ephemeral_owner).filter(|&owner| owner != 0);
            let data = String::from_utf8_lossy(&first.and_then(|(data, _)| data).unwrap_or_default()).into_owned();
            (self.notify)(LockEvent::Waiting { znode: session.full_path(holder), data, session: owner, is_watched });
        }
        while !self.wait(session, Moment::now() + session.timeout() / 6)? {
            session.sync(&self.path)?;
        }
        Ok(())
    }

    /// Renews the lock by writing its znodes, and waits until the next renewal. Unlike `sync`, a write confirms a quorum on ZooKeeper too.
    fn renew_lease(&self, session: &mut Session, held: &mut Held) -> Result<(), SessionError> {
        // Set a child watch, so that a deletion of the lock's znodes is noticed immediately.
        let children = session.children(&held.parent, true)?;
        if let Some(znode) = held.znodes.iter().find(|znode| !children.iter().any(|name| *name == znode[held.parent.len() + 1..])) {
            return Err(SessionError::Refused { what: format!("renew {znode}"), code: ErrorCode::NO_NODE });
        }
        // Skip the znode for Curator's election. After a data change, a waiting `LeaderLatch` does not set its watch again, and would never
        // become leader.
        let written = held.znodes.iter().filter(|znode| !znode[held.parent.len()..].contains(LATCH));
        let sent = Moment::now();
        let timeout = session.timeout();
        session.multi("renew the lock's znodes", |multi| written.for_each(|znode| multi.set(znode, self.value.as_bytes(), ANY_VERSION)))?;
        // A follower reports session activity to the leader up to half a tick late. After a long pause between renewals, the leader may
        // therefore still count the session timeout from the previous renewal, so limit how far the lease advances.
        let counted = held.renewed_at.replace(sent).map_or(sent, |before| sent.min(before + timeout / 4));
        (self.notify)(LockEvent::Held(held.token, Lease { sent: counted, timeout }));
        self.wait(session, sent + timeout / 6).map(drop)
    }

    /// Waits for a watch event or a request to release the lock. Returns `false` if `until` passes first.
    fn wait(&self, session: &mut Session, until: Moment) -> Result<bool, SessionError> {
        while session.wait(Duration::ZERO)?.is_none() && !wait_readable(&[&self.release], Duration::ZERO) {
            match session.socket() {
                _ if Moment::now() >= until => return Ok(false),
                Some(socket) => wait_readable(&[&self.release, &socket], until.remaining()),
                None => wait_readable(&[&self.release], RETRY_PAUSE),
            };
        }
        Ok(true)
    }
}

/// Watches for the deletion of a contender's znode. Returns `false` if the znode is gone already.
fn watch_deletion(session: &mut Session, parent: &str, name: &str) -> Result<bool, SessionError> {
    // Unlike a data watch, a child watch is not triggered by the holder's renewals.
    match unless(ErrorCode::NO_NODE, unless(ErrorCode::NO_AUTH, session.children(&format!("{parent}/{name}"), true)))? {
        Some(Some(_)) => Ok(true),
        // A znode that an ACL hides cannot be watched, but its parent can.
        Some(None) => {
            Ok(unless(ErrorCode::NO_NODE, session.children(parent, true))?.is_some_and(|names| names.iter().any(|own| own == name)))
        }
        None => Ok(false),
    }
}

struct Held {
    parent: String,
    znodes: Vec<String>,
    token: i64,
    /// When the last successful renewal was sent.
    renewed_at: Option<Moment>,
}

fn exhausted(path: &str) -> SessionError {
    SessionError::Refused {
        what: format!("queue for the lock, since {path} has used up its sequence numbers and must be deleted"),
        code: ErrorCode::BAD_ARGUMENTS,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admitted(children: &[&str]) -> Vec<u64> {
        let children: Vec<String> = children.iter().copied().map(String::from).collect();
        let places = queue(&children);
        (0..places.len()).filter(|at| is_admitted(&places[..=*at])).map(|at| places[at].sequence).collect()
    }

    #[test]
    fn the_znodes_of_one_session_take_one_slot() {
        let children =
            ["paddock-a-2-__lock__0000000001", "paddock-c-2-lock-0000000004", "paddock-a-2-lock-0000000000", "paddock-b-2-lock-0000000002"];
        assert_eq!(admitted(&children), [0, 2]);
    }

    #[test]
    fn a_library_contender_is_exclusive_and_unrelated_children_are_ignored() {
        for other in ["_c_1-lock-0000000003", "ff__lock__0000000003", "ff__rlock__0000000003", "_c_1-latch-0000000003"] {
            assert_eq!(admitted(&["paddock-a-5-lock-0000000004", other, "notes", "item-0000000000", "€€€€"]), [3]);
        }
    }
}
