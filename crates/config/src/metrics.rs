//! Settings of the Prometheus page: the `metricsProvider.*` keys.

use smart_default::SmartDefault;

use super::error::Reason;
use super::tls::{ClientAuth, SslSettings};
use super::values::{Fault, Remarked, strict};

const PROMETHEUS: &str = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
const WITHOUT_PORT: [&str; 2] =
    ["org.apache.zookeeper.metrics.impl.DefaultMetricsProvider", "org.apache.zookeeper.metrics.impl.NullMetricsProvider"];
const DEFAULT_PORT: u16 = 7000;
/// The value with which ZooKeeper 3.10 turns a port off.
const NO_PORT: &str = "-1";
/// Limits the prefix, which is repeated on nearly every line of the metrics page.
const PREFIX_BYTES_MAX: usize = 64;

/// The Prometheus page and its port.
#[derive(Clone, Debug, PartialEq, Eq, SmartDefault)]
pub struct MetricsSettings {
    /// Whether `metricsProvider.className` names the Prometheus provider.
    pub has_port: bool,
    /// `metricsProvider.httpHost`; `None`: all addresses.
    pub address: Option<String>,
    /// `metricsProvider.httpPort`, default 7000.
    #[default(DEFAULT_PORT)]
    pub port: u16,
    /// Whether `port` is served: with `https_port`, only if `metricsProvider.httpPort` is set.
    #[default(true)]
    pub serves_plain: bool,
    /// `metricsProvider.httpsPort`. If it equals `port`, that port serves both.
    pub https_port: Option<u16>,
    /// The `metricsProvider.ssl.*` keys. `client_auth` is derived from the next two fields.
    #[default(SslSettings::new("metricsProvider.ssl."))]
    pub ssl: SslSettings,
    /// `metricsProvider.ssl.need.client.auth`.
    #[default(true)]
    pub(crate) needs_certificate: bool,
    /// `metricsProvider.ssl.want.client.auth`.
    #[default(true)]
    pub(crate) wants_certificate: bool,
    /// `metricsProvider.prefix`: goes before ZooKeeper's names. Empty, or ends in `_`.
    pub prefix: String,
    /// `paddock.metrics.totalSuffix`, default false: the names of counters end in `_total`.
    pub counters_end_in_total: bool,
}

impl MetricsSettings {
    /// Decides which ports to serve, and checks the HTTPS keys for consistency. `http_port` is the text of `metricsProvider.httpPort`.
    pub(super) fn complete(&mut self, http_port: Option<&str>) -> Vec<(&'static str, Fault)> {
        const HTTPS_PORT: &str = "metricsProvider.httpsPort";
        if self.https_port.is_none() {
            let unserved = (http_port == Some(NO_PORT)).then_some(Fault::Keep(Reason::OutOfRange { min: 0, max: 65535 }));
            return unserved.map(|fault| ("metricsProvider.httpPort", fault)).into_iter().collect();
        }
        if !self.has_port {
            self.https_port = None;
            return vec![(HTTPS_PORT, Fault::Taken(format!("has no effect without metricsProvider.className={PROMETHEUS}")))];
        }
        self.serves_plain = http_port.is_some_and(|text| text != NO_PORT && port(text).is_ok());
        let has_trust_store = self.ssl.trust_store.location.is_some();
        self.ssl.client_auth = match (self.needs_certificate, self.wants_certificate && has_trust_store) {
            (true, _) => ClientAuth::Need,
            (false, true) => ClientAuth::Want,
            (false, false) => ClientAuth::None,
        };
        let missing = if self.ssl.key_store.location.is_none() {
            Some("metricsProvider.ssl.keyStore.location")
        } else {
            let key = "metricsProvider.ssl.trustStore.location (or metricsProvider.ssl.need.client.auth=false)";
            (self.needs_certificate && !has_trust_store).then_some(key)
        };
        missing.map(|key| (HTTPS_PORT, Reason::Without { key }.into())).into_iter().collect()
    }
}

pub(super) fn is_prometheus(class: &str) -> Remarked<bool> {
    let is_known = class == PROMETHEUS || WITHOUT_PORT.contains(&class);
    let remark = (!is_known).then(|| format!("Java classes cannot be loaded; only {PROMETHEUS} opens a port for metrics"));
    Remarked { value: class == PROMETHEUS, remark }
}

/// An invalid port causes only a warning, because ZooKeeper does not read this key with other metrics providers.
pub(super) fn port(value: &str) -> Result<u16, Fault> {
    if value == NO_PORT {
        return Ok(DEFAULT_PORT);
    }
    strict(value, 0, 65535).map(|port| port as u16).map_err(Fault::Keep)
}

/// An invalid port prevents startup, because the metrics would otherwise be served without TLS.
pub(super) fn https_port(value: &str) -> Result<Option<u16>, Reason> {
    if value.is_empty() { Ok(None) } else { strict(value, -1, 65535).map(|port| u16::try_from(port).ok()) }
}

pub(super) fn prefix(value: &str) -> Result<String, Fault> {
    let prefix = if value.is_empty() || value.ends_with('_') { value.to_owned() } else { format!("{value}_") };
    let is_name = value.bytes().enumerate().all(|(at, byte)| byte.is_ascii_alphabetic() || at > 0 && matches!(byte, b'0'..=b'9' | b'_'));
    // The prefix `paddock_` would cause collisions: `watch_bytes` and `paddock_watch_bytes` are different metrics.
    if is_name && value.len() <= PREFIX_BYTES_MAX && !prefix.starts_with("paddock_") {
        return Ok(prefix);
    }
    Err(Fault::Keep(Reason::NotOneOf {
        expected: "a name of up to 64 letters, digits and _ that begins with a letter, and not with paddock",
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HTTPS: &str = "httpsPort=7443 ssl.keyStore.location=/k";

    /// Loads a configuration with the Prometheus provider and `keys`. Returns the metrics settings or the error message.
    fn loaded(keys: &str) -> Result<MetricsSettings, String> {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let lines: String = keys.split_whitespace().map(|key| format!("metricsProvider.{key}\n")).collect();
        std::fs::write(&file, format!("dataDir=/d\nclientPort=1\nmetricsProvider.className={PROMETHEUS}\n{lines}")).expect("writable");
        crate::load(file.path(), &[]).map(|loaded| loaded.config.metrics).map_err(|error| error.to_string())
    }

    #[test]
    fn with_https_plain_http_is_served_only_if_configured() {
        let ports = |keys: &str| {
            let metrics = loaded(&format!("ssl.trustStore.location=/t {keys}")).expect(keys);
            (metrics.serves_plain.then_some(metrics.port), metrics.https_port)
        };
        for keys in ["", "httpsPort=-1", "httpsPort=", "httpPort=-1", "httpPort=x"] {
            assert_eq!(ports(keys), (Some(7000), None), "{keys}");
        }
        for (keys, plain) in [("", None), ("httpPort=-1", None), ("httpPort=x", None), ("httpPort=7000", Some(7000))] {
            assert_eq!(ports(&format!("{HTTPS} {keys}")), (plain, Some(7443)), "{keys}");
        }
        assert_eq!(ports(&format!("{HTTPS} className={}", WITHOUT_PORT[0])).1, None);
    }

    #[test]
    fn scrapers_need_a_certificate_by_default() {
        for (keys, expected) in [
            ("ssl.trustStore.location=/t", ClientAuth::Need),
            ("ssl.trustStore.location=/t ssl.want.client.auth=false", ClientAuth::Need),
            ("ssl.trustStore.location=/t ssl.need.client.auth=false", ClientAuth::Want),
            ("ssl.trustStore.location=/t ssl.need.client.auth=false ssl.want.client.auth=false", ClientAuth::None),
            ("ssl.need.client.auth=false", ClientAuth::None),
        ] {
            assert_eq!(loaded(&format!("{HTTPS} {keys}")).expect(keys).ssl.client_auth, expected, "{keys}");
        }
    }

    #[test]
    fn an_invalid_https_configuration_prevents_startup() {
        for (keys, part) in
            [("httpsPort=7443", "keyStore.location is not"), (HTTPS, "trustStore.location"), ("httpsPort=x", "whole number")]
        {
            assert!(loaded(keys).is_err_and(|error| error.contains(part)), "{keys}");
        }
    }

    #[test]
    fn a_prefix_makes_valid_and_distinct_names() {
        for (value, expected) in [("", ""), ("zk", "zk_"), ("zoo_2_", "zoo_2_")] {
            assert_eq!(prefix(value).as_deref(), Ok(expected));
        }
        for value in ["2zk", "__", "zk-", "zk\nup 1", "zé", "paddock", &"z".repeat(65)] {
            assert!(prefix(value).is_err(), "{value}");
        }
    }

    #[test]
    fn only_the_prometheus_provider_opens_a_port() {
        let mut config = crate::Config::new(std::path::Path::new("data"), 2181);
        for (class, is_known, has_port) in
            [(PROMETHEUS, true, true), ("org.example.Provider", false, false), (WITHOUT_PORT[0], true, false)]
        {
            let outcome = crate::keys::set(&mut config, "metricsProvider.className", class).expect("a known key");
            assert_eq!((outcome.is_ok(), config.metrics.has_port), (is_known, has_port));
        }
    }
}
