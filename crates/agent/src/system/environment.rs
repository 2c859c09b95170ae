//! Gives a database client the environment that it has under the agent service. An operator's shell has `HOME`, through which the client
//! finds `~/.my.cnf`, but a systemd unit normally does not. A login that works in the shell can therefore fail in the service.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::process::Command;

use procfs::process::Process;

use super::slot::SharedFile;

/// The file in the run directory that holds the agent's process id.
const PID_FILE: &str = "pid";
const LOGIN_VARIABLES: [&str; 6] = ["HOME", "MYSQL_PWD", "MYSQL_HOME", "MARIADB_HOME", "MYSQL_GROUP_SUFFIX", "MYSQL_TEST_LOGIN_FILE"];

/// Records that this process is the running agent.
pub(crate) fn publish(run_dir: &Path) -> Result<(), String> {
    SharedFile::open(&run_dir.join(PID_FILE), 0o600)?.write(&std::process::id())
}

fn of_running_agent(run_dir: &Path) -> Option<HashMap<OsString, OsString>> {
    let process = Process::new(SharedFile::read(&run_dir.join(PID_FILE))?).ok()?;
    // The id may have been reused, and another user's PATH must not choose the program that this user runs.
    let is_same_user = process.uid().ok()? == rustix::process::geteuid().as_raw();
    // `Process::cmdline` fails if any argument, such as the configuration's path, is not UTF-8.
    let is_agent = fs::read(format!("/proc/{}/cmdline", process.pid())).ok()?.split(|byte| *byte == 0).nth(1) == Some(b"agent");
    process.environ().ok().filter(|_| is_same_user && is_agent)
}

/// Sets the variables that affect a login to those of the running agent. Without an agent, removes them, as in the packaged unit.
pub(crate) fn imitate_service(run_dir: &Path, command: &mut Command) {
    for name in LOGIN_VARIABLES {
        command.env_remove(name);
    }
    let variables = of_running_agent(run_dir).unwrap_or_default();
    command.envs(variables.iter().filter(|(name, _)| *name == "PATH" || LOGIN_VARIABLES.iter().any(|login| *name == login)));
}
