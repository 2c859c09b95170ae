//! Names the settings that are needed because ZooKeeper 3.10 differs from earlier releases.
//!
//! The server has no version switch. It keeps the defaults of 3.9, and accepts the syntax of both releases. An explicit value means the
//! same everywhere, so the check asks for the missing line.

use std::collections::BTreeMap;

use paddock_config::{Examined, Members};

use super::finding::{Level, Report};
use super::protections::{CHECK_REVOCATION, IGNORED_BEFORE_310, checks_revocation, unset_crl_keys};
use super::release::Release;

const ABOUT: &str = "release";
const CONTAINERS: &str = "znode.container.maxNeverUsedIntervalMs";
const TOTAL_SUFFIX: &str = "paddock.metrics.totalSuffix";

/// Reports what changes when Paddock replaces ZooKeeper 3.10 or newer. `admin_commands` covers the AdminServer.
pub(crate) fn judge_from_310(examined: Option<&Examined>, report: &mut Report) {
    let is_set = |key: &str| examined.is_some_and(|examined| examined.values.contains_key(key));
    if !is_set(CONTAINERS) {
        let text =
            format!("Paddock keeps containers that never had a child: to delete them as ZooKeeper 3.10 does, add {CONTAINERS}=300000");
        report.add(Level::Caution, ABOUT, text);
    }
    if examined.is_some_and(|examined| examined.config.metrics.has_port) && !is_set(TOTAL_SUFFIX) {
        let text = format!("the names of Prometheus counters will lose their _total, so alerts would miss them: add {TOTAL_SUFFIX}=true");
        report.add(Level::Caution, ABOUT, text);
    }
}

/// Reports what changes in a rollback to `release`. `running` are the ensemble's current members, and `properties` the JVM flags.
pub(crate) fn judge_rollback(
    examined: Option<&Examined>,
    running: Option<&Members>,
    properties: &BTreeMap<String, String>,
    release: Option<Release>,
    report: &mut Report,
) {
    let is_310 = release.is_some_and(Release::is_310_or_newer);
    let level = if release.is_some() { Level::Stop } else { Level::Caution };
    let mut lines = examined.map(|examined| &examined.members).into_iter().chain(running).flat_map(|members| members.servers.values());
    if !is_310 && lines.any(|line| line.secure_client_address.is_some()) {
        let text = "ZooKeeper before 3.10 does not start with a secure port in a server line: move it to secureClientPort on every member";
        report.add(level, ABOUT, text);
    }
    let Some(examined) = examined else { return };
    if is_310 {
        changes_in_310(examined, properties).into_iter().for_each(|text| report.add(Level::Caution, ABOUT, text));
    } else {
        needs_310(examined).into_iter().for_each(|text| report.add(level, ABOUT, format!("ZooKeeper before 3.10 {text}")));
    }
    let has_suffix = examined.values.get(TOTAL_SUFFIX).is_some_and(|value| paddock_config::is_switched_on(value));
    if examined.config.metrics.has_port && release.is_some() && has_suffix != is_310 {
        let change = if is_310 { "gain" } else { "lose" };
        report.add(Level::Caution, ABOUT, format!("the names of Prometheus counters will {change} the suffix _total: adapt your alerts"));
    }
}

fn changes_in_310(examined: &Examined, properties: &BTreeMap<String, String>) -> Vec<String> {
    let mut changes = Vec::new();
    let enables_admin = examined.values.get("admin.enableServer").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    if examined.config.http.enabled && !enables_admin {
        changes.push("ZooKeeper 3.10 has no AdminServer by default: to keep it, add admin.enableServer=true".to_owned());
    }
    if !properties.contains_key(CONTAINERS) {
        let value = examined.config.tree.container_max_never_used_interval_ms.unwrap_or(0);
        if value != 300_000 {
            changes.push(format!(
                "ZooKeeper 3.10 deletes containers that had no child for five minutes: to keep the current behavior, add the JVM flag \
                 -D{CONTAINERS}={value}"
            ));
        }
    }
    for key in unset_crl_keys(examined).filter(|_| checks_revocation(properties)) {
        changes.push(format!("-D{CHECK_REVOCATION}=true makes ZooKeeper 3.10 require revocation lists: to prevent that, add {key}=false"));
    }
    changes
}

/// The settings on which an older release fails to start, or loses a protection.
fn needs_310(examined: &Examined) -> Vec<String> {
    let mut found = Vec::new();
    let value = |key: &str| examined.values.get(key).filter(|value| !value.is_empty());
    if value("autopurge.purgeInterval").is_some_and(|value| value.parse::<i32>().is_err()) {
        found.push("does not start with a unit in autopurge.purgeInterval: give a number of hours".to_owned());
    }
    for (key, consequence) in IGNORED_BEFORE_310.into_iter().filter(|(key, _)| value(key).is_some()) {
        found.push(format!("ignores {key}, and {consequence}: use one store for both directions, and remove the key"));
    }
    if examined.config.metrics.https_port.is_some() {
        found.push("ignores metricsProvider.httpsPort, and would serve metrics without TLS: remove the key to accept that".to_owned());
    }
    found
}

#[cfg(test)]
mod tests {
    use super::super::fixtures;
    use super::*;

    const PROMETHEUS: &str = "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n";

    fn rollback(lines: &str, release: Option<Release>) -> Report {
        let mut report = Report::default();
        judge_rollback(Some(&fixtures::examined(lines)), None, &BTreeMap::new(), release, &mut report);
        report
    }

    #[test]
    fn settings_of_3_10_stop_a_rollback_to_an_older_release() {
        let stores = IGNORED_BEFORE_310.map(|(key, _)| format!("{key}=/s"));
        for line in stores.iter().map(String::as_str).chain(["autopurge.purgeInterval=30m", "server.1=a:1:2;3;4"]) {
            assert!(!rollback(line, Some(Release(3, 9, 7))).is_go(), "{line}");
            assert!(rollback(line, Some(Release(3, 10, 0))).is_go(), "{line}");
            assert!(rollback(line, None).to_string().ends_with("go, warnings: 1\n"), "{line}");
        }
        assert!(rollback("autopurge.purgeInterval=24\nssl.server.trustStore.location=", Some(Release(3, 9, 7))).findings.is_empty());
    }

    #[test]
    fn a_rollback_to_3_10_names_the_lines_that_keep_the_behavior() {
        let text = rollback(PROMETHEUS, Some(Release(3, 10, 0))).to_string();
        for part in ["admin.enableServer=true", "maxNeverUsedIntervalMs=0", "gain the suffix"] {
            assert!(text.contains(part), "{text}");
        }
        let decided = format!("{PROMETHEUS}admin.enableServer=true\n{CONTAINERS}=300000\n{TOTAL_SUFFIX}=on");
        assert!(rollback(&decided, Some(Release(3, 10, 0))).findings.is_empty());
    }

    #[test]
    fn a_migration_from_3_10_warns_until_the_lines_are_set() {
        for (lines, count) in [(String::new(), 2), (format!("{CONTAINERS}=0\n{TOTAL_SUFFIX}=false"), 0)] {
            let mut report = Report::default();
            judge_from_310(Some(&fixtures::examined(&format!("{PROMETHEUS}{lines}"))), &mut report);
            assert!(report.is_go() && report.findings.len() == count, "{report}");
        }
    }
}
