//! Loads a server's SASL credentials from its JAAS file, and maps authenticated clients to ACL ids.

use std::sync::Arc;

use paddock_kerberos::NameRules;

use super::quorum::QuorumLogin;
use super::{Error, JAAS_KEY, Jaas, KDC_KEY, KerberosOptions, Port, REALM_KEY, Section, Server, Settings, User, names, realm_flags};

/// A server's SASL credentials and configuration.
#[derive(Default)]
pub struct Logins {
    /// Authentication of clients, if configured.
    pub clients: Option<Arc<ClientLogin>>,
    /// Authentication between servers, if configured.
    pub quorum: Option<Arc<QuorumLogin>>,
    /// Configuration warnings for the operator.
    pub warnings: Vec<String>,
}

/// Authenticates clients, and maps them to ACL ids.
pub struct ClientLogin {
    /// The passwords or Kerberos keys that clients are checked against.
    pub server: Server,
    /// The configuration.
    pub settings: Settings,
    rules: NameRules,
    default_realm: String,
    /// False if the JAAS section has `isInitiator=false`, which means that the server does not contact the KDC.
    pub(crate) may_ask_kdc: bool,
}

impl Logins {
    /// Reads the JAAS file and the files that it refers to. `is_member` is true if the server belongs to an ensemble.
    ///
    /// # Errors
    /// When one of the files cannot be used.
    pub fn load(settings: &Settings, is_member: bool) -> Result<Self, Error> {
        let mut logins = Self::default();
        let jaas = settings.jaas_file.as_ref().map(|file| Jaas::read(file, &settings.secrets.properties)).transpose()?;
        let jaas = jaas.as_ref().ok_or_else(|| Error::new(format!("{JAAS_KEY} names no JAAS file")));
        match jaas.clone().and_then(|jaas| jaas.section(&settings.server_section)) {
            Ok(section) => logins.load_clients(section, settings)?,
            Err(error) if settings.has_scheme => logins.warnings.push(format!("no client can authenticate with SASL: {error}")),
            Err(_) => {}
        }
        if is_member && (settings.learner_logs_in || settings.quorum_required || (settings.quorum_enabled && jaas.is_ok())) {
            logins.quorum = Some(Arc::new(QuorumLogin::load(jaas?, settings)?));
            if !settings.quorum_required {
                logins.warnings.push("servers can join without authentication until quorum.auth.serverRequireSasl is true".to_owned());
            }
        }
        logins.add_kerberos_warnings(settings);
        Ok(logins)
    }

    fn add_kerberos_warnings(&mut self, settings: &Settings) {
        let servers = [self.clients.as_ref().map(|login| &login.server), self.quorum.as_ref().map(|login| &login.server)];
        self.warnings.extend(servers.into_iter().flatten().filter_map(Server::key_warning));
        // The client and quorum sections often use the same keys, which produces duplicate warnings.
        self.warnings.dedup();
        let properties = &settings.secrets.properties;
        let has_flag = [REALM_KEY, KDC_KEY].iter().any(|key| properties.get(*key).is_some_and(|value| !value.trim().is_empty()));
        if has_flag && realm_flags(properties).is_none() {
            self.warnings.push(format!("the JVM flags {REALM_KEY} and {KDC_KEY} only take effect together; set both or neither"));
        }
    }

    fn load_clients(&mut self, section: &Section, settings: &Settings) -> Result<(), Error> {
        let mut server = Server::new(section, Port::Client, settings)?;
        let mut warn = |text: &str| self.warnings.push(section.error(&text).to_string());
        if let Server::Digest(_, passwords) = &mut server {
            match (&settings.secrets.super_password, Arc::make_mut(passwords).get_mut("super")) {
                (Some(password), Some(listed)) => listed.clone_from(password),
                (Some(_), None) => {
                    warn("SASLAuthenticationProvider.superPassword has no effect without the option user_super, as in ZooKeeper")
                }
                (None, _) => {}
            }
            if settings.forbids_digest {
                warn("no client can authenticate: fips-mode=true forbids DIGEST-MD5; use Kerberos, or set it to false");
                server = Server::Forbidden;
            } else if passwords.is_empty() {
                warn("no client can authenticate: add options of the form user_NAME=\"PASSWORD\"");
            }
        }
        if !settings.has_scheme {
            warn("ACLs cannot name its users; set authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider");
        }
        let rules = NameRules::parse(&settings.name_rules).map_err(|error| Error::new(format!("security.auth_to_local: {error}")))?;
        let default_realm = default_realm(&server, settings).unwrap_or_default();
        let may_ask_kdc = !section.option("isInitiator").is_some_and(|value| value.eq_ignore_ascii_case("false"));
        self.clients = Some(Arc::new(ClientLogin { server, settings: settings.clone(), rules, default_realm, may_ask_kdc }));
        Ok(())
    }
}

/// The realm that the rule `DEFAULT` covers. A DIGEST-MD5 server does not need krb5.conf, so an unreadable file just yields `None`.
fn default_realm(server: &Server, settings: &Settings) -> Option<String> {
    if let Server::Kerberos(acceptor) = server {
        return acceptor.default_realm().map(str::to_owned);
    }
    let realm_flags = realm_flags(&settings.secrets.properties);
    KerberosOptions { krb5_conf: settings.krb5_conf.clone(), realm_flags, ..KerberosOptions::default() }.default_realm().ok()?
}

impl ClientLogin {
    /// Returns a user's ACL id. A principal that matches no rule keeps its full name, so that a user from another realm is not mistaken for
    /// a local user. As in ZooKeeper, the rules also apply to DIGEST-MD5 names that look like principals. The authorization id is ignored.
    #[must_use]
    pub fn id(&self, User { name, .. }: User) -> String {
        let Some((host, realm)) = names::host_and_realm(&name) else { return name };
        let Ok(mut id) = self.rules.short_name(&name, &self.default_realm) else { return name };
        id.extend(host.filter(|_| !self.settings.removes_host).map(|host| format!("/{host}")));
        if self.settings.removes_realm { id } else { format!("{id}@{realm}") }
    }
}
