//! Flags, progress and result that `import` and `cp` share.

use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use paddock_console as console;
use serde_json::json;

use super::copy::Omissions;
use super::target::Existing;
use super::transfer::{Rules, Transferred};
use crate::command::{Flag, flag};
use crate::context::Context;
use crate::failure::Failure;
use crate::options::Call;
use crate::output::{Output, printable};

/// Time between two lines of progress.
const PROGRESS_PAUSE: Duration = Duration::from_secs(2);

/// The exit status of a copy that has finished, but lacks something.
const INCOMPLETE: u8 = 3;

/// The flags of `import` and `cp`.
pub(super) const TRANSFER_FLAGS: &[Flag] = &[
    flag("overwrite", "Overwrite existing znodes; their current data and ACL are lost"),
    flag("keep", "Leave existing znodes unchanged").alternative(),
    flag("skip-counters", "Succeed even if a sequence counter cannot be restored; its numbers may then be issued again"),
    flag("dry-run", "Check everything and write nothing"),
];

/// Reads the transfer rules from the flags.
pub(super) fn rules(call: &Call) -> Rules {
    let existing = match (call.has("overwrite"), call.has("keep")) {
        (true, _) => Existing::Overwrite,
        (false, true) => Existing::Keep,
        (false, false) => Existing::Refuse,
    };
    Rules { existing, dry_run: call.has("dry-run"), skips_counters: call.has("skip-counters") }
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

/// The failure of a copy that has finished, but lacks something.
pub(super) fn incomplete(why: String) -> Failure {
    Failure::WithCode(INCOMPLETE, Box::new(Failure::Message(why)))
}

/// Prints the result of a transfer to `target`. Only a live source has `omissions`.
///
/// # Errors
/// When the transfer has failed or is incomplete.
pub(super) fn finish(
    outcome: Result<Transferred, String>,
    target: &str,
    omissions: Option<Omissions>,
    rules: Rules,
    output: &mut Output,
) -> Result<(), Failure> {
    let Transferred { tally, low_counters } = outcome.map_err(Failure::Message)?;
    let ephemerals = omissions.map(|omissions| omissions.ephemerals);
    let omissions = omissions.unwrap_or_default();
    let unrestored = low_counters.len();
    let warnings: Vec<String> = omissions.warning().into_iter().chain(low_counters).collect();
    if rules.dry_run {
        output.note("dry run: all znodes can be written; nothing was changed");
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
    })?;
    omissions.check()?;
    if unrestored > 0 && !rules.skips_counters {
        return Err(incomplete(format!(
            "{unrestored} sequence counters cannot be restored, so new sequential znodes there may repeat earlier numbers, fail, or sort \
             first; --skip-counters accepts that"
        )));
    }
    Ok(())
}
