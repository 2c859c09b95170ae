//! Decides whether the package's `zoo.cfg` takes the place of a default port, so that an operator gets the server's local socket.
//!
//! These checks run before the command has chosen its identity. They must not connect to the local socket, because the process would keep
//! the access that root has proven.

use std::path::Path;

use rustix::fs::Access;

use super::{ADMIN_DEFAULT, LocalPorts, PROBE_LIMIT, examine, same_ensemble};
use crate::admin::identity::{ServerIdentity, directory_id};
use crate::client::admin_server::Address;
use crate::client::servers;
use crate::client::tls_args::TlsArguments;
use crate::config::{Config, HttpSettings};
use crate::storage::directory::VERSION_DIR;
use crate::time_limit;

/// The settings in `file` and the id of its `dataDir`, if the caller has the write permission that the local socket requires.
fn operated_server(file: &Path) -> Option<(Config, (u64, u64))> {
    let settings = examine(file).ok()?.config;
    let data_dir = settings.storage.data_dir.clone();
    let id = time_limit::run(PROBE_LIMIT, move || {
        rustix::fs::access(data_dir.join(VERSION_DIR), Access::WRITE_OK).ok()?;
        directory_id(&data_dir)
    })??;
    Some((settings, id))
}

/// Whether the caller operates the server of `file`, and the default AdminServer port belongs to that server.
pub(super) fn replaces_admin_port(file: &Path) -> bool {
    let Some((settings, id)) = operated_server(file) else { return false };
    let Ok(address) = Address::parse(ADMIN_DEFAULT, &TlsArguments::default()) else { return false };
    let http = &settings.http;
    match same_ensemble::ask::<ServerIdentity>(&address, "identity", PROBE_LIMIT) {
        Some(identity) => identity.data_dir_id == Some(id),
        // An HTTPS port may answer only to a certificate.
        None => http.enabled && http.force_https && http.port.is_none_or(|port| port == HttpSettings::DEFAULT_PORT),
    }
}

/// Whether the caller operates the server of `file`, and no other server has the default client port.
pub(super) fn replaces_client_port(file: &Path, is_port_open: bool) -> bool {
    let Some((settings, _)) = operated_server(file) else { return false };
    !is_port_open || LocalPorts::of(&settings).choose(false).is_some_and(|(host, _)| host.port == servers::DEFAULT_PORT)
}
