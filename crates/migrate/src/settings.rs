//! Settings of a member's `zoo.cfg` that Paddock does not support.

use std::path::Path;
use std::time::Duration;

use paddock_config::{self as config, Examined, Notice, Problem, Reason};
use paddock_sasl::trial::{self, Verdict};
use paddock_tls::{Options, Tls};

use super::args::Target;
use super::finding::{Level, Report};
use super::membership::Membership;

const ABOUT: &str = "zoo.cfg";
/// Settings without which clients would fail after the migration.
const STOPS: [(&str, &str); 2] = [("secureClientPort", ""), ("localSessionsEnabled", "true")];
/// The time limit for testing Kerberos credentials. It exceeds the default KDC timeout, so that the report can name an unresponsive KDC.
const KDC_TRIAL_LIMIT: Duration = Duration::from_secs(120);

/// Reads the file as the server would, and reports on each setting. `environment` holds the variables of the process.
pub(crate) fn judge(file: &Path, environment: &[(String, String)], membership: Option<&Membership>, target: Target, report: &mut Report) {
    match config::examine(file, environment) {
        Ok(examined) => {
            judge_examined(&examined, environment, membership, report);
            judge_admin_address(&examined, target, report);
            judge_stores(&examined, report);
            judge_metrics_stores(&examined, report);
            judge_logins(&examined, report);
        }
        Err(error) => report.add(Level::Stop, ABOUT, error.to_string()),
    }
}

fn judge_examined(examined: &Examined, environment: &[(String, String)], membership: Option<&Membership>, report: &mut Report) {
    for problem in &examined.problems {
        report.add(if is_local(problem) { Level::Caution } else { Level::Stop }, ABOUT, problem.to_string());
    }
    for notice in &examined.notices {
        let level = if config::is_flag_difference(notice, environment) { Level::Stop } else { level(notice, examined) };
        report.add(level, ABOUT, notice.to_string());
    }
    if let Some(membership) = membership.filter(|membership| membership.members.servers != examined.members.servers) {
        let texts = [&examined.members, &membership.members].map(|members| members.text(0).replace('\n', " "));
        report.add(Level::Caution, ABOUT, format!("lists different members than /zookeeper/config: {} versus {}", texts[0], texts[1]));
    }
    let logs = &examined.config.logs;
    if let Some(file) = logs.audit_path(&examined.config.storage.data_dir).filter(|_| logs.audit_enabled && logs.audit_file.is_none()) {
        let remedy = "to keep the file from Java's logging configuration, set paddock.audit.file";
        report.add(Level::Caution, ABOUT, format!("the audit log will move to {}; {remedy}", file.display()));
    } else if examined.problems.is_empty() && examined.notices.is_empty() {
        report.add(Level::Good, ABOUT, "every setting is supported by Paddock");
    }
}

/// Without `admin.serverAddress`, ZooKeeper listens on all addresses, and Paddock on loopback.
fn judge_admin_address(examined: &Examined, target: Target, report: &mut Report) {
    let text = match target {
        Target::Paddock => {
            "the AdminServer will listen on loopback only, so other hosts cannot poll it. admin.serverAddress=0.0.0.0 makes it reachable, \
             but its web UI then shows znodes to other hosts, as far as the ACLs allow (admin.page.enabled)"
        }
        Target::Java => {
            "ZooKeeper's AdminServer, if it runs, will listen on all addresses. To prevent that, set admin.serverAddress=127.0.0.1"
        }
    };
    if examined.config.http.enabled && examined.config.http.address.is_none() {
        report.add(Level::Caution, ABOUT, text);
    }
}

/// Loads the TLS stores as the server would, because Java accepts some that Paddock does not. Then validates their certificates as a peer
/// would.
fn judge_stores(examined: &Examined, report: &mut Report) {
    let tls = &examined.config.tls;
    for (prefix, is_used) in [("ssl.", tls.serves_clients()), ("ssl.quorum.", tls.ssl_quorum || tls.quorum_port_unification)] {
        let options = Options::from_properties(prefix, &examined.values);
        let Some(store) = options.key_store.as_ref().filter(|_| is_used) else { continue };
        // A missing file is only a warning, because the check may run on a different machine.
        let level = if store.path.exists() { Level::Stop } else { Level::Caution };
        let is_member = prefix == "ssl.quorum." && tls.ssl_quorum && examined.config.ensemble.is_member;
        let options = if is_member { options } else { options.accepting() };
        match if is_member { Tls::load_for_member(options, examined.config.ensemble.own_hosts()) } else { Tls::load(options) } {
            Ok(loaded) => {
                let verdict = loaded.verdict();
                if verdict.faults.is_empty() && verdict.differences.is_empty() {
                    report.add(Level::Good, ABOUT, format!("Paddock can use the stores of {prefix}*"));
                }
                verdict.faults.iter().chain(&verdict.differences).for_each(|finding| report.add(Level::Stop, ABOUT, finding.to_string()));
                verdict.cautions.iter().for_each(|caution| report.add(Level::Caution, ABOUT, caution.to_string()));
                loaded.warnings().into_iter().for_each(|warning| report.add(Level::Caution, ABOUT, warning));
            }
            Err(error) => report.add(level, ABOUT, error.to_string()),
        }
    }
}

/// Loads the TLS stores of the Prometheus port, which the server needs to start. Its peers are scrapers, so the certificates are not
/// validated against the trust store.
fn judge_metrics_stores(examined: &Examined, report: &mut Report) {
    let metrics = &examined.config.metrics;
    let mut options = Options::from_properties(metrics.ssl.prefix, &examined.values);
    if metrics.ssl.client_auth == config::ClientAuth::None {
        options.client_auth = paddock_tls::ClientAuth::None;
    }
    let Some(store) = options.key_store.as_ref().filter(|_| metrics.https_port.is_some()) else { return };
    let level = if store.path.exists() { Level::Stop } else { Level::Caution };
    if let Err(error) = Tls::load(options) {
        report.add(level, ABOUT, error.to_string());
    }
}

/// Reads the JAAS file and its keytabs as the server would, and tries them at the KDC.
fn judge_logins(examined @ Examined { config, .. }: &Examined, report: &mut Report) {
    let file = config.sasl.jaas_file.as_deref();
    let loaded = paddock_sasl::Logins::load(&config.sasl, config.ensemble.is_member);
    for finding in loaded.iter().flat_map(|logins| trial::run(logins, &examined.kerberos_hosts(), KDC_TRIAL_LIMIT)) {
        let level = match finding.verdict {
            Verdict::Works => Level::Good,
            Verdict::Untried => Level::Caution,
            Verdict::Fails | Verdict::CannotJoin => Level::Stop,
        };
        report.add(level, ABOUT, finding.text);
    }
    match loaded {
        Ok(logins) if !logins.warnings.is_empty() => {
            logins.warnings.into_iter().for_each(|warning| report.add(Level::Caution, ABOUT, warning))
        }
        Ok(_) if file.is_some() => report.add(Level::Good, ABOUT, "Paddock can use the JAAS file"),
        Ok(_) => {}
        Err(error) => report.add(if file.is_some_and(Path::exists) { Level::Stop } else { Level::Caution }, ABOUT, error.to_string()),
    }
}

/// Whether a problem may only result from running the check on a different machine than the server.
fn is_local(problem: &Problem) -> bool {
    matches!(problem.reason, Reason::MyIdUnreadable { .. } | Reason::Without { key: paddock_sasl::JAAS_KEY })
}

fn level(notice: &Notice, examined: &Examined) -> Level {
    let value = examined.values.get(&notice.key).map_or("", String::as_str);
    let is_stop = STOPS.iter().any(|(key, on)| notice.key == *key && (on.is_empty() || value.eq_ignore_ascii_case(on)));
    match notice.level {
        _ if is_stop => Level::Stop,
        // In a mixed ensemble, no server may write txns that are too large for the others to read.
        _ if notice.key == "jute.maxbuffer" => Level::Caution,
        // The value `false` of an unknown key may enable a protection.
        _ if config::is_unknown_security_key(&notice.key) => Level::Caution,
        // An unsupported feature does not matter if it is disabled.
        _ if value.eq_ignore_ascii_case("false") => Level::Fact,
        config::Level::Warn => Level::Caution,
        config::Level::Info | config::Level::Debug => Level::Fact,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "dataDir=/nowhere\nclientPort=2181\ninitLimit=5\nsyncLimit=2\nserver.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n";

    fn judged(more: &str, membership: Option<&str>) -> Report {
        let dir = tempfile::tempdir().expect("a folder");
        let file = dir.path().join("zoo.cfg");
        std::fs::write(&file, format!("{FILE}{more}")).expect("writable");
        let mut report = Report::default();
        judge(&file, &[], membership.and_then(Membership::parse).as_ref(), Target::Paddock, &mut report);
        report
    }

    #[test]
    fn settings_that_break_clients_block_and_others_are_reported() {
        let report = judged(
            "nio.numWorkerThreads=3\nsecureClientPort=2281\naudit.impl.class=a.B\njaasLoginRenew=false\njute.maxbuffer=4194304\n",
            None,
        )
        .to_string();
        for (word, part) in [
            ("fact", "nio.numWorkerThreads"),
            ("fact", "jaasLoginRenew"),
            ("stop", "secureClientPort"),
            ("fact", "audit.impl.class"),
            ("warn", "jute.maxbuffer"),
            ("warn", "myid"),
        ] {
            let is_told = report.lines().any(|line| line.starts_with(word) && line.contains(part));
            assert!(is_told, "{word} {part} in {report}");
        }
        assert!(!judged("sslQuorum=true\n", None).is_go());
    }

    #[test]
    fn stores_are_opened() {
        let store = concat!(env!("CARGO_MANIFEST_DIR"), "/../tls/fixtures/rsa.jks");
        let lines = format!("secureClientPort=2281\nssl.clientAuth=none\nssl.keyStore.location={store}\nssl.keyStore.password=");
        assert!(judged(&format!("{lines}changeit"), None).is_go());
        let report = judged(&format!("{lines}wrong"), None);
        assert!(!report.is_go() && report.to_string().contains("rsa.jks: wrong password"), "{report}");
    }

    #[test]
    fn the_stores_for_prometheus_are_opened() {
        let store = concat!(env!("CARGO_MANIFEST_DIR"), "/../tls/fixtures/rsa.jks");
        let keys = format!(
            "className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\nhttpsPort=7443\nssl.need.client.auth=false\n\
             ssl.keyStore.location={store}\nssl.keyStore.password="
        );
        let lines = format!("metricsProvider.{}", keys.replace('\n', "\nmetricsProvider."));
        assert!(judged(&format!("{lines}changeit"), None).is_go());
        assert!(!judged(&format!("{lines}wrong"), None).is_go());
    }

    #[test]
    fn local_sessions_count_when_they_are_on() {
        assert!(judged("localSessionsEnabled=false\n", None).is_go());
        let is_served = config::remark("localSessionsEnabled", "true").is_none();
        assert_eq!(judged("localSessionsEnabled=true\n", None).is_go(), is_served);
    }

    #[test]
    fn a_membership_that_differs_from_the_ensembles_is_reported() {
        let same = judged("", Some("server.1=a:1:2:participant\nserver.2=b:1:2:participant\nserver.3=c:1:2:participant\nversion=0"));
        assert!(!same.to_string().contains("lists different members"), "{same}");
        let other = judged("", Some("server.1=a:1:2:participant\nversion=0"));
        assert!(other.to_string().contains("warn  zoo.cfg: lists different members"), "{other}");
        let mut report = Report::default();
        judge(Path::new("/nowhere/zoo.cfg"), &[], None, Target::Paddock, &mut report);
        assert!(!report.is_go());
    }

    #[test]
    fn an_audit_log_that_moves_gets_a_warning() {
        let warns = |lines| judged(lines, None).to_string().contains("the audit log will move to");
        assert_eq!(["audit.enable=true", "audit.enable=true\npaddock.audit.file=/a", ""].map(warns), [true, false, false]);
    }

    #[test]
    fn the_warning_about_the_admin_servers_address_depends_on_the_direction() {
        for (lines, target, expected) in [
            ("", Target::Paddock, "warn  zoo.cfg: the AdminServer will listen on loopback only"),
            ("", Target::Java, "warn  zoo.cfg: ZooKeeper's AdminServer, if it runs, will listen on all addresses"),
            ("admin.serverAddress=0.0.0.0", Target::Paddock, "go\n"),
            ("admin.enableServer=false", Target::Java, "go\n"),
        ] {
            let mut report = Report::default();
            judge_admin_address(&crate::fixtures::examined(lines), target, &mut report);
            assert!(report.to_string().starts_with(expected), "{report}");
        }
    }
}
