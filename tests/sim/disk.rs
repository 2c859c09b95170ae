//! Simulates one server's disk: epochs, snapshots and a log, with a single write queue. A power failure drops unfinished writes or applies
//! them partially, such as part of an append or the first steps of a multi-step operation.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use paddock::ids::{Epoch, Zxid};
use paddock::zab::{
    Configuration, Discarded, HistorySlice, Input, KeepReason, MembershipRecord, ReadableCopy, Recovered, RestoreRecord, TreeDigest,
    follows,
};

use crate::random::Random;

/// What clients can see: the ids of all applied txns, each with its zxid.
pub(crate) type State = Vec<(Zxid, u64)>;

/// How many snapshots a purge leaves.
const SNAPSHOTS_KEPT: usize = 2;

/// Number of epochs that remain after `begin_late`.
const LATE_EPOCHS: i64 = 1000;

/// The txn id in the first eight bytes of a payload.
pub(crate) fn id_of(payload: &Bytes) -> u64 {
    payload.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

/// A queued disk operation.
#[derive(Clone, Debug)]
pub(crate) enum Write {
    Append(Zxid, Bytes),
    AcceptedEpoch(Epoch),
    CurrentEpoch(Epoch),
    Truncate(Zxid),
    Install(Zxid, State),
    /// A leader's snapshot that cannot be loaded.
    RefuseInstall(Zxid),
    /// A snapshot that this server took itself.
    Snapshot(Zxid, State),
    /// Writes the configuration file.
    File(Configuration),
    Diverged(bool),
    Loss(Option<Zxid>),
    /// Keeps its place in the order, but takes no time, because a further random draw would change what each recorded seed reproduces.
    Membership(MembershipRecord),
    Restore(RestoreRecord),
}

/// An atomic step of a write. A crash can occur between any two steps.
#[derive(Clone, Debug)]
enum Step {
    Append(Zxid, Bytes),
    AcceptedEpoch(Epoch),
    CurrentEpoch(Epoch),
    RemoveSnapshotsAbove(Zxid),
    CutLog(Zxid),
    AddSnapshot(Zxid, State),
    Purge,
    File(Configuration),
    BeginInstall(Zxid, State),
    RemoveEverythingElse,
    FinishInstall,
    Diverged(bool),
    Loss(Option<Zxid>),
    Restore(RestoreRecord),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    pub accepted_epoch: Option<Epoch>,
    pub current_epoch: Option<Epoch>,
    snapshots: BTreeMap<Zxid, State>,
    log: Vec<(Zxid, Bytes)>,
    /// The snapshot being installed, which replaces the log and all other snapshots.
    installing: Option<(Zxid, State)>,
    queue: VecDeque<Write>,
    /// The steps of the writes in progress.
    busy: Vec<Step>,
    busy_inputs: Vec<Input>,
    /// A written configuration file that `finish` has not returned yet.
    file: Option<Configuration>,
    /// The database is missing, but the epoch files show that it existed.
    pub is_lost: bool,
    /// The disk has lost data at some time, even if it has been repaired since.
    pub was_lost: bool,
    /// Corruption prevents the server from loading its snapshots and log.
    pub is_corrupt: bool,
    /// The last txn that corruption has made unreadable, or 0.
    pub hidden: Zxid,
    /// Set if the server found, before restarting, that its readable data up to this txn is the most up-to-date replica.
    pub accepted: Option<Zxid>,
    /// The digest offsets (see `trees.rs`) of the stored tree and of the next snapshot to be installed.
    pub wrong_by: u64,
    pub incoming_wrong_by: u64,
    /// Whether the next snapshot installation keeps the old files.
    keeps_files: bool,
    /// The reason given with each request to keep the old files.
    pub kept: Vec<KeepReason>,
    /// What the server has told its operator about those files.
    pub reported: Vec<Discarded>,
    /// The first `currentEpoch` that the server has stored on this disk.
    pub first_epoch: Option<Epoch>,
    /// The epoch in which its server was the only voter.
    pub sole_in: Option<Epoch>,
    pub has_diverged: bool,
    pub loss: Option<Zxid>,
    pub membership: Option<MembershipRecord>,
    pub restore: Option<RestoreRecord>,
    pub ran_alone: bool,
    /// A purge keeps the log from this txn on, for a learner.
    pub needed: Option<Zxid>,
}

impl Disk {
    /// What `paddock restore` writes in place of `old`. The backup was taken `idle_epochs` elections after its last txn.
    pub(crate) fn restored(backup: &State, old: &Self, idle_epochs: i64, now_ms: i64) -> Self {
        let &(zxid, id) = backup.last().expect("a backup has txns");
        let current_epoch = Epoch(zxid.epoch().0 + idle_epochs);
        Self {
            accepted_epoch: Some(Epoch((old.accepted_epoch.unwrap_or_default().0 / 100 + 2) * 100)),
            current_epoch: Some(current_epoch),
            snapshots: [(zxid, backup.clone())].into(),
            was_lost: true,
            loss: Some(zxid),
            restore: Some(RestoreRecord::new(TreeDigest { zxid, value: id }, current_epoch, now_ms)),
            ..Self::default()
        }
    }

    /// The restore record, unless a snapshot with the same zxid but other data has replaced the restore.
    pub(crate) fn restore_record(&self) -> Option<RestoreRecord> {
        let has_other_data = |data: TreeDigest| self.readable().last().is_some_and(|&(zxid, id)| zxid == data.zxid && id != data.value);
        self.restore.filter(|record| !has_other_data(record.data))
    }

    /// Whether a leader with this disk ends all sessions in the txn after `last`.
    pub(crate) fn has_loss_after(&self, last: Zxid) -> bool {
        self.loss.is_some_and(|record| record == last || (record.counter() == 0 && last < record))
    }

    pub(crate) fn push(&mut self, write: Write) {
        self.queue.push_back(write);
    }

    pub(crate) fn keep_files(&mut self, reason: KeepReason, discarded: Option<Discarded>) {
        self.reported.extend(discarded);
        self.keeps_files = true;
        self.kept.push(reason);
    }

    /// Sets both epochs close to the maximum.
    pub(crate) fn begin_late(&mut self) {
        let epoch = Some(Epoch(Epoch::LAST.0 - LATE_EPOCHS));
        (self.accepted_epoch, self.current_epoch) = (epoch, epoch);
    }

    /// Deletes the snapshots and the log, but keeps the epoch files.
    pub(crate) fn lose(&mut self) {
        (self.snapshots, self.log, self.installing) = (BTreeMap::new(), Vec::new(), None);
        self.is_lost = self.accepted_epoch.max(self.current_epoch) > Some(Epoch(0));
        (self.was_lost, self.is_corrupt, self.hidden) = (true, false, Zxid::ZERO);
    }

    /// Replaces the disk with an empty one.
    pub(crate) fn wipe(&mut self) {
        *self = Self { was_lost: true, ..Self::default() };
    }

    /// Drops a random tail of the log, as an incomplete copy would. A real server detects this with the synced mark.
    pub(crate) fn lose_end(&mut self, random: &mut Random) {
        self.finish_install();
        self.log.truncate(random.between(0, self.log.len() as i64) as usize);
        (self.is_corrupt, self.was_lost) = (true, true);
    }

    /// Makes the last `count` txns unreadable, as a corrupt record would.
    pub(crate) fn hide(&mut self, count: usize) {
        self.hidden = self.last_zxid();
        self.log.truncate(self.log.len() - count);
        (self.is_corrupt, self.was_lost) = (true, true);
    }

    /// Corrupts a log record or the epoch files.
    pub(crate) fn rot(&mut self, random: &mut Random) {
        self.finish_install();
        if self.log.is_empty() || random.chance(40) {
            (self.accepted_epoch, self.current_epoch) = (Some(Epoch(0)), Some(Epoch(0)));
        } else {
            let last = self.last_zxid();
            self.log.truncate(random.between(0, self.log.len() as i64 - 1) as usize);
            self.hidden = self.hidden.max(if last > self.last_zxid() { last } else { Zxid::ZERO });
        }
        (self.is_corrupt, self.was_lost) = (true, true);
    }

    /// The state that the readable snapshots and log contain.
    pub(crate) fn readable(&self) -> State {
        self.rebuild(self.last_zxid()).expect("what is durable can be read back")
    }

    /// The readable data that the server reports at startup, or `None` if the files are intact.
    pub(crate) fn copy(&self, has_data: bool) -> Option<ReadableCopy> {
        let last = self.last_zxid();
        let payload = self.log.last().filter(|(zxid, _)| *zxid == last).map(|(_, payload)| &payload[..]);
        self.is_corrupt.then(|| ReadableCopy::new(last, payload, self.hidden, has_data).with_current_epoch(self.current_epoch))
    }

    /// The first txn of the history, if the log has it.
    pub(crate) fn origin(&self) -> Option<Zxid> {
        self.log.first().map(|(zxid, _)| *zxid).filter(|first| self.readable().first().is_some_and(|(zxid, _)| zxid == first))
    }

    /// Adopts the readable data as the history if it was chosen as the most up-to-date replica before the restart. Returns whether it was
    /// adopted.
    pub(crate) fn accept(&mut self) -> bool {
        let last = self.last_zxid();
        if self.accepted.take() != Some(last) {
            return false;
        }
        self.current_epoch = self.current_epoch.max(Some(last.epoch()));
        self.accepted_epoch = self.accepted_epoch.max(self.current_epoch);
        (self.is_corrupt, self.is_lost, self.hidden) = (false, false, Zxid::ZERO);
        true
    }

    pub(crate) fn finish_install(&mut self) {
        if self.installing.is_some() {
            self.step(Step::RemoveEverythingElse);
            self.step(Step::FinishInstall);
        }
    }

    /// Whether the disk looks new, because it was wiped or its server has never had a leader.
    pub(crate) fn is_blank(&self) -> bool {
        !self.is_lost && !self.is_corrupt && self.current_epoch <= Some(Epoch(0)) && self.last_zxid() == Zxid::ZERO
    }

    /// The id of the last txn that the server would replay at startup.
    pub(crate) fn last_replayed(&self) -> Option<u64> {
        self.log
            .last()
            .filter(|(zxid, _)| self.installing.is_none() && Some(*zxid) > self.newest_snapshot())
            .map(|(_, payload)| id_of(payload))
    }

    pub(crate) fn is_busy(&self) -> bool {
        !self.busy_inputs.is_empty()
    }

    /// Starts the next batch of consecutive appends, or a single other write. Returns false if the queue was empty.
    pub(crate) fn begin(&mut self) -> bool {
        assert!(!self.is_busy(), "one write at a time");
        while let Some(write) = self.queue.front() {
            let is_append = matches!(write, Write::Append(..));
            if !is_append && !self.busy.is_empty() {
                break;
            }
            let write = self.queue.pop_front().expect("there is a front");
            self.plan(write);
            if !is_append && self.is_busy() {
                break;
            }
        }
        self.is_busy()
    }

    fn plan(&mut self, write: Write) {
        let is_change = matches!(write, Write::Append(..) | Write::Truncate(_) | Write::Snapshot(..));
        assert!(!(self.is_corrupt && is_change), "damaged files stay as they are: {write:?}");
        assert!(!self.is_corrupt || self.keeps_files || !matches!(write, Write::Install(..)), "damaged files are kept");
        match write {
            Write::Append(zxid, payload) => {
                self.busy.push(Step::Append(zxid, payload));
                self.busy_inputs = vec![Input::Persisted(zxid)];
            }
            Write::AcceptedEpoch(epoch) => {
                self.busy.push(Step::AcceptedEpoch(epoch));
                self.busy_inputs.push(Input::AcceptedEpochStored(epoch));
            }
            Write::CurrentEpoch(epoch) => {
                self.busy.push(Step::CurrentEpoch(epoch));
                self.busy_inputs.push(Input::CurrentEpochStored(epoch));
            }
            Write::Truncate(to) if self.rebuild(to).is_none() => self.busy_inputs.push(Input::TruncationRefused(to)),
            Write::Truncate(to) => {
                self.busy.extend([Step::RemoveSnapshotsAbove(to), Step::CutLog(to)]);
                self.busy_inputs.push(Input::Truncated(to));
            }
            Write::Install(zxid, state) => {
                self.busy.extend([Step::BeginInstall(zxid, state), Step::RemoveEverythingElse, Step::FinishInstall]);
                self.busy_inputs.push(Input::SnapshotInstalled(zxid));
            }
            Write::RefuseInstall(zxid) => self.busy_inputs.push(Input::InstallationRefused(zxid)),
            Write::Snapshot(zxid, state) => {
                self.busy.extend([Step::AddSnapshot(zxid, state), Step::Purge]);
                // Zab expects no completion for this write, but `is_busy` needs an input.
                self.busy_inputs.push(Input::Tick);
            }
            Write::Diverged(has_diverged) => {
                self.busy.push(Step::Diverged(has_diverged));
                self.busy_inputs.push(Input::Tick);
            }
            Write::Loss(record) => {
                self.busy.push(Step::Loss(record));
                self.busy_inputs.push(Input::Tick);
            }
            Write::Membership(record) => self.membership = Some(record),
            Write::Restore(record) => {
                self.busy.push(Step::Restore(record));
                self.busy_inputs.push(Input::Tick);
            }
            Write::File(configuration) => {
                self.busy.push(Step::File(configuration));
                self.busy_inputs.push(Input::Tick);
            }
        }
    }

    /// Completes the writes in progress. Returns the inputs for Zab, and the configuration file if it was written.
    pub(crate) fn finish(&mut self) -> (Vec<Input>, Option<Configuration>) {
        for step in std::mem::take(&mut self.busy) {
            self.step(step);
        }
        (std::mem::take(&mut self.busy_inputs), self.file.take())
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Append(zxid, payload) => {
                let last = self.log.last().map(|(last, _)| *last).or(self.newest_snapshot()).unwrap_or(Zxid::ZERO);
                assert!(follows(last, zxid), "the log has no holes: {zxid} after {last}");
                self.log.push((zxid, payload));
            }
            Step::AcceptedEpoch(epoch) => self.accepted_epoch = Some(epoch),
            Step::CurrentEpoch(epoch) => {
                self.current_epoch = Some(epoch);
                self.first_epoch.get_or_insert(epoch);
            }
            Step::RemoveSnapshotsAbove(to) => self.snapshots.retain(|zxid, _| *zxid <= to),
            Step::CutLog(to) => self.log.retain(|(zxid, _)| *zxid <= to),
            Step::Diverged(has_diverged) => self.has_diverged = has_diverged,
            Step::Loss(record) => self.loss = record,
            Step::Restore(record) => self.restore = Some(record),
            Step::File(configuration) => self.file = Some(configuration),
            Step::AddSnapshot(zxid, state) => drop(self.snapshots.insert(zxid, state)),
            Step::BeginInstall(zxid, state) => self.installing = Some((zxid, state)),
            Step::RemoveEverythingElse => {
                self.log.clear();
                self.snapshots.clear();
            }
            Step::FinishInstall => {
                let (zxid, state) = self.installing.take().expect("it was begun");
                self.snapshots.insert(zxid, state);
                (self.is_lost, self.is_corrupt, self.keeps_files) = (false, false, false);
                (self.hidden, self.wrong_by) = (Zxid::ZERO, self.incoming_wrong_by);
            }
            Step::Purge => {
                let is_needed =
                    |snapshots: &BTreeMap<Zxid, State>| self.needed.is_some_and(|needed| snapshots.keys().nth(1) > Some(&needed));
                while self.snapshots.len() > SNAPSHOTS_KEPT && !is_needed(&self.snapshots) {
                    self.snapshots.pop_first();
                }
                let oldest = self.snapshots.first_key_value().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
                self.log.retain(|(zxid, _)| *zxid >= self.needed.map_or(oldest, |needed| needed.min(oldest)));
            }
        }
    }

    /// Simulates a power failure: a random prefix of the steps in progress takes effect, and all other writes are lost.
    pub(crate) fn crash(&mut self, random: &mut Random) {
        let done = random.between(0, self.busy.len() as i64) as usize;
        for step in std::mem::take(&mut self.busy).into_iter().take(done) {
            self.step(step);
        }
        self.busy_inputs.clear();
        self.queue.clear();
    }

    pub(crate) fn newest_snapshot(&self) -> Option<Zxid> {
        self.snapshots.last_key_value().map(|(zxid, _)| *zxid)
    }

    /// The end of the durable history.
    pub(crate) fn last_zxid(&self) -> Zxid {
        let logged = self.log.last().map(|(zxid, _)| *zxid);
        logged.max(self.newest_snapshot()).unwrap_or(Zxid::ZERO)
    }

    /// Whether a txn is durable.
    pub(crate) fn holds(&self, zxid: Zxid) -> bool {
        zxid <= self.last_zxid()
    }

    /// Rebuilds the state at exactly `to` from a snapshot and the log. Returns `None` if a txn is missing.
    pub(crate) fn rebuild(&self, to: Zxid) -> Option<State> {
        let (mut at, mut state) = match self.snapshots.range(..=to).next_back() {
            Some((zxid, state)) => (*zxid, state.clone()),
            None => (Zxid::ZERO, State::new()),
        };
        for (zxid, payload) in self.log.iter().filter(|(zxid, _)| *zxid <= to) {
            if *zxid > at {
                if !follows(at, *zxid) {
                    return None;
                }
                at = *zxid;
                state.push((*zxid, id_of(payload)));
            }
        }
        (at == to).then_some(state)
    }

    /// Loads the disk at startup. Completes an interrupted snapshot installation, and discards a log that ends before the newest snapshot.
    pub(crate) fn recover(&mut self, recent_count: usize) -> (Recovered, State) {
        self.finish_install();
        let membership = self.membership.clone();
        let found =
            Recovered { accepted_epoch: self.accepted_epoch, current_epoch: self.current_epoch, membership, ..Recovered::default() };
        self.keeps_files = false;
        if self.is_corrupt {
            return (Recovered { is_uninitialized: true, is_corrupt: true, ..found }, State::new());
        }
        let logged = self.log.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
        if self.newest_snapshot().is_some_and(|newest| newest > logged) {
            self.log.clear();
        }
        let recent = self.log[self.log.len().saturating_sub(recent_count)..].to_vec();
        (Recovered { last_zxid: self.last_zxid(), recent, is_uninitialized: self.is_lost, ..found }, self.readable())
    }

    pub(crate) fn logged(&self) -> Vec<Zxid> {
        self.log.iter().map(|(zxid, _)| *zxid).collect()
    }

    /// Reads up to `count` txns that follow `after` in the log.
    pub(crate) fn read_history(&self, after: Zxid, count: usize) -> Option<HistorySlice> {
        let first = self.log.iter().position(|(zxid, _)| *zxid >= after)?;
        let begins_exactly = self.log[first].0 == after;
        let txns = self.log[first..].iter().filter(|(zxid, _)| *zxid > after).take(count).cloned().collect();
        Some(HistorySlice { begins_exactly, base: begins_exactly.then(|| self.log[first].1.clone()), txns })
    }
}
