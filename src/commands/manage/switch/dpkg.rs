//! Manages dpkg diversions, so that a ZooKeeper package upgrade updates the saved original script instead of overwriting Paddock's.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};

/// Whether a package installed the file. Always false without dpkg, and for paths outside `/usr` and `/opt`.
pub(crate) fn owns(path: &Path) -> bool {
    let is_pattern = path.as_os_str().as_bytes().iter().any(|byte| b"*?[\\".contains(byte));
    let is_candidate = !is_pattern && (path.starts_with("/usr") || path.starts_with("/opt"));
    is_candidate && run("dpkg-query", &["--search".as_ref(), path.as_ref()]).is_ok_and(|output| output.status.success())
}

/// Whether dpkg installs the file `path` at `place`. Without a diversion, that place is `path` itself.
pub(crate) fn writes(path: &Path, place: &Path) -> io::Result<bool> {
    Ok(divert(&["--truename".as_ref(), path.as_ref()])?.strip_suffix(b"\n") == Some(place.as_os_str().as_bytes()))
}

/// Adds or removes the diversion of `path` to `kept`, and moves no file. `action` is the option of `dpkg-divert`.
pub(crate) fn change(action: &str, path: &Path, kept: &Path) -> io::Result<()> {
    // Before version 1.19.1, dpkg-divert has no --no-rename option, but does not rename by default.
    let has_option = String::from_utf8_lossy(&divert(&["--help".as_ref()])?).contains("--no-rename");
    let words = ["--no-rename".as_ref(), "--local".as_ref(), "--divert".as_ref(), kept.as_ref(), action.as_ref(), path.as_ref()];
    divert(&words[usize::from(!has_option)..]).map(drop)
}

fn divert(arguments: &[&OsStr]) -> io::Result<Vec<u8>> {
    let output = run("dpkg-divert", arguments).map_err(|error| io::Error::other(format!("dpkg-divert: {error}")))?;
    if output.status.success() {
        Ok(output.stdout)
    } else {
        Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned()))
    }
}

fn run(program: &str, arguments: &[&OsStr]) -> io::Result<Output> {
    Command::new(program).args(arguments).stdin(Stdio::null()).output()
}
