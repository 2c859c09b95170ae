//! Health of the ensemble: members, leader, lag of the followers, equal trees, and whether one member can be stopped.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use paddock_client::cause::ConnectionCause;
use paddock_proto::ids::{ServerId, Zxid};

use super::charset;
use super::finding::{Level, Report};
use super::member::Member;
use super::release::Release;
use super::survey::{Lag, Pace, Survey};

const ABOUT: &str = "ensemble";
pub(crate) const ALLOW_MNTR: &str = "Add mntr to 4lw.commands.whitelist";
/// The remedy for a member whose tree is not the leader's, on either kind of server.
pub(crate) const REFETCH: &str = "If most members agree with the leader, stop this member, run `paddock repair --refetch --config` with its \
     zoo.cfg, and start it: it gets the leader's tree. Otherwise the leader's tree may be the corrupt one";

/// Reports on the ensemble as it is now.
pub(crate) fn judge(survey: &Survey, report: &mut Report) {
    judge_membership(survey, report);
    judge_serving(survey, report);
    judge_leader(survey, report);
    if let Some(pace) = &survey.pace {
        judge_pace(survey, pace, report);
    }
    judge_followers(survey, report);
    judge_trees(survey, report);
    report_uncompared_trees(survey, report);
    judge_redundancy(survey, report);
}

/// Reports on the surveyed members alone, whatever the rest of the ensemble does.
pub(crate) fn judge_surveyed(survey: &Survey, report: &mut Report) {
    judge_serving(survey, report);
    judge_leader(survey, report);
    if let Some(pace) = &survey.pace {
        judge_pace(survey, pace, report);
    }
    judge_trees(survey, report);
}

/// Checks that the given addresses cover all members, because other members cannot be examined.
fn judge_membership(survey: &Survey, report: &mut Report) {
    let Some(membership) = &survey.membership else {
        let why = survey.config_problem.as_deref().unwrap_or("no server answered");
        return report.add(
            Level::Caution,
            ABOUT,
            format!("/zookeeper/config gives no members ({why}): assuming that the given addresses cover all members"),
        );
    };
    if membership.members.servers.is_empty() {
        return;
    }
    let ids: Vec<ServerId> = survey.members.iter().filter_map(|member| member.id).collect();
    let is_complete = ids.len() == survey.members.len();
    let missing: Vec<ServerId> = membership.members.servers.keys().filter(|id| !ids.contains(id)).copied().collect();
    for id in &missing {
        let level = if is_complete { Level::Stop } else { Level::Caution };
        report.add(
            level,
            ABOUT,
            format!(
                "server {id} is a member, but none of the given addresses is known to belong to it: give the client address of every member"
            ),
        );
    }
    for id in ids.iter().filter(|id| !membership.members.servers.contains_key(id)) {
        report.add(Level::Stop, ABOUT, format!("server {id} is not a member of this ensemble: leave its address out"));
    }
    if missing.is_empty() {
        report.add(Level::Good, ABOUT, format!("all {} members were asked, {} of them vote", ids.len(), membership.voter_count()));
    }
    if membership.is_hierarchical() {
        report.add(Level::Caution, ABOUT, "groups and weights define the quorum: check manually whether one member can be stopped");
    }
}

fn judge_serving(survey: &Survey, report: &mut Report) {
    for member in &survey.members {
        match (&member.silence, member.mode()) {
            (_, Some(_)) if member.serves() => {}
            (_, Some(mode)) => report.add(
                Level::Stop,
                &member.name(),
                format!("is in mode {mode:?}: it rejects writes. Restore its connection to a quorum"),
            ),
            (Some(why), None) if member.has_given_session == Some(true) => {
                report.add(Level::Caution, &member.name(), format!("accepts sessions, but does not answer four-letter words: {why}"));
            }
            (_, None) if let Some(why) = &member.denial => {
                report.add(Level::Stop, &member.name(), format!("cannot be checked: {why}. {}", super::verify::CHECK_CREDENTIALS));
            }
            (Some(why), None) if member.silence_cause == Some(ConnectionCause::MayRequireTls) => {
                report.add(Level::Stop, &member.name(), format!("does not answer: {why}. If it does, give --tls-ca and --tls-cert"));
            }
            (Some(why), None) => {
                report.add(Level::Stop, &member.name(), format!("does not answer: {why}. Start it, or correct the address"))
            }
            (None, None) if member.has_given_session == Some(true) => {
                report.add(Level::Caution, &member.name(), "accepts sessions, but reports neither its role nor its version");
            }
            (None, None) => {
                report.add(Level::Stop, &member.name(), "does not serve: it has no leader, or is starting. Wait, or read its log")
            }
        }
    }
}

fn judge_leader(survey: &Survey, report: &mut Report) {
    let leaders: Vec<String> = survey.members.iter().filter(|member| member.leads()).map(Member::name).collect();
    match leaders.as_slice() {
        [one] => report.add(Level::Good, ABOUT, format!("{one} leads")),
        [] => report.add(Level::Stop, ABOUT, "no member is a leader: give the addresses of all members, and wait for their election"),
        several => {
            report.add(Level::Stop, ABOUT, format!("{} are leaders: give the addresses of one ensemble only", several.join(" and ")))
        }
    }
}

fn judge_pace(survey: &Survey, pace: &Pace, report: &mut Report) {
    for (index, (member, lag)) in survey.members.iter().zip(&pace.lags).enumerate().filter(|(_, (member, _))| member.serves()) {
        match lag {
            _ if index == pace.leader => {}
            Lag::None => report.add(Level::Good, &member.name(), format!("has caught up with the leader, zxid {}", pace.zxid)),
            Lag::Behind(reached) => {
                let reached = reached.map_or_else(|| "it reports no zxid".to_owned(), |reached| format!("it is at {reached}"));
                report.add(
                    Level::Stop,
                    &member.name(),
                    format!("did not reach zxid {} of the leader in time, {reached}: give it a longer --timeout", pace.zxid),
                );
            }
        }
    }
}

/// Compares the leader's number of synced followers with the number of voters.
fn judge_followers(survey: &Survey, report: &mut Report) {
    let Some(leader) = survey.leader().filter(|leader| leader.mode() == Some("leader")) else { return };
    let Some(synced) = leader.number("synced_followers") else {
        return report.add(Level::Caution, &leader.name(), format!("not checked: how many followers are in sync. {ALLOW_MNTR}"));
    };
    let wanted = voter_count(survey).saturating_sub(1);
    let advice = match synced.cmp(&(wanted as i64)) {
        Ordering::Equal => "",
        Ordering::Less => ": wait until all members are serving",
        Ordering::Greater => ": give the client address of every member",
    };
    report.expect(advice.is_empty(), Level::Stop, &leader.name(), format!("counts {synced} of {wanted} followers in sync{advice}"));
}

/// Compares the digests of the members at the same zxid, and looks at their counts of mismatches.
fn judge_trees(survey: &Survey, report: &mut Report) {
    for member in &survey.members {
        if let Some(leader) = survey.leader().filter(|leader| leader.address != member.address)
            && let Some(twin) = Twin::of(member, leader)
        {
            judge_twin(member, leader, &twin, report);
        }
        if let Some(count) = member.number("digest_mismatches_count").filter(|count| *count != 0) {
            let others = survey.members.iter().filter(|other| other.address != member.address);
            let agrees_now = others.filter_map(|other| Twin::of(member, other)).any(|twin| twin.agrees());
            judge_mismatches(member, count, agrees_now, report);
        }
    }
}

/// Names the members for which `judge_trees` lacks a digest or a mismatch count, in one warning for each remedy.
fn report_uncompared_trees(survey: &Survey, report: &mut Report) {
    let serving = || survey.members.iter().filter(|member| member.serves());
    let mut by_remedy: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    if let Some(leader) = survey.leader() {
        for member in serving().filter(|member| !member.leads() && !has_common_digest(member, leader)) {
            by_remedy.entry(remedy_for_digests([member, leader])).or_default().push(member.name());
        }
    }
    for (remedy, names) in by_remedy {
        report.add(Level::Caution, "data", format!("not checked: the digests of {} against the leader's. {remedy}", names.join(", ")));
    }
    let names = Vec::from_iter(serving().filter(|member| member.numbers.is_none()).map(Member::name)).join(", ");
    if !names.is_empty() {
        report.add(Level::Caution, "data", format!("not checked: the digest mismatches and local sessions of {names}. {ALLOW_MNTR}"));
    }
}

fn remedy_for_digests(pair: [&Member; 2]) -> &'static str {
    if pair.iter().any(|member| member.release().is_some_and(Release::lacks_digests)) {
        "ZooKeeper before 3.6 has no digests, so only `migrate verify` compares the data, by its znode counts"
    } else if pair.iter().any(|member| member.refused.contains(&"hash")) {
        "Add hash to 4lw.commands.whitelist on every member"
    } else {
        "Make sure that digest.enabled is not false, and check again after 128 more writes"
    }
}

pub(crate) fn has_common_digest(member: &Member, other: &Member) -> bool {
    Twin::of(member, other).is_some()
}

/// The digests of two members at the newest zxid for which both have one. Older digests are ignored: after loading a snapshot, a ZooKeeper
/// server differs until it has replayed the txns written during that snapshot, whereas a real difference persists.
struct Twin<'a> {
    zxid: Zxid,
    own: &'a str,
    other: &'a str,
}

impl<'a> Twin<'a> {
    fn of(member: &'a Member, other: &'a Member) -> Option<Self> {
        let mut common = member.digests.iter().rev().filter_map(|(zxid, own)| Some((*zxid, own, other.digests.get(zxid)?)));
        common.next().map(|(zxid, own, other)| Self { zxid, own, other })
    }

    fn agrees(&self) -> bool {
        self.own == self.other
    }
}

fn judge_twin(member: &Member, leader: &Member, twin: &Twin<'_>, report: &mut Report) {
    let Twin { zxid, own, other } = twin;
    if twin.agrees() {
        return report.add(Level::Good, &member.name(), format!("has the leader's digest at zxid {zxid}"));
    }
    // A Paddock server checks each txn's digest in all common character sets, and counts no mismatch if one of them matches.
    let is_charset = member.release().is_none() && leader.release().is_some() && member.number("digest_mismatches_count") == Some(0);
    let advice = if is_charset {
        format!("The member itself has found no corruption, so the leader's JVM probably does not use UTF-8. {}", charset::REMEDY)
    } else {
        REFETCH.to_owned()
    };
    let text = format!("has a digest mismatch with the leader: digest {own} at zxid {zxid}, the leader's is {other}");
    report_mismatch(member, &text, &advice, report);
}

/// Reports a member's digest mismatch count. ZooKeeper also counts mismatches while it replays txns over a fuzzy snapshot, so only the
/// current digests show whether the trees differ.
fn judge_mismatches(member: &Member, count: i64, agrees_now: bool, report: &mut Report) {
    let seen = format!("has counted {count} digests that did not match");
    if agrees_now {
        return report.add(
            Level::Caution,
            &member.name(),
            format!("{seen}, and agrees now: ZooKeeper counts mismatches when it syncs from a snapshot"),
        );
    }
    let text = format!("{seen}, and nothing shows that it agrees now");
    let advice = format!("Allow the four-letter word hash on every member, and check again after 128 more writes; or: {REFETCH}");
    report_mismatch(member, &text, &advice, report);
}

/// Reports a mismatch, with `advice` for corrupt data. A ZooKeeper server also has mismatches on intact data: if its JVM does not use
/// UTF-8, and at the first start after a change of the character set, when it replays a log with the old digests.
fn report_mismatch(member: &Member, text: &str, advice: &str, report: &mut Report) {
    if member.release().is_none() {
        return report.add(Level::Stop, &member.name(), format!("{text}. {advice}"));
    }
    let cause = "If a znode name is not ASCII, the data may be intact, and the JVM's character set is not UTF-8 or has just changed";
    report.add(Level::Stop, &member.name(), format!("{text}. {cause}. {}", charset::REMEDY));
    report.add(Level::Fact, &member.name(), format!("if the character set is not the cause: {advice}"));
}

/// A member may only be stopped if the rest is still a quorum.
fn judge_redundancy(survey: &Survey, report: &mut Report) {
    let voters = voter_count(survey);
    let quorum = survey.membership.as_ref().map_or(voters / 2 + 1, super::membership::Membership::quorum_size);
    let serving =
        survey.members.iter().filter(|member| is_voter(survey, member) && (member.serves() || member.has_given_session == Some(true)));
    match serving.count() {
        0 => {}
        serving if serving > quorum => {
            report.add(Level::Good, ABOUT, format!("{serving} of {voters} voters serve and {quorum} are a quorum: one can be stopped"));
        }
        serving if serving == voters => {
            report.add(Level::Caution, ABOUT, format!("all {voters} voters are needed: clients are not served while one is replaced"));
        }
        serving => {
            report.add(
                Level::Stop,
                ABOUT,
                format!(
                    "{serving} of {voters} voters serve and {quorum} are a quorum: bring the others back first. A member \
                 that lost its data can start as Paddock with only its myid"
                ),
            );
        }
    }
}

fn voter_count(survey: &Survey) -> usize {
    let listed = survey.membership.as_ref().map(super::membership::Membership::voter_count);
    listed.unwrap_or_else(|| survey.members.iter().filter(|member| member.mode() != Some("observer")).count())
}

fn is_voter(survey: &Survey, member: &Member) -> bool {
    match (&survey.membership, member.id) {
        (Some(membership), Some(id)) => membership.is_voter(id),
        _ => member.mode() != Some("observer"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures;
    use super::*;
    use crate::membership::Membership;

    fn stops(survey: &Survey) -> Vec<String> {
        let mut report = Report::default();
        judge(survey, &mut report);
        let stops = report.findings.into_iter().filter(|finding| finding.level == Level::Stop);
        stops.map(|finding| format!("{}: {}", finding.about, finding.text)).collect()
    }

    #[track_caller]
    fn assert_stops(survey: &Survey, parts: &[&str]) {
        let stops = stops(survey);
        assert_eq!(stops.len(), parts.len(), "{stops:#?}");
        for (stop, part) in stops.iter().zip(parts) {
            assert!(stop.contains(part), "{stop}");
        }
    }

    #[test]
    fn a_healthy_ensemble_can_stop_one_member() {
        let mut report = Report::default();
        judge(&fixtures::survey(), &mut report);
        assert!(report.findings.iter().all(|finding| finding.level == Level::Good), "{report}");
        let text = report.to_string();
        for line in [
            "ok    ensemble: all 3 members were asked, 3 of them vote\n",
            "ok    ensemble: server 2 (zk2:2181) leads\n",
            "ok    server 1 (zk1:2181): has caught up with the leader, zxid 0x100000100\n",
            "ok    server 2 (zk2:2181): counts 2 of 2 followers in sync\n",
            "ok    server 3 (zk3:2181): has the leader's digest at zxid 0x100000100\n",
            "ok    ensemble: 3 of 3 voters serve and 2 are a quorum: one can be stopped\n",
        ] {
            assert!(text.contains(line), "{line} in {text}");
        }
    }

    #[test]
    fn a_member_that_is_down_blocks_the_migration() {
        let mut survey = fixtures::survey();
        let id = survey.members[2].id;
        survey.members[2] = Member { address: "zk3:2181".to_owned(), id, silence: Some("refused".to_owned()), ..Member::default() };
        assert_stops(&survey, &["server 3 (zk3:2181): does not answer: refused", "bring the others back first"]);
    }

    #[test]
    fn an_unlisted_member_blocks_the_migration() {
        let mut survey = fixtures::survey();
        survey.members.pop();
        assert_stops(&survey, &["server 3 is a member", "2 of 3 voters serve"]);
        survey.members[0].id = Some(ServerId(7));
        assert_stops(&survey, &["server 1 is a member", "server 3 is a member", "server 7 is not a member", "1 of 3 voters serve"]);
    }

    #[test]
    fn exactly_one_leader_is_required() {
        let mut survey = fixtures::survey();
        fixtures::status(&mut survey.members[1]).mode = "follower".to_owned();
        assert_stops(&survey, &["no member is a leader"]);
        for member in &mut survey.members[..2] {
            fixtures::status(member).mode = "leader".to_owned();
        }
        assert!(stops(&survey)[0].contains("server 1 (zk1:2181) and server 2 (zk2:2181) are leaders"));
    }

    #[test]
    fn a_lagging_member_blocks_the_migration() {
        let mut survey = fixtures::survey();
        survey.pace.as_mut().expect("there is a leader").lags[0] = Lag::Behind(Some(Zxid(0x1_0000_0001)));
        assert_stops(&survey, &["server 1 (zk1:2181): did not reach zxid 0x100000100 of the leader in time, it is at 0x100000001"]);
    }

    #[test]
    fn a_digest_mismatch_blocks_the_migration() {
        let mut survey = fixtures::survey();
        survey.members[0].digests.insert(Zxid(0x1_0000_0080), "6".to_owned());
        assert_stops(&survey, &[]);
        survey.members[0].digests.insert(Zxid(0x1_0000_0100), "7".to_owned());
        assert_stops(
            &survey,
            &["server 1 (zk1:2181): has a digest mismatch with the leader: digest 7 at zxid 0x100000100, the leader's is 6"],
        );
        survey.members[0].digests.clear();
        assert_stops(&survey, &[]);
        survey.members[0].take("mntr", paddock_client::words::Answer::Text("zk_digest_mismatches_count\t3\n".to_owned()));
        assert_stops(&survey, &["has counted 3 digests that did not match, and nothing shows that it agrees now"]);
        survey.members[0].digests = survey.members[1].digests.clone();
        assert_stops(&survey, &[]);
    }

    #[test]
    fn a_paddock_member_that_accepts_a_zookeeper_leaders_txns_is_not_told_to_refetch() {
        let mut survey = fixtures::survey();
        fixtures::replace(&mut survey.members[0]);
        survey.members[0].digests.insert(Zxid(0x1_0000_0100), "7".to_owned());
        assert_stops(&survey, &["-Dfile.encoding=UTF-8"]);
        fixtures::replace(&mut survey.members[1]);
        assert_stops(&survey, &["--refetch"]);
    }

    #[test]
    fn one_or_two_voters_can_migrate_with_downtime() {
        let mut survey = fixtures::survey();
        survey.members.pop();
        survey.membership = Membership::parse("server.1=a:1:2\nserver.2=b:1:2\n");
        survey.members[1].take("mntr", paddock_client::words::Answer::Text("zk_synced_followers\t1\n".to_owned()));
        let mut report = Report::default();
        judge(&survey, &mut report);
        assert!(report.is_go() && report.to_string().contains("all 2 voters are needed"), "{report}");
        let alone = Survey { members: vec![fixtures::member(0, "standalone")], ..Survey::default() };
        let mut report = Report::default();
        judge(&alone, &mut report);
        assert!(report.is_go() && report.to_string().contains("all 1 voters are needed"), "{report}");
    }

    #[test]
    fn sessions_show_health_if_four_letter_words_are_disallowed() {
        let mut survey = fixtures::survey();
        survey.members[0].status = None;
        survey.members[0].has_given_session = Some(true);
        survey.members[1].numbers = None;
        assert_stops(&survey, &[]);
        survey.members[0].has_given_session = Some(false);
        assert_stops(&survey, &["server 1 (zk1:2181): does not serve", "2 of 3 voters serve"]);
    }

    #[test]
    fn a_zookeeper_servers_mismatches_name_the_character_set_first() {
        let mut member = fixtures::member(0, "standalone");
        member.take("mntr", paddock_client::words::Answer::Text("zk_digest_mismatches_count\t130\n".to_owned()));
        let mut survey = Survey { members: vec![member], ..Survey::default() };
        assert_stops(&survey, &["restart each server twice, one at a time"]);
        let mut report = Report::default();
        judge(&survey, &mut report);
        assert!(report.to_string().contains(REFETCH), "{report}");
        fixtures::replace(&mut survey.members[0]);
        assert_stops(&survey, &["--refetch"]);
    }

    #[test]
    fn each_skipped_comparison_is_a_warning_with_its_remedy() {
        type Change = fn(&mut Member);
        let cases: [(Change, &str); 4] = [
            (|member| member.refused.push("hash"), "Add hash to"),
            (|member| fixtures::status(member).version = "3.5.9-1".to_owned(), "before 3.6 has no digests"),
            (|_| {}, "after 128 more writes"),
            (|member| member.numbers = None, "local sessions of server 1 (zk1:2181). Add mntr to"),
        ];
        for (change, remedy) in cases {
            let mut survey = fixtures::survey();
            survey.members[0].digests.clear();
            change(&mut survey.members[0]);
            let mut report = Report::default();
            judge(&survey, &mut report);
            let text = report.to_string();
            assert!(text.contains("warn  data: not checked: the digests of server 1 (zk1:2181) against"), "{text}");
            assert!(report.is_go() && text.contains(remedy), "{text}");
        }
    }
}
