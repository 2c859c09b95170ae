//! `paddock restart`: runs the operator's command for one member at a time, and checks the ensemble before and after each.
//!
//! The command's exit status does not show that the right server has restarted. A session on that member therefore stays connected while
//! the command runs, and the member counts as restarted only after this connection has closed.

use std::collections::BTreeSet;
use std::io;
use std::process::{Command, ExitCode};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::json;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::{flag, low_level};

use super::args::RestartArguments;
use super::inspect::{ListedMember, joined, require_known, table};
use super::roster::{Roster, StopVerdict};
use super::survey::Surveyor;
use super::waiting::{ELECTION_LIMIT, repeat};
use super::{EnsembleError, finish, say};
use crate::client::session::Session;
use crate::console::consent::{self, NoConsent};
use crate::ids::ServerId;
use crate::migrate::{Kind, MemberTest};

/// How often the command and the connection are checked.
const POLL: Duration = Duration::from_millis(50);
const INTERRUPTED: &str = "interrupted";

/// Runs `paddock restart`.
pub fn run_restart(arguments: &RestartArguments) -> ExitCode {
    let started = Surveyor::start(&arguments.options.servers).and_then(|(surveyor, roster)| {
        let remaining = targets(&roster, &arguments.skip)?;
        let conductor =
            Conductor { arguments, surveyor, remaining, restarted: Vec::new(), current: None, has_consent: false, signal: Arc::default() };
        Ok((conductor, roster))
    });
    match started {
        Ok((conductor, roster)) if arguments.dry_run => conductor.print_plan(&roster),
        Ok((mut conductor, roster)) => {
            let outcome = conductor.run(&roster);
            conductor.report(outcome)
        }
        Err(error) => error.report(),
    }
}

/// The servers to restart. Each must have an address, or its restart could not be confirmed.
fn targets(roster: &Roster, skip: &[i64]) -> Result<BTreeSet<ServerId>, EnsembleError> {
    skip.iter().try_for_each(|&id| require_known(roster, ServerId(id)))?;
    let mut ids = roster.ids();
    ids.retain(|id| !skip.contains(&id.0));
    if ids.is_empty() {
        return Err(EnsembleError::Arguments("--skip names all members, so there is nothing to restart".to_owned()));
    }
    for &id in &ids {
        match roster.host(id) {
            None => return Err(format!("{}, so nothing was restarted", roster.problem(id).unwrap_or_default()).into()),
            // The name comes from a server, and ssh would read it as an option.
            Some(host) if host.starts_with('-') => return Err(format!("server {id} has the invalid host name {host:?}").into()),
            Some(_) => {}
        }
    }
    Ok(ids)
}

/// Why restarting these servers needs the operator's consent.
fn risks(roster: &Roster, ids: &BTreeSet<ServerId>) -> Vec<String> {
    let needed: Vec<ServerId> = ids.iter().copied().filter(|&id| roster.stop_verdict(id) == StopVerdict::Interrupts).collect();
    let outage = (!needed.is_empty())
        .then(|| format!("the ensemble has no quorum, and serves no clients, while server {} restarts", joined(needed, " or ")));
    let obstacle = roster.replies.values().find_map(|reply| match reply.kind {
        Some(Kind::Java(release)) => release.obstacle(),
        _ => None,
    });
    outage.into_iter().chain(obstacle.map(|why| format!("this release does not permit a rolling migration: {why}"))).collect()
}

/// Chooses the next server, if it can stop now. The `restarted` servers must still be in sync, so that a fault does not spread.
fn next_turn(roster: &Roster, remaining: &BTreeSet<ServerId>, restarted: &[ListedMember]) -> Result<Option<ServerId>, String> {
    roster.require_leader()?;
    if let Some(problem) = restarted.iter().find_map(|member| roster.problem(ServerId(member.id))) {
        return Err(format!("after its restart, {problem}"));
    }
    let Some(&id) = roster.restart_order(remaining).first() else { return Ok(None) };
    match roster.stop_verdict(id) {
        StopVerdict::Unsafe(why) => Err(why),
        StopVerdict::Safe | StopVerdict::Interrupts => Ok(Some(id)),
    }
}

/// A session whose connection shows whether its server has stopped.
struct RestartWitness {
    session: Session,
    is_closed: bool,
}

impl RestartWitness {
    /// Keeps the session alive for a moment. Never reconnects, because a new connection proves nothing.
    fn watch(&mut self) {
        if self.is_closed {
            thread::sleep(POLL);
        } else {
            self.is_closed = self.session.wait(POLL).is_err();
        }
    }
}

struct Conductor<'a> {
    arguments: &'a RestartArguments,
    surveyor: Surveyor<'a>,
    remaining: BTreeSet<ServerId>,
    restarted: Vec<ListedMember>,
    /// The server whose command has started, and whose return is not confirmed yet.
    current: Option<ServerId>,
    has_consent: bool,
    /// The signal that has interrupted this command, or 0.
    signal: Arc<AtomicUsize>,
}

impl Conductor<'_> {
    fn print_plan(&self, roster: &Roster) -> ExitCode {
        let order: Vec<ListedMember> = roster.restart_order(&self.remaining).into_iter().map(|id| ListedMember::of(roster, id)).collect();
        let risks = risks(roster, &self.remaining);
        let notes: String = risks.iter().map(|risk| format!("This needs --yes: {risk}.\n")).collect();
        let text = format!("The servers would restart in this order:\n{}{notes}", table(&order));
        let status = next_turn(roster, &self.remaining, &[]).map_or_else(|why| EnsembleError::Failed(why).report(), |_| ExitCode::SUCCESS);
        finish(self.arguments.options.json, &json!({ "order": order, "risks": risks }), &text, status)
    }

    fn run(&mut self, first: &Roster) -> Result<(), String> {
        self.obtain_consent(&risks(first, &self.remaining))?;
        self.catch_signals().map_err(|error| format!("cannot handle signals: {error}"))?;
        let total = self.remaining.len();
        while let (Some(id), roster) = self.await_turn()? {
            self.obtain_consent(&risks(&roster, &BTreeSet::from([id])))?;
            let step = format!("[{}/{total}]", self.restarted.len() + 1);
            say(&format!("{step} Restarting {}, {}", roster.name(id), roster.role(id)));
            let roster = self.restart(id, &roster)?;
            let member = ListedMember::of(&roster, id);
            let version = member.version.as_deref().unwrap_or("an unknown version");
            say(&format!("{step} {} is in sync as {}, and runs {version}", roster.name(id), member.role));
            self.remaining.remove(&id);
            self.restarted.push(member);
            self.current = None;
        }
        Ok(())
    }

    fn obtain_consent(&mut self, risks: &[String]) -> Result<(), String> {
        if risks.is_empty() || self.has_consent {
            return Ok(());
        }
        let risks = risks.join(", and ");
        consent::ask(&format!("Warning: {risks}. Continue?"), self.arguments.yes).map_err(|refusal| match refusal {
            NoConsent::NoTerminal => format!("{risks}. To continue anyway, add --yes"),
            NoConsent::Declined => "the restart was not confirmed".to_owned(),
        })?;
        self.has_consent = true;
        Ok(())
    }

    /// The first signal lets this command report the state of the members. A second one ends it at once.
    fn catch_signals(&self) -> io::Result<()> {
        let is_repeated = Arc::new(AtomicBool::new(false));
        for signal in [SIGINT, SIGTERM] {
            flag::register_conditional_default(signal, Arc::clone(&is_repeated))?;
            flag::register(signal, Arc::clone(&is_repeated))?;
            flag::register_usize(signal, Arc::clone(&self.signal), signal.unsigned_abs() as usize)?;
        }
        Ok(())
    }

    fn interruption(&self) -> impl Fn() -> bool + use<> {
        let signal = Arc::clone(&self.signal);
        move || signal.load(Ordering::SeqCst) != 0
    }

    /// Reads the roles again. Returns no server once all have restarted and are still in sync.
    fn await_turn(&mut self) -> Result<(Option<ServerId>, Roster), String> {
        let limit = self.arguments.timeout.min(ELECTION_LIMIT);
        let is_interrupted = self.interruption();
        let mut attempt = |is_patient: bool| {
            let roster = self.surveyor.survey()?;
            let next = next_turn(&roster, &self.remaining, &self.restarted)?;
            // A running server gets time to serve again, because only a session can witness its restart.
            let is_running = |id: &ServerId| roster.replies.get(id).is_some_and(|reply| !reply.is_silent);
            match next.filter(|id| is_patient && is_running(id)).and_then(|id| roster.problem(id)) {
                Some(problem) => Err(problem),
                None => Ok((next, roster)),
            }
        };
        repeat(limit, &is_interrupted, || attempt(true)).or_else(|why| if is_interrupted() { Err(why) } else { attempt(false) })
    }

    /// Restarts one server, and returns the roster in which it is in sync again.
    fn restart(&mut self, id: ServerId, before: &Roster) -> Result<Roster, String> {
        let name = before.name(id);
        let address = before.replies.get(&id).map(|reply| reply.address.clone()).ok_or_else(|| before.problem(id).unwrap_or_default())?;
        let session = before.problem(id).is_none().then(|| self.surveyor.open(&address)).transpose()?;
        let mut witness = session.map(|session| RestartWitness { session, is_closed: false });
        let stopped = self.run_command(&ListedMember::of(before, id), &mut witness).and_then(|()| self.await_stop(&name, &mut witness));
        let mut test = MemberTest::default();
        let limit = self.arguments.timeout;
        let is_interrupted = self.interruption();
        let returned = stopped.and_then(|()| {
            let attempt = || {
                // Until the server answers, there is no need to open sessions on all the others.
                self.surveyor.ask(&address)?.problem.map_or(Ok(()), Err).map_err(|problem| format!("{name} {problem}"))?;
                let roster = self.surveyor.survey()?;
                roster.problem(id).map_or(Ok(()), Err)?;
                self.surveyor.test(&mut test, id, &address, &roster)?;
                Ok(roster)
            };
            repeat(limit, is_interrupted, attempt)
                .map_err(|why| format!("server {id} has not returned within {} s: {why}. Check its log", limit.as_secs()))
        });
        if let Some(witness) = witness.filter(|witness| returned.is_ok() || !witness.is_closed) {
            // A session that cannot be closed expires.
            let _ = witness.session.close();
        }
        returned
    }

    /// Runs the operator's command to its end. It has no time limit, because killing an upgrade could leave the server broken.
    fn run_command(&mut self, member: &ListedMember, witness: &mut Option<RestartWitness>) -> Result<(), String> {
        if self.interruption()() {
            return Err(INTERRUPTED.to_owned());
        }
        let id = member.id;
        let mut command = Command::new("/bin/sh");
        // Standard output is reserved for this command's result.
        command.args(["-c", &self.arguments.each]).stdout(io::stderr());
        command.env("PADDOCK_ID", id.to_string()).env("PADDOCK_ROLE", &member.role);
        command.env("PADDOCK_HOST", member.host.as_deref().unwrap_or_default());
        command.env("PADDOCK_ADDRESS", member.client_address.as_deref().unwrap_or_default());
        let failure = |error: io::Error| format!("cannot run the command for server {id}: {error}");
        let mut child = command.spawn().map_err(failure)?;
        self.current = Some(ServerId(id));
        loop {
            match child.try_wait().map_err(failure)? {
                Some(status) if status.success() => return Ok(()),
                Some(status) => return Err(format!("the command for server {id} has failed ({status})")),
                None => witness.as_mut().map_or_else(|| thread::sleep(POLL), RestartWitness::watch),
            }
        }
    }

    /// Waits for the connection to close, because the command may only have scheduled the restart.
    fn await_stop(&self, name: &str, witness: &mut Option<RestartWitness>) -> Result<(), String> {
        let Some(witness) = witness else { return Ok(()) };
        let attempt = || {
            witness.watch();
            if witness.is_closed { Ok(()) } else { Err(format!("the command has succeeded, but {name} has not stopped")) }
        };
        repeat(self.arguments.timeout, self.interruption(), attempt)
            .map_err(|why| format!("{why}. Check that the command restarts the server in $PADDOCK_HOST or $PADDOCK_ID"))
    }

    fn report(&self, outcome: Result<(), String>) -> ExitCode {
        let done: Vec<ServerId> = self.restarted.iter().map(|member| ServerId(member.id)).collect();
        let untouched: Vec<ServerId> = self.remaining.iter().copied().filter(|&id| Some(id) != self.current).collect();
        let numbers = |ids: &[ServerId]| Vec::from_iter(ids.iter().map(|id| id.0));
        let json = json!({ "restarted": self.restarted, "unconfirmed": self.current.map(|id| id.0), "not_restarted": numbers(&untouched) });
        let mut text = String::new();
        let unconfirmed = Vec::from_iter(self.current);
        for (label, ids) in [("Restarted", &done), ("Not confirmed, and possibly down", &unconfirmed), ("Not restarted", &untouched)] {
            if !ids.is_empty() {
                text += &format!("{label}: server {}\n", joined(ids.iter().copied(), ", "));
            }
        }
        let signal = self.signal.load(Ordering::SeqCst);
        let Err(why) = outcome else { return finish(self.arguments.options.json, &json, &text, ExitCode::SUCCESS) };
        if !done.is_empty() && !self.remaining.is_empty() {
            let skipped = self.arguments.skip.iter().map(|&id| ServerId(id)).chain(done);
            text += &format!("To continue, repeat the command with --skip {}\n", joined(skipped, ","));
        }
        let status = EnsembleError::Failed(if signal == 0 { why } else { INTERRUPTED.to_owned() }).report();
        let status = finish(self.arguments.options.json, &json, &text, status);
        if signal != 0 {
            // A calling script stops only if this process dies of the signal. If that fails, the status is still a failure.
            let _ = low_level::emulate_default_handler(signal as i32);
        }
        status
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{lines_for, replies, roster, roster_of};
    use super::*;
    use crate::migrate::Release;

    fn turn(roles: &str, restarted: &[i64]) -> Result<Option<i64>, String> {
        let roster = roster(roles);
        let remaining = roster.ids().into_iter().filter(|id| !restarted.contains(&id.0)).collect();
        let restarted: Vec<ListedMember> = restarted.iter().map(|&id| ListedMember::of(&roster, ServerId(id))).collect();
        next_turn(&roster, &remaining, &restarted).map(|id| id.map(|id| id.0))
    }

    #[test]
    fn the_current_roles_decide_the_next_server() {
        assert_eq!(turn("LFF", &[]), Ok(Some(2)));
        assert_eq!(turn("FFL", &[2]), Ok(Some(1)));
        assert_eq!(turn("FLF", &[1, 2, 3]), Ok(None));
        assert_eq!(turn("FLD", &[]), Ok(Some(3)));
    }

    #[test]
    fn a_restarted_server_that_fails_later_stops_the_restart_despite_a_quorum() {
        assert_eq!(turn("DFFFL", &[1]), Err("after its restart, server 1 (zk1:2181) does not answer".to_owned()));
        assert!(turn("DFL", &[1, 2, 3]).is_err());
    }

    #[test]
    fn a_skipped_server_that_is_down_blocks_only_if_the_quorum_needs_it() {
        for (roles, is_allowed) in [("DFL", false), ("DFFFL", true)] {
            let roster = roster(roles);
            let remaining = targets(&roster, &[1]).expect("servers remain");
            assert_eq!(next_turn(&roster, &remaining, &[]).is_ok(), is_allowed, "{roles}");
        }
    }

    #[test]
    fn a_member_without_an_address_must_be_skipped() {
        let roster = roster_of(&replies("FLFF", &lines_for("FLFFF")));
        assert!(targets(&roster, &[]).is_err_and(|error| error.to_string().contains("belong to server 5")));
        assert!(targets(&roster, &[5]).is_ok());
        assert!(targets(&roster, &[5, 55]).is_err_and(|error| error.to_string().contains("server 55 is not a member")));
        assert!(targets(&roster, &[1, 2, 3, 4, 5]).is_err());
    }

    #[test]
    fn an_outage_or_a_release_without_rolling_migration_needs_consent() {
        let count = |roster: &Roster| risks(roster, &roster.ids()).len();
        assert_eq!(["L", "LF", "LFO", "LFF", "LFD"].map(|roles| count(&roster(roles))), [1, 1, 1, 0, 0]);
        for (release, expected) in [(Release(3, 9, 3), 1), (Release(3, 9, 4), 0)] {
            let mut all = replies("LFF", &lines_for("LFF"));
            all[1].kind = Some(Kind::Java(release));
            assert_eq!(count(&roster_of(&all)), expected, "{release}");
        }
    }
}
