//! The JSON of a history, as the feed, `/v1/history` and the members exchange it (docs/reference/history.md).
//!
//! A key that is missing gets its default, so that members of different versions understand each other.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::console::quoting::quoted;
use crate::ids::{SessionId, Zxid};
use crate::notation::ZnodeData;
use crate::proto::txn::TxnHeader;

/// The latest changes of a path, and the latest deletions at or below it.
#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ReportRecord {
    pub(crate) path: String,
    /// The time of the first txn that was read.
    pub(crate) since: Option<i64>,
    /// The number of earlier changes.
    pub(crate) omitted: usize,
    pub(crate) changes: Vec<TxnEntry<ChangeRecord>>,
    pub(crate) deletions: Vec<TxnEntry<DeletionRecord>>,
    /// The number of earlier deletions.
    pub(crate) omitted_deletions: usize,
    /// Summaries of the routine deletions by applications, which are omitted from `deletions`.
    pub(crate) routines: Vec<RoutineRecord>,
    pub(crate) omitted_routines: usize,
    pub(crate) notes: Vec<String>,
}

impl ReportRecord {
    /// Adds the undo command to each deletion. `source` holds the options that make the command read the same history.
    pub(crate) fn add_undo_commands(&mut self, source: &str) {
        for TxnEntry { zxid, what, .. } in &mut self.deletions {
            // Older servers do not send a deletion id.
            if what.id.is_empty() {
                what.id = format!("{zxid}..{}", what.last_zxid);
            }
            what.undo = format!("paddock undo {} --deletion {} {source}", quoted(&what.path), quoted(&what.id));
        }
    }
}

/// A change or deletion, with the header fields of its first txn.
#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
pub(crate) struct TxnEntry<T> {
    pub(crate) zxid: String,
    pub(crate) time: i64,
    pub(crate) session: String,
    pub(crate) xid: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) who: Option<Author>,
    #[serde(flatten)]
    pub(crate) what: T,
}

impl<T> TxnEntry<T> {
    pub(super) fn new(header: &TxnHeader, what: T) -> Self {
        let zxid = Zxid(header.zxid).to_string();
        let session = SessionId(header.client_id).to_string();
        Self { zxid, time: header.time, session, xid: header.cxid, who: None, what }
    }
}

/// A change of one znode.
#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
pub(crate) struct ChangeRecord {
    #[serde(flatten)]
    pub(crate) after: ZnodeContent,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) before: Option<ZnodeContent>,
    /// Why the znode was deleted, if no client requested the delete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cause: Option<String>,
    pub(crate) op: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) path: Option<String>,
    #[serde(flatten)]
    pub(crate) detail: Option<ChangeDetail>,
}

/// The kind of a created znode, or the new version of a changed one.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ChangeDetail {
    Container(bool),
    Ephemeral(bool),
    Ttl(i64),
    Version(i32),
    Aversion(i32),
}

/// A znode's ACL and data, as far as a change reports them.
#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
pub(crate) struct ZnodeContent {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) acl: Option<Vec<String>>,
    #[serde(flatten)]
    pub(crate) data: Option<ZnodeData>,
}

/// Deletes that belong together, such as those of a `deleteall`.
#[derive(Serialize, Deserialize, Default, Clone)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct DeletionRecord {
    /// The value for `paddock undo --deletion`.
    pub(crate) id: String,
    /// The complete `paddock undo` command.
    pub(crate) undo: String,
    pub(crate) last_zxid: String,
    pub(crate) last_time: i64,
    /// The root of the smallest subtree that contains all deleted znodes.
    pub(crate) path: String,
    pub(crate) count: u64,
    /// Whether `path` itself was deleted too.
    pub(crate) is_whole: bool,
    /// Whether all deleted znodes had sequential names, as queue items do.
    pub(crate) is_sequential: bool,
    /// Whether the deletion looks like routine cleanup by an application.
    pub(crate) is_routine: bool,
    /// Whether this history lacks the last state of a deleted znode, so that `undo` needs another source.
    pub(crate) is_beyond_history: bool,
}

/// A summary of the deletions below one znode that look like routine cleanup by an application.
#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct RoutineRecord {
    pub(crate) path: String,
    /// The number of deletions.
    pub(crate) times: u64,
    /// The total number of deleted znodes.
    pub(crate) count: u64,
    pub(crate) last_time: i64,
}

/// The client of a session, and the member that has served it.
#[derive(Serialize, Deserialize, Default, Clone)]
#[serde(default)]
pub(crate) struct Author {
    pub(crate) identities: Vec<String>,
    pub(crate) address: String,
    pub(crate) member: Option<i64>,
}

/// Records the first write that a connection made with a given set of identities.
#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
pub(crate) struct WriterLine {
    pub(crate) session: String,
    pub(crate) time: Option<i64>,
    pub(crate) xid: Option<i32>,
    #[serde(flatten)]
    pub(crate) who: Author,
}

/// The response to a query for the clients that owned certain sessions.
#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
pub(crate) struct Writers {
    pub(crate) lines: Vec<WriterLine>,
    /// The reasons why some members returned no client records.
    pub(crate) notes: Vec<String>,
    /// In the response of a single member, why that member could not read its records.
    pub(crate) error: Option<String>,
}

/// A record as JSON, with its keys in alphabetical order.
pub(crate) fn to_json(record: &impl Serialize) -> Value {
    serde_json::to_value(record).expect("the keys of records are texts")
}
