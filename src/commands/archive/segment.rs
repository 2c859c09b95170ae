//! Segments: pieces of the transaction log in ZooKeeper's format, compressed with gzip, whose checksum and length cover the whole piece.

use crate::history::time_search::TxnStamp;
use crate::ids::Zxid;
use crate::storage::log_header;
use crate::zab::follows;

/// Bytes of a record before its payload: checksum and length.
const RECORD_HEADER_BYTES: usize = 12;
/// The size of a txn header: session id, cxid, zxid, time and type.
const HEAD_BYTES: usize = 32;

/// An encoded txn header. It distinguishes txns that have the same zxid in different histories.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct TxnHead(pub(super) [u8; HEAD_BYTES]);

impl TxnHead {
    fn number(&self, at: usize) -> i64 {
        i64::from_be_bytes(*self.0[at..].first_chunk().expect("the field lies in the head"))
    }

    pub(super) fn zxid(&self) -> Zxid {
        Zxid(self.number(12))
    }

    /// The leader's clock, ms since 1970.
    pub(super) fn time_ms(&self) -> i64 {
        self.number(20)
    }

    pub(super) fn stamp(&self) -> TxnStamp {
        TxnStamp { zxid: self.zxid(), time_ms: self.time_ms() }
    }
}

/// A txn of a log in memory.
pub(super) struct LoggedTxn<'a> {
    pub(super) head: TxnHead,
    pub(super) payload: &'a [u8],
    /// The payload with its framing.
    pub(super) record: &'a [u8],
}

/// Splits a log file into its txns, and verifies their checksums.
pub(super) fn parse(log: &[u8]) -> Result<Vec<LoggedTxn<'_>>, String> {
    let mut rest = log.strip_prefix(&log_header()).ok_or("it is not a transaction log")?;
    let mut txns = Vec::new();
    while !rest.is_empty() {
        let txn = first_of(rest).ok_or_else(|| format!("the record at byte {} is corrupt", log.len() - rest.len()))?;
        rest = &rest[txn.record.len()..];
        txns.push(txn);
    }
    Ok(txns)
}

/// The headers of the txns in `records`, which `parse` has accepted before.
pub(super) fn heads_of(mut records: &[u8]) -> impl Iterator<Item = TxnHead> {
    std::iter::from_fn(move || {
        let txn = first_of(records)?;
        records = &records[txn.record.len()..];
        Some(txn.head)
    })
}

fn first_of(records: &[u8]) -> Option<LoggedTxn<'_>> {
    let (checksum, rest) = records.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let payload = rest.get(..u32::from_be_bytes(*length) as usize)?;
    let record = records.get(..=RECORD_HEADER_BYTES + payload.len())?;
    let is_intact = u64::from_be_bytes(*checksum) == u64::from(simd_adler32::adler32(&payload)) && record.ends_with(b"B");
    is_intact.then_some(LoggedTxn { head: TxnHead(*payload.first_chunk()?), payload, record })
}

/// Checks that the txns follow `after` and each other.
pub(super) fn check_order(after: Zxid, txns: &[LoggedTxn<'_>]) -> Result<(), String> {
    let step = |last, next| if follows(last, next) { Ok(next) } else { Err(format!("transaction {next} does not follow {last}")) };
    txns.iter().map(|txn| txn.head.zxid()).try_fold(after, step).map(drop)
}

/// Parses the decompressed segment that follows `after`. Fails if it is empty or its txns are not consecutive.
pub(super) fn parse_segment(log: &[u8], after: Zxid) -> Result<Vec<LoggedTxn<'_>>, String> {
    let txns = parse(log)?;
    check_order(after, &txns)?;
    if txns.is_empty() { Err("the log segment is empty".to_owned()) } else { Ok(txns) }
}
