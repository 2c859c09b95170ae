//! The JSON documents of `/v1/changes` and `/v1/past`, which a server writes and the commands read. Fields are in their published order.
//!
//! The type parameter `Z` is a list of znodes. A server serializes a `Subtree` one znode at a time, and a command reads `PastZnodeRecord`s.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::ids::Zxid;
use crate::storage::SnapshotAclEntry;

/// A page of the change feed.
#[derive(Serialize, Deserialize)]
pub(crate) struct FeedDocument {
    #[serde(with = "zxid_text")]
    pub(crate) next: Zxid,
    #[serde(with = "zxid_text")]
    pub(crate) applied: Zxid,
    /// Each is a [`FeedTxn`]. `paddock changes` prints them whole, including keys that a later server adds.
    pub(crate) txns: Vec<Value>,
}

impl FeedDocument {
    /// The response body around `txns`, which are already serialized and separated by commas.
    pub(crate) fn body(next: Zxid, applied: Zxid, txns: &[u8]) -> Vec<u8> {
        let empty = line(&Self { next, applied, txns: Vec::new() });
        let (head, tail) = empty.split_at(empty.len() - "]}\n".len());
        [head.as_bytes(), txns, tail.as_bytes()].concat()
    }
}

/// A txn of the change feed, with its list of changes `C`.
#[derive(Serialize, Deserialize)]
pub(crate) struct FeedTxn<C> {
    pub(crate) changes: C,
    pub(crate) session: String,
    pub(crate) time: i64,
    #[serde(with = "zxid_text")]
    pub(crate) zxid: Zxid,
}

/// The response of a member whose log does not continue from the requested point.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct GoneDocument {
    pub(crate) error: String,
    pub(crate) message: String,
    /// The log has the txns after this zxid.
    pub(crate) oldest: String,
}

/// A subtree as it was after the txn `zxid`.
#[derive(Serialize, Deserialize)]
pub(super) struct SubtreeDocument<Z> {
    #[serde(with = "zxid_text")]
    pub(super) zxid: Zxid,
    pub(super) time: Option<i64>,
    pub(super) znodes: Z,
}

/// What a deletion has removed, with its sets of paths `P`. `Removed` describes the fields.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RemovedDocument<P, Z> {
    pub(super) ancestors: P,
    pub(super) deleted_again: P,
    pub(super) deleted_ancestors: Z,
    pub(super) time: i64,
    pub(super) znodes: Z,
}

#[derive(Serialize, Deserialize)]
pub(super) struct PastZnodeRecord {
    pub(super) acl: Vec<SnapshotAclEntry>,
    /// Data that is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) base64: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) container: bool,
    pub(super) counter: i32,
    pub(super) ctime: i64,
    /// Absent if `base64` has the data, and null for a znode without data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) data: Option<Option<String>>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) ephemeral: bool,
    pub(super) path: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ttl: Option<i64>,
}

/// A document as one line of text.
pub(super) fn line(document: &impl Serialize) -> String {
    serde_json::to_string(document).expect("the keys of documents are texts") + "\n"
}

/// A zxid as a hexadecimal string.
pub(crate) mod zxid_text {
    use serde::{Deserialize, Deserializer, Serializer};

    use crate::ids::Zxid;

    pub(crate) fn serialize<S: Serializer>(zxid: &Zxid, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(zxid)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Zxid, D::Error> {
        crate::history::parse_zxid(&String::deserialize(from)?).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::history::Subtree;

    #[test]
    fn a_feed_page_surrounds_its_txns() {
        assert_eq!(FeedDocument::body(Zxid(1), Zxid(26), b"{},{}"), b"{\"next\":\"0x1\",\"applied\":\"0x1a\",\"txns\":[{},{}]}\n");
    }

    #[test]
    fn a_subtree_has_sorted_keys_and_null_only_for_missing_data() {
        let znodes = json!([
            {"acl": [[31, "world", "anyone"]], "container": true, "counter": 1, "ctime": 2, "data": null, "path": "/a"},
            {"acl": [], "base64": "/w==", "counter": 0, "ctime": 2, "path": "/b", "ttl": 5},
            {"acl": [], "counter": 0, "ctime": 2, "data": "x", "ephemeral": true, "path": "/c"},
        ]);
        let text = format!("{{\"zxid\":\"0x7\",\"time\":null,\"znodes\":{znodes}}}\n");
        let mut subtree = Subtree::below("/", usize::MAX);
        let last = subtree.read_json(&serde_json::from_str(&text).expect("JSON")).expect("a subtree");
        assert_eq!(subtree.to_json(last), text);
    }
}
