//! Keeps empty servers from founding an ensemble beside a voter that may have its data (docs/internals/recovery.md, "Empty servers").
//!
//! A quorum of empty servers cannot tell a first start from the loss of their disks. A voter whose election port accepts connections is
//! running, so they wait for its vote without a time limit. Any other voter is awaited only briefly, because ZooKeeper starts without it.

use super::{Election, ElectionContext};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::wire::notification::Vote;

/// Whether the candidate of `vote` has never had data, so that its election would found an ensemble.
pub(super) fn founds_ensemble(vote: &Vote) -> bool {
    (vote.peer_epoch, vote.zxid) == (Epoch(0), Zxid::ZERO)
}

impl Election {
    /// The running voters that have not voted, unless this server has data or an operator has declared it new.
    pub(super) fn find_silent_running_voters(&self, context: &ElectionContext<'_>) -> Vec<ServerId> {
        let is_awaited = |sid: &ServerId| *sid != context.own && context.membership.is_participant(*sid) && !self.heard.contains_key(sid);
        let applies = context.eligibility.may_not_be_new() && context.membership.is_participant(context.own);
        context.open_ports.iter().copied().filter(|sid| applies && is_awaited(sid)).collect()
    }

    /// Whether this server must not act on `vote` yet. That also holds if other servers, which may not reach the voter, have accepted it.
    pub(super) fn withholds_first_start(&self, vote: &Vote, context: &ElectionContext<'_>) -> bool {
        founds_ensemble(vote) && !self.find_silent_running_voters(context).is_empty()
    }

    /// The running voters that keep this empty server from founding an ensemble, once the wait concerns the operator.
    pub(in crate::zab) fn silent_running_voters(&self) -> &[ServerId] {
        if self.is_overdue && founds_ensemble(&self.proposal) { &self.silent_running_voters } else { &[] }
    }
}
