//! Validates a `reconfig` request and builds the text of the new configuration. The error codes must match those of ZooKeeper's
//! `PrepRequestProcessor` (docs/protocol/client.md §10.2).

use std::net::IpAddr;

use crate::config::{HostPort, Member, MemberError, Members, MembersTextError, Role, parse_member};
use crate::ids::ServerId;
use crate::proto::error_code::ErrorCode;
use crate::proto::records::client::ReconfigRequest;
use crate::replica::common::Common;
use crate::replica::configuration::configuration;
use crate::zab::CONFIG_BYTES_MAX;

impl Common {
    /// Returns the configuration text to propose. As in ZooKeeper, the ACL of `/zookeeper/config` is checked afterwards.
    pub(super) fn next_configuration(&self, request: &ReconfigRequest<'_>) -> Result<String, ErrorCode> {
        if !self.settings.rules.reconfig_enabled {
            return Err(ErrorCode::RECONFIG_DISABLED);
        }
        let membership = self.zab.membership();
        if membership.committed().text.is_empty() {
            // Only a standalone server has no configuration text.
            return Err(ErrorCode::UNIMPLEMENTED);
        }
        if membership.is_changing() {
            return Err(ErrorCode::RECONFIG_IN_PROGRESS);
        }
        if request.cur_config_id != -1 && request.cur_config_id != membership.committed().version {
            return Err(ErrorCode::BAD_VERSION);
        }
        let (current, _) = Members::parse(&membership.committed().text).map_err(|_| ErrorCode::MARSHALLING_ERROR)?;
        let had_secure_port = has_secure_port(&current);
        let next = match &request.new_members {
            Some(text) => replaced(text, self.settings.rules.voters_min)?,
            None => changed(current, request.joining_servers.as_deref(), request.leaving_servers.as_deref())?,
        };
        if next.count(Role::Participant) < self.settings.rules.voters_min {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        if let Some((id, max)) = id_above(&next, self.settings.rules.server_id_max) {
            tracing::warn!(%id, max, "reconfiguration refused: with this server id, ephemerals would be mistaken for TTL znodes");
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        if !self.settings.rules.multi_address_enabled && has_several_addresses(&next) {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        let names_secure_port = has_secure_port(&next);
        let next = configuration(&next, self.zab.next_zxid().0);
        if next.text.len() > CONFIG_BYTES_MAX {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        if let Some(id) = self.zab.unaware_of_secure_ports(&next, had_secure_port).filter(|_| names_secure_port) {
            tracing::warn!(%id, "reconfiguration refused: this member may not support a secure port in a server line; upgrade it first");
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        if !self.zab.is_quorum_in_sync(&next) {
            return Err(ErrorCode::NEW_CONFIG_NO_QUORUM);
        }
        String::from_utf8(next.text.into()).map_err(|_| ErrorCode::BAD_ARGUMENTS)
    }
}

/// Parses the comma-separated server list of a non-incremental reconfig. As in ZooKeeper, an invalid number or observers without enough
/// voters cause a marshalling error.
fn replaced(text: &str, voters_min: usize) -> Result<Members, ErrorCode> {
    let (members, _) = Members::parse(text.replace(',', "\n").as_bytes()).map_err(|error| match error {
        MembersTextError::Member { error: MemberError::BadId, .. } | MembersTextError::BadVersion { .. } => ErrorCode::MARSHALLING_ERROR,
        _ => ErrorCode::BAD_ARGUMENTS,
    })?;
    let voters = members.count(Role::Participant);
    let observers = members.count(Role::Observer);
    if voters < voters_min && (observers > 0 || voters_min == 1) { Err(ErrorCode::MARSHALLING_ERROR) } else { Ok(members) }
}

/// Limits the number of servers, because the check for duplicate addresses takes quadratic time.
const SERVERS_MAX: usize = 1000;

/// Applies an incremental reconfig: removes the leaving servers, and then adds or updates the joining ones.
fn changed(mut members: Members, joining: Option<&str>, leaving: Option<&str>) -> Result<Members, ErrorCode> {
    if members.is_hierarchical() {
        return Err(ErrorCode::BAD_ARGUMENTS);
    }
    for id in split(leaving, ',') {
        members.servers.remove(&number(id)?);
    }
    for joiner in split(joining, ',') {
        let parts: Vec<&str> = split(Some(joiner), '=').collect();
        let [key, value] = parts[..] else { return Err(ErrorCode::BAD_ARGUMENTS) };
        let sid = number(key.rsplit('.').next().unwrap_or_default())?;
        let member = parse_member(value).map_err(|_| ErrorCode::BAD_ARGUMENTS)?;
        if members.servers.len() >= SERVERS_MAX {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        let others = members.servers.iter().filter(|(other, _)| **other != sid);
        let has_client_port = member.client_address.is_some() || member.secure_client_address.is_some();
        if !has_client_port || others.map(|(_, other)| other).any(|other| clashes(&member, other)) {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        members.servers.insert(sid, member);
    }
    Ok(members)
}

/// Returns the highest server id together with `max`, if that id exceeds `max`.
fn id_above(members: &Members, max: Option<i64>) -> Option<(ServerId, i64)> {
    let id = *members.servers.keys().next_back()?;
    let max = max?;
    (id.0 > max).then_some((id, max))
}

/// Whether any server has several addresses. Without `multiAddress.enabled`, such a configuration would prevent servers from restarting.
fn has_several_addresses(members: &Members) -> bool {
    members.servers.values().any(|member| member.addresses.len() > 1)
}

fn has_secure_port(members: &Members) -> bool {
    members.servers.values().any(|member| member.secure_client_address.is_some())
}

/// The parts between separators, without blanks around them and without empty ones (`StringUtils.split`).
fn split(text: Option<&str>, separator: char) -> impl Iterator<Item = &str> {
    text.into_iter().flat_map(move |text| text.split(separator)).map(str::trim).filter(|part| !part.is_empty())
}

fn number(text: &str) -> Result<ServerId, ErrorCode> {
    text.parse().map(ServerId).map_err(|_| ErrorCode::MARSHALLING_ERROR)
}

/// Whether two servers share an address (`QuorumServer.checkAddressDuplicate`). Loopback and wildcard addresses are ignored.
fn clashes(one: &Member, other: &Member) -> bool {
    let one = places(one);
    let other = places(other);
    one.iter().any(|place| other.contains(place))
}

fn places(member: &Member) -> Vec<HostPort> {
    let ports = |address: &crate::config::MemberAddress| {
        [address.quorum_port, address.election_port].map(|port| HostPort { host: address.host.clone(), port })
    };
    let all = member.addresses.iter().flat_map(ports).chain(member.client_address.clone()).chain(member.secure_client_address.clone());
    all.filter(|place| !is_local_host(&place.host)).collect()
}

fn is_local_host(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback() || address.is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three() -> Members {
        Members::of_lines(&[("server.1", "a:1:2;3"), ("server.2", "b:1:2;3"), ("server.3", "c:1:2;3")])
    }

    fn sids(members: &Members) -> Vec<i64> {
        members.servers.keys().map(|sid| sid.0).collect()
    }

    #[test]
    fn an_incremental_reconfig_removes_and_adds_servers() {
        let next = changed(three(), Some("server.5=e:1:2:observer;3, server.2=b:4:5;3"), Some("3,9,")).expect("well formed");
        assert_eq!(sids(&next), [1, 2, 5]);
        assert_eq!((next.servers[&ServerId(2)].addresses[0].quorum_port, next.count(Role::Observer)), (4, 1));
        assert_eq!(sids(&changed(three(), None, None).expect("nothing is asked")), [1, 2, 3]);
    }

    #[test]
    fn a_reconfig_with_too_many_servers_is_rejected() {
        let crowd: Vec<String> = (10..50_000).map(|sid| format!("{sid}=h{sid}:1:2;3")).collect();
        assert_eq!(changed(three(), Some(&crowd.join(",")), None).err(), Some(ErrorCode::BAD_ARGUMENTS));
        assert!(changed(three(), Some(&crowd[..SERVERS_MAX - 3].join(",")), None).is_ok());
    }

    #[test]
    fn a_server_id_that_conflicts_with_ttl_owners_is_detected() {
        let next = changed(three(), Some("server.255=e:1:2;3"), None).expect("well formed");
        assert_eq!(id_above(&next, Some(254)), Some((ServerId(255), 254)));
        assert_eq!((id_above(&next, Some(255)), id_above(&next, None), id_above(&three(), Some(254))), (None, None, None));
    }

    #[test]
    fn a_server_with_several_addresses_is_detected() {
        assert!(!has_several_addresses(&three()));
        assert!(has_several_addresses(&changed(three(), Some("server.2=b:1:2|d:1:2;3"), None).expect("well formed")));
    }

    /// The expected error codes are those of ZooKeeper's `ReconfigExceptionTest` and `ReconfigTest`.
    #[test]
    fn a_joining_server_needs_a_valid_line_and_unused_addresses() {
        for (joining, leaving, expected) in [
            (Some("server.5"), None, ErrorCode::BAD_ARGUMENTS),
            (Some("server.5=e:1:2;3=x"), None, ErrorCode::BAD_ARGUMENTS),
            (Some("server.5=e:1:2"), None, ErrorCode::BAD_ARGUMENTS),
            (Some("server.5=e:1;3"), None, ErrorCode::BAD_ARGUMENTS),
            (Some("server.5=e:1:2:leader;3"), None, ErrorCode::BAD_ARGUMENTS),
            (Some("server.x=e:1:2;3"), None, ErrorCode::MARSHALLING_ERROR),
            (None, Some("x"), ErrorCode::MARSHALLING_ERROR),
            (Some("server.5=a:7:2;3"), None, ErrorCode::BAD_ARGUMENTS),
            (Some("server.5=e:1:2;a:1"), None, ErrorCode::BAD_ARGUMENTS),
            (Some("server.5=e:1:2;;a:1"), None, ErrorCode::BAD_ARGUMENTS),
        ] {
            assert_eq!(changed(three(), joining, leaving), Err(expected), "{joining:?} {leaving:?}");
        }
        assert!(changed(three(), Some("server.5=a:7:2;3"), Some("1")).is_ok(), "the place is free");
        assert!(changed(three(), Some("server.5=e:1:2;;3"), None).is_ok(), "a secure client port is enough");
        let local = Members::of_lines(&[("server.1", "127.0.0.1:1:2;3"), ("server.2", "127.0.0.1:4:5;6")]);
        assert!(changed(local, Some("server.5=localhost:1:2;0.0.0.0:3"), None).is_ok(), "many servers on one machine");
    }

    #[test]
    fn hierarchical_quorums_reject_an_incremental_reconfig() {
        let lines = [("server.1", "a:1:2;3"), ("server.2", "b:1:2;3"), ("group.1", "1:2")];
        assert_eq!(changed(Members::of_lines(&lines), Some("server.3=c:1:2;3"), None), Err(ErrorCode::BAD_ARGUMENTS));
        let next = replaced("server.1=a:1:2;3,server.2=b:1:2;3\ngroup.1=1:2\nweight.1=3\nversion=5", 2).expect("well formed");
        assert!(next.is_hierarchical() && next.weight_of[&ServerId(1)] == 3);
    }

    #[test]
    fn a_full_member_list_is_rejected_if_malformed_or_if_its_observers_lack_voters() {
        for (text, voters_min, expected) in [
            ("", 2, Ok(vec![])),
            ("server.1=a:1:2;3", 2, Ok(vec![1])),
            ("server.1=a:1:2;3", 1, Ok(vec![1])),
            ("server.1=a:1:2:observer;3", 2, Err(ErrorCode::MARSHALLING_ERROR)),
            ("server.1=a:1:2:observer;3", 1, Err(ErrorCode::MARSHALLING_ERROR)),
            ("server.1=a:1:2;3,server.2=b:1:2:observer;3", 2, Err(ErrorCode::MARSHALLING_ERROR)),
            ("server.1=a:1:2;3,clientPort=1", 1, Err(ErrorCode::BAD_ARGUMENTS)),
            ("server.x=a:1:2;3", 1, Err(ErrorCode::MARSHALLING_ERROR)),
            ("server.1=a:1;3", 1, Err(ErrorCode::BAD_ARGUMENTS)),
        ] {
            assert_eq!(replaced(text, voters_min).map(|members| sids(&members)), expected, "{text:?} {voters_min}");
        }
    }
}
