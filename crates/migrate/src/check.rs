//! `paddock migrate check`: whether an ensemble can be migrated.

use paddock_config as config;
use paddock_console::size;

use super::admin_commands::admin_commands_warnings;
use super::args::{Plan, Target};
use super::finding::{Level, Report};
use super::health;
use super::member::Member;
use super::release::{Kind, Release};
use super::survey::Survey;
use super::verify::CHECK_CREDENTIALS;
use super::way::Way;

/// The ACL schemes that both ZooKeeper and Paddock support.
const SCHEMES_SERVED: [&str; 7] = ["world", "digest", "ip", "sasl", "x509", "auth", "super"];

/// Reports on the ensemble as a whole.
pub(crate) fn judge(survey: &Survey, plan: &Plan, report: &mut Report) {
    let target = plan.target;
    for member in &survey.members {
        describe(member, report);
    }
    judge_releases(survey, plan, report);
    judge_old_release(survey, plan, report);
    health::judge(survey, report);
    describe_data(survey, report);
    judge_features(survey, target, report);
    describe_self_repair(survey, target, report);
}

/// Reports the data safety limitations that apply while the ensemble has ZooKeeper members.
fn describe_self_repair(survey: &Survey, target: Target, report: &mut Report) {
    let has_java = target == Target::Java || survey.members.iter().any(|member| is(member, Target::Java));
    if has_java && (survey.members.len() > 1 || survey.membership.is_some()) {
        let text = "a ZooKeeper member with an empty directory votes, and can lose acknowledged writes, unless it has db.autocreate=false; \
                    it does not repair corrupt files itself; and it keeps serving after a digest mismatch";
        report.add(Level::Fact, "self-repair", text);
    }
}

/// Describes a member: role, version, size, words that it does not allow, user and directories.
pub(crate) fn describe(member: &Member, report: &mut Report) {
    let Some(status) = &member.status else { return };
    let count = |count: Option<u64>| count.map_or_else(|| "?".to_owned(), |count| count.to_string());
    let zxid = status.zxid.map_or_else(|| "?".to_owned(), |zxid| zxid.to_string());
    let connections = count(status.connection_count);
    let nodes = count(status.node_count);
    let text = format!("{}, {}, zxid {zxid}, {connections} connections, {nodes} znodes", status.mode, member.kind());
    report.add(Level::Fact, &member.name(), text);
    if let Some(line) = member.missing_whitelist() {
        let text = format!("does not allow {}; set this in its zoo.cfg: {line}", member.refused.join(", "));
        report.add(Level::Fact, &member.name(), text);
    }
    if let (Some(conf), Some(environment)) = (&member.conf, &member.environment) {
        let text = format!(
            "runs as user {} on data in {} and log in {}",
            environment.text("user.name").unwrap_or("?"),
            conf.text("dataDir").unwrap_or("?"),
            conf.text("dataLogDir").unwrap_or("?"),
        );
        report.add(Level::Fact, &member.name(), text);
    }
}

fn judge_releases(survey: &Survey, plan: &Plan, report: &mut Report) {
    let mut seen: Vec<Kind> = plan.release.map(Kind::Java).into_iter().collect();
    for kind in survey.members.iter().filter(|member| member.status.is_some()).map(Member::kind) {
        if !seen.contains(&kind) {
            seen.push(kind);
        }
    }
    for kind in &seen {
        match kind {
            Kind::Java(release) => {
                let (level, text) = release.judge();
                report.add(level, "version", text);
            }
            Kind::Paddock(version) => report.add(Level::Fact, "version", format!("some members already run Paddock {version}")),
            Kind::Unknown(_) => report.add(Level::Caution, "version", format!("a member is {kind}: see the releases in docs/migration.md")),
        }
    }
    if seen.iter().filter(|kind| matches!(kind, Kind::Java(_))).count() > 1 {
        report.add(Level::Caution, "version", "the Java servers run several releases: the steps are for the oldest");
    }
    let left = survey.members.iter().filter(|member| !is(member, plan.target)).count();
    report.add(Level::Fact, "version", format!("{left} of {} members are still to be replaced", survey.members.len()));
}

/// Warns about differences between Paddock and an old ZooKeeper release.
fn judge_old_release(survey: &Survey, plan: &Plan, report: &mut Report) {
    let texts: &[&str] = match (Way::new(survey, plan, plan.target).release, plan.target) {
        (None, Target::Java) => &["these steps are for ZooKeeper 3.8.2 or newer. An older one may need more: name it with --release"],
        (Some(release), Target::Java) if release.lacks_containers() => {
            &["ZooKeeper 3.4 has no containers and no TTLs: the steps make such znodes persistent"]
        }
        (Some(release), Target::Paddock) if release.lacks_containers() => &[
            "ZooKeeper 3.4 answers four-letter words that Paddock, like later releases, answers only if whitelisted: if \
             monitoring needs more than \
             srvr, zoo.cfg needs a line such as 4lw.commands.whitelist=srvr,ruok,stat,mntr,conf,envi,hash",
            "ZooKeeper 3.4 has no AdminServer, and Paddock's takes port 8080: if another program needs that port, as Ambari does, \
             zoo.cfg needs admin.serverPort or admin.enableServer=false",
        ],
        _ => &[],
    };
    texts.iter().for_each(|text| report.add(Level::Caution, "version", text));
}

/// Warns about the AdminServer commands that will behave differently. `http` holds the settings of `--config`.
pub(crate) fn judge_admin_commands(survey: &Survey, plan: &Plan, http: Option<&config::HttpSettings>, report: &mut Report) {
    let has_zookeeper = survey.members.iter().any(|member| member.status.is_some() && !is(member, Target::Paddock));
    let release = newest_release(survey, plan).filter(|release| release.is_310_or_newer()).or(Way::new(survey, plan, plan.target).release);
    if plan.target == Target::Paddock && has_zookeeper {
        admin_commands_warnings(release, http).iter().for_each(|text| report.add(Level::Caution, "acl", text));
    } else if let Some(note) = http.filter(|_| plan.target == Target::Paddock).and_then(config::HttpSettings::administrator_note) {
        // The members may run a release of Paddock that needs no administrator.
        report.add(Level::Caution, "acl", note);
    }
}

/// The newest ZooKeeper release that runs, or that `--release` names.
pub(crate) fn newest_release(survey: &Survey, plan: &Plan) -> Option<Release> {
    survey.members.iter().filter_map(Member::release).chain(plan.release).max()
}

/// Whether `member` already runs the target product.
#[must_use]
pub(crate) fn is(member: &Member, target: Target) -> bool {
    match target {
        Target::Paddock => matches!(member.kind(), Kind::Paddock(_)),
        Target::Java => matches!(member.kind(), Kind::Java(_)),
    }
}

fn describe_data(survey: &Survey, report: &mut Report) {
    let leader = survey.leader().or_else(|| survey.members.iter().find(|member| member.numbers.is_some()));
    let Some(leader) = leader.filter(|leader| leader.numbers.is_some()) else { return };
    let number = |name| leader.number(name).unwrap_or_default();
    let text = format!(
        "{} znodes with {} of names and data, {} sessions, {} watches on the leader",
        number("znode_count").max(leader.status.as_ref().and_then(|status| status.node_count).unwrap_or_default() as i64),
        size::format(number("approximate_data_size").try_into().unwrap_or_default()),
        number("global_sessions"),
        number("watch_count"),
    );
    report.add(Level::Fact, "data", text);
    let limit = i64::from(config::DEFAULT_SESSIONS_MAX);
    if number("global_sessions") > limit / 2 {
        report.add(Level::Caution, "data", format!("Paddock holds at most {limit} sessions unless paddock.maxSessions says otherwise"));
    }
}

/// Reports features in use that the target does not support.
fn judge_features(survey: &Survey, target: Target, report: &mut Report) {
    for member in &survey.members {
        judge_local_sessions(member, target, report);
    }
    if target == Target::Java {
        return;
    }
    for member in &survey.members {
        let port = member.conf.as_ref().and_then(|conf| conf.number("secureClientPort")).filter(|port| *port > 0);
        if let Some(port) = port {
            let text = format!(
                "secureClientPort={port} uses TLS: run this check with --config on that member to test its key store and trust store"
            );
            report.add(Level::Fact, &member.name(), text);
        }
    }
    if survey.acl_schemes.is_empty() && survey.members.iter().any(Member::serves) {
        report.add(Level::Caution, "acl", format!("not checked: the ACLs near the root could not be read. {CHECK_CREDENTIALS}"));
    }
    if survey.acl_schemes.contains("sasl") {
        report.add(Level::Caution, "acl", "znodes near the root belong to SASL users: Paddock needs the same JAAS file and JVM flags");
    }
    for scheme in survey.acl_schemes.iter().filter(|scheme| !SCHEMES_SERVED.contains(&scheme.as_str())) {
        let text = format!(
            "znodes near the root belong to scheme {scheme:?}: no client can get that identity from Paddock. Give them ACLs of \
             the schemes sasl, x509, digest or ip first (setAcl)"
        );
        report.add(Level::Stop, "acl", text);
    }
    if survey.membership.as_ref().is_some_and(|membership| membership.version != 0) {
        let text = "its members were changed at run time (reconfig): keep each member's dynamicConfigFile together with its zoo.cfg";
        report.add(Level::Caution, "ensemble", text);
    }
}

/// Reports local sessions, which cannot move to another server in either ZooKeeper or Paddock.
fn judge_local_sessions(member: &Member, target: Target, report: &mut Report) {
    let Some(count) = member.number("local_sessions").filter(|count| *count > 0) else { return };
    match config::remark("localSessionsEnabled", "true").filter(|_| target == Target::Paddock) {
        Some(remark) => report.add(Level::Stop, &member.name(), format!("has {count} local sessions; localSessionsEnabled {remark}")),
        None => {
            let text =
                format!("has {count} local sessions: they end when it is replaced, as with every restart, and their clients open new ones");
            report.add(Level::Caution, &member.name(), text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures;
    use super::*;
    use paddock_client::words::Answer;

    fn judged(survey: &Survey, target: Target) -> Report {
        let mut report = Report::default();
        judge(survey, &fixtures::plan(target), &mut report);
        report
    }

    #[test]
    fn a_migration_from_before_3_9_warns_about_snapshot_and_restore() {
        for (version, target, warns) in
            [("3.8.7-a", Target::Paddock, true), ("3.9.6-a", Target::Paddock, false), ("3.8.7-a", Target::Java, false)]
        {
            let mut report = Report::default();
            judge_admin_commands(&fixtures::survey_of(version), &fixtures::plan(target), None, &mut report);
            assert_eq!(report.to_string().contains("admin.restore.enabled=false"), warns, "{report}");
            assert!(report.is_go());
        }
    }

    #[test]
    fn a_configuration_without_an_administrator_is_reported_after_the_migration_too() {
        let mut survey = fixtures::survey();
        survey.members.iter_mut().for_each(fixtures::replace);
        let mut report = Report::default();
        judge_admin_commands(&survey, &fixtures::plan(Target::Paddock), Some(&config::HttpSettings::default()), &mut report);
        assert_has(&report, "paddock.admin.identities");
    }

    #[track_caller]
    fn assert_has(report: &Report, line: &str) {
        assert!(report.to_string().contains(line), "{line} in {report}");
    }

    #[test]
    fn a_healthy_ensemble_passes_the_check() {
        let report = judged(&fixtures::survey(), Target::Paddock);
        assert!(report.is_go(), "{report}");
        assert_has(&report, "fact  server 1 (zk1:2181): follower, Java 3.9.6, zxid 0x100000100, 3 connections, 9 znodes\n");
        assert_has(&report, "fact  server 1 (zk1:2181): runs as user zookeeper on data in /data/version-2 and log in /data/version-2\n");
        assert_has(&report, "fact  version: 3 of 3 members are still to be replaced\n");
        assert_has(&report, "fact  data: 9 znodes with 1.9 MiB of names and data, 7 sessions, 5 watches on the leader\n");
        assert!(report.to_string().ends_with("\ngo\n"), "{report}");
    }

    #[test]
    fn limitations_of_java_members_are_reported_but_do_not_block() {
        let (mut survey, line) = (fixtures::survey(), "fact  self-repair: a ZooKeeper member with an empty directory votes");
        assert_has(&judged(&survey, Target::Paddock), line);
        survey.members.iter_mut().for_each(fixtures::replace);
        assert!(!judged(&survey, Target::Paddock).to_string().contains(line));
        assert_has(&judged(&survey, Target::Java), line);
    }

    #[test]
    fn disallowed_four_letter_words_are_reported_with_the_whitelist_line() {
        let mut survey = fixtures::survey();
        let mut member = Member::new("zk1:2181".to_owned());
        member.take("srvr", Answer::Text("Zookeeper version: 3.9.6-ab\nMode: follower\nZxid: 0x100000100\n".to_owned()));
        member.take("mntr", Answer::NotAllowed);
        member.take("conf", Answer::NotAllowed);
        member.id = survey.members[0].id;
        survey.members[0] = member;
        let report = judged(&survey, Target::Paddock);
        assert_has(&report, "does not allow mntr, conf; set this in its zoo.cfg: 4lw.commands.whitelist=srvr,ruok,mntr,conf,envi,hash");
        assert!(report.is_go(), "{report}");
    }

    #[test]
    fn each_release_is_reported_once_and_mixed_ensembles_are_noted() {
        let mut survey = fixtures::survey();
        fixtures::status(&mut survey.members[0]).version = "3.9.3-x".to_owned();
        fixtures::replace(&mut survey.members[2]);
        let report = judged(&survey, Target::Paddock);
        assert_has(&report, "warn  version: Java 3.9.3 has a risk at each of its own restarts");
        assert_has(&report, "warn  version: the Java servers run several releases");
        assert_has(&report, "fact  version: 2 of 3 members are still to be replaced\n");
        assert_has(&judged(&survey, Target::Java), "fact  version: 1 of 3 members are still to be replaced\n");
    }

    #[test]
    fn no_zookeeper_release_blocks_a_migration() {
        for version in ["3.4.5", "3.4.6", "3.4.14", "3.5.9", "3.6.4", "3.7.2", "3.8.0", "3.8.4", "3.9.0", "3.9.3"] {
            for target in [Target::Paddock, Target::Java] {
                assert!(judged(&fixtures::survey_of(version), target).is_go(), "{version}");
            }
        }
    }

    #[test]
    fn a_rollback_asks_for_the_release_if_no_server_reports_it() {
        let mut survey = fixtures::survey();
        assert!(!judged(&survey, Target::Java).to_string().contains("--release"));
        survey.members.iter_mut().for_each(fixtures::replace);
        assert_has(&judged(&survey, Target::Java), "warn  version: these steps are for ZooKeeper 3.8.2 or newer");
    }

    #[test]
    fn an_unsupported_feature_blocks_the_migration() {
        let mut survey = fixtures::survey();
        survey.members[0].take("conf", Answer::Text("serverId=1\nsecureClientPort=2281\n".to_owned()));
        survey.acl_schemes.insert("custom".to_owned());
        survey.membership.as_mut().expect("known").version = 5;
        let report = judged(&survey, Target::Paddock);
        assert_has(&report, "fact  server 1 (zk1:2181): secureClientPort=2281 ");
        assert_has(&report, "stop  acl: znodes near the root belong to scheme \"custom\"");
        assert_has(&report, "warn  ensemble: its members were changed at run time");
        assert!(judged(&survey, Target::Java).is_go(), "Java serves all of it");
    }

    #[test]
    fn running_and_configured_local_sessions_get_the_same_verdict() {
        let mut survey = fixtures::survey();
        survey.members[0].take("mntr", Answer::Text("zk_local_sessions\t4\n".to_owned()));
        assert_eq!(judged(&survey, Target::Paddock).is_go(), config::remark("localSessionsEnabled", "true").is_none());
        assert_has(&judged(&survey, Target::Java), "warn  server 1 (zk1:2181): has 4 local sessions: they end when it is replaced");
    }
}
