//! The signal in which a leader or an observer master describes the past of its history (docs/protocol/quorum.md §17.2).
//!
//! A learner whose files are replaced cannot tell from epochs and zxids whether data was lost. The lineage tells it, but only decides which
//! finding it reports: the learner keeps the same files in any case. The released `SignalKind` cannot grow, so this file has the encoding.

use bytes::{Buf, BufMut};

use super::packet::Packet;
use super::signal::{MARK, SIGNAL_BYTES};
use crate::ids::{Epoch, Zxid};
use crate::zab::eligibility::TreeDigest;

const CODE: i32 = 35;
/// The start time of a history that starts from no known restore.
const NO_RESTORE: i64 = -1;

/// What a server knows about restores and recoveries in the past of its history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::zab) struct Lineage {
    /// No restore or recovery has ended the sessions after the start of this epoch.
    pub(in crate::zab) lossless_since: Epoch,
    /// The restore from which the history starts, and the wall clock time of that start.
    pub(in crate::zab) restore: Option<(TreeDigest, i64)>,
}

impl Lineage {
    pub(in crate::zab) fn packet(self) -> Packet {
        let (data, started_ms) = self.restore.unwrap_or((TreeDigest { zxid: Zxid::ZERO, value: 0 }, NO_RESTORE));
        let mut frame = Vec::with_capacity(SIGNAL_BYTES);
        frame.put_i32(MARK);
        frame.put_i32(CODE);
        [self.lossless_since.0, started_ms, data.value as i64, data.zxid.0].into_iter().for_each(|long| frame.put_i64(long));
        Packet::Unknown { type_code: MARK, zxid: Zxid::ZERO, data: Some(frame.into()) }
    }

    pub(in crate::zab) fn of_packet(packet: &Packet) -> Option<Self> {
        let Packet::Unknown { type_code: MARK, data: Some(data), .. } = packet else { return None };
        let mut frame = data.get(..SIGNAL_BYTES)?;
        if frame.get_i32() != MARK || frame.get_i32() != CODE {
            return None;
        }
        let lossless_since = Epoch(frame.get_i64());
        let started_ms = frame.get_i64();
        let value = frame.get_u64();
        let data = TreeDigest { zxid: Zxid(frame.get_i64()), value };
        Some(Self { lossless_since, restore: (started_ms != NO_RESTORE).then_some((data, started_ms)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::zab::Signal;

    #[test]
    fn a_lineage_round_trips_and_is_skipped_by_the_released_decoder() {
        for restore in [None, Some((TreeDigest { zxid: Zxid(5), value: u64::MAX }, 0))] {
            let lineage = Lineage { lossless_since: Epoch(7), restore };
            let packet = lineage.packet();
            assert_eq!(Lineage::of_packet(&packet), Some(lineage));
            let Packet::Unknown { data: Some(data), .. } = packet else { panic!("a signal") };
            assert_eq!(Signal::decode(&data), None);
            let short = Packet::Unknown { type_code: MARK, zxid: Zxid::ZERO, data: Some(data.slice(..SIGNAL_BYTES - 1)) };
            assert_eq!(Lineage::of_packet(&short), None);
        }
    }
}
