//! Watch events in the form that clients receive.

use jute::Encode;

use crate::error_code::ErrorCode;
use crate::ids::Zxid;
use crate::records::client::WatcherEvent;
use crate::reply::{NOTIFICATION_XID, encode_frame};

/// `KeeperState.SyncConnected`, the only state that a server sends.
const SYNC_CONNECTED: i32 = 3;

/// The type of an event (`Watcher.Event.EventType`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EventType {
    /// The znode was created.
    NodeCreated = 1,
    /// The znode was deleted.
    NodeDeleted = 2,
    /// Its data changed.
    NodeDataChanged = 3,
    /// A child was created or deleted.
    NodeChildrenChanged = 4,
}

/// Appends the frame of a watch event.
pub fn encode_event(out: &mut Vec<u8>, zxid: Zxid, event: EventType, path: &str) {
    encode_frame(out, NOTIFICATION_XID, zxid, ErrorCode::OK, |out| {
        WatcherEvent { type_: event as i32, state: SYNC_CONNECTED, path: Some(path.into()) }.encode(out);
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_has_the_xid_minus_one_and_the_state_connected() {
        let mut out = Vec::new();
        encode_event(&mut out, Zxid(7), EventType::NodeDeleted, "/a");
        assert_eq!(out[..8], [0, 0, 0, 30, 255, 255, 255, 255]);
        assert_eq!(out[8..20], [0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0]);
        assert_eq!(out[20..], [0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0, 2, b'/', b'a']);
    }
}
