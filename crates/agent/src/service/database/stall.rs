//! Detects stalled commits by watching the server's process list and the size of its binary log.
//!
//! The agent's own periodic statements, which renew the lease, bypass the binary log and do not reveal that the log's disk hangs. A logged
//! heartbeat write would reveal it, but a master that failed before replicating its last heartbeat would have diverged from its successor.

use std::fs;
use std::path::Path;
use std::time::Duration;

use super::client::Row;
use crate::records::position::Position;
use crate::system::clock::Moment;

/// The slowest disk throughput that counts as healthy. A large commit gets extra time to fsync at this rate.
const BYTES_PER_SECOND: u64 = 5 << 20;
/// The minimum binary log growth between health checks that counts as progress. Less growth proves nothing, because small commits are still
/// appended while an earlier fsync hangs.
const PROGRESS_BYTES: u64 = 64 << 10;
/// How many session timeouts a commit may take where the agent cannot see the binary log grow, as in a container.
const TIMEOUTS_WITHOUT_LOG_SIZE: u32 = 10;

/// The state of pending commits at one health check.
#[derive(Default, PartialEq)]
struct Commits {
    /// The id of the session that has been committing for longest, or 0 if there is none.
    session: u64,
    is_for_standby: bool,
    position: Position,
}

#[derive(Default)]
pub(super) struct Stall {
    last: Commits,
    log_bytes: Option<u64>,
    /// When a health check last showed progress or no pending commit.
    since: Moment,
    /// The growth of the binary log since just before the GTID position last changed. This value estimates how much data awaits an fsync.
    written_bytes: u64,
}

/// Returns the size of the newest binary log.
fn log_bytes(row: &Row) -> Option<u64> {
    let newest = super::files::last_line(row.text("binlog_index"))?;
    fs::metadata(Path::new(row.text("data_dir")).join(newest)).ok().map(|file| file.len())
}

impl Stall {
    /// Records the result of a health check. Fails if commits are stalled on the local disk, and returns true if they are stalled waiting
    /// for the standby.
    pub(crate) fn observe(&mut self, now: Moment, row: &Row, position: &Position, timeout: Duration) -> Result<bool, String> {
        self.follow(now, row, position, log_bytes(row), timeout)
    }

    fn follow(&mut self, now: Moment, row: &Row, position: &Position, log_bytes: Option<u64>, timeout: Duration) -> Result<bool, String> {
        let is_for_standby = row.count("awaiting_standby") > 0;
        let commits = Commits { session: row.count("committing"), is_for_standby, position: position.clone() };
        let grown = log_bytes.zip(self.log_bytes).map_or(0, |(new, old)| new.saturating_sub(old));
        self.written_bytes = grown + if commits.position == self.last.position { self.written_bytes } else { 0 };
        if commits != self.last || commits.session == 0 || grown >= PROGRESS_BYTES {
            self.since = now;
        }
        self.last = commits;
        self.log_bytes = log_bytes;
        let for_sync = Duration::from_secs(self.written_bytes / BYTES_PER_SECOND);
        let limit = if log_bytes.is_some() { timeout + for_sync } else { timeout * TIMEOUTS_WITHOUT_LOG_SIZE };
        match now.since(self.since) >= limit {
            true if !is_for_standby => Err(format!("no commit has completed for {} s; check the disk of the binary log", limit.as_secs())),
            is_stalled => Ok(is_stalled),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the second at which a stall is detected, and whether the local disk is blamed. `at` supplies the committing session, the
    /// GTID position and the binary log size in KiB for each second.
    fn verdict(for_standby: u64, at: impl Fn(u64) -> (u64, u64, u64)) -> Option<(u64, bool)> {
        let mut stall = Stall::default();
        (0..100).find_map(|second| {
            let (session, position, kib) = at(second);
            let row =
                Row([("committing", session), ("awaiting_standby", for_standby)].map(|(name, n)| (name.into(), n.to_string())).into());
            let position = Position::parse(&position.to_string()).unwrap();
            let result = stall.follow(Moment(second * 1000), &row, &position, Some(kib << 10), Duration::from_secs(6));
            (result != Ok(false)).then(|| (second, result.is_err()))
        })
    }

    #[test]
    fn a_commit_that_stalls_is_detected() {
        assert_eq!(verdict(0, |_| (7, 1, 1)), Some((6, true)));
        assert_eq!(verdict(0, |second| (7, 1, second)), Some((6, true)), "clients try again in new sessions");
        assert_eq!(verdict(1, |_| (7, 1, 1)), Some((6, false)), "the standby is given up, not the master");
    }

    #[test]
    fn idleness_heavy_load_and_large_commits_are_not_stalls() {
        assert_eq!(verdict(0, |_| (0, 1, 1)), None);
        assert_eq!(verdict(0, |second| (7, second, 1)), None);
        assert_eq!(verdict(0, |second| (7 + second / 3, 1, 1)), None);
        assert_eq!(verdict(0, |second| (7, 1, second.min(20) * 10_240)), Some((66, true)), "200 MiB may take 40 s to sync");
        assert_eq!(verdict(0, |second| (if second < 25 { 7 } else { 3 }, 1, second.min(20) * 10_240)), Some((71, true)), "whoever waits");
    }
}
