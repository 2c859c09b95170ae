//! The two files in `dataDir` from which `paddock status` reads the findings without a quorum or a client port. Every user may read
//! `paddock.findings`, so it must never contain a private text. `paddock.findings-private` has all texts.
//!
//! A file has one finding per line, and is padded with spaces to a fixed size. The server keeps it open and overwrites it in place, so
//! an update needs no free file descriptor, and no free disk space unless the file system is copy-on-write.

use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use parking_lot::Mutex;

use super::{Code, Finding};
use crate::console::characters::json_escaped;
use crate::time_limit;

pub(crate) const NAME: &str = "paddock.findings";
pub(crate) const PRIVATE_NAME: &str = "paddock.findings-private";
/// Replaces a private text in the public file.
const WITHHELD: &str = "the details can name znodes or clients. To see them, run this command as the server's user, or read the server log";
const BYTES: usize = 32 << 10;
/// An exiting server waits only this long for the file, because the disk may be the reason for the exit.
const EXIT_WAIT: Duration = Duration::from_secs(1);

static WRITERS: Mutex<Vec<Writer>> = Mutex::new(Vec::new());

struct Writer {
    path: PathBuf,
    is_private: bool,
    file: Option<File>,
    written: Vec<Finding>,
}

impl Writer {
    /// The private file comes first, so that it has the text of every withheld finding.
    fn both(data_dir: &Path) -> [Self; 2] {
        [(PRIVATE_NAME, true), (NAME, false)].map(|(name, is_private)| Self {
            path: data_dir.join(name),
            is_private,
            file: None,
            written: Vec::new(),
        })
    }

    fn line(&self, finding: &Finding) -> String {
        if finding.code.is_private() && !self.is_private {
            format!("{}\n", Finding::new(finding.code, WITHHELD))
        } else {
            format!("{finding}\n")
        }
    }

    fn write(&mut self, findings: &[Finding]) -> io::Result<()> {
        let mut bytes = Vec::with_capacity(BYTES);
        for line in findings.iter().map(|finding| self.line(finding)) {
            if bytes.len() + line.len() <= BYTES {
                bytes.extend(line.bytes());
            }
        }
        bytes.resize(BYTES, b' ');
        let file = match self.file.take().filter(|_| self.path.exists()) {
            Some(file) => file,
            None => {
                // The previous run's file may belong to another user.
                let _ = fs::remove_file(&self.path);
                File::options().write(true).create_new(true).mode(if self.is_private { 0o660 } else { 0o666 }).open(&self.path)?
            }
        };
        self.file.insert(file).write_all_at(&bytes, 0)?;
        self.written = findings.to_vec();
        Ok(())
    }
}

/// Replaces the previous run's files with empty ones. The caller must hold the data directory's lock.
pub(crate) fn create(data_dir: &Path) {
    let mut writers = Writer::both(data_dir);
    for writer in &mut writers {
        if let Err(error) = writer.write(&[]) {
            tracing::warn!("cannot write {}: {error}. Findings appear in this log, but not in `paddock status`", writer.path.display());
        }
    }
    *WRITERS.lock() = writers.into();
}

/// Writes the current findings if they have changed. This call can block for as long as the file system does.
pub(crate) fn update() {
    let findings = super::current();
    for writer in WRITERS.lock().iter_mut().filter(|writer| writer.written != findings) {
        // The findings are in the log too, and the next call tries again.
        let _ = writer.write(&findings);
    }
}

/// Records why the server exits, and ends all updates.
pub(crate) fn record_exit(error: &dyn Display) {
    let findings = [Finding::new(Code::NotRunning, &format!("the server is not running. It last exited with this error: {error}"))];
    time_limit::run(EXIT_WAIT, move || WRITERS.lock().drain(..).for_each(|mut writer| _ = writer.write(&findings)));
}

/// Returns the findings, with the private texts if the caller may read them. ZooKeeper writes no file, so a missing file has no findings.
pub(crate) fn read(data_dir: &Path) -> io::Result<Vec<String>> {
    let public = read_lines(&data_dir.join(NAME))?;
    // Otherwise the private file adds nothing, and may be left from before a downgrade.
    if !public.iter().any(|line| line.starts_with(WITHHELD)) {
        return Ok(public);
    }
    Ok(read_lines(&data_dir.join(PRIVATE_NAME)).ok().filter(|lines| !lines.is_empty()).unwrap_or(public))
}

fn read_lines(path: &Path) -> io::Result<Vec<String>> {
    let mut bytes = Vec::new();
    match paddock_console::guarded::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        file => file?.take(BYTES as u64).read_to_end(&mut bytes)?,
    };
    Ok(String::from_utf8_lossy(&bytes).lines().filter(|line| line.ends_with(']')).map(|line| json_escaped(line, false)).collect())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn only_the_private_file_names_znodes_and_clients() {
        let dir = tempfile::tempdir().expect("a directory");
        let codes = [Code::NotRunning, Code::SnapshotFailed, Code::ClientAuth, Code::SequenceExhaustion, Code::QuotaExceeded];
        let mut findings = Vec::from(codes.map(|code| Finding::new(code, "/secret/child")));
        findings.push(Finding::new(Code::NoQuorum, "server 2 is missing"));
        Writer::both(dir.path()).iter_mut().for_each(|writer| writer.write(&findings).expect("written"));
        assert_eq!(read(dir.path()).expect("read"), Vec::from_iter(findings.iter().map(Finding::to_string)));
        let private = dir.path().join(PRIVATE_NAME);
        assert_eq!(private.metadata().expect("it exists").mode() & 0o007, 0);
        fs::remove_file(private).expect("removed");
        let public = read(dir.path()).expect("read");
        assert!(findings.iter().zip(&public).all(|(finding, line)| finding.code.marks(line) && !line.contains("secret")), "{public:?}");
        assert_eq!(public[codes.len()], "server 2 is missing [no-quorum]");
    }

    #[test]
    fn the_file_keeps_its_size_and_is_recreated_after_a_deletion() {
        let dir = tempfile::tempdir().expect("a directory");
        let [_, mut writer] = Writer::both(dir.path());
        let long = Finding::new(Code::NoQuorum, &"x".repeat(1000));
        for (written, expected) in [(100, 32), (1, 1), (0, 0)] {
            writer.write(&vec![long.clone(); written]).expect("written");
            assert_eq!(read(dir.path()).expect("read"), vec![long.to_string(); expected]);
            assert_eq!(fs::metadata(&writer.path).expect("exists").len(), BYTES as u64);
        }
        fs::remove_file(&writer.path).expect("removed");
        writer.write(&[long]).expect("written");
        assert_eq!(read(dir.path()).expect("read").len(), 1);
    }
}
