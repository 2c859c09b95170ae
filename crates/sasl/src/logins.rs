//! The logins of a server, loaded from its JAAS file, and the id that a client has in ACLs.

use std::sync::Arc;

use paddock_kerberos::NameRules;

use super::quorum::QuorumLogin;
use super::{Error, JAAS_KEY, Jaas, Port, Section, Server, Settings, User, names};

/// All that a server needs for SASL.
#[derive(Default)]
pub struct Logins {
    /// For its clients.
    pub clients: Option<Arc<ClientLogin>>,
    /// For other servers.
    pub quorum: Option<Arc<QuorumLogin>>,
    /// What the operator should know.
    pub warnings: Vec<String>,
}

/// How clients log in.
pub struct ClientLogin {
    /// Passwords or keys.
    pub server: Server,
    /// The configuration.
    pub settings: Settings,
    rules: NameRules,
}

impl Logins {
    /// Reads the JAAS file and the files that it names. `is_member`: the server belongs to an ensemble.
    ///
    /// # Errors
    /// When one of them cannot be used.
    pub fn load(settings: &Settings, is_member: bool) -> Result<Self, Error> {
        let mut logins = Self::default();
        let jaas = settings.jaas_file.as_ref().map(|file| Jaas::read(file, &settings.secrets.properties)).transpose()?;
        let jaas = jaas.as_ref().ok_or_else(|| Error::new(format!("{JAAS_KEY} names no JAAS file")));
        match jaas.clone().and_then(|jaas| jaas.section(&settings.server_section)) {
            Ok(section) => logins.load_clients(section, settings)?,
            Err(error) if settings.has_scheme => logins.warnings.push(format!("no client can log in with SASL: {error}")),
            Err(_) => {}
        }
        if is_member && (settings.learner_logs_in || settings.quorum_required || (settings.quorum_enabled && jaas.is_ok())) {
            logins.quorum = Some(Arc::new(QuorumLogin::load(jaas?, settings)?));
            if !settings.quorum_required {
                logins.warnings.push("servers can join without a login until quorum.auth.serverRequireSasl is true".to_owned());
            }
        }
        Ok(logins)
    }

    fn load_clients(&mut self, section: &Section, settings: &Settings) -> Result<(), Error> {
        let mut server = Server::new(section, Port::Client, settings.krb5_conf.as_deref())?;
        let mut warn = |text: &str| self.warnings.push(section.error(&text).to_string());
        if let Server::Digest(_, passwords) = &mut server {
            Arc::make_mut(passwords).extend(settings.secrets.super_password.clone().map(|password| ("super".to_owned(), password)));
            if settings.forbids_digest {
                warn("no client can log in: fips-mode=true forbids DIGEST-MD5; use Kerberos, or set it to false");
                server = Server::Forbidden;
            } else if passwords.is_empty() {
                warn("no client can log in: add options of the form user_NAME=\"PASSWORD\"");
            }
        }
        if !settings.has_scheme {
            warn("ACLs cannot name its users; set authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider");
        }
        let rules = NameRules::parse(&settings.name_rules).map_err(|error| Error::new(format!("security.auth_to_local: {error}")))?;
        self.clients = Some(Arc::new(ClientLogin { server, settings: settings.clone(), rules }));
        Ok(())
    }
}

impl ClientLogin {
    /// The id of a user in ACLs. A principal that no rule applies to keeps its whole name, so that one of another realm is not taken for
    /// a local user. The authorization id counts for nothing.
    #[must_use]
    pub fn id(&self, User { name, .. }: User) -> String {
        let (Server::Kerberos(acceptor), Some((host, realm))) = (&self.server, names::host_and_realm(&name)) else { return name };
        let Ok(mut id) = self.rules.short_name(&name, acceptor.default_realm().unwrap_or_default()) else { return name };
        id.extend(host.filter(|_| !self.settings.removes_host).map(|host| format!("/{host}")));
        if self.settings.removes_realm { id } else { format!("{id}@{realm}") }
    }
}
