//! Chooses the permissions of a rendered file that has no `mode`. A new file is private if it renders a protected znode.
//!
//! An existing file keeps its mode, because its application may run as another user. An agent saves that mode, so that it also applies
//! after `stale = "remove"` or a reboot has removed the file.

use std::path::{Path, PathBuf};

use paddock_console::{guarded, new_file};

use crate::config::Config;
use crate::system::log::warn;
use crate::template::target::{Target, parse_mode};

const PRIVATE: u32 = 0o600;
const READABLE_BY_OTHERS: u32 = 0o004;
/// Takes the place of the saved mode while the file has had no content other than the fallback.
const ONLY_FALLBACK: &str = "fallback";

pub(crate) struct FileMode {
    record: Option<PathBuf>,
    known: Option<u32>,
    /// Whether the file has had no content other than the fallback, which says nothing about the znodes of the main template.
    pub is_new: bool,
    is_problem_printed: bool,
}

/// Returns where the mode of `target` is saved.
pub(crate) fn record(config: &Config, target: &Target) -> PathBuf {
    let path = std::path::absolute(&target.path).unwrap_or_else(|_| target.path.clone());
    config.dir.join(format!("render-{:08x}.mode", crc32fast::hash(path.as_os_str().as_encoded_bytes())))
}

pub(super) fn saved(record: &Path) -> Option<u32> {
    parse_mode(&guarded::read_to_string(record).ok()?).ok()
}

fn save(record: &Path, text: &str) -> bool {
    let dir = guarded::create_dir_all(record.parent().unwrap_or(Path::new(".")));
    let written = dir.and_then(|()| new_file::write(record, text.as_bytes(), PRIVATE));
    written.inspect_err(|error| warn(format_args!("cannot write {}: {error}; make the agent's dir writable", record.display()))).is_ok()
}

/// Call this before installing the fallback. If that creates the file, the next process must not take its mode for the operator's choice.
pub(super) fn note_fallback(target: &Target, record: Option<&Path>) {
    if let Some(record) = record.filter(|record| target.current_mode().is_none() && !record.exists()) {
        save(record, ONLY_FALLBACK);
    }
}

impl FileMode {
    pub(crate) fn load(target: &Target, record: Option<PathBuf>) -> Self {
        let has_only_fallback =
            record.as_deref().is_some_and(|record| guarded::read_to_string(record).is_ok_and(|text| text == ONLY_FALLBACK));
        let known = target.current_mode().filter(|_| !has_only_fallback).or_else(|| saved(record.as_deref()?));
        Self { record, known, is_new: known.is_none(), is_problem_printed: false }
    }

    /// Returns the target with which to install a rendering. `is_protected` tells whether it has read a protected znode.
    pub(crate) fn prepare(&mut self, target: &Target, is_protected: bool) -> Target {
        if target.mode.is_some() {
            return target.clone();
        }
        self.known = if self.is_new { self.known.or(is_protected.then_some(PRIVATE)) } else { target.current_mode().or(self.known) };
        if let Some((record, mode)) = self.record.as_ref().zip(self.known).filter(|(record, mode)| saved(record) != Some(*mode))
            && !save(record, &format!("{mode:o}"))
        {
            self.record = None;
        }
        Target { mode: self.known.filter(|_| self.is_new), new_mode: self.known, ..target.clone() }
    }

    /// See [`note_fallback`].
    pub(crate) fn note_fallback(&self, target: &Target) {
        note_fallback(target, self.record.as_deref().filter(|_| target.mode.is_none()));
    }

    /// Records that the file has the content of the main template.
    pub(crate) fn installed(&mut self, target: &Target) {
        self.is_new = false;
        self.prepare(target, false);
    }

    /// Describes a file that shows a protected znode to every user.
    pub(crate) fn problem(&self, target: &Target, is_protected: bool) -> Option<String> {
        let mode = self.known.filter(|mode| is_protected && target.mode.is_none() && mode & READABLE_BY_OTHERS != 0)?;
        Some(format!("every user can read the file (mode {mode:04o}), although it renders a protected znode; set mode, such as \"0640\""))
    }

    /// Prints [`Self::problem`] when it begins, for a command without an agent.
    pub(crate) fn print_problem(&mut self, target: &Target, is_protected: bool) {
        let problem = self.problem(target, is_protected);
        let was_printed = std::mem::replace(&mut self.is_problem_printed, problem.is_some());
        if let Some(problem) = problem.filter(|_| !was_printed) {
            paddock_console::message(format_args!("paddock: warning: {}: {problem}, with --mode", target.path.display()));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_a_new_file_becomes_private() {
        // Each step is a start of the agent, a fallback, a public or a secret rendering, or the file's removal.
        for (steps, expected, has_problem) in [
            ("public", 0o644, false),
            ("secret", 0o600, false),
            ("fallback secret", 0o600, false),
            ("fallback public", 0o644, false),
            ("fallback start secret", 0o600, false),
            ("fallback start public start secret", 0o644, true),
            ("secret remove start fallback", 0o600, false),
            ("public secret", 0o644, true),
            ("public remove start secret", 0o644, true),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let target =
                Target { path: dir.path().join("file"), mode: None, new_mode: None, check: None, reload: None, timeout: Duration::ZERO };
            let load = || FileMode::load(&target, Some(dir.path().join("record")));
            let mut mode = load();
            for step in steps.split(' ') {
                if step == "start" {
                    mode = load();
                    continue;
                }
                if step == "fallback" {
                    mode.note_fallback(&target);
                }
                mode.prepare(&target, step == "secret").install((step != "remove").then_some(step.as_bytes()), &|| false).unwrap();
                if ["public", "secret"].contains(&step) {
                    mode.installed(&target);
                }
            }
            assert_eq!(target.current_mode(), Some(expected), "{steps}");
            assert_eq!(mode.problem(&target, steps.contains("secret")).is_some(), has_problem, "{steps}");
        }
    }
}
