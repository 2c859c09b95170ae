//! Tests of the table of keys: each row against the settings, and the page against the table.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use super::*;
use crate::Config;

/// Sample values. Every key with an effect accepts at least one of them that differs from its default.
const SAMPLES: [&str; 21] = [
    "77",
    "7777",
    "1GiB",
    "true",
    "false",
    "0.5",
    "yes",
    "no",
    "json",
    "compatible",
    "gz",
    "disk",
    "6h",
    "want",
    "dns",
    "SHA-256",
    "zk",
    "/a",
    "sasl:ops",
    PROMETHEUS,
    "super:D/InIHSb7yEEbrWz8b9l71RjZJU=",
];
const PROMETHEUS: &str = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";

fn defaults() -> Config {
    Config::new(Path::new(""), 0)
}

fn spelled() -> impl Iterator<Item = (&'static Key, String)> {
    all().flat_map(|key| key.spellings().map(move |name| (key, name)))
}

/// The settings with a value of this key that is accepted and is not the default.
fn changed(name: &str) -> Option<Config> {
    SAMPLES.iter().find_map(|value| {
        let mut config = defaults();
        (set(&mut config, name, value) == Some(Ok(())) && config != defaults()).then_some(config)
    })
}

#[test]
fn the_reference_page_matches_the_key_table() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join("docs/reference/keys.md");
    let expected = page::text();
    if std::env::var_os("UPDATE_KEYS_PAGE").is_some() {
        fs::write(&file, &expected).expect("writable");
    }
    let is_current = fs::read_to_string(&file).is_ok_and(|found| found == expected);
    assert!(is_current, "docs/reference/keys.md differs from the table: run UPDATE_KEYS_PAGE=1 cargo test --workspace --lib keys::");
}

#[test]
fn the_stated_default_is_the_real_one() {
    for (key, name) in spelled() {
        let mut config = defaults();
        match key.default {
            DefaultValue::Is(value) => {
                assert_eq!(set(&mut config, &name, value), Some(Ok(())), "{name}={value}");
                assert!(config == defaults(), "the default of {name} is not {value}");
            }
            DefaultValue::Unset(_) => {
                let Some((_, value)) = (key.field)(&mut config, &name) else { continue };
                assert!(["None", "\"\"", "[]", "0", "false"].contains(&value.as_str()), "the default of {name} is {value}");
            }
        }
    }
}

#[test]
fn documented_derived_defaults_match_the_settings() {
    let config = Config::new(Path::new("/d"), 1);
    let ticks = |ms: i32| format!("{} ticks", ms / config.session.tick_time_ms);
    let in_data_dir = |path: PathBuf| format!("`{}` in `dataDir`", path.strip_prefix("/d").expect("in dataDir").display());
    for (name, real) in [
        ("minSessionTimeout", ticks(config.session.min_session_timeout_ms())),
        ("maxSessionTimeout", ticks(config.session.max_session_timeout_ms())),
        ("admin.serverPort", crate::HttpSettings::DEFAULT_PORT.to_string()),
        ("paddock.storeDir", in_data_dir(config.storage.store_dir())),
        ("paddock.audit.file", in_data_dir(config.logs.audit_path(Path::new("/d")).expect("a file"))),
    ] {
        assert!(matches!(find(name).expect(name).default, DefaultValue::Unset(words) if words == real), "{name}: {real}");
    }
}

#[test]
fn each_key_has_a_field_of_its_own_and_changes_it() {
    let mut owners = BTreeMap::new();
    for (key, name) in spelled() {
        let Some((field, before)) = (key.field)(&mut defaults(), &name) else { continue };
        let mut config = changed(&name).unwrap_or_else(|| panic!("no sample changes {name}"));
        assert_ne!((key.field)(&mut config, &name), Some((field, before)), "{name}");
        assert_eq!(*owners.entry(field).or_insert(key.names), key.names, "two keys set {field}");
    }
    assert!(owners.len() > 100, "the test sees the keys");
}

#[test]
fn no_key_has_two_rows() {
    let mut seen = BTreeSet::new();
    for name in names() {
        assert!(seen.insert(name.clone()), "{name}");
    }
}

#[test]
fn a_reload_applies_only_reloadable_keys() {
    for (_, name) in spelled() {
        let Some(new) = changed(&name) else { continue };
        let mut running = defaults();
        take_reloadable(&mut running, &new);
        assert!(running == if reloadable_keys().any(|key| key == name) { new } else { defaults() }, "{name}");
    }
    assert!(["maxCnxns", "connectionMaxTokens"].into_iter().all(|name| reloadable_keys().any(|key| key == name)));
}

#[test]
fn a_key_pattern_matches_only_its_own_keys() {
    for name in ["ssl.crl", "ssl.quorum.crl", "superUser", "superUser.ops", "server.3"] {
        assert!(find(name).is_some(), "{name}");
    }
    for name in ["ssl.[quorum.]crl", "ssl.quorum.quorum.crl", "ssl.quorum.authProvider", "superUsers", "crl"] {
        assert!(find(name).is_none(), "{name}");
    }
}

#[test]
fn a_shared_key_changes_its_announced_value() {
    let value = |config: &Config, key: &str| shared_settings(config).into_iter().find(|setting| setting.key == key).expect(key).value;
    for SharedSetting { key, value: default, .. } in shared_settings(&defaults()) {
        // `changed` cannot set the keys that are read with the whole file.
        assert!(changed(&key).is_none_or(|config| value(&config, &key) != default), "{key}");
    }
}

#[test]
fn voters_compare_both_keys_for_local_sessions() {
    let settings = shared_settings(&defaults());
    for key in ["localSessionsEnabled", "localSessionsUpgradingEnabled"] {
        let agreement = settings.iter().find(|setting| setting.key == key).map(|setting| setting.agreement);
        assert_eq!(agreement, Some(Agreement::Voters), "{key}");
    }
}

#[test]
fn no_password_or_hash_is_announced() {
    let mut config = defaults();
    let secrets = Vec::from_iter(names().filter(|name| name.to_lowercase().ends_with("password") || name.ends_with("Digest")));
    assert!(secrets.len() > 10, "the test sees the keys");
    for name in secrets {
        set(&mut config, &name, "super:D/InIHSb7yEEbrWz8b9l71RjZJU=");
    }
    set(&mut config, "paddock.admin.identities", "digest:ops:D/InIHSb7yEEbrWz8b9l71RjZJU=, ip:10.0.0.1");
    let announced = format!("{:?}", shared_settings(&config));
    assert!(announced.contains(r#""digest:ops""#) && !announced.contains("InIHS"));
}
