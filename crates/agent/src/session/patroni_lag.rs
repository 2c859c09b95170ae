//! Measures the replication lag of Patroni's standbys. Patroni publishes only WAL positions, and each member does so at its own moment of
//! every `loop_wait`. A standby is therefore compared with the positions that the leader had published before the standby's report.
//!
//! The result is a lower bound, so that a standby which keeps up never counts as lagging, however rarely Patroni reports.

use std::collections::VecDeque;
use std::time::Duration;

use serde_json::Value;

/// With Patroni's default `loop_wait`, this covers almost three hours.
const SAMPLES_MAX: usize = 1000;

/// The leader's recent WAL positions, oldest first, each with the mtime of the member znode in which it first appeared.
#[derive(Default)]
pub(super) struct LeaderPositions(VecDeque<(i64, u64)>);

/// Returns the position up to which a member's queries see data. Versions before 4.1 do not publish `replay_lsn`.
fn position(member: &[u8]) -> Option<u64> {
    let member: Value = serde_json::from_slice(member).ok()?;
    member["replay_lsn"].as_u64().or(member["xlog_location"].as_u64())
}

impl LeaderPositions {
    pub(super) fn record(&mut self, leader: &[u8], mtime: i64) {
        let Some(position) = position(leader) else { return };
        // A failover can abandon the latest positions.
        self.0.retain(|(_, earlier)| *earlier <= position);
        if self.0.back().is_none_or(|(_, last)| *last < position) {
            self.0.push_back((mtime, position));
        }
        self.0.drain(..self.0.len().saturating_sub(SAMPLES_MAX));
    }

    /// Returns for how long the standby had lacked data of the leader when it wrote its member znode at `mtime`.
    pub(super) fn lag(&self, standby: &[u8], mtime: i64) -> Duration {
        let lacking = position(standby).and_then(|own| self.0.iter().find(|(_, position)| *position > own));
        lacking.map_or(Duration::ZERO, |(since, _)| Duration::from_millis(mtime.saturating_sub(*since).max(0).unsigned_abs()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_positions_from_before_the_standbys_report_count() {
        let mut positions = LeaderPositions::default();
        let member = |position: u64| format!(r#"{{"xlog_location":{position}}}"#).into_bytes();
        for (mtime, position) in [(0, 100), (30_000, 200), (60_000, 300)] {
            positions.record(&member(position), mtime);
        }
        assert_eq!(positions.lag(&member(250), 59_000), Duration::ZERO);
        assert_eq!(positions.lag(&member(300), 89_000), Duration::ZERO);
        assert_eq!(positions.lag(br#"{"xlog_location":300,"replay_lsn":150}"#, 61_000), Duration::from_secs(31));
        assert_eq!(positions.lag(b"{}", 61_000), Duration::ZERO);
        positions.record(&member(250), 90_000);
        assert_eq!(positions.lag(&member(250), 120_000), Duration::ZERO);
    }
}
