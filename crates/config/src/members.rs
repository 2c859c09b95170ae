//! Parser of the lines that name the servers of an ensemble: `server.N`, `group.G` and `weight.N`.
//!
//! The syntax is `server.N=host:quorumPort:electionPort[:participant|observer][|host2:q2:e2[:role]…][;CLIENT[;SECURE]|;;SECURE]`, where
//! `CLIENT` and `SECURE` have the form `[host:]port`. IPv6 addresses are written in square brackets (`QuorumPeer.QuorumServer`,
//! `QuorumMaj`, `QuorumHierarchical`).

use std::collections::BTreeMap;
use std::fmt;

use nom::branch::alt;
use nom::bytes::complete::{tag, tag_no_case, take_while1};
use nom::character::complete::{char, digit1, space0};
use nom::combinator::{all_consuming, eof, map_res, opt, peek};
use nom::multi::separated_list1;
use nom::sequence::{delimited, preceded, terminated};
use nom::{IResult, Parser};
use paddock_proto::ids::ServerId;

/// Weight of a voter without a `weight.N` line.
const DEFAULT_WEIGHT: i64 = 1;

/// A host and port as written; the name is not looked up here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPort {
    /// Name or address, without brackets.
    pub host: String,
    /// Port.
    pub port: u16,
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') { write!(f, "[{}]:{}", self.host, self.port) } else { write!(f, "{}:{}", self.host, self.port) }
    }
}

/// Whether a server votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A voting server. This is the default.
    Participant,
    /// A non-voting server.
    Observer,
}

/// One address of a server: the host with the quorum and the election port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberAddress {
    /// Name or address, without brackets.
    pub host: String,
    /// Port on which a leader serves its learners.
    pub quorum_port: u16,
    /// Port of leader election.
    pub election_port: u16,
}

/// One `server.N` line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// At least one address; several only with `multiAddress.enabled=true`.
    pub addresses: Vec<MemberAddress>,
    /// Its role.
    pub role: Role,
    /// The client address after the first `;`, if any. The host is `0.0.0.0` if only a port is given.
    pub client_address: Option<HostPort>,
    /// The TLS client address after the second `;`, which ZooKeeper 3.10 introduced.
    pub secure_client_address: Option<HostPort>,
}

/// All members of a configuration, with groups and weights if it is hierarchical.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// The `server.N` lines.
    pub servers: BTreeMap<ServerId, Member>,
    /// `group.G`: the group of each server that is in one.
    pub group_of: BTreeMap<ServerId, i64>,
    /// The `weight.N` lines; `weights` has the default for the others.
    pub weight_of: BTreeMap<ServerId, i64>,
}

/// What is wrong with a member line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MemberError {
    /// The part of the key after the dot is not a number.
    #[error("the part of the key after the dot must be a whole number")]
    BadId,
    /// The line has a syntax error.
    #[error(
        "does not have the form host:port:port[:participant|observer][|more addresses][;[host:]port][;[host:]securePort], from character \
         {position} on"
    )]
    Grammar {
        /// The first character that does not fit, counted from 1.
        position: usize,
    },
    /// Quorum and election port of one address are the same.
    #[error("quorum and election port of {host} are both {port}; they must differ")]
    SamePorts {
        /// The host.
        host: String,
        /// The port.
        port: u16,
    },
    /// Several addresses without `multiAddress.enabled=true`.
    #[error("has {count} addresses, which needs multiAddress.enabled=true")]
    MultiAddressDisabled {
        /// The number of addresses.
        count: usize,
    },
    /// The addresses of one server carry different roles.
    #[error("the addresses of one server must have the same role")]
    RolesDiffer,
    /// A group that is not a list of server ids.
    #[error("a group must be server ids separated by ':'")]
    BadGroup,
    /// A server in two groups.
    #[error("server {id} is in more than one group")]
    InTwoGroups {
        /// The server.
        id: ServerId,
    },
    /// A voter outside all groups, though there are groups.
    #[error("server {id} is in no group, though there are groups or weights")]
    InNoGroup {
        /// The server.
        id: ServerId,
    },
    /// A weight that is not a number of at least 0.
    #[error("a weight must be a whole number, 0 or more")]
    BadWeight,
}

impl Members {
    /// The members of these lines, for tests.
    #[must_use]
    pub fn of_lines(lines: &[(&str, &str)]) -> Self {
        let mut members = Self::default();
        lines.iter().for_each(|(key, value)| members.add(key, value, true).expect("a member line"));
        members
    }

    /// Whether `key` is a membership key. Like `QuorumPeerConfig.parseDynamicConfig`, this checks only the prefix.
    #[must_use]
    pub fn owns(key: &str) -> bool {
        key.starts_with("server.") || key.starts_with("group") || key.starts_with("weight")
    }

    /// Adds one line. The key must be one that [`Self::owns`] accepts.
    ///
    /// # Errors
    /// The line does not follow the grammar, or contradicts an earlier one.
    pub fn add(&mut self, key: &str, value: &str, multi_address_enabled: bool) -> Result<(), MemberError> {
        let (kind, id) = key.split_once('.').ok_or(MemberError::BadId)?;
        let id: i64 = id.parse().map_err(|_| MemberError::BadId)?;
        match kind {
            "server" => self.add_server(ServerId(id), value, multi_address_enabled),
            kind if kind.starts_with("group") => self.add_group(id, value),
            _ => self.add_weight(ServerId(id), value),
        }
    }

    fn add_server(&mut self, id: ServerId, value: &str, multi_address_enabled: bool) -> Result<(), MemberError> {
        let member = parse_member(value)?;
        if member.addresses.len() > 1 && !multi_address_enabled {
            return Err(MemberError::MultiAddressDisabled { count: member.addresses.len() });
        }
        self.servers.insert(id, member);
        Ok(())
    }

    fn add_group(&mut self, group: i64, value: &str) -> Result<(), MemberError> {
        for id in value.split(':') {
            let id = ServerId(id.parse().map_err(|_| MemberError::BadGroup)?);
            if self.group_of.insert(id, group).is_some() {
                return Err(MemberError::InTwoGroups { id });
            }
        }
        Ok(())
    }

    fn add_weight(&mut self, id: ServerId, value: &str) -> Result<(), MemberError> {
        let weight = value.parse().ok().filter(|weight| *weight >= 0).ok_or(MemberError::BadWeight)?;
        self.weight_of.insert(id, weight);
        Ok(())
    }

    /// Checks that every voter is in a group, if the configuration has groups or weights.
    ///
    /// # Errors
    /// A voter without a group.
    pub fn check_groups(&self) -> Result<(), MemberError> {
        let stray = self.voters().find(|id| self.is_hierarchical() && !self.group_of.contains_key(id));
        stray.map_or(Ok(()), |id| Err(MemberError::InNoGroup { id }))
    }

    /// Whether the configuration uses hierarchical quorums, which have groups and weights.
    #[must_use]
    pub fn is_hierarchical(&self) -> bool {
        !self.group_of.is_empty() || !self.weight_of.is_empty()
    }

    /// The weights of a hierarchical configuration: those that are given, and the default of every other voter.
    #[must_use]
    pub fn weights(&self) -> BTreeMap<ServerId, i64> {
        if !self.is_hierarchical() {
            return BTreeMap::new();
        }
        self.voters().map(|id| (id, DEFAULT_WEIGHT)).chain(self.weight_of.iter().map(|(&id, &weight)| (id, weight))).collect()
    }

    fn voters(&self) -> impl Iterator<Item = ServerId> {
        self.servers.iter().filter(|(_, member)| member.role == Role::Participant).map(|(&id, _)| id)
    }

    /// How many servers have this role.
    #[must_use]
    pub fn count(&self, role: Role) -> usize {
        self.servers.values().filter(|member| member.role == role).count()
    }
}

/// Parses the value of a `server.N` line. Trailing semicolons are ignored, as in Java.
///
/// # Errors
/// When the value has a syntax error, an address uses the same port twice, or the addresses have different roles.
pub fn parse_member(value: &str) -> Result<Member, MemberError> {
    let value = value.trim_end_matches(';');
    let clients = alt((
        preceded(tag(";;"), client).map(|secure| (None, Some(secure))),
        (preceded(char(';'), client).map(Some), opt(preceded(char(';'), client))),
    ));
    let (_, (addresses, clients)) =
        all_consuming((separated_list1(char('|'), address), opt(clients))).parse(value).map_err(|error| grammar_error(value, &error))?;
    let (client_address, secure_client_address) = clients.unwrap_or_default();
    let mut role = None;
    for (address, own_role) in &addresses {
        if address.quorum_port == address.election_port {
            return Err(MemberError::SamePorts { host: address.host.clone(), port: address.quorum_port });
        }
        if own_role.is_some_and(|own| *role.get_or_insert(own) != own) {
            return Err(MemberError::RolesDiffer);
        }
    }
    let addresses = addresses.into_iter().map(|(address, _)| address).collect();
    Ok(Member { addresses, role: role.unwrap_or(Role::Participant), client_address, secure_client_address })
}

fn grammar_error(value: &str, error: &nom::Err<nom::error::Error<&str>>) -> MemberError {
    let rest = match error {
        nom::Err::Error(error) | nom::Err::Failure(error) => error.input.chars().count(),
        nom::Err::Incomplete(_) => 0,
    };
    MemberError::Grammar { position: value.chars().count() - rest + 1 }
}

fn address(input: &str) -> IResult<&str, (MemberAddress, Option<Role>)> {
    let (input, host) = host(input)?;
    let (input, quorum_port) = preceded(char(':'), port).parse(input)?;
    let (input, election_port) = preceded(char(':'), port).parse(input)?;
    let (input, role) = opt(preceded(char(':'), delimited(space0, role, space0))).parse(input)?;
    Ok((input, (MemberAddress { host: host.to_owned(), quorum_port, election_port }, role)))
}

fn client(input: &str) -> IResult<&str, HostPort> {
    alt((
        terminated(port, peek(alt((eof, tag(";"))))).map(|port| HostPort { host: "0.0.0.0".to_owned(), port }),
        (host, char(':'), port).map(|(host, _, port)| HostPort { host: host.to_owned(), port }),
    ))
    .parse(input)
}

fn host(input: &str) -> IResult<&str, &str> {
    alt((
        delimited(char('['), take_while1(|c: char| c != ']'), char(']')),
        take_while1(|c: char| !matches!(c, ':' | '|' | ';' | '[' | ']') && c > ' '),
    ))
    .parse(input)
}

fn port(input: &str) -> IResult<&str, u16> {
    map_res(preceded(opt(char('+')), digit1), str::parse).parse(input)
}

fn role(input: &str) -> IResult<&str, Role> {
    alt((tag_no_case("participant").map(|_| Role::Participant), tag_no_case("observer").map(|_| Role::Observer))).parse(input)
}
