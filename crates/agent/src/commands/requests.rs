//! Implements the operator commands that control a service's failover: `switch`, `promote`, `rebuild`, `pause` and `resume`.
//!
//! A command never touches a service itself. It creates a znode on which the agents act. Requests are ephemeral znodes, so a request that
//! no agent has acted on ends with the command's session. Only a pause is persistent.

use std::time::Duration;

use paddock_client::session::{ANY_VERSION, Session, SessionError};
use paddock_proto::create_mode::{EPHEMERAL, PERSISTENT};
use paddock_proto::error_code::ErrorCode;

use crate::config::Config;
use crate::config::role::Recipe;
use crate::ensemble::unless;
use crate::failure::Failure;
use crate::records::view::RoleView;
use crate::records::{Action, Candidate, Condition, ForceOffer, Request, json};
use crate::role::switchover::not_applied;
use crate::session::reader::Reader;
use crate::system::clock::Moment;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Copy)]
pub(super) struct SwitchOptions<'a> {
    pub to: Option<&'a str>,
    pub limit: Duration,
    pub is_dry_run: bool,
    pub is_forced: bool,
}

pub(super) struct Operator {
    config: Config,
    /// The ZooKeeper session. It is closed on drop, which deletes the ephemeral znode that holds the operator's request.
    session: Option<Session>,
    name: String,
    path: String,
    /// The service's failover state, as last read from the ensemble.
    role: RoleView,
}

impl Drop for Operator {
    fn drop(&mut self) {
        let _ = self.session.take().map(Session::close);
    }
}

impl Operator {
    pub(crate) fn open(config: Config, name: &str) -> Result<Self, Failure> {
        let configured = config.roles.get(name);
        if configured.is_some_and(|role| matches!(role.recipe, Recipe::Patroni { .. })) {
            return Err(format!("Patroni manages role {name}; use patronictl").into());
        }
        let path = configured.map_or_else(|| format!("{}/roles/{name}", config.root), |role| role.path.clone());
        let session = Some(config.ensemble.open(None, config.ensemble.patient_options())?);
        let mut operator = Self { config, session, name: name.to_owned(), path, role: RoleView::default() };
        operator.wait(Duration::ZERO, &|_| true)?;
        Ok(operator)
    }

    fn session(&mut self) -> &mut Session {
        self.session.as_mut().expect("open until the end")
    }

    /// Polls the service's failover state until `is_done` returns true or `limit` has passed. Returns the last result of `is_done`.
    fn wait(&mut self, limit: Duration, is_done: &dyn Fn(&RoleView) -> bool) -> Result<bool, Failure> {
        let deadline = Moment::now() + limit;
        let session = self.session.as_mut().expect("open until the end");
        loop {
            let role = match Reader::default().roles(session, &self.config.root, &self.config.roles) {
                Err(SessionError::ConnectionLost { .. }) if Moment::now() < deadline => continue,
                roles => roles?.remove(&self.name),
            };
            self.role = role.ok_or_else(|| format!("no agent has the role {}; `paddock agent status` lists the roles", self.name))?.0;
            if let Some(why) = &self.role.unknown {
                return Err(why.clone().into());
            } else if is_done(&self.role) || Moment::now() >= deadline {
                return Ok(is_done(&self.role));
            }
            // The error can be ignored, because the next read also reports a lost connection.
            let _ = session.wait(POLL_INTERVAL);
        }
    }

    /// Creates the ephemeral znode that asks the agents to perform `action` for `host`, and returns the request's id.
    fn ask(&mut self, action: Action, host: &str, is_forced: bool) -> Result<u64, Failure> {
        if !self.role.candidates.contains_key(host) {
            return Err(self.failure(&format!("{host} is not a candidate for this role, or its agent does not run")));
        }
        let id = fastrand::u32(1..).into();
        let request = Request { action, host: host.to_owned(), term: self.role.number(), id, is_forced };
        let path = format!("{}/request", self.path);
        let acl = self.config.acl.clone();
        let created = unless(ErrorCode::NODE_EXISTS, self.session().create(&path, Some(&json::bytes(&request)), &acl, EPHEMERAL))?;
        Ok(created
            .map(|_| id)
            .ok_or_else(|| format!("{path} exists: another command is in progress for this role; wait for it to finish"))?)
    }

    fn failure(&self, what: &str) -> Failure {
        let line = |(host, report): (&String, &Candidate)| {
            let why = report.reason.as_ref().or(report.switch_refusal.as_ref()).or(report.busy.as_ref()).map(|why| format!(": {why}"));
            format!("\n  {host} is {}{}", report.state.word(), why.unwrap_or_default())
        };
        format!("role {}: {what}{}", self.name, self.role.candidates.iter().map(line).collect::<String>()).into()
    }

    fn hand_to(&mut self, action: Action, host: &str, limit: Duration, is_forced: bool) -> Result<String, Failure> {
        let before = self.role.number();
        self.ask(action, host, is_forced)?;
        self.wait(limit, &|role| role.active().is_some_and(|term| term.number != before))?;
        match self.role.active() {
            Some(term) if term.host == host => Ok(format!("{host} holds role {} in term {}", self.name, term.number)),
            _ => Err(self.failure(&format!("{host} has not taken over"))),
        }
    }

    pub(crate) fn view(&self) -> &RoleView {
        &self.role
    }

    /// Waits up to `patience` for the holder to withdraw a refusal, because its agent needs two health checks to notice a `REVOKE`.
    fn require_no_refusal(&mut self, patience: Duration) -> Result<(), Failure> {
        let refusal = |role: &RoleView| {
            let holder = &role.active()?.host;
            role.candidates.get(holder)?.switch_refusal.as_ref().map(|why| format!("on {holder}, {why}"))
        };
        if refusal(&self.role).is_some() {
            self.wait(patience, &|role| refusal(role).is_none())?;
        }
        refusal(&self.role).map_or(Ok(()), |why| Err(format!("role {}: nothing was changed, since {why}", self.name).into()))
    }

    /// Returns why a switchover to `host` must wait, if it must.
    fn switch_blocker(&self, host: &str, is_forced: bool) -> Option<String> {
        let holder = &self.role.active()?.host;
        if !is_forced {
            return self.role.busy(holder).or_else(|| self.role.standby_blocker(host));
        }
        match self.role.candidates.get(holder).and_then(|report| report.force.as_ref()) {
            Some(ForceOffer { statement: Some(what), .. }) => Some(format!("on {holder}, {what}")),
            Some(offer) => self.role.standby_blocker(host).or_else(|| offer.awaited.contains(host).then(|| not_applied(host))),
            None => Some(format!("the agent on {holder} is starting or stopping")),
        }
    }

    pub(crate) fn switch(&mut self, SwitchOptions { to, limit, is_dry_run, is_forced }: SwitchOptions<'_>) -> Result<String, Failure> {
        let began = Moment::now();
        match self.role.active() {
            None => return Err(self.failure("there is no active holder to switch from")),
            Some(term) if Some(term.host.as_str()) == to => return Ok(format!("{} holds role {} already", term.host, self.name)),
            Some(_) if self.role.is_paused => return Err(self.failure("the role is paused; run `paddock agent resume` for it first")),
            Some(_) if to.is_some_and(|host| !self.role.candidates.contains_key(host)) => {
                return Err(self.failure("the host given with --to is not a candidate for this role, or its agent is not connected"));
            }
            Some(_) => {}
        }
        self.require_no_refusal(limit.min(self.config.ensemble.timeout))?;
        let best = |role: &RoleView| {
            let holder = &role.active()?.host;
            let ready =
                role.candidates.iter().filter(|(host, report)| report.is_ready() && *host != holder && to.is_none_or(|to| to == *host));
            ready.min_by_key(|(_, report)| report.lag).map(|(host, _)| host.clone())
        };
        // Wait briefly for a ready standby, because right after an earlier switchover the previous master needs a moment to become one.
        self.wait(limit.min(self.config.ensemble.timeout), &|role| best(role).is_some())?;
        let host = best(&self.role).ok_or_else(|| self.failure("no matching standby is ready to take over"))?;
        let mut blocker = self.switch_blocker(&host, is_forced);
        if let Some(what) = blocker.as_ref().filter(|_| !is_dry_run) {
            paddock_console::message(format_args!("waiting: {what}"));
        }
        while blocker.is_some() && !is_dry_run && Moment::now() < began + limit {
            self.wait(POLL_INTERVAL, &|_| false)?;
            blocker = self.switch_blocker(&host, is_forced);
        }
        self.require_no_refusal(Duration::ZERO)?;
        let remedy = match is_forced {
            true => "retry later, or raise --wait",
            false => {
                "retry later, raise --wait, or kill any blocking database session; --force aborts the \
                      master's sessions, but still waits for the standby"
            }
        };
        match blocker {
            Some(what) => Err(format!("role {}: nothing was changed, since {what}; {remedy}", self.name).into()),
            None if is_dry_run => Ok(format!("nothing blocks a switchover of role {} to {host}", self.name)),
            None => self.hand_to(Action::Switch, &host, limit, is_forced),
        }
    }

    pub(crate) fn accept_loss(&mut self) -> Result<String, Failure> {
        if self.role.token.is_some() {
            return Err(self.failure("the role already has a holder; use `paddock agent switch` to move it"));
        }
        let hooks = self.config.roles.get(&self.name).map_or(Duration::ZERO, |role| role.hook_timeout);
        self.hand_to(Action::AcceptLoss, &self.config.name.clone(), (self.config.ensemble.timeout + hooks) * 2, false)
    }

    pub(crate) fn rebuild(&mut self) -> Result<String, Failure> {
        let host = self.config.name.clone();
        if self.role.active().is_none_or(|term| term.host == host) {
            return Err(self.failure("a rebuild needs another host as the active holder"));
        }
        let id = self.ask(Action::Rebuild, &host, false)?;
        let is_running = |role: &RoleView| role.candidates.get(&host).is_some_and(|own| own.state == Condition::Rebuilding);
        let has_run = |role: &RoleView| role.candidates.get(&host).is_some_and(|own| own.rebuilt == id);
        self.wait(self.config.ensemble.timeout * 5, &|role| is_running(role) || has_run(role))?;
        // This loop needs no deadline, because the agent enforces `rebuild_timeout`.
        let progress = |role: &RoleView| role.candidates.get(&host).and_then(|own| own.reason.clone());
        while is_running(&self.role) {
            let shown = progress(&self.role);
            shown.iter().for_each(|line| paddock_console::message(format_args!("{host} is rebuilding: {line}")));
            while !self.wait(self.config.ensemble.timeout, &|role| !is_running(role) || progress(role) != shown)? {}
        }
        if has_run(&self.role) && self.role.candidates[&host].state == Condition::Standby {
            return Ok(format!("{host} is rebuilt"));
        }
        // Wait before reading the rebuild's error, because the agent publishes it under `ROOT/hosts` shortly after reporting that the
        // rebuild has ended.
        std::thread::sleep(POLL_INTERVAL);
        let root = self.config.root.clone();
        let report = Reader::default().hosts(self.session(), &root)?.remove(&host).and_then(Result::ok).unwrap_or_default();
        let why = report.rebuild_faults_of(&self.name).error;
        Err(self.failure(&format!("{host} was not rebuilt{}", why.map(|why| format!(": {why}")).unwrap_or_default())))
    }

    pub(crate) fn pause(&mut self, is_paused: bool) -> Result<String, Failure> {
        let path = format!("{}/paused", self.path);
        let acl = self.config.acl.clone();
        if is_paused {
            unless(ErrorCode::NODE_EXISTS, self.session().create(&path, Some(b""), &acl, PERSISTENT))?;
            return Ok(format!("role {0} is paused: no other host takes it until `paddock agent resume {0}`", self.name));
        }
        unless(ErrorCode::NO_NODE, self.session().delete(&path, ANY_VERSION))?;
        Ok(format!("role {} is resumed: automatic failover is enabled again", self.name))
    }
}
