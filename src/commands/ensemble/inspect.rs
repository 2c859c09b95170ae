//! `paddock member list` and `paddock member ok-to-stop`, which change nothing.

use std::process::ExitCode;

use serde::Serialize;
use serde_json::json;

use super::addresses::{AddressBook, host_of, is_wildcard};
use super::args::{OneMember, SharedOptions};
use super::lines::{line_of, warn_of_partial_list};
use super::reported_role::UNKNOWN;
use super::roster::{Roster, ServerReply, StopVerdict};
use super::survey::{self, Surveyor};
use super::{EnsembleError, finish};
use crate::admin::documents::ensemble::{MemberState, MemberStates};
use crate::client::servers::Host;
use crate::commands::locate::ServerArguments;
use crate::config::{Members, Role};
use crate::ids::ServerId;

/// One server in the output of `member` and `restart`.
#[derive(Clone, Serialize)]
pub(super) struct ListedMember {
    pub(super) id: i64,
    pub(super) host: Option<String>,
    pub(super) client_address: Option<String>,
    pub(super) role: String,
    is_voter: bool,
    pub(super) version: Option<String>,
    /// `None` for a server that is not in the leader's lines.
    server_line: Option<String>,
    problem: Option<String>,
}

impl ListedMember {
    pub(super) fn of(roster: &Roster, id: ServerId) -> Self {
        let reply = roster.replies.get(&id);
        Self {
            id: id.0,
            host: roster.host(id).map(str::to_owned),
            client_address: reply.map(|reply| reply.address.to_string()),
            role: roster.role(id).to_owned(),
            is_voter: roster.is_voter(id),
            version: reply.and_then(ServerReply::version),
            server_line: roster.members.servers.get(&id).filter(|_| roster.has_lines()).map(|line| line_of(id, line)),
            problem: roster.problem(id),
        }
    }

    fn reported(report: &MemberStates, id: ServerId, state: &MemberState, lines: &Members, address: Option<Host>) -> Self {
        let line = lines.servers.get(&id);
        let is_voter = line.map_or(lines.servers.is_empty(), |line| line.role == Role::Participant);
        let role = report.role(id.0, state, is_voter);
        let serves = matches!(role, "leader" | "follower" | "observer" | "standalone");
        let listed_host = line.map(host_of).filter(|host| !is_wildcard(host)).map(str::to_owned);
        let problem = (!serves).then(|| format!("server {id} is not known to serve clients: its state is {role}"));
        let is_role = serves || matches!(role, "unreachable" | UNKNOWN);
        Self {
            id: id.0,
            host: listed_host.or_else(|| address.as_ref().map(|address| address.name.clone())),
            client_address: address.as_ref().map(Host::to_string),
            role: if is_role { role } else { "not-serving" }.to_owned(),
            is_voter,
            version: state.version.as_ref().map(|version| format!("Paddock {version}")),
            server_line: line.map(|line| line_of(id, line)),
            problem,
        }
    }

    fn cells(&self) -> [String; 6] {
        let cell = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
        let votes = if self.is_voter { "yes" } else { "no" }.to_owned();
        [self.id.to_string(), cell(&self.client_address), self.role.clone(), votes, cell(&self.version), cell(&self.server_line)]
    }
}

pub(super) fn table(members: &[ListedMember]) -> String {
    let heading = ["ID", "CLIENT ADDRESS", "ROLE", "VOTES", "VERSION", "SERVER LINE"].map(str::to_owned);
    let rows: Vec<[String; 6]> = [heading].into_iter().chain(members.iter().map(ListedMember::cells)).collect();
    let widths: [usize; 6] = std::array::from_fn(|column| rows.iter().map(|cells| cells[column].chars().count()).max().unwrap_or(0));
    let line = |cells: &[String; 6]| Vec::from_iter(cells.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}"))).join("  ");
    rows.iter().map(|cells| line(cells).trim_end().to_owned() + "\n").collect()
}

/// The result of `member list`.
struct MemberListing {
    members: Vec<ListedMember>,
    lines: Members,
    /// The local socket does not report the version of the lines.
    version: Option<i64>,
}

impl MemberListing {
    fn from_client_ports(servers: &ServerArguments) -> Result<Self, EnsembleError> {
        let (_, roster) = Surveyor::start(servers)?;
        if roster.in_sync().is_empty() {
            roster.require_leader()?;
        }
        let members = roster.ids().into_iter().map(|id| ListedMember::of(&roster, id)).collect();
        Ok(Self { members, lines: roster.members, version: Some(roster.version) })
    }

    /// For an operator whom the client port does not admit. Returns `None` if the local socket cannot be used, or if the local client port
    /// works, because the survey has then failed for a reason that the operator must see.
    fn from_local_socket(servers: &ServerArguments) -> Option<Self> {
        let report: MemberStates = servers.local_report("ensemble")?;
        let given = servers.client_ports().ok()?;
        let own = given.first()?.clone();
        let options = servers.session_options(&given).ok()?;
        let book = AddressBook { given, is_tls: options.transport.is_tls(), ..AddressBook::default() };
        // A reply without a problem means that the port works.
        survey::ask(&own, options).problem?;
        let lines = match &report.configuration {
            Some(text) => Members::parse(text.as_bytes()).ok()?.0,
            None => Members::default(),
        };
        let listed = |(&id, state): (&i64, &MemberState)| {
            let address = if id == report.server_id { Some(own.clone()) } else { book.guess(&lines, ServerId(id)) };
            ListedMember::reported(&report, ServerId(id), state, &lines, address)
        };
        let members = report.states.iter().map(listed).collect();
        Some(Self { members, lines, version: None })
    }
}

pub(super) fn list(options: &SharedOptions) -> Result<ExitCode, EnsembleError> {
    let MemberListing { members, lines, version } = match MemberListing::from_client_ports(&options.servers) {
        Err(EnsembleError::Failed(why)) => MemberListing::from_local_socket(&options.servers).ok_or(EnsembleError::Failed(why))?,
        surveyed => surveyed?,
    };
    let problems: Vec<&str> = members.iter().filter_map(|member| member.problem.as_deref()).collect();
    if problems.len() == members.len() {
        return Err(EnsembleError::Failed(format!("no member serves clients as the leader: {}", problems.join("; "))));
    }
    warn_of_partial_list(&lines);
    let json = json!({ "members": members, "config_version": version.map(|version| format!("{version:x}")) });
    let text = problems.iter().fold(table(&members), |text, problem| text + problem + "\n");
    Ok(finish(options.json, &json, &text, ExitCode::SUCCESS))
}

pub(super) fn ok_to_stop(OneMember { id, options }: &OneMember) -> Result<ExitCode, EnsembleError> {
    let (_, roster) = Surveyor::start(&options.servers)?;
    let id = ServerId(*id);
    require_known(&roster, id)?;
    let name = roster.name(id);
    let obstacle = match roster.stop_verdict(id) {
        StopVerdict::Safe => None,
        StopVerdict::Interrupts => Some(format!("the ensemble has no quorum without {name}")),
        StopVerdict::Unsafe(why) => Some(why),
    };
    let json = json!({ "id": id.0, "is_ok_to_stop": obstacle.is_none(), "reason": obstacle });
    Ok(match obstacle {
        None => finish(options.json, &json, &format!("ok to stop: the ensemble keeps its quorum without {name}\n"), ExitCode::SUCCESS),
        Some(why) => finish(options.json, &json, &format!("not ok to stop: {why}\n"), ExitCode::FAILURE),
    })
}

pub(super) fn require_known(roster: &Roster, id: ServerId) -> Result<(), EnsembleError> {
    if roster.ids().contains(&id) {
        return Ok(());
    }
    Err(EnsembleError::Arguments(format!("server {id} is not a member; the members are {}", joined(roster.ids(), ", "))))
}

pub(super) fn joined(ids: impl IntoIterator<Item = ServerId>, separator: &str) -> String {
    Vec::from_iter(ids.into_iter().map(|id| id.to_string())).join(separator)
}
