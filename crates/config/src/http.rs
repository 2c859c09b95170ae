//! Parses the AdminServer's `admin.*` keys, and formats the configuration that the AdminServer reports.

use std::collections::BTreeMap;
use std::fmt;

use smart_default::SmartDefault;

use super::administrators::Administrator;
use super::error::Reason;
use super::settings::Secret;
use super::text::trim;
use super::values::{Remarked, any, optional_host};

/// The AdminServer.
#[derive(Clone, Debug, PartialEq, SmartDefault)]
pub struct HttpSettings {
    /// `admin.enableServer`.
    #[default(true)]
    pub enabled: bool,
    /// `admin.serverAddress`, default loopback.
    pub address: Option<String>,
    /// `admin.serverPort`, default [`Self::DEFAULT_PORT`].
    pub port: Option<u16>,
    /// `admin.idleTimeout`.
    #[default(30_000)]
    pub idle_timeout_ms: u32,
    /// `admin.commandURL`, with a slash at its start and none at its end; empty for the root.
    #[default("/commands")]
    pub command_url: String,
    /// `admin.portUnification`: HTTP and HTTPS on one port.
    pub port_unification: bool,
    /// `admin.forceHttps`.
    pub force_https: bool,
    /// `admin.needClientAuth`.
    pub need_client_auth: bool,
    /// `admin.rateLimiterIntervalInMS`: the minimum interval between two snapshots, and between two restores.
    #[default(300_000)]
    pub rate_limit_interval_ms: u32,
    /// `admin.snapshot.enabled`.
    #[default(true)]
    pub snapshot_enabled: bool,
    /// `admin.restore.enabled`.
    #[default(true)]
    pub restore_enabled: bool,
    /// `paddock.admin.identities`.
    pub administrators: Vec<Administrator>,
    /// `paddock.admin.openControl`: whether the ACL of `/` alone authorizes control commands.
    pub open_control: bool,
    /// `admin.allowedHosts`: names by which the server may be addressed, besides its own.
    pub allowed_hosts: Vec<String>,
    /// `admin.page.enabled`.
    #[default(true)]
    pub page_enabled: bool,
    /// `admin.data.enabled`.
    pub data_enabled: bool,
    /// `admin.changes.enabled`.
    pub changes_enabled: bool,
    /// `paddock.archive.port`.
    pub archive_port: Option<u16>,
    /// `paddock.archive.address`, default all addresses.
    pub archive_address: Option<String>,
    /// `paddock.archive.readerDigest`: `USER:<base64 of the hash of USER:PASSWORD>`.
    pub archive_reader: Option<Secret>,
    /// `IPAuthenticationProvider.usexforwardedfor`.
    pub trusts_forwarded_for: bool,
    /// The configuration as it was written.
    pub written: Written,
}

impl HttpSettings {
    /// The port without `admin.serverPort`.
    pub const DEFAULT_PORT: u16 = 8080;
}

/// The configuration as written, with secrets redacted. All values compare as equal, so it does not affect a comparison of settings.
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

pub(super) fn command_url(value: &str) -> Remarked<String> {
    any(value.split('/').filter(|part| !part.is_empty()).flat_map(|part| ["/", part]).collect())
}

pub(super) fn host_names(value: &str) -> Remarked<Vec<String>> {
    any(value.split([',', ' ']).map(trim).filter(|name| !name.is_empty()).map(str::to_owned).collect())
}

pub(super) fn archive_address(value: &str) -> Result<Option<String>, Reason> {
    let is_host = !value.contains([' ', '/', ',']);
    if is_host { Ok(optional_host(value).value) } else { Err(Reason::NotOneOf { expected: "one host name or IP address" }) }
}

/// Rejects a plain password in place of its hash. It would never match, and only the archiver would report the failure.
pub(super) fn archive_reader(value: &str) -> Result<Option<Secret>, Reason> {
    // The base64 lengths of a 160-bit and a 256-bit hash.
    let is_digest = value.split_once(':').is_some_and(|(_, hash)| matches!(hash.len(), 28 | 44) && hash.ends_with('='));
    let expected = "USER:HASH, with the hash from `printf %s USER:PASSWORD | openssl sha1 -binary | base64`";
    is_digest.then(|| Some(Secret(value.to_owned()))).ok_or(Reason::NotOneOf { expected })
}

#[cfg(test)]
mod tests {
    #[test]
    fn secrets_and_comments_are_not_kept() {
        let dir = tempfile::tempdir().expect("a folder");
        let file = dir.path().join("zoo.cfg");
        let text = "# was hidden\nclientPort=1\nssl.keyStore.password=hidden\napi.token=hidden\nadmin.commandURL=zk/\n";
        std::fs::write(&file, text).expect("writable");
        let http = crate::examine(&file, &[]).expect("readable").config.http;
        assert_eq!(http.written.lines, "clientPort=1\nssl.keyStore.password=***\napi.token=***\nadmin.commandURL=zk/\n");
        assert_eq!((http.command_url.as_str(), http.written.properties.len()), ("/zk", 3));
    }
}
