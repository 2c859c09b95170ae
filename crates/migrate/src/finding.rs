//! Report: findings, verdict, next steps.

use std::fmt;

use serde_json::{Value, json};

use super::facts::clean;

/// Severity of a finding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Level {
    /// Information.
    Fact,
    /// A condition that is met.
    Good,
    /// A warning that does not block the migration.
    Caution,
    /// A problem that blocks the migration.
    Stop,
}

impl Level {
    /// The word at the beginning of a line.
    #[must_use]
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Fact => "fact",
            Self::Good => "ok",
            Self::Caution => "warn",
            Self::Stop => "stop",
        }
    }

    /// The level's name in JSON. A warning is called `care` there, for backward compatibility.
    #[must_use]
    pub(crate) fn json_word(self) -> &'static str {
        if self == Self::Caution { "care" } else { self.word() }
    }
}

/// One line of the report.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Finding {
    /// Its severity.
    pub level: Level,
    /// Its subject: a member, or a part of the ensemble.
    pub about: String,
    /// The sentence.
    pub text: String,
}

/// The result of an action.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Report {
    /// The findings, in the order in which they were made.
    pub findings: Vec<Finding>,
    /// The next steps, one line each.
    pub next: Vec<String>,
    /// The steps that roll back the verified replacement.
    pub back: Vec<String>,
}

impl Report {
    /// Adds a finding. Removes control characters, because the text may come from a server.
    pub(crate) fn add(&mut self, level: Level, about: &str, text: impl AsRef<str>) {
        self.findings.push(Finding { level, about: clean(about), text: clean(text.as_ref()) });
    }

    /// Adds `Good` when something holds, else a finding of `level`.
    pub(crate) fn expect(&mut self, holds: bool, level: Level, about: &str, text: impl AsRef<str>) {
        self.add(if holds { Level::Good } else { level }, about, text);
    }

    /// Whether the migration can go on.
    #[must_use]
    pub(crate) fn is_go(&self) -> bool {
        self.count(Level::Stop) == 0
    }

    fn count(&self, level: Level) -> usize {
        self.findings.iter().filter(|finding| finding.level == level).count()
    }

    fn verdict(&self) -> &'static str {
        if self.is_go() { "go" } else { "not now" }
    }

    /// The report as JSON.
    #[must_use]
    pub(crate) fn to_json(&self) -> Value {
        let finding = |found: &Finding| json!({ "level": found.level.json_word(), "about": found.about, "text": found.text });
        let findings: Vec<Value> = self.findings.iter().map(finding).collect();
        json!({ "verdict": self.verdict(), "findings": findings, "next": self.next, "back": self.back })
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Finding { level, about, text } in &self.findings {
            writeln!(f, "{:<5} {about}: {text}", level.word())?;
        }
        self.next.iter().try_for_each(|line| writeln!(f, "next  {line}"))?;
        self.back.iter().try_for_each(|line| writeln!(f, "back  {line}"))?;
        match (self.count(Level::Stop), self.count(Level::Caution)) {
            (0, 0) => writeln!(f, "go"),
            (0, cautions) => writeln!(f, "go, warnings: {cautions}"),
            (stops, _) => writeln!(f, "not now: blocking problems: {stops}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_verdict_is_the_last_line() {
        let mut report = Report::default();
        report.add(Level::Fact, "zk1:2181", "is there");
        report.expect(true, Level::Stop, "leader", "there is one");
        assert_eq!(report.to_string(), "fact  zk1:2181: is there\nok    leader: there is one\ngo\n");
        report.expect(false, Level::Caution, "version", "is old");
        assert!(report.is_go() && report.to_string().ends_with("warn  version: is old\ngo, warnings: 1\n"));
        report.expect(false, Level::Stop, "leader", "there are two");
        report.back.push("start Java".to_owned());
        assert!(!report.is_go());
        assert!(report.to_string().ends_with("stop  leader: there are two\nback  start Java\nnot now: blocking problems: 1\n"));
        assert_eq!(report.to_json()["verdict"], "not now");
        assert_eq!(report.to_json()["findings"][3]["level"], "stop");
    }

    #[test]
    fn server_text_cannot_inject_lines() {
        let mut report = Report::default();
        report.add(Level::Fact, "a\u{1b}[2J", "b\nok    leader: mine");
        assert_eq!(report.to_string().lines().count(), 2);
        assert!(!report.to_string().contains('\u{1b}'));
    }
}
