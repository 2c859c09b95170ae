//! Applies `zookeeper-env.sh`, `java.env` and Debian's `environment` when a command is run without a wrapper script.
//!
//! The process executes a shell, which sources the files and then executes the same command. This preserves the process id, lets `ulimit`
//! and `umask` take effect, and gives configuration checks the same settings as a real startup.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf, absolute};
use std::process::{Command, ExitCode};

use crate::console;
use crate::console::bounded::{self, SETTINGS_BYTES_MAX};

const NAMES: [&str; 3] = [DEBIANS, "zookeeper-env.sh", "java.env"];
const DEBIANS: &str = "environment";
/// The environment variable that marks the files as already read.
const IS_READ: &str = "PADDOCK_ENV_READ";
/// The shells to try, with their options. Without --norc, bash would read ~/.bashrc when run by sshd.
pub(super) const SHELLS: [(&str, &[&str]); 2] = [("bash", &["--norc", "-c"]), ("/bin/sh", &["-c"])];
/// Sources the files, and then runs the command. Their output goes to standard error, and the working directory is restored.
const SCRIPT: &str = concat!(
    "paddock_start=$PWD\n{\n",
    include_str!("../../../bin/zkEnv.sh"),
    "} >&2\n[ \"$PWD\" = \"$paddock_start\" ] || cd \"$paddock_start\" || exit\nPADDOCK_ENV_READ=true exec \"$0\" \"$@\"\n"
);

/// Returns the names of the files that `zkEnv.sh` reads in `dir`. Debian's `environment` is recognized by its `ZOOMAIN` line, which
/// unrelated files such as `/etc/environment` lack.
pub(super) fn names_in(dir: &Path) -> Vec<&'static str> {
    let sets_main =
        |text: Vec<u8>| String::from_utf8_lossy(&text).lines().any(|line| line.trim_start_matches("export ").starts_with("ZOOMAIN="));
    let counts = |name: &str, text: Vec<u8>| if name == DEBIANS { sets_main(text) } else { !super::switch::is_only_hook(&text) };
    let is_read = |name: &&str| dir.join(name).is_file() && read(&dir.join(name)).map_or(true, |text| counts(name, text));
    NAMES.into_iter().filter(is_read).collect()
}

fn read(file: &Path) -> io::Result<Vec<u8>> {
    bounded::read(File::open(file)?, SETTINGS_BYTES_MAX)
}

/// Fails if a file in `dir` is too large for the shell, which loads a file whole. The shell itself reports a file that it cannot read.
pub(super) fn check_sizes(dir: &Path) -> io::Result<()> {
    let mut errors = names_in(dir).into_iter().filter_map(|name| read(&dir.join(name)).err());
    errors.find(|error| error.kind() == ErrorKind::FileTooLarge).map_or(Ok(()), Err)
}

/// A server's environment files that this process has not applied yet.
pub struct EnvFiles {
    config: PathBuf,
    dir: PathBuf,
    /// Whether `ZOOCFGDIR` names the directory.
    is_named: bool,
}

impl EnvFiles {
    /// The files in `ZOOCFGDIR`, or else those beside `config`. `None` if there is none, or if a script has read them.
    #[must_use]
    pub fn find(config: &Path) -> Option<Self> {
        let config = absolute(config).ok().filter(|_| std::env::var_os(IS_READ).is_none())?;
        let has_files = |dir: &PathBuf| !names_in(dir).is_empty();
        let named = std::env::var_os("ZOOCFGDIR").and_then(|dir| absolute(dir).ok()).filter(has_files);
        let is_named = named.is_some();
        let dir = named.or_else(|| config.parent().map(Path::to_owned).filter(has_files))?;
        Some(Self { config, dir, is_named })
    }

    /// Sources the files in a shell, which then re-executes this command. Returns only if that fails.
    pub fn exec(&self) -> ExitCode {
        let error = self.check_owners().and_then(|()| check_sizes(&self.dir)).err().unwrap_or_else(|| self.exec_shell());
        let names = names_in(&self.dir).join(" and ");
        console::fail(format_args!("cannot read {names} in {}: {error}", self.dir.display()), super::INVALID_INVOCATION)
    }

    /// Rejects files with an untrusted owner. Anyone could put a file next to `/tmp/zoo.cfg`, and it would run with this user's privileges.
    fn check_owners(&self) -> io::Result<()> {
        let owner = |path: &Path| path.symlink_metadata().ok().map(|metadata| metadata.uid());
        let trusted = [Some(0), Some(rustix::process::geteuid().as_raw()), owner(&self.config), owner(&self.dir)];
        for name in names_in(&self.dir).into_iter().filter(|_| !self.is_named) {
            if let Some(user) = owner(&self.dir.join(name)).filter(|user| !trusted.contains(&Some(*user))) {
                let text =
                    format!("{name} belongs to user {user}, who does not own zoo.cfg; if you trust it, set ZOOCFGDIR to its directory");
                return Err(io::Error::other(text));
            }
        }
        Ok(())
    }

    fn exec_shell(&self) -> io::Error {
        let program = match std::env::current_exe() {
            Ok(program) => program,
            Err(error) => return error,
        };
        for (shell, options) in SHELLS {
            let mut command = Command::new(shell);
            command.args(options).arg(SCRIPT).arg(&program).args(std::env::args_os().skip(1));
            command.env("PADDOCK", &program).env("ZOOBINDIR", program.parent().unwrap_or(&program));
            command.envs((!console::identity::is_protected()).then_some((console::trust::VARIABLE, "true")));
            let error = command.env("ZOOCFGDIR", &self.dir).env("ZOOCFG", &self.config).exec();
            if error.kind() != ErrorKind::NotFound {
                return error;
            }
        }
        io::Error::other("there is no shell: install bash, or set the variables in the environment and remove the files")
    }
}
