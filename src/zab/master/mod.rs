//! Synchronizes learners with their master (the leader or an observer master), using the plan that `synchronization` chooses.
//!
//! A learner is sent the in-memory txns and subscribed to new proposals in a single step, so that it sees neither a gap nor a duplicate. No
//! proposals are queued for it before that step, so reading the log or sending a snapshot builds no backlog.

pub(super) mod failed_syncs;
pub(super) mod handler;
pub(super) mod observer_master;
pub(super) mod progress;
pub(super) mod synchronization;
pub(super) mod traffic;

use std::collections::{BTreeMap, BTreeSet};

use super::core::Core;
use super::eligibility::UNINITIALIZED;
use super::history::{fingerprint, follows};
use super::input::{HistorySlice, LinkId};
use super::output::{CloseReason, LearnerOp, Output};
use super::reconfiguration::offered_configuration;
use super::wire::message::Message;
use super::wire::packet::Packet;
use crate::ids::{Epoch, Zxid};
use failed_syncs::{FailedSyncs, SyncFailure};
use handler::{LearnerHandler, Stage};
use synchronization::{Offer, Plan, choose};

/// A leader or observer master, which synchronizes learners with its own history (ZooKeeper's `LearnerMaster`).
pub(super) trait LearnerMaster {
    /// The epoch of the current leader, which learners adopt when they synchronize with this server.
    fn epoch(&self) -> Epoch;

    fn now_ms(&self) -> i64;

    fn learners(&mut self) -> &mut BTreeMap<LinkId, LearnerHandler>;

    fn failed_syncs(&mut self) -> &mut FailedSyncs;

    fn offer<'a>(&self, core: &'a Core) -> Offer<'a>;

    /// Postpones a learner's synchronization until this server has committed the txns that the learner already has from this epoch.
    fn wait(&mut self, link: LinkId, core: &mut Core, outputs: &mut Vec<Output>);

    /// Whether the learner may now get a snapshot labelled with this epoch's first zxid. That label keeps a ZooKeeper learner that is ahead
    /// of this server from replaying its stale log.
    fn may_stamp(&self, link: LinkId, core: &Core) -> bool;

    fn close(&mut self, link: LinkId, reason: CloseReason, outputs: &mut Vec<Output>) {
        if let Some(handler) = self.remove(link) {
            handler.close(reason, outputs);
        }
    }

    /// Forgets a learner whose connection has ended, and records whether its synchronization has failed.
    fn remove(&mut self, link: LinkId) -> Option<LearnerHandler> {
        let now_ms = self.now_ms();
        let handler = self.learners().remove(&link)?;
        if let Some((sid, cause)) = handler.sid.zip(handler.failure) {
            self.failed_syncs().add(sid, cause, now_ms);
        }
        Some(handler)
    }

    /// Ends a synchronization that cannot succeed. The learner reconnects, and then gets the log or a snapshot, whichever is smaller.
    fn fail(&mut self, link: LinkId, cause: SyncFailure, outputs: &mut Vec<Output>) {
        let Some(handler) = self.learners().get_mut(&link) else { return };
        handler.failure = Some(cause);
        tracing::warn!(sid = handler.sid.map(|sid| sid.0), "cannot synchronize a learner: {}", cause.describe());
        self.close(link, CloseReason::Throttled, outputs);
    }

    /// Disconnects the learners that have timed out. Called once per PING interval.
    fn review_learners(&mut self, core: &mut Core, outputs: &mut Vec<Output>) {
        let now_ms = self.now_ms();
        let timing = core.timing;
        let mut slow = Vec::new();
        let mut trying = BTreeSet::new();
        for handler in self.learners().values_mut() {
            handler.review_lag(&timing, now_ms);
            trying.extend(handler.sid.filter(|_| handler.is_synchronizing() || handler.snapshot.is_some()));
            if handler.is_too_slow(now_ms, timing.init_limit_ms(), timing.sync_limit_ms()) {
                slow.push(handler.link);
                if handler.is_synchronizing() && handler.snapshot.is_some() {
                    handler.failure = Some(SyncFailure::Stalled);
                }
            }
        }
        slow.into_iter().for_each(|link| self.close(link, CloseReason::Silent, outputs));
        self.failed_syncs().forget_old(|sid| trying.contains(&sid), &timing, now_ms);
        core.history.is_log_read = self.learners().values().any(|handler| matches!(handler.stage, Stage::Reading { .. }));
    }

    /// Whether a quorum has this server's history.
    fn is_established(&self) -> bool {
        true
    }

    /// Sends a snapshot to a learner that has lost its data. A leader first asks a quorum to confirm its leadership.
    fn reseed(&mut self, link: LinkId, core: &Core, outputs: &mut Vec<Output>) {
        self.snapshot(link, core, outputs);
    }

    /// Whether this learner's synchronization must wait until the epoch is established or a digest mismatch is resolved.
    fn holds_back(&self, _link: LinkId, _core: &Core) -> bool {
        false
    }

    /// Returns the last shared zxid and its checksum, if the learner's last zxid `peer` is an uncommitted proposal of the previous leader.
    fn fork_point(&self, _peer: Zxid) -> Option<(Zxid, Option<u32>)> {
        None
    }

    /// Rejects a learner whose history has diverged from this server's.
    fn refuse(&mut self, link: LinkId, core: &mut Core, outputs: &mut Vec<Output>) {
        let epoch = self.epoch();
        let is_established = self.is_established();
        let Some(handler) = self.learners().get(&link) else { return };
        handler.signal(Message::Diverged { is_established }, epoch, outputs);
        if let Some(sid) = handler.sid.filter(|_| !is_established) {
            core.eligibility.meets_diverged_data(sid, false, &core.membership);
        }
        self.close(link, CloseReason::OtherPast, outputs);
    }

    /// Handles the Paddock-specific learner messages that a leader and an observer master treat alike, such as history comparison.
    fn compared(&mut self, link: LinkId, message: Message, core: &mut Core, outputs: &mut Vec<Output>) {
        let now_ms = self.now_ms();
        let starting_epoch = (!self.is_established()).then(|| self.epoch());
        if let (Message::Loss(_), Some(handler)) = (message, self.learners().get_mut(&link)) {
            handler.reports_loss = true;
        }
        match (message, self.learners().get_mut(&link)) {
            // An established leader has a quorum without this learner, so the learner's loss is not the ensemble's.
            (Message::Loss(record), Some(handler)) if starting_epoch >= Some(record.epoch()) => {
                let is_voter = handler.sid.is_some_and(|sid| core.membership.counts(sid));
                if is_voter && record.counter() == 0 && record > core.history.last() {
                    core.store_loss(record, outputs);
                    // The leader may already have described its history as lossless.
                    core.lineage.iter_mut().for_each(|(epoch, lineage)| lineage.lossless_since = *epoch);
                } else if is_voter {
                    handler.is_rolled_back = true;
                }
            }
            (Message::Ends { floor, fingerprint }, Some(handler)) => handler.end = Some((floor, fingerprint)),
            (Message::UnusedRestore(restore), Some(handler)) => handler.restore = Some(restore),
            (Message::DigestVoteRequest, Some(_)) => core.digest_vote.note_report(),
            (Message::KeepsConnections, Some(handler)) => handler.keeps_connections = true,
            (Message::TreeMemoryLimit(server, tree_limit), Some(handler)) => core.tree_limit_from_learner(handler, server, tree_limit),
            (Message::Progress { is_loading }, Some(handler)) => {
                handler.advanced_ms = now_ms;
                handler.is_loading = is_loading;
                if let Stage::Loading { at } = handler.stage
                    && !is_loading
                {
                    self.catch_up(link, at, core, outputs);
                }
            }
            (Message::Diverged { .. }, Some(_)) => self.refuse(link, core, outputs),
            (Message::RejectsDigest(rejection), Some(handler)) if handler.stage == Stage::Syncing => {
                handler.rejection = Some(rejection);
                handler.stage = Stage::Waiting;
                self.synchronize(link, core, outputs);
            }
            _ => {}
        }
    }

    /// Sends the zxid and checksum of the newest txn that both servers should have, if the learner can check them for divergence.
    fn tell_common(&mut self, link: LinkId, zxid: Zxid, fingerprint: Option<u32>, outputs: &mut Vec<Output>) {
        let epoch = self.epoch();
        let is_established = self.is_established();
        if let Some(handler) = self.learners().get(&link).filter(|handler| handler.end.is_some()) {
            handler.signal(Message::Common { zxid, fingerprint, is_established }, epoch, outputs);
        }
    }

    /// Tells a learner about possible data loss, so that the next leader ends all sessions if this leader fails before doing so.
    fn tell_loss(&mut self, link: LinkId, core: &Core, outputs: &mut Vec<Output>) {
        let epoch = self.epoch();
        // A synchronization can be interrupted after the last delivered txn, so proposals do not make the record obsolete.
        let record = core.eligibility.pending_loss(core.history.delivered());
        if let Some((handler, record)) = self.learners().get(&link).zip(record) {
            handler.signal(Message::Loss(record), epoch, outputs);
        }
    }

    fn tell_lineage(&mut self, link: LinkId, core: &Core, outputs: &mut Vec<Output>) {
        let epoch = self.epoch();
        let lineage = core.lineage_of(epoch);
        if let Some((handler, lineage)) = self.learners().get(&link).filter(|handler| handler.is_paddock).zip(lineage) {
            handler.signal(Message::Lineage(lineage), epoch, outputs);
        }
    }

    /// Synchronizes a learner, unless it must retry later or wait for the epoch.
    fn synchronize(&mut self, link: LinkId, core: &mut Core, outputs: &mut Vec<Output>) {
        self.tell_loss(link, core, outputs);
        self.tell_lineage(link, core, outputs);
        let now_ms = self.now_ms();
        let sid = self.learners().get(&link).and_then(|handler| handler.sid);
        if self.is_established() && sid.is_some_and(|sid| self.failed_syncs().is_paused(sid, &core.timing, now_ms)) {
            self.close(link, CloseReason::Throttled, outputs);
        } else if self.holds_back(link, core) {
            self.stage(link, Stage::Waiting);
        } else {
            self.start_synchronization(link, core, outputs);
        }
    }

    /// Chooses DIFF, TRUNC or SNAP for a learner, and starts the synchronization.
    fn start_synchronization(&mut self, link: LinkId, core: &mut Core, outputs: &mut Vec<Output>) {
        let is_established = self.is_established();
        let now_ms = self.now_ms();
        let Some(handler) = self.learners().get_mut(&link) else { return };
        handler.advanced_ms = now_ms;
        if handler.rejection.take().is_some() {
            // An established leader may already have sent proposals on this link, so the learner must reconnect for its snapshot.
            return if is_established { self.close(link, CloseReason::OtherPast, outputs) } else { self.snapshot(link, core, outputs) };
        }
        let compared = handler.compared_zxid();
        let peer = handler.last_zxid;
        let is_paddock = handler.is_paddock;
        let floor = handler.end.map_or(Zxid::ZERO, |(floor, _)| floor);
        // Until the voters' digests have been compared after a mismatch, avoid a snapshot: it could overwrite the correct tree.
        let is_counted = !is_established && is_paddock && core.digest_vote.is_known();
        // A learner that still has client connections was serving seconds ago and lacks few txns. A snapshot would disconnect the clients.
        let avoids_snapshot = handler.keeps_connections;
        let is_optional = !avoids_snapshot && !is_counted;
        if handler.has_diverged_from(&core.history) {
            return self.refuse(link, core, outputs);
        }
        core.forget_unreported_tree_limit(handler);
        let is_before_origin = core.origin.is_some_and(|origin| compared < origin);
        match core.history.at_or_below(compared).or(is_before_origin.then_some(Zxid::ZERO)) {
            Some(Zxid::ZERO) => self.tell_common(link, Zxid::ZERO, Some(0), outputs),
            Some(common) => self.tell_common(link, common, core.history.fingerprint(common), outputs),
            None if peer < Zxid::ZERO && compared > Zxid::ZERO && core.reads_disk => {
                self.stage(link, Stage::Reading { at: compared, has_begun: false });
                return outputs.push(Output::Learner(LearnerOp::ReadHistory { link, after: compared, is_optional: true, is_paddock }));
            }
            None => {}
        }
        if peer < Zxid::ZERO && compared > core.history.last() && compared.epoch() == self.epoch() && self.offer(core).knows_all {
            return self.refuse(link, core, outputs);
        }
        let is_throttled =
            self.is_throttled(link, core, core.diff_syncs_max, |stage| matches!(stage, Stage::Reading { .. } | Stage::Syncing));
        let mut offer = self.offer(core);
        offer.reads_disk |= is_counted;
        offer.forces_snapshot &= !is_counted;
        let fork = self.fork_point(peer).filter(|(to, _)| avoids_snapshot && *to >= floor && offer.reads_disk && !offer.forces_snapshot);
        match choose(peer, is_paddock, &offer) {
            Plan::Diff { .. } | Plan::Trunc { .. } | Plan::DiffFromDisk { .. } if is_throttled => {
                self.close(link, CloseReason::Throttled, outputs)
            }
            Plan::Diff { after } => self.begin(link, Packet::Diff { zxid: core.history.delivered() }, after, core, outputs),
            // Below `floor`, the learner cannot check that the histories match. TRUNC is irreversible, whereas SNAP keeps the old files.
            Plan::Trunc { to } if to < floor => self.snapshot(link, core, outputs),
            Plan::Trunc { to } => self.begin(link, Packet::Trunc { zxid: to }, to, core, outputs),
            Plan::DiffFromDisk { .. } | Plan::Snap if let Some((to, fingerprint)) = fork => {
                self.tell_common(link, to, fingerprint, outputs);
                self.begin(link, Packet::Trunc { zxid: to }, to, core, outputs);
            }
            Plan::DiffFromDisk { after } => {
                self.stage(link, Stage::Reading { at: after, has_begun: false });
                outputs.push(Output::Learner(LearnerOp::ReadHistory { link, after, is_optional, is_paddock }));
            }
            Plan::Snap if peer == UNINITIALIZED => self.reseed(link, core, outputs),
            Plan::Snap => self.snapshot(link, core, outputs),
            Plan::Await => self.wait(link, core, outputs),
            Plan::Refuse => self.refuse(link, core, outputs),
        }
    }

    /// Whether to refuse this learner because it is an observer and `limit` learners are already in the stages that `counts` selects.
    fn is_throttled(&mut self, link: LinkId, core: &Core, limit: u32, counts: fn(&Stage) -> bool) -> bool {
        let learners = self.learners();
        let observer = learners.get(&link).filter(|handler| handler.is_observer).and_then(|handler| handler.sid);
        observer.is_some_and(|sid| !core.membership.is_participant(sid))
            && learners.values().filter(|other| counts(&other.stage)).count() >= limit as usize
    }

    fn begin(&mut self, link: LinkId, how: Packet, after: Zxid, core: &Core, outputs: &mut Vec<Output>) {
        if let Some(handler) = self.learners().get_mut(&link) {
            handler.send(how, outputs);
            self.catch_up(link, after, core, outputs);
        }
    }

    fn stage(&mut self, link: LinkId, stage: Stage) {
        if let Some(handler) = self.learners().get_mut(&link) {
            handler.stage = stage;
        }
    }

    /// Starts a SNAP. A ZooKeeper learner that is ahead gets a snapshot labelled ("stamped") with this epoch's first zxid, so that it never
    /// replays its stale log tail (docs/protocol/quorum.md §6.3). Such a learner waits until the epoch is established, unless the quorum
    /// needs it, because until then another leader could reuse the epoch and mistake the snapshot for its own history.
    fn snapshot(&mut self, link: LinkId, core: &Core, outputs: &mut Vec<Output>) {
        if self.is_throttled(link, core, core.snap_syncs_max, |stage| matches!(stage, Stage::Freezing | Stage::Streaming { .. })) {
            return self.close(link, CloseReason::Throttled, outputs);
        }
        let may_stamp = self.may_stamp(link, core);
        let Some(handler) = self.learners().get_mut(&link) else { return };
        let needs_stamp = !handler.is_paddock && handler.last_zxid > core.history.delivered();
        if needs_stamp && !may_stamp {
            handler.stage = Stage::Waiting;
        } else {
            handler.stage = Stage::Freezing;
            outputs.push(Output::Learner(LearnerOp::TakeSnapshot(link)));
        }
    }

    /// Retries the synchronization of waiting learners. Called after a commit, at the start of broadcast, and when a learner is lost.
    fn resume_waiting(&mut self, core: &mut Core, outputs: &mut Vec<Output>) {
        let delivered = core.history.delivered();
        let epoch = self.epoch();
        // A learner that waits for a commit resumes once its last txn is delivered. All other waiting learners are retried every time.
        let is_due = |handler: &&LearnerHandler| {
            let awaits_commit = handler.last_zxid.epoch() == epoch && handler.last_zxid > delivered;
            handler.stage == Stage::Waiting && !awaits_commit
        };
        let waiting: Vec<LinkId> = self.learners().values().filter(is_due).map(|handler| handler.link).collect();
        for link in waiting {
            self.synchronize(link, core, outputs);
        }
    }

    /// Sends a learner the txns that were read from the log on disk. Falls back to SNAP if they do not continue the learner's history.
    fn history_read(&mut self, link: LinkId, slice: Option<HistorySlice>, core: &mut Core, outputs: &mut Vec<Output>) {
        let epoch = self.epoch();
        let now_ms = self.now_ms();
        let Some(handler) = self.learners().get(&link) else { return };
        let Stage::Reading { mut at, mut has_begun } = handler.stage else { return };
        if let Some(slice) = slice.as_ref().filter(|_| !has_begun) {
            let common = if slice.begins_exactly { at } else { Zxid::ZERO };
            self.tell_common(link, common, slice.base.as_deref().map(fingerprint), outputs);
        }
        let Some(handler) = self.learners().get_mut(&link) else { return };
        // A learner with a negative last zxid needs a snapshot first. Until then, the log is read only to check its history for divergence.
        let peer = handler.last_zxid;
        let takes_txns = has_begun || peer >= Zxid::ZERO;
        // The log lacks a snapshot's last txn if this server got that txn by a snapshot or a restore. All later txns are of this epoch.
        let follows_snapshot =
            |slice: &HistorySlice| handler.snapshot == Some(at) && slice.txns.first().is_some_and(|(zxid, _)| zxid.epoch() == epoch);
        let Some(slice) = slice.filter(|slice| takes_txns && (slice.begins_exactly || follows_snapshot(slice))) else {
            if has_begun {
                self.fail(link, SyncFailure::LogUnreadable, outputs);
            } else if peer == UNINITIALIZED {
                self.reseed(link, core, outputs);
            } else {
                self.snapshot(link, core, outputs);
            }
            return;
        };
        let before = at;
        let mut sent_bytes = 0;
        for (zxid, payload) in slice.txns.into_iter().take_while(|(zxid, _)| *zxid <= core.history.delivered()) {
            if !follows(at, zxid) {
                // The local log has a gap (ZOOKEEPER-2846), which only a snapshot can bridge.
                break;
            }
            if !has_begun {
                has_begun = true;
                handler.send(Packet::Diff { zxid: core.history.delivered() }, outputs);
            }
            sent_bytes += payload.len() as u64;
            handler.send(Packet::Proposal { zxid, payload }, outputs);
            handler.sent = zxid;
            if !handler.is_paddock {
                handler.send(Packet::Commit { zxid }, outputs);
            }
            at = zxid;
        }
        if has_begun && handler.is_paddock && at > before {
            handler.send(Packet::Commit { zxid: at }, outputs);
        }
        handler.stage = Stage::Reading { at, has_begun };
        if at == before {
            // The log on disk does not connect to the history in memory, so treat the read as failed.
            self.history_read(link, None, core, outputs);
        } else if handler.pace.note_sent(sent_bytes, core.delivered_bytes, &core.timing, now_ms) {
            self.catch_up(link, at, core, outputs);
        } else {
            self.fail(link, SyncFailure::TooSlow, outputs);
        }
    }

    /// Sends the txns after `at` from memory if possible, and otherwise requests the next batch from disk.
    fn catch_up(&mut self, link: LinkId, at: Zxid, core: &Core, outputs: &mut Vec<Output>) {
        let epoch = self.epoch();
        let now_ms = self.now_ms();
        let Some(handler) = self.learners().get_mut(&link) else { return };
        handler.advanced_ms = now_ms;
        if core.history.at_or_below(at) == Some(at) {
            feed(handler, at, epoch, now_ms, core, outputs);
        } else {
            handler.stage = Stage::Reading { at, has_begun: true };
            outputs.push(Output::Learner(LearnerOp::ReadHistory { link, after: at, is_optional: false, is_paddock: handler.is_paddock }));
        }
    }

    fn snapshot_taken(&mut self, link: LinkId, at: Zxid, core: &Core, outputs: &mut Vec<Output>) {
        let epoch = self.epoch();
        let Some(handler) = self.learners().get_mut(&link).filter(|handler| handler.stage == Stage::Freezing) else { return };
        assert!(at <= core.history.delivered(), "a snapshot holds what is delivered: {at}, delivered is {}", core.history.delivered());
        let needs_stamp = !handler.is_paddock && handler.last_zxid > at;
        if needs_stamp && at.epoch() == epoch {
            // A learner can be ahead of this snapshot only by claiming a txn that was never proposed.
            self.close(link, CloseReason::Misbehaved, outputs);
            return;
        }
        let zxid = if needs_stamp { epoch.zxid() } else { at };
        handler.send(Packet::Snap { zxid }, outputs);
        handler.stage = Stage::Streaming { at };
        handler.snapshot = Some(at);
        handler.failure = Some(SyncFailure::ConnectionLost);
        outputs.push(Output::Learner(LearnerOp::StreamSnapshot(link)));
    }

    /// Continues with the txns after the snapshot, once the whole snapshot has been written to the connection. If the learner reports its
    /// progress, the txns follow only after it has loaded the snapshot.
    fn snapshot_sent(&mut self, link: LinkId, core: &Core, outputs: &mut Vec<Output>) {
        let now_ms = self.now_ms();
        let Some(handler) = self.learners().get_mut(&link) else { return };
        let Stage::Streaming { at } = handler.stage else { return };
        handler.sent = at;
        if handler.is_loading {
            handler.stage = Stage::Loading { at };
            handler.advanced_ms = now_ms;
        } else {
            self.catch_up(link, at, core, outputs);
        }
    }
}

/// Sends an observer INFORM for the txns up to `last`. They are taken from `outputs[first..]`, because the history may have dropped them.
pub(super) fn inform(handler: &mut LearnerHandler, first: usize, last: Zxid, outputs: &mut Vec<Output>) {
    for index in first..outputs.len() {
        if let Output::Deliver { zxid, payload } = &outputs[index]
            && *zxid <= last
        {
            let zxid = *zxid;
            let packet = Packet::Inform { zxid, payload: payload.clone() };
            handler.send_commit(zxid, packet, outputs);
        }
    }
}

/// Sends a learner the digest of the tree. If some delivered txns have not been applied yet, the learner is marked to get a newer digest
/// before UPTODATE, because an idle ensemble sends no later txn that would carry one.
fn tell_digest(handler: &mut LearnerHandler, epoch: Epoch, core: &Core, outputs: &mut Vec<Output>) {
    if let Some(digest) = core.digest_vote.applied {
        handler.signal(Message::LeaderTree(digest), epoch, outputs);
        handler.lacks_digest = digest.zxid < core.history.delivered();
    }
}

pub(super) fn send_up_to_date(handler: &mut LearnerHandler, epoch: Epoch, now_ms: i64, core: &Core, outputs: &mut Vec<Output>) {
    if handler.lacks_digest {
        tell_digest(handler, epoch, core, outputs);
    }
    handler.serves(now_ms);
    handler.send(Packet::UpToDate, outputs);
}

/// Sends a learner the delivered txns after `after`, NEWLEADER and the outstanding proposals, and subscribes it to new proposals.
///
/// Outstanding proposals must follow NEWLEADER. A ZooKeeper learner treats the last configuration that it receives as the proposed one, and
/// the configuration in NEWLEADER may be older than an outstanding reconfiguration.
fn feed(handler: &mut LearnerHandler, after: Zxid, epoch: Epoch, now_ms: i64, core: &Core, outputs: &mut Vec<Output>) {
    handler.sent = after;
    let delivered = core.history.above(after).take_while(|(_, _, is_delivered)| *is_delivered);
    for (zxid, payload, _) in delivered {
        handler.send(Packet::Proposal { zxid, payload }, outputs);
        handler.sent = zxid;
        if !handler.is_paddock {
            handler.send(Packet::Commit { zxid }, outputs);
        }
    }
    if handler.is_paddock && handler.sent > after {
        handler.send(Packet::Commit { zxid: handler.sent }, outputs);
    }
    if core.digest_vote.applied.is_some() {
        handler.signal(Message::SupportsDigestVote, epoch, outputs);
    }
    tell_digest(handler, epoch, core, outputs);
    if let Some(since) = core.move_records.since(epoch) {
        handler.signal(Message::RecordsMoves(since), epoch, outputs);
    }
    core.tree_limits.tell_all(handler, epoch, outputs);
    handler.told = core.history.delivered();
    handler.stage = Stage::Syncing;
    handler.send(Packet::NewLeader { epoch, config: Some(offered_configuration(core, epoch)) }, outputs);
    if !handler.is_observer {
        for (zxid, payload, _) in core.history.above(core.history.delivered()) {
            handler.send(Packet::Proposal { zxid, payload }, outputs);
            handler.proposed(zxid, now_ms);
        }
    }
}
