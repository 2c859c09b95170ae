//! Recognizes unknown keys that may enable a protection in a newer ZooKeeper release.
//!
//! Paddock ignores an unknown key, so the protection would be lost. Only the key's name is available, so a harmless key may match too.

use super::keys;
use super::zoo_cfg::Loaded;

const SECURITY_PREFIXES: [&str; 2] = ["admin.", "audit."];
const SECURITY_WORDS: [&str; 8] = ["ssl", "tls", "x509", "sasl", "kerberos", "auth", "acl", "secur"];
/// Kafka's client spells its stores in lower case, which no server reads. These keys stay unknown, so that a typo gets a suggestion.
const KAFKA_STORE_PREFIXES: [&str; 2] = ["ssl.keystore.", "ssl.truststore."];

/// Whether Paddock recognizes this `zoo.cfg` key, even if the key has no effect.
#[must_use]
pub fn is_known_key(key: &str) -> bool {
    keys::is_known(key)
}

/// Whether this key is unknown, and its name suggests a security setting.
#[must_use]
pub fn is_unknown_security_key(key: &str) -> bool {
    is_security_key(key) && !keys::is_known(key) && !KAFKA_STORE_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

/// Whether the name of this key suggests a security setting.
#[must_use]
pub fn is_security_key(key: &str) -> bool {
    // ZooKeeper's keys for the quorum oracle contain "acl".
    let name = key.to_ascii_lowercase().replace("oracle", "");
    let has_prefix = SECURITY_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    has_prefix || SECURITY_WORDS.iter().any(|word| name.contains(word))
}

impl Loaded {
    /// The keys for which [`is_unknown_security_key`] holds, in the file and the JVM flags that were read last.
    #[must_use]
    pub fn unknown_security_keys(&self) -> Vec<&str> {
        // A reload replaces the notices, but keeps the values of all keys that it cannot change.
        let mut found: Vec<&str> = self.notices.iter().map(|notice| &*notice.key).filter(|key| is_unknown_security_key(key)).collect();
        found.sort_unstable();
        found.dedup();
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_security_key_is_recognized_by_its_name() {
        for key in ["ssl.allowedSubjects", "metricsProvider.ssl.x", "admin.allow", "audit.all", "requireAuthToken", "strictACL", "sasl.x"] {
            assert!(is_unknown_security_key(key), "{key}");
        }
        for key in ["cacheSize", "oracle.timeout", "ssl.crl", "skipACL", "kerberos.shutdownTimeoutMs", ""] {
            assert!(!is_unknown_security_key(key), "{key}");
        }
    }

    #[test]
    fn client_properties_are_known() {
        for key in ["client.secure", "clientCnxnSocket", "sasl.client.canonicalize.hostname", "hostProvider.dnsSrvRefreshIntervalSeconds"] {
            assert!(is_known_key(key), "{key}");
        }
    }

    #[test]
    fn keys_from_vendors_manuals_and_of_kafkas_client_are_harmless() {
        for key in ["quorum.auth.learner.loginContext", "quorum.auth.server.loginContext", "ssl.client.enable", "set.acl"] {
            assert!(is_known_key(key), "{key}");
        }
        assert!(!is_unknown_security_key("ssl.truststore.location") && is_unknown_security_key("ssl.trustStore.future"));
    }

    #[test]
    fn a_reload_forgets_a_removed_key() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let load = |line: &str| {
            std::fs::write(&file, format!("dataDir=/d\nclientPort=1\n{line}")).expect("writable");
            crate::load(file.path(), &[]).expect("valid")
        };
        let running = load("ssl.future=false\ncacheSize=1");
        assert_eq!(running.unknown_security_keys(), ["ssl.future"]);
        assert!(running.reloaded(&load("")).expect("valid").0.unknown_security_keys().is_empty());
    }

    #[test]
    fn logging_properties_are_not_security_keys() {
        for key in ["security.logger", "audit.logger", "security.log.file", "audit.log.maxfilesize", "auditlog.threshold"] {
            assert!(is_known_key(key), "{key}");
        }
        for key in ["audit.log.required", "security.loggerToken", "paddock.security.logger"] {
            assert!(is_unknown_security_key(key), "{key}");
        }
    }
}
