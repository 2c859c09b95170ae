//! The `--sasl` options that all client commands share, and the equivalent ZooKeeper client properties.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;
use std::{fmt, thread};

use clap::Args;
use paddock_console::quoting::quoted;
use paddock_console::switch;
use paddock_properties::secret;
use paddock_sasl::{Client, Error, JAAS_KEY, Jaas, KRB5_KEY, KerberosOptions, Section, ServiceName, realm_flags};

use super::transport::Transport;

const HEADING: &str = "SASL";
const SECTION: &str = "Client";

type Properties = BTreeMap<String, String>;

// No doc comment: clap would show it as the description of each command.
#[allow(missing_docs)]
#[derive(Args, Clone, Default)]
pub struct SaslArguments {
    /// Authenticates as this user with DIGEST-MD5; with Kerberos, as this principal.
    #[arg(long, env = "PADDOCK_SASL_USER", help_heading = HEADING, value_name = "NAME")]
    pub sasl_user: Option<String>,
    /// The password for DIGEST-MD5. Other users can read a command line: prefer the environment variable or a file.
    #[arg(long, env = "PADDOCK_SASL_PASSWORD", hide_env_values = true, help_heading = HEADING, value_name = "TEXT")]
    pub sasl_password: Option<String>,
    /// A file whose first line is the DIGEST-MD5 password. Takes precedence over --sasl-password.
    #[arg(long, env = "PADDOCK_SASL_PASSWORD_FILE", help_heading = HEADING, value_name = "FILE")]
    pub sasl_password_file: Option<PathBuf>,
    /// Authenticates with Kerberos, using the ticket obtained by kinit.
    #[arg(long, env = "PADDOCK_SASL_KERBEROS", help_heading = HEADING, value_parser = switch::parse)]
    pub sasl_kerberos: bool,
    /// Authenticates with Kerberos, using the key of --sasl-user in this keytab.
    #[arg(long, env = "PADDOCK_SASL_KEYTAB", help_heading = HEADING, value_name = "FILE")]
    pub sasl_keytab: Option<PathBuf>,
    /// The servers' principal; _HOST is replaced with each host name as given [default: zookeeper/ and the host's canonical name].
    #[arg(long, env = "PADDOCK_SASL_SERVICE", help_heading = HEADING, value_name = "PRINCIPAL")]
    pub sasl_service: Option<String>,
    /// Authenticates with the credentials in this JAAS file.
    #[arg(long, env = "PADDOCK_SASL_JAAS", help_heading = HEADING, value_name = "FILE")]
    pub sasl_jaas: Option<PathBuf>,
    /// The JAAS file section to use [default: Client].
    #[arg(long, env = "PADDOCK_SASL_SECTION", help_heading = HEADING, value_name = "NAME")]
    pub sasl_section: Option<String>,
}

/// Omits the password.
impl fmt::Debug for SaslArguments {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SaslArguments").field(&self.command_line()).finish()
    }
}

impl SaslArguments {
    /// Formats the options, except the password, for a printed command line. Each is shell-quoted and preceded by a space.
    #[must_use]
    pub fn command_line(&self) -> String {
        let texts = [("user", self.sasl_user.clone()), ("service", self.sasl_service.clone()), ("section", self.sasl_section.clone())];
        let files = [("password-file", &self.sasl_password_file), ("keytab", &self.sasl_keytab), ("jaas", &self.sasl_jaas)];
        let all = texts.into_iter().chain(files.map(|(flag, path)| (flag, path.as_ref().map(|path| path.display().to_string()))));
        let line: String = all.filter_map(|(flag, text)| Some(format!(" --sasl-{flag} {}", quoted(&text?)))).collect();
        line + if self.sasl_kerberos { " --sasl-kerberos" } else { "" }
    }

    /// Adds the SASL credentials from the options to a transport.
    ///
    /// # Errors
    /// When the options conflict, or a file cannot be used.
    pub fn add_to(&self, transport: Transport) -> Result<Transport, String> {
        self.add_with(transport, &Properties::new())
    }

    /// Like `add_to`, but takes defaults from the JAAS file and the `zookeeper.sasl.*` keys in `properties`.
    ///
    /// # Errors
    /// As for [`Self::add_to`].
    pub(crate) fn add_with(&self, transport: Transport, properties: &Properties) -> Result<Transport, String> {
        Ok(transport.with_sasl(self.client(properties).map_err(|error| error.to_string())?))
    }

    /// Like `add_with`, for the shell. If only JVM flags request Kerberos, and authentication fails or takes longer than `limit`, returns a
    /// transport without SASL and a warning, as `zkCli.sh` does. Hadoop hosts set such flags for every user, even those without a ticket.
    ///
    /// # Errors
    /// As for [`Self::add_to`].
    pub(crate) fn add_or_warn(
        &self,
        transport: Transport,
        properties: &Properties,
        limit: Duration,
    ) -> Result<(Transport, Option<String>), String> {
        if !self.inherits_kerberos(properties) {
            return Ok((self.add_with(transport, properties)?, None));
        }
        Ok(match self.client(properties).and_then(|client| client.map(|client| logged_in(client, limit)).transpose()) {
            Ok(client) => (transport.with_sasl(client), None),
            Err(error) => {
                (transport, Some(format!("continuing without Kerberos authentication (-Dzookeeper.sasl.client=false skips it): {error}")))
            }
        })
    }

    fn inherits_kerberos(&self, properties: &Properties) -> bool {
        let has_options = !self.command_line().is_empty() || self.sasl_password.is_some();
        let jaas = inherited_jaas(properties).filter(|_| !has_options).and_then(|file| Jaas::read(&file, properties).ok());
        jaas.is_some_and(|jaas| jaas.section(self.section_name(properties).unwrap_or(SECTION)).is_ok_and(Section::is_kerberos))
    }

    fn section_name<'a>(&'a self, properties: &'a Properties) -> Option<&'a str> {
        self.sasl_section.as_ref().or(properties.get("zookeeper.sasl.clientconfig")).map(|name| name.trim())
    }

    fn client(&self, properties: &Properties) -> Result<Option<Client>, Error> {
        let is_kerberos = self.sasl_kerberos || self.sasl_keytab.is_some();
        match (&self.sasl_jaas, is_kerberos, &self.sasl_user, self.password()?) {
            (_, false, None, None) => self.of_jaas(properties),
            (Some(_), ..) => Err(Error::new("--sasl-jaas provides the credentials and cannot be combined with a user, password or keytab")),
            (None, false, Some(user), Some(password)) => Ok(Some(Client::digest(user, &password))),
            (None, false, Some(_), None) => Err(Error::new("--sasl-user needs --sasl-password-file, --sasl-keytab or --sasl-kerberos")),
            (None, false, None, Some(_)) => Err(Error::new("a SASL password needs --sasl-user")),
            (None, true, _, Some(_)) => {
                Err(Error::new("Kerberos authentication with a password is not supported: run kinit, or give --sasl-keytab"))
            }
            (None, true, principal, None) => {
                let options = KerberosOptions {
                    principal: principal.clone(),
                    keytab: self.sasl_keytab.clone(),
                    use_keytab: self.sasl_keytab.is_some(),
                    ticket_cache: None,
                    use_ticket_cache: self.sasl_keytab.is_none(),
                    krb5_conf: properties.get(KRB5_KEY).map(Into::into),
                    realm_flags: realm_flags(properties),
                };
                Client::kerberos(&options, self.service(properties)).map(Some)
            }
        }
    }

    fn password(&self) -> Result<Option<String>, Error> {
        let Some(path) = &self.sasl_password_file else { return Ok(self.sasl_password.clone()) };
        let file = paddock_console::named_files::open_to_send(path, &["-sasl-password-file", "PADDOCK_SASL_PASSWORD_FILE"]);
        let text = file.and_then(secret::read).map_err(|error| Error::new(format!("--sasl-password-file {}: {error}", path.display())))?;
        match text.lines().next() {
            None | Some("") => {
                Err(Error::new(format!("--sasl-password-file {}: its first line is empty; put the password there", path.display())))
            }
            password => Ok(password.map(str::to_owned)),
        }
    }

    /// Loads credentials from a JAAS file. JVM flags are often shared with a server, so their file may be unreadable or lack a client
    /// section. In that case this client continues without SASL, as Java's does.
    fn of_jaas(&self, properties: &Properties) -> Result<Option<Client>, Error> {
        let Some(file) = self.sasl_jaas.clone().or_else(|| inherited_jaas(properties)) else { return Ok(None) };
        let name = self.section_name(properties);
        match Jaas::read(&file, properties)?.section(name.unwrap_or(SECTION)) {
            Err(_) if self.sasl_jaas.is_none() && name.is_none() => Ok(None),
            section => Client::of_section(section?, properties.get(KRB5_KEY).map(Path::new), self.service(properties)).map(Some),
        }
    }

    fn service(&self, properties: &Properties) -> ServiceName {
        let get = |key: &str| properties.get(key).map(|value| value.trim());
        let given = self.sasl_service.as_deref().or(get("zookeeper.server.principal"));
        let default = format!("{}/_HOST", get("zookeeper.sasl.client.username").unwrap_or("zookeeper"));
        let name = given.unwrap_or(&default);
        let realm = get("zookeeper.server.realm").filter(|_| !name.contains('@'));
        ServiceName {
            pattern: realm.map_or_else(|| name.to_owned(), |realm| format!("{name}@{realm}")),
            canonicalizes: given.is_none() && is_on(properties, "zookeeper.sasl.client.canonicalize.hostname"),
        }
    }
}

fn jaas_in_flags(properties: &Properties) -> Option<PathBuf> {
    properties.get(JAAS_KEY).filter(|value| !value.is_empty() && is_on(properties, "zookeeper.sasl.client")).map(|value| Jaas::path(value))
}

fn inherited_jaas(properties: &Properties) -> Option<PathBuf> {
    jaas_in_flags(properties).filter(|file| paddock_console::named_files::open(file).is_ok())
}

/// The JAAS file of the JVM flags, if it does not exist. An unreadable file is no mistake, because it usually belongs to a server.
pub(crate) fn missing_jaas(properties: &Properties) -> Option<PathBuf> {
    jaas_in_flags(properties).filter(|file| matches!(file.try_exists(), Ok(false)))
}

fn logged_in(client: Client, limit: Duration) -> Result<Client, Error> {
    let (sender, receiver) = mpsc::channel();
    thread::Builder::new().name("kerberos-login".into()).spawn(move || drop(sender.send(client.log_in().map(|()| client))))?;
    receiver.recv_timeout(limit).unwrap_or_else(|_| Err(Error::new("no KDC has answered in time")))
}

/// A property whose default is true.
fn is_on(properties: &Properties, key: &str) -> bool {
    properties.get(key).is_none_or(|value| value.trim().eq_ignore_ascii_case("true"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conflicting_options_are_explained_without_the_password() {
        let valid = SaslArguments { sasl_user: Some("a".into()), sasl_password: Some("hidden".into()), ..SaslArguments::default() };
        assert!(matches!(valid.client(&Properties::new()), Ok(Some(_))));
        for (arguments, cause) in [
            (SaslArguments { sasl_jaas: Some("jaas".into()), ..valid.clone() }, "cannot be combined"),
            (SaslArguments { sasl_password: None, ..valid.clone() }, "needs --sasl-password-file"),
            (SaslArguments { sasl_user: None, ..valid.clone() }, "needs --sasl-user"),
            (SaslArguments { sasl_kerberos: true, ..valid }, "with a password is not supported"),
        ] {
            let text = format!("{arguments:?}: {}", arguments.client(&Properties::new()).expect_err("a conflict"));
            assert!(text.contains(cause) && !text.contains("hidden"), "{text}");
        }
    }
}
