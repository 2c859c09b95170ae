//! Reads the other databases for `setup`, `adopt` and `check`, without changing them. A peer that cannot be read stays unknown: callers
//! must not assume that it is empty or read-only.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use paddock_console::guarded;

use super::Database;
use super::client::{Client, QueryError, Row};
use super::events::from_hex;
use crate::config::role::Verify;
use crate::records::names::Address;

/// A locked database account that `paddock agent setup` creates. If a peer rejects the replication user, the agent tries this account: an
/// "account locked" error shows that the peer is set up, but with a different replication password. This account's password is not secret,
/// and only has to satisfy password policies.
const MARKER_USER: &str = "paddock_marker";
pub(super) const MARKER_PASSWORD: &str = "Locked-account-0";

/// The result of authenticating to a peer as the replication user.
pub(super) enum Answer {
    /// The row holds the peer's version, paths, size and replication position.
    Accepted(Address, Box<Row>),
    /// The peer is set up, but has a different replication password.
    OtherPassword(Address),
    /// The peer is not set up for this host, or was set up by a version that did not create `paddock_marker`.
    Refused,
    Failed(String),
}

impl Answer {
    /// Orders answers by relevance. An unreachable peer precedes an empty one, because it may have the data.
    fn rank(&self) -> (u8, bool) {
        match self {
            Self::Accepted(_, facts) => (if facts.count("user_tables") > 0 { 0 } else { 2 }, facts.text("writable") != "1"),
            Self::Failed(_) => (1, false),
            Self::OtherPassword(_) => (3, false),
            Self::Refused => (4, false),
        }
    }

    pub(crate) fn facts(&self) -> Option<&Row> {
        if let Self::Accepted(_, facts) = self { Some(facts) } else { None }
    }
}

pub(super) fn resolve(host: &str) -> Vec<IpAddr> {
    paddock_dial::resolve(host, 0).into_iter().flatten().map(|address| address.ip().to_canonical()).collect()
}

/// Existing replication may use a host name where `peers` has an IP address, or the reverse.
fn is_same_host(one: &str, other: &str) -> bool {
    one.eq_ignore_ascii_case(other) || resolve(one).iter().any(|ip| resolve(other).contains(ip))
}

pub(super) fn is_same_server(one: &Address, other: &Address) -> bool {
    one.port == other.port && is_same_host(&one.host, &other.host)
}

/// Whether `peer` is connected as a replica to the server that `own` describes.
pub(super) fn is_replica(own: &Row, peer: &Address) -> bool {
    own.text("replicas").split(',').filter_map(|client| client.rsplit_once(':')).any(|(host, _)| is_same_host(host, &peer.host))
}

impl Database {
    /// Runs the first query of a new `client` of `peer`. The client program repeats a slow lookup and waits for a dead address, which can
    /// outlast `limit`. Each known address therefore gets a client too, unless TLS needs the name. `statements` must only read.
    pub(super) fn query_peer(
        &self,
        client: &mut Client,
        peer: &Address,
        statements: &str,
        limit: Duration,
        cancelled: &dyn Fn() -> bool,
    ) -> Result<Row, QueryError> {
        if self.tls().is_some_and(|tls| tls.verify == Verify::Name) {
            return client.query(statements, limit, cancelled);
        }
        paddock_dial::prefetch(&peer.host);
        let mut tried = BTreeSet::new();
        client.query_any(statements, limit, cancelled, &mut || {
            let ip = paddock_dial::known_addresses(&peer.host).into_iter().find(|ip| tried.insert(*ip))?;
            self.connect_to(&Address { host: ip.to_string(), port: peer.port }).ok()
        })
    }

    /// Tries the replication credentials on every peer. The most relevant answer is first.
    pub(super) fn ask_peers(&self, limit: Duration) -> Vec<Answer> {
        let mut answers: Vec<_> = self.role.peers.iter().map(|peer| self.ask_peer(peer, limit).unwrap_or_else(Answer::Failed)).collect();
        answers.sort_by_key(Answer::rank);
        answers
    }

    fn ask_peer(&self, peer: &Address, limit: Duration) -> Result<Answer, String> {
        match self.connect_to(peer)?.query(&self.sql("facts", &[]), limit, &|| false) {
            Ok(facts) => return Ok(Answer::Accepted(peer.clone(), Box::new(facts))),
            Err(QueryError::LoginRefused { .. }) => {}
            // An interrupted `setup` has created the account, but has not granted its privileges.
            Err(why) if why.is_table_access_denied() => return Ok(Answer::Refused),
            Err(why) => return Err(format!("cannot query the peer {peer}: {why}")),
        }
        let marker = self.remote(&self.settings.client, peer, MARKER_USER, MARKER_PASSWORD);
        Ok(match Client::start(marker, self.dialect.product)?.query("", limit, &|| false) {
            Err(QueryError::Locked(_)) => Answer::OtherPassword(peer.clone()),
            _ => Answer::Refused,
        })
    }

    /// Returns the user and password with which this server replicates. MariaDB stores them only in a file.
    fn source_login(&self, own: &Row) -> Option<(String, String)> {
        if self.is_mariadb() {
            let text = guarded::read_to_string(Path::new(own.text("data_dir")).join("master.info")).ok()?;
            let [_, _, _, host, user, password, ..] = text.lines().collect::<Vec<_>>()[..] else { return None };
            return (host == own.text(self.dialect.source_host)).then(|| (user.to_owned(), password.to_owned()));
        }
        let row = self.connect_without_schema(&[]).ok()?.query(&self.sql("source_login", &[]), self.role.hook_timeout, &|| false).ok()?;
        from_hex(row.text("source_user")).zip(from_hex(row.text("source_password")))
    }

    /// Reads a peer's settings as the agent's replication user or, if the peer is this server's replication source, with the credentials
    /// and TLS settings of that replication.
    pub(super) fn read_peer(&self, peer: &Address, own: &Row) -> Option<Row> {
        let ask = |client: Result<Client, QueryError>| client.ok()?.query(&self.sql("adoption", &[]), self.role.timeout, &|| false).ok();
        ask(self.connect_to(peer)).or_else(|| {
            let source = self.source_of(own).filter(|source| is_same_server(source, peer))?;
            let (user, password) = self.source_login(own)?;
            let mut command = self.remote(&self.settings.client, &source, &user, &password);
            command.args(self.tls_of(own).iter().flat_map(|tls| self.client_options(tls)));
            ask(Client::start(command, self.dialect.product))
        })
    }
}
