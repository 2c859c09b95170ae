//! The state of all members at one moment, and what follows from it: which member may stop, and which restarts next.
//!
//! Without dynamic reconfiguration, each server has its own server lines. The leader's lines decide while it leads, and the lines of the
//! other voters decide whether they can elect a successor.

use std::collections::{BTreeMap, BTreeSet};

use super::addresses::{AddressBook, host_of, is_wildcard};
use crate::admin::tolerance::quorum_rule;
use crate::client::servers::Host;
use crate::client::target;
use crate::config::{Member, MemberAddress, Members, Role};
use crate::ids::{ServerId, Zxid};
use crate::migrate::Kind;

/// What the server at one address has answered.
#[derive(Clone, Debug)]
pub(super) struct ServerReply {
    pub(super) address: Host,
    /// The first byte of the session ID, if the server has granted a session.
    pub(super) id_byte: Option<u8>,
    pub(super) mode: Option<String>,
    pub(super) kind: Option<Kind>,
    pub(super) zxid: Option<Zxid>,
    /// The server's `/zookeeper/config`, with its version.
    pub(super) view: Option<(Members, i64)>,
    /// Why the server is not known to be in sync. The text continues a sentence that begins with the server's name.
    pub(super) problem: Option<String>,
    pub(super) is_silent: bool,
    pub(super) is_denied: bool,
}

impl ServerReply {
    pub(super) fn new(address: Host) -> Self {
        Self { address, id_byte: None, mode: None, kind: None, zxid: None, view: None, problem: None, is_silent: false, is_denied: false }
    }

    pub(super) fn is_standalone(&self) -> bool {
        self.mode.as_deref() == Some("standalone")
    }

    pub(super) fn leads(&self) -> bool {
        self.problem.is_none() && (self.mode.as_deref() == Some("leader") || self.is_standalone())
    }

    /// Whether this server is in the leader's epoch. Until that epoch has a txn, a follower still reports the previous one.
    pub(super) fn follows(&self, leader: &Self) -> bool {
        self.zxid.zip(leader.zxid).is_some_and(|(own, leaders)| own.epoch() == leaders.epoch() || leaders.counter() == 0)
    }

    /// The product and its version.
    pub(super) fn version(&self) -> Option<String> {
        match self.kind.as_ref()? {
            Kind::Paddock(version) => Some(format!("Paddock {version}")),
            Kind::Java(release) => Some(format!("ZooKeeper {release}")),
            Kind::Unknown(_) => None,
        }
    }
}

/// What happens if a member stops now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StopVerdict {
    Safe,
    /// All other voters are in sync, but are not a quorum, so waiting does not help.
    Interrupts,
    Unsafe(String),
}

/// The members, and what each has answered.
#[derive(Clone, Debug)]
pub(super) struct Roster {
    pub(super) members: Members,
    pub(super) version: i64,
    /// The lines of all servers that any member lists.
    pub(super) all_lines: Members,
    pub(super) replies: BTreeMap<ServerId, ServerReply>,
    pub(super) leader: Option<ServerId>,
}

impl Roster {
    /// Combines the replies. `fallback` are the lines to use if no server reports any.
    pub(super) fn of(replies: &[ServerReply], book: &AddressBook, fallback: &Members) -> Result<Self, String> {
        let mut reporters: Vec<(&ServerReply, &(Members, i64))> =
            replies.iter().filter_map(|reply| Some((reply, reply.view.as_ref()?))).collect();
        reporters.sort_by_key(|(reply, (_, version))| std::cmp::Reverse((reply.leads(), *version)));
        let (mut members, version) = match reporters.first() {
            Some(&(_, view)) => view.clone(),
            None if fallback.servers.is_empty() || replies.iter().any(ServerReply::is_standalone) => (lines_of_replies(replies)?, 0),
            None => (fallback.clone(), 0),
        };
        let mut all_lines = members.clone();
        for (id, line) in reporters.iter().flat_map(|(_, (view, _))| &view.servers) {
            let known = all_lines.servers.entry(*id).or_insert_with(|| line.clone());
            if is_wildcard(host_of(known)) {
                known.addresses.clone_from(&line.addresses);
            }
        }
        members.servers.iter_mut().for_each(|(id, line)| line.clone_from(&all_lines.servers[id]));
        let mut identified = book.identify(&all_lines, replies);
        let leaders: Vec<&ServerReply> = replies.iter().filter(|reply| reply.leads()).collect();
        if let Some(other) = leaders.iter().find(|other| other.id_byte != leaders[0].id_byte || other.mode != leaders[0].mode) {
            let first = &leaders[0].address;
            return Err(format!(
                "both {first} and {} report that they lead. Name the servers of one ensemble, or try again",
                other.address
            ));
        }
        if let Some(leader) = leaders.first() {
            for reply in identified.values_mut().filter(|reply| reply.problem.is_none() && !reply.follows(leader)) {
                reply.problem = Some("is not in the leader's epoch".to_owned());
            }
        }
        let leader = identified.iter().find(|(_, reply)| reply.leads()).map(|(&id, _)| id);
        Ok(Self { members, version, all_lines, replies: identified, leader })
    }

    /// Whether the lines are the ensemble's own. A standalone server and ZooKeeper 3.4 report none.
    pub(super) fn has_lines(&self) -> bool {
        self.members.servers.values().flat_map(|line| &line.addresses).all(|address| address.quorum_port != 0)
    }

    /// The members, and the servers that follow the leader without being in its lines.
    pub(super) fn ids(&self) -> BTreeSet<ServerId> {
        self.members.servers.keys().copied().chain(self.in_sync()).collect()
    }

    pub(super) fn in_sync(&self) -> BTreeSet<ServerId> {
        self.replies.iter().filter(|(_, reply)| reply.problem.is_none()).map(|(&id, _)| id).collect()
    }

    pub(super) fn is_voter(&self, id: ServerId) -> bool {
        self.members.servers.get(&id).is_some_and(|line| line.role == Role::Participant)
    }

    pub(super) fn role(&self, id: ServerId) -> &str {
        match self.replies.get(&id) {
            None => "unknown",
            Some(reply) if reply.is_silent => "unreachable",
            Some(reply) => reply.mode.as_deref().filter(|_| reply.problem.is_none()).unwrap_or("not-serving"),
        }
    }

    pub(super) fn name(&self, id: ServerId) -> String {
        self.replies.get(&id).map_or_else(|| format!("server {id}"), |reply| format!("server {id} ({})", reply.address))
    }

    /// A sentence that says why this server is not known to be in sync.
    pub(super) fn problem(&self, id: ServerId) -> Option<String> {
        let Some(reply) = self.replies.get(&id) else {
            return Some(format!("no client address is known to belong to server {id} (name every member with --server)"));
        };
        reply.problem.as_ref().map(|problem| format!("{} {problem}", self.name(id)))
    }

    /// The name under which the operator knows a member's host. A loopback address is the same on every host, so the line is better.
    pub(super) fn host(&self, id: ServerId) -> Option<&str> {
        let client = self.replies.get(&id)?.address.name.as_str();
        let listed = self.all_lines.servers.get(&id).map(host_of).filter(|host| target::is_loopback(client) && !is_wildcard(host));
        Some(listed.unwrap_or(client))
    }

    pub(super) fn require_leader(&self) -> Result<ServerId, String> {
        self.leader.ok_or_else(|| {
            let problems = Vec::from_iter(self.ids().into_iter().filter_map(|id| self.problem(id))).join("; ");
            format!("no member serves clients as the leader: {problems}")
        })
    }

    /// The reasons why `serving` is no quorum of `members`, or `None` if it is one. The text is empty if only `stopping` is missing.
    pub(super) fn lack_of_quorum(&self, members: &Members, serving: &BTreeSet<ServerId>, stopping: Option<ServerId>) -> Option<String> {
        let rule = quorum_rule(members);
        let (present, absent): (BTreeSet<ServerId>, BTreeSet<ServerId>) =
            rule.participants().into_iter().filter(|&id| Some(id) != stopping).partition(|id| serving.contains(id));
        (!rule.contains_quorum(&present)).then(|| Vec::from_iter(absent.into_iter().filter_map(|id| self.problem(id))).join("; "))
    }

    pub(super) fn stop_verdict(&self, id: ServerId) -> StopVerdict {
        let leader = match self.require_leader() {
            Ok(leader) => leader,
            Err(why) => return StopVerdict::Unsafe(why),
        };
        let serving = self.in_sync();
        let electors = serving.iter().filter(|&&other| id == leader && other != id && self.is_voter(other));
        let views = electors.filter_map(|other| self.replies[other].view.as_ref()).map(|(view, _)| view);
        let lacks: Vec<String> =
            [&self.members].into_iter().chain(views).filter_map(|view| self.lack_of_quorum(view, &serving, Some(id))).collect();
        match lacks.iter().find(|problems| !problems.is_empty()) {
            Some(problems) => StopVerdict::Unsafe(format!("without {}, the voters in sync are not a quorum: {problems}", self.name(id))),
            None if lacks.is_empty() => StopVerdict::Safe,
            None => StopVerdict::Interrupts,
        }
    }

    /// Sorts servers for a rolling restart. A voter that does not serve precedes the followers, because its return may allow their restart.
    pub(super) fn restart_order(&self, ids: &BTreeSet<ServerId>) -> Vec<ServerId> {
        let mut order = Vec::from_iter(ids.iter().copied());
        order.sort_by_key(|&id| (self.is_voter(id), self.problem(id).is_none(), self.leader == Some(id)));
        order
    }
}

/// Stands in for the lines of servers that report none, on the assumption that the operator has named all members. The ports are 0.
fn lines_of_replies(replies: &[ServerReply]) -> Result<Members, String> {
    let problems = Vec::from_iter(replies.iter().filter_map(|reply| Some(format!("{} {}", reply.address, reply.problem.as_ref()?))));
    if !problems.is_empty() {
        return Err(format!("no server reports the members: {}. Name a member that is serving, or give --config", problems.join("; ")));
    }
    let mut members = Members::default();
    for reply in replies {
        let addresses = vec![MemberAddress { host: reply.address.name.clone(), quorum_port: 0, election_port: 0 }];
        let role = if reply.mode.as_deref() == Some("observer") { Role::Observer } else { Role::Participant };
        let id = ServerId(reply.id_byte.unwrap_or_default().into());
        members.servers.insert(id, Member { addresses, role, client_address: None, secure_client_address: None });
    }
    Ok(members)
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{book, down, lines, lines_for, replies, roster, roster_of, serving};
    use super::*;

    /// One letter for each member: Safe, Interrupts or Unsafe.
    fn verdicts(roster: &Roster) -> String {
        let letter = |id| match roster.stop_verdict(id) {
            StopVerdict::Safe => 'S',
            StopVerdict::Interrupts => 'I',
            StopVerdict::Unsafe(_) => 'U',
        };
        roster.ids().into_iter().map(letter).collect()
    }

    #[test]
    fn a_member_may_stop_if_the_other_voters_in_sync_are_a_quorum() {
        for (roles, expected) in [
            ("FLF", "SSS"),
            ("FLD", "UUS"),
            ("FLDO", "UUSS"),
            ("FLFFD", "SSSSS"),
            ("FLFDD", "UUUSS"),
            ("FLFD", "UUUS"),
            ("L", "I"),
            ("FLO", "IIS"),
            ("FFD", "UUU"),
        ] {
            assert_eq!(verdicts(&roster(roles)), expected, "{roles}");
        }
        let StopVerdict::Unsafe(why) = roster("FLD").stop_verdict(ServerId(1)) else { panic!("server 1 is needed") };
        assert!(why.contains("without server 1 (zk1:2181)") && why.contains("server 3 (zk3:2181) does not answer"), "{why}");
    }

    #[test]
    fn groups_and_weights_decide_the_quorum() {
        let members = lines("1=zk1:1:2 2=zk2:1:2 3=zk3:1:2 group.1=1:2:3 weight.1=3");
        assert_eq!(verdicts(&roster_of(&replies("LFD", &members))), "USS");
        assert_eq!(verdicts(&roster_of(&replies("LFF", &members))), "ISS");
    }

    #[test]
    fn a_member_without_an_address_or_in_another_epoch_does_not_count() {
        let mut all = replies("FLF", &lines_for("FLF"));
        assert_eq!(verdicts(&roster_of(&all[..2])), "UUS");
        all[2].zxid = Some(Zxid(0x1_0000_0099));
        assert_eq!(verdicts(&roster_of(&all)), "UUS");
        all[1].zxid = Some(Zxid(0x2_0000_0000));
        assert_eq!(verdicts(&roster_of(&all)), "SSS");
    }

    #[test]
    fn the_leader_may_stop_only_if_the_followers_have_a_quorum_of_their_new_lines() {
        for (roles, expected) in [("FLFDD", "SUS"), ("FLFFD", "SSSS")] {
            let mut all = replies(roles, &lines_for(roles));
            all[1].view = Some((lines_for("FLF"), 0));
            assert_eq!(verdicts(&roster_of(&all)), expected, "{roles}");
        }
    }

    #[test]
    fn observers_restart_first_and_the_leader_last() {
        let roster = roster("LFODF");
        assert_eq!(roster.restart_order(&roster.ids()), [3, 4, 2, 5, 1].map(ServerId));
    }

    #[test]
    fn two_leaders_are_an_error_but_two_names_of_one_leader_are_not() {
        let mut all = replies("LLF", &lines_for("LLF"));
        assert!(Roster::of(&all, &book("zk1"), &Members::default()).is_err_and(|why| why.contains("both zk1:2181 and zk2:2181")));
        all[1].id_byte = Some(1);
        assert_eq!(verdicts(&roster_of(&all)), "USU");
    }

    #[test]
    fn servers_that_report_no_lines_must_all_answer_unless_a_file_has_the_lines() {
        let mut all = vec![serving("zk1", 1, "leader"), serving("zk2", 2, "follower"), serving("zk3", 3, "follower")];
        assert!(!roster_of(&all).has_lines());
        assert_eq!(verdicts(&roster_of(&all)), "SSS");
        all[2] = down("zk3");
        assert!(Roster::of(&all, &book("zk1"), &Members::default()).is_err_and(|why| why.contains("zk3:2181 does not answer")));
        assert_eq!(verdicts(&Roster::of(&all, &book("zk1"), &lines_for("LFF")).expect("the file has the lines")), "UUS");
        assert_eq!(verdicts(&roster_of(&[serving("zk1", 0, "standalone")])), "I");
    }

    #[test]
    fn a_host_is_never_a_wildcard_or_needlessly_loopback() {
        let own = ServerReply { view: Some((lines("1=0.0.0.0:1:2 2=zk2:1:2"), 0)), ..serving("localhost", 1, "leader") };
        let other = ServerReply { view: Some((lines("1=zk1:1:2 2=0.0.0.0:1:2"), 0)), ..serving("public2", 2, "follower") };
        let roster = roster_of(&[own, other]);
        assert_eq!(roster.members, lines("1=zk1:1:2 2=zk2:1:2"));
        assert_eq!([1, 2].map(|id| roster.host(ServerId(id))), [Some("zk1"), Some("public2")]);
    }
}
