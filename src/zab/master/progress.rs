//! Progress of a learner as its master sees it, for metrics.

use super::handler::{LearnerHandler, Stage};
use crate::ids::{ServerId, Zxid};
use crate::zab::input::LinkId;

/// The replication progress of one learner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LearnerProgress {
    /// The learner.
    pub sid: ServerId,
    /// The learner's connection.
    pub link: LinkId,
    /// Whether the learner is an observer.
    pub is_observer: bool,
    /// Whether the learner has been sent UPTODATE.
    pub is_synced: bool,
    /// The number of unacknowledged proposals, or `None` unless the learner is a synchronized follower.
    pub unacked: Option<u32>,
    /// When the wait for the learner's outstanding ACK or PING reply began, or `None` if no reply is outstanding.
    pub due_since_ms: Option<i64>,
    /// When the learner's last packet arrived.
    pub heard_ms: i64,
}

impl LearnerHandler {
    /// Returns `None` until the learner has sent its server id.
    pub(in crate::zab) fn progress(&self) -> Option<LearnerProgress> {
        let due = self.due.filter(|_| self.is_in_sync());
        let counter = |zxid: Zxid| if zxid.epoch() == self.sent.epoch() { zxid.counter() } else { 0 };
        let unacked = due.map_or(0, |(watched, _)| {
            // Before its first ACK in this epoch, the learner has every txn before the first proposal that it was sent.
            let has = if counter(self.acked) > 0 { counter(self.acked) } else { counter(watched).saturating_sub(1) };
            self.sent.counter().saturating_sub(has)
        });
        Some(LearnerProgress {
            sid: self.sid?,
            link: self.link,
            is_observer: self.is_observer,
            is_synced: self.stage == Stage::Synced,
            unacked: self.is_in_sync().then_some(unacked),
            due_since_ms: due.map(|(_, since_ms)| since_ms).into_iter().chain(self.oldest_ping_ms()).min(),
            heard_ms: self.heard_ms,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Epoch;

    #[test]
    fn txns_from_before_a_follower_joined_do_not_count_as_lag() {
        let zxid = |counter| Zxid::new(Epoch(2), counter);
        let lag = |handler: &LearnerHandler| handler.progress().and_then(|progress| Some((progress.unacked?, progress.due_since_ms)));
        let mut handler = LearnerHandler::new(LinkId(1), 0);
        (handler.sid, handler.stage, handler.sent) = (Some(ServerId(1)), Stage::Synced, zxid(500));
        assert_eq!(lag(&handler), Some((0, None)));
        (501..=503).for_each(|counter| handler.proposed(zxid(counter), 7));
        assert_eq!(lag(&handler), Some((3, Some(7))));
        handler.pinged(8);
        handler.ack(zxid(501), 9);
        assert_eq!(lag(&handler), Some((2, Some(8))));
        handler.ack(zxid(503), 10);
        handler.ponged();
        assert_eq!(lag(&handler), Some((0, None)));
    }
}
