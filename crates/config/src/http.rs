//! Settings of the AdminServer: the `admin.*` keys, and the configuration as it shows it.

use std::collections::BTreeMap;
use std::fmt;

use super::settings::Settings;
use super::text::trim;
use super::values::{Outcome, decode, decode_u32, host, property_bool};

/// The keys that [`set`] takes.
pub(super) const KEYS: &[&str] = &[
    "admin.enableServer",
    "admin.serverAddress",
    "admin.serverPort",
    "admin.idleTimeout",
    "admin.commandURL",
    "admin.portUnification",
    "admin.forceHttps",
    "admin.needClientAuth",
    "admin.rateLimiterIntervalInMS",
    "admin.snapshot.enabled",
    "admin.restore.enabled",
    "admin.allowedHosts",
    "admin.page.enabled",
    "admin.data.enabled",
    "IPAuthenticationProvider.usexforwardedfor",
];

/// The AdminServer.
#[derive(Clone, Debug, PartialEq)]
pub struct HttpSettings {
    /// `admin.enableServer`.
    pub enabled: bool,
    /// `admin.serverAddress`; loopback without.
    pub address: Option<String>,
    /// `admin.serverPort`; [`Self::DEFAULT_PORT`] without.
    pub port: Option<u16>,
    /// `admin.idleTimeout`.
    pub idle_timeout_ms: u32,
    /// `admin.commandURL`, with a slash at its start and none at its end; empty for the root.
    pub command_url: String,
    /// `admin.portUnification`: HTTP and HTTPS on one port.
    pub port_unification: bool,
    /// `admin.forceHttps`.
    pub force_https: bool,
    /// `admin.needClientAuth`.
    pub need_client_auth: bool,
    /// `admin.rateLimiterIntervalInMS`: least time between two snapshots, and between two restores.
    pub rate_limit_interval_ms: u32,
    /// `admin.snapshot.enabled`.
    pub snapshot_enabled: bool,
    /// `admin.restore.enabled`.
    pub restore_enabled: bool,
    /// `admin.allowedHosts`: names by which the server may be addressed, besides its own.
    pub allowed_hosts: Vec<String>,
    /// `admin.page.enabled`.
    pub page_enabled: bool,
    /// `admin.data.enabled`.
    pub data_enabled: bool,
    /// `IPAuthenticationProvider.usexforwardedfor`.
    pub trusts_forwarded_for: bool,
    /// The configuration as it was written.
    pub written: Written,
}

impl HttpSettings {
    /// The port without `admin.serverPort`.
    pub const DEFAULT_PORT: u16 = 8080;
}

impl Default for HttpSettings {
    fn default() -> Self {
        Self {
            enabled: true,
            address: None,
            port: None,
            idle_timeout_ms: 30_000,
            command_url: "/commands".to_owned(),
            port_unification: false,
            force_https: false,
            need_client_auth: false,
            rate_limit_interval_ms: 300_000,
            snapshot_enabled: true,
            restore_enabled: true,
            allowed_hosts: Vec::new(),
            page_enabled: true,
            data_enabled: false,
            trusts_forwarded_for: false,
            written: Written::default(),
        }
    }
}

/// The configuration as it was written, with secrets redacted. It is no setting: settings that differ in it alone are equal.
#[derive(Clone, Default)]
pub struct Written {
    /// The `key=value` lines of the file in their order. Comments are left out, since they may hold old passwords.
    pub lines: String,
    /// The values that ZooKeeper keeps as system properties, by key.
    pub properties: BTreeMap<String, String>,
}

impl PartialEq for Written {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl fmt::Debug for Written {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

impl Written {
    pub(super) fn add(&mut self, key: &str, value: &str, is_in_file: bool, is_secret: bool) {
        let value = if is_secret { "***" } else { value };
        if is_in_file {
            self.lines.push_str(&format!("{key}={}\n", value.replace('\\', "\\\\").replace('\n', "\\n").replace('\r', "\\r")));
        }
        if !super::jvm_flags::is_parser_key(key) || super::Members::owns(key) {
            self.properties.insert(key.to_owned(), value.to_owned());
        }
    }
}

/// Sets the key; `None` when it is not one of [`KEYS`].
pub(super) fn set(settings: &mut Settings, key: &str, value: &str) -> Option<Outcome> {
    let http = &mut settings.http;
    Some(match key {
        "admin.enableServer" => {
            // In ZooKeeper too, only this word switches it off.
            http.enabled = !value.eq_ignore_ascii_case("false");
            match http.enabled && !value.eq_ignore_ascii_case("true") {
                true => Err(super::values::Fault::Keep(super::error::Reason::NotABoolean)),
                false => Ok(()),
            }
        }
        "admin.serverAddress" => {
            http.address = Some(host(value).to_owned()).filter(|host| !host.is_empty());
            Ok(())
        }
        "admin.serverPort" => decode(value, 0, 65535).map(|port| http.port = Some(port as u16)),
        "admin.idleTimeout" => decode_u32(value, 1).map(|timeout_ms| http.idle_timeout_ms = timeout_ms),
        "admin.commandURL" => {
            http.command_url = value.split('/').filter(|part| !part.is_empty()).flat_map(|part| ["/", part]).collect();
            Ok(())
        }
        "admin.portUnification" => property_bool(&mut http.port_unification, value),
        "admin.forceHttps" => property_bool(&mut http.force_https, value),
        "admin.needClientAuth" => property_bool(&mut http.need_client_auth, value),
        "admin.rateLimiterIntervalInMS" => decode_u32(value, 0).map(|interval_ms| http.rate_limit_interval_ms = interval_ms),
        "admin.snapshot.enabled" => property_bool(&mut http.snapshot_enabled, value),
        "admin.restore.enabled" => property_bool(&mut http.restore_enabled, value),
        "admin.allowedHosts" => {
            http.allowed_hosts = value.split([',', ' ']).map(trim).filter(|name| !name.is_empty()).map(str::to_owned).collect();
            Ok(())
        }
        "admin.page.enabled" => property_bool(&mut http.page_enabled, value),
        "admin.data.enabled" => property_bool(&mut http.data_enabled, value),
        "IPAuthenticationProvider.usexforwardedfor" => property_bool(&mut http.trusts_forwarded_for, value),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_changes_a_setting() {
        let default = Settings::new(std::path::Path::new("data"), 1);
        for key in KEYS {
            let changes = |value: &&str| {
                let mut settings = default.clone();
                set(&mut settings, key, value) == Some(Ok(())) && settings != default
            };
            assert!(["true", "false", "7"].iter().any(changes), "{key}");
        }
    }

    #[test]
    fn secrets_and_comments_are_not_kept() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("zoo.cfg");
        let text = "# was hidden\nclientPort=1\nssl.keyStore.password=hidden\napi.token=hidden\nadmin.commandURL=zk/\n";
        std::fs::write(&file, text).expect("writable");
        let http = crate::examine(&file, &[]).expect("readable").settings.http;
        assert_eq!(http.written.lines, "clientPort=1\nssl.keyStore.password=***\napi.token=***\nadmin.commandURL=zk/\n");
        assert_eq!((http.command_url.as_str(), http.written.properties.len()), ("/zk", 3));
    }
}
