//! A connection's wait for the disk store. A request whose znodes are not cached stays in the read buffer, with all behind it, until they
//! are fetched.

use std::sync::Arc;

use super::pause::Pause;
use super::{Connection, State};
use crate::net::fetcher::{FetchGuard, Fetcher, Priority, Rounds};
use crate::proto::op_code::{OpCode, OpKind};
use crate::request::needs::add_needs;
use crate::request::streamed_reply::Gap;
use crate::tree::data_tree::DataTree;
use crate::tree::disk::Fetch;

/// Requests behind a waiting one whose znodes are fetched with its own.
const LOOK_AHEAD_REQUESTS_MAX: usize = 128;

/// What a connection knows of its fetches.
#[derive(Default)]
pub(super) struct DiskWait {
    /// Of the last fetch, which must not outlive the connection: a client that gives up asks again on a new one.
    guard: Option<FetchGuard>,
    /// Of the first request in the buffer.
    rounds: Rounds,
    /// Requests in the buffer that a fetch was made for.
    misses: u64,
    /// Only during a read whose reply may be streamed.
    pub(super) gaps: Option<Vec<Gap>>,
}

impl DiskWait {
    /// The first request in the buffer gets no further fetch.
    pub(super) fn end_rounds(&mut self) {
        self.rounds = Rounds::default();
    }
}

impl Connection {
    /// Begins a fetch if the first of `requests` needs one. If true, the connection is woken when that has ended.
    pub(super) fn begin_fetch<'a>(
        &self,
        state: &mut State,
        fetcher: &Fetcher,
        tree: &DataTree,
        mut requests: impl Iterator<Item = (OpCode, &'a [u8])>,
    ) -> bool {
        let (Some((op, body)), mut fetch) = (requests.next(), Fetch::default()) else { return false };
        add_needs(tree, op, body, &mut fetch);
        // A further round is for this request alone.
        let look_ahead = if state.disk.rounds.is_first() { LOOK_AHEAD_REQUESTS_MAX } else { 0 };
        if fetch.is_empty() || !state.disk.rounds.should_fetch(&fetch) {
            state.disk.end_rounds();
            return false;
        }
        let mut misses = 1;
        for (op, body) in requests.take(look_ahead) {
            let before = fetch.len();
            add_needs(tree, op, body, &mut fetch);
            misses += u64::from(fetch.len() > before);
        }
        state.pause(Pause::Disk);
        state.disk.misses = state.disk.misses.max(misses);
        state.heard(self.context.now_ms());
        let (table, id) = (Arc::clone(&self.context.table), self.id());
        let priority = if op.kind() == OpKind::Write { Priority::Normal } else { Priority::Low };
        state.disk.guard = Some(fetcher.fetch(fetch, priority, move || {
            if let Some(connection) = table.get(id) {
                connection.end_disk_wait(&mut connection.state.lock());
            }
        }));
        true
    }

    pub(super) fn end_disk_wait(&self, state: &mut State) {
        state.heard(self.context.now_ms());
        self.resume(state, Pause::Disk);
    }

    /// Counts the requests of a time slice as hits and misses.
    pub(super) fn count_hits(&self, state: &mut State, requests: u64) {
        let (stats, misses) = (&self.context.stats.fetches, state.disk.misses.min(requests));
        state.disk.misses -= misses;
        stats.hits.add(requests - misses);
        if misses > 0 {
            stats.misses.add(misses);
        }
    }
}
