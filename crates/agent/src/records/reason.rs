//! The typed causes in agents' reports, on which advice depends.

use serde::{Deserialize, Serialize};

use super::names::public_line;
use super::{Candidate, HostReport, json};

/// The kind of a candidate's [`Candidate::reason`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ReasonCode {
    /// A rebuild was interrupted, so the host's data is incomplete.
    UnfinishedRebuild,
    /// The replication lag exceeds `max_lag`.
    Lags,
    /// The host's errant transactions change no data, and the agent reconciles them automatically.
    MendsItself,
    /// The host's errant transactions change no data, and an operator must run `paddock agent mend`.
    AwaitsMend,
    /// The host has diverged, and its role has no rebuild hook.
    NoRebuildHook,
    /// Any other reason.
    Other,
}

/// Why a candidate cannot be promoted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reason {
    pub code: ReasonCode,
    pub text: String,
}

impl Reason {
    pub(crate) fn new(code: ReasonCode, text: impl Into<String>) -> Self {
        Self { code, text: text.into() }
    }

    pub(crate) fn other(text: impl Into<String>) -> Self {
        Self::new(ReasonCode::Other, text)
    }

    pub(crate) fn with_hint(self, hint: &str) -> Self {
        Self { text: self.text + hint, ..self }
    }
}

/// What prevents rebuilds in one role, according to one host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RebuildFaults {
    /// Whether the host's database has tables that prevent other hosts from copying it.
    #[serde(rename = "uncopied_tables")]
    pub has_uncopied_tables: bool,
    /// Why the host's last rebuild failed.
    #[serde(deserialize_with = "json::optional_line")]
    pub error: Option<String>,
}

impl Candidate {
    pub(crate) fn set_reason(&mut self, reason: Option<Reason>) {
        self.reason_code = reason.as_ref().map(|reason| reason.code);
        self.reason = reason.map(|reason| public_line(&reason.text));
    }

    /// Returns the kind of `reason`. A missing or unknown code counts as [`ReasonCode::Other`].
    pub(crate) fn code(&self) -> Option<ReasonCode> {
        self.reason.as_ref().map(|_| self.reason_code.unwrap_or(ReasonCode::Other))
    }
}

impl HostReport {
    /// Returns what prevents rebuilds in `role`.
    pub(crate) fn rebuild_faults_of(&self, role: &str) -> RebuildFaults {
        self.rebuild_faults.get(role).cloned().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_known_code_gives_a_reason_its_kind() {
        let mut report = json::value(&Candidate { reason: Some("it lags more than max_lag".to_owned()), ..Candidate::default() });
        for (code, expected) in [(json!("lags"), ReasonCode::Lags), (json!(null), ReasonCode::Other), (json!("later"), ReasonCode::Other)] {
            report["reason_code"] = code;
            assert_eq!(json::parse::<Candidate>(&json::bytes(&report)).unwrap().code(), Some(expected));
        }
    }

    #[test]
    fn rebuild_faults_are_read_by_role() {
        let faults = json!({ "db": { "uncopied_tables": true, "error": "a\nb", "later": 1 } });
        let report = json!({ "addresses": [], "serves": {}, "problems": [], "rebuild_faults": faults, "services": {} });
        let report: HostReport = json::parse(&json::bytes(&report)).unwrap();
        assert_eq!(report.rebuild_faults_of("db"), RebuildFaults { has_uncopied_tables: true, error: Some("a b".to_owned()) });
        assert_eq!(report.rebuild_faults_of("d"), RebuildFaults::default());
    }
}
