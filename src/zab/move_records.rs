//! Tracks since which epoch all leaders have logged session moves, the reconnections to another server (docs/protocol/quorum.md §7.7).
//!
//! A server may keep its client connections through a leader change only if none of their sessions can have reconnected elsewhere
//! unnoticed. An absence of logged moves does not prove this, because an intermediate leader may not log moves. Each leader therefore
//! announces the epoch since which all leaders have logged them.

use crate::ids::Epoch;

#[derive(Debug, Default)]
pub(super) struct MoveRecords {
    /// Whether this server, as the leader, logs a txn when a session reconnects to another server.
    pub(super) is_on: bool,
    /// An inclusive range of epochs in which every established leader logged each session's reconnection to another server.
    epochs: Option<(Epoch, Epoch)>,
}

impl MoveRecords {
    /// Extends the range of epochs whose leaders logged sessions that changed servers to `epoch`, which this server is about to lead. The
    /// range can include all epochs after `adopted`, this server's previous `currentEpoch`: discovery proved that none was established.
    pub(super) fn lead(&mut self, adopted: Epoch, epoch: Epoch) {
        if self.is_on {
            let known = self.epochs.filter(|(_, last)| *last >= adopted).map(|(first, _)| first);
            self.epochs = Some((known.map_or(adopted.next(), |first| first.min(adopted.next())), epoch));
        }
    }

    /// Records the announcement of the leader of `epoch` that all leaders since `first` have logged sessions that changed servers.
    pub(super) fn told(&mut self, first: Epoch, epoch: Epoch) {
        self.epochs = Some((first, epoch));
    }

    /// The epoch since which all leaders have logged sessions that changed servers. `None` if the leader of `epoch` does not log them.
    pub(super) fn since(&self, epoch: Epoch) -> Option<Epoch> {
        self.epochs.filter(|(_, last)| *last == epoch).map(|(first, _)| first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_that_logs_no_session_moves_restarts_the_epoch_range() {
        let mut records = MoveRecords { is_on: true, epochs: None };
        records.told(Epoch(2), Epoch(4));
        records.lead(Epoch(4), Epoch(7));
        assert_eq!((records.since(Epoch(7)), records.since(Epoch(4))), (Some(Epoch(2)), None));
        // This server followed the leader of epoch 8, which did not announce that it logs session moves.
        assert_eq!(records.since(Epoch(8)), None);
        records.lead(Epoch(8), Epoch(10));
        assert_eq!(records.since(Epoch(10)), Some(Epoch(9)));
        records.is_on = false;
        records.lead(Epoch(10), Epoch(11));
        assert_eq!(records.since(Epoch(11)), None);
    }
}
