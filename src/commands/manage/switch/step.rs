//! One atomic file change of `paddock switch`. If the process is killed, the file has either its old or its new content.

use std::ffi::OsString;
use std::fmt::{self, Display};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::{dpkg, exists};
use crate::console::guarded;
use crate::console::new_file::NewFile;

#[derive(Debug)]
pub(crate) enum FileStep {
    /// Saves the file as a hard link, so that restoring it also restores its owner, timestamps and attributes.
    Keep(PathBuf),
    Divert(PathBuf),
    /// Replaces or creates the file; `what` describes the new content.
    Write {
        path: PathBuf,
        text: Vec<u8>,
        what: String,
    },
    Restore(PathBuf),
    Undivert(PathBuf),
    Remove(PathBuf),
}

/// The path of the saved original. The file is hidden, because systemd would treat a saved init script as another service.
pub(crate) fn kept(path: &Path) -> PathBuf {
    beside(path, "before-paddock")
}

/// The temporary path of a new file while it is being written.
pub(crate) fn unfinished(path: &Path) -> PathBuf {
    beside(path, "paddock-new")
}

fn beside(path: &Path, ending: &str) -> PathBuf {
    let parts = [".".as_ref(), path.file_name().unwrap_or_default(), ".".as_ref(), ending.as_ref()];
    path.with_file_name(parts.into_iter().collect::<OsString>())
}

impl FileStep {
    pub(crate) fn take(&self) -> io::Result<()> {
        let path = match self {
            Self::Divert(path) => return dpkg::change("--add", path, &kept(path)),
            Self::Undivert(path) => return dpkg::change("--remove", path, &kept(path)),
            Self::Keep(path) => remove(&kept(path)).and_then(|()| guarded::hard_link(path, kept(path))).map(|()| path),
            Self::Write { path, text, .. } => return write(path, text),
            // A rename does nothing if both paths are hard links to the same file, so remove the saved path explicitly.
            Self::Restore(path) => guarded::rename(kept(path), path).and_then(|()| remove(&kept(path))).map(|()| path),
            Self::Remove(path) => remove(path).map(|()| path),
        }?;
        let dir = path.parent().unwrap_or(path);
        guarded::open(dir)?.sync_all()?;
        if matches!(self, Self::Remove(_)) && dir.ends_with("zookeeper.service.d") && dir.read_dir()?.next().is_none() {
            guarded::remove_dir(dir)?;
        }
        Ok(())
    }
}

impl Display for FileStep {
    fn fmt(&self, out: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Keep(path) => write!(out, "keep {} as {}", path.display(), kept(path).file_name().unwrap_or_default().display()),
            Self::Divert(path) => write!(out, "divert {} in dpkg to the kept file", path.display()),
            Self::Write { path, what, .. } => write!(out, "write {}: {what}", path.display()),
            Self::Restore(path) => write!(out, "restore {}", path.display()),
            Self::Undivert(path) => write!(out, "end the diversion of {}", path.display()),
            Self::Remove(path) => write!(out, "remove {}", path.display()),
        }
    }
}

fn remove(path: &Path) -> io::Result<()> {
    if exists(path) { guarded::remove_file(path) } else { Ok(()) }
}

/// The new file gets the owner and mode of the old one, because `java.env` may contain passwords.
fn write(path: &Path, text: &[u8]) -> io::Result<()> {
    let old = guarded::open(path).or_else(|_| guarded::open(kept(path))).and_then(|file| file.metadata()).ok();
    guarded::create_dir_all(path.parent().unwrap_or(path))?;
    let mut file = NewFile::at(unfinished(path), 0o600)?;
    file.write_all(text)?;
    file.set_access(old.as_ref().map_or(0o644, MetadataExt::mode), old.as_ref())?;
    file.replace(path)
}
