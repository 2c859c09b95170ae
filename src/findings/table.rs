//! Decides when a reported problem is shown, logged and forgotten.
//!
//! Time is the number of calls to [`FindingTable::tick`], so a pause of the whole process does not turn a brief condition into a finding.

use std::collections::BTreeMap;

use super::Finding;
use super::code::{Code, Rule};

/// An outage becomes a finding after this many seconds. A restart or an election normally takes less.
const OUTAGE_SECONDS: u64 = 10;
/// The interval between warnings, and the period in which events must repeat to become or remain a finding.
const MINUTE: u64 = 60;
const REPEATS: usize = 3;
const SUBJECTS_PER_CODE_MAX: usize = 16;
/// Between two warnings, events of one code are logged at the level INFO, but at most this many in [`DETAIL_SECONDS`].
const DETAILS_MAX: u32 = 20;
const DETAIL_SECONDS: u64 = 10;

/// A line that the caller must log after it has released the table's lock.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum LogLine {
    Warning(Finding),
    Detail(Finding),
    Resolved(Code, String),
}

struct FindingState {
    latest: Finding,
    began: u64,
    /// The times of the last [`REPEATS`] events, oldest first. Empty for a condition.
    recent: Vec<u64>,
    events: u64,
    details: u32,
    warned: Option<u64>,
    is_shown: bool,
    has_ended: bool,
}

impl FindingState {
    fn new(latest: Finding, began: u64) -> Self {
        Self { latest, began, recent: Vec::new(), events: 0, details: 0, warned: None, is_shown: false, has_ended: false }
    }

    fn is_due(&self, now: u64) -> bool {
        match self.latest.code.rule() {
            Rule::Fault => true,
            Rule::Outage => now - self.began >= OUTAGE_SECONDS,
            Rule::Failure | Rule::Symptom => self.recent.len() == REPEATS && now - self.recent[0] <= MINUTE,
        }
    }

    /// Returns a warning unless the last one is less than a minute old.
    fn warn(&mut self, now: u64) -> Option<LogLine> {
        if self.warned.is_some_and(|warned| now - warned < MINUTE) {
            return None;
        }
        self.warned = Some(now);
        Some(LogLine::Warning(self.finding()))
    }

    fn finding(&self) -> Finding {
        let mut finding = self.latest.clone();
        if let Some(last) = self.recent.last().filter(|_| self.events > 1) {
            finding.text += &format!(" (the latest of at least {} such events in {} s)", self.events, last - self.began + 1);
        }
        finding
    }
}

pub(super) struct FindingTable {
    now: u64,
    /// The key is the code and the subject. Events have an empty subject.
    entries: BTreeMap<(Code, String), FindingState>,
}

impl FindingTable {
    pub(super) const fn new() -> Self {
        Self { now: 0, entries: BTreeMap::new() }
    }

    pub(super) fn count(&mut self, finding: Finding) -> Option<LogLine> {
        let rule = finding.code.rule();
        debug_assert!(matches!(rule, Rule::Failure | Rule::Symptom), "{finding} is a condition");
        let entry = self.entries.entry((finding.code, String::new())).or_insert_with(|| FindingState::new(finding.clone(), self.now));
        let is_news = entry.events == 0 || entry.latest != finding;
        entry.latest = finding;
        entry.events += 1;
        entry.has_ended = false;
        if entry.recent.len() == REPEATS {
            entry.recent.remove(0);
        }
        entry.recent.push(self.now);
        if rule == Rule::Failure
            && let Some(warning) = entry.warn(self.now)
        {
            return Some(warning);
        }
        if !is_news || entry.details == DETAILS_MAX {
            return None;
        }
        entry.details += 1;
        Some(LogLine::Detail(entry.latest.clone()))
    }

    pub(super) fn set(&mut self, code: Code, subject: &str, text: Option<&str>) {
        debug_assert!(matches!(code.rule(), Rule::Fault | Rule::Outage), "{} is an event", code.name());
        let key = (code, subject.to_owned());
        let finding = text.map(|text| Finding::new(code, text));
        if let Some(entry) = self.entries.get_mut(&key) {
            entry.has_ended = finding.is_none();
            if let Some(finding) = finding {
                entry.latest = finding;
            }
        } else if let Some(finding) = finding
            && self.entries.keys().filter(|(other, _)| *other == code).count() < SUBJECTS_PER_CODE_MAX
        {
            self.entries.insert(key, FindingState::new(finding, self.now));
        }
    }

    pub(super) fn replace(&mut self, codes: &[Code], current: &[(Code, String, String)]) {
        for entry in self.entries.values_mut().filter(|entry| codes.contains(&entry.latest.code)) {
            entry.has_ended = true;
        }
        for (code, subject, text) in current {
            debug_assert!(codes.contains(code), "{} would never end", code.name());
            self.set(*code, subject, Some(text));
        }
    }

    pub(super) fn tick(&mut self) -> Vec<LogLine> {
        self.now += 1;
        let now = self.now;
        let mut lines = Vec::new();
        self.entries.retain(|(code, subject), entry| {
            if entry.has_ended || entry.recent.last().is_some_and(|last| now - last >= MINUTE) {
                lines.extend(entry.is_shown.then(|| LogLine::Resolved(*code, subject.clone())));
                return false;
            }
            if now.is_multiple_of(DETAIL_SECONDS) {
                entry.details = 0;
            }
            entry.is_shown |= entry.is_due(now);
            if entry.is_shown {
                lines.extend(entry.warn(now));
            }
            true
        });
        lines
    }

    pub(super) fn current(&self) -> Vec<Finding> {
        // The operator who has just reloaded must not see the state from before the reload, which lasts until the next tick.
        let is_shown = |entry: &&FindingState| if entry.latest.code == Code::RestartPending { !entry.has_ended } else { entry.is_shown };
        self.entries.values().filter(is_shown).map(FindingState::finding).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pass(table: &mut FindingTable, seconds: u64) -> Vec<LogLine> {
        (0..seconds).flat_map(|_| table.tick()).collect()
    }

    fn warnings(lines: &[LogLine]) -> usize {
        lines.iter().filter(|line| matches!(line, LogLine::Warning(_))).count()
    }

    #[test]
    fn brief_outages_are_not_findings() {
        let mut table = FindingTable::new();
        for _ in 0..3 {
            table.set(Code::PeerUnreachable, "server 2", Some("refused"));
            assert_eq!(pass(&mut table, 9), []);
            table.replace(&[Code::PeerUnreachable], &[]);
            assert_eq!(pass(&mut table, 1), []);
        }
    }

    #[test]
    fn a_lasting_outage_warns_once_a_minute_until_it_ends() {
        let mut table = FindingTable::new();
        let mut lines = Vec::new();
        for second in 0..180 {
            table.replace(&[Code::PeerUnreachable], &[(Code::PeerUnreachable, "server 2".to_owned(), format!("error {second}"))]);
            lines.extend(table.tick());
        }
        assert_eq!(warnings(&lines), 3);
        assert_eq!(table.current()[0].to_string(), "error 179 [peer-unreachable]");
        table.set(Code::PeerUnreachable, "server 2", None);
        assert_eq!(table.tick(), [LogLine::Resolved(Code::PeerUnreachable, "server 2".to_owned())]);
        assert_eq!(table.current(), []);
    }

    #[test]
    fn three_events_in_a_minute_are_a_finding_until_a_minute_passes_without_one() {
        let mut table = FindingTable::new();
        let expiry = Finding::new(Code::SessionExpired, "expired");
        for _ in 0..5 {
            assert_eq!(pass(&mut table, 40), []);
            assert!(!matches!(table.count(expiry.clone()), Some(LogLine::Warning(_))));
        }
        table.count(expiry);
        assert_eq!(warnings(&pass(&mut table, 59)), 1);
        assert_eq!(table.current()[0].to_string(), "expired (the latest of at least 6 such events in 161 s) [session-expired]");
        table.tick();
        assert_eq!(table.current(), []);
    }

    #[test]
    fn a_burst_of_events_grows_neither_the_table_nor_the_log() {
        let mut table = FindingTable::new();
        let mut lines = Vec::new();
        for number in 0..10_000 {
            lines.extend(table.count(Finding::new(Code::ConnectionLimit, &format!("client {number}"))));
            table.set(Code::MembershipMismatch, &number.to_string(), Some("differs"));
        }
        assert_eq!(table.entries.len(), 1 + SUBJECTS_PER_CODE_MAX);
        assert_eq!((warnings(&lines), lines.len()), (1, 21));
        pass(&mut table, DETAIL_SECONDS);
        assert!(matches!(table.count(Finding::new(Code::ConnectionLimit, "another client")), Some(LogLine::Detail(_))));
    }

    #[test]
    fn text_from_a_client_stays_on_one_short_line() {
        let line = Finding::new(Code::ClientAuth, &"é\nFinding: \x1b[2J\u{202e}".repeat(1000)).to_string();
        assert!(line.len() < 1100 && line.ends_with(" [client-auth]"), "{line}");
        assert!(!line.contains(['\n', '\x1b', '\u{202e}']), "{line}");
    }
}
