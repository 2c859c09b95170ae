//! The JSON documents that a server writes and a command reads. Both sides use the same type, so that they cannot disagree about a key.
//!
//! Scripts read these documents too: the keys, and whether an unset key is null or absent, must not change. Readers ignore unknown keys.

pub(crate) mod ensemble;
pub(crate) mod reload;
pub(crate) mod top;

use serde::{Deserialize, Serialize};

/// The result of a query to another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum QueryOutcome {
    Answered,
    Unreachable,
    Late,
    /// The member runs ZooKeeper. Also stands for an outcome that a later release adds.
    #[serde(other)]
    Unsupported,
}

/// The response to the local socket's `mode` command.
#[derive(Serialize, Deserialize)]
pub(crate) struct ModeReport {
    pub(crate) mode: String,
    pub(crate) version: String,
}

/// The response to the `transfer_leader` command. The keys are written in this order.
#[derive(Serialize, Deserialize)]
pub(crate) struct TransferReport {
    pub(crate) previous_leader_id: i64,
    pub(crate) leader_id: i64,
    pub(crate) epoch: i64,
    pub(crate) took_ms: u64,
}

/// The response to a request for a scrub, over HTTP or through a request file.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct ScrubReport {
    /// What the scrub has repaired, if it has finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) findings: Option<Vec<String>>,
    /// Why the scrub has not finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
}
