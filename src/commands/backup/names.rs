//! The names under which a backup knows its source: the members of an ensemble, or a server's host and data directory.
//!
//! Names are compared as they are written. A restore often runs where the source's DNS is gone, so no name is ever looked up.

use std::fmt;
use std::net::IpAddr;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::client::servers::Host;
use crate::client::target::is_loopback;
use crate::config::Members;
use crate::console::guarded;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SourceNames {
    /// The quorum addresses of all members. Empty for a standalone server, and if the members are unknown.
    pub(crate) members: Vec<String>,
    /// The host of the server that was read.
    pub(crate) host: String,
    /// That server's `dataDir`, if it is known.
    pub(crate) directory: Option<String>,
}

pub(super) fn this_host() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Reads the members from the text of `/zookeeper/config`. Skips a line that cannot be parsed, such as one from a later release.
pub(super) fn members_in(text: &str) -> Members {
    let mut members = Members::default();
    for (key, value) in text.lines().filter_map(|line| line.split_once('=')).filter(|(key, _)| Members::owns(key)) {
        let _ = members.add(key, value.trim(), true);
    }
    members
}

/// Whether a quorum address means another server on each host.
fn is_local(address: &str) -> bool {
    address.rsplit_once(':').is_some_and(|(host, _)| is_loopback(host.trim_matches(['[', ']'])))
}

impl SourceNames {
    pub(super) fn new(members: &Members, host: String, directory: Option<String>) -> Self {
        let addresses = members.servers.values().flat_map(|member| &member.addresses);
        // A member of any ensemble may call itself 0.0.0.0.
        let named = addresses.filter(|address| !address.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified()));
        let members = named.map(|address| Host { name: address.host.to_ascii_lowercase(), port: address.quorum_port }.to_string());
        Self { members: members.collect(), host, directory }
    }

    /// The names of a server whose files are on this host.
    pub(super) fn local(members: &Members, data_dir: &Path) -> Self {
        let directory = guarded::canonicalize(data_dir).or_else(|_| std::path::absolute(data_dir)).unwrap_or_else(|_| data_dir.to_owned());
        Self::new(members, this_host(), Some(directory.to_string_lossy().into_owned()))
    }

    /// Whether both name the same server. Known members take precedence, because containers of different ensembles can have the same host
    /// name and directory.
    pub(super) fn have_common_member(&self, other: &Self) -> bool {
        let is_same_host = self.host.eq_ignore_ascii_case(&other.host);
        if self.members.is_empty() || other.members.is_empty() {
            return is_same_host && self.directory == other.directory;
        }
        self.members.iter().any(|member| other.members.contains(member) && (is_same_host || !is_local(member)))
    }

    /// Whether only the host name differs, as between two runs of a container.
    pub(super) fn match_except_for_host(&self, other: &Self) -> bool {
        self.members == other.members && self.directory == other.directory
    }
}

impl fmt::Display for SourceNames {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { members, host, directory } = self;
        match directory {
            _ if members.iter().any(|member| is_local(member)) => write!(f, "the ensemble {} on {host}", members.join(",")),
            _ if !members.is_empty() => write!(f, "the ensemble {}", members.join(",")),
            Some(directory) => write!(f, "the server in {directory} on {host}"),
            None => write!(f, "the server at {host}"),
        }
    }
}
