//! Reads the change feed for the archiver. Each page must continue from the archive's last txn.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::catalog::zxid_of;
use super::segment::{self, TxnHead};
use crate::client::admin_server::{Address, AnswerHead};
use crate::commands::backup::remote::OBJECT_BYTES_MAX;
use crate::commands::locate::feed_members::{FeedFailure, FeedFault, FeedMembers};
use crate::commands::locate::{AdminFailure, explain};
use crate::history::documents::GoneDocument;
use crate::ids::Zxid;

/// The initial read timeout. It is short because it adds to the data lost in a disaster. It doubles when all members fail.
pub(super) const SILENCE_FIRST: Duration = Duration::from_secs(4);
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(64);
/// How long all members must lack the archive's last txn before a gap is declared. A follower may lag briefly.
const GAP_WAIT: Duration = Duration::from_secs(3);
/// Replaces `GAP_WAIT` while some members do not answer. The wait is limited, because no write is archived until a new timeline starts.
const GAP_WAIT_WITH_UNREACHABLE: Duration = Duration::from_secs(20);
const ONE_TXN: &str = "&limit=1";
const COPY_BYTES_MAX: usize = 64;

/// A position in the change feed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FeedCursor {
    pub(super) zxid: Zxid,
    /// The header of the txn at this position. `None` if the position comes from a snapshot whose last txn is in no log.
    pub(super) head: Option<TxnHead>,
}

impl From<TxnHead> for FeedCursor {
    fn from(head: TxnHead) -> Self {
        Self { zxid: head.zxid(), head: Some(head) }
    }
}

/// One response of the change feed, with the txns after a cursor.
pub(super) struct LogPage {
    /// The txn at the cursor, if the member has it.
    pub(super) anchor: Option<TxnHead>,
    pub(super) records: Vec<u8>,
    pub(super) last: Option<TxnHead>,
    /// The member's last zxid, if the member has no txns after this page.
    pub(super) exhausts: Option<Zxid>,
    /// The id of the member's copy of the data.
    pub(super) copy: Option<String>,
}

/// A member's description of its copy of the data.
pub(super) struct MemberCopy {
    /// `None` if the response has no valid copy id.
    pub(super) id: Option<String>,
    /// The member's log contains the txns after this zxid.
    pub(super) log_after: Zxid,
}

/// Reads the next page from the current member, and adapts the read timeout `silence_max`.
pub(super) fn read(members: &mut FeedMembers, cursor: FeedCursor, silence_max: &mut Duration) -> Result<LogPage, FeedFailure> {
    let started = Instant::now();
    let page = members.ask(|member| request(member, cursor, "", *silence_max)).inspect_err(|_| extend_timeout(members, silence_max))?;
    *silence_max = (2 * started.elapsed()).clamp(SILENCE_FIRST, SILENCE_MAX);
    Ok(page)
}

/// Checks that the current member serves the change feed, and returns the description of its data.
pub(super) fn probe(members: &mut FeedMembers, silence_max: &mut Duration) -> Result<MemberCopy, FeedFailure> {
    let probed = members.ask(|member| {
        let (head, body) = fetch(member, Zxid::ZERO, ONE_TXN, *silence_max)?;
        let log_after = match head.status {
            200 => None,
            410 => serde_json::from_slice(&body).ok().and_then(|gone: GoneDocument| zxid_of(&gone.oldest)),
            _ => return Err(failure(member, &head, &body, Zxid::ZERO)),
        };
        Ok(MemberCopy { id: copy_of(&head), log_after: log_after.unwrap_or_default() })
    });
    probed.inspect_err(|_| extend_timeout(members, silence_max))
}

/// Returns the copy ids of the members whose history contains `cursor`.
pub(super) fn copies_at(members: &[Arc<Address>], cursor: FeedCursor) -> Vec<String> {
    members.iter().filter_map(|member| request(member, cursor, ONE_TXN, SILENCE_FIRST).ok()?.copy).collect()
}

fn copy_of(head: &AnswerHead) -> Option<String> {
    head.get("paddock-copy").filter(|id| id.len() <= COPY_BYTES_MAX).map(str::to_owned)
}

fn extend_timeout(members: &FeedMembers, silence_max: &mut Duration) {
    if members.failures().is_some() {
        *silence_max = (2 * *silence_max).min(SILENCE_MAX);
    }
}

/// Returns the reason for a gap in the archive, if no member can supply the txns after the last archived txn.
pub(super) fn gap(members: &FeedMembers) -> Option<String> {
    let patience = if members.all_are(FeedFault::Apart) { GAP_WAIT } else { GAP_WAIT_WITH_UNREACHABLE };
    let apart = members.failures()?.into_iter().find(|failure| failure.0 == FeedFault::Apart)?;
    (members.apart_since?.elapsed() >= patience).then(|| apart.to_string())
}

fn silent(member: &Address, why: &dyn std::fmt::Display) -> FeedFailure {
    FeedFailure(FeedFault::Silent, format!("cannot read the change feed from {member}: {why}"))
}

fn fetch(member: &Address, after: Zxid, limit: &str, silence_max: Duration) -> Result<(AnswerHead, Vec<u8>), FeedFailure> {
    let answer = member.fetch(&format!("/v1/changes/?format=log&after={after}{limit}"), silence_max, OBJECT_BYTES_MAX / 2);
    answer.map_err(|error| silent(member, &explain(member, AdminFailure::Connection(&error))))
}

fn request(member: &Address, cursor: FeedCursor, limit: &str, silence_max: Duration) -> Result<LogPage, FeedFailure> {
    let after = cursor.zxid;
    let unavailable = |why: &dyn std::fmt::Display| silent(member, why);
    let (head, body) = fetch(member, after, limit, silence_max)?;
    if head.status != 200 {
        return Err(failure(member, &head, &body, after));
    }
    let applied = head.get("paddock-applied").and_then(zxid_of).ok_or_else(|| unavailable(&"the response is not a change feed"))?;
    let txns = segment::parse(&body).map_err(|why| unavailable(&why))?;
    let anchor = txns.first().map(|txn| txn.head).filter(|head| head.zxid() == after);
    match (anchor, cursor.head) {
        (Some(theirs), Some(ours)) if theirs != ours => {
            return Err(FeedFailure(FeedFault::Apart, format!("{member} has diverged from the archive: transaction {after} differs")));
        }
        // A snapshot with this zxid is not enough, because it may belong to a different history.
        (None, Some(_)) => return Err(FeedFailure(FeedFault::Apart, format!("{member} has no transaction {after} in its log"))),
        _ => {}
    }
    let txns = &txns[usize::from(anchor.is_some())..];
    segment::check_order(after, txns).map_err(|why| unavailable(&why))?;
    let last = txns.last().map(|txn| txn.head);
    // Until an epoch's first txn, a member reports a zxid with counter 0, which is in no log.
    let is_all = last.map_or(after >= applied || applied.counter() == 0, |last| last.zxid() >= applied);
    Ok(LogPage {
        anchor,
        records: txns.iter().map(|txn| txn.record).collect::<Vec<_>>().concat(),
        last,
        exhausts: is_all.then_some(applied),
        copy: copy_of(&head),
    })
}

fn failure(member: &Address, head: &AnswerHead, body: &[u8], after: Zxid) -> FeedFailure {
    let status = head.status;
    let if_unknown = "it has no such route. Behind a proxy with the prefix /zk, use HOST:PORT/zk/commands";
    let why = explain(member, AdminFailure::response(head, body, if_unknown));
    let fault = FeedFault::of_status(status);
    let text = match status {
        409 => format!("{member} has not reached transaction {after}"),
        410 => format!("{member} has no log after transaction {after}"),
        _ if fault == FeedFault::Refused => {
            format!("{member} refuses the change feed with status {status}: {why:.900}. An archiver normally uses paddock.archive.port")
        }
        _ => format!("cannot read the change feed from {member}: {why:.900}"),
    };
    FeedFailure(fault, text)
}
