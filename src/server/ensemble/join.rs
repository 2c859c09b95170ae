//! Joins the ensemble at startup: derives Zab's initial state from the configuration and the disk, and connects to the other servers.

use std::sync::Arc;

use super::buffered_inbox::BufferedInbox;
use super::received_snapshots::ReceivedSnapshots;
use super::{Ensemble, checks, server_lines};
use crate::config::Config;
use crate::database::RestoredDatabase;
use crate::ids::{ServerId, Zxid};
use crate::net::Fetcher;
use crate::net::peers::{EarlyPort, FetchingInbox, PeerInbox, PeerSasl, PeerSettings, PeerTls, Peers, PeersError};
use crate::replica::{self, Input};
use crate::server::node::Node;
use crate::server::settings::kept_history;
use crate::server::timers::CoreTicks;
use crate::storage::epoch_file::Epochs;
use crate::storage::{Directories, FileSystem, HistoryReader, HistoryReaderSettings, StorageError, read_txn};
use crate::zab::{self, Configuration, Membership, Placement, Recovered, Timing};

/// Payload bytes read from the log at once for a learner.
const HISTORY_SLICE_BYTES: usize = 1 << 20;

pub(crate) fn server_id(settings: &Config) -> ServerId {
    ServerId(settings.ensemble.server_id)
}

/// Builds Zab's settings. `succeeded` is the configuration that the last logged reconfiguration replaced, which may be newer than the
/// configuration files. The files take precedence over reconfigurations up to the zxid `overridden`.
pub(crate) fn zab_settings(settings: &Config, seed: u64, succeeded: Option<Configuration>, overridden: Zxid) -> zab::Settings {
    let ensemble = &settings.ensemble;
    let mut membership = Membership::written(replica::configuration(&ensemble.members, ensemble.config_version), overridden);
    succeeded.filter(|_| ensemble.reconfig_enabled).into_iter().for_each(|succeeded| membership.propose(succeeded));
    zab::Settings {
        server_id: server_id(settings),
        membership,
        reader: ensemble.reconfig_enabled.then_some(replica::READER),
        parse_configuration: replica::READER.parse,
        is_standalone: false,
        timing: timing(settings),
        history: kept_history(settings),
        reads_disk: ensemble.snapshot_size_factor.is_none_or(|factor| factor >= 0.0),
        forces_snapshot: ensemble.forces_snapshot,
        has_observer_masters: settings.peers.observer_master_port.is_some(),
        seed,
    }
}

/// Opens the election port of an ensemble member, so that empty members wait for it while it loads its data.
pub(crate) fn open_election_port(settings: &Config, runtime: &tokio::runtime::Handle) -> Option<EarlyPort> {
    settings.ensemble.is_member.then(|| EarlyPort::open(PeerSettings::new(settings, server_id(settings)), runtime))
}

/// The zxid up to which the configured `server.N` lines take precedence over logged reconfigurations.
pub(crate) fn overridden(fs: &dyn FileSystem, directories: &Directories, settings: &Config, recovered: &Recovered) -> Zxid {
    let ensemble = &settings.ensemble;
    if !ensemble.reconfig_enabled {
        return Zxid::ZERO;
    }
    // An ensemble's first configuration has the epoch's first zxid as its version, so include that zxid even if no txn was logged. If the
    // data is corrupt, the last zxid is unknown, so include the whole current epoch.
    let epoch = recovered.current_epoch.unwrap_or_default().zxid();
    let end = if recovered.is_corrupt { Zxid(epoch.0 | i64::from(u32::MAX)) } else { recovered.last_zxid.max(epoch) };
    server_lines::overridden(fs, directories.snap_dir(), &replica::configuration(&ensemble.members, ensemble.config_version), end)
}

pub(crate) fn timing(settings: &Config) -> Timing {
    let ensemble = &settings.ensemble;
    let connect_limit_ticks = settings.peers.connect_to_leader_limit_ticks.unwrap_or(ensemble.init_limit_ticks);
    Timing {
        notification_min_ms: i64::from(ensemble.notification_min_ms),
        notification_max_ms: i64::from(ensemble.notification_max_ms.max(ensemble.notification_min_ms)),
        connect_limit_ms: i64::from(settings.session.tick_time_ms).saturating_mul(i64::from(connect_limit_ticks)),
        observer_delay_max_ms: i64::from(ensemble.observer_delay_max_ms),
        observer_reconnect_max_ms: i64::from(ensemble.observer_reconnect_delay_max_ms),
        leader_timeout_ms: i64::from(ensemble.leader_timeout_ms),
        ..Timing::new(i64::from(settings.session.tick_time_ms), i64::from(ensemble.init_limit_ticks), i64::from(ensemble.sync_limit_ticks))
    }
}

pub(crate) fn placement(settings: &Config) -> Placement {
    Placement { priority: settings.ensemble.leader_priority, is_on: settings.ensemble.places_leader }
}

/// Whether the configuration file has no other voter than this server.
pub(crate) fn is_only_voter(settings: &Config) -> bool {
    let verifier = replica::configuration(&settings.ensemble.members, settings.ensemble.config_version).verifier;
    verifier.participants() == [server_id(settings)].into()
}

/// How to interpret an empty database at startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Emptiness {
    /// An operator has declared this server new.
    New,
    /// The voters have compared their data and none has any, so the empty database is valid.
    Accepted,
    /// Only the other servers can tell whether this server is new or has lost its data.
    NewOrLost,
    /// The data was lost, because this server may not create a database (`db.autocreate=false`).
    Lost,
}

/// Zab's initial state if the data is corrupt. Inconsistent epoch files count as missing.
pub(crate) fn corrupt(fs: &dyn FileSystem, directories: &Directories) -> Recovered {
    let Epochs { accepted, current } = Epochs::read(fs, directories.snap_dir(), Zxid::ZERO).unwrap_or_default();
    let membership = server_lines::recorded::read(fs, directories.snap_dir());
    Recovered {
        accepted_epoch: accepted,
        current_epoch: current,
        membership,
        is_uninitialized: true,
        is_corrupt: true,
        ..Recovered::default()
    }
}

/// Builds Zab's initial state from intact data. A server without a database must synchronize before it votes in two cases: its epoch files
/// show that it once had data, so it may have lost acknowledged txns; or `db.autocreate` is false (ZOOKEEPER-261).
///
/// # Errors
/// Fails if the epoch files show that data was lost.
pub(crate) fn recovered(
    fs: &dyn FileSystem,
    directories: &Directories,
    database: &mut RestoredDatabase,
    emptiness: Emptiness,
) -> Result<Recovered, StorageError> {
    let last_zxid = database.report.last_zxid;
    let epochs = Epochs::read(fs, directories.snap_dir(), last_zxid)?;
    let accepted_epoch = epochs.accepted.map(|epoch| epoch.0);
    let current_epoch = epochs.current.map(|epoch| epoch.0);
    tracing::info!(accepted_epoch, current_epoch, %last_zxid, "epochs recovered");
    let is_lost = database.is_empty() && epochs.has_history() && emptiness != Emptiness::Accepted;
    if is_lost {
        tracing::error!(
            accepted_epoch,
            "this server had a database, but it is missing: the server does not vote until it has copied the leader's data"
        );
    }
    Ok(Recovered {
        accepted_epoch: epochs.accepted,
        current_epoch: epochs.current,
        membership: server_lines::recorded::read(fs, directories.snap_dir()),
        last_zxid,
        recent: match std::mem::take(&mut database.recent) {
            // Zab needs the last txn to detect diverged data, even if startup did not have to replay that txn.
            none if none.is_empty() => {
                read_txn(fs, directories.log_dir(), last_zxid).map(|payload| (last_zxid, payload)).into_iter().collect()
            }
            recent => recent,
        },
        is_uninitialized: is_lost || emptiness == Emptiness::Lost,
        may_be_wiped: emptiness == Emptiness::NewOrLost,
        is_declared_new: emptiness == Emptiness::New,
        is_corrupt: false,
    })
}

/// Creates the reader that fetches txns from the log for a learner's DIFF synchronization.
pub(crate) fn history_reader(fs: &Arc<dyn FileSystem>, directories: &Directories, settings: &Config) -> HistoryReader {
    let reading = HistoryReaderSettings { slice_bytes: HISTORY_SLICE_BYTES, size_factor: settings.ensemble.snapshot_size_factor };
    HistoryReader::new(Arc::clone(fs), directories.snap_dir(), directories.log_dir(), reading)
}

/// Opens the election port and starts looking for a leader.
///
/// # Errors
/// When the election port cannot be bound.
pub(crate) async fn join(
    node: &Arc<Node>,
    (ensemble, port): (&Ensemble, EarlyPort),
    settings: &Config,
    received_snapshots: Arc<ReceivedSnapshots>,
    stores: Option<Arc<paddock_tls::Tls>>,
    sasl: Option<Arc<PeerSasl>>,
    fetcher: Option<Arc<Fetcher>>,
) -> Result<(), PeersError> {
    tracing::info!(myid = settings.ensemble.server_id, "joining the ensemble");
    let inbox = Arc::new(BufferedInbox::new(Arc::clone(node)));
    let tls = stores.map(|stores| PeerTls::new(stores, &settings.tls));
    let is_secured = tls.is_some() || sasl.is_some();
    let peer_settings = PeerSettings { tls, sasl, ..PeerSettings::new(settings, server_id(settings)) };
    let first_inbox: Arc<dyn PeerInbox> = match fetcher {
        Some(fetcher) => FetchingInbox::new(Arc::clone(&inbox) as _, fetcher),
        None => Arc::clone(&inbox) as _,
    };
    let peers = Peers::start(peer_settings, port.into_listeners().await, first_inbox, received_snapshots).await?;
    assert!(ensemble.peers.set(Arc::clone(&peers)).is_ok(), "a server joins once");
    inbox.open(vec![Input::Zab(zab::Input::Tick)]);
    ensemble.wake.start(peers.add_handler(Box::new(CoreTicks(Arc::clone(node)))));
    tokio::spawn(checks::rounds::run(Arc::clone(node), settings.clone(), is_secured));
    Ok(())
}

/// Stops Zab and closes the connections to the other servers, so that they notice the shutdown without waiting for a timeout.
pub(crate) fn leave(node: &Node) {
    if let Some(peers) = node.peers() {
        node.submit(vec![Input::Zab(zab::Input::Shutdown)]);
        peers.shutdown();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Members;

    /// The configuration files are stale. Servers 1, 4 and 5 may already have a leader, so a quorum of the old members must not suffice.
    #[test]
    fn startup_needs_a_quorum_of_the_configuration_before_the_last_reconfig() {
        let mut settings = Config::embedded_default(std::path::Path::new("data"));
        settings.ensemble.members = Members::of_lines(&[("server.1", "a:1:2"), ("server.2", "a:1:2"), ("server.3", "a:1:2")]);
        for is_enabled in [true, false] {
            settings.ensemble.reconfig_enabled = is_enabled;
            let succeeded = Members::of_lines(&[("server.1", "a:1:2"), ("server.4", "a:1:2"), ("server.5", "a:1:2")]);
            let told = zab_settings(&settings, 1, Some(replica::configuration(&succeeded, 0x1_0000_0005)), Zxid::ZERO);
            assert_eq!(told.membership.contains_quorum(&[ServerId(1), ServerId(2)].into()), !is_enabled);
        }
    }

    /// A server without a database must not vote if it may have lost acknowledged txns, or if it is not allowed to create a database
    /// (docs/protocol/quorum.md §3.6, ZOOKEEPER-261).
    #[test]
    fn a_server_that_lost_its_database_does_not_vote() {
        for (epochs, has_database, may_begin, is_uninitialized) in [
            (None, false, true, false),
            (None, false, false, true),
            (Some("0"), false, true, false),
            (Some("3"), false, true, true),
            (Some("3"), true, true, false),
        ] {
            let dir = tempfile::tempdir().expect("a directory");
            let fs: Arc<dyn FileSystem> = Arc::new(crate::storage::RealFileSystem);
            let directories = Directories::open(&fs, dir.path(), dir.path(), true).expect("free");
            if let Some(epoch) = epochs {
                for name in ["acceptedEpoch", "currentEpoch"] {
                    std::fs::write(directories.snap_dir().join(name), epoch).expect("writable");
                }
            }
            let settings = crate::server::settings::database(&Config::embedded_default(dir.path()));
            let mut database = crate::database::restore(&fs, &directories, &settings, 1).expect("sound");
            database.report.snapshot = has_database.then_some(crate::ids::Zxid::ZERO);
            let emptiness = if may_begin { Emptiness::NewOrLost } else { Emptiness::Lost };
            let found = recovered(fs.as_ref(), &directories, &mut database, emptiness).expect("sound");
            assert_eq!(found.is_uninitialized, is_uninitialized, "{epochs:?}, {has_database}, {may_begin}");
        }
    }
}
