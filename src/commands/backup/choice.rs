//! Chooses the backup that a restore reads, and never chooses between sources. Every newer backup that is passed over causes an error or a note.
//!
//! After a recovery, a backup's log spans the zxids and times of the lost writes without containing them. A backup's range therefore does
//! not prove that it has the requested state.

use std::path::Path;

use super::comparison::{Kinship, compare};
use super::directory::time_in_name;
use super::lost_writes::skips_epochs;
use super::repository::{ListedBackup, Repository};
use super::series::by_source;
use super::sources::log_copy::around;
use super::stored::{FileSelection, StoredBackup};
use crate::commands::outcome::{BackupError, Result};
use crate::console::quoting::quoted;
use crate::history::Moment;
use crate::history::time_search::{ClockStep, TimeCandidate, TxnStamp, require_one};
use crate::ids::Zxid;

pub(crate) struct BackupChoice {
    pub(crate) backup: StoredBackup,
    /// The last txn to restore.
    pub(crate) zxid: Zxid,
    /// The last txn of the chosen backup or of the newest candidate, whichever is later.
    pub(crate) source_end: Zxid,
    pub(crate) notes: Vec<String>,
}

pub(crate) fn choose(repository: &Repository, moment: Moment) -> Result<BackupChoice> {
    let (backups, mut notes) = candidates(repository, moment)?;
    let mut sources = by_source(backups);
    if sources.len() > 1 {
        return Err(several_sources(&repository.path, &sources, moment));
    }
    let mut backups = sources.pop().unwrap_or_default();
    let Some((index, zxid)) = best(&backups, moment)? else {
        let ranges = backups.iter().rev().map(|backup| format!("{} has {}", backup.path.display(), backup.manifest.range()));
        let asked = if let Moment::Zxid(zxid) | Moment::Before(zxid) = moment { format!(" ({zxid})") } else { String::new() };
        return Err(BackupError::new(format!(
            "no backup can be restored to that point{asked}: {}. If `paddock history` still shows that point on a server, take a backup there \
             with --history 1000, which includes the older logs",
            ranges.chain(notes).collect::<Vec<_>>().join("; ")
        )));
    };
    if let Moment::Time(time_ms) = moment {
        check_dates(&backups[index..], zxid, time_ms)?;
    }
    notes.extend(backups.iter().zip(&backups[1..]).filter_map(|(earlier, later)| earlier.order_note(later)));
    for (position, other) in backups.iter().enumerate().filter(|(position, _)| *position != index) {
        let evidence = other.loss_evidence(&backups[position + 1..]);
        notes.extend(evidence.map(|evidence| format!("{} is not used, but {}", other.path.display(), evidence.describe())));
    }
    if may_end_early(&backups[index], zxid, moment) {
        notes.push(format!(
            "{} is from a member that was stopped or could not be asked, and may lack writes that were acknowledged before it was taken",
            backups[index].path.display()
        ));
    }
    let source_end = backups[index].manifest.last.max(backups[backups.len() - 1].manifest.last);
    let backup = backups.swap_remove(index);
    let newest = repository.newest_path().filter(|newest| *newest != backup.path);
    notes.extend(newest.map(|newest| format!("the newest backup, {}, is not used", newest.display())));
    Ok(BackupChoice { backup, zxid, source_end, notes })
}

/// The backup whose date shows how recent a restore from the `backups` of one source is. That is the backup which the restore reads, unless
/// it was rejected: the files of a stopped member are no newer for being copied again, so only the backups before it count.
pub(super) fn newest_trusted(mut backups: &[StoredBackup]) -> Result<Option<&StoredBackup>> {
    while let Some((index, _)) = best(backups, Moment::End)? {
        if !backups[index].manifest.is_rejected {
            return Ok(Some(&backups[index]));
        }
        backups = &backups[..index];
    }
    Ok(None)
}

/// Fails if a backup that shares `location` with an archive is newer than that archive's `end`, as after the archiver has stopped.
pub(crate) fn check_none_after(location: &Path, end: TxnStamp) -> Result<()> {
    // An archive must remain restorable with permissions for its own objects only.
    let Ok(repository) = Repository::open(location, None) else { return Ok(()) };
    // A backup records its start in whole seconds.
    let is_newer = |backup: &StoredBackup| backup.manifest.last > end.zxid && backup.manifest.covers(end.time_ms.saturating_sub(1000));
    let Some(newer) = repository.readable().into_iter().rfind(is_newer) else { return Ok(()) };
    Err(BackupError::new(format!(
        "the archive in {} ends at transaction {}, but a backup of {} beside it reaches {}. Give that backup as the source, {}, or add \
         --to-zxid {} to restore the archive",
        location.display(),
        end.zxid,
        newer.manifest.describe_source(),
        newer.manifest.last,
        quoted(&newer.path.to_string_lossy()),
        end.zxid
    )))
}

/// The error for a directory with several sources. It names the backup that would be chosen from each.
fn several_sources(dir: &Path, sources: &[Vec<StoredBackup>], moment: Moment) -> BackupError {
    let line = |backups: &Vec<StoredBackup>| {
        let index = best(backups, moment).ok().flatten().map_or(backups.len() - 1, |(index, _)| index);
        let StoredBackup { path, manifest, .. } = &backups[index];
        format!("\n  {}: {}, {}", quoted(&path.to_string_lossy()), manifest.describe_source(), manifest.range())
    };
    BackupError::new(format!(
        "{} has backups of {} sources, and the command does not choose between them. Give the path of one of these backups instead of the \
         directory, or move the backups of the other sources elsewhere:{}",
        dir.display(),
        sources.len(),
        sources.iter().rev().map(line).collect::<String>()
    ))
}

/// Whether `backup`, restored up to `zxid`, may lack writes from before `moment`, because its member may have lagged.
fn may_end_early(backup: &StoredBackup, zxid: Zxid, moment: Moment) -> bool {
    backup.manifest.may_lack_writes && zxid == backup.manifest.last && matches!(moment, Moment::End | Moment::Time(_))
}

/// Whether one of the `earlier` backups has later txns of the same history.
fn is_outdated(backup: &StoredBackup, earlier: &[StoredBackup]) -> bool {
    let ahead = earlier.iter().rfind(|other| other.manifest.last > backup.manifest.last);
    ahead.is_some_and(|ahead| compare(backup, ahead).is_ok_and(|kinship| kinship != Kinship::Diverged))
}

/// Fails if a wrong clock makes `time_ms` ambiguous. `backups` starts with the chosen backup, which would be restored up to `zxid`, and
/// continues with the backups that were taken after it.
///
/// For example, a backup is taken at 09:00 while the clock shows 12:00, and the next at 10:00 with a correct clock. The first backup seems
/// to cover 11:00, but lacks the writes between 09:00 and 10:00. The dates do not show which clock was right, so the error names the zxids
/// of both backups.
fn check_dates(backups: &[StoredBackup], zxid: Zxid, time_ms: i64) -> Result<()> {
    let chosen = &backups[0];
    let end = |backup: &StoredBackup| TxnStamp { zxid: backup.manifest.last, time_ms: backup.manifest.started_ms().unwrap_or(i64::MAX) };
    let is_backdated = |later: &TxnStamp| ClockStep::between(end(chosen), later.time_ms).is_some_and(|step| step.repeats(time_ms));
    let rival = backups[1..].iter().map(end).rfind(is_backdated).filter(|rival| rival.zxid != zxid);
    let Some(rival) = rival else { return Ok(()) };
    let own = TxnStamp { zxid, time_ms: chosen.time_of(zxid)?.unwrap_or(end(chosen).time_ms) };
    require_one(time_ms, &[own, rival].map(TimeCandidate::After)).map_err(BackupError::Other)
}

/// Returns the readable backups, oldest first, and a note for each unreadable backup.
fn candidates(repository: &Repository, moment: Moment) -> Result<(Vec<StoredBackup>, Vec<String>)> {
    repository.require_backup()?;
    let mut backups = Vec::new();
    let mut notes = repository.unfinished_notes();
    // An unreadable backup has no known sequence number, so it also counts as the newest if its name has a later time than the newest's.
    let newest = repository.backups.last().map(|backup| &backup.path);
    let may_be_newest = |path: &Path| newest.is_some_and(|last| last == path || time_in_name(path) > time_in_name(last));
    for ListedBackup { path, stored } in &repository.backups {
        match stored {
            Ok(backup) => backups.push(backup.clone()),
            Err(error) if moment == Moment::End && may_be_newest(path) => {
                return Err(BackupError::new(format!(
                    "the newest backup cannot be used: {error}. Check that it is complete and that this user may read it, or give the \
                     path of an older backup"
                )));
            }
            Err(error) => notes.push(format!("{} was skipped ({error})", path.display())),
        }
    }
    Ok((backups, notes))
}

/// Returns the index of the backup that comes closest to `moment`, and its last txn to restore. Among equals, the newest backup wins.
fn best(backups: &[StoredBackup], moment: Moment) -> Result<Option<(usize, Zxid)>> {
    let mut closest = None;
    for (index, backup) in backups.iter().enumerate().rev() {
        match reach(backup, moment) {
            Ok(Some(BackupReach::Exact(zxid) | BackupReach::Earlier { zxid, .. }))
                if may_end_early(backup, zxid, moment) && is_outdated(backup, &backups[..index]) => {}
            Ok(Some(BackupReach::Exact(zxid))) => return Ok(Some((index, zxid))),
            Ok(Some(BackupReach::Earlier { written_ms, zxid })) => closest = closest.max(Some((written_ms, zxid, index))),
            Ok(Some(BackupReach::Ambiguous(why))) => return Err(BackupError::Other(why)),
            Err(error) if closest.is_none() || matches!(error, BackupError::Unavailable(_)) => return Err(error),
            Ok(None) | Err(_) => {}
        }
    }
    Ok(closest.map(|(_, zxid, index)| (index, zxid)))
}

/// The zxid up to which a backup is restored for a moment.
enum BackupReach {
    Exact(Zxid),
    /// Another backup may have a later txn before the moment. `written_ms` is the time of this backup's last such txn.
    Earlier {
        written_ms: Option<i64>,
        zxid: Zxid,
    },
    /// The backup has several states for the time.
    Ambiguous(String),
}

/// Returns `None` if the backup does not cover `moment`.
fn reach(backup: &StoredBackup, moment: Moment) -> Result<Option<BackupReach>> {
    let manifest = &backup.manifest;
    let range = manifest.first..=manifest.last;
    match moment {
        Moment::End => return Ok(Some(BackupReach::Exact(manifest.last))),
        Moment::Zxid(zxid) if zxid == manifest.first || zxid == manifest.last => return Ok(Some(BackupReach::Exact(zxid))),
        Moment::Zxid(zxid) | Moment::Before(zxid) if zxid == manifest.first || !range.contains(&zxid) => return Ok(None),
        Moment::Time(time_ms) if !manifest.covers(time_ms) => return Ok(None),
        _ => {}
    }
    let files = backup.files(FileSelection::Logs)?;
    let (logged, next, candidates) = around(&files.log_dir(), moment)?;
    if let Moment::Time(time_ms) = moment
        && let Err(why) = require_one(time_ms, &candidates)
    {
        return Ok(Some(BackupReach::Ambiguous(why)));
    }
    let last = logged.unwrap_or_default().max(manifest.first);
    let earlier = |zxid| BackupReach::Earlier { written_ms: backup.time_of(last).ok().flatten(), zxid };
    Ok(match moment {
        Moment::Before(zxid) => (next == Some(zxid)).then_some(BackupReach::Exact(last)),
        Moment::Zxid(zxid) if zxid == last => Some(BackupReach::Exact(zxid)),
        Moment::Zxid(zxid) if next.is_some_and(|next| skips_epochs(last, next) && zxid < next.previous()) => None,
        // An epoch without txns has only its first zxid, which `srvr` shows after an election.
        Moment::Zxid(zxid) if zxid.counter() != 0 && (last == Zxid::ZERO || zxid.epoch() != last.epoch()) => None,
        Moment::Zxid(zxid) => Some(earlier(zxid)),
        Moment::Time(_) | Moment::End => logged.filter(|zxid| range.contains(zxid)).map(earlier),
    })
}
