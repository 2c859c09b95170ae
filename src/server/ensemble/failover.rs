//! Sends the messages that Zab uses to detect a failed leader quickly (fast failover), and reports failover events in the log and metrics.

use super::Ensemble;
use crate::admin::Metrics;
use crate::zab::{FailoverEvent, FailoverOp, MoveCause};

impl Ensemble {
    /// Executes one of Zab's fast failover operations. The caller holds the replica lock.
    #[cold]
    pub(crate) fn failover(&self, metrics: &Metrics, op: FailoverOp) {
        let Some(peers) = self.peers.get() else { return };
        match op {
            FailoverOp::Signal { to, signal } => peers.signal(to, signal),
            FailoverOp::Probe { stamp_ms, limit_ms } => peers.probe_leader(stamp_ms, limit_ms),
            FailoverOp::Redial { peer } => peers.redial(peer),
            FailoverOp::Lease { until_ms } => self.wake.set_lease(until_ms),
            FailoverOp::Event(event) => self.report(metrics, event),
        }
    }

    fn report(&self, metrics: &Metrics, event: FailoverEvent) {
        let counters = &metrics.own;
        match event {
            FailoverEvent::Switched { is_on: true } => tracing::info!("fast failover is on"),
            FailoverEvent::Switched { is_on: false } => {
                tracing::info!("fast failover is off: a member does not take part or answers too slowly, or every quorum needs this server")
            }
            FailoverEvent::LeaseLapsed => {
                counters.paddock_leader_lease_lapses.inc();
                tracing::info!("the leader lease has expired: reads wait until a quorum answers");
            }
            FailoverEvent::AwaitsQuorum { is_waiting } => {
                self.status.lock().awaits_quorum = is_waiting;
                if is_waiting {
                    tracing::warn!("too few followers are synchronized for a quorum: no client is served until more have their data");
                } else {
                    tracing::info!("a quorum is synchronized again: serving clients");
                }
            }
            FailoverEvent::Suspected { silence_ms, is_host_gone } => {
                counters.paddock_leader_suspicions.inc();
                tracing::warn!(silence_ms, is_host_gone, "the leader is not responding: asking the other voters to confirm");
            }
            FailoverEvent::Withdrawn => {
                counters.paddock_leader_suspicions_withdrawn.inc();
                tracing::info!("the leader is responding again");
            }
            FailoverEvent::TransferRefused(refusal) => *self.transfer_refusal.lock() = Some(refusal),
            FailoverEvent::Confirmed => counters.paddock_leader_suspicions_confirmed.inc(),
            FailoverEvent::LeadMoves { cause, successor } => {
                self.moves[cause as usize - 1].inc();
                let successor = successor.map_or_else(|| "elected".to_owned(), |sid| sid.to_string());
                tracing::info!(reason = cause.name(), successor, "stepping down as leader: {}", explain(cause));
            }
        }
    }
}

fn explain(cause: MoveCause) -> &'static str {
    match cause {
        MoveCause::Operator => "an operator requested a leadership transfer",
        MoveCause::Stop => "this server is about to stop",
        MoveCause::Disk => "this server's disk has stalled, and the other servers' disks are healthy",
        MoveCause::Links => "the followers are alive, but no quorum has a working link to the quorum port of this server",
        MoveCause::Cpu => "this server waits for CPU time much longer than the successor",
        MoveCause::Distance => "this server has much higher network latency to a quorum than the successor",
        MoveCause::Priority => "the successor has a higher paddock.leaderPriority",
    }
}
