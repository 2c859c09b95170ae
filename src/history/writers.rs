//! Records which client is behind each writing session. A txn contains only a session id, so each server logs a connection's address and
//! identities at its first write. The records use the audit log's JSON format, in rotated files in `dataDir`.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use serde::Deserialize;

use super::records::{Author, ReportRecord, TxnEntry, WriterLine, Writers, to_json};
use crate::console::guarded;
use crate::storage::inventory;

/// The name of the current file. Rotated files have the suffixes `.1`, `.2` and so on.
pub(crate) const FILE_NAME: &str = inventory::WRITERS;
/// The number of rotated files to keep.
pub(crate) const BACKUPS: u32 = 3;
/// The maximum number of sessions in one query.
const SESSIONS_MAX: usize = 100;
/// The maximum size of one server's response, which must fit in a frame between members.
const ANSWER_BYTES_MAX: usize = 48 << 10;
/// The read limit for one line. Valid lines are shorter.
const LINE_BYTES_MAX: u64 = 1 << 20;
/// The tolerated clock skew. A line may appear to be later than its txn, because different servers set the two timestamps.
const SKEW_MS: i64 = 2_000;

/// Returns the lines that a data directory holds for `sessions`, oldest first.
///
/// # Errors
/// Fails if a file exists but cannot be read.
pub(crate) fn find(data_dir: &Path, sessions: &[String]) -> io::Result<Vec<WriterLine>> {
    let wanted: BTreeSet<_> = sessions.iter().take(SESSIONS_MAX).map(String::as_str).collect();
    let path = |number| if number == 0 { data_dir.join(FILE_NAME) } else { data_dir.join(format!("{FILE_NAME}.{number}")) };
    // Open the newest file first, so that a concurrent rotation can cause a file to be read twice, but not to be skipped.
    let files: Vec<(PathBuf, _)> = (0..=BACKUPS).map(|number| (path(number), guarded::open(path(number)))).collect();
    let mut found = Vec::new();
    for (path, file) in files.into_iter().rev() {
        match file.and_then(|file| find_in(file, &wanted, &mut found)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(io::Error::other(format!("{}: {error}", path.display()))),
            _ => {}
        }
    }
    Ok(found)
}

/// A line as it is stored, with numbers and times as strings.
#[derive(Deserialize)]
struct StoredLine {
    session: String,
    time: String,
    xid: String,
    #[serde(flatten)]
    who: Author,
}

fn find_in(file: File, wanted: &BTreeSet<&str>, found: &mut Vec<WriterLine>) -> io::Result<()> {
    let mut file = BufReader::new(file);
    let mut bytes = Vec::new();
    while file.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut bytes)? > 0 {
        // The session is the second value of a line.
        let session = bytes.split(|byte| *byte == b'"').nth(7).and_then(|session| str::from_utf8(session).ok());
        if session.is_some_and(|session| wanted.contains(session))
            && let Ok(StoredLine { session, time, xid, who }) = serde_json::from_slice(&bytes)
        {
            found.push(WriterLine { session, time: crate::times::parse(&time), xid: xid.parse().ok(), who });
        }
        bytes.clear();
    }
    Ok(())
}

/// Drops lines until the rest fit in one response. The newest line of each session has priority over all older lines.
pub(crate) fn bounded(lines: Vec<WriterLine>) -> Vec<WriterLine> {
    let mut seen = BTreeSet::new();
    let (newest, older): (Vec<_>, Vec<_>) = lines.into_iter().rev().partition(|line| seen.insert(line.session.clone()));
    let mut kept = Vec::new();
    let mut bytes = 0;
    for line in newest.into_iter().chain(older) {
        let length = to_json(&line).to_string().len() + 20;
        if bytes + length <= ANSWER_BYTES_MAX {
            bytes += length;
            kept.push(line);
        }
    }
    kept
}

impl ReportRecord {
    /// Returns the sessions in the report, up to the limit for one query.
    pub(crate) fn sessions(&self) -> Vec<String> {
        let mut seen = BTreeSet::new();
        let all = self.deletions.iter().rev().map(|entry| &entry.session).chain(self.changes.iter().rev().map(|entry| &entry.session));
        all.filter(|session| *session != "0x0" && seen.insert(*session)).take(SESSIONS_MAX).cloned().collect()
    }

    /// Fills in the author of each entry. The notes are added only if an author remains unknown.
    pub(crate) fn add_writers(&mut self, Writers { lines, notes, .. }: Writers) {
        if name_authors(&mut self.deletions, &lines) + name_authors(&mut self.changes, &lines) > 0 {
            self.notes.extend(notes);
        }
    }
}

/// Returns the number of entries whose client stays unknown.
fn name_authors<T>(entries: &mut [TxnEntry<T>], lines: &[WriterLine]) -> usize {
    for entry in &mut *entries {
        // A session can have several lines, because a client can reconnect or authenticate between two writes. Prefer the latest line
        // before the txn, and otherwise the earliest line after it.
        let rank = |line: &&WriterLine| {
            let line_ms = line.time.unwrap_or(i64::MAX);
            let is_before = line.xid <= Some(entry.xid) && line_ms <= entry.time.saturating_add(SKEW_MS);
            (is_before, if is_before { line_ms } else { -line_ms }, line.xid)
        };
        entry.who = lines.iter().filter(|line| line.session == entry.session).max_by_key(rank).map(|line| line.who.clone());
    }
    entries.iter().filter(|entry| entry.who.is_none() && entry.session != "0x0").count()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn line(session: &str, second: u32, xid: i32, user: &str) -> String {
        format!(
            "{{\"time\":\"1970-01-01T00:00:{second:02}.000Z\",\"session\":\"{session}\",\"address\":\"a:1\",\"xid\":\"{xid}\",\"identities\":[\"{user}\"]}}\n"
        )
    }

    #[test]
    fn a_change_is_attributed_to_the_connection_and_identity_that_made_it() {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(dir.path().join("paddock.writers.2"), line("0x1", 1, 1, "first") + &line("0x2", 1, 1, "other")).expect("writable");
        let newest = [line("0x1", 1, 5, "login"), "{\"torn\n".to_owned(), line("0x1", 30, 1, "moved")].concat();
        std::fs::write(dir.path().join(FILE_NAME), newest).expect("writable");
        let change = |session, time_ms: i64, xid: i32| json!({"session": session, "time": time_ms, "xid": xid});
        let changes = [change("0x1", 1_000, 4), change("0x1", 1_000, 5), change("0x1", 29_500, 1), change("0x3", 0, 1)];
        let mut report = ReportRecord::deserialize(json!({"changes": changes, "deletions": [], "notes": []})).expect("a report");
        let lines = bounded(find(dir.path(), &report.sessions()).expect("readable"));
        assert_eq!(lines.len(), 3);
        report.add_writers(Writers { lines, notes: vec!["member 2 is down".to_owned()], error: None });
        let report = to_json(&report);
        let names: Vec<_> = (0..4).map(|index| report["changes"][index]["who"]["identities"][0].as_str()).collect();
        assert_eq!(names, [Some("first"), Some("login"), Some("moved"), None]);
        assert_eq!(report["notes"], json!(["member 2 is down"]));
    }

    #[test]
    fn a_session_with_many_records_does_not_displace_other_sessions() {
        let lines = [json!({"session": "0x1"})].into_iter().chain((0..10_000).map(|xid| json!({"session": "0x2", "xid": xid})));
        let kept = to_json(&bounded(lines.map(|line| serde_json::from_value(line).expect("a line")).collect()));
        assert!(kept.to_string().len() <= ANSWER_BYTES_MAX);
        assert_eq!((&kept[0]["xid"], &kept[1]["session"]), (&json!(9_999), &json!("0x1")));
    }
}
