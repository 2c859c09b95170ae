//! Checks the recovery rules in every reachable state of a small abstract ensemble. Random simulations miss faults that need several
//! interrupted elections in a row, which a breadth-first search finds at once.
//!
//! The production code decides who may vote, what each voter reports, who wins, and which epochs are skipped. The model supplies Zab itself
//! in coarse steps: elections and rankings are atomic, and there are no messages, timers, weights or reconfigurations.

use std::collections::{BTreeSet, VecDeque};

use super::data_loss::{has_gap_between, may_have_lost_txns, reveals_loss};
use super::{Candidacy, ReadableCopy, StartFindings, VoteEligibility, Winner, judge};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::{Membership, Recovered, Vote, fixture};

const VOTERS_MAX: usize = 5;
const TXNS_MAX: usize = 4;

/// A set of servers or txns, with one bit for each index. Txns are numbered in the order of their proposals.
type Set = u8;

fn elements(set: Set) -> impl Iterator<Item = usize> {
    (0..VOTERS_MAX).filter(move |index| set & 1 << index != 0)
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Disk {
    #[default]
    Intact,
    Wiped,
    Corrupt,
    /// An intact copy of a running server, which may be old.
    Copied,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Role {
    #[default]
    Looking,
    Promised,
    Following,
    Elected,
    Leading,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Server {
    accepted: u16,
    current: u16,
    log: Set,
    /// The txns after a corrupt record.
    hidden: Set,
    disk: Disk,
    has_diverged: bool,
    /// Whether a loss record applies to the log.
    has_loss: bool,
    role: Role,
    /// The number of the election that gave this server its role. Unlike an epoch, it cannot repeat.
    election: u8,
}

impl Server {
    fn looking(self) -> Self {
        Self { role: Role::Looking, election: 0, ..self }
    }

    fn key(self) -> u64 {
        let flags = self.disk as u64 | (self.role as u64) << 2 | u64::from(self.has_diverged) << 5 | u64::from(self.has_loss) << 6;
        let epochs = u64::from(self.accepted) << 16 | u64::from(self.current);
        epochs << 32 | u64::from(self.log) << 24 | u64::from(self.hidden) << 16 | u64::from(self.election) << 8 | flags
    }
}

/// What has happened so far, as no single server knows it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Past {
    zxids: [Zxid; TXNS_MAX],
    /// The epoch in which each txn was acknowledged.
    committed_in: [u16; TXNS_MAX],
    acknowledged: Set,
    /// The txns whose loss an operator has accepted.
    waived: Set,
    was_forced: bool,
    /// The last epoch that was established without an acknowledged txn. A txn of this or a later epoch ends the sessions.
    lost_in: u16,
    /// The clock is assumed to advance between two recoveries. It stays at 0 for the first, so that it cannot hide a missing margin.
    clock_epoch: u16,
    writes: u8,
    faults: u8,
    elections: u8,
}

#[derive(Clone, Copy, Debug, Default)]
struct State {
    servers: [Server; VOTERS_MAX],
    past: Past,
}

impl State {
    fn last(&self, txns: Set) -> Zxid {
        txns.checked_ilog2().map_or(Zxid::ZERO, |index| self.past.zxids[index as usize])
    }

    fn with(mut self, index: usize, server: Server) -> Self {
        self.servers[index] = server;
        self
    }

    fn summary(&self, index: usize) -> (u16, Zxid) {
        (self.servers[index].current, self.last(self.servers[index].log))
    }

    /// Identifies the state regardless of the servers' order, and of their roles under leaders that are gone.
    fn key(&self) -> ([u64; VOTERS_MAX], Past) {
        let is_led =
            |election| self.servers.iter().any(|other| other.election == election && matches!(other.role, Role::Elected | Role::Leading));
        let mut servers = self.servers.map(|server| if is_led(server.election) { server } else { server.looking() }.key());
        servers.sort_unstable();
        (servers, self.past)
    }

    /// Starts the production code on a server's files.
    fn eligibility(&self, index: usize) -> VoteEligibility {
        let server = self.servers[index];
        let is_corrupt = matches!(server.disk, Disk::Corrupt | Disk::Copied);
        let current_epoch = Some(Epoch(server.current.into()));
        let last_zxid = self.last(server.log);
        let mut eligibility = VoteEligibility::new(&Recovered {
            membership: None,
            accepted_epoch: Some(Epoch(server.accepted.into())),
            current_epoch,
            last_zxid,
            recent: Vec::new(),
            is_uninitialized: is_corrupt,
            is_corrupt,
            may_be_wiped: true,
            is_declared_new: false,
        });
        let findings = StartFindings {
            copy: is_corrupt.then(|| ReadableCopy::new(last_zxid, None, self.last(server.hidden), true).with_current_epoch(current_epoch)),
            has_diverged: server.has_diverged,
            clock_epoch: Epoch(self.past.clock_epoch.into()),
            ..StartFindings::default()
        };
        eligibility.note_findings(&findings, 0);
        eligibility.loss_record = server.has_loss.then_some(last_zxid);
        eligibility.hears_of_history();
        eligibility
    }

    /// Whether the data loss that server `index` has recorded also applies to the log of `leader`. It does unless the leader has already
    /// logged a txn after the epochs that the recovery skipped.
    fn passes_loss(&self, index: usize, leader: usize) -> bool {
        let [own, leaders] = [index, leader].map(|index| self.last(self.servers[index].log).epoch());
        self.servers[index].has_loss && !has_gap_between(own, leaders)
    }

    fn reports_loss(&self, index: usize) -> bool {
        let server = self.servers[index];
        self.eligibility(index).signals(Epoch(server.accepted.into()), self.last(server.log), 1).any(reveals_loss)
    }

    /// The epoch that a server requires the next leader to exceed, if `winner` may lack txns.
    fn skipped_epoch(&self, index: usize, winner: usize) -> u16 {
        let (current, last) = self.summary(winner);
        self.eligibility(index).skip_epochs(last, Epoch(self.servers[index].accepted.max(current).into())).0 as u16
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Violation {
    /// A write was lost without an operator, although fewer disks failed than make a quorum.
    MinorityLosesWrite,
    /// A write was lost without an operator's consent, although a voter has both the write and the epoch that committed it.
    SurvivingWriteIsLost,
    /// A write was lost, but no gap in the epochs protects its zxid.
    LossWithoutGap,
    /// A write was lost, but a leader lets the sessions continue.
    SessionsSurviveLoss,
    /// Sessions end without an operator, although fewer disks failed than make a quorum.
    MinorityEndsSessions,
}

/// A deliberately wrong rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mistake {
    CorruptServerVotes,
    RanksOnlyAQuorum,
    RanksByEpochFile,
    IgnoresEpochFile,
    IgnoresHiddenTxns,
    RanksDivergedById,
    SkipsOnlyIfForced,
    AlwaysSkips,
    LearnerIgnoresLoss,
    OldCopyVotes,
    /// Treats copies as moved files once all voters have answered.
    CopiesLoseNothing,
    KeepsShortGap,
}

#[derive(Clone, Copy, Debug)]
struct Bounds {
    voters: usize,
    faults: u8,
    /// Includes the election of the first leader.
    elections: u8,
    writes: u8,
}

/// A description of a step, the server that takes it, and the outcome.
type Step = (&'static str, usize, Result<State, Violation>);

struct Model {
    bounds: Bounds,
    mistake: Option<Mistake>,
    membership: Membership,
}

impl Model {
    fn new(bounds: Bounds, mistake: Option<Mistake>) -> Self {
        Self { bounds, mistake, membership: Membership::new(fixture::voters(bounds.voters as i64)) }
    }

    fn makes(&self, mistake: Mistake) -> bool {
        self.mistake == Some(mistake)
    }

    fn quorum(&self) -> u32 {
        self.bounds.voters as u32 / 2 + 1
    }

    fn is_quorum(&self, servers: Set) -> bool {
        servers.count_ones() >= self.quorum()
    }

    fn all(&self) -> Set {
        (1 << self.bounds.voters) - 1
    }

    fn select(&self, condition: impl Fn(usize) -> bool) -> Set {
        (0..self.bounds.voters).fold(0, |set, index| set | Set::from(condition(index)) << index)
    }

    /// The smallest quorums among `servers` that contain `leader`.
    fn quorums(&self, servers: Set, leader: usize) -> impl Iterator<Item = Set> {
        (1..=servers).filter(move |set| set & !servers == 0 && set & 1 << leader != 0 && set.count_ones() == self.quorum())
    }

    fn steps(&self, state: &State) -> Vec<Step> {
        let mut steps = Vec::new();
        let eligible = self.select(|index| state.eligibility(index).recovery_cause().is_none());
        for index in 0..self.bounds.voters {
            if state.past.faults < self.bounds.faults {
                self.disk_faults(state, index, &mut steps);
            }
            if matches!(state.servers[index].role, Role::Elected | Role::Leading) {
                self.lead(state, index, eligible, &mut steps);
            }
            let supporters = eligible & self.select(|other| state.summary(other) <= state.summary(index));
            steps.extend(self.quorums(supporters, index).map(|quorum| ("is elected", index, self.elect(state, index, quorum, 0))));
        }
        for present in (1..=self.all()).filter(|&present| self.is_quorum(present) && present & !eligible != 0) {
            elements(present).for_each(|index| self.rank(state, index, present, eligible, &mut steps));
        }
        self.diverge(state, &mut steps);
        steps
    }

    fn disk_faults(&self, state: &State, index: usize, steps: &mut Vec<Step>) {
        let mut next = *state;
        next.past.faults += 1;
        let disk = if self.makes(Mistake::CorruptServerVotes) { Disk::Intact } else { Disk::Corrupt };
        let corrupt = Server { disk, ..state.servers[index].looking() };
        let mut add = |text, server| steps.push((text, index, Ok(next.with(index, server))));
        // If every voter were empty, the servers would start a new ensemble.
        if self.select(|other| other != index && state.servers[other].log != 0) != 0 {
            add("is wiped", Server { disk: Disk::Wiped, ..Server::default() });
        }
        if corrupt.log != 0 {
            add("loses acceptedEpoch", Server { accepted: 0, ..corrupt });
            add("loses both epoch files", Server { accepted: 0, current: 0, has_loss: false, ..corrupt });
        }
        for last in elements(corrupt.log) {
            let epoch = state.past.zxids[last].epoch().0 as u16;
            let disk = if self.makes(Mistake::OldCopyVotes) { Disk::Intact } else { Disk::Copied };
            let log = corrupt.log & ((2 << last) - 1);
            add("gets an old copy of its files", Server { accepted: epoch, current: epoch, log, disk, ..Server::default() });
        }
        for first_lost in elements(corrupt.log).skip(1) {
            let log = corrupt.log & ((1 << first_lost) - 1);
            add("loses the end of its log", Server { log, hidden: 0, ..corrupt });
            add("has a corrupt record", Server { log, hidden: corrupt.hidden | corrupt.log & !log, ..corrupt });
        }
    }

    /// A quorum of wiped servers starts a new ensemble, from which all other servers diverge. The operator then wipes that quorum again.
    fn diverge(&self, state: &State, steps: &mut Vec<Step>) {
        let wiped = self.select(|index| state.servers[index].disk == Disk::Wiped && state.servers[index].accepted == 0);
        let is_readable = state.servers.iter().all(|server| server.hidden == 0);
        let is_first_recovery = state.past.clock_epoch == 0;
        if self.is_quorum(wiped) && is_readable && is_first_recovery {
            let servers = state.servers.map(|server| Server { has_diverged: server.log != 0, ..server.looking() });
            steps.push(("starts another history, and is wiped again", wiped.ilog2() as usize, Ok(State { servers, ..*state })));
        }
    }

    /// The leader and the servers that it has synchronized, as far as they have logged `txns`.
    fn followers(&self, state: &State, leader: usize, txns: Set) -> Set {
        self.select(|index| {
            let server = &state.servers[index];
            server.election == state.servers[leader].election && server.role != Role::Promised && txns & !server.log == 0
        })
    }

    fn lead(&self, state: &State, index: usize, eligible: Set, steps: &mut Vec<Step>) {
        let leader = state.servers[index];
        if leader.role == Role::Leading && state.past.writes < self.bounds.writes {
            let mut next = *state;
            next.past.writes += 1;
            next.past.zxids[usize::from(next.past.writes)] = state.last(leader.log).max(Epoch(leader.current.into()).zxid()).next();
            next.servers[index].log |= 1 << next.past.writes;
            next.servers[index].has_loss = false;
            steps.push(("logs a write", index, Ok(next)));
        }
        let has_quorum = self.is_quorum(self.followers(state, index, 0));
        let synchronized =
            Server { role: Role::Following, has_loss: leader.has_loss && !self.makes(Mistake::LearnerIgnoresLoss), ..leader };
        for other in (0..self.bounds.voters).filter(|&other| other != index && state.servers[other] != synchronized) {
            let learner = state.servers[other];
            let may_join = leader.role == Role::Leading
                && learner.accepted <= leader.current
                && (eligible & 1 << other != 0 || has_quorum)
                && (!learner.has_diverged || learner.log & !leader.log == 0);
            if learner.election == leader.election || may_join {
                steps.push(("copies its leader's log", other, Ok(self.commit(state.with(other, synchronized), index))));
            }
        }
    }

    /// Establishes the leader once a quorum has its history, and acknowledges the txns that a quorum has logged.
    fn commit(&self, mut state: State, index: usize) -> State {
        let leader = state.servers[index];
        if leader.role == Role::Elected && self.is_quorum(self.followers(&state, index, 0)) {
            state.servers[index].role = Role::Leading;
            if state.past.acknowledged & !leader.log != 0 {
                state.past.lost_in = leader.current;
            }
            state.past.acknowledged &= leader.log;
        }
        for txn in elements(leader.log & !state.past.acknowledged) {
            // A gap in the epochs indicates a recovery from data loss, which ends all sessions. Earlier txns then get no reply.
            let has_client = !has_gap_between(state.past.zxids[txn].epoch(), Epoch(leader.current.into()));
            if has_client && self.is_quorum(self.followers(&state, index, 1 << txn)) {
                state.past.acknowledged |= 1 << txn;
                state.past.committed_in[txn] = leader.current;
            }
        }
        state
    }

    /// Runs an election and the discovery phase, after which only the leader has stored the new `currentEpoch`.
    fn elect(&self, state: &State, leader: usize, quorum: Set, floor: u16) -> Result<State, Violation> {
        let mut next = *state;
        next.past.elections += 1;
        let has_loss = floor > 0 || elements(quorum).any(|index| state.passes_loss(index, leader));
        let mut accepted = elements(quorum).map(|index| state.servers[index].accepted).fold(floor, u16::max) + 1;
        if has_loss && !self.makes(Mistake::KeepsShortGap) {
            let higher = state.eligibility(leader).epoch_for_gap(state.summary(leader).1, Epoch(accepted.into()));
            accepted = higher.map_or(accepted, |epoch| epoch.next().0 as u16);
        }
        for index in elements(quorum) {
            next.servers[index] = Server { accepted, role: Role::Promised, election: next.past.elections, ..state.servers[index] };
        }
        next.servers[leader].has_loss = has_loss;
        next.servers[leader].current = accepted;
        next.servers[leader].role = Role::Elected;
        self.check(&next, &next.servers[leader]).map(|()| next)
    }

    /// Checks the properties that must hold when `leader` starts to serve. No earlier leader can commit while its quorum stands.
    fn check(&self, state: &State, leader: &Server) -> Result<(), Violation> {
        let past = &state.past;
        let is_minority = u32::from(past.faults) < self.quorum() && !past.was_forced;
        let has_gap = has_gap_between(state.last(leader.log).epoch(), Epoch(leader.current.into()));
        for lost in elements(past.acknowledged & !leader.log) {
            let has_write = |server: &Server| {
                let epoch = state.last(server.log | server.hidden).epoch().0.max(server.current.into());
                (server.log | server.hidden) & 1 << lost != 0 && epoch >= past.committed_in[lost].into()
            };
            if is_minority {
                return Err(Violation::MinorityLosesWrite);
            } else if past.waived & 1 << lost == 0 && state.servers.iter().any(has_write) {
                return Err(Violation::SurvivingWriteIsLost);
            } else if !has_gap || leader.current <= past.committed_in[lost] {
                return Err(Violation::LossWithoutGap);
            }
        }
        let must_end_sessions = past.acknowledged & !leader.log != 0 || state.last(leader.log).epoch() < Epoch(past.lost_in.into());
        if must_end_sessions && !leader.has_loss {
            return Err(Violation::SessionsSurviveLoss);
        }
        if leader.has_loss && is_minority { Err(Violation::MinorityEndsSessions) } else { Ok(()) }
    }

    fn claim(&self, state: &State, index: usize, sid: ServerId) -> Candidacy {
        let (current, last) = state.summary(index);
        let vote = Candidacy::Vote(Vote { leader: sid, zxid: last, peer_epoch: Epoch(current.into()) });
        let Some(mut report) = state.eligibility(index).report(last) else { return vote };
        match self.mistake {
            Some(Mistake::RanksByEpochFile) if state.servers[index].disk == Disk::Corrupt && state.servers[index].hidden == 0 => {
                return vote;
            }
            Some(Mistake::IgnoresEpochFile) => report.current_epoch = Epoch(0),
            Some(Mistake::IgnoresHiddenTxns) => report.claim.hidden = report.claim.hidden.min(Zxid::ZERO),
            Some(Mistake::RanksDivergedById) => report.claim.hidden = report.claim.hidden.max(Zxid::ZERO),
            _ => {}
        }
        Candidacy::of_report(sid, report)
    }

    /// Compares the data of the `present` voters, and adds the steps in which server `index` wins. That server gets the highest id, so that
    /// every outcome of a tie is explored. Wherever the servers would wait, an operator forces the recovery.
    fn rank(&self, state: &State, index: usize, present: Set, eligible: Set, steps: &mut Vec<Step>) {
        let is_eligible = eligible & 1 << index != 0;
        if state.servers[index].log == 0 || (is_eligible && self.is_quorum(present & eligible)) {
            return;
        }
        let sid = |other: usize| ServerId(((other + self.bounds.voters - index - 1) % self.bounds.voters + 1) as i64);
        let claims: Vec<_> = elements(present).map(|other| (sid(other), self.claim(state, other, sid(other)))).collect();
        let (Some(Winner::Copy(winner) | Winner::Back(Vote { leader: winner, .. })), estimate) = judge(&claims, &self.membership) else {
            return;
        };
        if winner != sid(index) {
            return;
        }
        let mut next = *state;
        elements(present).for_each(|other| next.servers[other] = state.servers[other].looking());
        let is_forced = estimate.hidden.is_some() || (present != self.all() && !self.makes(Mistake::RanksOnlyAQuorum));
        if is_forced {
            next.past.was_forced = true;
            // A winner that has lost its epoch files can still be outvoted by an absent voter that returns before the next election.
            let protected = self.provable_txns(state, 1 << index) | (self.provable_txns(state, present) & !state.servers[index].log);
            next.past.waived |= state.past.acknowledged & !protected;
        }
        let is_trusted = |other: usize| self.makes(Mistake::CopiesLoseNothing) && state.servers[other].disk == Disk::Copied;
        let intact = elements(present).filter(|&other| !state.reports_loss(other) || is_trusted(other)).map(sid).collect();
        let may_lose_txns = may_have_lost_txns(&claims, &intact, &self.membership);
        let skips = is_forced || self.makes(Mistake::AlwaysSkips) || (may_lose_txns && !self.makes(Mistake::SkipsOnlyIfForced));
        let floor = |servers: Set| elements(servers).filter(|_| skips).map(|other| state.skipped_epoch(other, index)).max().unwrap_or(0);
        if skips {
            next.past.clock_epoch += 1000;
        }
        if is_eligible {
            for quorum in self.quorums(present & self.select(|other| !state.servers[other].has_diverged), index) {
                steps.push(("wins the ranking, and is elected", index, self.elect(&next, index, quorum, floor(quorum & !eligible))));
            }
        } else {
            let Server { accepted, current, log, has_loss, .. } = state.servers[index];
            let current = current.max(state.last(log).epoch().0 as u16);
            let repaired = Server {
                accepted: accepted.max(current).max(floor(1 << index)),
                current,
                log,
                has_loss: has_loss || skips,
                ..Server::default()
            };
            steps.push(("wins the ranking, and votes again", index, Ok(next.with(index, repaired))));
        }
    }

    /// The txns that one of `servers` can read, together with the epoch that committed them.
    fn provable_txns(&self, state: &State, servers: Set) -> Set {
        let mut txns = 0;
        for server in elements(servers).map(|index| state.servers[index]) {
            let epoch = server.current.max(state.last(server.log).epoch().0 as u16);
            elements(server.log).filter(|&txn| epoch >= state.past.committed_in[txn]).for_each(|txn| txns |= 1 << txn);
        }
        txns
    }

    /// Returns the number of reachable states, or a violation with one of the shortest paths to it.
    fn explore(&self) -> Result<usize, (Violation, String)> {
        let mut start = State { past: Past { elections: 1, acknowledged: 1, ..Past::default() }, ..State::default() };
        start.past.zxids[0] = Zxid::new(Epoch(1), 1);
        start.servers[..self.bounds.voters].fill(Server {
            accepted: 1,
            current: 1,
            log: 1,
            role: Role::Following,
            election: 1,
            ..Server::default()
        });
        start.servers[0].role = Role::Leading;
        let mut seen = BTreeSet::from([start.key()]);
        // For each state: the number of its predecessor, and of the step that led from there.
        let mut origins = vec![(0, 0)];
        let mut queue = VecDeque::from([(0, start)]);
        while let Some((number, state)) = queue.pop_front() {
            for (step, (.., outcome)) in self.steps(&state).into_iter().enumerate() {
                let next = outcome.map_err(|violation| (violation, self.describe(start, &origins, (number, step))))?;
                // Only an election can violate a property, so the states after the last one need no visit.
                if next.past.elections < self.bounds.elections && seen.insert(next.key()) {
                    queue.push_back((origins.len(), next));
                    origins.push((number, step));
                }
            }
        }
        Ok(seen.len())
    }

    fn describe(&self, mut state: State, origins: &[(usize, usize)], last: (usize, usize)) -> String {
        let path: Vec<_> = std::iter::successors(Some(last), |&(number, _)| (number > 0).then(|| origins[number])).collect();
        let mut lines = Vec::new();
        for &(_, step) in path.iter().rev() {
            let (text, index, outcome) = self.steps(&state)[step];
            state = outcome.unwrap_or(state);
            let files = state.servers.map(|server| format!("{}/{}/{:b}", server.accepted, server.current, server.log));
            lines.push(format!("server {index} {text:45} accepted/current/log: {}", files[..self.bounds.voters].join("  ")));
        }
        lines.join("\n")
    }
}

fn verify(bounds: Bounds) {
    match Model::new(bounds, None).explore() {
        Ok(states) => println!("{bounds:?}: {states} states"),
        Err((violation, path)) => panic!("{violation:?} within {bounds:?}:\n{path}"),
    }
}

const SMALL: Bounds = Bounds { voters: 3, faults: 2, elections: 4, writes: 1 };

/// With two writes, a voter can have a later epoch than all others know, and still lack a write.
const TWO_WRITES: Bounds = Bounds { voters: 3, faults: 2, elections: 3, writes: 2 };

/// `make recovery-model` also checks these bounds, which need an optimized build. ARCHITECTURE.md lists them.
const LARGE: [Bounds; 4] = [
    Bounds { voters: 3, faults: 2, elections: 4, writes: 2 },
    Bounds { voters: 3, faults: 3, elections: 4, writes: 1 },
    Bounds { voters: 4, faults: 3, elections: 3, writes: 2 },
    Bounds { voters: 5, faults: 3, elections: 3, writes: 1 },
];

#[test]
fn the_rules_hold_in_every_state() {
    verify(SMALL);
    verify(TWO_WRITES);
    if std::env::var_os("MODEL_LARGE").is_some() {
        LARGE.into_iter().for_each(verify);
    }
}

#[test]
fn wrong_rules_are_rejected() {
    let one_fault = Bounds { faults: 1, ..SMALL };
    for (mistake, bounds, expected) in [
        (Mistake::CorruptServerVotes, one_fault, Violation::MinorityLosesWrite),
        (Mistake::RanksOnlyAQuorum, one_fault, Violation::MinorityEndsSessions),
        (Mistake::RanksByEpochFile, one_fault, Violation::SurvivingWriteIsLost),
        (Mistake::IgnoresEpochFile, SMALL, Violation::SurvivingWriteIsLost),
        (Mistake::IgnoresHiddenTxns, SMALL, Violation::SurvivingWriteIsLost),
        (Mistake::RanksDivergedById, Bounds { voters: 5, faults: 3, elections: 2, writes: 1 }, Violation::SurvivingWriteIsLost),
        (Mistake::SkipsOnlyIfForced, SMALL, Violation::LossWithoutGap),
        (Mistake::LearnerIgnoresLoss, SMALL, Violation::SessionsSurviveLoss),
        (Mistake::AlwaysSkips, one_fault, Violation::MinorityEndsSessions),
        (Mistake::OldCopyVotes, one_fault, Violation::MinorityLosesWrite),
        (Mistake::CopiesLoseNothing, SMALL, Violation::LossWithoutGap),
        (Mistake::KeepsShortGap, TWO_WRITES, Violation::LossWithoutGap),
    ] {
        let (violation, path) = Model::new(bounds, Some(mistake)).explore().expect_err(&format!("{mistake:?} must be rejected"));
        println!("{mistake:?}: {violation:?}\n{path}");
        assert_eq!(violation, expected, "{mistake:?}");
    }
}
