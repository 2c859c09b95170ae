//! A server's SASL settings.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;

use paddock_kerberos::RealmFlags;
use smart_default::SmartDefault;

use super::{Jaas, ServiceName};

/// The property that names the JAAS file.
pub const JAAS_KEY: &str = "java.security.auth.login.config";
/// The property that names `krb5.conf`.
pub const KRB5_KEY: &str = "java.security.krb5.conf";
/// The property that names the default realm.
pub(crate) const REALM_KEY: &str = "java.security.krb5.realm";
/// The property that names the KDCs of that realm.
pub(crate) const KDC_KEY: &str = "java.security.krb5.kdc";

/// Reads [`REALM_KEY`] and [`KDC_KEY`] from the JVM properties. As in Java, they take effect only if both are set.
#[must_use]
pub fn realm_flags(properties: &BTreeMap<String, String>) -> Option<RealmFlags> {
    let get = |key| properties.get(key).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty());
    Some(RealmFlags { realm: get(REALM_KEY)?, kdcs: get(KDC_KEY)? })
}

/// SASL for clients and between servers.
#[derive(Clone, Debug, PartialEq, Eq, SmartDefault)]
pub struct Settings {
    /// [`JAAS_KEY`].
    pub jaas_file: Option<PathBuf>,
    /// [`KRB5_KEY`].
    pub krb5_conf: Option<PathBuf>,
    /// `sasl.serverconfig`.
    #[default("Server")]
    pub server_section: String,
    /// Whether ACLs may have the sasl scheme: an `authProvider.` key names its provider, or SASL is required.
    pub has_scheme: bool,
    /// `sessionRequireClientSASLAuth`, or sasl among the enforced schemes.
    pub is_required: bool,
    /// `allowSaslFailedClients`.
    pub allows_failed_clients: bool,
    /// `superUser` and `superUser.*`.
    pub super_users: BTreeSet<String>,
    /// `letAnySaslUserDoX`: the ACL id that matches every SASL-authenticated user.
    pub any_user: Option<String>,
    /// `kerberos.removeHostFromPrincipal`.
    pub removes_host: bool,
    /// `kerberos.removeRealmFromPrincipal`.
    pub removes_realm: bool,
    /// `security.auth_to_local`.
    #[default("DEFAULT")]
    pub name_rules: String,
    /// `fips-mode`.
    pub forbids_digest: bool,
    /// `quorum.auth.enableSasl`.
    pub quorum_enabled: bool,
    /// `quorum.auth.learnerRequireSasl`.
    pub learner_logs_in: bool,
    /// `quorum.auth.serverRequireSasl`.
    pub quorum_required: bool,
    /// `quorum.auth.learner.saslLoginContext`.
    #[default("QuorumLearner")]
    pub learner_section: String,
    /// `quorum.auth.server.saslLoginContext`.
    #[default("QuorumServer")]
    pub quorum_section: String,
    /// `quorum.auth.kerberos.servicePrincipal` and `kerberos.canonicalizeHostNames`.
    #[default(ServiceName { pattern: "zkquorum/localhost".to_owned(), canonicalizes: false })]
    pub quorum_service: ServiceName,
    /// Settings that must not appear in logs or other output.
    pub secrets: Secrets,
}

impl Settings {
    /// The host in the Kerberos principal of the client port, if this process can read the JAAS file.
    #[must_use]
    pub fn principal_host(&self) -> Option<String> {
        let jaas = Jaas::read(self.jaas_file.as_ref()?, &self.secrets.properties).ok()?;
        let (_, rest) = jaas.section(&self.server_section).ok()?.option("principal")?.split_once('/')?;
        rest.split('@').next().filter(|host| *host != "_HOST").map(str::to_owned)
    }
}

/// Settings that `Debug` hides.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secrets {
    /// `SASLAuthenticationProvider.superPassword`.
    pub super_password: Option<String>,
    /// The JVM's properties, for `${name}` in the JAAS file and for [`realm_flags`].
    pub properties: BTreeMap<String, String>,
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}
