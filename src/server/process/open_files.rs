//! Raises the file descriptor limit, and reserves descriptors so that client connections cannot starve the txn log.

use paddock_engine::descriptor_share;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::config::Config;

/// File descriptors reserved for the txn log, snapshots and peer connections. The server exits if it cannot open its next log file.
const OWN_FILES: u64 = 1024;

/// Raises the soft limit of this process to the hard limit, as a JVM does: services and shells start with 1,024.
pub(in crate::server) fn raise_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current == maximum {
        return;
    }
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        tracing::warn!(%error, limit = current, "cannot raise the limit on open files");
    }
}

/// The lowest descriptor number that clients may not use. The kernel assigns the lowest free number, so this caps their descriptors.
pub(in crate::server) fn own_descriptors_from(settings: &Config) -> i32 {
    getrlimit(Resource::Nofile).current.map_or(i32::MAX, |limit| first_reserved(limit, settings.storage.store.on_disk))
}

/// The descriptors left for clients: `limit` minus the lesser of [`OWN_FILES`] and `limit / 8`, minus the disk store's descriptors.
fn first_reserved(limit: u64, on_disk: bool) -> i32 {
    let of_store = if on_disk { descriptor_share(limit) } else { 0 };
    i32::try_from(limit - OWN_FILES.min(limit / 8) - of_store).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::peers::limits::{LEARNERS_MAX, OUTSIDERS_MAX, PENDING_HANDSHAKES_MAX};

    #[test]
    fn clients_leave_some_descriptors_free() {
        assert_eq!([0, 100, 1024, 65_536, u64::MAX].map(|limit| first_reserved(limit, false)), [0, 88, 896, 64_512, i32::MAX]);
        assert_eq!([0, 100, 1024, 65_536, u64::MAX].map(|limit| first_reserved(limit, true)), [0, 55, 736, 56_288, i32::MAX]);
    }

    /// The reserved descriptors must cover the maximum number of connections from other servers.
    #[test]
    fn reserved_descriptors_cover_all_peer_connections() {
        let (ports, members, files) = (3, 255, 64);
        // A learner's connection and its handshake share one limit.
        let taken: usize = [ports * PENDING_HANDSHAKES_MAX, LEARNERS_MAX, OUTSIDERS_MAX, members, files].iter().sum();
        assert!(taken as u64 <= OWN_FILES, "{taken}");
    }
}
