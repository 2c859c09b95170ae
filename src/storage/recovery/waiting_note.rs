//! The explanation of why a member does not vote, with the loss that forcing its recovery would accept.
//!
//! `paddock.waiting` holds the explanation as one line, for operators and older releases. `paddock.waiting-loss` holds its parts, for
//! `paddock repair --give-up`. The parts count only while they quote the current line, because an older release rewrites only the line.

use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::storage::directory::waiting_line;
use crate::storage::inventory;
use crate::storage::{RealFileSystem, whole_file};

pub(crate) const WAITING_LOSS_NAME: &str = inventory::WAITING_LOSS;
const RECORD_BYTES_MAX: usize = 64 << 10;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WaitingNote {
    /// The whole explanation.
    pub line: String,
    /// The explanation without the loss.
    pub problem: String,
    pub loss: Option<String>,
    /// The member is empty, and `paddock initialize` ends its wait.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_first_start: bool,
    /// The server lines have changed, and `paddock repair --accept-membership` ends the wait.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_membership_change: bool,
}

impl WaitingNote {
    pub(crate) fn new(problem: String, loss: Option<String>) -> Self {
        let line = loss.as_ref().map_or_else(|| problem.clone(), |loss| format!("{problem} That gives up {loss}"));
        Self { line, problem, loss, is_first_start: false, is_membership_change: false }
    }

    /// The content of [`WAITING_LOSS_NAME`], or `None` if that file is not needed.
    pub(crate) fn loss_record(&self) -> Option<Vec<u8>> {
        serde_json::to_vec(self).ok().filter(|_| self.loss.is_some() || self.is_first_start || self.is_membership_change)
    }

    /// Returns `None` if the member has not reported that it waits.
    pub(crate) fn read(data_dir: &Path) -> Option<Self> {
        let line = waiting_line(data_dir)?;
        let record = whole_file::read(&RealFileSystem, &data_dir.join(WAITING_LOSS_NAME), RECORD_BYTES_MAX).unwrap_or_default();
        let recorded = serde_json::from_slice::<Self>(&record).ok().filter(|note| note.line == line);
        Some(recorded.unwrap_or_else(|| Self::of_older_release(line)))
    }

    /// Releases up to 0.7.0 write only the line.
    fn of_older_release(line: String) -> Self {
        match line.split_once("That gives up ") {
            Some((problem, loss)) => Self { line: line.clone(), ..Self::new(problem.trim_end().to_owned(), Some(loss.to_owned())) },
            None => Self::new(line, None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::directory::WAITING_NAME;

    fn read(line: &str, record: Option<Vec<u8>>) -> WaitingNote {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(dir.path().join(WAITING_NAME), format!("{line}\n")).expect("writable");
        if let Some(record) = record {
            std::fs::write(dir.path().join(WAITING_LOSS_NAME), record).expect("writable");
        }
        WaitingNote::read(dir.path()).expect("a note")
    }

    #[test]
    fn the_loss_is_known_however_the_line_is_worded() {
        let note = WaitingNote { line: "reworded".to_owned(), ..WaitingNote::new("It waits.".to_owned(), Some("one write".to_owned())) };
        assert_eq!(read("reworded", note.loss_record()), note);
    }

    #[test]
    fn the_line_of_an_older_release_counts_over_an_outdated_or_corrupt_record() {
        let outdated = WaitingNote::new("It waited.".to_owned(), Some("one write".to_owned())).loss_record();
        for record in [None, outdated, Some(b"{".to_vec())] {
            let note = read("It waits. That gives up two writes", record.clone());
            assert_eq!(note, WaitingNote::new("It waits.".to_owned(), Some("two writes".to_owned())));
            assert_eq!(read("It waits.", record), WaitingNote::new("It waits.".to_owned(), None));
        }
    }
}
