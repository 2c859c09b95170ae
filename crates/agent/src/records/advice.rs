//! Explains why a host is not ready, for `paddock agent status` and the web page. A remedy must name only commands that can work in the
//! role's current state.

use std::time::Duration;

use serde::Serialize;

use super::position::Position;
use super::reason::ReasonCode;
use super::view::{RoleView, View};
use super::{Candidate, Condition};

#[derive(Serialize)]
pub(crate) struct Advice<'a> {
    pub host: &'a str,
    /// The reason that the host reports, without MySQL's long GTID sets.
    pub problem: String,
    /// `None` if `problem` already says what to do, or if the problem passes by itself.
    pub remedy: Option<String>,
}

/// Explains a role whose standbys may lack acknowledged writes.
pub(crate) fn manual_failover(role: &str) -> String {
    format!(
        "no standby replaces a lost holder automatically, because it may lack acknowledged writes; after a failure, run `paddock agent \
         promote {role} --accept-loss`; to accept such a loss in advance, set lossless = false on all hosts"
    )
}

/// Explains why a ready standby does not take a role at once whose holder was lost without a `fence` hook.
pub(crate) fn awaited_demotion(role: &RoleView) -> Option<String> {
    let term = role.term.as_ref().filter(|term| role.token.is_none() && !term.is_released)?;
    let wait = term.timeout / 2 + Duration::from_millis(term.unfenced_ms?);
    role.candidates.iter().any(|(host, report)| *host != term.host && report.is_ready()).then(|| {
        format!(
            "a standby takes over {} s after {} was lost, because demote may still be running there; to shorten that wait, add a fence \
             hook, or lower hook_timeout",
            wait.as_secs_f64(),
            term.host
        )
    })
}

pub(crate) fn of_role<'a>(view: &View, name: &str, role: &'a RoleView) -> Vec<Advice<'a>> {
    let advise = |(host, report): (&'a String, &Candidate)| {
        Some(Advice { host, problem: without_gtid_sets(report.reason.as_ref()?), remedy: remedy(view, name, role, host) })
    };
    role.candidates.iter().filter_map(advise).collect()
}

fn remedy(view: &View, name: &str, role: &RoleView, host: &str) -> Option<String> {
    let report = &role.candidates[host];
    let code = report.code()?;
    if report.state == Condition::Diverged && code == ReasonCode::AwaitsMend {
        return Some(format!("on {host}, run `paddock agent mend {name}`; this keeps its data, but discards its binary log"));
    } else if role.is_paused && (report.state == Condition::Standby || code == ReasonCode::MendsItself) {
        return Some(format!("run `paddock agent resume {name}` when the maintenance is over"));
    } else if code == ReasonCode::Lags {
        return Some("wait until it catches up; check its load and its long transactions, or raise max_lag".to_owned());
    } else if report.state != Condition::Diverged {
        return None;
    }
    let holder = &role.term.as_ref()?.host;
    let holder_report = view.hosts.get(holder).and_then(|report| report.as_ref().ok());
    let rebuild = format!("on {host}, run `paddock agent rebuild {name}`; this replaces its data with a copy from {holder}");
    Some(match role.active() {
        None if role.token.is_some() || role.candidates.values().any(Candidate::is_ready) => {
            "this host can be repaired once the role has an active holder".to_owned()
        }
        None if code == ReasonCode::UnfinishedRebuild => format!("bring {holder} back, because this host's data is incomplete"),
        None => format!(
            "bring {holder} back; or, on {host}, run `paddock agent promote {name} --accept-loss`; that abandons the writes that only \
             {holder} has"
        ),
        Some(_) if code == ReasonCode::MendsItself => "the agent repairs this automatically, and reports any failure".to_owned(),
        Some(_) if code == ReasonCode::NoRebuildHook => format!("replace the data on {host} with a copy from {holder}"),
        Some(_) if holder_report.is_some_and(|report| report.rebuild_faults_of(name).has_uncopied_tables) => {
            format!("convert all tables on {holder} to InnoDB, so that this host can be rebuilt")
        }
        Some(_) => rebuild,
    })
}

fn without_gtid_sets(text: &str) -> String {
    let shorten = |word: &str| {
        let set = word.trim_end_matches([',', ';']);
        match Position::count_in_gtid_set(set) {
            Some(count) => format!("[{count} transaction{}]{}", if count == 1 { "" } else { "s" }, &word[set.len()..]),
            None => word.to_owned(),
        }
    };
    text.split(' ').map(shorten).collect::<Vec<_>>().join(" ")
}
