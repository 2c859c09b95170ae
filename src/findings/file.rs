//! The file `paddock.findings` in `dataDir`, from which `paddock status` reads the findings without a quorum or a client port.
//!
//! The file has one finding per line, and is padded with spaces to a fixed size. The server keeps it open and overwrites it in place, so
//! an update needs no free file descriptor, and no free disk space unless the file system is copy-on-write.

use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use parking_lot::Mutex;

use super::{Code, Finding};
use crate::console::characters::json_escaped;
use crate::time_limit;

pub(crate) const NAME: &str = "paddock.findings";
const BYTES: usize = 32 << 10;
/// An exiting server waits only this long for the file, because the disk may be the reason for the exit.
const EXIT_WAIT: Duration = Duration::from_secs(1);

static WRITER: Mutex<Option<Writer>> = Mutex::new(None);

struct Writer {
    path: PathBuf,
    file: Option<File>,
    written: Vec<Finding>,
}

impl Writer {
    fn write(&mut self, findings: &[Finding]) -> io::Result<()> {
        let mut bytes = Vec::with_capacity(BYTES);
        for line in findings.iter().map(|finding| format!("{finding}\n")) {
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
                File::create_new(&self.path)?
            }
        };
        self.file.insert(file).write_all_at(&bytes, 0)?;
        self.written = findings.to_vec();
        Ok(())
    }
}

/// Replaces the previous run's file with one that has no findings. The caller must hold the data directory's lock.
pub(crate) fn create(data_dir: &Path) {
    let mut writer = Writer { path: data_dir.join(NAME), file: None, written: Vec::new() };
    if let Err(error) = writer.write(&[]) {
        tracing::warn!("cannot write {}: {error}. Findings appear in this log, but not in `paddock status`", writer.path.display());
    }
    *WRITER.lock() = Some(writer);
}

/// Writes the current findings if they have changed. This call can block for as long as the file system does.
pub(crate) fn update() {
    let findings = super::current();
    if let Some(writer) = WRITER.lock().as_mut().filter(|writer| writer.written != findings) {
        // The findings are in the log too, and the next call tries again.
        let _ = writer.write(&findings);
    }
}

/// Records why the server exits, and ends all updates.
pub(crate) fn record_exit(error: &dyn Display) {
    let finding = Finding::new(Code::NotRunning, &format!("the server is not running. It last exited with this error: {error}"));
    time_limit::run(EXIT_WAIT, move || WRITER.lock().take().map(|mut writer| writer.write(&[finding])));
}

/// Returns the lines of the file. ZooKeeper writes no file, so a missing file has no findings.
pub(crate) fn read(data_dir: &Path) -> io::Result<Vec<String>> {
    let mut bytes = Vec::new();
    match paddock_console::guarded::open(data_dir.join(NAME)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        file => file?.take(BYTES as u64).read_to_end(&mut bytes)?,
    };
    Ok(String::from_utf8_lossy(&bytes).lines().filter(|line| line.ends_with(']')).map(|line| json_escaped(line, false)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_keeps_its_size_and_is_recreated_after_a_deletion() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut writer = Writer { path: dir.path().join(NAME), file: None, written: Vec::new() };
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
