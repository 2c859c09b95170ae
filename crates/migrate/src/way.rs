//! Chooses between a rolling migration and one that stops the whole ensemble.

use super::args::{Plan, Target};
use super::check::is;
use super::member::Member;
use super::release::{Kind, Release};
use super::survey::Survey;

/// The migration strategy for an ensemble.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Way {
    /// The product that the members migrate to.
    pub target: Target,
    /// The oldest release of ZooKeeper that runs, or that `--release` names.
    pub release: Option<Release>,
    /// Why all members stop together, if they do.
    pub why_all_stop: Option<String>,
}

impl Way {
    /// Chooses the strategy, based on the running releases and the options.
    #[must_use]
    pub(crate) fn new(survey: &Survey, plan: &Plan, target: Target) -> Self {
        let releases: Vec<Release> = survey.members.iter().filter_map(Member::release).chain(plan.release).collect();
        let release = releases.iter().min().copied();
        let is_unknown = |member: &Member| member.status.is_some() && matches!(member.kind(), Kind::Unknown(_));
        // A rolling rollback to 3.4 is safe while a 3.4 server leads, because that leader writes only txns that 3.4 can read.
        let does_java_lead = survey.leader().is_some_and(|leader| is(leader, Target::Java));
        let why_all_stop = if plan.stop_all {
            Some("--stop-all asks for that".to_owned())
        } else if let Some(obstacle) = releases.iter().find_map(|release| release.obstacle()) {
            Some(obstacle)
        } else if plan.release.is_none() && survey.members.iter().any(is_unknown) {
            Some("the release of a member is not known; specify it with --release".to_owned())
        } else if target == Target::Java && release.is_some_and(Release::lacks_containers) && !does_java_lead {
            Some("Paddock leads, and may have written what ZooKeeper 3.4 cannot read".to_owned())
        } else {
            None
        };
        Self { target, release, why_all_stop }
    }

    /// The release for which each member's files must be converted, if a conversion is needed.
    #[must_use]
    pub(crate) fn adapted_release(&self) -> Option<Release> {
        self.release.filter(|release| match self.target {
            Target::Paddock => release.may_lack_snapshot(),
            Target::Java => release.needs_translation(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures;
    use super::*;

    fn all_stop(survey: &Survey, plan: &Plan, target: Target) -> bool {
        Way::new(survey, plan, target).why_all_stop.is_some()
    }

    #[test]
    fn migration_is_rolling_unless_the_releases_are_incompatible() {
        let plan = fixtures::plan(Target::Paddock);
        for version in ["3.4.6-315--1", "3.4.14-4c", "3.5.9-83", "3.6.4--d6", "3.7.2-c0", "3.8.0-${id}", "3.8.4-93", "3.9.1-13"] {
            assert!(!all_stop(&fixtures::survey_of(version), &plan, Target::Paddock), "{version}");
            assert!(all_stop(&fixtures::survey_of(version), &Plan { stop_all: true, ..plan.clone() }, Target::Paddock), "{version}");
        }
        for version in ["3.4.5-cdh6.3.2--1", "3.9.3-c2", "vendor"] {
            assert!(all_stop(&fixtures::survey_of(version), &plan, Target::Paddock), "{version}");
        }
        assert!(!all_stop(&fixtures::survey_of("vendor"), &Plan { release: Some(Release(3, 5, 5)), ..plan }, Target::Paddock));
    }

    #[test]
    fn a_rolling_rollback_to_3_4_requires_a_3_4_leader() {
        let mut survey = fixtures::survey_of("3.4.6-1");
        let plan = fixtures::plan(Target::Java);
        fixtures::replace(&mut survey.members[0]);
        assert!(!all_stop(&survey, &plan, Target::Java));
        fixtures::replace(&mut survey.members[1]);
        assert!(all_stop(&survey, &plan, Target::Java) && !all_stop(&survey, &plan, Target::Paddock));
        fixtures::replace(&mut survey.members[2]);
        assert!(all_stop(&survey, &Plan { release: Some(Release(3, 4, 14)), ..plan.clone() }, Target::Java));
        assert!(!all_stop(&survey, &Plan { release: Some(Release(3, 5, 9)), ..plan }, Target::Java));
    }
}
