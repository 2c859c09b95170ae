//! `paddock archive list` and `paddock archive verify`.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value, json};

use super::catalog::{ArchiveLine, Base, LineEnd};
use super::listing::ZXID_MAX;
use super::objects::{self, BaseManifest};
use super::reader::Archive;
use super::{base, retention};
use crate::commands::backup::replay::Workspace;
use crate::commands::outcome::{BackupError, BackupReport, Result};
use crate::history::Moment;
use crate::ids::Zxid;
use crate::{console, times};

/// Opens an archive, and lists its whole log.
pub(super) fn open(location: &Path) -> Result<Archive> {
    let mut archive = Archive::open(location)?.ok_or_else(|| Archive::not_an_archive(&location.display()))?;
    for (line, _) in &mut archive.lines {
        line.all_segments = Some(line.log(&archive.store, Zxid::ZERO, ZXID_MAX)?);
    }
    Ok(archive)
}

pub(super) fn list(location: &Path) -> Result<BackupReport> {
    contents(&open(location)?)
}

fn contents(archive: &Archive) -> Result<BackupReport> {
    let mut text = String::new();
    let mut lines = Vec::new();
    for (line, end) in &archive.lines {
        let bases = line.bases.len();
        let segments = line.all_segments.as_deref().unwrap_or_default();
        let parts = line.id.parts(&archive.store, Zxid::ZERO, ZXID_MAX)?;
        let bytes: u64 = segments.iter().map(|(_, bytes)| bytes).chain(parts.iter().map(|(.., bytes)| bytes)).sum();
        text += &format!("{} (bases: {bases}, segments: {}, bytes: {bytes})\n", Archive::describe(line, *end), segments.len());
        let period = Archive::period(line, *end);
        lines.push(json!({
            "line": line.id.0,
            "from": period.map(|(from_ms, _)| times::utc(from_ms)),
            "to": period.map(|(_, to_ms)| times::utc(to_ms)),
            "first_zxid": line.bases.first().map(|base| base.snapshot.zxid.to_string()),
            "last_zxid": line.highest(*end).to_string(),
            "bases": bases,
            "segments": segments.len(),
            "bytes": bytes,
        }));
    }
    let empty = archive.lines.is_empty().then(|| "the archive is empty: see the log of `paddock archive`".to_owned());
    let overlap = archive.lines.iter().find_map(|(line, end)| archive.check_single(line, *end).err());
    let keep = retention::recorded(&archive.store)?.map(retention::words);
    Ok(BackupReport {
        text: text + &keep.as_ref().map(|keep| format!("retention: {keep}\n")).unwrap_or_default(),
        json: json!({"lines": lines, "keep": keep}),
        notes: empty
            .into_iter()
            .chain(overlap.map(|error| error.to_string()))
            .chain(archive.loss_notes(None))
            .chain(archive.unreadable.clone())
            .collect(),
    })
}

pub(super) fn verify(location: &Path) -> Result<BackupReport> {
    verify_listed(open(location)?)
}

/// Restores each base, replays the log up to the next base, and checks that the result matches that base.
pub(super) fn verify_listed(mut archive: Archive) -> Result<BackupReport> {
    let mut findings = archive.unreadable.clone();
    findings.extend(archive.check_newest().err().map(|error| error.to_string()));
    archive.lines.iter().try_for_each(|(line, end)| archive.check_single(line, *end))?;
    // Retention removes the oldest bases first, so a count for each timeline identifies them.
    let mut expired = BTreeMap::new();
    for (line, end) in &archive.lines {
        for (index, base) in line.bases.iter().enumerate() {
            console::status(format_args!("verifying {} from transaction {}", line.id, base.snapshot.zxid));
            match verify_period(&archive, (line, *end), base, line.bases.get(index + 1)) {
                Err(BackupError::Corrupt(_)) if base::has_expired(&archive.store, line.id, base)? => {
                    expired.insert(line.id, index + 1);
                }
                Err(BackupError::Corrupt(finding) | BackupError::Other(finding)) => findings.push(finding),
                other => other?,
            }
        }
    }
    archive.lines.retain(|(line, _)| expired.get(&line.id) != Some(&line.bases.len()));
    for (line, _) in &mut archive.lines {
        line.bases.drain(..expired.get(&line.id).copied().unwrap_or(0));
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
    let wrong = |why: String| BackupError::Corrupt(format!("the log of {store}/{id} after transaction {} {why}", base.snapshot.zxid));
    let found = state.checked().map_err(|zxid| wrong(format!("has a digest mismatch at transaction {zxid}")))?.summary();
    // An unreadable manifest is reported when its own base is verified.
    let expected = next.map(|next| store.get_json(&id.manifest(next))).transpose()?.filter(Value::is_object);
    let agrees =
        |manifest: BaseManifest| manifest.digest == Some(format!("{:#x}", found.digest)) && manifest.sessions == Some(found.sessions);
    match expected {
        Some(expected) if !agrees(objects::decode(&expected)) => {
            Err(wrong(format!("leads to {found}, but the next base snapshot has {expected}")))
        }
        _ => Ok(()),
    }
}
