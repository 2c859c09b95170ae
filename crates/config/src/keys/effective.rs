//! Lists the value that each key has for a server, and where that value comes from. No listed value may reveal a secret.

use super::{DefaultValue, Key, OPTIONAL_QUORUM, all, find, inert};
use crate::config::Config;
use crate::memory_plan::MemoryPlan;
use crate::notice::Origin;
use crate::text::as_typed;
use crate::values::Fault;
use crate::zoo_cfg::{Examined, may_be_secret};

const DEFAULT: &str = "default";
const MASK: &str = "***";

/// A line or a JVM flag that no later one with the same key overrides.
#[derive(Clone, Debug)]
pub(crate) struct GivenSetting {
    pub(crate) key: String,
    pub(crate) text: String,
    pub(crate) origin: Origin,
}

/// One key of a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EffectiveSetting {
    /// The key, as it is written.
    pub key: String,
    /// The value in effect, `***` for a secret, or `None` if the key is not set.
    pub value: Option<String>,
    /// A file and line, an environment variable, or `default`.
    pub source: String,
    /// What an unset key means, or why the value is not the written one.
    pub note: Option<String>,
}

impl Examined {
    /// All keys in the order of the key reference, followed by the given keys that have no effect.
    #[must_use]
    pub fn effective_settings(&self) -> Vec<EffectiveSetting> {
        let rows: Vec<_> = self.given.iter().map(|given| (find(&given.key), given)).collect();
        let derived = derived_values(&self.config);
        let mut settings = Vec::new();
        for key in all() {
            let mut given: Vec<_> = rows.iter().filter(|(row, _)| row.is_some_and(|row| row.names == key.names)).map(|row| row.1).collect();
            let has_two_forms = key.names[0].contains(OPTIONAL_QUORUM);
            if key.has_field && key.names.len() > 1 && !has_two_forms {
                // The last alias wins.
                given.drain(..given.len().saturating_sub(1));
            }
            settings.extend(given.iter().map(|given| of_given(key, given, &derived)));
            let is_pattern = key.names[0].split('.').any(|part| matches!(part, "N" | "NAME"));
            let is_unset = |name: &String| given.iter().all(|given| has_two_forms && given.key != *name);
            let names = key.spellings().take(if has_two_forms { 2 } else { 1 });
            settings.extend(names.filter(|name| !is_pattern && is_unset(name)).map(|name| of_default(key, name, &derived)));
        }
        settings.extend(rows.iter().filter(|(row, _)| row.is_none()).map(|(_, given)| {
            // An unknown key may be a plugin's credential, or a misspelt password.
            let is_known = inert::find(&given.key).is_some();
            let note = if is_known { "no effect" } else { "unknown key" };
            EffectiveSetting { note: Some(note.to_owned()), ..written(given, if is_known { &given.text } else { MASK }) }
        }));
        settings
    }
}

fn written(given: &GivenSetting, value: &str) -> EffectiveSetting {
    let value = if may_be_secret(&given.key) || may_be_secret(&given.text) { MASK.into() } else { as_typed(value) };
    EffectiveSetting {
        key: as_typed(&given.key).into_owned(),
        value: Some(value.into_owned()),
        source: given.origin.to_string(),
        note: None,
    }
}

fn of_given(key: &Key, given: &GivenSetting, derived: &[(&str, String)]) -> EffectiveSetting {
    let apply = |text: &str| {
        let mut config = Config::default();
        let outcome = (key.set)(&mut config, &given.key, text);
        (config, outcome)
    };
    let (config, outcome) = apply(&given.text);
    if let Some(Err(Fault::Keep(_))) = outcome {
        let note = format!("the value in {} is invalid", given.origin);
        return EffectiveSetting { note: Some(note), ..of_default(key, given.key.clone(), derived) };
    }
    // As in ZooKeeper, a parser raises a small number to the default, and takes a word such as `yes` for false.
    let default = if let DefaultValue::Is(value) = key.default { Some(value) } else { None };
    let mut candidates = default.into_iter().chain(matches!(outcome, Some(Err(Fault::Taken(_)))).then_some("false"));
    let is_parsed = key.has_field && !matches!(outcome, Some(Err(Fault::Refuse(_))));
    written(given, candidates.find(|text| is_parsed && apply(text).0 == config).unwrap_or(&given.text))
}

fn of_default(key: &Key, name: String, derived: &[(&str, String)]) -> EffectiveSetting {
    let (value, note) = match key.default {
        DefaultValue::Is(value) => (Some(value.to_owned()), None),
        DefaultValue::Unset(words) if words.parse::<u64>().is_ok() || matches!(words, "`false`" | "`info`") => {
            (Some(words.replace('`', "")), None)
        }
        DefaultValue::Unset(words) => {
            let value = derived.iter().find(|(derived, _)| *derived == name).map(|(_, value)| value.clone());
            let is_explained = words == "none" || (value.is_some() && words == "required");
            (value, (!is_explained).then(|| words.replace('`', "")))
        }
    };
    EffectiveSetting { key: name, value, source: DEFAULT.to_owned(), note }
}

/// The values that follow from other keys or from the host.
fn derived_values(config: &Config) -> Vec<(&'static str, String)> {
    let plan = MemoryPlan::of(config);
    let network = &config.network;
    let numbers = [
        ("clientPort", network.has_client_port.then_some(network.client_port.into())),
        ("secureClientPort", config.tls.secure_client_port.map(u64::from)),
        ("paddock.memory", plan.memory_bytes),
        ("paddock.maxTreeBytes", plan.tree_bytes_max),
        ("paddock.storeCache", config.storage.store.on_disk.then_some(plan.cache_bytes)),
        ("paddock.maxInputBytes", Some(plan.input_bytes_max)),
        ("paddock.maxRequestBytes", Some(plan.request_bytes_max)),
        ("paddock.maxOutputBytes", Some(plan.output_bytes_max)),
        ("paddock.maxWatchBytes", Some(plan.watch_bytes_max)),
        ("paddock.maxWatches", Some(plan.watches_max.into())),
        ("paddock.maxSessions", Some(plan.sessions_max.into())),
    ];
    let mut values: Vec<_> = numbers.into_iter().filter_map(|(key, number)| Some((key, number?.to_string()))).collect();
    values.push(("minSessionTimeout", config.session.min_session_timeout_ms().to_string()));
    values.push(("maxSessionTimeout", config.session.max_session_timeout_ms().to_string()));
    values.push(("dataLogDir", config.storage.data_log_dir.display().to_string()));
    values
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(lines: &str, flags: &str) -> Vec<EffectiveSetting> {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, format!("dataDir=/d\nclientPort=1\n{lines}\n")).expect("writable");
        crate::examine(file.path(), &[("JVMFLAGS".to_owned(), flags.to_owned())]).expect("readable").effective_settings()
    }

    #[test]
    fn each_key_is_listed_once_with_the_value_in_effect_and_its_source() {
        let lines = "tickTime=1000\nmaxCnxns=1O\nautopurge.snapRetainCount=1\ndigest.enabled=yes\nconnectionMaxTokens=7\n\
                     ssl.quorum.protocol=TLSv1.2\nflushDelay=1\nenforce.auth.enabled=true";
        let all = settings(lines, "-Dzookeeper.snapCount=77");
        for (key, value, source) in [
            ("tickTime", "1000", ":3"),
            ("maxSessionTimeout", "20000", DEFAULT),
            ("maxClientCnxns", "60", DEFAULT),
            ("dataLogDir", "/d", DEFAULT),
            ("admin.serverPort", "8080", DEFAULT),
            ("maxCnxns", "0", DEFAULT),
            ("autopurge.snapRetainCount", "3", ":5"),
            ("digest.enabled", "false", ":6"),
            ("connectionMaxTokens", "7", ":7"),
            ("ssl.quorum.protocol", "TLSv1.2", ":8"),
            ("flushDelay", "1", ":9"),
            ("enforce.auth.enabled", "true", ":10"),
            ("snapCount", "77", "JVMFLAGS"),
        ] {
            let rows: Vec<_> = all.iter().filter(|setting| setting.key == key).collect();
            assert!(matches!(rows[..], [row] if row.value.as_deref() == Some(value) && row.source.ends_with(source)), "{key}: {rows:?}");
        }
        let has = |key: &str| all.iter().any(|setting| setting.key == key);
        assert!(has("ssl.protocol") && !has("connection_throttle_tokens") && !has("server.N"));
    }

    #[test]
    fn secrets_and_unknown_keys_are_masked() {
        let lines = "ssl.keyStore.password=xyzzy\nDigestAuthenticationProvider.superDigest=super:xyzzy\nsuperDigets=xyzzy\n\
                     paddock.admin.identities=digest:a:xyzzy\npaddock.archive.readerDigest=xyzzy";
        let all = settings(lines, "-Dzookeeper.ssl.trustStore.password=xyzzy");
        assert!(!format!("{all:?}").contains("xyzzy"));
        assert_eq!(all.iter().filter(|setting| setting.value.as_deref() == Some(MASK)).count(), 6);
    }
}
