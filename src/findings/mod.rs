//! The table of this server's current problems, called findings. It feeds the warnings in the log, `paddock status`, the web page and the
//! metric `paddock_findings`.
//!
//! Code that meets a problem calls [`count`] for an event, such as a refused client, or [`set`] for a lasting condition, such as a full
//! disk. Like logging, these calls use no file, socket or clock, and take only a leaf lock, so they are allowed everywhere. The table
//! belongs to the process for the same reason. No decision of the server may depend on the table.

pub(crate) mod client_addresses;
mod code;
pub(crate) mod disk_space;
pub(crate) mod file;
mod table;

use std::fmt;

use parking_lot::Mutex;

pub(crate) use self::code::Code;
use self::table::{FindingTable, LogLine};
use crate::console::characters::json_escaped;

const TEXT_BYTES_MAX: usize = 1000;

static TABLE: Mutex<FindingTable> = Mutex::new(FindingTable::new());

/// One problem, described in one line that is safe to print.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    pub(crate) code: Code,
    text: String,
}

impl Finding {
    /// Truncates `text` and escapes its control characters, because clients choose parts of some texts.
    pub(crate) fn new(code: Code, text: &str) -> Self {
        let mut text = json_escaped(&text[..text.floor_char_boundary(TEXT_BYTES_MAX)], false);
        text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        Self { code, text }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} [{}]", self.text, self.code.name())
    }
}

/// Logs an event, which becomes a finding if it repeats. The table keeps one entry per code, so clients cannot make it grow.
#[cold]
pub(crate) fn count(code: Code, text: &str) {
    let finding = Finding::new(code, text);
    let line = TABLE.lock().count(finding);
    line.into_iter().for_each(log);
}

/// Reports a lasting condition, or its end if `text` is `None`. `subject` distinguishes conditions that have the same code.
pub(crate) fn set(code: Code, subject: &str, text: Option<String>) {
    TABLE.lock().set(code, subject, text.as_deref());
}

/// Replaces all entries that have one of `codes`. Each item of `current` consists of a code, a subject and a text.
pub(crate) fn replace(codes: &[Code], current: &[(Code, String, String)]) {
    TABLE.lock().replace(codes, current);
}

/// Advances the table's time by one second, and logs the findings that are due or have ended.
pub(crate) fn tick() {
    let lines = TABLE.lock().tick();
    lines.into_iter().for_each(log);
}

/// The current findings, ordered so that causes come before their effects.
pub(crate) fn current() -> Vec<Finding> {
    TABLE.lock().current()
}

fn log(line: LogLine) {
    match line {
        LogLine::Warning(finding) => tracing::warn!("{finding}"),
        LogLine::Detail(finding) => tracing::info!("{finding}"),
        LogLine::Resolved(code, subject) => {
            let subject = Some(subject).filter(|subject| !subject.is_empty());
            tracing::info!(subject, "the problem {} is resolved", code.name());
        }
    }
}
