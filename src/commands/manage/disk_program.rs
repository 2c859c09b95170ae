//! Switches to the package's second binary, which is built with the `disk-store` feature.
//!
//! Loading RocksDB adds 10 MB of resident memory and 7 ms of startup time. `bin/paddock` is therefore built without it, and executes
//! `lib/paddock/paddock` for commands that may open a disk store. If that binary cannot be loaded, as with RHEL 7's old C++ library, the
//! first binary runs the command and rejects only the disk store.

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use crate::console;

/// The path of the binary that includes the disk store.
pub struct DiskProgram(PathBuf);

impl DiskProgram {
    /// Returns `None` if that binary is not installed, or if the running binary already includes the disk store.
    #[must_use]
    pub fn find() -> Option<Self> {
        let own = std::env::current_exe().ok().filter(|_| !paddock_engine::IS_AVAILABLE)?;
        let prefix = own.parent().filter(|dir| dir.ends_with("bin"))?.parent()?;
        prefix.join("lib/paddock/paddock").canonicalize().ok().filter(|path| *path != own).map(Self)
    }

    /// Tests whether the binary starts, because [`Self::exec`] allows no fallback. If it does not, records the cause for later error
    /// messages about the disk store.
    #[must_use]
    pub fn loads(&self) -> bool {
        // A failure to spawn, for example because of a process limit, does not mean that the libraries are unusable.
        let Some(failed) = Command::new(&self.0).arg("--version").output().ok().filter(|output| !output.status.success()) else {
            return true;
        };
        let said = String::from_utf8_lossy(&failed.stderr);
        let cause = said.lines().next().map_or_else(|| format!("{} failed with {}", self.0.display(), failed.status), str::to_owned);
        paddock_engine::set_load_failure(cause);
        false
    }

    /// Replaces this process with the binary, passing the same arguments. Returns only if that fails.
    pub fn exec(&self) -> ExitCode {
        let mut arguments = std::env::args_os();
        let error = Command::new(&self.0).arg0(arguments.next().unwrap_or_default()).args(arguments).exec();
        console::fail(format_args!("cannot run {}: {error}; install the package again", self.0.display()), ExitCode::FAILURE)
    }
}
