//! `paddock repair --give-up`: tells a member that is waiting for other servers' data to continue without it. The member may be running.

use std::path::Path;

use super::diagnosis::{FileAction, RepairStep};
use super::{RepairReport, refusal};
use crate::commands::offline::args::RepairArguments;
use crate::commands::offline::failure::{CORRUPT, OK, ToolError};
use crate::config::Config;
use crate::ids::ServerId;
use crate::storage::directory::{ACCEPT_LOSS_NAME, KEEPS_HISTORY, VERSION_DIR};
use crate::storage::kept_files::CORRUPT_DIR;
use crate::storage::waiting_note::WaitingNote;
use crate::storage::{FileSystem, divergence, whole_file};

const UNKNOWN_LOSS: &str = "acknowledged writes that no running member can read";

pub(super) fn run(
    fs: &dyn FileSystem,
    settings: &Config,
    arguments: &RepairArguments,
    report: &mut RepairReport<'_, '_>,
) -> Result<u8, ToolError> {
    let data_dir: &Path = &settings.storage.data_dir;
    if !settings.ensemble.is_member {
        let text = "--give-up is for a member of an ensemble: a standalone server does not wait for other servers. Run the \
            command without --give-up";
        return Err(ToolError::Arguments(text.to_owned()));
    }
    if !data_dir.is_dir() {
        return Err(ToolError::Arguments(format!("there is no directory {}: check dataDir and its mount", data_dir.display())));
    }
    let path = data_dir.join(ACCEPT_LOSS_NAME);
    let note = WaitingNote::read(data_dir);
    if let Some(note) = note.as_ref().filter(|note| note.is_first_start || note.is_membership_change) {
        return Err(ToolError::Arguments(format!("--give-up does not end this wait: {}", note.line)));
    }
    let leaves_history = divergence::is_stored(fs, &data_dir.join(VERSION_DIR), ServerId(settings.ensemble.server_id))?;
    let (problem, loss) = match (leaves_history, note.as_ref()) {
        // The line may be older than the marker, and name a smaller loss.
        (true, note) => {
            (note.map_or("this member's data has diverged", |note| &note.line), "all writes of this member; its files are kept")
        }
        (false, Some(note)) => (note.problem.as_str(), note.loss.as_deref().unwrap_or(UNKNOWN_LOSS)),
        (false, None) => ("this member has not reported that it is waiting for other members", UNKNOWN_LOSS),
    };
    let remedy = match leaves_history {
        true => format!("this member replaces its data with the data of the other members; its old files are kept in {CORRUPT_DIR}"),
        false => "the most up-to-date running replica becomes leader, with all of its readable data; the other files are kept".to_owned(),
    };
    let step = RepairStep {
        problem: problem.to_owned(),
        remedy,
        loss: Some(loss.to_owned()),
        is_optional: false,
        action: FileAction::Create(path.clone()),
    };
    report.step(&step, "If an absent member with intact data can be started, start it instead.")?;
    if let Some(refusal) = refusal(arguments, true, report)? {
        report.finish(false, refusal, None)?;
        return Ok(CORRUPT);
    }
    let write = || whole_file::write(fs, &path, if leaves_history { &[] } else { KEEPS_HISTORY.as_bytes() });
    // The server's user may own only version-2.
    write().or_else(|_| crate::console::named_files::as_author(write))?;
    report.done();
    let text = format!(
        "The decision is recorded. After a restore without --rollback, it takes effect only when a member with newer writes \
         answers. Any other wait ends as soon as this member and a quorum are running. To cancel before this member starts, remove {}. If too few \
         hosts remain for a quorum, use --force-new-ensemble instead.",
        path.display()
    );
    report.finish(true, &text, None)?;
    Ok(OK)
}
