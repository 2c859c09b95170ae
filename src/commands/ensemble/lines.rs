//! Computes the server lines after a member has been added or removed.
//!
//! Curator replaces its connection string with the client addresses in the lines, unless there are none. A new line therefore has a client
//! address only if the others have one.

use super::addresses::{AddressBook, host_of, is_wildcard};
use super::say;
use crate::client::servers::Host;
use crate::config::{HostPort, Member, MemberAddress, Members, Role, parse_member};
use crate::findings::client_addresses;
use crate::ids::ServerId;

/// The server that `member add` was asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Newcomer {
    pub(super) id: ServerId,
    /// The line to publish.
    pub(super) line: Member,
    /// Where this command reaches the server.
    pub(super) client: Host,
}

impl Newcomer {
    /// Completes `text`, a host or a server line, from the existing lines. The same text yields the same server before and after it joins.
    pub(super) fn plan(text: &str, members: &Members, book: &AddressBook) -> Result<Self, String> {
        let (id, value) = match text.split_once('=') {
            Some((key, value)) => {
                let id = key.trim().strip_prefix("server.").and_then(|id| id.parse::<i64>().ok()).filter(|id| *id >= 0);
                (Some(ServerId(id.ok_or_else(|| format!("{key:?} is not of the form server.ID"))?)), value)
            }
            None => (None, text),
        };
        let asked = requested_line(value.trim(), members)?;
        let existing = members.servers.iter().find(|(_, line)| shares_a_port(line, &asked));
        let next_id = || members.servers.keys().next_back().map_or(ServerId(1), |last| ServerId(last.0.saturating_add(1)));
        let id = id.or(existing.map(|(&id, _)| id)).unwrap_or_else(next_id);
        if let Some((&other, line)) = existing.filter(|&(&other, line)| other != id || line.addresses != asked.addresses) {
            return Err(format!("{value} uses a port of {}", line_of(other, line)));
        }
        let line = match members.servers.get(&id) {
            Some(line) if line.addresses == asked.addresses => Member { role: asked.role, ..line.clone() },
            Some(line) => return Err(format!("the ID {id} belongs to {}. To move that member, remove it first", line_of(id, line))),
            None => in_form_of(members, &asked)?,
        };
        if members.is_hierarchical() && line.role == Role::Participant && !members.group_of.contains_key(&id) {
            return Err("a new voter needs a group in this ensemble, so give all lines to the shell's `reconfig -members`".to_owned());
        }
        let mut reachable = line.clone();
        reachable.client_address = asked.client_address.or(reachable.client_address);
        reachable.secure_client_address = asked.secure_client_address.or(reachable.secure_client_address);
        let client = book.guess(&with_line(members, id, &reachable), id).or_else(|| book.learned.get(&id).cloned());
        let client =
            client.ok_or_else(|| format!("the new server's client port is unknown. Append it to its line, as in \"{value};2181\""))?;
        Ok(Self { id, line, client })
    }
}

/// Parses a line, or builds one for a host from the ports that all members use.
fn requested_line(value: &str, members: &Members) -> Result<Member, String> {
    let is_host = !value.contains(':') || value.ends_with(']') || value.parse::<std::net::Ipv6Addr>().is_ok();
    let line = if is_host {
        let ports = members.servers.values().flat_map(|line| &line.addresses).map(|address| (address.quorum_port, address.election_port));
        let (quorum, election) =
            unanimous(ports).ok_or_else(|| format!("the members use different ports, so give a line such as {value}:2888:3888"))?;
        let address = HostPort { host: value.trim_matches(['[', ']']).to_owned(), port: quorum };
        parse_member(&format!("{address}:{election}"))
    } else {
        parse_member(value)
    };
    let line = line.map_err(|error| format!("the server line {value:?} {error}"))?;
    let mut clients = line.client_address.iter().chain(&line.secure_client_address).map(|client| client.host.as_str());
    // A comma would split the line in a reconfig request.
    let is_name = |host: &str| !host.starts_with('-') && host.chars().all(|c| c.is_alphanumeric() || "-_.:%".contains(c));
    let is_usable = |address: &MemberAddress| is_name(&address.host) && !is_wildcard(&address.host);
    if !line.addresses.iter().all(is_usable) || !clients.all(is_name) {
        return Err(format!("{value:?} does not name a host that the other members can connect to"));
    }
    Ok(line)
}

/// Gives `asked` the kinds of client address that the existing lines have, and no others.
fn in_form_of(members: &Members, asked: &Member) -> Result<Member, String> {
    let like_the_others = |of: fn(&Member) -> Option<&HostPort>| -> Result<Option<HostPort>, String> {
        let others: Vec<&HostPort> = members.servers.values().filter_map(of).collect();
        if others.is_empty() || of(asked).is_some() {
            return Ok(of(asked).filter(|_| !others.is_empty()).cloned());
        }
        let port = unanimous(others.iter().map(|client| client.port));
        let port =
            port.ok_or("the members use different client ports, so give a line with a client port, such as \"zk4:2888:3888;2181\"")?;
        let host = if others.iter().all(|client| is_wildcard(&client.host)) { others[0].host.as_str() } else { host_of(asked) };
        Ok(Some(HostPort { host: host.to_owned(), port }))
    };
    Ok(Member {
        client_address: like_the_others(|line| line.client_address.as_ref())?,
        secure_client_address: like_the_others(|line| line.secure_client_address.as_ref())?,
        ..asked.clone()
    })
}

fn unanimous<T: PartialEq>(mut values: impl Iterator<Item = T>) -> Option<T> {
    let first = values.next()?;
    values.all(|value| value == first).then_some(first)
}

fn shares_a_port(one: &Member, other: &Member) -> bool {
    let clash = |a: &MemberAddress, b: &MemberAddress| {
        let is_taken = |port| [b.quorum_port, b.election_port].contains(&port);
        a.host.eq_ignore_ascii_case(&b.host) && (is_taken(a.quorum_port) || is_taken(a.election_port))
    };
    one.addresses.iter().any(|a| other.addresses.iter().any(|b| clash(a, b)))
}

pub(super) fn with_line(members: &Members, id: ServerId, line: &Member) -> Members {
    let mut next = members.clone();
    next.servers.insert(id, line.clone());
    next
}

pub(super) fn without(members: &Members, id: ServerId) -> Members {
    let mut next = members.clone();
    next.servers.remove(&id);
    next.group_of.remove(&id);
    next.weight_of.remove(&id);
    next
}

/// The lines as they are written in `zoo.cfg`.
pub(super) fn lines_of(members: &Members) -> Vec<String> {
    members.text(0).lines().filter(|line| Members::owns(line)).map(str::to_owned).collect()
}

pub(super) fn line_of(id: ServerId, line: &Member) -> String {
    lines_of(&with_line(&Members::default(), id, line)).concat()
}

pub(super) fn warn_of_partial_list(members: &Members) {
    if let Some(text) = client_addresses::partial_list(members) {
        say(&format!("paddock: warning: {text}"));
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{book, lines};
    use super::*;

    const BARE: &str = "1=zk1:2888:3888 2=zk2:2888:3888 7=zk3:2888:3888";

    fn planned(text: &str, members: &str) -> String {
        let plan = Newcomer::plan(text, &lines(members), &book("zk1:2181"));
        plan.map_or_else(|why| why, |new| format!("{} at {}", line_of(new.id, &new.line), new.client))
    }

    #[test]
    fn a_new_line_has_the_form_of_the_existing_lines() {
        for (text, members, expected) in [
            ("zk4", BARE, "server.8=zk4:2888:3888:participant at zk4:2181"),
            ("server.4=zk4:1:2:observer;5", BARE, "server.4=zk4:1:2:observer at zk4:5"),
            ("fd00::4", BARE, "server.8=[fd00::4]:2888:3888:participant at [fd00::4]:2181"),
            ("c", "1=a:1:2;3 2=b:1:2;3", "server.3=c:1:2:participant;0.0.0.0:3 at c:3"),
            ("c", "1=a:1:2;a:3;a:4 2=b:1:2;b:3;b:4", "server.3=c:1:2:participant;c:3;c:4 at c:3"),
            ("c:1:2;front:9;8", "1=a:1:2;3 2=b:1:2;4", "server.3=c:1:2:participant;front:9 at front:9"),
        ] {
            assert_eq!(planned(text, members), expected, "{text}");
        }
    }

    #[test]
    fn a_repeated_plan_is_the_same_and_an_observer_is_promoted() {
        for text in ["zk4", "zk4:1:2;5", "server.3=zk4"] {
            let first = Newcomer::plan(text, &lines(BARE), &book("zk1")).expect("valid");
            assert_eq!(Newcomer::plan(text, &with_line(&lines(BARE), first.id, &first.line), &book("zk1")), Ok(first), "{text}");
        }
        assert_eq!(planned("b", "1=a:1:2;3 2=b:1:2:observer;4"), "server.2=b:1:2:participant;0.0.0.0:4 at b:4");
    }

    #[test]
    fn a_line_that_cannot_work_is_explained() {
        for (text, members, part) in [
            ("server.2=zk4", BARE, "the ID 2 belongs to server.2=zk2"),
            ("server.4=zk2", BARE, "uses a port of server.2=zk2"),
            ("zk2:3888:4888", BARE, "uses a port of server.2=zk2"),
            ("4=zk4", BARE, "not of the form server.ID"),
            ("zk4:2181", BARE, "does not have the form"),
            ("", BARE, "does not have the form"),
            ("zk4,zk5", BARE, "does not name a host"),
            ("0.0.0.0", BARE, "does not name a host"),
            ("zk1:1:2", BARE, "client port is unknown"),
            ("c", "1=a:1:2 2=b:3:4", "different ports"),
            ("c", "1=a:1:2;3 2=b:1:2;4", "different client ports"),
            ("c", "1=a:1:2 2=b:1:2 group.1=1:2", "needs a group"),
        ] {
            assert!(planned(text, members).contains(part), "{text}: {}", planned(text, members));
        }
    }

    #[test]
    fn a_removed_member_leaves_its_group() {
        let next = without(&lines("1=a:1:2 2=b:1:2 group.1=1:2 weight.2=5"), ServerId(2));
        assert_eq!(lines_of(&next), ["server.1=a:1:2:participant", "group.1=1", "weight.1=1"]);
    }
}
