//! `paddock config` without a file: prints and validates the configuration that the entry point derives for this container.

use std::path::Path;
use std::process::{Command, ExitCode};

use paddock_config::may_be_secret;
use paddock_console as console;
use paddock_console::guarded;

use crate::container::Container;
use crate::plan::{Plan, Request};
use crate::{Stop, files, official, say, user};

/// Prints the configuration of this container. `options` are for the `paddock config` that checks it.
pub fn show(options: &[&str]) -> ExitCode {
    let container = Container::current();
    if container.get("ZOO_CONF_DIR").is_none() {
        return Stop::configuration("name a zoo.cfg: the file argument is optional only inside the container image").report();
    }
    // Report every failure with the exit status for an invalid configuration.
    print_and_check(&container, options).unwrap_or_else(|stop| Stop::configuration(stop.why).report())
}

fn print_and_check(container: &Container, options: &[&str]) -> Result<ExitCode, Stop> {
    let mut plan = Plan::new(container, &Request { is_server: true, ..Request::default() })?;
    let _ = console::print(describe(container, &plan));
    plan.notes(container).iter().for_each(say);
    plan.check(container)?;
    let failed = |error| Stop::system(format!("cannot validate the configuration: {error}"));
    let mut command = Command::new(std::env::current_exe().map_err(failed)?);
    command.arg("config").args(options).envs(plan.translation.exports.iter().cloned());
    let dir;
    match &plan.existing {
        Some(file) if plan.dirs.data.join("myid").exists() || plan.dirs.hold_data() => command.arg(file),
        // Validate a temporary copy, because validation needs `myid`, which is written only at startup.
        _ => {
            dir = tempfile::tempdir().map_err(failed)?;
            write_trial(&mut plan, dir.path())?;
            command.envs(plan.existing.as_deref().and_then(Path::parent).map(|beside| ("ZOOCFGDIR", beside)));
            command.arg(dir.path().join("zoo.cfg"))
        }
    };
    let code = command.status().map_err(failed)?.code().and_then(|code| u8::try_from(code).ok());
    Ok(code.map_or(ExitCode::FAILURE, ExitCode::from))
}

/// Writes the configuration into `dir` as startup would, with `dir` as the data directory.
fn write_trial(plan: &mut Plan, dir: &Path) -> Result<(), Stop> {
    let id = id(plan);
    plan.translation.lines = lines(plan);
    plan.translation.lines.retain(|line| !line.trim_start().starts_with("dataDir") && !line.trim_start().starts_with("dataLogDir"));
    plan.translation.set("dataDir", dir.display());
    files::write(&dir.join("myid"), &id, 0o600)?;
    files::write_with_logins(&dir.join("zoo.cfg"), &plan.translation)
}

fn lines(plan: &Plan) -> Vec<String> {
    let read = |file| String::from_utf8_lossy(&guarded::read(file).unwrap_or_default()).lines().map(str::to_owned).collect();
    plan.existing.as_ref().map_or_else(|| plan.translation.lines.clone(), read)
}

fn id(plan: &Plan) -> String {
    let stored = guarded::read_to_string(plan.dirs.data.join("myid")).ok().filter(|_| !plan.replaces_id());
    stored.or_else(|| plan.translation.id.clone()).unwrap_or_else(|| official::DEFAULT_ID.to_owned()).trim().to_owned()
}

/// Formats the plan as a `zoo.cfg` with secrets hidden. Information that has no key appears in comments.
pub(crate) fn describe(container: &Container, plan: &Plan) -> String {
    let (user, group) = user::choose(container, plan);
    let file = files::server_file(container, plan);
    let mut text = format!("# {plan}\n# file: {}\n# myid: {}\n# user, if started as root: {user}:{group}\n", file.display(), id(plan));
    if plan.translation.jaas.is_some() {
        text += &format!("# logins: {}\n", file.with_file_name("zoo_jaas.conf").display());
    }
    if !plan.translation.owners.is_empty() {
        let users: Vec<_> = plan.translation.owners.iter().map(|(user, _)| user.as_str()).collect();
        text += &format!("# a new tree belongs to: {}\n", users.join(", "));
    }
    for line in lines(plan) {
        let key = line.split(['=', ':']).next().unwrap_or_default();
        text += &if may_be_secret(key) { format!("{key}=(hidden)\n") } else { format!("{line}\n") };
    }
    text
}
