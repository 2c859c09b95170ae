//! Builds pages of the change feed: the txns after a zxid, as JSON or in the log's format.

use super::change::{Change, ZnodeAction, changes, decode};
use super::documents::FeedTxn;
use super::records::ChangeRecord;
use super::source::starts_before;
use crate::ids::{SessionId, Zxid};
use crate::proto::path::is_within;
use crate::storage::{LogScanner, ScanEnd, StorageError, log_header, put_record, txn_time_ms};

/// A page is full once it reaches this size.
const PAGE_BYTES: usize = 4 << 20;
/// A page also ends after this many bytes of log have been scanned, even if few txns matched.
const SCANNED_BYTES_MAX: usize = 32 << 20;

/// Selects the content and format of a page.
#[derive(Clone, Debug)]
pub(crate) struct Selection {
    /// The root of the subtree.
    pub path: String,
    /// The maximum number of txns.
    pub limit: usize,
    /// Whether to return all txns in the log file format, starting with the last txn that the caller already has.
    pub is_raw: bool,
}

/// One page of the change feed.
pub(crate) struct FeedPage {
    /// A log file, or JSON objects with commas between them.
    pub body: Vec<u8>,
    /// The number of new txns in `body`.
    pub count: usize,
    /// The next page starts after this zxid.
    pub next: Zxid,
}

/// Why there is no page.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum FeedError {
    /// The txns after the requested zxid are missing from the log. The log resumes after the zxid given here.
    Gone(Zxid),
    /// The log cannot be read.
    Unreadable(String),
}

impl From<StorageError> for FeedError {
    fn from(error: StorageError) -> Self {
        Self::Unreadable(error.to_string())
    }
}

/// Returns a page of the txns after `after`, up to `applied`. Later txns in the log may be uncommitted.
///
/// # Errors
/// Fails if the first txn is missing or the log cannot be read. If a later txn is missing, the page ends before it.
pub(crate) fn page(log: &mut LogScanner, selection: &Selection, after: Zxid, applied: Zxid) -> Result<FeedPage, FeedError> {
    let mut body = if selection.is_raw { log_header().to_vec() } else { Vec::new() };
    let mut count = 0;
    let mut scanned = 0;
    let mut failure = None;
    let (next, end) = log.scan(after, &mut |zxid, payload| {
        if zxid > applied || (scanned > 0 && (count >= selection.limit || body.len() >= PAGE_BYTES || scanned >= SCANNED_BYTES_MAX)) {
            return false;
        }
        if selection.is_raw {
            put_record(&mut body, payload);
            count += usize::from(zxid > after);
        } else if zxid > after {
            match feed_txn(payload, &selection.path) {
                Ok(Some(txn)) => {
                    body.extend((count > 0).then_some(b','));
                    serde_json::to_writer(&mut body, &txn).expect("the keys of records are texts");
                    count += 1;
                }
                Ok(None) => {}
                Err(why) => failure = Some(why),
            }
        }
        scanned += if zxid > after { payload.len() } else { 0 };
        failure.is_none()
    })?;
    match failure {
        Some(why) if next == after => Err(FeedError::Unreadable(why)),
        _ if next == after && after < applied && end == ScanEnd::Gap => Err(gone(log, after, applied)),
        _ => Ok(FeedPage { body, count, next }),
    }
}

fn gone(log: &LogScanner, after: Zxid, applied: Zxid) -> FeedError {
    log.behind_gap(after).map_or_else(FeedError::from, |start| FeedError::Gone(start.map_or(applied, |start| start.after.min(applied))))
}

/// Describes a txn, keeping only the changes that may affect the subtree at `root`. Returns `None` if there are none.
fn feed_txn(payload: &[u8], root: &str) -> Result<Option<FeedTxn<Vec<ChangeRecord>>>, String> {
    let txn = decode(payload)?;
    let mut changes = changes(&txn);
    changes.retain(|change| matches!(change.action, ZnodeAction::CloseSession) || is_within(change.path, root));
    let changes: Vec<_> = changes.iter().map(Change::record).collect();
    let zxid = Zxid(txn.header.zxid);
    let session = SessionId(txn.header.client_id).to_string();
    Ok((!changes.is_empty()).then_some(FeedTxn { changes, session, time: txn.header.time, zxid }))
}

/// Returns the zxid that precedes the first txn at or after `since_ms`.
///
/// # Errors
/// Fails if the log cannot be read, or may be missing a txn from that time on.
pub(crate) fn find_time(log: &mut LogScanner, since_ms: i64, applied: Zxid) -> Result<Zxid, FeedError> {
    let after = starts_before(log, since_ms)?.last().map_or(Zxid::ZERO, |start| start.after);
    match log.scan(after, &mut |zxid, payload| zxid <= applied && txn_time_ms(payload) < since_ms)? {
        (last, ScanEnd::Gap) if last < applied => Err(gone(log, last, applied)),
        (last, _) => Ok(last),
    }
}
