//! Watch events of a session, queued until its owner asks for them.

use std::collections::VecDeque;

use jute::{Decode, DecodeError, Reader};
use paddock_proto::ids::Zxid;
use paddock_proto::records::client::WatcherEvent;

use super::watches::Watches;

/// Limits on the number of queued events and the total size of their paths, in case the caller does not consume them.
const EVENTS_MAX: usize = 100_000;
const PATH_BYTES_MAX: usize = 64 << 20;

/// A watch notification.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// A znode has changed.
    Changed {
        /// The kind of change.
        change: Change,
        /// The znode's path, relative to the session's chroot.
        path: String,
    },
    /// Events may have been lost, because the session reconnected or the event queue overflowed. The caller must set its watches again.
    Missed,
}

/// How a znode has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change {
    /// The znode was created.
    Created,
    /// The znode was deleted.
    Deleted,
    /// The znode's data changed.
    Data,
    /// The znode's list of children changed.
    Children,
    /// A type of event that ZooKeeper 3.9 does not have.
    Other(i32),
}

impl Change {
    fn from_type(number: i32) -> Self {
        match number {
            1 => Self::Created,
            2 => Self::Deleted,
            3 => Self::Data,
            4 => Self::Children,
            other => Self::Other(other),
        }
    }
}

/// A bounded queue of watch events.
#[derive(Default, Debug)]
pub(crate) struct Events {
    queue: VecDeque<(Change, String, Zxid)>,
    path_bytes: usize,
    has_missed: bool,
    /// The session's watches. A one-time watch is removed when its event arrives.
    pub watches: Watches,
    /// The zxid of the event that `pop` returned last.
    pub zxid: Zxid,
}

impl Events {
    /// Decodes and queues the event in a notification's `body`. `zxid` comes from the notification's header.
    ///
    /// # Errors
    /// When the body is not a valid event.
    pub(crate) fn push(&mut self, zxid: Zxid, body: &[u8]) -> Result<(), DecodeError> {
        let event = WatcherEvent::decode(&mut Reader::new(body))?;
        let path = event.path.unwrap_or_default().into_owned();
        let change = Change::from_type(event.type_);
        self.watches.end(change, &path);
        self.path_bytes += path.len();
        self.queue.push_back((change, path, zxid));
        if self.queue.len() > EVENTS_MAX || self.path_bytes > PATH_BYTES_MAX {
            self.miss();
        }
        Ok(())
    }

    /// Replaces all events by `Missed`.
    pub(crate) fn miss(&mut self) {
        *self = Self { has_missed: true, watches: std::mem::take(&mut self.watches), ..Self::default() };
    }

    /// Whether `pop` would return `None`.
    #[must_use]
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty() && !self.has_missed
    }

    /// Removes and returns the oldest event, with its path relative to `chroot`.
    pub(crate) fn pop(&mut self, chroot: &str) -> Option<Event> {
        if self.has_missed {
            self.has_missed = false;
            return Some(Event::Missed);
        }
        let (change, path, zxid) = self.queue.pop_front()?;
        self.zxid = zxid;
        self.path_bytes -= path.len();
        Some(Event::Changed { change, path: below(chroot, &path).to_owned() })
    }
}

/// Converts a full path to a path relative to `chroot`.
#[must_use]
pub(crate) fn below<'a>(chroot: &str, path: &'a str) -> &'a str {
    match path.strip_prefix(chroot) {
        Some("") => "/",
        Some(rest) if rest.starts_with('/') => rest,
        _ => path,
    }
}

#[cfg(test)]
mod tests {
    use jute::Encode;

    use super::*;

    fn push(events: &mut Events, type_: i32, path: &str) {
        let event = WatcherEvent { type_, state: 3, path: Some(path.into()) };
        events.push(Zxid(type_.into()), &event.to_vec()).expect("is an event");
    }

    #[test]
    fn events_keep_their_order_and_are_relative_to_the_chroot() {
        let mut events = Events::default();
        for (type_, path) in [(1, "/a/b"), (3, "/a"), (9, "/ab")] {
            push(&mut events, type_, path);
        }
        let changed = |change, path: &str| Some(Event::Changed { change, path: path.to_owned() });
        assert_eq!(events.pop("/a"), changed(Change::Created, "/b"));
        assert_eq!(events.pop("/a"), changed(Change::Data, "/"));
        assert_eq!(events.pop("/a"), changed(Change::Other(9), "/ab"));
        assert_eq!((events.pop("/a"), events.zxid), (None, Zxid(9)));
        assert!(events.push(Zxid(1), &[0; 7]).is_err());
    }

    #[test]
    fn a_queue_overflow_becomes_one_missed_event() {
        let mut events = Events::default();
        for _ in 0..=EVENTS_MAX {
            push(&mut events, 3, "/a");
        }
        push(&mut events, 4, "/b");
        assert_eq!(events.pop(""), Some(Event::Missed));
        assert_eq!(events.pop(""), Some(Event::Changed { change: Change::Children, path: "/b".to_owned() }));
    }
}
