//! Decides which candidates have the data to be promoted, and which of them is preferred. These checks prevent data loss in a failover.
//! `rule` separately decides when a promotion is safe.

use std::cmp::Reverse;
use std::time::Duration;

use crate::config::role::Role;
use crate::records::names::Address;
use crate::records::position::Position;
use crate::records::view::RoleView;
use crate::records::{Action, Candidate, Condition, Recovery, Term};

/// Why a host may not become master. The host publishes the message as the `reason` in its status.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle<'a> {
    #[error("the role is paused")]
    Paused,
    #[error("it has lost data: it was at {0}")]
    LostData(&'a Position),
    #[error("it has diverged: it has transactions beyond position {}, where the term of {} ended", .0.position, .0.host)]
    BeyondEnd(&'a Term),
    #[error("it has not reached position {}, where the term of {} ended", .0.position, .0.host)]
    BeforeEnd(&'a Term),
    #[error("it lags more than max_lag ({0:?})")]
    Lags(Duration),
    #[error(
        "it was not in sync when {holder} was lost; bring {holder} back, or run `paddock agent promote {role} --accept-loss`, which \
         can lose acknowledged writes"
    )]
    WasNotInSync { holder: &'a str, role: &'a str },
    #[error(
        "it may lack writes that {holder} has acknowledged; bring {holder} back, or run `paddock agent promote {role} --accept-loss`, \
         which abandons those writes"
    )]
    MayLackWrites { holder: &'a str, role: &'a str },
    #[error(
        "{0} has a replication filter, which makes a switchover or failover lose rows; remove the filter there, or set lossless = false \
         on all hosts"
    )]
    HolderFilters(&'a str),
    #[error("it does not replicate from {0}, or is far behind")]
    NotReplicating(&'a str),
    #[error("it is not in sync with {0} yet")]
    NotInSyncYet(&'a str),
    #[error("the first term waits for the agent of {0}")]
    PeerMissing(&'a Address),
    #[error("the first term waits for {0}, which is {word}", word = .1.word())]
    PeerUnready(&'a str, Condition),
    #[error("{0} has data that this host lacks")]
    PeerAhead(&'a str),
    #[error(
        "the ensemble had lost this role's record, and {host} may have newer data; start its agent and its service, or run \
         `paddock agent promote {role} --accept-loss` to abandon any newer data"
    )]
    HostNotReported { host: String, role: &'a str },
    #[error(
        "the ensemble had lost this role's record, and {host} has data that this host lacks; if no host takes the role, run \
         `paddock agent promote {role} --accept-loss` on the host whose data you want to keep; writes that only other hosts have \
         are lost"
    )]
    AheadAfterRecovery { host: &'a str, role: &'a str },
}

pub(super) fn obstacle<'a>(role: &'a Role, view: &'a RoleView, name: &str, own: &Candidate) -> Option<Obstacle<'a>> {
    if view.is_paused && view.term.as_ref().is_none_or(|term| term.host != name) {
        return Some(Obstacle::Paused);
    } else if !role.has_data() {
        return None;
    }
    let Some(term) = &view.term else { return first_obstacle(role, view, name, own) };
    let holder = &term.host;
    if holder == name && own.position.lacks(&term.position) {
        Some(Obstacle::LostData(&term.position))
    } else if holder != name && term.is_filtered {
        Some(Obstacle::HolderFilters(holder))
    } else if let Some(recovery) = &term.recovery {
        recovery_obstacle(role, view, name, own, (term, recovery))
    } else if holder == name {
        // `term` has only the master's replication position at its last lease renewal, so compare with the standbys too. Diverged hosts are
        // ignored, because their extra transactions were abandoned when another host was promoted.
        let is_ahead =
            |other: &Candidate| other.state == Condition::Standby && other.term == term.number && own.position.lacks(&other.position);
        view.candidates.iter().find(|(host, other)| *host != name && is_ahead(other)).map(|(host, _)| Obstacle::PeerAhead(host))
    } else if term.is_final && term.position.lacks(&own.position) && !term.in_step.contains_key(name) {
        Some(Obstacle::BeyondEnd(term))
    } else if term.is_final && own.position.covers(&term.position) {
        None
    } else if term.is_final && (own.lag.is_some() || term.successor.is_some()) {
        Some(Obstacle::BeforeEnd(term))
    } else if own.lag.is_some_and(|lag| lag > role.max_lag) && !role.lossless {
        Some(Obstacle::Lags(role.max_lag))
    } else if term.in_step.get(name) == Some(&own.instance) {
        // While the role has a holder, the standby stays ready for a planned move.
        let needs_consent = view.token.is_none() && (role.has_manual_failover() || term.has_manual_failover);
        needs_consent.then_some(Obstacle::MayLackWrites { holder, role: &role.name })
    } else if view.token.is_none() {
        Some(Obstacle::WasNotInSync { holder, role: &role.name })
    } else if own.lag.is_none() {
        Some(Obstacle::NotReplicating(holder))
    } else {
        Some(Obstacle::NotInSyncYet(holder))
    }
}

/// Checks whether this host may become the role's first master. All peers must have published their status, as a missing peer may be
/// writable or have more data.
fn first_obstacle<'a>(role: &'a Role, view: &'a RoleView, name: &str, own: &Candidate) -> Option<Obstacle<'a>> {
    let is_there = |peer| view.candidates.values().any(|other| other.address.as_ref() == Some(peer) && other.state == Condition::Standby);
    if let Some(peer) = role.peers.iter().find(|peer| !is_there(peer)) {
        let report = view.candidates.iter().find(|(_, other)| other.address.as_ref() == Some(peer));
        return Some(report.map_or(Obstacle::PeerMissing(peer), |(host, other)| Obstacle::PeerUnready(host, other.state)));
    }
    let ahead = view.candidates.iter().find(|(host, other)| *host != name && own.position.lacks(&other.position));
    ahead.map(|(host, _)| Obstacle::PeerAhead(host))
}

/// Checks whether this host may become master after the ensemble lost its record of the master and an agent rewrote the record. An absent
/// host may have been a later master than the recorded one, or may still be master in another ensemble. All hosts must therefore be demoted
/// and have reported their replication positions.
fn recovery_obstacle<'a>(
    role: &'a Role,
    view: &'a RoleView,
    name: &str,
    own: &Candidate,
    (term, recovery): (&'a Term, &Recovery),
) -> Option<Obstacle<'a>> {
    if let Some(host) = unreported_host(role, view, name, recovery) {
        return Some(Obstacle::HostNotReported { host, role: &role.name });
    }
    // A diverged former master does not count as ahead: its extra transactions were already abandoned when `term` started.
    let is_leftover = |other: &Candidate| other.state == Condition::Diverged && other.last_held.is_some_and(|held| held < term.number);
    let is_ahead = |host: &str, other: &Candidate| {
        if host == term.host { !own.position.covers(&other.position) } else { own.position.lacks(&other.position) && !is_leftover(other) }
    };
    match view.candidates.iter().find(|(host, other)| *host != name && is_ahead(host, other)) {
        Some((host, _)) => Some(Obstacle::AheadAfterRecovery { host, role: &role.name }),
        None => own.position.lacks(&term.position).then_some(Obstacle::BeforeEnd(term)),
    }
}

/// Returns the name or address of a host that has not reported its replication position since an agent rewrote the lost `term` znode.
pub(super) fn unreported_host(role: &Role, view: &RoleView, name: &str, recovery: &Recovery) -> Option<String> {
    let has_reported =
        |report: &Candidate| matches!(report.state, Condition::Standby | Condition::Diverged) && report.term == view.number();
    let has_peer = |peer| view.candidates.values().any(|report| report.address.as_ref() == Some(peer) && has_reported(report));
    let mut hosts = recovery.awaited.iter().chain(view.candidates.keys());
    let host = hosts.find(|host| *host != name && !view.candidates.get(*host).is_some_and(has_reported));
    host.cloned().or_else(|| role.peers.iter().find(|peer| !has_peer(peer)).map(Address::to_string))
}

/// Returns how long after its last renewal a holder without a `fence` hook may still be running `demote`. The last holder need not wait for
/// itself. This host's own hooks count too, because version 0.9.0 does not record the holder's.
pub(super) fn demotion_time(role: &Role, view: &RoleView, name: &str) -> Option<Duration> {
    let term = view.term.as_ref().filter(|term| !term.is_released && (term.host != name || term.recovery.is_some()))?;
    Some(term.timeout / 2 + term.unfenced_ms.map(Duration::from_millis).max(role.unfenced_time())?)
}

/// Returns how long this host waits before trying to become master, so that a better candidate can try first.
pub(super) fn claim_delay(role: &Role, view: &RoleView, name: &str, own: &Candidate) -> Duration {
    match view.term.as_ref().and_then(|term| term.successor.as_deref()) {
        Some(successor) if successor == name => return Duration::ZERO,
        Some(successor) if view.candidates.contains_key(successor) => return role.timeout,
        _ => {}
    }
    let rank = |host: &str, report: &Candidate| {
        (is_preferred(role, report), view.term.as_ref().is_some_and(|term| term.host == host), Reverse(host.to_owned()))
    };
    let has_better = view.candidates.iter().filter(|(host, other)| *host != name && other.is_ready()).any(|(host, other)| {
        own.position.lacks(&other.position) || (!other.position.lacks(&own.position) && rank(host, other) > rank(name, own))
    });
    if has_better { role.timeout / 3 } else { Duration::ZERO }
}

/// Whether a ready standby has all transactions of this host.
pub(super) fn has_equal_standby(view: &RoleView, name: &str, own: &Candidate) -> bool {
    view.candidates.iter().any(|(host, other)| host != name && other.is_ready() && other.position.covers(&own.position))
}

fn is_preferred(role: &Role, report: &Candidate) -> bool {
    role.prefer.is_some() && report.site == role.prefer
}

/// Returns the target of a requested switchover, if that standby is ready.
pub(super) fn switch_target(view: &RoleView, name: &str) -> Option<String> {
    let host = &view.asked(Action::Switch)?.host;
    (host != name && view.candidates.get(host)?.is_ready()).then(|| host.clone())
}
