//! Keeps another user's configuration from directing a command that root runs. The agent service is exempt, because root has started it
//! with that configuration deliberately.

use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use paddock_console::identity::{self, User};
pub(crate) use paddock_console::trust::author;
use paddock_console::trust::{VARIABLE, is_enforced};
use paddock_console::{bounded, guarded, named_files};

/// Reads a state file that contains commands. Also returns the other user who can write it, as whom those commands must run.
pub(crate) fn read(path: &Path) -> io::Result<(Vec<u8>, Option<User>)> {
    let file = guarded::open(path)?;
    let bytes = bounded::read(&file, bounded::FILE_BYTES_MAX)?;
    Ok((bytes, User::writing(&file.metadata()?).filter(|_| is_enforced())))
}

/// Returns the untrusted author of `config`. From now on, the files that it names are read with that user's permissions. If there is no
/// such author, reading `config` fails once another user has replaced it.
pub(crate) fn restrict_to_author(config: &Path) -> Option<User> {
    let author = author(config);
    if is_enforced() {
        named_files::set_author(author, Some(config));
        named_files::trust_paths_in(&config.to_string_lossy());
    }
    author
}

pub(crate) fn explain(author: User, file: &Path) -> String {
    let who = if author.uid == identity::NOBODY { "another user".to_owned() } else { format!("user {}", author.uid) };
    format!(
        "{who} can change {}, so it cannot make root run programs or read private files. Let only root write the file, run the command \
         as that user, or set {VARIABLE}=true",
        file.display()
    )
}

/// Replaces this process with the same command, run by the author of `file` without root's environment. Returns only after a failure.
pub(crate) fn restart_as(author: User, file: &Path) -> String {
    // That user's programs could type commands into root's terminal.
    if File::open("/dev/tty").is_ok() {
        return explain(author, file);
    }
    let kept = std::env::vars_os().filter(|(name, _)| ["PATH", "LD_LIBRARY_PATH", "PADDOCK_AGENT_CONFIG"].iter().any(|kept| name == kept));
    let mut command = Command::new("/proc/self/exe");
    command.arg0("paddock").args(std::env::args_os().skip(1)).env_clear().envs(kept).stdin(Stdio::null());
    let error = author.assume_permanently().err().unwrap_or_else(|| command.exec());
    format!("cannot run as user {}: {error}; {}", author.uid, explain(author, file))
}
