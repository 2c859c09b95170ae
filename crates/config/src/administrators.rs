//! Parses `paddock.admin.identities`, and says which AdminServer requests need that key. The value contains password hashes, so no message
//! may quote it.

use std::net::IpAddr;

use super::error::Reason;
use super::http::HttpSettings;
use super::settings::Secret;
use super::tenants::TenantMatch;
use super::text::{as_typed, is_invisible, split_list, trim};

/// The base64 lengths of the hashes that `DigestAuthenticationProvider.digestAlg` can select.
const HASH_LENGTHS: [usize; 5] = [28, 40, 44, 64, 88];

/// One entry of `paddock.admin.identities`.
#[derive(Clone, Debug, PartialEq)]
pub enum Administrator {
    /// `SCHEME:ID`.
    User(Secret),
    /// The first address of a network, and the length of its prefix.
    Network(IpAddr, u8),
}

impl Administrator {
    /// Whether the entry matches the authenticated identity `scheme:id`.
    #[must_use]
    pub fn matches(&self, scheme: &str, id: &str) -> bool {
        match self {
            Self::User(user) => user.0.split_once(':') == Some((scheme, id)),
            Self::Network(first, bits) => scheme == "ip" && id.parse().is_ok_and(|id| TenantMatch::network_of(id, *bits) == *first),
        }
    }

    fn parse(entry: &str) -> Option<Self> {
        let quoted = entry.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        let entry = as_typed(quoted.unwrap_or(entry));
        // A space outside quotes is probably a missing comma, or a comment after the value.
        if entry.contains('"') || entry.contains(is_invisible) || (quoted.is_none() && entry.contains(char::is_whitespace)) {
            return None;
        }
        let is_user = match entry.split_once(':')? {
            ("digest", id) => id.split_once(':').is_some_and(|(_, hash)| is_hash(hash)),
            ("sasl" | "x509", id) => !id.is_empty() && id == trim(id),
            _ => false,
        };
        match entry.parse() {
            Ok(TenantMatch::Network(first, bits)) => Some(Self::Network(first, bits)),
            _ => is_user.then(|| Self::User(Secret(entry.into_owned()))),
        }
    }
}

fn is_hash(text: &str) -> bool {
    HASH_LENGTHS.contains(&text.len()) && text.chars().all(|letter| letter.is_ascii_alphanumeric() || "+/=".contains(letter))
}

/// An empty value removes all administrators.
pub(super) fn parse(value: &str) -> Result<Vec<Administrator>, Reason> {
    let expected = "a comma-separated list of digest:USER:HASH (as in superDigest), sasl:USER, x509:SUBJECT or ip:NETWORK, with double \
                    quotes around an entry that has commas or spaces";
    split_list(value)
        .filter(|entry| !entry.is_empty())
        .map(|entry| Administrator::parse(entry).ok_or(Reason::NotOneOf { expected }))
        .collect()
}

impl HttpSettings {
    /// Whether the key `admin.COMMAND.enabled` is written, which makes the `command` `snapshot` or `restore` follow ZooKeeper's rule.
    #[must_use]
    pub fn follows_zookeeper(&self, command: &str) -> bool {
        self.written.properties.contains_key(&format!("admin.{command}.enabled"))
    }

    /// Names the HTTP requests that will be refused once a znode is protected. `None` if there are none, or the key has an administrator.
    #[must_use]
    pub fn administrator_note(&self) -> Option<String> {
        let requests = [
            ("`snapshot`", self.snapshot_enabled && !self.follows_zookeeper("snapshot")),
            ("`restore`", self.restore_enabled && !self.follows_zookeeper("restore")),
            ("control commands such as `reload`", !self.open_control),
            ("history and the change feed", self.changes_enabled),
        ];
        let refused = Vec::from_iter(requests.into_iter().filter_map(|(name, is_refused)| is_refused.then_some(name)));
        (self.enabled && self.administrators.is_empty() && !refused.is_empty()).then(|| {
            format!(
                "once an ACL protects any znode, the AdminServer refuses these requests from everyone but a super user: {}. If a backup \
                 job or script uses them, add its identity to paddock.admin.identities. Commands with --config are not affected",
                refused.join(", ")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALICE: &str = "alice:lK75jTNcA+U9vtVEw5vB51mj/w4=";

    #[test]
    fn only_the_listed_identities_match() {
        let list = parse(&format!("digest:{ALICE}, \"x509:CN=Ann Lee,O=Example\",sasl:ops, ip:192.0.2.0/24, ip:::1")).expect("valid");
        let listed = [("digest", ALICE), ("x509", "CN=Ann Lee,O=Example"), ("sasl", "ops"), ("ip", "192.0.2.7"), ("ip", "0:0:0:0:0:0:0:1")];
        let others =
            [("digest", "alice:x"), ("x509", "CN=Ann Lee"), ("x509", "ops"), ("sasl", "super"), ("ip", "192.0.3.7"), ("sasl", "192.0.2.7")];
        assert_eq!(listed.map(|(scheme, id)| list.iter().any(|entry| entry.matches(scheme, id))), [true; 5]);
        assert_eq!(others.map(|(scheme, id)| list.iter().any(|entry| entry.matches(scheme, id))), [false; 6]);
        assert_eq!(parse("").expect("valid"), []);
    }

    #[test]
    fn an_entry_that_names_no_single_identity_is_an_error() {
        for value in ["world:anyone", "digest:alice", "digest:alice:password", "x509:", "x509:CN=a,O=b", "sasl:a sasl:b", "ip:zk1", "/a"] {
            assert!(parse(value).is_err(), "{value}");
        }
    }

    #[test]
    fn the_note_names_only_the_requests_that_will_be_refused() {
        let mut http = HttpSettings::default();
        let named = |http: &HttpSettings| {
            ["`snapshot`", "`restore`", "control", "history"].map(|name| http.administrator_note().is_some_and(|note| note.contains(name)))
        };
        assert_eq!(named(&http), [true, true, true, false]);
        http.written.properties.insert("admin.snapshot.enabled".to_owned(), "true".to_owned());
        http.open_control = true;
        http.changes_enabled = true;
        assert_eq!(named(&http), [false, true, false, true]);
        assert_eq!(HttpSettings { enabled: false, ..http.clone() }.administrator_note(), None);
        assert_eq!(HttpSettings { administrators: parse("sasl:ops").expect("valid"), ..http }.administrator_note(), None);
    }
}
