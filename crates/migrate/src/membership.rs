//! Members of the ensemble, from `/zookeeper/config` or from `conf`: both hold the same lines.

use paddock_config::{Member as Line, Members, Role};
use paddock_proto::ids::ServerId;

/// Maximum number of lines.
const LINES_MAX: usize = 4096;

/// The active configuration of the ensemble.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Membership {
    /// The server lines, groups and weights.
    pub members: Members,
    /// The configuration version, which is 0 unless the ensemble was reconfigured at run time.
    pub version: i64,
}

impl Membership {
    /// Parses the membership lines and ignores all others. Returns `None` if there is no server line.
    #[must_use]
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut membership = Self::default();
        for (key, value) in text.lines().take(LINES_MAX).filter_map(|line| line.split_once('=')) {
            if Members::owns(key) {
                // Skip a line that cannot be parsed. Its server is then reported as not being a member.
                let _ = membership.members.add(key, value.trim(), true);
            } else if key == "version" {
                membership.version = i64::from_str_radix(value.trim(), 16).unwrap_or_default();
            }
        }
        Some(membership).filter(|found| !found.members.servers.is_empty())
    }

    /// Number of voters.
    #[must_use]
    pub(crate) fn voter_count(&self) -> usize {
        self.members.count(Role::Participant)
    }

    /// Number of voters in a quorum, unless groups or weights decide.
    #[must_use]
    pub(crate) fn quorum_size(&self) -> usize {
        self.voter_count() / 2 + 1
    }

    /// Whether groups or weights decide what a quorum is.
    #[must_use]
    pub(crate) fn is_hierarchical(&self) -> bool {
        !self.members.group_of.is_empty()
    }

    /// Whether this server votes. Returns `false` if it is not a member.
    #[must_use]
    pub(crate) fn is_voter(&self, id: ServerId) -> bool {
        self.members.servers.get(&id).is_some_and(|line| line.role == Role::Participant)
    }

    /// The member with this client address in its server line.
    #[must_use]
    pub(crate) fn by_client_address(&self, address: &str) -> Option<ServerId> {
        let is_it = |line: &Line| line.client_address.iter().chain(&line.secure_client_address).any(|client| client.to_string() == address);
        self.members.servers.iter().find(|(_, line)| is_it(line)).map(|(id, _)| *id)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const CONFIG: &str = "server.1=zk1:2888:3888:participant;zk1:2181\nserver.2=zk2:2888:3888:participant;0.0.0.0:2181\n\
                          server.3=zk3:2888:3888:observer\nversion=10000000a";

    #[test]
    fn the_lines_of_both_sources_are_read() {
        let found = Membership::parse(CONFIG).expect("server lines");
        assert_eq!((found.voter_count(), found.quorum_size(), found.version), (2, 2, 0x1_0000_000a));
        assert_eq!(found.by_client_address("zk1:2181"), Some(ServerId(1)));
        assert_eq!(found.by_client_address("zk2:2181"), None);
        assert!(found.is_voter(ServerId(2)) && !found.is_voter(ServerId(3)) && !found.is_voter(ServerId(4)));
        let conf = format!("clientPort=2181\nserverId=1\nmembership: \n{CONFIG}");
        assert_eq!(Membership::parse(&conf), Some(found));
    }

    #[test]
    fn text_without_a_valid_server_line_has_no_membership() {
        assert_eq!(Membership::parse(""), None);
        assert_eq!(Membership::parse("version=1"), None);
        assert_eq!(Membership::parse("server.1=nonsense\nserver.x=a:1:2"), None);
    }

    proptest! {
        #[test]
        fn nothing_panics(text in "(server|group|weight|version)[.]?[0-9]{0,20}=[0-9a-f:;|]{0,40}\n") {
            let _ = Membership::parse(&text);
        }
    }
}
