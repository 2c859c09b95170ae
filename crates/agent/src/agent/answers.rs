//! Decides whether this host may serve, for the HTTP health checks and `paddock agent may-serve`.
//!
//! A host may serve only while its agent has a lease from the ensemble. Every check compares the lease's deadline with the current time, so
//! a stalled thread or late timer cannot extend a positive answer.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::agent::Agent;
use crate::config::Serve;
use crate::config::role::{Recipe, Role};
use crate::records::services::{ServiceHost, ServiceRoster};
use crate::records::view::View;
use crate::records::{Candidate, Condition};
use crate::system::clock::Moment;
use crate::system::slot::SharedFile;

/// The name of the file from which `paddock agent may-serve` reads whether this host may run each service.
pub(crate) const FILE: &str = "may-serve";

/// The time until which this host may serve, or the reason why it may not.
pub(crate) type Answer = Result<Moment, String>;

pub(crate) fn fresh(agent: &Agent, view: &View) -> Answer {
    match view.lease {
        _ if agent.is_leaving() => Err("the agent is shutting down".to_owned()),
        None => Err("starting: the quorum has not answered yet".to_owned()),
        Some(lease) if lease.covers(Moment::now()) => Ok(lease.off_at()),
        Some(_) => Err("cut off: the quorum does not answer".to_owned()),
    }
}

/// Whether this host is permitted to run a service, regardless of its health.
pub(crate) fn serve(agent: &Agent, rules: &Serve) -> Answer {
    let view = agent.view();
    let until = fresh(agent, &view)?;
    for role in &rules.needs {
        let holder = view.holder(role)?;
        if rules.same_site && holder.site != agent.config.site {
            return Err(format!("role {role} is active in another site, on {}", holder.host));
        } else if let Some((file, _)) = agent.outdated_files.lock().iter().find(|(_, roles)| roles.contains(role)) {
            return Err(format!(
                "{} names a former holder of role {role}; `paddock agent status` shows why it is not updated",
                file.display()
            ));
        }
    }
    Ok(until)
}

/// Whether clients should be sent to this host. A failing check or an outdated file takes the host out of service only if a better host can
/// replace it, so that a fault which all hosts share cannot cause an outage.
pub(crate) fn in_service(agent: &Agent, name: &str, rules: &Serve) -> Answer {
    let until = serve(agent, rules)?;
    let is_healthy = agent.health.is_healthy(name);
    if !is_healthy && agent.roster().is_none_or(|roster| has_other_host(agent, &roster, name)) {
        return Err(format!("the check of service {name} fails on this host"));
    }
    let is_better = |host: &ServiceHost| host.offer.can_replace_unreloaded(is_healthy);
    match agent.pending_files.lasting_reload_failure(rules) {
        Some(file) if agent.roster().is_some_and(|roster| other_hosts(agent, &roster, name).any(is_better)) => {
            Err(format!("the reload command of {file} keeps failing; `paddock agent status` shows its error"))
        }
        _ => match agent.pending_files.lasting(&agent.view()).filter(|_| can_be_spared(agent, name)) {
            Some(file) => Err(format!("{file} is outdated; its update has failed, as `paddock agent status` shows, or is still running")),
            None => Ok(until),
        },
    }
}

fn can_be_spared(agent: &Agent, name: &str) -> bool {
    agent.roster().is_some_and(|roster| roster.services.get(name).is_some_and(|service| service.can_spare(&agent.config.name)))
}

fn other_hosts<'a>(agent: &Agent, roster: &'a ServiceRoster, name: &str) -> impl Iterator<Item = &'a ServiceHost> {
    let hosts = roster.services.get(name).into_iter().flat_map(|service| &service.hosts);
    hosts.filter(|(host, _)| **host != agent.config.name).map(|(_, report)| report)
}

/// Whether another host of the service `name` is permitted and healthy.
pub(crate) fn has_other_host(agent: &Agent, roster: &ServiceRoster, name: &str) -> bool {
    other_hosts(agent, roster, name).any(ServiceHost::is_available)
}

/// Returns the state and replication position that this host reports for the service named `role`, or `None` if this host cannot become
/// that service's master.
pub(crate) fn own_report(agent: &Agent, view: &View, role: &str) -> Option<Candidate> {
    match &agent.config.roles.get(role)?.recipe {
        Recipe::Patroni { member } => view.roles.get(role)?.candidates.get(member.as_ref().unwrap_or(&agent.config.name)).cloned(),
        _ => Some(agent.candidacies.get(role)?.state.lock().report.clone()),
    }
}

fn describe(report: Option<Candidate>) -> String {
    let Some(report) = report else { return "this host is not a candidate for this role".to_owned() };
    format!("this host is {}{}", report.state.word(), report.reason.map(|why| format!(": {why}")).unwrap_or_default())
}

pub(crate) fn writable(agent: &Agent, role: &str) -> Answer {
    let machine = agent.candidacies.get(role).map(|candidacy| candidacy.state.lock().machine.clone());
    if let Some((_, lease)) = machine.as_ref().filter(|machine| machine.is_on(Moment::now())).and_then(|machine| machine.lease()) {
        return Ok(lease.off_at());
    }
    let view = agent.view();
    let until = fresh(agent, &view)?;
    match own_report(agent, &view, role) {
        Some(Candidate { state: Condition::Active, .. }) if machine.is_none() => Ok(until),
        Some(Candidate { state: Condition::Active, .. }) => Err("this host's lease has ended".to_owned()),
        report => Err(describe(report)),
    }
}

pub(crate) fn readable(agent: &Agent, role: &str) -> Answer {
    writable(agent, role).or_else(|why| {
        let view = agent.view();
        let until = fresh(agent, &view)?;
        let report = own_report(agent, &view, role).filter(|report| report.state == Condition::Standby).ok_or(why)?;
        let is_close = |role: &Role| !role.has_data() || report.lag.is_some_and(|lag| lag <= role.max_lag);
        // If the agent was suspended, its own status may date from before the current master took over. Detect that by comparing the term
        // numbers, which increase each time a host becomes master.
        let is_current = view.holder(role)?.number == report.term || !agent.candidacies.contains_key(role);
        let is_good = is_current && agent.config.roles.get(role).is_some_and(is_close);
        if is_good { Ok(until) } else { Err("this standby does not replicate, or lags more than max_lag".to_owned()) }
    })
}

/// The time until which this host may serve, or the reason why it may not, as stored in the file for `paddock agent may-serve`.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum SavedAnswer {
    YesUntil(Moment),
    No(String),
}

/// Writes the file that tells `paddock agent may-serve` whether this host may serve. Each permission includes a deadline, and so expires
/// even if the agent is killed.
pub(crate) fn save(agent: &Agent) {
    let slot = agent.may_serve.lock();
    let serves = agent.config.serves.iter().map(|(name, needs)| (name, serve(agent, needs)));
    let all = serves.chain(agent.config.roles.keys().map(|name| (name, writable(agent, name))));
    let all: BTreeMap<_, _> = all.map(|(name, answer)| (name, answer.map_or_else(SavedAnswer::No, SavedAnswer::YesUntil))).collect();
    agent.set_problem(FILE, slot.write(&all).err());
}

/// Reads from the agent's `may-serve` file whether this host may run the service `name`. An expired permission is an error.
pub(crate) fn load(run_dir: &Path, name: &str) -> Answer {
    let path = run_dir.join(FILE);
    let mut all: BTreeMap<String, SavedAnswer> =
        SharedFile::read(&path).ok_or_else(|| format!("cannot read {}; is the agent running?", path.display()))?;
    match all.remove(name) {
        None => Err(format!("the agent has no [serve.{name}] and no [role.{name}]")),
        Some(SavedAnswer::No(why)) => Err(why),
        Some(SavedAnswer::YesUntil(until)) if Moment::now() < until => Ok(until),
        Some(SavedAnswer::YesUntil(_)) => Err("the lease has expired: the agent cannot reach a quorum or does not run".to_owned()),
    }
}
