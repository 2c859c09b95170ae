//! Records samples of a connection's requests and their outcomes for `paddock top`. Only a request whose sample is due reaches this code.

use std::sync::{Arc, OnceLock};

use super::{Connection, State};
use crate::admin::load::{Client, SampleOutcome, SharedOutcome, Work};
use crate::proto::error_code::ErrorCode;
use crate::proto::op_code::OpCode;
use crate::tree::apply::Applied;

/// Length, xid and zxid come before the error code of a reply.
const REPLY_ERROR_OFFSET: usize = 16;

impl Connection {
    /// `bytes` is the combined size of the request and reply.
    #[cold]
    pub(super) fn record_sample(&self, state: &mut State, work: Work<'_>, cost: u32, bytes: usize, outcome: Option<SharedOutcome>) {
        let client = Client { session: state.session_id(), address: self.address().ip(), identities: &state.identities };
        let load = &self.context.stats.metrics.load;
        load.record(&mut state.sampler, (work, outcome), cost, bytes, client, self.context.now_ms());
    }

    /// Records a read whose reply is the last `reply_bytes` of the output queue.
    #[cold]
    pub(super) fn sample_read(&self, state: &mut State, op: OpCode, body: &[u8], cost: u32, reply_bytes: usize) {
        let queued = state.output.queue();
        let code = queued.get(queued.len().saturating_sub(reply_bytes) + REPLY_ERROR_OFFSET..).and_then(|rest| rest.first_chunk::<4>());
        let error = code.map_or(ErrorCode::OK, |code| ErrorCode(i32::from_be_bytes(*code)));
        // Client libraries return NoNode from `exists` as an ordinary result.
        let has_failed = error != ErrorCode::OK && (op, error) != (OpCode::EXISTS, ErrorCode::NO_NODE);
        let outcome = has_failed.then(|| Arc::new(OnceLock::from(SampleOutcome { error: Some(error), ..SampleOutcome::default() })));
        self.record_sample(state, Work::Request(op, body), cost, body.len() + reply_bytes, outcome);
    }

    /// Records a submitted write. The caller sets the returned outcome when the write completes.
    #[cold]
    pub(super) fn sample_write(&self, state: &mut State, op: OpCode, body: &[u8], cost: u32) -> SharedOutcome {
        let outcome = SharedOutcome::default();
        self.record_sample(state, Work::Request(op, body), cost, body.len(), Some(Arc::clone(&outcome)));
        outcome
    }
}

/// Summarizes a write's result for `paddock top`. The error of a failed multi is its first code other than OK.
#[cold]
pub(super) fn outcome_of(applied: &Applied<'_>) -> SampleOutcome {
    let parts = if let Applied::Multi(parts) = applied { parts.as_slice() } else { std::slice::from_ref(applied) };
    let mut outcome = SampleOutcome::default();
    for part in parts {
        match part {
            Applied::Created { stat, .. } if stat.ephemeral_owner != 0 => outcome.ephemerals += 1,
            Applied::Created { .. } => outcome.growth += 1,
            Applied::Deleted => outcome.growth -= 1,
            Applied::Failed(error) if *error != ErrorCode::OK => return SampleOutcome { error: Some(*error), ..SampleOutcome::default() },
            _ => {}
        }
    }
    outcome
}
