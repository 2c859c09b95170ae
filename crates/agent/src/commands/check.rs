//! The checks of a configuration that `check`, the start and a reload share.

use std::path::Path;

use crate::config::Config;
use crate::service;

/// Reads the configuration and the files that it names.
pub(crate) fn load(file: &Path) -> Result<Config, String> {
    let config = Config::load(file)?;
    for role in config.roles.values().filter(|role| role.is_candidate()) {
        service::open(role, &config.name, &config.dir, &config.run_dir)?;
    }
    Ok(config)
}

/// Fails if the servers do not allow the session timeout. Gives the reason if they cannot be asked.
pub(crate) fn ask_servers(config: &Config) -> Result<Option<String>, String> {
    match config.ensemble.open(None, config.ensemble.patient_options()) {
        Ok(session) => {
            let granted = session.timeout();
            let _ = session.close();
            config.check_timeout(granted).map(|()| None)
        }
        Err(error) => Ok(Some(error.to_string())),
    }
}

pub(super) fn run(file: &Path) -> Result<String, String> {
    let remark = ask_servers(&load(file)?)?.map(|why| format!("; session_timeout was not checked against the servers: {why}"));
    Ok(format!("{} is valid{}", file.display(), remark.unwrap_or_default()))
}
