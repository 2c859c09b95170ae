//! The response to the `top` command.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::QueryOutcome;

#[derive(Serialize, Deserialize)]
pub(crate) struct TopReport {
    pub(crate) seconds: u32,
    /// The measure that orders the rows.
    pub(crate) sort: String,
    /// Empty if only sizes were requested.
    pub(crate) servers: Vec<ServerLoad>,
    #[serde(flatten)]
    pub(crate) load: EnsembleLoad,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) size: Option<SizeTable>,
}

/// The load of all servers that have answered.
#[derive(Serialize, Deserialize)]
pub(crate) struct EnsembleLoad {
    pub(crate) total: Rates,
    pub(crate) tables: BTreeMap<String, Vec<LoadRow>>,
}

/// Amounts per second.
#[derive(Serialize, Deserialize)]
pub(crate) struct Rates {
    pub(crate) cost: f64,
    pub(crate) requests: f64,
    pub(crate) bytes: f64,
    pub(crate) events: f64,
    pub(crate) errors: f64,
    pub(crate) growth: f64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ServerLoad {
    pub(crate) id: i64,
    pub(crate) state: QueryOutcome,
    /// `None` if the server has not answered.
    pub(crate) total: Option<Rates>,
    /// The server's findings about throttled tenants, if it has answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) throttled: Option<Vec<String>>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct LoadRow {
    pub(crate) key: String,
    #[serde(flatten)]
    pub(crate) rates: Rates,
    /// Whether the path is truncated. Only the tables of paths and subtrees have this key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) is_cut: Option<bool>,
    /// Only the table of sessions has these keys.
    #[serde(flatten)]
    pub(crate) client: Option<SessionClient>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SessionClient {
    pub(crate) server: i64,
    pub(crate) address: String,
    pub(crate) identity: String,
}

/// The largest subtrees, and the totals of all that were scanned.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct SizeTable {
    pub(crate) rows: Vec<SizeRow>,
    pub(crate) znodes: u64,
    pub(crate) bytes: u64,
    /// Whether the scan has ended within its time limit.
    pub(crate) is_complete: bool,
    /// Whether the scan is complete, and has dropped no partial count to save memory.
    pub(crate) is_exact: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SizeRow {
    pub(crate) key: String,
    pub(crate) is_cut: bool,
    pub(crate) znodes: u64,
    pub(crate) bytes: u64,
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_report_keeps_its_null_and_absent_keys() {
        let rates = |mut row: Value| {
            crate::admin::top::MEASURES.into_iter().for_each(|measure| row[measure] = 1.0.into());
            row
        };
        let report = json!({
            "seconds": 10,
            "sort": "cost",
            "servers": [
                {"id": 1, "state": "answered", "total": rates(json!({})), "throttled": []},
                {"id": 2, "state": "late", "total": null},
            ],
            "total": rates(json!({})),
            "tables": {
                "operation": [rates(json!({"key": "getData"}))],
                "path": [rates(json!({"key": "/a", "is_cut": false}))],
                "session": [rates(json!({"key": "0x7", "server": 1, "address": "192.0.2.1", "identity": "ip:192.0.2.1"}))],
            },
        });
        assert_eq!(json!(TopReport::deserialize(&report).expect("a valid report")), report);
    }
}
