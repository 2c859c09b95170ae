//! Inspects a database server's process through `/proc` and systemd. This needs no SQL, so the agent can find and kill even a hung server.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use paddock_console::identity::User;
use procfs::process::Process;
use rustix::process::{Pid, Signal, kill_process};

use super::dialect::Dialect;
use crate::system::process;
use crate::system::slot::SharedFile;

const PRINT_DEFAULTS_LIMIT: Duration = Duration::from_millis(500);

/// A running `mariadbd` or `mysqld`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct ServerProcess {
    pid: Pid,
    /// The start time in clock ticks since boot, which detects pid reuse.
    started: u64,
}

impl ServerProcess {
    pub(crate) fn find(pid: i32) -> Option<Self> {
        let stat = Process::new(pid).ok()?.stat().ok()?;
        let is_server = ["mariadbd", "mysqld"].contains(&stat.comm.as_str()) && stat.state != 'Z';
        Pid::from_raw(pid).filter(|_| is_server).map(|pid| Self { pid, started: stat.starttime })
    }

    pub(crate) fn from_pid_file(path: &str) -> Option<Self> {
        Self::find(super::files::last_line(path)?.trim().parse().ok()?)
    }

    pub(crate) fn save(self, file: &Path) -> Result<(), String> {
        SharedFile::open(file, 0o600)?.write(&(self.pid.as_raw_pid(), self.started))
    }

    /// Clears the record. The file stays, because it also shows that an agent has managed the database.
    pub(crate) fn forget(file: &Path) -> Result<(), String> {
        SharedFile::open(file, 0o600)?.write(&())
    }

    /// Returns the database process that is recorded in `file`, if that process is still running.
    pub(crate) fn load(file: &Path) -> Option<Self> {
        let (pid, started): (i32, u64) = SharedFile::read(file)?;
        Self::find(pid).filter(|found| found.started == started)
    }

    /// Whether `file` records a database process that has since exited.
    pub(crate) fn has_ended(file: &Path) -> bool {
        SharedFile::read::<(i32, u64)>(file).is_some() && Self::load(file).is_none()
    }

    pub(crate) fn kill(self) -> rustix::io::Result<()> {
        kill_process(self.pid, Signal::KILL)
    }

    /// The process's user, unless it is root.
    pub(crate) fn user(self) -> std::io::Result<Option<User>> {
        let process = fs::metadata(format!("/proc/{}", self.pid.as_raw_pid()))?;
        Ok(User::owning(&process))
    }

    pub(crate) fn is_running(self) -> bool {
        Self::find(self.pid.as_raw_pid()).is_some_and(|found| found.started == self.started)
    }

    /// Returns the server's systemd unit. Units that are not named after a database, such as a login session, are ignored.
    fn unit(self) -> Option<String> {
        let groups = Process::new(self.pid.as_raw_pid()).ok()?.cgroups().ok()?;
        let is_own = |unit: &&str| unit.ends_with(".service") && (unit.starts_with("mariadb") || unit.starts_with("mysql"));
        groups.0.iter().filter_map(|group| group.pathname.rsplit('/').next()).find(is_own).map(String::from)
    }

    /// Returns the units to stop: first any active sockets that would restart the server, as on Debian, and then the service itself.
    pub(crate) fn units(self, limit: Duration) -> Option<Vec<String>> {
        let systemctl = |words: &[&str]| process::run(Command::new("systemctl").args(words).stdin(Stdio::null()), limit, &|| false).ok();
        let unit = self.unit()?;
        let triggers = systemctl(&["show", "--value", "--property=TriggeredBy", &unit])?.success().ok()?;
        let is_active = |trigger: &&str| systemctl(&["is-active", trigger]).is_some_and(|output| output.status.success());
        Some(triggers.split_whitespace().filter(is_active).chain([unit.as_str()]).map(String::from).collect())
    }

    /// Whether `path` is the same file for the server and the agent. This may be false if the server runs in a container.
    pub(crate) fn shares(self, path: &Path) -> bool {
        let identity = |path: &Path| fs::metadata(path).map(|file| (file.dev(), file.ino())).ok();
        let inside = format!("/proc/{}/root{}", self.pid.as_raw_pid(), fs::canonicalize(path).unwrap_or_default().display());
        identity(path).is_some() && identity(path) == identity(Path::new(&inside))
    }

    /// Returns the options that the server would get if it restarted with the current option files, or `None` if they are unknown.
    pub(crate) fn options(self, dialect: &Dialect, cancelled: &dyn Fn() -> bool) -> Option<Options> {
        self.options_within(PRINT_DEFAULTS_LIMIT, dialect, cancelled)
    }

    pub(crate) fn options_within(self, limit: Duration, dialect: &Dialect, cancelled: &dyn Fn() -> bool) -> Option<Options> {
        let words = Process::new(self.pid.as_raw_pid()).ok()?.cmdline().ok()?;
        let mut command = Command::new("my_print_defaults");
        command.args(words.iter().filter(|word| word.starts_with("--defaults-") || *word == "--no-defaults"));
        command.args(if dialect.group == "mariadbd" { &["--mysqld"][..] } else { &["mysqld", "server"] });
        let printed = process::run(command.stdin(Stdio::null()), limit, cancelled).ok()?.success().ok()?;
        // If `usual_option` is missing, `my_print_defaults` did not read the server's own option files, which may be inside a container.
        Some(Options::parse(&format!("{printed}\n{}", words.join("\n")))).filter(|options| options.0.contains(dialect.usual_option))
    }
}

/// A server's options, one on each line.
pub(super) struct Options(String);

impl Options {
    pub(crate) fn parse(text: &str) -> Self {
        Self(text.to_lowercase().replace('_', "-").replace("--loose-", "--"))
    }

    /// Whether the boolean option `name` is enabled. The last occurrence wins, and the default is off.
    pub(crate) fn is_on(&self, name: &str) -> bool {
        let last = self.0.lines().rev().find_map(|option| {
            let (key, value) = option.split_once('=').unwrap_or((option, "1"));
            match key.strip_suffix(name)? {
                "--" | "--enable-" => Some(!["0", "off", "false"].contains(&value)),
                "--skip-" | "--disable-" => Some(false),
                _ => None,
            }
        });
        last == Some(true)
    }
}

#[cfg(test)]
mod tests {
    use super::Options;

    #[test]
    fn the_last_occurrence_of_an_option_wins_in_any_spelling() {
        for options in ["--read-only", "--read-only=0\n--loose_read_only=ON", "--read_only=NO_LOCK_NO_ADMIN"] {
            assert!(Options::parse(options).is_on("read-only"), "{options}");
        }
        for options in ["--innodb-read-only=1", "--read-only\n--read_only=OFF", "--read-only=1\n--skip-read-only", ""] {
            assert!(!Options::parse(options).is_on("read-only"), "{options}");
        }
    }
}
