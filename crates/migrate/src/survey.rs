//! Collection of facts about every server, by four-letter words and by a session without credentials.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use paddock_client::servers::Host;
use paddock_client::session::SessionError;
use paddock_client::transport::Transport;
use paddock_client::words::{self, Answer};
use paddock_proto::ids::{ServerId, SessionId, Zxid};

use super::counts::{Counts, Outcome, Sample};
use super::facts::{Status, digests};
use super::member::{Member, WORDS};
use super::membership::Membership;
use super::queries;

/// The total time limit for all operations of one session.
const SESSION_TIMEOUT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(50);
/// How many times to try to observe the leader and a member at the same zxid.
const SAMPLES_MAX: usize = 10;

/// A server's client port, and how to connect to it. The names that a certificate may have differ between servers.
#[derive(Clone, Debug)]
pub struct SurveyedPort {
    /// The address.
    pub host: Host,
    /// Plain TCP or TLS, and the SASL credentials.
    pub transport: Transport,
}

/// Lag of a member behind the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lag {
    /// The member has reached the leader's zxid.
    None,
    /// The member did not reach the leader's zxid in time. Holds the member's zxid, if known.
    Behind(Option<Zxid>),
}

/// Lags of all members.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Pace {
    /// The index of the leader.
    pub leader: usize,
    /// The zxid of the leader when the measurement began.
    pub zxid: Zxid,
    /// The lag of each member, by its index.
    pub lags: Vec<Lag>,
}

/// Facts about the ensemble.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Survey {
    /// The servers, in the order given.
    pub members: Vec<Member>,
    /// The members, by `/zookeeper/config`, or else by `conf`.
    pub membership: Option<Membership>,
    /// Why `/zookeeper/config` could not be read.
    pub config_problem: Option<String>,
    /// Authentication schemes in the ACLs near the root.
    pub acl_schemes: BTreeSet<String>,
    /// The lags behind the leader, if there is one.
    pub pace: Option<Pace>,
    /// The comparison of znode counts. Only `verify` makes it, and only if there is a leader and another member.
    pub counts: Option<Counts>,
}

/// Queries all servers, and waits up to `timeout` for them to reach the leader's zxid.
#[must_use]
pub(crate) fn take(ports: &[SurveyedPort], timeout: Duration) -> Survey {
    let mut survey = Survey { members: ports.iter().map(|port| meet(&port.host, &port.transport)).collect(), ..Survey::default() };
    survey.read_config(ports);
    survey.name_members();
    survey.pace = measure(ports, &survey.members, timeout);
    survey
}

/// Collects the facts about one server.
fn meet(host: &Host, transport: &Transport) -> Member {
    let member = ask_once(host, transport);
    // Opening a session waits for a server that is starting, but a four-letter word does not. Without a second round, a server that was
    // just replaced would pass with an unknown version, and the next step would be to replace it again.
    let may_have_just_started = member.silence.is_some() && member.has_given_session == Some(true);
    if may_have_just_started { ask_once(host, transport) } else { member }
}

/// Sends each four-letter word to one server, and stops at the first one that gets no response.
fn ask_once(host: &Host, transport: &Transport) -> Member {
    let mut member = Member::new(host.to_string());
    for word in WORDS {
        if member.silence.is_none() && member.knows(word) {
            member.ask(host, transport, word);
        }
    }
    if member.status.is_none() && member.silence.is_none() && !member.is_without_role {
        member.ask(host, transport, "stat");
    }
    if member.id.is_none() && !member.is_without_role {
        let opened = queries::open(host, transport, SESSION_TIMEOUT);
        member.has_given_session = Some(opened.is_ok());
        member.denial = opened.as_ref().err().filter(|error| error.is_access_denied()).map(ToString::to_string);
        if let Ok(session) = opened {
            member.id = id_in_session(session.id());
            // Ignore a failed close, because the session expires anyway.
            let _ = session.close();
        }
    }
    member
}

/// Extracts the creating server's id from the top byte of a session id. Returns `None` if that byte is 0.
fn id_in_session(session: SessionId) -> Option<ServerId> {
    Some(ServerId(i64::from(session.0.to_be_bytes()[0]))).filter(|id| id.0 > 0)
}

/// Opens a session, syncs, reads, and closes it: the ensemble has to commit two txns for that.
pub(crate) fn try_out(host: &Host, transport: &Transport, timeout: Duration) -> Result<(), SessionError> {
    let mut session = queries::open(host, transport, timeout.max(SESSION_TIMEOUT))?;
    session.sync("/")?;
    session.children("/", false)?;
    session.close()
}

fn status(port: &SurveyedPort) -> Option<Status> {
    match words::ask_host(&port.host, &port.transport, "srvr") {
        Answer::Text(text) => Status::parse(&text),
        _ => None,
    }
}

/// Reads the leader's zxid, then polls the other members until they reach it or `timeout` expires.
fn measure(ports: &[SurveyedPort], members: &[Member], timeout: Duration) -> Option<Pace> {
    let leader = members.iter().position(Member::leads)?;
    let zxid = status(&ports[leader])?.zxid?;
    let deadline = Instant::now() + timeout;
    let mut lags: Vec<Lag> = members.iter().map(|member| Lag::Behind(member.zxid())).collect();
    lags[leader] = Lag::None;
    loop {
        for (lag, (port, _)) in
            lags.iter_mut().zip(ports.iter().zip(members)).filter(|(lag, (_, member))| **lag != Lag::None && member.serves())
        {
            let reached = status(port).and_then(|status| status.zxid);
            // A leader without a txn in its epoch reports the zxid with counter 0, which its followers never report.
            *lag = if reached.is_some_and(|reached| reached >= zxid || zxid.counter() == 0) { Lag::None } else { Lag::Behind(reached) };
        }
        let is_done = lags.iter().zip(members).all(|(lag, member)| *lag == Lag::None || !member.serves());
        if is_done || Instant::now() >= deadline {
            return Some(Pace { leader, zxid, lags });
        }
        thread::sleep(POLL);
    }
}

impl Survey {
    /// Reads the membership and the ACL schemes from the first server that accepts a session.
    fn read_config(&mut self, ports: &[SurveyedPort]) {
        let serving = ports.iter().zip(&self.members).filter(|(_, member)| member.serves() || member.has_given_session == Some(true));
        for (SurveyedPort { host, transport }, member) in serving {
            match read(host, transport, member) {
                Ok((text, schemes)) => {
                    self.membership = text.as_deref().and_then(Membership::parse);
                    self.acl_schemes = schemes;
                    // A standalone server has an empty configuration.
                    let why = if text.is_some() { "it lists no server" } else { "ZooKeeper 3.4 has none; --config shows them" };
                    self.config_problem = self.membership.is_none().then(|| why.to_owned());
                    break;
                }
                Err(error) => self.config_problem = Some(format!("{host}: {error}")),
            }
        }
        self.membership = self.membership.take().or_else(|| self.members.iter().find_map(|member| member.membership.clone()));
    }

    /// Finds the ids of members that did not give one, by the client addresses in the server lines.
    fn name_members(&mut self) {
        let Some(membership) = &self.membership else { return };
        for member in self.members.iter_mut().filter(|member| member.id.is_none()) {
            member.id = membership.by_client_address(&member.address);
        }
    }

    /// Compares the digests and znode counts of the leader and this member. If the member leads, another member takes its place.
    pub(crate) fn compare(&mut self, ports: &[SurveyedPort], index: usize) {
        let Some(leader) = self.pace.as_ref().map(|pace| pace.leader) else { return };
        let other = || self.members.iter().position(|member| member.serves() && !member.leads());
        let Some(index) = Some(index).filter(|index| *index != leader).or_else(other) else { return };
        for each in [leader, index] {
            if self.members[each].knows("hash")
                && let Answer::Text(text) = words::ask_host(&ports[each].host, &ports[each].transport, "hash")
            {
                self.members[each].digests = digests(&text);
            }
        }
        let samples = sample_counts(&ports[leader], &ports[index]).unwrap_or_default();
        self.counts = Some(Counts { index, outcome: Outcome::of(&samples) });
    }

    /// The leader or the standalone server.
    #[must_use]
    pub(crate) fn leader(&self) -> Option<&Member> {
        self.members.iter().find(|member| member.leads())
    }
}

/// Reads the znode counts until both servers are at one zxid. Returns `None` if too few readings succeed.
fn sample_counts(leader: &SurveyedPort, member: &SurveyedPort) -> Option<Vec<Sample>> {
    let read = |port| status(port).and_then(|status| status.zxid.zip(status.node_count));
    let take = || Some(Sample { leader_before: read(leader)?, member: read(member)?, leader_after: read(leader)? });
    let mut samples = Vec::new();
    for _ in 0..SAMPLES_MAX {
        samples.extend(take());
        if samples.last().is_some_and(Sample::is_at_one_zxid) {
            return Some(samples);
        }
        thread::sleep(POLL);
    }
    (samples.len() == SAMPLES_MAX).then_some(samples)
}

/// Reads the configuration and the ACL schemes. Skips the configuration on ZooKeeper 3.4, where the znode is either missing or an outdated
/// one left by Paddock.
fn read(host: &Host, transport: &Transport, member: &Member) -> Result<(Option<String>, BTreeSet<String>), SessionError> {
    let mut session = queries::open(host, transport, SESSION_TIMEOUT)?;
    let text = if member.is_before_35() { None } else { Some(queries::configuration(&mut session)?) };
    let schemes = queries::acl_schemes(&mut session)?;
    // Ignore a failed close, because the session expires anyway.
    let _ = session.close();
    Ok((text, schemes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_id_identifies_its_server() {
        assert_eq!(id_in_session(SessionId(0x0300_0000_0000_0001)), Some(ServerId(3)));
        assert_eq!(id_in_session(SessionId(-1)), Some(ServerId(255)));
        assert_eq!(id_in_session(SessionId(5)), None);
    }

    #[test]
    fn an_unreachable_server_is_recorded_as_not_responding() {
        let host = Host { name: "127.0.0.1".to_owned(), port: 1 };
        let survey = take(&[SurveyedPort { host: host.clone(), transport: Transport::default() }], Duration::ZERO);
        assert!(survey.members[0].silence.is_some() && survey.pace.is_none() && survey.membership.is_none());
        assert!(try_out(&host, &Transport::default(), Duration::ZERO).is_err());
    }
}
