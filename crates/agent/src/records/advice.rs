//! Explains why a host is not ready, for `paddock agent status` and the web page. A remedy must name only commands that can work in the
//! role's current state.

use serde::Serialize;

use super::position::Position;
use super::view::{RoleView, View};
use super::{Candidate, Condition};

/// Agents publish these phrases in their reports, and the remedy depends on them.
pub(crate) const UNFINISHED_REBUILD: &str = "its rebuild was not finished";
pub(crate) const LAGS: &str = "it lags more than max_lag";
pub(crate) const HARMLESS: &str = "these transactions change no data";
pub(crate) const AWAITS_MEND: &str = "they changed no data, so paddock agent mend repairs this host without a rebuild or data loss";
pub(crate) const NO_REBUILD_HOOK: &str = "the role has no rebuild hook";
pub(crate) const UNCOPIED: &str = "no copy can be made while these tables are not InnoDB";

#[derive(Serialize)]
pub(crate) struct Advice<'a> {
    pub host: &'a str,
    /// The reason that the host reports, without MySQL's long GTID sets.
    pub problem: String,
    /// `None` if `problem` already says what to do, or if the problem passes by itself.
    pub remedy: Option<String>,
}

pub(crate) fn of_role<'a>(view: &View, name: &str, role: &'a RoleView) -> Vec<Advice<'a>> {
    let advise = |(host, report): (&'a String, &Candidate)| {
        Some(Advice { host, problem: without_gtid_sets(report.reason.as_ref()?), remedy: remedy(view, name, role, host) })
    };
    role.candidates.iter().filter_map(advise).collect()
}

fn remedy(view: &View, name: &str, role: &RoleView, host: &str) -> Option<String> {
    let report = &role.candidates[host];
    let reason = report.reason.as_deref()?;
    if report.state == Condition::Diverged && reason.contains(AWAITS_MEND) {
        return Some(format!("on {host}, run `paddock agent mend {name}`; this keeps its data, but discards its binary log"));
    } else if role.is_paused && (report.state == Condition::Standby || reason.contains(HARMLESS)) {
        return Some(format!("run `paddock agent resume {name}` when the maintenance is over"));
    } else if reason.starts_with(LAGS) {
        return Some("wait until it catches up; check its load and its long transactions, or raise max_lag".to_owned());
    } else if report.state != Condition::Diverged {
        return None;
    }
    let holder = &role.term.as_ref()?.host;
    let holder_problems = view.hosts.get(holder).into_iter().flatten().flat_map(|report| &report.problems);
    let mut service_problems = holder_problems.filter(|problem| problem.starts_with(&format!("service of {name}:")));
    let rebuild = format!("on {host}, run `paddock agent rebuild {name}`; this replaces its data with a copy from {holder}");
    Some(match role.active() {
        None if role.token.is_some() || role.candidates.values().any(Candidate::is_ready) => {
            "this host can be repaired once the role has an active holder".to_owned()
        }
        None if reason.contains(UNFINISHED_REBUILD) => format!("bring {holder} back, because this host's data is incomplete"),
        None => format!(
            "bring {holder} back; or, on {host}, run `paddock agent promote {name} --accept-loss`; that abandons the writes that only \
             {holder} has"
        ),
        Some(_) if reason.contains(HARMLESS) => "the agent repairs this automatically, and reports any failure".to_owned(),
        Some(_) if reason.contains(NO_REBUILD_HOOK) => format!("replace the data on {host} with a copy from {holder}"),
        Some(_) if service_problems.any(|problem| problem.contains(UNCOPIED)) => {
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
