//! `paddock backup list` and `paddock backup verify`. They change nothing and take no lock, so they can run during a backup.

use std::path::Path;
use std::time::Duration;

use serde_json::json;

use super::choice::newest_trusted;
use super::large_snapshot::summarize;
use super::repository::Repository;
use super::series::by_source;
use super::stored::StoredBackup;
use crate::commands::outcome::{BackupError, BackupReport, Result};
use crate::console;

/// How far a backup may be dated in the future. Beyond that, it would hide missed backups for too long.
const CLOCK_SKEW_MS_MAX: i64 = 15 * 60_000;

pub(super) fn list(location: &Path, now_ms: i64) -> Result<BackupReport> {
    Ok(contents(&Repository::open(location, None)?, now_ms))
}

fn age_ms(backup: &StoredBackup, now_ms: i64) -> Option<i64> {
    backup.manifest.started_ms().map(|started_ms| now_ms.saturating_sub(started_ms))
}

fn contents(repository: &Repository, now_ms: i64) -> BackupReport {
    let mut lines = Vec::new();
    let mut backups = Vec::new();
    let mut notes = Vec::new();
    for source in by_source(repository.readable()) {
        lines.extend(source.last().map(|newest| format!("backups of {}:\n", newest.manifest.describe_source())));
        for (index, backup) in source.iter().enumerate() {
            let StoredBackup { path, manifest, .. } = backup;
            let doubt = if manifest.may_lack_writes { "; its member was stopped or could not be asked" } else { "" };
            lines.push(format!("  {}: {}{doubt}\n", path.display(), manifest.describe()));
            notes.extend(backup.loss_evidence(&source[index + 1..]).map(|evidence| format!("{} {}", path.display(), evidence.describe())));
            let mut json = manifest.to_json();
            json["path"] = path.display().to_string().into();
            json["age_seconds"] = age_ms(backup, now_ms).map(|ms| ms / 1000).into();
            backups.push(json);
        }
    }
    let mut unreadable = Vec::new();
    for (path, why) in repository.backups.iter().filter_map(|listed| Some((&listed.path, listed.stored.as_ref().err()?))) {
        notes.push(format!("{} is unreadable: {why}", path.display()));
        unreadable.push(path.display().to_string());
    }
    notes.extend(repository.unfinished_notes());
    notes.extend(repository.backups.is_empty().then(|| format!("{} holds no backup", repository.path.display())));
    let unfinished: Vec<_> = repository.unfinished.iter().map(|path| path.display().to_string()).collect();
    BackupReport { text: lines.concat(), json: json!({"backups": backups, "unreadable": unreadable, "unfinished": unfinished}), notes }
}

/// Reads every backup as a restore would. With `max_age`, also requires a recent backup of each source.
pub(super) fn verify(location: &Path, max_age: Option<Duration>, now_ms: i64) -> Result<BackupReport> {
    let mut repository = Repository::open(location, None)?;
    let mut problems = Vec::new();
    for listed in &repository.backups {
        console::status(format_args!("verifying {}", listed.path.display()));
        let checked = listed.stored.as_ref().map_err(BackupError::new).and_then(check);
        repository.bucket.iter().for_each(|bucket| bucket.forget_downloads());
        match checked {
            Err(outage @ BackupError::Unavailable(_)) => return Err(outage),
            Err(error) => problems.push((listed.path.clone(), error.to_string())),
            Ok(()) => {}
        }
    }
    if !problems.is_empty() {
        // A concurrent `--keep` may have removed a backup while it was read.
        let remaining = Repository::open(location, None)?.backups;
        let (real, removed): (Vec<_>, Vec<_>) = problems.into_iter().partition(|(path, _)| remaining.iter().any(|it| it.path == *path));
        repository.backups.retain(|listed| removed.iter().all(|(path, _)| *path != listed.path));
        problems = real;
    }
    if repository.backups.is_empty() {
        let path = repository.path.display();
        return Err(BackupError::new(format!("{path} holds no backup. Check the location, and the job that runs `paddock backup`")));
    }
    let mut problems: Vec<_> = problems.into_iter().map(|(_, why)| why).collect();
    if let Some(max_age) = max_age {
        for source in by_source(repository.readable()) {
            problems.extend(source_age_problem(&source, max_age, now_ms)?);
        }
    }
    if !problems.is_empty() {
        return Err(BackupError::new(format!("{} failed verification:\n{}", repository.path.display(), problems.join("\n"))));
    }
    let mut report = contents(&repository, now_ms);
    report.text += &format!("{}: verified\n", repository.path.display());
    report.json["verified"] = true.into();
    Ok(report)
}

fn check(backup: &StoredBackup) -> Result<()> {
    let files = backup.checked_files()?;
    let wrong = |why: String| BackupError::Corrupt(format!("{} does not read back as it was written: {why}", backup.path.display()));
    let found = summarize(&files.options(), backup.manifest.last).map_err(|error| wrong(error.to_string()))?;
    if backup.manifest.is_of(&found) { Ok(()) } else { Err(wrong(found.to_string())) }
}

/// Explains why a restore from the backups of one `source` may lack writes that are older than `max_age`.
fn source_age_problem(source: &[StoredBackup], max_age: Duration, now_ms: i64) -> Result<Option<String>> {
    const STALE: &str = "from a member that was stopped or behind, and may lack acknowledged writes. Back up a running member";
    let Some(newest) = source.last() else { return Ok(None) };
    Ok(match newest_trusted(source)? {
        None => Some(format!("every backup of {} is {STALE}", newest.manifest.describe_source())),
        Some(trusted) if trusted.path == newest.path => age_problem(trusted, max_age, now_ms),
        Some(trusted) => age_problem(trusted, max_age, now_ms).map(|why| format!("{why}. Each later backup is {STALE}")),
    })
}

/// Explains why the `newest` usable backup of a source is not known to be younger than `max_age`.
fn age_problem(newest: &StoredBackup, max_age: Duration, now_ms: i64) -> Option<String> {
    let manifest = &newest.manifest;
    let source = manifest.describe_source();
    let subject = format!("the newest usable backup of {source}, {}, was taken at {}", newest.path.display(), manifest.started);
    match age_ms(newest, now_ms).filter(|age_ms| *age_ms >= -CLOCK_SKEW_MS_MAX) {
        None => Some(format!("{subject}, which is not in the past. Check the clocks of this host and of the backup job")),
        Some(age_ms) if i128::from(age_ms) > max_age.as_millis().cast_signed() => Some(format!(
            "{subject}, which is {} s ago, but --max-age is {} s. Check the backup job, or move the backups of a retired source elsewhere",
            age_ms / 1000,
            max_age.as_secs()
        )),
        Some(_) => None,
    }
}
