//! Parses the tenant keys `paddock.tenant.NAME.match`, `.rate` and `.maxWatches`. Every mistake is an error, because an ignored limit would
//! go unnoticed until the overload that it was meant to prevent.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;
use smart_default::SmartDefault;

use super::config::Config;
use super::error::Reason;
use super::text::{Visible, as_typed, is_invisible, split_list, trim};
use super::values::{Fault, strict};

const PREFIX: &str = "paddock.tenant.";
const NAME_BYTES_MAX: usize = 64;
/// Limits the number of configured tenants, because each has its own metrics and is evaluated ten times per second.
const TENANTS_MAX: usize = 1_000;

/// The applications that share the server.
#[derive(Clone, Debug, PartialEq, SmartDefault)]
pub struct TenantSettings {
    /// `paddock.fairShares`.
    #[default(true)]
    pub has_fair_shares: bool,
    /// The configured tenants by their names.
    pub named: BTreeMap<String, TenantLimits>,
}

/// One configured tenant.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TenantLimits {
    /// The identities, networks and subtrees that belong to the tenant.
    pub matches: Vec<TenantMatch>,
    /// The rate limit per server, in cost units per second.
    pub rate: Option<u32>,
    /// The watch limit per server.
    pub watches_max: Option<u32>,
}

/// One entry of a `match` line.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TenantMatch {
    /// `sasl:ID`, `x509:ID` or `digest:USER`.
    Login(String),
    /// The first address of a network, and the length of its prefix.
    Network(IpAddr, u8),
    /// A znode and all below it.
    Subtree(String),
}

impl TenantMatch {
    /// Returns the network address of `address` for a prefix length of `bits`, or all of `address` if it is shorter.
    #[must_use]
    pub fn network_of(address: IpAddr, bits: u8) -> IpAddr {
        IpNet::new(address, bits).map_or(address, |network| network.network())
    }

    /// The address is parsed separately, because the parser of `IpNet` accepts leading zeros, which some tools read as octal.
    fn network(text: &str) -> Option<Self> {
        let (address, bits) = text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
        // Reject IPv4-mapped IPv6 addresses, which would never match because the server converts such client addresses to IPv4.
        let address = address.parse::<IpAddr>().ok().filter(|address| *address == address.to_canonical())?;
        let network = match bits {
            Some(bits) => IpNet::new(address, bits.parse().ok()?).ok()?,
            None => address.into(),
        };
        Some(Self::Network(network.network(), network.prefix_len()))
    }
}

impl FromStr for TenantMatch {
    /// What is wrong with the entry.
    type Err = &'static str;

    fn from_str(entry: &str) -> Result<Self, Self::Err> {
        if entry.contains(is_invisible) {
            return Err("has an invisible character");
        }
        if entry.starts_with('/') {
            let problem = "is not a valid znode path: it must not end in / or contain an empty name, . or ..";
            return paddock_proto::path::is_valid(entry).then(|| Self::Subtree(entry.to_owned())).ok_or(problem);
        }
        match entry.split_once(':') {
            Some(("ip", network)) => Self::network(network).ok_or("is not an address or network such as ip:192.0.2.7 or ip:2001:db8::/32"),
            Some(("sasl" | "x509" | "digest", id)) if id.is_empty() || id != trim(id) => Err("needs a name right after the colon"),
            Some(("digest", user)) if user.contains(':') => Err("must name the user alone, as digest:USER"),
            Some(("sasl" | "x509" | "digest", _)) => Ok(Self::Login(entry.to_owned())),
            _ => Err("must be /PATH, ip:NETWORK, sasl:ID, x509:ID or digest:USER; put an entry with commas in double quotes"),
        }
    }
}

impl TenantSettings {
    /// Returns the limits of the tenant that `key`, such as `paddock.tenant.NAME.rate`, refers to.
    pub(super) fn of_key(&mut self, key: &str) -> &mut TenantLimits {
        self.named.entry(split(key).map(|(name, _)| name.to_owned()).unwrap_or_default()).or_default()
    }

    /// Checks the tenant keys against each other. Returns each invalid key with its reason.
    pub(super) fn problems(&self, is_bad: impl Fn(&str) -> bool) -> Vec<(String, Reason)> {
        let mut problems = Vec::new();
        let mut owners = BTreeMap::new();
        for (index, (name, tenant)) in self.named.iter().enumerate() {
            let key = |last| format!("{PREFIX}{name}.{last}");
            let limit = if tenant.rate.is_some() { Some("rate") } else { tenant.watches_max.map(|_| "maxWatches") };
            if let Some(limit) = limit.filter(|_| tenant.matches.is_empty() && !is_bad(&key("match"))) {
                problems.push((key(limit), Reason::Tenant(format!("has no effect without {}", key("match")))));
            }
            let other = tenant.matches.iter().filter_map(|entry| owners.insert(entry, name)).filter(|other| *other != name).last();
            if let Some(other) = other {
                problems.push((key("match"), Reason::Tenant(format!("has an entry that the tenant {other} has too"))));
            }
            if index == TENANTS_MAX {
                problems.push((key("match"), Reason::Tenant(format!("is one tenant too many: the limit is {TENANTS_MAX}"))));
            }
        }
        problems
    }
}

/// Returns warnings for `match` entries that are valid but unlikely to match any request. They do not prevent startup.
pub(super) fn idle_entries(config: &Config) -> Vec<(String, Fault)> {
    let caution = |entry: &TenantMatch| {
        let (TenantMatch::Subtree(text) | TenantMatch::Login(text)) = entry else { return None };
        let reason = match text.split(':').next() {
            _ if text.starts_with('/') && text.contains(['*', '?']) => {
                "cannot use wildcards; remove them, because a path already matches its entire subtree"
            }
            _ if text.contains('*') => "cannot use wildcards; it matches only an identity with exactly this name",
            Some("sasl") if !config.sasl.has_scheme => "matches nobody, since SASL authentication is not enabled",
            Some("x509") if !config.tls.has_x509_scheme() => "matches nobody, since client certificate authentication is not enabled",
            Some("digest") if !config.auth.digest_enabled => "matches nobody, since digest authentication is not enabled",
            _ => return None,
        };
        Some(Fault::Taken(format!("the entry {} {reason}", Visible(&as_typed(text)))))
    };
    let entries = config.tenants.named.iter().flat_map(|(name, tenant)| tenant.matches.iter().map(move |entry| (name, entry)));
    entries.filter_map(|(name, entry)| Some((format!("{PREFIX}{name}.match"), caution(entry)?))).collect()
}

/// The name of the tenant, and the last part of the key.
fn split(key: &str) -> Option<(&str, &str)> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    key.strip_prefix(PREFIX)?.split_once('.').filter(|(name, _)| (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_plain))
}

/// Converts a tenant's key to its generic name in the key table, such as `paddock.tenant.NAME.rate`.
pub(super) fn pattern_of(key: &str) -> Option<String> {
    split(key).map(|(_, last)| format!("{PREFIX}NAME.{last}"))
}

/// Returns an error for an unknown key if it looks like a tenant key.
pub(super) fn misspelt(key: &str) -> Option<Reason> {
    let text = format!("must be {PREFIX}NAME.match, .rate or .maxWatches, with a NAME of up to {NAME_BYTES_MAX} letters, digits, - and _");
    key.to_ascii_lowercase().starts_with(PREFIX.trim_end_matches('.')).then_some(Reason::Tenant(text))
}

/// Parses a limit of at least `min`.
pub(super) fn limit(value: &str, min: i32) -> Result<Option<u32>, Reason> {
    strict(value, min, i32::MAX).map(|number| Some(number.cast_unsigned()))
}

/// The entries of a `match` line.
pub(super) fn matches(value: &str) -> Result<Vec<TenantMatch>, Reason> {
    let refuse = |text: &str| Reason::Tenant(text.to_owned());
    let mut all = Vec::new();
    for entry in split_list(value) {
        let quoted = entry.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        let entry = quoted.unwrap_or(entry);
        let parsed = match entry {
            "" => {
                return Err(refuse("has an empty entry; list identities, networks or subtrees, such as sasl:solr, ip:192.0.2.0/24, /solr"));
            }
            _ if entry.contains('"') => return Err(refuse("has a double quote that does not enclose a whole entry")),
            // Probably a missing comma, or a comment after the value.
            _ if quoted.is_none() && entry.contains(char::is_whitespace) => {
                Err("has a space: put commas between entries, or double quotes around this one")
            }
            _ if entry.split(',').skip(1).any(|part| trim(part).parse::<TenantMatch>().is_ok()) => {
                Err("is several entries: put double quotes around one entry only")
            }
            _ => entry.parse(),
        };
        all.push(parsed.map_err(|problem| Reason::Tenant(format!("{} {problem}", Visible(&as_typed(entry)))))?);
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ConfigError, Loaded};

    fn load(lines: &str) -> Result<Loaded, ConfigError> {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, format!("dataDir=/d\nclientPort=1\n{}\n", lines.replace('~', PREFIX))).expect("writable");
        crate::load(file.path(), &[])
    }

    #[test]
    fn a_tenant_has_entries_and_limits() {
        let loaded =
            load("~a.match=sasl:solr, \"x509:CN=a b,O=c\",ip:192.0.2.9/24 , /solr,ip:::1\n~a.rate=5\n~a.maxWatches=0").expect("valid");
        let network = |text: &str, bits| TenantMatch::Network(text.parse().expect("an address"), bits);
        let logins = ["sasl:solr", "x509:CN=a b,O=c"].map(|login| TenantMatch::Login(login.into()));
        let matches = [&logins[..], &[network("192.0.2.0", 24), TenantMatch::Subtree("/solr".into()), network("::1", 128)]].concat();
        assert_eq!(loaded.config.tenants.named["a"], TenantLimits { matches, rate: Some(5), watches_max: Some(0) });
    }

    #[test]
    fn each_mistake_is_refused_once_with_its_line() {
        for (line, reason) in [
            ("~b.match=", "empty entry"),
            ("~b.match=/b,", "empty entry"),
            ("~b.match=b", "must be /PATH"),
            ("~b.match=/b/\n~b.rate=1", "not a valid znode path"),
            ("~b.match=/b /c", "has a space"),
            ("~b.match=x509:CN=a,O=b", "O=b must be"),
            ("~b.match=\"/b", "double quote"),
            ("~b.match=\"sasl:b, /b\"", "several entries"),
            ("~b.match=ip:host", "not an address"),
            ("~b.match=ip:10.0.0.0/33", "not an address"),
            ("~b.match=sasl:", "needs a name"),
            ("~b.match=digest:bob:hash", "user alone"),
            ("~b.match=/a", "the tenant a has too"),
            ("~b.rate=5", "without paddock.tenant.b.match"),
            ("~a.rate=0", "between 1 and"),
            ("~a.rate=5k", "whole number"),
            ("~a.maxWatches=-1", "between 0 and"),
            ("~a.maxwatches=1", "must be paddock.tenant.NAME"),
            ("~a.b.rate=1", "must be paddock.tenant.NAME"),
            ("~rate=1", "must be paddock.tenant.NAME"),
            ("paddock.tenants.a.rate=1", "must be paddock.tenant.NAME"),
        ] {
            let text = load(&format!("~a.match=/a\n{line}")).expect_err(line).to_string();
            assert!(text.contains(":4: ") && text.contains(reason) && text.lines().count() == 1, "{line}: {text}");
        }
    }

    #[test]
    fn an_entry_that_matches_nothing_gets_a_warning() {
        let warnings = |entries: &str| load(&format!("~a.match={entries}")).expect("valid").notices;
        for (entry, reason) in [
            ("/solr/*", "cannot use wildcards"),
            ("digest:*", "cannot use wildcards"),
            ("sasl:solr", "SASL authentication is not"),
            ("x509:CN=a", "certificate authentication is not"),
        ] {
            let text: String = warnings(&format!("/b, {entry}")).iter().map(ToString::to_string).collect();
            assert!(text.contains(":3: ") && text.contains(entry) && text.contains(reason), "{text}");
        }
        assert_eq!(warnings("/solr, digest:solr, ip:192.0.2.1").len(), load("").expect("valid").notices.len());
    }

    #[test]
    fn a_reload_adds_changes_and_removes_tenants() {
        let (old, new) =
            (load("~a.match=/a\n~b.match=/b\n~b.rate=1").expect("valid"), load("~b.match=/b\n~b.rate=2\n~c.match=/c").expect("valid"));
        let (next, changes) = old.reloaded(&new).expect("valid");
        assert_eq!((next.config.tenants, changes.changed.len(), changes.needs_restart.len()), (new.config.tenants, 3, 0));
    }
}
