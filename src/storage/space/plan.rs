//! Turns a measurement into a plan. A volume's *space* is its free space plus the server's own files, so a purge does not change it.
//!
//! The space goes first to a margin, then to what the server needs to keep running, and only the rest to the history for undo.

use std::time::Duration;

use paddock_console::size;

use super::measurement::{Measurement, Volume, has_snapshot_schedule};
use crate::config::SnapshotCompression;
use crate::findings::Code;
use crate::ids::Zxid;
use crate::proto::limits::reserve_bytes;
use crate::storage::kept_history::{KeptHistory, SNAPSHOT_BYTES_PER_LOG_BYTE, SNAPSHOTS_PER_BUDGET};
use crate::storage::{Retention, StorageError};

const MIB: i64 = 1 << 20;
const GIB: i64 = 1 << 30;
/// The volume limit of a server that can hardly log anything more.
pub(crate) const ONLY_DELETIONS: i64 = -1;
/// A log file is never closed for space before it has this size.
const LOG_FILE_BYTES_MIN: i64 = 256 << 10;
/// A byte that the tree gains takes at most this many bytes at once: in the log, in the store or a snapshot, and in their work space.
const BYTES_PER_TREE_BYTE: i64 = 4;
/// Space is reserved for at most this many more snapshots, because a quiet server may take years to reach a large `snapRetainCount`.
const SNAPSHOTS_AHEAD_MAX: usize = 10;
const INODES_MIN: u64 = 16;

/// What the server should do about disk space.
#[derive(Clone, Debug, Default)]
pub(crate) struct SpacePlan {
    /// The largest tree, or [`ONLY_DELETIONS`]. `None` if `paddock.volumeLimit` is off.
    pub(crate) tree_limit: Option<i64>,
    /// The disk space that the history may take.
    pub(crate) history_bytes: i64,
    /// What a purge keeps, and whether a volume needs that purge now. `None` if nothing may be purged.
    pub(crate) purge: Option<(Retention, bool)>,
    /// The size at which the log file is closed. If a purge depends on snapshots, a snapshot follows.
    pub(crate) log_file_bytes: i64,
    /// Whether the server's own snapshots are compressed, and their expected size.
    pub(crate) compresses: bool,
    pub(crate) snapshot_bytes: i64,
    /// Whether a disk store should now write a snapshot for the history.
    pub(crate) wants_base: bool,
    /// Whether the requested snapshot would displace all the snapshots that undo can start from.
    pub(crate) displaces_history: bool,
    /// Why the requested snapshot must not start.
    pub(crate) refusal: Option<StorageError>,
    /// Whether the disk store's volume is short, but has room for a full compaction.
    pub(crate) may_compact: bool,
    /// Whether no volume would be short beside a quarantined copy of the current state, or the server is recovering and must keep it.
    pub(crate) has_space_for_copy: bool,
    /// One finding for each volume that is short, with its directory as the subject.
    pub(crate) shortages: Vec<(Code, String, String)>,
}

/// The budget of one volume. The amounts ignore a loss of space that has not lasted.
struct Balance<'a> {
    volume: &'a Volume,
    space: i64,
    margin: i64,
    /// The snapshots and logs that no purge removes.
    kept: i64,
    /// The space for the next snapshot, if a purge depends on one, and for flushes and compactions.
    work: i64,
    /// The space that a purge and the end of all running work would leave free.
    available: i64,
    /// The space that the server needs to run indefinitely, with the margin.
    needed: i64,
    /// The space that is left for snapshots and logs beside the margin, the work and the disk store.
    history_space: i64,
}

struct Planner<'a> {
    measured: &'a Measurement,
    files: &'a KeptHistory,
    purges: bool,
    /// Whether the log can be purged only after a snapshot.
    has_cycle: bool,
    retain: i64,
    snapshot: i64,
    /// The oldest snapshot and the oldest txn that no purge removes.
    kept_from: (Option<Zxid>, Zxid),
}

/// The space that stays free for the log while writes that add data are rejected.
fn margin_bytes(space: i64) -> i64 {
    (space / 8).clamp(2 * MIB, 32 * MIB)
}

impl Measurement {
    /// Whether the volumes have so much free space that the server's files cannot matter, and need not be listed.
    pub(crate) fn is_ample(&self) -> bool {
        let snapshots = 2 * (i64::from(self.storage.autopurge_snap_retain_count).min(1000) + 2) * self.tree_bytes;
        let bytes = |volume: &Volume| 4 * GIB + volume.sum(snapshots, self.tree_bytes, 2 * self.store_work_bytes);
        self.volumes.iter().all(|volume| volume.disk.free_bytes as i64 > bytes(volume) && !volume.has_failed)
    }

    pub(crate) fn plan(&self) -> SpacePlan {
        let no_files = KeptHistory::default();
        let files = self.files.as_ref().unwrap_or(&no_files);
        let retain = self.storage.autopurge_snap_retain_count as usize;
        let purges = self.storage.purge_interval().is_some() && !self.is_recovering && self.files.is_some();
        let has_cycle = !self.storage.store.on_disk || has_snapshot_schedule(&self.storage);
        let oldest_retained = files.snapshots.iter().nth_back(retain.max(1) - 1).map_or(Zxid::ZERO, |snapshot| snapshot.zxid);
        let kept_from = match self.store_log {
            _ if purges && has_cycle => (Some(oldest_retained), oldest_retained),
            Some(zxid) if purges => (None, zxid),
            _ => (Some(Zxid::ZERO), Zxid::ZERO),
        };
        let retain = retain.min(files.snapshots.len() + SNAPSHOTS_AHEAD_MAX) as i64;
        let mut planner = Planner { measured: self, files, purges, has_cycle, retain, snapshot: self.tree_bytes, kept_from };
        // A disk store's volume is sized for the store, which is compressed.
        let compresses =
            self.storage.snapshot_compression != SnapshotCompression::Plain || (self.storage.store.on_disk && planner.is_large());
        planner.snapshot = if compresses { self.compressed_bytes } else { self.compressed_bytes.max(self.tree_bytes) };
        planner.plan(compresses)
    }
}

impl<'a> Planner<'a> {
    fn balances(&self) -> impl Iterator<Item = Balance<'a>> {
        self.measured.volumes.iter().map(|volume| self.balance(volume))
    }

    fn balance(&self, volume: &'a Volume) -> Balance<'a> {
        let measured = self.measured;
        let own = measured.own_bytes(volume);
        let free = if volume.has_failed { 0 } else { volume.disk.free_bytes as i64 + volume.recently_taken_bytes };
        let space = free + own;
        let margin = margin_bytes(space);
        let kept = self.usage(volume, None);
        let store_work = measured.store_work_bytes + 3 * reserve_bytes(measured.store_work_bytes as u64) as i64;
        let work = volume.sum(if self.has_cycle { self.snapshot } else { 0 }, 0, store_work);
        // Files beyond the live tables use up the work space first.
        let store = volume.sum(0, 0, measured.store_bytes.max(measured.store_files_bytes - store_work));
        let needed = if self.purges && self.has_cycle {
            // The tree may exceed its limit by the reserve for locks. A purge keeps the log file that ends with the oldest snapshot.
            let snapshot = self.snapshot + reserve_bytes(self.snapshot as u64) as i64;
            let log = i64::from(volume.has_log) * (self.retain + 2) * snapshot / SNAPSHOT_BYTES_PER_LOG_BYTE;
            volume.sum((self.retain + 1) * snapshot + log, 0, store_work)
        } else {
            kept + work
        };
        let for_history = if measured.is_early && !volume.has_failed { space.max(volume.disk.bytes as i64) } else { space };
        // The leader's snapshot needs a second store, and no purge can run while that is loaded.
        let history_space =
            for_history - margin - work - store - if measured.is_receiving { volume.sum(0, 0, measured.store_bytes) } else { 0 };
        Balance { volume, space, margin, kept, work, available: space - kept - store, needed: needed + store + margin, history_space }
    }

    /// The snapshots and logs on `volume` after a purge that keeps the history from `base` on.
    fn usage(&self, volume: &Volume, base: Option<Zxid>) -> i64 {
        let (snapshot, txn) = self.kept_from;
        let of_snapshots = snapshot.into_iter().chain(base).min().map_or(0, |zxid| self.files.snapshot_bytes_from(zxid));
        volume.sum(of_snapshots, self.files.log_bytes_from(base.map_or(txn, |base| base.min(txn))), 0)
    }

    /// The balance after the leader's snapshot has replaced all files, beside a copy of the newest snapshot, its log and the disk store.
    fn beside_copy(&self, balance: &Balance<'a>) -> Balance<'a> {
        let of_snapshot = self.files.newest_snapshot_bytes();
        let copy = balance.volume.sum(of_snapshot, self.files.newest_state_bytes() - of_snapshot, self.measured.store_bytes);
        let kept = balance.volume.sum(self.kept_from.0.map_or(0, |_| self.snapshot), 0, 0);
        let removed = balance.kept - kept;
        let space = balance.space - copy;
        let margin = margin_bytes(space);
        let needed = balance.needed - balance.margin + margin - if self.purges && self.has_cycle { 0 } else { removed };
        Balance { space, margin, available: balance.available + removed - copy, kept, needed, ..*balance }
    }

    /// The part of a volume's room that the history leaves free, so that a purge has time to run.
    fn slack(balance: &Balance<'_>) -> i64 {
        ((balance.space / 4).min(GIB) - balance.work - balance.margin).max(balance.margin)
    }

    /// The most that the history may take regardless of the free space. Two snapshots of `base_bytes` do not count against the default.
    fn history_cap(&self, balance: &Balance<'_>, base_bytes: i64) -> i64 {
        let configured = self.measured.storage.history_bytes.map(|bytes| bytes.min(1 << 60) as i64);
        configured.unwrap_or(balance.volume.disk.bytes as i64 / 4 + balance.volume.sum(2 * base_bytes, 0, 0))
    }

    /// The history's budget on a volume. Half of the room stays free, but one base can take a third of a disk store's volume.
    fn history_budget(&self, balance: &Balance<'_>, base_bytes: i64) -> i64 {
        let shared = balance.history_space - Self::slack(balance);
        self.history_cap(balance, base_bytes).min(shared / 2 + balance.volume.sum(base_bytes, 0, 0)).min(shared)
    }

    /// The history's budget as if all its files were on one volume.
    fn history_bytes(&self, base_bytes: i64) -> i64 {
        let elsewhere = |balance: &Balance<'_>| if balance.volume.has_snapshots { 0 } else { 2 * base_bytes };
        let of_history = self.balances().filter(|balance| balance.volume.sum(1, 1, 0) > 0);
        let least = of_history.map(|balance| self.history_budget(&balance, base_bytes) + elsewhere(&balance)).min().unwrap_or(0);
        least.min(self.measured.storage.history_bytes.map_or(least, |bytes| bytes.min(1 << 60) as i64)).max(0)
    }

    fn is_large(&self) -> bool {
        match self.has_cycle {
            true => self.balances().any(|balance| balance.volume.sum(2 * (self.retain + 1) * self.snapshot, 0, 0) > balance.space),
            false => self.snapshot > self.history_bytes(0) / SNAPSHOTS_PER_BUDGET,
        }
    }

    /// Whether the history from `base` on, and `coming` more bytes of snapshots, fit into `budget` wherever a purge would free anything.
    fn fits(&self, base: Zxid, coming: i64, budget: impl Fn(&Balance<'_>) -> i64) -> bool {
        self.balances().all(|balance| {
            self.usage(balance.volume, Some(base)) <= (budget(&balance) - balance.volume.sum(coming, 0, 0)).max(balance.kept)
        })
    }

    fn plan(&self, compresses: bool) -> SpacePlan {
        let measured = self.measured;
        let age = Duration::from_millis(measured.storage.history_age_ms);
        let writes_bases = self.purges && !self.has_cycle && !age.is_zero();
        // After a mass deletion the next snapshot is small, but the undo needs an earlier, large one.
        let base_bytes = if writes_bases { self.files.largest_base_bytes().max(self.snapshot) } else { 0 };
        let history_bytes = self.history_bytes(base_bytes);
        let bases = if age.is_zero() || !self.purges { Vec::new() } else { self.files.bases_within(measured.now, age) };
        let total = |base| measured.volumes.iter().map(|volume| self.usage(volume, Some(base))).sum::<i64>();
        let is_allowed = |base, coming: i64| measured.storage.history_bytes.is_none_or(|bytes| (total(base) + coming) as u64 <= bytes);
        let within_budget = |coming| {
            let fits = |base| is_allowed(base, coming) && self.fits(base, coming, |balance| self.history_budget(balance, base_bytes));
            bases.get(bases.partition_point(|base| !fits(*base))).copied()
        };
        // A store can be rebuilt from its last snapshot, which therefore goes only if the server would otherwise stop.
        let last_base = |coming| {
            let budget = |balance: &Balance<'_>| balance.history_space.min(self.history_cap(balance, base_bytes).saturating_add(coming));
            bases.last().copied().filter(|base| writes_bases && is_allowed(*base, 0) && self.fits(*base, coming, budget))
        };
        let is_base_due = writes_bases
            && self.files.wants_snapshot(measured.now, age, history_bytes, measured.applied, self.snapshot)
            && last_base(self.snapshot) == last_base(0);
        let is_granted = self.has_cycle || KeptHistory::can_hold(history_bytes, measured.requested_bytes);
        let wanted = if is_granted { measured.requested_bytes } else { 0 }.max(if is_base_due { self.snapshot } else { 0 });
        let unfinished = measured.unfinished_bytes.max(if measured.is_receiving { measured.tree_bytes } else { 0 });
        let coming = (wanted.max(unfinished) - if self.has_cycle { self.snapshot } else { 0 }).max(0);
        let base = within_budget(coming).or_else(|| last_base(coming));
        let has_history = within_budget(0).or_else(|| last_base(0)).is_some_and(|base| base < measured.applied);
        let shortage = |balance: Balance<'_>| Some((Code::DiskSpaceLow, balance.volume.dir.display().to_string(), self.finding(&balance)?));
        SpacePlan {
            tree_limit: measured.may_reject.then(|| self.balances().map(|balance| self.tree_limit(&balance)).min().unwrap_or(0)),
            history_bytes,
            purge: self.purges.then(|| self.purge(base, coming)),
            log_file_bytes: self.balances().map(|balance| self.log_file_bytes(&balance)).min().unwrap_or(i64::MAX),
            compresses,
            snapshot_bytes: self.snapshot,
            wants_base: is_base_due && self.refusal(self.snapshot).is_none(),
            displaces_history: writes_bases && has_history && within_budget(measured.requested_bytes).is_none(),
            refusal: self.refusal(measured.requested_bytes),
            may_compact: self.balances().any(|balance| {
                let output = measured.store_work_bytes.min(measured.tree_bytes + measured.store_work_bytes - measured.store_bytes).max(0);
                balance.volume.has_store && self.is_short(&balance) && balance.volume.disk.free_bytes as i64 >= output + balance.margin / 2
            }),
            has_space_for_copy: measured.is_recovering || self.balances().all(|balance| !self.is_short(&self.beside_copy(&balance))),
            shortages: self.balances().filter_map(shortage).collect(),
        }
    }

    fn purge(&self, base: Option<Zxid>, coming: i64) -> (Retention, bool) {
        let left =
            |balance: &Balance<'_>| balance.history_space - self.usage(balance.volume, Some(Zxid::ZERO)) - balance.volume.sum(coming, 0, 0);
        let frees = |balance: &Balance<'_>| self.usage(balance.volume, base) < self.usage(balance.volume, Some(Zxid::ZERO));
        let of_log = self.balances().find(|balance| balance.volume.has_log);
        let retention = Retention {
            snapshots: self.measured.storage.autopurge_snap_retain_count as usize,
            base,
            keeps_learner_log: self.measured.learner_zxid.is_none_or(|zxid| self.fits(zxid, coming, |balance| balance.history_space)),
            spare_log_bytes: of_log.filter(|log| left(log) < Self::slack(log)).map(|log| left(&log).max(0) as u64),
            displaces_snapshots: self.balances().any(|balance| balance.volume.has_snapshots && left(&balance) < 0),
        };
        (retention, self.balances().any(|balance| left(&balance) < Self::slack(&balance) && frees(&balance)))
    }

    /// How much the tree may grow, so that both the next snapshot or compaction and all later ones fit.
    fn growth(&self, balance: &Balance<'_>) -> i64 {
        let per_byte = balance.volume.sum(if self.has_cycle { self.retain + 2 } else { 0 }, 0, BYTES_PER_TREE_BYTE);
        let next = (balance.available - balance.work - balance.margin) / BYTES_PER_TREE_BYTE;
        next.min((balance.space - balance.needed) / per_byte.max(BYTES_PER_TREE_BYTE))
    }

    /// Whether only the half of the margin is left that deletions and sessions need. That counts at once.
    fn is_exhausted(&self, balance: &Balance<'_>) -> bool {
        let purgeable = self.usage(balance.volume, Some(Zxid::ZERO)) - balance.kept;
        let free = balance.volume.disk.free_bytes as i64 + purgeable;
        free < margin_bytes(balance.space - balance.volume.recently_taken_bytes) / 2
    }

    fn tree_limit(&self, balance: &Balance<'_>) -> i64 {
        if self.is_exhausted(balance) { ONLY_DELETIONS } else { (self.measured.tree_bytes + self.growth(balance)).max(0) }
    }

    fn log_file_bytes(&self, balance: &Balance<'_>) -> i64 {
        let of_log = |bytes: i64| if balance.volume.has_log { bytes.max(LOG_FILE_BYTES_MIN) } else { i64::MAX };
        if !self.has_cycle {
            // The store releases a log file with the flush that follows it.
            return if self.purges { of_log((balance.available - balance.work) / 8) } else { i64::MAX };
        }
        let snapshots = balance.volume.sum(self.retain * self.snapshot, 0, 0);
        let for_log = balance.available + balance.kept - balance.work - snapshots - balance.margin;
        if !self.purges || for_log < -balance.margin / 2 || self.refusal(self.snapshot).is_some() {
            // A snapshot would only take space, or not even fit.
            return i64::MAX;
        }
        // After a deletion or a loss of space, the retained files are larger than their replacements would be.
        let shortest_log = (self.snapshot / SNAPSHOT_BYTES_PER_LOG_BYTE).max(LOG_FILE_BYTES_MIN);
        let peaks = (1..=self.retain.min(SNAPSHOTS_AHEAD_MAX as i64) + 1).map(|count| self.peak_bytes(balance, count, shortest_log));
        let is_tight = balance.available < balance.work + balance.margin + peaks.max().unwrap_or(0);
        // Replacing them all must free an eighth of what it writes, unless that ends a rejection. It cannot if the tree is too large, and
        // on the log's volume the needed space already allows for that eighth.
        let ends_rejection = !balance.volume.has_log && self.balances().all(|balance| balance.space >= balance.needed);
        let share = if ends_rejection { 0 } else { (self.retain + 1) * shortest_log };
        if is_tight && balance.kept - snapshots > balance.volume.sum(LOG_FILE_BYTES_MIN, 0, 0) + share {
            return 0;
        }
        // Longer logs only save snapshots, so they leave the slack free. On btrfs, data that once filled the volume starves the metadata.
        let longest_log = (for_log - Self::slack(balance)) / (self.retain + 2);
        of_log(longest_log.max(shortest_log.min(balance.space / 16)) - self.files.closed_log_bytes_since_snapshot())
    }

    /// How much more than now the files take when the `count`th next snapshot begins. The first snapshots may free nothing, if the retained
    /// ones are small or few.
    fn peak_bytes(&self, balance: &Balance<'_>, count: i64, log_bytes: i64) -> i64 {
        let from = match usize::try_from(self.retain - count) {
            Ok(newer) => self.files.snapshots.iter().nth_back(newer).map_or(Zxid::ZERO, |oldest| oldest.zxid),
            Err(_) => self.measured.applied.next(),
        };
        let of_snapshots = self.files.snapshot_bytes_from(from) + (count - 1) * self.snapshot;
        balance.volume.sum(of_snapshots, self.files.log_bytes_from(from) + count * log_bytes, 0) - balance.kept
    }

    /// A snapshot that lets the log be purged may use most of the margin. Any other would be purged at once if it caused rejections.
    fn refusal(&self, bytes: i64) -> Option<StorageError> {
        let balance = self.balances().find(|balance| balance.volume.has_snapshots)?;
        let left = if self.has_cycle { balance.work - self.snapshot + balance.margin / 8 } else { balance.work + balance.margin };
        let free_bytes = balance.volume.disk.free_bytes;
        ((free_bytes as i64) < bytes + left)
            .then(|| StorageError::snapshot_does_not_fit(&balance.volume.dir, (bytes + left) as u64, free_bytes))
    }

    /// The free space, after a purge, below which the volume is reported.
    fn warning_bytes(balance: &Balance<'_>) -> i64 {
        ((balance.needed - balance.kept) / 5).max((balance.volume.disk.bytes as i64 / 10).min(GIB) - balance.margin)
    }

    fn is_short(&self, balance: &Balance<'_>) -> bool {
        balance.space - balance.needed < Self::warning_bytes(balance) || self.growth(balance) < 0 || self.is_exhausted(balance)
    }

    fn finding(&self, balance: &Balance<'_>) -> Option<String> {
        let Volume { dir, disk, has_failed, .. } = balance.volume;
        let volume = format!("the volume of {}", dir.display());
        if let Some(inodes) = disk.free_inodes.filter(|inodes| *inodes < INODES_MIN) {
            return Some(format!("{volume} has only {inodes} inodes free. Delete other programs' files, or enlarge the volume"));
        }
        let own = self.measured.own_bytes(balance.volume);
        let others = (disk.bytes as i64 - disk.free_bytes as i64 - own).max(0);
        let [free, total, foreign] = [disk.free_bytes, disk.bytes, others as u64].map(size::format);
        let sizes = format!("{free} free of {total}, and other files take {foreign}");
        let has_others = others > disk.bytes as i64 / 16;
        if *has_failed {
            let advice = match has_others {
                true => "It rejoins by itself once you delete other or quarantined files, or enlarge the volume",
                false => {
                    "It cannot fit the ensemble's data beside its own files. Enlarge the volume, or delete znodes and then follow \
                     \"Replace a failed disk or server\" in docs/operating/disaster-recovery.md"
                }
            };
            return Some(format!("{volume} is full: it has {sizes}. This member is out of service. {advice}"));
        }
        let free = disk.free_bytes as i64;
        let has_autopurge = self.measured.storage.purge_interval().is_some();
        let has_old_files = !self.has_cycle || self.files.snapshots.len() as i64 > self.retain;
        let of_tree = balance.volume.sum(self.snapshot, 0, self.measured.store_bytes);
        // Without old files, autopurge needs space for new snapshots before it frees any.
        let last = if has_autopurge { "" } else { ". Then set autopurge.purgeInterval" };
        let remedies = [
            (!has_autopurge && has_old_files, "run `paddock purge`, "),
            (has_autopurge && of_tree > (balance.space / 16).min(free / 4).max(MIB), "delete znodes, "),
            (self.has_cycle && self.retain > 3, "lower autopurge.snapRetainCount, "),
            (has_others, "delete other or quarantined files, "),
        ];
        let remedies = String::from_iter(remedies.iter().filter(|(applies, _)| *applies).map(|(_, remedy)| *remedy));
        let effect = match self.measured.may_reject {
            true => "Writes that add data are rejected once no quorum has that space, unless paddock.volumeLimit=false",
            false => "The volume may fill up, because paddock.volumeLimit=false",
        };
        self.is_short(balance).then(|| {
            let needed = balance.needed.max(balance.space - balance.available + balance.work + balance.margin);
            let [needed, usable] = size::format_shortage(needed.max(0) as u64, balance.space.max(0) as u64);
            let needs = format!("This server needs {needed} to keep running, and can use {usable}");
            format!("{volume} is nearly full: it has {sizes}. {needs}. {effect}. Remedies: {remedies}enlarge the volume{last}")
        })
    }
}
