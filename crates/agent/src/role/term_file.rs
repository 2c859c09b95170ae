//! Saves this host's record of a service's latest master in the file `ROLE.term`, so that the host can detect a restored ensemble even
//! after a reboot.
//!
//! The file has preallocated space for two copies of the data, so that writes work on a full disk. Writes go to one copy until it is
//! fsynced, and then to the other. A power failure therefore leaves the last fsynced copy intact. Each copy is a line with a checksum, a
//! sequence number and JSON.

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use paddock_console::guarded;

use super::known_term::KnownTerm;
use crate::records::{RECORD_BYTES_MAX, json};

const COPY_BYTES: usize = RECORD_BYTES_MAX + 4096;

pub(super) struct TermFile {
    path: PathBuf,
    file: Option<File>,
    /// Which of the file's two copies of the data is written next: 0 or 1.
    copy: usize,
    sequence: u64,
    /// The value that was last written or loaded.
    saved: KnownTerm,
}

fn parse(copy: &[u8]) -> Option<(u64, KnownTerm)> {
    let (checksum, rest) = str::from_utf8(copy.split(|byte| *byte == b'\n').next()?).ok()?.split_once(' ')?;
    let (sequence, text) = rest.split_once(' ').filter(|_| u32::from_str_radix(checksum, 16) == Ok(crc32fast::hash(rest.as_bytes())))?;
    Some((sequence.parse().ok()?, json::parse(text.as_bytes()).ok()?))
}

impl TermFile {
    /// Opens the file in which this host remembers the role's latest master, and returns the file with its content. A missing file yields
    /// an empty `KnownTerm`.
    pub(crate) fn open(dir: &Path, role: &str) -> (Self, Result<KnownTerm, String>) {
        let mut own = Self { path: dir.join(format!("{role}.term")), file: None, copy: 0, sequence: 0, saved: KnownTerm::default() };
        let read =
            own.read().map_err(|error| format!("cannot read {}: {error}; the agent starts without a saved term", own.path.display()));
        let known = read.map(|()| own.saved.clone());
        (own, known)
    }

    fn read(&mut self) -> io::Result<()> {
        let mut bytes = Vec::new();
        match guarded::open(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            file => file?.take(2 * COPY_BYTES as u64).read_to_end(&mut bytes)?,
        };
        let copies = bytes.chunks(COPY_BYTES).enumerate().filter_map(|(copy, bytes)| Some((copy, parse(bytes)?)));
        match copies.max_by_key(|(_, (sequence, _))| *sequence) {
            Some((copy, newest)) => {
                self.copy = 1 - copy;
                (self.sequence, self.saved) = newest;
                Ok(())
            }
            None if bytes.trim_ascii().is_empty() => Ok(()),
            None => Err(io::Error::other("the file is corrupt")),
        }
    }

    /// Writes `known`, the record of the role's latest master. Skips the fsync if only the replication position and the znode version have
    /// changed.
    pub(crate) fn save(&mut self, known: &KnownTerm) -> Result<(), String> {
        let result = self.write(known);
        if result.is_err() {
            // Remove the outdated file. After a restart, the file would wrongly indicate that this host has not been master since the last
            // save.
            let _ = guarded::remove_file(&self.path);
        }
        result.map_err(|error| {
            format!("cannot write {}: {error}; after a restart this host would not know the newest term", self.path.display())
        })
    }

    fn write(&mut self, known: &KnownTerm) -> io::Result<()> {
        let must_flush = self.file.is_none() || known.differs(&self.saved);
        let file = self.file.take().map_or_else(|| self.create(), Ok)?;
        self.sequence += 1;
        let rest = format!("{} {}", self.sequence, json::value(known));
        if rest.len() > RECORD_BYTES_MAX {
            return Err(io::Error::other("the record is too long"));
        }
        file.write_all_at(format!("{:08x} {rest}\n", crc32fast::hash(rest.as_bytes())).as_bytes(), (self.copy * COPY_BYTES) as u64)?;
        if must_flush {
            file.sync_data()?;
            self.copy = 1 - self.copy;
        }
        self.saved = known.clone();
        self.file = Some(file);
        Ok(())
    }

    /// Opens and preallocates the file, and fsyncs anything that a previous process wrote.
    fn create(&self) -> io::Result<File> {
        let dir = self.path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
        guarded::create_dir_all(dir)?;
        let file = guarded::open_with(&self.path, OpenOptions::new().write(true).create(true).truncate(false))?;
        let length = file.metadata()?.len();
        file.write_all_at(&vec![b' '; (2 * COPY_BYTES).saturating_sub(length as usize)], length)?;
        file.sync_all()?;
        guarded::open(dir)?.sync_all()?;
        Ok(file)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::config::role::Role;
    use crate::config::section::Section;
    use crate::golden_tests::golden;
    use crate::records::view::RoleView;
    use crate::session::reader::Versions;

    fn with_token(token: i64) -> KnownTerm {
        let mut known = KnownTerm::default();
        known.token = token;
        known
    }

    #[test]
    fn a_torn_write_leaves_the_last_flushed_copy() {
        let dir = tempfile::tempdir().unwrap();
        let read = || TermFile::open(dir.path(), "db").1.map(|known| known.token);
        let tear = |copy: usize| {
            let file = OpenOptions::new().write(true).open(dir.path().join("db.term")).unwrap();
            file.write_all_at(b"x", (copy * COPY_BYTES + 20) as u64).unwrap();
        };
        assert_eq!(read(), Ok(0));
        for token in 1..=3 {
            TermFile::open(dir.path(), "db").0.save(&with_token(token)).unwrap();
            assert_eq!(read(), Ok(token));
        }
        let mut file = TermFile::open(dir.path(), "db").0;
        for _ in 0..3 {
            file.save(&with_token(4)).unwrap();
        }
        tear(file.copy);
        assert_eq!(read(), Ok(4));
        tear(1 - file.copy);
        assert!(read().unwrap_err().contains("db.term: the file is corrupt"));
    }

    #[test]
    fn a_failure_to_create_the_directory_is_reported_and_retried() {
        let dir = tempfile::tempdir().unwrap();
        let below = dir.path().join("state");
        std::fs::write(&below, "").unwrap();
        let mut file = TermFile::open(&below, "db").0;
        assert!(file.save(&with_token(1)).unwrap_err().contains("state/db.term"));
        std::fs::remove_file(&below).unwrap();
        file.save(&with_token(1)).unwrap();
        assert_eq!(TermFile::open(&below, "db").1, Ok(with_token(1)));
    }

    #[test]
    fn an_oversized_record_is_refused_and_the_outdated_file_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        let mut file = TermFile::open(dir.path(), "db").0;
        file.save(&with_token(1)).unwrap();
        let mut term = crate::records::Term { host: "a".to_owned(), timeout: Duration::from_secs(6), ..Default::default() };
        // The term itself is just within the limit. Each entry takes 13 bytes.
        term.in_step = (0..(RECORD_BYTES_MAX - json::bytes(&term).len()) / 13).map(|host| (format!("h{host:07}"), 0)).collect();
        let mut known = json::value(&with_token(2));
        known["term"] = json::value(&term);
        assert!(file.save(&serde_json::from_value(known).unwrap()).unwrap_err().contains("too long"));
        assert!(!dir.path().join("db.term").exists());
    }

    #[test]
    fn the_file_keeps_its_bytes() {
        let section = Section::parse(Path::new("f"), "[hooks]\ndemote = 'true'").unwrap();
        let role = Role::parse("db", &section, "/paddock", Duration::from_secs(6)).unwrap();
        let view = RoleView { term: json::parse(golden("term/first").as_bytes()).ok(), token: Some(14), ..RoleView::default() };
        let mut held = KnownTerm::default();
        held.learn(&role, &view, Versions { term: Some(3), ..Versions::default() }, true);
        held.is_passed_over = true;
        for (name, known) in [("role.term/empty", KnownTerm::default()), ("role.term/held", held)] {
            let dir = tempfile::tempdir().unwrap();
            TermFile::open(dir.path(), "db").0.save(&known).unwrap();
            let text = std::fs::read_to_string(dir.path().join("db.term")).unwrap();
            assert_eq!(text.trim_end_matches(' '), format!("{}\n", golden(name)));
            assert_eq!(text.len(), 139_264);
            assert_eq!(TermFile::open(dir.path(), "db").1, Ok(known));
        }
    }
}
