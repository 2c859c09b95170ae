//! Notices commits that do not end, from the server's own list of sessions.
//!
//! The lease is written without the binary log, so it does not show a hung disk under that log. A write of the agent's own would, but each
//! one that a lost master had not passed on would make that host diverge.

use std::fs;
use std::path::Path;
use std::time::Duration;

use super::client::Row;
use crate::records::position::Position;
use crate::system::clock::Moment;

/// A disk is given the time to sync what the waiting commit has written at this rate.
const BYTES_PER_SECOND: u64 = 5 << 20;
/// How many session timeouts a commit may take where the agent cannot see the binary log grow, as in a container.
const BLIND_TIMEOUTS: u32 = 10;

/// The oldest commit that waits.
struct Waiting {
    session: u64,
    position: Position,
    since: Moment,
    log_bytes: Option<u64>,
    /// What the binary log has grown by since the probe before this commit.
    written_bytes: u64,
    is_for_standby: bool,
}

#[derive(Default)]
pub(super) struct Stall {
    waiting: Option<Waiting>,
    log_bytes: Option<u64>,
    has_failed: bool,
}

/// The size of the newest binary log.
fn log_bytes(row: &Row) -> Option<u64> {
    let index = fs::read_to_string(row.text("binlog_index")).ok()?;
    fs::metadata(Path::new(row.text("data_dir")).join(index.lines().last()?)).ok().map(|file| file.len())
}

impl Stall {
    /// Whether the last probe has found that no commit can end.
    pub fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Takes a probe. Fails if the server's own disk holds up the commits, and gives whether its standby does.
    pub fn observe(&mut self, now: Moment, row: &Row, position: &Position, timeout: Duration) -> Result<bool, String> {
        self.follow(now, row, position, log_bytes(row), timeout)
    }

    fn follow(&mut self, now: Moment, row: &Row, position: &Position, log_bytes: Option<u64>, timeout: Duration) -> Result<bool, String> {
        let grown = log_bytes.unwrap_or(0).saturating_sub(std::mem::replace(&mut self.log_bytes, log_bytes).unwrap_or(u64::MAX));
        let session = row.count("committing");
        let is_for_standby = row.count("awaiting_standby") > 0;
        self.has_failed = false;
        let is_same = |old: &Waiting| old.session == session && old.position == *position && old.is_for_standby == is_for_standby;
        let old = self.waiting.take().filter(is_same);
        if session == 0 {
            return Ok(false);
        }
        let written_bytes = grown + old.as_ref().map_or(0, |old| old.written_bytes);
        let since = old.filter(|old| old.log_bytes == log_bytes).map_or(now, |old| old.since);
        self.waiting = Some(Waiting { session, position: position.clone(), since, log_bytes, written_bytes, is_for_standby });
        let limit =
            if log_bytes.is_some() { timeout + Duration::from_secs(written_bytes / BYTES_PER_SECOND) } else { timeout * BLIND_TIMEOUTS };
        let is_stalled = now.since(since) >= limit;
        self.has_failed = is_stalled && !is_for_standby;
        if self.has_failed {
            Err(format!("no commit has ended for {} s; check the disk of the binary log", limit.as_secs()))
        } else {
            Ok(is_stalled)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first second with a verdict, and the verdict. `at` gives the waiting session, the position and the log's MiB for each second.
    fn verdict(for_standby: u64, at: impl Fn(u64) -> (u64, u64, u64)) -> Option<(u64, bool)> {
        let mut stall = Stall::default();
        (0..100).find_map(|second| {
            let (session, position, mib) = at(second);
            let row =
                Row([("committing", session), ("awaiting_standby", for_standby)].map(|(name, n)| (name.into(), n.to_string())).into());
            let position = Position::parse(&position.to_string()).unwrap();
            let result = stall.follow(Moment(second * 1000), &row, &position, Some(mib << 20), Duration::from_secs(6));
            (result != Ok(false)).then(|| (second, result.is_err()))
        })
    }

    #[test]
    fn a_commit_that_stands_still_is_found() {
        assert_eq!(verdict(0, |_| (7, 1, 1)), Some((6, true)));
        assert_eq!(verdict(1, |_| (7, 1, 1)), Some((6, false)), "the standby is given up, not the master");
    }

    #[test]
    fn idle_busy_and_large_commits_are_no_stall() {
        assert_eq!(verdict(0, |_| (0, 1, 1)), None);
        assert_eq!(verdict(0, |second| (7, second, 1)), None);
        assert_eq!(verdict(0, |second| (7 + second / 3, 1, 1)), None);
        assert_eq!(verdict(0, |second| (7, 1, second.min(20) * 10)), Some((66, true)), "200 MiB may take 40 s to sync");
    }
}
