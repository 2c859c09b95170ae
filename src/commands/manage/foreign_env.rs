//! `paddock --env-files FILE`: runs another user's environment files as that user, on behalf of a `bin/zkEnv.sh` that runs as root.
//!
//! The command prints shell commands that set the resulting variables, or nothing if only root controls the files. The files get neither
//! root's credentials nor its terminal, and cannot set variables such as `PATH` or `LD_PRELOAD`, which would run code as root.
//! If that restriction changes a setting, the command fails: it must not continue with other settings than its server has.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::{env, thread};

use rustix::fs::Mode;

use super::env_files::{SHELLS, check_sizes, names_in};
use super::foreign_settings::{self, CLIENT_FLAGS, EnvVariables, StoreVariable, is_client_setting, is_server_setting, withheld_in};
use crate::console::identity::{self, User};
use crate::console::{self, guarded, trust};

/// `UID:GID` of the user whose files have set variables.
const USER_VARIABLE: &str = "PADDOCK_ENV_USER";
/// The values that the settings variables had before that user's files ran.
const ROOTS_VARIABLE: &str = "PADDOCK_ENV_BEFORE";
/// The object store variables that root has refused. `crates/objects` reports them.
const IGNORED_VARIABLE: &str = "PADDOCK_ENV_IGNORED";
/// Set by a script that needs only the PID file.
const STOPS_VARIABLE: &str = "PADDOCK_ENV_STOPS";
const FAULT_VARIABLE: &str = "PADDOCK_ENV_FAULT";
/// How the shell reaches a configuration directory below a root-only directory.
const WORKING_DIR: &str = "/proc/self/cwd";
const OUTPUT_BYTES_MAX: u64 = 1 << 20;
const SCRIPT: &str = concat!(
    "{\n",
    include_str!("../../../bin/zkEnv.sh"),
    "} >&2\nexport ZOOCFG ZOOPIDFILE UMASK=\"$(umask)\"\ncommand -p cat /proc/self/environ\n"
);

/// The user whose environment files have set variables of this process.
pub(super) fn author() -> Option<User> {
    let text = env::var(USER_VARIABLE).ok()?;
    let (uid, gid) = text.split_once(':')?;
    Some(User::new(uid.parse().ok()?, gid.parse().ok()?))
}

/// The settings variables that root itself has set, as lines of `NAME=VALUE`.
pub(super) fn roots_values() -> String {
    env::var(ROOTS_VARIABLE).unwrap_or_else(|_| {
        let settings = crate::config::environment().into_iter().filter(|(name, _)| is_server_setting(name) || is_client_setting(name));
        settings.map(|(name, value)| format!("{name}={value}\n")).collect()
    })
}

/// Runs the command. `file` is the file that the script is about to source.
pub fn print_foreign_env(file: &Path) -> ExitCode {
    identity::protect_root();
    match assignments(file) {
        Ok(text) => console::finish(text, ExitCode::SUCCESS),
        Err(error) => console::fail(format_args!("cannot read {}: {error}", file.display()), ExitCode::FAILURE),
    }
}

fn assignments(file: &Path) -> io::Result<String> {
    if !identity::is_protected() {
        return Ok(String::new());
    }
    let dir = std::path::absolute(env::var_os("ZOOCFGDIR").unwrap_or_default())?;
    let files = [file.to_owned()].into_iter().chain(names_in(&dir).into_iter().map(|name| dir.join(name)));
    let users = files.map(|file| guarded::controlling_user(&file)).collect::<io::Result<Vec<_>>>()?;
    let Some(user) = users.into_iter().flatten().next() else { return Ok(String::new()) };
    let remedy = format!("Run the command as that user, or set {}=true if you trust that user", trust::VARIABLE);
    let failed = |why: String| io::Error::other(format!("it must run as user {}, who controls it, {why}. {remedy}", user.uid));
    check_sizes(&dir)?;
    let roots: EnvVariables = crate::config::environment().into_iter().collect();
    let inputs = foreign_settings::inputs(&roots);
    let scripts = names_in(&dir).into_iter().filter_map(|name| guarded::read_to_string(dir.join(name)).ok());
    if let Some(name) = foreign_settings::withheld_in_condition(&scripts.collect::<Vec<_>>().join("\n"), &inputs) {
        console::message(format_args!(
            "paddock: warning: the environment files in {} run as user {}, and cannot compare root's variable {name}. {remedy}",
            dir.display(),
            user.uid
        ));
    }
    let (results, messages) = source_as(user, &dir, &inputs).map_err(|error| failed(format!("which failed: {error}")))?;
    let mut variables = accepted(&results, &roots);
    if let Some(why) = shortfall(&variables, &messages) {
        return Err(failed(why));
    }
    variables.values_mut().for_each(|value| *value = foreign_settings::without_placeholders(value));
    variables.insert(ROOTS_VARIABLE.to_owned(), roots_values());
    let umask = results.get("UMASK").and_then(|text| u32::from_str_radix(text, 8).ok()).unwrap_or(0);
    let umask = (umask & 0o077) | rustix::process::umask(Mode::empty()).bits();
    let quoted = |value: &str| format!("'{}'", value.replace('\'', r"'\''"));
    let mut text = format!("export {USER_VARIABLE}={}:{}\numask {umask:03o}\n", user.uid, user.gid);
    text.extend(variables.iter().map(|(name, value)| format!("export {name}={}\n", quoted(value))));
    if let Some(config) = results.get("ZOOCFG") {
        if let Some(name) = withheld_in(config) {
            return Err(failed(format!("and so cannot see root's variable {name}")));
        }
        text += &match in_dir(Path::new(config), &dir) {
            Some(own) => format!("export ZOOCFG={}\n", quoted(&own.to_string_lossy())),
            // Only the script knows whether it needs this variable.
            None => format!("paddock_wanted={}\n", quoted(&console::characters::replaced(config, false))),
        };
    }
    Ok(text)
}

/// The variables that root takes from the `results` of the files.
fn accepted(results: &EnvVariables, roots: &EnvVariables) -> EnvVariables {
    let mut variables = EnvVariables::new();
    let mut ignored = Vec::new();
    for (name, value) in results.iter().filter(|(name, _)| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')) {
        let own = roots.get(name);
        let is_setting = name == FAULT_VARIABLE || is_server_setting(name) || (is_client_setting(name) && own.is_none());
        match foreign_settings::store_variable(name, value, roots) {
            _ if name == CLIENT_FLAGS => _ = variables.insert(name.clone(), format!("{value} {}", own.map_or("", String::as_str))),
            StoreVariable::Unused if !is_setting => {}
            // Commands that use no object store must still work.
            StoreVariable::Taken if withheld_in(value).is_some() => ignored.push(name.as_str()),
            StoreVariable::Refused => ignored.push(name.as_str()),
            StoreVariable::Unused | StoreVariable::Taken => _ = variables.insert(name.clone(), value.clone()),
        }
    }
    variables.extend((!ignored.is_empty()).then(|| (IGNORED_VARIABLE.to_owned(), ignored.join(" "))));
    variables
}

/// The reason why `variables` may differ from what the files yield for a server. `messages` is the output of the files.
fn shortfall(variables: &EnvVariables, messages: &str) -> Option<String> {
    let only_stops = env::var_os(STOPS_VARIABLE).is_some();
    let mut needed = variables.iter().filter(|(name, _)| !only_stops || *name == "ZOOPIDFILE");
    let of_fault = (!only_stops && variables.get(FAULT_VARIABLE).is_some_and(|fault| !fault.is_empty())).then_some(messages);
    match needed.find_map(|(name, value)| foreign_settings::withheld_in_setting(name, value)).or(of_fault.and_then(withheld_in)) {
        Some(name) => Some(format!("and so cannot see root's variable {}", console::characters::replaced(name, false))),
        None => of_fault.filter(|text| text.contains("Permission denied")).map(|_| "but that user lacks a permission".to_owned()),
    }
}

/// Respells `config` if it is a configuration file in `directory`. Root must not act on another server because the files name that server.
fn in_dir(config: &Path, directory: &Path) -> Option<PathBuf> {
    let inode = |dir: &Path| dir.metadata().ok().map(|found| (found.dev(), found.ino()));
    let is_config = config.extension().is_some_and(|extension| extension == "cfg" || extension == "properties");
    (is_config && inode(config.parent()?)? == inode(directory)?).then(|| Some(directory.join(config.file_name()?)))?
}

/// Returns the exported variables and the output of a shell that has sourced the files in `directory`.
fn source_as(user: User, directory: &Path, inputs: &EnvVariables) -> io::Result<(EnvVariables, String)> {
    identity::detach()?;
    let reaches = |dir: &Path| identity::as_user(Some(user), || dir.join(".").metadata()).is_ok();
    let mut visible = directory.to_owned();
    if !reaches(directory) {
        rustix::process::fchdir(guarded::open(directory)?)?;
        visible = PathBuf::from(WORKING_DIR);
    } else if !env::current_dir().is_ok_and(|dir| reaches(&dir)) {
        env::set_current_dir("/")?;
    }
    // With pipes, a background process that the files start would block this command.
    let new_file = || tempfile::tempfile().or_else(|_| tempfile::tempfile_in("/dev/shm"));
    let outputs = [new_file()?, new_file()?];
    let run = || user.assume_permanently().and_then(|()| run_shell(&visible, inputs, &outputs));
    let finished = thread::scope(|scope| thread::Builder::new().spawn_scoped(scope, run)?.join().expect("the thread does not panic"));
    let [variables, messages] = outputs.map(|mut file| {
        let mut bytes = Vec::new();
        file.rewind().and_then(|()| file.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes))?;
        io::Result::Ok(String::from_utf8_lossy(&bytes).replace(WORKING_DIR, &directory.to_string_lossy()))
    });
    let messages = messages?;
    console::characters::replaced(&messages, true).lines().for_each(console::message);
    finished?;
    let variables = variables?;
    if !variables.contains("PADDOCK_ENV_READ=true") {
        return Err(ErrorKind::PermissionDenied.into());
    }
    let pairs = variables.split('\0').filter_map(|pair| pair.split_once('='));
    Ok((pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(), messages))
}

fn run_shell(dir: &Path, inputs: &EnvVariables, [variables, messages]: &[File; 2]) -> io::Result<()> {
    for (shell, options) in SHELLS {
        let mut command = Command::new(shell);
        command.args(options).args([SCRIPT, "/dev/null"]).env_clear().envs(inputs);
        command.env("ZOOCFGDIR", dir).env(trust::VARIABLE, "true");
        match command.stdin(Stdio::null()).stdout(variables.try_clone()?).stderr(messages.try_clone()?).status() {
            // A root-only directory in PATH turns "not found" into "permission denied".
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {}
            Ok(status) if !status.success() => return Err(io::Error::other(format!("the shell ended with {status}"))),
            finished => return finished.map(drop),
        }
    }
    Err(io::Error::other("there is no shell"))
}
