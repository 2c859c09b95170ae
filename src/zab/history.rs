//! The in-memory end of the log: txns that are not yet delivered (passed on to be applied), and recent delivered txns for DIFF.
//!
//! ```text
//!            floor        delivered            last
//!   disk only ]  delivered, kept for learners ]  in the log, not delivered ]
//! ```
//!
//! Invariants: floor <= delivered <= last; the entries are all txns in (floor, last], without a hole: an entry follows the one before it
//! either with the next counter, or as the first of a later epoch (ZOOKEEPER-4925 is impossible by construction). On an ensemble member,
//! every txn up to floor is durable, so a learner finds each txn in memory or in the log.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::ids::Zxid;

/// While a learner reads the log, this many bytes of txns are kept regardless of their number. Under a heavy load, more than
/// `commitLogCount` txns can commit during each read, and the learner would then never reach the txns in memory.
const READING_BYTES_MAX: usize = 4 << 20;

/// Limits on the applied txns that are kept in memory to synchronize learners by DIFF.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryLimits {
    /// The maximum number of applied txns that are kept (`commitLogCount`).
    pub delivered_count_max: usize,
    /// The maximum total size in bytes of the applied txns that are kept.
    pub delivered_bytes_max: usize,
}

impl Default for HistoryLimits {
    fn default() -> Self {
        Self { delivered_count_max: 500, delivered_bytes_max: 32 << 20 }
    }
}

/// Whether `next` can directly follow `last`: it has the next counter, or is the first txn of a later epoch.
#[must_use]
pub fn follows(last: Zxid, next: Zxid) -> bool {
    next == last.next() || (next.epoch() > last.epoch() && next.counter() == 1)
}

/// The length of the txn header (session, cxid, zxid, time and type). Only the header is hashed, because ZooKeeper may re-encode the rest.
const NAME_BYTES: usize = 32;

/// A checksum that distinguishes two different txns with the same zxid.
pub(super) fn fingerprint(payload: &[u8]) -> u32 {
    crc32fast::hash(&payload[..payload.len().min(NAME_BYTES)])
}

#[derive(Clone, Debug)]
struct HistoryEntry {
    zxid: Zxid,
    payload: Bytes,
}

/// The ordered txns of one server.
#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    limits: HistoryLimits,
    entries: VecDeque<HistoryEntry>,
    /// How many entries at the front have been delivered, that is, passed on to be applied to the tree.
    delivered_count: usize,
    delivered_bytes: usize,
    undelivered_bytes: usize,
    floor: Zxid,
    /// The txn just before the first entry (at zxid `floor`), if it is known.
    floor_payload: Option<Bytes>,
    delivered: Zxid,
    last: Zxid,
    /// Later txns are kept regardless of the limits, because the log may not have them yet. They share their memory with the log's queue.
    durable: Option<Zxid>,
    /// Whether a learner is catching up from the log on disk.
    pub(super) is_log_read: bool,
}

impl History {
    /// Creates a history that ends at `last`. All its txns count as applied to the tree, and none is held in memory.
    #[must_use]
    pub(crate) fn new(limits: HistoryLimits, last: Zxid) -> Self {
        Self { limits, floor: last, delivered: last, last, ..Self::default() }
    }

    /// Builds a history of applied txns that ends at `last`. Keeps the gapless suffix of `recent`, provided that the suffix ends at `last`.
    #[must_use]
    pub(crate) fn recovered(limits: HistoryLimits, last: Zxid, recent: impl IntoIterator<Item = (Zxid, Bytes)>) -> Self {
        let mut history: Option<Self> = None;
        for (zxid, payload) in recent {
            match &mut history {
                Some(history) if follows(history.last, zxid) => history.append(zxid, payload),
                _ => history = Some(Self { floor_payload: Some(payload), ..Self::new(limits, zxid) }),
            }
        }
        let mut history = history.filter(|history| history.last == last).unwrap_or_else(|| Self::new(limits, last));
        while history.deliver().is_some() {}
        history
    }

    /// The zxid just before the first entry in memory.
    #[must_use]
    pub(crate) fn floor(&self) -> Zxid {
        self.floor
    }

    /// The zxid of the newest txn that was passed on to be applied to the tree.
    #[must_use]
    pub(crate) fn delivered(&self) -> Zxid {
        self.delivered
    }

    /// The newest txn.
    #[must_use]
    pub(crate) fn last(&self) -> Zxid {
        self.last
    }

    /// The number of txns that have not yet been passed on to be applied to the tree.
    #[must_use]
    pub(crate) fn undelivered_count(&self) -> usize {
        self.entries.len() - self.delivered_count
    }

    /// The total size of the txns that have not yet been passed on to be applied to the tree.
    #[must_use]
    pub(crate) fn undelivered_bytes(&self) -> usize {
        self.undelivered_bytes
    }

    /// Appends the next txn.
    ///
    /// # Panics
    /// If the txn would leave a gap. The caller must check [`follows`] first.
    pub(crate) fn append(&mut self, zxid: Zxid, payload: Bytes) {
        assert!(follows(self.last, zxid), "the history has no holes: {zxid} after {}", self.last);
        self.undelivered_bytes += payload.len();
        self.entries.push_back(HistoryEntry { zxid, payload });
        self.last = zxid;
    }

    /// The zxid of the next txn to apply to the tree.
    #[must_use]
    pub(crate) fn next_undelivered(&self) -> Option<Zxid> {
        self.entries.get(self.delivered_count).map(|entry| entry.zxid)
    }

    /// Marks the oldest undelivered txn as delivered, and returns it to be applied to the tree.
    pub(crate) fn deliver(&mut self) -> Option<(Zxid, Bytes)> {
        if self.limits.delivered_count_max == 0 && self.limits.delivered_bytes_max == 0 {
            // No delivered txn is retained, so the payload can be moved instead of cloned.
            let entry = self.entries.pop_front()?;
            self.undelivered_bytes -= entry.payload.len();
            self.delivered = entry.zxid;
            self.floor = entry.zxid;
            self.floor_payload = None;
            return Some((entry.zxid, entry.payload));
        }
        let entry = self.entries.get(self.delivered_count)?.clone();
        self.delivered_count += 1;
        self.undelivered_bytes -= entry.payload.len();
        self.delivered_bytes += entry.payload.len();
        self.delivered = entry.zxid;
        self.trim();
        Some((entry.zxid, entry.payload))
    }

    /// Keeps the txns after `durable` in memory until a later call.
    pub(super) fn keep_after(&mut self, durable: Zxid) {
        self.durable = Some(durable);
        self.trim();
    }

    fn is_over_limits(&self) -> bool {
        let is_count_limited = !self.is_log_read || self.delivered_bytes > READING_BYTES_MAX;
        (self.delivered_count > self.limits.delivered_count_max && is_count_limited)
            || self.delivered_bytes > self.limits.delivered_bytes_max
    }

    fn trim(&mut self) {
        while self.is_over_limits() {
            let Some(dropped) = self.entries.pop_front_if(|entry| self.durable.is_none_or(|durable| entry.zxid <= durable)) else { return };
            self.delivered_count -= 1;
            self.delivered_bytes -= dropped.payload.len();
            self.floor = dropped.zxid;
            self.floor_payload = Some(dropped.payload);
        }
    }

    /// Drops every txn above `to`, even if it has already been applied to the tree.
    ///
    /// # Panics
    /// If `to` is above the last zxid of the history.
    pub(crate) fn truncate(&mut self, to: Zxid) {
        assert!(to <= self.last, "a truncation to {to} keeps nothing above {}", self.last);
        while self.entries.back().is_some_and(|entry| entry.zxid > to) {
            let dropped = self.entries.pop_back().expect("there is a last entry");
            if self.entries.len() < self.delivered_count {
                self.delivered_count -= 1;
                self.delivered_bytes -= dropped.payload.len();
            } else {
                self.undelivered_bytes -= dropped.payload.len();
            }
        }
        self.last = to;
        self.delivered = self.delivered.min(to);
        if to < self.floor {
            self.floor = to;
            self.floor_payload = None;
        }
    }

    /// Discards all entries, because a snapshot at `to` has replaced the history.
    pub(crate) fn replace(&mut self, to: Zxid) {
        *self = Self::new(self.limits, to);
    }

    /// The newest zxid at or below `zxid`, among the in-memory entries and the zxid just before them. `None` if `zxid` is older.
    #[must_use]
    pub(crate) fn at_or_below(&self, zxid: Zxid) -> Option<Zxid> {
        let above = self.entries.partition_point(|entry| entry.zxid <= zxid);
        match above.checked_sub(1) {
            Some(index) => Some(self.entries[index].zxid),
            None => (self.floor <= zxid).then_some(self.floor),
        }
    }

    /// The header checksum of the txn with this zxid, if that txn is in memory.
    pub(super) fn fingerprint(&self, zxid: Zxid) -> Option<u32> {
        let entry = self.entries.binary_search_by_key(&zxid, |entry| entry.zxid).ok().map(|index| &self.entries[index].payload);
        entry.or(self.floor_payload.as_ref().filter(|_| zxid == self.floor)).map(|payload| fingerprint(payload))
    }

    /// The oldest txn above `zxid` that is in memory.
    #[must_use]
    pub(crate) fn first_above(&self, zxid: Zxid) -> Option<Zxid> {
        let above = self.entries.partition_point(|entry| entry.zxid <= zxid);
        self.entries.get(above).map(|entry| entry.zxid)
    }

    /// Iterates over the in-memory txns above `zxid`. The flag is true if the txn has been passed on to be applied to the tree.
    pub(crate) fn above(&self, zxid: Zxid) -> impl Iterator<Item = (Zxid, Bytes, bool)> + '_ {
        let first = self.entries.partition_point(|entry| entry.zxid <= zxid);
        (first..self.entries.len())
            .map(move |index| (self.entries[index].zxid, self.entries[index].payload.clone(), index < self.delivered_count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn zxid(epoch: i64, counter: u32) -> Zxid {
        Zxid::new(crate::ids::Epoch(epoch), counter)
    }

    fn txn(zxid: Zxid) -> Bytes {
        Bytes::from(zxid.to_string())
    }

    fn history(limits: HistoryLimits, zxids: &[Zxid]) -> History {
        let mut history = History::new(limits, Zxid::ZERO);
        for &zxid in zxids {
            history.append(zxid, txn(zxid));
        }
        history
    }

    fn zxids(history: &History, above: Zxid) -> Vec<(Zxid, bool)> {
        history.above(above).map(|(zxid, _, is_delivered)| (zxid, is_delivered)).collect()
    }

    #[test]
    fn counters_go_up_by_one_and_an_epoch_begins_at_one() {
        assert!(follows(zxid(1, 4), zxid(1, 5)) && follows(zxid(1, 4), zxid(3, 1)) && follows(zxid(2, 0), zxid(2, 1)));
        assert!(!follows(zxid(1, 4), zxid(1, 6)) && !follows(zxid(1, 4), zxid(2, 2)) && !follows(zxid(1, 4), zxid(1, 4)));
        assert!(!follows(zxid(2, 4), zxid(1, 1)), "an epoch never goes back");
    }

    #[test]
    #[should_panic(expected = "no holes")]
    fn zookeeper_4925_a_hole_is_impossible() {
        history(HistoryLimits::default(), &[zxid(1, 1), zxid(1, 3)]);
    }

    #[test]
    fn delivered_txns_are_kept_for_learners_up_to_the_limits() {
        let limits = HistoryLimits { delivered_count_max: 2, delivered_bytes_max: 1000 };
        let mut history = history(limits, &[zxid(1, 1), zxid(1, 2), zxid(1, 3), zxid(2, 1)]);
        for expected in [zxid(1, 1), zxid(1, 2), zxid(1, 3)] {
            assert_eq!(history.deliver(), Some((expected, txn(expected))));
        }
        assert_eq!((history.floor(), history.delivered(), history.last()), (zxid(1, 1), zxid(1, 3), zxid(2, 1)));
        assert_eq!(zxids(&history, zxid(1, 2)), [(zxid(1, 3), true), (zxid(2, 1), false)]);
        assert_eq!((history.undelivered_count(), history.next_undelivered()), (1, Some(zxid(2, 1))));
        let bytes = HistoryLimits { delivered_count_max: 9, delivered_bytes_max: 2 * txn(zxid(1, 1)).len() };
        let mut history = self::history(bytes, &[zxid(1, 1), zxid(1, 2), zxid(1, 3)]);
        while history.deliver().is_some() {}
        assert_eq!(history.floor(), zxid(1, 1), "two of them fit");
    }

    #[test]
    fn txns_are_kept_beyond_the_limits_until_they_are_durable_and_while_the_log_is_read() {
        let limits = HistoryLimits { delivered_count_max: 1, delivered_bytes_max: 1000 };
        let mut history = history(limits, &[zxid(1, 1), zxid(1, 2), zxid(1, 3), zxid(1, 4)]);
        history.keep_after(zxid(1, 1));
        while history.deliver().is_some() {}
        assert_eq!(history.floor(), zxid(1, 1));
        history.is_log_read = true;
        history.keep_after(zxid(1, 4));
        assert_eq!(history.floor(), zxid(1, 1));
        history.is_log_read = false;
        history.keep_after(zxid(1, 4));
        assert_eq!(history.floor(), zxid(1, 3));
    }

    /// Truncation at every boundary keeps exactly what is at or below it (ZOOKEEPER-1156 removed one record too many).
    #[test]
    fn zookeeper_1156_truncation_is_exact_at_every_record() {
        let all = [zxid(1, 1), zxid(1, 2), zxid(1, 3), zxid(2, 1), zxid(2, 2)];
        for delivered in 0..=all.len() {
            for keep in 0..=all.len() {
                let mut history = history(HistoryLimits::default(), &all);
                (0..delivered).for_each(|_| drop(history.deliver()));
                let to = keep.checked_sub(1).map_or(Zxid::ZERO, |index| all[index]);
                history.truncate(to);
                let expected: Vec<_> = all[..keep].iter().enumerate().map(|(index, &zxid)| (zxid, index < delivered)).collect();
                assert_eq!(zxids(&history, Zxid::ZERO), expected, "keep {keep} of which {delivered} delivered");
                assert_eq!(history.last(), to);
                let waiting = expected.iter().filter(|(_, is_delivered)| !is_delivered);
                assert_eq!(history.undelivered_bytes(), waiting.map(|&(zxid, _)| txn(zxid).len()).sum::<usize>());
                assert_eq!(
                    history.delivered(),
                    if delivered < keep { delivered.checked_sub(1).map_or(Zxid::ZERO, |i| all[i]) } else { to }
                );
            }
        }
    }

    #[test]
    fn finds_the_common_point() {
        let mut history =
            history(HistoryLimits { delivered_count_max: 2, ..HistoryLimits::default() }, &[zxid(1, 1), zxid(1, 2), zxid(3, 1)]);
        while history.deliver().is_some() {}
        assert_eq!(history.at_or_below(zxid(2, 9)), Some(zxid(1, 2)));
        assert_eq!(history.at_or_below(zxid(9, 9)), Some(zxid(3, 1)));
        assert_eq!(history.at_or_below(zxid(1, 1)), Some(zxid(1, 1)), "the floor is known too");
        assert_eq!(history.at_or_below(Zxid::ZERO), None);
        assert_eq!((history.first_above(zxid(1, 2)), history.first_above(zxid(3, 1))), (Some(zxid(3, 1)), None));
    }

    #[test]
    fn recovered_history_keeps_only_the_txns_after_the_last_gap() {
        let recent = [zxid(1, 1), zxid(1, 3), zxid(1, 4)].map(|zxid| (zxid, txn(zxid)));
        let history = History::recovered(HistoryLimits::default(), zxid(1, 4), recent.clone());
        assert_eq!((history.floor(), zxids(&history, Zxid::ZERO)), (zxid(1, 3), vec![(zxid(1, 4), true)]));
        let elsewhere = History::recovered(HistoryLimits::default(), zxid(2, 0), recent);
        assert_eq!((elsewhere.floor(), elsewhere.last()), (zxid(2, 0), zxid(2, 0)));
    }
}
