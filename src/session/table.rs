//! Table of sessions, with their connections and their expiry (docs/protocol/client.md §2.5).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use super::cell::{Owner, SessionCell};
use super::expiry::ExpiryQueue;
use crate::ids::{ConnectionId, SessionId, Zxid};

struct SessionEntry {
    cell: Arc<SessionCell>,
    connection: Option<ConnectionId>,
    /// The deadline under which the session is in the expiry queue. Its entries with later deadlines are ignored.
    scheduled_ms: i64,
    /// Whether the createSession is applied.
    is_created: bool,
    /// The newest txn that records a move of the session, as far as this server has seen them.
    moved_at: Zxid,
    /// The zxid of the txn that recorded the session's move to `connection`.
    resumed_at: Zxid,
}

/// The sessions, the connection of each, and their expiry.
pub struct SessionTable {
    sessions: BTreeMap<SessionId, SessionEntry>,
    expiry: ExpiryQueue,
    next_id: SessionId,
    tick_time_ms: i64,
    /// The last check for expired sessions.
    looked_ms: Option<i64>,
    /// Whether this server expires sessions, which only a leader does.
    expires: bool,
    /// Sessions that an operator has asked to expire.
    forced: BTreeSet<SessionId>,
}

impl SessionTable {
    /// Creates an empty table. Ids are formed as in `SessionTrackerImpl.initializeNextSessionId`, but from the wall clock. Uptime repeats
    /// after a reboot, so it could produce ids that clients still hold.
    #[must_use]
    pub(crate) fn new(server_id: u8, wall_ms: i64, tick_time_ms: i64) -> Self {
        let seed = ((wall_ms << 24) as u64 >> 8) as i64 | i64::from(server_id) << 56;
        let next_id = SessionId(if seed == i64::MIN { seed + 1 } else { seed });
        Self {
            sessions: BTreeMap::new(),
            expiry: ExpiryQueue::new(tick_time_ms),
            next_id,
            tick_time_ms,
            looked_ms: None,
            expires: true,
            forced: BTreeSet::new(),
        }
    }

    /// Starts expiring sessions when this server becomes the leader. Each session gets a full timeout from `now_ms`, and its owner is
    /// reset.
    pub(crate) fn start_leading(&mut self, now_ms: i64) {
        self.expires = true;
        self.looked_ms = Some(now_ms);
        self.expiry.clear();
        for (&id, entry) in &mut self.sessions {
            entry.cell.touch(now_ms);
            entry.cell.set_owner(Owner::Unknown);
            entry.scheduled_ms = entry.cell.deadline_ms();
            self.expiry.schedule(id, entry.scheduled_ms);
        }
    }

    /// Unbinds all connections when this server stops serving, and discards session creations and closes that were only proposed.
    pub(crate) fn stop_serving(&mut self) {
        self.expires = false;
        self.forced.clear();
        self.expiry.clear();
        self.sessions.retain(|_, entry| entry.is_created);
        for entry in self.sessions.values_mut() {
            entry.cell.set_open();
            entry.connection = None;
        }
    }

    /// A fresh session id.
    pub(crate) fn allocate(&mut self) -> SessionId {
        loop {
            let id = self.next_id;
            self.next_id = SessionId(id.0.wrapping_add(1));
            if id != SessionId::NONE && !self.sessions.contains_key(&id) {
                return id;
            }
        }
    }

    /// Starts tracking a proposed session, with a full timeout from `now_ms`.
    pub(crate) fn track(&mut self, id: SessionId, timeout_ms: i32, now_ms: i64) -> Arc<SessionCell> {
        let cell = Arc::new(SessionCell::new(id, timeout_ms, now_ms));
        self.adopt(&cell, None);
        cell
    }

    /// Takes over a session and its connection from another table, when the session's creation is proposed.
    pub(crate) fn adopt(&mut self, cell: &Arc<SessionCell>, connection: Option<ConnectionId>) {
        let id = cell.id();
        let scheduled_ms = cell.deadline_ms();
        self.sessions.insert(
            id,
            SessionEntry {
                cell: Arc::clone(cell),
                connection,
                scheduled_ms,
                is_created: false,
                moved_at: Zxid::ZERO,
                resumed_at: Zxid::ZERO,
            },
        );
        if self.expires {
            self.expiry.schedule(id, scheduled_ms);
        }
    }

    /// Removes a session and returns it with its connection, for another table.
    pub(crate) fn take(&mut self, id: SessionId) -> Option<(Arc<SessionCell>, Option<ConnectionId>)> {
        self.sessions.remove(&id).map(|entry| (entry.cell, entry.connection))
    }

    /// A client resumes its session with another timeout. With a shorter one it may expire earlier than before.
    pub(crate) fn resume(&mut self, id: SessionId, timeout_ms: i32, now_ms: i64) {
        let Some(entry) = self.sessions.get_mut(&id) else { return };
        entry.cell.set_timeout_ms(timeout_ms);
        entry.cell.touch(now_ms);
        let deadline_ms = entry.cell.deadline_ms();
        if self.expires && self.expiry.bucket(deadline_ms) < self.expiry.bucket(entry.scheduled_ms) {
            entry.scheduled_ms = deadline_ms;
            self.expiry.schedule(id, deadline_ms);
        }
    }

    /// Records that a session's createSession was applied or loaded from disk. Adds an unknown session with a full timeout from `now_ms`.
    pub(crate) fn created(&mut self, id: SessionId, timeout_ms: i32, now_ms: i64) {
        if !self.sessions.contains_key(&id) {
            self.track(id, timeout_ms, now_ms);
        }
        self.sessions.get_mut(&id).expect("the session is tracked").is_created = true;
    }

    /// Replaces all sessions. Each new session is marked as created, and gets a full timeout from `now_ms`.
    pub(crate) fn reload(&mut self, sessions: &[(SessionId, i32)], now_ms: i64) {
        self.clear();
        for &(session, timeout_ms) in sessions {
            self.created(session, timeout_ms, now_ms);
        }
    }

    /// Removes all sessions.
    pub(crate) fn clear(&mut self) {
        self.sessions.clear();
        self.expiry.clear();
    }

    /// Removes a session and returns its connection.
    pub(crate) fn remove(&mut self, id: SessionId) -> Option<ConnectionId> {
        self.sessions.remove(&id).and_then(|entry| entry.connection)
    }

    /// The session, if it is known.
    #[must_use]
    pub fn get(&self, id: SessionId) -> Option<&Arc<SessionCell>> {
        self.sessions.get(&id).map(|entry| &entry.cell)
    }

    /// Binds a session to a connection, or to none, and returns the previous one.
    pub(crate) fn bind(&mut self, id: SessionId, connection: Option<ConnectionId>) -> Option<ConnectionId> {
        self.sessions.get_mut(&id).and_then(|entry| std::mem::replace(&mut entry.connection, connection))
    }

    /// Notes that txn `zxid` recorded a reconnect of the session's client, to any server.
    pub(crate) fn moved(&mut self, id: SessionId, zxid: Zxid) {
        if let Some(entry) = self.sessions.get_mut(&id) {
            entry.moved_at = entry.moved_at.max(zxid);
        }
    }

    /// Associates the newly bound connection with the session move at zxid `record`, or by default with the latest known move.
    pub(crate) fn resumed_at(&mut self, id: SessionId, record: Option<Zxid>) {
        if let Some(entry) = self.sessions.get_mut(&id) {
            entry.resumed_at = record.unwrap_or(entry.moved_at);
        }
    }

    /// Whether a move of the session is recorded after this txn.
    #[must_use]
    pub(crate) fn has_moved_after(&self, id: SessionId, zxid: Zxid) -> bool {
        self.sessions.get(&id).is_some_and(|entry| entry.moved_at > zxid)
    }

    /// Whether the client has made a newer connection than the one to this server.
    #[must_use]
    pub(crate) fn has_moved_on(&self, id: SessionId) -> bool {
        self.sessions.get(&id).is_some_and(|entry| entry.moved_at > entry.resumed_at)
    }

    /// The connection of a session.
    #[must_use]
    pub(crate) fn connection(&self, id: SessionId) -> Option<ConnectionId> {
        self.sessions.get(&id).and_then(|entry| entry.connection)
    }

    /// Whether the session exists but is no longer bound to `connection`.
    #[must_use]
    pub(crate) fn has_left(&self, id: SessionId, connection: ConnectionId) -> bool {
        self.sessions.get(&id).is_some_and(|entry| entry.connection != Some(connection))
    }

    /// Makes the next expiry check return this session, even if its client is active. Returns false if the session is unknown, or if
    /// this server is not the leader.
    pub(crate) fn force_expiry(&mut self, id: SessionId) -> bool {
        let is_possible = self.expires && self.sessions.contains_key(&id);
        self.forced.extend(is_possible.then_some(id));
        is_possible
    }

    /// Returns the sessions that have timed out and are not already closing.
    ///
    /// If the last check was more than two ticks ago, the server itself was paused, and client requests may be waiting unread in the
    /// sockets. In that case no session expires until the next tick.
    pub(crate) fn expired(&mut self, now_ms: i64) -> Vec<Arc<SessionCell>> {
        let last_ms = self.looked_ms.replace(now_ms).unwrap_or(now_ms);
        let mut expired = Vec::new();
        if now_ms - last_ms > 2 * self.tick_time_ms {
            return expired;
        }
        for id in self.expiry.due(now_ms) {
            let Some(entry) = self.sessions.get_mut(&id) else { continue };
            if self.expiry.bucket(entry.scheduled_ms) > now_ms {
                continue;
            }
            let deadline_ms = entry.cell.deadline_ms();
            if self.expiry.bucket(deadline_ms) > now_ms {
                entry.scheduled_ms = deadline_ms;
                self.expiry.schedule(id, deadline_ms);
            } else if !entry.cell.is_closing() {
                self.forced.remove(&id);
                expired.push(Arc::clone(&entry.cell));
            }
        }
        let forced = std::mem::take(&mut self.forced);
        expired.extend(forced.into_iter().filter_map(|id| self.get(id)).filter(|cell| !cell.is_closing()).cloned());
        expired
    }

    /// The sessions for a snapshot: those whose createSession is applied, with the timeout of that txn.
    pub fn iter(&self) -> impl Iterator<Item = (SessionId, i32)> {
        self.sessions.iter().filter(|(_, entry)| entry.is_created).map(|(&id, entry)| (id, entry.cell.created_timeout_ms()))
    }

    /// The sessions with a higher id than `after`, each with its timeout in ms and its connection.
    pub(crate) fn iter_after(&self, after: Option<SessionId>) -> impl Iterator<Item = (SessionId, i32, Option<ConnectionId>)> {
        let later = self.sessions.range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        later.map(|(&id, entry)| (id, entry.cell.timeout_ms(), entry.connection))
    }

    /// The sessions with a higher id than `after`, each with whether its createSession is applied.
    pub(crate) fn cells_after(&self, after: Option<SessionId>) -> impl Iterator<Item = (Arc<SessionCell>, bool)> {
        let later = self.sessions.range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        later.map(|(_, entry)| (Arc::clone(&entry.cell), entry.is_created))
    }

    /// The sessions that have a connection here.
    pub(crate) fn connected(&self) -> impl Iterator<Item = &Arc<SessionCell>> {
        self.sessions.values().filter(|entry| entry.connection.is_some()).map(|entry| &entry.cell)
    }

    /// All sessions.
    pub fn cells(&self) -> impl Iterator<Item = &Arc<SessionCell>> {
        self.sessions.values().map(|entry| &entry.cell)
    }

    /// Number of sessions.
    #[must_use]
    pub(crate) fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Whether the table has no sessions.
    #[must_use]
    pub(crate) fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_high_byte_of_an_id_is_the_server() {
        let mut table = SessionTable::new(1, 123_456, 2000);
        let first = table.allocate();
        assert_eq!((first.0 >> 56, table.allocate().0 - first.0), (1, 1));
    }

    #[test]
    fn activity_postpones_session_expiry() {
        let mut table = SessionTable::new(1, 0, 1000);
        let cell = table.track(SessionId(9), 4000, 0);
        cell.touch(3500);
        assert!(table.expired(5000).is_empty());
        assert!(table.expired(7999).is_empty());
        let expired = table.expired(8000);
        assert_eq!(expired.iter().map(|cell| cell.id()).collect::<Vec<_>>(), [SessionId(9)]);
    }

    #[test]
    fn a_server_pause_expires_no_session() {
        let mut table = SessionTable::new(1, 0, 1000);
        let heard = table.track(SessionId(1), 4000, 0);
        table.track(SessionId(2), 4000, 0);
        assert!(table.expired(1000).is_empty());
        assert!(table.expired(60_000).is_empty(), "the look is 59 s late");
        heard.touch(60_500);
        let expired = table.expired(61_000);
        assert_eq!(expired.iter().map(|cell| cell.id()).collect::<Vec<_>>(), [SessionId(2)]);
    }

    #[test]
    fn a_session_resumed_with_a_shorter_timeout_ends_earlier() {
        let mut table = SessionTable::new(1, 0, 1000);
        table.track(SessionId(9), 30_000, 0);
        table.resume(SessionId(9), 4000, 500);
        assert!(table.expired(4999).is_empty());
        assert_eq!(table.expired(5000).len(), 1);
        table.remove(SessionId(9));
        assert!(table.expired(31_000).is_empty());
    }

    #[test]
    fn a_session_queued_twice_is_checked_once() {
        let mut table = SessionTable::new(1, 0, 1000);
        let cell = table.track(SessionId(9), 30_000, 0);
        table.resume(SessionId(9), 4000, 500);
        for now_ms in (1000..60_000).step_by(1000) {
            cell.touch(now_ms);
            assert!(table.expired(now_ms).is_empty(), "at {now_ms}");
        }
        let waiting: usize = (0..100).map(|second| table.expiry.due(60_000 + second * 1000).len()).sum();
        assert_eq!(waiting, 1);
    }

    #[test]
    fn a_forced_expiry_happens_once_and_only_on_the_leader() {
        let mut table = SessionTable::new(1, 0, 1000);
        for (id, timeout_ms) in [(1, 500), (2, 60_000), (3, 60_000)] {
            table.created(SessionId(id), timeout_ms, 0);
        }
        assert_eq!([1, 2, 4].map(|id| table.force_expiry(SessionId(id))), [true, true, false]);
        assert_eq!(Vec::from_iter(table.expired(1000).iter().map(|cell| cell.id().0)), [1, 2]);
        assert!(table.force_expiry(SessionId(3)));
        table.stop_serving();
        assert!(!table.force_expiry(SessionId(3)) && table.expired(2000).is_empty());
    }

    #[test]
    fn a_closing_session_does_not_expire_again() {
        let mut table = SessionTable::new(1, 0, 1000);
        table.track(SessionId(9), 1000, 0).set_closing();
        assert!(table.expired(10_000).is_empty());
    }

    #[test]
    fn a_proposed_session_is_excluded_from_snapshots() {
        let mut table = SessionTable::new(1, 0, 1000);
        table.track(SessionId(9), 1000, 0);
        assert_eq!((table.len(), table.iter().count()), (1, 0));
        table.created(SessionId(9), 1000, 0);
        table.created(SessionId(10), 2000, 0);
        assert_eq!(table.iter().collect::<Vec<_>>(), [(SessionId(9), 1000), (SessionId(10), 2000)]);
    }

    #[test]
    fn a_session_moves_to_another_table_with_its_connection() {
        let (mut from, mut to) = (SessionTable::new(1, 0, 1000), SessionTable::new(1, 0, 1000));
        let connection = Some(ConnectionId { slot: 1, generation: 0 });
        let cell = from.track(SessionId(9), 4000, 0);
        from.bind(SessionId(9), connection);
        let (taken, bound) = from.take(SessionId(9)).expect("it is there");
        to.adopt(&taken, bound);
        assert!(from.take(SessionId(9)).is_none() && from.expired(60_000).is_empty() && Arc::ptr_eq(&cell, &taken));
        assert_eq!((to.connection(SessionId(9)), to.iter().count(), to.expired(5000).len()), (connection, 0, 1));
        to.created(SessionId(9), 4000, 0);
        assert_eq!(to.iter().collect::<Vec<_>>(), [(SessionId(9), 4000)]);
    }

    #[test]
    fn binding_returns_the_previous_connection() {
        let mut table = SessionTable::new(1, 0, 1000);
        table.track(SessionId(9), 1000, 0);
        let connection = |slot| Some(ConnectionId { slot, generation: 0 });
        assert_eq!(table.bind(SessionId(9), connection(1)), None);
        assert_eq!(table.bind(SessionId(9), connection(2)), connection(1));
        let has_left = |id, slot| table.has_left(SessionId(id), ConnectionId { slot, generation: 0 });
        assert_eq!((has_left(9, 1), has_left(9, 2), has_left(8, 1)), (true, false, false));
        assert_eq!(table.remove(SessionId(9)), connection(2));
    }
}
