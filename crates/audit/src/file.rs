//! File of the audit log, rotated by size.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// The file is not world-readable, because setAcl lines contain password hashes.
const MODE: u32 = 0o640;

/// Where lines go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    /// `None` is standard output.
    pub path: Option<PathBuf>,
    /// Size at which a regular file is rotated; `None` is never.
    pub bytes_max: Option<u64>,
    /// Rotated files that are kept: `PATH.1` is the newest.
    pub backups: u32,
}

/// An open [`Destination`].
#[derive(Debug)]
pub struct LogFile {
    destination: Destination,
    file: File,
    /// The file ends inside a line, after a crash or on a full disk.
    is_torn: bool,
}

impl LogFile {
    /// Opens the file for appending, and creates it and its directory if needed.
    ///
    /// # Errors
    /// When that fails. The message names the file.
    pub fn open(destination: Destination) -> io::Result<Self> {
        let file = match &destination.path {
            Some(path) => open_path(path).map_err(|error| io::Error::new(error.kind(), format!("{path:?}: {error}")))?,
            None => io::stdout().as_fd().try_clone_to_owned()?.into(),
        };
        let mut last = [0];
        let is_torn = file.metadata()?.len().checked_sub(1).is_some_and(|at| file.read_exact_at(&mut last, at).is_ok() && last != *b"\n");
        Ok(Self { destination, file, is_torn })
    }

    /// Writes `lines`, and advances the slice past each line that was written completely.
    pub(crate) fn write(&mut self, lines: &mut &[u8]) -> io::Result<()> {
        while !lines.is_empty() {
            let bytes = self.rotate_if_full(lines)?;
            if self.is_torn {
                self.file.write_all(b"\n")?;
                self.is_torn = false;
            }
            let (written, result) = write_counted(&mut self.file, &lines[..bytes]);
            let whole = whole_lines(&lines[..written]);
            *lines = &lines[whole..];
            self.is_torn = written > whole && !self.take_back((written - whole) as u64);
            result?;
        }
        Ok(())
    }

    /// Makes the lines durable.
    pub(crate) fn sync(&self) -> io::Result<()> {
        if self.file.metadata()?.is_file() { self.file.sync_data() } else { Ok(()) }
    }

    /// Truncates a partial line from the end of the file, and returns whether that worked. Standard output is never truncated, because it
    /// may have other writers.
    fn take_back(&self, bytes: u64) -> bool {
        self.destination.path.is_some() && self.file.metadata().and_then(|own| self.file.set_len(own.len().saturating_sub(bytes))).is_ok()
    }

    /// Reopens the file if another program has moved it, and rotates it if it is full. Returns how many bytes of `lines` to write now.
    fn rotate_if_full(&mut self, lines: &[u8]) -> io::Result<usize> {
        let Some(path) = self.destination.path.clone() else { return Ok(lines.len()) };
        let own = self.file.metadata()?;
        if !fs::metadata(&path).is_ok_and(|named| (named.dev(), named.ino()) == (own.dev(), own.ino())) {
            *self = Self::open(self.destination.clone())?;
        }
        // A link such as /dev/stdout must not be renamed.
        let named = fs::symlink_metadata(&path)?;
        let Some(bytes_max) = self.destination.bytes_max.filter(|_| named.is_file()) else { return Ok(lines.len()) };
        let fitting = whole_lines(&lines[..bytes_max.saturating_sub(named.len()).min(lines.len() as u64) as usize]);
        if fitting > 0 {
            return Ok(fitting);
        }
        if named.len() > 0 {
            self.sync()?;
            rotate(&path, self.destination.backups)?;
            *self = Self::open(self.destination.clone())?;
        }
        Ok(lines.iter().position(|&byte| byte == b'\n').map_or(lines.len(), |end| end + 1))
    }
}

fn open_path(path: &Path) -> io::Result<File> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    // Also open for reading, so that opening a named pipe does not block until it has a reader.
    File::options().read(true).append(true).create(true).mode(MODE).open(path)
}

/// Shifts the backups only up to the first unused number, so that a repeatedly failing rotation deletes at most one backup.
fn rotate(path: &Path, backups: u32) -> io::Result<()> {
    let name = |number: u32| if number == 0 { path.to_owned() } else { path.with_added_extension(number.to_string()) };
    let free = (1..backups).find(|&number| !name(number).exists()).unwrap_or(backups);
    (0..free).rev().try_for_each(|number| fs::rename(name(number), name(number + 1)))
}

/// The length of `bytes` up to and including the last newline.
fn whole_lines(bytes: &[u8]) -> usize {
    bytes.iter().rposition(|&byte| byte == b'\n').map_or(0, |end| end + 1)
}

/// As `write_all`, with the number of bytes written before an error.
fn write_counted(file: &mut File, bytes: &[u8]) -> (usize, io::Result<()>) {
    let mut written = 0;
    while written < bytes.len() {
        match file.write(&bytes[written..]) {
            Ok(0) => return (written, Err(io::ErrorKind::WriteZero.into())),
            Ok(more) => written += more,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return (written, Err(error)),
        }
    }
    (written, Ok(()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_stay_intact_across_crashes_rotations_and_renames() {
        let dir = tempfile::tempdir().expect("a folder");
        let (path, read) = (dir.path().join("a.log"), |name: &str| fs::read_to_string(dir.path().join(name)).unwrap_or_default());
        fs::write(&path, "to").expect("writable");
        let mut file = LogFile::open(Destination { path: Some(path.clone()), bytes_max: Some(8), backups: 2 }).expect("writable");
        let mut write = |lines: &str| file.write(&mut lines.as_bytes()).expect("writable");
        write("one\n");
        assert_eq!(read("a.log"), "to\none\n");
        write("two\nsix\nlonger than a file\nten\n");
        assert_eq!(["a.log.3", "a.log.2", "a.log.1", "a.log"].map(read), ["", "two\nsix\n", "longer than a file\n", "ten\n"]);
        fs::rename(&path, dir.path().join("moved")).expect("movable");
        write("new\n");
        assert_eq!(["moved", "a.log"].map(read), ["ten\n", "new\n"]);
    }
}
