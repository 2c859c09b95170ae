//! `paddock migrate`: checks a running ensemble before and after each member is replaced, and reports whether it is safe to continue.
//!
//! `survey` queries the servers as an ordinary client, and `sources` tests the links between members. `check`, `verify`, `health` and
//! `settings` evaluate the responses, and `way` and `steps` produce the instructions. The evaluation and the parsers (`facts`, `release`,
//! `membership`) do no I/O. Responses are untrusted: every read has time and size limits, and control characters are removed before
//! printing.

#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod admin_commands;
mod args;
mod capacity;
mod charset;
mod check;
mod counts;
mod facts;
mod finding;
mod health;
mod member;
mod membership;
mod newer_defaults;
mod protections;
mod queries;
mod release;
mod rollback;
mod running_jvm;
mod settings;
mod sources;
mod steps;
mod survey;
mod verify;
mod way;

#[cfg(test)]
mod fixtures;

use std::path::Path;
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

pub use admin_commands::admin_commands_warnings;
pub use args::{Action, EXAMPLES, Target};
use args::{Common, Plan};
pub use capacity::{compare_through, compare_with_running};
pub use charset::DigestCharset;
use counts::Counts;
use finding::{Level, Report};
use member::Member;
use membership::Membership;
pub use protections::lost_protections;
pub use release::{Kind, Release};
use running_jvm::RunningJvm;
use survey::Survey;
pub use survey::SurveyedPort;
pub use verify::MemberTest;

use paddock_config::{Config, Examined};
use paddock_console as console;

/// The exit status for invalid arguments.
const INVALID_INVOCATION: u8 = 2;
/// Pause between two checks of an ensemble that is not healthy yet.
const PAUSE: Duration = Duration::from_millis(250);
/// `verify` stops after this many refused logins in a row. A single login can also fail because the server has lost its leader.
const DENIALS_MAX: u32 = 3;

/// The checks that need the server's code. They get the settings of the member that `--config` names.
#[derive(Clone, Copy, Debug)]
pub struct ServerChecks {
    /// Examines the member's data files.
    pub read_files: fn(&Config) -> DigestCharset,
    /// Describes the findings that Paddock would report on the member, but that ZooKeeper ignores.
    pub expected_findings: fn(&Config) -> Vec<String>,
}

/// Runs the action and prints its report. The exit status is 0 if it is safe to continue, 1 if not, and 2 for invalid arguments.
pub fn run(action: &Action, checks: ServerChecks) -> ExitCode {
    let common = action.common();
    let report = Plan::new(common).and_then(|plan| match action {
        Action::Check(_) => Ok(check_all(&plan, common, checks)),
        Action::Verify { member, .. } => verify_one(&plan, common, member),
    });
    match report {
        Ok(report) => {
            let code = if report.is_go() { ExitCode::SUCCESS } else { ExitCode::FAILURE };
            if common.json {
                console::finish(console::characters::json_escaped(&format!("{:#}\n", report.to_json()), true), code)
            } else {
                console::finish(&report, code)
            }
        }
        Err(why) => console::fail(why, INVALID_INVOCATION),
    }
}

fn ports(plan: &Plan) -> Vec<SurveyedPort> {
    plan.hosts.iter().map(|host| SurveyedPort { host: host.clone(), transport: plan.transport.clone() }).collect()
}

/// Queries the servers. ZooKeeper 3.4 does not report its membership, so the server lines of `--config` are used instead.
fn take_survey(plan: &Plan, common: &Common, timeout: Duration) -> Survey {
    let mut survey = survey::take(&ports(plan), timeout);
    if survey.membership.is_none() && survey.members.iter().any(|member| member.is_before_35() && member.mode() != Some("standalone")) {
        let examined = common.config.as_ref().and_then(|file| paddock_config::examine(file, &paddock_config::environment()).ok());
        survey.membership = examined.and_then(|examined| Membership::parse(&examined.members.text(0)));
    }
    survey
}

fn check_all(plan: &Plan, common: &Common, checks: ServerChecks) -> Report {
    let survey = take_survey(plan, common, plan.timeout);
    let mut report = Report::default();
    check::judge(&survey, plan, &mut report);
    let examined = common.config.as_ref().and_then(|file| paddock_config::examine(file, &paddock_config::environment()).ok());
    check::judge_admin_commands(&survey, plan, examined.as_ref().map(|examined| &examined.config.http), &mut report);
    if let Some(file) = &common.config {
        settings::judge(file, &paddock_config::environment(), survey.membership.as_ref(), plan.target, &mut report);
    } else {
        let also = if plan.target == Target::Paddock { "the character set" } else { "syntax that the release lacks" };
        let text = format!("not checked: security settings, JVM flags, and {also}. To check them, add --config on each member");
        report.add(Level::Caution, "zoo.cfg", text);
    }
    match (plan.target, common.config.as_ref().zip(examined.as_ref())) {
        (Target::Paddock, Some((file, examined))) => {
            judge_member(&survey, plan, file, examined, &mut report);
            for text in (checks.expected_findings)(&examined.config) {
                report.add(Level::Caution, "zoo.cfg", text);
            }
            if survey.leader().and_then(Member::release).is_some_and(|release| !release.lacks_digests()) {
                charset::judge_files(&(checks.read_files)(&examined.config), &mut report);
            }
        }
        (Target::Java, member) => judge_rollback(&survey, plan, member.map(|(file, examined)| (file.as_path(), examined)), &mut report),
        (Target::Paddock, None) => {}
    }
    if plan.target == Target::Paddock && check::newest_release(&survey, plan).is_some_and(Release::is_310_or_newer) {
        newer_defaults::judge_from_310(examined.as_ref(), &mut report);
    }
    if report.is_go() {
        report.next = steps::first(&survey, plan);
    }
    report
}

/// Reports what would change if Paddock replaced the member that `file` configures.
fn judge_member(survey: &Survey, plan: &Plan, file: &Path, examined: &Examined, report: &mut Report) {
    let environment = paddock_config::environment();
    capacity::judge(&survey.members, &examined.config, report);
    let properties = paddock_config::jvm_properties(&environment);
    for text in lost_protections(file, examined, properties, check::newest_release(survey, plan), &plan.accepted_keys) {
        report.add(Level::Stop, "security", text);
    }
    if let Some(jvm) = RunningJvm::find(file) {
        running_jvm::judge(&jvm, file, &environment, plan, report);
        charset::judge_jvm(&jvm, &survey.members, report);
    } else if RunningJvm::find_paddock(file).is_none() {
        running_jvm::report_invisible(file, report);
    }
    sources::judge(file, &environment, report);
}

/// Reports what would change if ZooKeeper replaced Paddock. `member` is the file of `--config` and its content.
fn judge_rollback(survey: &Survey, plan: &Plan, member: Option<(&Path, &Examined)>, report: &mut Report) {
    let members = survey.membership.as_ref().map(|membership| &membership.members);
    let environment = paddock_config::environment();
    let properties = paddock_config::jvm_properties(&environment);
    let release = plan.release.or(way::Way::new(survey, plan, plan.target).release);
    let Some((file, examined)) = member else { return newer_defaults::judge_rollback(None, members, &properties, release, report) };
    let mut running = None;
    if let Some(process) = RunningJvm::find_paddock(file) {
        running_jvm::compare(&process, file, &environment, plan, report);
        running = paddock_config::examine(file, &process.variables).ok();
    } else if RunningJvm::find(file).is_none() {
        running_jvm::report_invisible(file, report);
    }
    // The settings of this command and those of the running server both count, and mostly yield the same findings.
    let mut found = Report::default();
    for examined in [examined].into_iter().chain(&running) {
        newer_defaults::judge_rollback(Some(examined), members, &properties, release, &mut found);
        rollback::judge(examined, &properties, release, &plan.accepted_keys, &mut found);
    }
    for finding in found.findings {
        if !report.findings.contains(&finding) {
            report.findings.push(finding);
        }
    }
}

/// Repeats the check until it succeeds or `--timeout` is over: a server that was just started needs a while, and so does an election.
fn verify_one(plan: &Plan, common: &Common, name: &str) -> Result<Report, String> {
    let deadline = Instant::now() + plan.timeout;
    let mut denials = 0;
    let mut counts = None;
    loop {
        let (report, is_denied) = look_at(plan, common, name, deadline.saturating_duration_since(Instant::now()), &mut counts)?;
        denials = if is_denied { denials + 1 } else { 0 };
        if report.is_go() || denials == DENIALS_MAX || Instant::now() >= deadline {
            return Ok(report);
        }
        thread::sleep(PAUSE);
    }
}

/// Checks the member once. Also returns whether it has refused this command's credentials. `counts` passes the znode counts
/// from one attempt to the next.
fn look_at(plan: &Plan, common: &Common, name: &str, timeout: Duration, counts: &mut Option<Counts>) -> Result<(Report, bool), String> {
    let mut survey = take_survey(plan, common, timeout);
    let mut report = Report::default();
    let Some(index) = find(&survey.members, name)? else {
        health::judge(&survey, &mut report);
        let advice = match survey.members.iter().find_map(|member| member.denial.as_ref()) {
            Some(why) => format!("{why}. {}", verify::CHECK_CREDENTIALS),
            None => "start it, or check its log for why it exited".to_owned(),
        };
        report.add(Level::Stop, name, format!("this member is not among the servers that answered: {advice}"));
        // Any server with an unknown id may be the member.
        return Ok((report, survey.members.iter().all(|member| member.id.is_some() || member.denial.is_some())));
    };
    let problem = survey::try_out(&plan.hosts[index], &plan.transport, timeout).err();
    survey.compare(&ports(plan), index);
    survey.counts = survey.counts.map(|new| new.or_difference_of(*counts));
    *counts = survey.counts;
    verify::judge(&survey, index, problem.as_ref(), plan.target, &mut report);
    if let Some(file) = &common.config {
        settings::judge(file, &paddock_config::environment(), survey.membership.as_ref(), plan.target, &mut report);
    }
    if report.is_go() {
        report.next = steps::next(&survey, plan);
    }
    let is_denied = problem.is_some_and(|problem| problem.is_access_denied());
    if !is_denied {
        report.back = steps::back(&survey, &survey.members[index], plan);
    }
    Ok((report, is_denied))
}

/// The index of the member with this id or address; `None` when it may be one that does not answer.
///
/// # Errors
/// When `name` cannot refer to any member.
fn find(members: &[Member], name: &str) -> Result<Option<usize>, String> {
    let by_id = |member: &Member| member.id.is_some_and(|id| id.to_string() == name);
    let found = members.iter().position(|member| member.address == name || by_id(member));
    if found.is_some() || (name.parse::<i64>().is_ok() && members.iter().any(|member| member.id.is_none())) {
        return Ok(found);
    }
    let known: Vec<String> = members.iter().map(Member::name).collect();
    Err(format!("--member {name}: matches none of {}; give one of the addresses, or the number of a server line", known.join(", ")))
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn a_member_is_found_by_number_and_by_address() {
        let mut members = fixtures::survey().members;
        assert_eq!((find(&members, "3"), find(&members, "zk2:2181")), (Ok(Some(2)), Ok(Some(1))));
        assert!(find(&members, "4").is_err_and(|why| why.contains("server 1 (zk1:2181), server 2 (zk2:2181)")));
        members[0].id = None;
        assert_eq!(find(&members, "1"), Ok(None));
        assert!(find(&members, "zk9:2181").is_err());
    }

    #[test]
    fn a_rollback_considers_the_flags_of_the_running_server() {
        let dir = tempfile::tempdir().expect("a folder");
        let file = dir.path().join("zoo.cfg");
        std::fs::write(&file, "dataDir=/nowhere\nsecureClientPort=2\nssl.keyStore.location=/k.pem").expect("writable");
        std::fs::write(dir.path().join("server"), "echo; read line").expect("writable");
        let mut command = Command::new("sh");
        command.args(["server", "zoo.cfg"]).current_dir(&dir).stdin(Stdio::piped()).stdout(Stdio::piped());
        command.env("SERVER_JVMFLAGS", "-Dzookeeper.ssl.crl=true -Dzookeeper.ssl.crl.location=/c");
        let mut server = command.spawn().expect("a shell");
        server.stdout.take().expect("a pipe").read_exact(&mut [0]).expect("the shell has started");
        let examined = paddock_config::examine(&file, &[]).expect("readable");
        let mut report = Report::default();
        judge_rollback(&fixtures::survey(), &fixtures::plan(Target::Java), Some((&file, &examined)), &mut report);
        server.wait().expect("the shell exits when its input is closed");
        for line in ["stop  JVM flags: Paddock runs with -Dzookeeper.ssl.crl, which", "stop  security: ZooKeeper ignores ssl.crl.location"]
        {
            assert!(report.to_string().contains(line), "{report}");
        }
    }
}
