//! `paddock member list` and `paddock member ok-to-stop`, which change nothing.

use std::process::ExitCode;

use serde::Serialize;
use serde_json::json;

use super::args::{OneMember, SharedOptions};
use super::lines::{line_of, warn_of_partial_list};
use super::roster::{Roster, ServerReply, StopVerdict};
use super::survey::Surveyor;
use super::{EnsembleError, finish};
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

pub(super) fn list(options: &SharedOptions) -> Result<ExitCode, EnsembleError> {
    let (_, roster) = Surveyor::start(&options.servers)?;
    if roster.in_sync().is_empty() {
        roster.require_leader()?;
    }
    warn_of_partial_list(&roster.members);
    let members: Vec<ListedMember> = roster.ids().into_iter().map(|id| ListedMember::of(&roster, id)).collect();
    let problems: String = members.iter().filter_map(|member| member.problem.as_ref()).map(|problem| format!("{problem}\n")).collect();
    let json = json!({ "members": members, "config_version": format!("{:x}", roster.version) });
    Ok(finish(options.json, &json, &(table(&members) + &problems), ExitCode::SUCCESS))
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
