//! The JSON objects of an archive.
//!
//! Archivers of earlier releases wrote fewer keys, and one corrupt value must not hide the others, so a missing or invalid value reads
//! as its default.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use super::catalog::zxid_of;
use crate::history::records::to_json;
use crate::ids::Zxid;

/// A timeline's `start.json`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct TimelineStart {
    #[serde(deserialize_with = "lenient")]
    pub(super) began_ms: Option<i64>,
    /// The latest end of any earlier timeline.
    #[serde(deserialize_with = "lenient")]
    pub(super) previous_ms: Option<i64>,
    #[serde(deserialize_with = "lenient")]
    pub(super) zxid: Option<String>,
    /// The header of the txn at `zxid`, in Base64.
    #[serde(deserialize_with = "lenient")]
    pub(super) txn_header: Option<String>,
    #[serde(deserialize_with = "lenient")]
    pub(super) copies: Vec<String>,
    #[serde(deserialize_with = "lenient")]
    pub(super) takes_over: bool,
}

impl TimelineStart {
    pub(super) fn first(&self) -> Option<Zxid> {
        zxid_of(self.zxid.as_ref()?)
    }
}

/// A timeline's `progress.json`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct TimelineProgress {
    #[serde(deserialize_with = "lenient")]
    pub(super) last_zxid: Option<String>,
    /// The timeline has all txns up to this time.
    #[serde(deserialize_with = "lenient")]
    pub(super) complete_ms: Option<i64>,
    #[serde(deserialize_with = "lenient")]
    pub(super) members: Vec<String>,
    #[serde(deserialize_with = "lenient")]
    pub(super) copies: Vec<String>,
    /// The reading of `steady_clock`. Archivers up to version 0.7.0 recorded none.
    #[serde(deserialize_with = "lenient")]
    pub(super) steady_ms: Option<i64>,
    #[serde(deserialize_with = "lenient")]
    pub(super) interval_ms: Option<u64>,
}

impl TimelineProgress {
    pub(super) fn last(&self) -> Option<Zxid> {
        zxid_of(self.last_zxid.as_ref()?)
    }
}

/// The manifest of a base snapshot.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct BaseManifest {
    #[serde(deserialize_with = "lenient")]
    pub(super) parts: u64,
    #[serde(deserialize_with = "lenient")]
    pub(super) znodes: Option<usize>,
    #[serde(deserialize_with = "lenient")]
    pub(super) sessions: Option<usize>,
    #[serde(deserialize_with = "lenient")]
    pub(super) digest: Option<String>,
    /// As in [`TimelineProgress`].
    #[serde(deserialize_with = "lenient")]
    pub(super) steady_ms: Option<i64>,
}

/// The retention period that an archiver was last given.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct RetentionRecord {
    #[serde(deserialize_with = "lenient")]
    pub(super) keep_ms: u64,
}

fn lenient<'de, D: Deserializer<'de>, T: DeserializeOwned + Default>(from: D) -> Result<T, D::Error> {
    Ok(serde_json::from_value(Value::deserialize(from)?).unwrap_or_default())
}

/// Reads an object. Any other JSON value gives the default.
pub(super) fn decode<T: DeserializeOwned + Default>(document: &Value) -> T {
    document.as_object().and_then(|object| T::deserialize(object).ok()).unwrap_or_default()
}

/// The stored form of an object: one line, with the keys in alphabetical order.
pub(super) fn encode(object: &impl Serialize) -> String {
    format!("{}\n", to_json(object))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_invalid_value_does_not_hide_the_others() {
        let progress: TimelineProgress = decode(&json!({"last_zxid": "0x5", "complete_ms": "late", "later": 1}));
        assert_eq!((progress.last(), progress.complete_ms), (Some(Zxid(5)), None));
        assert_eq!(decode::<RetentionRecord>(&json!([7])).keep_ms, 0);
    }

    #[test]
    fn keys_are_sorted_and_unknown_values_are_null() {
        let expected = r#"{"began_ms":null,"copies":[],"previous_ms":null,"takes_over":false,"txn_header":null,"zxid":null}"#;
        assert_eq!(encode(&TimelineStart::default()), format!("{expected}\n"));
    }
}
