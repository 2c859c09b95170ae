//! The JSON of a history, as the feed, `/v1/history` and the members exchange it (docs/reference/history.md).
//!
//! A key that is missing gets its default, so that members of different versions understand each other.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::ids::{SessionId, Zxid};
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
    /// What is left out of `deletions` as the work of applications.
    pub(crate) routines: Vec<RoutineRecord>,
    pub(crate) omitted_routines: usize,
    pub(crate) notes: Vec<String>,
}

impl ReportRecord {
    /// Gives each deletion the command that undoes it. `source` has the options by which that reads the same history.
    pub(crate) fn add_undo_commands(&mut self, source: &str) {
        for TxnEntry { zxid, what, .. } in &mut self.deletions {
            // An older member names no deletion.
            if what.id.is_empty() {
                what.id = format!("{zxid}..{}", what.last_zxid);
            }
            let is_plain = what.id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".,".contains(&byte));
            let id = if is_plain { what.id.clone() } else { quoted(&what.id) };
            what.undo = format!("paddock undo {} --deletion {id} {source}", quoted(&what.path));
        }
    }
}

/// A word for `sh`.
pub(crate) fn quoted(word: &str) -> String {
    shlex::try_quote(word).unwrap_or_default().into_owned()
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

/// Deletes that belong together, such as those of a `deleteall`.
#[derive(Serialize, Deserialize, Default, Clone)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct DeletionRecord {
    /// Its name for `paddock undo`.
    pub(crate) id: String,
    /// That command.
    pub(crate) undo: String,
    pub(crate) last_zxid: String,
    pub(crate) last_time: i64,
    /// The deepest znode that is, or is above, every deleted one.
    pub(crate) path: String,
    pub(crate) count: u64,
    /// Whether that znode was deleted too.
    pub(crate) is_whole: bool,
    /// Whether all had sequential names, as the items that a consumer takes from a queue.
    pub(crate) is_sequential: bool,
    /// Whether it looks like the work of an application.
    pub(crate) is_routine: bool,
}

/// The deletions below one znode that look like the work of an application.
#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct RoutineRecord {
    pub(crate) path: String,
    /// Their number.
    pub(crate) times: u64,
    /// That of their znodes.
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
