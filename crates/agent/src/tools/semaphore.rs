//! The znode layouts of Curator's `InterProcessSemaphoreV2` and kazoo's `Semaphore`, with which `paddock lock` can share slots. In both
//! libraries, a client takes a slot by creating a *lease* znode, and must hold an inner lock while it does so.

use clap::ValueEnum;
use paddock_client::session::{ANY_VERSION, Session, SessionError};
use paddock_proto::error_code::ErrorCode;

/// The library with which slots are shared. No layout suits both: kazoo counts Curator's two children as leases.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum SemaphoreLayout {
    Curator,
    Kazoo,
}

impl SemaphoreLayout {
    /// The path of the mutex that a client must hold while it takes a slot.
    pub(crate) fn lock(self, path: &str) -> String {
        format!("{path}{}", if self == Self::Curator { "/locks" } else { "-__lock__" })
    }

    /// The parent path of the lease znodes, each of which occupies one slot.
    pub(crate) fn leases(self, path: &str) -> String {
        format!("{path}{}", if self == Self::Curator { "/leases" } else { "" })
    }

    /// Stores or checks the slot count in the semaphore's znode, as kazoo does. Curator does not store the count.
    pub(crate) fn agree_on_slots(self, session: &mut Session, path: &str, slots: u16) -> Result<(), SessionError> {
        if self == Self::Curator {
            return Ok(());
        }
        let data = session.get(path, false)?.0.unwrap_or_default();
        match String::from_utf8_lossy(&data).parse::<u64>() {
            Ok(found) if found != u64::from(slots) => Err(SessionError::Refused {
                what: format!("use {path} with --slots {slots}, since the semaphore was created with {found}"),
                code: ErrorCode::BAD_ARGUMENTS,
            }),
            _ if data.is_empty() => session.set(path, Some(slots.to_string().as_bytes()), ANY_VERSION).map(drop),
            _ => Ok(()),
        }
    }
}
