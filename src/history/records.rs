//! The JSON of a history, as the feed, `/v1/history` and the members exchange it (docs/reference/history.md).
//!
//! A key that is missing gets its default, so that members of different versions understand each other.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The latest changes of a path, and the deletions of many znodes.
#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
pub(crate) struct ReportRecord {
    pub(crate) path: String,
    /// The time of the first txn that was read.
    pub(crate) since: Option<i64>,
    /// The number of earlier changes.
    pub(crate) omitted: usize,
    pub(crate) changes: Vec<TxnEntry<ChangeRecord>>,
    pub(crate) deletions: Vec<TxnEntry<DeletionRecord>>,
    pub(crate) notes: Vec<String>,
}

/// What has happened, with its txn or the first of its txns.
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

/// A change of one znode.
#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
pub(crate) struct ChangeRecord {
    pub(crate) op: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) path: Option<String>,
    /// Why a znode was deleted that no client has asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cause: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) before: Option<ZnodeContent>,
    #[serde(flatten)]
    pub(crate) after: ZnodeContent,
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

/// The parts of a znode that a change tells of.
#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
pub(crate) struct ZnodeContent {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) acl: Option<Vec<String>>,
    #[serde(flatten)]
    pub(crate) data: Option<ZnodeData>,
}

/// Text or null; or Base64, for data that is no UTF-8.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ZnodeData {
    Data(Option<String>),
    Base64(String),
}

impl ZnodeData {
    pub(super) fn of(data: Option<&[u8]>) -> Self {
        match data.map(str::from_utf8).transpose() {
            Ok(text) => Self::Data(text.map(str::to_owned)),
            Err(_) => Self::Base64(STANDARD.encode(data.unwrap_or_default())),
        }
    }

    pub(crate) fn bytes(&self) -> Option<Vec<u8>> {
        match self {
            Self::Data(text) => text.as_deref().map(Vec::from),
            Self::Base64(text) => STANDARD.decode(text).ok(),
        }
    }
}

/// Deletes of one session below a path, without a create of it or a long pause between them, as `deleteall` sends them.
#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct DeletionRecord {
    pub(crate) last_zxid: String,
    pub(crate) last_time: i64,
    /// The deepest znode that is, or is above, every deleted one.
    pub(crate) path: String,
    pub(crate) count: u64,
    /// Whether that znode was deleted too.
    pub(crate) is_whole: bool,
    /// Whether all had sequential names, as the items that a consumer takes from a queue.
    pub(crate) is_sequential: bool,
}

/// The client of a session, and the member that has served it.
#[derive(Serialize, Deserialize, Default, Clone)]
#[serde(default)]
pub(crate) struct Author {
    pub(crate) identities: Vec<String>,
    pub(crate) address: String,
    pub(crate) member: Option<i64>,
}

/// The first write of a connection with some identities.
#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
pub(crate) struct WriterLine {
    pub(crate) session: String,
    pub(crate) time: Option<i64>,
    pub(crate) xid: Option<i32>,
    #[serde(flatten)]
    pub(crate) who: Author,
}

/// The answer to the question who had some sessions.
#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
pub(crate) struct Writers {
    pub(crate) lines: Vec<WriterLine>,
    /// Why some members gave no lines.
    pub(crate) notes: Vec<String>,
    /// Why the one member that answers cannot read its record.
    pub(crate) error: Option<String>,
}

/// A record as JSON, with its keys in alphabetical order.
pub(crate) fn to_json(record: &impl Serialize) -> Value {
    serde_json::to_value(record).expect("the keys of records are texts")
}
