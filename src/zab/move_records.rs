//! Which leaders have recorded in the log that sessions moved to another server (docs/protocol/quorum.md §7.7).
//!
//! Only a leader knows where a client is connected, and that knowledge ends with its role. A server may keep its connections through a change
//! of leader only if no session can have moved without a txn since. A leader in between may have left no txn at all, so each leader tells
//! since which epoch all leaders have recorded moves.

use crate::ids::Epoch;

/// What a server knows of the leaders up to its own.
#[derive(Debug, Default)]
pub(super) struct MoveRecords {
    /// Whether this server records moves when it leads.
    pub(super) is_on: bool,
    /// Every established epoch from the first to the second had a leader that did.
    epochs: Option<(Epoch, Epoch)>,
}

impl MoveRecords {
    /// A quorum has accepted this server's `epoch`. So none was established after `adopted`, the epoch whose history it has.
    pub(super) fn lead(&mut self, adopted: Epoch, epoch: Epoch) {
        if self.is_on {
            let known = self.epochs.filter(|(_, last)| *last >= adopted).map(|(first, _)| first);
            self.epochs = Some((known.map_or(adopted.next(), |first| first.min(adopted.next())), epoch));
        }
    }

    /// The leader of `epoch` has told it.
    pub(super) fn told(&mut self, first: Epoch, epoch: Epoch) {
        self.epochs = Some((first, epoch));
    }

    /// The epoch since which all leaders record moves; `None` if that of `epoch` does not.
    pub(super) fn since(&self, epoch: Epoch) -> Option<Epoch> {
        self.epochs.filter(|(_, last)| *last == epoch).map(|(first, _)| first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_that_records_nothing_breaks_the_row() {
        let mut records = MoveRecords { is_on: true, epochs: None };
        records.told(Epoch(2), Epoch(4));
        records.lead(Epoch(4), Epoch(7));
        assert_eq!((records.since(Epoch(7)), records.since(Epoch(4))), (Some(Epoch(2)), None));
        // It has followed the leader of 8, which told nothing.
        assert_eq!(records.since(Epoch(8)), None);
        records.lead(Epoch(8), Epoch(10));
        assert_eq!(records.since(Epoch(10)), Some(Epoch(9)));
        records.is_on = false;
        records.lead(Epoch(10), Epoch(11));
        assert_eq!(records.since(Epoch(11)), None);
    }
}
