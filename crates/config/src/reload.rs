//! Comparison of a server's configuration with a newer one: what changes at once, what stays, and what needs a restart.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::error::Reason;
use super::members::Members;
use super::settings::Settings;
use super::text::as_typed;
use super::values::Fault;
use super::zoo_cfg::{Loaded, may_be_secret};
use super::{inert, keys, spelling};

/// Keys that a running server takes. `take_reloadable` has their fields.
pub const RELOADABLE_KEYS: &[&str] = &[
    "4lw.commands.whitelist",
    "audit.enable",
    "connectToLearnerMasterLimit",
    "connectionDecreaseRatio",
    "connectionDropDecrease",
    "connectionDropIncrease",
    "connectionFreezeTime",
    "connectionMaxTokens",
    "connectionTokenFillCount",
    "connectionTokenFillTime",
    "connection_throttle_decrease_ratio",
    "connection_throttle_drop_decrease",
    "connection_throttle_drop_increase",
    "connection_throttle_fill_count",
    "connection_throttle_fill_time",
    "connection_throttle_freeze_time",
    "connection_throttle_global_session_weight",
    "connection_throttle_local_session_weight",
    "connection_throttle_renew_session_weight",
    "connection_throttle_tokens",
    "connection_throttle_weight_enabled",
    "enforceQuota",
    "globalOutstandingLimit",
    "initLimit",
    "largeRequestMaxBytes",
    "largeRequestThreshold",
    "leader.maxConcurrentDiffSyncs",
    "leader.maxConcurrentSnapSyncs",
    "maxClientCnxns",
    "maxCnxns",
    "maxSessionTimeout",
    "minSessionTimeout",
    "observer.election.DelayMs",
    "observer.reconnectDelayMs",
    "observerMaster.sizeLimit",
    "paddock.audit.file",
    "paddock.audit.format",
    "paddock.audit.maxBackups",
    "paddock.audit.maxFileBytes",
    "paddock.logLevel",
    "paddock.maxInputBytes",
    "paddock.maxOutputBytes",
    "paddock.maxRequestBytes",
    "paddock.maxSessions",
    "paddock.maxWatchBytes",
    "paddock.maxWatches",
    "requestThrottleLimit",
    "request_throttle_max_requests",
    "syncLimit",
];

fn take_reloadable(running: &mut Settings, new: &Settings) {
    running.admin.four_letter_whitelist.clone_from(&new.admin.four_letter_whitelist);
    running.connection_throttle = new.connection_throttle.clone();
    running.request_throttle = new.request_throttle.clone();
    running.logs = new.logs.clone();
    running.ensemble.init_limit_ticks = new.ensemble.init_limit_ticks;
    running.ensemble.sync_limit_ticks = new.ensemble.sync_limit_ticks;
    running.ensemble.observer_delay_max_ms = new.ensemble.observer_delay_max_ms;
    running.ensemble.observer_reconnect_delay_max_ms = new.ensemble.observer_reconnect_delay_max_ms;
    running.ensemble.snap_syncs_max = new.ensemble.snap_syncs_max;
    running.ensemble.diff_syncs_max = new.ensemble.diff_syncs_max;
    running.limits.global_outstanding_limit = new.limits.global_outstanding_limit;
    running.limits.large_request_max_bytes = new.limits.large_request_max_bytes;
    running.limits.large_request_threshold_bytes = new.limits.large_request_threshold_bytes;
    running.limits.input_bytes_max = new.limits.input_bytes_max;
    running.limits.output_bytes_max = new.limits.output_bytes_max;
    running.limits.request_bytes_max = new.limits.request_bytes_max;
    running.limits.sessions_max = new.limits.sessions_max;
    running.limits.watch_bytes_max = new.limits.watch_bytes_max;
    running.limits.watches_max = new.limits.watches_max;
    running.network.max_client_cnxns = new.network.max_client_cnxns;
    running.network.max_cnxns = new.network.max_cnxns;
    running.peers.connect_to_leader_limit_ticks = new.peers.connect_to_leader_limit_ticks;
    running.peers.observer_queue_bytes_max = new.peers.observer_queue_bytes_max;
    running.session.configured_min_session_timeout_ms = new.session.configured_min_session_timeout_ms;
    running.session.configured_max_session_timeout_ms = new.session.configured_max_session_timeout_ms;
    running.tree.enforce_quota = new.tree.enforce_quota;
}

/// Every setting as it is written. Some are secrets, so `Debug` shows the keys alone.
#[derive(Clone, Default)]
pub struct Values(pub(super) BTreeMap<String, String>);

impl fmt::Debug for Values {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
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

/// The keys of two configurations, by what a reload does with them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// The new value counts at once.
    pub changed: Vec<Change>,
    /// The old value counts until a restart.
    pub needs_restart: Vec<Change>,
    /// Both have the same value.
    pub unchanged: Vec<String>,
    /// The value differs, and the key has no effect. It may be a misspelt secret, so no value is given.
    pub no_effect: Vec<String>,
}

impl Loaded {
    /// The configuration of a server that runs with this one and reloads `new`, and the differences.
    ///
    /// # Errors
    /// One message for each value that the server cannot take.
    pub fn reloaded(&self, new: &Self) -> Result<(Self, Changes), Vec<String>> {
        let mut next = Self { notices: new.notices.clone(), ..self.clone() };
        take_reloadable(&mut next.settings, &new.settings);
        let (mut changes, mut errors, mut scratch) = (Changes::default(), contradictions(&next.settings), new.settings.clone());
        for key in self.values.0.keys().chain(new.values.0.keys()).collect::<BTreeSet<_>>() {
            let (old, value, name) = (self.values.0.get(key), new.values.0.get(key), as_typed(key).into_owned());
            let shown = |text: &String| if may_be_secret(key) || may_be_secret(text) { "***".into() } else { as_typed(text).into_owned() };
            let change = Change { key: name.clone(), old: old.map(shown), new: value.map(shown) };
            let outcome = value.or(old).and_then(|text| keys::set(&mut scratch, key, text));
            if old == value {
                changes.unchanged.push(name);
            } else if RELOADABLE_KEYS.contains(&key.as_str()) {
                // A start goes on with the default, as ZooKeeper does. Here a slip of the hand would lift a limit that is in force.
                match value.and(outcome) {
                    Some(Err(Fault::Keep(reason) | Fault::Refuse(reason))) => errors.push(format!("{key}: {reason}")),
                    Some(Err(Fault::Taken(_))) => errors.push(format!("{key}: {}", Reason::NotABoolean)),
                    Some(Ok(())) | None => changes.changed.push(change),
                }
                next.values.0.remove(key);
                next.values.0.extend(value.map(|value| (key.clone(), value.clone())));
            } else if outcome.is_none() && (inert::find(key).is_some() || !spelling::is_known(key)) {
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
        let is_moved = (Members::owns(key) || matches!(key, "clientPort" | "clientPortAddress")) && !new.values.0.contains_key(key);
        self.settings.ensemble.reconfig_enabled && new.dynamic_file().is_some() && (is_moved || key == "dynamicConfigFile")
    }

    /// The lines of a dynamic file are not among the values.
    fn changed_dynamic_file(&self, new: &Self) -> Option<Change> {
        let file = self.dynamic_file().filter(|&file| new.dynamic_file() == Some(file))?;
        let change =
            Change { key: "dynamicConfigFile".to_owned(), old: Some(file.clone()), new: Some(format!("{file}, with other members")) };
        (self.settings.ensemble.members != new.settings.ensemble.members).then_some(change)
    }

    fn dynamic_file(&self) -> Option<&String> {
        self.values.0.get("dynamicConfigFile")
    }
}

/// New values that are valid in their file may not fit those that stay until a restart.
fn contradictions(settings: &Settings) -> Vec<String> {
    let (session, ensemble, mut errors) = (&settings.session, &settings.ensemble, Vec::new());
    let (min_ms, max_ms) = (session.min_session_timeout_ms(), session.max_session_timeout_ms());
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
    fn the_list_of_keys_and_the_fields_agree() {
        let start = loaded("").settings;
        assert!(RELOADABLE_KEYS.iter().all(|key| spelling::EFFECTIVE.contains(key)));
        for key in spelling::EFFECTIVE {
            let is_taken = ["77", "7777", "true", "0.5", "json"].iter().any(|value| {
                let (mut running, mut new) = (start.clone(), start.clone());
                keys::set(&mut new, key, value);
                take_reloadable(&mut running, &new);
                running != start
            });
            assert_eq!(is_taken, RELOADABLE_KEYS.contains(key), "{key}");
        }
    }

    #[test]
    fn a_restart_stays_due_and_secrets_stay_hidden() {
        let new = loaded("DigestAuthenticationProvider.superDigest=super:xyzzy\nsuperDigets=xyzzy\nflushDelay=1");
        let (next, first) = loaded("maxCnxns=5").reloaded(&new).expect("valid");
        assert_eq!(first.changed, [Change { key: "maxCnxns".into(), old: Some("5".into()), new: None }]);
        assert_eq!((first.unchanged.join(" "), first.no_effect.join(" ")), ("clientPort dataDir".into(), "flushDelay superDigets".into()));
        assert_eq!(next.settings, loaded("").settings);
        assert!(!format!("{first:?}{new:?}").contains("xyzzy"));
        let (_, second) = next.reloaded(&new).expect("valid");
        assert_eq!((second.changed.len(), second.needs_restart.len()), (0, 1));
    }

    #[test]
    fn values_that_a_start_would_pass_over_are_refused() {
        for (lines, part) in
            [("maxCnxns=1O", "whole number"), ("audit.enable=ture", "true or false"), ("tickTime=9\nmaxSessionTimeout=99", "stays")]
        {
            let errors = loaded("").reloaded(&loaded(lines)).expect_err(lines);
            assert!(errors[0].contains(part), "{errors:?}");
        }
        assert!(loaded("maxCnxns=x").reloaded(&loaded("maxCnxns=x")).is_ok(), "the server has started with it");
    }
}
