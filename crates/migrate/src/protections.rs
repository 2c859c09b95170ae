//! Finds settings that may protect ZooKeeper, and that Paddock would ignore. `migrate check` and `switch` share these rules.
//!
//! The server cannot refuse such settings, because it must start with every configuration that an earlier release accepted.

use std::collections::BTreeMap;
use std::path::Path;

use paddock_config::{self as config, Examined};

use super::release::Release;
use super::running_jvm::RunningJvm;

/// From ZooKeeper 3.10 on, this property is the default of `ssl.crl` and `ssl.quorum.crl`.
pub(crate) const CHECK_REVOCATION: &str = "com.sun.net.ssl.checkRevocation";
/// The stores for one direction, which releases before 3.10 ignore, each with the consequence.
pub(crate) const IGNORED_BEFORE_310: [(&str, &str); 4] = [
    ("ssl.server.trustStore.location", "would admit the clients that ssl.trustStore trusts"),
    ("ssl.quorum.server.trustStore.location", "would admit the servers that ssl.quorum.trustStore trusts"),
    ("ssl.client.keyStore.location", "would present the certificate in ssl.keyStore"),
    ("ssl.quorum.client.keyStore.location", "would present the certificate in ssl.quorum.keyStore"),
];

/// Describes each protection that may be lost when Paddock replaces ZooKeeper `release`, with the remedy. `examined` is the content of
/// `file`. `properties` are ZooKeeper's JVM flags, to which those of a JVM that runs with `file` are added. `accepted` lists the keys
/// whose different effect the operator accepts.
#[must_use]
pub fn lost_protections(
    file: &Path,
    examined: &Examined,
    mut properties: BTreeMap<String, String>,
    release: Option<Release>,
    accepted: &[String],
) -> Vec<String> {
    properties.extend(RunningJvm::find(file).into_iter().flat_map(|jvm| jvm.properties));
    let of_flags = properties.keys().filter_map(|name| config::key_of_property(name));
    let mut keys: Vec<&str> = examined.values.keys().map(String::as_str).chain(of_flags).collect();
    keys.sort_unstable();
    keys.dedup();
    let mut lost: Vec<String> = keys.iter().filter(|key| !is_accepted(key, accepted)).filter_map(|key| unknown_key(key, release)).collect();
    if let Some(release) = release.filter(|release| !release.is_310_or_newer()) {
        let stores = IGNORED_BEFORE_310.into_iter().filter(|(key, _)| tls_value(examined, key).is_some() && !is_accepted(key, accepted));
        lost.extend(stores.map(|(key, _)| {
            format!(
                "ZooKeeper {release} ignores {key}, but Paddock would use that store, which changes who can connect. Remove the key, \
                 or name it with --accept-key"
            )
        }));
    }
    if release.is_some_and(Release::is_310_or_newer) && checks_revocation(&properties) {
        lost.extend(unset_crl_keys(examined).filter(|key| !keys.contains(key)).map(|key| {
            format!(
                "-D{CHECK_REVOCATION}=true makes ZooKeeper refuse revoked certificates, but Paddock ignores the flag: add {key}=true to \
                 the configuration file, or {key}=false to admit them"
            )
        }));
    }
    lost
}

/// Whether `--accept-key` names this key, or its system property.
pub(crate) fn is_accepted(key: &str, accepted: &[String]) -> bool {
    accepted.iter().any(|name| name.strip_prefix("zookeeper.").unwrap_or(name) == key)
}

/// The value of a TLS key, unless it is empty or no port uses it. The AdminServer uses both prefixes: `ssl.` validates x509 logins.
pub(crate) fn tls_value<'a>(examined: &'a Examined, key: &str) -> Option<&'a str> {
    let config::Config { tls, http, .. } = &examined.config;
    let has_port = if key.starts_with("ssl.quorum.") { tls.serves_peers() } else { tls.serves_clients() || tls.may_serve_clients_later };
    let is_used = has_port || (http.enabled && (http.force_https || http.port_unification));
    examined.values.get(key).map(String::as_str).filter(|value| is_used && !value.is_empty())
}

fn unknown_key(key: &str, release: Option<Release>) -> Option<String> {
    // ZooKeeper does not read these keys either: it adds the prefix `zookeeper.` to the lines of its file.
    if config::is_known_key(key) || ["paddock.", "zookeeper.", "-D"].iter().any(|prefix| key.starts_with(prefix)) {
        return None;
    }
    let why = match release.filter(|release| release.is_newer_than_tested()) {
        _ if config::is_unknown_security_key(key) => "it may be a security setting".to_owned(),
        Some(release) => format!("it may be a security setting of ZooKeeper {release}, which is newer than the tested releases"),
        None => return None,
    };
    let key = config::as_typed(key);
    Some(format!("Paddock would ignore the unknown key {key}, and {why}. Correct or remove the key, or name it with --accept-key"))
}

pub(crate) fn checks_revocation(properties: &BTreeMap<String, String>) -> bool {
    properties.get(CHECK_REVOCATION).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// The `crl` keys that the configuration lacks, of the ports that use TLS.
pub(crate) fn unset_crl_keys(examined: &Examined) -> impl Iterator<Item = &'static str> {
    let tls = &examined.config.tls;
    let keys = [("ssl.crl", tls.serves_clients()), ("ssl.quorum.crl", tls.serves_peers())];
    keys.into_iter().filter(|(key, is_used)| *is_used && !examined.values.contains_key(*key)).map(|(key, _)| key)
}

#[cfg(test)]
mod tests {
    use super::super::fixtures;
    use super::*;

    fn lost(lines: &str, flag: (&str, &str), release: Release, accepted: &str) -> Vec<String> {
        let properties = BTreeMap::from([(flag.0.to_owned(), flag.1.to_owned())]);
        lost_protections(Path::new("/nowhere"), &fixtures::examined(lines), properties, Some(release), &[accepted.to_owned()])
    }

    #[test]
    fn an_unknown_security_key_is_reported_until_it_is_accepted() {
        let old = Release(3, 8, 4);
        for (line, flag) in [("ssl.future=false", ""), ("", "zookeeper.ssl.future"), ("ssl.future=1", "zookeeper.ssl.future")] {
            assert!(matches!(&lost(line, (flag, ""), old, "ssl.other")[..], [text] if text.contains("key ssl.future,")), "{line}");
            assert!(lost(line, (flag, ""), old, "ssl.future").is_empty());
        }
        assert!(lost("zookeeper.ssl.crl=true\npaddock.auth=1", ("zookeeper.sasl.client.future", "1"), old, "").is_empty());
    }

    #[test]
    fn every_unknown_key_of_an_untested_release_is_reported() {
        for (release, count) in [(Release(3, 9, 7), 0), (Release(3, 10, 0), 0), (Release(3, 9, 8), 1), (Release(3, 10, 1), 1)] {
            assert_eq!(lost("future=1", ("zookeeper.client.secure", "true"), release, "").len(), count, "{release}");
        }
    }

    #[test]
    fn the_revocation_flag_of_3_10_needs_a_key_for_each_tls_port() {
        let tls = "secureClientPort=2\nssl.keyStore.location=/k\nsslQuorum=true\nssl.quorum.keyStore.location=/k\n";
        let count = |lines: &str, value, release| lost(lines, (CHECK_REVOCATION, value), release, "").len();
        let new = Release(3, 10, 0);
        assert_eq!(count(tls, "true", new), 2);
        assert_eq!(count(&format!("{tls}ssl.crl=false"), "TRUE", new), 1);
        assert_eq!([count(tls, "false", new), count(tls, "true", Release(3, 9, 7)), count("", "true", new)], [0; 3]);
    }

    #[test]
    fn a_store_that_only_paddock_would_use_is_reported() {
        let tls = "secureClientPort=2\nssl.keyStore.location=/k\nsslQuorum=true\nssl.quorum.keyStore.location=/k\n";
        for (key, _) in IGNORED_BEFORE_310 {
            let count = |tls, release, accepted| lost(&format!("{tls}{key}=/s"), ("", ""), release, accepted).len();
            let old = Release(3, 9, 7);
            assert_eq!([count(tls, old, ""), count(tls, old, key), count(tls, Release(3, 10, 0), ""), count("", old, "")], [1, 0, 0, 0]);
        }
    }
}
