//! Sorts the backups of a directory by their source, so that retention counts each source and a restore never mixes them up.
//!
//! Names alone are not enough. They change with the membership or with each run of a container, and two ensembles can have the same server
//! lines. A new backup is therefore compared with the existing ones, and records the *series* that it joins. Only backups know a series:
//! no server stores or replicates it. Series that began in different directories are one source if they have a common member.
//!
//! A backup without a common member joins a series only if the data shows that it continues that series. Anything less would let
//! retention delete another server's backups.

use serde::{Deserialize, Serialize};

use super::comparison::{Kinship, compare, may_continue};
use super::lost_writes::skips_epochs;
use super::names::SourceNames;
use super::stored::StoredBackup;

/// How many backups of a series are searched for the history that a new backup continues. Each comparison reads two snapshots.
const SEARCHED_MAX: usize = 64;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Series {
    /// A random label.
    id: String,
    /// Whether another source has the same names, so that a common member proves nothing.
    is_namesake: bool,
    /// The sequence number of the backup before this one, if their histories have diverged.
    pub(super) diverges_from: Option<i64>,
}

impl Series {
    fn new(is_namesake: bool) -> Self {
        Self { id: format!("{:016x}", fastrand::u64(..)), is_namesake, diverges_from: None }
    }
}

/// The backups of one series, oldest first.
struct SeriesBackups<'a> {
    series: &'a Series,
    /// The names in the newest backup.
    names: &'a SourceNames,
    backups: Vec<&'a StoredBackup>,
}

impl SeriesBackups<'_> {
    fn newest(&self) -> &StoredBackup {
        self.backups[self.backups.len() - 1]
    }

    fn next(&self, has_diverged: bool) -> Series {
        Series { diverges_from: self.newest().manifest.sequence.filter(|_| has_diverged), ..self.series.clone() }
    }

    fn has_source_of(&self, other: &Self) -> bool {
        !self.series.is_namesake && !other.series.is_namesake && self.names.have_common_member(other.names)
    }

    /// Whether the data shows that `new`, whose `names` have no member in common with this series, belongs to it nevertheless.
    fn is_renamed_to(&self, names: &SourceNames, new: &StoredBackup) -> bool {
        let is_in_order = |old: &StoredBackup| may_continue(old, new) || (new.manifest.may_lack_writes && may_continue(new, old));
        // The newest backup may come from a member that has missed a restore.
        let latest = self.backups.iter().rfind(|old| is_in_order(old) || !old.manifest.may_lack_writes);
        match latest.filter(|old| is_in_order(old)).map(|old| kinship(old, new)) {
            Some(Kinship::Shared) => true,
            Some(Kinship::Blank) => self.names.match_except_for_host(names),
            Some(Kinship::Diverged | Kinship::Unknown) | None => false,
        }
    }

    /// Whether `new` continues a backup that the newest one does not continue. Two histories are then growing under the same names.
    fn is_forked_by(&self, new: &StoredBackup) -> bool {
        let continued = self.backups.iter().rev().skip(1).take(SEARCHED_MAX).find(|earlier| continues(earlier, new));
        let newest = self.newest();
        let lags = |earlier: &StoredBackup| newest.manifest.may_lack_writes && newest.manifest.last < earlier.manifest.last;
        continued.is_some_and(|earlier| !lags(earlier) && is_break(earlier, newest, kinship(earlier, newest)))
    }
}

/// An unreadable snapshot is no evidence. Retention and restores report it when they need that backup.
fn kinship(one: &StoredBackup, other: &StoredBackup) -> Kinship {
    compare(one, other).unwrap_or(Kinship::Unknown)
}

fn continues(earlier: &StoredBackup, later: &StoredBackup) -> bool {
    may_continue(earlier, later) && kinship(earlier, later) == Kinship::Shared
}

/// Whether a divergence, a restore or a recovery lies between two backups.
fn is_break(one: &StoredBackup, other: &StoredBackup, kinship: Kinship) -> bool {
    let [one, other] = [one.manifest.last, other.manifest.last];
    kinship == Kinship::Diverged || skips_epochs(one.min(other), one.max(other))
}

/// The series among `backups`, the one with the newest backup first.
fn series_of(backups: &[StoredBackup]) -> Vec<SeriesBackups<'_>> {
    let mut all = Vec::<SeriesBackups<'_>>::new();
    for backup in backups.iter().rev() {
        let Some((series, names)) = backup.manifest.series.as_ref().zip(backup.manifest.origin.as_ref()) else { continue };
        match all.iter_mut().find(|known| known.series.id == series.id) {
            Some(known) => known.backups.insert(0, backup),
            None => all.push(SeriesBackups { series, names, backups: vec![backup] }),
        }
    }
    all
}

/// Chooses the series for a `new` backup with these `names`. `existing` has the directory's other backups, oldest first.
pub(super) fn join(new: &StoredBackup, names: &SourceNames, is_stopped: bool, existing: &[StoredBackup]) -> Series {
    let (named, others): (Vec<_>, Vec<_>) = series_of(existing).into_iter().partition(|known| known.names.have_common_member(names));
    let mut broken = Vec::new();
    for known in &named {
        let kinship = kinship(known.newest(), new);
        if !is_break(known.newest(), new, kinship) {
            return known.next(false);
        }
        broken.push((known, kinship == Kinship::Diverged));
    }
    // A stopped member may merely have missed a restore.
    if !is_stopped && broken.iter().any(|(known, _)| known.is_forked_by(new)) {
        return Series::new(true);
    }
    if let Some((known, has_diverged)) = broken.iter().min_by_key(|(_, has_diverged)| *has_diverged) {
        return known.next(*has_diverged);
    }
    others.iter().find(|known| known.is_renamed_to(names, new)).map_or_else(|| Series::new(false), |known| known.next(false))
}

/// Splits `backups` by source. The backups are given and returned oldest first, and the source with the newest backup is the last.
pub(super) fn by_source(backups: Vec<StoredBackup>) -> Vec<Vec<StoredBackup>> {
    let labels = source_labels(&backups);
    let mut sources = Vec::<(Option<usize>, Vec<StoredBackup>)>::new();
    for (label, backup) in labels.into_iter().zip(backups).rev() {
        match sources.iter_mut().find(|(known, _)| *known == label) {
            Some((_, source)) => source.insert(0, backup),
            None => sources.push((label, vec![backup])),
        }
    }
    sources.into_iter().rev().map(|(_, source)| source).collect()
}

/// Gives each backup a number that is equal for the backups of one source.
fn source_labels(backups: &[StoredBackup]) -> Vec<Option<usize>> {
    let all = series_of(backups);
    let mut of_series = Vec::from_iter(0..all.len());
    for (index, series) in all.iter().enumerate() {
        for other in (0..index).filter(|other| series.has_source_of(&all[*other])) {
            let [from, to] = [of_series[index], of_series[other]];
            of_series.iter_mut().filter(|label| **label == from).for_each(|label| *label = to);
        }
    }
    let label = |series: &Series| all.iter().position(|known| known.series.id == series.id).map(|index| of_series[index]);
    let mut labels: Vec<_> = backups.iter().map(|backup| backup.manifest.series.as_ref().and_then(label)).collect();
    // Versions up to 0.9.0 record only the path or the addresses that they were given. Backups that agree in those stay together.
    while let Some(newest) = labels.iter().rposition(Option::is_none) {
        let label = adopting_label(backups, &labels, newest).unwrap_or(all.len() + newest);
        for (own, backup) in labels.iter_mut().zip(backups) {
            if own.is_none() && backup.manifest.source == backups[newest].manifest.source {
                *own = Some(label);
            }
        }
    }
    labels
}

/// The source that the backup at `index`, which has no series, belongs to. Of each source, the backup closest in time is considered.
fn adopting_label(backups: &[StoredBackup], labels: &[Option<usize>], index: usize) -> Option<usize> {
    let old = &backups[index];
    let mut closest = Vec::<(usize, &StoredBackup)>::new();
    for other in (index + 1..backups.len()).chain((0..index).rev()) {
        if let Some(label) = labels[other].filter(|label| closest.iter().all(|(known, _)| known != label)) {
            closest.push((label, &backups[other]));
        }
    }
    let has_same_source = |(_, other): &&(usize, &StoredBackup)| other.manifest.source == old.manifest.source;
    let has_same_history = |(_, other): &&(usize, &StoredBackup)| continues(old, other) || continues(other, old);
    // With a single candidate of the same path or addresses, no snapshot has to be read.
    if let [only] = &closest[..]
        && has_same_source(&only)
    {
        return Some(only.0);
    }
    closest.iter().find(has_same_history).or_else(|| closest.iter().find(has_same_source)).map(|(label, _)| *label)
}
