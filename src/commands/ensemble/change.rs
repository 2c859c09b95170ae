//! `paddock member add` and `paddock member remove`.
//!
//! A new voter first joins as a follower that the leader does not count, so an interrupted `add` leaves nothing behind. Each change is one
//! `reconfig` with all lines, because the incremental form demands a client address. Its version keeps it from undoing another change.

use std::process::ExitCode;

use serde_json::json;

use super::addresses::low_byte;
use super::args::{AddMember, OneMember, SharedOptions};
use super::inspect::joined;
use super::lines::{Newcomer, line_of, lines_of, warn_of_partial_list, with_line, without};
use super::roster::{Roster, ServerReply};
use super::survey::{CONFIG_PATH, Surveyor};
use super::waiting::{ELECTION_LIMIT, repeat};
use super::{EnsembleError, finish, render, say};
use crate::client::requests::Membership;
use crate::client::session::SessionError;
use crate::config::{Members, Role};
use crate::console::{self, quoting::quoted};
use crate::ids::ServerId;
use crate::migrate::MemberTest;
use crate::proto::error_code::ErrorCode;

const NO_PERMISSION: &str = "changing the members needs the super user, or write permission on /zookeeper/config. Give the credentials \
                             with --auth, the --sasl options or --tls-cert";
const CHANGED_MEANWHILE: &str = "another change of the members was made meanwhile. Check `paddock member list`, and repeat this command";
/// No znode has this version, and it does not stand for any version as −1 does.
const IMPOSSIBLE_VERSION: i32 = -2;

pub(super) fn add(AddMember { line, timeout, options }: &AddMember) -> Result<ExitCode, EnsembleError> {
    let (mut surveyor, roster) = Surveyor::start(&options.servers)?;
    require_lines(&roster)?;
    let new = Newcomer::plan(line, &roster.members, &surveyor.book).map_err(EnsembleError::Arguments)?;
    let id = new.id;
    let next = with_line(&roster.members, id, &new.line);
    require_quorum(&roster, &next, Some(id))?;
    let is_change = next != roster.members;
    let lines = lines_of(&next);
    let setup = format!("write {id} into the file myid in dataDir, and put these lines into a copy of a member's zoo.cfg");
    if is_change && !can_reconfigure(&mut surveyor, &roster)? {
        let mut steps = vec![format!("On the new server, {setup}, in place of its server lines:\n{}", lines.join("\n"))];
        steps.extend(steps_to_add(&roster, &next, &new, options));
        return Ok(print_steps(options, json!({ "myid": id.0, "server_lines": lines }), &steps));
    }
    let is_new = !roster.members.servers.contains_key(&id);
    let instructions =
        format!("On the new server, {setup},\nin place of its server lines and dynamicConfigFile. Then start the server.\n\n");
    let text = if is_new { instructions + &lines.join("\n") + "\n\n" } else { String::new() };
    console::print(render(options.json, &json!({ "myid": id.0, "server_lines": lines }), &text))
        .map_err(|error| format!("cannot write the server lines to standard output: {error}"))?;
    // An observer has no vote to earn, and quorum authentication with Kerberos admits only the hosts of members.
    let is_observer = new.line.role == Role::Observer;
    if is_change && is_observer {
        commit(&mut surveyor, &roster, &next)?;
    }
    say(&format!("Waiting for server {id} to serve clients at {}, and to catch up", new.client));
    let mut test = MemberTest::default();
    let mut await_newcomer = |surveyor: &mut Surveyor<'_>, limit| {
        repeat(limit, || false, || caught_up(surveyor, &new, &mut test))
            .map_err(|why| format!("server {id} has not caught up: {why}. Check its log, and repeat this command"))
    };
    let current = await_newcomer(&mut surveyor, *timeout)?;
    if is_change && !is_observer {
        // The same text must still mean the same server, although other servers may have joined during the wait.
        let again = Newcomer::plan(&line_of(id, &new.line), &current.members, &surveyor.book);
        if current.members != roster.members && again.is_err() {
            return Err(CHANGED_MEANWHILE.to_owned().into());
        }
        let next = with_line(&current.members, id, &new.line);
        require_quorum(&current, &next, Some(id))?;
        commit(&mut surveyor, &current, &next)?;
        await_newcomer(&mut surveyor, ELECTION_LIMIT)?;
    }
    warn_of_partial_list(&next);
    let result = format!("server {id} is {}, and is in sync\n", if is_observer { "an observer" } else { "a voter" });
    Ok(if options.json { ExitCode::SUCCESS } else { console::finish(result, ExitCode::SUCCESS) })
}

pub(super) fn remove(OneMember { id, options }: &OneMember) -> Result<ExitCode, EnsembleError> {
    let (mut surveyor, roster) = Surveyor::start(&options.servers)?;
    require_lines(&roster)?;
    let id = ServerId(*id);
    if !roster.members.servers.contains_key(&id) {
        let members = joined(roster.members.servers.keys().copied(), ", ");
        return Err(EnsembleError::Arguments(format!("server {id} is not a member; the members are {members}")));
    }
    let next = without(&roster.members, id);
    require_quorum(&roster, &next, None)?;
    let json = json!({ "id": id.0, "server_lines": lines_of(&next) });
    if !can_reconfigure(&mut surveyor, &roster)? {
        return Ok(print_steps(options, json, &steps_to_remove(&roster, &next, id, options)));
    }
    commit(&mut surveyor, &roster, &next)?;
    warn_of_partial_list(&next);
    let text = format!("server {id} is no longer a member. Take it out of the clients' connection strings, and stop it\n");
    Ok(finish(options.json, &json, &text, ExitCode::SUCCESS))
}

fn require_lines(roster: &Roster) -> Result<(), String> {
    roster.require_leader()?;
    if roster.has_lines() {
        return Ok(());
    } else if roster.replies.values().any(ServerReply::is_standalone) {
        return Err("this server is standalone. Follow \"Grow from one server\" in docs/operating/members.md".to_owned());
    }
    Err("ZooKeeper 3.4 does not report its members, so give a member's zoo.cfg with --config".to_owned())
}

/// Refuses lines under which the voters that are in sync would be no quorum. `joining` is assumed to be in sync.
fn require_quorum(roster: &Roster, next: &Members, joining: Option<ServerId>) -> Result<(), String> {
    let mut serving = roster.in_sync();
    serving.extend(joining);
    match roster.lack_of_quorum(next, &serving, None) {
        None => Ok(()),
        Some(problems) if problems.is_empty() => Err("the ensemble would have no voter left, so nothing was changed".to_owned()),
        Some(problems) => Err(format!("the ensemble would lose its quorum, so nothing was changed: {problems}")),
    }
}

/// Returns the current roster, if the new server serves the leader's data.
fn caught_up(surveyor: &mut Surveyor<'_>, new: &Newcomer, test: &mut MemberTest) -> Result<Roster, String> {
    let reply = surveyor.ask(&new.client)?;
    check_identity(&reply, new.id)?;
    let roster = surveyor.survey()?;
    if !reply.follows(&roster.replies[&roster.require_leader()?]) {
        return Err(format!("{} does not follow the leader of this ensemble", new.client));
    }
    surveyor.test(test, new.id, &new.client, &roster)?;
    Ok(roster)
}

fn check_identity(reply: &ServerReply, id: ServerId) -> Result<(), String> {
    let address = &reply.address;
    match (&reply.problem, reply.id_byte) {
        (Some(problem), _) => Err(format!("{address} {problem}")),
        _ if reply.is_standalone() => Err(format!("{address} runs standalone, because its zoo.cfg lacks the server lines")),
        (_, Some(byte)) if byte != low_byte(id) => Err(format!("{address} has the myid {byte} instead of {id}")),
        _ => Ok(()),
    }
}

/// Finds out whether the ensemble has `reconfigEnabled` and this client may use it, with two requests that must fail.
fn can_reconfigure(surveyor: &mut Surveyor<'_>, roster: &Roster) -> Result<bool, String> {
    let leader = &roster.replies[&roster.require_leader()?];
    if leader.view.is_none() {
        return Ok(false);
    }
    let mut session = surveyor.open(&leader.address)?;
    let lines = lines_of(&roster.members).join(",");
    let result = match session.reconfigure(Membership { members: Some(&lines), ..Membership::default() }, i64::MAX) {
        Err(SessionError::Refused { code: ErrorCode::RECONFIG_DISABLED | ErrorCode::UNIMPLEMENTED, .. }) => Ok(false),
        // A reconfig checks the version before the ACL, and a setData checks the ACL first.
        Ok(_) | Err(SessionError::Refused { .. }) => match session.set(CONFIG_PATH, None, IMPOSSIBLE_VERSION) {
            Err(SessionError::Refused { code: ErrorCode::NO_AUTH, .. }) => Err(NO_PERMISSION.to_owned()),
            _ => Ok(true),
        },
        Err(error) => Err(error.to_string()),
    };
    // A session that cannot be closed expires.
    let _ = session.close();
    result
}

/// Replaces the lines, and waits until a leader serves with them.
fn commit(surveyor: &mut Surveyor<'_>, roster: &Roster, next: &Members) -> Result<(), String> {
    let leader = roster.require_leader()?;
    let mut session = surveyor.open(&roster.replies[&leader].address)?;
    let lines = lines_of(next).join(",");
    let outcome = session.reconfigure(Membership { members: Some(&lines), ..Membership::default() }, roster.version);
    // A session that cannot be closed expires.
    let _ = session.close();
    // After a lost connection the change may have been committed, which the survey shows.
    if let Err(SessionError::Refused { code, .. }) = outcome {
        return Err(explain_refusal(code, next));
    }
    let is_active = || {
        let current = surveyor.survey()?;
        current.require_leader()?;
        let is_changed = |id: &ServerId| roster.members.servers.get(id) != next.servers.get(id);
        let mut changed = roster.members.servers.keys().chain(next.servers.keys()).filter(|id| is_changed(id));
        if changed.all(|id| current.members.servers.get(id) == next.servers.get(id)) {
            Ok(())
        } else {
            Err("the leader still has the old server lines".to_owned())
        }
    };
    repeat(ELECTION_LIMIT, || false, is_active).map_err(|why| format!("the change is not confirmed: {why}. Check `paddock member list`"))
}

fn explain_refusal(code: ErrorCode, next: &Members) -> String {
    match code {
        ErrorCode::NO_AUTH => NO_PERMISSION.to_owned(),
        ErrorCode::BAD_VERSION | ErrorCode::RECONFIG_IN_PROGRESS => CHANGED_MEANWHILE.to_owned(),
        ErrorCode::NEW_CONFIG_NO_QUORUM => {
            "the leader has refused the change, because it counts too few of the new voters as in sync. An observer does not count, so \
             start the missing voters, or remove the observer and add it as a new server"
                .to_owned()
        }
        _ if next.count(Role::Participant) == 1 => {
            format!("the leader has refused the change ({code}). A single voter needs standaloneEnabled=false on all servers")
        }
        _ => format!("the leader has refused the new server lines ({code}). Its log may give the reason"),
    }
}

/// Whether a rolling restart can introduce the lines `next`. A restarted voter rejoins only if the other voters are a quorum of its new
/// lines, and meanwhile the leader needs a quorum of the old ones. A server that is being removed counts only if it is in sync.
fn can_roll(roster: &Roster, next: &Members) -> bool {
    let mut serving = roster.in_sync();
    serving.extend(next.servers.keys());
    let can_stop = |&id| [&roster.members, next].into_iter().all(|lines| roster.lack_of_quorum(lines, &serving, Some(id)).is_none());
    next.servers.keys().all(can_stop)
}

/// The steps that take the place of a rolling restart.
fn stop_and_start(stopped: &str, started: &str) -> [String; 2] {
    [
        format!("Stop these servers: {stopped}. This interrupts the service, because there are too few voters for a rolling restart."),
        format!("Start these servers again, without waiting for one to serve before you start the next: {started}."),
    ]
}

fn steps_to_add(roster: &Roster, next: &Members, new: &Newcomer, options: &SharedOptions) -> Vec<String> {
    let line = line_of(new.id, &new.line);
    let others = joined(roster.members.servers.keys().copied().filter(|&id| id != new.id), ", ");
    let edit = format!("Put this line into the zoo.cfg of the other servers ({others}):\n{line}");
    let verb = if roster.members.servers.contains_key(&new.id) { "Restart" } else { "Start" };
    if can_roll(roster, next) {
        return vec![format!("{verb} the new server."), edit, restart_step(roster, Some(&new.client.to_string()), new.id, options)];
    }
    let [stop, start] = stop_and_start(&others, &others);
    vec![edit, stop, start, format!("{verb} the new server. The service resumes as soon as a quorum runs.")]
}

fn steps_to_remove(roster: &Roster, next: &Members, id: ServerId, options: &SharedOptions) -> Vec<String> {
    let others = joined(next.servers.keys().copied(), ", ");
    let mut lines = lines_of(next);
    if next.count(Role::Participant) == 1 {
        lines.push("standaloneEnabled=false".to_owned());
    }
    let edit = format!("Replace the server lines in the zoo.cfg of the other servers ({others}) with:\n{}", lines.join("\n"));
    let disconnect = format!("Take server {id} out of the clients' connection strings");
    if !can_roll(roster, next) {
        let [stop, start] = stop_and_start(&joined(roster.members.servers.keys().copied(), ", "), &others);
        return vec![edit, stop, format!("{start} The service then resumes."), format!("{disconnect}, and do not start it again.")];
    }
    let mut steps = Vec::new();
    if roster.leader == Some(id) {
        steps.push(format!("Move the leadership away from server {id}: restart it, or run `paddock transfer-leader --config FILE` there."));
    }
    steps.push(edit);
    steps.push(restart_step(roster, None, id, options));
    steps.push(format!("{disconnect}, and stop it. Stopping it earlier can cost the quorum."));
    steps
}

fn restart_step(roster: &Roster, new_address: Option<&str>, skipped: ServerId, options: &SharedOptions) -> String {
    let mut addresses: Vec<String> = roster.replies.values().map(|reply| reply.address.to_string()).collect();
    addresses.extend(new_address.filter(|new| !addresses.iter().any(|known| known == new)).map(str::to_owned));
    let connect = &options.servers.session.connect;
    let servers = quoted(&addresses.join(",")) + &connect.tls.command_line() + &connect.sasl.command_line();
    let each = "'ssh \"$PADDOCK_HOST\" sudo systemctl restart paddock'";
    format!(
        "Restart those servers, with your own command for one server:\npaddock restart --server {servers} --skip {skipped} --each {each}"
    )
}

/// Prints the procedure for an ensemble without dynamic reconfiguration. The status is 1, because the members have not changed.
fn print_steps(options: &SharedOptions, mut json: serde_json::Value, steps: &[String]) -> ExitCode {
    console::error("the ensemble does not have reconfigEnabled=true, so nothing was changed. Follow these steps instead");
    json["steps"] = json!(steps);
    let text: String = (1..).zip(steps).map(|(number, step): (u32, _)| format!("{number}. {}\n", step.replace('\n', "\n     "))).collect();
    finish(options.json, &json, &text, ExitCode::FAILURE)
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{down, lines, lines_for, roster, serving};
    use super::*;

    #[test]
    fn a_removal_is_refused_if_the_remaining_voters_in_sync_are_no_quorum() {
        for (roles, id, is_allowed) in [
            ("FLF", 2, true),
            ("FLD", 3, true),
            ("FLD", 1, false),
            ("FLFDD", 1, false),
            ("FLFFD", 1, true),
            ("LO", 1, false),
            ("LO", 2, true),
        ] {
            let roster = roster(roles);
            assert_eq!(require_quorum(&roster, &without(&roster.members, ServerId(id)), None).is_ok(), is_allowed, "{roles} {id}");
        }
    }

    #[test]
    fn a_rolling_restart_needs_a_spare_voter_under_the_old_and_the_new_lines() {
        for (roles, expected) in [("FL", false), ("FFL", false), ("OFL", false), ("DFFL", false), ("FFFL", true), ("DFFFL", true)] {
            let roster = roster(roles);
            assert_eq!(can_roll(&roster, &without(&roster.members, ServerId(1))), expected, "{roles}");
        }
        for (roles, expected) in [("L", false), ("FL", false), ("FFL", true)] {
            assert_eq!(can_roll(&roster(roles), &lines_for(&format!("{roles}F"))), expected, "{roles}");
        }
    }

    #[test]
    fn a_new_server_counts_only_if_it_votes() {
        let roster = roster("FLD");
        let three = "1=a:1:2 2=b:1:2 3=c:1:2";
        assert_eq!(require_quorum(&roster, &lines(&format!("{three} 4=d:1:2")), Some(ServerId(4))), Ok(()));
        let demoted = require_quorum(&roster, &lines("1=a:1:2:observer 2=b:1:2 3=c:1:2"), Some(ServerId(1)));
        assert!(demoted.is_err_and(|why| why.contains("server 3 (zk3:2181) does not answer")));
    }

    #[test]
    fn only_the_expected_server_can_earn_the_vote() {
        let problem = |reply| check_identity(&reply, ServerId(4)).err().unwrap_or_default();
        assert_eq!(problem(serving("zk4", 4, "follower")), "");
        assert_eq!(problem(serving("zk4", 5, "follower")), "zk4:2181 has the myid 5 instead of 4");
        assert!(problem(serving("zk4", 4, "standalone")).contains("lacks the server lines"));
        assert_eq!(problem(down("zk4")), "zk4:2181 does not answer");
    }
}
