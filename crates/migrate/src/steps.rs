//! Produces the instructions for the next migration step and for rolling back.
//!
//! Rolling and full-stop migrations both stop observers first and the leader last. This avoids a leader election while ZooKeeper servers
//! are being stopped, during which older releases can lose writes (ZOOKEEPER-4643).

use super::args::{Plan, Target};
use super::check::is;
use super::member::Member;
use super::release::Release;
use super::survey::Survey;
use super::way::Way;

/// The instructions after a successful check: the first step of a rolling migration, or all steps of a full-stop migration.
#[must_use]
pub(crate) fn first(survey: &Survey, plan: &Plan) -> Vec<String> {
    let names: Vec<String> = left(survey, plan.target).iter().map(|member| member.name()).collect();
    let mut lines = next(survey, plan);
    if !names.is_empty() {
        lines.insert(0, format!("back up each member's data directories first; the order is {}", names.join(", then ")));
        let option = plan.target.option();
        lines.insert(
            1,
            format!(
                "if Ambari, an init script or a unit runs a member, stop and start it there, and in between run: paddock switch{option}"
            ),
        );
    }
    lines
}

/// The instructions for replacing the next member.
#[must_use]
pub(crate) fn next(survey: &Survey, plan: &Plan) -> Vec<String> {
    let way = Way::new(survey, plan, plan.target);
    match left(survey, plan.target).first() {
        None => vec![done(plan, &way)],
        Some(member) => replace(survey, member, plan, &way),
    }
}

/// The steps that undo the replacement of this member.
#[must_use]
pub(crate) fn back(survey: &Survey, member: &Member, plan: &Plan) -> Vec<String> {
    replace(survey, member, plan, &Way::new(survey, plan, plan.target.other()))
}

fn done(plan: &Plan, way: &Way) -> String {
    match way.target {
        Target::Paddock => {
            let options = options(plan, &Way { target: Target::Java, ..way.clone() });
            format!("nothing: every member is Paddock; this prints the rollback steps: paddock migrate check {}{options}", plan.servers)
        }
        Target::Java => "nothing: every member is Java".to_owned(),
    }
}

/// All members, in the order in which they stop.
fn in_order(survey: &Survey) -> Vec<&Member> {
    let mut members: Vec<&Member> = survey.members.iter().collect();
    members.sort_by_key(|member| match member.mode() {
        Some("observer") => 0,
        Some("leader" | "standalone") => 2,
        _ => 1,
    });
    members
}

/// The members that still have to be replaced, in the order in which they stop.
fn left(survey: &Survey, target: Target) -> Vec<&Member> {
    in_order(survey).into_iter().filter(|member| !is(member, target)).collect()
}

/// The commands that replace `member`, or all members in a full-stop migration.
fn replace(survey: &Survey, member: &Member, plan: &Plan, way: &Way) -> Vec<String> {
    let mut lines = Vec::new();
    let members = match &way.why_all_stop {
        Some(why) => {
            lines.push(format!("all members stop together, since {why}. Keep these steps, and finish each before you begin the next"));
            in_order(survey)
        }
        None => vec![member],
    };
    let is_all = way.why_all_stop.is_some();
    let running = |member: &Member| if is_all && is(member, way.target) { way.target } else { way.target.other() };
    lines.extend(members.iter().map(|member| stop(member, plan, running(member))));
    lines.extend(members.iter().flat_map(|member| adapt(member, plan, way)));
    lines.extend(members.iter().map(|member| start(member, plan, way.target)));
    lines.extend(members.iter().map(|member| verify(member, plan, way)));
    lines
}

fn stop(member: &Member, plan: &Plan, running: Target) -> String {
    let command = match running {
        Target::Java => format!("zkServer.sh stop {}", plan.config),
        Target::Paddock => "stop the paddock process with SIGTERM".to_owned(),
    };
    format!("on {}, {}: {command}, and wait until it has exited", member.name(), member.mode().unwrap_or("role unknown"))
}

/// The commands that convert a stopped member's files for the product that will run next.
fn adapt(member: &Member, plan: &Plan, way: &Way) -> Vec<String> {
    let name = member.name();
    let config = &plan.config;
    let mut lines = Vec::new();
    if way.target == Target::Java && member.number("paddock_store_disk_bytes").is_some() {
        lines.push(format!("on {name}: paddock snapshot take --config {config}    its znodes are in a disk store"));
    }
    if let Some(release) = way.adapted_release() {
        let direction = way.target.option();
        lines.push(format!("on {name}: paddock migrate files --config {config} --release {release}{direction}    as the server's user"));
    }
    lines
}

fn start(member: &Member, plan: &Plan, target: Target) -> String {
    let command = match target {
        Target::Paddock => "paddock server",
        Target::Java => "zkServer.sh start",
    };
    format!("on {}: {command} {}    as the same user, with the same files", member.name(), plan.config)
}

fn verify(member: &Member, plan: &Plan, way: &Way) -> String {
    let id = member.id.map_or_else(|| member.address.clone(), |id| id.to_string());
    format!("paddock migrate verify {} --member {id}{}", plan.servers, options(plan, way))
}

/// The options that make a later command choose the same steps, even when no ZooKeeper server is left to report its release.
fn options(plan: &Plan, way: &Way) -> String {
    let matters = |release: &Release| plan.release.is_some() || release.needs_translation() || release.obstacle().is_some();
    let release = way.release.filter(matters).map(|release| format!(" --release {release}")).unwrap_or_default();
    format!("{}{release}{}", way.target.option(), if plan.stop_all { " --stop-all" } else { "" })
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{self, plan};
    use super::*;

    #[test]
    fn followers_go_first_and_the_leader_last() {
        let mut survey = fixtures::survey();
        let lines = first(&survey, &plan(Target::Paddock));
        assert!(lines[0].ends_with("the order is server 1 (zk1:2181), then server 3 (zk3:2181), then server 2 (zk2:2181)"), "{lines:?}");
        assert!(lines[1].ends_with("paddock switch") && lines[2].starts_with("on server 1"), "{lines:?}");
        fixtures::status(&mut survey.members[2]).mode = "observer".to_owned();
        assert!(next(&survey, &plan(Target::Paddock))[0].starts_with("on server 3"));
        for index in [0, 2] {
            fixtures::replace(&mut survey.members[index]);
        }
        assert_eq!(
            next(&survey, &plan(Target::Paddock))[0],
            "on server 2 (zk2:2181), leader: zkServer.sh stop /c, and wait until it has exited"
        );
        fixtures::replace(&mut survey.members[1]);
        assert!(next(&survey, &plan(Target::Paddock))[0].starts_with("nothing"));
        assert!(first(&survey, &plan(Target::Paddock))[0].starts_with("nothing"));
    }

    #[test]
    fn a_rollback_starts_the_other_product_on_the_same_files() {
        let survey = fixtures::survey();
        let lines = back(&survey, &survey.members[0], &plan(Target::Paddock));
        assert_eq!(lines[1], "on server 1 (zk1:2181): zkServer.sh start /c    as the same user, with the same files");
        assert_eq!(lines[2], "paddock migrate verify zk1,zk2,zk3 --member 1 --to java");
        assert_eq!(back(&survey, &survey.members[0], &plan(Target::Java))[2], "paddock migrate verify zk1,zk2,zk3 --member 1");
    }

    #[test]
    fn a_full_stop_migration_starts_no_member_before_the_leader_has_stopped() {
        let mut survey = fixtures::survey();
        fixtures::replace(&mut survey.members[0]);
        let lines = next(&survey, &Plan { stop_all: true, ..plan(Target::Paddock) });
        let beginnings = [
            "all members stop together",
            "on server 1 (zk1:2181), follower: stop the paddock process",
            "on server 3 (zk3:2181), follower: zkServer.sh stop /c",
            "on server 2 (zk2:2181), leader: zkServer.sh stop /c",
            "on server 1 (zk1:2181): paddock server /c",
            "on server 3 (zk3:2181): paddock server /c",
            "on server 2 (zk2:2181): paddock server /c",
            "paddock migrate verify zk1,zk2,zk3 --member 1 --stop-all",
            "paddock migrate verify zk1,zk2,zk3 --member 3 --stop-all",
            "paddock migrate verify zk1,zk2,zk3 --member 2 --stop-all",
        ];
        assert!(lines.len() == beginnings.len() && lines.iter().zip(beginnings).all(|(line, part)| line.starts_with(part)), "{lines:#?}");
    }

    #[test]
    fn files_are_adapted_for_the_releases_that_need_it() {
        for (version, there, home) in [("3.4.6", true, true), ("3.5.9", false, true), ("3.8.1", false, true), ("3.8.2", false, false)] {
            let survey = fixtures::survey_of(version);
            let command = format!("paddock migrate files --config /c --release {version}");
            let lines = next(&survey, &plan(Target::Paddock));
            assert_eq!(lines[1].contains(&format!("{command}  ")), there, "{lines:#?}");
            assert_eq!(lines.last().is_some_and(|line| line.ends_with(version)), home, "{lines:#?}");
            let lines = back(&survey, &survey.members[0], &plan(Target::Paddock));
            assert_eq!(lines[1].contains(&format!("{command} --to java  ")), home, "{lines:#?}");
        }
    }
}
