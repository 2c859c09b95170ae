//! The members as the archiver reads them: one at a time, and the next one after a failure.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::catalog::zxid_of;
use super::segment::{self, TxnHead};
use super::store::OBJECT_BYTES_MAX;
use crate::client::admin_server::{AUTHORIZATION, Address};
use crate::ids::Zxid;

/// Time for which a member may be silent. It is short, since it adds to what a disaster loses, and doubles when all members fail.
const SILENCE_FIRST: Duration = Duration::from_secs(4);
const SILENCE_MAX: Duration = Duration::from_secs(64);
/// Time for which all members must lack the archive's last txn before that counts: a follower may be a moment behind.
const PATIENCE: Duration = Duration::from_secs(3);
/// The same while some members do not answer. Waiting protects nothing: only a new line saves the writes that go on meanwhile.
const PATIENCE_WITH_ABSENT: Duration = Duration::from_secs(20);

/// A place in a history.
#[derive(Clone, Copy, Debug)]
pub(super) struct FeedCursor {
    pub(super) zxid: Zxid,
    /// `None` if the zxid is that of a snapshot whose txn is in no log.
    pub(super) head: Option<TxnHead>,
}

impl From<TxnHead> for FeedCursor {
    fn from(head: TxnHead) -> Self {
        Self { zxid: head.zxid(), head: Some(head) }
    }
}

/// Why a member gave no txns.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum FeedFailure {
    #[error("{0}")]
    Unavailable(String),
    /// Its settings or the login must be changed first.
    #[error("{0}")]
    Refused(String),
    /// Its history does not go on from the cursor.
    #[error("{0}")]
    Apart(String),
}

/// The txns behind a cursor.
pub(super) struct LogPage {
    /// The txn at the cursor, if the member has it.
    pub(super) anchor: Option<TxnHead>,
    pub(super) records: Vec<u8>,
    pub(super) last: Option<TxnHead>,
    /// The member's zxid, if it has nothing beyond this page.
    pub(super) exhausts: Option<Zxid>,
}

pub(super) struct FeedMembers {
    addresses: Vec<Arc<Address>>,
    current: usize,
    /// The last failure of each member since the last success of any.
    failures: Vec<Option<FeedFailure>>,
    apart_since: Option<Instant>,
    silence_max: Duration,
}

impl FeedMembers {
    /// There is at least one address.
    pub(super) fn new(addresses: Vec<Arc<Address>>) -> Self {
        Self { failures: vec![None; addresses.len()], addresses, current: 0, apart_since: None, silence_max: SILENCE_FIRST }
    }

    pub(super) fn current(&self) -> Arc<Address> {
        Arc::clone(&self.addresses[self.current])
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.addresses.iter().map(ToString::to_string).collect()
    }

    pub(super) fn turn_to_next(&mut self) {
        self.current = (self.current + 1) % self.addresses.len();
    }

    /// Asks one member.
    pub(super) fn read(&mut self, cursor: FeedCursor) -> Result<LogPage, FeedFailure> {
        let started = Instant::now();
        let result = request(&self.addresses[self.current], cursor, self.silence_max);
        match &result {
            Ok(_) => {
                self.forget_failures();
                self.silence_max = (2 * started.elapsed()).clamp(SILENCE_FIRST, SILENCE_MAX);
            }
            Err(failure) => self.note(failure.clone()),
        }
        result
    }

    /// Asks one member whether it has the feed at all.
    pub(super) fn probe(&mut self) -> Result<(), FeedFailure> {
        match request(&self.addresses[self.current], FeedCursor { zxid: Zxid::ZERO, head: None }, self.silence_max) {
            Ok(_) | Err(FeedFailure::Apart(_)) => Ok(()),
            Err(failure) => {
                self.note(failure.clone());
                Err(failure)
            }
        }
    }

    fn note(&mut self, failure: FeedFailure) {
        if matches!(failure, FeedFailure::Apart(_)) {
            self.apart_since.get_or_insert_with(Instant::now);
        }
        self.failures[self.current] = Some(failure);
        self.turn_to_next();
        if self.failures.iter().all(Option::is_some) {
            self.silence_max = (2 * self.silence_max).min(SILENCE_MAX);
        }
    }

    pub(super) fn forget_failures(&mut self) {
        self.failures.fill(None);
        self.apart_since = None;
    }

    pub(super) fn all_refuse(&self) -> bool {
        self.failures.iter().all(|failure| matches!(failure, Some(FeedFailure::Refused(_))))
    }

    /// The reason, if no member can continue the history.
    pub(super) fn gap(&self) -> Option<String> {
        let is_apart = |failure: &&FeedFailure| matches!(failure, FeedFailure::Apart(_));
        let failures = self.failures.iter().map(Option::as_ref).collect::<Option<Vec<_>>>()?;
        let patience = if failures.iter().all(is_apart) { PATIENCE } else { PATIENCE_WITH_ABSENT };
        self.apart_since.filter(|since| since.elapsed() >= patience).and(failures.into_iter().find(is_apart)).map(ToString::to_string)
    }
}

fn request(member: &Address, cursor: FeedCursor, silence_max: Duration) -> Result<LogPage, FeedFailure> {
    let after = cursor.zxid;
    let unavailable = |why: &dyn std::fmt::Display| FeedFailure::Unavailable(format!("{member} sends no changes: {why}"));
    let answer = member.fetch(&format!("/v1/changes/?format=log&after={after}"), silence_max, OBJECT_BYTES_MAX / 2);
    let (head, body) = answer.map_err(|error| unavailable(&error))?;
    if head.status != 200 {
        return Err(failure(member, head.status, &body, after));
    }
    let applied =
        head.get("paddock-applied").and_then(|text| zxid_of(&text.into())).ok_or_else(|| unavailable(&"the answer is no feed"))?;
    let txns = segment::parse(&body).map_err(|why| unavailable(&why))?;
    let anchor = txns.first().map(|txn| txn.head).filter(|head| head.zxid() == after);
    match (anchor, cursor.head) {
        (Some(theirs), Some(ours)) if theirs != ours => {
            return Err(FeedFailure::Apart(format!("{member} has another transaction {after} than the archive")));
        }
        // Its snapshot of that zxid may be of another history.
        (None, Some(_)) => return Err(FeedFailure::Apart(format!("{member} has no transaction {after} in its log"))),
        _ => {}
    }
    let txns = &txns[usize::from(anchor.is_some())..];
    segment::check_order(after, txns).map_err(|why| unavailable(&why))?;
    let last = txns.last().map(|txn| txn.head);
    // Before the first txn of an epoch a member names a zxid that no log has.
    let is_all = last.map_or(after >= applied || applied.counter() == 0, |last| last.zxid() >= applied);
    Ok(LogPage {
        anchor,
        records: txns.iter().map(|txn| txn.record).collect::<Vec<_>>().concat(),
        last,
        exhausts: is_all.then_some(applied),
    })
}

fn failure(member: &Address, status: u16, body: &[u8], after: Zxid) -> FeedFailure {
    let document = serde_json::from_slice::<serde_json::Value>(body).unwrap_or_default();
    let message: String = document["message"].as_str().map(|text| format!(" ({text:.300})")).unwrap_or_default();
    let refused = |advice: &str| FeedFailure::Refused(format!("{member} refuses the change feed with status {status}{message}. {advice}"));
    match status {
        409 => FeedFailure::Apart(format!("{member} is not as far as transaction {after}")),
        410 => FeedFailure::Apart(format!("{member} has no log behind transaction {after}")),
        401 | 403 => refused(&format!("It needs admin.changes.enabled=true, and here {AUTHORIZATION}, such as \"digest super:PASSWORD\"")),
        400..=407 | 421 => refused("It must be the AdminServer of a Paddock member with admin.changes.enabled=true"),
        _ => FeedFailure::Unavailable(format!("{member} sends no changes: status {status}{message}")),
    }
}
