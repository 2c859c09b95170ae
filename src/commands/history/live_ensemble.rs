//! Connects `paddock undo` and `paddock restore --path` to the running ensemble that they write to.

use crate::client::connect_args::SessionArguments;
use crate::client::servers::{self, Host};
use crate::client::session::{self, Session};
use crate::client::target::{self, Usage};
use crate::commands::backup::args::DataPaths;
use crate::commands::outcome::{BackupError, Result};
use crate::console::consent::{self, NoConsent};
use crate::history::SubtreeZnode;
use crate::shell::subtree::restore::{PastZnode, Plan, ZnodeKind};
use crate::tree::stat::OwnerKind;

/// The maximum number of writes of each kind to list. `--dry-run` lists all of them.
pub(crate) const LISTED_MAX: usize = 10;

/// The servers to write to, and the session options.
pub(crate) type Servers = (Vec<Host>, session::Options);

/// Determines the servers to write to. `--config` takes precedence over the environment, which may name another ensemble.
pub(crate) fn servers_of(arguments: &SessionArguments, config: Option<&DataPaths>) -> std::result::Result<Servers, String> {
    let connect = &arguments.connect;
    let (hosts, transport) = match (config.filter(|_| !connect.has_server_option()), &connect.server) {
        (Some(paths), _) => {
            let (host, transport) = paths
                .access(connect, Usage::Znodes)
                .map_err(|why| format!("the server of --config cannot be used: {why}. To use another server, give --server"))?;
            (vec![host], transport)
        }
        (None, Some(text)) => match servers::parse(text).map_err(|error| error.to_string())? {
            (hosts, chroot) if chroot.is_empty() => (hosts.clone(), target::transport(connect, &hosts, None, Usage::Znodes)?),
            _ => return Err("--server takes no chroot here: give full paths".to_owned()),
        },
        (None, None) => return Err("give the servers to write to: --server, or --config".to_owned()),
    };
    let mut options = session::Options { auth: arguments.credentials()?, transport, ..session::Options::default() };
    if let Some(timeout) = arguments.session_timeout {
        options.session_timeout_ms = timeout.as_millis().try_into().unwrap_or(i32::MAX);
    }
    Ok((hosts, options))
}

/// `None` for an ephemeral znode.
pub(crate) fn past_znode(SubtreeZnode { data, acl, kind, counter, created_ms }: SubtreeZnode) -> Option<PastZnode> {
    let kind = match kind {
        OwnerKind::None => ZnodeKind::Persistent,
        OwnerKind::Container => ZnodeKind::Container,
        OwnerKind::Ttl(ms) => ZnodeKind::Ttl(ms),
        OwnerKind::Ephemeral(_) => return None,
    };
    Some(PastZnode { data, acl, kind, counter, created_ms })
}

/// Runs `work` in a new session. A single shared session could expire while the command waits for the user's confirmation.
pub(crate) fn in_session<T>(servers: &Servers, work: impl FnOnce(&mut Session) -> std::result::Result<T, String>) -> Result<T> {
    let mut session = Session::open(&servers.0, servers.1.clone()).map_err(BackupError::new)?;
    let outcome = work(&mut session);
    // A failed close is harmless: the session owns no ephemeral znodes, and will expire.
    let _ = session.close();
    outcome.map_err(BackupError::Other)
}

/// Gets consent for `plan`. A script needs none for a plan that only creates znodes.
pub(crate) fn confirm(plan: &Plan, question: &str, has_yes: bool) -> Result<()> {
    match consent::ask(question, has_yes) {
        Err(NoConsent::Declined) => Err(BackupError::new("nothing was written")),
        Err(NoConsent::NoTerminal) if plan.replaces() => Err(BackupError::new(
            "nothing was written, because znodes would be overwritten or deleted, and there is no terminal to ask on. Add --yes to proceed",
        )),
        Ok(()) | Err(NoConsent::NoTerminal) => Ok(()),
    }
}
