//! Installs a rendered file. This module writes a temporary file, runs the operator's `check` command, renames the file into place, and
//! runs the operator's `reload` command. The application must never see a partial file, or one that `check` rejected.

use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use paddock_console::guarded;
use paddock_console::new_file::NewFile;

use crate::system::process::{self, Output, Program};

/// A template's output file, with the commands that validate and reload it.
#[derive(Clone)]
pub(crate) struct Target {
    pub path: PathBuf,
    /// The file's permissions. `None` keeps those of the existing file, or uses `new_mode`.
    pub mode: Option<u32>,
    /// The permissions of a file that does not exist. `None` means 0644.
    pub new_mode: Option<u32>,
    pub check: Option<Program>,
    pub reload: Option<Program>,
    /// The time limit for each of `check` and `reload`.
    pub timeout: Duration,
}

/// The step at which updating a rendered file failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RenderError {
    #[error("{0}")]
    Data(String),
    #[error("check {0}")]
    Check(String),
    #[error("reload {0}")]
    Reload(String),
    #[error("cannot write the file: {0}; its directory must exist and be writable")]
    Write(#[from] io::Error),
}

/// Parses permissions in octal.
pub(crate) fn parse_mode(text: &str) -> Result<u32, String> {
    u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o777).ok_or_else(|| format!("{text:?} is not a mode, such as \"0640\""))
}

/// Returns a path for a temporary file next to `path`. The name starts with a dot, so that patterns such as `conf.d/*` skip it.
fn beside(path: &Path, suffix: &str) -> PathBuf {
    path.with_file_name(format!(".{}.paddock-{suffix}", path.file_name().unwrap_or_default().display()))
}

impl Target {
    /// Returns the file's permissions, if it exists.
    pub(crate) fn current_mode(&self) -> Option<u32> {
        guarded::target_of(&self.path).and_then(|path| guarded::metadata(&path)).ok().map(|file| file.mode() & 0o777)
    }

    /// Writes `content` to the file, or removes the file for `None`. Returns whether the file changed or a pending reload ran.
    pub(crate) fn install(&self, content: Option<&[u8]>, cancelled: &dyn Fn() -> bool) -> Result<bool, RenderError> {
        let (path, is_same) = self.replace(content, cancelled)?;
        let marker = beside(&path, "reload");
        if self.reload.is_none() || (is_same && !marker.exists()) {
            return Ok(!is_same);
        }
        Self::run(self.reload.as_ref(), &path, |command| process::run(command, self.timeout, cancelled)).map_err(RenderError::Reload)?;
        let _ = guarded::remove_file(&marker);
        Ok(true)
    }

    /// Like [`Self::install`], but leaves the reload pending. Returns the path without symbolic links, and whether the file is unchanged.
    pub(crate) fn replace(&self, content: Option<&[u8]>, cancelled: &dyn Fn() -> bool) -> Result<(PathBuf, bool), RenderError> {
        let path = match guarded::target_of(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.path.clone(),
            found => found?,
        };
        let old = guarded::metadata(&path).ok();
        if old.as_ref().is_some_and(|old| !old.is_file()) {
            return Err(io::Error::other("it is not a regular file").into());
        }
        let is_same = match (content, &old) {
            (Some(new), Some(old)) => {
                old.len() == new.len() as u64 && self.mode.is_none_or(|mode| mode == old.mode() & 0o777) && guarded::read(&path)? == new
            }
            (new, old) => new.is_none() && old.is_none(),
        };
        // The marker file exists from before the rename until `reload` succeeds, so that a restarted agent repeats a missed reload.
        let marker = beside(&path, "reload");
        let mark = || match self.reload.as_ref().map(|_| guarded::create_new(&marker, 0o666)) {
            Some(Err(error)) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            _ => Ok(()),
        };
        match content {
            _ if is_same => {}
            None => mark().and_then(|()| guarded::remove_file(&path))?,
            Some(content) => {
                let mut new = NewFile::at(beside(&path, &format!("{:08x}", fastrand::u32(..))), 0o600)?;
                new.set_access(self.mode.or(old.as_ref().map(MetadataExt::mode)).or(self.new_mode).unwrap_or(0o644), old.as_ref())?;
                new.write_all(content)?;
                Self::run(self.check.as_ref(), new.path(), |command| process::run_check(command, self.timeout, cancelled))
                    .map_err(RenderError::Check)?;
                mark().and_then(|()| new.replace(&path))?;
            }
        }
        Ok((path, is_same))
    }

    fn run(hook: Option<&Program>, file: &Path, runner: impl Fn(&mut Command) -> Result<Output, String>) -> Result<(), String> {
        let Some(Program(words)) = hook else { return Ok(()) };
        let program = Program(words.iter().map(|word| if word == "{}" { file.display().to_string() } else { word.clone() }).collect());
        let result = runner(program.command().env("PADDOCK_FILE", file)).and_then(Output::success);
        // Hide the random temporary file name, so that a repeated failure has the same text and is logged only once.
        result.map(drop).map_err(|why| why.replace(&*file.to_string_lossy(), "$PADDOCK_FILE"))
    }
}
