//! The response to the `ensemble` command, and the state that each member contributes to it.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use super::QueryOutcome;
use crate::admin::reached_limit::ReachedLimit;
use crate::admin::tolerance::{CheckReport, FailureTolerance};

/// The response to the `ensemble` command. The server relays each state as plain JSON, which preserves the keys of a later release.
#[derive(Serialize, Deserialize)]
pub(crate) struct MemberStates<State = MemberState> {
    pub(crate) server_id: i64,
    pub(crate) leader_id: Option<i64>,
    /// How long a learner has not heard from its leader or observer master. `None` if the server is not a learner.
    pub(crate) leader_silence_ms: Option<i64>,
    pub(crate) client_port: u16,
    pub(crate) tick_time: i64,
    /// The `server`, `group` and `weight` lines. `None` on a standalone server.
    pub(crate) configuration: Option<String>,
    pub(crate) states: BTreeMap<i64, State>,
    /// The members that have repeated their connection checks for this request.
    pub(crate) checked_by: Vec<i64>,
}

/// A member's answer to the query `state`. For a member that has not answered, there is only `silence`, and possibly `checks`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct MemberState {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) silence: Option<QueryOutcome>,
    pub(crate) version: Option<String>,
    pub(crate) mode: Option<String>,
    pub(crate) connections: Option<u64>,
    pub(crate) learners: BTreeMap<i64, LearnerState>,
    pub(crate) findings: Vec<String>,
    pub(crate) page: Option<PageAddress>,
    /// Only the web page reads this. A command calculates the tolerance from the checks of all members.
    #[serde(skip_deserializing)]
    pub(crate) tolerance: Option<FailureTolerance>,
    /// This key and the following ones are absent unless the query has `withZxid`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) zxid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) finding_codes: Option<Vec<String>>,
    /// `Some(None)` is written as null.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "if_readable")]
    pub(crate) checks: Option<Option<CheckReport>>,
    /// Only a leader or a standalone server has this key. It is null while no limit is reached.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "if_readable")]
    pub(crate) growth_limit: Option<Option<ReachedLimit>>,
}

impl MemberState {
    pub(crate) fn is_leader(&self) -> bool {
        self.mode.as_deref() == Some("leader")
    }

    pub(crate) fn check_report(&self) -> Option<&CheckReport> {
        self.checks.as_ref()?.as_ref()
    }
}

/// A learner, as its leader or observer master sees it.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LearnerState {
    pub(crate) is_synced: bool,
    pub(crate) lag_txns: Option<u64>,
    pub(crate) silence_ms: i64,
    pub(crate) queued_bytes: u64,
}

/// Where a member serves its web page.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PageAddress {
    pub(crate) is_https: bool,
    /// `None` if the member listens on all addresses.
    pub(crate) host: Option<String>,
    pub(crate) port: u16,
    pub(crate) is_loopback: bool,
}

/// Ignores a value that only a later release can read, such as a new kind of limit, so that the rest of the state remains usable.
fn if_readable<'de, D: Deserializer<'de>, T: DeserializeOwned>(deserializer: D) -> Result<Option<T>, D::Error> {
    Ok(serde_json::from_value(Value::deserialize(deserializer)?).ok())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_state_keeps_its_null_and_absent_keys() {
        let mut state = json!({
            "version": "0.9.0",
            "mode": "leader",
            "connections": 1,
            "learners": {"2": {"isSynced": true, "lagTxns": null, "silenceMs": 5, "queuedBytes": 0}},
            "findings": [],
            "page": {"isHttps": false, "host": null, "port": 8080, "isLoopback": false},
            "tolerance": null,
        });
        let copy = |state: &Value| json!(MemberState::deserialize(state).expect("a valid state"));
        assert_eq!(copy(&state), state);
        state["zxid"] = "0x100000000".into();
        state["findingCodes"] = json!([]);
        state["checks"] = Value::Null;
        state["growthLimit"] = Value::Null;
        assert_eq!(copy(&state), state);
    }

    #[test]
    fn an_unknown_kind_of_limit_does_not_hide_the_member() {
        let state = json!({"mode": "leader", "growthLimit": {"resource": "added-later", "free_bytes": 0}});
        assert!(MemberState::deserialize(&state).is_ok_and(|state| state.is_leader() && state.growth_limit.is_none()));
    }
}
