//! The TLS options of one endpoint, and the error type that identifies an invalid option.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

/// Whether a server asks its clients for a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// A client without a trusted certificate is refused.
    #[default]
    Need,
    /// A client may connect without a certificate, but not with an untrusted one.
    Want,
    /// The server does not request a client certificate.
    None,
}

/// A key store or a trust store.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Store {
    /// `location`: the path of the store.
    pub path: PathBuf,
    /// `password`: the password of the store.
    pub password: Option<String>,
    /// `passwordPath`: a file that contains the password. Takes precedence over `password`.
    pub password_file: Option<PathBuf>,
    /// `type`: validated, but otherwise unused. The format is detected from the content, because Java also opens a PKCS#12 file that is
    /// declared as JKS.
    pub kind: Option<String>,
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("path", &self.path).field("password_file", &self.password_file).finish_non_exhaustive()
    }
}

/// The TLS configuration keys under one prefix, such as `ssl.quorum.`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The prefix of key names in messages, or [`Options::FLAGS`].
    pub prefix: String,
    /// `keyStore.*`: the local certificate and its private key.
    pub key_store: Option<Store>,
    /// `trustStore.*`: the certificates that peers are checked against.
    pub trust_store: Option<Store>,
    /// `keyStore.keyLocation`: the private key, if it has a file of its own.
    pub key_file: Option<PathBuf>,
    /// `client.keyStore.*`: replaces `key_store` on outgoing connections.
    pub client_key_store: Option<Store>,
    /// `client.keyStore.keyLocation`: the private key of `client_key_store`, if it has a file of its own.
    pub client_key_file: Option<PathBuf>,
    /// `server.trustStore.*`: replaces `trust_store` on incoming connections.
    pub server_trust_store: Option<Store>,
    /// `crl.location`: certificate revocation lists.
    pub crl_file: Option<PathBuf>,
    /// `crl`: each peer needs a revocation list, from the files or from a distribution point of its certificate.
    pub require_crl: bool,
    /// `protocol`: the highest version.
    pub protocol: Option<String>,
    /// `enabledProtocols`: takes precedence over `protocol` if it is not empty.
    pub protocols: Vec<String>,
    /// `ciphersuites`: the Java names of the enabled suites. An empty list enables all suites.
    pub cipher_suites: Vec<String>,
    /// `clientAuth`: whether clients must present a certificate.
    pub client_auth: ClientAuth,
    /// `hostnameVerification`: whether a certificate must match the peer's host.
    pub verify_server_name: bool,
    /// Whether the caller checks the host of an incoming connection against its certificate. No property sets this option.
    pub verify_client_name: bool,
}

impl Options {
    /// With this prefix, messages refer to command-line flags instead of configuration keys.
    pub const FLAGS: &str = "--tls-";

    /// ZooKeeper's defaults, without stores.
    pub fn new(prefix: &str) -> Self {
        Self::from_properties(prefix, &BTreeMap::new())
    }

    /// Reads the options from the Java `properties` that start with `prefix`. As in ZooKeeper, an empty value counts as unset.
    pub fn from_properties(prefix: &str, properties: &BTreeMap<String, String>) -> Self {
        let get =
            |key: &str| properties.get(&format!("{prefix}{key}")).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty());
        let is = |key, word| get(key).is_some_and(|value| value.eq_ignore_ascii_case(word));
        let list = |key| get(key).map(|names| names.split(',').map(str::to_owned).collect()).unwrap_or_default();
        let store = |name: &str| {
            let [path, password, file, kind] = ["location", "password", "passwordPath", "type"].map(|key| get(&format!("{name}.{key}")));
            Some(Store { path: path?.into(), password, password_file: file.map(PathBuf::from), kind })
        };
        Self {
            prefix: prefix.to_owned(),
            key_store: store("keyStore"),
            trust_store: store("trustStore"),
            key_file: get("keyStore.keyLocation").map(PathBuf::from),
            client_key_store: store("client.keyStore"),
            client_key_file: get("client.keyStore.keyLocation").map(PathBuf::from),
            server_trust_store: store("server.trustStore"),
            crl_file: get("crl.location").map(PathBuf::from),
            require_crl: is("crl", "true"),
            protocol: get("protocol"),
            protocols: list("enabledProtocols"),
            cipher_suites: list("ciphersuites"),
            client_auth: match get("clientAuth").unwrap_or_default().to_ascii_lowercase().as_str() {
                "none" => ClientAuth::None,
                "want" => ClientAuth::Want,
                _ => ClientAuth::Need,
            },
            verify_server_name: !is("hostnameVerification", "false"),
            verify_client_name: false,
        }
    }

    /// The options for incoming connections only. As in ZooKeeper, a store is replaced as a whole, and inherits no password or type.
    #[must_use]
    pub fn accepting(&self) -> Self {
        let trust_store = self.server_trust_store.clone().or_else(|| self.trust_store.clone());
        Self { trust_store, client_key_store: None, client_key_file: None, ..self.clone() }
    }

    /// The options for outgoing connections only.
    #[must_use]
    pub fn connecting(&self) -> Self {
        let mut options = Self { server_trust_store: None, ..self.clone() };
        if self.client_key_store.is_some() {
            options.key_store.clone_from(&self.client_key_store);
            options.key_file.clone_from(&self.client_key_file);
        }
        options
    }

    /// Returns the full key or flag name of `key`, for use in messages. A replaced store is named by the key that replaced it.
    pub(crate) fn name(&self, key: &str) -> String {
        let is_replaced = |store: &Option<Store>, by: &Option<Store>| by.is_some() && store == by;
        let rest = match key {
            _ if key.starts_with("keyStore.") && is_replaced(&self.key_store, &self.client_key_store) => {
                return format!("{}client.{key}", if self.prefix == Self::FLAGS { "zookeeper.ssl." } else { &self.prefix });
            }
            _ if key.starts_with("trustStore.") && is_replaced(&self.trust_store, &self.server_trust_store) => &format!("server.{key}"),
            _ if self.prefix != Self::FLAGS => key,
            "keyStore.location" => "cert",
            "keyStore.keyLocation" => "key",
            "keyStore.password" => "password",
            "keyStore.passwordPath" => "password-file",
            "trustStore.location" => "ca",
            "trustStore.password" => "ca-password",
            "trustStore.passwordPath" => "ca-password-file",
            "crl.location" => "crl",
            _ => return format!("zookeeper.ssl.{key}"),
        };
        format!("{}{rest}", self.prefix)
    }

    pub(crate) fn error(&self, key: &str, text: &str) -> Error {
        Error { message: one_line(&format!("{}: {text}", self.name(key))), is_temporary: false }
    }

    pub(crate) fn file_error(&self, key: &str, path: &Path, text: &str) -> Error {
        self.error(key, &format!("{}: {text}", path.display()))
    }
}

/// Escapes unsafe characters, because peers choose the names in their certificates and these names reach the log.
pub(crate) fn one_line(text: &str) -> String {
    paddock_console::characters::escaped(text, false).into_owned()
}

/// Why options cannot be used: one line with key, file, cause and remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    message: String,
    /// Whether a later attempt may succeed with the same files.
    pub(crate) is_temporary: bool,
}

impl Error {
    pub(crate) fn temporary(self) -> Self {
        Self { is_temporary: true, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_contain_no_direction_marks() {
        assert_eq!(one_line("CN=a\u{202e}\n"), "CN=a\\u{202e}\\n");
    }
}
