//! Defines [`Replica`] with its constructors, settings and accessors. `turn.rs` handles its inputs.

use std::sync::Arc;

use bytes::Bytes;

use super::clients::handshakes::Handshakes;
use super::clients::isolation::Isolation;
use super::clients::kept::KeptConnections;
use super::clients::local_sessions::LocalSessions;
use super::common::Common;
use super::configuration;
use super::input::Now;
use super::leader::Leading;
use super::learner::digest_check::has_client_data;
use super::role::Role;
use super::shared::Shared;
use crate::ids::{Epoch, ServerId, SessionId, Zxid};
use crate::request::prepare::WriteRules;
use crate::session::SessionTable;
use crate::tree::data_tree::DataTree;
use crate::tree::snapshot_walk::SnapshotStart;
use crate::zab::{
    Configuration, DurableState, HistoryLimits, LearnerCounts, LearnerProgress, LinkId, Membership, ObserverTraffic, Output, Recovered,
    RestorePoint, Settings, Timing, Zab,
};

/// Settings of a replica.
#[derive(Clone, Debug)]
pub struct ReplicaSettings {
    /// The high byte of the session ids allocated here. As in ZooKeeper, it is the low byte of the server id, or 1 when standalone.
    pub server_id: u8,
    /// The setting `tickTime`.
    pub tick_time_ms: i64,
    /// Maximum number of sessions. A client that asks for one more is disconnected.
    pub sessions_max: usize,
    /// How long a server must lack a leader before it enters read-only mode, in ms. `None` if `readonlymode.enabled` is off.
    pub read_only_delay_ms: Option<i64>,
    /// Whether clients are accepted while this server leads (`leaderServes`).
    pub leader_serves: bool,
    /// Whether new sessions of a member are local. Off on a standalone server.
    pub local_sessions: LocalSessions,
    /// The seed for hash tables. It is passed in so that simulations are reproducible.
    pub seed: u64,
    /// The settings that control the validation of writes.
    pub rules: WriteRules,
}

/// Creates the Zab state machine of a standalone server, which is a leader with a quorum of one.
fn standalone(settings: &ReplicaSettings, last_zxid: Zxid, loss: Option<Zxid>, now: Now) -> Zab {
    let server_id = ServerId(i64::from(settings.server_id));
    let zab_settings = Settings {
        server_id,
        membership: Membership::new(Configuration::alone(server_id)),
        reader: None,
        parse_configuration: |_| None,
        is_standalone: true,
        timing: Timing::new(settings.tick_time_ms, 1, 1),
        // There is no learner to keep history for.
        history: HistoryLimits { delivered_count_max: 0, delivered_bytes_max: 0 },
        reads_disk: false,
        forces_snapshot: false,
        has_observer_masters: false,
        seed: settings.seed,
    };
    let mut outputs = Vec::new();
    let durable = DurableState { loss, ..DurableState::new(Recovered { last_zxid, ..Recovered::default() }) };
    let zab = Zab::new(zab_settings, durable, now.wall_ms, now.monotonic_ms, &mut outputs);
    assert!(outputs.is_empty(), "a standalone server leads at once: {outputs:?}");
    zab
}

/// One replica of the ensemble.
pub struct Replica {
    pub(super) shared: Arc<Shared>,
    pub(super) common: Common,
    pub(super) role: Role,
    pub(super) kept: KeptConnections,
    pub(super) handshakes: Handshakes,
    pub(super) isolation: Isolation,
    /// Txns that Zab has delivered, and that have not been applied to the tree yet.
    pub(super) delivered: Vec<Bytes>,
    /// An empty vector that is swapped with `Common::outputs` to reuse its allocation.
    pub(super) spare: Vec<Output>,
}

impl Replica {
    /// Creates a standalone server from the recovered tree and sessions, and the stored record of possible data loss. Each session's
    /// timeout starts again.
    #[must_use]
    pub fn standalone(settings: ReplicaSettings, shared: Arc<Shared>, sessions: &[(SessionId, i32)], loss: Option<Zxid>, now: Now) -> Self {
        let (last_zxid, digest) = {
            let mut tree = shared.tree.write();
            // The data may come from an ensemble, and Curator would connect to its members.
            if configuration::of_tree(&tree).is_some() {
                tree.put_config(&[], Zxid::ZERO, now.wall_ms);
            }
            tree.set_committed(true);
            (tree.last_zxid(), tree.digest())
        };
        let zab = standalone(&settings, last_zxid, loss, now);
        let role = Role::Leading(Box::new(Leading::new(settings.seed, digest)));
        let mut replica = Self::new(Common::new(settings, zab, Vec::new(), sessions, now), role, shared);
        replica.end_sessions_after_loss(now);
        replica.close_orphans(now);
        replica
    }

    /// Creates an ensemble member from the recovered tree and sessions. The first call of [`Self::handle`] emits its initial effects.
    /// [`DurableState::has_data`] is taken from the tree.
    #[must_use]
    pub fn member(
        settings: ReplicaSettings,
        (mut ensemble, mut durable): (Settings, DurableState),
        shared: Arc<Shared>,
        sessions: &[(SessionId, i32)],
        now: Now,
    ) -> Self {
        if let Some(last_seen) = ensemble.reader.and_then(|_| configuration::of_tree(&shared.tree.read())) {
            ensemble.membership.propose(last_seen);
        }
        durable.has_data = Some(has_client_data(&shared.tree.read()));
        let mut outputs = Vec::new();
        let zab = Zab::new(ensemble, durable, now.wall_ms, now.monotonic_ms, &mut outputs);
        let mut common = Common::new(settings, zab, outputs, sessions, now);
        common.sessions.stop_serving();
        common.note_loaded(&shared.tree.read());
        common.put_config(&mut shared.tree.write(), now);
        Self::new(common, Role::Idle { looking_since_ms: None }, shared)
    }

    /// Makes this server propose one session close at a time, so that a simulation with few znodes exercises the queue of closes.
    pub fn close_sessions_one_by_one(&mut self) {
        self.common.close_batch_bytes = 1;
    }

    /// Whether session closes are waiting to be proposed. Each call of [`Self::handle`] tries to propose them.
    pub(crate) fn has_queued_closes(&self) -> bool {
        matches!(&self.role, Role::Leading(leading) if !leading.closes.is_empty())
    }

    fn new(common: Common, role: Role, shared: Arc<Shared>) -> Self {
        Self {
            shared,
            common,
            role,
            kept: KeptConnections::default(),
            handshakes: Handshakes::default(),
            isolation: Isolation::default(),
            delivered: Vec::new(),
            spare: Vec::new(),
        }
    }

    /// Replaces the tree and sessions after a truncation or a snapshot installation, and restarts the session timeouts. Call it while the
    /// server is not serving, before passing the input that reports the operation's completion.
    pub fn reload(&mut self, (mut tree, sessions): (DataTree, Vec<(SessionId, i32)>), now: Now) {
        debug_assert!(!self.is_serving(), "the applied state is replaced only while no client is served");
        self.kept.is_state_replaced = true;
        self.common.sessions.reload(&sessions, now.monotonic_ms);
        if self.common.settings.rules.reconfig_enabled {
            self.common.zab.replace_configuration(configuration::of_tree(&tree));
        }
        self.common.put_config(&mut tree, now);
        self.common.mismatch_since = None;
        self.common.note_loaded(&tree);
        *self.shared.tree.write() = tree;
    }

    /// Changes the limit on new sessions, and whether quotas refuse writes.
    pub(crate) fn set_limits(&mut self, sessions_max: usize, enforce_quota: bool) {
        self.common.settings.sessions_max = sessions_max;
        self.common.settings.rules.enforce_quota = enforce_quota;
    }

    /// Describes the settings in force, without the seed.
    #[cfg(test)]
    pub(crate) fn applied_settings(&self) -> String {
        format!("{:?} {}", ReplicaSettings { seed: 0, ..self.common.settings.clone() }, self.common.zab.applied_settings())
    }

    /// Expires a session at an operator's request. Returns false if the session is unknown, or if this server is not the leader.
    pub(crate) fn expire_at_next_tick(&mut self, session: SessionId) -> bool {
        self.common.sessions.force_expiry(session)
    }

    pub(crate) fn set_sessions_max(&mut self, sessions_max: usize) {
        self.common.settings.sessions_max = sessions_max;
    }

    /// Applies the setting `paddock.limitError`.
    pub(crate) fn set_compatible_limit_error(&mut self, is_compatible: bool) {
        self.common.settings.rules.has_compatible_limit_error = is_compatible;
    }

    /// Sets this server's memory limit for the tree. The other servers are informed after the next input.
    pub(crate) fn set_tree_limit(&mut self, tree_limit: Option<crate::zab::TreeMemoryLimit>) {
        self.common.zab.set_tree_limit(tree_limit);
    }

    /// Records that the installation of the leader's snapshot has advanced.
    pub(crate) fn note_load_progress(&mut self) {
        self.common.zab.note_load_progress();
    }

    /// Sets the largest tree that this server's volumes can hold, as the bytes of its snapshot.
    pub(crate) fn set_volume_limit(&mut self, limit: Option<i64>) {
        self.common.zab.set_volume_limit(limit);
    }

    /// Returns the largest tree that a quorum can store, if this server leads and a tree of `tree_bytes` is larger.
    pub(crate) fn exceeded_volume_limit(&self, tree_bytes: i64) -> Option<i64> {
        self.common.zab.exceeded_volume_limit(tree_bytes)
    }

    /// Returns the server with the lowest memory limit for the tree, and that limit in bytes. Considers this server and the voters that
    /// keep their tree on disk (if `on_disk`) or in memory (otherwise).
    #[must_use]
    pub(crate) fn lowest_tree_limit(&self, on_disk: bool) -> Option<(ServerId, i64)> {
        self.common.zab.lowest_tree_limit(on_disk)
    }

    /// Changes the timeouts with which Zab detects failures, starting with the next input.
    pub(crate) fn set_timing(&mut self, timing: Timing) {
        self.common.zab.set_timing(timing);
    }

    /// Records whether a member's election port accepted the last connection.
    pub(crate) fn note_election_port(&mut self, sid: ServerId, is_open: bool) {
        self.common.zab.note_election_port(sid, is_open);
    }

    /// Changes the settings for automatic leadership transfers.
    pub(crate) fn set_placement(&mut self, placement: crate::zab::Placement) {
        self.common.zab.set_placement(placement);
    }

    /// Limits how many learners may synchronize at once by SNAP and by DIFF. An observer beyond a limit is disconnected, and retries.
    pub(crate) fn limit_syncs(&mut self, snap_syncs_max: u32, diff_syncs_max: u32) {
        self.common.zab.limit_syncs(snap_syncs_max, diff_syncs_max);
    }

    /// Makes this observer try `master` as its next observer master, and returns the current quorum connection for the caller to close.
    /// Returns `None` if `master` cannot serve this observer.
    pub(crate) fn prefer_master(&mut self, master: ServerId) -> Option<LinkId> {
        self.common.zab.prefer_master(master)
    }

    /// The txns that this learner has received from the leader while its own history on disk is being replaced.
    pub(crate) fn held_txns(&self) -> Vec<Bytes> {
        self.common.zab.held_txns()
    }

    /// Returns the quorum connection to a learner of this leader, or to an observer of this follower.
    pub(crate) fn learner_link(&mut self, learner: ServerId) -> Option<LinkId> {
        self.common.zab.learner_link(learner)
    }

    /// Returns the point in the txn history at which an operator's snapshot would be restored now.
    ///
    /// # Errors
    /// A message for the operator if this server cannot restore a snapshot now.
    pub(crate) fn restore_point(&self) -> Result<RestorePoint, &'static str> {
        self.common.zab.restore_point()
    }

    /// Switches to a restored tree, ends all sessions, and returns the old tree. The new tree must be durable and all clients disconnected.
    /// The ephemerals of `sessions` remain until their clients reconnect or time out. An ensemble leader steps down ([`Zab::restored`]).
    /// `accepted` is the new accepted epoch, or `None` when standalone.
    pub(crate) fn restored(&mut self, tree: DataTree, sessions: &[(SessionId, i32)], accepted: Option<Epoch>, now: Now) -> DataTree {
        // Flag the sessions as closing, so that any of their requests that are still queued will be rejected.
        self.common.sessions.cells().for_each(|cell| cell.set_closing());
        self.common.sessions.reload(sessions, now.monotonic_ms);
        self.kept.is_state_replaced = true;
        let zxid = tree.last_zxid();
        self.common.note_loaded(&tree);
        let old = std::mem::replace(&mut *self.shared.tree.write(), tree);
        match accepted {
            Some(accepted) => {
                self.role = Role::Idle { looking_since_ms: None };
                self.common.zab.restored(zxid, accepted, now.monotonic_ms, &mut self.common.outputs);
            }
            None => {
                let tree_limit = self.common.zab.own_tree_limit();
                *self = Self::standalone(self.common.settings.clone(), Arc::clone(&self.shared), sessions, Some(zxid), now);
                self.set_tree_limit(tree_limit);
            }
        }
        old
    }

    /// Returns traffic statistics for each observer that is connected to this leader or follower.
    pub(crate) fn observer_traffic(&mut self) -> Vec<ObserverTraffic> {
        self.common.zab.observer_traffic()
    }

    /// Resets the packet counters of all connected learners.
    pub(crate) fn reset_observer_traffic(&mut self) {
        self.common.zab.reset_observer_traffic();
    }

    // Read-only accessors.

    /// The latest time at which a quorum is known to have followed this server, in monotonic ms. `None` unless it leads an ensemble.
    #[must_use]
    pub(crate) fn leadership_confirmed_ms(&self) -> Option<i64> {
        self.common.zab.heard_of_ms().filter(|_| matches!(self.role, Role::Leading(_)))
    }

    /// Whether this server cannot rely on its data.
    pub(crate) fn is_recovering(&self) -> bool {
        self.common.zab.recovery_cause().is_some()
    }

    /// The Zab state machine, for read-only queries such as whether this server may vote.
    #[must_use]
    pub fn ordering(&self) -> &Zab {
        &self.common.zab
    }

    /// The global sessions, which are replicated to every server.
    #[must_use]
    pub fn sessions(&self) -> &SessionTable {
        &self.common.sessions
    }

    /// The sessions that only this server knows; `None` where local sessions are off.
    #[must_use]
    pub fn local_sessions(&self) -> Option<&SessionTable> {
        let local = &self.common.local_sessions;
        local.are_on().then(|| local.table())
    }

    /// Whether this server is serving as a leader or learner. Only then is all applied state committed, and safe to snapshot.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        matches!(self.role, Role::Leading(_) | Role::Learning(_))
    }

    /// When the caller must next pass the input `Zab(Tick)`, in monotonic ms.
    #[must_use]
    pub fn wake_ms(&self) -> Option<i64> {
        let core_ms = self.common.zab.wake_ms();
        let deadlines_ms = [core_ms, self.read_only_at_ms(), self.isolation_check_at_ms(), self.kept.due_ms(), self.handshakes.due_ms()];
        deadlines_ms.into_iter().flatten().min()
    }

    /// Counts the learners connected to this leader. The counts are zero on any other server.
    #[must_use]
    pub(crate) fn learner_counts(&self) -> LearnerCounts {
        self.common.zab.learner_counts()
    }

    /// The progress of each learner of this leader, or of each observer of this follower.
    #[must_use]
    pub(crate) fn learner_progress(&self) -> Vec<LearnerProgress> {
        self.common.zab.learner_progress()
    }

    /// Bytes of the txns that are proposed and not applied.
    #[must_use]
    pub(crate) fn uncommitted_bytes(&self) -> usize {
        self.common.zab.uncommitted_bytes()
    }

    /// The leader or observer master that this observer is connected to.
    #[must_use]
    pub(crate) fn learner_master(&self) -> Option<ServerId> {
        self.common.zab.learner_master()
    }

    /// When this learner last heard from its leader or observer master. `None` on other servers.
    pub(crate) fn master_heard_ms(&self) -> Option<i64> {
        self.common.zab.master_heard_ms()
    }

    /// The observers of this follower; `None` unless it serves observers.
    #[must_use]
    pub(crate) fn observer_counts(&self) -> Option<LearnerCounts> {
        self.common.zab.observer_counts()
    }

    /// Number of unanswered syncs.
    #[must_use]
    pub(crate) fn pending_sync_count(&self) -> usize {
        match &self.role {
            Role::Leading(leading) => leading.pending_sync_count(),
            Role::Learning(learning) => learning.unanswered.sync_count(),
            Role::Idle { .. } | Role::ReadOnly(_) => 0,
        }
    }

    /// Starts a snapshot of the current sessions and tree, and appends the sections that precede the znodes to `out`.
    pub fn begin_snapshot(&self, out: &mut Vec<u8>) -> SnapshotStart {
        let sessions: Vec<(SessionId, i32)> = self.common.sessions.iter().collect();
        self.shared.tree.write().begin_snapshot(&sessions, out)
    }

    /// Number of txns that are proposed and not applied.
    #[must_use]
    pub fn outstanding_count(&self) -> usize {
        self.common.zab.outstanding_count()
    }
}
