//! Implements `paddock agent status`, which prints the state of all services and hosts. The command reads the ensemble directly, so it
//! works without a local agent.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use paddock_client::session::{Session, SessionError};
use paddock_console::times::Times;

use crate::config;
use crate::config::role::Role;
use crate::config::section::Section;
use crate::failure::Failure;
use crate::records::services::ServiceRoster;
use crate::records::view::{RoleView, View};
use crate::records::{Candidate, Condition, advice};
use crate::session::reader::Reader;
use crate::session::renewals::Renewals;
use crate::system::clock::Moment;

const COLUMNS: usize = 80;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the output of `paddock agent status`. Syntax errors in the configuration file are tolerated, because the command must be able to
/// show that a reload of that file failed.
pub(super) fn run(file: &Path, is_json: bool, is_verbose: bool) -> Result<String, Failure> {
    let text = config::read_toml(file).map_err(Failure::Invalid)?;
    let top = Section::recover(file, &text);
    let ensemble = config::ensemble(&top).map_err(Failure::Invalid)?;
    let root = config::root(&top).map_err(Failure::Invalid)?;
    let session = ensemble.open(None, ensemble.patient_options());
    let mut session = session.map_err(|error| {
        format!(
            "this host is cut off from the ensemble: {error}. Check the network and the quorum. The agent's HTTP endpoint /state \
             shows the last known state"
        )
    })?;
    let roles = read_roles(&mut session, &root, &config::roles(&top).unwrap_or_default())?;
    let mut reader = Reader::default();
    let view = View { lease: None, roles, hosts: reader.hosts(&mut session, &root)? };
    let roster = reader.whole_roster(&mut session, &root)?;
    let _ = session.close();
    Ok(if is_json { format!("{:#}\n", view.json(&roster)) } else { lines(&view, &roster, is_verbose).join("\n") + "\n" })
}

/// Reads the roles, and marks holders whose lease has expired.
fn read_roles(session: &mut Session, root: &str, configured: &BTreeMap<String, Role>) -> Result<BTreeMap<String, RoleView>, SessionError> {
    let mut renewals = Renewals::for_command();
    loop {
        let began = Moment::now();
        let roles = renewals.apply(Reader::default().roles(session, root, configured)?, began);
        if !renewals.is_undecided() {
            return Ok(roles);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn headline(role: &RoleView, is_verbose: bool) -> String {
    match (&role.unknown, &role.term, role.token) {
        (Some(why), ..) => format!("unknown: {why}"),
        (_, None, _) => "no holder yet".to_owned(),
        (_, Some(term), None) if term.recovery.is_some() => {
            format!("term {}  no holder; the ensemble had lost the record, and the last known holder was {}", term.number, term.host)
        }
        (_, Some(term), None) => format!("term {}  no holder; the last holder was {}", term.number, term.host),
        (_, Some(term), Some(token)) => {
            let address = term.address.as_ref().map(|address| format!(" ({address})")).unwrap_or_default();
            let since = Times::local().own(term.since_ms as i64);
            let remark = if term.is_active { "" } else { "  not active" };
            let token = if is_verbose { format!("  token {token}") } else { String::new() };
            format!("term {}  holder {}{address} since {since}{token}{remark}", term.number, term.host)
        }
    }
}

fn details(report: &Candidate) -> String {
    let parts = [
        report.site.as_ref().map(|site| format!("site {site}")),
        report.lag.map(|lag| format!("{:.1} s behind", lag.as_secs_f64())),
        report.is_synchronous.map(|waits| format!("commits {} for a standby", if waits { "wait" } else { "do not wait" })),
        report.reason.as_ref().map(|_| "not ready".to_owned()),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join("  ")
}

/// Breaks a long message only at its semicolons, so that commands and phrases stay intact for pasting and searching.
fn wrapped(text: &str) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for clause in text.split_inclusive("; ") {
        match lines.last_mut() {
            Some(line) if line.len() + clause.len() <= COLUMNS => line.push_str(clause),
            Some(_) => lines.push(format!("    {clause}")),
            None => lines.push(clause.to_owned()),
        }
    }
    lines.iter().map(|line| line.trim_end().to_owned()).collect()
}

fn problems(view: &View, roster: &ServiceRoster, is_verbose: bool) -> Vec<String> {
    let mut texts = Vec::new();
    for (name, role) in &view.roles {
        for advice in advice::of_role(view, name, role) {
            let report = &role.candidates[advice.host];
            let kind = if matches!(report.state, Condition::Starting | Condition::Rebuilding) { "note" } else { "problem" };
            let problem = report.reason.as_ref().filter(|_| is_verbose).unwrap_or(&advice.problem);
            texts.push(format!("{kind} on {}: role {name}: {problem}", advice.host));
            texts.extend(advice.remedy.map(|remedy| format!("    {remedy}")));
        }
        if role.token.is_some() && role.candidates.values().any(|report| report.has_manual_failover) {
            texts.push(format!("note on role {name}: {}", advice::manual_failover(name)));
        }
        texts.extend(advice::awaited_demotion(role).map(|text| format!("note on role {name}: {text}")));
        for (host, report) in &role.candidates {
            texts.extend(report.busy.iter().map(|what| format!("note on {host}: role {name}: a switch would wait: {what}")));
        }
    }
    for (name, service) in &roster.services {
        texts.extend(service.problems(name).iter().map(|problem| format!("problem with service {name}: {problem}")));
    }
    for (name, report) in &view.hosts {
        let problems = report.as_ref().map_or_else(std::slice::from_ref, |report| &report.problems);
        texts.extend(problems.iter().map(|problem| format!("problem on {name}: {problem}")));
    }
    texts.iter().flat_map(|text| wrapped(text)).collect()
}

fn lines(view: &View, roster: &ServiceRoster, is_verbose: bool) -> Vec<String> {
    let mut lines = Vec::new();
    for (name, role) in &view.roles {
        lines.push(format!("role {name}  {}{}", headline(role, is_verbose), if role.is_paused { "  paused" } else { "" }));
        let width = role.candidates.keys().map(String::len).max().unwrap_or(0);
        for (host, report) in &role.candidates {
            lines.push(format!("  {host:width$}  {:10}  {}", report.state.word(), details(report)).trim_end().to_owned());
            if is_verbose && !report.position.as_str().is_empty() {
                lines.push(format!("  {:width$}  position {}", "", report.position));
            }
        }
    }
    for (name, service) in &roster.services {
        let part = |word, names: Vec<&str>| if names.is_empty() { String::new() } else { format!("  {word}: {}", names.join(" ")) };
        let on = part("on", service.hosts_that(|host| host.is_serving));
        let off = part("off", service.hosts_that(|host| !host.is_serving));
        let failing = part("failing", service.hosts_that(|host| !host.is_healthy()));
        lines.push(format!("serve {name}{on}{off}{failing}{}", if service.hosts.is_empty() { "  no host" } else { "" }));
    }
    let names: Vec<&str> = view.hosts.keys().map(String::as_str).collect();
    lines.push(if names.is_empty() { "no agent is connected".to_owned() } else { format!("hosts  {}", names.join(" ")) });
    let problems = problems(view, roster, is_verbose);
    lines.extend((!problems.is_empty()).then(String::new));
    lines.extend(problems);
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::position::Position;
    use crate::records::reason::{ReasonCode, RebuildFaults};
    use crate::records::{HostReport, Term};

    const SET: &str = "3e11fa47-71ca-11e1-9e33-c80aa9429562:4-5,8a94f357-aab4-11df-86ab-c80aa9429562:9";

    fn diverged(reason: &str, token: Option<i64>) -> View {
        let position = Position::from_gtids(SET).unwrap();
        let report = Candidate { state: Condition::Diverged, position, reason: Some(reason.to_owned()), ..Candidate::default() };
        let term = Some(Term { host: "db1".to_owned(), is_active: true, ..Term::default() });
        let role = RoleView { term, token, candidates: [("db2".to_owned(), report)].into(), ..RoleView::default() };
        View { roles: [("db".to_owned(), role)].into(), ..View::default() }
    }

    fn with_code(code: ReasonCode, token: Option<i64>) -> View {
        let mut view = diverged("any text", token);
        view.roles.get_mut("db").unwrap().candidates.get_mut("db2").unwrap().reason_code = Some(code);
        view
    }

    fn lines(view: &View, is_verbose: bool) -> Vec<String> {
        super::lines(view, &ServiceRoster::default(), is_verbose)
    }

    fn commands(view: &View) -> Vec<String> {
        lines(view, false).join("\n").split('`').skip(1).step_by(2).map(String::from).collect()
    }

    #[test]
    fn gtid_sets_appear_only_on_request() {
        for token in [None, Some(7)] {
            let view = diverged(&format!("only this host has: {SET}"), token);
            let short = lines(&view, false);
            assert!(short.iter().all(|line| line.len() <= COLUMNS), "{short:#?}");
            assert_eq!(short[1], "  db2  diverged    not ready");
            assert_eq!(short[4], "problem on db2: role db: only this host has: [3 transactions]");
            assert_eq!(lines(&view, true).concat().matches(SET).count(), 2);
            assert_eq!(view.json(&ServiceRoster::default()).to_string().matches(SET).count(), 2);
        }
    }

    #[test]
    fn a_lagging_standby_gets_a_remedy() {
        let mut view = with_code(ReasonCode::Lags, Some(7));
        view.roles.get_mut("db").unwrap().candidates.get_mut("db2").unwrap().state = Condition::Standby;
        assert!(lines(&view, false).concat().ends_with("raise max_lag"));
    }

    #[test]
    fn the_wait_for_a_lost_holder_without_a_fence_hook_is_explained() {
        for (token, is_released, unfenced_ms, expected) in [
            (None, false, Some(30_000), true),
            (Some(7), false, Some(30_000), false),
            (None, true, Some(30_000), false),
            (None, false, None, false),
        ] {
            let term = Term { host: "db1".to_owned(), timeout: Duration::from_secs(6), is_released, unfenced_ms, ..Term::default() };
            let candidates = [("db2".to_owned(), Candidate { state: Condition::Standby, ..Candidate::default() })].into();
            let role = RoleView { term: Some(term), token, candidates, ..RoleView::default() };
            let view = View { roles: [("db".to_owned(), role)].into(), ..View::default() };
            assert_eq!(lines(&view, false).concat().contains("takes over 33 s after db1 was lost"), expected);
        }
    }

    #[test]
    fn only_commands_that_can_work_are_advised() {
        assert_eq!(commands(&diverged("rows", Some(7))), ["paddock agent rebuild db"]);
        assert_eq!(commands(&diverged("rows", None)), ["paddock agent promote db --accept-loss"]);
        assert!(commands(&with_code(ReasonCode::UnfinishedRebuild, None)).is_empty());
        assert!(commands(&with_code(ReasonCode::NoRebuildHook, Some(7))).is_empty());
        for token in [None, Some(7)] {
            assert_eq!(commands(&with_code(ReasonCode::AwaitsMend, token)), ["paddock agent mend db"]);
        }
        let mut paused = with_code(ReasonCode::MendsItself, None);
        paused.roles.get_mut("db").unwrap().is_paused = true;
        assert_eq!(commands(&paused), ["paddock agent resume db"]);
    }

    #[test]
    fn no_rebuild_is_advised_while_the_holder_cannot_be_copied() {
        let mut view = diverged("rows", Some(7));
        let rebuild_faults = [("db".to_owned(), RebuildFaults { has_uncopied_tables: true, error: None })].into();
        view.hosts.insert("db1".to_owned(), Ok(HostReport { rebuild_faults, ..HostReport::default() }));
        assert!(commands(&view).is_empty());
        assert!(lines(&view, false).concat().contains("convert all tables"));
    }
}
