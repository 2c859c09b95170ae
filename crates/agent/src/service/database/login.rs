//! Detects credentials and client settings that no longer work, and handles a master that the agent cannot log in to.
//!
//! An open connection survives a password change, so only a new login shows whether the next agent start would work. A refused login says
//! nothing about whether the server is writable, and must never count as a demotion by itself.

use std::process::Command;
use std::time::Duration;

use super::client::{Client, QueryError};
use super::process::ServerProcess;
use super::{Call, Database, Service};
use crate::service::guard_state::GuardState;
use crate::system::clock::Moment;

const LOCAL_INTERVAL: Duration = Duration::from_secs(20);
const PEER_INTERVAL: Duration = Duration::from_secs(60);
/// The timeout for testing the database credentials. It is short, because a reload cannot notify systemd's watchdog during the test.
const TRIAL_LIMIT: Duration = Duration::from_secs(3);

/// A periodic login that runs in the background, so that it cannot delay a lease renewal.
#[derive(Default)]
pub(super) struct LoginTrial {
    started: Option<Moment>,
    running: Option<Client>,
    problem: Option<String>,
}

impl LoginTrial {
    fn poll(&mut self, interval: Duration, connect: impl FnOnce() -> Result<Client, QueryError>) {
        if let Some(result) = self.running.as_mut().and_then(|client| client.receive().transpose()) {
            self.running = None;
            // Keep only configuration errors, because the health check already reports a server that is down.
            self.problem = result.err().filter(QueryError::is_misconfiguration).map(String::from);
        }
        let interval = if self.problem.is_some() { interval / 10 } else { interval };
        if self.started.is_none_or(|at| Moment::now() >= at + interval) {
            self.started = Some(Moment::now());
            self.running = connect().inspect_err(|why| self.problem = Some(why.to_string())).ok();
            self.running.iter_mut().for_each(|client| client.send(""));
        }
    }
}

impl Database {
    /// Returns the reason why a new connection to the local database or to a peer is refused.
    pub(super) fn poll_logins(&mut self, call: &Call<'_>) -> Option<String> {
        let [mut local, mut remote] = std::mem::take(&mut self.logins);
        // Without a connection, the health check has just tried a new login itself.
        if self.client.is_some() {
            local.poll(LOCAL_INTERVAL, || self.connect());
        } else {
            local = LoginTrial::default();
        }
        // A peer that is not in sync may not have been set up yet, and would refuse any password.
        let are_peers_set_up = call.term.is_some_and(|term| term.in_step.len() >= self.role.peers.len());
        match self.role.peers.first().filter(|_| are_peers_set_up) {
            Some(peer) => remote.poll(PEER_INTERVAL, || self.connect_to(peer)),
            None => remote = LoginTrial::default(),
        }
        let problem = match (self.is_locked_out(), &local.problem, &remote.problem) {
            (true, ..) => Some("the agent cannot manage the database; correct defaults_file, client or statements".to_owned()),
            (_, Some(why), _) => Some(format!("new logins fail, so do not restart the agent or the database yet; {why}")),
            (.., why) => why.as_ref().map(|why| format!("replication would fail at its next start; {why}")),
        };
        self.logins = [local, remote];
        problem
    }

    /// Fails if an agent that started with this configuration could not run its health check. A reload calls this first.
    pub(crate) fn try_configuration(&mut self) -> Result<(), String> {
        self.password()?;
        self.read_status_within(TRIAL_LIMIT, &Call::PLAIN)?;
        Ok(())
    }

    /// Returns the reason why the client cannot log in to a running database, after `prepare` has set the client's environment.
    pub(crate) fn refused_login(&self, prepare: &dyn Fn(&mut Command)) -> Option<String> {
        if self.listener().is_err() && ServerProcess::load(&self.process_file()).is_none() {
            return None;
        }
        let mut command = self.local(&self.settings.client);
        prepare(&mut command);
        let session = format!("{};;", self.dialect.session());
        match Client::start(command, self.dialect.product).map(|mut client| client.query(&session, TRIAL_LIMIT, &|| false)) {
            Err(why) | Ok(Err(why @ QueryError::Unreachable(_))) => Some(why.to_string()),
            Ok(result) => result.err().filter(QueryError::is_misconfiguration).map(String::from),
        }
    }

    /// Whether the server's scheduled event has made this former master read-only. The query uses the replication account, so it works
    /// without the administrator's credentials.
    pub(super) fn has_demoted_itself(&self, is_over: &dyn Fn() -> bool) -> bool {
        let Some(GuardState { lease, .. }) = GuardState::read(&GuardState::path(&self.run_dir, &self.role.name)) else { return false };
        // Until the lease in the database has expired, a promotion that an earlier agent sent could still make the server writable. That
        // lease is never newer than the agent's own, and has not been renewed since demotion began to fail.
        let expires_at = self.stuck_since.map_or(lease.off_at(), |since| lease.off_at().min(since + lease.timeout / 2));
        let Some(address) = self.role.address.as_ref().filter(|_| Moment::now() >= expires_at && !is_over()) else { return false };
        let Some(process) = self.listening_process().or_else(|| ServerProcess::load(&self.process_file())) else { return false };
        let ask =
            |mut client: Client| self.query_peer(&mut client, address, &self.sql("demoted", &[]), self.role.timeout / 2, is_over).ok();
        let Some(row) = self.connect_to(address).ok().and_then(ask) else { return false };
        // A wrong `address` could lead to another server, such as the read-only standby.
        let is_this_host = rustix::system::uname().nodename().to_string_lossy() == row.text("hostname");
        is_this_host && ServerProcess::from_pid_file(row.text("pid_file")) == Some(process) && row.text("demoted") == "1"
    }
}

#[cfg(test)]
mod tests {
    use super::super::client::classify;
    use super::*;

    #[test]
    fn a_missing_client_is_a_misconfiguration_but_another_missing_file_is_not() {
        let started = Client::start(Command::new("/nonexistent/mysql"), "MySQL");
        assert!(started.is_err_and(|why| why.is_misconfiguration()));
        assert!(!QueryError::from("cannot write a file: No such file or directory (os error 2)".to_owned()).is_misconfiguration());
    }

    #[test]
    fn an_unhealthy_server_is_not_a_misconfiguration() {
        for (printed, expected) in [
            ("ERROR 1045 (28000): Access denied for user 'amdin'@'localhost' (using password: YES)", true),
            ("ERROR 1862 (HY000): Your password has expired.", true),
            ("mysql: [ERROR] Failed to open required defaults file: /etc/amdin.cnf", true),
            ("mariadb: unknown variable 'pasword=x'", true),
            ("ERROR 1040 (HY000): Too many connections", false),
            ("ERROR 2013 (HY000) at line 1045: Lost connection to server during query", false),
            ("ERROR 2002 (HY000): Can't connect to local server through socket", false),
            ("", false),
        ] {
            assert_eq!(classify("MySQL", printed).is_misconfiguration(), expected, "{printed}");
        }
    }
}
