//! The shell's history file, `paddock/history` in the user's state directory. Only its owner can read it.
//!
//! Lines with credentials are never saved. Several shells may append concurrently, and the first to find the file too long drops the older
//! half.

use std::env;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use paddock_console as console;
use paddock_console::guarded;

use crate::words;

/// Size from which the file is shortened, in bytes.
const BYTES_MAX: u64 = 1 << 20;
/// Longer lines are not saved, because they probably contain znode data.
const LINE_BYTES_MAX: usize = 4096;

/// The history file. If it cannot be opened, for example in a read-only home directory, the history is not saved.
pub(crate) struct HistoryFile {
    file: Option<File>,
    lines: Vec<String>,
}

impl HistoryFile {
    /// Reads the lines of earlier shells.
    #[must_use]
    pub(crate) fn open() -> Self {
        let Some(path) = path() else { return Self { file: None, lines: Vec::new() } };
        match read(&path) {
            Ok((file, lines)) => Self { file: Some(file), lines },
            Err(error) => {
                console::message(format_args!("paddock: cannot open the command history file {}: {error}", path.display()));
                Self { file: None, lines: Vec::new() }
            }
        }
    }

    /// The lines of earlier shells, oldest first.
    pub(crate) fn lines(&self) -> impl Iterator<Item = &str> {
        self.lines.iter().map(String::as_str)
    }

    /// Adds a line, unless it may hold credentials.
    pub(crate) fn add(&mut self, line: &str) {
        let Some(file) = self.file.as_mut().filter(|_| may_be_kept(line)) else { return };
        // Use a single write, so that lines from concurrent shells do not interleave.
        if file.write_all(format!("{line}\n").as_bytes()).is_err() {
            self.file = None;
        }
    }
}

/// `XDG_STATE_HOME`, or `.local/state` in the home of the user.
fn path() -> Option<PathBuf> {
    let set = |name| env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let state = set("XDG_STATE_HOME").or_else(|| Some(set("HOME")?.join(".local/state")))?;
    Some(state.join("paddock/history"))
}

fn read(path: &Path) -> io::Result<(File, Vec<String>)> {
    let directory = path.parent().unwrap_or(Path::new("."));
    let missing: Vec<_> = directory.ancestors().take_while(|dir| !dir.exists()).collect();
    for dir in missing.into_iter().rev() {
        // Another shell may create it first. Any other failure shows when the file is opened.
        let _ = guarded::create_dir(dir, 0o700);
    }
    let open = |path: &Path| guarded::open_with(path, OpenOptions::new().read(true).append(true).create(true).mode(0o600));
    let mut file = open(path)?;
    if file.metadata()?.permissions().mode() & 0o077 != 0 {
        file.set_permissions(fs::Permissions::from_mode(0o600))?;
    }
    let length = file.metadata()?.len();
    let mut bytes = Vec::new();
    (&mut file).take(length).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let mut lines: Vec<String> = text.lines().filter(|line| may_be_kept(line)).map(str::to_owned).collect();
    if length > BYTES_MAX {
        shorten(&mut lines);
        paddock_console::new_file::write(path, lines.iter().map(|line| format!("{line}\n")).collect::<String>(), 0o600)?;
        file = open(path)?;
    }
    Ok((file, lines))
}

/// Drops the oldest lines until the rest is half as large as the file may be.
fn shorten(lines: &mut Vec<String>) {
    let mut bytes = 0;
    let kept = lines.iter().rev().take_while(|line| {
        bytes += line.len() as u64 + 1;
        bytes <= BYTES_MAX / 2
    });
    let kept = kept.count();
    lines.drain(..lines.len() - kept);
}

/// Whether a line is safe to save. It must not contain credentials, or control characters that could corrupt the file or a terminal.
fn may_be_kept(line: &str) -> bool {
    let is_plain = !line.is_empty() && line.len() <= LINE_BYTES_MAX && !line.starts_with(' ') && !line.contains(char::is_control);
    let words = words::split(line).unwrap_or_else(|_| line.split_whitespace().map(str::to_owned).collect());
    let has_credentials = |word: &String| {
        let word = word.to_ascii_lowercase();
        matches!(word.trim_start_matches('-').split('=').next(), Some("addauth" | "auth"))
            || ["password", "secret"].iter().any(|part| word.contains(part))
    };
    is_plain && !words.iter().any(has_credentials)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_stay_out_of_the_file() {
        for line in
            ["addauth digest alice:secret", "ls --auth digest:a:b /", "ls -auth=digest:a:b /", " ls /", "", "set /a 'x", "get /\u{1b}[m"]
        {
            assert_eq!(may_be_kept(line), line == "set /a 'x", "{line:?}");
        }
        assert!(may_be_kept("get /authors"));
    }

    #[test]
    fn two_shells_append_and_the_next_one_reads_both() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("state/paddock/history");
        let open = || read(&path).map(|(file, lines)| HistoryFile { file: Some(file), lines }).expect("writable");
        let (mut one, mut two) = (open(), open());
        one.add("ls /");
        two.add("get /ü");
        one.add("addauth digest a:b");
        assert_eq!(open().lines().collect::<Vec<_>>(), ["ls /", "get /ü"]);
        assert_eq!(fs::metadata(&path).expect("there").permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn a_long_file_keeps_its_newest_half() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("history");
        let text: String = (0..200_000).map(|number| format!("get /{number}\n")).collect();
        fs::write(&path, text).expect("writable");
        let (_, lines) = read(&path).expect("readable");
        assert_eq!(lines.last().map(String::as_str), Some("get /199999"));
        assert!(fs::metadata(&path).expect("there").len() <= BYTES_MAX / 2);
    }
}
