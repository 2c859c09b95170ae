//! `paddock archive list` and `paddock archive verify`.

use std::path::Path;

use serde_json::{Value, json};

use super::catalog::{ArchiveLine, Base, LineEnd};
use super::reader::Archive;
use super::{base, retention};
use crate::backup::replay::Workspace;
use crate::backup::{BackupError, BackupReport, Result};
use crate::history::Moment;
use crate::{console, times};

fn open(location: &Path) -> Result<Archive> {
    Archive::open(location)?.ok_or_else(|| Archive::not_an_archive(&location.display()))
}

pub(super) fn list(location: &Path) -> Result<BackupReport> {
    contents(&open(location)?)
}

fn contents(archive: &Archive) -> Result<BackupReport> {
    let text = |(line, end): &(ArchiveLine, LineEnd)| {
        let bases = line.bases.len();
        let segments = line.segments.len();
        format!("{} (bases: {bases}, segments: {segments}, bytes: {})\n", Archive::describe(line, *end), line.bytes())
    };
    let json = |(line, end): &(ArchiveLine, LineEnd)| {
        let period = Archive::period(line, *end);
        json!({
            "line": line.id.0,
            "from": period.map(|(from_ms, _)| times::utc(from_ms)),
            "to": period.map(|(_, to_ms)| times::utc(to_ms)),
            "first_zxid": line.bases.first().map(|base| base.snapshot.zxid.to_string()),
            "last_zxid": line.highest(*end).to_string(),
            "bases": line.bases.len(),
            "segments": line.segments.len(),
            "bytes": line.bytes(),
        })
    };
    let empty = archive.lines.is_empty().then(|| "the archive is empty: see the log of `paddock archive`".to_owned());
    let overlap = archive.lines.iter().find_map(|(line, end)| archive.check_single(line, *end).err());
    let keep = retention::recorded(&archive.store)?.map(retention::words);
    Ok(BackupReport {
        text: archive.lines.iter().map(text).chain(keep.iter().map(|keep| format!("retention: {keep}\n"))).collect(),
        json: json!({"lines": archive.lines.iter().map(json).collect::<Vec<_>>(), "keep": keep}),
        notes: empty
            .into_iter()
            .chain(overlap.map(|error| error.to_string()))
            .chain(archive.loss_notes(None))
            .chain(archive.unreadable.clone())
            .collect(),
    })
}

/// Restores each base, replays the log up to the next base, and checks that the result matches that base.
pub(super) fn verify(location: &Path) -> Result<BackupReport> {
    let archive = open(location)?;
    let mut findings = archive.unreadable.clone();
    findings.extend(archive.check_newest().err().map(|error| error.to_string()));
    archive.lines.iter().try_for_each(|(line, end)| archive.check_single(line, *end))?;
    for (line, end) in &archive.lines {
        for (index, base) in line.bases.iter().enumerate() {
            console::status(format_args!("verifying {} from transaction {}", line.id, base.snapshot.zxid));
            match verify_period(&archive, (line, *end), base, line.bases.get(index + 1)) {
                Err(BackupError::Damaged(finding) | BackupError::Other(finding)) => findings.push(finding),
                other => other?,
            }
        }
    }
    if archive.lines.iter().all(|(line, _)| line.bases.is_empty()) {
        findings.push("the archive has no base snapshot, so nothing can be restored. See the log of `paddock archive`".to_owned());
    }
    let mut report = contents(&archive)?;
    if !findings.is_empty() {
        let advice = "Other periods can be restored. If the newest base snapshot is affected, make a backup now";
        return Err(BackupError::new(format!("{} failed verification:\n{}\n{}{advice}", archive.store, findings.join("\n"), report.text)));
    }
    report.text += &format!("{}: verified\n", archive.store);
    Ok(report)
}

fn verify_period(archive: &Archive, line: (&ArchiveLine, LineEnd), base: &Base, next: Option<&Base>) -> Result<()> {
    let store = &archive.store;
    let id = line.0.id;
    let (state, _) = Workspace::bounded(None)?.replay(|target| {
        base::load(store, id, base, target)?;
        archive.advance(line, base, next.map_or(Moment::End, |next| Moment::Zxid(next.snapshot.zxid)), target)
    })?;
    let wrong = |why: String| BackupError::Damaged(format!("the log of {store}/{id} after transaction {} {why}", base.snapshot.zxid));
    let found = state.checked().map_err(|zxid| wrong(format!("has a digest mismatch at transaction {zxid}")))?.summary();
    // An unreadable manifest is reported when its own base is verified.
    let expected = next.map(|next| store.get_json(&id.manifest(next))).transpose()?.filter(Value::is_object);
    match expected {
        Some(expected) if expected["digest"] != format!("{:#x}", found.digest) || expected["sessions"] != found.sessions => {
            Err(wrong(format!("leads to {found}, but the next base snapshot has {expected}")))
        }
        _ => Ok(()),
    }
}
