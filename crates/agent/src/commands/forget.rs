//! Implements `paddock agent forget`, which deletes the persistent record of a service and its sites. Running agents record their hosts
//! again at once, so only retired hosts are forgotten.

use paddock_client::session::{ANY_VERSION, SessionError};
use paddock_proto::error_code::ErrorCode;

use crate::config::Config;
use crate::failure::Failure;
use crate::session::reader::Reader;

pub(super) fn run(config: &Config, name: &str) -> Result<String, Failure> {
    let mut session = config.ensemble.open(None, config.ensemble.patient_options())?;
    let Some(service) = Reader::default().whole_roster(&mut session, &config.root)?.services.remove(name) else {
        let _ = session.close();
        return Err(format!("there is no service {name}; `paddock agent status` lists the services").into());
    };
    let top = format!("{}/services/{name}", config.root);
    let mut paths = Vec::new();
    for (role, sites) in &service.recorded {
        paths.extend(sites.iter().map(|site| format!("{top}/{role}/{site}")));
        paths.push(format!("{top}/{role}"));
    }
    let deleted = paths.iter().chain([&top]).try_for_each(|path| match session.delete(path, ANY_VERSION) {
        Err(SessionError::Refused { code: ErrorCode::NO_NODE | ErrorCode::NOT_EMPTY, .. }) => Ok(()),
        result => result,
    });
    let _ = session.close();
    deleted?;
    let hosts = service.hosts_that(|_| true).join(" ");
    Ok(if hosts.is_empty() { format!("service {name} is forgotten") } else { format!("service {name} now has only these hosts: {hosts}") })
}
