//! `paddock config`: checks a `zoo.cfg`, or prints one of its settings.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use super::{INVALID_INVOCATION, examine};
use crate::config::{Examined, Level, as_typed};
use crate::console;
use crate::server::Credentials;

/// Checks a zoo.cfg, its key stores and its JAAS file without starting a server, or prints one of its settings.
///
/// Exit codes: 0 a server starts with it, 2 it does not. With KEY: 0 printed, 1 not set.
#[derive(Args, Clone, Debug)]
pub struct ShowSettings {
    /// The configuration file.
    #[arg(value_name = "FILE")]
    config: PathBuf,
    /// The setting to print, e.g. dataDir. Its value is printed also if a server would not start with the file.
    #[arg(value_name = "KEY")]
    key: Option<String>,
}

/// Prints one setting, or what a start would say about all of them.
#[must_use]
pub fn show_settings(arguments: &ShowSettings) -> ExitCode {
    let examined = match examine(&arguments.config) {
        Ok(examined) => examined,
        Err(code) => return code,
    };
    match &arguments.key {
        // ZooKeeper's scripts read the file as UTF-8 and its server as ISO-8859-1. The scripts need their reading, for the pid file.
        Some(key) => match examined.values.get(key) {
            Some(value) => console::finish(format_args!("{}\n", as_typed(value)), ExitCode::SUCCESS),
            None => ExitCode::FAILURE,
        },
        None => check(&examined),
    }
}

fn check(examined: &Examined) -> ExitCode {
    for notice in examined.notices.iter().filter(|notice| notice.level > Level::Debug) {
        console::message(notice);
    }
    for problem in &examined.problems {
        console::message(problem);
    }
    let warn = |loaded: Credentials| loaded.logins.warnings.iter().chain(&loaded.certificates.admin_warning).for_each(console::message);
    let is_usable = examined.problems.is_empty() && Credentials::load(&examined.settings).map(warn).map_err(console::message).is_ok();
    if is_usable { ExitCode::SUCCESS } else { ExitCode::from(INVALID_INVOCATION) }
}
