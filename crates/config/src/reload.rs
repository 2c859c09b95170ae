//! Comparison of a server's configuration with a newer one: what changes at once, what stays, and what needs a restart.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::config::Config;
use super::error::Reason;
use super::keys::{self, inert};
use super::members::Members;
use super::text::as_typed;
use super::values::Fault;
use super::zoo_cfg::{Loaded, may_be_secret};

/// Every setting as it is written. Some are secrets, so `Debug` shows the keys alone.
#[derive(Clone, Default)]
pub(crate) struct Values {
    pub(super) texts: BTreeMap<String, String>,
}

impl fmt::Debug for Values {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.texts.keys()).finish()
    }
}

/// A key whose value differs. A secret is `***`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The key.
    pub key: String,
    /// The value that the server ran with; `None` if it was not set.
    pub old: Option<String>,
    /// The new value; `None` if it is not set.
    pub new: Option<String>,
}

/// The keys of the old and the new configuration, grouped by how a reload affects them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// Keys whose new value takes effect immediately.
    pub changed: Vec<Change>,
    /// Keys whose old value stays in effect until a restart.
    pub needs_restart: Vec<Change>,
    /// Keys with the same value in both configurations.
    pub unchanged: Vec<String>,
    /// Changed keys that have no effect. Their values are omitted, because a misspelt key may hold a secret.
    pub no_effect: Vec<String>,
}

impl Loaded {
    /// Returns the configuration that results from reloading `new` into this one, and the differences.
    ///
    /// # Errors
    /// One message for each invalid value.
    pub fn reloaded(&self, new: &Self) -> Result<(Self, Changes), Vec<String>> {
        let mut config = self.config.clone();
        keys::take_reloadable(&mut config, &new.config);
        let mut scratch = new.config.clone();
        let mut next = Self { config, notices: new.notices.clone(), values: self.values.clone() };
        let mut changes = Changes::default();
        let mut errors = contradictions(&next.config);
        for key in self.values.texts.keys().chain(new.values.texts.keys()).collect::<BTreeSet<_>>() {
            let old = self.values.texts.get(key);
            let value = new.values.texts.get(key);
            let name = as_typed(key).into_owned();
            let shown = |text: &String| if may_be_secret(key) || may_be_secret(text) { "***".into() } else { as_typed(text).into_owned() };
            let change = Change { key: name.clone(), old: old.map(shown), new: value.map(shown) };
            let outcome = value.or(old).and_then(|text| keys::set(&mut scratch, key, text));
            if old == value {
                changes.unchanged.push(name);
            } else if keys::reloads(key) {
                // At startup an invalid value falls back to the default, as in ZooKeeper. A reload rejects it, so that a typo cannot remove
                // an active limit.
                match value.and(outcome) {
                    Some(Err(Fault::Keep(reason) | Fault::Refuse(reason))) => errors.push(format!("{key}: {reason}")),
                    Some(Err(Fault::Taken(_))) => errors.push(format!("{key}: {}", Reason::NotABoolean)),
                    Some(Ok(())) | None => changes.changed.push(change),
                }
                next.values.texts.remove(key);
                next.values.texts.extend(value.map(|value| (key.clone(), value.clone())));
            } else if outcome.is_none() && (inert::find(key).is_some() || !keys::is_known(key)) {
                changes.no_effect.push(name);
            } else if !self.is_reconfigured(key, new) {
                changes.needs_restart.push(change);
            }
        }
        changes.needs_restart.extend(self.changed_dynamic_file(new));
        if errors.is_empty() { Ok((next, changes)) } else { Err(errors) }
    }

    /// Whether the server itself has rewritten this key for a reconfiguration.
    fn is_reconfigured(&self, key: &str, new: &Self) -> bool {
        let is_port = matches!(key, "clientPort" | "clientPortAddress" | "secureClientPort" | "secureClientPortAddress");
        let is_moved = (Members::owns(key) || is_port) && !new.values.texts.contains_key(key);
        self.config.ensemble.reconfig_enabled && new.dynamic_file().is_some() && (is_moved || key == "dynamicConfigFile")
    }

    /// Detects changed members in the dynamic file, whose lines are not included in `values`.
    fn changed_dynamic_file(&self, new: &Self) -> Option<Change> {
        let file = self.dynamic_file().filter(|&file| new.dynamic_file() == Some(file))?;
        let change =
            Change { key: "dynamicConfigFile".to_owned(), old: Some(file.clone()), new: Some(format!("{file}, with other members")) };
        (self.config.ensemble.members != new.config.ensemble.members).then_some(change)
    }

    fn dynamic_file(&self) -> Option<&String> {
        self.values.texts.get("dynamicConfigFile")
    }
}

/// Finds conflicts between reloaded values and old values that stay in effect until a restart.
fn contradictions(config: &Config) -> Vec<String> {
    let session = &config.session;
    let ensemble = &config.ensemble;
    let mut errors = Vec::new();
    let min_ms = session.min_session_timeout_ms();
    let max_ms = session.max_session_timeout_ms();
    if min_ms > max_ms {
        errors.push(format!(
            "{}, since tickTime stays {} until a restart",
            Reason::SessionClampsCross { min_ms, max_ms },
            session.tick_time_ms
        ));
    }
    if ensemble.is_member && (ensemble.init_limit_ticks == 0 || ensemble.sync_limit_ticks == 0) {
        errors.push("initLimit and syncLimit are required: this server is a member of an ensemble until a restart".to_owned());
    }
    errors
}

#[cfg(test)]
mod tests {
    use super::*;

    fn loaded(lines: &str) -> Loaded {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, format!("dataDir=/d\nclientPort=1\n{lines}\n")).expect("writable");
        crate::load(file.path(), &[]).expect("accepted")
    }

    #[test]
    fn a_needed_restart_is_reported_on_every_reload_without_secrets() {
        let new = loaded("DigestAuthenticationProvider.superDigest=super:xyzzy\nsuperDigets=xyzzy\nflushDelay=1");
        let (next, first) = loaded("maxCnxns=5").reloaded(&new).expect("valid");
        assert_eq!(first.changed, [Change { key: "maxCnxns".into(), old: Some("5".into()), new: None }]);
        assert_eq!((first.unchanged.join(" "), first.no_effect.join(" ")), ("clientPort dataDir".into(), "flushDelay superDigets".into()));
        assert_eq!(next.config, loaded("").config);
        assert!(!format!("{first:?}{new:?}").contains("xyzzy"));
        let (_, second) = next.reloaded(&new).expect("valid");
        assert_eq!((second.changed.len(), second.needs_restart.len()), (0, 1));
    }

    #[test]
    fn a_reload_rejects_invalid_values_that_startup_would_ignore() {
        for (lines, part) in
            [("maxCnxns=1O", "whole number"), ("audit.enable=ture", "true or false"), ("tickTime=9\nmaxSessionTimeout=99", "stays")]
        {
            let errors = loaded("").reloaded(&loaded(lines)).expect_err(lines);
            assert!(errors[0].contains(part), "{errors:?}");
        }
        assert!(loaded("maxCnxns=x").reloaded(&loaded("maxCnxns=x")).is_ok(), "the server has started with it");
    }
}
