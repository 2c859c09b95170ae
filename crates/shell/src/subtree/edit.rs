//! `edit`: the data of a znode in the user's editor. A change that another client made meanwhile is never overwritten, and the user's text
//! is never lost.

use std::env;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Command as Process;
use std::sync::atomic::Ordering;

use paddock_client::session::SessionError;
use paddock_proto::error_code::ErrorCode;
use paddock_proto::records::data::Stat;
use serde_json::json;
use tempfile::NamedTempFile;

use super::place::RemoteSubtree;
use crate::command::{Command, CommandClass, Kind, required};
use crate::context::Context;
use crate::failure::{At, Failure};
use crate::interrupt;
use crate::options::Call;
use crate::output::Output;
use crate::terminal::mode::lend;

/// Attempts to write the data, each on a new session.
const ATTEMPTS: usize = 3;

pub(super) const EDIT: Command = Command {
    name: "edit",
    class: CommandClass::Ordinary,
    help: "Change the data of a znode in $VISUAL or $EDITOR, unless another client changes it meanwhile",
    flags: &[],
    arguments: &[required("path", Kind::RemotePath)],
    run,
};

fn run(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    // Close the session before starting the editor, which may stay open for longer than the session timeout.
    let mut place = RemoteSubtree::open(context, call, 0)?;
    let (old, stat) = place.session.get(&place.path, false).at(&place.name)?;
    drop(place.session.close());
    let old = old.unwrap_or_default();
    let file = write_file(&place.path, &old).map_err(|error| Failure::Message(format!("cannot write a temporary file: {error}")))?;
    let edited = interrupt::postponed(|| run_editor(&file));
    // Ignore any Ctrl-C that was pressed in the editor.
    context.interrupted.store(false, Ordering::Relaxed);
    let new = without_added_line_end(&old, fs::read(&file).map_err(|error| Failure::Message(format!("{}: {error}", file.display())))?);
    if new == old {
        let _ = fs::remove_file(&file);
        edited?;
        output.note(format!("{}: not changed", place.name));
        return output.json(|| json!({ "path": place.name, "version": stat.version, "changed": false }));
    }
    let written = edited.and_then(|()| write(context, call, &new, &stat));
    match written {
        Ok(version) => {
            let _ = fs::remove_file(&file);
            output.note(format!("{}: written as version {version}", place.name));
            output.json(|| json!({ "path": place.name, "version": version, "changed": true }))
        }
        Err(failure) => Err(Failure::Message(format!("{failure}\nNothing was written. Your text is in {}", file.display()))),
    }
}

/// Writes the data to a file that only this user can read and that stays when the process ends.
fn write_file(path: &str, data: &[u8]) -> io::Result<PathBuf> {
    // Keep the file extension, which editors use to select syntax highlighting.
    let name = path.rsplit('/').next().unwrap_or_default();
    let end = Path::new(name).extension().and_then(|end| end.to_str()).filter(|end| end.chars().all(|c| c.is_ascii_alphanumeric()));
    let suffix = end.map_or_else(String::new, |end| format!(".{end}"));
    let mut file: NamedTempFile = tempfile::Builder::new().prefix("paddock-edit-").suffix(&suffix).tempfile()?;
    file.write_all(data)?;
    Ok(file.keep()?.1)
}

/// Runs the editor until the user ends it.
fn run_editor(file: &Path) -> Result<(), Failure> {
    let editor = ["VISUAL", "EDITOR"].iter().find_map(|name| env::var(name).ok().filter(|value| !value.trim().is_empty()));
    let editor = editor.unwrap_or_else(|| "vi".to_owned());
    // The variable may have arguments, as in `code --wait`.
    let status = lend(|| Process::new("sh").arg("-c").arg(format!("{editor} \"$1\"")).arg("sh").arg(file).status());
    match status {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(Failure::Message(format!("the editor {editor:?} ended with {status}"))),
        Err(error) => Err(Failure::Message(format!("cannot start the editor {editor:?}: {error}"))),
    }
}

/// Removes the final newline that editors add, unless the original data also ended with one.
fn without_added_line_end(old: &[u8], mut new: Vec<u8>) -> Vec<u8> {
    if !old.ends_with(b"\n") && new.ends_with(b"\n") {
        new.pop();
    }
    new
}

/// Writes the data if the znode has not changed since it was opened. Returns the new version.
fn write(context: &Context, call: &Call, data: &[u8], opened: &Stat) -> Result<i32, Failure> {
    let mut attempt = 1;
    loop {
        let mut place = RemoteSubtree::open(context, call, 0)?;
        let (current, stat) = place.session.get(&place.path, false).at(&place.name)?;
        // The version does not reveal this, because it restarts at 0.
        if stat.czxid != opened.czxid {
            return Err(Failure::Message(format!("{}: another client has deleted and recreated it since you opened it", place.name)));
        }
        if stat.mzxid != opened.mzxid {
            // An earlier attempt succeeded, but its reply was lost.
            if attempt > 1 && stat.version == opened.version.wrapping_add(1) && current.as_deref() == Some(data) {
                return Ok(stat.version);
            }
            return Err(changed(&place.name, opened, stat.version));
        }
        match place.session.set(&place.path, Some(data), opened.version) {
            Ok(stat) => {
                drop(place.session.close());
                return Ok(stat.version);
            }
            Err(SessionError::Refused { code: ErrorCode::BAD_VERSION, .. }) => {
                return Err(changed(&place.name, opened, opened.version.wrapping_add(1)));
            }
            Err(SessionError::ConnectionLost { .. }) if attempt < ATTEMPTS => attempt += 1,
            Err(error) => return Err(error).at(&place.name),
        }
    }
}

fn changed(name: &str, opened: &Stat, version: i32) -> Failure {
    Failure::Message(format!(
        "{name}: another client has changed it since you opened version {}; it has version {version} now",
        opened.version
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newline_added_by_the_editor_is_removed() {
        for (old, new, expected) in [("a", "b\n", "b"), ("a", "b\n\n", "b\n"), ("a\n", "b\n", "b\n"), ("a\n", "b", "b"), ("", "\n", "")] {
            assert_eq!(without_added_line_end(old.as_bytes(), new.as_bytes().to_vec()), expected.as_bytes(), "{old:?} {new:?}");
        }
    }

    #[test]
    fn the_temporary_file_keeps_the_extension_of_the_znode_name() {
        for (path, end) in [("/app/config.json", Some("json")), ("/app/a.b c", None), ("/", None)] {
            let file = write_file(path, b"data").expect("is written");
            assert_eq!((file.extension().and_then(|end| end.to_str()), fs::read(&file).expect("is there")), (end, b"data".to_vec()));
            fs::remove_file(file).expect("is removed");
        }
    }
}
