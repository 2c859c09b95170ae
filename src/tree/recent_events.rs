//! Keeps recent watch events, to replay them to a client's persistent watches after a reconnect (docs/protocol/client.md §7.4).
//!
//! The tree owns the events, so log replay rebuilds them at startup, and replacing the tree discards them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::acl::{AclEntry, AclList, perms};
use super::watch::{EventType, modes};
use crate::ids::{SessionId, Zxid};
use crate::proto::limits::REPLAY_BYTES_MAX;

/// Events are forgotten in blocks of this size or age.
const BLOCK_BYTES: usize = 32 << 10;
const BLOCK_AGE_MS: i64 = 1000;
/// A pause between two txns counts as this long at most, so that an outage of the ensemble does not age the events before it.
const PAUSE_MS_MAX: i64 = 1000;
/// Bytes of an event on the wire, besides its path.
const FRAME_BYTES: usize = 32;
/// How many of a block's latest ACLs are searched for reuse. Events typically alternate between a znode's ACL and its parent's.
const SHARED_ACLS: usize = 4;
/// A special ACL index for an event that anyone may read.
const ANYONE: u16 = u16::MAX;
/// A special ACL index for an entry that marks the start of a session. The entry's path holds the session id.
const SESSION: u16 = u16::MAX - 1;

/// How many events are kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplayLimits {
    /// `paddock.watchReplayBytes`.
    pub(crate) bytes_max: usize,
    /// Older events are dropped, because no session survives a disconnection this long.
    pub(crate) age_ms_max: i64,
}

struct KeptEvent {
    zxid: Zxid,
    path_len: u32,
    acl: u16,
    kind: EventType,
}

#[derive(Default)]
struct EventBlock {
    events: Vec<KeptEvent>,
    paths: String,
    acls: Vec<Arc<AclList>>,
    bytes: usize,
    /// The times of its first and its last event, on the clock of [`RecentEvents`].
    began_ms: i64,
    ended_ms: i64,
}

/// The events of the last txns, each with the ACL that guarded it then.
pub(crate) struct RecentEvents {
    limits: ReplayLimits,
    /// The oldest first.
    closed: VecDeque<EventBlock>,
    closed_bytes: usize,
    open: EventBlock,
    /// No event of a txn after this zxid has been dropped.
    kept_after: Zxid,
    /// All events that are later than this time are kept.
    kept_after_ms: i64,
    /// A clock that advances with the txns' timestamps, but by at most [`PAUSE_MS_MAX`] per txn.
    clock_ms: i64,
    last_time_ms: i64,
}

/// The persistent watches of one request.
#[derive(Default)]
pub(crate) struct StandingWatches<'a> {
    modes: BTreeMap<&'a str, u8>,
    /// The lengths of the watched paths. An event's ancestors with other lengths need no lookup.
    lengths: BTreeSet<usize>,
}

/// The events that are replayed to a reconnected client.
pub(crate) struct ReplayedEvents<'a> {
    /// In the order in which they happened.
    pub events: Vec<(Zxid, EventType, &'a str)>,
    /// False if the client may have missed events that this replay lacks.
    pub is_complete: bool,
}

impl<'a> StandingWatches<'a> {
    /// Adds a watch of the mode `PERSISTENT` or `RECURSIVE`.
    pub(crate) fn add(&mut self, path: &'a str, mode: u8) {
        *self.modes.entry(path).or_default() |= mode;
        self.lengths.insert(path.len());
    }

    /// Whether no watch has been added.
    #[must_use]
    pub(crate) fn is_empty(&self) -> bool {
        self.modes.is_empty()
    }

    /// Whether an event triggers one of these watches. This must agree with `WatchTable::fire`.
    fn concern(&self, kind: EventType, path: &str) -> bool {
        let recursive = if kind == EventType::NodeChildrenChanged { 0 } else { modes::RECURSIVE };
        self.lengths.iter().take_while(|length| **length <= path.len()).any(|&length| {
            let wanted = match path.as_bytes().get(length) {
                None => recursive | modes::PERSISTENT,
                Some(&next) if length == 1 || (next == b'/' && length > 0) => recursive,
                Some(_) => 0,
            };
            wanted != 0 && path.get(..length).and_then(|ancestor| self.modes.get(ancestor)).is_some_and(|modes| modes & wanted != 0)
        })
    }
}

fn name_of(session: SessionId) -> String {
    format!("{:x}", session.0)
}

impl EventBlock {
    /// Returns the events newer than `after` with their paths, newest first.
    fn behind(&self, after: Zxid) -> impl Iterator<Item = (&KeptEvent, &str)> {
        self.events.iter().rev().take_while(move |event| event.zxid > after).scan(self.paths.as_str(), |paths, event| {
            let (earlier, path) = paths.split_at(paths.len() - event.path_len as usize);
            *paths = earlier;
            Some((event, path))
        })
    }

    fn last_zxid(&self) -> Zxid {
        self.events.last().map_or(Zxid::ZERO, |event| event.zxid)
    }

    /// Returns the ACL's index in this block. A new ACL counts towards the block's memory, because it may outlive its znodes.
    fn index_of(&mut self, acl: &Arc<AclList>) -> u16 {
        if let Some(index) = (0..self.acls.len()).rev().take(SHARED_ACLS).find(|&index| Arc::ptr_eq(&self.acls[index], acl)) {
            return index as u16;
        }
        let entry_bytes = |entry: &AclEntry| 2 * size_of::<AclEntry>() + entry.who.scheme.len() + entry.who.id.len();
        self.bytes += size_of::<AclList>() + acl.entries().iter().map(entry_bytes).sum::<usize>();
        self.acls.push(Arc::clone(acl));
        (self.acls.len() - 1) as u16
    }
}

impl RecentEvents {
    /// Starts recording the events of txns newer than `after`.
    #[must_use]
    pub(crate) fn new(limits: ReplayLimits, after: Zxid) -> Self {
        let (closed, open) = Default::default();
        Self { limits, closed, closed_bytes: 0, open, kept_after: after, kept_after_ms: 0, clock_ms: 0, last_time_ms: i64::MAX }
    }

    #[cfg(test)]
    pub(crate) fn limits(&self) -> ReplayLimits {
        self.limits
    }

    /// Discards all events, and records those of txns newer than `after`.
    pub(super) fn restart(&mut self, after: Zxid) {
        *self = Self::new(self.limits, after);
    }

    /// Changes how long events are kept, without discarding any now.
    pub(super) fn set_age_max(&mut self, age_ms_max: i64) {
        self.limits.age_ms_max = age_ms_max;
    }

    /// Advances the clock to the next txn's time.
    pub(super) fn tick(&mut self, time_ms: i64) {
        if time_ms != self.last_time_ms {
            self.clock_ms += time_ms.saturating_sub(self.last_time_ms).clamp(0, PAUSE_MS_MAX);
            self.last_time_ms = time_ms;
        }
    }

    #[inline(never)]
    pub(super) fn push(&mut self, zxid: Zxid, kind: EventType, path: &str, acl: &Arc<AclList>) {
        self.evict_oldest();
        let acl = if acl.allows(perms::READ, &[]) { ANYONE } else { self.open.index_of(acl) };
        self.append(KeptEvent { zxid, path_len: path.len() as u32, acl, kind }, path);
    }

    /// Records a session's start among the events, so that the record is retained as long as any earlier event.
    pub(super) fn push_session(&mut self, zxid: Zxid, session: SessionId) {
        let name = name_of(session);
        self.evict_oldest();
        self.append(KeptEvent { zxid, path_len: name.len() as u32, acl: SESSION, kind: EventType::NodeCreated }, &name);
    }

    fn evict_oldest(&mut self) {
        if self.open.bytes >= BLOCK_BYTES || self.clock_ms - self.open.began_ms >= BLOCK_AGE_MS {
            self.close_block();
        }
    }

    fn append(&mut self, event: KeptEvent, path: &str) {
        let block = &mut self.open;
        block.events.push(event);
        block.paths.push_str(path);
        block.bytes += size_of::<KeptEvent>() + path.len();
        block.ended_ms = self.clock_ms;
    }

    #[cold]
    fn close_block(&mut self) {
        let events = Vec::with_capacity(self.open.events.len());
        let paths = String::with_capacity(self.open.paths.len().min(BLOCK_BYTES));
        let next = EventBlock { events, paths, bytes: size_of::<EventBlock>(), began_ms: self.clock_ms, ..EventBlock::default() };
        let mut block = std::mem::replace(&mut self.open, next);
        block.events.shrink_to_fit();
        block.paths.shrink_to_fit();
        self.closed_bytes += block.bytes;
        self.closed.push_back(block);
        let ReplayLimits { bytes_max, age_ms_max } = self.limits;
        while let Some(oldest) =
            self.closed.pop_front_if(|oldest| self.closed_bytes + BLOCK_BYTES > bytes_max || self.clock_ms - oldest.ended_ms > age_ms_max)
        {
            self.closed_bytes -= oldest.bytes;
            self.kept_after = self.kept_after.max(oldest.last_zxid());
            self.kept_after_ms = oldest.ended_ms;
        }
    }

    /// The memory in use.
    #[must_use]
    pub(crate) fn bytes(&self) -> usize {
        self.closed_bytes + self.open.bytes
    }

    /// Returns the blocks that have events newer than `after`, newest first.
    fn blocks_after(&self, after: Zxid) -> impl Iterator<Item = &EventBlock> {
        self.closed.iter().chain([&self.open]).rev().take_while(move |block| block.last_zxid() > after)
    }

    /// Whether a replay starting after `after` would examine more than `count` events.
    #[must_use]
    pub(crate) fn has_more_behind(&self, after: Zxid, count: usize) -> bool {
        self.blocks_after(after).try_fold(count, |left, block| left.checked_sub(block.events.len())).is_none()
    }

    /// Returns the zxid that created the session, if it is newer than `after`.
    pub(crate) fn beginning_of(&self, session: SessionId, after: Zxid) -> Option<Zxid> {
        let name = name_of(session);
        let mut events = self.blocks_after(after).flat_map(|block| block.behind(after));
        events.find(|(event, path)| event.acl == SESSION && *path == name).map(|(event, _)| event.zxid)
    }

    /// Returns the events newer than `after` that a client with these watches would have received if it had stayed connected.
    ///
    /// A replay never fails, because the client would only retry. If there are too many events, only the newest for each path are returned.
    pub(crate) fn replay(&self, after: Zxid, watches: &StandingWatches<'_>, may_read: impl Fn(&AclList) -> bool) -> ReplayedEvents<'_> {
        let (mut events, fits) = self.newest(after, watches, &may_read, |_, _| true);
        if !fits {
            let mut seen = BTreeSet::new();
            events = self.newest(after, watches, &may_read, |kind, path| seen.insert((path, kind == EventType::NodeChildrenChanged))).0;
        }
        events.reverse();
        // An idle client reports an old zxid. Events older than any session timeout were sent while it was still connected.
        let reaches_back = after >= self.kept_after || self.clock_ms - self.kept_after_ms >= self.limits.age_ms_max;
        ReplayedEvents { events, is_complete: fits && reaches_back }
    }

    /// Returns as many matching events as fit in a replay, newest first, and whether all of them fit.
    fn newest<'a>(
        &'a self,
        after: Zxid,
        watches: &StandingWatches<'_>,
        may_read: &impl Fn(&AclList) -> bool,
        mut is_wanted: impl FnMut(EventType, &'a str) -> bool,
    ) -> (Vec<(Zxid, EventType, &'a str)>, bool) {
        let mut found = Vec::new();
        let mut bytes = 0;
        for block in self.blocks_after(after) {
            let mut verdicts = vec![None; block.acls.len()];
            let mut is_readable = |acl: usize| acl == ANYONE as usize || *verdicts[acl].get_or_insert_with(|| may_read(&block.acls[acl]));
            for (event, path) in block.behind(after).filter(|(event, _)| event.acl != SESSION) {
                if watches.concern(event.kind, path) && is_readable(event.acl.into()) && is_wanted(event.kind, path) {
                    bytes += FRAME_BYTES + path.len();
                    if bytes > REPLAY_BYTES_MAX {
                        return (found, false);
                    }
                    found.push((event.zxid, event.kind, path));
                }
            }
        }
        (found, true)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::tree::acl::Identity;
    use crate::tree::watch::WatchTable;

    const KINDS: [EventType; 4] =
        [EventType::NodeCreated, EventType::NodeDeleted, EventType::NodeDataChanged, EventType::NodeChildrenChanged];
    const SET: EventType = EventType::NodeDataChanged;

    impl RecentEvents {
        fn push_at(&mut self, (zxid, time_ms): (Zxid, i64), kind: EventType, path: &str, acl: &Arc<AclList>) {
            self.tick(time_ms);
            self.push(zxid, kind, path, acl);
        }
    }

    fn ring(bytes_max: usize) -> RecentEvents {
        RecentEvents::new(ReplayLimits { bytes_max, age_ms_max: 80_000 }, Zxid::ZERO)
    }

    fn acl(scheme: &str, id: &str) -> Arc<AclList> {
        Arc::new(AclList::new(vec![AclEntry { perms: perms::READ, who: Identity::new(scheme, id) }]))
    }

    fn everything(events: &RecentEvents, after: i64) -> (Vec<i64>, bool) {
        let mut watches = StandingWatches::default();
        watches.add("/", modes::RECURSIVE);
        let replayed = events.replay(Zxid(after), &watches, |_| true);
        (replayed.events.iter().map(|event| event.0.0).collect(), replayed.is_complete)
    }

    proptest! {
        #[test]
        fn a_replay_has_the_same_events_as_a_connected_client_receives(
            watched in prop::collection::vec(("|/|é|(/(a|ab|é)){1,3}/?", prop::sample::select(vec![modes::PERSISTENT, modes::RECURSIVE])), 1..4),
            changes in prop::collection::vec(("/|(/(a|ab|é)){1,4}", 0..4_usize, 0..3_usize, 0..700_i64), 0..60),
            after in 0..20_i64,
        ) {
            let (acls, identities) = ([acl("world", "anyone"), acl("digest", "me:x"), acl("digest", "other:x")], [Identity::new("digest", "me:x")]);
            let (mut table, mut watches, mut events) = (WatchTable::new(1), StandingWatches::default(), ring(1 << 20));
            for (path, mode) in &watched {
                table.add(1, path, *mode);
                watches.add(path, *mode);
            }
            let (mut live, mut time_ms) = (Vec::new(), 0);
            for (index, (path, kind, acl, pause_ms)) in changes.iter().enumerate() {
                let zxid = Zxid(1 + index as i64 / 2);
                time_ms += pause_ms;
                events.push_at((zxid, time_ms), KINDS[*kind], path, &acls[*acl]);
                if zxid.0 > after && *acl < 2 {
                    table.fire(KINDS[*kind], path, |_| live.push((zxid, KINDS[*kind], path.as_str())));
                }
            }
            let replayed = events.replay(Zxid(after), &watches, |acl| acl.allows(perms::READ, &identities));
            prop_assert_eq!((replayed.events, replayed.is_complete), (live, true));
        }
    }

    #[test]
    fn the_memory_limit_includes_acls_and_a_replay_reports_dropped_events() {
        for id_len in [0, 50_000] {
            let mut events = ring(1 << 20);
            for zxid in 1..=if id_len == 0 { 100_000 } else { 200 } {
                let acl = if id_len == 0 { acl("world", "anyone") } else { acl("digest", &"x".repeat(id_len)) };
                events.push_at((Zxid(zxid), 5), SET, "/a", &acl);
                assert!(events.bytes() < (1 << 20) + id_len + 1000);
            }
            let (kept, is_complete) = everything(&events, 0);
            assert!(!is_complete && kept.len() * (id_len + 18) > 900_000 && kept[0] > 1, "{} from {}", kept.len(), kept[0]);
            assert_eq!(everything(&events, kept[0] - 1), (kept.clone(), true));
            assert!(!everything(&events, kept[0] - 2).1);
            assert!(events.has_more_behind(Zxid::ZERO, kept.len() - 1) && !events.has_more_behind(Zxid::ZERO, kept.len()));
        }
    }

    #[test]
    fn a_session_start_is_retained_with_earlier_events_but_not_replayed() {
        let (mut events, open) = (ring(1 << 18), acl("world", "anyone"));
        events.push_at((Zxid(1), 0), SET, "/a", &open);
        events.push_session(Zxid(2), SessionId(-7));
        events.push_at((Zxid(3), 0), SET, "/a", &open);
        let beginnings = [(-7, 0), (-7, 2), (7, 0)].map(|(session, after)| events.beginning_of(SessionId(session), Zxid(after)));
        assert_eq!((beginnings, everything(&events, 0)), ([Some(Zxid(2)), None, None], (vec![1, 3], true)));
        for zxid in 4..30_000 {
            events.push_session(Zxid(zxid), SessionId(zxid));
        }
        assert!(events.bytes() <= 1 << 18 && everything(&events, 0).0.is_empty());
    }

    #[test]
    fn events_expire_by_age_excluding_outages() {
        let (mut events, open) = (ring(1 << 20), acl("world", "anyone"));
        (1..=200).for_each(|second| events.push_at((Zxid(second), second * 1000), SET, "/a", &open));
        assert_eq!(everything(&events, 0), ((120..=200).collect(), true));
        events.push_at((Zxid(201), 86_400_000), SET, "/a", &open);
        events.push_at((Zxid(202), i64::MIN), SET, "/a", &open);
        assert_eq!(everything(&events, 0), ((121..=202).collect(), true));
        events.restart(Zxid(300));
        assert_eq!([everything(&events, 299), everything(&events, 300)], [(vec![], false), (vec![], true)]);
    }

    #[test]
    fn a_long_replay_has_the_newest_event_of_each_path_and_then_the_newest_paths() {
        let (mut events, open, long) = (ring(64 << 20), acl("world", "anyone"), "x".repeat(100_000));
        events.push_at((Zxid(1), 0), SET, "/quiet", &open);
        (2..=100).for_each(|zxid| events.push_at((Zxid(zxid), 0), SET, &format!("/{long}{}", zxid % 2), &open));
        assert_eq!(everything(&events, 0), (vec![1, 99, 100], false));
        (101..=200).for_each(|zxid| events.push_at((Zxid(zxid), 0), SET, &format!("/{long}{zxid}"), &open));
        assert_eq!(everything(&events, 0), ((160..=200).collect(), false));
    }
}
