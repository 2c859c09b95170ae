//! Finds the servers of a command that has a result for each of them. A server that cannot be found is one such result.

use std::path::Path;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};

use super::other_port::{NAME_A_CLIENT_PORT, NAME_AN_ADMIN_SERVER, admin_server_of_each, client_ports_of_each, named_addresses};
use super::{ADMIN_VARIABLE, AdminArguments, LocateError, examine, named_address, variable};
use crate::client::admin_server::Address;
use crate::client::connect_args::SERVER_VARIABLE;
use crate::client::servers::{self, Host};
use crate::client::target;
use crate::client::tls_args::TlsArguments;

/// A named port whose server's other port was not found.
pub(crate) struct MissingServer {
    pub(crate) host: Host,
    pub(crate) why: String,
}

/// `--admin-server`, and the client ports that take its place.
#[derive(Clone, Debug)]
pub(crate) struct EachServer {
    connect_string: Option<String>,
    admin: AdminArguments,
}

impl EachServer {
    /// Returns at least one outcome.
    pub(crate) fn addresses(&self, config: Option<&Path>) -> Result<Vec<Result<Address, MissingServer>>, LocateError> {
        config.map_or(Ok(()), require_data_dir)?;
        let Some(text) = self.connect_string.as_ref().filter(|_| config.is_none()) else {
            return Ok(self.admin.addresses(config)?.into_iter().map(Ok).collect());
        };
        let (hosts, _) = servers::parse(text).map_err(|error| LocateError::Arguments(error.to_string()))?;
        let session = target::with_variables(&self.admin.tls);
        let urls = admin_server_of_each(&hosts, &session);
        let address = |(host, url): (Host, Result<String, String>)| match url {
            Ok(url) => named_address(&url, &session).map(Ok),
            Err(why) => Ok(Err(MissingServer { host, why: format!("{why}. {NAME_AN_ADMIN_SERVER}") })),
        };
        hosts.into_iter().zip(urls).map(address).collect()
    }
}

/// The client port of each server with one of the AdminServers `urls`.
pub(crate) fn client_port_of_each(urls: &str, tls: &TlsArguments) -> Result<Vec<Result<Host, MissingServer>>, LocateError> {
    let session = target::with_variables(tls);
    let addresses = named_addresses(urls, &session)?;
    let own_port = |(admin, ports): (&Address, Result<Vec<Host>, String>)| match ports {
        Ok(mut ports) => Ok(ports.swap_remove(0)),
        Err(why) => Err(MissingServer { host: admin.host().clone(), why: format!("{why}. {NAME_A_CLIENT_PORT}") }),
    };
    Ok(addresses.iter().zip(client_ports_of_each(&addresses, &session)).map(own_port).collect())
}

/// A file without `dataDir` describes no server, so its default ports would lead to an arbitrary one.
fn require_data_dir(file: &Path) -> Result<(), LocateError> {
    let examined = examine(file)?;
    let is_missing = examined.values.get("dataDir").is_none_or(String::is_empty);
    match examined.problems.iter().find(|problem| is_missing && problem.key == "dataDir") {
        Some(problem) => Err(LocateError::Config(format!("nothing was done, because the server is found by its dataDir:\n{problem}"))),
        None => Ok(()),
    }
}

impl FromArgMatches for EachServer {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let is_typed = |id| matches.value_source(id) == Some(ValueSource::CommandLine);
        let connect_string = if is_typed("admin_server") {
            None
        } else if is_typed("server") {
            matches.get_raw("server").and_then(Iterator::last).map(|text| text.to_string_lossy().into_owned())
        } else {
            variable(SERVER_VARIABLE).filter(|_| variable(ADMIN_VARIABLE).is_none())
        };
        Ok(Self { connect_string, admin: AdminArguments::from_arg_matches(matches)? })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for EachServer {
    fn augment_args(command: Command) -> Command {
        AdminArguments::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}
