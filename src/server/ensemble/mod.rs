//! Manages what only an ensemble member has: connections to other servers, learner synchronization and the current role. Zab's network
//! operations are executed under the replica lock, so any disk read that they need must run on another thread.

mod buffered_inbox;
pub(super) mod catch_up;
pub(super) mod checks;
mod config_files;
pub(super) mod drain;
pub(super) mod election_lock;
mod failover;
pub(super) mod findings;
pub(crate) mod join;
pub(super) mod leader_transfer;
mod learner_snapshot;
pub(super) mod local_health;
mod log_keeper;
mod members;
mod metrics;
pub(crate) mod received_snapshots;
pub(super) mod server_lines;
mod status;
pub(crate) mod waiting;
mod wake;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;

pub(crate) use self::buffered_inbox::INBOX_INPUTS_MAX;
pub(crate) use self::config_files::ConfigFiles;
pub(crate) use self::learner_snapshot::LearnerSnapshot;
use self::log_keeper::LogKeeper;
use self::members::CurrentMembers;
use self::status::MemberStatus;
use self::wake::Wake;
use super::disk::snapshots::Snapshots;
use super::node::Node;
use crate::admin::stats::SizeStats;
use crate::admin::summary::Counter;
use crate::admin::view::ProposalSizes;
use crate::config::EnsembleSettings;
use crate::ids::{Epoch, ServerId, Zxid};
use crate::net::peers::{Outbox, Peers};
use crate::replica::Input;
use crate::storage::{HistoryReader, lost_members};
use crate::zab::{self, ConfigurationChange, LinkId, MoveCause, NetworkOp, RoleChange, ServerState};

pub(crate) struct Ensemble {
    pub(crate) peers: OnceLock<Arc<Peers>>,
    runtime: Handle,
    history: Arc<Mutex<HistoryReader>>,
    log_keeper: LogKeeper,
    /// Snapshots begun for a learner and not sent yet.
    frozen: Mutex<BTreeMap<LinkId, LearnerSnapshot>>,
    snapshots: Snapshots,
    pub(crate) members: CurrentMembers,
    /// The members that `paddock repair --force-new-ensemble` has removed.
    lost_members: BTreeSet<ServerId>,
    /// Why this server connects to no other server (`server_lines/recorded.rs`).
    isolation: OnceLock<String>,
    status: Mutex<MemberStatus>,
    checks: checks::ConnectionChecks,
    /// Signals a role change to the task that holds a file lock while this server has no leader (`election_lock.rs`).
    role_changes: Notify,
    /// Sizes of the txns logged since this server began serving in its current role.
    pub(super) proposals: SizeStats,
    /// Packets for other servers, collected while the replica processes a batch of inputs. Locked for the whole batch.
    pub(crate) outbox: Mutex<Outbox>,
    /// Whether this follower acts as an observer master.
    serves_observers: AtomicBool,
    pub(crate) wake: Wake,
    /// How often this server has stepped down as leader, by cause.
    pub(crate) moves: [Counter; MoveCause::ALL.len()],
    /// Why the last leadership transfer was refused, if it was.
    pub(super) transfer_refusal: Mutex<Option<zab::TransferRefusal>>,
}

impl Ensemble {
    /// Leaves `peers` unset. [`join::join`] sets it later, because the peer connections need the `Node` that owns this value.
    pub(crate) fn new(history: HistoryReader, snapshots: Snapshots, settings: &EnsembleSettings, runtime: Handle) -> Self {
        Self {
            peers: OnceLock::new(),
            runtime,
            history: Arc::new(Mutex::new(history)),
            log_keeper: LogKeeper::default(),
            frozen: Mutex::default(),
            lost_members: lost_members::read(snapshots.fs.as_ref(), snapshots.directories.snap_dir()),
            snapshots,
            members: CurrentMembers::new(settings),
            isolation: OnceLock::new(),
            status: Mutex::default(),
            checks: checks::ConnectionChecks::default(),
            role_changes: Notify::new(),
            proposals: SizeStats::default(),
            outbox: Mutex::default(),
            serves_observers: AtomicBool::new(false),
            wake: Wake::default(),
            moves: Default::default(),
            transfer_refusal: Mutex::default(),
        }
    }

    pub(crate) fn status(&self) -> MemberStatus {
        *self.status.lock()
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.status.lock().is_read_only
    }

    pub(crate) fn begin_read_only(&self) {
        self.status.lock().is_read_only = true;
        tracing::info!("Read-only server started: there is no leader; clients that accept stale reads are served");
    }

    /// Proposal size statistics; `None` unless this server is the leader.
    pub(crate) fn proposal_sizes(&self) -> Option<ProposalSizes> {
        let leads = self.status().serving == Some(ServerState::Leading);
        let (last, min, max) = self.proposals.values();
        leads.then_some(ProposalSizes { last, min, max })
    }

    /// Whether commits are passed on to observers.
    pub(crate) fn serves_observers(&self) -> bool {
        self.serves_observers.load(Relaxed)
    }

    /// Appends the packets in `outbox` to the send queues of their connections.
    pub(crate) fn post(&self, outbox: &mut Outbox) {
        if let Some(peers) = self.peers.get() {
            peers.post(outbox);
        }
    }

    /// Writes the queued packets to the sockets. The caller must not hold the replica lock.
    pub(crate) fn flush(&self) {
        if let Some(peers) = self.peers.get() {
            peers.flush();
        }
    }

    /// Stores a learner's snapshot until Zab asks to send it, which happens in the replica's next batch of inputs.
    pub(crate) fn hold_snapshot(&self, link: LinkId, mut snapshot: LearnerSnapshot) {
        snapshot.store_view = self.snapshots.store.is_some().then(|| (Instant::now(), self.snapshots.clone()));
        self.frozen.lock().insert(link, snapshot);
    }

    /// Drops the learner snapshots that Zab did not send in the batch of inputs that just ended. Their learners have disconnected, and an
    /// open snapshot forces the tree to retain old versions of znodes.
    pub(crate) fn end_turn(&self) {
        self.frozen.lock().clear();
    }

    pub(crate) fn network(&self, op: &NetworkOp) {
        let Some(peers) = self.peers.get() else { return };
        if matches!(op, NetworkOp::OpenObserverMasterPort | NetworkOp::CloseQuorumPort) {
            self.serves_observers.store(*op == NetworkOp::OpenObserverMasterPort, Relaxed);
        }
        peers.carry_out(op);
    }

    /// Reads the txns after `after` for a learner's DIFF in the background, once its send queue has space, and passes them to Zab.
    pub(crate) fn read_history(&self, node: Arc<Node>, link: LinkId, after: Zxid, is_optional: bool, is_paddock: bool) {
        let Some(peers) = self.peers.get() else { return };
        let peers = Arc::clone(peers);
        let history = Arc::clone(&self.history);
        self.log_keeper.start(&node, &self.snapshots);
        self.runtime.spawn(async move {
            peers.drained(link).await;
            let shared = Arc::clone(&node.shared);
            let read = tokio::task::spawn_blocking(move || {
                if !is_optional {
                    return history.lock().read_rest(after);
                }
                let snapshot_bytes = shared.tree.read().snapshot_bytes();
                history.lock().read_if_cheaper(after, snapshot_bytes, is_paddock)
            });
            let slice = read.await.ok().flatten();
            node.submit(vec![Input::Zab(zab::Input::HistoryRead(link, slice))]);
        });
    }

    pub(crate) fn stream_snapshot(&self, node: &Node, link: LinkId) {
        if let (Some(peers), Some(snapshot)) = (self.peers.get(), self.frozen.lock().remove(&link)) {
            self.log_keeper.start(node, &self.snapshots);
            peers.stream_snapshot(link, Box::new(snapshot));
        }
    }

    /// Connects to the servers of a configuration.
    pub(crate) fn configuration_changed(&self, node: &Node, change: &ConfigurationChange) {
        let Some(peers) = self.peers.get() else { return };
        match change {
            ConfigurationChange::Proposed(next) => self.members.propose(next, peers),
            ConfigurationChange::Activated(committed) => self.members.activate(committed, peers, &node.client_ports),
        }
    }

    /// Publishes the new role in the status, metrics and log. Snapshots are allowed only while the server is synchronized.
    pub(crate) fn role_changed(&self, node: &Arc<Node>, change: RoleChange) {
        match change {
            RoleChange::Serving { .. } => self.snapshots.allow(node),
            RoleChange::Looking { .. } | RoleChange::Stopped => self.snapshots.forbid(),
            RoleChange::Elected { .. } | RoleChange::Discovered { .. } => {}
        }
        let mut status = self.status.lock();
        self.role_changes.notify_one();
        status.is_read_only = false;
        status.since_ms = node.clock.now().monotonic_ms;
        if status.serving.is_some() {
            status.leader_lost_ms = status.since_ms;
        }
        metrics::count_role_change(&node.stats.metrics, &status, change);
        match change {
            RoleChange::Looking { reason } => {
                status.leader.into_iter().for_each(|leader| findings::count_election(leader, reason));
                let MemberStatus { election_ms, leader_lost_ms, .. } = *status;
                *status = MemberStatus { election_ms, leader_lost_ms, reason: Some(reason), ..MemberStatus::default() };
                tracing::info!(reason = reason.describe(), "LOOKING: no client is served until there is a leader");
            }
            RoleChange::Elected { state, leader, took_ms } => {
                status.election_ms = Some(took_ms);
                status.synchronizing = Some(state);
                tracing::info!(state = zookeeper_name(state), %leader, took_ms, "elected");
            }
            RoleChange::Discovered { epoch: Epoch(epoch), took_ms } => tracing::info!(epoch, took_ms, "epoch discovered"),
            RoleChange::Serving { state, leader, epoch, mode, took_ms } => {
                status.serving = Some(state);
                status.leader = Some(leader);
                status.epoch = epoch;
                self.proposals.reset();
                let mode = mode.map(zookeeper_name);
                tracing::info!(state = zookeeper_name(state), %leader, %epoch, mode, took_ms, "synchronized: serving clients");
            }
            RoleChange::Stopped => {
                *status = MemberStatus::default();
                tracing::info!("replication has shut down");
            }
        }
    }
}

/// Spells a server state or a sync mode as ZooKeeper's log does, such as `FOLLOWING` or `DIFF`.
fn zookeeper_name(variant: impl std::fmt::Debug) -> String {
    format!("{variant:?}").to_uppercase()
}
