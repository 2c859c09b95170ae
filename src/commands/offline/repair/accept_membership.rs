//! `paddock repair --accept-membership`: lets a server lead with its configured voters, although other voters wrote its data. The command
//! only deletes the record of those voters, so the server may be running, and the decision survives a restart.

use super::RepairReport;
use super::diagnosis::{FileAction, RepairStep};
use crate::commands::offline::failure::{OK, ToolError};
use crate::config::Config;
use crate::replica::{READER, configuration};
use crate::storage::directory::{self, VERSION_DIR};
use crate::storage::{FileSystem, membership_file};

pub(super) fn run(fs: &dyn FileSystem, settings: &Config, report: &mut RepairReport<'_, '_>) -> Result<u8, ToolError> {
    let snap_dir = settings.storage.data_dir.join(VERSION_DIR);
    let if_missing = format!("there is no directory {}: check dataDir and its mount", snap_dir.display());
    directory::require(&snap_dir, if_missing).map_err(ToolError::Arguments)?;
    let path = snap_dir.join(membership_file::NAME);
    let recorded = membership_file::read(fs, &snap_dir).and_then(|file| (READER.parse)(&file.lines)).map(|recorded| recorded.verifier);
    let configured = settings.ensemble.is_member.then(|| configuration(&settings.ensemble.members, 0).verifier);
    // The record must keep protecting a server whose lines are correct.
    if recorded.is_some() && recorded == configured {
        let text = "Nothing was changed, because the configuration lists the voters that wrote this server's data. If the server runs \
                    with other lines, restart it.";
        report.finish(true, text, None)?;
        return Ok(OK);
    }
    let Some(recorded) = recorded else {
        membership_file::remove(fs, &snap_dir)?;
        report.finish(true, "This server needs no consent, because its data names no other voters.", None)?;
        return Ok(OK);
    };
    let now = configured.map_or_else(|| "as a standalone server".to_owned(), |configured| format!("with {configured}"));
    let step = RepairStep {
        problem: format!("this server's data belongs to an ensemble with {recorded}"),
        remedy: format!("the server continues {now}"),
        loss: Some("any write that only the removed servers have".to_owned()),
        is_optional: false,
        action: FileAction::SetAside(vec![path]),
    };
    report.step(&step, "Keep the removed servers stopped, because they can form a second ensemble.")?;
    membership_file::remove(fs, &snap_dir)?;
    report.done();
    report.finish(true, "The decision is recorded. Run this command on every other remaining server too.", None)?;
    Ok(OK)
}
