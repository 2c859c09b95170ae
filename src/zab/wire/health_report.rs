//! The health report that servers exchange every second. It must fit into two 64-bit fields (docs/protocol/quorum.md §7.8).

/// A server's periodic health report. Times are in milliseconds, and saturate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HealthReport {
    /// The low bits of the last timestamp that the sender got from the receiver, plus the time since it arrived, or 0 if there is none. The
    /// receiver subtracts this value from its own clock to get the round-trip time.
    pub(in crate::zab) echo: u32,
    /// The round-trip time from the sender to its nearest quorum.
    pub(in crate::zab) quorum_round_trip_ms: Option<u16>,
    /// The sender's median wait for a CPU.
    pub(in crate::zab) cpu_wait_ms: u16,
    /// How long the sender's current disk operation has been blocked.
    pub(in crate::zab) disk_wait_ms: u16,
    /// The time since the sender's last completed fsync began.
    pub(in crate::zab) synced_ago_ms: Option<u16>,
    pub(in crate::zab) priority: u8,
    /// The sender is eligible to vote, and is neither shutting down nor delaying its vote as unhealthy.
    pub(in crate::zab) would_vote: bool,
    /// One of the sender's recent disk operations was slow.
    pub(in crate::zab) has_slow_disk: bool,
    /// The sender should not lead, because it recently failed as the leader or is delaying its vote as unhealthy.
    pub(in crate::zab) is_barred: bool,
    /// The sender leads, and has completed discovery.
    pub(in crate::zab) has_epoch: bool,
    /// The sender and the voters that it reaches form a quorum without the receiver.
    pub(in crate::zab) spares_receiver: bool,
}

impl HealthReport {
    /// Packs the health report into the two 64-bit payload fields of a message.
    pub(super) fn encode(&self) -> [i64; 2] {
        let flags = [self.would_vote, self.has_slow_disk, self.is_barred, self.has_epoch, self.spares_receiver];
        let flags = flags.into_iter().rev().fold(0, |bits, flag| bits << 1 | u64::from(flag));
        let times = [self.quorum_round_trip_ms, Some(self.cpu_wait_ms), Some(self.disk_wait_ms), self.synced_ago_ms];
        let times = times.into_iter().fold(0, |bits, ms| bits << 16 | u64::from(ms.unwrap_or(u16::MAX)));
        [(u64::from(self.echo) << 32 | u64::from(self.priority) << 24 | flags) as i64, times as i64]
    }

    pub(super) fn decode(first: i64, times: i64) -> Self {
        let flag = |bit: u32| first >> bit & 1 == 1;
        let time = |place: u32| (times >> (48 - 16 * place)) as u16;
        let known = |ms: u16| (ms < u16::MAX).then_some(ms);
        Self {
            echo: (first >> 32) as u32,
            quorum_round_trip_ms: known(time(0)),
            cpu_wait_ms: time(1),
            disk_wait_ms: time(2),
            synced_ago_ms: known(time(3)),
            priority: (first >> 24) as u8,
            would_vote: flag(0),
            has_slow_disk: flag(1),
            is_barred: flag(2),
            has_epoch: flag(3),
            spares_receiver: flag(4),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_field_round_trips_independently() {
        let none = HealthReport::default();
        for report in [
            none,
            HealthReport { echo: u32::MAX, ..none },
            HealthReport { quorum_round_trip_ms: Some(u16::MAX - 1), ..none },
            HealthReport { cpu_wait_ms: u16::MAX, ..none },
            HealthReport { disk_wait_ms: u16::MAX, ..none },
            HealthReport { synced_ago_ms: Some(0), ..none },
            HealthReport { priority: u8::MAX, ..none },
            HealthReport { would_vote: true, ..none },
            HealthReport { has_slow_disk: true, ..none },
            HealthReport { is_barred: true, ..none },
            HealthReport { has_epoch: true, ..none },
            HealthReport { spares_receiver: true, ..none },
        ] {
            let [first, times] = report.encode();
            assert_eq!(HealthReport::decode(first, times), report);
        }
    }
}
