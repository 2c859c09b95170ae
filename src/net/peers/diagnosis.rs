//! Explains to operators why connections to other servers fail. The connection tasks record their last error, and the server polls the
//! methods in this file for its findings.

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::Peers;
use super::quorum::links::QuorumLinks;
use crate::config::{HostPort, Members, Role};
use crate::ids::ServerId;

/// A younger connection does not count as working, because a peer that rejects this server first accepts the TCP connection.
const STABLE_AFTER: Duration = Duration::from_secs(1);
/// For this long, a failed attempt to join a leader is taken as the reason why this server has no leader.
const ATTEMPT_RELEVANT: Duration = Duration::from_secs(30);

/// The attempts to join one leader since this server last served.
pub(super) struct JoinAttempt {
    leader: ServerId,
    addresses: String,
    is_connected: bool,
    /// The last error in the current step, which is connecting or synchronizing.
    error: Option<String>,
    /// Whether the leader has begun to send its history on the current connection.
    is_transferring: bool,
    /// Why the last transfer failed. The leader then postpones this server by closing its connections, which must not hide that cause.
    transfer_error: Option<String>,
    updated: Instant,
}

impl JoinAttempt {
    fn new(leader: ServerId, addresses: String) -> Self {
        Self { leader, addresses, is_connected: false, error: None, is_transferring: false, transfer_error: None, updated: Instant::now() }
    }

    /// An error stays until a retry reaches another step.
    fn update(&mut self, is_connected: bool, error: Option<&io::Error>) {
        let earlier = self.error.take().filter(|_| self.is_connected == is_connected);
        self.error = error.map(explain).or(earlier);
        if std::mem::take(&mut self.is_transferring) && error.is_some() {
            self.transfer_error.clone_from(&self.error);
        }
        self.is_connected = is_connected;
        self.updated = Instant::now();
    }

    fn describe(&self) -> String {
        let Self { leader, addresses, .. } = self;
        if self.is_transferring {
            let earlier = self.transfer_error.as_ref().map_or(String::new(), |error| format!(". The previous attempt failed: {error}"));
            return format!(
                "this server is not serving yet, because the leader, server {leader} at {addresses}, is synchronizing it or another voter. \
                 Do not restart a server, which would repeat the transfer. If the transfer times out, check the MTU{earlier}"
            );
        }
        let step = if self.is_connected { "synchronize with" } else { "connect to" };
        let error = match self.transfer_error.as_ref().filter(|_| self.is_connected).or(self.error.as_ref()) {
            Some(error) => error.clone(),
            None if self.is_connected => "the leader has sent no data yet. Check its findings".to_owned(),
            None => explain(&io::ErrorKind::TimedOut.into()),
        };
        format!("this server is not serving, because it cannot {step} the leader, server {leader} at {addresses}: {error}")
    }
}

impl QuorumLinks {
    pub(super) fn begin_join(&self, leader: ServerId, addresses: &[HostPort]) {
        let mut attempt = self.join_attempt.lock();
        *attempt = Some(match attempt.take().filter(|earlier| earlier.leader == leader) {
            Some(earlier) => JoinAttempt { updated: Instant::now(), is_transferring: false, ..earlier },
            None => JoinAttempt::new(leader, self.election.names.describe(addresses)),
        });
    }

    /// Records how far the current attempt has come.
    pub(super) fn update_join(&self, is_connected: bool, error: Option<&io::Error>) {
        self.join_attempt.lock().iter_mut().for_each(|attempt| attempt.update(is_connected, error));
    }

    /// Records that the leader has begun to send its history.
    pub(super) fn begin_transfer(&self) {
        self.join_attempt.lock().iter_mut().for_each(|attempt| attempt.is_transferring = true);
    }
}

/// Describes a connection error, with its usual cause.
pub(super) fn explain(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => "connection refused. Start that server, or correct its address".to_owned(),
        io::ErrorKind::TimedOut => "timed out. Check that the host is up, and that no firewall blocks the port".to_owned(),
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe => {
            "that server closed the connection. Its log and its findings give the reason".to_owned()
        }
        io::ErrorKind::HostUnreachable | io::ErrorKind::NetworkUnreachable => {
            format!("{error}. Check that the host is up, and that its name resolves to the right address")
        }
        _ => paddock_tls::explain(error),
    }
}

impl Peers {
    /// Describes why there is no working election connection to the member `sid`; `None` if there is one.
    pub(crate) fn election_failure(&self, sid: ServerId) -> Option<String> {
        let peer = self.election.peer(sid)?;
        let state = peer.state.lock();
        if state.link.as_ref().is_some_and(|link| link.since.elapsed() >= STABLE_AFTER) {
            return None;
        }
        let error = state.last_error.as_deref().unwrap_or("no answer");
        Some(format!("cannot connect to the election port of server {sid} at {}: {error}", self.election.names.describe(&state.configured)))
    }

    /// Announces `own` to the members that do not have it yet, and returns the announced settings that differ from it.
    pub(crate) fn exchange_settings(&self, members: &Members, own: &Bytes) -> Vec<(ServerId, Bytes)> {
        let announced = members.servers.keys().filter_map(|&sid| Some((sid, self.election.peer(sid)?.exchange_settings(own)?)));
        announced.filter(|(_, other)| other != own).collect()
    }

    /// Whether another member has an address that is not a loopback address.
    pub(crate) fn has_remote_member(&self, members: &Members) -> bool {
        let own = self.election.settings.server_id;
        let mut others = members.servers.iter().filter(|(sid, _)| **sid != own).flat_map(|(_, member)| &member.addresses);
        others.any(|address| self.election.names.is_remote(&address.host))
    }

    /// Describes why this server cannot join the elected leader; `None` if it knows of no running leader.
    pub(crate) fn join_failure(&self) -> Option<String> {
        let is_linked = self.quorum.leader().is_some();
        let attempt = self.quorum.join_attempt.lock();
        let attempt = attempt.as_ref()?;
        let is_outdated = self.election.is_unreachable(attempt.leader) || (!is_linked && attempt.updated.elapsed() > ATTEMPT_RELEVANT);
        (!is_outdated).then(|| attempt.describe())
    }

    /// Why this server itself broke the last connection of the learner `sid`, if it did.
    pub(crate) fn learner_fault(&self, sid: ServerId) -> Option<String> {
        self.quorum.learner_fault(sid)
    }

    /// The addresses of the server `sid`, if it is connected to the election port. That server need not be a member.
    pub(crate) fn connected_from(&self, sid: ServerId) -> Option<String> {
        let peer = self.election.peer(sid)?;
        let state = peer.state.lock();
        state.link.is_some().then(|| self.election.names.describe(&state.addresses()))
    }

    pub(crate) fn forget_join_failure(&self) {
        *self.quorum.join_attempt.lock() = None;
    }

    /// The configuration in the last vote of the server `sid`.
    pub(crate) fn voted_members(&self, sid: ServerId) -> Option<Members> {
        let peer = self.election.peer(sid)?;
        let state = peer.state.lock();
        state.members.clone()
    }

    /// Describes each connected server whose last vote listed other voters than `own` does.
    pub(crate) fn membership_mismatches(&self, own: &Members) -> Vec<(ServerId, String)> {
        let mut mismatches = Vec::new();
        for peer in self.election.all_peers() {
            let state = peer.state.lock();
            let Some(difference) = state.link.as_ref().and(state.members.as_ref()).and_then(|other| difference(own, other)) else {
                continue;
            };
            let text = format!(
                "the server.N lines of server {} at {} differ from this server's: {difference}. Use the same lines on all servers",
                peer.sid,
                self.election.names.describe(&state.addresses())
            );
            mismatches.push((peer.sid, text));
        }
        mismatches
    }

    /// Reports an election port that listens only on a loopback address although other members are remote.
    pub(crate) fn loopback_problem(&self, members: &Members) -> Option<String> {
        let bound = (*self.election.unreached_loopback.lock())?;
        let own = self.election.settings.server_id;
        let host = &members.servers.get(&own)?.addresses.first()?.host;
        self.has_remote_member(members).then(|| {
            format!(
                "the host name {host} in server.{own} resolves to the loopback address {}, so other hosts cannot reach port {}. Correct \
                 /etc/hosts or set quorumListenOnAllIPs=true, and restart this server",
                bound.ip(),
                bound.port()
            )
        })
    }
}

/// Describes the first difference that changes what a quorum is. Addresses are not compared, because they differ for good reasons, such
/// as NAT or `0.0.0.0` in a server's own line.
fn difference(own: &Members, other: &Members) -> Option<String> {
    let only_in = |first: &Members, second: &Members| {
        let sid = *voters(first).difference(&voters(second)).next()?;
        let there = if second.servers.contains_key(&sid) { "an observer" } else { "missing" };
        Some((format!("server.{sid}={}", first.servers[&sid].addresses.first()?.host), there))
    };
    if let Some((line, here)) = only_in(other, own) {
        return Some(format!("{line} is a voter there, but {here} here"));
    }
    if let Some((line, there)) = only_in(own, other) {
        return Some(format!("{line} is a voter here, but {there} there"));
    }
    let weighs_differently = own.is_hierarchical() && voters(own).iter().any(|sid| own.weights().get(sid) != other.weights().get(sid));
    (own.group_of != other.group_of || weighs_differently).then(|| "the group.N or weight.N lines are different".to_owned())
}

fn voters(members: &Members) -> BTreeSet<ServerId> {
    members.servers.iter().filter(|(_, member)| member.role == Role::Participant).map(|(sid, _)| *sid).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_of_a_failed_transfer_outlasts_the_refusals_that_follow_it() {
        let mut attempt = JoinAttempt::new(ServerId(3), "zk3:2888".to_owned());
        attempt.update(true, None);
        attempt.is_transferring = true;
        attempt.update(true, Some(&io::Error::other("No space left on device")));
        attempt.update(true, None);
        attempt.update(true, Some(&io::ErrorKind::UnexpectedEof.into()));
        assert!(attempt.describe().ends_with("zk3:2888: No space left on device"), "{}", attempt.describe());
        attempt.update(true, None);
        attempt.is_transferring = true;
        assert!(attempt.describe().contains("Do not restart") && attempt.describe().ends_with("failed: No space left on device"));
        attempt.update(false, Some(&io::ErrorKind::ConnectionRefused.into()));
        assert!(attempt.describe().contains("cannot connect to the leader, server 3 at zk3:2888: connection refused"));
    }

    #[test]
    fn only_differences_that_change_the_quorum_are_reported() {
        let members = |more: &[(&str, &str)]| Members::of_lines(&[&[("server.1", "a:1:2")], more].concat());
        let own = members(&[("server.2", "b:1:2")]);
        assert_eq!(difference(&own, &members(&[("server.2", "0.0.0.0:3:4;2181"), ("server.3", "c:1:2:observer")])), None);
        for (more, expected) in [
            (&[("server.2", "b:1:2"), ("server.3", "c:1:2")][..], "server.3=c is a voter there, but missing here"),
            (&[("server.2", "b:1:2:observer")], "server.2=b is a voter here, but an observer there"),
            (&[("server.2", "b:1:2"), ("group.1", "1:2")], "the group.N or weight.N lines are different"),
        ] {
            assert_eq!(difference(&own, &members(more)).as_deref(), Some(expected));
        }
    }
}
