//! Keys of SASL, for clients and between servers.

use paddock_sasl::{JAAS_KEY, Jaas, KRB5_KEY};

use super::error::Reason;
use super::settings::Settings;
use super::text::as_typed;
use super::values::{Fault, Outcome, property_bool, strict_bool};

pub(super) const REQUIRE_CLIENTS: &str = "sessionRequireClientSASLAuth";
pub(super) const ENABLE: &str = "quorum.auth.enableSasl";
const LEARNER_REQUIRE: &str = "quorum.auth.learnerRequireSasl";
const SERVER_REQUIRE: &str = "quorum.auth.serverRequireSasl";
const PROVIDER: &str = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
/// Further super users have keys that begin with this.
pub(super) const SUPER_USER_PREFIX: &str = "superUser.";

/// The keys that [`set`] takes by their full name.
pub(super) const KEYS: &[&str] = &[
    JAAS_KEY,
    KRB5_KEY,
    REQUIRE_CLIENTS,
    ENABLE,
    LEARNER_REQUIRE,
    SERVER_REQUIRE,
    "sasl.serverconfig",
    "allowSaslFailedClients",
    "superUser",
    "SASLAuthenticationProvider.superPassword",
    "letAnySaslUserDoX",
    "kerberos.removeHostFromPrincipal",
    "kerberos.removeRealmFromPrincipal",
    "kerberos.canonicalizeHostNames",
    "security.auth_to_local",
    "fips-mode",
    "quorum.auth.learner.saslLoginContext",
    "quorum.auth.server.saslLoginContext",
    "quorum.auth.kerberos.servicePrincipal",
];

/// Sets the key; `None` when it is not one of SASL.
pub(super) fn set(settings: &mut Settings, key: &str, value: &str) -> Option<Outcome> {
    let (sasl, text) = (&mut settings.sasl, as_typed(value).into_owned());
    let unless_empty = Some(text.clone()).filter(|text| !text.is_empty());
    let strictly = |target: &mut bool| Some(strict_bool(value).map(|is_on| *target = is_on).map_err(Fault::Refuse));
    match key {
        JAAS_KEY => sasl.jaas_file = unless_empty.as_deref().map(Jaas::path),
        KRB5_KEY => sasl.krb5_conf = unless_empty.map(Into::into),
        REQUIRE_CLIENTS => sasl.is_required = value.eq_ignore_ascii_case("true"),
        ENABLE => sasl.quorum_enabled = value.eq_ignore_ascii_case("true"),
        LEARNER_REQUIRE => return strictly(&mut sasl.learner_logs_in),
        SERVER_REQUIRE => return strictly(&mut sasl.quorum_required),
        "sasl.serverconfig" => sasl.server_section = text,
        "allowSaslFailedClients" => return Some(property_bool(&mut sasl.allows_failed_clients, value)),
        "SASLAuthenticationProvider.superPassword" => sasl.secrets.super_password = unless_empty,
        "letAnySaslUserDoX" => sasl.any_user = unless_empty,
        "kerberos.removeHostFromPrincipal" => return Some(lower_case_bool(&mut sasl.removes_host, value)),
        "kerberos.removeRealmFromPrincipal" => return Some(lower_case_bool(&mut sasl.removes_realm, value)),
        "kerberos.canonicalizeHostNames" => return Some(property_bool(&mut sasl.quorum_service.canonicalizes, value)),
        "security.auth_to_local" => sasl.name_rules = text,
        "fips-mode" => return Some(property_bool(&mut sasl.forbids_digest, value)),
        "quorum.auth.learner.saslLoginContext" => sasl.learner_section = text,
        "quorum.auth.server.saslLoginContext" => sasl.quorum_section = text,
        "quorum.auth.kerberos.servicePrincipal" => sasl.quorum_service.pattern = text,
        _ if key == "superUser" || key.starts_with(SUPER_USER_PREFIX) => sasl.super_users.extend(unless_empty),
        _ if key.starts_with("authProvider.") && value == PROVIDER => sasl.has_scheme = true,
        _ => return None,
    }
    Some(Ok(()))
}

/// The ids in stored ACLs depend on reading these keys exactly as ZooKeeper does.
fn lower_case_bool(target: &mut bool, value: &str) -> Outcome {
    *target = value == "true";
    match *target || value.eq_ignore_ascii_case("false") {
        true => Ok(()),
        false => Err(Fault::Taken("counts as false, as in ZooKeeper: only true in lower case turns it on".to_owned())),
    }
}

/// Joins the two ways to require SASL, and returns the keys that lack another.
pub(super) fn complete(Settings { sasl, auth, .. }: &mut Settings) -> Vec<(&'static str, Fault)> {
    let requiring_key = if sasl.is_required { REQUIRE_CLIENTS } else { "enforce.auth.schemes" };
    if sasl.is_required {
        auth.enforce_schemes = Some(["sasl".to_owned()].into());
    }
    sasl.is_required = auth.enforce_schemes.iter().flatten().any(|scheme| scheme == "sasl");
    let lacks_file = sasl.jaas_file.is_none();
    let without = |key| Fault::Refuse(Reason::Without { key });
    let checks = [
        // With the provider ZooKeeper starts, and so does this server, with a warning.
        (sasl.is_required && lacks_file && !sasl.has_scheme, requiring_key, without(JAAS_KEY)),
        (sasl.quorum_required && !sasl.learner_logs_in, SERVER_REQUIRE, without("quorum.auth.learnerRequireSasl=true")),
        (sasl.learner_logs_in && !sasl.quorum_enabled, LEARNER_REQUIRE, without("quorum.auth.enableSasl=true")),
        (sasl.learner_logs_in && sasl.quorum_enabled && lacks_file, LEARNER_REQUIRE, without(JAAS_KEY)),
        (!sasl.learner_logs_in && sasl.quorum_enabled && lacks_file, ENABLE, Fault::Taken(format!("has no effect without {JAAS_KEY}"))),
    ];
    sasl.has_scheme |= sasl.is_required;
    checks.into_iter().filter(|(is_faulty, ..)| *is_faulty).map(|(_, key, fault)| (key, fault)).collect()
}
