//! Finds security settings that work in Paddock, but that ZooKeeper would ignore or fail on after a rollback.

use std::collections::BTreeMap;

use paddock_config::{Examined, IdentitySource};
use paddock_sasl::JAAS_KEY;

use super::finding::{Level, Report};
use super::protections::{is_accepted, tls_value};
use super::release::Release;

const PREFIXES: [&str; 2] = ["ssl.", "ssl.quorum."];
const NO_KEY: &str = "would find no private key: append the key to the PEM key store";
/// The TLS keys that only Paddock has, without their prefix, each with the consequence in ZooKeeper and the remedy.
const PADDOCK_ONLY: [(&str, &str); 3] = [
    ("crl.location", "would admit revoked certificates: publish the list at their distribution point, and set crl=true"),
    ("keyStore.keyLocation", NO_KEY),
    ("client.keyStore.keyLocation", NO_KEY),
];
const IDENTITY: &str = "X509AuthenticationProvider.identity";
/// The switches that require authentication, each with the first release that has it.
const NEWER_SWITCHES: [(&str, Release); 2] =
    [("sessionRequireClientSASLAuth", Release(3, 6, 0)), ("enforce.auth.enabled", Release(3, 7, 0))];
const STORES: [&str; 4] = ["keyStore", "trustStore", "client.keyStore", "server.trustStore"];
/// The file name extensions from which ZooKeeper derives a store's type (`KeyStoreFileType.fromFilename`). Paddock reads the content.
const EXTENSIONS: [&str; 4] = ["jks", "pem", "p12", "bcfks"];

/// Reports each such setting in `examined`, unless it is `accepted`. `properties` are the JVM flags that ZooKeeper `release` would get.
pub(crate) fn judge(
    examined: &Examined,
    properties: &BTreeMap<String, String>,
    release: Option<Release>,
    accepted: &[String],
    report: &mut Report,
) {
    for (key, text) in ignored_keys(examined, properties, release).into_iter().chain(stores_without_type(examined)) {
        if !is_accepted(&key, accepted) {
            report.add(Level::Stop, "security", format!("{text}. To continue without that change, add --accept-key {key}"));
        }
    }
}

/// The keys that ZooKeeper ignores, each with its message.
fn ignored_keys(examined: &Examined, properties: &BTreeMap<String, String>, release: Option<Release>) -> Vec<(String, String)> {
    let mut found = Vec::new();
    let mut add = |key: &str, what: &str| found.push((key.to_owned(), format!("ZooKeeper ignores {key}, and {what}")));
    for prefix in PREFIXES {
        for (name, consequence) in PADDOCK_ONLY {
            let key = format!("{prefix}{name}");
            if tls_value(examined, &key).is_some() {
                add(&key, &format!("{consequence}. Then remove {key}"));
            }
        }
    }
    if examined.config.tls.identity != IdentitySource::Subject && tls_value(examined, IDENTITY).is_some() {
        add(IDENTITY, "would identify clients by their certificate's subject: adapt the x509 ACLs, and remove the key");
    }
    if examined.config.sasl.jaas_file.is_some() && !properties.contains_key(JAAS_KEY) {
        add(JAAS_KEY, "would run without SASL, unless the key is a JVM flag: add it to JVMFLAGS in java.env");
    }
    for (key, first) in NEWER_SWITCHES {
        if release.is_some_and(|release| release < first) && examined.values.get(key).is_some_and(|on| on.eq_ignore_ascii_case("true")) {
            add(key, &format!("would admit unauthenticated clients, in releases before {first}: roll back to a newer release"));
        }
    }
    found
}

/// The `location` keys of the stores whose type ZooKeeper cannot detect, each with its message.
fn stores_without_type(examined: &Examined) -> Vec<(String, String)> {
    let stores = PREFIXES.iter().flat_map(|prefix| STORES.map(|store| format!("{prefix}{store}")));
    let undetected = |store: String| {
        let key = format!("{store}.location");
        let has_extension = tls_value(examined, &key)?.rsplit_once('.').is_some_and(|(_, extension)| EXTENSIONS.contains(&extension));
        let text = format!("ZooKeeper cannot derive the type of {key} from its file name: add {store}.type=PEM, PKCS12 or JKS");
        (!has_extension && tls_value(examined, &format!("{store}.type")).is_none()).then_some((key, text))
    };
    stores.filter_map(undetected).collect()
}

#[cfg(test)]
mod tests {
    use super::super::fixtures;
    use super::*;

    const TLS: &str = "secureClientPort=2\nssl.keyStore.location=/k.p12\nsslQuorum=true\nssl.quorum.keyStore.location=/k.jks\n";

    fn judged(lines: &str, accepted: &str) -> Report {
        let mut report = Report::default();
        judge(&fixtures::examined(lines), &BTreeMap::new(), Some(Release(3, 6, 4)), &[accepted.to_owned()], &mut report);
        report
    }

    #[test]
    fn a_protection_that_zookeeper_ignores_stops_a_rollback_until_it_is_accepted() {
        for (key, value) in [
            ("ssl.crl.location", "/c"),
            ("ssl.quorum.crl.location", "/c"),
            ("ssl.keyStore.keyLocation", "/k"),
            ("ssl.quorum.client.keyStore.keyLocation", "/k"),
            (IDENTITY, "dns"),
            (JAAS_KEY, "/j"),
            ("enforce.auth.enabled", "true"),
        ] {
            let lines = format!("{TLS}{key}={value}");
            assert!(judged(&lines, "").to_string().ends_with(&format!("--accept-key {key}\nnot now: blocking problems: 1\n")), "{key}");
            assert!(judged(&lines, key).is_go(), "{key}");
        }
        assert!(judged(&format!("{TLS}ssl.crl.location=\n{IDENTITY}=subject\nsessionRequireClientSASLAuth=true"), "").is_go());
        assert!(judged("ssl.crl.location=/c\nssl.quorum.trustStore.location=/S.crt", "").is_go(), "no port uses TLS");
    }

    #[test]
    fn a_store_needs_a_type_or_a_known_extension() {
        for file in ["/S.crt", "/ca.PEM", "/a.pem/store"] {
            let lines = format!("{TLS}ssl.server.trustStore.location={file}");
            let report = judged(&lines, "");
            assert!(!report.is_go() && report.to_string().contains("add ssl.server.trustStore.type=PEM"), "{report}");
            assert!(judged(&format!("{lines}\nssl.server.trustStore.type=PEM"), "").is_go());
        }
    }
}
