//! The typed causes in agents' reports, on which advice depends.
//!
//! Agents up to 0.7.0 publish only messages, and search the messages of other agents for phrases. Their reports are translated here, and
//! the messages of newer agents must keep those phrases for as long as such agents may read them.

use serde::{Deserialize, Serialize};

use super::{Candidate, HostReport, json};

pub(crate) const UNFINISHED_REBUILD: &str = "its rebuild was not finished";
pub(crate) const LAGS: &str = "it lags more than max_lag";
pub(crate) const HARMLESS: &str = "these transactions change no data";
pub(crate) const AWAITS_MEND: &str = "they changed no data, so paddock agent mend repairs this host without a rebuild or data loss";
pub(crate) const NO_REBUILD_HOOK: &str = "the role has no rebuild hook";
pub(crate) const UNCOPIED: &str = "no copy can be made while these tables are not InnoDB";

/// The kind of a candidate's [`Candidate::reason`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReasonCode {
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
    pub fn new(code: ReasonCode, text: impl Into<String>) -> Self {
        Self { code, text: text.into() }
    }

    pub fn other(text: impl Into<String>) -> Self {
        Self::new(ReasonCode::Other, text)
    }

    pub fn with_hint(self, hint: &str) -> Self {
        Self { text: self.text + hint, ..self }
    }
}

/// What prevents rebuilds in one role, according to one host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RebuildFaults {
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
        self.reason = reason.map(|reason| reason.text);
    }

    /// Returns the kind of `reason`, whichever release has written the report.
    pub(crate) fn code(&self) -> Option<ReasonCode> {
        self.reason.as_deref().map(|text| self.reason_code.unwrap_or_else(|| code_of_older_agent(text)))
    }
}

impl HostReport {
    /// Returns what prevents rebuilds in `role`.
    pub(crate) fn rebuild_faults_of(&self, role: &str) -> RebuildFaults {
        self.rebuild_faults.get(role).cloned().unwrap_or_default()
    }
}

/// Recognizes the reason in a candidate report of an agent up to 0.7.0. The phrases are that release's, and must not follow a rewording.
fn code_of_older_agent(reason: &str) -> ReasonCode {
    if reason.starts_with("it lags more than max_lag") {
        return ReasonCode::Lags;
    }
    let phrases = [
        ("they changed no data, so paddock agent mend repairs this host without a rebuild or data loss", ReasonCode::AwaitsMend),
        ("these transactions change no data", ReasonCode::MendsItself),
        ("its rebuild was not finished", ReasonCode::UnfinishedRebuild),
        ("the role has no rebuild hook", ReasonCode::NoRebuildHook),
    ];
    phrases.into_iter().find(|(phrase, _)| reason.contains(phrase)).map_or(ReasonCode::Other, |(_, code)| code)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn code(reason: &str, code: serde_json::Value) -> Option<ReasonCode> {
        let mut report = json::value(&Candidate { reason: Some(reason.to_owned()), ..Candidate::default() });
        report["reason_code"] = code;
        json::parse::<Candidate>(&json::bytes(&report)).unwrap().code()
    }

    #[test]
    fn a_published_code_counts_over_the_message() {
        for (word, expected, phrase) in [
            ("unfinished-rebuild", ReasonCode::UnfinishedRebuild, UNFINISHED_REBUILD),
            ("lags", ReasonCode::Lags, LAGS),
            ("mends-itself", ReasonCode::MendsItself, HARMLESS),
            ("awaits-mend", ReasonCode::AwaitsMend, AWAITS_MEND),
            ("no-rebuild-hook", ReasonCode::NoRebuildHook, NO_REBUILD_HOOK),
        ] {
            assert_eq!(code("reworded", json!(word)), Some(expected));
            assert_eq!(code(phrase, json!("other")), Some(ReasonCode::Other));
            assert_eq!(code(phrase, json!(null)), Some(expected), "agents up to 0.7.0 write and search for this phrase");
            assert_eq!(code(phrase, json!("of-a-later-release")), Some(expected));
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
