//! Parsers and checks of the keys of SASL, for clients and between servers.

use std::path::PathBuf;

use paddock_sasl::{JAAS_KEY, Jaas};

use super::config::Config;
use super::error::Reason;
use super::text::as_typed;
use super::values::{Fault, Outcome, Remarked, any};

pub(super) const REQUIRE_CLIENTS: &str = "sessionRequireClientSASLAuth";
pub(super) const ENABLE: &str = "quorum.auth.enableSasl";
const LEARNER_REQUIRE: &str = "quorum.auth.learnerRequireSasl";
const SERVER_REQUIRE: &str = "quorum.auth.serverRequireSasl";

pub(super) fn optional_text(value: &str) -> Option<String> {
    (!value.is_empty()).then(|| as_typed(value).into_owned())
}

pub(super) fn jaas_file(value: &str) -> Remarked<Option<PathBuf>> {
    any(optional_text(value).as_deref().map(Jaas::path))
}

pub(super) fn add_super_user(config: &mut Config, value: &str) -> Option<Outcome> {
    config.sasl.super_users.extend(optional_text(value));
    Some(Ok(()))
}

/// The ids in stored ACLs depend on reading these keys exactly as ZooKeeper does.
pub(super) fn lower_case_bool(value: &str) -> Remarked<bool> {
    let is_clear = value == "true" || value.eq_ignore_ascii_case("false");
    let remark = (!is_clear).then(|| "counts as false, as in ZooKeeper: only true in lower case turns it on".to_owned());
    Remarked { value: value == "true", remark }
}

/// Merges the two ways to require SASL, and returns a fault for each key whose prerequisite is not set.
pub(super) fn complete(Config { sasl, auth, .. }: &mut Config) -> Vec<(&'static str, Fault)> {
    let requiring_key = if sasl.is_required { REQUIRE_CLIENTS } else { "enforce.auth.schemes" };
    if sasl.is_required {
        auth.enforce_schemes = Some(["sasl".to_owned()].into());
    }
    sasl.is_required = auth.enforce_schemes.iter().flatten().any(|scheme| scheme == "sasl");
    let lacks_file = sasl.jaas_file.is_none();
    let without = |key| Fault::Refuse(Reason::Without { key });
    let checks = [
        // If the SASL provider is configured, a missing JAAS file causes only a warning, because ZooKeeper also starts in that case.
        (sasl.is_required && lacks_file && !sasl.has_scheme, requiring_key, without(JAAS_KEY)),
        (sasl.quorum_required && !sasl.learner_logs_in, SERVER_REQUIRE, without("quorum.auth.learnerRequireSasl=true")),
        (sasl.learner_logs_in && !sasl.quorum_enabled, LEARNER_REQUIRE, without("quorum.auth.enableSasl=true")),
        (sasl.learner_logs_in && sasl.quorum_enabled && lacks_file, LEARNER_REQUIRE, without(JAAS_KEY)),
        (!sasl.learner_logs_in && sasl.quorum_enabled && lacks_file, ENABLE, Fault::Taken(format!("has no effect without {JAAS_KEY}"))),
    ];
    sasl.has_scheme |= sasl.is_required;
    checks.into_iter().filter(|(is_faulty, ..)| *is_faulty).map(|(_, key, fault)| (key, fault)).collect()
}
