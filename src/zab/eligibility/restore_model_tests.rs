//! Checks the rules for restored members in every state that three voters can reach in a few scenarios.
//!
//! In an *incident*, the operator restores, wipes or keeps each disk. In a *run*, two or three servers elect a leader, synchronize and
//! acknowledge a write, and each may crash between any two of its disk writes. The production code decides who is pending, who matches, who
//! wins a ranking, which epochs are skipped and who keeps files. Elections are atomic here; `tests/sim/restores.rs` covers their messages.

use std::collections::{BTreeMap, BTreeSet};

use self::Action::{Early, EarlyByOldRelease, Foreign, Keep, Late, Seed, Wipe};
use self::Phase::{ForcedRun, Incident, Run};
use super::data_loss::{applies, epoch_after_loss, has_gap_between, may_be_discarded};
use super::{Candidacy, RestoreRecord, VoteEligibility, Winner, judge};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::storage::restored_epoch::{after_gap, beyond_lost_history, of_clock};
use crate::zab::TreeDigest;
use crate::zab::{Membership, Recovered, Vote, fixture};

const HISTORY: [Zxid; 3] = [Zxid(0x1_0000_0002), Zxid(0x1_0000_0003), Zxid(0x2_0000_0002)];
/// The counter of a txn that ends all sessions. All other txns are writes.
const ENDS_SESSIONS: u32 = 1;
const MIDNIGHT_MS: i64 = 1_798_761_600_000;
const HOUR_MS: i64 = 3_600_000;
const ALL: &[usize] = &[0, 1, 2];
const QUORUMS: [&[usize]; 4] = [ALL, &[0, 1], &[0, 2], &[1, 2]];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Violation {
    MajorityLosesWrite,
    /// An intact disk loses a write, although the operator has not consented.
    SurvivorLosesWrite,
    RestoreIsUndone,
    SessionsSurviveLoss,
    MinorityEndsSessions,
    FilesAreNotKept,
    EpochIsReused,
    NeedsOperator,
}

/// A deliberately wrong rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mistake {
    RestoredMemberVotes,
    RestoreRaisesCurrentEpoch,
    MatchesNoPendingMember,
    MatchesNoStartedMember,
    MatchesEmptyMember,
    IgnoresTimes,
    NeverRanks,
    RanksOnlyAQuorum,
    RanksByZxid,
    NoClockOffset,
    GapFromCurrentEpoch,
    TrustsEqualLossRecord,
    WithdrawsLossEarly,
    MajorityIsConsent,
    SilenceIsConsent,
    ForcingRollsBack,
    ForcingSkipsSilentVoter,
    RestartsOwnHistory,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Member {
    log: Vec<Zxid>,
    accepted: Epoch,
    current: Epoch,
    loss: Option<Zxid>,
    /// The restored zxid and the time of the restore. Times are numbers of incidents.
    restore: Option<(Zxid, i64)>,
    started: Option<i64>,
    is_rollback: bool,
    /// Only for the checks: the incident that restored this disk, until a leader has synchronized it.
    restored_in: Option<i64>,
}

impl Member {
    fn last(&self) -> Zxid {
        self.log.last().copied().unwrap_or_default()
    }

    fn pending_loss(&self) -> Option<Zxid> {
        self.loss.filter(|&record| applies(record, self.last()))
    }

    fn vote(&self, index: usize) -> Vote {
        Vote { leader: ServerId(index as i64 + 1), zxid: self.last(), peer_epoch: self.current }
    }

    /// Starts the production code on this member's files.
    fn eligibility(&self) -> VoteEligibility {
        let mut eligibility = VoteEligibility::new(&Recovered { last_zxid: self.last(), may_be_wiped: true, ..Recovered::default() });
        eligibility.hears_of_history();
        if let Some((zxid, time)) = self.restore {
            let record = RestoreRecord::new(TreeDigest { zxid, value: 7 }, zxid.epoch(), time);
            eligibility.note_restore(RestoreRecord { started_ms: self.started, is_rollback: self.is_rollback, ..record }, 0);
            eligibility.review_restore(self.last(), self.current);
        }
        eligibility
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    members: [Member; 3],
    hour: i64,
    incidents: i64,
    crashes: u8,
    /// The history that clients saw last. Only the checks read this field and the following ones.
    served: Vec<Zxid>,
    acknowledged: BTreeSet<Zxid>,
    /// How many txns of `served` the last incident left on two intact disks, and on one whose loss the operator has not chosen.
    on_majority: usize,
    on_survivor: usize,
    /// A majority's restore that has not served yet.
    wanted: Vec<Zxid>,
    may_end_sessions: bool,
    top_epoch: Epoch,
    /// The highest epoch of at least ten hours ago, which the clock must protect.
    old_epoch: Epoch,
}

fn common(one: &[Zxid], other: &[Zxid]) -> usize {
    one.iter().zip(other).take_while(|(ours, theirs)| ours == theirs).count()
}

impl State {
    fn now_ms(&self) -> i64 {
        MIDNIGHT_MS + self.hour * HOUR_MS
    }

    /// Whether two members have the same restore, not both as a rollback, and the third has later txns and was not restored.
    fn lacks_consent(&self) -> bool {
        (0..3).any(|third| {
            let [one, two, third] = [1, 2, 0].map(|step| &self.members[(third + step) % 3]);
            let is_seeded = one.restored_in.is_some() && two.restored_in.is_some() && one.log == two.log;
            is_seeded && !(one.is_rollback && two.is_rollback) && third.restored_in.is_none() && third.last() > one.last()
        })
    }

    /// Records what the operator may expect after an incident.
    fn assess(&mut self) {
        let intact: Vec<_> = self.members.iter().filter(|member| !member.log.is_empty() && member.restored_in.is_none()).collect();
        let mut held: Vec<_> = intact.iter().map(|member| common(&member.log, &self.served)).chain([0, 0]).collect();
        held.sort_unstable_by(|one, other| other.cmp(one));
        let of_majority = |since: i64| {
            let logs = self.members.iter().filter(move |member| member.restored_in >= Some(since)).map(|member| &member.log);
            logs.clone().find(|log| logs.clone().filter(|other| other == log).count() >= 2).cloned()
        };
        self.on_majority = held[1];
        let has_consent = of_majority(0).is_some() && !self.lacks_consent();
        self.on_survivor = if has_consent || self.on_survivor == 0 { 0 } else { held[0] };
        self.wanted = of_majority(self.incidents).unwrap_or_default();
        self.may_end_sessions |= intact.len() < 2;
    }

    /// Checks the history `log` when clients first see it.
    fn serve(mut self, log: &[Zxid], violations: &mut Vec<Violation>) -> Self {
        let shared = common(&self.served, log);
        let ends_sessions = log[shared..].iter().any(|txn| txn.counter() == ENDS_SESSIONS);
        let is_undone = log.strip_prefix(&self.wanted[..]).is_none_or(|rest| rest.iter().any(|txn| self.acknowledged.contains(txn)));
        let checks = [
            (Violation::MajorityLosesWrite, shared < self.on_majority),
            (Violation::SurvivorLosesWrite, shared < self.on_survivor),
            (Violation::RestoreIsUndone, !self.wanted.is_empty() && is_undone),
            (Violation::SessionsSurviveLoss, shared < self.served.len() && !ends_sessions),
            (Violation::MinorityEndsSessions, ends_sessions && !self.may_end_sessions),
        ];
        violations.extend(checks.into_iter().filter_map(|(violation, is_found)| is_found.then_some(violation)));
        self.may_end_sessions &= self.members.iter().any(|member| member.restored_in.is_some() || member.pending_loss().is_some());
        self.acknowledged.extend(log);
        Self { served: log.to_vec(), on_majority: log.len(), on_survivor: log.len(), wanted: Vec::new(), ..self }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Keep,
    Wipe,
    /// Restores the first txn onto a new volume, as a rollback.
    Early,
    /// The same without the consent to a rollback.
    Seed,
    /// The same with a release that writes no restore record.
    EarlyByOldRelease,
    /// Restores two txns, and keeps the old data in the directory.
    Late,
    Foreign,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    /// After this many hours, the operator applies one of the actions to each disk.
    Incident(i64, &'static [Action]),
    /// Some servers run. The path may have this many interrupted runs in total.
    Run(u8),
    /// The same, but the operator forces any servers that wait.
    ForcedRun(u8),
}

/// The phases, and whether any two servers must be able to serve without an operator. All three always must.
type Scenario = (&'static [Phase], bool);

/// A server's last disk write in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Nothing,
    AcceptedEpoch,
    Records,
    Data,
    CurrentEpoch,
    Txns,
}

#[derive(Debug)]
struct Election {
    leader: usize,
    followers: Vec<usize>,
    is_ranked: bool,
}

impl Election {
    /// Whether Zab's order of disk writes lets the servers stop at these stages.
    fn allows(&self, stages: [Stage; 3]) -> bool {
        let leader = stages[self.leader];
        let quorum = self.followers.iter().map(|&index| stages[index]).fold(Stage::Nothing, Stage::max).min(leader);
        (0..3).all(|index| match stages[index] {
            Stage::Nothing | Stage::AcceptedEpoch => leader > Stage::Nothing,
            Stage::Records => quorum > Stage::Nothing,
            Stage::Data | Stage::CurrentEpoch if index == self.leader || self.followers.contains(&index) => {
                quorum > Stage::Nothing && leader >= Stage::CurrentEpoch
            }
            _ => quorum >= Stage::CurrentEpoch,
        })
    }
}

fn triples<T>(choices: [&[T]; 3]) -> impl Iterator<Item = [&T; 3]> {
    let [first, second, third] = choices;
    first.iter().flat_map(move |one| second.iter().flat_map(move |two| third.iter().map(move |three| [one, two, three])))
}

struct Model {
    mistake: Option<Mistake>,
    membership: Membership,
    violations: Vec<Violation>,
}

impl Model {
    fn makes(&self, mistake: Mistake) -> bool {
        self.mistake == Some(mistake)
    }

    /// Whether `member` supports `leader` because of a pending restore.
    fn matches(&self, member: &Member, leader: &Member) -> bool {
        let mut own = member.eligibility();
        let theirs = leader.eligibility();
        if !own.is_pending() {
            return self.makes(Mistake::MatchesEmptyMember) && member.log.is_empty() && theirs.is_pending();
        }
        if let Some((own, theirs)) = own.report(member.last()).zip(theirs.report(leader.last())) {
            return own.has_same_restore(&theirs) && !self.makes(Mistake::MatchesNoPendingMember);
        }
        let vote = leader.vote(0);
        if let Some(mut claim) = theirs.restore_claim(leader.last(), leader.current) {
            claim.started_ms = claim.started_ms.map(|started_ms| started_ms + if self.makes(Mistake::IgnoresTimes) { 9 } else { 0 });
            own.hears_of_restore(vote.leader, claim);
        }
        own.is_continued_by(&vote) && !self.makes(Mistake::MatchesNoStartedMember)
    }

    /// Whether the member `own` has no consent to a rollback, and another voter is silent or has later txns.
    fn withholds(&self, members: &[Member; 3], running: &[usize], own: usize) -> bool {
        let eligibility = members[own].eligibility();
        let misses_voter = running != ALL && !self.makes(Mistake::SilenceIsConsent);
        let meets_newer = running.iter().any(|&other| other != own && eligibility.is_newer(&self.claim(&members[other], other)));
        eligibility.unconfirmed_restore().is_some() && (misses_voter || meets_newer)
    }

    fn claim(&self, member: &Member, index: usize) -> Candidacy {
        let vote = member.vote(index);
        let report = member.eligibility().report(vote.zxid).filter(|_| !self.makes(Mistake::RanksByZxid));
        report.map_or(Candidacy::Vote(vote), |report| Candidacy::of_report(vote.leader, report))
    }

    /// Returns every possible result. Ties can go either way, so server ids do not matter.
    fn elect(&self, members: &[Member; 3], running: &[usize], is_forced: bool) -> Vec<Election> {
        let elections = |supports: &dyn Fn(usize, usize) -> bool, is_ranked| {
            let followers = |leader| running.iter().copied().filter(|&index| index != leader && supports(index, leader)).collect();
            let all = running.iter().map(|&leader| Election { leader, followers: followers(leader), is_ranked });
            all.filter(|election| !election.followers.is_empty()).collect::<Vec<_>>()
        };
        let rank =
            members.each_ref().map(|member| member.eligibility().recovery_cause().is_none().then(|| (member.current, member.last())));
        let is_best = |leader: usize| running.iter().all(|&index| rank[index] <= rank[leader]);
        let mut found = elections(&|index, leader| rank[index].is_some() && is_best(leader), false);
        let matches = |index: usize, leader: usize| self.matches(&members[index], &members[leader]);
        let has_started = |index: usize| !members[index].eligibility().is_pending();
        let may_vote = |index: usize| {
            let is_joining = running.iter().any(|&other| has_started(other) && matches(index, other));
            let is_excused = self.makes(Mistake::MajorityIsConsent) || (is_forced && self.makes(Mistake::ForcingRollsBack));
            is_joining || is_excused || !self.withholds(members, running, index)
        };
        let prefers_history = |index: usize| {
            let knows_history = running.iter().any(|&other| has_started(other) && matches(index, other));
            knows_history && !members[index].is_rollback && !self.makes(Mistake::RestartsOwnHistory)
        };
        let accepts = |index: usize, leader: usize| may_vote(index) && (has_started(leader) || !prefers_history(index));
        if found.is_empty() {
            found = elections(&|index, leader| matches(index, leader) && accepts(index, leader) && accepts(leader, leader), false);
        }
        let has_pending = running.iter().any(|&index| members[index].eligibility().is_pending());
        let may_rank = match self.mistake {
            Some(Mistake::NeverRanks) if has_pending => false,
            Some(Mistake::RanksOnlyAQuorum) if has_pending => true,
            _ => running == ALL && elections(&matches, false).is_empty(),
        };
        if found.is_empty() && (may_rank || is_forced) {
            found = elections(&|_, leader| self.wins_ranking(members, running, leader, is_forced), true);
        }
        found
    }

    /// The candidate gets the highest id, so that it wins any tie.
    fn wins_ranking(&self, members: &[Member; 3], running: &[usize], candidate: usize, is_forced: bool) -> bool {
        let claim = |&index: &usize| {
            let position = (index + 2 - candidate) % 3;
            (members[index].vote(position).leader, self.claim(&members[index], position))
        };
        let claims: Vec<_> = running.iter().map(claim).collect();
        let (winner, _) = judge(&claims, &self.membership);
        let accepts = |index: &usize| {
            let eligibility = VoteEligibility { has_accepted_loss: is_forced, ..members[*index].eligibility() };
            eligibility.recovery_cause().is_none() || eligibility.accepts_ranking(claim(index).0, &claims, &self.membership)
        };
        let is_unchecked = [Mistake::ForcingSkipsSilentVoter, Mistake::RanksOnlyAQuorum].iter().any(|mistake| self.makes(*mistake));
        let is_accepted = is_unchecked || (accepts(&candidate) && running.iter().filter(|index| accepts(index)).count() >= 2);
        let has_won = matches!(winner, Some(Winner::Copy(ServerId(3)) | Winner::Back(Vote { leader: ServerId(3), .. })));
        has_won && is_accepted && !members[candidate].log.is_empty()
    }

    /// Returns the new epoch and the leader's loss record, as `leader/rollback.rs` chooses them.
    fn choose_epoch(&self, state: &State, running: &[usize], election: &Election) -> (Epoch, Option<Zxid>) {
        let leader = &state.members[election.leader];
        let is_rolled_back = |member: &Member| member.pending_loss() == Some(member.last()) || member.eligibility().is_pending();
        let vouches = |member: &&Member| {
            let is_excused = self.makes(Mistake::TrustsEqualLossRecord) && leader.loss == member.loss && member.last() < leader.last();
            !member.log.is_empty() && (is_excused || !is_rolled_back(member)) && (!is_rolled_back(leader) || member.last() == leader.last())
        };
        let backers = election.followers.iter().map(|&index| &state.members[index]).chain([leader]);
        let known = running.iter().map(|&index| state.members[index].accepted).fold(Epoch(0), Epoch::max);
        if !election.is_ranked && backers.clone().filter(vouches).count() >= 2 {
            return (
                known.next(),
                backers.filter_map(Member::pending_loss).filter(|&loss| loss.counter() == 0 && loss > leader.last()).max(),
            );
        }
        let clock = Epoch(of_clock(state.now_ms()).0 - if self.makes(Mistake::NoClockOffset) { 700 } else { 0 });
        let has_gap = !election.is_ranked && has_gap_between(leader.current, known.next());
        let epoch = if has_gap { known.max(clock) } else { epoch_after_loss(known, clock) }.next();
        (epoch, Some(if has_gap && is_rolled_back(leader) { leader.last() } else { epoch.zxid() }))
    }

    /// Returns a member's disk after each of its writes. `end` is the leader's disk at the end of the run.
    fn synchronize(&self, state: &State, member: &Member, leader: &Member, end: &Member) -> Vec<(Stage, Member)> {
        let mut disks = vec![(Stage::Nothing, member.clone())];
        let withdraws = end.loss.is_none() && member.pending_loss().is_some();
        let mut disk = Member { accepted: end.accepted, ..member.clone() };
        disk.loss.take_if(|_| withdraws && self.makes(Mistake::WithdrawsLossEarly));
        disks.push((Stage::AcceptedEpoch, disk.clone()));
        if end.loss > disk.pending_loss() {
            disk.loss = end.loss;
        }
        if member.eligibility().is_pending() {
            disk.started = self.matches(member, leader).then_some(state.incidents);
        }
        disks.push((Stage::Records, disk.clone()));
        if member.log != leader.log {
            disk = Member { log: leader.log.clone(), current: disk.current.max(leader.last().epoch()), restored_in: None, ..disk };
            disks.push((Stage::Data, disk.clone()));
        }
        disk = Member { current: end.accepted, restored_in: None, ..disk };
        disks.push((Stage::CurrentEpoch, disk.clone()));
        disks.push((Stage::Txns, Member { log: end.log.clone(), loss: disk.loss.filter(|_| !withdraws), ..disk }));
        disks.dedup_by(|later, earlier| later.1 == earlier.1);
        disks
    }

    fn keeps_files(&self, member: &Member, leader: &Member, epoch: Epoch) -> bool {
        let Some(&shared) = member.log[..common(&member.log, &leader.log)].last() else { return true };
        let shared = if self.makes(Mistake::GapFromCurrentEpoch) { Zxid::ZERO } else { shared };
        member.eligibility().reason_to_keep(false).is_some() || may_be_discarded(shared, member.current, epoch)
    }

    fn complete(&mut self, state: &State, running: &[usize], election: &Election, may_crash: bool) -> Vec<State> {
        let leader = &state.members[election.leader];
        let (epoch, loss) = self.choose_epoch(state, running, election);
        if epoch <= state.top_epoch {
            // No rule can protect a recent epoch that no running server knows.
            self.violations.extend((epoch <= state.old_epoch).then_some(Violation::EpochIsReused));
            return Vec::new();
        }
        let mut end = Member { accepted: epoch, loss, ..leader.clone() };
        end.log.extend(loss.map(|_| Zxid::new(epoch, ENDS_SESSIONS)).into_iter().chain([Zxid::new(epoch, 2)]));
        let mut disks = state.members.each_ref().map(|member| vec![(Stage::Nothing, member.clone())]);
        for &index in running {
            let member = &state.members[index];
            let loses_write = member.log.iter().any(|txn| state.acknowledged.contains(txn) && !end.log.contains(txn));
            if loses_write && !self.keeps_files(member, leader, epoch) {
                self.violations.push(Violation::FilesAreNotKept);
            }
            disks[index] = self.synchronize(state, member, leader, &end);
            disks[index].retain(|(stage, _)| may_crash || *stage == Stage::Txns);
        }
        let mut states = Vec::new();
        for choice in triples(disks.each_ref().map(Vec::as_slice)).filter(|choice| election.allows(choice.map(|(stage, _)| *stage))) {
            let reached = |wanted| choice.iter().filter(|(stage, _)| *stage >= wanted).count();
            let next = State {
                members: choice.map(|(_, disk)| disk.clone()),
                crashes: state.crashes + u8::from(reached(Stage::Txns) < running.len()),
                top_epoch: if reached(Stage::CurrentEpoch) > 0 { epoch } else { state.top_epoch },
                ..state.clone()
            };
            states.push(if reached(Stage::Txns) >= 2 { next.serve(&end.log, &mut self.violations) } else { next });
        }
        states
    }

    fn run(&mut self, state: &State, crashes: u8, may_force: bool, any_two_serve: bool) -> Vec<State> {
        let mut states = vec![state.clone()];
        for running in QUORUMS {
            let mut before = state.clone();
            let mut elections = self.elect(&before.members, running, false);
            let awaits_operator = ALL.iter().any(|&index| self.withholds(&state.members, ALL, index));
            let must_serve = any_two_serve || (running == ALL && !awaits_operator);
            if elections.is_empty() && must_serve && state.members.iter().any(|member| !member.log.is_empty()) {
                self.violations.push(Violation::NeedsOperator);
            }
            if elections.is_empty() && may_force {
                // A forced recovery may skip an absent voter's txns, but not in favor of a restore without consent.
                let is_seeded = |index: &usize| {
                    state.members[*index].log.is_empty() || state.members[*index].eligibility().unconfirmed_restore().is_some()
                };
                let on_survivor = if running == ALL || running.iter().all(is_seeded) { before.on_survivor } else { 0 };
                before = State { wanted: Vec::new(), on_survivor, may_end_sessions: true, ..before };
                elections = self.elect(&before.members, running, true);
            }
            states.extend(elections.iter().flat_map(|election| self.complete(&before, running, election, state.crashes < crashes)));
        }
        states
    }

    fn change_disk(&self, state: &State, old: &Member, action: Action) -> Member {
        let log = match action {
            Action::Keep => return old.clone(),
            Action::Wipe => return Member::default(),
            Action::Early | Action::Seed | Action::EarlyByOldRelease => HISTORY[..1].to_vec(),
            Action::Late => HISTORY[..2].to_vec(),
            Action::Foreign => vec![Zxid::new(Epoch(5), 9)],
        };
        let last = log[log.len() - 1];
        let moved_away = if action == Action::Late { old.accepted } else { Epoch(0) };
        let accepted = beyond_lost_history(last.epoch(), state.now_ms()).max(after_gap(moved_away));
        let current = if self.makes(Mistake::RestoreRaisesCurrentEpoch) { accepted } else { last.epoch() };
        let restore = (action != Action::EarlyByOldRelease && !self.makes(Mistake::RestoredMemberVotes)).then_some((last, state.incidents));
        let is_rollback = action != Action::Seed;
        Member { log, accepted, current, loss: Some(last), restore, is_rollback, restored_in: Some(state.incidents), started: None }
    }

    fn incident(&self, state: &State, hours: i64, actions: &[Action]) -> Vec<State> {
        let old_epoch = if hours >= 10 { state.top_epoch } else { state.old_epoch };
        let now = State { hour: state.hour + hours, incidents: state.incidents + 1, old_epoch, ..state.clone() };
        let apply = |chosen: [&Action; 3]| {
            let members = [0, 1, 2].map(|index| self.change_disk(&now, &now.members[index], *chosen[index]));
            let mut next = State { members, ..now.clone() };
            next.assess();
            if actions.contains(&Action::EarlyByOldRelease) {
                // Such a member keeps its vote, so only the rules for sessions, files and epochs apply.
                next = State { wanted: Vec::new(), on_survivor: 0, may_end_sessions: true, ..next };
            }
            next
        };
        triples([actions; 3]).map(apply).collect()
    }
}

/// Returns the number of states, or the path to a violation for which `is_sought` holds.
fn explore(mistake: Option<Mistake>, (phases, any_two_serve): Scenario, is_sought: impl Fn(&Violation) -> bool) -> Result<usize, String> {
    let mut model = Model { mistake, membership: Membership::new(fixture::voters(3)), violations: Vec::new() };
    let member = |txns: usize| {
        let epoch = HISTORY[txns - 1].epoch();
        Member { log: HISTORY[..txns].to_vec(), accepted: epoch, current: epoch, ..Member::default() }
    };
    let start =
        |txns| State { members: [txns, 3, 3].map(member), top_epoch: Epoch(2), ..State::default() }.serve(&HISTORY, &mut Vec::new());
    // Each layer maps its states to the index of a predecessor. Members are sorted, which merges states that differ only in server ids.
    let mut layers = vec![BTreeMap::from([(start(1), 0), (start(3), 0)])];
    for &phase in phases {
        let mut next_layer = BTreeMap::new();
        for (index, state) in layers[layers.len() - 1].keys().enumerate() {
            let successors = match phase {
                Phase::Incident(hours, actions) => model.incident(state, hours, actions),
                Phase::Run(crashes) => model.run(state, crashes, false, any_two_serve),
                Phase::ForcedRun(crashes) => model.run(state, crashes, true, any_two_serve),
            };
            if let Some(violation) = model.violations.drain(..).find(&is_sought) {
                return Err(format!("{violation:?} in {phase:?}, after these disks, newest first:\n{}", path(&layers, index)));
            }
            for mut successor in successors {
                successor.members.sort();
                next_layer.entry(successor).or_insert(index);
            }
        }
        layers.push(next_layer);
    }
    Ok(layers.iter().map(BTreeMap::len).sum())
}

fn path(layers: &[BTreeMap<State, usize>], mut index: usize) -> String {
    let mut lines = Vec::new();
    for layer in layers.iter().rev() {
        let (state, &predecessor) = layer.iter().nth(index).expect("a state of this layer");
        lines.push(format!("{:?}", state.members));
        index = predecessor;
    }
    lines.join("\n")
}

const ANYTHING: &[Action] = &[Keep, Wipe, Early, Seed, Late, Foreign];
const ONE_INCIDENT: Scenario = (&[Incident(1, ANYTHING), ForcedRun(1), ForcedRun(0)], false);
const TWO_INCIDENTS: Scenario =
    (&[Incident(1, &[Keep, Wipe, Early]), ForcedRun(0), Incident(10, &[Keep, Wipe, Early, Late]), ForcedRun(0)], false);
const SAME_BACKUP_TWICE: Scenario = (&[Incident(1, &[Keep, Early]), Run(1), Incident(1, &[Keep, Early]), Run(0)], false);
/// The operator seeds members, and may then restore or wipe any member again.
const SEEDED: Scenario = (&[Incident(1, &[Keep, Seed]), Run(0), Incident(1, &[Keep, Wipe, Seed, Early]), Run(1), ForcedRun(0)], false);
/// One member stays pending while the others serve. The operator then rolls back only one of those two.
const LEFT_PENDING: Scenario = (&[Incident(1, &[Seed]), Run(1), Incident(1, &[Keep, Early]), Run(0)], false);
const ALL_RESTORED: Scenario = (&[Incident(1, &[Early]), Run(2), Run(2), Run(0)], true);
const OLD_RELEASE: Scenario = (&[Incident(1, &[Keep, EarlyByOldRelease]), Run(1), Incident(10, &[Keep, EarlyByOldRelease]), Run(0)], true);
/// `make recovery-model` also checks these scenarios, which need an optimized build.
const LARGE: [Scenario; 3] = [
    (&[Incident(1, ANYTHING), ForcedRun(2), ForcedRun(2), ForcedRun(0)], false),
    (&[Incident(1, ANYTHING), ForcedRun(0), Incident(1, ANYTHING), ForcedRun(0), Run(0)], false),
    (&[Incident(1, &[Keep, Wipe, Early, Foreign]), ForcedRun(1), Incident(10, &[Keep, Wipe, Early, Late]), ForcedRun(0), Run(0)], false),
];

#[test]
fn the_restore_rules_hold_in_every_state() {
    let large = LARGE.into_iter().filter(|_| std::env::var_os("MODEL_LARGE").is_some());
    for scenario in
        [ONE_INCIDENT, TWO_INCIDENTS, SAME_BACKUP_TWICE, SEEDED, LEFT_PENDING, ALL_RESTORED, OLD_RELEASE].into_iter().chain(large)
    {
        let states = explore(None, scenario, |_| true).unwrap_or_else(|path| panic!("{scenario:?}: {path}"));
        println!("{scenario:?}: {states} states");
    }
}

#[test]
fn weakened_restore_rules_are_rejected() {
    for (mistake, scenario, expected) in [
        (Mistake::RestoredMemberVotes, ONE_INCIDENT, Violation::MajorityLosesWrite),
        (Mistake::RestoredMemberVotes, ONE_INCIDENT, Violation::RestoreIsUndone),
        (Mistake::RestoreRaisesCurrentEpoch, ONE_INCIDENT, Violation::MajorityLosesWrite),
        (Mistake::MatchesNoPendingMember, ONE_INCIDENT, Violation::NeedsOperator),
        (Mistake::MatchesNoStartedMember, ALL_RESTORED, Violation::NeedsOperator),
        (Mistake::MatchesEmptyMember, ONE_INCIDENT, Violation::SurvivorLosesWrite),
        (Mistake::IgnoresTimes, SAME_BACKUP_TWICE, Violation::RestoreIsUndone),
        (Mistake::NeverRanks, ONE_INCIDENT, Violation::NeedsOperator),
        (Mistake::RanksOnlyAQuorum, ONE_INCIDENT, Violation::RestoreIsUndone),
        (Mistake::RanksByZxid, ONE_INCIDENT, Violation::MajorityLosesWrite),
        (Mistake::NoClockOffset, TWO_INCIDENTS, Violation::EpochIsReused),
        (Mistake::GapFromCurrentEpoch, SAME_BACKUP_TWICE, Violation::FilesAreNotKept),
        (Mistake::TrustsEqualLossRecord, OLD_RELEASE, Violation::SessionsSurviveLoss),
        (Mistake::WithdrawsLossEarly, OLD_RELEASE, Violation::SessionsSurviveLoss),
        (Mistake::MajorityIsConsent, SEEDED, Violation::SurvivorLosesWrite),
        (Mistake::SilenceIsConsent, SEEDED, Violation::SurvivorLosesWrite),
        (Mistake::ForcingRollsBack, SEEDED, Violation::SurvivorLosesWrite),
        (Mistake::ForcingSkipsSilentVoter, SEEDED, Violation::SurvivorLosesWrite),
        (Mistake::RestartsOwnHistory, LEFT_PENDING, Violation::SurvivorLosesWrite),
    ] {
        assert!(explore(Some(mistake), scenario, |found| *found == expected).is_err(), "{mistake:?} must cause {expected:?}");
    }
}
