//! Queries one server through an unprivileged client session.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use paddock_client::servers::Host;
use paddock_client::session::{Options, Session, SessionError};
use paddock_client::transport::Transport;

/// The requested session timeout. It is short, because a session that cannot be closed remains until it expires.
const SESSION_TIMEOUT_MS: i32 = 15_000;
/// Maximum size of one reply, in bytes.
const FRAME_BYTES_MAX: usize = 4 << 20;
/// Maximum number of znodes below the root whose ACL is read.
const CHILDREN_MAX: usize = 100;
/// The znode with the configuration of the ensemble.
const CONFIG_PATH: &str = "/zookeeper/config";

/// Opens a session on this server. `timeout` limits all of the session's operations together, including `close`.
///
/// # Errors
/// When no session can be established.
pub(crate) fn open(host: &Host, transport: &Transport, timeout: Duration) -> Result<Session, SessionError> {
    let options = Options {
        session_timeout_ms: SESSION_TIMEOUT_MS,
        frame_bytes_max: FRAME_BYTES_MAX,
        ..paddock_client::target::session_options(transport, Instant::now() + timeout)
    };
    Session::open(std::slice::from_ref(host), options)
}

/// The text of the ensemble's configuration.
///
/// # Errors
/// When it cannot be read.
pub(crate) fn configuration(session: &mut Session) -> Result<String, SessionError> {
    let (data, _) = session.get(CONFIG_PATH, false)?;
    Ok(String::from_utf8_lossy(&data.unwrap_or_default()).into_owned())
}

/// The authentication schemes in the ACLs of the root and of its children, as far as they may be read.
///
/// # Errors
/// When the connection breaks.
pub(crate) fn acl_schemes(session: &mut Session) -> Result<BTreeSet<String>, SessionError> {
    let mut paths = vec!["/".to_owned()];
    let children = allowed(session.children("/", false))?.unwrap_or_default();
    paths.extend(children.into_iter().take(CHILDREN_MAX).map(|child| format!("/{child}")));
    let mut schemes = BTreeSet::new();
    for path in paths {
        let entries = allowed(session.acl(&path))?.unwrap_or_default();
        schemes.extend(entries.into_iter().filter_map(|entry| entry.id.scheme).map(String::from));
    }
    Ok(schemes)
}

/// Converts an error code from the server to `None`, and propagates all other errors.
fn allowed<T>(answer: Result<T, SessionError>) -> Result<Option<T>, SessionError> {
    match answer {
        Err(SessionError::Refused { .. }) => Ok(None),
        answer => answer.map(Some),
    }
}
