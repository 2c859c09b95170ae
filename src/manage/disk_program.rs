//! The second program of a package, which has the feature `disk-store`.
//!
//! Loading RocksDB's library adds 10 MB to the resident size of a process and 7 ms to its start. So `bin/paddock` is built without it,
//! and replaces itself by `lib/paddock/paddock` for a command that may open a disk store.

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use crate::console;

/// The path of that program.
pub struct DiskProgram(PathBuf);

impl DiskProgram {
    /// `None` if it is not installed, or if this program has the feature itself.
    #[must_use]
    pub fn find() -> Option<Self> {
        let own = std::env::current_exe().ok().filter(|_| !paddock_engine::IS_AVAILABLE)?;
        let prefix = own.parent().filter(|folder| folder.ends_with("bin"))?.parent()?;
        prefix.join("lib/paddock/paddock").canonicalize().ok().filter(|path| *path != own).map(Self)
    }

    /// Runs it in this process, with the same arguments. Returns only if that fails.
    #[must_use]
    pub fn exec(&self) -> ExitCode {
        let mut arguments = std::env::args_os();
        let error = Command::new(&self.0).arg0(arguments.next().unwrap_or_default()).args(arguments).exec();
        console::fail(format_args!("cannot run {}: {error}; install the package again", self.0.display()), ExitCode::FAILURE)
    }
}
