//! Derives findings and health metrics from the state of the ensemble: Zab's health report, the peer connections and this server's role.

use super::status::MemberStatus;
use super::waiting;
use crate::admin::view::{HealthView, PeerView};
use crate::config::{EnsembleSettings, Members, Role};
use crate::findings::{self, Code, Finding};
use crate::ids::ServerId;
use crate::net::peers::Peers;
use crate::server::node::Node;
use crate::zab::{FailedSync, HealthFault, MoveCause, Reason, ServerState, SyncFailure};

/// The codes of the conditions that [`update`] reports.
const POLLED: [Code; 10] = [
    Code::LoopbackAddress,
    Code::MembershipMismatch,
    Code::NotVoting,
    Code::DiskStalled,
    Code::CpuStarvation,
    Code::PeerUnreachable,
    Code::LeaderUnreachable,
    Code::FollowerNotSynced,
    Code::LeaderDistant,
    Code::NoQuorum,
];

const STILL_SYNCHRONIZING: &str =
    "That server is receiving the data that it lacks. Do not restart either server, which would repeat the transfer";

/// Reports the current problems of the ensemble. Of two reports with the same code and server, the later one counts.
pub(in crate::server) fn update(node: &Node, settings: &EnsembleSettings, config_argument: &str) {
    let Some(ensemble) = &node.ensemble else { return };
    let Some(peers) = node.peers() else { return };
    let own = ServerId(settings.server_id);
    let members = ensemble.members.current();
    let status = ensemble.status();
    let mut found = Vec::new();
    let mut add = |code, sid: ServerId, text| found.push((code, format!("server {sid}"), text));
    let faults = node.view_replica(|replica| replica.ordering().health(node.clock.monotonic().now_ms())).health_faults;
    // The caller reports this server's own disk.
    for (sid, fault) in faults.into_iter().filter(|(sid, fault)| *sid != own || !matches!(fault, HealthFault::Disk(_))) {
        let (code, text) = describe(own, sid, fault);
        let host = members.servers.get(&sid).and_then(|member| member.addresses.first()).map_or("unknown", |address| &address.host);
        add(code, sid, format!("{text} (host {host})"));
    }
    let learners = node.view_replica(|replica| replica.learner_progress());
    let synchronizing = node.view_replica(|replica| replica.ordering().synchronizing_learners());
    let is_voter = |sid| members.servers.get(&sid).is_some_and(|member| member.role == Role::Participant);
    // Two observers do not need a connection to each other.
    for &sid in members.servers.keys().filter(|&&sid| sid != own && (is_voter(own) || is_voter(sid))) {
        if let Some(text) = peers.election_failure(sid) {
            add(Code::PeerUnreachable, sid, text);
        } else if status.serving == Some(ServerState::Leading) && is_voter(sid) && !learners.iter().any(|it| it.sid == sid && it.is_synced)
        {
            let advice = if synchronizing.contains(&sid) { STILL_SYNCHRONIZING } else { "Run `paddock status --config` on its host" };
            add(Code::FollowerNotSynced, sid, format!("server {sid} is reachable, but is not in sync with this leader. {advice}"));
        }
    }
    for (sid, failed) in node.view_replica(|replica| replica.ordering().failed_syncs()) {
        add(Code::FollowerNotSynced, sid, cannot_catch_up(sid, failed, peers));
    }
    // Serving members exchange no votes, so after a reconfiguration their last votes are outdated.
    if !settings.reconfig_enabled || status.serving.is_none() {
        peers.membership_mismatches(&members).into_iter().for_each(|(sid, text)| add(Code::MembershipMismatch, sid, text));
    }
    for &sid in ensemble.lost_members.iter().filter(|sid| !members.servers.contains_key(sid)) {
        if let Some(addresses) = peers.connected_from(sid) {
            let text = format!(
                "server {sid} at {addresses} is running, although `paddock repair --force-new-ensemble` has removed it. Stop that server, \
                 because removed servers can form a second ensemble"
            );
            add(Code::MembershipMismatch, sid, text);
        }
    }
    peers.loopback_problem(&members).into_iter().for_each(|text| add(Code::LoopbackAddress, own, text));
    if status.serving.is_some() {
        peers.forget_join_failure();
        if status.awaits_quorum {
            let (code, text) = why_not_serving(&status, &members, peers, &synchronizing);
            add(code, own, text);
        }
    } else {
        waiting::view(node, config_argument).into_iter().for_each(|waiting| add(Code::NotVoting, own, waiting.text));
        let conflict = node.view_replica(|replica| {
            replica.ordering().conflicting_voters().first().copied().filter(|_| replica.ordering().recovery_cause().is_none())
        });
        let (code, text) = conflict.map_or_else(|| why_not_serving(&status, &members, peers, &synchronizing), undecided_conflict);
        add(code, own, text);
    }
    findings::replace(&POLLED, &found);
}

/// Neither history has a quorum, and their zxids are not comparable, so the servers must not choose between them.
fn undecided_conflict(other: ServerId) -> (Code, String) {
    let text = format!(
        "this server has no quorum, because its data has diverged from that of server {other}, as after `--force-new-ensemble` on both. If \
         no absent voter has the data of either, decide which data to keep. Then stop the server with the other data, back up and empty \
         its data directories except for myid, and start it"
    );
    (Code::NoQuorum, text)
}

fn cannot_catch_up(sid: ServerId, failed: FailedSync, peers: &Peers) -> String {
    let own_fault = peers.learner_fault(sid).filter(|_| failed.cause == SyncFailure::ConnectionLost);
    let cause = own_fault.as_deref().unwrap_or(failed.cause.describe());
    format!("server {sid} cannot catch up with this server, and retries with growing pauses (failed attempts: {}): {cause}", failed.count)
}

fn why_not_serving(status: &MemberStatus, members: &Members, peers: &Peers, synchronizing: &[ServerId]) -> (Code, String) {
    if let Some(sid) = synchronizing.first() {
        let text = format!("this server was elected leader, but accepts no writes until server {sid} is in sync. {STILL_SYNCHRONIZING}");
        return (Code::NoQuorum, text);
    }
    if status.reason == Some(Reason::EpochTooOld) {
        let text = "Cannot follow the leader: this server has accepted a later epoch (acceptedEpoch), so the other servers were \
                    probably rolled back. To take their data, stop this server, move its version-2 directories away, and start it";
        return (Code::LeaderUnreachable, text.to_owned());
    }
    let reason = status.reason.unwrap_or(Reason::Started).describe();
    if let Some(text) = peers.join_failure() {
        return (Code::LeaderUnreachable, format!("{text} (cause of the last election: {reason})"));
    }
    let voters = members.servers.iter().filter(|(_, member)| member.role == Role::Participant);
    let missing: Vec<_> =
        voters.filter(|(sid, _)| peers.election_failure(**sid).is_some()).map(|(sid, _)| format!("server {sid}")).collect();
    (Code::NoQuorum, no_quorum(members.count(Role::Participant), &missing, reason))
}

/// `missing` are the voters that this server cannot reach.
fn no_quorum(voters: usize, missing: &[String], reason: &str) -> String {
    let problem = format!("this server has no quorum, and accepts no writes. Of the {voters} voters, it");
    let cause = format!("(cause of the last election: {reason})");
    if missing.is_empty() {
        return format!(
            "{problem} reaches all {cause}. Run `paddock status` on the other servers, whose findings say why they do not vote"
        );
    }
    format!(
        "{problem} cannot reach {} {cause}. Start the missing servers, and check the findings of all servers. If they are permanently \
         lost, see docs/operating/disaster-recovery.md",
        missing.join(" and ")
    )
}

/// Counts an election toward the finding `frequent-elections`, unless a restart or a leadership transfer could have caused it.
pub(super) fn count_election(leader: ServerId, reason: Reason) {
    if matches!(reason, Reason::LeaderSilent | Reason::LeaderSuspected | Reason::QuorumLost | Reason::LeaderMisbehaved) {
        let text = format!(
            "an election began under the leader, server {leader}: {}. Check that all servers have the same tickTime and syncLimit, and \
             then look for pauses and packet loss",
            reason.describe()
        );
        findings::count(Code::FrequentElections, &text);
    }
}

/// The health of the ensemble as this server sees it; `None` on a standalone server.
pub(in crate::server) fn view(node: &Node) -> Option<HealthView> {
    let ensemble = node.ensemble.as_ref()?;
    let report = node.view_replica(|replica| replica.ordering().health(node.clock.monotonic().now_ms()));
    let own = *report.members.first()?;
    let corrupt = ensemble.peers.get().map(|peers| peers.corrupt_links()).unwrap_or_default();
    let peer = |(&id, &corrupt_count): (&ServerId, &u64)| PeerView {
        id: id.0,
        round_trip_ms: report.members.iter().find(|member| member.id == id).and_then(|member| member.round_trip_ms),
        is_link_down: [HealthFault::Silent, HealthFault::StuckLink].iter().any(|&fault| report.health_faults.contains(&(id, fault))),
        corrupt_count,
    };
    let changed = corrupt.iter().filter(|(_, count)| **count > 0).map(|(sid, count)| {
        format!("data from server {sid} to server {} was corrupted in transit and dropped (connections closed: {count})", own.id)
    });
    let sentences = |of_links: bool| {
        let faults = report.health_faults.iter().filter(move |(_, fault)| cause(*fault).is_none() == of_links);
        faults.map(move |&(sid, fault)| describe(own.id, sid, fault)).map(|(code, text)| Finding::new(code, &text).to_string())
    };
    Some(HealthView {
        cpu_wait_ms: own.cpu_wait_ms,
        quorum_round_trip_ms: own.quorum_round_trip_ms,
        priority: own.priority,
        own_causes: report.health_faults.iter().filter(|(sid, _)| *sid == own.id).filter_map(|(_, fault)| cause(*fault)).collect(),
        peers: corrupt.iter().map(peer).collect(),
        moves: MoveCause::ALL.iter().zip(&ensemble.moves).map(|(cause, count)| (cause.name(), count.value())).collect(),
        member_findings: sentences(false).collect(),
        link_findings: sentences(true).chain(changed.map(|text| Finding::new(Code::NetworkCorruption, &text).to_string())).collect(),
    })
}

/// The entry of [`HealthView::CAUSES`] for a health problem; `None` if the problem concerns the connection between two servers.
fn cause(fault: HealthFault) -> Option<&'static str> {
    match fault {
        HealthFault::Disk(_) => Some("disk"),
        HealthFault::Cpu(_) => Some("cpu"),
        HealthFault::Distance(_) => Some("distance"),
        HealthFault::Silent | HealthFault::StuckLink => None,
    }
}

/// Anyone can read these texts with the four-letter word `hlth`, so they must not contain an address, a path or a key.
fn describe(own: ServerId, sid: ServerId, fault: HealthFault) -> (Code, String) {
    match fault {
        HealthFault::Disk(ms) => (Code::DiskStalled, format!("the disk of server {sid} has not answered for at least {} s", ms / 1000)),
        HealthFault::Cpu(ms) => (Code::CpuStarvation, format!("server {sid} lacks CPU: it usually waits {ms} ms for a processor")),
        HealthFault::Distance(ms) => {
            (Code::LeaderDistant, format!("the leader, server {sid}, is {ms} ms from its quorum, and another member is much nearer"))
        }
        HealthFault::Silent => {
            (Code::PeerUnreachable, format!("server {own} receives no heartbeats from server {sid}, which is down or unreachable"))
        }
        HealthFault::StuckLink => {
            (Code::FollowerNotSynced, format!("the quorum link between servers {own} and {sid} has stalled, though both are running"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::no_quorum;

    #[test]
    fn only_an_unreachable_voter_is_called_missing() {
        assert!(!no_quorum(3, &[], "startup").contains("missing"));
        assert!(no_quorum(3, &["server 2".to_owned()], "startup").contains("Start the missing servers"));
    }
}
