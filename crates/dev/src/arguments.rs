//! The command line of `paddock dev`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, value_parser};

pub(crate) const MEMBERS_MAX: u16 = 9;

/// Runs a temporary server or ensemble for development and tests.
///
/// The servers listen on free loopback ports, and their data is deleted on exit unless you give --dir.
///
/// Without COMMAND, prints the addresses once all servers are ready, and runs until Ctrl-C or SIGTERM. With COMMAND, runs the command and
/// then stops the servers. The command finds the connect string in PADDOCK_SERVER, the AdminServers in PADDOCK_ADMIN_SERVER, and the path
/// of a file with the current --json output in PADDOCK_DEV.
///
/// To test failures, kill or pause a server by its process id. SIGUSR1 to `paddock dev` restarts and resumes such servers, and reports
/// the new process ids once all servers are ready.
///
/// Exit codes: that of COMMAND, or 0 stopped, 1 a server cannot start, 2 bad options or settings, 126 COMMAND cannot be run,
/// 127 COMMAND not found.
#[derive(Args, Debug)]
pub struct Arguments {
    /// The number of servers, from 1 to 9. Defaults to the number that --dir already holds, or 1.
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..=i64::from(MEMBERS_MAX)))]
    pub(crate) members: Option<u16>,
    /// The client port of the first server. Further servers use the following ports.
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..))]
    pub(crate) port: Option<u16>,
    /// Keeps data, configuration and logs in this directory. A later run continues with the data, and rewrites the configuration.
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// Adds a zoo.cfg setting for all servers, or only for server ID. Can be repeated.
    #[arg(long = "set", value_name = "[ID:]KEY=VALUE", value_parser = Setting::parse)]
    pub(crate) settings: Vec<Setting>,
    /// Prints the addresses, files and process ids as one line of JSON.
    #[arg(long)]
    pub(crate) json: bool,
    /// Internal: runs the servers until this parent process exits.
    #[arg(long, hide = true)]
    pub(crate) supervisor_of: Option<i32>,
    /// Internal: becomes COMMAND, which is killed when this parent process exits.
    #[arg(long, hide = true, requires = "command")]
    pub(crate) child_of: Option<i32>,
    /// The command to run, and its arguments.
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
}

/// The value of one `--set`.
#[derive(Clone, Debug)]
pub(crate) struct Setting {
    /// `None` means all servers.
    pub(crate) server: Option<u16>,
    pub(crate) key: String,
    pub(crate) value: String,
}

impl Setting {
    fn parse(text: &str) -> Result<Self, String> {
        let malformed = "write KEY=VALUE for all servers, such as tickTime=500, or ID:KEY=VALUE for one server";
        let (name, value) = text.split_once('=').ok_or(malformed)?;
        let (server, key) = match name.split_once(':') {
            Some((id, key)) => (Some(id.parse().map_err(|_| malformed)?), key.trim()),
            None => (None, name.trim()),
        };
        if key.is_empty() || !key.chars().all(|character| character.is_ascii_alphanumeric() || "._-".contains(character)) {
            return Err(malformed.to_owned());
        }
        if key == "dataDir" || (key == "dataLogDir" && server.is_none()) {
            return Err("each server needs its own directory; use --dir to choose where these directories are".to_owned());
        }
        Ok(Self { server, key: key.to_owned(), value: value.trim().to_owned() })
    }
}
