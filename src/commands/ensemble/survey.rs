//! Asks all members for their state, through `srvr` and a short session, which every server allows.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use super::addresses::AddressBook;
use super::roster::{Roster, ServerReply};
use super::{EnsembleError, say};
use crate::client::servers::Host;
use crate::client::session::{Options, Session, SessionError};
use crate::client::words::{self, Answer};
use crate::commands::locate::ServerArguments;
use crate::config::{self, Members};
use crate::ids::{ServerId, Zxid};
use crate::migrate::{Kind, MemberTest, SurveyedPort};

pub(super) const CONFIG_PATH: &str = "/zookeeper/config";
/// The time limit for a server to grant a session, and for each request.
const SESSION_LIMIT: Duration = Duration::from_secs(10);
/// Each round asks the members that the previous round has revealed.
const ROUNDS_MAX: usize = 3;
/// Bounds the threads and connections that a server's answer can cause.
const SERVERS_MAX: usize = 256;

/// Surveys one ensemble repeatedly, and remembers its addresses and lines for the time when a member is down.
pub(super) struct Surveyor<'a> {
    arguments: &'a ServerArguments,
    pub(super) book: AddressBook,
    lines: Members,
    /// By client address. Building options may read files and log in to Kerberos.
    options: BTreeMap<String, Options>,
}

impl<'a> Surveyor<'a> {
    /// Finds the servers, and takes the first survey.
    pub(super) fn start(arguments: &'a ServerArguments) -> Result<(Self, Roster), EnsembleError> {
        let given = arguments.client_ports()?;
        let examined = arguments.zoo_cfg().and_then(|file| config::examine_without_hanging(file, &config::environment()).ok());
        let options = arguments.session_options(&given)?;
        let book = AddressBook { given, is_tls: options.transport.is_tls(), ..AddressBook::default() };
        let lines = examined.map(|examined| examined.members).unwrap_or_default();
        let mut surveyor = Self { arguments, book, lines, options: BTreeMap::new() };
        let roster = surveyor.survey()?;
        if !roster.has_lines() && !roster.replies.values().any(ServerReply::is_standalone) {
            say("paddock: warning: ZooKeeper 3.4 does not report its members, so the given addresses must cover all of them");
        }
        Ok((surveyor, roster))
    }

    pub(super) fn survey(&mut self) -> Result<Roster, String> {
        let mut replies = Vec::new();
        let mut hosts: Vec<Host> = self.book.given.iter().chain(self.book.learned.values()).cloned().collect();
        let mut round = 0;
        let mut is_discovering = false;
        loop {
            self.ask_all(&hosts, &mut replies)?;
            if is_discovering {
                self.book.prefer_own_addresses(&mut replies);
            }
            let roster = Roster::of(&replies, &self.book, &self.lines)?;
            // An operator who names every member has chosen their addresses.
            is_discovering = self.book.learned.is_empty() && self.book.given.len() < roster.members.servers.len();
            let unknown = roster.all_lines.servers.keys().filter(|id| is_discovering || !roster.replies.contains_key(id));
            hosts = unknown.filter_map(|&id| self.book.guess(&roster.all_lines, id)).collect();
            round += 1;
            if hosts.is_empty() || round == ROUNDS_MAX {
                self.book.learned.extend(roster.replies.iter().map(|(&id, reply)| (id, reply.address.clone())));
                self.lines.clone_from(&roster.members);
                return Ok(roster);
            }
        }
    }

    /// Asks the hosts that have no reply yet, all at once, so that a dead host delays no other.
    fn ask_all(&mut self, hosts: &[Host], replies: &mut Vec<ServerReply>) -> Result<(), String> {
        let mut questions: Vec<(&Host, Options)> = Vec::new();
        for host in hosts {
            if !replies.iter().any(|reply| reply.address == *host) && !questions.iter().any(|(asked, _)| *asked == host) {
                if replies.len() + questions.len() == SERVERS_MAX {
                    return Err(format!("the ensemble has more than {SERVERS_MAX} client addresses, which this command does not support"));
                }
                questions.push((host, self.options(host)?));
            }
        }
        thread::scope(|scope| {
            let asking: Vec<_> = questions.into_iter().map(|(host, options)| scope.spawn(move || ask(host, options))).collect();
            replies.extend(asking.into_iter().filter_map(|thread| thread.join().ok()));
        });
        match replies.iter().find(|reply| reply.is_denied) {
            Some(ServerReply { address, problem, .. }) => Err(format!(
                "{address} {}. Give a client's credentials with --auth, the --sasl options, or --tls-ca and --tls-cert",
                problem.as_deref().unwrap_or_default()
            )),
            None => Ok(()),
        }
    }

    /// Asks one server, which need not be a member.
    pub(super) fn ask(&mut self, host: &Host) -> Result<ServerReply, String> {
        Ok(ask(host, self.options(host)?))
    }

    pub(super) fn open(&mut self, host: &Host) -> Result<Session, String> {
        Session::open(std::slice::from_ref(host), self.options(host)?).map_err(|error| error.to_string())
    }

    /// Runs the test of `migrate verify` on the server at `host`, which compares it with the leader, or with a follower if it leads.
    pub(super) fn test(&mut self, test: &mut MemberTest, id: ServerId, host: &Host, roster: &Roster) -> Result<(), String> {
        let leader = roster.require_leader()?;
        let peer = if leader == id { roster.in_sync().into_iter().find(|&other| other != id) } else { Some(leader) };
        let mut ports = Vec::new();
        for host in [host].into_iter().chain(peer.map(|peer| &roster.replies[&peer].address)) {
            ports.push(SurveyedPort { host: host.clone(), transport: self.options(host)?.transport });
        }
        test.run(&ports)
    }

    fn options(&mut self, host: &Host) -> Result<Options, String> {
        let key = host.to_string();
        if let Some(options) = self.options.get(&key) {
            return Ok(options.clone());
        }
        let given = self.arguments.session_options(std::slice::from_ref(host)).map_err(|error| error.to_string())?;
        let options = Options { connect_timeout: SESSION_LIMIT, request_timeout: SESSION_LIMIT, ..given };
        self.options.insert(key, options.clone());
        Ok(options)
    }
}

pub(super) fn ask(host: &Host, options: Options) -> ServerReply {
    let mut reply = ServerReply::new(host.clone());
    let transport = options.transport.clone();
    read_status(&mut reply, &words::ask_host(host, &transport, "srvr"));
    if reply.problem.is_some() {
        return reply;
    }
    let options = Options { deadline: Some(Instant::now() + 2 * SESSION_LIMIT), ..options };
    match try_session(&mut reply, options) {
        // The session may have waited for an election, so the first role may be outdated.
        Ok(()) => read_status(&mut reply, &words::ask_host(host, &transport, "srvr")),
        Err(error) => {
            reply.is_denied = error.is_access_denied();
            reply.problem = Some(format!("does not serve this client: {error}"));
        }
    }
    reply
}

fn read_status(reply: &mut ServerReply, answer: &Answer) {
    let text = match answer {
        Answer::Text(text) => text.as_str(),
        Answer::NotServing | Answer::NotAllowed => "",
        Answer::None(why) => {
            reply.is_silent = true;
            reply.problem = Some(format!("does not answer: {why}"));
            return;
        }
    };
    let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key)).map(str::trim);
    reply.mode = value("Mode:").map(str::to_owned);
    reply.kind = value("Zookeeper version:").map(Kind::parse);
    reply.zxid = value("Zxid: 0x").and_then(|digits| i64::from_str_radix(digits, 16).ok()).map(Zxid);
    if !matches!(reply.mode.as_deref(), Some("leader" | "follower" | "observer" | "standalone")) {
        reply.problem = Some("is running, but does not serve clients".to_owned());
    }
}

/// A completed `sync` proves that the server has applied everything that its leader had committed.
fn try_session(reply: &mut ServerReply, options: Options) -> Result<(), SessionError> {
    let mut session = Session::open(std::slice::from_ref(&reply.address), options)?;
    reply.id_byte = Some(session.id().0.to_be_bytes()[0]);
    session.sync("/")?;
    // On ZooKeeper 3.4 the znode is missing or outdated, and a standalone server may have it from an earlier ensemble.
    let is_old = matches!(reply.kind, Some(Kind::Java(release)) if release.lacks_containers());
    if !is_old && !reply.is_standalone() {
        let (data, _) = session.get(CONFIG_PATH, false)?;
        reply.view = Members::parse(&data.unwrap_or_default()).ok().filter(|(members, _)| !members.servers.is_empty());
    }
    session.close()
}
