//! Server lines and replies for the tests of this module's decisions.

use super::addresses::AddressBook;
use super::roster::{Roster, ServerReply};
use crate::client::servers;
use crate::config::Members;
use crate::ids::Zxid;

/// Parses lines that are separated by spaces. A line that begins with a digit is a server line without its `server.`.
pub(super) fn lines(text: &str) -> Members {
    let full = |line: &str| if line.starts_with(|c: char| c.is_ascii_digit()) { format!("server.{line}\n") } else { format!("{line}\n") };
    Members::parse(text.split(' ').map(full).collect::<String>().as_bytes()).expect("server lines").0
}

pub(super) fn book(given: &str) -> AddressBook {
    AddressBook { given: servers::parse(given).expect("a connection string").0, ..AddressBook::default() }
}

pub(super) fn down(address: &str) -> ServerReply {
    ServerReply { problem: Some("does not answer".to_owned()), is_silent: true, ..ServerReply::new(book(address).given.remove(0)) }
}

pub(super) fn serving(address: &str, id_byte: u8, mode: &str) -> ServerReply {
    let address = book(address).given.remove(0);
    ServerReply { id_byte: Some(id_byte), mode: Some(mode.to_owned()), zxid: Some(Zxid(0x2_0000_0010)), ..ServerReply::new(address) }
}

/// The replies of `zk1`, `zk2` and so on, one for each letter: Leader, Follower, Observer or Down.
pub(super) fn replies(roles: &str, members: &Members) -> Vec<ServerReply> {
    let reply = |(id, role): (u8, char)| {
        let mode = match role {
            'L' => "leader",
            'F' => "follower",
            'O' => "observer",
            _ => return down(&format!("zk{id}")),
        };
        ServerReply { view: Some((members.clone(), 7)), ..serving(&format!("zk{id}"), id, mode) }
    };
    (1..).zip(roles.chars()).map(reply).collect()
}

/// The lines of the servers that [`replies`] describes.
pub(super) fn lines_for(roles: &str) -> Members {
    let line = |(id, role): (u8, char)| format!("{id}=zk{id}:2888:3888{}", if role == 'O' { ":observer" } else { "" });
    lines(&Vec::from_iter((1..).zip(roles.chars()).map(line)).join(" "))
}

pub(super) fn roster_of(replies: &[ServerReply]) -> Roster {
    Roster::of(replies, &book("zk1"), &Members::default()).expect("one ensemble")
}

pub(super) fn roster(roles: &str) -> Roster {
    roster_of(&replies(roles, &lines_for(roles)))
}
