//! Tracks a session's watches so that they can be registered again after a reconnect (`setWatches` and `setWatches2`). The server then
//! sends the events that the client missed.

use std::collections::BTreeSet;

use jute::Encode;
use paddock_proto::ids::Zxid;
use paddock_proto::op_code::OpCode;
use paddock_proto::records::client::{SetWatches, SetWatches2};

use super::event::Change;
use super::frames;

/// The fixed xid of `setWatches` and `setWatches2` requests.
pub(crate) const SET_WATCHES_XID: i32 = -8;
/// The approximate size of the paths in one `setWatches` request. Servers reject requests larger than a megabyte.
const BATCH_BYTES: usize = 128 << 10;

/// Kind of a watch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    /// A one-time watch on a znode's data.
    Data,
    /// A one-time watch on a znode that does not exist.
    Missing,
    /// A one-time watch on a znode's children.
    Children,
    /// A persistent watch on one znode.
    Persistent,
    /// A persistent watch on a whole subtree.
    PersistentRecursive,
}

impl Kind {
    /// The watcher type in a `removeWatches` request.
    #[must_use]
    pub fn number(self) -> i32 {
        match self {
            Self::Children => 1,
            Self::Data | Self::Missing => 2,
            Self::Persistent => 4,
            Self::PersistentRecursive => 5,
        }
    }
}

/// The session's registered watches, with full paths.
#[derive(Default, Debug)]
pub(crate) struct Watches(BTreeSet<(Kind, String)>);

impl Watches {
    /// Adds a watch.
    pub(crate) fn add(&mut self, kind: Kind, path: String) {
        self.0.insert((kind, path));
    }

    /// Removes the watches on a path: of one kind, or of all.
    pub(crate) fn remove(&mut self, kind: Option<Kind>, path: &str) {
        self.0.retain(|(other, watched)| watched != path || kind.is_some_and(|kind| kind.number() != other.number()));
    }

    /// The kinds of watches on a path.
    #[must_use]
    pub(crate) fn on(&self, path: &str) -> Vec<Kind> {
        self.0.iter().filter(|(_, watched)| watched == path).map(|(kind, _)| *kind).collect()
    }

    /// Removes the one-time watches that this event triggers.
    pub(crate) fn end(&mut self, change: Change, path: &str) {
        let ended: &[Kind] = match change {
            Change::Created | Change::Data => &[Kind::Data, Kind::Missing],
            Change::Children => &[Kind::Children],
            Change::Deleted => &[Kind::Data, Kind::Missing, Kind::Children],
            Change::Other(_) => &[],
        };
        if !self.0.is_empty() {
            for kind in ended {
                self.0.remove(&(*kind, path.to_owned()));
            }
        }
    }

    /// Encodes the request frames that restore all watches. `seen` is the newest zxid that this session has seen.
    #[must_use]
    pub(crate) fn requests(&self, seen: Zxid) -> Vec<Vec<u8>> {
        let mut requests = Vec::new();
        let mut watches = self.0.iter().peekable();
        while watches.peek().is_some() {
            let mut bytes = 0;
            let mut batch: [Vec<Option<std::borrow::Cow<'_, str>>>; 5] = Default::default();
            while let Some((kind, path)) = watches.next_if(|_| bytes < BATCH_BYTES) {
                bytes += path.len() + 4;
                batch[*kind as usize].push(Some(path.as_str().into()));
            }
            requests.push(encode(seen, batch));
        }
        requests
    }
}

/// Uses `setWatches2` only if there are persistent watches, because servers before 3.6 support only `setWatches` (opcode 101).
fn encode(seen: Zxid, [data, missing, children, persistent, recursive]: [Vec<Option<std::borrow::Cow<'_, str>>>; 5]) -> Vec<u8> {
    let mut out = Vec::new();
    let data_watches = Some(data);
    let exist_watches = Some(missing);
    let child_watches = Some(children);
    if persistent.is_empty() && recursive.is_empty() {
        let request = SetWatches { relative_zxid: seen.0, data_watches, exist_watches, child_watches };
        frames::encode_request(&mut out, SET_WATCHES_XID, OpCode::SET_WATCHES, |out| request.encode(out));
    } else {
        let persistent_watches = Some(persistent);
        let persistent_recursive_watches = Some(recursive);
        let relative_zxid = seen.0;
        let request =
            SetWatches2 { relative_zxid, data_watches, exist_watches, child_watches, persistent_watches, persistent_recursive_watches };
        frames::encode_request(&mut out, SET_WATCHES_XID, OpCode::SET_WATCHES2, |out| request.encode(out));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_end_one_shot_watches_only() {
        let mut watches = Watches::default();
        for kind in [Kind::Data, Kind::Children, Kind::Persistent] {
            watches.add(kind, "/a".to_owned());
        }
        watches.end(Change::Data, "/a");
        assert_eq!(watches.on("/a"), [Kind::Children, Kind::Persistent]);
        watches.end(Change::Deleted, "/a");
        watches.end(Change::Deleted, "/b");
        assert_eq!(watches.on("/a"), [Kind::Persistent]);
        watches.remove(Some(Kind::Data), "/a");
        watches.remove(None, "/a");
        assert_eq!(watches.on("/a"), []);
        assert!(watches.requests(Zxid(1)).is_empty());
    }

    #[test]
    fn many_watches_take_several_requests() {
        let mut watches = Watches::default();
        for number in 0..30_000 {
            watches.add(Kind::Data, format!("/{number:010}"));
        }
        watches.add(Kind::Persistent, "/a".to_owned());
        let requests = watches.requests(Zxid(7));
        assert!(requests.len() > 2 && requests.iter().all(|request| request.len() < 2 * BATCH_BYTES));
        let op = |request: &[u8]| request[11];
        assert_eq!((op(&requests[0]), requests.last().map(|request| op(request))), (101, Some(105)));
    }
}
