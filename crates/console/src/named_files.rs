//! Opens the files that settings name, such as keys and password files, with the permissions of the user who named them.
//!
//! Root's options may name a root-only key even while the command acts as the server's user. Conversely, a configuration that another user
//! wrote must not make root read a secret and send it as a password.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock, PoisonError};

use crate::identity::{self, User, as_caller, as_user};
use crate::{bounded, guarded, trust};

/// The user other than root who controls the command's settings.
static AUTHOR: OnceLock<User> = OnceLock::new();
/// The configuration file, if only root could write it when the command chose its identity.
static ROOTS_CONFIG: OnceLock<PathBuf> = OnceLock::new();
/// Root's arguments, variables and files.
static ROOTS_TEXT: Mutex<String> = Mutex::new(String::new());
/// The settings that came from pipes. Root reads them once to choose its identity, and again for the command.
static PIPED: Mutex<Vec<(PathBuf, Vec<u8>)>> = Mutex::new(Vec::new());

/// Records who else controls the settings. If nobody does, `config` must remain root's.
pub fn set_author(author: Option<User>, config: Option<&Path>) {
    match (author, config) {
        (Some(author), _) => _ = AUTHOR.set(author),
        (None, Some(config)) => _ = ROOTS_CONFIG.set(config.to_owned()),
        (None, None) => {}
    }
}

/// Records that root chose the paths in `text`.
pub fn trust_paths_in(text: &str) {
    if AUTHOR.get().is_some() {
        let mut known = ROOTS_TEXT.lock().unwrap_or_else(PoisonError::into_inner);
        let lines = format!("\n{text}\n");
        if !known.contains(&lines) {
            known.push_str(&lines);
        }
    }
}

/// The other user who may have chosen `path`.
fn author_of(path: &Path) -> Option<User> {
    let author = *AUTHOR.get()?;
    let text = ROOTS_TEXT.lock().unwrap_or_else(PoisonError::into_inner);
    let is_separator = |c: char| c.is_whitespace() || "=:;,@\"'".contains(c);
    let is_word = |(at, name): (usize, &str)| text[..at].ends_with(is_separator) && text[at + name.len()..].starts_with(is_separator);
    (!text.match_indices(&*path.to_string_lossy()).any(is_word)).then_some(author)
}

/// Runs `work` on a path from the settings: as the caller if only the caller controls them, and otherwise with the current identity.
pub fn as_author<T>(work: impl FnOnce() -> T) -> T {
    if AUTHOR.get().is_some() { work() } else { as_caller(work) }
}

/// [`std::fs::metadata`] for a file that will be passed to [`open`].
pub fn metadata(path: impl AsRef<Path>) -> io::Result<std::fs::Metadata> {
    as_caller(|| std::fs::metadata(path))
}

/// Opens a file for reading.
///
/// # Errors
/// When the user who named the file cannot read it.
pub fn open(path: impl AsRef<Path>) -> io::Result<File> {
    open_for(path.as_ref(), author_of(path.as_ref()))
}

/// Like [`open`], for a file whose content is sent to a server as it is. Root must have given `path` to one of the options or variables
/// in `settings`, because a file that root has named for another purpose may hold another secret.
///
/// # Errors
/// As for [`open`].
pub fn open_to_send(path: &Path, settings: &[&str]) -> io::Result<File> {
    let text = ROOTS_TEXT.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let is_given = |name: &&str| ['=', '\n'].iter().any(|separator| text.contains(&format!("{name}{separator}{}\n", path.display())));
    open_for(path, AUTHOR.get().copied().filter(|_| !settings.iter().any(is_given)))
}

fn open_for(path: &Path, author: Option<User>) -> io::Result<File> {
    let by_caller = || as_caller(|| guarded::open(path));
    let Some(author) = author else { return by_caller() };
    // A process can always read its own entries in /proc, which include root's environment and open files.
    let by_author = as_user(Some(author), || File::open(path.canonicalize()?)).and_then(|file| {
        let is_proc = rustix::fs::fstatfs(&file)?.f_type == rustix::fs::PROC_SUPER_MAGIC;
        if is_proc { Err(io::ErrorKind::PermissionDenied.into()) } else { Ok(file) }
    });
    by_author.or_else(|error| {
        // The user's own file may be below a root-only directory.
        let is_own = |found: io::Result<std::fs::Metadata>| found.is_ok_and(|found| found.is_file() && found.uid() == author.uid);
        let own = is_own(metadata(path)).then(by_caller).and_then(Result::ok).filter(|file| is_own(file.metadata()));
        own.ok_or_else(|| io::Error::new(error.kind(), format!("{error} for user {}, who controls the configuration", author.uid)))
    })
}

/// Opens a file that may be read again later, and so cannot be a pipe.
///
/// # Errors
/// As for [`open`], and when it is not a regular file.
pub fn open_regular(path: &Path) -> io::Result<File> {
    // Check the file type first, because opening a FIFO would block.
    if !metadata(path)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    open(path)
}

/// Reads a file that [`open_regular`] accepts.
///
/// # Errors
/// As for [`open_regular`] and [`bounded::read`].
pub fn read_regular(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    bounded::read(open_regular(path)?, bytes_max)
}

/// Reads a file or pipe that may name further files. If root named and wrote it, root has named those too.
///
/// # Errors
/// As for [`open`] and [`bounded::read`], and when another user has replaced root's configuration file.
pub fn read_settings(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let piped = || PIPED.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((_, bytes)) = piped().iter().find(|(pipe, _)| pipe == path) {
        return Ok(bytes.clone());
    }
    let file = open(path)?;
    let is_roots = || file.metadata().is_ok_and(|found| trust::untrusted_writer(&found).is_none());
    if ROOTS_CONFIG.get().is_some_and(|config| config == path) && !is_roots() {
        return Err(io::Error::other("another user replaced the file while the command ran"));
    }
    let bytes = bounded::read(&file, bytes_max)?;
    if AUTHOR.get().is_some() && author_of(path).is_none() && is_roots() && as_caller(|| guarded::metadata(path)).is_ok() {
        trust_paths_in(&String::from_utf8_lossy(&bytes));
    }
    if identity::is_protected() && !file.metadata()?.is_file() {
        piped().push((path.to_owned(), bytes.clone()));
    }
    Ok(bytes)
}
