//! Saves the session's credentials in the run directory, so that a restarted agent can resume the session and avoid a failover.

use paddock_client::frames::Ticket;
use paddock_proto::ids::SessionId;
use serde::{Deserialize, Serialize};

use crate::config::Config;
use crate::system::slot::SharedFile;

/// The credentials that a restarted agent needs to resume the session.
#[derive(Serialize, Deserialize)]
pub(crate) struct SavedSession {
    /// A summary of the settings, such as the host name and roles, that must be unchanged for the session to be resumed.
    identity: String,
    id: i64,
    /// The session password in hexadecimal.
    password: String,
}

impl SavedSession {
    pub(crate) fn new(config: &Config, ticket: Ticket) -> Self {
        Self { identity: config.identity(), id: ticket.session.0, password: format!("{:x}", u128::from_be_bytes(ticket.password)) }
    }
}

/// Returns the previous agent's session credentials, if its configuration is compatible with `config`.
pub(crate) fn saved_ticket(config: &Config) -> Option<Ticket> {
    let saved = SharedFile::read::<SavedSession>(&config.run_dir.join("session")).filter(|saved| config.continues(&saved.identity))?;
    let password = u128::from_str_radix(&saved.password, 16).ok()?.to_be_bytes();
    Some(Ticket { session: SessionId(saved.id), password, ..Ticket::new(config.ensemble.timeout.as_millis() as i32) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::golden_tests::assert_shared_file;

    #[test]
    fn a_session_outlives_a_change_of_lossless_and_of_the_version() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let config = |keys: &str| {
            let top = "servers = '127.0.0.1'\nname = 'a'\n[role.db]\nrecipe = 'mysql'\npeers = ['b:1']";
            std::fs::write(file.path(), format!("{top}\n{keys}")).unwrap();
            Config::load(file.path()).unwrap()
        };
        // As version 0.9.0 writes and expects them.
        let released = [false, true].map(|lossless| format!("a  6000 /paddock db /paddock/roles/db a:1 {lossless} true"));
        for (key, index) in [("", 0), ("lossless = false", 0), ("lossless = true", 1)] {
            let config = config(&format!("address = 'a:1'\n{key}"));
            assert_eq!(config.identity(), released[index]);
            assert!(released.iter().all(|identity| config.continues(identity)));
        }
        assert!(!config("address = 'a:2'").continues(&released[0]));
    }

    #[test]
    fn a_saved_session_keeps_its_bytes() {
        let password = "ff6bfbbc0d604fb95bb005b0905d620".to_owned();
        assert_shared_file("session", &SavedSession { identity: "db1 a 6000 /paddock ".to_owned(), id: 117_850_705_011_867_648, password });
        assert_shared_file("session/closed", &None::<SavedSession>);
    }
}
