//! Counts the voters' digests on a new leader. `eligibility/digest_vote.rs` describes the vote.

use std::collections::{BTreeMap, BTreeSet};

use super::{Leader, LeaderPhase};
use crate::ids::ServerId;
use crate::zab::core::Core;
use crate::zab::eligibility::DigestCount;
use crate::zab::master::LearnerMaster;
use crate::zab::master::handler::{LearnerHandler, Stage};
use crate::zab::output::{Output, Reason};
use crate::zab::wire::message::Message;

/// The voters whose trees have the same digest.
#[derive(Default)]
struct TreeGroup {
    members: BTreeSet<ServerId>,
    /// The preferred leader among these voters, as (whether its tree matches the digest in its own log, server id).
    best: Option<(bool, ServerId)>,
}

impl Leader {
    /// Finds the most common digest once all voters have answered NEWLEADER or time is up. Transfers leadership if the local digest loses.
    pub(in crate::zab) fn count_digests(&mut self, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        let voters = || self.learners.values().filter_map(|handler| Some((handler.sid.filter(|_| handler.counts)?, handler)));
        if self.phase != LeaderPhase::Adopting || self.count == DigestCount::Won {
            return Ok(());
        }
        let mut groups: BTreeMap<u64, TreeGroup> = BTreeMap::new();
        for (sid, rejection) in voters().filter_map(|(sid, handler)| Some((sid, handler.rejection?))) {
            let group = groups.entry(rejection.digest.value).or_default();
            group.members.insert(sid);
            let may_lead = core.membership.committed().verifier.weight(sid) != 0;
            group.best = group.best.max(may_lead.then_some((!rejection.is_suspect, sid)));
        }
        if groups.is_empty() {
            self.count = DigestCount::NotNeeded;
            return Ok(());
        }
        let agreeing = 1 + voters().filter(|(_, handler)| handler.has_adopted()).count();
        let is_pending = |handler: &LearnerHandler| handler.counts && !handler.has_adopted() && handler.rejection.is_none();
        let has_answered = |handler: &&LearnerHandler| handler.stage >= Stage::Promised && !is_pending(handler);
        let answered: BTreeSet<ServerId> = self.learners.values().filter(has_answered).filter_map(|handler| handler.sid).collect();
        let are_all_heard = core.membership.participants().iter().all(|sid| *sid == core.own || answered.contains(sid));
        let is_decided = are_all_heard || groups.values().any(|group| core.membership.contains_quorum(&group.members));
        if self.count == DigestCount::NotNeeded {
            self.count = DigestCount::Running { ends_ms: self.now_ms + core.timing.count_limit_ms() };
            self.enter(LeaderPhase::Adopting);
        }
        if !is_decided && matches!(self.count, DigestCount::Running { ends_ms } if self.now_ms < ends_ms) {
            return Ok(());
        }
        let rivals = groups.values().filter_map(|group| group.best.map(|(is_clean, sid)| ((group.members.len(), is_clean), sid)));
        if let Some((_, successor)) = rivals.max().filter(|(strength, _)| *strength > (agreeing, !core.digest_vote.is_suspect)) {
            for handler in self.learners.values().filter(|handler| handler.stage >= Stage::Promised) {
                handler.signal(Message::HandOver { successor, cause: None }, self.epoch, outputs);
            }
            return Err(Reason::HandedOver { successor });
        }
        self.count = DigestCount::Won;
        self.enter(LeaderPhase::Adopting);
        self.resume_waiting(core, outputs);
        Ok(())
    }
}
