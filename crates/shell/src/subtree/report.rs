//! Flags, progress and result that `import` and `cp` share.

use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use paddock_console as console;
use serde_json::json;

use super::target::Existing;
use super::transfer::{Rules, Transferred};
use crate::command::{Flag, flag};
use crate::context::Context;
use crate::failure::Failure;
use crate::options::Call;
use crate::output::{Output, printable};

/// Time between two lines of progress.
const PROGRESS_PAUSE: Duration = Duration::from_secs(2);

/// Flags for znodes that exist.
pub(super) const TRANSFER_FLAGS: &[Flag] = &[
    flag("overwrite", "Overwrite existing znodes; their current data and ACL are lost"),
    flag("keep", "Leave existing znodes unchanged"),
    flag("dry-run", "Check everything and write nothing"),
];

/// Reads the transfer rules from the flags.
///
/// # Errors
/// When both `--overwrite` and `--keep` are given.
pub(super) fn rules(call: &Call) -> Result<Rules, Failure> {
    let existing = match (call.has("overwrite"), call.has("keep")) {
        (true, true) => return Err(Failure::Message("--overwrite and --keep cannot be used together".to_owned())),
        (true, false) => Existing::Overwrite,
        (false, true) => Existing::Keep,
        (false, false) => Existing::Refuse,
    };
    Ok(Rules { existing, dry_run: call.has("dry-run") })
}

/// Reports the progress of a long command, if standard error is a terminal.
pub(super) struct Reporter {
    interrupted: Arc<AtomicBool>,
    /// JSON mode suppresses progress and notices.
    is_json: bool,
    is_terminal: bool,
    said_at: Instant,
}

impl Reporter {
    pub(super) fn new(context: &Context, output: &Output) -> Self {
        let interrupted = Arc::clone(&context.interrupted);
        Self { interrupted, is_json: output.is_json(), is_terminal: io::stderr().is_terminal(), said_at: Instant::now() }
    }

    /// Whether the user wants the command to stop.
    pub(super) fn is_interrupted(&self) -> bool {
        self.interrupted.load(Ordering::Relaxed)
    }

    /// Reports that `done` znodes have been processed, out of `all` if the total is known.
    pub(super) fn progress(&mut self, done: u64, all: Option<u64>) {
        if self.is_terminal && self.said_at.elapsed() >= PROGRESS_PAUSE {
            self.said_at = Instant::now();
            let all = all.map_or_else(String::new, |all| format!(" of {all}"));
            self.notice(&format!("{done}{all} znodes"));
        }
    }

    /// Prints an informational message, except in JSON mode.
    pub(super) fn notice(&mut self, text: &str) {
        if !self.is_json {
            console::message(printable(text.as_bytes()));
        }
    }
}

/// Prints the result of a transfer to `target`.
///
/// # Errors
/// When the transfer has failed.
pub(super) fn finish(
    outcome: Result<Transferred, String>,
    target: &str,
    ephemerals: Option<u64>,
    rules: Rules,
    output: &mut Output,
) -> Result<(), Failure> {
    let Transferred { tally, warnings } = outcome.map_err(Failure::Message)?;
    if rules.dry_run {
        output.note("dry run: everything can be written; nothing was changed");
    } else {
        let mut text = format!("{target}: {} znodes created", tally.created);
        for (count, what) in [
            (tally.changed, "overwritten"),
            (tally.unchanged, "already up to date"),
            (tally.kept, "kept although they differ"),
            (ephemerals.unwrap_or(0), "left out because they are ephemeral"),
        ] {
            if count > 0 {
                text.push_str(&format!(", {count} {what}"));
            }
        }
        output.note(text);
    }
    warnings.iter().for_each(|warning| output.note(format!("warning: {warning}")));
    output.json(|| {
        let mut result = json!({
            "path": target, "created": tally.created, "overwritten": tally.changed, "unchanged": tally.unchanged, "kept": tally.kept,
        });
        if let Some(ephemerals) = ephemerals {
            result["ephemerals"] = ephemerals.into();
        }
        if !warnings.is_empty() {
            result["warnings"] = json!(warnings);
        }
        result
    })
}
