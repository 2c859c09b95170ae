//! The signal with which a follower reports its volume limit (docs/protocol/quorum.md §17.4).
//!
//! It has the layout of the other signals, so older releases skip it. It is not a `SignalKind`, because that released type cannot grow.

use bytes::{Buf, BufMut};

use super::packet::Packet;
use super::signal::{MARK, SIGNAL_BYTES};
use crate::ids::Zxid;

const CODE: i32 = 36;

/// The largest tree that the sender's volumes can hold, as the bytes of its snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::zab) struct VolumeReport(pub(in crate::zab) i64);

impl VolumeReport {
    pub(in crate::zab) fn packet(self) -> Packet {
        let mut data = Vec::with_capacity(SIGNAL_BYTES);
        data.put_i32(MARK);
        data.put_i32(CODE);
        // The report belongs to its connection, so it needs neither an epoch nor a stamp.
        [0, 0, self.0, 0].into_iter().for_each(|long| data.put_i64(long));
        Packet::Unknown { type_code: MARK, zxid: Zxid::ZERO, data: Some(data.into()) }
    }

    /// Extracts the report from the fields of a `Packet::Unknown`, if it holds one.
    pub(in crate::zab) fn of_packet(type_code: i32, data: Option<&[u8]>) -> Option<Self> {
        let mut frame = data.filter(|data| type_code == MARK && data.len() >= SIGNAL_BYTES)?;
        if frame.get_i32() != MARK || frame.get_i32() != CODE {
            return None;
        }
        frame.advance(16);
        Some(Self(frame.get_i64().max(0)))
    }
}

#[cfg(test)]
mod tests {
    use super::super::signal::{Signal, SignalKind};
    use super::*;
    use crate::ids::Epoch;

    #[test]
    fn a_report_round_trips_and_is_no_other_signal() {
        let Packet::Unknown { type_code, data: Some(data), .. } = VolumeReport(77).packet() else { panic!("not a signal") };
        assert_eq!(VolumeReport::of_packet(type_code, Some(&data)), Some(VolumeReport(77)));
        assert_eq!(VolumeReport::of_packet(type_code, Some(&data[..SIGNAL_BYTES - 1])), None);
        assert_eq!(Signal::decode(&data), None);
        let other = Signal { kind: SignalKind::Receipt(77), epoch: Epoch(1), stamp_ms: 0 }.encode();
        assert_eq!(VolumeReport::of_packet(type_code, Some(&other)), None);
    }
}
