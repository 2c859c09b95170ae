//! Finds the client address of each member, and decides which server has answered at an address.
//!
//! Most server lines have no client address, and only `srvr` is allowed on every server. An address is therefore often a guess, and the
//! session that the server grants there confirms it, because a session ID begins with the low byte of its server's ID.

use std::collections::{BTreeMap, BTreeSet};

use super::roster::ServerReply;
use crate::client::servers::Host;
use crate::commands::locate::bound_host;
use crate::config::{HostPort, Member, Members};
use crate::ids::ServerId;

/// What is known about the members' client addresses.
#[derive(Clone, Debug, Default)]
pub(super) struct AddressBook {
    /// The addresses that the operator has named.
    pub(super) given: Vec<Host>,
    /// The addresses of earlier surveys, which identify a member while it is down.
    pub(super) learned: BTreeMap<ServerId, Host>,
    pub(super) is_tls: bool,
}

impl AddressBook {
    /// The probable client address of a member. Without one in its line, a member that has a host to itself uses the port that was given.
    pub(super) fn guess(&self, lines: &Members, id: ServerId) -> Option<Host> {
        let line = lines.servers.get(&id)?;
        let listed = |address: &Option<HostPort>| {
            let address = address.as_ref()?;
            bound_host(Some(&address.host), address.port).or_else(|| bound_host(Some(host_of(line)), address.port))
        };
        let is_alone = lines.servers.values().filter(|other| host_of(other) == host_of(line)).count() == 1;
        let port = self.given.first().map(|host| host.port).filter(|&port| is_alone && self.given.iter().all(|host| host.port == port));
        let named = self.given.iter().find(|host| is_alone && host.name == host_of(line)).cloned();
        let usual = named.or_else(|| bound_host(Some(host_of(line)), port?));
        if self.is_tls {
            listed(&line.secure_client_address).or(usual).or_else(|| listed(&line.client_address))
        } else {
            listed(&line.client_address).or(usual)
        }
    }

    /// Replaces each given address whose server has also answered at its own address, and drops the reply. A given address may belong to a
    /// load balancer or to several servers, and then names no host to restart.
    pub(super) fn prefer_own_addresses(&mut self, replies: &mut Vec<ServerReply>) {
        for index in 0..self.given.len() {
            let id_byte = replies.iter().find(|reply| reply.address == self.given[index]).and_then(|reply| reply.id_byte);
            let mut others = replies.iter().filter(|reply| id_byte.is_some() && reply.id_byte == id_byte);
            if let Some(own) = others.find(|reply| !self.given.contains(&reply.address)) {
                let alias = std::mem::replace(&mut self.given[index], own.address.clone());
                replies.retain(|reply| reply.address != alias);
            }
        }
    }

    /// Assigns the replies to the servers in `lines`. A server that serves without having a line is identified by its session alone.
    pub(super) fn identify(&self, lines: &Members, replies: &[ServerReply]) -> BTreeMap<ServerId, ServerReply> {
        let mut found = BTreeMap::new();
        let expected = |id: ServerId| self.learned.get(&id).cloned().or_else(|| self.guess(lines, id));
        for reply in replies {
            let Some(byte) = reply.id_byte else { continue };
            let candidates: Vec<ServerId> = lines.servers.keys().copied().filter(|&id| low_byte(id) == byte).collect();
            let id = match candidates[..] {
                [] => Some(ServerId(byte.into())),
                [only] => Some(only),
                _ => candidates.into_iter().find(|&id| expected(id).as_ref() == Some(&reply.address)),
            };
            if let Some(id) = id {
                found.entry(id).or_insert_with(|| reply.clone());
            }
        }
        let missing: BTreeSet<ServerId> = lines.servers.keys().copied().filter(|id| !found.contains_key(id)).collect();
        let anonymous = || replies.iter().filter(|reply| reply.id_byte.is_none());
        let given: Vec<&ServerReply> = anonymous().filter(|reply| self.given.contains(&reply.address)).collect();
        let is_only_choice = self.given.len() == lines.servers.len() && missing.len() == 1 && given.len() == 1;
        for id in missing {
            let address = if is_only_choice { Some(given[0].address.clone()) } else { expected(id) };
            if let Some(reply) = anonymous().find(|reply| Some(&reply.address) == address.as_ref()) {
                found.insert(id, reply.clone());
            }
        }
        found
    }
}

pub(super) fn low_byte(id: ServerId) -> u8 {
    id.0.to_le_bytes()[0]
}

/// The host of a line's first address.
pub(super) fn host_of(line: &Member) -> &str {
    line.addresses.first().map_or("", |address| &address.host)
}

/// Whether `host` stands for all addresses of a machine, as it may in a server's own line.
pub(super) fn is_wildcard(host: &str) -> bool {
    bound_host(Some(host), 0).is_none()
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{book, down, lines, serving};
    use super::*;

    #[test]
    fn a_client_address_comes_from_the_line_or_from_the_given_port() {
        let members = lines("1=a:1:2 2=b:1:2;7 3=c:1:2;other:8;9 4=d:1:2 5=d:3:4 6=0.0.0.0:1:2");
        let guesses = |book: &AddressBook| {
            Vec::from_iter((1..=6).map(|id| book.guess(&members, ServerId(id)).map_or("-".to_owned(), |host| host.to_string()))).join(" ")
        };
        assert_eq!(guesses(&book("x:5")), "a:5 b:7 other:8 - - -");
        assert_eq!(guesses(&AddressBook { is_tls: true, ..book("x:5") }), "a:5 b:5 c:9 - - -");
        assert_eq!(guesses(&book("x:5,y:6")), "- b:7 other:8 - - -");
        assert_eq!(guesses(&book("x:5,a:6")), "a:6 b:7 other:8 - - -");
    }

    fn identified(book: &AddressBook, members: &str, replies: &[ServerReply]) -> String {
        Vec::from_iter(book.identify(&lines(members), replies).iter().map(|(id, reply)| format!("{id}@{}", reply.address))).join(" ")
    }

    #[test]
    fn a_session_overrides_a_guess() {
        let replies = [serving("zk1", 2, "leader"), serving("zk2", 2, "leader"), serving("zk9", 9, "follower")];
        assert_eq!(identified(&book("zk1"), "1=zk1:1:2 2=zk2:1:2", &replies), "2@zk1:2181 9@zk9:2181");
    }

    #[test]
    fn a_given_address_is_kept_only_if_the_members_own_does_not_work() {
        for (own, expected) in [(serving("zk1", 1, "leader"), "1@zk1:2181"), (down("zk1"), "1@balancer:2181")] {
            let mut book = book("balancer");
            let mut replies = vec![serving("balancer", 1, "leader"), own];
            book.prefer_own_addresses(&mut replies);
            assert_eq!(identified(&book, "1=zk1:1:2", &replies), expected);
        }
    }

    #[test]
    fn ids_with_the_same_low_byte_are_told_apart_by_address() {
        let replies = [serving("b", 0, "leader"), serving("a", 0, "follower"), serving("c", 44, "follower")];
        assert_eq!(identified(&book("a"), "0=a:1:2 256=b:1:2 300=c:1:2", &replies), "0@a:2181 256@b:2181 300@c:2181");
    }

    #[test]
    fn a_stopped_member_on_a_shared_host_is_identified_only_without_ambiguity() {
        let members = "1=h:1:2 2=h:3:4 3=h:5:6";
        let mut book = book("h:11,h:12,h:13");
        let one_down = [serving("h:11", 1, "leader"), down("h:12"), serving("h:13", 3, "follower")];
        assert_eq!(identified(&book, members, &one_down), "1@h:11 2@h:12 3@h:13");
        let two_down = [serving("h:11", 1, "leader"), down("h:12"), down("h:13")];
        assert_eq!(identified(&book, members, &two_down), "1@h:11");
        book.learned.insert(ServerId(3), two_down[1].address.clone());
        assert_eq!(identified(&book, members, &two_down), "1@h:11 3@h:12");
    }
}
