//! Tests whether a configuration's credentials may write the agent's znodes. Servers accept any digest password, so opening a session
//! proves nothing.
//!
//! Each trial is a multi that ends with a version mismatch. The servers check its ACLs first, but change nothing and trigger no watch.

use paddock_client::session::{Session, SessionError};
use paddock_proto::create_mode::EPHEMERAL;
use paddock_proto::error_code::ErrorCode;

use crate::config::Config;
use crate::ensemble::{explain, unless};

const WRONG_VERSION: i32 = -2;
/// Not a valid name for a host or a role.
const TRIAL_NAME: &str = "@trial";

/// Explains which writes are denied.
#[derive(Default)]
pub(crate) struct Denials {
    /// Why this host cannot hold one of its roles.
    pub role: Option<String>,
    /// Why this host cannot publish its status. It can still read the roles.
    pub host: Option<String>,
}

enum Trial {
    CreateBelow(String),
    Set(String),
}

pub(crate) fn denials(session: &mut Session, config: &Config) -> Result<Denials, SessionError> {
    let mut roles = Vec::new();
    for role in config.roles.values().filter(|role| role.is_candidate()) {
        let own = format!("{}/candidates/{}", role.path, config.name);
        let holder = format!("{}/holder", role.path);
        roles.extend([Trial::Set(format!("{}/term", role.path)), creation(session, &holder)?, creation(session, &own)?]);
        if owner(session, &holder)? == owner(session, &own)? {
            roles.push(Trial::Set(holder));
        }
        roles.push(Trial::Set(own));
    }
    let own = format!("{}/hosts/{}", config.root, config.name);
    let host = [creation(session, &own)?, Trial::Set(own)];
    Ok(Denials { role: first_denial(session, config, &roles)?, host: first_denial(session, config, &host)? })
}

fn owner(session: &mut Session, path: &str) -> Result<Option<i64>, SessionError> {
    Ok(unless(ErrorCode::NO_AUTH, session.exists(path, false))?.flatten().map(|stat| stat.ephemeral_owner))
}

/// Returns the trial for creating `path` with its missing ancestors.
fn creation(session: &mut Session, mut path: &str) -> Result<Trial, SessionError> {
    while let Some((parent, _)) = path.rsplit_once('/').filter(|(parent, _)| !parent.is_empty()) {
        if !matches!(unless(ErrorCode::NO_AUTH, session.exists(parent, false))?, Some(None)) {
            return Ok(Trial::CreateBelow(parent.to_owned()));
        }
        path = parent;
    }
    Ok(Trial::CreateBelow("/".to_owned()))
}

fn first_denial(session: &mut Session, config: &Config, trials: &[Trial]) -> Result<Option<String>, SessionError> {
    let codes = session.multis(trials, |trial, multi| match trial {
        Trial::CreateBelow(parent) => {
            let path = format!("{}/{TRIAL_NAME}", parent.trim_end_matches('/'));
            multi.create(&path, b"", &config.acl, EPHEMERAL);
            multi.set(&path, b"", WRONG_VERSION);
        }
        // Versions wrap around, but no znode has the same version twice in a row.
        Trial::Set(path) => (0..2).for_each(|_| multi.set(path, b"", WRONG_VERSION)),
    })?;
    let denied = trials.iter().zip(codes).find(|(_, code)| [ErrorCode::NO_AUTH, ErrorCode::INVALID_ACL].contains(code));
    Ok(denied.map(|(trial, code)| {
        let what = match trial {
            Trial::CreateBelow(parent) => format!("create and update a znode below {}", session.full_path(parent)),
            Trial::Set(path) => format!("write {}", session.full_path(path)),
        };
        let remedy =
            if code == ErrorCode::NO_AUTH { "before you change credentials, add the new ones to the ACLs" } else { "correct writers" };
        format!("{}; {remedy}", explain(&SessionError::Refused { what, code }))
    }))
}
