//! `paddock migrate verify`: whether a member works after it was replaced.

use std::time::Duration;

use paddock_client::session::SessionError;
use paddock_proto::error_code::ErrorCode;

use super::args::Target;
use super::check::{describe, is};
use super::counts::{Counts, Outcome};
use super::finding::{Level, Report};
use super::health;
use super::member::Member;
use super::release::Kind;
use super::survey::{self, Survey, SurveyedPort};

pub(crate) const CHECK_CREDENTIALS: &str =
    "Repeat the command with a client's credentials: --sasl-kerberos or other --sasl options, --tls-ca and --tls-cert, or PADDOCK_AUTH";

/// How long one run of [`MemberTest`] waits for the member to reach the leader's zxid.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(5);

/// The part of `migrate verify` that concerns one member of either product: it serves a session, and has the leader's data.
#[derive(Debug, Default)]
pub struct MemberTest {
    /// The znode counts of the previous run.
    counts: Option<Counts>,
}

impl MemberTest {
    /// Tests the first of `ports`. Unless it is standalone or a sole member, the second is the leader, or a follower if the first leads.
    ///
    /// # Errors
    /// The problems that were found. The caller may run the test again.
    pub fn run(&mut self, ports: &[SurveyedPort]) -> Result<(), String> {
        let SurveyedPort { host, transport } = ports.first().ok_or("no server was named")?;
        let mut survey = survey::take(ports, CATCH_UP_LIMIT);
        // A member that applies the ACL of `/` has read its tree. The operator may have restarted it already, so this must not fail.
        let is_served = |error: &SessionError| matches!(error, SessionError::Refused { code: ErrorCode::NO_AUTH, .. });
        let problem = survey::try_out(host, transport, CATCH_UP_LIMIT).err().filter(|error| !is_served(error));
        survey.compare(ports, 0);
        survey.counts = survey.counts.map(|new| new.or_difference_of(self.counts));
        self.counts = survey.counts;
        let problems = problems_of_first(&survey, problem.as_ref());
        if problems.is_empty() { Ok(()) } else { Err(problems.join("; ")) }
    }
}

fn problems_of_first(survey: &Survey, problem: Option<&SessionError>) -> Vec<String> {
    let mut report = Report::default();
    judge_service(survey, 0, problem, &mut report);
    health::judge_surveyed(survey, &mut report);
    let stops = report.findings.into_iter().filter(|finding| finding.level == Level::Stop);
    stops.map(|finding| format!("{}: {}", finding.about, finding.text)).collect()
}

/// Reports on the member with this index, and on the ensemble. `problem` is the error of the test session on that member, if any.
pub(crate) fn judge(survey: &Survey, index: usize, problem: Option<&SessionError>, target: Target, report: &mut Report) {
    let member = &survey.members[index];
    let name = member.name();
    describe(member, report);
    if member.serves() {
        match member.kind() {
            Kind::Unknown(_) => report.add(Level::Caution, &name, format!("is {}: cannot tell whether it was replaced", member.kind())),
            kind if is(member, target) => report.add(Level::Good, &name, format!("runs {kind}")),
            kind => report.add(Level::Stop, &name, format!("runs {kind}: replace it first, or correct --member or --to")),
        }
    }
    judge_service(survey, index, problem, report);
    if let Some(count) = member.number("num_alive_connections").filter(|count| *count > 0) {
        report.add(Level::Fact, &name, format!("{count} clients are connected, this command among them"));
    }
    health::judge(survey, report);
}

fn judge_service(survey: &Survey, index: usize, problem: Option<&SessionError>, report: &mut Report) {
    let name = survey.members[index].name();
    match problem {
        None => report.add(Level::Good, &name, "opened a session, synced it, read, and closed it"),
        Some(problem) if problem.is_access_denied() => {
            report.add(Level::Stop, &name, format!("cannot be verified: {problem}. {CHECK_CREDENTIALS}"));
        }
        Some(problem) => report.add(Level::Stop, &name, format!("does not serve a client: {problem}. Verify again, or roll back")),
    }
    if let Some(counts) = survey.counts {
        judge_counts(survey, counts, report);
    }
}

fn judge_counts(survey: &Survey, Counts { index, outcome }: Counts, report: &mut Report) {
    let compared = &survey.members[index];
    let name = compared.name();
    let (when, leader, member) = match outcome {
        Outcome::AtZxid { zxid, leader, member } => (format!("at zxid {zxid}"), leader, member),
        Outcome::Constant { leader, member } => ("in every sample".to_owned(), leader, member),
        // Digests cover the number of znodes.
        Outcome::Unknown if survey.leader().is_some_and(|leader| health::has_common_digest(compared, leader)) => return,
        Outcome::Unknown => {
            let text = "not checked: whether it has as many znodes as the leader. Verify again while no znodes are created or deleted, \
                        with srvr in 4lw.commands.whitelist";
            return report.add(Level::Caution, &name, text);
        }
    };
    let text = format!("has {member} znodes {when}, the leader has {leader}");
    // ZooKeeper 3.4 has /zookeeper/config only if it received a snapshot from Paddock.
    let slack = u64::from(compared.is_before_35() || survey.leader().is_some_and(Member::is_before_35));
    match member.abs_diff(leader) {
        0 => report.add(Level::Good, &name, text),
        more if more <= slack => report.add(Level::Good, &name, text + ": ZooKeeper 3.4 lacks /zookeeper/config"),
        _ => report.add(Level::Stop, &name, format!("{text}. {}", health::REFETCH)),
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures;
    use super::*;
    use paddock_proto::ids::Zxid;

    fn judged(survey: &Survey, problem: Option<&SessionError>, target: Target) -> Report {
        let mut report = Report::default();
        judge(survey, 0, problem, target, &mut report);
        report
    }

    #[test]
    fn a_replaced_member_must_run_the_target_and_serve_clients() {
        let mut survey = fixtures::survey();
        assert!(judged(&survey, None, Target::Paddock).to_string().contains("stop  server 1 (zk1:2181): runs Java 3.9.6: replace it"));
        assert!(judged(&survey, None, Target::Java).is_go());
        fixtures::replace(&mut survey.members[0]);
        let report = judged(&survey, None, Target::Paddock);
        assert!(report.to_string().ends_with("\ngo\n"), "{report}");
        assert!(!judged(&survey, None, Target::Java).is_go());
        let failed = |code| judged(&survey, Some(&SessionError::Refused { what: "sync".to_owned(), code }), Target::Paddock).to_string();
        let broken = failed(ErrorCode::MARSHALLING_ERROR);
        assert!(
            broken.contains("stop  server 1 (zk1:2181): does not serve a client: cannot sync") && broken.contains("roll back"),
            "{broken}"
        );
        let denied = failed(ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH);
        assert!(denied.contains("stop  server 1") && denied.contains("--sasl") && !denied.contains("roll back"), "{denied}");
    }

    #[test]
    fn the_test_of_one_member_ignores_the_product_and_the_absent_members_but_not_the_data() {
        let mut survey = fixtures::survey();
        survey.members.pop();
        assert_eq!(problems_of_first(&survey, None), [""; 0]);
        survey.members[0].digests.insert(Zxid(0x1_0000_0100), "7".to_owned());
        assert!(problems_of_first(&survey, None)[0].starts_with("server 1 (zk1:2181): has a digest mismatch"));
    }

    #[test]
    fn different_znode_counts_block_the_migration() {
        let mut survey = fixtures::survey();
        survey.counts = Some(Counts { index: 0, outcome: Outcome::AtZxid { zxid: Zxid(7), leader: 9, member: 8 } });
        let report = judged(&survey, None, Target::Java);
        assert!(report.to_string().contains("stop  server 1 (zk1:2181): has 8 znodes at zxid 0x7, the leader has 9. If most"), "{report}");
        fixtures::status(&mut survey.members[0]).version = "3.4.6-1".to_owned();
        assert!(judged(&survey, None, Target::Java).is_go());
        survey.counts = Some(Counts { index: 0, outcome: Outcome::AtZxid { zxid: Zxid(7), leader: 9, member: 7 } });
        assert!(!judged(&survey, None, Target::Java).is_go());
    }
}
