//! The `HistorySource` trait, and its implementation for the files of a data directory or a backup.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::time_search::{TimeSearch, TxnStamp, require_one};
use super::{Moment, Subtree};
use crate::ids::Zxid;
use crate::storage::{
    LogScanner, LogStart, RealFileSystem, Restore, ScanEnd, SnapshotName, StorageError, list_snapshots, read_snapshot, txn_time_ms,
};
use crate::times::Times;

/// A callback that receives an encoded txn, and returns whether to continue.
pub(crate) type TxnVisitor<'a> = dyn FnMut(&[u8]) -> Result<bool, String> + 'a;

/// Receives each txn of a replay, and `None` at each gap. The state after a gap does not follow from the txns before it.
pub(crate) type ReplayVisitor<'a> = dyn FnMut(Option<&[u8]>) + 'a;

/// A source of snapshots and the txns that follow them. Errors are complete user messages that say what is available and what to do.
pub(crate) trait HistorySource {
    /// Rebuilds the state at `moment` in `target`, and returns the zxid of the last txn that it includes.
    ///
    /// # Errors
    /// When the history does not reach the moment.
    fn rebuild(&mut self, moment: Moment, target: &mut Subtree) -> Result<Zxid, String>;

    /// Passes the txn `first` and its successors to the visitor, stopping at the first gap.
    ///
    /// # Errors
    /// Fails if the history does not contain `first` or cannot be read, or if the visitor fails.
    fn follow(&mut self, first: Zxid, _txn: &mut TxnVisitor<'_>) -> Result<(), String> {
        Err(format!("this history cannot be read from transaction {first} on"))
    }

    /// Passes every txn to `txn`, starting at or before `since_ms`. Without `since_ms`, goes back only as far as can be read quickly.
    /// Returns notes about the txns that were omitted.
    ///
    /// # Errors
    /// Fails if the history cannot be read.
    fn replay(&mut self, since_ms: Option<i64>, txn: &mut dyn FnMut(&[u8])) -> Result<Vec<String>, String>;

    /// Like [`Self::replay`], but also reports the gaps. A source that can have gaps must override this method.
    ///
    /// # Errors
    /// Fails if the history cannot be read.
    fn replay_with_gaps(&mut self, since_ms: Option<i64>, txn: &mut ReplayVisitor<'_>) -> Result<Vec<String>, String> {
        self.replay(since_ms, &mut |payload| txn(Some(payload)))
    }
}

/// The files of a server, running or not, or of a backup.
pub(crate) struct Files {
    snap_dir: PathBuf,
    log: LogScanner,
    /// Txns after this zxid are ignored.
    pub last: Zxid,
    /// Roughly how many bytes of log `replay` reads if it is given no start time.
    pub replay_bytes: u64,
}

fn text(error: StorageError) -> String {
    error.to_string()
}

/// The log files before the first one that starts at or after `time_ms`. Later files can start earlier again, if a clock was wrong. An
/// unreadable file is skipped here, and fails a scan that needs it.
pub(super) fn starts_before(log: &LogScanner, time_ms: i64) -> Result<Vec<LogStart>, StorageError> {
    Ok(log.starts(Zxid::ZERO)?.flatten().take_while(|start| start.time_ms < time_ms).collect())
}

impl Files {
    /// Creates a source that reads these two `version-2` directories.
    #[must_use]
    pub(crate) fn new(snap_dir: &Path, log_dir: &Path) -> Self {
        let log = LogScanner::new(Arc::new(RealFileSystem), snap_dir, log_dir);
        Self { snap_dir: snap_dir.to_path_buf(), log, last: Zxid(i64::MAX), replay_bytes: 1 << 30 }
    }

    /// Converts a time into a zxid. The log must contain a txn after that time, because otherwise the files could belong to a lagging
    /// member that is missing earlier txns.
    fn resolve(&mut self, moment: Moment) -> Result<Moment, String> {
        let Moment::Time(time_ms) = moment else { return Ok(moment) };
        let mut search = TimeSearch::new(time_ms);
        let after_gaps = self.search(time_ms, &mut search).map_err(text)?;
        // The time may lie anywhere within a gap.
        let later = search.first_later.filter(|zxid| !after_gaps.contains(zxid));
        require_one(time_ms, &search.finish())?;
        later.map(Moment::Before).ok_or_else(|| self.out_of_reach(moment))
    }

    /// Reads the log from about `replay_bytes` before `time_ms` to its end, because any later txn may have an earlier timestamp. Returns
    /// the first txn after each gap.
    fn search(&mut self, time_ms: i64, search: &mut TimeSearch) -> Result<Vec<Zxid>, StorageError> {
        let mut after = Zxid::ZERO;
        let mut bytes = 0;
        for start in starts_before(&self.log, time_ms.saturating_add(1))?.iter().rev() {
            after = start.after;
            bytes += start.bytes;
            if bytes >= self.replay_bytes {
                break;
            }
        }
        let mut after_gaps = Vec::new();
        let counted = self.last;
        loop {
            let (last, end) = self.log.scan(after, &mut |zxid, payload| {
                if after < zxid && zxid <= counted {
                    search.add(TxnStamp::of(zxid, payload));
                }
                zxid <= counted
            })?;
            let next = if end == ScanEnd::Gap && last < counted { self.log.behind_gap(last)? } else { None };
            let Some(next) = next else { return Ok(after_gaps) };
            after = next.after;
            after_gaps.push(after.next());
        }
    }

    /// Applies the txns after `after`, up to `moment`. Returns the last zxid applied, and whether `moment` was reached.
    fn advance(&mut self, after: Zxid, moment: Moment, target: &mut Subtree) -> Result<(Zxid, bool), String> {
        let mut refused = None;
        let mut outcome = Ok(());
        let last = self.last;
        let mut visit = |zxid, payload: &[u8]| {
            if zxid > last || moment.excludes(zxid, 0) {
                refused = Some(zxid);
            } else if zxid > after {
                outcome = target.txn(zxid, payload);
            }
            if refused.is_none() {
                target.time_ms = Some(txn_time_ms(payload));
            }
            refused.is_none() && outcome.is_ok()
        };
        let (at, end) = self.log.scan(after, &mut visit).map_err(text)?;
        let is_reached = match moment {
            Moment::Zxid(zxid) => at == zxid,
            Moment::Before(zxid) => refused == Some(zxid) && zxid <= last,
            Moment::End | Moment::Time(_) => end != ScanEnd::Gap,
        };
        outcome.map(|()| (at, is_reached))
    }

    /// Loads a snapshot into `target`. Returns false if the snapshot is corrupt, or has been purged since it was listed.
    fn load(&self, snapshot: &SnapshotName, target: &mut Subtree) -> Result<bool, String> {
        target.reset(true);
        match read_snapshot(&RealFileSystem, &self.snap_dir.join(&snapshot.name), snapshot.compression, target) {
            Ok(sections) => target.snapshot_loaded(snapshot.zxid, sections),
            Err(error) if matches!(error, StorageError::SnapshotCorrupt { .. }) || crate::storage::scrub::is_gone(&error) => {
                return target.check_size().map(|()| false);
            }
            Err(error) => return Err(text(error)),
        }
        Ok(true)
    }

    /// Rebuilds the state from the log alone, because a disk store may have no snapshot. This works if the log contains the creation of the
    /// subtree.
    fn rebuild_from_log(&mut self, moment: Moment, target: &mut Subtree) -> Result<Option<Zxid>, String> {
        let mut start = self.log.starts(Zxid::ZERO).map_err(text)?.next().transpose().map_err(text)?;
        while let Some(LogStart { after, .. }) = start.filter(|start| !moment.excludes(start.after, 0)) {
            target.reset(false);
            match self.advance(after, moment, target)? {
                (last, true) => return Ok(target.is_exact(last).then_some(last)),
                (last, false) => start = self.log.behind_gap(last).map_err(text)?,
            }
        }
        Ok(None)
    }

    fn out_of_reach(&mut self, moment: Moment) -> String {
        let reach = self.reach().unwrap_or_else(text);
        format!(
            "the history has no state {moment}: {reach}. Choose a time or zxid that the history covers, \
             or use another member, a backup or an archive"
        )
    }

    /// Describes the zxid and time ranges that the files cover, for an error message.
    fn reach(&mut self) -> Result<String, StorageError> {
        let times = Times::local();
        let mut parts = Vec::new();
        let mut next = self.log.starts(Zxid::ZERO)?.next().transpose()?;
        while let Some(start) = next {
            let mut last_ms = start.time_ms;
            let counted = self.last;
            let (last, end) = self.log.scan(start.after, &mut |zxid, payload| {
                last_ms = if zxid <= counted { txn_time_ms(payload) } else { last_ms };
                zxid <= counted
            })?;
            parts.push(format!("from {} ({}) to {last} ({})", start.after.next(), times.own(start.time_ms), times.own(last_ms)));
            next = if end == ScanEnd::Gap { self.log.behind_gap(last)? } else { None };
        }
        let log = if parts.is_empty() { "there is no log".to_owned() } else { format!("the log has transactions {}", parts.join(" and ")) };
        Ok(match list_snapshots(&RealFileSystem, &self.snap_dir)?.last() {
            Some(oldest) => format!("{log}, and the oldest snapshot is at zxid {}", oldest.zxid),
            None => {
                format!("{log}, and there is no snapshot (a disk store writes them with autopurge, or by paddock.storeSnapshotInterval)")
            }
        })
    }

    /// Returns the log file at which a replay starts, and whether older log files exist.
    fn replay_start(&self, since_ms: Option<i64>) -> Result<(Option<LogStart>, bool), StorageError> {
        if let Some(since_ms) = since_ms {
            let earlier = starts_before(&self.log, since_ms)?;
            let start = earlier.last().map_or_else(|| self.log.starts(Zxid::ZERO)?.next().transpose(), |start| Ok(Some(*start)))?;
            return Ok((start, earlier.len() > 1));
        }
        let mut chosen = None::<LogStart>;
        let mut bytes = 0;
        for start in self.log.starts(Zxid::ZERO)?.rev() {
            let start = start?;
            if chosen.is_some() && bytes >= self.replay_bytes {
                return Ok((chosen, true));
            }
            chosen = Some(start);
            bytes += start.bytes;
        }
        Ok((chosen, false))
    }
}

impl HistorySource for Files {
    fn rebuild(&mut self, asked: Moment, target: &mut Subtree) -> Result<Zxid, String> {
        let moment = self.resolve(asked)?;
        for snapshot in list_snapshots(&RealFileSystem, &self.snap_dir).map_err(text)? {
            if snapshot.zxid > self.last || moment.excludes(snapshot.zxid, 0) || !self.load(&snapshot, target)? {
                continue;
            }
            match self.advance(snapshot.zxid, moment, target)? {
                (last, true) if target.is_exact(last) => return Ok(last),
                (_, true) => {}
                // The log does not reach the moment, so an older snapshot would fail too.
                (_, false) => break,
            }
        }
        self.rebuild_from_log(moment, target)?.ok_or_else(|| self.out_of_reach(asked))
    }

    fn follow(&mut self, first: Zxid, txn: &mut TxnVisitor<'_>) -> Result<(), String> {
        let mut has_begun = false;
        let mut outcome = Ok(true);
        let counted = self.last;
        let mut visit = |zxid, payload: &[u8]| {
            has_begun |= zxid == first;
            if zxid >= first {
                outcome = if has_begun && zxid <= counted { txn(payload) } else { Ok(false) };
            }
            outcome == Ok(true)
        };
        self.log.scan(first, &mut visit).map_err(text)?;
        if has_begun { outcome.map(drop) } else { Err(self.out_of_reach(Moment::Before(first))) }
    }

    fn replay(&mut self, since_ms: Option<i64>, txn: &mut dyn FnMut(&[u8])) -> Result<Vec<String>, String> {
        self.replay_with_gaps(since_ms, &mut |item| item.into_iter().for_each(&mut *txn))
    }

    fn replay_with_gaps(&mut self, since_ms: Option<i64>, txn: &mut ReplayVisitor<'_>) -> Result<Vec<String>, String> {
        let (mut next, has_older) = self.replay_start(since_ms).map_err(text)?;
        let mut notes = Vec::new();
        if next.is_none() {
            notes.push("no transaction log was found; for a server with a dataLogDir, give its zoo.cfg".to_owned());
        } else if has_older && since_ms.is_none() {
            notes.push("older transactions in the log were not read; use --since to read further back".to_owned());
        }
        while let Some(LogStart { after, .. }) = next {
            let counted = self.last;
            let mut visit = |zxid, payload: &[u8]| {
                if after < zxid && zxid <= counted {
                    txn(Some(payload));
                }
                zxid <= counted
            };
            let (last, end) = self.log.scan(after, &mut visit).map_err(text)?;
            if end != ScanEnd::Gap || last >= counted {
                break;
            }
            txn(None);
            next = self.log.behind_gap(last).map_err(text)?;
            let until = next.map_or_else(String::new, |start| format!(" and before {}", start.after.next()));
            notes.push(format!("this log lacks transactions after {last}{until}; another member may have them"));
        }
        Ok(notes)
    }
}
