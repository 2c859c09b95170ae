//! `paddock switch`: makes the start scripts of an installed ZooKeeper run Paddock, or ZooKeeper again.
//!
//! The command keeps no journal. `plan` derives the missing steps from the files, and each `step` leaves a state from which it can plan in
//! both directions. So the command can be run twice, after a kill, and after an update of ZooKeeper's package.

mod dpkg;
mod installation;
mod notes;
mod plan;
mod scripts;
mod step;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, ValueEnum};

use crate::admin::top::printable_json;
use crate::console;
use crate::console::consent::{self, NoConsent};
use crate::console::guarded;
use installation::Installation;
use scripts::Paddock;
pub(super) use scripts::is_only_hook;

/// Switches an installed ZooKeeper's start scripts to Paddock, or back.
///
/// It replaces the start scripts and keeps the old ones, so that Ambari, an init script or a unit starts Paddock from then on. Jars, zoo.cfg
/// and data stay, and no server is started or stopped. It lists its changes and asks for confirmation. It is safe to run again.
/// docs/operating/hadoop.md describes all steps.
///
/// Exit codes: 0 done, or nothing to do; 1 not done; 2 wrong arguments.
#[derive(Args, Clone, Debug)]
pub struct Switch {
    /// The directory with bin/zkServer.sh, or with Kafka's bin/zookeeper-server-start.sh. Without it, the usual places are searched.
    #[arg(id = "folder", value_name = "FOLDER")]
    dir: Option<PathBuf>,
    /// The server that the scripts should start.
    #[arg(long, value_enum, default_value = "paddock")]
    to: Target,
    /// The directory of zoo.cfg, if it is not the installation's own.
    #[arg(long, value_name = "FOLDER")]
    config_dir: Option<PathBuf>,
    /// Continues although this key is unknown, or would have another effect in Paddock. Can be repeated.
    #[arg(long, value_name = "KEY")]
    accept_key: Vec<String>,
    /// Lists the changes, and makes none.
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Does not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
    /// Prints the result as JSON.
    #[arg(long)]
    json: bool,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
enum Target {
    Paddock,
    #[value(alias = "zookeeper")]
    Java,
}

/// Lists the changes, and applies them after confirmation.
pub fn switch(arguments: &Switch) -> ExitCode {
    let mut planned = Vec::new();
    match run(arguments, &mut planned) {
        Ok(result) if arguments.json => {
            let document = serde_json::json!({"steps": planned, "dry_run": arguments.dry_run, "result": result});
            console::finish(printable_json(&document), ExitCode::SUCCESS)
        }
        Ok(result) => console::finish(format_args!("{result}\n"), ExitCode::SUCCESS),
        Err(error) => console::fail(error, ExitCode::FAILURE),
    }
}

/// Lists the steps in `planned`, and returns the message to print at the end.
fn run(arguments: &Switch, planned: &mut Vec<String>) -> io::Result<String> {
    let installation = Installation::find(arguments.dir.as_deref(), arguments.config_dir.as_deref())?;
    let lock = guarded::open(&installation.bin).map_err(at(&installation.bin))?;
    if matches!(lock.try_lock(), Err(std::fs::TryLockError::WouldBlock)) {
        return Err(io::Error::other(format!(
            "another paddock switch is running on {}: wait for it to finish",
            installation.bin.display()
        )));
    }
    let (server, steps, notes) = match arguments.to {
        Target::Paddock => {
            let paddock = Paddock::find(&installation.bin)?;
            let steps = plan::to_paddock(&installation, &paddock)?;
            ("Paddock", steps, notes::text(&installation, &paddock) + &check_protections(&installation, &arguments.accept_key)?)
        }
        Target::Java => ("ZooKeeper", plan::to_java(&installation)?, String::new()),
    };
    let state = format!("The scripts in {} start {server}.", installation.bin.display());
    if steps.is_empty() {
        return Ok(format!("{notes}Nothing to change. {state}"));
    }
    planned.extend(steps.iter().map(ToString::to_string));
    let plan = format!("{}\n{notes}", planned.join("\n"));
    if arguments.json {
        // The user may still have to confirm it.
        console::message(plan.trim_end());
    } else {
        console::print(plan)?;
    }
    if arguments.dry_run {
        return Ok("Nothing was changed.".to_owned());
    }
    consent::ask("Make these changes?", arguments.yes).map_err(|refusal| match refusal {
        NoConsent::NoTerminal => io::Error::other("nothing was changed: without a terminal, add --yes"),
        NoConsent::Declined => io::Error::other("nothing was changed"),
    })?;
    // Debian's init script would not detect a running Paddock server, and ZooKeeper's scripts would not wait for it to exit. Two servers
    // could then use the same data.
    if let Some(pid) = installation.running_paddock().filter(|_| arguments.to == Target::Java) {
        return Err(io::Error::other(format!("nothing was changed: Paddock runs as process {pid}; stop the server first")));
    }
    for step in &steps {
        step.take().map_err(|error| {
            let remedy = if error.kind() == io::ErrorKind::PermissionDenied { "as root" } else { "when that is corrected" };
            io::Error::other(format!("cannot {step}: {error}; run the command again {remedy}"))
        })?;
    }
    let reload = if installation.services.is_empty() { "" } else { " Under systemd run: systemctl daemon-reload" };
    Ok(format!("{state} That takes effect at the next start of the server.{reload}"))
}

/// Fails if a host's first switch may lose a protection. A repeated switch returns warnings instead, because it follows an update that
/// may have brought back ZooKeeper's scripts.
fn check_protections(installation: &Installation, accepted: &[String]) -> io::Result<String> {
    let lost = Vec::from_iter(notes::lost_protections(installation, accepted));
    if lost.is_empty() || installation.was_switched() {
        return Ok(lost.iter().flat_map(|text| ["Warning: ", text, ".\n"]).collect());
    }
    Err(io::Error::other(format!("nothing was changed: {}", lost.join(". "))))
}

/// Adds the path to an error.
fn at(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Reads a file, or returns `None` if it does not exist.
fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match guarded::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some).map_err(at(path)),
    }
}

/// Whether the path exists, even as a dangling symlink.
fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}
