//! Encodes and decodes election port frames: an `int` length followed by a vote notification, a control message such as a heartbeat, or a
//! query for an operator command (docs/protocol/quorum.md §2.3).

use std::mem::discriminant;

use bytes::{Buf, Bytes, BytesMut};

use super::inquiries::Inquiry;
use crate::net::peers::limits::ELECTION_FRAME_BYTES_MAX;
use crate::zab::{Notification, NotificationError, Route, Signal};

/// The messages that [`take_notifications`] decoded from a buffer.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Notifications {
    /// The last notification, which replaces those before it.
    pub newest: Option<Notification>,
    /// The last Paddock-only control message on each subject, such as the last heartbeat.
    pub signals: Vec<Signal>,
    /// Questions and answers that members exchange to serve operator commands.
    pub inquiries: Vec<Inquiry>,
    /// The error of the last skipped frame.
    pub skipped: Option<NotificationError>,
    /// The invalid frame length that stopped decoding, if any. The caller must then close the connection.
    pub bad_length: Option<i32>,
}

/// Decodes the complete frames at the front of `buffer` and removes them.
pub fn take_notifications(buffer: &mut BytesMut) -> Notifications {
    let mut taken = Notifications::default();
    while let Some(&first) = buffer.first_chunk::<4>() {
        let length = i32::from_be_bytes(first);
        let Some(size) = usize::try_from(length).ok().filter(|size| (1..=ELECTION_FRAME_BYTES_MAX).contains(size)) else {
            taken.bad_length = Some(length);
            return taken;
        };
        if buffer.len() < 4 + size {
            return taken;
        }
        buffer.advance(4);
        let frame = buffer.split_to(size).freeze();
        if let Some(signal) = Signal::decode(&frame, Route::ElectionPort) {
            taken.signals.retain(|earlier| discriminant(&earlier.message) != discriminant(&signal.message));
            taken.signals.push(signal);
            continue;
        }
        if let Some(inquiry) = Inquiry::decode(&frame) {
            taken.inquiries.push(inquiry);
            continue;
        }
        match Notification::decode(&frame) {
            Ok(notification) => taken.newest = Some(notification),
            Err(error) => taken.skipped = Some(error),
        }
    }
    taken
}

/// Encodes a notification as a length-prefixed frame.
#[must_use]
pub fn notification_frame(notification: &Notification) -> Bytes {
    let mut frame = vec![0; 4];
    notification.encode(&mut frame);
    let length = (frame.len() - 4) as i32;
    frame[..4].copy_from_slice(&length.to_be_bytes());
    frame.into()
}

/// Appends `signal` (a Paddock-only control message, such as a heartbeat) to `out` as a length-prefixed frame.
pub(super) fn put_signal(signal: &Signal, out: &mut Vec<u8>) {
    let bytes = signal.encode();
    out.extend_from_slice(&(bytes.len() as i32).to_be_bytes());
    out.extend_from_slice(&bytes);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{Epoch, ServerId, Zxid};
    use crate::zab::{Message, NOTIFICATION_VERSION, ServerState, Vote};

    fn notification(round: i64) -> Notification {
        Notification {
            state: ServerState::Looking,
            vote: Vote { leader: ServerId(3), zxid: Zxid(5), peer_epoch: Epoch(0) },
            election_epoch: round,
            version: NOTIFICATION_VERSION,
            config: Some(Bytes::from_static(b"version=0")),
        }
    }

    #[test]
    fn only_the_newest_vote_is_returned_and_a_partial_frame_stays_buffered() {
        let whole = [notification_frame(&notification(1)), notification_frame(&notification(2))].concat();
        let mut buffer = BytesMut::from(&whole[..]);
        buffer.extend_from_slice(&[0, 0, 0, 40, 1]);
        let taken = take_notifications(&mut buffer);
        assert_eq!(taken, Notifications { newest: Some(notification(2)), ..Notifications::default() });
        assert_eq!(&buffer[..], [0, 0, 0, 40, 1]);
    }

    #[test]
    fn only_the_last_signal_of_each_kind_is_returned() {
        let heartbeat = |sent_ms| Signal::new(Message::Heartbeat { window_ms: 100, sent_ms }, Epoch(0));
        let resigns = Signal::new(Message::Resigns, Epoch(0));
        let mut bytes = Vec::new();
        [heartbeat(1), resigns, heartbeat(2)].iter().for_each(|signal| put_signal(signal, &mut bytes));
        assert_eq!(take_notifications(&mut BytesMut::from(&bytes[..])).signals, [resigns, heartbeat(2)]);
    }

    #[test]
    fn an_invalid_notification_is_skipped() {
        let mut buffer = BytesMut::from(&[0, 0, 0, 2, 7, 7][..]);
        buffer.extend_from_slice(&notification_frame(&notification(1)));
        let taken = take_notifications(&mut buffer);
        assert_eq!(taken.skipped, Some(NotificationError::TooShort { size: 2 }));
        assert_eq!((taken.newest, buffer.len()), (Some(notification(1)), 0));
    }

    #[test]
    fn a_length_out_of_bounds_ends_the_connection() {
        for length in [0, -1, i32::MIN, i32::MAX, ELECTION_FRAME_BYTES_MAX as i32 + 1] {
            let mut buffer = BytesMut::from(&length.to_be_bytes()[..]);
            assert_eq!(take_notifications(&mut buffer).bad_length, Some(length));
        }
        let mut longest = BytesMut::from(&(ELECTION_FRAME_BYTES_MAX as i32).to_be_bytes()[..]);
        assert_eq!(take_notifications(&mut longest), Notifications::default());
    }
}
