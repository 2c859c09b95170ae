//! Validates a configuration. `paddock agent check`, startup and reload share these checks, so that they load a file in the same way.

use std::path::Path;

use paddock_client::session::SessionError;

use crate::config::Config;
use crate::service;
use crate::session::access::{self, Denials};

/// Reads the configuration and the files that it names.
pub(crate) fn load(file: &Path) -> Result<Config, String> {
    let config = Config::load(file)?;
    for role in config.roles.values().filter(|role| role.is_candidate()) {
        service::open(role, &config.name, &config.dir, &config.run_dir)?;
    }
    Ok(config)
}

/// Tries the agent's writes. Fails if the servers do not grant the session timeout, and returns `Ok(Err(reason))` without a session.
pub(crate) fn ask_servers(config: &Config) -> Result<Result<Denials, SessionError>, String> {
    match config.ensemble.open(None, config.ensemble.patient_options()) {
        Ok(mut session) => {
            let denials = access::denials(&mut session, config);
            let granted = session.timeout();
            let _ = session.close();
            config.check_timeout(granted).map(|()| denials)
        }
        Err(error) => Ok(Err(error)),
    }
}

/// The problems of the files in `[tls]`. The CAs count once a server has been contacted.
pub(crate) fn certificate_problems() -> impl Iterator<Item = String> {
    paddock_tls::watcher::problems().into_iter().map(|problem| problem.replace("--tls-", "tls."))
}
