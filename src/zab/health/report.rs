//! Reports the health of all members, as this server sees it, for status output and metrics. No protocol decision depends on the report.

use crate::ids::ServerId;
use crate::zab::core::Core;
use crate::zab::wire::health_report::HealthReport;

/// A disk is reported as stalled after it has been blocked for this many health report intervals (seconds).
const STALLED_INTERVALS: i64 = 3;

/// The health measurements of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemberHealth {
    /// The member.
    pub id: ServerId,
    /// How long the member's current disk operation has been blocked.
    pub disk_wait_ms: i64,
    /// The member's median wait for a CPU.
    pub cpu_wait_ms: i64,
    /// The round-trip time from the member to its nearest quorum.
    pub quorum_round_trip_ms: Option<i64>,
    /// The round-trip time from this server to the member.
    pub round_trip_ms: Option<i64>,
    /// The member's `paddock.leaderPriority`. Members with a higher value are preferred as the leader.
    pub priority: u8,
}

/// What is wrong with a member, or with this server's link to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HealthFault {
    /// The member's disk has stalled for this many milliseconds.
    Disk(i64),
    /// The member typically waits this many milliseconds for a CPU.
    Cpu(i64),
    /// The member leads, and its round trip to a quorum (in milliseconds) is much longer than another voter's.
    Distance(i64),
    /// The member has stopped sending health reports.
    Silent,
    /// The member is a live follower of this server, but no data moves on its quorum link.
    StuckLink,
}

/// The health of this server and of the peers that send health reports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EnsembleHealth {
    /// This server, followed by the peers that have reported recently.
    pub(crate) members: Vec<MemberHealth>,
    /// Each detected problem, with the affected member.
    pub health_faults: Vec<(ServerId, HealthFault)>,
}

impl Core {
    /// Reports the health of all members. Stuck quorum connections are left out, because `Leader` tracks them and `Core` does not.
    pub(in crate::zab) fn ensemble_health(&self, now_ms: i64) -> EnsembleHealth {
        let own = (self.own, None, self.own_report(now_ms));
        let others = self.heard_members(now_ms).map(|(sid, contact, health_report)| (sid, contact.round_trip_ms(), health_report));
        let all: Vec<(ServerId, Option<i64>, HealthReport)> = [own].into_iter().chain(others).collect();
        let voters = all.iter().filter(|(sid, ..)| self.membership.is_participant(*sid));
        let nearest_ms = voters.filter_map(|(_, _, health_report)| health_report.quorum_round_trip_ms).min().map_or(0, i64::from);
        let mut report = EnsembleHealth::default();
        for &(id, round_trip_ms, health_report) in &all {
            let reported_ms = health_report.quorum_round_trip_ms.map(i64::from);
            let member = MemberHealth {
                id,
                disk_wait_ms: if id == self.own { self.health.local_health.disk_wait_ms } else { health_report.disk_wait_ms.into() },
                cpu_wait_ms: health_report.cpu_wait_ms.into(),
                quorum_round_trip_ms: if id == self.own { self.quorum_round_trip_ms(now_ms) } else { reported_ms },
                round_trip_ms,
                priority: health_report.priority,
            };
            let disk = (member.disk_wait_ms >= STALLED_INTERVALS * self.timing.report_interval_ms)
                .then_some(HealthFault::Disk(member.disk_wait_ms));
            let cpu = self.lacks_cpu(health_report).then_some(HealthFault::Cpu(member.cpu_wait_ms));
            // CPU starvation also inflates round-trip times, so a member that lacks CPU is not additionally reported as distant.
            let far = reported_ms.filter(|&ms| health_report.has_epoch && cpu.is_none() && self.is_much_lower(nearest_ms, ms));
            report.health_faults.extend([disk, cpu, far.map(HealthFault::Distance)].into_iter().flatten().map(|fault| (id, fault)));
            report.members.push(member);
        }
        let speakers = self.health.contacts.iter().filter(|(_, contact)| contact.sends_reports()).map(|(&sid, _)| sid);
        // Two servers that do not vote exchange no health reports.
        let speakers = speakers.filter(|&sid| self.membership.is_participant(sid) || self.membership.is_participant(self.own));
        report.health_faults.extend(speakers.filter(|sid| all.iter().all(|(id, ..)| id != sid)).map(|sid| (sid, HealthFault::Silent)));
        report
    }
}
