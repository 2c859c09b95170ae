//! `paddock status --ensemble`: one table of all members, from the states that one member collects from its peers.
//!
//! ZooKeeper servers report no state, so their rows come from the leader's view and from `srvr`. A member whose role remains unknown never
//! counts towards the failure tolerance.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::ExitCode;

use clap::Args;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::admin_request;
use super::top::printable;
use crate::admin::documents::ensemble::{MemberState, MemberStates};
use crate::admin::reached_limit::ReachedLimit;
use crate::admin::tolerance::{self, CheckOutcome, CheckedPair};
use crate::admin::top::printable_json;
use crate::client::servers::Host;
use crate::client::tls_args::TlsArguments;
use crate::client::transport::Transport;
use crate::client::words::{self, Answer};
use crate::commands::ensemble::reported_role::UNKNOWN;
use crate::commands::locate::{ADMIN_VARIABLE, AdminArguments, bound_host};
use crate::config::{HostPort, Members};
use crate::console;
use crate::findings::Code;
use crate::ids::{ServerId, Zxid};
use crate::migrate::Kind;
use crate::zab::QuorumVerifier;

const DEGRADED: u8 = 3;
const NO_QUORUM: u8 = 4;
/// The findings of a serving voter that threaten the quorum. Findings such as `no-quorum` are missing, because the roles already show
/// those problems, and the findings outlast them by a few seconds.
const THREATS: [Code; 5] = [Code::ListenFailed, Code::DuplicateMyid, Code::MembershipMismatch, Code::DiskStalled, Code::FrequentElections];

#[derive(Serialize)]
struct Row {
    id: i64,
    /// The quorum address.
    address: Option<String>,
    role: String,
    is_voter: bool,
    group: Option<i64>,
    weight: Option<i64>,
    product: Option<&'static str>,
    version: Option<String>,
    zxid: Option<String>,
    /// Txns behind the leader.
    lag: Option<u64>,
    clients: Option<u64>,
    /// The codes of the member's findings, or `None` if it does not report them.
    findings: Option<Vec<String>>,
}

#[derive(Serialize)]
struct EnsembleTable {
    reported_by: i64,
    has_quorum: bool,
    tolerated_failures: usize,
    /// The tolerance if all voters and connections worked.
    configured_failures: usize,
    /// The limit for which the leader rejects writes that add data.
    reached_limit: Option<ReachedLimit>,
    checks: Vec<CheckedPair>,
    members: Vec<Row>,
}

// A doc comment here would replace the description of `paddock status`.
#[derive(Args, Clone, Debug)]
pub(super) struct EnsembleOptions {
    /// Prints a table of all members and their findings, and checks how many more failures the ensemble can tolerate. Run it on any
    /// member's host.
    ///
    /// Exit codes with this option: 0 all members are serving, 1 refused or no response, 2 wrong arguments, 3 there is a quorum but some
    /// member is not known to be serving, the tolerance is reduced, a finding threatens the quorum, voters differ in ACL or authentication
    /// settings, or the leader rejects writes that add data, 4 no quorum.
    #[arg(id = "ensemble", long = "ensemble", conflicts_with_all = ["live", "no_version"])]
    pub(super) is_on: bool,
    /// The AdminServers of the servers. With --ensemble, the first reachable one is used [default: 127.0.0.1:8080].
    #[arg(long, value_name = "URL,…")]
    pub(super) admin_server: Option<String>,
}

impl EnsembleOptions {
    pub(super) fn run(&self, config: Option<&Path>, tls: &TlsArguments, is_json: bool) -> ExitCode {
        let urls = self.admin_server.clone().or_else(|| std::env::var(ADMIN_VARIABLE).ok());
        print(&AdminArguments::new(urls.as_deref(), tls), config, is_json)
    }
}

fn print(admin: &AdminArguments, config: Option<&Path>, is_json: bool) -> ExitCode {
    let response = match admin.addresses(config).map(|addresses| admin_request::send(&addresses, "GET", "ensemble?check=true")) {
        Ok(Ok(response)) => response,
        Ok(Err(reason)) => return console::fail(reason, ExitCode::FAILURE),
        Err(error) => return error.report(),
    };
    let Some(summary) = <MemberStates>::deserialize(&response).ok().and_then(|report| report.summarize()) else {
        return console::fail("cannot read the AdminServer's response; use the same Paddock version as the server", ExitCode::FAILURE);
    };
    let status = match summary.has_quorum {
        true if summary.is_healthy() => 0,
        true => DEGRADED,
        false => NO_QUORUM,
    };
    console::finish(if is_json { printable_json(&json!(summary)) } else { summary.table() + &summary.verdict() }, status.into())
}

impl MemberStates {
    fn summarize(&self) -> Option<EnsembleTable> {
        let members = match &self.configuration {
            Some(text) => Members::parse(text.as_bytes()).ok()?.0,
            None => Members::default(),
        };
        let report = |state: &MemberState| state.check_report().cloned();
        let mut reports: BTreeMap<_, _> = self.states.iter().filter_map(|(&id, state)| Some((ServerId(id), report(state)?))).collect();
        let outdated = reports.iter_mut().filter(|(id, _)| !self.checked_by.contains(&id.0));
        for outcome in outdated.flat_map(|(_, report)| report.outcomes.values_mut()).filter(|outcome| **outcome == CheckOutcome::Passed) {
            *outcome = CheckOutcome::NotChecked;
        }
        let leader_report = self.leader_state().or_else(|| self.states.get(&self.leader_id?)).and_then(report);
        let leader_members = leader_report.and_then(|report| report.members()).unwrap_or_else(|| members.clone());
        let verifier = match self.configuration {
            Some(_) => tolerance::quorum_rule(&leader_members),
            None => QuorumVerifier::majority([ServerId(self.server_id)]),
        };
        let mut rows: Vec<_> = self.states.iter().map(|(&id, state)| self.row(id, state, &members, &verifier)).collect();
        let unlisted = verifier.participants().into_iter().filter(|id| !self.states.contains_key(&id.0));
        rows.extend(unlisted.map(|id| self.row(id.0, &MemberState::default(), &leader_members, &verifier)));
        std::thread::scope(|scope| {
            for row in rows.iter_mut().filter(|row| row.zxid.is_none() && (row.serves() || row.role == UNKNOWN)) {
                if let Some(host) = self.client_address(&members, ServerId(row.id)) {
                    scope.spawn(move || row.add_srvr(&words::ask_host(&host, &Transport::default(), "srvr")));
                }
            }
        });
        if let Some(newest) = rows.iter().filter(|row| row.leads()).filter_map(Row::zxid).max() {
            // A synchronized member whose last txn is from an earlier epoch lacks only the txns of the current epoch.
            let lag = |zxid: Zxid| newest.0.saturating_sub(zxid.max(newest.epoch().zxid()).0).max(0).unsigned_abs();
            rows.iter_mut().filter(|row| row.serves()).for_each(|row| row.lag = row.lag.or(row.zxid().map(lag)));
        }
        let ids = |wanted: fn(&Row) -> bool| BTreeSet::from_iter(rows.iter().filter(|row| wanted(row)).map(|row| ServerId(row.id)));
        let has_quorum = rows.iter().any(Row::leads) && verifier.contains_quorum(&ids(|row| row.serves() || row.role == UNKNOWN));
        let counted = rows.iter().filter(|row| self.is_counted(row)).map(|row| ServerId(row.id)).collect();
        let tolerance = tolerance::assess(&verifier, &counted, &reports);
        let tolerated_failures = if has_quorum { tolerance.failures } else { 0 };
        let leader = rows.iter().find(|row| row.leads() && self.is_counted(row)).and_then(|row| self.states.get(&row.id));
        Some(EnsembleTable {
            reported_by: self.server_id,
            has_quorum,
            tolerated_failures,
            configured_failures: tolerance.configured,
            reached_limit: leader.and_then(|state| state.growth_limit.flatten()),
            checks: tolerance.checks,
            members: rows,
        })
    }

    /// The state of the reporting server's leader, or of any leader if the reporting server has none.
    fn leader_state(&self) -> Option<&MemberState> {
        let mut leaders = self.states.iter().filter(|(_, state)| state.is_leader());
        leaders.find(|(id, _)| self.leader_id.is_none_or(|leader| leader == **id)).map(|(_, state)| state)
    }

    /// Whether the leader can count this member's acknowledgements. A follower may not yet know that the leader has dropped it.
    fn is_counted(&self, row: &Row) -> bool {
        let learner = self.leader_state().map(|leader| leader.learners.get(&row.id));
        match row.role.as_str() {
            "follower" => learner.is_none_or(|learner| learner.is_some_and(|learner| learner.is_synced && self.is_recent(learner))),
            _ => row.leads() && self.leader_id.is_none_or(|leader| leader == row.id),
        }
    }

    fn row(&self, id: i64, state: &MemberState, members: &Members, verifier: &QuorumVerifier) -> Row {
        let member = members.servers.get(&ServerId(id));
        let is_voter = verifier.is_participant(ServerId(id));
        let learner = self.recent_learner(id);
        let role = self.role(id, state, is_voter);
        let address = member.and_then(|member| member.addresses.first());
        Row {
            id,
            address: address.map(|address| HostPort { host: address.host.clone(), port: address.quorum_port }.to_string()),
            role: role.to_owned(),
            is_voter,
            group: members.group_of.get(&ServerId(id)).copied(),
            weight: members.weights().get(&ServerId(id)).copied().filter(|_| members.is_hierarchical()),
            product: state.version.is_some().then_some("Paddock"),
            version: state.version.clone(),
            zxid: state.zxid.clone(),
            lag: learner.filter(|_| role == "follower").and_then(|learner| learner.lag_txns),
            clients: state.connections,
            findings: state.finding_codes.clone(),
        }
    }

    /// The client address in a member's `server.N` line. Without one, a member that has a host to itself is assumed to use the same client
    /// port as the reporting server.
    fn client_address(&self, members: &Members, id: ServerId) -> Option<Host> {
        let member = members.servers.get(&id)?;
        let name = member.addresses.first()?.host.clone();
        if let Some(client) = &member.client_address {
            return bound_host(Some(&client.host), client.port).or(Some(Host { name, port: client.port }));
        }
        let on_host = members.servers.values().filter(|other| other.addresses.iter().any(|address| address.host == name)).count();
        (on_host == 1 && self.client_port != 0).then_some(Host { name, port: self.client_port })
    }
}

impl Row {
    fn leads(&self) -> bool {
        matches!(self.role.as_str(), "leader" | "standalone")
    }

    fn serves(&self) -> bool {
        self.leads() || matches!(self.role.as_str(), "follower" | "observer")
    }

    fn has(&self, code: Code) -> bool {
        self.findings.iter().flatten().any(|name| name == code.name())
    }

    fn zxid(&self) -> Option<Zxid> {
        i64::from_str_radix(self.zxid.as_ref()?.strip_prefix("0x")?, 16).ok().map(Zxid)
    }

    /// Fills the gaps from the member's answer to `srvr`. An answer that contradicts the known role is from some other server.
    fn add_srvr(&mut self, answer: &Answer) {
        let Answer::Text(text) = answer else { return };
        let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key));
        let Some(mode) = value("Mode: ").filter(|&mode| mode == self.role || (self.role == UNKNOWN && mode != "standalone")) else {
            return;
        };
        let (product, version) = match Kind::parse(value("Zookeeper version: ").unwrap_or_default()) {
            Kind::Paddock(version) => ("Paddock", version),
            Kind::Java(release) => ("ZooKeeper", release.to_string()),
            Kind::Unknown(_) => return,
        };
        self.role = mode.to_owned();
        self.product = Some(product);
        self.version = Some(version);
        self.zxid = value("Zxid: ").map(str::to_owned);
        // The count includes the connection that sent `srvr`.
        self.clients = self.clients.or_else(|| value("Connections: ")?.parse::<u64>().ok()?.checked_sub(1));
    }

    fn cells(&self) -> [String; 10] {
        let version = self.product.zip(self.version.as_ref()).map(|(product, version)| format!("{product} {version}"));
        let role = if self.is_voter || self.role == "observer" { self.role.clone() } else { format!("{} (non-voting)", self.role) };
        let [lag, clients] = [self.lag, self.clients].map(|count| count.map(|count| count.to_string()));
        let [id, group, weight] = [Some(self.id), self.group, self.weight].map(|number| number.map(|number| number.to_string()));
        let findings = self.findings.as_ref().map(|codes| if codes.is_empty() { "none".to_owned() } else { codes.join(",") });
        [id, self.address.clone(), Some(role), version, self.zxid.clone(), lag, clients, group, weight, findings]
            .map(|cell| printable(cell.as_deref().unwrap_or("-")))
    }
}

impl EnsembleTable {
    fn is_healthy(&self) -> bool {
        self.reached_limit.is_none()
            && !self.has_security_mismatch()
            && self.tolerated_failures >= self.configured_failures
            && self.members.iter().all(|row| row.serves() && !self.threatens_quorum(row))
    }

    fn has_security_mismatch(&self) -> bool {
        self.members.iter().any(|row| row.has(Code::SecurityMismatch))
    }

    fn threatens_quorum(&self, row: &Row) -> bool {
        let has = |code| row.has(code);
        let is_threat = |outcome: CheckOutcome| match outcome {
            CheckOutcome::Disconnected => has(Code::PeerUnreachable),
            // Only a check can show that the invalid certificate is not needed between servers.
            CheckOutcome::NotChecked => has(Code::CertificateInvalid),
            _ => outcome.has_failed(),
        };
        row.is_voter && (THREATS.into_iter().any(has) || self.checks.iter().any(|pair| pair.from == row.id && is_threat(pair.outcome)))
    }

    fn table(&self) -> String {
        let heading = ["ID", "ADDRESS", "ROLE", "VERSION", "ZXID", "LAG", "CLIENTS", "GROUP", "WEIGHT", "FINDINGS"];
        let has_groups = self.members.iter().any(|row| row.group.is_some());
        let columns = (0..heading.len()).filter(|&column| has_groups || !matches!(heading[column], "GROUP" | "WEIGHT"));
        let lines: Vec<_> = std::iter::once(heading.map(str::to_owned)).chain(self.members.iter().map(Row::cells)).collect();
        let widths: Vec<_> = columns.map(|column| (column, lines.iter().map(|cells| cells[column].len()).max().unwrap_or(0))).collect();
        let line =
            |cells: &[String; 10]| Vec::from_iter(widths.iter().map(|&(column, width)| format!("{:width$}", cells[column]))).join("  ");
        lines.iter().map(|cells| line(cells).trim_end().to_owned() + "\n").collect()
    }

    fn verdict(&self) -> String {
        let voters = || self.members.iter().filter(|row| row.is_voter);
        let serving = format!("{} of {} voters are serving", voters().filter(|row| row.serves()).count(), voters().count());
        let mut text = match self.tolerated_failures {
            _ if !self.has_quorum => format!("\nNo quorum, as seen from server {}: {serving}.\n", self.reported_by),
            _ if voters().any(|row| row.role == "standalone") => "\nA standalone server cannot tolerate a failure.\n".to_owned(),
            0 => format!("\nQuorum: {serving}. One more failure can stop the ensemble.\n"),
            1 => format!("\nQuorum: {serving}. The ensemble can tolerate 1 more failure.\n"),
            count => format!("\nQuorum: {serving}. The ensemble can tolerate {count} more failures.\n"),
        };
        if let Some(limit) = self.reached_limit {
            text += &format!("{limit}\n");
        }
        if self.has_security_mismatch() {
            text += "The voters have different ACL or authentication settings, so some may not protect the data.\n";
        }
        text += &self.check_lines();
        for row in &self.members {
            let id = row.id;
            if row.role == UNKNOWN {
                text += &format!(
                    "Server {id} is not counted: it probably runs ZooKeeper, and did not report its role. Check it on its host.\n"
                );
            } else if row.serves() && self.threatens_quorum(row) {
                text += &format!("A finding of server {id} threatens the quorum. Run `paddock status --config FILE` on its host.\n");
            } else if !row.serves() || row.findings.as_ref().is_some_and(|codes| !codes.is_empty()) {
                text += &format!("To diagnose server {id}, run `paddock status --config FILE` on its host.\n");
            }
        }
        text
    }

    /// Describes the connection checks that have not passed.
    fn check_lines(&self) -> String {
        let mut text = String::new();
        let mut unchecked = BTreeSet::new();
        for &CheckedPair { from, to, outcome } in &self.checks {
            let problem = match outcome {
                CheckOutcome::Passed => continue,
                CheckOutcome::NotChecked => {
                    unchecked.insert((from.min(to), from.max(to)));
                    continue;
                }
                CheckOutcome::QuorumPortFailed => "cannot open a new connection to the quorum port of",
                CheckOutcome::ElectionPortFailed => "cannot open a new connection to the election port of",
                CheckOutcome::Disconnected => "has no election connection to",
                CheckOutcome::Unanswered => "got no answer in time from",
                CheckOutcome::NotConfigured => "is not configured to count the vote of",
            };
            text += &format!("Server {from} {problem} server {to}.\n");
        }
        if !unchecked.is_empty() {
            let pairs = Vec::from_iter(unchecked.iter().map(|(first, second)| format!("{first} and {second}"))).join(", ");
            text += &format!("New connections are not checked, and are assumed to work, between servers {pairs}.\n");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::admin::documents::ensemble::LearnerState;

    fn read_states(states: [(i64, Value); 3]) -> BTreeMap<i64, MemberState> {
        states.into_iter().map(|(id, state)| (id, serde_json::from_value(state).expect("a valid state"))).collect()
    }

    fn learner(silence_ms: i64) -> Value {
        json!(LearnerState { is_synced: true, lag_txns: None, silence_ms, queued_bytes: 0 })
    }

    /// Server 1 follows server 2, which has the synchronized `learners`. Server 1 has `codes`, and `outcome` for its check of server 3.
    fn table_of(learners: &[&str], codes: &[&str], outcome: &str) -> EnsembleTable {
        let lines = "server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\nserver.3=127.0.0.1:5:6\nversion=0";
        let learners = Value::from_iter(learners.iter().map(|&id| (id, learner(0))));
        let checks = json!({"configuration": lines, "outcomes": {"2": "passed", "3": outcome}, "is_running": false});
        let states = read_states([
            (1, json!({"mode": "follower", "findingCodes": codes, "checks": checks})),
            (2, json!({"mode": "leader", "learners": learners})),
            (3, json!({"mode": "follower"})),
        ]);
        let configuration = Some(lines.to_owned());
        let report = MemberStates {
            server_id: 1,
            leader_id: Some(2),
            leader_silence_ms: Some(0),
            client_port: 0,
            tick_time: 2000,
            configuration,
            states,
            checked_by: vec![1],
        };
        report.summarize().expect("a valid configuration")
    }

    #[test]
    fn a_follower_that_the_leader_has_dropped_is_not_counted() {
        assert_eq!(table_of(&["1", "3"], &[], "passed").tolerated_failures, 1);
        assert_eq!(table_of(&["1"], &[], "passed").tolerated_failures, 0);
        assert!(table_of(&["1", "3"], &[], "passed").is_healthy() && !table_of(&["1"], &[], "passed").is_healthy());
    }

    #[test]
    fn all_findings_are_shown_but_only_some_threaten_the_quorum() {
        for (code, outcome, is_threat) in [
            ("request-too-large", "passed", false),
            ("listen-failed", "passed", true),
            ("failover-check-failed", "quorum-port-failed", true),
            ("peer-unreachable", "disconnected", true),
            ("peer-unreachable", "passed", false),
            ("certificate-invalid", "not-checked", true),
            ("certificate-invalid", "passed", false),
            ("no-quorum", "disconnected", false),
        ] {
            let table = table_of(&["1", "3"], &[code], outcome);
            assert!(table.table().contains(code));
            assert_eq!(table.threatens_quorum(&table.members[0]), is_threat, "{code}, {outcome}");
        }
    }

    #[test]
    fn a_zookeeper_member_counts_only_if_its_role_is_known() {
        let summary = |leader: i64, own: Value| {
            let configuration = Some("server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\nserver.3=127.0.0.1:5:6\nversion=0".to_owned());
            let states = read_states([(1, own), (2, json!({"silence": "unsupported"})), (3, json!({"silence": "unsupported"}))]);
            let report = MemberStates {
                server_id: 1,
                leader_id: Some(leader),
                leader_silence_ms: Some(0),
                client_port: 0,
                tick_time: 2000,
                configuration,
                states,
                checked_by: Vec::new(),
            };
            let summary = report.summarize().expect("a valid configuration");
            assert!(summary.has_quorum);
            (Vec::from_iter(summary.members.into_iter().map(|row| row.role)).join(" "), summary.tolerated_failures)
        };
        let leader = |ms| json!({"mode": "leader", "learners": {"2": learner(0), "3": learner(ms)}});
        assert_eq!(summary(2, json!({"mode": "follower"})), ("follower leader unknown".to_owned(), 0));
        assert_eq!(summary(1, leader(900)), ("leader follower follower".to_owned(), 1));
        assert_eq!(summary(1, leader(9000)), ("leader follower disconnected".to_owned(), 0));
    }

    #[test]
    fn a_leader_without_a_report_counts_only_if_it_was_heard_recently() {
        for (silence, leader_silence_ms, role) in [
            ("unsupported", Some(900), "leader"),
            ("unreachable", Some(900), "leader"),
            ("unsupported", None, "unresponsive"),
            ("unsupported", Some(9000), "unresponsive"),
            ("unreachable", Some(9000), "unreachable"),
            ("unreachable", None, "unreachable"),
        ] {
            let report = json!({
                "server_id": 1,
                "leader_id": 2,
                "leader_silence_ms": leader_silence_ms,
                "client_port": 0,
                "tick_time": 2000,
                "checked_by": [],
                "configuration": "server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\nserver.3=127.0.0.1:5:6\nversion=0",
                "states": {"1": {"mode": "follower"}, "2": {"silence": silence}, "3": {"silence": silence}},
            });
            let table = <MemberStates>::deserialize(&report).expect("a valid response").summarize().expect("a valid configuration");
            assert_eq!((table.members[1].role.as_str(), table.has_quorum), (role, role == "leader"), "{report}");
        }
    }
}
