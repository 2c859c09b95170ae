//! The `--tls` options that all client commands share, and the equivalent ZooKeeper client properties.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use clap::Args;
use paddock_console::quoting::quoted;
use paddock_console::switch;
use paddock_tls::{Options, Store};

use super::transport::Transport;

const HEADING: &str = "TLS";

// No doc comment: clap would show it as the description of each command.
#[allow(missing_docs)]
#[derive(Args, Clone, Default)]
pub struct TlsArguments {
    /// Connects with TLS. The other TLS options imply it, but --tls=false takes precedence.
    #[arg(long, env = "PADDOCK_TLS", help_heading = HEADING, value_name = "BOOL", value_parser = switch::parse)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    pub tls: Option<bool>,
    /// The CAs to trust: PEM, PKCS#12 or JKS [default: the system's].
    #[arg(long, env = "PADDOCK_TLS_CA", help_heading = HEADING, value_name = "FILE")]
    pub tls_ca: Option<PathBuf>,
    /// The client certificate and its key: PEM, PKCS#12 or JKS.
    #[arg(long, env = "PADDOCK_TLS_CERT", help_heading = HEADING, value_name = "FILE")]
    pub tls_cert: Option<PathBuf>,
    /// The private key, if it is not in the --tls-cert file.
    #[arg(long, env = "PADDOCK_TLS_KEY", help_heading = HEADING, value_name = "FILE")]
    pub tls_key: Option<PathBuf>,
    /// The password of --tls-cert and --tls-key. Other users can read a command line: prefer the environment variable or a file.
    #[arg(long, env = "PADDOCK_TLS_PASSWORD", hide_env_values = true, help_heading = HEADING, value_name = "TEXT")]
    pub tls_password: Option<String>,
    /// A file with the password of --tls-cert and --tls-key. Takes precedence over --tls-password.
    #[arg(long, env = "PADDOCK_TLS_PASSWORD_FILE", help_heading = HEADING, value_name = "FILE")]
    pub tls_password_file: Option<PathBuf>,
    /// The password of --tls-ca.
    #[arg(long, env = "PADDOCK_TLS_CA_PASSWORD", hide_env_values = true, help_heading = HEADING, value_name = "TEXT")]
    pub tls_ca_password: Option<String>,
    /// A file with the password of --tls-ca. Takes precedence over --tls-ca-password.
    #[arg(long, env = "PADDOCK_TLS_CA_PASSWORD_FILE", help_heading = HEADING, value_name = "FILE")]
    pub tls_ca_password_file: Option<PathBuf>,
    /// Certificate revocation lists: PEM or DER.
    #[arg(long, env = "PADDOCK_TLS_CRL", help_heading = HEADING, value_name = "FILE")]
    pub tls_crl: Option<PathBuf>,
    /// Accepts a trusted certificate that does not name the server's host (disables hostname verification).
    #[arg(long, env = "PADDOCK_TLS_ANY_HOST", help_heading = HEADING, value_parser = switch::parse)]
    pub tls_any_host: bool,
}

/// Omits the passwords.
impl fmt::Debug for TlsArguments {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsArguments").field("tls", &self.tls).field("files", &self.files()).finish_non_exhaustive()
    }
}

impl TlsArguments {
    fn files(&self) -> Vec<(&str, &PathBuf)> {
        let stores = [("ca", &self.tls_ca), ("cert", &self.tls_cert), ("key", &self.tls_key), ("crl", &self.tls_crl)];
        let passwords = [("password-file", &self.tls_password_file), ("ca-password-file", &self.tls_ca_password_file)];
        stores.into_iter().chain(passwords).filter_map(|(flag, path)| Some((flag, path.as_ref()?))).collect()
    }

    /// Whether TLS is enabled. A file option or `--tls-any-host` implies TLS, because a user who gives one does not expect plaintext.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.tls.unwrap_or(!self.files().is_empty() || self.tls_any_host)
    }

    /// Formats the options, except passwords, for a printed command line. Each is shell-quoted and preceded by a space.
    #[must_use]
    pub fn command_line(&self) -> String {
        let mut line = self.tls.map(|is_on| format!(" --tls={is_on}")).unwrap_or_default();
        line.extend(self.files().iter().map(|(flag, path)| format!(" --tls-{flag} {}", quoted(&path.to_string_lossy()))));
        line + if self.tls_any_host { " --tls-any-host" } else { "" }
    }

    /// The transport that the options ask for.
    ///
    /// # Errors
    /// When a store cannot be used.
    pub fn transport(&self) -> Result<Transport, String> {
        self.transport_with(&BTreeMap::new())
    }

    /// Like `transport`, but takes defaults from `zookeeper.client.secure` and `zookeeper.ssl.*` in `properties`.
    ///
    /// # Errors
    /// When a store or a property cannot be used.
    pub(crate) fn transport_with(&self, properties: &BTreeMap<String, String>) -> Result<Transport, String> {
        if !self.is_on_with(properties) {
            return Ok(Transport::default());
        }
        Transport::tls(&self.options(properties)?).map_err(|error| error.to_string())
    }

    /// Like `is_on`, but takes the default from `zookeeper.client.secure` in `properties`.
    #[must_use]
    pub fn is_on_with(&self, properties: &BTreeMap<String, String>) -> bool {
        self.tls.unwrap_or(self.is_on() || is_true(properties, "zookeeper.client.secure"))
    }

    pub(crate) fn options(&self, properties: &BTreeMap<String, String>) -> Result<Options, String> {
        if is_true(properties, "zookeeper.ssl.ocsp") {
            return Err("zookeeper.ssl.ocsp: OCSP is not supported; remove it, and give the CA's revocation list with --tls-crl".to_owned());
        }
        let mut options = Options::from_properties("zookeeper.ssl.", properties);
        if self.tls_cert.is_some() {
            options.client_key_store = None;
        }
        replace(&mut options.client_key_store, &None, &self.tls_password, &self.tls_password_file);
        options.client_key_file = self.tls_key.clone().or(options.client_key_file);
        replace(&mut options.key_store, &self.tls_cert, &self.tls_password, &self.tls_password_file);
        replace(&mut options.trust_store, &self.tls_ca, &self.tls_ca_password, &self.tls_ca_password_file);
        options.key_file = self.tls_key.clone().or(options.key_file.filter(|_| self.tls_cert.is_none()));
        options.crl_file = self.tls_crl.clone().or(options.crl_file);
        options.verify_server_name &= !self.tls_any_host;
        if !self.files().is_empty() || !is_true(properties, "zookeeper.client.secure") {
            Options::FLAGS.clone_into(&mut options.prefix);
        }
        Ok(options)
    }
}

fn is_true(properties: &BTreeMap<String, String>, key: &str) -> bool {
    properties.get(key).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

fn replace(store: &mut Option<Store>, path: &Option<PathBuf>, password: &Option<String>, password_file: &Option<PathBuf>) {
    if let Some(path) = path {
        *store = Some(Store { path: path.clone(), ..Store::default() });
    }
    if let Some(store) = store.as_mut().filter(|_| password.is_some() || password_file.is_some()) {
        store.password = password.clone();
        store.password_file = password_file.clone();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_omits_passwords() {
        let secret = Some("secret".to_owned());
        let tls =
            TlsArguments { tls_ca: Some("ca.p12".into()), tls_password: secret.clone(), tls_ca_password: secret, ..Default::default() };
        let text = format!("{tls:?}");
        assert!(text.contains("ca.p12") && !text.contains("secret"), "{text}");
    }

    #[test]
    fn the_client_key_store_yields_only_to_the_option() {
        let stores = ["keyStore", "client.keyStore", "trustStore", "server.trustStore"];
        let properties = stores.map(|store| (format!("zookeeper.ssl.{store}.location"), store.to_owned())).into();
        let used = |tls_cert: Option<&str>| {
            let tls = TlsArguments { tls_cert: tls_cert.map(Into::into), tls_password: Some("given".to_owned()), ..Default::default() };
            let Options { key_store, trust_store, .. } = tls.options(&properties).expect("valid").connecting();
            assert_eq!(trust_store.expect("set").path, PathBuf::from("trustStore"));
            key_store.filter(|store| store.password.is_some()).expect("it has the password").path
        };
        assert_eq!([used(None), used(Some("own"))], ["client.keyStore", "own"].map(PathBuf::from));
    }

    #[test]
    fn a_request_for_ocsp_is_refused_if_tls_is_on() {
        for (is_on, ocsp, is_refused) in [(true, "true", true), (true, "false", false), (false, "true", false)] {
            let tls = TlsArguments { tls: Some(is_on), tls_ca: Some("../tls/fixtures/rsa.der".into()), ..Default::default() };
            let error = tls.transport_with(&[("zookeeper.ssl.ocsp".to_owned(), ocsp.to_owned())].into()).err();
            assert_eq!(error.as_ref().map(|text| text.contains("OCSP is not supported")), is_refused.then_some(true), "{error:?}");
        }
    }
}
