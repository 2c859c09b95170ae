//! Schedules disk store flushes, which limit the time that log replay takes after a crash.

use crate::op_patterns::{read_op, unassigned_op};
use crate::proto::op_code::OpCode;

/// The estimated replay cost that triggers a flush. It equals 50,000 znode reads from disk, or under two seconds on two cores.
const COST_MAX: u64 = 250_000;
/// A create is cheap, because an in-memory filter usually shows that the path does not exist.
const CREATE_COST: u64 = 1;
const READ_COST: u64 = 5;
const SEEN_WORDS: usize = 1 << 13;
/// Offset of the type in a txn. The record follows it.
const TYPE_OFFSET: usize = 28;

/// Counts the log bytes since the last flush, and the distinct znodes that replaying them would read.
pub(in crate::database) struct FlushDue {
    bytes_max: u64,
    bytes: u64,
    cost: u64,
    /// A bit set of the paths counted so far, indexed by path hash.
    seen: Vec<u64>,
}

impl FlushDue {
    pub(in crate::database) fn new(bytes_max: u64) -> Self {
        Self { bytes_max, bytes: 0, cost: 0, seen: vec![0; SEEN_WORDS] }
    }

    pub(in crate::database) fn count(&mut self, payload: &[u8]) {
        self.bytes += payload.len() as u64;
        let Some((kind, record)) = payload.get(TYPE_OFFSET..).and_then(int) else { return };
        if OpCode(kind) != OpCode::MULTI {
            return self.count_record(OpCode(kind), record);
        }
        let mut rest = record.get(4..).unwrap_or_default();
        while let Some((kind, behind)) = int(rest)
            && let Some((part, behind)) = buffer(behind)
        {
            self.count_record(OpCode(kind), part);
            rest = behind;
        }
    }

    fn count_record(&mut self, kind: OpCode, record: &[u8]) {
        let Some((path, _)) = buffer(record) else { return };
        let parent = || &path[..path.iter().rposition(|byte| *byte == b'/').unwrap_or(0)];
        match kind {
            OpCode::CREATE | OpCode::CREATE2 | OpCode::CREATE_CONTAINER | OpCode::CREATE_TTL => {
                self.cost += CREATE_COST;
                self.read(parent());
            }
            OpCode::DELETE | OpCode::DELETE_CONTAINER => [path, parent()].into_iter().for_each(|path| self.read(path)),
            OpCode::ERROR
            | OpCode::CREATE_SESSION
            | OpCode::CLOSE_SESSION
            | OpCode::NOTIFICATION
            | OpCode::SET_DATA
            | OpCode::SET_ACL
            | OpCode::SYNC
            | OpCode::CHECK
            | OpCode::MULTI
            | OpCode::RECONFIG
            | OpCode::AUTH
            | OpCode::SASL
            | read_op!()
            | unassigned_op!() => self.read(path),
        }
    }

    fn read(&mut self, path: &[u8]) {
        let hash = crc32fast::hash(path) as usize;
        let word = &mut self.seen[hash / 64 % SEEN_WORDS];
        let bit = 1 << (hash % 64);
        self.cost += if *word & bit == 0 { READ_COST } else { 0 };
        *word |= bit;
    }

    /// Returns whether a flush is due, and if so resets the counts.
    pub(in crate::database) fn take(&mut self) -> bool {
        let is_due = self.bytes >= self.bytes_max || self.cost >= COST_MAX;
        if is_due {
            *self = Self::new(self.bytes_max);
        }
        is_due
    }
}

fn int(bytes: &[u8]) -> Option<(i32, &[u8])> {
    bytes.split_first_chunk().map(|(number, rest)| (i32::from_be_bytes(*number), rest))
}

fn buffer(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    int(bytes).and_then(|(length, rest)| rest.split_at_checked(length.max(0) as usize))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::records::txn::SetDataTxn;
    use crate::proto::txn::{self, Body, TxnHeader};

    #[test]
    fn many_distinct_znodes_trigger_a_flush_before_the_byte_limit() {
        let sets_until_due = |znodes: usize| {
            let mut due = FlushDue::new(5_200_000);
            (1..).find(|index| {
                let header = TxnHeader { client_id: 1, cxid: 1, zxid: 1, time: 1, type_: OpCode::SET_DATA.0 };
                let set = SetDataTxn { path: Some(format!("/{:07}", index % znodes).into()), data: None, version: 1 };
                due.count(&txn::encode(&header, &Body::SetData(set), None));
                due.take()
            })
        };
        assert_eq!(sets_until_due(1000), Some(100_000));
        assert!(matches!(sets_until_due(1_000_000), Some(50_000..60_000)));
    }
}
