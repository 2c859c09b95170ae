//! Simulated disk of one server: epochs and the whole history from the first txn, with one queue of writes. Unfinished writes are lost in a
//! crash. A snapshot of a leader is its history up to some txn.

use std::collections::VecDeque;

use bytes::Bytes;
use paddock::ids::{Epoch, SessionId, Zxid};
use paddock::proto::txn::{Body, Txn};
use paddock::replica::Restored;
use paddock::tree::data_tree::DataTree;
use paddock::tree::stat::OwnerRules;
use paddock::zab::{HistorySlice, Input, Recovered};

use crate::harm;
use crate::store::Store;

pub(crate) type History = Vec<(Zxid, Bytes)>;

/// A prefix of the history, and the txn after which its tree was corrupted, if any.
pub(crate) type Snapshot = (History, Option<Zxid>);

/// A write in the queue.
pub(crate) enum Write {
    Append(Zxid, Bytes),
    AcceptedEpoch(Epoch),
    CurrentEpoch(Epoch),
    Truncate(Zxid),
    /// Installs a leader's snapshot at this zxid.
    Install(Zxid, Snapshot),
    Loss(Option<Zxid>),
    Diverged(bool),
}

#[derive(Default)]
pub(crate) struct Disk {
    pub accepted_epoch: Option<Epoch>,
    current_epoch: Option<Epoch>,
    history: History,
    /// The history's last zxid. It exceeds the last txn's zxid after installing a snapshot taken at the start of an epoch.
    pub end: Zxid,
    queue: VecDeque<Write>,
    install_count: u32,
    pub has_diverged: bool,
    pub loss: Option<Zxid>,
    /// Corruption prevents the server from loading its files.
    is_corrupt: bool,
    /// The txn after which the tree has a corrupt value that no checksum on this disk detects.
    pub false_after: Option<Zxid>,
    /// `None` with the memory store.
    pub store: Option<Store>,
}

/// One in this many snapshot installations fails.
const BAD_SNAPSHOT: u32 = 5;

/// Byte offset in the txn header.
const LAST_BYTE_OF_TIME: usize = 27;

/// Result of a finished write, for the replica.
pub(crate) struct Done {
    pub answer: Input,
    /// The tree and sessions that replace the applied state, if any.
    pub reload: Option<(DataTree, Vec<(SessionId, i32)>)>,
}

impl Disk {
    pub(crate) fn push(&mut self, write: Write) {
        self.queue.push_back(write);
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.queue.is_empty()
    }

    pub(crate) fn is_harmed(&self) -> bool {
        self.is_corrupt || (self.current_epoch <= Some(Epoch(0)) && self.end == Zxid::ZERO)
    }

    /// A copy of the files of a server with the memory store.
    pub(crate) fn backup(&self) -> Self {
        Self { history: self.history.clone(), queue: VecDeque::new(), store: None, ..*self }
    }

    pub(crate) fn wipe(&mut self, seed: u64) {
        *self = Self { store: self.store.as_ref().map(|_| Store::new(seed)), ..Self::default() };
    }

    /// Simulates a server that detects corruption at startup, and continues with only its epoch files.
    pub(crate) fn discard_corrupt_files(&mut self, seed: u64) {
        let epochs = (self.accepted_epoch, self.current_epoch);
        self.wipe(seed);
        ((self.accepted_epoch, self.current_epoch), self.is_corrupt) = (epochs, true);
    }

    /// Corrupts the timestamp of the newest create or setData txn, bypassing its checksum. Checks that replay detects the digest mismatch.
    pub(crate) fn rot(&mut self, seed: u64) {
        let is_write = |payload: &Bytes| matches!(Txn::decode(payload).expect("a txn").body, Body::SetData(_) | Body::Create(_));
        let Some(last) = self.history.iter().rposition(|(_, payload)| is_write(payload)) else { return };
        let mut restored = Restored::new(1, OwnerRules::default(), true);
        for (index, (_, payload)) in self.history[..=last].iter().enumerate() {
            let mut payload = payload.to_vec();
            payload[LAST_BYTE_OF_TIME] ^= u8::from(index == last);
            restored.txn(&payload).expect("a txn");
        }
        assert_eq!(restored.mismatch_at(), Some(self.history[last].0), "a start finds a wrong value");
        self.discard_corrupt_files(seed);
    }

    /// Corrupts the tree of a memory store that has at least one txn. Returns whether the tree is now corrupt.
    pub(crate) fn falsify(&mut self) -> bool {
        if self.store.is_none() && self.false_after.is_none() {
            self.false_after = self.history.last().map(|(zxid, _)| *zxid);
        }
        self.false_after.is_some()
    }

    pub(crate) fn crash(&mut self) {
        if let Some(store) = &mut self.store {
            store.crash();
            // The store has committed txns that the local log lacks. A real server then writes a snapshot of the store at startup.
            let stored = store.zxid();
            if stored > self.end {
                self.history = self.history_to(stored);
                self.end = self.history.last().map_or(self.end, |(last, _)| self.end.max(*last));
            }
        }
        self.queue.clear();
    }

    /// Carries out the next write. `applied` is the end of the state in memory.
    pub(crate) fn step(&mut self, applied: Zxid) -> Option<Done> {
        let (answer, reload) = match self.queue.pop_front()? {
            Write::Append(zxid, payload) => {
                self.history.push((zxid, payload));
                self.end = zxid;
                (Input::Persisted(zxid), None)
            }
            Write::AcceptedEpoch(epoch) => {
                self.accepted_epoch = Some(epoch);
                (Input::AcceptedEpochStored(epoch), None)
            }
            Write::CurrentEpoch(epoch) => {
                self.current_epoch = Some(epoch);
                (Input::CurrentEpochStored(epoch), None)
            }
            // Zab expects no answer to these two writes, and an extra tick is harmless.
            Write::Loss(record) => {
                self.loss = record;
                (Input::Tick, None)
            }
            Write::Diverged(has_diverged) => {
                self.has_diverged = has_diverged;
                (Input::Tick, None)
            }
            Write::Truncate(to) if !self.can_end_at(to) => (Input::TruncationRefused(to), (applied > to).then(|| self.state_to(applied))),
            Write::Truncate(to) => {
                self.history.retain(|(zxid, _)| *zxid <= to);
                self.end = to;
                self.false_after.take_if(|after| *after > to);
                (Input::Truncated(to), (applied > to).then(|| self.state()))
            }
            Write::Install(zxid, _) if self.is_bad_snapshot() => (Input::InstallationRefused(zxid), Some(self.state_to(applied))),
            Write::Install(zxid, (history, false_after)) => {
                (self.history, self.end, self.is_corrupt, self.false_after) = (history, zxid, false, false_after);
                if let Some(mut store) = self.store.take() {
                    store.install(&self.state());
                    self.store = Some(store);
                }
                (Input::SnapshotInstalled(zxid), Some(self.state()))
            }
        };
        Some(Done { answer, reload })
    }

    fn can_end_at(&self, to: Zxid) -> bool {
        let is_known = to == Zxid::ZERO || self.history.iter().any(|(zxid, _)| *zxid == to);
        is_known && self.store.as_ref().is_none_or(|store| store.zxid() <= to)
    }

    fn is_bad_snapshot(&mut self) -> bool {
        self.install_count += 1;
        self.install_count.is_multiple_of(BAD_SNAPSHOT)
    }

    /// The state after a replay of the history.
    pub(crate) fn state(&self) -> (DataTree, Vec<(SessionId, i32)>) {
        self.state_to(Zxid(i64::MAX))
    }

    /// The state after replaying up to `to`. Restores the in-memory state after a refused truncation or snapshot.
    fn state_to(&self, to: Zxid) -> (DataTree, Vec<(SessionId, i32)>) {
        let mut restored = Restored::new(1, OwnerRules::default(), true);
        for (zxid, payload) in self.history.iter().filter(|(zxid, _)| *zxid <= to) {
            restored.txn(payload).expect("a txn");
            if self.false_after == Some(*zxid) {
                restored.txn(&harm::falsification(*zxid)).expect("a txn");
            }
        }
        let replayed = restored.finish();
        let Some(store) = &self.store else { return replayed };
        let stored = store.state(&self.history, to);
        let summary = |(tree, sessions): &(DataTree, Vec<_>)| (tree.last_zxid(), tree.digest(), sessions.clone());
        assert_eq!(summary(&stored), summary(&replayed), "the store and the log behind it give what the whole log gives");
        stored
    }

    /// Whether replaying the log without the injected corruption reproduces the leaders' digests.
    pub(crate) fn has_right_digests(&self) -> bool {
        let mut restored = Restored::new(1, OwnerRules::default(), true);
        self.history.iter().for_each(|(_, payload)| restored.txn(payload).expect("a txn"));
        restored.digest_mismatches() == 0
    }

    /// Everything that is durable.
    pub(crate) fn history(&self) -> &History {
        &self.history
    }

    pub(crate) fn recovered(&self, recent: usize) -> Recovered {
        let (accepted_epoch, current_epoch, last_zxid) = (self.accepted_epoch, self.current_epoch, self.end);
        let recent = self.history[self.history.len().saturating_sub(recent)..].to_vec();
        let is_corrupt = self.is_corrupt;
        Recovered {
            accepted_epoch,
            current_epoch,
            membership: None,
            last_zxid,
            recent,
            is_uninitialized: is_corrupt,
            is_corrupt,
            may_be_wiped: true,
            is_declared_new: false,
        }
    }

    /// The history up to an applied txn, for use as a snapshot. Includes queued appends, because a leader may apply a txn before its own
    /// disk has written it.
    pub(crate) fn history_to(&self, zxid: Zxid) -> History {
        let waiting =
            self.queue.iter().filter_map(|write| if let Write::Append(zxid, payload) = write { Some((zxid, payload)) } else { None });
        let all = self.history.iter().map(|(zxid, payload)| (zxid, payload)).chain(waiting);
        all.filter(|(other, _)| **other <= zxid).map(|(zxid, payload)| (*zxid, payload.clone())).collect()
    }

    pub(crate) fn read(&self, after: Zxid, count: usize) -> Option<HistorySlice> {
        let first = self.history.iter().position(|(zxid, _)| *zxid >= after)?;
        let begins_exactly = self.history[first].0 == after;
        let behind = self.history[first..].iter().filter(|(zxid, _)| *zxid > after);
        Some(HistorySlice {
            begins_exactly,
            base: begins_exactly.then(|| self.history[first].1.clone()),
            txns: behind.take(count).cloned().collect(),
        })
    }
}
