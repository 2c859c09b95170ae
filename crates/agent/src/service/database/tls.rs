//! Configures TLS for connections to a peer's database. The settings come from the `tls_*` keys in the agent's configuration, or else from
//! the existing replication setup.
//!
//! A promotion resets the server's replication settings. The agent saves them in a file, so that a failover does not silently disable TLS.
//! A new host has no such file, so the master also publishes its settings in the view `paddock_agent.tls`, from which `setup` inherits them.

use std::fs;
use std::path::Path;

use super::client::{Client, QueryError, Row};
use super::dialect::{is_at_least, literal};
use super::events::from_hex;
use super::{Call, Database, swap};
use crate::config::role::{Tls, Verify};
use crate::records::names::Address;
use crate::system::clock::Moment;

const KEPT: &str = "tls.json";
/// Since this version, MySQL replication uses TLS by default, without verifying the source.
const MYSQL_ENCRYPTS_FROM: [u32; 3] = [9, 5, 0];

const NO_CERTIFICATE: &str = "replication uses TLS, but this database has no server certificate; set ssl-cert and ssl-key in my.cnf, and \
     restart it";

/// The running agent's progress in sharing TLS settings with its peers.
#[derive(Default)]
pub(super) struct Exchange {
    has_asked: bool,
    /// The content of `paddock_agent.tls`, if it was confirmed since this database became writable.
    published: Option<String>,
    /// The client that reads or updates the view. It runs in the background, so that it cannot delay a lease renewal.
    running: Option<Client>,
    retry_at: Moment,
    problem: Option<String>,
}

impl Database {
    /// Returns the configured or saved TLS settings. An unreadable saved file yields unverified TLS rather than plaintext.
    pub(super) fn tls(&self) -> Option<Tls> {
        self.settings.tls.clone().or_else(|| {
            let unverified = || Tls { ca: String::new(), cert: String::new(), key: String::new(), verify: Verify::Nothing };
            let file = Some(self.state_file(KEPT)).filter(|file| file.exists())?;
            Some(fs::read(file).ok().and_then(|text| serde_json::from_slice(&text).ok()).unwrap_or_else(unverified))
        })
    }

    /// Extracts the TLS settings from a replica's status row.
    pub(super) fn tls_of(&self, status: &Row) -> Option<Tls> {
        let column = |name: &str| status.text(&format!("{}_SSL_{name}", self.dialect.source_word)).to_owned();
        let verify = match column("Verify_Server_Cert").as_str() {
            "Yes" => Verify::Name,
            _ if !self.is_mariadb() && !column("CA_File").is_empty() => Verify::Certificate,
            _ => Verify::Nothing,
        };
        // MariaDB 11.4 and later use TLS by default, and verify the server through the password instead of a CA. Do not save that default.
        let is_default = self.is_mariadb() && verify == Verify::Name && column("CA_File").is_empty();
        (column("Allowed") == "Yes" && !is_default).then(|| Tls { ca: column("CA_File"), cert: column("Cert"), key: column("Key"), verify })
    }

    /// Saves the TLS settings from a replica's status row, unless the agent's configuration has `tls_*` keys for this database.
    pub(super) fn keep_tls_of(&self, status: &Row) -> Result<(), String> {
        match self.tls_of(status).filter(|found| self.settings.tls.is_none() && self.tls().as_ref() != Some(found)) {
            Some(found) => swap::write_durably(&self.state_file(KEPT), &serde_json::to_string(&found).map_err(|error| error.to_string())?),
            None => Ok(()),
        }
    }

    /// Saves and publishes the current replication TLS settings, and is called on every health check.
    pub(super) fn keep_tls(&mut self, call: &Call<'_>) {
        if let Err(why) = self.keep_tls_of(&self.status).and_then(|()| self.learn_tls_from_standby(call)) {
            crate::system::log::warn(format_args!("role {}: {why}", self.role.name));
        }
        if self.status.text("writable") != "1" {
            self.tls_exchange = Exchange { has_asked: self.tls_exchange.has_asked, ..Exchange::default() };
        } else if let Err(why) = self.publish_tls() {
            self.tls_exchange.retry_at = Moment::now() + self.role.timeout;
            self.tls_exchange.problem = Some(format!("cannot publish the TLS settings that new hosts inherit: {why}"));
        }
    }

    /// A master that has never been a replica has no TLS settings, so it copies them from its standby before a promotion resets them there.
    fn learn_tls_from_standby(&mut self, call: &Call<'_>) -> Result<(), String> {
        let is_due = call.term.is_none_or(|term| !term.in_step.is_empty() && self.status.text("writable") == "1");
        if !is_due || self.tls_exchange.has_asked || self.tls().is_some() {
            return Ok(());
        }
        // Wait longer before the first master is elected, because there is no lease yet that could expire during the query.
        let limit = self.role.timeout / if call.term.is_some() { 8 } else { 2 };
        for peer in &self.role.peers {
            let Ok(mut client) = self.connect_to(peer) else { break };
            match self.query_peer(&mut client, peer, &self.sql("source", &[]), limit, call.cancelled) {
                Ok(status) if self.source_of(&status).is_some() => {
                    self.keep_tls_of(&status)?;
                    self.tls_exchange.has_asked = true;
                    break;
                }
                Err(QueryError::TimedOut | QueryError::Unreachable(_)) => {}
                _ => self.tls_exchange.has_asked |= call.term.is_some(),
            }
        }
        Ok(())
    }

    /// Returns the TLS settings as hexadecimal JSON, which needs no SQL escaping, or an empty string without TLS.
    fn encoded_tls(&self) -> String {
        data_encoding::HEXLOWER.encode(&self.tls().and_then(|tls| serde_json::to_vec(&tls).ok()).unwrap_or_default())
    }

    pub(super) fn publish_tls_statement(&self) -> String {
        self.sql("publish_tls", &[("settings", &self.encoded_tls())])
    }

    /// Advances the background update of the view `paddock_agent.tls`: reads the view, then rewrites it if the TLS settings differ.
    fn publish_tls(&mut self) -> Result<(), String> {
        if let Some(mut client) = self.tls_exchange.running.take() {
            let Some(answer) = client.receive().transpose() else {
                self.tls_exchange.running = Some(client);
                return Ok(());
            };
            self.tls_exchange.published = Some(published_settings(answer)?);
            self.tls_exchange.problem = None;
        }
        if self.tls_exchange.published != Some(self.encoded_tls()) && self.locker().is_none() && Moment::now() >= self.tls_exchange.retry_at
        {
            let update = self.tls_exchange.published.as_ref().map(|_| self.publish_tls_statement()).unwrap_or_default();
            // The update may wait for a backup. A demotion kills sessions outside the agent's schema, so this session cannot block it.
            let mut client = self.connect_without_schema(&[])?;
            client.send(&format!("SET lock_wait_timeout = 1;;\n{update}\n{}", self.sql("published_tls", &[])));
            self.tls_exchange.running = Some(client);
        }
        Ok(())
    }

    /// Gives a host without TLS settings those of the peer that it joins. Fails if they do not work on this host.
    pub(super) fn inherit_tls(&self, peer: &Address, own: &Row) -> Result<(), String> {
        if self.tls().is_some() {
            return Ok(());
        }
        let limit = self.role.hook_timeout;
        let settings = published_settings(self.connect_to(peer)?.query(&self.sql("published_tls", &[]), limit, &|| false))?;
        if settings.is_empty() {
            return Ok(());
        }
        let refusal = |why: String| {
            format!("{peer} replicates with TLS, but {why}. This host can also have its own keys tls_ca, tls_cert, tls_key and tls_verify")
        };
        let text = from_hex(&settings).unwrap_or_default();
        let tls: Tls = serde_json::from_str(&text).map_err(|_| refusal("its settings cannot be read".to_owned()))?;
        if let Some(why) = missing_file(&tls) {
            return Err(refusal(why));
        } else if own.text("lacks_certificate") == "1" {
            return Err(NO_CERTIFICATE.to_owned());
        }
        let mut command = self.remote(&self.settings.client, peer, super::REPLICATION_USER, &self.password()?);
        command.args(self.client_options(&tls));
        let tried = Client::start(command, self.dialect.product)?.query("", limit, &|| false);
        tried.map_err(|why| refusal(format!("its settings fail on this host: {why}")))?;
        swap::write_durably(&self.state_file(KEPT), &text)
    }

    /// Returns a warning if TLS would fail after a switchover, or if the settings taken from the existing replication setup do not verify
    /// the peer, unless that is the default of this server version.
    pub(super) fn tls_finding(&self, status: &Row) -> Option<String> {
        let tls = self.tls()?;
        if status.text("lacks_certificate") == "1" {
            return Some(NO_CERTIFICATE.to_owned());
        } else if let Some(why) = missing_file(&tls) {
            return Some(format!("replication uses TLS, but {why}, or correct the tls_* keys"));
        } else if self.tls_exchange.problem.is_some() {
            return self.tls_exchange.problem.clone();
        }
        let is_unverified = self.settings.tls.is_none() && tls.verify == Verify::Nothing;
        let is_default = !self.is_mariadb() && is_at_least(status.text("version"), MYSQL_ENCRYPTS_FROM);
        (is_unverified && !is_default).then(|| "replication uses TLS, but does not verify the peer; set tls_ca".to_owned())
    }

    /// Returns the TLS command-line options for the database client and dump programs.
    pub(super) fn tls_options(&self) -> Vec<String> {
        self.tls().map(|tls| self.client_options(&tls)).unwrap_or_default()
    }

    pub(super) fn client_options(&self, tls: &Tls) -> Vec<String> {
        let mode: &[&str] = match (self.is_mariadb(), tls.verify) {
            (true, Verify::Nothing) => &["--ssl", "--skip-ssl-verify-server-cert"],
            (true, _) => &["--ssl", "--ssl-verify-server-cert"],
            (false, Verify::Name) => &["--ssl-mode=VERIFY_IDENTITY"],
            (false, Verify::Certificate) => &["--ssl-mode=VERIFY_CA"],
            (false, Verify::Nothing) => &["--ssl-mode=REQUIRED"],
        };
        let files = files(tls).into_iter().filter(|(_, path)| !path.is_empty()).map(|(name, path)| format!("--ssl-{name}={path}"));
        mode.iter().map(|option| (*option).to_owned()).chain(files).collect()
    }

    /// Returns the TLS options for the statement that sets the replication source, with a leading comma, or an empty string without TLS.
    pub(super) fn tls_clause(&self) -> String {
        let Some(tls) = self.tls() else { return String::new() };
        let word = self.dialect.source_word.to_uppercase();
        let files = files(&tls).map(|(name, path)| format!(", {word}_SSL_{} = {}", name.to_uppercase(), literal(path))).concat();
        format!(", {word}_SSL = 1, {word}_SSL_VERIFY_SERVER_CERT = {}{files}", u8::from(tls.verify == Verify::Name))
    }

    /// Returns the statement that configures TLS for MySQL's `CLONE`, and the suffix for the `CLONE` statement itself.
    pub(super) fn clone_tls(&self) -> (String, &'static str) {
        let Some(tls) = self.tls() else { return Default::default() };
        let set = files(&tls).map(|(name, path)| format!("GLOBAL clone_ssl_{name} = {}", literal(path)));
        (format!("SET {};;\n", set.join(", ")), " REQUIRE SSL")
    }
}

/// Extracts the TLS settings from a query of `paddock_agent.tls`. That view is missing if version 0.4.0 or earlier set up the database.
fn published_settings(answer: Result<Row, QueryError>) -> Result<String, String> {
    match answer {
        Err(why) if why.is_missing_object() => Ok(String::new()),
        row => Ok(row?.text("settings").to_owned()),
    }
}

fn missing_file(tls: &Tls) -> Option<String> {
    let (_, path) = files(tls).into_iter().find(|(_, path)| Path::new(path).is_absolute() && !Path::new(path).exists())?;
    Some(format!("{path} does not exist on this host; install that file"))
}

fn files(tls: &Tls) -> [(&'static str, &str); 3] {
    [("ca", &tls.ca), ("cert", &tls.cert), ("key", &tls.key)]
}
